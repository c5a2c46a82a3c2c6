//! The replicated state: every object the cluster knows, and queries on it.
//!
//! Collections are persistent maps, so a clone is cheap: the planner, views, reads and snapshots each take
//! their own and nobody holds a lock. Only [`State::apply`] changes a state.

mod certificates;
mod content;
mod folder;
mod image;
mod job_run;
mod node;
mod orphans;
mod rebalancing;
mod rollout;
mod service;
mod task;
mod volume_origin;

pub use certificates::*;
pub use content::*;
pub use folder::*;
pub use image::*;
pub use job_run::*;
pub use node::*;
pub use orphans::*;
pub use rebalancing::*;
pub use rollout::*;
pub use service::*;
pub use task::*;
pub use volume_origin::*;

use crate::limits::MAX_TASKS_PER_NODE;
use crate::{
    ClusterId, EventRecord, JoinToken, Mesh, NetworkSet, NodeId, NodeName, Outcome, Privilege,
    ProjectName, RequestId, ServiceId, ServiceName, Slot, Subnet, TaskId, Time, VolumeKey,
};
use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};

/// Identity and cluster-wide settings, set when the cluster is created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The cluster's identity.
    pub id: ClusterId,
    /// Certificate of the cluster's certificate authority, PEM.
    pub authority: String,
    /// Private key of the authority, encrypted with the cluster key.
    pub sealed_key: Vec<u8>,
    /// Join token for managers.
    pub manager_token: JoinToken,
    /// Join token for workers.
    pub worker_token: JoinToken,
    /// Number of Raft voters to maintain; odd.
    pub voter_count: u32,
    /// The container network that spans the hosts; `None` if each host has its own networks only.
    #[serde(default)]
    pub mesh: Option<Mesh>,
    /// Former IDs and the names of managers that a recovery marked as lost and renumbered. If such a manager
    /// comes back, it is told to rejoin.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "former")]
    pub renumbered_managers: OrdMap<NodeId, NodeName>,
    /// Log indexes that recoveries skipped: the first and the last of each range. A node whose ID lies in
    /// such a range joined a log that continued elsewhere, so its absence from `nodes` does not mean that it
    /// was removed.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "skipped")]
    pub skipped_indexes: OrdMap<u64, u64>,
}

/// The replicated state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// Index of the last applied entry.
    pub index: u64,
    /// Cluster time of the last applied entry.
    pub now: Time,
    /// The highest feature level that all nodes supported at the same time. It never decreases, and a node
    /// with a lower level cannot join.
    #[serde(rename = "level")]
    pub feature_level: u32,
    /// `None` until the cluster is created.
    pub cluster: Option<Cluster>,
    /// All nodes.
    pub nodes: OrdMap<NodeId, Node>,
    /// The Raft voters that the planner wants; `consensus` adjusts the membership to them.
    pub voters: OrdSet<NodeId>,
    /// Projects by name.
    pub projects: OrdMap<ProjectName, Project>,
    /// Host access granted to projects, whether they are deployed or not.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "policies")]
    pub granted_privileges: OrdMap<ProjectName, OrdSet<Privilege>>,
    /// Services, including those that are being removed.
    pub services: OrdMap<ServiceId, Service>,
    /// Tasks, including ended ones until the planner deletes them.
    pub tasks: OrdMap<TaskId, Task>,
    /// The setting and the progress of rebalancing.
    #[serde(default, skip_serializing_if = "Rebalancing::is_default")]
    pub rebalancing: Rebalancing,
    /// Volumes that are assigned to a node.
    pub volumes: OrdMap<VolumeKey, Volume>,
    /// Images that nodes cannot pull, by [`crate::Image::identifier`].
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub local_images: OrdMap<String, LocalImage>,
    /// Content of secrets and configs, kept while a spec or an external secret or config refers to it.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub contents: OrdMap<ContentId, Content>,
    /// Secrets and configs that belong to no project.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "externals")]
    pub external_contents: OrdMap<ContentKey, ExternalContent>,
    /// The ACME account, and the certificates obtained with it.
    #[serde(default, skip_serializing_if = "Certificates::is_empty")]
    pub certificates: Certificates,
    /// Subnets of the containers that are on their project's default network only, by project and node. A
    /// subnet is released with the project's last service, or with its node.
    #[serde(default)]
    #[serde(rename = "subnets")]
    pub default_network_subnets: OrdMap<ProjectName, OrdMap<NodeId, Subnet>>,
    /// The same for every other set of networks.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "network_sets")]
    pub network_set_subnets: OrdMap<NetworkSet, OrdMap<NodeId, Subnet>>,
    /// Recent requests and their outcomes, so that a retry is answered without being applied again.
    pub requests: OrdMap<RequestId, Outcome>,
    /// Recent events, oldest first.
    pub events: Vector<EventRecord>,
    #[serde(skip)]
    pub(crate) by_node: OrdMap<NodeId, OrdSet<TaskId>>,
    #[serde(skip)]
    pub(crate) by_slot: OrdSet<(ServiceId, Slot, TaskId)>,
}

const FIRST: TaskId = TaskId { index: 0, position: 0 };
const LAST: TaskId = TaskId { index: u64::MAX, position: u32::MAX };

impl State {
    /// Rebuilds the indexes that are not stored. Call it once after loading a state.
    #[must_use]
    pub fn with_indexes(mut self) -> Self {
        self.by_node = OrdMap::new();
        for task in self.tasks.values() {
            self.by_node.entry(task.node).or_default().insert(task.id);
        }
        self.by_slot = self.tasks.values().map(|t| (t.service, t.slot, t.id)).collect();
        self
    }

    /// Identity of the cluster; empty until it is created.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster.as_ref().map(|c| c.id.clone()).unwrap_or_default()
    }

    /// Tasks of a node, oldest first.
    pub fn tasks_on(&self, node: NodeId) -> impl Iterator<Item = &Task> {
        self.by_node.get(&node).into_iter().flatten().filter_map(|id| self.tasks.get(id))
    }

    /// Tasks of a service, by slot, and oldest first within a slot.
    pub fn tasks_of(&self, service: ServiceId) -> impl Iterator<Item = &Task> {
        let (low, high) = (Slot::Number(0), Slot::Node(NodeId(u64::MAX)));
        self.by_slot
            .range((service, low, FIRST)..=(service, high, LAST))
            .filter_map(|(_, _, id)| self.tasks.get(id))
    }

    /// Tasks of one slot, oldest first.
    pub fn tasks_in(&self, service: ServiceId, slot: Slot) -> impl Iterator<Item = &Task> {
        self.by_slot
            .range((service, slot, FIRST)..=(service, slot, LAST))
            .filter_map(|(_, _, id)| self.tasks.get(id))
    }

    /// The service of a task. A service is deleted after its last task, so it always exists.
    pub fn service_of(&self, task: &Task) -> &Service {
        self.services.get(&task.service).expect("a service is dropped after its last task")
    }

    /// Finds a service by name, unless it is being removed.
    pub fn service(&self, project: &ProjectName, service: &ServiceName) -> Option<&Service> {
        self.services.get(self.projects.get(project)?.services.get(service)?)
    }

    /// Finds a node by name.
    pub fn node_named(&self, name: &NodeName) -> Option<&Node> {
        self.nodes.values().find(|n| n.name == *name)
    }

    /// The replica's display name, such as `shop/web.2`; for a global service, `shop/web.host1`.
    pub fn replica_name(&self, task: &Task) -> String {
        let service = self.service_of(task);
        match task.slot {
            Slot::Number(n) => format!("{}.{n}", service.full_name()),
            Slot::Node(n) => format!("{}.{}", service.full_name(), self.node_name(n)),
        }
    }

    /// The node's name; `node` and its ID if the node was removed.
    pub fn node_name(&self, node: NodeId) -> String {
        self.nodes.get(&node).map_or_else(|| format!("node{node}"), |n| n.name.to_string())
    }

    /// Managers, in order of their IDs.
    pub fn managers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|n| n.role == Role::Manager)
    }

    /// Returns the number of ready voters and the number needed for a quorum, as if `without` had been
    /// removed.
    pub fn quorum_without(&self, without: Option<NodeId>) -> (u32, u32) {
        let rest: Vec<NodeId> =
            self.voters.iter().copied().filter(|v| Some(*v) != without).collect();
        let ready =
            |id: &&NodeId| self.nodes.get(*id).is_some_and(|n| n.readiness == Readiness::Ready);
        (rest.iter().filter(ready).count() as u32, rest.len() as u32 / 2 + 1)
    }

    /// The newest task of a slot.
    pub(crate) fn newest_in(&self, service: ServiceId, slot: Slot) -> Option<TaskId> {
        let (s, at, task) = self.by_slot.get_prev(&(service, slot, LAST))?;
        (*s == service && *at == slot).then_some(*task)
    }

    /// A cheap check that a node is below its task limit, ended tasks included. `false` means that the caller
    /// has to count.
    pub(crate) fn has_few_tasks(&self, node: NodeId) -> bool {
        self.by_node.get(&node).is_none_or(|tasks| tasks.len() < MAX_TASKS_PER_NODE)
    }

    pub(crate) fn insert_task(&mut self, task: Task) {
        self.by_node.entry(task.node).or_default().insert(task.id);
        self.by_slot.insert((task.service, task.slot, task.id));
        self.tasks.insert(task.id, task);
    }

    pub(crate) fn remove_task(&mut self, id: TaskId) {
        if let Some(task) = self.tasks.remove(&id) {
            if let Some(tasks) = self.by_node.get_mut(&task.node) {
                tasks.remove(&id);
                if tasks.is_empty() {
                    self.by_node.remove(&task.node);
                }
            }
            self.by_slot.remove(&(task.service, task.slot, id));
        }
    }
}
