//! Examines files and folders beside a Compose file, and packs them into bundles, which are shipped with the deployment.

use crate::project::ignore_file::IgnoreFile;
use compose::MountedSource;
use flate2::Compression;
use flate2::write::GzEncoder;
use model::limits::{MAX_BUNDLE_ENTRIES, MAX_BUNDLE_FILE_BYTES};
use rustix::fs::{Access, access};
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use tar::{Builder, EntryType, Header, HeaderMode};

/// Name of the packed file or folder in the archive.
const ROOT: &str = "content";

/// Number of parts that an error names.
const MAX_LISTED_PARTS: usize = 3;

/// Number of entries at which a folder is no longer searched for its largest parts.
const MAX_COUNTED_ENTRIES: usize = 2 * MAX_BUNDLE_ENTRIES;

/// Files that only keep an empty folder in version control.
const PLACEHOLDERS: [&str; 4] = [".gitkeep", ".gitignore", ".keep", ".empty"];

/// Files by which the folders of databases are recognized.
const DATABASE_FILES: [&str; 7] = [
    "PG_VERSION",
    "ibdata1",
    "aria_log_control",
    "WiredTiger",
    "dump.rdb",
    "appendonly.aof",
    "appendonlydir",
];
const DATABASE_EXTENSIONS: [&str; 3] = ["db", "sqlite", "sqlite3"];

/// Returns the absolute path of a source, without following links.
pub(crate) fn locate(folder: &Path, path: &str) -> PathBuf {
    let in_home = Path::new(path).strip_prefix("~").ok().zip(std::env::var_os("HOME"));
    let whole =
        in_home.map_or_else(|| folder.join(path), |(rest, home)| Path::new(&home).join(rest));
    let mut located = PathBuf::new();
    for part in whole.components() {
        if part == Component::ParentDir {
            located.pop();
        } else {
            located.push(part);
        }
    }
    located
}

/// Finds out what a source holds, without reading its files. Its path is relative to the project folder.
///
/// Links inside of a folder are packed as links, so that a container sees the same as with Docker Compose. A link at
/// `path` itself is followed, but leads out of the project folder only with `allow_outside`.
pub(crate) fn examine(
    folder: &Path,
    path: &str,
    allow_outside: bool,
) -> Result<MountedSource, String> {
    let Some(source) = resolve(folder, path, allow_outside)? else {
        return Ok(MountedSource::Missing);
    };
    let (entries, ignored) = match list(&source, Path::new(path), &IgnoreFile::read(folder)?) {
        Ok(listed) => listed,
        Err(obstacle) => return Ok(MountedSource::Unshippable(obstacle)),
    };
    let owner = folder.metadata().map_err(|e| e.to_string())?.uid();
    Ok(match entries.iter().find_map(|entry| entry.evidence_of_data(owner)) {
        Some(evidence) => MountedSource::Data(evidence),
        None if entries.iter().any(Entry::has_content) => MountedSource::Files { ignored },
        None => MountedSource::Empty,
    })
}

/// Packs a source. The archive has an empty folder if the source is missing.
pub(crate) fn pack(folder: &Path, path: &str, allow_outside: bool) -> Result<Vec<u8>, String> {
    let Some(source) = resolve(folder, path, allow_outside)? else { return pack_empty_folder() };
    let (entries, _) = list(&source, Path::new(path), &IgnoreFile::read(folder)?)?;
    archive(&entries).map_err(|e| e.to_string())
}

pub(crate) fn pack_empty_folder() -> Result<Vec<u8>, String> {
    archive(&[Entry::empty_folder()]).map_err(|e| e.to_string())
}

/// Follows the links in a path. Returns `None` if it does not exist.
fn resolve(folder: &Path, path: &str, allow_outside: bool) -> Result<Option<PathBuf>, String> {
    match locate(folder, path).canonicalize() {
        Ok(source) if allow_outside || source.starts_with(folder) => Ok(Some(source)),
        Ok(_) => Err("it is outside the project folder; --allow-host permits that".into()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e.to_string()),
    }
}

/// A file, folder or link to pack.
struct Entry {
    /// Path on this machine; empty for a folder that does not exist.
    source: PathBuf,
    /// Path in the archive.
    target: PathBuf,
    metadata: Option<Metadata>,
}

impl Entry {
    fn empty_folder() -> Self {
        Self { source: PathBuf::new(), target: ROOT.into(), metadata: None }
    }

    fn size(&self) -> u64 {
        self.metadata.as_ref().filter(|m| m.is_file()).map_or(0, Metadata::len)
    }

    fn name(&self) -> &str {
        self.source.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    fn has_content(&self) -> bool {
        let is_link = self.metadata.as_ref().is_some_and(Metadata::is_symlink);
        let is_placeholder = self.target != Path::new(ROOT) && PLACEHOLDERS.contains(&self.name());
        is_link || self.size() > 0 && !is_placeholder
    }

    /// Returns why the entry seems to come from a container. `owner` is the owner of the project folder.
    fn evidence_of_data(&self, owner: u32) -> Option<String> {
        let name = self.name();
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        if DATABASE_FILES.contains(&name)
            || self.size() > 0 && DATABASE_EXTENSIONS.contains(&extension)
        {
            return Some(format!("database file {name}"));
        }
        let is_inside = self.target != Path::new(ROOT);
        let other =
            self.metadata.as_ref().map(Metadata::uid).filter(|uid| *uid != owner && is_inside)?;
        Some(format!("{name} belongs to user {other}"))
    }

    /// Returns its path below the packed folder.
    fn inner_path(&self) -> String {
        let inner = self.target.strip_prefix(ROOT).unwrap_or(&self.target);
        inner.to_string_lossy().into_owned()
    }
}

/// Lists a file, or a folder with everything in it, sorted by path. Sockets, pipes and devices in a folder are left out.
/// `path` is the source as the Compose file names it. Also returns the number of entries that `ignore` excludes.
fn list(source: &Path, path: &Path, ignore: &IgnoreFile) -> Result<(Vec<Entry>, usize), String> {
    let (mut entries, mut bytes, mut ignored) = (Vec::new(), 0, 0);
    let mut pending = vec![(source.to_path_buf(), PathBuf::from(ROOT))];
    while let Some((source, target)) = pending.pop() {
        let failed = |e: io::Error| format!("cannot read {}: {e}", source.display());
        let metadata = source.symlink_metadata().map_err(failed)?;
        let kind = metadata.file_type();
        if kind.is_dir() {
            let folder = path.join(target.strip_prefix(ROOT).unwrap_or(&target));
            for inner in fs::read_dir(&source).map_err(failed)? {
                let name = inner.map_err(failed)?.file_name();
                if ignore.excludes(&folder.join(&name)) {
                    ignored += 1;
                } else {
                    pending.push((source.join(&name), target.join(&name)));
                }
            }
        } else if kind.is_file() {
            access(&source, Access::READ_OK).map_err(|e| failed(e.into()))?;
        } else if entries.is_empty() {
            return Err("it is a socket, pipe or device".to_owned());
        } else if !kind.is_symlink() {
            continue;
        }
        let entry = Entry { source, target, metadata: Some(metadata) };
        bytes += entry.size();
        entries.push(entry);
        if entries.len() >= MAX_COUNTED_ENTRIES {
            break;
        }
    }
    check_limits(&entries, bytes)?;
    entries.sort_by(|a, b| a.target.cmp(&b.target));
    Ok((entries, ignored))
}

/// Refuses entries that exceed a limit, and names the largest parts.
fn check_limits(entries: &[Entry], bytes: u64) -> Result<(), String> {
    let parts = |amount: fn(&Entry) -> u64| {
        let mut parts: BTreeMap<String, u64> = BTreeMap::new();
        for entry in entries {
            let inner = entry.inner_path();
            let part = inner.split('/').next().unwrap_or_default();
            *parts.entry(part.to_owned()).or_default() += amount(entry);
        }
        parts.into_iter().filter(|(part, _)| !part.is_empty())
    };
    if entries.len() > MAX_BUNDLE_ENTRIES {
        let largest = largest(parts(|_| 1), |n| n.to_string());
        let at_least = if entries.len() >= MAX_COUNTED_ENTRIES { "at least " } else { "" };
        let count = entries.len();
        return Err(format!(
            "it has {at_least}{count} files and folders (maximum {MAX_BUNDLE_ENTRIES}); most are in {largest}"
        ));
    }
    if bytes > MAX_BUNDLE_FILE_BYTES {
        let largest = largest(parts(Entry::size), mebibytes);
        let (size, max) = (mebibytes(bytes), mebibytes(MAX_BUNDLE_FILE_BYTES));
        let parts =
            if largest.is_empty() { largest } else { format!("; the largest parts are {largest}") };
        return Err(format!("it has {size} (maximum {max}){parts}"));
    }
    Ok(())
}

/// Names the largest parts, with their amounts.
fn largest(parts: impl Iterator<Item = (String, u64)>, unit: fn(u64) -> String) -> String {
    let mut parts: Vec<(String, u64)> = parts.collect();
    parts.sort_by_key(|(_, amount)| std::cmp::Reverse(*amount));
    let named = parts.iter().take(MAX_LISTED_PARTS);
    named.map(|(part, n)| format!("{part} ({})", unit(*n))).collect::<Vec<_>>().join(", ")
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

/// Writes a compressed archive.
fn archive(entries: &[Entry]) -> io::Result<Vec<u8>> {
    let mut out = Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for entry in entries {
        let mut header = Header::new_gnu();
        let Some(metadata) = &entry.metadata else {
            header.set_entry_type(EntryType::Directory);
            header.set_mode(0o755);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(0);
            header.set_size(0);
            out.append_data(&mut header, &entry.target, io::empty())?;
            continue;
        };
        header.set_metadata_in_mode(metadata, HeaderMode::Complete);
        header.set_uid(metadata.uid().into());
        header.set_gid(metadata.gid().into());
        if metadata.is_symlink() {
            header.set_size(0);
            out.append_link(&mut header, &entry.target, fs::read_link(&entry.source)?)?;
        } else if metadata.is_file() {
            // The file may have changed its size since it was listed.
            let content = fs::read(&entry.source)?;
            header.set_size(content.len() as u64);
            out.append_data(&mut header, &entry.target, &content[..])?;
        } else {
            header.set_size(0);
            out.append_data(&mut header, &entry.target, io::empty())?;
        }
    }
    let mut compressed = out.into_inner()?;
    compressed.flush()?;
    compressed.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;
    use std::os::unix::fs::symlink;

    fn names(packed: &[u8]) -> Vec<String> {
        let mut archive = tar::Archive::new(GzDecoder::new(packed));
        let entries = archive.entries().unwrap().map(|entry| {
            let entry = entry.unwrap();
            let link = entry.link_name().unwrap().map(|to| format!(" -> {}", to.display()));
            format!("{}{}", entry.path().unwrap().display(), link.unwrap_or_default())
        });
        entries.collect()
    }

    #[test]
    fn folders_are_packed_with_their_links() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().canonicalize().unwrap().join("project");
        fs::create_dir_all(folder.join("conf/inner")).unwrap();
        fs::write(folder.join("conf/inner/b"), "b").unwrap();
        fs::write(folder.join("conf/a"), "a").unwrap();
        symlink("/etc/passwd", folder.join("conf/out")).unwrap();
        symlink("..", folder.join("parent")).unwrap();
        symlink("conf", folder.join("current")).unwrap();
        let expected = [
            "content",
            "content/a",
            "content/inner",
            "content/inner/b",
            "content/out -> /etc/passwd",
        ];
        let packed = pack(&folder, "conf", false).unwrap();
        assert_eq!(names(&packed), expected);
        assert_eq!(packed, pack(&folder, "conf", false).unwrap());
        assert_eq!(names(&pack(&folder, "current", false).unwrap()), expected);
        assert_eq!(names(&pack(&folder, "conf/a", false).unwrap()), ["content"]);
        let outside = pack(&folder, "parent", false).unwrap_err();
        assert!(outside.contains("--allow-host"), "{outside}");
        assert!(pack(&folder, "parent", true).is_ok());
        let missing = pack(&folder, "none", false).unwrap();
        assert_eq!(names(&missing), ["content"]);
        fs::write(folder.join(".clusterignore"), "conf/inner\n**/out").unwrap();
        assert_eq!(names(&pack(&folder, "./conf", false).unwrap()), expected[..2]);
        assert_eq!(examine(&folder, "conf", false), Ok(MountedSource::Files { ignored: 2 }));
    }

    #[test]
    fn data_is_told_from_configuration() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().canonicalize().unwrap();
        for (path, text) in [
            ("conf/a", "1"),
            ("logs/.gitignore", "*"),
            ("pg/16/PG_VERSION", "16"),
            ("app.db", "1"),
            ("acme.json", ""),
        ] {
            fs::create_dir_all(folder.join(path).parent().unwrap()).unwrap();
            fs::write(folder.join(path), text).unwrap();
        }
        let _socket = std::os::unix::net::UnixListener::bind(folder.join("app.sock")).unwrap();
        let data = |evidence: &str| MountedSource::Data(evidence.to_owned());
        for (path, expected) in [
            ("none", MountedSource::Missing),
            ("conf", MountedSource::Files { ignored: 0 }),
            ("logs", MountedSource::Empty),
            ("acme.json", MountedSource::Empty),
            ("pg", data("database file PG_VERSION")),
            ("app.db", data("database file app.db")),
            ("app.sock", MountedSource::Unshippable("it is a socket, pipe or device".to_owned())),
        ] {
            assert_eq!(examine(&folder, path, false), Ok(expected), "{path}");
        }
        let (entries, _) =
            list(&folder.join("conf"), Path::new("conf"), &IgnoreFile::default()).unwrap();
        let owner = folder.metadata().unwrap().uid();
        let evidence: Vec<_> =
            entries.iter().filter_map(|e| e.evidence_of_data(owner + 1)).collect();
        assert_eq!(evidence, [format!("a belongs to user {owner}")]);
    }

    #[test]
    fn folders_above_the_limits_are_refused_with_their_largest_parts() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().canonicalize().unwrap();
        fs::create_dir_all(folder.join("many/node_modules")).unwrap();
        for number in 0..=MAX_BUNDLE_ENTRIES {
            fs::write(folder.join(format!("many/node_modules/{number}")), "").unwrap();
        }
        let many = pack(&folder, "many", false).unwrap_err();
        assert!(many.contains("(maximum 20000); most are in node_modules (20002)"), "{many}");
        fs::create_dir(folder.join("large")).unwrap();
        let video = fs::File::create(folder.join("large/video.mp4")).unwrap();
        video.set_len(MAX_BUNDLE_FILE_BYTES + 1).unwrap();
        let large = pack(&folder, "large", false).unwrap_err();
        assert!(large.contains("the largest parts are video.mp4 (100.0 MiB)"), "{large}");
    }
}
