//! Specs: the desired state of projects and services, as users deploy them. The cluster never edits a spec.

mod autoscale;
mod calendar;
mod container;
mod engine_options;
mod hooks;
mod networks;
mod ports;
mod privileges;
mod schedule;
mod scheduling;
pub mod template;

pub use autoscale::*;
pub use calendar::*;
pub use container::*;
pub use engine_options::*;
pub use hooks::*;
pub use networks::*;
pub use ports::*;
pub use privileges::*;
pub use schedule::*;
pub use scheduling::*;

use crate::{
    ContentKey, ContentMount, ContentSource, HttpRule, ProjectName, ServiceName, VolumeName,
    WorkingCopy,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A project, as declared by its Compose files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectSpec {
    /// The project's name.
    pub name: ProjectName,
    /// Its services.
    pub services: BTreeMap<ServiceName, Arc<ServiceSpec>>,
    /// Its named volumes.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Secrets and configs that services use, and where their content comes from.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contents: BTreeMap<ContentKey, ContentSource>,
    /// Networks with settings of their own, by name in the Compose file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub networks: BTreeMap<String, NetworkSpec>,
    /// The canonical Compose document.
    pub source: String,
}

/// A named volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Volume driver; empty for the engine's default.
    pub driver: String,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// Labels on the volume.
    pub labels: BTreeMap<String, String>,
    /// Name in the container engine, instead of one derived from the project.
    pub name: Option<String>,
    /// The volume already exists; the cluster neither creates nor deletes it.
    pub external: bool,
}

/// A service: an entry under `services:`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// Spec of its containers.
    pub container: ContainerSpec,
    /// Replicated, global or a job, with the number of replicas.
    pub mode: ServiceMode,
    /// Set if the number of replicas follows the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<AutoscalePolicy>,
    /// Resources reserved and allowed per replica.
    pub resources: Resources,
    /// Constraints on the nodes.
    pub placement: Placement,
    /// When and how fast ended replicas are replaced.
    pub restart: RestartPolicy,
    /// How replicas are replaced after a deploy.
    pub update: UpdatePolicy,
    /// How replicas are replaced in a rollback; as `update` if not set.
    #[serde(default, skip_serializing_if = "UpdatePolicy::is_default")]
    pub rollback: UpdatePolicy,
    /// Published ports.
    pub ports: Vec<Port>,
    /// Names of its networks in the Compose file.
    pub networks: Vec<String>,
    /// Aliases and addresses on these networks.
    #[serde(default, skip_serializing_if = "Networking::is_default")]
    pub networking: Networking,
    /// DNS returns the addresses of the replicas instead of the service's virtual address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub round_robin: bool,
    /// Services of the same project whose names occur in this spec, on a shared network. Without a mesh,
    /// names do not resolve across hosts, so the planner places such services on the same node if they fit.
    #[serde(rename = "refers_to")]
    pub referenced_services: Vec<ServiceName>,
    /// Services of the same project that must reach a condition before a replica starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<Dependency>,
    /// Services of the same project whose containers this one shares. Replica `k` runs on the node of their
    /// replica `k`, starts after it, and is replaced together with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares_with: Vec<Share>,
    /// Sources of its bind mounts that exist on one node only. Set by the manager that proposes the deployment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_folders: Vec<crate::HostFolder>,
    /// Set if this is a one-time job or one-off container that belongs to another service. The Compose file
    /// does not list it as a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "once")]
    pub one_time_job: Option<OneTimeJob>,
    /// Set for a job that runs at certain times. `mode` then describes each run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// Container ports that receive a PROXY protocol header with the client's address. Applies to TCP ports
    /// in ingress mode.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(rename = "told")]
    pub proxy_protocol_ports: BTreeSet<u16>,
    /// Requests that the cluster's shared HTTP ports route to this service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub http: Vec<HttpRule>,
}

fn named_volume(mount: &Mount) -> Option<&VolumeName> {
    match &mount.source {
        MountSource::Volume(volume) => Some(volume),
        _ => None,
    }
}

/// Shares a namespace or the mounts of another service's container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The other service.
    pub service: ServiceName,
    /// What is shared.
    #[serde(rename = "what")]
    pub resource: SharedResource,
}

/// Part of a container that another container can share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedResource {
    /// The network namespace: both containers have one address.
    Network,
    /// The IPC namespace.
    Ipc,
    /// The PID namespace.
    Pid,
    /// The mounts (`volumes_from`).
    Volumes {
        /// Mounted read-only.
        read_only: bool,
    },
}

/// A service that must reach a condition before a replica starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// The other service.
    pub service: ServiceName,
    /// The condition.
    pub condition: DependencyCondition,
    /// Wait even if the other service does not exist or cannot start. Otherwise start without it.
    pub required: bool,
    /// Also restart this service when a deploy updates the other one.
    pub restart: bool,
}

/// Condition that a dependency must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DependencyCondition {
    /// A replica has been started.
    Started,
    /// Its replicas run and, if they have a health check, pass it.
    Healthy,
    /// Its replicas ended with exit code 0.
    Completed,
}

impl ServiceSpec {
    /// Named volumes and files of the project that it mounts writable. They tie a replica to the node that holds their data.
    pub fn writable_volumes(&self) -> impl Iterator<Item = &VolumeName> {
        let mounts = self.container.mounts.iter().filter(|m| !m.read_only);
        let copies = self.working_copies().filter(|copy| !copy.read_only);
        let folders = self.host_folders.iter().filter(|f| !f.read_only).map(|f| &f.volume);
        mounts.filter_map(named_volume).chain(copies.map(|copy| &copy.volume)).chain(folders)
    }

    /// All named volumes and host folders that it mounts, and all files of the project that a service can write to.
    pub fn volumes(&self) -> impl Iterator<Item = &VolumeName> {
        let copies = self.working_copies().map(|copy| &copy.volume);
        let folders = self.host_folders.iter().map(|folder| &folder.volume);
        self.container.mounts.iter().filter_map(named_volume).chain(copies).chain(folders)
    }

    /// The files of the project that it mounts and that a service can write to.
    pub fn working_copies(&self) -> impl Iterator<Item = &WorkingCopy> {
        self.container.files.iter().filter_map(ContentMount::working_copy)
    }

    /// Whether it mounts the volume as a working copy of shipped files, which may become portable.
    pub fn has_shipped_copy(&self, volume: &VolumeName) -> bool {
        self.working_copies().any(|copy| copy.volume == *volume && !copy.is_data)
    }

    /// Whether it mounts a named volume writable.
    pub fn is_stateful(&self) -> bool {
        self.writable_volumes().next().is_some()
    }

    /// Returns the container port behind a published port of any generation of the service.
    ///
    /// If the service publishes the same port on several addresses, the entry with the same address is
    /// preferred, then one that listens on all addresses or has the same container port. So a change of
    /// addresses never exposes a container port on an address for which it was not published.
    pub fn target_port_for(&self, port_of_route: &Port) -> Option<u16> {
        let behind = |p: &&Port| {
            p.is_ingress()
                && (p.published, p.protocol) == (port_of_route.published, port_of_route.protocol)
                && (p.host_ip.is_none_or(|ip| Some(ip) == port_of_route.host_ip)
                    || p.target == port_of_route.target)
        };
        let same = |p: &&Port| behind(p) && p.host_ip == port_of_route.host_ip;
        self.ports.iter().find(same).or_else(|| self.ports.iter().find(behind)).map(|p| p.target)
    }

    /// Ports that are published on the replica's own node only.
    pub fn host_ports(&self) -> impl Iterator<Item = &Port> {
        self.ports.iter().filter(|p| p.mode == PortMode::Host)
    }

    /// The effective restart condition. A job's replica that exited with code 0 is never restarted.
    pub fn restart_condition(&self) -> RestartCondition {
        match self.restart.condition {
            RestartCondition::Any | RestartCondition::UnlessCompleted if self.mode.is_job() => {
                RestartCondition::OnFailure
            }
            condition => condition,
        }
    }

    /// Whether the service repeats a piece of work at intervals: it is always restarted, after a delay longer
    /// than the default, and has no clients that would miss it in between.
    pub fn is_periodic(&self) -> bool {
        self.restart_condition() == RestartCondition::Any
            && self.restart.delay > RestartPolicy::default().delay
            && self.ports.is_empty()
            && self.http.is_empty()
    }

    /// Whether the old task of a slot must end before the new one starts, regardless of the update order.
    /// This is so if both would use the same writable volume, writable bind mount, host port or shared
    /// container, and for jobs, whose work would be done twice.
    pub fn forbids_overlap(&self) -> bool {
        let writes_bind = self
            .container
            .mounts
            .iter()
            .any(|m| !m.read_only && matches!(m.source, MountSource::Bind(_)));
        self.mode.is_job()
            || !self.shares_with.is_empty()
            || self.is_stateful()
            || writes_bind
            || self.host_ports().next().is_some()
    }
}
