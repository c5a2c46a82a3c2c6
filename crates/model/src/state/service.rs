//! Projects, services and volumes, and the failure history of each slot.

use crate::{
    JobRun, NetworkKey, NetworkSpec, NodeId, Privilege, ProjectName, Rollout, ScheduleCursor,
    ServiceId, ServiceName, ServiceSpec, Slot, TaskId, Time, VolumeKey, VolumeName, VolumeSpec,
    WallTime,
};
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A deployed project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Project {
    /// Its name.
    pub name: ProjectName,
    /// Incremented by every change that a user makes to the project.
    pub generation: u64,
    /// Incremented by every deploy.
    pub release: u64,
    /// When it was last deployed, for display.
    #[serde(rename = "deployed")]
    pub deployed_at: WallTime,
    /// Services by name, without those that are being removed.
    pub services: OrdMap<ServiceName, ServiceId>,
    /// Named volumes that it declares.
    pub volumes: OrdMap<VolumeName, VolumeSpec>,
    /// Settings of its networks, by their name in the Compose file.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub networks: OrdMap<String, NetworkSpec>,
    /// Networks of other projects that it uses, as resolved by the last deploy.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "joined")]
    pub external_networks: OrdMap<String, NetworkKey>,
    /// The canonical Compose document of the last deploy.
    pub source: Arc<str>,
    /// Registry credentials by registry host, encrypted with the cluster key.
    pub logins: OrdMap<String, Vec<u8>>,
    /// Host access that its services request.
    #[serde(default)]
    #[serde(rename = "powers")]
    pub privileges: OrdSet<Privilege>,
}

/// A service of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Its identity.
    pub id: ServiceId,
    /// The project it belongs to.
    pub project: ProjectName,
    /// Its name there.
    pub name: ServiceName,
    /// Version of the spec. Tasks of another generation are replaced.
    pub generation: u64,
    /// When this generation was deployed.
    #[serde(rename = "generation_at")]
    pub generation_deployed_at: Time,
    /// Log index of the entry that deployed this generation; tasks created later have a greater ID.
    #[serde(default)]
    #[serde(rename = "generation_index")]
    pub generation_log_index: u64,
    /// The highest generation so far. After a rollback the current generation is lower.
    #[serde(default)]
    pub newest_generation: u64,
    /// The last release of the project that deployed the current generation.
    #[serde(default)]
    pub release: u64,
    /// The roll-out of the current generation; `None` if it replaced none.
    #[serde(default)]
    pub rollout: Option<Rollout>,
    /// Specs in use, by generation. The current one is always present.
    pub specs: OrdMap<u64, Arc<ServiceSpec>>,
    /// Requested replicas; for a job, required completions; unused for a global service.
    pub scale: u32,
    /// Who decides `scale`, if the spec has an autoscaling policy.
    #[serde(default, skip_serializing_if = "Autoscaling::is_default")]
    pub autoscaling: Autoscaling,
    /// Its address on the mesh, shared by all replicas; `None` without a mesh.
    #[serde(default)]
    #[serde(rename = "address")]
    pub virtual_address: Option<Ipv4Addr>,
    /// The service is being removed: its tasks are stopped, then the planner deletes it.
    #[serde(rename = "removed")]
    pub removing: bool,
    /// A one-off container. The project does not list it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_off: bool,
    /// Set for a scheduled job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<ScheduleCursor>,
    /// Set if this one-off service is a run of a scheduled job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<JobRun>,
    /// Failure history by slot.
    pub slots: OrdMap<Slot, SlotRecord>,
}

impl Service {
    /// The current spec.
    pub fn spec(&self) -> &Arc<ServiceSpec> {
        self.specs
            .get(&self.generation)
            .expect("the spec of the current generation is never dropped")
    }

    /// The spec of a generation; the current spec if that one was deleted.
    pub fn spec_at(&self, generation: u64) -> &Arc<ServiceSpec> {
        self.specs.get(&generation).unwrap_or_else(|| self.spec())
    }

    /// The policy that decides its size now; `None` if a user does.
    pub fn active_autoscale_policy(&self) -> Option<&crate::AutoscalePolicy> {
        self.spec().autoscale.as_ref().filter(|_| !self.autoscaling.fixed && !self.removing)
    }

    /// Whether it runs one replica on each node.
    pub fn is_global(&self) -> bool {
        self.spec().mode.is_global()
    }

    /// Display name: `project/service`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.project, self.name)
    }
}

/// State of a service's autoscaling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscaling {
    /// A user has fixed the number of replicas.
    pub fixed: bool,
    /// The autoscaler's change that led to the current size.
    pub last_resize: Option<LastResize>,
}

impl Autoscaling {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A change by the autoscaler, for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastResize {
    /// Replicas before.
    pub from: u32,
    /// Replicas after.
    pub to: u32,
    /// The figure that caused it.
    pub reason: String,
}

impl std::fmt::Display for LastResize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} → {}: {}", self.from, self.to, self.reason)
    }
}

/// Failure history of a slot. It is part of the state, so a new leader continues with the same back-off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotRecord {
    /// The last ended task that this record includes. If the slot's newest ended task is another one, the
    /// planner still has to record how it ended.
    #[serde(rename = "after")]
    pub last_ended_task: Option<TaskId>,
    /// Failures since the last stable run.
    #[serde(rename = "failures")]
    pub consecutive_failures: u32,
    /// Restarts in total.
    #[serde(rename = "restarts")]
    pub total_restarts: u32,
    /// Earliest time for the next task.
    pub not_before: Time,
    /// No further task is created: the slot has completed, or has used up the attempts of its restart policy.
    pub given_up: bool,
    /// The last recorded task ended with exit code 0.
    #[serde(default)]
    pub completed: bool,
    /// Consecutive failures by node. A replica that keeps failing on one node is moved to another.
    #[serde(rename = "failed_on")]
    pub failures_by_node: OrdMap<NodeId, u32>,
}

/// A named volume that is assigned to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Project and name.
    pub key: VolumeKey,
    /// The node that holds its data.
    pub home: NodeId,
    /// How it came into the cluster; `None` if it is recognized by its name alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<crate::VolumeOrigin>,
    /// Set once a task that uses the volume has started.
    #[serde(rename = "established")]
    pub may_hold_data: bool,
    /// The volume and its data are deleted as soon as no container uses it.
    #[serde(rename = "condemned")]
    pub pending_deletion: bool,
    /// Other nodes that may hold a volume of this name and must delete it too: each node that ran a global
    /// service or got a working copy has its own.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    #[serde(rename = "copies")]
    pub other_nodes: OrdSet<NodeId>,
    /// Set if it is a file or folder that the Compose file names by a path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<crate::Folder>,
}

impl Volume {
    /// Whether a node must delete its copy.
    pub fn is_pending_deletion_on(&self, node: NodeId) -> bool {
        self.pending_deletion && (self.home == node || self.other_nodes.contains(&node))
    }

    /// The volume after a node has deleted its copy; `None` if no other node has one.
    #[must_use]
    pub fn without_node(&self, node: NodeId) -> Option<Self> {
        let copies = self.other_nodes.without(&node);
        let folder = self.folder.as_ref().map(|f| f.with_nodes(|n| (n != node).then_some(n)));
        if self.home != node {
            return Some(Self { other_nodes: copies, folder, ..self.clone() });
        }
        let changed = self.changed_copies().find(|changed| *changed != node);
        let home = changed.or(copies.get_min().copied())?;
        Some(Self { home, other_nodes: copies.without(&home), folder, ..self.clone() })
    }

    /// The same volume after a node's ID changed.
    pub(crate) fn reassigned(&self, old: NodeId, new: NodeId) -> Self {
        let renamed = |node: NodeId| if node == old { new } else { node };
        let copies = self.other_nodes.iter().copied().map(renamed).collect();
        let folder = self.folder.as_ref().map(|f| f.with_nodes(|node| Some(renamed(node))));
        Self { home: renamed(self.home), other_nodes: copies, folder, ..self.clone() }
    }
}
