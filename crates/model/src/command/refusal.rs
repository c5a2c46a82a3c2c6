//! Reasons for which a command is refused, with the text that users read.

use crate::{
    ContentRefusal, NetworkRefusal, NodeId, NodeName, Privilege, PrivilegeKind, ProjectName, Role,
    RollbackBlocker, RolloutAction, ServiceName, SkipReason, VolumeKey, VolumeName,
    format_privileges,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Why a command was refused. It follows from the state and the command alone, so every manager refuses
/// alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The request is older than [`crate::limits::REQUEST_RETENTION`].
    #[error(
        "the request is too old and its result is no longer known; check the state of the cluster, then try again"
    )]
    RequestTooOld,
    /// The table of remembered requests is full.
    #[error("too many recent requests; try again in a minute")]
    TooManyRequests,
    /// The log contains no cluster.
    #[error(
        "this host does not belong to a cluster yet; run `clusterctl init` or `clusterctl join`"
    )]
    #[serde(rename = "NotFounded")]
    NoCluster,
    /// The log already contains a cluster.
    #[error("the cluster already exists")]
    #[serde(rename = "AlreadyFounded")]
    ClusterExists,
    /// No node has this ID.
    #[error("node {0} not found; `clusterctl nodes` lists all nodes")]
    #[serde(rename = "NoNode")]
    NodeNotFound(NodeId),
    /// Another node has this name.
    #[error(
        "node name {0} is already in use; choose another with --name or, if this host was reinstalled, join with --replace {0}"
    )]
    #[serde(rename = "NameInUse")]
    NodeNameInUse(NodeName),
    /// No node has the name of the node to replace.
    #[error("node {0} not found; join without --replace")]
    #[serde(rename = "NothingToReplace")]
    NoNodeToReplace(NodeName),
    /// The node to replace is not lost.
    #[error(
        "node {0} is not lost, and only a lost node can be replaced; try again when `clusterctl nodes` shows it as lost"
    )]
    #[serde(rename = "ReplaceAlive")]
    ReplacedNodeNotLost(NodeName),
    /// No project has this name.
    #[error("project {0} not found; `clusterctl ls` lists all projects")]
    #[serde(rename = "NoProject")]
    ProjectNotFound(ProjectName),
    /// The project has no such service.
    #[error("service {service} not found in project {project}")]
    #[serde(rename = "NoService")]
    ServiceNotFound {
        /// The project.
        project: ProjectName,
        /// The service.
        service: ServiceName,
    },
    /// A global service has no replica count.
    #[error("cannot scale {0}: it is a global service, which runs one replica on each node")]
    #[serde(rename = "GlobalHasNoScale")]
    CannotScaleGlobalService(ServiceName),
    /// A one-time job has no replica count.
    #[error("cannot scale {0}: it is a job that runs once")]
    #[serde(rename = "OnceHasNoScale")]
    CannotScaleOneTimeJob(ServiceName),
    /// A scheduled job has no replicas to restart.
    #[error("cannot restart {0}: it is a scheduled job; `clusterctl jobs run {0}` starts a run")]
    CannotRestartScheduledJob(ServiceName),
    /// The service cannot be restarted during a roll-out.
    #[error(
        "cannot restart {0}: its roll-out is in progress or paused; see `clusterctl rollout status`"
    )]
    RolloutInProgress(ServiceName),
    /// The service has no schedule.
    #[error("{0} is not a scheduled job; `clusterctl run {0}` runs its command once")]
    NotAScheduledJob(ServiceName),
    /// The job's overlap policy forbids another run.
    #[error("cannot run {job} now: {reason}; see `clusterctl jobs history {job}`")]
    CannotRunJob {
        /// The scheduled service.
        job: ServiceName,
        /// The reason.
        reason: SkipReason,
    },
    /// The services request host access that the project was not granted.
    #[error(
        "{project} requests host access that it was not granted: {list}; to grant it, run `clusterctl policy grant -p {project} {list}`",
        list = format_privileges(.missing)
    )]
    #[serde(rename = "NotGranted")]
    PrivilegesNotGranted {
        /// The project.
        project: ProjectName,
        /// The missing privileges.
        missing: BTreeSet<Privilege>,
    },
    /// A single value cannot be revoked, because all values of this kind were granted at once.
    #[error(
        "{project} was granted all values of {kind}; run `clusterctl policy revoke -p {project} {kind}`, then grant the values to keep as {kind}=VALUE"
    )]
    #[serde(rename = "GrantedWhole")]
    AllValuesGranted {
        /// The project.
        project: ProjectName,
        /// The kind of privilege.
        #[serde(rename = "power")]
        kind: PrivilegeKind,
    },
    /// A service or one-off container already has this name.
    #[error("the name {0} is already in use in this project; choose another")]
    #[serde(rename = "ServiceInUse")]
    ServiceNameInUse(ServiceName),
    /// The service shares containers of another service, so it cannot run as a one-off container.
    #[error(
        "cannot run {0} separately: it shares containers of another service; use `clusterctl exec {0}.1 -- COMMAND`"
    )]
    #[serde(rename = "RunShares")]
    CannotRunWithSharedContainers(ServiceName),
    /// The project changed since the user read it.
    #[error(
        "{project} was changed by somebody else in the meantime (generation {current}, expected {expected}); review the change, then try again"
    )]
    #[serde(rename = "Moved")]
    GenerationConflict {
        /// The project.
        project: ProjectName,
        /// The generation that the user read.
        #[serde(rename = "seen")]
        expected: u64,
        /// The current generation.
        #[serde(rename = "is")]
        current: u64,
    },
    /// Another service publishes this port.
    #[error("{wanted_by} cannot publish port {port}: it is already published by {taken_by}")]
    PortTaken {
        /// The port.
        port: u16,
        /// The service that was to publish it.
        wanted_by: String,
        /// The service that publishes it.
        taken_by: String,
    },
    /// The port is reserved for the system.
    #[error("{wanted_by} cannot publish port {port}: the port is reserved; choose another")]
    PortReserved {
        /// The port.
        port: u16,
        /// The service that was to publish it.
        wanted_by: String,
    },
    /// Another service has the same HTTP rule.
    #[error(
        "{wanted_by} cannot serve requests for {rule}: {taken_by} already does; change the host or path of one of them"
    )]
    #[serde(rename = "HttpTaken")]
    HttpRuleTaken {
        /// Host and path.
        rule: String,
        /// The service that was to have it.
        wanted_by: String,
        /// The service that has it.
        taken_by: String,
    },
    /// A service publishes a port that the cluster uses for HTTP routing.
    #[error(
        "{published_by} cannot publish port {port}: the cluster uses it to route HTTP requests to services such as {routed}; publish another port, or set `x-cluster: {{http: []}}` for {routed}"
    )]
    #[serde(rename = "HttpPort")]
    PortSharedForHttp {
        /// The port.
        port: u16,
        /// The service that publishes it.
        published_by: String,
        /// A service with HTTP rules.
        routed: String,
    },
    /// A service depends on a service that the project does not have.
    #[error("{service} depends on {dependency}, which the project does not have")]
    #[serde(rename = "NoDependency")]
    DependencyNotFound {
        /// The service.
        service: ServiceName,
        /// The missing service.
        #[serde(rename = "on")]
        dependency: ServiceName,
    },
    /// Two services that share containers have different replica counts.
    #[error("{one} and {other} share containers and must have the same number of replicas")]
    #[serde(rename = "SharesApart")]
    ReplicaCountMismatch {
        /// The first service.
        one: ServiceName,
        /// The second service.
        other: ServiceName,
    },
    /// Services depend on each other in a cycle; the first is repeated at the end.
    #[error("dependency cycle: {}", join(.0, " -> "))]
    DependencyCycle(Vec<ServiceName>),
    /// The action does not apply to the current state of the roll-outs.
    #[error("{}; see `clusterctl rollout status`", not_possible(.what, *.action, .blocker.as_ref()))]
    #[serde(rename = "NoRollout")]
    RolloutActionNotPossible {
        /// The project, or the service, such as `shop/web`.
        what: String,
        /// The action.
        #[serde(rename = "wish")]
        action: RolloutAction,
        /// Why a rollback is impossible, if that is the cause.
        #[serde(rename = "why")]
        blocker: Option<RollbackBlocker>,
    },
    /// A limit would be exceeded.
    #[error("too many {what} (maximum {limit})")]
    #[serde(rename = "Limit")]
    LimitExceeded {
        /// The limited quantity.
        what: String,
        /// The limit.
        limit: u64,
    },
    /// Without the node, fewer voters than a majority would be ready.
    #[error("{}", quorum_loss(.name, *.ready, *.needed))]
    WouldLoseQuorum {
        /// The node.
        name: NodeName,
        /// Ready voters without it.
        ready: u32,
        /// Voters needed for a quorum.
        needed: u32,
    },
    /// The node is ready and not drained.
    #[error(
        "node {0} is still running; stop it with `clusterctl leave` on that host, or use --force"
    )]
    #[serde(rename = "NodeReady")]
    NodeStillReady(NodeName),
    /// The node holds the only copy of volumes.
    #[error(
        "{name} holds the only copy of {}; to delete the data, remove its project with `clusterctl down --volumes -p PROJECT`; to give up the data but keep the services, run `clusterctl nodes drain --yes {name}`, then use --force",
        join(.volumes, ", ")
    )]
    #[serde(rename = "HoldsData")]
    NodeHoldsData {
        /// The node.
        name: NodeName,
        /// The volumes.
        volumes: Vec<VolumeKey>,
    },
    /// The service has no autoscaling policy.
    #[error(
        "service {0} does not scale automatically; add `x-cluster.scale` to it in the Compose file"
    )]
    NotAutoscaled(ServiceName),
    /// Two services that must have the same number of replicas both have an autoscaling policy.
    #[error(
        "services {0} and {1} share containers and scale together; keep `x-cluster.scale` in one of them"
    )]
    SeveralAutoscalePolicies(ServiceName, ServiceName),
    /// Several replicas would write to one volume, and the Compose file does not ask for more than one
    /// replica.
    #[error(
        "all replicas of {service} would write to volume {volume} at the same time, which damages most databases; if {service} supports it, set `deploy: {{replicas: 2}}` or more in the Compose file"
    )]
    #[serde(rename = "ManyWriters")]
    MultipleVolumeWriters {
        /// The service.
        service: ServiceName,
        /// The volume.
        volume: VolumeName,
    },
    /// The number of voters must be odd and at most `limits::MAX_VOTERS`.
    #[error("invalid number of voters {0}: it must be odd and at most 7")]
    #[serde(rename = "BadVoterCount")]
    InvalidVoterCount(u32),
    /// The node to replace has another role than the joining host.
    #[error(
        "node {name} is a {role}; join with the {role} token to replace it, or choose another name"
    )]
    #[serde(rename = "ReplaceRole")]
    ReplacedNodeRoleMismatch {
        /// The node.
        name: NodeName,
        /// Its role.
        #[serde(rename = "is")]
        role: Role,
    },
    /// Some nodes run a release that does not support the command. It is refused before it is proposed, so
    /// the log never holds this refusal.
    #[error(
        "not supported by the release of {} (feature level {level}, required {needed}); upgrade all nodes first",
        outdated(.nodes)
    )]
    #[serde(rename = "NotUnderstood")]
    UnsupportedByNodes {
        /// Nodes with an older release.
        nodes: Vec<NodeName>,
        /// The cluster's feature level.
        level: u32,
        /// Feature level that the command needs.
        needed: u32,
    },
    /// The joining node runs a release that does not support every command that the log may hold.
    #[error(
        "this host's release is too old for the cluster (feature level {level}, required {needed}); upgrade it first"
    )]
    #[serde(rename = "LevelTooLow")]
    FeatureLevelTooLow {
        /// The node's feature level.
        level: u32,
        /// The cluster's feature level.
        needed: u32,
    },
    /// A problem with a volume.
    #[error(transparent)]
    Volume(crate::VolumeRefusal),
    /// A problem with certificates.
    #[error(transparent)]
    Certificate(crate::CertificateRefusal),
    /// A problem with networks.
    #[error(transparent)]
    Network(NetworkRefusal),
    /// A problem with secrets or configs.
    #[error(transparent)]
    Content(ContentRefusal),
}

fn join<T: fmt::Display>(items: &[T], separator: &str) -> String {
    items.iter().map(T::to_string).collect::<Vec<_>>().join(separator)
}

fn outdated(nodes: &[NodeName]) -> String {
    if nodes.is_empty() { "some nodes".to_owned() } else { join(nodes, ", ") }
}

fn quorum_loss(name: &NodeName, ready: u32, needed: u32) -> String {
    if (ready, needed) == (0, 1) {
        return format!(
            "{name} is the only voter; add another manager if there is none, run `clusterctl nodes drain {name}` to move the vote, then try again"
        );
    }
    format!(
        "without {name} the cluster would lose its quorum: only {ready} of {needed} required voters would be ready; restore or add a manager first"
    )
}

fn not_possible(what: &str, action: RolloutAction, blocker: Option<&RollbackBlocker>) -> String {
    match (action, blocker) {
        (RolloutAction::Pause, _) => format!("no roll-out of {what} is in progress"),
        (RolloutAction::Resume, _) => format!("no roll-out of {what} is paused"),
        (RolloutAction::Undo, None) => {
            format!("{what} is already being rolled back, or was rolled back")
        }
        (RolloutAction::Undo, Some(blocker)) => format!("cannot roll back {what}: {blocker}"),
    }
}
