//! Events that `clusterctl events` shows. [`State::apply`](crate::State::apply) creates them, so every
//! manager lists the same events.

use crate::{
    Availability, ContentKey, NodeId, NodeName, Privilege, ProjectName, Readiness, Role,
    RolloutPhase, RunResult, ServiceName, SkipReason, TaskId, TaskState, Time, VolumeKey, WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// An event with its position in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// Index of the log entry that caused it.
    pub index: u64,
    /// Cluster time of the entry.
    pub at: Time,
    /// Wall-clock time of the entry, for display.
    pub wall: WallTime,
    /// What happened.
    pub event: Event,
}

/// A change of the cluster that users are told about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The cluster was created.
    #[serde(rename = "Founded")]
    ClusterCreated {
        /// Its first node.
        node: NodeName,
    },
    /// A node joined.
    #[serde(rename = "Joined")]
    NodeJoined {
        /// Its identity.
        node: NodeId,
        /// Its name.
        name: NodeName,
        /// Its role.
        role: Role,
    },
    /// The cluster was recovered from the data of one manager.
    #[serde(rename = "Recovered")]
    ClusterRecovered {
        /// That manager.
        node: NodeName,
        /// Number of managers that were lost.
        #[serde(rename = "lost")]
        lost_managers: u32,
    },
    /// A node was removed.
    NodeRemoved {
        /// Its name.
        name: NodeName,
    },
    /// The failure detector changed a node's readiness.
    #[serde(rename = "Judged")]
    ReadinessChanged {
        /// The node.
        name: NodeName,
        /// Before.
        from: Readiness,
        /// After.
        to: Readiness,
    },
    /// A user changed a node's availability.
    #[serde(rename = "AvailabilitySet")]
    AvailabilityChanged {
        /// The node.
        name: NodeName,
        /// The new availability.
        to: Availability,
    },
    /// A node announced a planned stop.
    #[serde(rename = "Away")]
    NodeAway {
        /// Its name.
        name: NodeName,
        /// Cluster time by which it expects to be back.
        until: Time,
    },
    /// A node's container engine stopped or resumed responding.
    #[serde(rename = "Engine")]
    EngineChanged {
        /// Its name.
        name: NodeName,
        /// The engine responds.
        ready: bool,
    },
    /// A node was promoted or demoted.
    #[serde(rename = "RoleSet")]
    RoleChanged {
        /// Its name.
        name: NodeName,
        /// Its new role.
        role: Role,
    },
    /// The planner chose other Raft voters.
    #[serde(rename = "Voters")]
    VotersChanged {
        /// The new voters.
        voters: Vec<NodeId>,
    },
    /// A project was deployed.
    #[serde(rename = "Deployed")]
    ProjectDeployed {
        /// Its name.
        project: ProjectName,
        /// Number of the release.
        release: u64,
    },
    /// A service was scaled.
    #[serde(rename = "Scaled")]
    ServiceScaled {
        /// Its project.
        project: ProjectName,
        /// Its name.
        service: ServiceName,
        /// Before.
        from: u32,
        /// After.
        to: u32,
    },
    /// A user restarted a service.
    ServiceRestarted {
        /// The service, such as `shop/web`.
        service: String,
    },
    /// A run of a scheduled job was created.
    RunStarted {
        /// The run, such as `shop/backup-run-7`.
        run: String,
        /// Its scheduled time; `None` if a user started it.
        scheduled_at: Option<WallTime>,
    },
    /// A run of a scheduled job has a result.
    RunEnded {
        /// The run.
        run: String,
        /// The result.
        result: RunResult,
    },
    /// A scheduled time started no run.
    RunSkipped {
        /// The job, such as `shop/backup`.
        job: String,
        /// The scheduled time; the first one if several were missed.
        scheduled_at: WallTime,
        /// The reason.
        reason: SkipReason,
    },
    /// An external secret or config was created or removed.
    #[serde(rename = "Content")]
    ContentChanged {
        /// The secret or config.
        key: ContentKey,
        /// Created, not removed.
        #[serde(rename = "made")]
        created: bool,
    },
    /// The ACME account changed, or an order of a certificate ended.
    Certificate(crate::CertificateEvent),
    /// The removal of a project began.
    #[serde(rename = "Removed")]
    ProjectRemoved {
        /// Its name.
        project: ProjectName,
    },
    /// The host access granted to a project changed.
    #[serde(rename = "Policy")]
    PrivilegesChanged {
        /// The project.
        project: ProjectName,
        /// Everything that is granted now.
        granted: BTreeSet<Privilege>,
    },
    /// A task was created for a replica.
    #[serde(rename = "Placed")]
    TaskPlaced {
        /// The task.
        task: TaskId,
        /// The replica, such as `shop/web.2`.
        replica: String,
        /// The node.
        node: NodeName,
        /// The reason, for display.
        cause: String,
    },
    /// A task was asked to stop.
    #[serde(rename = "Stopping")]
    TaskStopping {
        /// The task.
        task: TaskId,
        /// The replica.
        replica: String,
        /// Its node.
        node: NodeName,
        /// The reason, for display.
        cause: String,
    },
    /// A task's state changed.
    #[serde(rename = "Task")]
    TaskStateChanged {
        /// The task.
        task: TaskId,
        /// The replica.
        replica: String,
        /// Its node.
        node: NodeName,
        /// The new state.
        state: TaskState,
    },
    /// A running task's health changed.
    #[serde(rename = "Health")]
    HealthChanged {
        /// The task.
        task: TaskId,
        /// The replica.
        replica: String,
        /// Its node.
        node: NodeName,
        /// The health check passes.
        healthy: bool,
    },
    /// A roll-out started, was paused or resumed, or ended.
    #[serde(rename = "Rollout")]
    RolloutChanged {
        /// The service, such as `shop/web`.
        service: String,
        /// The new phase.
        phase: RolloutPhase,
        /// The roll-out restores an earlier release.
        #[serde(rename = "back")]
        is_rollback: bool,
        /// The release being rolled out.
        release: u64,
        /// The reason, for display; may be empty.
        reason: String,
    },
    /// The autoscaler changed the number of replicas.
    ServiceAutoscaled {
        /// The service, such as `shop/web`.
        service: String,
        /// The change.
        resize: crate::LastResize,
    },
    /// A volume was created, adopted, released or removed.
    VolumeChanged {
        /// The volume.
        volume: VolumeKey,
        /// The name of its home.
        node: String,
        /// What happened.
        change: VolumeEvent,
    },
    /// A volume was assigned to a node.
    #[serde(rename = "VolumeHome")]
    VolumeAssigned {
        /// The volume.
        volume: VolumeKey,
        /// The node that holds its data from now on.
        node: NodeName,
    },
}

/// What happened to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeEvent {
    /// A user created an empty volume.
    Created,
    /// An existing volume was taken over.
    Adopted,
    /// The volume lost its home before it was used.
    Released,
    /// A user removed the volume.
    Removed,
}

impl fmt::Display for VolumeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Created => "created on",
            Self::Adopted => "adopted on",
            Self::Released => "was never used and no longer waits for",
            Self::Removed => "removed from",
        })
    }
}

impl fmt::Display for Event {
    #[expect(clippy::too_many_lines, reason = "one arm for each event")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClusterCreated { node } => write!(f, "cluster created on {node}"),
            Self::NodeJoined { name, role, .. } => write!(f, "{name} joined as {role}"),
            Self::ClusterRecovered { node, lost_managers } => {
                write!(f, "cluster recovered on {node}; other managers lost: {lost_managers}")
            }
            Self::NodeRemoved { name } => write!(f, "{name} removed from the cluster"),
            Self::ReadinessChanged { name, from, to } => write!(f, "{name} is {to} (was {from})"),
            Self::AvailabilityChanged { name, to } => write!(f, "{name} set to {to}"),
            Self::NodeAway { name, until } => {
                write!(f, "{name} announced a planned stop until cluster time {until}")
            }
            Self::EngineChanged { name, ready: true } => {
                write!(f, "container engine on {name} responds again")
            }
            Self::EngineChanged { name, ready: false } => {
                write!(f, "container engine on {name} does not respond")
            }
            Self::RoleChanged { name, role } => write!(f, "{name} is now a {role}"),
            Self::VotersChanged { voters } => {
                let list: Vec<String> = voters.iter().map(ToString::to_string).collect();
                write!(f, "voters set to nodes {}", list.join(", "))
            }
            Self::ProjectDeployed { project, release } => {
                write!(f, "{project} deployed, release {release}")
            }
            Self::ServiceScaled { project, service, from, to } => {
                write!(f, "{project}/{service} scaled from {from} to {to}")
            }
            Self::ServiceRestarted { service } => write!(f, "{service}: restart requested"),
            Self::RunStarted { run, scheduled_at: Some(at) } => write!(f, "{run} started for {at}"),
            Self::RunStarted { run, scheduled_at: None } => write!(f, "{run} started by a user"),
            Self::RunEnded { run, result } => write!(f, "{run} {result}"),
            Self::RunSkipped { job, scheduled_at, reason } => {
                write!(f, "{job}: run for {scheduled_at} skipped: {reason}")
            }
            Self::ContentChanged { key, created: true } => write!(f, "{key} created"),
            Self::ContentChanged { key, created: false } => write!(f, "{key} removed"),
            Self::Certificate(event) => event.fmt(f),
            Self::ProjectRemoved { project } => write!(f, "{project} is being removed"),
            Self::PrivilegesChanged { project, granted } if granted.is_empty() => {
                write!(f, "all host access of {project} revoked")
            }
            Self::PrivilegesChanged { project, granted } => {
                write!(f, "{project} granted host access: {}", crate::format_privileges(granted))
            }
            Self::TaskPlaced { replica, node, cause, .. } => {
                write!(f, "{replica} placed on {node}: {cause}")
            }
            Self::TaskStopping { replica, node, cause, .. } => {
                write!(f, "{replica} on {node} asked to stop: {cause}")
            }
            Self::TaskStateChanged { replica, node, state, .. } => {
                write!(f, "{replica} on {node} {state}")
            }
            Self::HealthChanged { replica, node, healthy: true, .. } => {
                write!(f, "{replica} on {node} is healthy")
            }
            Self::HealthChanged { replica, node, healthy: false, .. } => {
                write!(f, "{replica} on {node} is unhealthy")
            }
            Self::RolloutChanged { service, phase, is_rollback, release, reason } => {
                rollout(f, service, *phase, *is_rollback, *release)?;
                if reason.is_empty() { Ok(()) } else { write!(f, ": {reason}") }
            }
            Self::ServiceAutoscaled { service, resize } => write!(f, "{service} {resize}"),
            Self::VolumeChanged { volume, node, change } => {
                write!(f, "volume {volume} {change} {node}")
            }
            Self::VolumeAssigned { volume, node } => {
                write!(f, "volume {volume} assigned to {node}")
            }
        }
    }
}

fn rollout(
    f: &mut fmt::Formatter<'_>,
    service: &str,
    phase: RolloutPhase,
    is_rollback: bool,
    release: u64,
) -> fmt::Result {
    match (phase, is_rollback) {
        (RolloutPhase::Running, false) => write!(f, "{service}: rolling out release {release}"),
        (RolloutPhase::Running, true) => write!(f, "{service}: rolling back to release {release}"),
        (RolloutPhase::Paused, false) => {
            write!(f, "{service}: roll-out of release {release} paused")
        }
        (RolloutPhase::Paused, true) => {
            write!(f, "{service}: rollback to release {release} paused")
        }
        (RolloutPhase::Completed, false) => write!(f, "{service}: release {release} rolled out"),
        (RolloutPhase::Completed, true) => write!(f, "{service}: rolled back to release {release}"),
    }
}
