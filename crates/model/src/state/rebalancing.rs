//! Rebalancing: moving stateless replicas, one at a time, until they are spread evenly again.

use crate::{ServiceId, TaskId, Time};
use imbl::OrdSet;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long the nodes must be unchanged before automatic rebalancing starts, unless a user sets another delay.
pub const DEFAULT_REBALANCE_DELAY: Duration = Duration::from_secs(600);

/// The setting and the progress of rebalancing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalancing {
    /// Set by users: how long the nodes must be unchanged. `None` turns automatic rebalancing off.
    pub automatic_delay: Option<Duration>,
    /// A user asked for rebalancing now. The planner clears this when nothing is left to move.
    pub requested: bool,
    /// When a node last joined, left or changed its readiness or availability. `None` if no node has changed
    /// since an upgrade, so that an upgrade alone moves nothing.
    pub nodes_changed_at: Option<Time>,
    /// The move in progress.
    pub current_move: Option<ReplicaMove>,
    /// Services whose last move failed. They are skipped until the nodes change or a user asks again.
    pub failed: OrdSet<ServiceId>,
}

impl Default for Rebalancing {
    fn default() -> Self {
        Self {
            automatic_delay: Some(DEFAULT_REBALANCE_DELAY),
            requested: false,
            nodes_changed_at: None,
            current_move: None,
            failed: OrdSet::new(),
        }
    }
}

impl Rebalancing {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Two tasks of one slot. The old one stops once the new one is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaMove {
    /// Their service.
    pub service: ServiceId,
    /// The task on the crowded node.
    pub from: TaskId,
    /// Its successor.
    pub to: TaskId,
}

/// A user's request about rebalancing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RebalanceAction {
    /// Rebalance now.
    Start,
    /// Set [`Rebalancing::automatic_delay`].
    SetAutomatic(Option<Duration>),
}
