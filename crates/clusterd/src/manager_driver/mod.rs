//! Drives the `Manager` value on a node that holds the replicated log: passes events to it and executes its
//! outputs. It decides nothing itself.

pub(crate) mod acme;
pub(crate) mod plan_cache;
pub(crate) mod raft_log;
mod rate_limiter;
pub(crate) mod request_limits;
mod round_trips;
pub(crate) mod sealed;
pub(crate) mod status;
mod wrong_tokens;

use crate::applied_index::AppliedIndex;
use crate::clock;
use crate::manager_driver::plan_cache::PlanCache;
use crate::manager_driver::request_limits::RequestLimits;
use crate::manager_driver::sealed::LOGIN_PURPOSE;
use crate::manager_driver::status::{proposal_status, refusal_status};
use crate::task_group::TaskGroup;
use api::v1;
use consensus::{Log, RaftService};
use identity::{ClusterKey, Sealer};
use manager::{BrokenLink, Input, Manager, Output, ProposalId, ProposalResult};
use model::{
    ClusterView, Command, DesiredState, NodeId, NodeView, Outcome, Readiness, RequestId, State,
    TaskState, Time,
};
use planner::{NodeLossReport, Settings};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc, watch};
use tonic::Status;
use tracing::{debug, info, warn};

/// Minimum interval between two computations of the cluster's applied index.
const APPLIED_INDEX_INTERVAL: Duration = Duration::from_millis(5);
/// Timeout for checking whether a host responds.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

/// Timeout for a change of the voters.
const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The nodes that should hold the log.
#[derive(Clone, Default)]
struct LogMembers {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
}

/// The part of a node that runs while it is a manager.
pub(crate) struct ManagerDriver {
    pub(crate) node_id: NodeId,
    pub(crate) log: Log,
    pub(crate) raft: RaftService,
    pub(crate) cluster_key: ClusterKey,
    pub(crate) sealer: Sealer,
    pub(crate) settings: Settings,
    /// Rate limits for calls from nodes.
    pub(crate) limits: RequestLimits,
    /// The latest decision on which nodes should hold the log.
    desired_members: watch::Sender<LogMembers>,
    manager: Mutex<Manager>,
    outputs: mpsc::UnboundedSender<Output>,
    input_received: Notify,
    beat_received: Notify,
    /// Log index that every reachable node has applied.
    pub(crate) cluster_applied_index: watch::Sender<u64>,
    has_confirmed_state: AtomicBool,
    shared_view: Mutex<Option<(u64, ClusterView)>>,
    node_losses: Mutex<Option<(u64, Arc<NodeLossReport>)>>,
    /// Serves requests that show why replicas wait.
    pub(crate) plan_cache: PlanCache,
}

impl ManagerDriver {
    /// Starts the manager's tasks on an open log.
    pub(crate) fn start(
        log: Log,
        raft: RaftService,
        cluster_key: ClusterKey,
        node_id: NodeId,
        timers: &model::Timers,
        tasks: &TaskGroup,
    ) -> Arc<Self> {
        let (outputs, received) = mpsc::unbounded_channel();
        let settings = Settings::from(timers);
        let driver = Arc::new(Self {
            node_id,
            sealer: Sealer::new(&cluster_key),
            log,
            raft,
            cluster_key,
            manager: Mutex::new(Manager::new(
                node_id,
                timers.clone(),
                settings.clone(),
                clock::now(),
            )),
            settings,
            limits: RequestLimits::default(),
            desired_members: watch::Sender::default(),
            outputs,
            input_received: Notify::new(),
            beat_received: Notify::new(),
            cluster_applied_index: watch::Sender::default(),
            has_confirmed_state: AtomicBool::new(false),
            shared_view: Mutex::default(),
            node_losses: Mutex::default(),
            plan_cache: PlanCache::default(),
        });
        tasks.spawn(Arc::clone(&driver).execute_outputs(received));
        tasks.spawn(Arc::clone(&driver).reconcile_members());
        tasks.spawn(Arc::clone(&driver).run_timer());
        tasks.spawn(Arc::clone(&driver).follow_wall_clock());
        tasks.spawn(Arc::clone(&driver).follow_log());
        tasks.spawn(acme::run(Arc::clone(&driver)));
        tasks.spawn(round_trips::watch(driver.log.clone(), timers.clone()));
        driver
    }

    fn send_input(&self, input: Input) {
        let outputs = self.manager.lock().expect("no panic while held").handle(clock::now(), input);
        for output in outputs {
            let _ = self.outputs.send(output);
        }
        self.input_received.notify_one();
    }

    /// Passes a node's beat to the manager.
    pub(crate) fn receive_beat(&self, from: NodeId, beat: &v1::BeatRequest) {
        let silences =
            beat.heard.iter().map(|h| (NodeId(h.node), Duration::from_millis(h.age_ms))).collect();
        self.send_input(Input::Heartbeat { from, silences, applied_index: beat.acts_on });
        self.beat_received.notify_one();
    }

    /// Keeps `cluster_applied_index` up to date. `applied` is this node's own index.
    pub(crate) async fn track_applied_index(
        self: Arc<Self>,
        mut applied: watch::Receiver<AppliedIndex>,
    ) {
        loop {
            let own = applied.borrow_and_update().index();
            let all = self.manager.lock().expect("no panic while held").index_applied_by_all(own);
            self.cluster_applied_index
                .send_if_modified(|current| std::mem::replace(current, all) != all);
            tokio::time::sleep(APPLIED_INDEX_INTERVAL).await;
            tokio::select! {
                () = self.beat_received.notified() => {}
                moved = applied.changed() => if moved.is_err() { return },
            }
        }
    }

    /// Returns the time since each other node was last heard from.
    pub(crate) fn silences(&self) -> Vec<(NodeId, Duration)> {
        self.manager.lock().expect("no panic while held").silences(clock::now())
    }

    /// Returns the cluster time while this manager leads.
    pub(crate) fn cluster_time(&self) -> Option<Time> {
        self.manager.lock().expect("no panic while held").cluster_time(clock::now())
    }

    /// Returns the broken links that this manager knows of.
    pub(crate) fn broken_links(&self) -> Vec<BrokenLink> {
        self.manager.lock().expect("no panic while held").broken_links(clock::now())
    }

    /// Proposes a command through the current leader. Returns an error if a node of the cluster would not
    /// support it.
    pub(crate) async fn propose(
        &self,
        command: Command,
        request: Option<RequestId>,
    ) -> Result<(u64, Outcome), Status> {
        if let Some(error) = self.log.state().unsupported_by_nodes(&command) {
            return Err(refusal_status(&error));
        }
        self.log.propose(command, request).await.map_err(|e| proposal_status(&e))
    }

    /// Waits until the other managers have a quorum without this node's vote. The state lists the desired
    /// voters; until Raft has adopted them, the previous ones count, and the departing vote may be needed.
    pub(crate) async fn wait_until_quorum_without(&self, node: NodeId) -> Result<(), Status> {
        let state = self.log.state();
        let ready =
            |id: &NodeId| state.nodes.get(id).is_some_and(|n| n.readiness == Readiness::Ready);
        let mut handle_leadership = self.log.leadership();
        let spared = handle_leadership.wait_for(|now| {
            let voters = &now.voters;
            let left = voters.iter().filter(|id| **id != node && ready(id)).count();
            !voters.contains(&node) || left > voters.len() / 2 || voters.iter().eq(&state.voters)
        });
        match tokio::time::timeout(VOTER_CHANGE_TIMEOUT, spared).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Status::unavailable(
                "the voters are being changed and this node's vote is still needed; try again in a moment",
            )),
        }
    }

    /// Returns the time since this manager had contact with a leader that has a quorum.
    pub(crate) fn leader_contact_age(&self) -> Duration {
        self.log.contact_age()
    }

    /// Returns whether this manager has applied an index that a leader confirmed since the start.
    pub(crate) async fn has_confirmed_state(&self) -> bool {
        if !self.has_confirmed_state.load(Ordering::Relaxed) && self.log.read_index().await.is_ok()
        {
            self.has_confirmed_state.store(true, Ordering::Relaxed);
        }
        self.has_confirmed_state.load(Ordering::Relaxed)
    }

    /// Returns the part that the views of all nodes have in common. Cached per state.
    pub(crate) fn shared_view(&self, state: &State) -> ClusterView {
        let mut cached = self.shared_view.lock().expect("no panic while held");
        match &*cached {
            Some((index, shared)) if *index == state.index => shared.clone(),
            _ => {
                let shared = state.cluster_view();
                *cached = Some((state.index, shared.clone()));
                shared
            }
        }
    }

    /// Returns the view with decrypted registry logins for images that the node may have to pull. Logins
    /// travel over mutual TLS and are never written to disk in plain text.
    pub(crate) fn decrypt_logins(&self, view: &NodeView) -> NodeView {
        let mut view = view.clone();
        for task in &mut view.tasks {
            let sealed = std::mem::take(&mut task.logins);
            let needed =
                sealed.into_iter().filter(|_| may_pull_image(task.desired_state, &task.state));
            let open = |(registry, sealed): (String, model::RegistryLogin)| {
                let plain = self.sealer.open(&sealed.0, LOGIN_PURPOSE).ok()?;
                Some((registry, model::RegistryLogin(plain.to_vec())))
            };
            task.logins = needed.filter_map(open).collect();
        }
        view
    }

    /// Returns what the loss of each node would cause. Computed on demand and cached per state.
    pub(crate) fn node_losses(&self, state: &State) -> Arc<NodeLossReport> {
        let mut cached = self.node_losses.lock().expect("no panic while held");
        match &*cached {
            Some((index, losses)) if *index == state.index => Arc::clone(losses),
            _ => {
                let losses =
                    Arc::new(planner::simulate_node_losses(state, state.now, &self.settings));
                *cached = Some((state.index, Arc::clone(&losses)));
                losses
            }
        }
    }

    /// Passes new states and changes of leadership to the manager.
    async fn follow_log(self: Arc<Self>) {
        let mut states = self.log.watch_state();
        let mut leads = self.log.leader_lease();
        states.mark_changed();
        leads.mark_changed();
        loop {
            tokio::select! {
                moved = states.changed() => {
                    if moved.is_err() { return; }
                    let state = states.borrow_and_update().clone();
                    self.send_input(Input::StateApplied(state));
                }
                moved = leads.changed() => {
                    if moved.is_err() { return; }
                    let led = *leads.borrow_and_update();
                    self.handle_leadership(led);
                }
            }
        }
    }

    fn handle_leadership(&self, led: Option<(u64, Time)>) {
        match led {
            Some((term, cluster_now)) => {
                info!(term, "this manager is now the leader");
                self.send_input(Input::LeadershipGained { term, cluster_now });
            }
            None => self.send_input(Input::LeadershipLost),
        }
    }

    async fn run_timer(self: Arc<Self>) {
        loop {
            let at = self.manager.lock().expect("no panic while held").wake_at();
            let pause = at.map_or(Duration::from_secs(3600), |at| at.since(clock::now()));
            tokio::select! {
                () = tokio::time::sleep(pause) => self.send_input(Input::Wake { quorum_contact_age: self.leader_contact_age() }),
                () = self.input_received.notified() => {}
            }
        }
    }

    /// Passes the wall-clock time to the manager at the start of each second.
    async fn follow_wall_clock(self: Arc<Self>) {
        loop {
            let until_next_second = 1_000 - clock::wall_time().0.rem_euclid(1_000);
            tokio::time::sleep(Duration::from_millis(until_next_second as u64)).await;
            self.send_input(Input::WallClock(clock::wall_time()));
        }
    }

    async fn execute_outputs(self: Arc<Self>, mut outputs: mpsc::UnboundedReceiver<Output>) {
        while let Some(output) = outputs.recv().await {
            let driver = Arc::clone(&self);
            match output {
                Output::Propose { id, command } => {
                    drop(tokio::spawn(driver.propose_own(id, command)));
                }
                Output::SetMembership { voters, learners } => {
                    drop(self.desired_members.send_replace(LogMembers { voters, learners }));
                }
                Output::Probe { node } => drop(tokio::spawn(driver.probe(node))),
                Output::TransferLeadership { to } => drop(tokio::spawn(async move {
                    if let Err(error) = driver.log.transfer_leadership(Some(to)).await {
                        debug!(%error, "failed to hand over leadership");
                    }
                })),
                Output::Event(event) => log(&event),
            }
        }
    }

    /// Changes Raft's membership to the desired one. Only one attempt runs at a time, and each uses the
    /// latest decision.
    async fn reconcile_members(self: Arc<Self>) {
        let mut desired = self.desired_members.subscribe();
        while desired.changed().await.is_ok() {
            let LogMembers { voters, learners } = desired.borrow_and_update().clone();
            let state = self.log.state();
            let addresses = state.nodes.values().map(|n| (n.id, n.control_address())).collect();
            if let Err(error) = self.log.reconcile(&voters, &learners, &addresses).await {
                debug!(%error, "failed to change the Raft membership; retrying");
            }
        }
    }

    async fn propose_own(self: Arc<Self>, id: ProposalId, command: Command) {
        let ended = match self.log.propose_as_leader(command).await {
            Ok((index, _)) => ProposalResult::Applied { index },
            Err(error) => {
                debug!(%error, "proposal failed");
                ProposalResult::Rejected
            }
        };
        self.send_input(Input::ProposalFinished { id, result: ended });
    }

    /// Checks whether a host responds. A refused connection also counts: the host is up although its daemon
    /// is not.
    async fn probe(self: Arc<Self>, node: NodeId) {
        let Some(address) = self.log.state().nodes.get(&node).map(model::Node::control_address)
        else {
            return;
        };
        let connected = tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await;
        let answers = match connected {
            Ok(Ok(_)) => true,
            Ok(Err(e)) => e.kind() == std::io::ErrorKind::ConnectionRefused,
            Err(_) => false,
        };
        self.send_input(Input::ProbeFinished { node, answered: answers });
    }
}

/// Returns whether a task may still have to pull its image.
fn may_pull_image(wanted: DesiredState, state: &TaskState) -> bool {
    wanted == DesiredState::Run && state.rank() < TaskState::Starting.rank()
}

/// Returns the control addresses of all managers.
pub(crate) fn manager_addresses(state: &State) -> Vec<v1::Manager> {
    state
        .managers()
        .map(|n| v1::Manager { node: n.id.0, address: n.control_address().to_string() })
        .collect()
}

fn log(event: &manager::Event) {
    use manager::Event;
    match event {
        Event::LinkBroken { node } => {
            warn!(node = node.0, "link to node broken: other managers still hear from it");
        }
        Event::LinkRestored { node } => info!(node = node.0, "link to node restored"),
        Event::Stalled { duration: paused } => {
            warn!(paused_ms = paused.as_millis() as u64, "this process was paused");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decrypts_logins_only_for_pending_pulls() {
        assert!(may_pull_image(DesiredState::Run, &TaskState::Assigned));
        assert!(may_pull_image(DesiredState::Run, &TaskState::Preparing));
        assert!(!may_pull_image(DesiredState::Run, &TaskState::Starting));
        assert!(!may_pull_image(DesiredState::Run, &TaskState::Exited { code: 0 }));
        assert!(!may_pull_image(DesiredState::Stop, &TaskState::Assigned));
    }
}
