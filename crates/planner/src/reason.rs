//! Reasons why a replica waits, as data and as text for users.

use model::{DependencyCondition, NodeName, ServiceName, VolumeKey};
use std::fmt;
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

/// Why a replica waits. The text appears in `clusterctl ps`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// No node accepts the replica. Lists the kinds of rejection, the most frequent first.
    NoSuitableNode(Arc<[RejectionCount]>),
    /// The replica can run only on one node, which rejects it.
    FixedNodeRejected {
        /// The node.
        node: NodeName,
        /// Why the node rejects the replica.
        rejection: Rejection,
    },
    /// The replica's volume is on a node that rejects it.
    VolumeNodeRejected {
        /// The volume.
        volume: VolumeKey,
        /// The node that holds the volume.
        node: NodeName,
        /// Why the node rejects the replica.
        rejection: Rejection,
    },
    /// Two of the replica's volumes are on different nodes.
    VolumesOnDifferentNodes {
        /// One volume and its node.
        one: (VolumeKey, NodeName),
        /// Another volume and its node.
        other: (VolumeKey, NodeName),
    },
    /// The first replica is about to show whether it changes writable files of the project.
    CopyUnconfirmed {
        /// The volume of the files.
        volume: VolumeKey,
        /// The node of the first replica.
        node: NodeName,
    },
    /// A previous volume of the same name is still being deleted.
    VolumeBeingDeleted {
        /// The volume.
        volume: VolumeKey,
        /// The node that holds the volume.
        node: NodeName,
    },
    /// The replica failed and its next restart is not due yet.
    BackingOff {
        /// Time until the restart.
        remaining: Duration,
        /// Consecutive failures.
        failures: u32,
        /// How the last attempt ended, if known.
        last_exit: Option<String>,
    },
    /// The replica of a periodic service exited with code 0, and its next run is not due yet.
    NextRun {
        /// Time until the next run.
        remaining: Duration,
    },
    /// The replica completed. It is not restarted.
    Completed,
    /// The replica failed, and its restart policy does not restart it.
    NotRestarted {
        /// How the last attempt ended, if known.
        last_exit: Option<String>,
    },
    /// The replica failed more often than its restart policy allows.
    RestartsExhausted {
        /// Number of restarts.
        restarts: u32,
        /// How the last attempt ended, if known.
        last_exit: Option<String>,
    },
    /// A dependency does not meet its condition yet.
    Dependency {
        /// The other service.
        service: ServiceName,
        /// The condition.
        condition: DependencyCondition,
        /// The dependency's rollout is paused, so the condition may not be met until it is resumed.
        paused: bool,
    },
    /// No node accepts the replica together with its colocated services.
    NoSuitableNodeForGroup {
        /// The colocated services.
        services: Vec<ServiceName>,
        /// Kinds of rejection, the most frequent first.
        rejections: Arc<[RejectionCount]>,
    },
    /// The replica must run on the node of a colocated service, which rejects it.
    ColocatedNodeRejected {
        /// The colocated service.
        with: ServiceName,
        /// The node.
        node: NodeName,
        /// Why the node rejects the replica.
        rejection: Rejection,
    },
    /// The job already runs as many replicas as it may at once.
    ConcurrencyLimit {
        /// Maximum number of concurrent replicas.
        max: u32,
    },
    /// A run-once step may have finished on a node that is unreachable.
    OutcomeUnknown {
        /// Where that one is.
        node: NodeName,
    },
    /// The update waits for a node in a planned stop, because its edge would keep sending clients to the old
    /// replica.
    StaleRoutes {
        /// That node.
        node: NodeName,
    },
    /// The previous task must stop first.
    PreviousTaskStopping {
        /// The node that runs it.
        node: NodeName,
    },
}

/// Number of nodes that reject a replica for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectionCount {
    /// The reason. An amount is the best among these nodes.
    pub rejection: Rejection,
    /// Number of nodes.
    pub nodes: usize,
}

/// Why a node rejects a replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejection {
    /// Too little memory: unreserved memory for replicas with a reservation, free memory for the others.
    InsufficientMemory {
        /// Bytes needed.
        needed: u64,
        /// Bytes available.
        available: u64,
    },
    /// Too little unreserved CPU.
    InsufficientCpu {
        /// Thousandths of a core needed.
        needed: u64,
        /// Thousandths of a core available.
        available: u64,
    },
    /// The node runs as many replicas of the service as `max_replicas_per_node` allows.
    MaxReplicas {
        /// The limit.
        max: u32,
    },
    /// A host port that the replica needs is in use.
    PortInUse {
        /// The port.
        port: u16,
    },
    /// The node does not meet a placement constraint.
    ConstraintNotMet {
        /// The constraint in Compose syntax.
        constraint: Arc<str>,
    },
    /// The node is lost.
    Lost,
    /// The node has missed its latest heartbeats.
    Suspect,
    /// The node is being drained.
    Draining,
    /// The node is paused and accepts no new replicas.
    Paused,
    /// The node announced a planned stop.
    PlannedStop,
    /// The node was lost recently and has not been steady for long enough.
    Unstable,
    /// The node's container engine does not respond.
    EngineDown,
    /// The node's disk is nearly full.
    DiskPressure,
    /// The node runs the maximum number of tasks.
    TaskLimit {
        /// The limit.
        max: usize,
    },
    /// The cluster's address pool has no subnet left for the node.
    AddressPoolExhausted,
    /// The node lacks an image that it cannot pull.
    ImageMissing {
        /// The image's name in the Compose file.
        image: Arc<str>,
        /// Another node has the image, so the cluster copies it.
        has_source: bool,
    },
}

impl Rejection {
    /// Describes the rejection by `nodes`: a node's name or a number of nodes such as `2 nodes`. Empty if the text
    /// before it has already named the node. `several` marks the amount as the best of several nodes.
    fn describe(&self, nodes: &str, several: bool) -> String {
        let on = if nodes.is_empty() { String::new() } else { format!(" on {nodes}") };
        let subject = if nodes.is_empty() { "node" } else { nodes };
        let best = if several { "max " } else { "" };
        match self {
            Self::InsufficientMemory { needed, available } => {
                let (needed, available) = (Bytes(*needed), Bytes(*available));
                format!("insufficient memory{on} (needs {needed}, {best}{available} free)")
            }
            Self::InsufficientCpu { needed, available } => {
                let (needed, available) = (Cores(*needed), Cores(*available));
                format!("insufficient CPU{on} (needs {needed} cores, {best}{available} free)")
            }
            Self::MaxReplicas { max } => format!("limit of {max} per node reached{on}"),
            Self::PortInUse { port } => format!("port {port} in use{on}"),
            Self::ConstraintNotMet { constraint } => format!("constraint {constraint} not met{on}"),
            Self::Lost => format!("{subject} lost"),
            Self::Suspect => format!("{subject} not responding"),
            Self::Draining => format!("{subject} draining"),
            Self::Paused => format!("{subject} paused"),
            Self::PlannedStop => format!("{subject} away for a planned stop"),
            Self::Unstable => format!("{subject} recovering after a loss"),
            Self::EngineDown => format!("container engine down{on}"),
            Self::DiskPressure => format!("low disk space{on}"),
            Self::TaskLimit { max } => format!("limit of {max} tasks reached{on}"),
            Self::AddressPoolExhausted => format!("address pool exhausted{on}"),
            Self::ImageMissing { image, has_source: true } => {
                format!("image {image} missing{on} (to be copied from another node)")
            }
            Self::ImageMissing { image, has_source: false } => {
                format!(
                    "image {image} missing{on} (no copy is left; load one with `clusterctl image load FILE`)"
                )
            }
        }
    }

    /// Returns true if the two are counted together.
    fn same_kind(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::ConstraintNotMet { .. } | Self::PortInUse { .. }, _) => self == other,
            _ => discriminant(self) == discriminant(other),
        }
    }

    /// Of two rejections of the same kind, returns the one that is closer to accepting the replica.
    fn best(self, other: Self) -> Self {
        match (&self, &other) {
            (
                Self::InsufficientMemory { available: a, .. },
                Self::InsufficientMemory { available: b, .. },
            )
            | (
                Self::InsufficientCpu { available: a, .. },
                Self::InsufficientCpu { available: b, .. },
            ) if b > a => other,
            _ => self,
        }
    }
}

impl Reason {
    /// Returns true if a node would accept the replica if it had the image.
    pub(crate) fn is_missing_image(&self) -> bool {
        let lacks = |rejection: &Rejection| matches!(rejection, Rejection::ImageMissing { .. });
        match self {
            Self::NoSuitableNode(rejections) | Self::NoSuitableNodeForGroup { rejections, .. } => {
                rejections.iter().any(|count| lacks(&count.rejection))
            }
            Self::FixedNodeRejected { rejection, .. }
            | Self::VolumeNodeRejected { rejection, .. }
            | Self::ColocatedNodeRejected { rejection, .. } => lacks(rejection),
            _ => false,
        }
    }

    /// Returns true if the replica has done its work, for good or until its next run.
    pub fn is_success(&self) -> bool {
        matches!(self, Self::Completed | Self::NextRun { .. })
    }

    /// Summarizes the rejections of all nodes.
    pub(crate) fn no_suitable_node(rejections: impl Iterator<Item = Rejection>) -> Self {
        Self::NoSuitableNode(count_rejections(rejections))
    }

    /// Summarizes the rejections of all nodes for a group of colocated services.
    pub(crate) fn no_suitable_node_for_group(
        services: Vec<ServiceName>,
        rejections: impl Iterator<Item = Rejection>,
    ) -> Self {
        Self::NoSuitableNodeForGroup { services, rejections: count_rejections(rejections) }
    }
}

/// Counts rejections by kind, the most frequent first.
fn count_rejections(rejections: impl Iterator<Item = Rejection>) -> Arc<[RejectionCount]> {
    let mut counts: Vec<RejectionCount> = Vec::new();
    for rejection in rejections {
        match counts.iter_mut().find(|count| count.rejection.same_kind(&rejection)) {
            None => counts.push(RejectionCount { rejection, nodes: 1 }),
            Some(count) => {
                count.rejection = count.rejection.clone().best(rejection);
                count.nodes += 1;
            }
        }
    }
    counts.sort_by(|a, b| b.nodes.cmp(&a.nodes).then_with(|| a.rejection.cmp(&b.rejection)));
    counts.into()
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe("", false))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuitableNode(rejections) => write_rejections(f, rejections),
            Self::FixedNodeRejected { node, rejection } => {
                f.write_str(&rejection.describe(node.as_str(), false))
            }
            Self::VolumeNodeRejected { volume, node, rejection } => {
                write!(f, "volume {volume} is on {node}: {}", rejection.describe("", false))
            }
            Self::VolumesOnDifferentNodes { one, other } => write!(
                f,
                "volumes are on different nodes: {} on {}, {} on {}",
                one.0, one.1, other.0, other.1
            ),
            Self::CopyUnconfirmed { volume, node } => {
                write!(f, "checking whether the replica on {node} changes {volume}")
            }
            Self::VolumeBeingDeleted { volume, node } => {
                write!(f, "old volume {volume} is still being deleted on {node}")
            }
            Self::BackingOff { remaining, failures, last_exit } => {
                let seconds = remaining.as_millis().div_ceil(1000);
                write!(f, "backing off {seconds} s after {}", Counted(*failures, "failure"))?;
                write_last_exit(f, last_exit.as_ref())
            }
            Self::NextRun { remaining } => {
                write!(f, "exited (0); next run in {} s", remaining.as_millis().div_ceil(1000))
            }
            Self::Completed => f.write_str("completed"),
            Self::NotRestarted { last_exit } => {
                f.write_str("not restarted because of its restart policy")?;
                write_last_exit(f, last_exit.as_ref())
            }
            Self::RestartsExhausted { restarts, last_exit } => {
                write!(f, "gave up after {}", Counted(*restarts, "restart"))?;
                write_last_exit(f, last_exit.as_ref())
            }
            Self::Dependency { service, condition, paused } => {
                let condition = match condition {
                    DependencyCondition::Started => "start",
                    DependencyCondition::Healthy => "become healthy",
                    DependencyCondition::Completed => "complete",
                };
                let paused = if *paused { " (its rollout is paused)" } else { "" };
                write!(f, "waiting for {service} to {condition}{paused}")
            }
            Self::NoSuitableNodeForGroup { services, rejections } => {
                let names: Vec<&str> = services.iter().map(ServiceName::as_str).collect();
                write!(f, "must run on the same node as {}: ", names.join(" and "))?;
                write_rejections(f, rejections)
            }
            Self::ColocatedNodeRejected { with, node, rejection } => {
                write!(f, "must run on {node} with {with}: {}", rejection.describe("", false))
            }
            Self::ConcurrencyLimit { max } => {
                write!(f, "waiting for other replicas to finish (at most {max} at a time)")
            }
            Self::OutcomeUnknown { node } => write!(
                f,
                "{node} is unreachable and may have finished it; waiting for {node} to return or to be removed"
            ),
            Self::StaleRoutes { node } => {
                write!(f, "waiting for {node} to return: it still routes to the old replica")
            }
            Self::PreviousTaskStopping { node } => {
                write!(f, "waiting for the old replica on {node} to stop")
            }
        }
    }
}

fn write_rejections(f: &mut fmt::Formatter<'_>, rejections: &[RejectionCount]) -> fmt::Result {
    if rejections.is_empty() {
        return f.write_str("no nodes available");
    }
    for (i, RejectionCount { rejection, nodes }) in rejections.iter().enumerate() {
        let comma = if i == 0 { "" } else { ", " };
        let several = *nodes > 1;
        let nodes = format!("{nodes} node{}", if several { "s" } else { "" });
        write!(f, "{comma}{}", rejection.describe(&nodes, several))?;
    }
    Ok(())
}

/// Appends how the last attempt ended. `clusterctl` recognizes this text in parentheses and does not repeat it.
fn write_last_exit(f: &mut fmt::Formatter<'_>, last_exit: Option<&String>) -> fmt::Result {
    last_exit.map_or(Ok(()), |text| write!(f, " ({text})"))
}

struct Counted(u32, &'static str);

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.0, self.1, if self.0 == 1 { "" } else { "s" })
    }
}

/// Formats bytes in the largest binary unit that gives at least 1, with one decimal if it matters.
pub(crate) struct Bytes(pub(crate) u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [("GiB", 30), ("MiB", 20), ("KiB", 10)];
        let Some((unit, shift)) = units.into_iter().find(|(_, shift)| self.0 >> shift > 0) else {
            return write!(f, "{} B", self.0);
        };
        let tenths = (u128::from(self.0) * 10) >> shift;
        match (tenths / 10, tenths % 10) {
            (whole, 0) => write!(f, "{whole} {unit}"),
            (whole, _) if whole >= 100 => write!(f, "{whole} {unit}"),
            (whole, tenth) => write!(f, "{whole}.{tenth} {unit}"),
        }
    }
}

/// Formats thousandths of a core as cores.
struct Cores(u64);

impl fmt::Display for Cores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:03}", self.0 / 1000, self.0 % 1000);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}
