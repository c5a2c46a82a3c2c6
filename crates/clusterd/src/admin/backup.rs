//! Backups: the cluster key, which decrypts the secrets in the state, followed by the large bundles and a copy of the log.
//!
//! The first line has the key, and `VERSION:LENGTH` for each bundle, separated by spaces.

use crate::admin::read::Reading;
use crate::admin::streams::Replies;
use crate::manager_driver::ManagerDriver;
use crate::membership::large_bundles;
use crate::node::NodeContext;
use api::v1;
use identity::ClusterKey;
use model::limits::CHUNK_BYTES;
use std::collections::BTreeSet;
use tonic::Status;
use tracing::{info, warn};

/// Encrypted bundles with their versions.
pub(crate) type Bundles = Vec<(String, Vec<u8>)>;

/// Streams a backup in parts. Fails if no leader confirms the state, unless `stale` is set: an outdated backup might
/// replace a newer one.
pub(crate) async fn backup(
    node: &NodeContext,
    manager: &ManagerDriver,
    stale: bool,
) -> Result<Replies<v1::BackupReply>, Status> {
    let reading = if stale {
        Reading::take(node, manager, true).await
    } else {
        Reading::fresh(node, manager).await?
    };
    if reading.state.cluster.is_none() {
        return Err(Status::unavailable("this manager is still catching up"));
    }
    let (copy, latest) = (manager.log.backup(), manager.log.state());
    // The copy was taken between these two states.
    let versions: BTreeSet<&str> =
        reading.state.large_bundles().chain(latest.large_bundles()).collect();
    let mut bundles = Bundles::new();
    for version in versions {
        match large_bundles::read_sealed(node, manager, version).await {
            Ok(sealed) => bundles.push((version.to_owned(), sealed)),
            Err(error) if stale => warn!(error = error.message(), "the backup lacks a bundle"),
            Err(error) => return Err(error),
        }
    }
    let backup = join(&manager.cluster_key, bundles, &copy);
    info!(index = reading.info.index, bytes = backup.len(), "sending a backup");
    let parts: Vec<_> = backup.chunks(CHUNK_BYTES).map(<[u8]>::to_vec).collect();
    let mut read = Some(reading.info);
    let replies =
        parts.into_iter().map(move |part| Ok(v1::BackupReply { read: read.take(), part }));
    Ok(Box::pin(tokio_stream::iter(replies)))
}

fn join(key: &ClusterKey, bundles: Bundles, copy: &[u8]) -> Vec<u8> {
    let mut backup = key.encode().as_bytes().to_vec();
    for (version, sealed) in &bundles {
        backup.extend(format!(" {version}:{}", sealed.len()).bytes());
    }
    backup.push(b'\n');
    for (_, mut sealed) in bundles {
        backup.append(&mut sealed);
    }
    backup.extend_from_slice(copy);
    backup
}

/// Splits a backup into the cluster key, the bundles and the copy of the log. Returns `None` if it is damaged.
pub(crate) fn split(backup: &[u8]) -> Option<(ClusterKey, Bundles, &[u8])> {
    let end = backup.iter().position(|byte| *byte == b'\n')?;
    let mut words = std::str::from_utf8(&backup[..end]).ok()?.split(' ');
    let key = ClusterKey::parse(words.next()?).ok()?;
    let (mut bundles, mut rest) = (Bundles::new(), &backup[end + 1..]);
    for word in words {
        let (version, length) = word.split_once(':')?;
        let sealed = rest.split_off(..length.parse::<usize>().ok()?)?;
        bundles.push((version.to_owned(), sealed.to_vec()));
    }
    Some((key, bundles, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_split_into_its_parts() {
        let key = ClusterKey::generate();
        let two = vec![("a".to_owned(), b"one\n".to_vec()), ("b".to_owned(), b"two".to_vec())];
        for bundles in [Bundles::new(), two.clone()] {
            let backup = join(&key, bundles.clone(), b"a copy\nwith lines");
            let (found, stored, copy) = split(&backup).unwrap();
            assert_eq!((found.encode(), copy), (key.encode(), &b"a copy\nwith lines"[..]));
            assert_eq!(stored, bundles);
        }
        assert!(split(b"no key\nand a copy").is_none() && split(b"").is_none());
        let whole = join(&key, two, b"");
        assert!(split(&whole[..whole.len() - 1]).is_none());
    }
}
