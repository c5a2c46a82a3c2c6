//! Scheduled jobs: services that run at certain times instead of continuously.

use crate::{Calendar, NodeLossPolicy};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// When a job runs, and what happens if runs overlap, are late or take too long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The scheduled times.
    pub calendar: Calendar,
    /// What to do if an earlier run has not ended.
    pub overlap: OverlapPolicy,
    /// Maximum duration of a run, including the time it waits for a node.
    pub deadline: Option<Duration>,
    /// What to do about times that passed while the cluster had no leader.
    pub missed: MissedRunPolicy,
    /// Number of ended runs to keep, with their logs.
    pub history: u32,
    /// With [`NodeLossPolicy::Wait`], a run on a lost node is reported as unknown and not repeated.
    pub on_node_loss: NodeLossPolicy,
}

impl Schedule {
    /// Creates a schedule with the default policies.
    pub fn new(calendar: Calendar) -> Self {
        Self {
            calendar,
            overlap: OverlapPolicy::Skip,
            deadline: None,
            missed: MissedRunPolicy::Run,
            history: 3,
            on_node_loss: NodeLossPolicy::Wait,
        }
    }
}

/// What to do if a run is due while an earlier one has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OverlapPolicy {
    /// Do not start the new run.
    Skip,
    /// Start it beside the earlier one.
    Allow,
    /// Stop the earlier run, then start the new one.
    Replace,
}

/// What to do about scheduled times that passed while the cluster had no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MissedRunPolicy {
    /// Start one run, for the latest of them.
    Run,
    /// Wait for the next scheduled time.
    Skip,
}
