//! A running membership: loads the identity, starts every part of the node, and stops the parts in order.

use crate::agent_driver::AgentDriver;
use crate::agent_driver::container_files::{self, ContainerFiles};
use crate::agent_driver::copy_reports;
use crate::agent_driver::heartbeats;
use crate::agent_driver::session::Session;
use crate::config::Config;
use crate::data_dir::{self, DataDir, NodeRecord};
use crate::edge::link::EdgeLink;
use crate::manager_driver::{ManagerDriver, raft_log};
use crate::membership::node_facts;
use crate::membership::renewal;
use crate::membership::role;
use crate::node::NodeContext;
use agent::{Agent, Snapshot};
use anyhow::Context;
use consensus::OpenError;
use identity::{ClusterKey, Tls};
use model::{CreateCluster, Role};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tracing::{error, info, warn};

/// The node's certificate or key is unusable.
#[derive(Debug)]
pub(crate) struct IdentityError(String);

impl std::fmt::Display for IdentityError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "this node's certificate or key is invalid ({}); rejoin under a new identity with `clusterctl join --replace NAME`",
            self.0
        )
    }
}

impl std::error::Error for IdentityError {}

/// A running membership.
pub(crate) struct Member {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) agent_driver: Arc<AgentDriver>,
    pub(crate) session: Arc<Session>,
    pub(crate) edge: Arc<EdgeLink>,
    /// Sends changed node information to the cluster.
    facts_reporter: AbortHandle,
}

impl Member {
    /// Starts all parts of the node.
    pub(crate) async fn start(
        config: Arc<Config>,
        data_dir: DataDir,
        record: NodeRecord,
        found: Option<CreateCluster>,
    ) -> anyhow::Result<Self> {
        let (tls, authority) = load_identity(&data_dir)?;
        let engine = docker::Engine::open(&config.docker_socket, record.cluster.clone());
        let node = Arc::new(NodeContext::new(
            Arc::clone(&config),
            data_dir.clone(),
            record.clone(),
            Arc::new(tls),
            authority,
            engine,
        ));
        // Without the key, the daemon was stopped during a promotion, and `role::follow_role` finishes it.
        if record.role == Role::Manager && data_dir.cluster_key().exists() {
            let founds = found.is_some();
            match start_manager(&node, found).await {
                Err(error) if !founds && !requires_new_identity(&error) => {
                    continue_without_log(&node, &error);
                }
                done => done?,
            }
        }
        let (reports, outgoing) = mpsc::unbounded_channel();
        let agent = restore_agent(&node)?;
        let tasks = &node.tasks;
        let (engine, files) = (node.engine.clone(), ContainerFiles::new(Arc::clone(&node)));
        let agent_driver =
            AgentDriver::start(agent, data_dir.clone(), engine, files, reports, tasks);
        if let Some(view) = agent_driver.views().borrow().as_ref() {
            node.update_peers(view.index, &view.nodes);
        }
        let session = Session::start(Arc::clone(&node), Arc::clone(&agent_driver), outgoing, tasks);
        tasks.spawn(copy_reports::report_changes(Arc::clone(&agent_driver), Arc::clone(&session)));
        let edge = EdgeLink::start(&node, agent_driver.views(), tasks);
        tasks.spawn(heartbeats::send_beats(Arc::clone(&node)));
        let facts_reporter = tasks.spawn(node_facts::report_changes(
            Arc::clone(&node),
            Arc::clone(&agent_driver),
            Arc::clone(&session),
            Arc::clone(&edge),
        ));
        tasks.spawn(renewal::renew_when_due(
            Arc::clone(&node),
            Arc::clone(&session),
            Arc::clone(&edge),
        ));
        tasks.spawn(role::follow_role(
            Arc::clone(&node),
            Arc::clone(&agent_driver),
            Arc::clone(&session),
            Arc::clone(&edge),
        ));
        info!(node = record.node.0, name = %record.name, role = %record.role, "member of cluster {}", record.cluster);
        Ok(Self { node, agent_driver, session, edge, facts_reporter })
    }

    /// Stops as planned: hands leadership over and announces the absence. Containers and open connections are
    /// not affected.
    pub(crate) async fn stop(&self) {
        // Must come first, because the next report would cancel the announced absence.
        self.facts_reporter.abort();
        // The host may be shutting down, so containers that exit from now on have not completed.
        self.agent_driver.send_input(agent::Input::EventsInterrupted);
        node_facts::announce_planned_stop(&self.node, &self.session).await;
        if let Ok(manager) = self.node.manager()
            && manager.log.is_leader()
            && let Err(error) = manager.log.transfer_leadership(None).await
        {
            warn!(%error, "failed to hand over leadership");
        }
        self.shut_down().await;
    }

    /// Stops all parts at once.
    pub(crate) async fn shut_down(&self) {
        self.node.tasks.abort_all();
        let _opened = self.node.log_opening.lock().await;
        self.node.manager_tasks.abort_all();
        if let Ok(manager) = self.node.manager() {
            manager.log.shutdown().await;
        }
        self.node.set_manager(None);
    }
}

/// Loads the node's certificate and key, and the authority's certificate.
fn load_identity(data_dir: &DataDir) -> Result<(Tls, String), IdentityError> {
    let read = |path: std::path::PathBuf| {
        std::fs::read_to_string(&path)
            .map_err(|e| IdentityError(format!("{}: {e}", path.display())))
    };
    let authority = read(data_dir.authority())?;
    let tls = Tls::new(&read(data_dir.certificate())?, &read(data_dir.key())?, &authority)
        .map_err(|e| IdentityError(e.to_string()))?;
    Ok((tls, authority))
}

/// Returns whether an error means that the log or the identity is damaged, so that the node must rejoin under
/// a new identity.
pub(crate) fn requires_new_identity(error: &anyhow::Error) -> bool {
    let log = error.downcast_ref::<OpenError>();
    matches!(log, Some(OpenError::Damaged { .. } | OpenError::Foreign { .. }))
        || error.downcast_ref::<IdentityError>().is_some()
}

/// Keeps the node running without its log. A full disk, for example, must not stop containers.
pub(crate) fn continue_without_log(node: &NodeContext, error: &anyhow::Error) {
    let error = format!("{error:#}");
    error!(error, "the replicated log failed; this node keeps running its containers and retries");
    node.set_log_failed(error);
}

/// Opens the log of a manager, bootstraps a new cluster if `found` is set, and starts the manager's tasks.
pub(crate) async fn start_manager(
    node: &Arc<NodeContext>,
    found: Option<CreateCluster>,
) -> anyhow::Result<()> {
    let _opening = node.log_opening.lock().await;
    let record = node.record();
    let key = std::fs::read_to_string(node.data_dir.cluster_key())
        .with_context(|| format!("cannot read {}", node.data_dir.cluster_key().display()))?;
    let key = ClusterKey::parse(&key).context("the cluster key is damaged")?;
    let log =
        raft_log::open(&node.data_dir, &record, node.config.timers(), node.dialer.clone()).await?;
    if let Some(found) = found {
        log.bootstrap(node.control_address(), found)
            .await
            .context("failed to create the cluster")?;
    }
    start_managing_on(node, log, key);
    Ok(())
}

/// Starts the manager's tasks on an open log.
fn start_managing_on(node: &Arc<NodeContext>, log: consensus::Log, key: ClusterKey) {
    let raft = raft_log::service(&log, node.access.clone());
    let manager =
        ManagerDriver::start(log, raft, key, node.id(), &node.config.timers(), &node.manager_tasks);
    node.manager_tasks.spawn(role::follow_node_list(Arc::clone(node), Arc::clone(&manager)));
    node.manager_tasks
        .spawn(Arc::clone(&manager).track_applied_index(node.applied_index.subscribe()));
    node.manager_tasks.spawn(super::autoscaling::run(Arc::clone(node), Arc::clone(&manager)));
    node.manager_tasks
        .spawn(super::large_bundles::follow_state(Arc::clone(node), Arc::clone(&manager)));
    node.manager_tasks.spawn(super::images::distribute(Arc::clone(node), Arc::clone(&manager)));
    node.set_manager(Some(manager));
}

/// Restores the agent from its last snapshot. Its view counts as unconfirmed.
fn restore_agent(node: &NodeContext) -> anyhow::Result<Agent> {
    let record = node.record();
    let settings = agent::Settings {
        directories: container_files::directories(&node.config),
        ..agent::Settings::from(&node.config.timers())
    };
    let saved = data_dir::read_optional(&node.data_dir.view())?;
    let snapshot = saved.and_then(|bytes| match api::decode::<Snapshot>(&bytes) {
        Ok(snapshot) => Some(snapshot),
        Err(error) => {
            warn!(%error, "the saved view is damaged; waiting for a new one");
            None
        }
    });
    Ok(match snapshot {
        Some(snapshot) => Agent::restore(record.node, record.cluster, settings, snapshot),
        None => Agent::new(record.node, record.cluster, settings),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_identity_error_suggests_rejoining() {
        let dir = std::env::temp_dir().join(format!("clusterd-identity-{}", std::process::id()));
        let data_dir = DataDir::open(&dir).unwrap();
        let error_text =
            |data_dir: &DataDir| load_identity(data_dir).err().map(|error| error.to_string());
        let lost = error_text(&data_dir).unwrap();
        assert!(lost.contains("authority.pem") && lost.contains("join --replace"), "{lost}");
        for path in [data_dir.authority(), data_dir.certificate(), data_dir.key()] {
            std::fs::write(path, "not PEM").unwrap();
        }
        assert!(error_text(&data_dir).unwrap().contains("join --replace"));
        std::fs::remove_dir_all(dir).unwrap();
    }
}
