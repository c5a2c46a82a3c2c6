//! Replicates the bundles that are too large for the log. The state lists their versions; each manager fetches those
//! that it lacks from the others, and removes those that the state no longer lists.

use crate::bundle_store::BundleStore;
use crate::clock;
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::sealed::secret_purpose;
use crate::node::NodeContext;
use crate::node::manager_client::{members_client, receive_bundle};
use api::v1;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::{Node, Readiness};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tonic::Status;
use tracing::{debug, warn};

/// Interval between checks for missing bundles.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between removals of unused bundles.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);
/// Timeout for another manager to fetch and store a bundle.
const STORE_TIMEOUT: Duration = Duration::from_secs(300);

/// Keeps this manager's bundles equal to those that the state lists.
pub(crate) async fn follow_state(node: Arc<NodeContext>, manager: Arc<ManagerDriver>) {
    let store = BundleStore::new(&node.data_dir);
    let mut next_cleanup = clock::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let state = manager.log.state();
        for version in state.large_bundles().filter(|version| store.size(version).is_err()) {
            if let Err(error) = keep(&node, &manager, version).await {
                debug!(error = error.message(), "a bundle is missing on this manager");
            }
        }
        // An outdated state may lack a deployment that relies on this manager's copy.
        if clock::now() >= next_cleanup
            && !store.is_empty()
            && manager.log.read_index().await.is_ok()
        {
            next_cleanup = clock::now() + CLEANUP_INTERVAL;
            let state = manager.log.state();
            let used: Vec<&str> = state.large_bundles().collect();
            if let Err(error) = block_in_place(|| store.remove_unused(&used, clock::system_time()))
            {
                warn!(%error, "failed to remove unused bundles");
            }
        }
    }
}

/// Makes sure that this manager stores a bundle, at least for its retention period.
pub(crate) async fn keep(
    node: &NodeContext,
    manager: &ManagerDriver,
    version: &str,
) -> Result<(), Status> {
    let store = BundleStore::new(&node.data_dir);
    if block_in_place(|| store.renew(version, clock::system_time())).is_ok() {
        return Ok(());
    }
    let state = manager.log.state();
    let mut others: Vec<&Node> = state.managers().filter(|n| n.id != manager.node_id).collect();
    others.sort_by_key(|other| other.readiness != Readiness::Ready);
    for other in others {
        let mut client =
            members_client(node.dialer.shared_channel(other.id, other.control_address()));
        let request = v1::BundleRequest { version: version.to_owned() };
        let Ok(sealed) = receive_bundle(client.sealed_bundle(request)).await else { continue };
        if block_in_place(|| manager.sealer.open(&sealed, &secret_purpose(version))).is_ok() {
            return block_in_place(|| store.write(version, &sealed)).map_err(|e| storage_error(&e));
        }
    }
    Err(Status::failed_precondition(
        "no reachable manager has the shipped files; deploy the project again",
    ))
}

/// Returns when a majority of the voters stores a bundle.
pub(crate) async fn keep_on_majority(
    node: &NodeContext,
    manager: &ManagerDriver,
    version: &str,
) -> Result<(), Status> {
    keep(node, manager, version).await?;
    let state = manager.log.state();
    let others =
        state.managers().filter(|n| n.id != manager.node_id && state.voters.contains(&n.id));
    let asked = others.map(|other| async move {
        let mut client =
            members_client(node.dialer.shared_channel(other.id, other.control_address()));
        let request = v1::BundleRequest { version: version.to_owned() };
        match tokio::time::timeout(STORE_TIMEOUT, client.keep_bundle(request)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(format!("{}: {}", other.name, status.message())),
            Err(_) => Err(format!("{}: timed out", other.name)),
        }
    });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let mut copies = usize::from(state.voters.contains(&manager.node_id));
    let mut errors = Vec::new();
    while copies * 2 <= state.voters.len() {
        match asked.next().await {
            Some(Ok(())) => copies += 1,
            Some(Err(error)) => errors.push(error),
            None => {
                return Err(Status::failed_precondition(format!(
                    "cannot store the shipped files on a majority of the managers ({})",
                    errors.join("; ")
                )));
            }
        }
    }
    Ok(())
}

/// Returns a bundle as it is stored, after fetching it if necessary.
pub(crate) async fn read_sealed(
    node: &NodeContext,
    manager: &ManagerDriver,
    version: &str,
) -> Result<Vec<u8>, Status> {
    keep(node, manager, version).await?;
    block_in_place(|| BundleStore::new(&node.data_dir).read(version)).map_err(|e| storage_error(&e))
}

/// Returns a bundle decrypted. A damaged copy is removed, so that it is fetched again.
pub(crate) async fn read(
    node: &NodeContext,
    manager: &ManagerDriver,
    version: &str,
) -> Result<Vec<u8>, Status> {
    let sealed = read_sealed(node, manager, version).await?;
    let opened = block_in_place(|| manager.sealer.open(&sealed, &secret_purpose(version)));
    opened.map(|mut plain| std::mem::take(&mut *plain)).map_err(|_| {
        let removed = BundleStore::new(&node.data_dir).remove(version);
        warn!(?removed, "a stored bundle is damaged; fetching it from another manager");
        Status::unavailable("this manager's copy of the bundle is damaged")
    })
}

pub(crate) fn storage_error(error: &std::io::Error) -> Status {
    Status::failed_precondition(format!("cannot store or read a bundle: {error}"))
}
