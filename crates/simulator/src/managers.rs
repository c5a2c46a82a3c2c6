//! Drives the managers: delivers their inputs and performs their outputs.

use crate::cluster::{Cluster, SimEvent};
use crate::invariants::Leader;
use crate::log::Origin;
use manager::{Input, Output, ProposalId, ProposalResult};
use model::{Command, NodeId, ReadinessUpdate};
use std::sync::Arc;
use std::time::Duration;

/// Timeout of a probe, in milliseconds.
const PROBE_TIMEOUT: u64 = 500;

impl Cluster {
    /// Sends a node's heartbeat to all other managers.
    pub(crate) fn send_heartbeats(&mut self, node: NodeId, incarnation: u64) {
        let Some(daemon) = self.hosts.get_mut(&node).and_then(|h| h.current_daemon(incarnation))
        else {
            return;
        };
        let time = daemon.local_time(self.now);
        let heard = daemon.member.as_ref().map(|m| m.manager.silences(time)).unwrap_or_default();
        let heard = Arc::new(heard);
        let acts_on = self.applied_view_index(node);
        for to in self.managers() {
            if to == node {
                continue;
            }
            if let Some(delay) = self.network.message_latency(&mut self.random, node, to) {
                let at = self.now + delay.as_millis() as u64;
                let heard = Arc::clone(&heard);
                self.queue.push(at, SimEvent::HeartbeatArrives { to, from: node, heard, acts_on });
            }
        }
        if self.log.state.services.values().any(|service| service.cursor.is_some()) {
            self.send_to_manager(node, incarnation, Input::WallClock(self.wall_time(node)));
        }
        let next = self.now + self.timers.beat_interval.as_millis() as u64;
        self.queue.push(next, SimEvent::SendHeartbeat { node, incarnation });
    }

    pub(crate) fn heartbeat_arrives(
        &mut self,
        to: NodeId,
        from: NodeId,
        heard: &Arc<Vec<(NodeId, Duration)>>,
        acts_on: u64,
    ) {
        let incarnation = self.hosts[&to].incarnation;
        if self.hosts[&to].member().is_some() {
            self.invariants.heartbeat_received(self.now, to, from, heard);
        }
        self.send_to_manager(
            to,
            incarnation,
            Input::Heartbeat { from, silences: heard.to_vec(), applied_index: acts_on },
        );
    }

    pub(crate) fn manager_timer(&mut self, node: NodeId, incarnation: u64) {
        if let Some(member) = self.hosts.get_mut(&node).and_then(|h| h.current_daemon(incarnation))
        {
            let wakes = member.local_time(self.now);
            let due = member.member.as_ref().and_then(|m| m.manager.wake_at());
            if let Some(member) = &mut member.member {
                member.scheduled_timer = u64::MAX;
            }
            if due.is_some_and(|at| at <= wakes) {
                let contact = Duration::from_millis(self.contact_age(node));
                self.send_to_manager(
                    node,
                    incarnation,
                    Input::Wake { quorum_contact_age: contact },
                );
            } else {
                self.schedule_manager_timer(node);
            }
        }
    }

    /// Passes an input to a manager and performs its outputs.
    pub(crate) fn send_to_manager(&mut self, node: NodeId, incarnation: u64, input: Input) {
        let now = self.now;
        let Some(daemon) = self.hosts.get_mut(&node).and_then(|h| h.current_daemon(incarnation))
        else {
            return;
        };
        let time = daemon.local_time(now);
        let Some(member) = &mut daemon.member else { return };
        let outputs = member.manager.handle(time, input);
        self.schedule_manager_timer(node);
        for output in outputs {
            self.handle_manager_output(node, incarnation, output);
        }
    }

    /// Schedules the time at which the manager wants to be woken.
    fn schedule_manager_timer(&mut self, node: NodeId) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return };
        let incarnation = host.incarnation;
        let Some(daemon) = &mut host.daemon else { return };
        let Some(at) = daemon.member.as_ref().and_then(|m| m.manager.wake_at()) else { return };
        let at = daemon.to_simulator_time(at).max(now);
        let Some(member) = &mut daemon.member else { return };
        if at < member.scheduled_timer {
            member.scheduled_timer = at;
            self.queue.push(at, SimEvent::ManagerTimer { node, incarnation });
        }
    }

    fn handle_manager_output(&mut self, node: NodeId, incarnation: u64, output: Output) {
        match output {
            Output::Propose { id, command } => {
                if let Command::SetReadiness(verdicts) = &command {
                    self.check_readiness_updates(node, verdicts);
                }
                self.manager_proposes(node, incarnation, id, command);
            }
            Output::SetMembership { voters, learners } => {
                if self.log.leader() == Some(node) {
                    self.reconcile(voters, &learners);
                }
            }
            Output::Probe { node: of } => self.probe(node, incarnation, of),
            Output::TransferLeadership { to } => {
                let name = |n| self.log.state.node_name(n);
                let text = format!("{} hands leadership to {}", name(node), name(to));
                self.manager_events.push((self.now, text));
                self.transfer_leadership(node, to);
            }
            Output::Event(event) => {
                let name = self.log.state.node_name(node);
                let about = |n: NodeId| self.log.state.node_name(n);
                let text = match event {
                    manager::Event::LinkBroken { node } => {
                        format!("{name} does not hear {}, others do", about(node))
                    }
                    manager::Event::LinkRestored { node } => {
                        format!("{name} hears {} again", about(node))
                    }
                    manager::Event::Stalled { duration: paused } => {
                        format!("{name} stood still for {:.1}s", paused.as_secs_f64())
                    }
                };
                self.trace_line(&text);
                self.manager_events.push((self.now, text));
            }
        }
    }

    fn check_readiness_updates(&mut self, node: NodeId, verdicts: &[ReadinessUpdate]) {
        let Some(daemon) = self.hosts.get(&node).and_then(|h| h.daemon.as_ref()) else { return };
        let Some(member) = &daemon.member else { return };
        let (manager, time) =
            (&member.manager, member.manager.cluster_time(daemon.local_time(self.now)));
        self.invariants.readiness_proposed(
            self.now,
            &self.timers,
            &Leader { node, manager, time },
            verdicts,
        );
    }

    fn manager_proposes(
        &mut self,
        node: NodeId,
        incarnation: u64,
        id: ProposalId,
        command: Command,
    ) {
        let lost = self.random.per_mille(self.fault_rates.lost_proposals);
        if lost || !self.propose(node, command, None, Origin::Manager(id)) {
            let at = self.now + self.random.between(0, 5);
            let ended = ProposalResult::Rejected;
            self.queue.push(at, SimEvent::ProposalEnds { node, incarnation, id, ended });
        }
    }

    /// Probes a host. It answers if it is powered and connected, even if its daemon does not run.
    fn probe(&mut self, node: NodeId, incarnation: u64, of: NodeId) {
        let answers =
            self.network.is_connected(node, of) && self.hosts.get(&of).is_some_and(|h| h.powered);
        let at = self.now + if answers { 5 } else { PROBE_TIMEOUT };
        self.queue.push(at, SimEvent::ProbeEnds { node, incarnation, of, answers });
    }

    pub(crate) fn probe_ends(
        &mut self,
        node: NodeId,
        incarnation: u64,
        of: NodeId,
        answered: bool,
    ) {
        if answered {
            self.invariants.probe_answered(self.now, node, of);
        }
        self.send_to_manager(node, incarnation, Input::ProbeFinished { node: of, answered });
    }
}
