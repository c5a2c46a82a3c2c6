//! Files of containers: secrets on an in-memory file system, configs and bundles in the data directory, with one
//! directory per task in each. They are written before the container is created, survive the daemon, and are
//! removed after the container.

use crate::agent_driver::{shipped_files, working_copies};
use crate::bundle;
use crate::config::Config;
use crate::node::NodeContext;
use crate::node::manager_client::fetch_content;
use agent::{ActionResult, ContainerConfig, ContentDirectories, ContentFile};
use anyhow::Context;
use model::{ContentId, ContentKind, CopyState, TaskId, VolumeKey, WatchedCopy};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::sync::{Arc, Mutex};
use tracing::warn;

/// Directory for files of projects that containers can write to, in the data directory.
pub(crate) const WORKING_COPIES: &str = "folders";

/// Magic numbers of in-memory file systems: tmpfs and ramfs (statfs(2)).
const MEMORY_FILE_SYSTEMS: [i64; 2] = [0x0102_1994, 0x8584_58f6];

/// Returns the directories for secrets and configs.
pub(crate) fn directories(config: &Config) -> ContentDirectories {
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let data = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    ContentDirectories {
        secrets: text(&config.secrets_dir),
        configs: text(&data.join("configs")),
        working_copies: text(&data.join(WORKING_COPIES)),
    }
}

/// Error when the files of a container cannot be written.
pub(crate) enum SupplyError {
    /// A later attempt may succeed.
    Retry(String),
    /// The files cannot be written on this host as it is configured.
    Permanent(String),
}

impl From<SupplyError> for ActionResult {
    fn from(error: SupplyError) -> Self {
        match error {
            SupplyError::Retry(error) => Self::TemporaryFailure(error),
            SupplyError::Permanent(error) => Self::PermanentFailure(error),
        }
    }
}

/// Writes and removes the files of containers.
pub(crate) struct ContainerFiles {
    node: Arc<NodeContext>,
    directories: ContentDirectories,
    /// Held while files are written or removed, so that cleaning up never removes a file that was just
    /// written.
    changing: Mutex<()>,
}

impl ContainerFiles {
    pub(crate) fn new(node: Arc<NodeContext>) -> Arc<Self> {
        let directories = directories(&node.config);
        Arc::new(Self { node, directories, changing: Mutex::default() })
    }

    /// Fetches and writes all files of a container that is about to be created.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        create: &ContainerConfig,
    ) -> Result<(), SupplyError> {
        let mut contents: BTreeMap<ContentId, Vec<u8>> = BTreeMap::new();
        for file in &create.files {
            if !contents.contains_key(&file.content) {
                let content =
                    fetch_content(&self.node, &file.content).await.map_err(SupplyError::Retry)?;
                contents.insert(file.content.clone(), content);
            }
        }
        let (this, files) = (Arc::clone(self), create.files.clone());
        let written = tokio::task::spawn_blocking(move || this.write_all(&files, &contents)).await;
        written.unwrap_or_else(|e| {
            Err(SupplyError::Retry(format!("failed to write the container's files: {e}")))
        })
    }

    fn write_all(
        &self,
        files: &[ContentFile],
        contents: &BTreeMap<ContentId, Vec<u8>>,
    ) -> Result<(), SupplyError> {
        let _changing = self.changing.lock().expect("no panic while held");
        for file in files {
            let content = &contents[&file.content];
            if let Some(copy) = &file.working_copy {
                working_copies::prepare(file, copy, content)?;
                continue;
            }
            let root = match file.content.kind {
                ContentKind::Secret => &self.directories.secrets,
                ContentKind::Config | ContentKind::Bundle => &self.directories.configs,
            };
            let root = Path::new(root);
            let failed = |e: io::Error| {
                SupplyError::Retry(format!("cannot write a file in {}: {e}", root.display()))
            };
            create_directory(root).map_err(failed)?;
            if file.content.kind == ContentKind::Secret && !is_in_memory(root).map_err(failed)? {
                return Err(SupplyError::Permanent(format!(
                    "{} is not an in-memory file system, so secrets cannot be stored there; mount a tmpfs there or change `secrets_dir`",
                    root.display()
                )));
            }
            match file.content.kind {
                ContentKind::Secret | ContentKind::Config => write_file(file, content),
                ContentKind::Bundle => write_bundle(Path::new(&file.path), content),
            }
            .map_err(failed)?;
        }
        Ok(())
    }

    /// Compares a working copy with its bundle. Returns `None` if there is no result yet.
    pub(super) async fn compare_working_copy(
        self: &Arc<Self>,
        copy: &WatchedCopy,
    ) -> Option<CopyState> {
        let (this, known) = (Arc::clone(self), copy.state);
        let path = self.directories.working_copy(&copy.volume.project, &copy.volume.volume);
        let compared = tokio::task::spawn_blocking(move || {
            // A copy is never compared in the middle of an update. Waiting for one would count as time spent here.
            let _changing = this.changing.try_lock().ok()?;
            let state = shipped_files::compare(Path::new(&path), known);
            state.inspect_err(|error| warn!(%error, "cannot examine {path}")).ok()?
        });
        compared.await.ok()?
    }

    /// Removes the working copy of a volume, if it is one.
    pub(crate) async fn remove_working_copy(
        self: &Arc<Self>,
        volume: &VolumeKey,
    ) -> Result<(), SupplyError> {
        let this = Arc::clone(self);
        let path = Path::new(&self.directories.working_copies)
            .join(volume.project.as_str())
            .join(volume.volume.as_str());
        let removed = tokio::task::spawn_blocking(move || {
            let _changing = this.changing.lock().expect("no panic while held");
            ignore_missing(fs::remove_dir_all(&path))
                .map_err(|e| SupplyError::Retry(format!("cannot remove {}: {e}", path.display())))
        });
        removed.await.map_err(|e| SupplyError::Retry(e.to_string()))?.map(|_| ())
    }

    /// Removes the files of tasks for which `is_needed` returns false.
    pub(crate) fn remove_unused(&self, is_needed: impl Fn(TaskId) -> bool) -> io::Result<()> {
        for root in [&self.directories.secrets, &self.directories.configs] {
            let Some(entries) = ignore_missing(fs::read_dir(root))? else { continue };
            for entry in entries {
                let entry = entry?;
                let task = entry.file_name().to_str().and_then(|name| name.parse().ok());
                let _changing = self.changing.lock().expect("no panic while held");
                if task.is_some_and(|task| !is_needed(task)) {
                    ignore_missing(fs::remove_dir_all(entry.path()))?;
                }
            }
        }
        Ok(())
    }
}

/// Removes the files of all tasks, and nothing else in those directories. Used when the host leaves its
/// cluster.
pub(crate) fn remove_all(config: &Config) -> anyhow::Result<()> {
    let directories = directories(config);
    for root in [&directories.secrets, &directories.configs] {
        let failed = || format!("failed to remove container files in {root}");
        let Some(entries) = ignore_missing(fs::read_dir(root)).with_context(failed)? else {
            continue;
        };
        for entry in entries {
            let entry = entry.with_context(failed)?;
            if entry.file_name().to_str().is_some_and(|name| name.parse::<TaskId>().is_ok()) {
                ignore_missing(fs::remove_dir_all(entry.path())).with_context(failed)?;
            }
        }
        // Fails if the directory holds other files or is a mount point, and then it stays.
        let _ = fs::remove_dir(root);
    }
    Ok(())
}

pub(super) fn ignore_missing<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    match done {
        Ok(done) => Ok(Some(done)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Only root may enter the directory. A container gets the file itself mounted.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn is_in_memory(path: &Path) -> io::Result<bool> {
    let kind = rustix::fs::statfs(path)?.f_type;
    Ok(MEMORY_FILE_SYSTEMS.contains(&(kind as i64)))
}

/// Unpacks the file or folder of a bundle to `path`, unless an earlier attempt has done so.
fn write_bundle(path: &Path, archive: &[u8]) -> io::Result<()> {
    if path.symlink_metadata().is_ok() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_directory)?;
    bundle::unpack(archive, path)
}

/// Replaces a file atomically. A container that has the old version mounted keeps it.
fn write_file(file: &ContentFile, content: &[u8]) -> io::Result<()> {
    let path = Path::new(&file.path);
    path.parent().map_or(Ok(()), create_directory)?;
    let temporary = path.with_extension("tmp");
    ignore_missing(fs::remove_file(&temporary))?;
    let mut out =
        fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    out.write_all(content)?;
    // The mode is set before the owner, because only the owner can change the mode.
    out.set_permissions(fs::Permissions::from_mode(file.mode))?;
    if (file.uid, file.gid) != (0, 0) {
        fchown(&out, Some(file.uid), Some(file.gid))?;
    }
    out.sync_all()?;
    fs::rename(&temporary, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_files_atomically_with_their_mode() {
        let root = std::env::temp_dir().join(format!("clusterd-files-{}", std::process::id()));
        let path = root.join("7-0/0");
        let file = ContentFile {
            path: path.to_string_lossy().into_owned(),
            content: ContentId { kind: ContentKind::Config, version: "v".into() },
            target: "/a".into(),
            uid: 0,
            gid: 0,
            mode: 0o440,
            working_copy: None,
        };
        write_file(&file, b"first").unwrap();
        // The old version stays readable for a container that has it open.
        let held = fs::File::open(&path).unwrap();
        write_file(&file, b"second").unwrap();
        assert_eq!(io::read_to_string(held).unwrap(), "first");
        assert_eq!(fs::read(&path).unwrap(), b"second");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(&root), mode(&root.join("7-0"))), (0o440, 0o700, 0o700));
        assert_eq!(fs::read_dir(root.join("7-0")).unwrap().count(), 1);
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn recognizes_in_memory_file_systems() {
        assert!(!is_in_memory(Path::new("/proc")).unwrap());
        if let Ok(shared) = is_in_memory(Path::new("/dev/shm")) {
            assert!(shared);
        }
    }
}
