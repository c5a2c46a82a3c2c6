//! Commands, the only inputs that change the state, and their outcomes.

mod autoscale;
mod certificates;
mod event;
mod one_off;
mod refusal;
mod volume;

pub use autoscale::*;
pub use certificates::*;
pub use event::*;
pub use one_off::*;
pub use refusal::*;
pub use volume::*;

use crate::{
    Availability, ClusterId, Content, ContentId, ContentKey, CreateContent, Mesh, NodeId, NodeInfo,
    NodeName, Privilege, ProjectName, ProjectSpec, Readiness, RebalanceAction, RequestId, Role,
    RolloutAction, RolloutStep, RunResult, ServiceId, ServiceName, Slot, TaskId, TaskStatus, Time,
    VolumeKey, WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// A log entry: a command, with the time at which the leader proposed it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// Cluster time at the leader.
    pub at: Time,
    /// The leader's wall clock, for display and for decisions about the calendar.
    pub wall: WallTime,
    /// Identifies the client's request, so that a retry is applied once.
    pub request: Option<RequestId>,
    /// The command.
    pub command: Command,
}

/// A change of the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Creates the cluster. Valid only as the first command of a log.
    #[serde(rename = "Found")]
    CreateCluster(CreateCluster),
    /// Adds a node.
    Join(Join),
    /// A node reports its resources, versions and condition.
    #[serde(rename = "Refresh")]
    UpdateNodeInfo(UpdateNodeInfo),
    /// A node reports the status of its tasks.
    Report(Report),
    /// A node reports whether containers have changed its working copies.
    ReportCopies(crate::CopyReport),
    /// The leader's failure detector changes the readiness of nodes.
    #[serde(rename = "Judge")]
    SetReadiness(Vec<ReadinessUpdate>),
    /// A manager has asked nodes for images that they cannot pull.
    RecordImages(Vec<crate::ImagePresence>),
    /// The planner's changes.
    Plan(Vec<Change>),
    /// The leader's autoscaler changes the size of services.
    Autoscale(Vec<Resize>),
    /// A user hands the size of services back to the autoscaler.
    ResumeAutoscaling(ResumeAutoscaling),
    /// A user deploys a project.
    Deploy(Deploy),
    /// A user sets the replica counts of services.
    Scale(Scale),
    /// A user removes a project.
    Remove(Remove),
    /// A user creates, adopts or removes a volume.
    ChangeVolume(ChangeVolume),
    /// A user grants or revokes a project's access to its hosts.
    #[serde(rename = "SetPolicy")]
    SetPrivileges(crate::SetPrivileges),
    /// A user runs a one-off container of a service.
    #[serde(rename = "Run")]
    RunOneOff(crate::RunOneOff),
    /// A user removes a one-off container.
    #[serde(rename = "EndRun")]
    RemoveOneOff(crate::RemoveOneOff),
    /// A user pauses, resumes or undoes roll-outs.
    #[serde(rename = "SetRollout")]
    ControlRollout(ControlRollout),
    /// A user replaces the replicas of services without changing their specs.
    Restart(RestartServices),
    /// A user starts a run of a scheduled job.
    RunJob(RunJob),
    /// A user starts or configures rebalancing.
    Rebalance(RebalanceAction),
    /// A user sets a node's availability, role or labels.
    SetNode(SetNode),
    /// A user removes a node.
    RemoveNode(RemoveNode),
    /// A user rotates a join token.
    SetToken {
        /// The role that the token grants.
        role: Role,
        /// The new token.
        token: JoinToken,
    },
    /// A user sets the number of voters to maintain.
    SetVoters {
        /// An odd number, at most `limits::MAX_VOTERS`.
        count: u32,
    },
    /// A user or the leader changes the ACME account or a certificate.
    Certificate(CertificateCommand),
    /// A user creates an external secret or config, which belongs to no project.
    CreateContent(CreateContent),
    /// A user removes an external secret or config.
    RemoveContent(ContentKey),
}

/// Creates a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateCluster {
    /// The cluster's identity.
    #[serde(rename = "cluster")]
    pub cluster_id: ClusterId,
    /// Certificate of the cluster's certificate authority, PEM.
    pub authority: String,
    /// Private key of the authority, encrypted with the cluster key.
    pub sealed_key: Vec<u8>,
    /// Join token for managers.
    pub manager_token: JoinToken,
    /// Join token for workers.
    pub worker_token: JoinToken,
    /// The first node.
    #[serde(rename = "node")]
    pub first_node: Join,
    /// The container network that spans the hosts; `None` if each host has its own networks only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh: Option<Mesh>,
}

/// A join token as the state stores it: a digest to check it, and the encrypted text to show it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// SHA-256 of the token's secret, hexadecimal.
    pub digest: String,
    /// The token's text, encrypted with the cluster key.
    pub sealed: Vec<u8>,
}

/// Adds a node to the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Join {
    /// The requested name.
    pub name: NodeName,
    /// The role that its token grants.
    pub role: Role,
    /// Address at which other nodes reach it.
    pub address: IpAddr,
    /// Port of its gRPC API.
    pub control_port: u16,
    /// Port of its edge proxy.
    pub edge_port: u16,
    /// SHA-256 of its public key, hexadecimal.
    pub key_digest: String,
    /// Resources, versions and condition, as the node reports them.
    #[serde(rename = "facts")]
    pub info: NodeInfo,
    /// The host takes the place of the lost node of the same name, which is removed in the same step.
    pub replace: bool,
}

/// A node's report about itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateNodeInfo {
    /// The node, taken from its client certificate and never from its message.
    pub node: NodeId,
    /// Resources, versions and condition.
    #[serde(rename = "facts")]
    pub info: NodeInfo,
    /// The node's new control address, if it changed.
    pub address: Option<SocketAddr>,
    /// Maximum duration of a planned stop; `None` cancels an earlier announcement.
    #[serde(rename = "away")]
    pub planned_absence: Option<Duration>,
}

/// A node's report about its tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The node, taken from its client certificate and never from its message.
    pub node: NodeId,
    /// Status of its tasks.
    pub statuses: Vec<TaskStatus>,
    /// Volumes pending deletion that the node has deleted.
    pub deleted_volumes: Vec<VolumeKey>,
}

/// A new readiness for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessUpdate {
    /// The node.
    pub node: NodeId,
    /// The new readiness.
    pub readiness: Readiness,
}

/// Deploys a project.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deploy {
    /// The desired state of the project.
    pub spec: ProjectSpec,
    /// The project's generation when the user read it, 0 if it did not exist. The deploy is refused if the
    /// generation has changed since; `None` skips the check.
    #[serde(rename = "seen")]
    pub expected_generation: Option<u64>,
    /// Registry credentials by registry host, encrypted with the cluster key.
    pub logins: BTreeMap<String, Vec<u8>>,
    /// Content of the project's secrets and configs; secrets are encrypted with the cluster key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contents: BTreeMap<ContentId, Content>,
    /// Host access that the services request.
    #[serde(default)]
    #[serde(rename = "powers")]
    pub privileges: BTreeSet<Privilege>,
    /// Also grant the project these privileges, as [`crate::SetPrivileges`] does.
    #[serde(default)]
    #[serde(rename = "grant")]
    pub grant_privileges: bool,
}

/// Sets replica counts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Scale {
    /// The project.
    pub project: ProjectName,
    /// Replicas by service.
    #[serde(rename = "counts")]
    pub replicas: BTreeMap<ServiceName, u32>,
    /// The project's generation when the user read it; `None` skips the check.
    #[serde(rename = "seen")]
    pub expected_generation: Option<u64>,
}

/// Removes a project.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Remove {
    /// The project.
    pub project: ProjectName,
    /// Also delete its volumes and their data.
    pub volumes: bool,
}

/// Pauses, resumes or undoes roll-outs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlRollout {
    /// The project.
    pub project: ProjectName,
    /// The services; if empty, every service to which the action applies.
    pub services: BTreeSet<ServiceName>,
    /// The action.
    #[serde(rename = "wish")]
    pub action: RolloutAction,
}

/// Replaces the replicas of services, at the pace of a roll-out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartServices {
    /// The project.
    pub project: ProjectName,
    /// The services; if empty, all except jobs and services that have completed.
    pub services: BTreeSet<ServiceName>,
}

/// Starts a run of a scheduled job now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunJob {
    /// The project.
    pub project: ProjectName,
    /// The scheduled service.
    pub service: ServiceName,
}

/// Changes the settings of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetNode {
    /// The node.
    pub node: NodeId,
    /// The new availability, if it changes.
    pub availability: Option<Availability>,
    /// The new role, if it changes.
    pub role: Option<Role>,
    /// Labels to set (`Some`) or to remove (`None`).
    pub labels: BTreeMap<String, Option<String>>,
}

/// Removes a node from the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RemoveNode {
    /// The node.
    pub node: NodeId,
    /// Remove it even if it is ready and runs tasks, or holds the only data of volumes.
    pub force: bool,
}

/// One change of a plan. It names the part of the state that the planner relied on. If that part has changed
/// since, `apply` drops this change and keeps the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Creates a task. Requires that the service still has this generation and that the node exists.
    #[serde(rename = "Create")]
    CreateTask {
        /// The service.
        service: ServiceId,
        /// The service's generation.
        generation: u64,
        /// The slot.
        slot: Slot,
        /// The node.
        node: NodeId,
        /// The newest task of this slot in the planner's state; `None` if there was none.
        #[serde(rename = "newest")]
        newest_task: Option<TaskId>,
        /// The reason, for the event.
        cause: Cause,
    },
    /// Stops a task. Requires that it is still meant to run.
    #[serde(rename = "Stop")]
    StopTask {
        /// The task.
        task: TaskId,
        /// The reason, for the event.
        cause: Cause,
    },
    /// Records how a task ended, in the failure history of its slot. Requires that the end is not recorded
    /// yet.
    #[serde(rename = "Account")]
    RecordTaskEnd {
        /// The service.
        service: ServiceId,
        /// The slot.
        slot: Slot,
        /// The ended task.
        task: TaskId,
        /// The slot's new number of consecutive failures.
        #[serde(rename = "failures")]
        consecutive_failures: u32,
        /// Increment the slot's restart counter.
        #[serde(rename = "restart")]
        counts_as_restart: bool,
        /// Earliest time for the next task of the slot.
        not_before: Time,
        /// Create no further task for the slot.
        give_up: bool,
        /// Consecutive failures on the task's node; 0 clears the record.
        #[serde(rename = "failed_here")]
        failures_on_node: u32,
        /// Count the end as a failure of the service's roll-out.
        #[serde(default)]
        #[serde(rename = "against_rollout")]
        counts_against_rollout: bool,
    },
    /// Moves a roll-out to another phase. Requires that its phase has not changed since `last_changed_index`.
    #[serde(rename = "Rollout")]
    AdvanceRollout {
        /// The service.
        service: ServiceId,
        /// Log index of the last change of its phase.
        #[serde(rename = "moved")]
        last_changed_index: u64,
        /// The new phase.
        step: RolloutStep,
    },
    /// Moves the cursor of a schedule. Requires that it is still at `from`.
    AdvanceSchedule {
        /// The scheduled service.
        job: ServiceId,
        /// The current position.
        from: WallTime,
        /// The new position.
        to: WallTime,
        /// The first scheduled time that passed without a run, for the event.
        missed: Option<WallTime>,
        /// Start a run for the time `to`.
        start: bool,
    },
    /// Records the result of a run. Requires that the run has no final result yet.
    EndRun {
        /// The run's service.
        run: ServiceId,
        /// The result.
        result: RunResult,
    },
    /// Creates a task's successor on another node. Requires that the task serves and no other one is moving.
    StartMove {
        /// The task.
        task: TaskId,
        /// The node of its successor.
        node: NodeId,
    },
    /// Ends the current move. Requires that it is still the move to `successor`.
    EndMove {
        /// The task that the move created.
        successor: TaskId,
        /// The successor did not become healthy.
        failed: bool,
    },
    /// Completes a user's request for rebalancing.
    EndRebalancing,
    /// Deletes the record of a task. Requires that the task has ended.
    #[serde(rename = "Forget")]
    DeleteTask {
        /// The task.
        task: TaskId,
    },
    /// Assigns a volume to the node that will hold its data. Requires that the volume has no node yet.
    #[serde(rename = "Home")]
    AssignVolume {
        /// The volume.
        volume: VolumeKey,
        /// The node.
        node: NodeId,
    },
    /// Forgets the home of a volume and stops its tasks. Requires that no container has started on the volume.
    ReleaseVolume {
        /// The volume.
        volume: VolumeKey,
        /// Its identity.
        id: u64,
    },
    /// Deletes a removed service or a one-off container. Requires that it has no tasks.
    #[serde(rename = "Drop")]
    DeleteService {
        /// The service.
        service: ServiceId,
    },
    /// Sets the desired Raft voters. Requires that they are still `from`.
    #[serde(rename = "Voters")]
    SetVoters {
        /// The current voters.
        #[serde(rename = "was")]
        from: BTreeSet<NodeId>,
        /// The new voters.
        to: BTreeSet<NodeId>,
    },
}

/// Why the planner made a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The service has fewer replicas than requested.
    #[serde(rename = "Wanted")]
    MissingReplica,
    /// The service was scaled down.
    ScaledDown,
    /// The service or its project was removed.
    Removed,
    /// The slot's previous task ended.
    #[serde(rename = "Ended")]
    TaskEnded(TaskId),
    /// The slot's previous task failed its health check.
    #[serde(rename = "Unhealthy")]
    TaskUnhealthy(TaskId),
    /// The slot's node was lost.
    NodeLost(NodeId),
    /// The container engine of the slot's node does not respond.
    #[serde(rename = "EngineOut")]
    EngineUnavailable(NodeId),
    /// The slot's node is being drained.
    #[serde(rename = "Drained")]
    NodeDrained(NodeId),
    /// The node no longer satisfies the service's constraints.
    #[serde(rename = "Constraint")]
    ConstraintNotMet(NodeId),
    /// A container has changed files of the service on this other node.
    FilesChangedOn(NodeId),
    /// The task's node lacks an image that it cannot pull.
    ImageMissing,
    /// A roll-out replaces an older generation.
    Update {
        /// The new generation.
        generation: u64,
    },
    /// The replica moves to a node with fewer replicas of its service.
    Rebalancing,
    /// The task's run of a scheduled job has failed or was replaced.
    RunEnded,
    /// Another task already runs the slot, or has completed its job.
    Duplicate(TaskId),
    /// A dependency with `restart: true` was updated.
    #[serde(rename = "RestartedWith")]
    DependencyUpdated(ServiceName),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingReplica => f.write_str("new replica"),
            Self::ScaledDown => f.write_str("scaled down"),
            Self::Removed => f.write_str("service removed"),
            Self::TaskEnded(t) => write!(f, "task {t} ended"),
            Self::TaskUnhealthy(t) => write!(f, "task {t} failed its health check"),
            Self::NodeLost(n) => write!(f, "node {n} was lost"),
            Self::EngineUnavailable(n) => {
                write!(f, "the container engine of node {n} does not respond")
            }
            Self::NodeDrained(n) => write!(f, "node {n} is being drained"),
            Self::ConstraintNotMet(n) => write!(f, "node {n} no longer satisfies the constraints"),
            Self::FilesChangedOn(n) => write!(f, "node {n} has the changed files"),
            Self::ImageMissing => f.write_str("the node lacks the image"),
            Self::Update { generation } => write!(f, "update to generation {generation}"),
            Self::DependencyUpdated(service) => {
                write!(f, "dependency {service} was updated")
            }
            Self::Rebalancing => f.write_str("rebalancing"),
            Self::RunEnded => f.write_str("its run has ended"),
            Self::Duplicate(t) => write!(f, "task {t} already runs this replica"),
        }
    }
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied.
    Done,
    /// The node is a member.
    Joined {
        /// Its identity.
        node: NodeId,
    },
    /// The desired state of a project was recorded.
    Accepted {
        /// The project's new generation.
        generation: u64,
        /// Replica counts that changed, as (service, before, after).
        scaled: Vec<(ServiceName, u32, u32)>,
        /// Services that are new or have a new generation.
        changed: Vec<ServiceName>,
    },
    /// The planner's changes were applied.
    Planned {
        /// Number of applied changes.
        applied: u32,
        /// Number of dropped changes: the state they relied on had changed.
        dropped: u32,
    },
    /// The command changed nothing.
    Refused(Refusal),
}
