//! A manager's copies of the bundles that are too large for the log: one encrypted file per version.

use crate::data_dir::{DataDir, write_atomically};
use model::limits::MAX_CLUSTER_BUNDLE_BYTES;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

/// How long a bundle is kept although nothing refers to it. A deployment that has uploaded it is accepted or refused
/// within this period.
const UNUSED_RETENTION_PERIOD: Duration = Duration::from_secs(600);

/// Size of all files. It leaves room for bundles that are not used yet or not any more.
const MAX_STORED_BYTES: u64 = 4 * MAX_CLUSTER_BUNDLE_BYTES as u64;

/// Held while files are written, renewed or removed.
static CHANGING: Mutex<()> = Mutex::new(());

/// The directory of large bundles. All methods block.
pub(crate) struct BundleStore {
    directory: PathBuf,
}

impl BundleStore {
    pub(crate) fn new(data_dir: &DataDir) -> Self {
        Self { directory: data_dir.bundles() }
    }

    fn path(&self, version: &str) -> io::Result<PathBuf> {
        let is_digest = version.len() == 64 && version.bytes().all(|b| b.is_ascii_hexdigit());
        let path = is_digest.then(|| self.directory.join(version));
        path.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "invalid bundle version"))
    }

    /// Returns the size of a stored bundle in bytes.
    pub(crate) fn size(&self, version: &str) -> io::Result<u64> {
        Ok(self.path(version)?.metadata()?.len())
    }

    pub(crate) fn read(&self, version: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path(version)?)
    }

    /// Stores a bundle durably.
    pub(crate) fn write(&self, version: &str, sealed: &[u8]) -> io::Result<()> {
        let path = self.path(version)?;
        let _changing = CHANGING.lock().expect("no panic while held");
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let stored: u64 = self.files().map(|(_, metadata)| metadata.len()).sum();
        if stored + sealed.len() as u64 > MAX_STORED_BYTES {
            let minutes = UNUSED_RETENTION_PERIOD.as_secs() / 60;
            return Err(io::Error::other(format!(
                "too many bundles were uploaded; unused ones are removed after {minutes} minutes"
            )));
        }
        write_atomically(&path, sealed, 0o600).map_err(|e| io::Error::other(format!("{e:#}")))
    }

    /// Starts the retention period of a bundle again. Fails if it is not stored.
    pub(crate) fn renew(&self, version: &str, now: SystemTime) -> io::Result<()> {
        let _changing = CHANGING.lock().expect("no panic while held");
        fs::File::open(self.path(version)?)?.set_modified(now)
    }

    /// Removes a damaged bundle.
    pub(crate) fn remove(&self, version: &str) -> io::Result<()> {
        fs::remove_file(self.path(version)?)
    }

    /// Removes the files that are not in `used` and whose retention period has ended.
    pub(crate) fn remove_unused(&self, used: &[&str], now: SystemTime) -> io::Result<()> {
        let _changing = CHANGING.lock().expect("no panic while held");
        for (path, metadata) in self.files() {
            let age = now.duration_since(metadata.modified()?).unwrap_or_default();
            if age >= UNUSED_RETENTION_PERIOD && !used.iter().any(|version| path.ends_with(version))
            {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files().next().is_none()
    }

    fn files(&self) -> impl Iterator<Item = (PathBuf, fs::Metadata)> {
        let entries = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    #[test]
    fn unused_bundles_are_removed_after_their_retention_period() {
        let root = tempfile::tempdir().unwrap();
        let store = BundleStore::new(&DataDir::open(root.path()).unwrap());
        let [used, renewed, unused] = ["a", "b", "c"].map(|digit| digit.repeat(64));
        for version in [&used, &renewed, &unused] {
            store.write(version, b"sealed").unwrap();
        }
        let stored = || [&used, &renewed, &unused].map(|version| store.read(version).is_ok());
        store.remove_unused(&[], clock::system_time()).unwrap();
        assert_eq!(stored(), [true; 3]);
        let later = clock::system_time() + 2 * UNUSED_RETENTION_PERIOD;
        store.renew(&renewed, later).unwrap();
        store.remove_unused(&[&used], later).unwrap();
        assert_eq!(stored(), [true, true, false]);
        assert!(store.renew(&unused, later).is_err());
    }

    #[test]
    fn a_version_cannot_name_another_file() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(root.path()).unwrap();
        fs::write(data_dir.cluster_key(), "key").unwrap();
        let store = BundleStore::new(&data_dir);
        store.write(&"a".repeat(64), b"sealed").unwrap();
        assert_eq!(store.read("../cluster.key").unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
