//! Watches openraft's metrics and derives the leader, the leader lease and the time for the next snapshot
//! from them.

use crate::clock::{self, Instant};
use crate::error::FatalError;
use crate::log::Inner;
use crate::types::Types;
use model::{NodeId, Time};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics, ServerState};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Log size in bytes at which a snapshot is taken even if the log has few entries.
const SNAPSHOT_LOG_BYTES: u64 = 32 << 20;
/// Minimum interval between two snapshots taken because of the log's size.
const MIN_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(30);

/// The last snapshot that was requested from openraft.
struct SnapshotRequest {
    requested_at: Instant,
    index: u64,
}

/// The leader and the members of the log, as far as this member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Current Raft term.
    pub term: u64,
    /// Leader of the term, if known.
    pub leader: Option<NodeId>,
    /// This member is the leader.
    pub is_leader: bool,
    /// Members with a vote.
    pub voters: BTreeSet<NodeId>,
    /// Members that replicate the log without a vote.
    pub learners: BTreeSet<NodeId>,
}

/// Proof that this member is the leader, has a quorum and has applied all entries of earlier terms. It may
/// propose commands while it holds the lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderLease {
    pub(crate) term: u64,
    elected_at: Time,
    acquired_at: Instant,
}

impl LeaderLease {
    /// Returns the cluster time: the state's time at the election plus the monotonic time since.
    pub(crate) fn now(&self) -> Time {
        self.elected_at + self.acquired_at.elapsed()
    }
}

/// Time of the last contact with a leader that had a quorum.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact(Mutex<Option<Instant>>);

impl LeaderContact {
    /// Records a message of a leader that had heard from a majority `quorum_age` ago.
    pub(crate) fn heard(&self, quorum_age: Duration) {
        let at = clock::now().checked_sub(quorum_age);
        let mut last = self.0.lock().expect("no panic while held");
        *last = (*last).max(at);
    }

    fn age(&self) -> Duration {
        let last = *self.0.lock().expect("no panic while held");
        last.map_or(Duration::MAX, |at| at.elapsed())
    }
}

impl Inner {
    /// Follows openraft's metrics until the log stops.
    pub(crate) async fn watch_raft(self: Arc<Self>) {
        let mut metrics = self.raft.metrics();
        let mut timer = tokio::time::interval(self.config.timers.max_election_timeout / 2);
        let mut last_request = SnapshotRequest { requested_at: clock::now(), index: 0 };
        let mut members = None;
        loop {
            let closed = tokio::select! {
                changed = metrics.changed() => changed.is_err(),
                _ = timer.tick() => false,
            };
            let current = Arc::clone(&metrics.borrow_watched().membership_config);
            if !members.as_ref().is_some_and(|known| Arc::ptr_eq(known, &current)) {
                self.peers.update_addresses(&current);
                members = Some(current);
            }
            let stopped = self.update_leadership(&metrics.borrow_watched());
            if closed && !self.is_stopped() {
                self.fail(FatalError::Panicked);
            }
            if closed || stopped || self.is_stopped() {
                self.revoke_lease();
                return;
            }
            let due = self.snapshot_due(&metrics.borrow_watched(), &last_request);
            if let Some(index) = due {
                last_request = SnapshotRequest { requested_at: clock::now(), index };
                let _ = self.raft.trigger().snapshot().await;
            }
        }
    }

    /// Returns the log index up to which a snapshot is due. Writing a snapshot costs time in proportion to
    /// the state's size, so the log first grows to the size of the last snapshot; with many writes to a large
    /// state this halves the share of time spent on snapshots.
    fn snapshot_due(
        &self,
        metrics: &RaftMetrics<Types>,
        last_request: &SnapshotRequest,
    ) -> Option<u64> {
        let applied = metrics.last_applied.map_or(0, |l| l.index);
        let covered = metrics.snapshot.map_or(0, |l| l.index).max(last_request.index);
        let (log_bytes, snapshot_bytes) =
            (self.store.bytes() as u64, self.snapshots.current().map_or(0, |c| c.bytes));
        let enough_entries = applied.saturating_sub(covered) >= self.config.entries_per_snapshot
            && log_bytes >= snapshot_bytes;
        let enough_bytes = applied > covered
            && log_bytes > SNAPSHOT_LOG_BYTES
            && last_request.requested_at.elapsed() > MIN_SNAPSHOT_INTERVAL;
        (enough_entries || enough_bytes).then_some(applied)
    }

    /// Updates the leadership and the lease from openraft's metrics. Returns whether openraft has stopped.
    fn update_leadership(&self, metrics: &RaftMetrics<Types>) -> bool {
        if let Err(reason) = &metrics.running_state {
            if !self.is_stopped() {
                self.fail(fatal_error_of(reason));
            }
            return true;
        }
        let members = metrics.membership_config.membership();
        let leadership = Leadership {
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            is_leader: metrics.state == ServerState::Leader,
            voters: members.voter_ids().map(NodeId).collect(),
            learners: members.learner_ids().map(NodeId).collect(),
        };
        self.leadership.send_if_modified(|old| {
            let changed = *old != leadership;
            if changed {
                *old = leadership;
            }
            changed
        });
        let applied = metrics.last_applied.map(|l| l.leader_id.term) == Some(metrics.current_term);
        let quorum = quorum_age(metrics) <= self.config.timers.max_election_timeout * 3;
        if metrics.state == ServerState::Leader && applied && quorum {
            self.grant_lease(metrics.current_term);
        } else {
            self.revoke_lease();
        }
        false
    }

    fn grant_lease(&self, term: u64) {
        let elected_at = self.states.borrow().now;
        let mut lease_slot = self.lease_slot.lock().expect("no panic while held");
        if lease_slot.is_some_and(|l| l.term == term) {
            return;
        }
        *lease_slot = Some(LeaderLease { term, elected_at, acquired_at: clock::now() });
        self.lease_sender.send_replace(Some((term, elected_at)));
    }

    fn revoke_lease(&self) {
        *self.lease_slot.lock().expect("no panic while held") = None;
        self.lease_sender.send_if_modified(|lease| lease.take().is_some());
    }

    pub(crate) fn lease(&self) -> Option<LeaderLease> {
        *self.lease_slot.lock().expect("no panic while held")
    }

    pub(crate) fn contact_age(&self) -> Duration {
        if self.leadership.borrow().is_leader {
            return quorum_age(&self.raft.metrics().borrow_watched());
        }
        self.leader_contact.age()
    }

    /// Returns the number of voters that answer this member, including itself, and the number of all voters.
    pub(crate) fn reachable_voters(&self) -> (usize, usize) {
        let within = (self.config.timers.max_election_timeout * 4).max(Duration::from_secs(1));
        let leadership = self.leadership.borrow();
        let me = self.peers.me;
        let reachable = |n: &&NodeId| n.0 == me || self.peers.heard_within(n.0, within);
        (leadership.voters.iter().filter(reachable).count(), leadership.voters.len())
    }
}

/// Returns how long ago this member, as leader, last heard from a majority; `Duration::MAX` on other members.
pub(crate) fn quorum_age(metrics: &RaftMetrics<Types>) -> Duration {
    if metrics.state != ServerState::Leader {
        return Duration::MAX;
    }
    let alone = metrics.membership_config.voter_ids().eq([metrics.id]);
    match &metrics.last_quorum_acked {
        _ if alone => Duration::ZERO,
        Some(at) => at.elapsed(),
        None => Duration::MAX,
    }
}

fn fatal_error_of(reason: &openraft::errors::Fatal<Types>) -> FatalError {
    match reason {
        openraft::errors::Fatal::StorageError(e) => FatalError::Storage(e.to_string()),
        openraft::errors::Fatal::Panicked | openraft::errors::Fatal::Stopped => {
            FatalError::Panicked
        }
    }
}
