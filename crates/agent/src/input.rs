//! Everything that can happen to an agent.

use crate::{Action, Container, ContainerId};
use model::{NodeView, ProjectName};
use std::sync::Arc;
use std::time::Duration;

/// Everything that can happen to an agent.
#[derive(Clone, Debug)]
pub enum Input {
    /// A session with a manager started. The view counts as unconfirmed until the manager sends one, and the
    /// next report is complete.
    SessionStarted,
    /// The manager sent a view.
    View {
        /// The view.
        view: Arc<NodeView>,
        /// Time since the manager's last contact with a leader that has a quorum.
        age: Duration,
    },
    /// The manager confirmed that the last view it sent is still the newest.
    ViewConfirmed {
        /// Time since the manager's last contact with a leader that has a quorum.
        age: Duration,
    },
    /// Every reachable node has applied the log up to this index. No node routes to replicas that were asked
    /// to stop by then.
    RoutesApplied {
        /// The log index.
        index: u64,
    },
    /// All containers and networks of the cluster on this node. Sent after a start, after events may have
    /// been lost, and periodically. It also proves that the engine responds.
    ContainersListed(ContainerList),
    /// A container changed.
    ContainerChanged(Container),
    /// A container was removed.
    ContainerRemoved(ContainerId),
    /// The engine sent a signal to a container, for example for `docker stop`.
    ContainerSignalled(ContainerId),
    /// The engine's events are no longer complete. The agent waits for the next `ContainersListed`.
    EventsInterrupted,
    /// Memory usage of containers, in rounded bytes.
    MemoryUsage(Vec<(ContainerId, u64)>),
    /// An action finished.
    ActionFinished {
        /// The action.
        action: Action,
        /// How it ended.
        result: ActionResult,
    },
    /// The engine stopped responding, or responds again. In the latter case a `ContainersListed` follows.
    EngineStatus {
        /// Whether it answers.
        ready: bool,
    },
    /// A report was committed, or was lost.
    ReportAnswered {
        /// Number of the report.
        number: u64,
        /// True if it was committed.
        accepted: bool,
    },
    /// The time returned by [`crate::Agent::wake_at`] has come. Sending it early has no effect.
    Wake,
}

/// All containers and networks of one cluster on an engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerList {
    /// Containers with the cluster's label and a valid task label.
    pub containers: Vec<Container>,
    /// Projects with a network on this node.
    pub networks: Vec<ProjectName>,
}

/// Result of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionResult {
    /// The action succeeded. For an action on a container: its current state, or `None` if it no longer
    /// exists.
    Succeeded(Option<Container>),
    /// A command is ready to run under this exec id. Only for `PrepareHook`.
    HookPrepared(String),
    /// A command in a container exited while the container kept running. Only for `RunHook` and health
    /// checks.
    CommandExited {
        /// Exit code. `None` if it is unknown, or if the command timed out.
        code: Option<i64>,
        /// End of the output, at most `limits::HOOK_OUTPUT_BYTES`.
        output: String,
    },
    /// The image is not on this node. Only for `Create`.
    ImageMissing,
    /// The action failed and can be retried.
    TemporaryFailure(String),
    /// The action failed and would fail again.
    PermanentFailure(String),
    /// The engine did not respond in time. The outcome of the action is unknown.
    EngineTimeout(String),
}
