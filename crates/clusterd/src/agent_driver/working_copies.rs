//! Files of projects that containers can write to. Each is a volume in the data directory. It starts as a copy of the
//! bundle that was shipped with the deployment, and later deployments update it until a container has changed it.
//!
//! The directory of a volume has the files under `content`, and what was shipped in `shipped.json`.

use crate::agent_driver::container_files::{SupplyError, create_directory, ignore_missing};
use crate::agent_driver::shipped_files::{Shipped, list, stamps};
use crate::bundle;
use agent::{ContentFile, WorkingCopyMount};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, openat2, renameat, unlinkat};
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use tracing::warn;

/// Creates the working copy of a mount, or updates it if no container has changed it.
pub(super) fn prepare(
    file: &ContentFile,
    copy: &WorkingCopyMount,
    archive: &[u8],
) -> Result<(), SupplyError> {
    let content = Path::new(&file.path);
    let failed =
        |e: io::Error| SupplyError::Retry(format!("cannot prepare {}: {e}", content.display()));
    let directory = content.parent().expect("a working copy has a directory of its own");
    let version = &file.content.version;
    if content.symlink_metadata().is_err() {
        if copy.must_exist {
            return Err(SupplyError::Permanent(format!(
                "{} had data and is missing on this node; it is not replaced by the files of the deployment",
                content.display()
            )));
        }
        create_directory(directory).map_err(failed)?;
        create(content, archive, version).map_err(failed)?;
    } else {
        let shipped = Shipped::read(content).map_err(failed)?;
        if shipped.as_ref().is_none_or(|s| s.version != *version || s.is_incomplete) {
            let shipped = shipped.unwrap_or_default();
            update(content, archive, shipped, version).map_err(failed)?;
        }
    }
    create_subfolder(content, &copy.subpath).map_err(failed)
}

/// Unpacks the first bundle. The record comes first, so that files never exist without one.
fn create(content: &Path, archive: &[u8], version: &str) -> io::Result<()> {
    let new = unpack_next(content, archive)?;
    Shipped::new(version, stamps(&new)?).save(content)?;
    fs::rename(new, content)
}

/// Unpacks a bundle beside the working copy.
fn unpack_next(content: &Path, archive: &[u8]) -> io::Result<PathBuf> {
    let new = content.with_file_name("next");
    remove(&new)?;
    bundle::unpack(archive, &new)?;
    Ok(new)
}

/// Removes a file or folder, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    ignore_missing(removed).map(|_| ())
}

/// Creates a missing folder that a service mounts below the working copy, as the engine does for bind mounts.
fn create_subfolder(content: &Path, subpath: &str) -> io::Result<()> {
    if subpath.is_empty() {
        return Ok(());
    }
    let path = content.join(subpath);
    fs::create_dir_all(&path).or_else(|e| if path.exists() { Ok(()) } else { Err(e) })?;
    // A container may have replaced a folder by a link to a path of the host.
    if path.canonicalize()?.starts_with(content.canonicalize()?) {
        return Ok(());
    }
    Err(io::Error::other(format!("{subpath} is a link that leads out of it")))
}

/// Replaces the files of the last bundle by those of a new one. Does nothing if a container has changed one of them, or
/// has added a file that the new bundle also has.
fn update(content: &Path, archive: &[u8], shipped: Shipped, version: &str) -> io::Result<()> {
    let new = unpack_next(content, archive)?;
    let (present, next) = (list(content)?, stamps(&new)?);
    // The folder does not exist on the machine that deployed, or it is empty there.
    if next.is_empty() {
        return remove(&new);
    }
    let was_added = |path: &Path| present.contains(path) && !shipped.files.contains_key(path);
    let is_changed = shipped.version.is_empty()
        || !shipped.is_intact(content)
        || next.keys().any(|path| path.ancestors().any(was_added))
        || present.iter().any(|path| {
            was_added(path) && path.ancestors().any(|folder| next.contains_key(folder))
        })
        || new.is_dir() != content.is_dir();
    if is_changed && !shipped.is_incomplete {
        warn!(
            "a container has changed {}; it keeps its files instead of those of the deployment",
            content.display()
        );
        Shipped { refused_update: true, ..shipped }.save(content)?;
        return remove(&new);
    }
    let mut all = shipped.files.clone();
    all.extend(next.clone());
    Shipped { is_incomplete: true, ..Shipped::new(version, all) }.save(content)?;
    if new.is_dir() {
        let root = fs::File::open(content)?;
        for path in shipped.files.keys().filter(|path| !next.contains_key(*path)) {
            remove_file(root.as_fd(), path)?;
            // Folders that a file is about to replace must go too. Those that are not empty yet stay.
            for folder in
                path.ancestors().skip(1).filter(|f| f.ancestors().any(|a| next.contains_key(a)))
            {
                let _ = unlink(root.as_fd(), folder, AtFlags::REMOVEDIR);
            }
        }
        merge(&new, root.as_fd())?;
    } else {
        fs::rename(&new, content)?;
    }
    Shipped::new(version, next).save(content)
}

/// Opens a folder in a working copy. Containers may change links at any time, so none is followed.
fn open_folder(root: BorrowedFd<'_>, path: &Path) -> io::Result<OwnedFd> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let inside = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    Ok(openat2(root, path, flags, Mode::empty(), inside)?)
}

/// Removes a file of a working copy, if it exists.
fn remove_file(root: BorrowedFd<'_>, path: &Path) -> io::Result<()> {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
    // After an interrupted update, a folder may stand in the file's place, or a file in that of its folder.
    match unlink(root, path, AtFlags::empty()) {
        Err(e) if matches!(e.kind(), NotFound | IsADirectory | NotADirectory) => Ok(()),
        other => other,
    }
}

fn unlink(root: BorrowedFd<'_>, path: &Path, flags: AtFlags) -> io::Result<()> {
    let Some(name) = path.file_name() else { return Ok(()) };
    let folder = open_folder(root, path.parent().unwrap_or(Path::new("")))?;
    Ok(unlinkat(folder, name, flags)?)
}

/// Moves everything in a folder to `to`. Files that exist there are replaced, folders are merged.
fn merge(from: &Path, to: BorrowedFd<'_>) -> io::Result<()> {
    let source = fs::File::open(from)?;
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name();
        match open_folder(to, Path::new(&name)) {
            Ok(folder) if entry.file_type()?.is_dir() => merge(&entry.path(), folder.as_fd())?,
            _ => {
                // A file can replace a folder of the last bundle, which is empty now.
                let _ = unlinkat(to, &name, AtFlags::REMOVEDIR);
                renameat(&source, &name, to, &name)?;
            }
        }
    }
    fs::remove_dir(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent_driver::shipped_files::compare;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use model::{ContentId, ContentKind, CopyState};

    /// Packs files of a folder, or a single file without a name.
    fn pack(files: &[(&str, &str)]) -> Vec<u8> {
        let mut out = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        let mut add = |path: &str, kind, content: &str| {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_mode(if kind.is_dir() { 0o755 } else { 0o644 });
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(1_000_000);
            header.set_size(content.len() as u64);
            out.append_data(&mut header, path, content.as_bytes()).unwrap();
        };
        if files.first().is_none_or(|(path, _)| !path.is_empty()) {
            add("content", tar::EntryType::Directory, "");
        }
        for (path, content) in files {
            let path = Path::new("content").join(path);
            let path = path.to_str().unwrap().trim_end_matches('/');
            add(path, tar::EntryType::Regular, content);
        }
        out.into_inner().unwrap().finish().unwrap()
    }

    struct Rig {
        root: tempfile::TempDir,
        must_exist: bool,
    }

    impl Rig {
        fn new() -> Self {
            Self { root: tempfile::tempdir().unwrap(), must_exist: false }
        }

        fn content(&self) -> PathBuf {
            self.root.path().join("shop/folder.conf/content")
        }

        fn deploy(&self, version: &str, files: &[(&str, &str)]) -> Result<(), String> {
            let file = ContentFile {
                path: self.content().to_str().unwrap().to_owned(),
                content: ContentId { kind: ContentKind::Bundle, version: version.to_owned() },
                target: "/etc/app".to_owned(),
                uid: 0,
                gid: 0,
                mode: 0,
                working_copy: None,
            };
            let copy = WorkingCopyMount {
                subpath: String::new(),
                read_only: false,
                must_exist: self.must_exist,
            };
            prepare(&file, &copy, &pack(files)).map_err(|e| match e {
                SupplyError::Retry(text) | SupplyError::Permanent(text) => text,
            })
        }

        fn files(&self) -> Vec<String> {
            let files = list(&self.content()).unwrap();
            let text = |path: &PathBuf| {
                let full = self.content().join(path);
                let full = full.to_str().unwrap().trim_end_matches('/');
                format!("{}={}", path.display(), fs::read_to_string(full).unwrap())
            };
            files.iter().map(text).collect()
        }
    }

    #[test]
    fn a_file_replaces_nested_folders_and_the_reverse() {
        let rig = Rig::new();
        for (version, path) in [("1", "a/b/c"), ("2", "a"), ("3", "a/b/c")] {
            rig.deploy(version, &[(path, version)]).unwrap();
            assert_eq!(rig.files(), [format!("{path}={version}")]);
        }
    }

    #[test]
    fn deployments_update_files_that_no_container_changed() {
        let rig = Rig::new();
        rig.deploy("1", &[("a", "1"), ("b/c", "1"), ("d", "1")]).unwrap();
        assert_eq!(rig.files(), ["a=1", "b/c=1", "d=1"]);
        fs::write(rig.content().join("log"), "added").unwrap();
        rig.deploy("2", &[("a", "2"), ("b/e", "2"), ("d", "1")]).unwrap();
        assert_eq!(rig.files(), ["a=2", "b/e=2", "d=1", "log=added"]);
        rig.deploy("3", &[("log", "shipped")]).unwrap();
        assert_eq!(rig.files(), ["a=2", "b/e=2", "d=1", "log=added"], "it would hide a file");
        rig.deploy("3", &[("log/a", "shipped")]).unwrap();
        assert_eq!(rig.files().len(), 4, "a file in place of the folder");
        rig.deploy("4", &[]).unwrap();
        assert_eq!(rig.files().len(), 4, "the folder is missing where `deploy` ran");
        rig.deploy("5", &[("a/f", "5"), ("b", "5")]).unwrap();
        assert_eq!(rig.files(), ["a/f=5", "b=5", "log=added"]);
        fs::write(rig.content().join("b"), "changed").unwrap();
        rig.deploy("6", &[("b", "6")]).unwrap();
        assert_eq!(rig.files(), ["a/f=5", "b=changed", "log=added"]);
    }

    #[test]
    fn copies_count_as_changed_only_if_their_bytes_differ() {
        let rig = Rig::new();
        let state = || compare(&rig.content(), CopyState::Unchanged).unwrap();
        assert_eq!(state(), Some(CopyState::Unchanged), "it does not exist yet");
        rig.deploy("1", &[("a", "1"), ("b/c", "1")]).unwrap();
        assert_eq!(state(), Some(CopyState::Unchanged));
        fs::write(rig.content().join("a"), "1").unwrap();
        assert_eq!(state(), Some(CopyState::Unchanged), "the same bytes were written again");
        rig.deploy("2", &[("a", "2"), ("b/c", "1")]).unwrap();
        assert_eq!(
            (state(), rig.files()),
            (Some(CopyState::Unchanged), vec!["a=2".into(), "b/c=1".into()])
        );
        fs::write(rig.content().join("b/log"), "").unwrap();
        assert_eq!(state(), Some(CopyState::Extended));
        rig.deploy("3", &[("b/log", "3")]).unwrap();
        assert_eq!(state(), Some(CopyState::Modified), "it refused an update");
        let file = Rig::new();
        file.deploy("1", &[("", "1")]).unwrap();
        fs::write(file.content(), "2").unwrap();
        assert_eq!(
            compare(&file.content(), CopyState::Unchanged).unwrap(),
            Some(CopyState::Modified)
        );
    }

    #[test]
    fn single_files_are_updated_until_they_are_changed() {
        let rig = Rig::new();
        rig.deploy("1", &[("", "1")]).unwrap();
        rig.deploy("2", &[("", "two")]).unwrap();
        assert_eq!(fs::read_to_string(rig.content()).unwrap(), "two");
        fs::write(rig.content(), "changed").unwrap();
        rig.deploy("3", &[("", "3")]).unwrap();
        assert_eq!(fs::read_to_string(rig.content()).unwrap(), "changed");
    }

    #[test]
    fn an_interrupted_update_is_completed() {
        let rig = Rig::new();
        rig.deploy("1", &[("a", "1"), ("b", "1")]).unwrap();
        let record = rig.content().with_file_name("shipped.json");
        let mut shipped: Shipped = serde_json::from_slice(&fs::read(&record).unwrap()).unwrap();
        shipped.is_incomplete = true;
        fs::write(&record, serde_json::to_vec(&shipped).unwrap()).unwrap();
        fs::write(rig.content().join("a"), "two").unwrap();
        rig.deploy("2", &[("a", "two")]).unwrap();
        assert_eq!(rig.files(), ["a=two"]);
    }

    #[test]
    fn a_missing_volume_with_data_is_not_replaced() {
        let rig = Rig { must_exist: true, ..Rig::new() };
        let refused = rig.deploy("1", &[("a", "1")]).unwrap_err();
        assert!(refused.contains("had data and is missing on this node"), "{refused}");
        assert!(!rig.content().exists());
    }
}
