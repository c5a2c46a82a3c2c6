//! Changes to volumes that are files or folders: their first record, their copies, and the nodes' reports about them.

use super::Now;
use crate::{
    ContentMount, CopyReport, CopyState, Event, Folder, HostFolder, NodeId, Outcome, ProjectSpec,
    ServiceId, ServiceSpec, State, Volume, VolumeKey, VolumeName,
};
use imbl::OrdSet;

impl State {
    /// Returns the first record of a volume, if services mount it as a file or folder.
    pub(super) fn new_folder(&self, key: &VolumeKey) -> Option<Folder> {
        let mut services =
            self.services.values().filter(|s| s.project == key.project && !s.removing);
        services.find_map(|service| folder_in(service.spec(), &key.volume))
    }

    /// Records the homes of existing host folders. Portable volumes that now count as data get a home again.
    pub(super) fn record_folders(&mut self, now: Now, spec: &ProjectSpec) {
        let key =
            |volume: &VolumeName| VolumeKey { project: spec.name.clone(), volume: volume.clone() };
        for service in spec.services.values() {
            for folder in &service.host_folders {
                self.record_host_folder(now, key(&folder.volume), folder);
            }
            for copy in service.working_copies().filter(|copy| copy.is_data) {
                if let Some(volume) = self.volumes.get_mut(&key(&copy.volume))
                    && volume.is_portable()
                    && let Some(folder) = &mut volume.folder
                {
                    (folder.allows_copies, volume.may_hold_data) = (false, false);
                }
            }
        }
    }

    fn record_host_folder(&mut self, now: Now, key: VolumeKey, folder: &HostFolder) {
        let Some(home) = folder.node.and_then(|node| self.nodes.get(&node)) else { return };
        if self.volumes.contains_key(&key) {
            return;
        }
        let node = home.name.clone();
        let volume = Volume {
            key: key.clone(),
            home: home.id,
            origin: None,
            may_hold_data: true,
            pending_deletion: false,
            other_nodes: OrdSet::new(),
            folder: Some(host_folder_record(folder)),
        };
        self.volumes.insert(key.clone(), volume);
        self.record_event(now, Event::VolumeAssigned { volume: key, node });
    }

    /// Records that a node gets the working copies of a new task, so that it watches and later deletes them.
    pub(super) fn record_copies(&mut self, service: ServiceId, node: NodeId) {
        let Some(service) = self.services.get(&service).filter(|s| !s.is_global()) else { return };
        for copy in service.spec().working_copies() {
            let key = VolumeKey { project: service.project.clone(), volume: copy.volume.clone() };
            if let Some(volume) = self.volumes.get_mut(&key).filter(|v| v.home != node) {
                volume.other_nodes.insert(node);
            }
        }
    }

    pub(super) fn report_copies(&mut self, now: Now, report: &CopyReport) -> Outcome {
        for (key, state) in &report.copies {
            self.record_copy_state(now, key, report.node, *state);
        }
        Outcome::Done
    }

    fn record_copy_state(&mut self, now: Now, key: &VolumeKey, node: NodeId, state: CopyState) {
        let Some(known) = self.volumes.get(key).filter(|v| v.has_copy_on(node)) else { return };
        let mut volume = known.clone();
        let Some(folder) = &mut volume.folder else { return };
        if state == CopyState::Unchanged {
            folder.allows_copies |= self.awaits_confirmation(known, node);
            if node != known.home {
                folder.changed_copies.remove(&node);
            }
        } else {
            folder.changed_copies.insert(node, state.max(known.copy_state(node)));
        }
        if known.is_portable() && state != CopyState::Unchanged {
            volume.other_nodes = known.other_nodes.update(known.home).without(&node);
            (volume.home, volume.may_hold_data) = (node, true);
            if let Some(node) = self.nodes.get(&node).map(|node| node.name.clone()) {
                self.record_event(now, Event::VolumeAssigned { volume: key.clone(), node });
            }
        }
        self.volumes.insert(key.clone(), volume);
    }
}

fn folder_in(spec: &ServiceSpec, volume: &VolumeName) -> Option<Folder> {
    let mounts = |file: &&ContentMount| file.working_copy().is_some_and(|c| c.volume == *volume);
    let copy = spec.container.files.iter().find(mounts).and_then(|file| file.bundle.as_ref());
    let copy = copy.map(|bundle| Folder { path: bundle.source().to_owned(), ..Folder::default() });
    copy.or_else(|| spec.host_folders.iter().find(|f| f.volume == *volume).map(host_folder_record))
}

fn host_folder_record(folder: &HostFolder) -> Folder {
    let host_path = Some(folder.host_path.clone());
    Folder { path: folder.path.clone(), host_path, ..Folder::default() }
}
