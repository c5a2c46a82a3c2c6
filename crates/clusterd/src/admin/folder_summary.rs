//! Where the files and folders of projects are, for `ps` and `status`.

use crate::agent_driver::container_files::WORKING_COPIES;
use api::v1;
use model::{CopyState, Folder, NodeId, State, Volume};
use std::collections::BTreeSet;

/// Returns the folders of a project, or of all if `project` is empty.
pub(super) fn folders(state: &State, project: &str) -> Vec<v1::FolderSummary> {
    of_project(state, project).map(|(volume, folder)| summary(state, volume, folder)).collect()
}

/// Returns the folders that these services mount, or that any service mounts if `services` is empty.
pub(super) fn mounted_by(
    state: &State,
    project: &str,
    services: &[String],
) -> Vec<v1::FolderSummary> {
    let is_mounted = |(volume, _): &(&Volume, &Folder)| {
        let mut users = state.services_mounting(&volume.key);
        users.any(|user| {
            services.is_empty() || services.iter().any(|name| name == user.name.as_str())
        })
    };
    let mounted = of_project(state, project).filter(is_mounted);
    mounted.map(|(volume, folder)| summary(state, volume, folder)).collect()
}

/// Returns warnings about changed copies that services do not see.
pub(super) fn remarks(state: &State) -> Vec<String> {
    let mut remarks = Vec::new();
    for (volume, Folder { path, .. }) in of_project(state, "").filter(|(v, _)| !v.is_portable()) {
        let (key, home) = (&volume.key, state.node_name(volume.home));
        for node in other_copies(volume) {
            remarks.push(format!(
                "containers changed {path} of {} on {home} and on {}; the second copy is kept in {WORKING_COPIES}/{}/{} of that node's data directory until you delete it",
                key.project, state.node_name(node), key.project, key.volume
            ));
        }
        for service in state.services_mounting(key).filter(|s| !s.is_global()) {
            let elsewhere =
                state.tasks_of(service.id).filter(|t| t.is_active() && t.node != volume.home);
            for node in elsewhere.map(|task| task.node).collect::<BTreeSet<_>>() {
                remarks.push(format!(
                    "{} on {} does not see the changes to {path} on {home}; use a named volume to keep its users on one node",
                    service.full_name(), state.node_name(node)
                ));
            }
        }
    }
    remarks
}

fn of_project<'a>(
    state: &'a State,
    project: &str,
) -> impl Iterator<Item = (&'a Volume, &'a Folder)> {
    let is_selected = move |v: &&Volume| project.is_empty() || v.key.project.as_str() == project;
    let volumes = state.volumes.values().filter(is_selected).filter(|v| !v.pending_deletion);
    volumes.filter_map(|volume| Some((volume, volume.folder.as_ref()?)))
}

fn other_copies(volume: &Volume) -> impl Iterator<Item = NodeId> {
    volume.changed_copies().filter(|node| *node != volume.home)
}

fn summary(state: &State, volume: &Volume, folder: &Folder) -> v1::FolderSummary {
    v1::FolderSummary {
        project: volume.key.project.to_string(),
        path: folder.path.clone(),
        home: if volume.is_portable() { String::new() } else { state.node_name(volume.home) },
        host_path: folder.host_path.clone().unwrap_or_default(),
        modified: volume.copy_state(volume.home) == CopyState::Modified,
        other_copies: other_copies(volume).map(|node| state.node_name(node)).collect(),
    }
}
