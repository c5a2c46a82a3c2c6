//! Bundles: compressed tar archives of a file or folder that lies beside a Compose file. `clusterctl` packs them.

use flate2::read::GzDecoder;
use model::limits::{MAX_BUNDLE_ENTRIES, MAX_BUNDLE_FILE_BYTES};
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::lchown;
use std::path::{Component, Path, PathBuf};
use tar::{Archive, Entry};

/// Name of the packed file or folder in the archive.
const ROOT: &str = "content";

/// Bytes of a tar header that hold the modification time, followed by its checksum (ustar).
const TIME_AND_CHECKSUM: std::ops::Range<usize> = 136..156;

/// Maximum size of an archive, with the headers of its entries.
const MAX_ARCHIVE_BYTES: u64 = 2 * MAX_BUNDLE_FILE_BYTES;

/// Decompresses an archive.
fn decompress(archive: &[u8]) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    GzDecoder::new(archive).take(MAX_ARCHIVE_BYTES + 1).read_to_end(&mut plain)?;
    if plain.len() as u64 > MAX_ARCHIVE_BYTES {
        return Err(io::Error::other("the archive is too large"));
    }
    Ok(plain)
}

/// Returns the path of an entry. Fails if the path lies outside `ROOT`.
fn inner_path<R: Read>(entry: &Entry<'_, R>) -> io::Result<PathBuf> {
    let path = entry.path()?.into_owned();
    let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
    if is_inside && path.starts_with(ROOT) {
        return Ok(path);
    }
    Err(io::Error::other(format!("the path {} leads out of the bundle", path.display())))
}

/// Checks an archive, and returns it decompressed and without modification times. Equal files then have the same
/// digest, whoever checked them out.
pub(crate) fn without_times(archive: &[u8]) -> io::Result<Vec<u8>> {
    let plain = decompress(archive)?;
    let (mut headers, mut bytes) = (Vec::new(), 0);
    for entry in Archive::new(&plain[..]).entries()? {
        let entry = entry?;
        inner_path(&entry)?;
        headers.push(entry.raw_header_position() as usize);
        // A sparse file can be far larger than its entry.
        bytes += entry.size();
        if headers.len() > MAX_BUNDLE_ENTRIES || bytes > MAX_BUNDLE_FILE_BYTES {
            return Err(io::Error::other("the files exceed the limits"));
        }
    }
    let mut files = plain;
    for at in headers {
        files[at + TIME_AND_CHECKSUM.start..at + TIME_AND_CHECKSUM.end].fill(0);
    }
    Ok(files)
}

/// Unpacks the file or folder of an archive to `path`, which does not exist yet. It is renamed into place
/// when it is complete. Entries cannot lead out of it.
pub(crate) fn unpack(archive: &[u8], path: &Path) -> io::Result<()> {
    let plain = decompress(archive)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    match fs::remove_dir_all(temporary) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    fs::create_dir(temporary)?;
    Archive::new(&plain[..]).unpack(temporary)?;
    let root = temporary.join(ROOT);
    // The engine would follow a link and mount its target.
    if root.symlink_metadata()?.is_symlink() {
        return Err(io::Error::other("the bundle is a link instead of a file or folder"));
    }
    // Owners come last: the daemon cannot change the mode or time of files that belong to others.
    for entry in Archive::new(&plain[..]).entries()? {
        let entry = entry?;
        let (uid, gid) = (entry.header().uid()? as u32, entry.header().gid()? as u32);
        if (uid, gid) != (0, 0) {
            let target = temporary.join(inner_path(&entry)?);
            // A later entry may have replaced a folder on the way by a link.
            let folder = target.parent().unwrap_or(temporary).canonicalize()?;
            if !folder.starts_with(temporary.canonicalize()?) {
                return Err(io::Error::other("a link leads out of the bundle"));
            }
            lchown(target, Some(uid), Some(gid))?;
        }
    }
    rustix::fs::syncfs(fs::File::open(temporary)?)?;
    fs::rename(root, path)?;
    fs::remove_dir_all(temporary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::os::unix::fs::MetadataExt;
    use tar::{Builder, EntryType, Header};

    /// Packs entries: path, type, content or target of a link, and modification time.
    fn pack(entries: &[(&str, EntryType, &str, u64)]) -> Vec<u8> {
        let mut out = Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (path, kind, text, modified) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(*modified);
            if kind.is_symlink() {
                header.set_size(0);
                out.append_link(&mut header, path, text).unwrap();
            } else {
                header.set_size(text.len() as u64);
                out.append_data(&mut header, path, text.as_bytes()).unwrap();
            }
        }
        out.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn modification_times_do_not_count() {
        let file = |text, modified| pack(&[("content", EntryType::Regular, text, modified)]);
        let digested = |archive: &[u8]| without_times(archive).unwrap();
        assert_eq!(digested(&file("a", 1)), digested(&file("a", 2)));
        assert_ne!(digested(&file("a", 1)), digested(&file("b", 1)));
        assert!(without_times(b"no archive").is_err());
        let many: Vec<String> = (0..=MAX_BUNDLE_ENTRIES).map(|n| format!("content/{n}")).collect();
        let many: Vec<_> = many.iter().map(|n| (n.as_str(), EntryType::Regular, "", 1)).collect();
        assert!(without_times(&pack(&many)).is_err());
    }

    #[test]
    fn files_are_unpacked_with_their_times_and_without_special_modes() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("0");
        let folder = ("content", EntryType::Directory, "", 5);
        unpack(&pack(&[folder, ("content/a", EntryType::Regular, "text", 5)]), &path).unwrap();
        let metadata = fs::metadata(path.join("a")).unwrap();
        assert_eq!((metadata.mode() & 0o7777, metadata.mtime()), (0o755, 5));
        assert_eq!(fs::read(path.join("a")).unwrap(), b"text");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn attack_13_bundles_cannot_lead_out_of_their_folder() {
        let root = tempfile::tempdir().unwrap();
        let link = ("content", EntryType::Symlink, "/", 1);
        let path = root.path().join("0");
        assert!(unpack(&pack(&[link]), &path).is_err());
        let out = root.path().join("out").display().to_string();
        fs::create_dir(&out).unwrap();
        let folder = ("content", EntryType::Directory, "", 1);
        let inner = ("content/link", EntryType::Symlink, out.as_str(), 1);
        let through = ("content/link/file", EntryType::Regular, "x", 1);
        assert!(unpack(&pack(&[folder, inner, through]), &path).is_err());
        assert!(fs::read_dir(&out).unwrap().next().is_none() && !path.exists());
        for name in ["content/../../out", "/out", "other"] {
            let mut header = Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_size(0);
            header.set_cksum();
            let mut builder = Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
            builder.append(&header, io::empty()).unwrap();
            let archive = builder.into_inner().unwrap().finish().unwrap();
            assert!(without_times(&archive).is_err(), "{name}");
        }
    }
}
