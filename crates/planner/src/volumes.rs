//! Keeps services with their data: releases the homes of volumes that were never used, and finds changes that would
//! separate a service from its volumes.

use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::draft::PlanDraft;
use crate::placement::{satisfies_constraints, unmet_constraint};
use model::{
    Availability, Change, Command, DesiredState, Entry, Node, NodeName, ProjectName, Readiness,
    Service, ServiceName, ServiceSpec, SetNode, State, Volume, VolumeKey, WallTime,
};
use std::fmt;
use std::sync::Arc;

/// Releases each volume that was never used and whose home cannot run its services. The next plan chooses a new home.
pub(crate) fn release_unused_homes(ctx: &Context<'_>, draft: &mut PlanDraft) {
    let state = ctx.state;
    for volume in state.volumes.values().filter(|v| v.is_never_used()) {
        let (Some(id), Some(home)) = (volume.id(), state.nodes.get(&volume.home)) else { continue };
        let admits = |node: &Node| {
            node.availability != Availability::Drain
                && state
                    .services_mounting(&volume.key)
                    .all(|s| satisfies_constraints(node, s.spec()))
        };
        // A reachable node may be starting a container at this moment, and will report it.
        let is_idle = || state.tasks_mounting(volume).next().is_none();
        let is_useless = home.readiness == Readiness::Lost || !admits(home) && is_idle();
        let has_alternative =
            || ctx.nodes.iter().any(|node| node.readiness == Readiness::Ready && admits(node));
        if is_useless && has_alternative() && state.may_be_released(volume) {
            draft.push(Change::ReleaseVolume { volume: volume.key.clone(), id });
        }
    }
}

/// Returns true if the task was stopped because its volumes were released. It blocks no successor: if it has started
/// unnoticed, it writes to a copy that no longer counts and receives no connections.
pub(crate) fn lost_its_volumes(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    entry: &TaskEntry<'_>,
) -> bool {
    let (task, spec) = (entry.task, svc.spec_of(entry.task));
    let is_here = |volume: &model::VolumeName| {
        let key = VolumeKey { project: svc.service.project.clone(), volume: volume.clone() };
        ctx.state.volumes.get(&key).is_some_and(|v| v.home == task.node)
    };
    task.desired_state == DesiredState::Stop
        && task.running_since.is_none()
        && !spec.mode.is_global()
        && spec.is_stateful()
        && !spec.writable_volumes().any(is_here)
}

/// Why a service could run on no node although its data exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomeConflict {
    /// A placement constraint excludes the home of a volume.
    Excluded {
        /// The service.
        service: ServiceName,
        /// The volume.
        volume: VolumeKey,
        /// Its home.
        node: NodeName,
        /// The constraint, in Compose syntax.
        constraint: Arc<str>,
    },
    /// The service mounts volumes of different nodes.
    Apart {
        /// The service.
        service: ServiceName,
        /// One volume and its home.
        one: (VolumeKey, NodeName),
        /// Another volume and its home.
        other: (VolumeKey, NodeName),
    },
}

impl fmt::Display for HomeConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Excluded { service, volume, node, constraint } => write!(
                f,
                "service {service} could not run: its volume {volume} is on {node}, which the constraint `{constraint}` excludes"
            ),
            Self::Apart { service, one, other } => write!(
                f,
                "service {service} could not run: its volume {} is on {}, and {} is on {}",
                one.0, one.1, other.0, other.1
            ),
        }
    }
}

/// Returns why a service with this spec could not run where the data of its volumes is.
pub fn home_conflict(
    state: &State,
    project: &ProjectName,
    service: &ServiceName,
    spec: &ServiceSpec,
) -> Option<HomeConflict> {
    if spec.mode.is_global() {
        return None;
    }
    let keys = spec.volumes().map(|v| VolumeKey { project: project.clone(), volume: v.clone() });
    let volumes = keys.filter_map(|key| state.volumes.get(&key));
    let mut homes = volumes
        .filter(|v| v.has_data_on(v.home) && !v.pending_deletion)
        .filter_map(|v| Some((v, state.nodes.get(&v.home)?)));
    let named = |(volume, node): (&Volume, &Node)| (volume.key.clone(), node.name.clone());
    let (first, service) = (homes.next()?, service.clone());
    if let Some(other) = homes.find(|(v, _)| v.home != first.0.home) {
        return Some(HomeConflict::Apart { service, one: named(first), other: named(other) });
    }
    let (constraint, (volume, node)) = (unmet_constraint(first.1, spec)?, named(first));
    Some(HomeConflict::Excluded { service, volume, node, constraint })
}

/// Returns a conflict that new labels or a new role of a node would cause.
pub fn home_conflict_after(state: &State, change: &SetNode) -> Option<HomeConflict> {
    let mut changed = state.clone();
    let command = Command::SetNode(change.clone());
    changed.apply(
        state.index + 1,
        &Entry { at: state.now, wall: WallTime::default(), request: None, command },
    );
    let conflict = |state, s: &Service| home_conflict(state, &s.project, &s.name, s.spec());
    let services = state.services.values().filter(|s| !s.removing && !s.one_off);
    services.filter(|s| conflict(state, s).is_none()).find_map(|s| conflict(&changed, s))
}
