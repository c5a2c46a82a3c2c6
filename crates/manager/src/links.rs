//! Detects broken links: a manager does not hear a node although both are alive.

use crate::failure_detector::FailureDetector;
use model::{NodeId, Readiness, Time};

/// A manager that does not hear a node which another manager hears.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokenLink {
    /// The manager.
    pub manager: NodeId,
    /// The node that it does not hear.
    pub node: NodeId,
}

impl FailureDetector<'_> {
    /// Returns all broken links that this manager knows of.
    pub(crate) fn broken_links(&self) -> Vec<BrokenLink> {
        let watched: Vec<NodeId> =
            self.heartbeats.monitored_nodes().filter(|n| *n != self.own).collect();
        watched.into_iter().flat_map(|node| self.links_to(node)).collect()
    }

    /// Returns the nodes that this manager does not hear while another manager does.
    pub(crate) fn missed_nodes(&self) -> Vec<NodeId> {
        let is_missed = |n: &NodeId| {
            *n != self.own
                && self.heartbeats.silence(self.now, *n) >= self.timers.suspect_timeout
                && self.links_to(*n).iter().any(|l| l.manager == self.own)
        };
        self.heartbeats.monitored_nodes().filter(is_missed).collect()
    }

    /// Returns the broken links to a node. A manager's link counts as broken if it has not heard the node for
    /// `timers.suspect_timeout`, and another manager heard it later by at least as much. If the node itself
    /// dies, all managers last heard it at about the same time.
    fn links_to(&self, node: NodeId) -> Vec<BrokenLink> {
        let limit = self.timers.suspect_timeout;
        let heard: Vec<(NodeId, Time)> = self.last_heard(node);
        let Some(latest) = heard.iter().map(|(_, at)| *at).max() else { return Vec::new() };
        if self.now.since(latest) >= limit {
            return Vec::new();
        }
        let misses = |at: Time| self.now.since(at) >= limit && latest.since(at) >= limit;
        heard
            .iter()
            .filter(|(_, at)| misses(*at))
            .map(|(by, _)| BrokenLink { manager: *by, node })
            .collect()
    }

    /// Returns when each manager with a recent report last heard the node, on this manager's clock.
    fn last_heard(&self, node: NodeId) -> Vec<(NodeId, Time)> {
        let silence = self.heartbeats.silence(self.now, node);
        let is_conclusive = silence >= self.timers.suspect_timeout
            || self.heartbeats.is_heard(self.now, node, self.timers.suspect_timeout);
        let own = is_conclusive.then_some((self.own, self.now - silence));
        let others = self
            .heartbeats
            .witnesses(self.now, self.timers)
            .filter(|w| *w != node && *w != self.own && self.is_manager(*w));
        let reported = others.filter_map(|w| {
            let silence = self.heartbeats.reported_silence(self.now, self.timers, w, node)?;
            Some((w, self.now - silence))
        });
        own.into_iter().chain(reported).collect()
    }

    /// Returns a voter that hears every ready node, if this manager misses a voter. It would be a better
    /// leader.
    pub(crate) fn better_leader(&self, missed: &[NodeId]) -> Option<NodeId> {
        if !missed.iter().any(|n| self.state.voters.contains(n)) {
            return None;
        }
        let ready =
            |n: &NodeId| self.state.nodes.get(n).is_some_and(|n| n.readiness == Readiness::Ready);
        let hears = |w: NodeId, n: NodeId| {
            let silence = self.heartbeats.reported_silence(self.now, self.timers, w, n);
            silence.is_some_and(|silence| silence < self.timers.suspect_timeout)
        };
        let hears_all = |w: &NodeId| {
            let mut others = self.state.nodes.keys().filter(|n| **n != *w && ready(n));
            others.all(|n| hears(*w, *n))
        };
        let is_candidate = |w: &NodeId| *w != self.own && ready(w) && hears_all(w);
        self.state.voters.iter().copied().find(is_candidate)
    }
}
