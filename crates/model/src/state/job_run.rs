//! The progress of schedules, and their runs.
//!
//! A scheduled service has no tasks. Each run is a one-off service with a copy of its spec, so a deploy does
//! not affect a run that has started.

use crate::{Calendar, NodeName, Readiness, Service, ServiceId, State, Task, WallTime};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// How far a schedule has been processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleCursor {
    /// The calendar that the cursor refers to. A deploy with another one moves the cursor to the present.
    pub calendar: Calendar,
    /// Every scheduled time up to this one has been started or skipped.
    pub processed_until: WallTime,
    /// Number of the newest run.
    pub last_run_number: u64,
}

/// One run of a scheduled job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRun {
    /// The scheduled service.
    pub job: ServiceId,
    /// The scheduled time; for a run that a user started, the time of the request.
    pub scheduled_at: WallTime,
    /// A user started the run.
    pub manual: bool,
    /// Set by the planner when the run ends. Only [`RunResult::Unknown`] can change later.
    pub result: Option<RunResult>,
    /// Time from the creation of the run to its result; `None` if its node was lost in between.
    pub duration: Option<Duration>,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunResult {
    /// Every replica exited with code 0.
    Succeeded,
    /// A replica failed and is not restarted.
    Failed {
        /// The reason, for display.
        reason: String,
    },
    /// The run was stopped at its deadline.
    DeadlineExceeded,
    /// The run was stopped in favour of a later one.
    Replaced,
    /// A replica's node is unreachable. The replica may have completed, or may still be running.
    Unknown {
        /// The node.
        node: NodeName,
    },
}

impl RunResult {
    /// Whether the result can no longer change.
    pub fn is_final(&self) -> bool {
        !matches!(self, Self::Unknown { .. })
    }
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Succeeded => f.write_str("succeeded"),
            Self::Failed { reason } => write!(f, "failed: {reason}"),
            Self::DeadlineExceeded => f.write_str("failed: deadline exceeded"),
            Self::Replaced => f.write_str("replaced by a later run"),
            Self::Unknown { node } => write!(f, "result unknown: lost contact with {node}"),
        }
    }
}

/// Why a scheduled time started no run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipReason {
    /// This earlier run has not ended.
    StillRunning(crate::ServiceName),
    /// The job has `limits::MAX_ACTIVE_RUNS_PER_JOB` runs that have not ended.
    TooManyRuns,
    /// The cluster had no leader at that time, or its clock jumped.
    Missed,
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StillRunning(run) => write!(f, "{run} has not ended"),
            Self::TooManyRuns => {
                write!(f, "{} earlier runs have not ended", crate::limits::MAX_ACTIVE_RUNS_PER_JOB)
            }
            Self::Missed => f.write_str("the cluster had no leader, or its clock jumped"),
        }
    }
}

impl Service {
    /// Whether `name` selects this service: it is the service's name, or the name of the job of a run.
    pub fn is_selected_by(&self, name: &str) -> bool {
        let job = || self.run.as_ref().and(self.spec().one_time_job.as_ref());
        self.name.as_str() == name || job().is_some_and(|job| job.parent.as_str() == name)
    }

    /// Whether a scheduled job starts no runs, because it was scaled to zero.
    pub fn is_suspended(&self) -> bool {
        self.scale == 0 && !self.is_global()
    }

    /// Whether this is a run of a scheduled job that has a result.
    pub fn is_ended_run(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.result.is_some())
    }
}

impl State {
    /// Runs of a scheduled job, oldest first, except those that are being removed.
    pub fn runs_of(&self, job: ServiceId) -> impl Iterator<Item = (&Service, &JobRun)> {
        let newer = self.services.range(job..).map(|(_, service)| service).filter(|s| !s.removing);
        newer.filter_map(move |s| Some((s, s.run.as_ref().filter(|run| run.job == job)?)))
    }

    /// Whether a run has no result yet, or still runs on a node that was lost and is back.
    pub fn is_run_active(&self, service: &Service) -> bool {
        let is_reachable = |task: &Task| {
            let node = self.nodes.get(&task.node);
            node.is_some_and(|n| n.readiness != Readiness::Lost && n.info.engine_ready)
        };
        match service.run.as_ref().map(|run| &run.result) {
            Some(None) => true,
            Some(Some(RunResult::Unknown { .. })) => {
                self.tasks_of(service.id).any(|task| task.is_active() && is_reachable(task))
            }
            _ => false,
        }
    }
}
