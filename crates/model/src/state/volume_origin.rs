//! The identity of a volume, and queries about the services and tasks that mount it.
//!
//! A name can outlive its data: a node that was removed while it was offline keeps its copy. Therefore the engine's
//! volume carries the log index of its creation as a label, and a node mounts no copy with another index.

use crate::{Service, State, Task, Volume, VolumeKey, VolumeSpec, WallTime};
use serde::{Deserialize, Serialize};

/// Key of the label that holds [`Volume::id`] on the engine's volume.
pub const VOLUME_ID_LABEL: &str = "cluster.volume-id";

/// How a volume came into the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeOrigin {
    /// The cluster created it, empty.
    Created {
        /// Log index of the creation.
        id: u64,
        /// Time of the creation, for display.
        at: WallTime,
    },
    /// It existed before. An engine cannot add labels later, so the volume is recognized by its name and home.
    Adopted {
        /// The engine's name for it.
        engine_name: String,
        /// The project owns the volume, so `down --volumes` deletes it.
        owned: bool,
        /// Time of the adoption, for display.
        at: WallTime,
    },
}

impl Volume {
    /// The identity that the engine's volume must carry; `None` if it is recognized by its name.
    pub fn id(&self) -> Option<u64> {
        match self.origin {
            Some(VolumeOrigin::Created { id, .. }) => Some(id),
            _ => None,
        }
    }

    /// The engine's name for an adopted volume.
    pub fn adopted_name(&self) -> Option<&str> {
        match &self.origin {
            Some(VolumeOrigin::Adopted { engine_name, .. }) => Some(engine_name),
            _ => None,
        }
    }

    /// The engine's name for an adopted volume that the cluster may delete.
    pub(crate) fn owned_adopted_name(&self) -> Option<&str> {
        let is_owned = matches!(self.origin, Some(VolumeOrigin::Adopted { owned: true, .. }));
        self.adopted_name().filter(|_| is_owned)
    }

    /// Whether the cluster chose a home for a new volume, and no container has started on it.
    pub fn is_never_used(&self) -> bool {
        self.id().is_some() && !self.may_hold_data && !self.pending_deletion
    }
}

impl VolumeSpec {
    /// Whether the data is in the engine's own folder on one node, and not on a share or in a folder of the host.
    pub fn is_plain(&self) -> bool {
        matches!(self.driver.as_str(), "" | "local") && self.options.is_empty()
    }
}

impl State {
    /// The volume as its deployed project declares it.
    pub fn declared_volume(&self, key: &VolumeKey) -> Option<&VolumeSpec> {
        self.projects.get(&key.project)?.volumes.get(&key.volume)
    }

    /// The volume as a node must create or find it: as declared, with its identity or its adopted name.
    pub(crate) fn volume_to_mount(&self, key: &VolumeKey) -> VolumeSpec {
        let mut spec = self.declared_volume(key).cloned().unwrap_or_default();
        let Some(volume) = self.volumes.get(key) else { return spec };
        spec.labels.extend(volume.id().map(|id| (VOLUME_ID_LABEL.to_owned(), id.to_string())));
        spec.name = volume.adopted_name().map(str::to_owned).or(spec.name);
        spec
    }

    /// Volumes whose only copy of data is on a node.
    pub fn data_on(&self, node: crate::NodeId) -> impl Iterator<Item = &VolumeKey> {
        let is_held = move |v: &&Volume| v.has_data_on(node) && !v.pending_deletion;
        self.volumes.values().filter(is_held).map(|v| &v.key)
    }

    /// Deployed services and one-off containers whose current spec mounts the volume.
    pub fn services_mounting<'a>(
        &'a self,
        key: &'a VolumeKey,
    ) -> impl Iterator<Item = &'a Service> {
        let of_project = self.services.values().filter(|s| s.project == key.project && !s.removing);
        of_project.filter(|s| !s.is_ended_run() && s.spec().volumes().any(|v| *v == key.volume))
    }

    /// Tasks on the volume's home that mount it and have not ended.
    pub fn tasks_mounting<'a>(&'a self, volume: &'a Volume) -> impl Iterator<Item = &'a Task> {
        self.tasks_on(volume.home).filter(|task| task.holds_resources()).filter(|task| {
            let service = self.service_of(task);
            service.project == volume.key.project
                && service.spec_at(task.generation).volumes().any(|v| *v == volume.key.volume)
        })
    }

    /// Whether a volume may lose its home without losing data: it was never used, and no task that is about to use it
    /// also mounts a volume with data. Nor may a task be about to use a share, where its successor would be a second writer.
    pub fn may_be_released(&self, volume: &Volume) -> bool {
        let has_data = |task: &Task| {
            let spec = self.service_of(task).spec_at(task.generation);
            let project = &volume.key.project;
            let keys =
                spec.volumes().map(|v| VolumeKey { project: project.clone(), volume: v.clone() });
            keys.filter_map(|key| self.volumes.get(&key)).any(|other| other.may_hold_data)
        };
        let is_plain = self.declared_volume(&volume.key).is_some_and(VolumeSpec::is_plain);
        volume.is_never_used()
            && self.tasks_mounting(volume).all(|task| is_plain && !has_data(task))
    }
}
