//! How many replicas a service has, where they may run, and how they are restarted and updated.

use crate::FailureAction;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Kind of a service and number of its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceMode {
    /// A number of replicas.
    Replicated {
        /// Replicas; `None` keeps the current scale.
        replicas: Option<u32>,
    },
    /// One replica on each node that satisfies the constraints.
    Global,
    /// A job: each replica runs until it exits with code 0, once per generation.
    ReplicatedJob {
        /// Required completions; `None` keeps the current scale.
        total: Option<u32>,
        /// Replicas that run at the same time; `None` for all.
        concurrent: Option<u32>,
    },
    /// A job that runs once on each node that satisfies the constraints.
    GlobalJob,
}

impl Default for ServiceMode {
    fn default() -> Self {
        Self::Replicated { replicas: None }
    }
}

impl ServiceMode {
    /// Number of replicas in the Compose file, if it has one.
    pub fn requested_replicas(self) -> Option<u32> {
        match self {
            Self::Replicated { replicas } => replicas,
            Self::ReplicatedJob { total, .. } => total,
            Self::Global | Self::GlobalJob => None,
        }
    }

    /// Whether it runs one replica on each node.
    pub fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }

    /// Whether a replica is done once it has exited with code 0.
    pub fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }
}

/// Resources of a replica: reservations count in placement, limits are enforced by the engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// Reserved CPU, in thousandths of a core.
    pub reserved_milli_cpus: u64,
    /// Reserved memory, in bytes.
    pub reserved_memory: u64,
    /// CPU limit, in thousandths of a core.
    pub milli_cpus: Option<u64>,
    /// Memory limit, in bytes.
    pub memory: Option<u64>,
    /// Maximum number of processes.
    pub pids: Option<u32>,
}

/// Rules for choosing nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Constraints; a node must satisfy all of them.
    pub constraints: Vec<Constraint>,
    /// Node labels over whose values replicas are spread, in order of priority.
    pub spread: Vec<String>,
    /// Maximum number of replicas on one node.
    pub max_replicas_per_node: Option<u32>,
}

/// A placement constraint: `key == value` or `key != value`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// The compared property of the node.
    pub key: ConstraintKey,
    /// `true` for `==`, `false` for `!=`.
    pub equal: bool,
    /// The expected value.
    pub value: String,
}

/// A property of a node that a constraint compares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConstraintKey {
    /// `node.id`
    Id,
    /// `node.hostname`: the node's name in the cluster.
    Hostname,
    /// `node.role`: `manager` or `worker`.
    Role,
    /// `node.platform.os`
    Os,
    /// `node.platform.arch`
    Arch,
    /// `node.labels.KEY`
    Label(String),
}

/// When and how fast an ended replica is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// Which ends lead to a restart.
    pub condition: RestartCondition,
    /// Delay before a restart. It doubles with each consecutive failure, up to five minutes, but not after exit
    /// code 0.
    pub delay: Duration,
    /// Restarts after which the slot is given up; `None` for no limit.
    pub max_attempts: Option<u32>,
    /// How long a replica must run until its earlier failures are forgotten.
    pub window: Duration,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(1),
            max_attempts: None,
            window: Duration::from_secs(60),
        }
    }
}

/// Which ends lead to a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartCondition {
    /// Never.
    Never,
    /// Exit codes other than 0, and failures to start.
    OnFailure,
    /// All ends.
    Any,
    /// All ends, except that the process exits with code 0 of its own accord. This applies if the Compose file
    /// sets no restart policy. Servers also exit with code 0 when their engine, their host or a person stops them.
    UnlessCompleted,
}

/// How the replicas of one generation are replaced by those of another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdatePolicy {
    /// Whether the new task starts before the old one stops. By default it does, unless
    /// [`crate::ServiceSpec::forbids_overlap`] applies.
    pub order: Option<UpdateOrder>,
    /// How long a new task must be healthy before the next replica is replaced; an end within this time
    /// counts as a failure of the update. By default one passed health check is enough.
    pub monitor: Option<Duration>,
    /// Replicas that are replaced at the same time; 0 for all, 1 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parallelism: Option<u32>,
    /// Delay between a healthy new task and the next replacement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<Duration>,
    /// Reaction to too many failures; a rollback by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_action: Option<FailureAction>,
    /// Fraction of replicas that may fail, in millionths. If not set, the limit depends on the number of
    /// replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_failure_ratio: Option<u32>,
}

impl UpdatePolicy {
    /// Whether no option is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Order in which the two tasks of a replacement start and stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateOrder {
    /// The old task stops after the new one has become healthy.
    StartFirst,
    /// The new task starts after the old one has ended.
    StopFirst,
}
