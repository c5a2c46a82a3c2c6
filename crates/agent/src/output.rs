//! Everything that an agent can request from its driver.

use crate::{Action, ContainerId};
use model::{Report, TaskId};
use std::fmt;

/// Everything that an agent can request from its driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Execute the action and return [`Input::ActionFinished`](crate::Input::ActionFinished).
    Execute(Action),
    /// Send the report to the leader through any manager, then return
    /// [`Input::ReportAnswered`](crate::Input::ReportAnswered).
    Report {
        /// Sequence number that the driver returns with the answer.
        number: u64,
        /// The observed changes.
        report: Report,
    },
    /// Write [`crate::Agent::snapshot`] to disk before executing any of the outputs that follow.
    SaveSnapshot,
    /// List all containers and return [`Input::ContainersListed`](crate::Input::ContainersListed), or
    /// [`Input::EngineStatus`](crate::Input::EngineStatus) if the engine does not respond.
    ListContainers,
    /// Write a log line.
    Event(Event),
}

/// An event for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A view was rejected: it is for another node or cluster, or older than the current one.
    ViewRejected {
        /// Why it was rejected.
        reason: String,
    },
    /// There has been no confirmed view for so long that the agent now restarts failed stateless tasks
    /// itself.
    Isolated,
    /// A view is confirmed again.
    ViewConfirmed,
    /// A crashed task was restarted in place.
    RestartedInPlace {
        /// The task.
        task: TaskId,
        /// Number of restarts so far.
        count: u32,
    },
    /// A running container was found whose task is not assigned to this node. It is being removed.
    OrphanFound {
        /// The container's task.
        task: TaskId,
        /// The container.
        container: ContainerId,
    },
    /// The engine does not answer.
    EngineDown {
        /// The observed error.
        reason: String,
    },
    /// The engine answers again.
    EngineRecovered,
    /// A `pre_stop` command failed. The container is stopped nevertheless.
    HookFailed {
        /// The task.
        task: TaskId,
        /// How the command ended.
        reason: String,
    },
    /// An action failed.
    ActionFailed {
        /// The action as text.
        action: String,
        /// Why it failed.
        reason: String,
        /// The agent will retry the action.
        will_retry: bool,
    },
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ViewRejected { reason } => write!(f, "view rejected: {reason}"),
            Self::Isolated => {
                f.write_str("no contact with a leader; restarting failed replicas in place")
            }
            Self::ViewConfirmed => f.write_str("contact with a leader restored"),
            Self::RestartedInPlace { task, count } => {
                write!(f, "task {task} restarted in place (restart {count})")
            }
            Self::OrphanFound { task, container } => {
                write!(f, "removing orphaned container {container} of task {task}")
            }
            Self::EngineDown { reason } => {
                write!(f, "container engine is not responding: {reason}")
            }
            Self::HookFailed { task, reason } => write!(f, "task {task}: {reason}"),
            Self::EngineRecovered => f.write_str("container engine is responding again"),
            Self::ActionFailed { action, reason, will_retry } => {
                write!(f, "{action}: {reason}{}", if *will_retry { "; will retry" } else { "" })
            }
        }
    }
}
