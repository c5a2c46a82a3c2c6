//! Commands about volumes: a user creates, adopts or removes one, and the planner releases an unused home.

use super::Now;
use crate::feature_level::VOLUME_IDENTITY;
use crate::{
    Cause, ChangeVolume, Deploy, Event, Mount, MountSource, NodeId, Outcome, Refusal, ServiceId,
    State, TaskId, Volume, VolumeAction, VolumeEvent, VolumeKey, VolumeOrigin, VolumeRefusal,
};
use imbl::OrdSet;

impl State {
    pub(super) fn change_volume(
        &mut self,
        now: Now,
        change: &ChangeVolume,
    ) -> Result<Outcome, Refusal> {
        let key = &change.volume;
        let created = VolumeOrigin::Created { id: now.index, at: now.wall };
        let (volume, event) = match &change.action {
            VolumeAction::Create { node } => {
                (self.new_volume(key, *node, created)?, VolumeEvent::Created)
            }
            VolumeAction::Adopt { node, engine_name, owned } => {
                let (engine_name, owned) = (engine_name.clone(), *owned);
                let origin = VolumeOrigin::Adopted { engine_name, owned, at: now.wall };
                let volume = self.new_volume(key, *node, origin)?;
                (Volume { may_hold_data: true, ..volume }, VolumeEvent::Adopted)
            }
            VolumeAction::Recreate => {
                let known = self.known_volume(key)?.clone();
                (
                    Volume { may_hold_data: false, origin: Some(created), ..known },
                    VolumeEvent::Created,
                )
            }
            VolumeAction::Remove => {
                let known = self.known_volume(key)?.clone();
                if let Some(service) = self.services_mounting(key).next() {
                    let (volume, service) = (key.clone(), service.name.clone());
                    return Err(Refusal::Volume(VolumeRefusal::Mounted { volume, service }));
                }
                self.remove_runs_mounting(key);
                (Volume { pending_deletion: true, ..known }, VolumeEvent::Removed)
            }
        };
        let node = self.node_name(volume.home);
        self.volumes.insert(key.clone(), volume);
        self.retry_services_mounting(key);
        self.record_event(now, Event::VolumeChanged { volume: key.clone(), node, change: event });
        Ok(Outcome::Done)
    }

    /// Keeps `down --volumes` from deleting adopted volumes that the Compose file declares as external.
    pub(super) fn disown_external_volumes(&mut self, deploy: &Deploy) {
        for (volume, _) in deploy.spec.volumes.iter().filter(|(_, spec)| spec.external) {
            let key = VolumeKey { project: deploy.spec.name.clone(), volume: volume.clone() };
            let origin = self.volumes.get_mut(&key).and_then(|known| known.origin.as_mut());
            if let Some(VolumeOrigin::Adopted { owned, .. }) = origin {
                *owned = false;
            }
        }
    }

    /// Removes the ended runs of scheduled jobs whose containers still mount the volume.
    fn remove_runs_mounting(&mut self, key: &VolumeKey) {
        let runs = self.one_offs_of(&key.project).filter(|s| s.is_ended_run());
        let runs = runs.filter(|s| s.spec().volumes().any(|v| *v == key.volume));
        for id in runs.map(|s| s.id).collect::<Vec<_>>() {
            self.mark_removing(id);
        }
    }

    fn known_volume(&self, key: &VolumeKey) -> Result<&Volume, Refusal> {
        self.volumes.get(key).ok_or_else(|| Refusal::Volume(VolumeRefusal::NotFound(key.clone())))
    }

    /// Returns the record of an empty volume on `home`. It may replace a record without data.
    fn new_volume(
        &self,
        key: &VolumeKey,
        home: NodeId,
        origin: VolumeOrigin,
    ) -> Result<Volume, Refusal> {
        if !self.nodes.contains_key(&home) {
            return Err(Refusal::NodeNotFound(home));
        }
        if let Some(known) = self.volumes.get(key) {
            let volume = key.clone();
            if known.may_hold_data || known.pending_deletion {
                let node = self.nodes[&known.home].name.clone();
                return Err(Refusal::Volume(VolumeRefusal::AlreadyExists { volume, node }));
            }
            if let Some(task) = self.tasks_mounting(known).next() {
                let service = self.service_of(task).name.clone();
                return Err(Refusal::Volume(VolumeRefusal::InUse { volume, service }));
            }
        }
        Ok(Volume {
            key: key.clone(),
            home,
            origin: Some(origin),
            may_hold_data: false,
            pending_deletion: false,
            other_nodes: OrdSet::new(),
            folder: self.new_folder(key),
        })
    }

    /// Ends the back-off of replicas that may have failed because of the volume.
    fn retry_services_mounting(&mut self, key: &VolumeKey) {
        let ids: Vec<ServiceId> = self.services_mounting(key).map(|s| s.id).collect();
        for id in ids {
            let service = &mut self.services[&id];
            service.reset_failures();
            let slots: Vec<_> = service.slots.keys().copied().collect();
            for slot in slots {
                let record = &mut service.slots[&slot];
                record.not_before = record.not_before.min(self.now);
            }
        }
    }

    /// The origin of a volume that the planner assigns now. Volumes get no identity while older managers would drop
    /// it, or if copies without one are expected: external volumes, folders, and volumes of global services.
    pub(super) fn origin_of_new_volume(&self, now: Now, key: &VolumeKey) -> Option<VolumeOrigin> {
        let is_named =
            |mount: &Mount| matches!(&mount.source, MountSource::Volume(v) if *v == key.volume);
        let is_own = self.declared_volume(key).is_some_and(|spec| !spec.external)
            && self.services_mounting(key).any(|s| s.spec().container.mounts.iter().any(is_named));
        let services = self.services.values().filter(|s| s.project == key.project);
        let mut global =
            services.flat_map(|s| s.specs.values()).filter(|spec| spec.mode.is_global());
        let is_on_every_node = global.any(|spec| spec.volumes().any(|v| *v == key.volume));
        (self.feature_level >= VOLUME_IDENTITY && is_own && !is_on_every_node)
            .then_some(VolumeOrigin::Created { id: now.index, at: now.wall })
    }

    /// Forgets the home of a volume that was never used, and stops the tasks that were about to use it.
    pub(super) fn release_volume(&mut self, now: Now, key: &VolumeKey, id: u64) -> bool {
        let volume =
            self.volumes.get(key).filter(|v| v.id() == Some(id) && self.may_be_released(v));
        let Some(volume) = volume.cloned() else { return false };
        let tasks: Vec<TaskId> = self.tasks_mounting(&volume).map(|task| task.id).collect();
        for task in tasks {
            self.stop_task(now, task, &Cause::NodeLost(volume.home));
        }
        self.volumes.remove(key);
        let (node, change) = (self.node_name(volume.home), VolumeEvent::Released);
        self.record_event(now, Event::VolumeChanged { volume: key.clone(), node, change });
        true
    }
}
