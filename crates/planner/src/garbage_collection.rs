//! Deletes ended tasks that are no longer needed: those beyond a number per slot, beyond an age, or on a node
//! with little disk space, and all tasks of removed services. Deletes removed services once they have no
//! tasks.
//!
//! The last task of a slot stays if it ended by itself, because it shows that the slot completed or exhausted
//! its restarts. The task that completed a job's slot stays too.

use crate::context::{Context, ServiceEntry, TaskEntry, last_ended_task};
use crate::draft::PlanDraft;
use crate::jobs;
use model::limits::{ENDED_TASK_RETENTION, MAX_ENDED_TASKS_PER_SLOT};
use model::{Change, DesiredState, Task, TaskId};

/// Deletes whatever is no longer needed.
pub(crate) fn collect(ctx: &Context<'_>, draft: &mut PlanDraft) {
    for svc in &ctx.services {
        if svc.service.removing {
            collect_service(svc, draft);
            continue;
        }
        if svc.service.one_off && svc.service.run.is_none() {
            collect_one_off(ctx, svc, draft);
        } else if svc.tasks.iter().any(|e| !e.occupies_node()) {
            let slots = svc.slots().filter(|tasks| tasks.iter().any(|e| !e.occupies_node()));
            slots.for_each(|tasks| collect_slot(ctx, svc, tasks, draft));
        }
    }
}

fn collect_service(svc: &ServiceEntry<'_>, draft: &mut PlanDraft) {
    for entry in svc.tasks.iter().filter(|e| !e.occupies_node()) {
        draft.push(Change::DeleteTask { task: entry.task.id });
    }
    if svc.tasks.iter().all(|e| !e.occupies_node()) {
        draft.push(Change::DeleteService { service: svc.service.id });
    }
}

/// Deletes a one-off run that its user did not remove, with all its tasks, once it is old.
fn collect_one_off(ctx: &Context<'_>, svc: &ServiceEntry<'_>, draft: &mut PlanDraft) {
    let newest = svc.tasks.iter().filter_map(|e| e.task.ended_at).max();
    let Some(ended) = newest.filter(|_| svc.tasks.iter().all(|e| !e.occupies_node())) else {
        return;
    };
    if ctx.now >= ended + ENDED_TASK_RETENTION {
        collect_service(svc, draft);
    } else {
        draft.schedule_wake(ended + ENDED_TASK_RETENTION);
    }
}

fn collect_slot(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    tasks: &[TaskEntry<'_>],
    draft: &mut PlanDraft,
) {
    let last = last_ended_task(tasks).map(|e| e.task.id);
    let mut ended: Vec<&TaskEntry<'_>> =
        tasks.iter().filter(|e| e.task.state.has_ended()).collect();
    ended.sort_by_key(|e| (e.task.ended_at, e.task.id));
    let beyond = ended.len().saturating_sub(MAX_ENDED_TASKS_PER_SLOT);
    for (position, &TaskEntry { task, node, .. }) in ended.into_iter().enumerate() {
        // The logs of a run stay readable while it is in the history of its job.
        if jobs::is_slot_outcome(svc, task) || svc.service.run.is_some() && Some(task.id) == last {
            continue;
        }
        let until = task.ended_at.unwrap_or(task.created) + ENDED_TASK_RETENTION;
        let old = ctx.now >= until || ctx.nodes[node].info.disk_pressure;
        if position < beyond || (old && !is_last_exit(task, last)) {
            draft.push(Change::DeleteTask { task: task.id });
        } else {
            draft.schedule_wake(until);
        }
    }
}

fn is_last_exit(task: &Task, last: Option<TaskId>) -> bool {
    Some(task.id) == last && task.desired_state == DesiredState::Run
}
