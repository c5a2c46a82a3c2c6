//! Inputs and outputs of a manager: everything that passes between it and its driver.

use model::{Command, NodeId, State, Time, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Everything that can happen to a manager.
#[derive(Clone, Debug)]
pub enum Input {
    /// A batch of log entries was applied. Contains the state after the whole batch.
    StateApplied(Arc<State>),
    /// This node became the leader. Send this after it has applied an entry of its own term, so that no
    /// proposal of an earlier leader can still follow.
    LeadershipGained {
        /// Raft's term.
        term: u64,
        /// The current cluster time.
        cluster_now: Time,
    },
    /// This node no longer leads. All its pending proposals have ended, with or without a known result.
    LeadershipLost,
    /// A heartbeat arrived.
    Heartbeat {
        /// The sender, taken from its certificate.
        from: NodeId,
        /// From managers: how long each other node has been silent, as returned by the sender's
        /// [`Manager::silences`](crate::Manager::silences). Empty from workers.
        silences: Vec<(NodeId, Duration)>,
        /// Log index up to which the sender has applied the state to its routes. 0 if unknown.
        applied_index: u64,
    },
    /// A proposal finished.
    ProposalFinished {
        /// Which one.
        id: ProposalId,
        /// How.
        result: ProposalResult,
    },
    /// A host was probed.
    ProbeFinished {
        /// The node on that host.
        node: NodeId,
        /// True if the host answered. A refused connection is an answer too.
        answered: bool,
    },
    /// The wall clock has reached a new second. The leader starts the scheduled jobs that are due.
    WallClock(WallTime),
    /// The time returned by [`Manager::wake_at`](crate::Manager::wake_at) has come.
    Wake {
        /// Time since this node's last contact with a leader that has a quorum. A leader measures its own
        /// contact.
        quorum_contact_age: Duration,
    },
}

/// Id of a proposal, unique within one manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalId(pub u64);

/// Result of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalResult {
    /// The proposal was committed and applied.
    Applied {
        /// Its log index.
        index: u64,
    },
    /// The proposal was rejected and will not be applied later.
    Rejected,
}

/// Everything that a manager can request from its driver.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "few at a time, consumed at once")]
pub enum Output {
    /// Append the command to the log and return the result.
    Propose {
        /// Id to return with the result.
        id: ProposalId,
        /// `Command::SetReadiness` or `Command::Plan`.
        command: Command,
    },
    /// Set the membership of the log. Repeated every second: it has no effect if nothing changed, and
    /// completes a change that was interrupted.
    SetMembership {
        /// Members with a vote.
        voters: BTreeSet<NodeId>,
        /// Members that replicate the log without a vote.
        learners: BTreeSet<NodeId>,
    },
    /// Check whether the node's host answers. Its daemon announced a planned stop.
    Probe {
        /// Whose host.
        node: NodeId,
    },
    /// Transfer leadership to this voter, which hears all nodes while this manager does not.
    TransferLeadership {
        /// The new leader.
        to: NodeId,
    },
    /// Write a log line.
    Event(Event),
}

/// An event for the log of this manager. It describes this manager's own view and is not part of the
/// replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This manager does not hear a node that another manager hears.
    LinkBroken {
        /// The node.
        node: NodeId,
    },
    /// This manager hears a node again after their link was broken.
    LinkRestored {
        /// The node.
        node: NodeId,
    },
    /// This manager itself was stalled. The silence of other nodes during that time is not counted.
    Stalled {
        /// Duration of the stall.
        duration: Duration,
    },
}
