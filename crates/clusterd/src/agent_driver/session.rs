//! The agent's session with a manager: receives views and sends reports. If the manager loses contact with
//! the leader, the session moves to another one.

use crate::agent_driver::{AgentDriver, OutgoingReport};
use crate::clock;
use crate::node::NodeContext;
use crate::node::manager_client::members_client;
use crate::task_group::TaskGroup;
use agent::Input;
use api::v1::{self, members_client::MembersClient};
use model::{NodeId, NodeView, Time};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tonic::Code;
use tonic::transport::Channel;
use tracing::{debug, info, warn};

/// Maximum time between two messages from the manager.
const REPLY_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Delay before the next manager is tried.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Timeout of a report.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(4);

/// The session with the manager that currently serves this node.
pub(crate) struct Session {
    node: Arc<NodeContext>,
    agent_driver: Arc<AgentDriver>,
    connected_manager: watch::Sender<Option<(NodeId, SocketAddr)>>,
}

impl Session {
    pub(crate) fn start(
        node: Arc<NodeContext>,
        agent_driver: Arc<AgentDriver>,
        reports: mpsc::UnboundedReceiver<OutgoingReport>,
        tasks: &TaskGroup,
    ) -> Arc<Self> {
        let session =
            Arc::new(Self { node, agent_driver, connected_manager: watch::Sender::new(None) });
        tasks.spawn(Arc::clone(&session).run());
        tasks.spawn(Arc::clone(&session).send_reports(reports));
        session
    }

    /// Returns a client for the session's manager, or `None` if there is no session.
    pub(crate) fn client(&self) -> Option<MembersClient<Channel>> {
        let (id, address) = (*self.connected_manager.borrow())?;
        Some(members_client(self.node.dialer.shared_channel(id, address)))
    }

    async fn run(self: Arc<Self>) {
        let (mut next_manager, mut refused) = (0, false);
        loop {
            let managers = self.node.managers();
            if let Some(manager) = managers.get(next_manager % managers.len().max(1))
                && let Err(error) = self.follow_manager(*manager).await
            {
                self.log_session_end(*manager, &error, &mut refused);
            }
            self.connected_manager.send_replace(None);
            next_manager += 1;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Logs why a session ended. If the manager confirmed that the cluster excluded this node, the membership
    /// ends. An unconfirmed rejection is logged as a warning once, and the node keeps running its containers.
    fn log_session_end(
        &self,
        manager: (NodeId, SocketAddr),
        error: &anyhow::Error,
        refused: &mut bool,
    ) {
        let status = error.downcast_ref::<tonic::Status>();
        let denied = status.is_some_and(|s| s.code() == Code::PermissionDenied);
        if status.is_some_and(|s| self.node.end_if_excluded(s)) {
            debug!(manager = manager.0.0, %error, "the cluster has excluded this node");
        } else if denied && !*refused {
            warn!(manager = manager.0.0, %error, "the manager rejects this node; if this persists, run `clusterctl leave --force` here and join again");
        } else {
            debug!(manager = manager.0.0, %error, "session ended");
        }
        *refused = denied;
    }

    /// Follows one `Watch` stream until it ends, times out or becomes stale. Always returns an error.
    async fn follow_manager(&self, (manager, address): (NodeId, SocketAddr)) -> anyhow::Result<()> {
        let stale = self.node.config.timers().view_staleness_timeout;
        let mut client = members_client(self.node.dialer.shared_channel(manager, address));
        let request = v1::WatchRequest { at_least: self.agent_driver.view_index() };
        let mut replies =
            tokio::time::timeout(REPLY_TIMEOUT, client.watch(request)).await??.into_inner();
        let mut connected = false;
        loop {
            let reply = tokio::time::timeout(REPLY_TIMEOUT, replies.message()).await??;
            let Some(reply) = reply else { anyhow::bail!("the manager closed the session") };
            let age = Duration::from_millis(reply.contact_age_ms);
            if age > stale {
                anyhow::bail!("the manager has had no contact with a leader for {age:?}");
            }
            if !connected {
                connected = true;
                info!(manager = manager.0, "connected to manager");
                self.agent_driver.send_input(Input::SessionStarted);
                self.connected_manager.send_replace(Some((manager, address)));
            }
            self.handle_reply(&reply, age)?;
        }
    }

    fn handle_reply(&self, reply: &v1::WatchReply, age: Duration) -> anyhow::Result<()> {
        if reply.view.is_empty() {
            self.agent_driver.send_input(Input::ViewConfirmed { age });
            self.node.applied_index.send_modify(|applied| applied.confirmed = reply.index);
        } else {
            let view: NodeView = api::decode(&reply.view)?;
            self.node.update_peers(view.index, &view.nodes);
            self.node.applied_index.send_modify(|applied| {
                (applied.latest_view, applied.confirmed) = (view.index, reply.index);
            });
            self.agent_driver.receive_view(Arc::new(view), age);
        }
        if reply.index > 0 {
            self.node.confirmed_view.send_replace(self.node.applied_index.borrow().latest_view);
        }
        if reply.settled > 0 {
            self.agent_driver.send_input(Input::RoutesApplied { index: reply.settled });
        }
        Ok(())
    }

    /// Sends one report at a time. The agent repeats a report that failed.
    async fn send_reports(self: Arc<Self>, mut reports: mpsc::UnboundedReceiver<OutgoingReport>) {
        while let Some(outgoing) = reports.recv().await {
            let accepted = self.send_report(&outgoing).await;
            self.agent_driver
                .send_input(Input::ReportAnswered { number: outgoing.number, accepted });
        }
    }

    async fn send_report(&self, outgoing: &OutgoingReport) -> bool {
        let began: Time = clock::now();
        let message = v1::ReportRequest {
            statuses: outgoing.report.statuses.iter().map(Into::into).collect(),
            deleted_volumes: outgoing.report.deleted_volumes.iter().map(Into::into).collect(),
        };
        let Some(mut client) = self.client() else { return false };
        let sent = tokio::time::timeout(REPORT_TIMEOUT, client.report(message)).await;
        let accepted = matches!(sent, Ok(Ok(_)));
        debug!(accepted, took_ms = clock::now().since(began).as_millis() as u64, "report");
        accepted
    }
}
