//! Binds replicated services to the node that holds their volumes. All volumes of a service share one home,
//! chosen when its first task is placed. Global services have a volume of their own on each node instead.

use super::capacity::Capacity;
use crate::Reason;
use crate::context::{Context, ServiceEntry};
use model::{NodeId, NodeName, Slot, Volume, VolumeKey, VolumeName};
use std::collections::BTreeSet;

/// Returns the home of the service's volumes, with a volume that is there. `None` while it can still be
/// chosen.
pub(crate) fn home_node(
    ctx: &Context<'_>,
    capacity: &Capacity<'_>,
    svc: &ServiceEntry<'_>,
) -> Result<Option<(VolumeKey, usize)>, Reason> {
    let mut home: Option<(VolumeKey, usize)> = None;
    for key in volume_keys(svc) {
        let Some(node) = home_of(ctx, capacity, &key) else { continue };
        let name = || ctx.nodes[node].name.clone();
        if ctx.state.volumes.get(&key).is_some_and(|v| v.pending_deletion) {
            return Err(Reason::VolumeBeingDeleted { volume: key, node: name() });
        }
        if ctx.state.volumes.get(&key).is_some_and(Volume::allows_copies) {
            continue;
        }
        match &home {
            None => home = Some((key, node)),
            Some((_, same)) if *same == node => {}
            Some((other, at)) => {
                let other: (VolumeKey, NodeName) = (other.clone(), ctx.nodes[*at].name.clone());
                return Err(Reason::VolumesOnDifferentNodes { one: other, other: (key, name()) });
            }
        }
    }
    let changed = svc.changed_copy.and_then(|v| Some((v.key.clone(), ctx.node_index(v.home)?)));
    Ok(home.or(changed))
}

/// Returns the homes of volumes used together with those of this service, directly or through other services.
/// A service that serves or backs up files of two others can only run where both are.
pub(crate) fn related_homes(
    ctx: &Context<'_>,
    capacity: &Capacity<'_>,
    svc: &ServiceEntry<'_>,
) -> Vec<usize> {
    let mut joined: BTreeSet<VolumeKey> = volume_keys(svc).collect();
    let project = ctx.state.projects.get(&svc.service.project).filter(|_| !joined.is_empty());
    let services = project.into_iter().flat_map(|project| project.services.values());
    let others = services.filter_map(|id| ctx.service_index(*id));
    let mut others: Vec<Vec<VolumeKey>> =
        others.map(|n| volume_keys(&ctx.services[n]).collect()).collect();
    while let Some(next) = others.iter().position(|keys| keys.iter().any(|k| joined.contains(k))) {
        joined.extend(others.swap_remove(next));
    }
    joined.retain(|key| !ctx.state.volumes.get(key).is_some_and(Volume::is_portable));
    joined.iter().filter_map(|key| home_of(ctx, capacity, key)).collect()
}

/// Returns the volumes of the service that have no home yet.
pub(crate) fn without_home(
    ctx: &Context<'_>,
    capacity: &Capacity<'_>,
    svc: &ServiceEntry<'_>,
) -> Vec<VolumeKey> {
    let mut lacking: Vec<VolumeKey> =
        volume_keys(svc).filter(|k| home_of(ctx, capacity, k).is_none()).collect();
    lacking.sort();
    lacking.dedup();
    lacking
}

/// Returns the reason if a volume of a global service is still being deleted on the slot's node. A task
/// started now would lose its data.
pub(crate) fn volume_being_deleted(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slot: Slot,
) -> Option<Reason> {
    let Slot::Node(id) = slot else { return None };
    let node = ctx.node_index(id).map(|node| ctx.nodes[node].name.clone())?;
    let volumes = svc.spec.volumes().map(|volume| volume_key(svc, volume));
    let mut condemned = volumes
        .filter(|key| ctx.state.volumes.get(key).is_some_and(|v| v.is_pending_deletion_on(id)));
    condemned.next().map(|volume| Reason::VolumeBeingDeleted { volume, node })
}

/// Returns true if the node holds a volume that the service uses.
pub(crate) fn has_volume_on(ctx: &Context<'_>, svc: &ServiceEntry<'_>, node: NodeId) -> bool {
    let home =
        |key: &VolumeKey| ctx.state.volumes.get(key).filter(|v| !v.is_portable()).map(|v| v.home);
    svc.spec.volumes().any(|volume| home(&volume_key(svc, volume)) == Some(node))
}

fn volume_key(svc: &ServiceEntry<'_>, volume: &VolumeName) -> VolumeKey {
    VolumeKey { project: svc.service.project.clone(), volume: volume.clone() }
}

fn volume_keys<'g>(svc: &'g ServiceEntry<'_>) -> impl Iterator<Item = VolumeKey> + 'g {
    svc.spec.volumes().filter(|_| !svc.service.is_global()).map(|volume| volume_key(svc, volume))
}

fn home_of(ctx: &Context<'_>, capacity: &Capacity<'_>, key: &VolumeKey) -> Option<usize> {
    let recorded = ctx.state.volumes.get(key);
    // A task at the home of an external volume is about to find out whether the volume exists there.
    let is_in_use = |volume: &Volume| ctx.state.tasks_mounting(volume).next().is_some();
    let recorded = recorded.filter(|v| !ctx.state.may_be_reassigned(v) || is_in_use(v));
    recorded
        .and_then(|v| ctx.node_index(v.home))
        .or_else(|| capacity.volume_homes.get(key).copied())
}
