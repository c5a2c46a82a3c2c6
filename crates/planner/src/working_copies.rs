//! Decides where services run whose shipped files are writable: anywhere while no container has changed the files, and
//! at the first changed copy afterwards.
//!
//! Other data takes precedence. A service that also mounts a named volume stays with that volume and keeps using the
//! copy on its own node, because it could run nowhere otherwise.

use crate::Reason;
use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::draft::PlanDraft;
use crate::placement::satisfies_constraints;
use model::{TaskState, Time, Volume, VolumeKey, VolumeName};
use std::time::Duration;

/// How long further replicas wait for the first one to become ready. It may need them for that.
const READINESS_TIMEOUT: Duration = Duration::from_secs(120);
/// How long further replicas wait for the node's report, once the first one runs.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Records for each service the changed copy at which it must run.
pub(crate) fn record_changed_copies(ctx: &mut Context<'_>) {
    if !ctx.state.volumes.values().any(Volume::allows_copies) {
        return;
    }
    for index in 0..ctx.services.len() {
        ctx.services[index].changed_copy = changed_copy(ctx, index);
    }
}

/// Returns the changed copy that a service follows. The result is the same for all colocated services.
fn changed_copy<'a>(ctx: &Context<'a>, index: usize) -> Option<&'a Volume> {
    let state = ctx.state;
    let svc = &ctx.services[index];
    let group = || svc.colocated.iter().map(|other| &ctx.services[*other]).chain([svc]);
    let volumes = || {
        group().flat_map(|svc| svc.spec.volumes().filter_map(|v| state.volume_of(svc.service, v)))
    };
    if svc.service.is_global() || !volumes().all(|v| v.allows_copies() && !v.pending_deletion) {
        return None;
    }
    let volume = volumes().filter(|v| !v.is_portable()).min_by(|a, b| a.key.cmp(&b.key))?;
    let home = state.nodes.get(&volume.home)?;
    group().all(|svc| satisfies_constraints(home, svc.spec)).then_some(volume)
}

/// Returns a volume whose data the task or its successor may write on the task's node only.
pub(crate) fn tying_volume<'a>(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'a>,
    entry: &TaskEntry<'_>,
) -> Option<&'a VolumeName> {
    let is_spare = |v: &Volume| v.is_portable() || v.allows_copies() && v.home != entry.task.node;
    let mut written = svc.spec.writable_volumes().chain(svc.spec_of(entry.task).writable_volumes());
    written.find(|name| !ctx.state.volume_of(svc.service, name).is_some_and(is_spare))
}

/// Returns why a further replica waits instead of joining the others at `home`: the first replica is about to show
/// whether it changes the files. If it does not, the replicas spread.
pub(crate) fn unconfirmed_copy(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    home: usize,
    draft: &mut PlanDraft,
) -> Option<Reason> {
    let record = |name: &VolumeName| ctx.state.volume_of(svc.service, name);
    let ties = || svc.spec.volumes().filter(|name| !record(name).is_some_and(Volume::is_portable));
    let may_become_portable = |name: &VolumeName| {
        svc.spec.has_shipped_copy(name) && record(name).is_none_or(Volume::is_unconfirmed_copy)
    };
    let volume = ties().next().filter(|_| ties().all(may_become_portable))?;
    let replicas = svc.tasks.iter().filter(|entry| entry.is_live() && entry.node == home);
    if let Some(deadline) = replicas.filter_map(confirmation_deadline).min() {
        if ctx.now >= deadline {
            return None;
        }
        draft.schedule_wake(deadline);
    }
    let volume = VolumeKey { project: svc.service.project.clone(), volume: volume.clone() };
    Some(Reason::CopyUnconfirmed { volume, node: ctx.nodes[home].name.clone() })
}

/// Returns until when other replicas wait for this one; `None` while its container has not been started.
fn confirmation_deadline(entry: &TaskEntry<'_>) -> Option<Time> {
    let task = entry.task;
    let starting = (task.state == TaskState::Starting).then(|| task.created + READINESS_TIMEOUT);
    task.running_since.map(|since| since + CONFIRMATION_TIMEOUT).or(starting)
}
