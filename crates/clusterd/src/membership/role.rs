//! Follows this node's role: opens the Raft log after a promotion to manager and closes it after a demotion.
//! Also keeps the access list up to date.

use crate::agent_driver::AgentDriver;
use crate::agent_driver::session::Session;
use crate::data_dir;
use crate::edge::link::EdgeLink;
use crate::manager_driver::ManagerDriver;
use crate::membership::leave;
use crate::membership::member;
use crate::membership::renewal;
use crate::node::{Exclusion, LOG_REOPEN_DELAY, NodeContext};
use crate::transport::authorization::RecoveryInfo;
use anyhow::Context;
use api::v1;
use consensus::FatalError;
use model::{NodeName, Role, State};
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// Interval at which a manager checks whether it has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between attempts to change the role.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Updates a manager's access list after every applied log entry.
pub(crate) async fn follow_node_list(node: Arc<NodeContext>, manager: Arc<ManagerDriver>) {
    // While this manager catches up, its state is outdated and may not even contain the leader.
    while !manager.has_confirmed_state().await {
        tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
    }
    let mut states = manager.log.watch_state();
    loop {
        let state = states.borrow_and_update().clone();
        node.access.update_recovery(recovery_info(&node, &state));
        node.access.update_nodes(state.index, state.nodes.values().map(|n| (n.id, n.role)));
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the managers that recoveries excluded, each with its message, and the node IDs that this log never
/// assigned.
fn recovery_info(node: &NodeContext, state: &State) -> RecoveryInfo {
    let via = node.control_address();
    let message = |name: &NodeName| {
        format!(
            "the cluster was recovered without its manager {name}; containers on {name} keep running. To rejoin, run `clusterctl join --replace {name} --token-file token {via}` there"
        )
    };
    let Some(cluster) = &state.cluster else { return RecoveryInfo::default() };
    RecoveryInfo {
        excluded: cluster
            .renumbered_managers
            .iter()
            .map(|(id, name)| (*id, message(name)))
            .collect(),
        skipped_ids: cluster.skipped_indexes.iter().map(|(first, last)| (*first, *last)).collect(),
    }
}

/// Opens or closes the log when the cluster changes this node's role. Reopens a log that failed.
pub(crate) async fn follow_role(
    node: Arc<NodeContext>,
    agent_driver: Arc<AgentDriver>,
    session: Arc<Session>,
    edge: Arc<EdgeLink>,
) {
    let mut views = agent_driver.views();
    loop {
        let _ = tokio::time::timeout(RETRY_INTERVAL, views.changed()).await;
        let holds = node.data_dir.cluster_key().exists();
        match (node.record().role, node.manager().is_ok()) {
            (Role::Manager, false) if holds => reopen_log(&node).await,
            (Role::Manager, false) => {
                if let Err(error) = promote(&node, &session, &edge).await {
                    warn!(error = format!("{error:#}"), "promotion to manager failed; retrying");
                }
            }
            (Role::Worker, manages) if manages || holds => {
                demote(&node).await;
                if manages {
                    info!("demoted: this node is a worker now");
                }
            }
            _ => {}
        }
    }
}

/// Reopens the log of a manager after a delay.
async fn reopen_log(node: &Arc<NodeContext>) {
    tokio::time::sleep(LOG_REOPEN_DELAY).await;
    // The node may have been demoted during the delay.
    if node.record().role != Role::Manager {
        return;
    }
    match member::start_manager(node, None).await {
        Ok(()) => info!("replicated log reopened; this node is a manager again"),
        Err(error) if member::requires_new_identity(&error) => {
            node.exclude(Exclusion::IdentityUnusable(format!("{error:#}")));
        }
        Err(error) => member::continue_without_log(node, &error),
    }
}

/// Closes a log that failed. The node keeps running without it.
pub(crate) async fn close_failed_log(
    node: &NodeContext,
    manager: &ManagerDriver,
    error: FatalError,
) {
    // Must come first: nothing may use the failed log, and a demotion that happens meanwhile must be able to
    // override this state.
    member::continue_without_log(node, &error.into());
    node.manager_tasks.abort_all();
    manager.log.shutdown().await;
}

/// Hands leadership over, closes the log and deletes the cluster key. The log stays on disk, so that a later
/// promotion continues it and remembers the votes this node cast.
async fn demote(node: &NodeContext) {
    let manager = node.manager().ok();
    if let Some(manager) = manager.as_ref().filter(|m| m.log.is_leader())
        && let Err(error) = manager.log.transfer_leadership(None).await
    {
        warn!(%error, "failed to hand over leadership");
    }
    // Deleted before the slow steps, because the daemon may be stopped during them.
    // The directory is missing unless a project shipped large files, and they are unreadable without the key.
    let _ = std::fs::remove_dir_all(node.data_dir.bundles());
    if let Err(error) = std::fs::remove_file(node.data_dir.cluster_key()) {
        warn!(%error, "failed to remove the cluster key");
    }
    leave::wait_until_vote_removed(node, leave::VOTE_TIMEOUT).await;
    node.set_manager(None);
    node.manager_tasks.abort_all();
    if let Some(manager) = manager {
        manager.log.shutdown().await;
    }
}

async fn promote(
    node: &Arc<NodeContext>,
    session: &Session,
    edge: &EdgeLink,
) -> anyhow::Result<()> {
    let mut client = session.client().context("no manager is reachable")?;
    let key = client.key(v1::KeyRequest {}).await?.into_inner().cluster_key;
    renewal::renew(node, session).await?;
    edge.reload_identity(node);
    // Written last: a node that has the key only needs to open its log.
    data_dir::write_atomically(&node.data_dir.cluster_key(), &key, 0o600)?;
    member::start_manager(node, None).await?;
    info!("promoted: this node is a manager now");
    Ok(())
}
