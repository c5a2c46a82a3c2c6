//! Progress towards a goal as data. Its text is made by `Display`, and only for printing.

use crate::output::text;
use api::v1::WaitingInfo;
use api::v1::status::State;
use api::v1::waiting_info::Kind;
use std::fmt;
use std::time::Duration;

/// How far something is. The stages are ordered: the last one among the parts is that of the whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Done,
    InProgress,
    /// It cannot continue at the moment, for example because no node has enough memory.
    Blocked,
    /// It will not succeed without a change by the user.
    Failed,
}

/// A service, or a node that is being drained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    /// Such as `shop/web`.
    pub(crate) name: String,
    pub(crate) stage: Stage,
    pub(crate) summary: Summary,
    /// A roll-out that has not ended yet.
    pub(crate) rollout: Option<ActiveRollout>,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Summary {
    /// Replicas that run or completed, and desired ones.
    Replicas {
        ready: usize,
        desired: usize,
    },
    Removing,
    /// All remaining replicas are on lost nodes. The cluster removes them when the nodes return.
    RemovingWhenNodesReturn,
    /// Replicas left on a node.
    Remaining(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ActiveRollout {
    Forward { release: u64, failed: u32, last_failure: String },
    Back { release: u64, reason: String },
}

/// A replica, or the failed roll-out of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Such as `shop/web.1`, or `shop/web` for a roll-out.
    pub(crate) name: String,
    pub(crate) stage: Stage,
    pub(crate) status: Status,
    /// How the previous task of the replica ended, for people: `exited (1)` or `failed: ...`.
    pub(crate) last_end: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Running {
        node: String,
    },
    /// The replica waits for a task.
    Pending {
        reason: String,
        info: WaitingInfo,
    },
    Starting {
        node: String,
        state: State,
    },
    Unhealthy {
        node: String,
    },
    /// A task of an earlier release that is still to be replaced.
    OldRelease {
        node: String,
        healthy: bool,
    },
    Stopping {
        node: String,
    },
    /// The task's node is lost.
    Unreachable {
        node: String,
    },
    /// The task exited with code 0 and is not restarted.
    Completed {
        node: String,
    },
    /// The task exited with code 0 and runs again after the delay of its restart policy.
    AwaitingNextRun,
    /// The task ended otherwise. `exit_code` is `None` if the engine could not run it.
    Ended {
        node: String,
        exit_code: Option<i64>,
        failure: String,
    },
    RolloutPaused {
        reason: String,
    },
    RolledBack {
        reason: String,
        release: u64,
    },
    /// The roll-out ended without some replicas, whose new tasks had failed.
    RolledOutPartly {
        failed: u32,
        desired: u32,
        last_failure: String,
    },
}

/// How far everything is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) groups: Vec<Group>,
    /// The goal is reached.
    pub(crate) done: bool,
}

impl Progress {
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.groups.iter().flat_map(|group| &group.entries)
    }

    /// Returns whether the goal cannot be reached without a change by the user.
    pub(crate) fn has_failed(&self) -> bool {
        self.groups.iter().any(|group| group.stage == Stage::Failed)
    }

    /// Returns whether a roll-out is paused.
    pub(crate) fn is_paused(&self) -> bool {
        self.entries().any(|entry| matches!(entry.status, Status::RolloutPaused { .. }))
    }

    /// Returns whether a roll-out was rolled back.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.entries().any(|entry| matches!(entry.status, Status::RolledBack { .. }))
    }

    /// Formats everything that is not done, one line each.
    pub(crate) fn unfinished(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for group in self.groups.iter().filter(|group| group.stage != Stage::Done) {
            let entries = group.entries.iter().filter(|entry| entry.stage != Stage::Done);
            let before = lines.len();
            lines.extend(entries.map(|entry| format!("{}: {entry}", entry.name)));
            if lines.len() == before {
                lines.push(format!("{}: {group}", group.name));
            }
        }
        lines
    }
}

impl Entry {
    /// Returns how the previous task ended, from whichever field holds it.
    pub(crate) fn reported_end(&self) -> Option<&str> {
        match &self.status {
            Status::Pending { info, .. } if !info.last_failure.is_empty() => {
                Some(&info.last_failure)
            }
            _ => self.last_end.as_deref(),
        }
    }

    /// Returns whether the status differs from an earlier one by more than the time until a restart.
    pub(crate) fn is_news(&self, earlier: &Self) -> bool {
        self.name != earlier.name
            || self.status.without_countdown() != earlier.status.without_countdown()
            || self.last_end != earlier.last_end
    }
}

impl Status {
    fn without_countdown(&self) -> Self {
        match self {
            // The reason's text contains the time as well.
            Self::Pending { info, .. } if info.failures > 0 => {
                let info = WaitingInfo { retry_ms: 0, ..info.clone() };
                Self::Pending { reason: String::new(), info }
            }
            status => status.clone(),
        }
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.summary {
            Summary::Replicas { ready, desired } => write!(f, "{ready}/{desired}")?,
            Summary::Removing => f.write_str("removing")?,
            Summary::RemovingWhenNodesReturn => f.write_str("removed when its node returns")?,
            Summary::Remaining(count) => write!(f, "{count} remaining")?,
        }
        match &self.rollout {
            None => Ok(()),
            Some(ActiveRollout::Forward { release, failed: 0, .. }) => {
                write!(f, ", rolling out release {release}")
            }
            Some(ActiveRollout::Forward { release, failed, last_failure }) => {
                write!(f, ", rolling out release {release}, {failed} failed (last: {last_failure})")
            }
            Some(ActiveRollout::Back { release, reason }) => {
                write!(f, ", rolling back to release {release}: {reason}")
            }
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status.fmt(f)?;
        match self.reported_end() {
            Some(end) => write!(f, " (last attempt {end})"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Running { node } => write!(f, "Running on {node}"),
            Self::Pending { info, .. } if info.kind() == Kind::BackingOff => {
                let seconds =
                    Duration::from_millis(info.retry_ms.next_multiple_of(1_000)).as_secs();
                let failures = text::count(info.failures as usize, "failure");
                write!(f, "Pending: restart in {seconds} s after {failures}")
            }
            Self::Pending { reason, .. } => write!(f, "Pending: {reason}"),
            Self::Starting { node, state: State::Assigned } => write!(f, "Assigned to {node}"),
            Self::Starting { node, state: State::Preparing } => {
                write!(f, "Preparing (image, volumes) on {node}")
            }
            Self::Starting { node, state: State::Stopping } | Self::Stopping { node } => {
                write!(f, "Stopping on {node}")
            }
            Self::Starting { node, .. } => write!(f, "Starting on {node}"),
            Self::Unhealthy { node } => write!(f, "Not healthy yet on {node}"),
            Self::OldRelease { node, healthy: true } => {
                write!(f, "Old release, still running on {node}")
            }
            Self::OldRelease { node, healthy: false } => {
                write!(f, "Old release, unhealthy on {node}")
            }
            Self::Unreachable { node } => write!(f, "Unreachable: {node} is lost"),
            Self::Completed { node } => write!(f, "Completed on {node}"),
            Self::AwaitingNextRun => f.write_str("Exited (0); runs again after its restart delay"),
            Self::Ended { node, exit_code: Some(code), .. } => {
                write!(f, "Exited ({code}) on {node}")
            }
            Self::Ended { node, failure, .. } => write!(f, "Failed on {node}: {failure}"),
            Self::RolloutPaused { reason } => write!(f, "Roll-out paused: {reason}"),
            Self::RolledBack { reason, release } => {
                write!(f, "{reason}; rolled back to release {release}")
            }
            Self::RolledOutPartly { failed, desired, last_failure } => write!(
                f,
                "{failed} of {desired} new replicas failed ({last_failure}); the others were updated"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(status: Status, last_end: Option<&str>) -> Entry {
        let name = "shop/web.1".to_owned();
        Entry { name, stage: Stage::Blocked, status, last_end: last_end.map(str::to_owned) }
    }

    fn backing_off(retry_ms: u64, failures: u32, last_failure: &str) -> Status {
        let last_failure = last_failure.to_owned();
        let kind = Kind::BackingOff.into();
        let info = WaitingInfo { kind, retry_ms, failures, last_failure, ..WaitingInfo::default() };
        Status::Pending { reason: format!("{retry_ms}"), info }
    }

    #[test]
    fn a_back_off_is_described_from_its_numbers() {
        let text = entry(backing_off(3_200, 2, "exited (1)"), Some("exited (1)")).to_string();
        assert_eq!(text, "Pending: restart in 4 s after 2 failures (last attempt exited (1))");
    }

    #[test]
    fn only_the_countdown_of_a_restart_is_no_news() {
        let earlier = entry(backing_off(3_200, 2, ""), None);
        assert!(!entry(backing_off(1_200, 2, ""), None).is_news(&earlier));
        assert!(entry(backing_off(8_000, 3, ""), None).is_news(&earlier));
        let other = |reason: &str| {
            entry(Status::Pending { reason: reason.into(), info: WaitingInfo::default() }, None)
        };
        assert!(other("no memory").is_news(&other("no node")));
    }
}
