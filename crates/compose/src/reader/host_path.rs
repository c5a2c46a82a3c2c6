//! Paths of hosts: their normal form, and which of them give a container access to its host.
//!
//! Only the spelling is checked, not where links on a host lead.

/// Paths that give a container access to its host or to the daemon's keys, with the reason.
///
/// The list also covers everything below these paths, and every folder that contains one of them.
const SENSITIVE_PATHS: [(&str, &str); 11] = [
    ("/proc", "exposes every process of the host"),
    ("/sys", "exposes the settings of the kernel"),
    ("/dev", "exposes the devices of the host"),
    ("/run/docker.sock", "is the engine's socket, which gives root access to the host"),
    ("/run/docker", "contains the engine's sockets"),
    ("/run/containerd", "contains the engine's sockets"),
    ("/run/podman", "contains the engine's sockets"),
    ("/run/clusterd", "contains this cluster's sockets"),
    ("/var/lib/docker", "contains the files of every container"),
    ("/var/lib/containerd", "contains the files of every container"),
    ("/var/lib/clusterd", "contains this cluster's keys"),
];

/// Returns an absolute path without `.`, `..`, and doubled or trailing slashes. `..` at the root stays at the
/// root.
pub(crate) fn normalize(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Returns a relative path without `.` and `..`, or `None` if it leaves the folder it starts from.
pub(crate) fn normalize_relative(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    (!path.starts_with('/')).then(|| parts.join("/"))
}

/// Returns a relative path without `.`, and with `..` only at its start.
pub(crate) fn normalize_outward(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." && parts.last().is_some_and(|last| *last != "..") {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// Whether a container may mount a path without a grant: it is absolute, in its normal form, without placeholders, and
/// gives no access to the host.
pub fn is_ordinary_host_path(path: &str) -> bool {
    normalize(path) == path && !path.contains("{{") && host_exposure(path).is_none()
}

/// Returns the reason why mounting a path gives a container access to its host, or `None` if it does not.
pub(crate) fn host_exposure(path: &str) -> Option<&'static str> {
    let path = normalize(path);
    // On Debian and its derivatives, `/var/run` is a link to `/run`.
    let path = match path.strip_prefix("/var/run") {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("/run{rest}"),
        _ => path,
    };
    if path == "/" {
        return Some("is the whole file system of the host");
    }
    let within = |a: &str, b: &str| a == b || a.strip_prefix(b).is_some_and(|r| r.starts_with('/'));
    if let Some((_, reason)) = SENSITIVE_PATHS.iter().find(|(p, _)| within(&path, p)) {
        return Some(reason);
    }
    SENSITIVE_PATHS
        .iter()
        .any(|(p, _)| within(p, &path))
        .then_some("contains files of the engine or of the cluster")
}

/// Returns the reason why a volume with these driver options gives a container access to its host, or `None`
/// if it does not.
///
/// The `local` driver mounts what `type`, `device` and `o` say, so a volume can be a bind mount.
pub(crate) fn volume_exposure<'o>(option: impl Fn(&str) -> Option<&'o str>) -> Option<String> {
    let kind = option("type").unwrap_or_default();
    if !matches!(
        kind,
        "" | "none" | "bind" | "nfs" | "nfs4" | "cifs" | "smb3" | "tmpfs" | "overlay"
    ) {
        return Some("mounts a file system of the host".to_owned());
    }
    let paths = option("o").unwrap_or_default().split([',', '=', ':']);
    paths
        .chain(option("device").filter(|_| !matches!(kind, "cifs" | "smb3")))
        .filter(|p| p.starts_with('/'))
        .find_map(|p| {
            host_exposure(p).map(|reason| {
                format!("mounts `{}`, which {reason}", crate::diagnostics::sanitize(p))
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attack_13_refuses_sensitive_paths_in_any_spelling() {
        for path in [
            "/",
            "//",
            "/./",
            "/..",
            "/a/..",
            "/proc",
            "/proc/",
            "/proc/1/root",
            "/./proc",
            "//proc//sys",
            "/srv/../proc",
            "/../dev/sda",
            "/var/run/docker.sock",
            "/run/docker.sock",
            "/var//run/./docker.sock",
            "/var/run",
            "/run",
            "/var",
            "/var/lib",
            "/var/lib/docker/volumes",
            "/sys/fs/cgroup",
            "/var/lib/clusterd",
        ] {
            assert!(host_exposure(path).is_some(), "{path}");
        }
        for path in [
            "/srv",
            "/srv/proc",
            "/process",
            "/var/log",
            "/var/running",
            "/home/me/dev",
            "/var/lib/mysql",
        ] {
            assert_eq!(host_exposure(path), None, "{path}");
        }
    }

    #[test]
    fn relative_paths_cannot_leave_their_folder() {
        assert_eq!(normalize_relative("./a/../b//c"), Some("b/c".into()));
        for out in ["..", "a/../../b", "../x", "/etc/shadow"] {
            assert_eq!(normalize_relative(out), None, "{out}");
        }
    }

    #[test]
    fn refuses_volumes_that_mount_sensitive_paths() {
        let of = |options: &[(&'static str, &'static str)]| {
            let options = options.to_vec();
            volume_exposure(move |k| options.iter().find(|(o, _)| *o == k).map(|(_, v)| *v))
        };
        assert!(of(&[("type", "none"), ("o", "bind"), ("device", "/")]).is_some());
        assert!(of(&[("o", "bind,rw"), ("device", "/srv/../proc")]).is_some());
        assert!(
            of(&[("type", "overlay"), ("o", "lowerdir=/srv:/,upperdir=/x"), ("device", "overlay")])
                .is_some()
        );
        assert!(of(&[("type", "proc"), ("device", "proc")]).is_some());
        assert!(of(&[("type", "ext4"), ("device", "/dev/sda1")]).is_some());
        assert_eq!(
            of(&[("type", "nfs"), ("o", "addr=10.0.0.1,rw"), ("device", ":/exports")]),
            None
        );
        assert_eq!(of(&[("type", "none"), ("o", "bind"), ("device", "/srv/data")]), None);
    }
}
