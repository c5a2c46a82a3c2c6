//! `clusterctl volume create`, `adopt` and `rm`.

use super::{Inventory, key_of, list};
use crate::admin::read::Reading;
use crate::admin::write::{find_node, propose, reply};
use crate::manager_driver::ManagerDriver;
use crate::node::NodeContext;
use api::v1::{
    self, change_volume_request::Action, containers_client::ContainersClient,
    volume_summary::State as VolumeState,
};
use model::{ChangeVolume, Command, NodeId, State, VolumeAction, VolumeKey};
use tonic::Status;

/// Creates, adopts or removes a volume.
pub(crate) async fn change(
    node: &NodeContext,
    manager: &ManagerDriver,
    message: v1::ChangeVolumeRequest,
) -> Result<v1::WriteReply, Status> {
    let state = Reading::fresh(node, manager).await?.state;
    let action = message.action();
    let inventory = Inventory::collect(node, &state, false).await;
    let change = match action {
        Action::Create => create(&state, &inventory, &message)?,
        Action::Adopt => adopt(&state, &inventory, &message)?,
        Action::Remove => remove(&state, &inventory, requested_key(&message)?)?,
        Action::RemoveOldCopy => {
            remove_old_copy(node, &state, &inventory, &message).await?;
            return Ok(v1::WriteReply { index: state.index, ..v1::WriteReply::default() });
        }
        Action::Unspecified => return Err(Status::invalid_argument("the request names no action")),
    };
    let (index, outcome) = propose(manager, Command::ChangeVolume(change), message.request).await?;
    Ok(reply(index, &outcome))
}

fn requested_key(message: &v1::ChangeVolumeRequest) -> Result<VolumeKey, Status> {
    Ok(VolumeKey {
        project: api::parse("project", &message.project)?,
        volume: api::parse("volume", &message.volume)?,
    })
}

/// Chooses the home of a new volume, or gives up the data of a volume that its home has lost.
pub(super) fn create(
    state: &State,
    inventory: &Inventory,
    message: &v1::ChangeVolumeRequest,
) -> Result<ChangeVolume, Status> {
    let volume = requested_key(message)?;
    let node = (!message.node.is_empty()).then(|| find_node(state, &message.node)).transpose()?;
    let known = state.volumes.get(&volume);
    let action = match (known, node) {
        (Some(known), _)
            if inventory.is_missing(state, known) && node.is_none_or(|node| node == known.home) =>
        {
            VolumeAction::Recreate
        }
        (_, Some(node)) => VolumeAction::Create { node },
        (Some(known), None) => VolumeAction::Create { node: known.home },
        (None, None) => {
            return Err(Status::invalid_argument(format!(
                "choose the node of {volume} with --node NODE"
            )));
        }
    };
    Ok(ChangeVolume { volume, action })
}

/// Takes over a volume of a node's engine. Its labels name the project and the volume unless the request does.
pub(super) fn adopt(
    state: &State,
    inventory: &Inventory,
    message: &v1::ChangeVolumeRequest,
) -> Result<ChangeVolume, Status> {
    let (node, found) = find_copy(state, inventory, message)?;
    let (name, node_name) = (&found.engine_name, &message.node);
    if !found.used_by.is_empty() {
        return Err(Status::failed_precondition(format!(
            "volume {name} on {node_name} is in use by container {}; stop it first",
            found.used_by
        )));
    }
    let volume =
        if message.volume.is_empty() { key_of(found) } else { Some(requested_key(message)?) };
    let volume = volume.ok_or_else(|| {
        Status::invalid_argument(format!(
            "volume {name} belongs to no project; name it with --as PROJECT/VOLUME"
        ))
    })?;
    let is_copy = |known: &&model::Volume| {
        known.home == node && inventory.current_copy(state, known) == Some(found)
    };
    if let Some(known) = state.volumes.values().filter(|known| known.key != volume).find(is_copy) {
        return Err(Status::failed_precondition(format!(
            "the cluster already uses this volume as {}",
            known.key
        )));
    }
    let owned = !state.declared_volume(&volume).is_some_and(|spec| spec.external);
    Ok(ChangeVolume {
        volume,
        action: VolumeAction::Adopt { node, engine_name: name.clone(), owned },
    })
}

/// Refuses to delete data that another volume has adopted, such as after a change of its key in the Compose file.
pub(super) fn remove(
    state: &State,
    inventory: &Inventory,
    volume: VolumeKey,
) -> Result<ChangeVolume, Status> {
    let known = state.volumes.get(&volume);
    let copy = known.and_then(|known| Some((known.home, inventory.current_copy(state, known)?)));
    let adopts_copy = |other: &&model::Volume| {
        copy.is_some_and(|(home, copy)| {
            other.home == home && other.adopted_name() == Some(&copy.engine_name)
        })
    };
    let mut others =
        state.volumes.values().filter(|other| other.key != volume && !other.pending_deletion);
    match others
        .find(adopts_copy)
        .filter(|_| known.is_some_and(|known| known.adopted_name().is_none()))
    {
        Some(other) => Err(Status::failed_precondition(format!(
            "volume {} uses the same data as {volume}; remove that one first",
            other.key
        ))),
        None => Ok(ChangeVolume { volume, action: VolumeAction::Remove }),
    }
}

fn find_copy<'a>(
    state: &State,
    inventory: &'a Inventory,
    message: &v1::ChangeVolumeRequest,
) -> Result<(NodeId, &'a v1::FoundVolume), Status> {
    let (node, node_name, name) =
        (find_node(state, &message.node)?, &message.node, &message.engine_name);
    let volumes = inventory.0.get(&node).ok_or_else(|| {
        Status::failed_precondition(format!(
            "{node_name} did not list its volumes; check it with `clusterctl nodes`"
        ))
    })?;
    let found = volumes.iter().find(|found| !name.is_empty() && found.engine_name == *name);
    let missing =
        || Status::not_found(format!("volume {} not found on {node_name}", name.escape_debug()));
    Ok((node, found.ok_or_else(missing)?))
}

/// Deletes a copy that the cluster has given up. The state has no record of it, so its node is asked directly.
async fn remove_old_copy(
    node: &NodeContext,
    state: &State,
    inventory: &Inventory,
    message: &v1::ChangeVolumeRequest,
) -> Result<(), Status> {
    let (id, found) = find_copy(state, inventory, message)?;
    let is_old = |copy: &v1::VolumeSummary| {
        copy.state() == VolumeState::OldCopy
            && copy.node == state.node_name(id)
            && copy.engine_name == found.engine_name
    };
    if !list::summaries(state, inventory).iter().any(is_old) {
        return Err(Status::failed_precondition(format!(
            "volume {} on {} is not an old copy; list the volumes with `clusterctl volume ls`",
            found.engine_name, message.node
        )));
    }
    let channel = node.dialer.shared_channel(id, state.nodes[&id].control_address());
    let request = v1::RemoveVolumeRequest { engine_name: found.engine_name.clone() };
    ContainersClient::new(channel).remove_volume(request).await.map(drop)
}
