//! The manager: takes the time and an input, and returns what to do next.

use crate::failure_detector::FailureDetector;
use crate::heartbeats::Heartbeats;
use crate::input::{Event, Input, Output, ProposalId, ProposalResult};
use crate::leader::{Leader, ProposalStatus};
use crate::links::BrokenLink;
use model::{Command, Node, NodeId, Readiness, State, Time, Timers, WallTime};
use planner::Settings;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Number of periodic ticks per heartbeat interval.
const TICKS_PER_BEAT: u32 = 5;
/// Minimum delay before the planner runs again on an unchanged state.
const MIN_REPLAN_DELAY: Duration = Duration::from_millis(10);

/// A manager node. `Time` values are of the driver's monotonic clock, except where cluster time is named. The
/// two are never compared.
#[derive(Clone, Debug)]
pub struct Manager {
    node: NodeId,
    timers: Timers,
    settings: Settings,
    state: Arc<State>,
    heartbeats: Heartbeats,
    leader: Option<Leader>,
    /// Time of the log's last contact with a quorum.
    last_quorum_contact: Option<Time>,
    /// Nodes that other managers hear and this one does not, with the time at which that was first seen.
    missed_since: BTreeMap<NodeId, Time>,
    /// Nodes whose broken link to this manager has been reported.
    reported_links: BTreeSet<NodeId>,
    last_proposal: u64,
    last_tick: Time,
}

impl Manager {
    /// Creates a manager on `node` that has just started and applied nothing yet.
    pub fn new(node: NodeId, timers: Timers, settings: Settings, now: Time) -> Self {
        Self {
            node,
            timers,
            settings,
            state: Arc::default(),
            heartbeats: Heartbeats::new(now),
            leader: None,
            last_quorum_contact: None,
            missed_since: BTreeMap::new(),
            reported_links: BTreeSet::new(),
            last_proposal: 0,
            last_tick: now,
        }
    }

    /// Processes an input and returns what to do, in order.
    pub fn handle(&mut self, now: Time, input: Input) -> Vec<Output> {
        let mut out = Vec::new();
        if let Some(paused) = self.heartbeats.detect_stall(now, &self.timers) {
            out.push(Output::Event(Event::Stalled { duration: paused }));
        }
        self.update_isolation(now);
        match input {
            Input::StateApplied(state) => self.state_applied(now, state, &mut out),
            Input::LeadershipGained { term, cluster_now } => {
                self.leadership_gained(now, term, cluster_now, &mut out);
            }
            Input::LeadershipLost => self.leader = None,
            Input::Heartbeat { from, silences, applied_index } => {
                self.heartbeats.record_applied_index(from, applied_index);
                self.heartbeat(now, from, silences, &mut out);
            }
            Input::ProposalFinished { id, result } => {
                self.proposal_finished(now, id, result, &mut out);
            }
            Input::ProbeFinished { node, answered } => self.probe_finished(now, node, answered),
            Input::WallClock(wall) => self.start_due_jobs(wall, &mut out),
            Input::Wake { quorum_contact_age } => {
                self.last_quorum_contact = Some(now - quorum_contact_age);
            }
        }
        if now >= self.next_tick() || self.replan_due(now) {
            self.tick(now, &mut out);
        }
        out
    }

    /// Returns when to send [`Input::Wake`]. Sending it early has no effect; sending it late counts as a
    /// stall.
    pub fn wake_at(&self) -> Option<Time> {
        let replan = self.leader.as_ref().filter(|l| l.plan_proposal.is_idle());
        let replan = replan.and_then(Leader::replan_wake).map(|at| at.max(self.last_tick));
        Some(self.next_tick().min(replan.unwrap_or(Time(u64::MAX))))
    }

    /// Returns how long each other node has been silent. This node's heartbeats carry it to the other
    /// managers.
    pub fn silences(&self, now: Time) -> Vec<(NodeId, Duration)> {
        self.heartbeats.silences_to_report(now, self.node, &self.timers)
    }

    /// Returns the broken links that this manager knows of: both ends are alive, and one does not hear the
    /// other.
    pub fn broken_links(&self, now: Time) -> Vec<BrokenLink> {
        self.failure_detector(now).broken_links()
    }

    /// Returns how long this manager has not heard from a node.
    pub fn silence(&self, now: Time, node: NodeId) -> Duration {
        self.heartbeats.silence(now, node)
    }

    /// Returns the log index up to which every node has applied the state to its routes; `own` is the index
    /// of this node. Lost nodes are ignored, because no client gets an answer through them.
    pub fn index_applied_by_all(&self, own: u64) -> u64 {
        let counts = |n: &&Node| n.id != self.node && n.readiness != Readiness::Lost;
        let others = self.state.nodes.values().filter(counts);
        others.map(|n| self.heartbeats.applied_index(n.id)).fold(own, u64::min)
    }

    /// Returns the term in which this manager leads, if it does.
    pub fn leading_term(&self) -> Option<u64> {
        self.leader.as_ref().map(|l| l.term)
    }

    /// Returns the cluster time while this manager leads.
    pub fn cluster_time(&self, now: Time) -> Option<Time> {
        self.leader.as_ref().map(|l| l.cluster_time(now).max(self.state.now))
    }

    /// Returns the newest applied state.
    pub fn state(&self) -> &Arc<State> {
        &self.state
    }

    /// Updates whether this manager can distinguish silent nodes from its own isolation. A leader that a
    /// quorum has just answered can, even if most of the desired voters are gone.
    fn update_isolation(&mut self, now: Time) {
        let fresh =
            self.last_quorum_contact.is_some_and(|at| now.since(at) < self.timers.max_witness_age);
        let leads = self.leader.is_some() && fresh;
        self.heartbeats.update_isolation(now, self.node, &self.state, &self.timers, leads);
    }

    fn state_applied(&mut self, now: Time, state: Arc<State>, out: &mut Vec<Output>) {
        self.heartbeats.update_nodes(now, &self.state, &state);
        self.state = state;
        self.update_isolation(now);
        if let Some(leader) = &mut self.leader {
            leader.readiness_proposal.state_reached(self.state.index);
            leader.plan_proposal.state_reached(self.state.index);
            leader.schedule_proposal.state_reached(self.state.index);
            leader.needs_plan = true;
        }
        self.request_membership(now, out);
        self.run_planner(now, out);
    }

    fn leadership_gained(
        &mut self,
        now: Time,
        term: u64,
        cluster_now: Time,
        out: &mut Vec<Output>,
    ) {
        self.leader = Some(Leader::new(now, term, cluster_now));
        self.request_membership(now, out);
        self.judge(now, out);
        self.run_planner(now, out);
    }

    fn heartbeat(
        &mut self,
        now: Time,
        from: NodeId,
        silences: Vec<(NodeId, Duration)>,
        out: &mut Vec<Output>,
    ) {
        self.heartbeats.record_heartbeat(now, from, silences);
        self.update_isolation(now);
        if self.state.nodes.get(&from).is_some_and(|n| n.readiness != Readiness::Ready) {
            self.judge(now, out);
        }
    }

    fn proposal_finished(
        &mut self,
        now: Time,
        id: ProposalId,
        result: ProposalResult,
        out: &mut Vec<Output>,
    ) {
        let Some(leader) = &mut self.leader else { return };
        for proposal in [
            &mut leader.readiness_proposal,
            &mut leader.plan_proposal,
            &mut leader.schedule_proposal,
        ] {
            proposal.finished(id, result);
            proposal.state_reached(self.state.index);
        }
        // A rejected proposal is repeated at the next tick, not in a tight loop.
        if result != ProposalResult::Rejected {
            self.run_planner(now, out);
        }
    }

    fn probe_finished(&mut self, now: Time, node: NodeId, answered: bool) {
        if let Some(leader) = &mut self.leader {
            leader.probes.record(now, node, answered);
        }
    }

    fn next_tick(&self) -> Time {
        self.last_tick + self.timers.beat_interval / TICKS_PER_BEAT
    }

    fn replan_due(&self, now: Time) -> bool {
        let Some(leader) = self.leader.as_ref().filter(|l| l.plan_proposal.is_idle()) else {
            return false;
        };
        leader.replan_wake().is_some_and(|at| at <= now)
    }

    /// Performs the periodic duties, several times per heartbeat interval.
    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        self.last_tick = now;
        self.watch_links(now, out);
        self.send_probes(now, out);
        self.judge(now, out);
        self.request_membership(now, out);
        self.run_planner(now, out);
    }

    fn failure_detector(&self, now: Time) -> FailureDetector<'_> {
        FailureDetector::new(now, self.node, &self.timers, &self.heartbeats, &self.state)
    }

    fn watch_links(&mut self, now: Time, out: &mut Vec<Output>) {
        let missed = self.failure_detector(now).missed_nodes();
        self.missed_since.retain(|n, _| missed.contains(n));
        for node in missed {
            self.missed_since.entry(node).or_insert(now);
        }
        // A node that returns is heard by some managers a moment before the others.
        let is_lasting = |(n, since): (&NodeId, &Time)| {
            (now.since(*since) >= self.timers.max_witness_age).then_some(*n)
        };
        let missed: Vec<NodeId> = self.missed_since.iter().filter_map(is_lasting).collect();
        let better = self.failure_detector(now).better_leader(&missed);
        let (limit, heartbeats) = (self.timers.suspect_timeout, &self.heartbeats);
        let healed = |n: &NodeId| heartbeats.is_heard(now, *n, limit);
        for node in missed.iter().filter(|n| !self.reported_links.contains(n)) {
            out.push(Output::Event(Event::LinkBroken { node: *node }));
        }
        for node in self.reported_links.iter().filter(|n| healed(n)) {
            out.push(Output::Event(Event::LinkRestored { node: *node }));
        }
        let state = &self.state;
        self.reported_links.retain(|n| !healed(n) && state.nodes.contains_key(n));
        self.reported_links.extend(missed);
        if let (Some(leader), Some(to)) = (&mut self.leader, better)
            && !leader.leadership_transferred
        {
            leader.leadership_transferred = true;
            out.push(Output::TransferLeadership { to });
        }
    }

    /// Probes the hosts of silent nodes that announced a planned stop.
    fn send_probes(&mut self, now: Time, out: &mut Vec<Output>) {
        let Some(leader) = &mut self.leader else { return };
        let cluster_now = leader.cluster_time(now);
        let silent = |n: &&Node| self.heartbeats.silence(now, n.id) >= self.timers.max_witness_age;
        let away = |n: &&Node| n.is_away(cluster_now) && n.id != self.node && silent(n);
        let nodes: Vec<NodeId> = self.state.nodes.values().filter(away).map(|n| n.id).collect();
        let due = leader.probes.due(now, &nodes, &self.timers);
        out.extend(due.into_iter().map(|node| Output::Probe { node }));
    }

    fn judge(&mut self, now: Time, out: &mut Vec<Output>) {
        let Some(leader) = self.leader.as_ref().filter(|l| l.readiness_proposal.is_idle()) else {
            return;
        };
        if !self.heartbeats.can_judge() {
            return;
        }
        let cluster_now = leader.cluster_time(now);
        let answered = |n: &Node| leader.probes.silence(now, n.id) < self.timers.lost_timeout;
        let excused = |n: &Node| n.is_away(cluster_now) && answered(n);
        let verdicts = self.failure_detector(now).verdicts(excused);
        if verdicts.is_empty() {
            return;
        }
        let id = self.propose(Command::SetReadiness(verdicts), out);
        if let Some(leader) = &mut self.leader {
            leader.readiness_proposal = ProposalStatus::Pending(id);
        }
    }

    fn request_membership(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.state.cluster.is_none() {
            return;
        }
        let Some(leader) = &mut self.leader else { return };
        if let Some((voters, learners)) = leader.membership(now, &self.state) {
            out.push(Output::SetMembership { voters, learners });
        }
    }

    /// Runs the planner if the state has changed or its wake-up time has come, unless its last proposal is
    /// still pending.
    fn run_planner(&mut self, now: Time, out: &mut Vec<Output>) {
        let due = self.replan_due(now);
        let Some(leader) = &mut self.leader else { return };
        if !leader.plan_proposal.is_idle() || !(leader.needs_plan || due) {
            return;
        }
        let cluster_now = leader.cluster_time(now).max(self.state.now);
        let plan = planner::plan(&self.state, cluster_now, &self.settings);
        leader.needs_plan = !plan.changes.is_empty();
        leader.replan_at = plan.wake_at.map(|at| at.max(cluster_now + MIN_REPLAN_DELAY));
        if plan.changes.is_empty() {
            return;
        }
        let id = self.propose(Command::Plan(plan.changes), out);
        if let Some(leader) = &mut self.leader {
            leader.plan_proposal = ProposalStatus::Pending(id);
        }
    }

    fn start_due_jobs(&mut self, wall: WallTime, out: &mut Vec<Output>) {
        if !self.leader.as_ref().is_some_and(|leader| leader.schedule_proposal.is_idle()) {
            return;
        }
        let changes = planner::due_schedules(&self.state, wall);
        if changes.is_empty() {
            return;
        }
        let id = self.propose(Command::Plan(changes), out);
        if let Some(leader) = &mut self.leader {
            leader.schedule_proposal = ProposalStatus::Pending(id);
        }
    }

    fn propose(&mut self, command: Command, out: &mut Vec<Output>) -> ProposalId {
        self.last_proposal += 1;
        let id = ProposalId(self.last_proposal);
        out.push(Output::Propose { id, command });
        id
    }
}
