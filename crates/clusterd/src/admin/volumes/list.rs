//! `clusterctl volume ls` and `inspect`: the volumes that the cluster knows, and copies that it has given up.

use super::{Inventory, engine_name, is_copy_of, key_of};
use crate::admin::read::Reading;
use crate::node::NodeContext;
use api::v1::{self, found_volume::Owner, volume_summary::State as VolumeState};
use model::{NodeId, Readiness, State, Volume, VolumeKey, VolumeOrigin};

/// Returns the volumes of one project, or of all if `project` is empty.
pub(crate) async fn list(
    node: &NodeContext,
    reading: Reading,
    request: &v1::ListVolumesRequest,
) -> v1::ListVolumesReply {
    let state = &reading.state;
    let inventory = if request.ask_nodes {
        Inventory::collect(node, state, true).await
    } else {
        Inventory::default()
    };
    let project = request.read.as_ref().map_or("", |read| read.project.as_str());
    let mut volumes = summaries(state, &inventory);
    volumes.retain(|volume| project.is_empty() || volume.project == project);
    v1::ListVolumesReply { read: Some(reading.info), volumes }
}

/// Returns all volumes, sorted by name and node.
pub(super) fn summaries(state: &State, inventory: &Inventory) -> Vec<v1::VolumeSummary> {
    let known = state.volumes.values().map(|volume| of_record(state, inventory, volume));
    let others = inventory.all().filter_map(|(node, found)| of_other_copy(state, node, found));
    let mut all: Vec<_> = known.chain(others).collect();
    all.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    all
}

fn of_record(state: &State, inventory: &Inventory, volume: &Volume) -> v1::VolumeSummary {
    let copy = inventory.current_copy(state, volume);
    let mut summary = summary(state, &volume.key, volume.home, copy);
    let is_lost =
        state.nodes.get(&volume.home).is_none_or(|node| node.readiness == Readiness::Lost);
    let is_created_ahead = volume.is_never_used();
    summary.set_state(if volume.pending_deletion {
        VolumeState::Deleting
    } else if is_lost {
        VolumeState::NodeLost
    } else if inventory.is_missing(state, volume) {
        VolumeState::Damaged
    } else if !summary.used_by.is_empty() {
        VolumeState::InUse
    } else if state.projects.contains_key(&volume.key.project) || is_created_ahead {
        VolumeState::Unused
    } else {
        VolumeState::LeftBehind
    });
    summary.holds_data = volume.has_data_on(volume.home);
    if let Some(path) = volume.folder.as_ref().and_then(|folder| folder.host_path.as_ref()) {
        summary.path.clone_from(path);
    }
    summary.running = state.tasks_mounting(volume).filter(|task| task.is_active()).count() as u32;
    if let Some(name) = volume.adopted_name() {
        name.clone_into(&mut summary.engine_name);
    }
    if let Some(VolumeOrigin::Created { at, .. } | VolumeOrigin::Adopted { at, .. }) = volume.origin
    {
        summary.created_ms = at.0;
    }
    summary
}

/// Describes a volume of this cluster that is not the current copy of a record: that of a global service, or an old
/// copy.
fn of_other_copy(
    state: &State,
    node: NodeId,
    found: &v1::FoundVolume,
) -> Option<v1::VolumeSummary> {
    let key = key_of(found).filter(|_| found.owner() == Owner::Cluster)?;
    let is_current = |volume: &Volume| volume.home == node && is_copy_of(state, volume, found);
    if state.volumes.values().any(is_current) {
        return None;
    }
    let mut summary =
        v1::VolumeSummary { holds_data: true, ..summary(state, &key, node, Some(found)) };
    if state.services_mounting(&key).any(model::Service::is_global) {
        summary.set_state(VolumeState::InUse);
    } else {
        summary.set_state(VolumeState::OldCopy);
        summary.used_by.clear();
    }
    Some(summary)
}

fn summary(
    state: &State,
    key: &VolumeKey,
    node: NodeId,
    copy: Option<&v1::FoundVolume>,
) -> v1::VolumeSummary {
    let declared = state.declared_volume(key);
    v1::VolumeSummary {
        name: key.to_string(),
        project: key.project.to_string(),
        volume: key.volume.to_string(),
        node: state.node_name(node),
        engine_name: copy
            .map_or_else(|| engine_name(key, declared), |copy| copy.engine_name.clone()),
        driver: copy.map(|copy| copy.driver.clone()).unwrap_or_default(),
        path: copy.map(|copy| copy.path.clone()).unwrap_or_default(),
        size: copy.and_then(|copy| copy.size),
        used_by: state.services_mounting(key).map(|service| service.name.to_string()).collect(),
        external: declared.is_some_and(|spec| spec.external),
        ..v1::VolumeSummary::default()
    }
}
