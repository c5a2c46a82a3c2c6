//! Heartbeats received by this manager, and what other managers report about theirs. Every manager keeps them
//! at all times, so that a new leader can detect failed nodes at once.

use model::{NodeId, State, Time, Timers};
use std::collections::BTreeMap;
use std::time::Duration;

/// Heartbeats of one node.
#[derive(Clone, Copy, Debug)]
struct NodeHeartbeats {
    /// When this manager learned about the node, or when the node withdrew its planned absence.
    since: Time,
    /// Time of the last heartbeat.
    heard: Option<Time>,
    /// Log index up to which the node has applied the state to its routes.
    applied_index: u64,
}

/// The last report of another manager about all nodes.
#[derive(Clone, Debug)]
struct SilenceReport {
    received: Time,
    /// How long each node had been silent when the report was sent, sorted by node.
    silences: Vec<(NodeId, Duration)>,
}

/// Heartbeats of all nodes. Times are of this manager's monotonic clock.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeats {
    /// When this manager started, or when its last stall or isolation ended. Silence before that is not
    /// counted.
    observing_since: Time,
    /// This manager has recently heard a majority of the voters. Otherwise it may be isolated itself.
    can_judge: bool,
    /// When this manager last ran. A long gap is a stall.
    last_seen_alive: Time,
    nodes: BTreeMap<NodeId, NodeHeartbeats>,
    reports: BTreeMap<NodeId, SilenceReport>,
}

impl Heartbeats {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            observing_since: now,
            can_judge: false,
            last_seen_alive: now,
            nodes: BTreeMap::new(),
            reports: BTreeMap::new(),
        }
    }

    /// Records that this manager is running. Returns the duration of a stall that has just ended.
    pub(crate) fn detect_stall(&mut self, now: Time, timers: &Timers) -> Option<Duration> {
        let paused = now.since(self.last_seen_alive);
        self.last_seen_alive = self.last_seen_alive.max(now);
        if paused <= timers.stall_threshold {
            return None;
        }
        self.observing_since = now;
        Some(paused)
    }

    /// Updates whether this manager hears a majority of the voters including itself, or `leads` with a
    /// quorum. After an isolation, as after a stall, earlier silence proves nothing, because the heartbeats
    /// may have been lost on this side.
    pub(crate) fn update_isolation(
        &mut self,
        now: Time,
        own: NodeId,
        state: &State,
        timers: &Timers,
        leads: bool,
    ) {
        let heard_recently = |v: &NodeId| {
            let heard = self.nodes.get(v).and_then(|w| w.heard);
            *v == own || heard.is_some_and(|h| now.since(h) < timers.suspect_timeout)
        };
        let heard = state.voters.iter().filter(|v| heard_recently(v)).count();
        let hears_majority = leads || heard > state.voters.len() / 2;
        if hears_majority && !self.can_judge {
            self.observing_since = now;
        }
        self.can_judge = hears_majority;
    }

    /// Returns true if this manager can distinguish silent nodes from its own isolation.
    pub(crate) fn can_judge(&self) -> bool {
        self.can_judge
    }

    /// Monitors exactly the nodes of the new state. If a node withdrew its planned absence, its silence is
    /// counted from now on, so that its first heartbeat is not late.
    pub(crate) fn update_nodes(&mut self, now: Time, old: &State, new: &State) {
        if old.nodes.ptr_eq(&new.nodes) {
            return;
        }
        self.nodes.retain(|node, _| new.nodes.contains_key(node));
        self.reports.retain(|node, _| new.nodes.contains_key(node));
        for (id, node) in &new.nodes {
            let node_heartbeats = self.nodes.entry(*id).or_insert(NodeHeartbeats {
                since: now,
                heard: None,
                applied_index: 0,
            });
            let was_away = old.nodes.get(id).is_some_and(|n| n.away_until.is_some());
            if was_away && node.away_until.is_none() {
                node_heartbeats.since = now;
            }
        }
    }

    /// Records a heartbeat. Ignores unknown nodes.
    pub(crate) fn record_heartbeat(
        &mut self,
        now: Time,
        from: NodeId,
        mut silences: Vec<(NodeId, Duration)>,
    ) {
        let Some(node_heartbeats) = self.nodes.get_mut(&from) else { return };
        node_heartbeats.heard = node_heartbeats.heard.max(Some(now));
        if silences.is_empty() {
            return;
        }
        silences.sort_unstable_by_key(|(node, _)| *node);
        self.reports.insert(from, SilenceReport { received: now, silences });
    }

    /// Records the log index that a node's routes have reached. It can decrease when the node's edge
    /// restarts.
    pub(crate) fn record_applied_index(&mut self, node: NodeId, index: u64) {
        if let Some(node_heartbeats) = self.nodes.get_mut(&node) {
            node_heartbeats.applied_index = index;
        }
    }

    /// Returns the log index that a node's routes have reached, according to its last heartbeat.
    pub(crate) fn applied_index(&self, node: NodeId) -> u64 {
        self.nodes.get(&node).map_or(0, |w| w.applied_index)
    }

    /// Returns since when the node has been silent. `None` for unknown nodes.
    fn silent_since(&self, node: NodeId) -> Option<Time> {
        let node_heartbeats = self.nodes.get(&node)?;
        Some(
            node_heartbeats
                .since
                .max(self.observing_since)
                .max(node_heartbeats.heard.unwrap_or(Time::ZERO)),
        )
    }

    /// Returns how long the node has been silent.
    pub(crate) fn silence(&self, now: Time, node: NodeId) -> Duration {
        self.silent_since(node).map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Returns true if a heartbeat arrived within `limit` and after the last stall. This is stronger than a
    /// short silence, which may only mean that this manager has just started.
    pub(crate) fn is_heard(&self, now: Time, node: NodeId, limit: Duration) -> bool {
        let heard = self.nodes.get(&node).and_then(|w| w.heard);
        heard.is_some_and(|h| h >= self.observing_since && now.since(h) < limit)
    }

    /// Returns how long `witness` has not heard `node`, according to its last report. `None` if the report is
    /// too old or does not mention the node.
    pub(crate) fn reported_silence(
        &self,
        now: Time,
        timers: &Timers,
        witness: NodeId,
        node: NodeId,
    ) -> Option<Duration> {
        let report = self.reports.get(&witness)?;
        let age = now.since(report.received);
        if age >= timers.max_witness_age {
            return None;
        }
        let at = report.silences.binary_search_by_key(&node, |(n, _)| *n).ok()?;
        Some(report.silences[at].1 + age)
    }

    /// Returns the silences to report to other managers. Empty while this manager is isolated. After its own
    /// start or stall, a node that it has neither heard nor missed for long enough is left out.
    pub(crate) fn silences_to_report(
        &self,
        now: Time,
        own: NodeId,
        timers: &Timers,
    ) -> Vec<(NodeId, Duration)> {
        let limit = timers.suspect_timeout;
        let entry = |node: &NodeId| {
            let silence = self.silence(now, *node);
            let is_conclusive = silence >= limit || self.is_heard(now, *node, limit);
            (self.can_judge && *node != own && is_conclusive).then_some((*node, silence))
        };
        self.nodes.keys().filter_map(entry).collect()
    }

    /// Returns the monitored nodes, in order.
    pub(crate) fn monitored_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    /// Returns the managers whose last report is recent.
    pub(crate) fn witnesses(&self, now: Time, timers: &Timers) -> impl Iterator<Item = NodeId> {
        let fresh = move |t: &SilenceReport| now.since(t.received) < timers.max_witness_age;
        self.reports.iter().filter(move |(_, t)| fresh(t)).map(|(n, _)| *n)
    }
}
