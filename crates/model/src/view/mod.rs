//! Views: the part of the state that one node needs. A manager sends each node its view whenever it changes.

mod http;
mod https;
mod routes;

pub use http::*;
pub use https::*;
pub use routes::*;

use crate::mesh::Networks;
use crate::{
    Availability, ClusterId, DesiredState, Image, MeshKey, MeshView, NetworkAttachment, Node,
    NodeId, NodeName, Port, ProjectName, Protocol, Readiness, Role, Service, ServiceId,
    ServiceName, ServiceSpec, Slot, State, Task, TaskId, TaskState, Time, VolumeKey, VolumeSpec,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

/// Everything that one node needs to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// The cluster.
    #[serde(rename = "cluster")]
    pub cluster_id: ClusterId,
    /// Log index of the state it was taken from. A node rejects views older than the newest it has received.
    pub index: u64,
    /// Cluster time of the last applied entry.
    pub now: Time,
    /// The node that receives the view.
    pub node: NodeId,
    /// The node's tasks, including ended ones, whose containers are kept for their logs.
    pub tasks: Vec<Assignment>,
    /// Published TCP ports of the whole cluster.
    #[serde(rename = "routes")]
    pub tcp_routes: Arc<Vec<PortRoute>>,
    /// Published UDP ports. They are a separate list because older releases treat every entry of `tcp_routes`
    /// as TCP. Missing in views from older managers.
    #[serde(default)]
    #[serde(rename = "datagrams")]
    pub udp_routes: Arc<Vec<PortRoute>>,
    /// HTTP routes of the whole cluster. Missing in views from older managers.
    #[serde(default)]
    #[serde(rename = "sites")]
    pub http_routes: Arc<Vec<HttpRoute>>,
    /// All nodes, including the receiver.
    pub nodes: Arc<Vec<Peer>>,
    /// Working copies on the node that containers may still change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub watched_copies: Vec<crate::WatchedCopy>,
    /// Volumes that the node must delete as soon as no container uses them.
    #[serde(rename = "condemned")]
    pub volumes_to_delete: Vec<VolumeKey>,
    /// The engine's names for those of them that were adopted, and so lack the cluster's labels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adopted_to_delete: Vec<(VolumeKey, String)>,
    /// The container network that spans the hosts; `None` if each host has its own networks only.
    #[serde(default)]
    pub mesh: Option<MeshView>,
}

/// A task assigned to the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The task.
    pub task: TaskId,
    /// Its project.
    pub project: ProjectName,
    /// Its service.
    pub service: ServiceName,
    /// Its slot.
    pub slot: Slot,
    /// The generation of its spec.
    pub generation: u64,
    /// Whether the task should run.
    #[serde(rename = "wanted")]
    pub desired_state: DesiredState,
    /// The lifecycle state that the cluster has recorded.
    pub state: TaskState,
    /// Its spec.
    pub spec: Arc<ServiceSpec>,
    /// Named volumes that it mounts.
    pub volumes: BTreeMap<crate::VolumeName, VolumeSpec>,
    /// Volumes that may hold data already. If one is missing on the node, the agent must not create an empty
    /// one instead.
    #[serde(rename = "established")]
    pub volumes_with_data: BTreeSet<crate::VolumeName>,
    /// The service's ID. Missing in views from older managers, and in views that older releases stored.
    #[serde(default)]
    pub service_id: Option<ServiceId>,
    /// The node; missing where `service_id` is.
    #[serde(default)]
    pub node: Option<NodeRef>,
    /// Containers of other services on this node that it shares.
    #[serde(default)]
    #[serde(rename = "shares")]
    pub shared_containers: Vec<SharedContainer>,
    /// Its address and subnet on the mesh; `None` without a mesh or if it has no address of its own.
    #[serde(default)]
    #[serde(rename = "attachment")]
    pub network: Option<NetworkAttachment>,
    /// The task should stop, and its successor starts only after it has ended.
    #[serde(default)]
    #[serde(rename = "awaited")]
    pub blocks_replacement: bool,
    /// Registry credentials for its images, by registry. They are encrypted in the state, decrypted by the
    /// manager that sends the view, and never written to disk.
    #[serde(default)]
    pub logins: BTreeMap<String, RegistryLogin>,
}

/// ID and name of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRef {
    /// Its identity.
    pub id: NodeId,
    /// Its name.
    pub name: NodeName,
}

/// A container of another service that a task shares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedContainer {
    /// What is shared.
    #[serde(rename = "what")]
    pub resource: crate::SharedResource,
    /// The task that runs the container; `None` if there is none, in which case the sharing task cannot
    /// start.
    #[serde(rename = "of")]
    pub task: Option<TaskId>,
}

/// Registry credentials. The `Debug` form omits them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryLogin(pub Vec<u8>);

impl std::fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RegistryLogin(..)")
    }
}

impl Assignment {
    /// Credentials for the registry of an image.
    pub fn login_for(&self, image: &Image) -> Option<&RegistryLogin> {
        self.logins.get(registry(&image.reference))
    }

    /// The replica's display name, such as `shop/web.2`.
    pub fn replica(&self) -> String {
        format!("{}/{}.{}", self.project, self.service, self.slot)
    }
}

/// A node, as other nodes see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its identity.
    pub id: NodeId,
    /// Its name.
    pub name: NodeName,
    /// Manager or worker.
    pub role: Role,
    /// Readiness according to the leader.
    pub readiness: Readiness,
    /// Address of its gRPC API.
    #[serde(rename = "control")]
    pub control_address: SocketAddr,
    /// Address of its edge proxy.
    #[serde(rename = "edge")]
    pub edge_address: SocketAddr,
    /// Its public key on an encrypted mesh, if it has reported one.
    #[serde(default)]
    pub mesh_key: Option<MeshKey>,
}

/// The parts of a view that are the same for all nodes, computed once per state.
#[derive(Clone, Debug)]
pub struct ClusterView {
    tcp_routes: Arc<Vec<PortRoute>>,
    udp_routes: Arc<Vec<PortRoute>>,
    http_routes: Arc<Vec<HttpRoute>>,
    nodes: Arc<Vec<Peer>>,
    networks: Networks,
}

impl State {
    /// Computes the common parts of all views. Cost: one pass over the services with published ports and,
    /// with a mesh, over all tasks.
    pub fn cluster_view(&self) -> ClusterView {
        ClusterView {
            tcp_routes: Arc::new(self.routes(Protocol::Tcp)),
            udp_routes: Arc::new(self.routes(Protocol::Udp)),
            http_routes: Arc::new(self.http_routes()),
            nodes: Arc::new(self.nodes.values().map(peer).collect()),
            networks: self.networks(),
        }
    }

    /// Builds the view for a node. Cost: one pass over the node's tasks.
    pub fn view_for(&self, node: NodeId, shared: &ClusterView) -> NodeView {
        let to_delete = || self.volumes.values().filter(|v| v.is_pending_deletion_on(node));
        NodeView {
            cluster_id: self.cluster_id(),
            index: self.index,
            now: self.now,
            node,
            tasks: self.tasks_on(node).map(|t| self.assignment(t)).collect(),
            tcp_routes: Arc::clone(&shared.tcp_routes),
            udp_routes: Arc::clone(&shared.udp_routes),
            http_routes: Arc::clone(&shared.http_routes),
            watched_copies: self.watched_copies(node),
            nodes: Arc::clone(&shared.nodes),
            volumes_to_delete: to_delete().map(|v| v.key.clone()).collect(),
            adopted_to_delete: to_delete()
                .filter(|v| v.home == node)
                .filter_map(|v| Some((v.key.clone(), v.owned_adopted_name()?.to_owned())))
                .collect(),
            mesh: self.mesh_view(node, &shared.networks),
        }
    }

    fn assignment(&self, task: &Task) -> Assignment {
        let service = self.service_of(task);
        let spec = Arc::clone(service.spec_at(task.generation));
        let project = self.projects.get(&service.project);
        let declared = |v: &crate::VolumeName| {
            self.volume_to_mount(&VolumeKey { project: service.project.clone(), volume: v.clone() })
        };
        let held = |v: &crate::VolumeName| {
            let key = VolumeKey { project: service.project.clone(), volume: v.clone() };
            self.volumes.get(&key).is_some_and(|v| v.has_data_on(task.node))
        };
        let login = |image: &Image| {
            let registry = registry(&image.reference);
            let sealed = project?.logins.get(registry)?;
            Some((registry.to_owned(), RegistryLogin(sealed.clone())))
        };
        Assignment {
            task: task.id,
            project: service.project.clone(),
            service: service.name.clone(),
            slot: task.slot,
            generation: task.generation,
            desired_state: task.desired_state,
            state: task.state.clone(),
            volumes: spec.volumes().map(|v| (v.clone(), declared(v))).collect(),
            volumes_with_data: spec.volumes().filter(|v| held(v)).cloned().collect(),
            service_id: Some(service.id),
            node: self.nodes.get(&task.node).map(|n| NodeRef { id: n.id, name: n.name.clone() }),
            shared_containers: spec
                .shares_with
                .iter()
                .map(|share| self.used(task, service, share))
                .collect(),
            network: self.attachment(task),
            blocks_replacement: self.blocks_replacement(service, task),
            logins: spec.container.images().filter_map(login).collect(),
            spec,
        }
    }

    /// Whether the successor of a task has to wait for its end, while no other replica of the service serves
    /// clients. The agent then stops the task without delay.
    fn blocks_replacement(&self, service: &Service, task: &Task) -> bool {
        let filled = match task.slot {
            Slot::Number(n) => n <= service.scale,
            Slot::Node(n) => {
                self.nodes.get(&n).is_some_and(|n| n.availability == Availability::Active)
            }
        };
        task.desired_state == DesiredState::Stop
            && !task.state.has_ended()
            && filled
            && !service.removing
            && !self.tasks_in(service.id, task.slot).any(Task::is_active)
            && !self.tasks_of(service.id).any(|t| t.is_active() && t.state == TaskState::Running)
    }

    /// Finds the task whose container is shared: the newest task of the same slot on the same node that is
    /// older than `task`.
    fn used(&self, task: &Task, service: &crate::Service, share: &crate::Share) -> SharedContainer {
        let other = self.service(&service.project, &share.service);
        let tasks = other.into_iter().flat_map(|other| self.tasks_in(other.id, task.slot));
        let before = tasks.filter(|t| t.node == task.node && t.id < task.id);
        SharedContainer { resource: share.resource, task: before.map(|t| t.id).last() }
    }

    /// Services that may have connections. Services that are being removed come last: if two services have
    /// the same port, new connections go to the first, and the other keeps its open ones.
    pub(crate) fn services_with_connections(&self) -> impl Iterator<Item = &Service> {
        let there = self.services.values().filter(|s| !s.removing);
        let left = |s: &&Service| s.removing && self.tasks_of(s.id).next().is_some();
        there.chain(self.services.values().filter(left))
    }

    /// Ports of one protocol that are published on every node, with the replicas behind them.
    fn routes(&self, protocol: Protocol) -> Vec<PortRoute> {
        let mut routes = Vec::new();
        for service in self.services_with_connections() {
            let served = self.has_serving_replica(service.id);
            let ports = service.spec().ports.iter();
            let ports = ports.filter(|p| p.is_ingress() && p.protocol == protocol);
            routes.extend(ports.map(|port| {
                PortRoute {
                    project: service.project.clone(),
                    service: service.name.clone(),
                    port: *port,
                    backends: self
                        .tasks_of(service.id)
                        .filter_map(|task| self.backend(service, task, port, served))
                        .collect(),
                    unavailable: !self.expects_replica(service),
                }
            }));
        }
        routes
    }

    /// The task as a backend of a published port; `None` if its generation does not publish the port.
    fn backend(
        &self,
        service: &Service,
        task: &Task,
        port: &Port,
        served: bool,
    ) -> Option<Backend> {
        let node = self.nodes.get(&task.node)?;
        let holds_connections = matches!(task.state, TaskState::Running | TaskState::Stopping);
        let address = task.address.filter(|_| holds_connections)?;
        let spec = service.spec_at(task.generation);
        let target = spec.target_port_for(port)?;
        Some(Backend {
            task: task.id,
            node: node.id,
            address,
            target_port: Some(target),
            proxy_protocol: port.protocol == Protocol::Tcp
                && spec.proxy_protocol_ports.contains(&target),
            accepts_connections: self.accepts_connections(task, served),
        })
    }

    /// Whether a replica of the service is running, starting or being replaced. A connection may wait for it.
    pub(crate) fn expects_replica(&self, service: &Service) -> bool {
        let expected = |task: &Task| {
            let record = service.slots.get(&task.slot);
            !task.state.has_ended() || record.is_none_or(|record| !record.given_up)
        };
        !service.removing
            && (service.is_global() || service.scale > 0)
            && self.tasks_of(service.id).any(expected)
    }

    /// Whether a replica of the service is serving, as far as the cluster knows.
    pub(crate) fn has_serving_replica(&self, service: ServiceId) -> bool {
        let is_known =
            |n: &Node| n.readiness != Readiness::Lost && n.engine_unavailable_since.is_none();
        let known = |t: &Task| self.nodes.get(&t.node).is_some_and(is_known);
        self.tasks_of(service).any(|t| t.is_serving() && known(t))
    }

    /// Whether a task receives new connections: it is serving and its node is ready.
    ///
    /// A new task without a health check may not be listening yet, so it receives none while the task that it
    /// replaces is still serving. If no replica of the service is serving, tasks that now fail their health
    /// check receive connections after all: the check itself may be too slow.
    pub(crate) fn accepts_connections(&self, task: &Task, served: bool) -> bool {
        let heard =
            |t: &Task| self.nodes.get(&t.node).is_some_and(|n| n.readiness == Readiness::Ready);
        let serves = |t: &Task| t.is_serving() && heard(t);
        // Compare task IDs, not generations: in a rollback the new task has the lower generation.
        let replaces = |t: &Task| t.id < task.id && t.generation != task.generation && serves(t);
        if task.is_active() && task.state == TaskState::Running && !task.healthy {
            return heard(task) && !served;
        }
        serves(task)
            && (task.has_health_check || !self.tasks_in(task.service, task.slot).any(replaces))
    }
}

/// The registry of an image reference: the part before the first slash if it looks like a host name, else
/// `docker.io`.
pub fn registry(reference: &str) -> &str {
    match reference.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => "docker.io",
    }
}

fn peer(node: &Node) -> Peer {
    Peer {
        id: node.id,
        name: node.name.clone(),
        role: node.role,
        readiness: node.readiness,
        control_address: node.control_address(),
        edge_address: node.edge_address(),
        mesh_key: node.info.mesh_key,
    }
}
