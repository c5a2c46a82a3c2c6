//! Where the engine keeps its data.
//!
//! With the containerd image store, images and the files of containers are in containerd's directory. Only a
//! containerd that the engine has started itself has that directory below the engine's `data-root`.

use bollard::models::SystemInfo;
use std::path::{Path, PathBuf};

/// Configuration of the host's containerd.
pub(crate) const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
const DEFAULT_CONTAINERD_ROOT: &str = "/var/lib/containerd";
/// The engine uses a containerd that listens here instead of starting one.
const HOST_CONTAINERD_SOCKETS: [&str; 2] =
    ["/run/containerd/containerd.sock", "/var/run/containerd/containerd.sock"];

/// Returns the directories that grow with containers and images. `containerd_config` is the text of
/// [`CONTAINERD_CONFIG`].
pub(crate) fn data_directories(info: &SystemInfo, containerd_config: &str) -> Vec<PathBuf> {
    let root = PathBuf::from(info.docker_root_dir.as_deref().unwrap_or_default());
    if has_containerd_store(info) && uses_host_containerd(info, &root) {
        return vec![root, containerd_root(containerd_config).into()];
    }
    vec![root]
}

fn has_containerd_store(info: &SystemInfo) -> bool {
    let mut status = info.driver_status.iter().flatten().flatten();
    status.any(|value| value.starts_with("io.containerd.snapshotter"))
}

fn uses_host_containerd(info: &SystemInfo, root: &Path) -> bool {
    match info.containerd.as_ref().and_then(|containerd| containerd.address.as_deref()) {
        Some(address) => HOST_CONTAINERD_SOCKETS.contains(&address),
        // Engines before version 27 do not report the address.
        None => !root.join("containerd/daemon").exists(),
    }
}

/// Returns the top-level key `root` of containerd's configuration. Its tables have keys of the same name.
fn containerd_root(config: &str) -> &str {
    let top_level = config.lines().map(str::trim).take_while(|line| !line.starts_with('['));
    let mut pairs = top_level.filter_map(|line| line.split_once('='));
    let value = pairs.find(|(key, _)| key.trim() == "root").map(|(_, value)| value);
    let path = value.and_then(|value| value.split(['"', '\'']).nth(1));
    path.filter(|path| !path.is_empty()).unwrap_or(DEFAULT_CONTAINERD_ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Fields of `GET /info`, as Docker Engine 28.5.2 sends them.
    fn directories(status: [&str; 2], address: Option<&str>, config: &str) -> Vec<String> {
        let info = json!({
            "DockerRootDir": "/data/docker",
            "DriverStatus": [status],
            "Containerd": address.map(|address| json!({ "Address": address })),
        });
        let found = data_directories(&serde_json::from_value(info).unwrap(), config);
        found.iter().map(|path| path.display().to_string()).collect()
    }

    #[test]
    fn images_of_the_containerd_store_are_outside_of_the_data_root() {
        let store = ["driver-type", "io.containerd.snapshotter.v1"];
        let host = Some("/run/containerd/containerd.sock");
        let both = ["/data/docker", "/var/lib/containerd"];
        assert_eq!(directories(store, host, ""), both);
        assert_eq!(directories(store, None, ""), both);
        assert_eq!(directories(store, host, "#root = \"/a\"\n[plugins]\nroot = \"/b\""), both);
        let moved = "version = 3\nroot = '/data/images' # large\n";
        assert_eq!(directories(store, host, moved), ["/data/docker", "/data/images"]);
        let own = Some("/run/docker/containerd/containerd.sock");
        assert_eq!(directories(store, own, moved), ["/data/docker"]);
        assert_eq!(directories(["Backing Filesystem", "extfs"], host, moved), ["/data/docker"]);
    }
}
