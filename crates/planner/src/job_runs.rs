//! Plans one run of a scheduled job: an ordinary job until it has a result. After that the run gets no further
//! tasks, so neither a failure nor a lost node repeats it.

use crate::Reason;
use crate::context::{Context, ServiceEntry, TaskEntry, last_ended_task};
use crate::draft::PlanDraft;
use crate::jobs::{is_completed, plan_job};
use crate::restart::{exit_text, process_exits};
use crate::scale::DesiredSlots;
use crate::task_health::{is_trusted, unreachable_cause};
use model::{
    Cause, Change, DesiredState, JobRun, NodeLossPolicy, NodeName, OverlapPolicy, RunResult, Slot,
    Task, TaskState,
};
use std::collections::BTreeMap;

/// Plans everything about a run except the nodes of its new tasks.
pub(crate) fn plan_run(
    ctx: &Context<'_>,
    index: usize,
    run: &JobRun,
    desired: DesiredSlots<'_, '_>,
    draft: &mut PlanDraft,
) {
    let svc = &ctx.services[index];
    let result = match &run.result {
        None => result_if_finished(ctx, svc, &desired),
        Some(RunResult::Unknown { node }) => late_result(ctx, svc, node),
        Some(_) => {
            for entry in svc.tasks.iter().filter(|e| e.task.is_active()) {
                draft.stop(entry.task.id, Cause::RunEnded);
            }
            return;
        }
    };
    let result = result.or_else(|| deadline_result(ctx, svc, run, draft));
    if result.is_some() || run.result.is_some() {
        for tasks in svc.slots() {
            process_exits(ctx, svc, tasks[0].slot, tasks, draft);
        }
        if let Some(result) = result {
            draft.push(Change::EndRun { run: svc.service.id, result });
        }
    } else if let Some(reason) = earlier_run_stopping(ctx, svc, run) {
        for missing in &desired.missing {
            draft.add_waiting(svc.service.id, missing.slot, reason.clone());
        }
    } else {
        plan_job(ctx, index, desired, draft);
    }
}

/// Returns the result once every slot has completed, has been given up, or is on an unreachable node.
fn result_if_finished(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    desired: &DesiredSlots<'_, '_>,
) -> Option<RunResult> {
    let missing = desired.missing.iter().map(|missing| (missing.slot, missing.tasks));
    let mut slots: BTreeMap<Slot, &[TaskEntry<'_>]> = missing.collect();
    slots.extend(svc.slots().map(|tasks| (tasks[0].slot, tasks)));
    if slots.is_empty() {
        let reason = "no active node satisfies the constraints".to_owned();
        return Some(RunResult::Failed { reason });
    }
    let results = slots.into_iter().map(|(slot, tasks)| slot_result(ctx, svc, slot, tasks));
    let results: Vec<RunResult> = results.collect::<Option<_>>()?;
    results.into_iter().max_by_key(|result| match result {
        RunResult::Succeeded => 0,
        RunResult::Unknown { .. } => 2,
        _ => 1,
    })
}

fn slot_result(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slot: Slot,
    tasks: &[TaskEntry<'_>],
) -> Option<RunResult> {
    if is_completed(svc, slot, tasks) {
        return Some(RunResult::Succeeded);
    }
    let open = || tasks.iter().filter(|e| e.occupies_node());
    if open().any(|e| unreachable_cause(ctx, ctx.nodes[e.node]).is_none()) {
        return None;
    }
    let waits = svc.spec.one_time_job.as_ref()?.on_node_loss == NodeLossPolicy::Wait;
    if let Some(lost) = open().next().filter(|_| waits) {
        return Some(RunResult::Unknown { node: ctx.nodes[lost.node].name.clone() });
    }
    let last = tasks.iter().rfind(|e| !e.occupies_node())?.task;
    // The replica of a global job has no other node to go to after a drain.
    let was_evicted = svc.service.is_global() && last.desired_state == DesiredState::Stop;
    let given_up = svc.service.slots.get(&slot).is_some_and(|record| record.given_up);
    (given_up || was_evicted).then(|| failure(last))
}

/// Returns the result of a run with an unknown one, once its node is back and all tasks have ended.
fn late_result(ctx: &Context<'_>, svc: &ServiceEntry<'_>, node: &NodeName) -> Option<RunResult> {
    // A removed node takes its tasks with it, and the result stays unknown.
    let has_reported = svc.tasks.iter().any(|e| ctx.nodes[e.node].name == *node);
    if !has_reported || svc.tasks.iter().any(TaskEntry::occupies_node) {
        return None;
    }
    match svc.slots().find(|tasks| !is_completed(svc, tasks[0].slot, tasks)) {
        Some(tasks) => Some(failure(last_ended_task(tasks)?.task)),
        None => Some(RunResult::Succeeded),
    }
}

fn failure(task: &Task) -> RunResult {
    let reason = match &task.state {
        TaskState::Failed { reason } => reason.clone(),
        _ => exit_text(task),
    };
    RunResult::Failed { reason }
}

/// Fails a run at its deadline. A run on an unreachable node may have completed in time, so it stays unknown.
fn deadline_result(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    run: &JobRun,
    draft: &mut PlanDraft,
) -> Option<RunResult> {
    let deadline = svc.service.generation_deployed_at + ctx.state.job(run.job)?.1.deadline?;
    draft.schedule_wake(deadline);
    let still_runs = |e: &TaskEntry<'_>| e.is_live() && is_trusted(ctx, ctx.nodes[e.node]);
    let is_late = ctx.now >= deadline && (run.result.is_none() || svc.tasks.iter().any(still_runs));
    is_late.then_some(RunResult::DeadlineExceeded)
}

/// Unless runs may overlap, a run starts only after the containers of earlier ones have stopped.
fn earlier_run_stopping(ctx: &Context<'_>, svc: &ServiceEntry<'_>, run: &JobRun) -> Option<Reason> {
    if !svc.tasks.is_empty() || ctx.state.job(run.job)?.1.overlap == OverlapPolicy::Allow {
        return None;
    }
    let is_earlier = |other: &&ServiceEntry<'_>| {
        other.service.id < svc.service.id
            && other.service.run.as_ref().is_some_and(|other| other.job == run.job)
    };
    let tasks = ctx.services.iter().filter(is_earlier).flat_map(|other| &other.tasks);
    let mut nodes = tasks.filter(|e| e.occupies_node()).map(|e| ctx.nodes[e.node]);
    let node = nodes.find(|node| unreachable_cause(ctx, node).is_none())?;
    Some(Reason::PreviousTaskStopping { node: node.name.clone() })
}
