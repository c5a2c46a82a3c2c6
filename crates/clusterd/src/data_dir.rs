//! The data directory: files that must survive the daemon, with their modes.
//!
//! | path            | mode | content |
//! |-----------------|------|---------|
//! | `node.json`     | 0600 | identity of this node: cluster, ID, name, addresses |
//! | `key.pem`       | 0600 | its private key |
//! | `certificate.pem` | 0644 | its certificate |
//! | `authority.pem` | 0644 | the cluster authority's certificate |
//! | `cluster.key`   | 0600 | managers only: decrypts secrets in the replicated state |
//! | `mesh.key`      | 0600 | decrypts traffic from other nodes on an encrypted container network |
//! | `view`          | 0600 | the agent's last view |
//! | `raft/`         | 0700 | managers only: log, vote and snapshots |
//! | `bundles/`      | 0700 | managers only: large bundles, encrypted, by version |
//! | `configs/`      | 0700 | configs and bundles of containers, one directory per task |
//! | `folders/`      | 0700 | files of projects that containers can write to, by project and volume |
//! | `edge/`         | 0700 | the last view that the edge served, and its socket |
//! | `lock`          | 0600 | locked by the daemon that uses the directory |

use anyhow::Context;
use model::{ClusterId, NodeId, NodeName, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// This node's identity in its cluster, stored as `node.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeRecord {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) name: NodeName,
    pub(crate) role: Role,
    pub(crate) advertise: IpAddr,
    /// Control addresses of the managers, as last known.
    pub(crate) managers: Vec<(NodeId, SocketAddr)>,
}

/// The data directory.
#[derive(Clone, Debug)]
pub(crate) struct DataDir {
    root: PathBuf,
}

impl DataDir {
    /// Opens the directory, and creates it if it is missing.
    pub(crate) fn open(root: &Path) -> anyhow::Result<Self> {
        let data_dir = Self { root: root.to_path_buf() };
        for dir in [data_dir.root.clone(), data_dir.edge()] {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&dir)
                .with_context(|| format!("cannot create the directory {}", dir.display()))?;
        }
        Ok(data_dir)
    }

    /// Locks the directory against other daemons for as long as the returned file is open.
    pub(crate) fn lock(&self) -> anyhow::Result<fs::File> {
        use rustix::fs::{FlockOperation, flock};
        let path = self.root.join("lock");
        let file =
            fs::File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)
            .with_context(|| format!("another clusterd is using {}", self.root.display()))?;
        Ok(file)
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.root.join("raft")
    }

    pub(crate) fn bundles(&self) -> PathBuf {
        self.root.join("bundles")
    }

    /// Returns the path for a log that will replace the current one. Deletes the remains of an earlier
    /// attempt.
    pub(crate) fn prepare_new_raft(&self) -> anyhow::Result<PathBuf> {
        let new = self.root.join("raft.new");
        if new.exists() {
            fs::remove_dir_all(&new).context("cannot remove an unfinished log")?;
        }
        Ok(new)
    }

    /// Atomically swaps the current log for the one in `new`. Returns the archive directory that holds the
    /// old log.
    pub(crate) fn replace_raft(&self, new: &Path, at: model::WallTime) -> anyhow::Result<PathBuf> {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        let archive = self.create_archive("recovered", at)?;
        renameat_with(CWD, new, CWD, self.raft(), RenameFlags::EXCHANGE)
            .with_context(|| format!("cannot move {} into place", new.display()))?;
        fs::rename(new, archive.join("raft"))
            .and_then(|()| fs::File::open(&self.root)?.sync_all())
            .with_context(|| format!("cannot move {}", new.display()))?;
        Ok(archive)
    }

    /// Moves the log, and nothing else, to an archive directory whose name begins with `reason`.
    pub(crate) fn archive_raft(&self, reason: &str, at: model::WallTime) -> anyhow::Result<()> {
        let archive = self.create_archive(reason, at)?;
        fs::rename(self.raft(), archive.join("raft"))
            .and_then(|()| fs::File::open(&self.root)?.sync_all())
            .with_context(|| format!("cannot move {}", self.raft().display()))
    }

    /// Creates an archive directory named after the reason and the time.
    fn create_archive(&self, reason: &str, at: model::WallTime) -> anyhow::Result<PathBuf> {
        let archive = self.root.join(format!("{reason}-{}", at.0));
        fs::DirBuilder::new()
            .mode(0o700)
            .create(&archive)
            .with_context(|| format!("cannot create {}", archive.display()))?;
        Ok(archive)
    }

    pub(crate) fn edge(&self) -> PathBuf {
        self.root.join("edge")
    }

    pub(crate) fn key(&self) -> PathBuf {
        self.root.join("key.pem")
    }

    pub(crate) fn certificate(&self) -> PathBuf {
        self.root.join("certificate.pem")
    }

    pub(crate) fn authority(&self) -> PathBuf {
        self.root.join("authority.pem")
    }

    pub(crate) fn cluster_key(&self) -> PathBuf {
        self.root.join("cluster.key")
    }

    pub(crate) fn mesh_key(&self) -> PathBuf {
        self.root.join("mesh.key")
    }

    pub(crate) fn view(&self) -> PathBuf {
        self.root.join("view")
    }

    fn node(&self) -> PathBuf {
        self.root.join("node.json")
    }

    /// Reads `node.json`. Returns `None` if this host belongs to no cluster.
    pub(crate) fn read_record(&self) -> anyhow::Result<Option<NodeRecord>> {
        let Some(bytes) = read_optional(&self.node())? else { return Ok(None) };
        let node = serde_json::from_slice(&bytes).with_context(|| {
            format!(
                "{} is damaged; move the data directory away and run `clusterctl join --replace NAME`",
                self.node().display()
            )
        })?;
        Ok(Some(node))
    }

    /// Returns the current cluster and those of archived identities.
    pub(crate) fn known_clusters(&self) -> anyhow::Result<BTreeSet<ClusterId>> {
        let mut known_clusters: BTreeSet<ClusterId> =
            self.read_record()?.map(|node| node.cluster).into_iter().collect();
        for archive in fs::read_dir(&self.root)?.filter_map(Result::ok) {
            let before = Self { root: archive.path() }.read_record().ok().flatten();
            known_clusters.extend(before.map(|node| node.cluster));
        }
        Ok(known_clusters)
    }

    pub(crate) fn write_record(&self, node: &NodeRecord) -> anyhow::Result<()> {
        write_atomically(&self.node(), &serde_json::to_vec_pretty(node)?, 0o600)
    }

    /// Moves the log and the identity to an archive directory whose name begins with `reason`, so that this
    /// host can rejoin under a new identity.
    pub(crate) fn archive(&self, reason: &str, at: model::WallTime) -> anyhow::Result<()> {
        let archive = self.create_archive(reason, at)?;
        let files = [
            self.raft(),
            self.node(),
            self.key(),
            self.certificate(),
            self.cluster_key(),
            self.mesh_key(),
            self.view(),
        ];
        for path in files.into_iter().filter(|p| p.exists()) {
            let name = path.file_name().unwrap_or_default().to_owned();
            fs::rename(&path, archive.join(name))
                .with_context(|| format!("cannot move {}", path.display()))?;
        }
        Ok(())
    }

    /// Removes the last configuration that the edge served. Errors are ignored, because the next one replaces
    /// it.
    pub(crate) fn remove_edge_picture(&self) {
        let _ = fs::remove_file(self.edge().join("picture.json"));
    }

    /// Removes the identity, the log and the last view. Keeps the directory, the edge's files and the
    /// archives.
    pub(crate) fn clear(&self) -> anyhow::Result<()> {
        for file in [
            self.node(),
            self.key(),
            self.certificate(),
            self.authority(),
            self.cluster_key(),
            self.mesh_key(),
            self.view(),
        ] {
            if file.exists() {
                fs::remove_file(&file)
                    .with_context(|| format!("cannot remove {}", file.display()))?;
            }
        }
        for directory in [self.raft(), self.bundles()].iter().filter(|path| path.exists()) {
            fs::remove_dir_all(directory)
                .with_context(|| format!("cannot remove {}", directory.display()))?;
        }
        Ok(())
    }
}

/// A node's private key and certificates, as PEM.
pub(crate) struct NodeCredentials<'a> {
    pub(crate) key: &'a str,
    pub(crate) certificate: &'a str,
    pub(crate) authority: &'a str,
}

impl NodeCredentials<'_> {
    pub(crate) fn write(&self, data_dir: &DataDir) -> anyhow::Result<()> {
        write_atomically(&data_dir.key(), self.key.as_bytes(), 0o600)?;
        write_atomically(&data_dir.certificate(), self.certificate.as_bytes(), 0o644)?;
        write_atomically(&data_dir.authority(), self.authority.as_bytes(), 0o644)
    }
}

/// Reads a file. Returns `None` if it does not exist.
pub(crate) fn read_optional(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Replaces a file atomically: after a crash the path holds either the old or the new content.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8], mode: u32) -> anyhow::Result<()> {
    let temporary = path.with_extension("tmp");
    let written = (|| {
        let mut file = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(mode)
            .open(&temporary)?;
        // The umask applies to `open`, so the mode is set again.
        file.set_permissions(fs::Permissions::from_mode(mode))?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        path.parent().map_or(Ok(()), |dir| fs::File::open(dir)?.sync_all())
    })();
    written.with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_private_files_and_archives_them() {
        let dir = std::env::temp_dir().join(format!("clusterd-folder-{}", std::process::id()));
        let data_dir = DataDir::open(&dir).unwrap();
        assert_eq!(data_dir.read_record().unwrap(), None);
        let node = NodeRecord {
            cluster: ClusterId("c".into()),
            node: NodeId(3),
            name: "n1".parse().unwrap(),
            role: Role::Worker,
            advertise: [127, 0, 0, 1].into(),
            managers: vec![],
        };
        data_dir.write_record(&node).unwrap();
        assert_eq!(data_dir.read_record().unwrap(), Some(node));
        let mode = fs::metadata(data_dir.node()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        data_dir.archive("damaged", model::WallTime(7)).unwrap();
        assert_eq!(data_dir.read_record().unwrap(), None);
        assert_eq!(
            data_dir.known_clusters().unwrap(),
            [ClusterId("c".into())].into(),
            "uninstall finds the cluster"
        );
        data_dir.clear().unwrap();
        fs::remove_dir_all(dir).unwrap();
    }
}
