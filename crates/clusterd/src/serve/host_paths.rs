//! Tells a manager about paths of this host that a deployment is about to copy, take over or create.

use api::v1;
use docker::ForeignMount;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns which paths are missing, and which are written by containers outside of the cluster.
pub(super) fn examine(paths: Vec<String>, mounts: &[ForeignMount]) -> v1::PathsReply {
    let resolve = |path: &str| fs::canonicalize(path).unwrap_or_else(|_| PathBuf::from(path));
    let mut reply = v1::PathsReply { machine: api::machine_id(), ..v1::PathsReply::default() };
    for path in paths {
        let real = resolve(&path);
        // Mounts of outer folders do not count: tools for backups and monitoring mount whole file systems.
        if let Some(mount) = mounts.iter().find(|mount| resolve(&mount.source).starts_with(&real)) {
            reply.used_by.insert(path.clone(), mount.container.clone());
        }
        if Path::new(&path).try_exists().is_ok_and(|exists| !exists) {
            reply.missing.push(path);
        }
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_in_use_if_a_container_mounts_a_part_of_it_under_any_name() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name).display().to_string();
        fs::create_dir_all(path("data/db")).unwrap();
        fs::create_dir(path("dat")).unwrap();
        std::os::unix::fs::symlink("data", path("link")).unwrap();
        let mounts = [ForeignMount { container: "shop-db-1".into(), source: path("link/db") }];
        let reply = examine(["data", "dat", "none"].map(path).into(), &mounts);
        assert_eq!(reply.used_by, [(path("data"), "shop-db-1".to_owned())].into());
        assert_eq!(reply.missing, [path("none")]);
    }
}
