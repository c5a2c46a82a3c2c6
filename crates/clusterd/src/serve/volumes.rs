//! Tells managers which volumes this node has: those of its engine, and the folders of projects in its data directory.

use crate::agent_driver::container_files::WORKING_COPIES;
use crate::clock;
use crate::node::NodeContext;
use api::v1::{self, found_volume::Owner};
use docker::{EngineError, EngineVolume, VolumeOwner};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time for measuring all volumes of the node. Those that are left have no size.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(3);
/// Unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Returns the volumes of this node, with their sizes if `measure` is set.
pub(super) async fn list(
    node: &NodeContext,
    measure: bool,
) -> Result<Vec<v1::FoundVolume>, EngineError> {
    let of_engine = node.engine.named_volumes().await?;
    let folders = node.config.data_dir.join(WORKING_COPIES);
    let listed = tokio::task::spawn_blocking(move || {
        let started = clock::now();
        let is_late = || clock::now().since(started) > MEASURE_TIMEOUT;
        let all = of_engine.into_iter().map(found_volume).chain(project_folders(&folders));
        let with_size = |(volume, path): (v1::FoundVolume, PathBuf)| {
            // The folder of a share is empty while no container mounts it.
            let is_measured = measure && volume.options.is_empty();
            let size = is_measured.then(|| disk_usage(&path, &is_late)).flatten();
            v1::FoundVolume { size, ..volume }
        };
        all.map(with_size).collect()
    });
    Ok(listed.await.expect("listing folders does not panic"))
}

fn found_volume(volume: EngineVolume) -> (v1::FoundVolume, PathBuf) {
    let (owner, key, id) = match volume.owner {
        VolumeOwner::Cluster { key, id } => (Owner::Cluster, Some(key), id),
        VolumeOwner::Predecessor(key) => (Owner::Predecessor, Some(key), None),
        VolumeOwner::Unknown => (Owner::Other, None, None),
    };
    let (project, name) =
        key.map(|key| (key.project.to_string(), key.volume.to_string())).unwrap_or_default();
    let found = v1::FoundVolume {
        project,
        name,
        id,
        owner: owner.into(),
        engine_name: volume.name,
        driver: volume.driver,
        options: volume.options,
        used_by: volume.foreign_user.unwrap_or_default(),
        path: volume.path.display().to_string(),
        size: None,
    };
    (found, volume.path)
}

/// Returns the folders `PROJECT/VOLUME` below `root`.
fn project_folders(root: &Path) -> impl Iterator<Item = (v1::FoundVolume, PathBuf)> {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    entries(root).flat_map(move |project| {
        entries(&project.path()).map(move |volume| {
            let found = v1::FoundVolume {
                project: project.file_name().to_string_lossy().into_owned(),
                name: volume.file_name().to_string_lossy().into_owned(),
                owner: Owner::Folder.into(),
                path: volume.path().display().to_string(),
                ..v1::FoundVolume::default()
            };
            (found, volume.path())
        })
    })
}

/// Returns the bytes that a folder occupies, as `du` counts them. `None` if it cannot be read, or not in time.
fn disk_usage(root: &Path, is_late: &impl Fn() -> bool) -> Option<u64> {
    let device = root.symlink_metadata().ok()?.dev();
    let (mut pending, mut linked, mut bytes) = (vec![root.to_owned()], BTreeSet::new(), 0);
    while let Some(folder) = pending.pop() {
        // Containers may delete files meanwhile.
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if is_late() {
                return None;
            }
            let Some(metadata) = entry.metadata().ok().filter(|m| m.dev() == device) else {
                continue;
            };
            if metadata.is_dir() {
                pending.push(entry.path());
            } else if metadata.nlink() > 1 && !linked.insert(metadata.ino()) {
                continue;
            }
            bytes += metadata.blocks() * BLOCK_BYTES;
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_links_count_once_and_symbolic_links_are_not_followed() {
        let (volume, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let file = volume.path().join("file");
        fs::write(&file, vec![1; 1 << 20]).unwrap();
        fs::write(outside.path().join("other"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(&file, volume.path().join("hard")).unwrap();
        std::os::unix::fs::symlink(outside.path(), volume.path().join("soft")).unwrap();
        let expected = file.metadata().unwrap().blocks() * BLOCK_BYTES;
        assert_eq!(disk_usage(volume.path(), &|| false), Some(expected));
        assert_eq!(disk_usage(volume.path(), &|| true), None, "a partial sum is not reported");
    }
}
