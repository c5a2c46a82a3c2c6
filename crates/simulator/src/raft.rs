//! Simulates Raft: heartbeats, elections, replication and commits.

use crate::cluster::{Cluster, SimEvent};
use crate::log::{Commit, Origin};
use manager::{Input, ProposalResult};
use model::{Command, Entry, NodeId, RequestId, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;

/// In clusters with more hosts, the trace contains commands in short form only.
const MAX_HOSTS_IN_FULL_TRACE: usize = 50;
/// Interval of Raft's clock, in milliseconds.
const TICK_INTERVAL: u64 = 50;
/// Longest time for which a replaced leader still believes that it leads, in milliseconds. It gives up by
/// itself after three election timeouts without an answer from a majority.
const MAX_SUCCESSOR_NOTICE_DELAY: u64 = 1_200;

impl Cluster {
    pub(crate) fn raft_tick(&mut self) {
        self.queue.push(self.now + TICK_INTERVAL, SimEvent::RaftTick);
        if let Some(leader) = self.log.leader() {
            self.heartbeat(leader);
        }
        self.elect();
    }

    fn heartbeat(&mut self, leader: NodeId) {
        let reached: Vec<NodeId> = self.reachable_members(leader);
        let has_quorum = self.is_responsive(leader) && self.log.majority(reached.iter().copied());
        let lease = self.timers.max_election_timeout.as_millis() as u64;
        let Some(leadership) = self.log.leadership.as_mut() else { return };
        if has_quorum {
            leadership.last_quorum = self.now;
        } else if self.now - leadership.last_quorum > lease {
            self.step_down(leader);
            return;
        }
        if !self.is_responsive(leader) {
            return;
        }
        let (behind, index) = (self.log.end(), self.log.index());
        for member in reached {
            let Some(replica) = self.log.replicas.get_mut(&member) else { continue };
            if has_quorum {
                replica.last_leader_contact = self.now;
                replica.election_timer_start = self.now;
            }
            if replica.last_index < behind || replica.commit_index < index || behind > index {
                self.send_entries(leader, member);
            }
        }
    }

    /// Members to which the leader has a working connection, itself included.
    fn reachable_members(&self, leader: NodeId) -> Vec<NodeId> {
        let members = self.log.replicas.keys().copied();
        members
            .filter(|m| self.is_responsive(*m) && self.network.is_connected(leader, *m))
            .collect()
    }

    pub(crate) fn step_down(&mut self, leader: NodeId) {
        self.trace_line(&format_args!("raft: {leader} steps down"));
        self.log.end_leadership();
        let incarnation = self.hosts[&leader].incarnation;
        self.send_to_manager_when_awake(leader, incarnation, Input::LeadershipLost);
    }

    /// Ends a leader's term because another member was elected. The old leader learns of it with a delay.
    fn replace_leader(&mut self, leader: NodeId) {
        if self.fault_rates.lost_replies == 0 {
            self.step_down(leader);
            return;
        }
        self.log.end_leadership();
        let late = self.random.between(0, MAX_SUCCESSOR_NOTICE_DELAY);
        let incarnation = self.hosts[&leader].incarnation;
        self.queue
            .push(self.now + late, SimEvent::LeaderLearnsOfSuccessor { node: leader, incarnation });
    }

    pub(crate) fn leader_learns_of_successor(&mut self, node: NodeId, incarnation: u64) {
        if self.log.leader() != Some(node) {
            self.send_to_manager_when_awake(node, incarnation, Input::LeadershipLost);
        }
    }

    /// Passes an input to a manager. If the manager is frozen, this is the first input that it processes
    /// afterwards.
    fn send_to_manager_when_awake(&mut self, node: NodeId, incarnation: u64, input: Input) {
        if self.is_responsive(node) {
            self.send_to_manager(node, incarnation, input);
        } else if let Some(member) = self.hosts.get_mut(&node).and_then(|h| h.member_mut()) {
            // The manager handles this input first when it continues, so it does not act as the leader any
            // more.
            let _ = member.manager.handle(model::Time(0), input);
        }
    }

    fn elect(&mut self) {
        let least = self.timers.max_election_timeout.as_millis() as u64;
        let ready =
            |v: &NodeId| {
                self.is_responsive(*v)
                    && self.log.leader() != Some(*v)
                    && self.log.replicas.get(v).is_some_and(|r| {
                        self.now > r.election_timer_start + least + r.election_jitter
                    })
            };
        let candidates: Vec<NodeId> = self.log.voters.iter().copied().filter(ready).collect();
        for candidate in candidates {
            let voters: Vec<NodeId> = self.voters_for(candidate, least);
            if self.log.majority(voters.into_iter()) {
                self.start_leadership(candidate);
                return;
            }
        }
    }

    /// Members that would vote for the candidate. As Raft's pre-vote requires, they have lost contact to the
    /// leader.
    fn voters_for(&self, candidate: NodeId, lease: u64) -> Vec<NodeId> {
        let candidate_index = self.log.replicas[&candidate].last_index;
        let grants = |m: &NodeId| {
            let replica = &self.log.replicas[m];
            let misses = *m == candidate || self.now > replica.last_leader_contact + lease;
            misses && replica.last_index <= candidate_index && self.log.leader() != Some(*m)
        };
        self.reachable_members(candidate).into_iter().filter(grants).collect()
    }

    pub(crate) fn start_leadership(&mut self, candidate: NodeId) {
        if let Some(old) = self.log.leader() {
            self.replace_leader(old);
        }
        self.log.start_leadership(self.now, candidate);
        let term = self.log.term;
        self.trace_line(&format_args!("raft: {candidate} leads term {term}"));
        let (low, high) = (
            self.timers.min_election_timeout.as_millis() as u64,
            self.timers.max_election_timeout.as_millis() as u64,
        );
        for member in self.managers() {
            self.log.draw_election_jitter(&mut self.random, member, low, high);
        }
        for replica in self.log.replicas.values_mut() {
            replica.election_timer_start = self.now;
        }
        self.replicate();
        self.commit();
    }

    /// Transfers leadership to a voter that holds all entries.
    pub(crate) fn transfer_leadership(&mut self, from: NodeId, to: NodeId) {
        let complete = self.log.replicas.get(&to).is_some_and(|r| r.last_index == self.log.end());
        let possible = self.log.leader() == Some(from)
            && self.log.voters.contains(&to)
            && self.is_responsive(to)
            && self.network.is_connected(from, to);
        if complete && possible {
            self.start_leadership(to);
        }
    }

    /// Sends missing entries to all members.
    fn replicate(&mut self) {
        let Some(leader) = self.log.leader() else { return };
        let others: Vec<NodeId> =
            self.log.replicas.keys().copied().filter(|m| *m != leader).collect();
        for member in others {
            self.send_entries(leader, member);
        }
    }

    fn send_entries(&mut self, leader: NodeId, to: NodeId) {
        if leader == to {
            return;
        }
        let Some(delay) = self.network.request_latency(&mut self.random, leader, to) else {
            return;
        };
        let (term, upto, known) = (self.log.term, self.log.end(), self.log.index());
        let at = self.now + delay.as_millis() as u64;
        self.queue.push(at, SimEvent::EntriesArrive { to, term, upto, known });
    }

    pub(crate) fn entries_arrive(&mut self, to: NodeId, term: u64, upto: u64, known: u64) {
        let Some(leader) = self.log.leader().filter(|_| term == self.log.term) else { return };
        if !self.is_responsive(to) {
            return;
        }
        let Some(replica) = self.log.replicas.get_mut(&to) else { return };
        replica.last_index = replica.last_index.max(upto);
        replica.commit_index = replica.commit_index.max(known);
        if let Some(delay) = self.network.request_latency(&mut self.random, to, leader) {
            let at = self.now + delay.as_millis() as u64;
            self.queue.push(at, SimEvent::AcknowledgementArrives { from: to, term, upto });
        }
        self.schedule_apply(to);
    }

    pub(crate) fn acknowledgement_arrives(&mut self, from: NodeId, term: u64, upto: u64) {
        if !self.log.leader().is_some_and(|l| self.is_responsive(l)) {
            return;
        }
        self.log.acknowledge(from, term, upto);
        self.commit();
    }

    /// Commits all entries that a majority holds, and answers their proposers.
    pub(crate) fn commit(&mut self) {
        let Some(leader) = self.log.leader() else { return };
        let before = self.log.index();
        let mut commits = Vec::new();
        loop {
            let was = self.log.state.clone();
            let Some(commit) = self.log.commit() else { break };
            self.committed(&was, &commit);
            commits.push(commit);
        }
        if self.log.index() == before {
            return;
        }
        let index = self.log.index();
        if let Some(replica) = self.log.replicas.get_mut(&leader) {
            replica.commit_index = index;
        }
        // Members apply entries in batches, so the answer may arrive before or after.
        self.schedule_apply(leader);
        for commit in &commits {
            self.answer_proposer(leader, commit);
        }
        self.replicate();
    }

    fn committed(&mut self, was: &model::State, commit: &Commit) {
        if let Some(entry) = &commit.entry {
            // Full commands of large clusters would make the trace unreadable.
            if self.hosts.len() > MAX_HOSTS_IN_FULL_TRACE {
                self.trace_line(&format_args!("{} {}", commit.index, summary(&entry.command)));
            } else {
                self.trace_line(&format_args!("{} {:?}", commit.index, entry.command));
            }
        }
        self.invariants.entry_committed(self.now, was, &self.log.state, commit, &self.hosts);
        self.add_joined_host(commit);
    }

    /// Tells a new leader's manager that it leads, once it has applied an entry of its term.
    fn announce_leadership(&mut self) {
        if let Some((node, term, cluster_now)) = self.log.establish_leadership(self.now) {
            let incarnation = self.hosts[&node].incarnation;
            self.send_to_manager(node, incarnation, Input::LeadershipGained { term, cluster_now });
        }
    }

    fn answer_proposer(&mut self, leader: NodeId, commit: &Commit) {
        match commit.origin {
            Origin::Nobody => {}
            Origin::Manager(id) => {
                let (incarnation, ended) = (
                    self.hosts[&leader].incarnation,
                    ProposalResult::Applied { index: commit.index },
                );
                let what = SimEvent::ProposalEnds { node: leader, incarnation, id, ended };
                let at = self.now + self.random.between(0, 3);
                self.queue.push(at, what);
            }
            Origin::Report { node, incarnation, number } => {
                let lost = self.random.per_mille(self.fault_rates.lost_replies);
                let back = self.network.request_latency(&mut self.random, leader, node);
                if let Some(delay) = back.filter(|_| !lost) {
                    let what =
                        SimEvent::ReportAnswered { node, incarnation, number, accepted: true };
                    self.queue.push(self.now + delay.as_millis() as u64, what);
                }
            }
            Origin::Refresh { node, incarnation } => {
                if let Some(daemon) =
                    self.hosts.get_mut(&node).and_then(|h| h.current_daemon(incarnation))
                {
                    daemon.next_info_update = self.now + 20;
                }
            }
            Origin::Client(number) => {
                let outcome = commit.outcome.clone();
                self.clients.answered(number, outcome);
            }
        }
    }

    /// Schedules the application of committed entries, including those that arrive until then.
    fn schedule_apply(&mut self, member: NodeId) {
        let batch_delay = self.random.between(0, self.batch_delay);
        let Some(replica) = self.log.replicas.get_mut(&member) else { return };
        if !replica.apply_scheduled {
            replica.apply_scheduled = true;
            self.queue.push(self.now + batch_delay, SimEvent::ApplyEntries { member });
        }
    }

    /// Applies a member's committed entries and informs its manager.
    pub(crate) fn apply_entries(&mut self, member: NodeId) {
        if let Some(replica) = self.log.replicas.get_mut(&member) {
            replica.apply_scheduled = false;
        }
        if !self.is_responsive(member) || !self.log.advance(member) {
            return;
        }
        let state = self.log.replicas[&member].state.clone();
        self.invariants.entries_applied(self.now, member, &state, &self.log.state);
        let incarnation = self.hosts[&member].incarnation;
        let state = Arc::new(state);
        self.send_to_manager(member, incarnation, Input::StateApplied(Arc::clone(&state)));
        self.schedule_views(member);
        self.announce_leadership();
    }

    /// Appends a command at the leader. Returns `false` if the node does not lead.
    pub(crate) fn propose(
        &mut self,
        leader: NodeId,
        command: Command,
        request: Option<RequestId>,
        origin: Origin,
    ) -> bool {
        let Some(leadership) =
            self.log.leadership().filter(|r| r.leader == leader && r.established)
        else {
            return false;
        };
        if !self.is_responsive(leader) {
            return false;
        }
        let at = leadership.cluster_now(self.now);
        let entry = Entry { at, wall: self.wall_time(leader), request, command };
        if !self.log.append(leader, entry, origin) {
            return false;
        }
        self.replicate();
        self.commit();
        true
    }

    /// Wall-clock time of a host.
    pub(crate) fn wall_time(&self, node: NodeId) -> WallTime {
        WallTime(self.now as i64 + self.hosts.get(&node).map_or(0, |h| h.wall_clock_offset))
    }

    /// Schedules a change of the log's membership.
    pub(crate) fn reconcile(&mut self, voters: BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) {
        let mut members: BTreeSet<NodeId> = voters.union(learners).copied().collect();
        members.extend(&self.log.voters);
        if self.log.voters != voters {
            let at = self.now + self.random.between(5, 50);
            self.queue.push(at, SimEvent::MembershipChange { term: self.log.term, voters });
        }
        // Other nodes receive no more entries.
        self.log.replicas.retain(|member, _| members.contains(member));
    }

    /// Changes the voters. Majorities of the old and the new voters must hold all committed entries.
    pub(crate) fn change_membership(&mut self, term: u64, voters: BTreeSet<NodeId>) {
        let Some(leader) = self.log.leader().filter(|_| term == self.log.term) else { return };
        let joined = self.reachable_members(leader);
        let index = self.log.index();
        let complete = |m: &&NodeId| self.log.replicas[*m].last_index >= index;
        let complete: Vec<NodeId> = joined.iter().filter(complete).copied().collect();
        let of_new = complete.iter().filter(|m| voters.contains(m)).count();
        let possible = self.is_responsive(leader)
            && self.log.majority(complete.iter().copied())
            && of_new > voters.len() / 2;
        if possible && self.log.voters != voters {
            self.trace_line(&format_args!("raft: voters {voters:?}"));
            self.log.voters = voters;
            if !self.log.voters.contains(&leader) {
                self.step_down(leader);
            }
        }
    }
}

/// Short form of a command.
fn summary(command: &Command) -> String {
    match command {
        Command::Plan(changes) => format!("a plan of {} changes", changes.len()),
        Command::SetReadiness(verdicts) => format!("{verdicts:?}"),
        Command::Report(report) => format!("{} reports {}", report.node, report.statuses.len()),
        Command::Deploy(deploy) => format!("{} is deployed", deploy.spec.name),
        other => format!("{other:?}"),
    }
}
