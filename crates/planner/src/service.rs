//! Plans one service, slot by slot: combines the decisions of the other modules into changes, pending
//! placements and reasons for waiting.

use crate::Reason;
use crate::colocation;
use crate::context::{Context, ServiceEntry, Stage, TaskEntry, last_ended_task};
use crate::draft::{PendingPlacement, PlanDraft, consecutive_slots};
use crate::restart::{process_exits, replace_unhealthy};
use crate::rollout::policy;
use crate::rollout::stalled;
use crate::rollout::{Replacement, ServiceProgress, has_two_reachable, update_tasks};
use crate::scale::{MissingSlots, desired_slots};
use crate::task_health::{
    Disposition, disposition, is_proven_healthy, monitored_until, unreachable_cause,
};
use crate::volumes::lost_its_volumes;
use crate::working_copies::tying_volume;
use crate::{job_runs, jobs};
use model::{
    Availability, Cause, DesiredState, Readiness, Slot, TaskId, TaskState, Time, UpdateOrder,
};
use std::cmp::Reverse;

/// Plans everything about one service except the nodes of its new tasks.
pub(crate) fn plan_service(ctx: &Context<'_>, index: usize, draft: &mut PlanDraft) {
    let svc = &ctx.services[index];
    if svc.service.removing {
        for entry in svc.tasks.iter().filter(|e| e.task.is_active()) {
            draft.stop(entry.task.id, Cause::Removed);
        }
        return;
    }
    let desired = desired_slots(ctx, svc);
    for (tasks, cause) in &desired.surplus {
        stop_slot(svc, tasks, cause, draft);
    }
    crate::images::stop_tasks_without_image(ctx, svc, draft);
    if let Some(run) = &svc.service.run {
        return job_runs::plan_run(ctx, index, run, desired, draft);
    }
    if svc.spec.mode.is_job() {
        return jobs::plan_job(ctx, index, desired, draft);
    }
    let missing: usize = desired.missing.iter().map(|m| 1 + m.additional as usize).sum();
    let mut progress =
        ServiceProgress { slots: desired.kept.len() + missing, ..ServiceProgress::default() };
    let placements_before = draft.placements.len();
    for tasks in desired.kept {
        maintain_slot(ctx, index, tasks, &mut progress, draft);
    }
    for missing in &desired.missing {
        fill_slot(ctx, index, missing, &mut progress, draft);
    }
    if policy::finish_or_fail(ctx, svc, &progress, draft) {
        draft.placements.truncate(placements_before);
        return;
    }
    stalled::record(svc, index, &progress, draft);
    update_tasks(ctx, index, progress, draft);
}

/// Stops every live task of a slot. If the slot is idle, its last task is marked as stopped too, so that it
/// is not restarted. Completed slots of jobs stay completed.
fn stop_slot(
    svc: &ServiceEntry<'_>,
    tasks: &[TaskEntry<'_>],
    cause: &Cause,
    draft: &mut PlanDraft,
) {
    let last = last_ended_task(tasks).map(|e| e.task.id).filter(|_| !svc.spec.mode.is_job());
    for task in tasks.iter().map(|e| e.task).filter(|task| task.desired_state == DesiredState::Run)
    {
        if task.is_active() || Some(task.id) == last {
            draft.stop(task.id, cause.clone());
        }
    }
}

/// Maintains a slot that stays: checks its representative task, or fills the slot if it has none.
pub(crate) fn maintain_slot<'g, 'a>(
    ctx: &Context<'_>,
    index: usize,
    tasks: &'g [TaskEntry<'a>],
    progress: &mut ServiceProgress<'g, 'a>,
    draft: &mut PlanDraft,
) {
    let svc = &ctx.services[index];
    match tasks {
        [entry @ TaskEntry { stage: Stage::Stable, .. }] => {
            return progress.record_delay(ctx, svc, entry, draft);
        }
        [TaskEntry { stage: Stage::Starting, slot, .. }] => {
            progress.mark_updating(svc, *slot, 1);
            progress.in_transition += 1;
            return;
        }
        _ => {}
    }
    let Some((representative, disposition)) = representative(ctx, svc, tasks) else {
        let missing = MissingSlots { slot: tasks[0].slot, tasks, additional: 0 };
        return fill_slot(ctx, index, &missing, progress, draft);
    };
    let stays = disposition == Disposition::Keep && is_proven_healthy(ctx, svc, representative);
    progress.surging += usize::from(!stays && has_two_reachable(ctx, tasks));
    if let Some(with) = colocation::replaced_base(ctx, svc, representative) {
        progress.mark_updating(svc, representative.slot, 1);
        progress.in_transition += 1;
        return draft.stop(representative.task.id, Cause::DependencyUpdated(with));
    }
    let ready = ctx.nodes[representative.node].readiness == Readiness::Ready;
    if ready && representative.task.state == TaskState::Running && !representative.task.healthy {
        return handle_unhealthy(ctx, svc, representative, progress, draft);
    }
    match disposition {
        Disposition::Replace(cause) => {
            progress.add_replacement(svc, Replacement { tasks, current: *representative, cause });
        }
        _ if stays => {
            stop_duplicates(ctx, svc, tasks, representative.task.id, draft);
            progress.record_delay(ctx, svc, representative, draft);
        }
        _ => {
            progress.mark_updating(svc, representative.slot, 1);
            progress.in_transition += 1;
            if representative.task.is_serving() {
                draft.schedule_wake(monitored_until(svc.service, representative.task));
            }
        }
    }
}

/// Returns the task that represents its slot: tasks that may stay come first, then the newest generation, the
/// longest healthy, and the oldest task.
fn representative<'g, 'a>(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    tasks: &'g [TaskEntry<'a>],
) -> Option<(&'g TaskEntry<'a>, Disposition)> {
    let reachable = tasks.iter().filter(|e| e.task.is_active()).filter_map(|e| {
        let disposition = disposition(ctx, svc, e);
        (!matches!(disposition, Disposition::Unreachable(_))).then_some((e, disposition))
    });
    reachable.max_by_key(|(e, disposition)| {
        let healthy_since = e.task.healthy_since.unwrap_or(Time(u64::MAX));
        let stays = *disposition == Disposition::Keep;
        (stays, e.task.generation, Reverse(healthy_since), Reverse(e.task.id))
    })
}

/// Handles a running task that fails its health check.
fn handle_unhealthy(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    representative: &TaskEntry<'_>,
    progress: &mut ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) {
    if !svc.is_current(representative.task) {
        draft.stop(representative.task.id, Cause::Update { generation: svc.service.generation });
    } else if !replace_unhealthy(ctx, svc, representative, progress, draft)
        && policy::counts_as_failure(svc, representative.task, ctx.now)
    {
        progress.failed.insert(representative.slot);
    }
    progress.mark_updating(svc, representative.slot, 1);
    progress.in_transition += 1;
}

/// Stops all other reachable tasks of the slot, because `winner` is healthy.
fn stop_duplicates(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    tasks: &[TaskEntry<'_>],
    winner: TaskId,
    draft: &mut PlanDraft,
) {
    for entry in tasks.iter().filter(|e| e.task.is_active() && e.task.id != winner) {
        match disposition(ctx, svc, entry) {
            Disposition::Unreachable(_) => {}
            Disposition::Replace(cause) => draft.stop(entry.task.id, cause),
            Disposition::Keep => draft.stop(entry.task.id, Cause::Duplicate(winner)),
        }
    }
}

/// Requests a task for a slot without a usable one, or records why the slot has to wait. Unused slots with
/// consecutive numbers are handled together.
pub(crate) fn fill_slot(
    ctx: &Context<'_>,
    index: usize,
    missing: &MissingSlots<'_, '_>,
    progress: &mut ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) {
    let svc = &ctx.services[index];
    let MissingSlots { slot, tasks, additional } = *missing;
    let not_due = process_exits(ctx, svc, slot, tasks, draft).filter(|reason| {
        *reason != Reason::Completed || !colocation::is_missing_base(ctx, svc, slot)
    });
    let failing = not_due.as_ref().is_some_and(|reason| !reason.is_success());
    let reason = not_due
        .or_else(|| blocking_task(ctx, svc, slot, tasks))
        .or_else(|| crate::placement::volume_being_deleted(ctx, svc, slot));
    let stopping = matches!(reason, Some(Reason::PreviousTaskStopping { .. }));
    let count = 1 + additional as usize;
    if matches!(reason, Some(Reason::NotRestarted { .. } | Reason::RestartsExhausted { .. })) {
        progress.failed.insert(slot);
    }
    // An unreachable older task must not hide that a newer one was tried.
    let ended = [last_ended_task(tasks), tasks.last()]
        .into_iter()
        .flatten()
        .any(|e| e.task.state.has_ended());
    let succeeded = reason.as_ref().is_some_and(Reason::is_success);
    let follows = ended && !succeeded || was_stopped_for_refill(svc, tasks);
    // An unreachable old task does not start the slot's update.
    progress.has_unstarted |=
        !succeeded && tasks.last().is_some_and(|e| !svc.is_up_to_date(e.task));
    if failing || stopping || follows {
        progress.mark_updating(svc, slot, count);
    }
    progress.in_transition += count * usize::from(stopping);
    match reason {
        Some(reason) => {
            consecutive_slots(slot, additional)
                .for_each(|slot| draft.add_waiting(svc.service.id, slot, reason.clone()));
        }
        None => draft.placements.push(PendingPlacement {
            service: index,
            slot,
            additional,
            newest_task: tasks.last().map(|e| e.task.id),
            cause: creation_cause(ctx, svc, tasks),
            replaces: None,
        }),
    }
}

/// Returns true if the slot's last task was stopped to make room for the current generation, or was stopped
/// on a node that cannot confirm its end.
fn was_stopped_for_refill(svc: &ServiceEntry<'_>, tasks: &[TaskEntry<'_>]) -> bool {
    let newest = tasks.iter().rev().find(|e| !e.task.is_active());
    newest.is_some_and(|e| {
        e.task.desired_state == DesiredState::Stop
            && (!svc.is_up_to_date(e.task) || e.task.holds_resources())
    })
}

/// Returns the reason why an earlier task still blocks the slot: a stop-first task that has not stopped yet,
/// or a task with volumes on an unreachable node.
fn blocking_task(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slot: Slot,
    tasks: &[TaskEntry<'_>],
) -> Option<Reason> {
    let of_slot = tasks.iter().filter(|e| e.task.holds_resources()).find_map(|entry| {
        let node = ctx.nodes[entry.node];
        let stateful = tying_volume(ctx, svc, entry).is_some();
        if unreachable_cause(ctx, node).is_some() {
            let blocks = stateful && !lost_its_volumes(ctx, svc, entry);
            return blocks.then(|| unreachable_volume(ctx, svc, entry));
        }
        (crate::rollout::update_order(svc, entry) == UpdateOrder::StopFirst)
            .then(|| Reason::PreviousTaskStopping { node: node.name.clone() })
    });
    of_slot
        .or_else(|| blocking_task_of_other_mode(ctx, svc, slot))
        .or_else(|| volume_held_by_removed_service(ctx, svc, slot))
}

/// Returns the reason if a task from before a change between global and replicated mode must end first.
fn blocking_task_of_other_mode(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slot: Slot,
) -> Option<Reason> {
    let by_node = |slot: Slot| matches!(slot, Slot::Node(_));
    let beside = |entry: &&TaskEntry<'_>| match slot {
        Slot::Node(node) => entry.task.node == node,
        Slot::Number(_) => true,
    };
    let mut others =
        svc.tasks.iter().filter(|e| e.occupies_node() && by_node(e.slot) != by_node(slot));
    let entry = others.find(|entry| {
        let alone = svc.spec.forbids_overlap() || svc.spec_of(entry.task).forbids_overlap();
        alone && beside(entry) && unreachable_cause(ctx, ctx.nodes[entry.node]).is_none()
    })?;
    Some(Reason::PreviousTaskStopping { node: ctx.nodes[entry.node].name.clone() })
}

/// Returns the reason if a task of a removed service still writes to a volume of this service. This happens
/// when a project is removed and deployed again.
fn volume_held_by_removed_service(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slot: Slot,
) -> Option<Reason> {
    if !svc.spec.is_stateful() {
        return None;
    }
    let removed = ctx
        .services
        .iter()
        .filter(|o| o.service.removing && o.service.project == svc.service.project);
    removed.flat_map(|o| o.tasks.iter().map(move |e| (o, e))).find_map(|(o, entry)| {
        let mut written = o.spec_of(entry.task).writable_volumes();
        // Two global services share a volume only on the same node.
        let is_apart =
            matches!((slot, entry.slot), (Slot::Node(own), Slot::Node(other)) if own != other);
        let shared = entry.task.holds_resources()
            && !is_apart
            && !lost_its_volumes(ctx, o, entry)
            && tying_volume(ctx, o, entry).is_some()
            && written.any(|v| svc.spec.writable_volumes().any(|w| w == v));
        let node = ctx.nodes[entry.node];
        shared.then(|| match unreachable_cause(ctx, node) {
            Some(_) => unreachable_volume(ctx, svc, entry),
            None => Reason::PreviousTaskStopping { node: node.name.clone() },
        })
    })
}

/// Returns the reason for a task with volumes on an unreachable node.
fn unreachable_volume(ctx: &Context<'_>, svc: &ServiceEntry<'_>, entry: &TaskEntry<'_>) -> Reason {
    let node = ctx.nodes[entry.node];
    let rejection = crate::placement::node_rejection(ctx, node).unwrap_or(crate::Rejection::Lost);
    match tying_volume(ctx, svc, entry) {
        Some(volume) => Reason::VolumeNodeRejected {
            volume: model::VolumeKey {
                project: svc.service.project.clone(),
                volume: volume.clone(),
            },
            node: node.name.clone(),
            rejection,
        },
        None => Reason::PreviousTaskStopping { node: node.name.clone() },
    }
}

/// Returns why the slot needs a new task.
fn creation_cause(ctx: &Context<'_>, svc: &ServiceEntry<'_>, tasks: &[TaskEntry<'_>]) -> Cause {
    let mut absent = tasks.iter().rev().filter(|e| e.task.is_active());
    if let Some(cause) = absent.find_map(|e| unreachable_cause(ctx, ctx.nodes[e.node])) {
        return cause;
    }
    let Some(entry) = last_ended_task(tasks) else { return Cause::MissingReplica };
    let (task, node) = (entry.task, ctx.nodes[entry.node]);
    let accounted =
        svc.service.slots.get(&task.slot).is_some_and(|r| r.last_ended_task == Some(task.id));
    if !svc.is_current(task) {
        Cause::Update { generation: svc.service.generation }
    } else if task.desired_state == DesiredState::Run {
        Cause::TaskEnded(task.id)
    } else if let Some((_, with)) = svc.dependency_updated.filter(|_| !svc.is_up_to_date(task)) {
        Cause::DependencyUpdated(with.clone())
    } else if accounted {
        Cause::TaskUnhealthy(task.id)
    } else if node.availability == Availability::Drain {
        Cause::NodeDrained(node.id)
    } else {
        Cause::MissingReplica
    }
}
