//! The record of the files that were shipped into a working copy, and the comparison of the copy with it.

use crate::agent_driver::container_files::ignore_missing;
use crate::data_dir::write_atomically;
use model::CopyState;
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Name of the record, beside the files.
const RECORD: &str = "shipped.json";

/// What was copied from the last bundle.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shipped {
    /// Version of the bundle.
    pub(super) version: String,
    /// An update to this version was interrupted.
    pub(super) is_incomplete: bool,
    /// A later bundle would have replaced files that a container wrote.
    pub(super) refused_update: bool,
    /// Files and links by path. The path of a single file is empty.
    pub(super) files: BTreeMap<PathBuf, FileStamp>,
}

/// Identifies the content of a file or link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileStamp {
    bytes: u64,
    /// Modification time in seconds and nanoseconds. While it stays the same, the file is not read.
    modified: (i64, i64),
    digest: String,
}

impl Shipped {
    pub(super) fn new(version: &str, files: BTreeMap<PathBuf, FileStamp>) -> Self {
        Self { version: version.to_owned(), files, ..Self::default() }
    }

    /// Reads the record of the working copy at `content`. Returns `None` if it is missing or damaged.
    pub(super) fn read(content: &Path) -> io::Result<Option<Self>> {
        let text = ignore_missing(fs::read(content.with_file_name(RECORD)))?;
        Ok(text.and_then(|text| serde_json::from_slice(&text).ok()))
    }

    pub(super) fn save(&self, content: &Path) -> io::Result<()> {
        let text = serde_json::to_vec(self)?;
        write_atomically(&content.with_file_name(RECORD), &text, 0o600).map_err(io::Error::other)
    }

    /// Whether every shipped file still has its bytes.
    pub(super) fn is_intact(&self, content: &Path) -> bool {
        self.files.iter().all(|(path, stamp)| {
            let path = below(content, path);
            path.symlink_metadata().is_ok_and(|metadata| {
                let has_same_digest = || digest(&path, &metadata).is_ok_and(|d| d == stamp.digest);
                metadata.len() == stamp.bytes
                    && (modified(&metadata) == stamp.modified || has_same_digest())
            })
        })
    }
}

/// Compares a working copy with its record. `known` is the result of an earlier comparison. A missing copy counts
/// as unchanged. Returns `None` if an update has to be completed first.
pub(super) fn compare(content: &Path, known: CopyState) -> io::Result<Option<CopyState>> {
    if ignore_missing(content.symlink_metadata())?.is_none() {
        return Ok(Some(CopyState::Unchanged));
    }
    let Some(shipped) = Shipped::read(content)? else { return Ok(Some(CopyState::Modified)) };
    if shipped.is_incomplete {
        return Ok(None);
    }
    if shipped.refused_update || !shipped.is_intact(content) {
        return Ok(Some(CopyState::Modified));
    }
    let is_extended = known > CopyState::Unchanged
        || find_file(content, |path, _| Ok(!shipped.files.contains_key(&path)))?;
    Ok(Some(if is_extended { CopyState::Extended } else { CopyState::Unchanged }))
}

/// Lists the files and links of a folder, or a single file under an empty path.
pub(super) fn list(root: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    find_file(root, |path, _| {
        files.insert(path);
        Ok(false)
    })?;
    Ok(files)
}

/// Returns the stamps of the files that [`list`] returns.
pub(super) fn stamps(root: &Path) -> io::Result<BTreeMap<PathBuf, FileStamp>> {
    let mut files = BTreeMap::new();
    find_file(root, |path, metadata| {
        let digest = digest(&below(root, &path), metadata)?;
        files.insert(
            path,
            FileStamp { bytes: metadata.len(), modified: modified(metadata), digest },
        );
        Ok(false)
    })?;
    Ok(files)
}

/// Visits everything but folders until `is_wanted` returns true. Returns whether it did. Containers may remove files
/// meanwhile.
fn find_file(
    root: &Path,
    mut is_wanted: impl FnMut(PathBuf, &Metadata) -> io::Result<bool>,
) -> io::Result<bool> {
    let mut pending = vec![PathBuf::new()];
    while let Some(path) = pending.pop() {
        let full = below(root, &path);
        let Some(metadata) = ignore_missing(full.symlink_metadata())? else { continue };
        if metadata.is_dir() {
            for entry in ignore_missing(fs::read_dir(&full))?.into_iter().flatten() {
                pending.push(path.join(entry?.file_name()));
            }
        } else if is_wanted(path, &metadata)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn below(root: &Path, path: &Path) -> PathBuf {
    if path.as_os_str().is_empty() { root.to_path_buf() } else { root.join(path) }
}

fn modified(metadata: &Metadata) -> (i64, i64) {
    (metadata.mtime(), metadata.mtime_nsec())
}

/// Returns the digest of a file's bytes or of a link's target.
fn digest(path: &Path, metadata: &Metadata) -> io::Result<String> {
    let mut digest = Sha256::new();
    if metadata.is_symlink() {
        digest.update(b"link to ");
        digest.update(fs::read_link(path)?.as_os_str().as_bytes());
    } else if metadata.is_file() {
        // A container may have replaced the file by a link or a pipe meanwhile.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = fs::File::from(rustix::fs::open(path, flags, Mode::empty())?);
        io::copy(&mut file.take(metadata.len()), &mut digest)?;
    }
    Ok(format!("{:x}", digest.finalize()))
}
