//! Applies restart policies. Records tasks that ended by themselves or became unhealthy, with a back-off that
//! doubles with each consecutive failure (not after exit code 0), and decides which slots must not be filled yet.
//!
//! The state keeps the record of each slot (`SlotRecord`), so a new leader continues with it. A new
//! generation starts with an empty record.

use crate::Reason;
use crate::context::{Context, ServiceEntry, TaskEntry, last_ended_task};
use crate::draft::PlanDraft;
use crate::rollout::ServiceProgress;
use crate::rollout::policy;
use crate::scale::tasks_in_slot;
use crate::task_health::unreachable_cause;
use model::{
    Availability, Change, DesiredState, NodeId, RestartCondition, RestartPolicy, Slot, SlotRecord,
    Task, TaskState, Time,
};
use std::time::Duration;

/// Maximum delay between two attempts.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// Minimum delay from the second consecutive failure on, even if the restart policy sets a shorter one.
const MIN_REPEATED_BACKOFF: Duration = Duration::from_secs(1);
/// How long an unhealthy replica may keep running while too few others run, in addition to the `start_period`
/// of its health check.
const UNHEALTHY_GRACE_PERIOD: Duration = Duration::from_secs(120);
/// Consecutive failures on one node after which another node is preferred. Lower than the circuit breaker's
/// limit, so that a problem of a single node does not fail a rollout.
pub(crate) const MAX_FAILURES_PER_NODE: u32 = 2;

/// Failures in a row after which a replica counts as crash-looping. The delays between starts double from one
/// second, so the eighth start comes after two minutes: enough for the database of a new project to come up.
const CRASH_LOOP_FAILURES: u32 = 7;

/// Returns whether a replica fails at every start.
pub fn is_crash_looping(record: &SlotRecord) -> bool {
    record.consecutive_failures >= CRASH_LOOP_FAILURES
}

/// Records every unrecorded exit in the slot. Returns the reason if the slot must not be filled now.
pub(crate) fn process_exits(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slot: Slot,
    tasks: &[TaskEntry<'_>],
    draft: &mut PlanDraft,
) -> Option<Reason> {
    let mut record = svc.service.slots.get(&slot).cloned().unwrap_or_default();
    for task in tasks.iter().map(|e| e.task) {
        let exited = task.state.has_ended()
            && task.desired_state == DesiredState::Run
            && svc.is_current(task);
        if exited && record.last_ended_task < Some(task.id) {
            let at = task.ended_at.unwrap_or(ctx.now);
            record_exit(svc, &mut record, task, at, draft);
        }
    }
    let last = tasks.iter().map(|e| e.task).find(|task| record.last_ended_task == Some(task.id));
    let emptied =
        last_ended_task(tasks).is_some_and(|e| e.task.desired_state == DesiredState::Stop);
    // If a task had already been replaced, as on a lost node, its exit does not affect its successor.
    // Completed work of a job stays completed.
    let wanted = tasks.iter().map(|e| e.task);
    let wanted =
        wanted.filter(|task| task.desired_state == DesiredState::Run && svc.is_current(task));
    let newest = wanted.map(|task| task.id).max();
    let counts = svc.spec.mode.is_job() || record.last_ended_task >= newest;
    if record.given_up && !emptied && counts {
        return Some(final_reason(svc, &record, last));
    }
    if record.not_before > ctx.now {
        draft.schedule_wake(record.not_before);
        let remaining = record.not_before.since(ctx.now);
        if last.is_some_and(|task| is_periodic_run(svc, task)) {
            return Some(Reason::NextRun { remaining });
        }
        return Some(Reason::BackingOff {
            remaining,
            failures: record.consecutive_failures,
            last_exit: last.map(exit_text),
        });
    }
    None
}

/// Stops an unhealthy task and records it as a failure. If the restart policy would not restart it, the task
/// keeps running, because an unhealthy task is better than none. Returns false in that case.
pub(crate) fn replace_unhealthy(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    entry: &TaskEntry<'_>,
    progress: &mut ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) -> bool {
    let task = entry.task;
    let mut record = svc.service.slots.get(&task.slot).cloned().unwrap_or_default();
    let (accounted, recorded_last) =
        (record.last_ended_task >= Some(task.id), record.last_ended_task == Some(task.id));
    let failures = failures_after(&record, task, ctx.now, svc.spec.restart.window);
    let exhausted = svc.spec.restart_condition() == RestartCondition::Never
        || svc.spec.restart.max_attempts.is_some_and(|max| failures > max);
    if exhausted && !recorded_last {
        return false;
    }
    if !recorded_last && is_kept_for_capacity(ctx, svc, entry, progress, draft) {
        return true;
    }
    if !accounted {
        record_exit(svc, &mut record, task, ctx.now, draft);
    }
    draft.schedule_wake(record.not_before);
    draft.stop(task.id, model::Cause::TaskUnhealthy(task.id));
    true
}

/// Returns true if the unhealthy task keeps running for now because otherwise fewer than half of the replicas
/// would run. If health checks fail everywhere at once, the cause is usually overload or a shared dependency,
/// and stopping all replicas would turn a slow service into an outage.
fn is_kept_for_capacity(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    entry: &TaskEntry<'_>,
    progress: &mut ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) -> bool {
    let Some(until) = kept_until(ctx, svc, entry) else { return false };
    let max = (progress.slots / 2).max(1);
    let running =
        progress.running.get_or_insert_with(|| count_running_slots(ctx, svc).min(progress.slots));
    let kept = *running + max <= progress.slots;
    if kept {
        draft.schedule_wake(until);
    } else {
        *running = running.saturating_sub(1);
    }
    kept
}

/// Returns until when an unhealthy task may keep running for lack of others. `None` if it must stop now.
fn kept_until(ctx: &Context<'_>, svc: &ServiceEntry<'_>, entry: &TaskEntry<'_>) -> Option<Time> {
    let task = entry.task;
    let drained = ctx.nodes[entry.node].availability == Availability::Drain;
    let check = svc.spec_of(task).container.healthcheck.as_ref();
    let to_start = check.and_then(|check| check.start_period).unwrap_or_default();
    let until = task.unhealthy_since? + UNHEALTHY_GRACE_PERIOD + to_start;
    let needed =
        !drained && !svc.spec.mode.is_job() && !policy::counts_as_failure(svc, task, ctx.now);
    Some(until).filter(|until| needed && *until > ctx.now)
}

/// Counts slots with a reachable running task, without unhealthy tasks that must stop in any case.
fn count_running_slots(ctx: &Context<'_>, svc: &ServiceEntry<'_>) -> usize {
    let runs = |e: &TaskEntry<'_>| {
        e.task.is_active()
            && e.task.state == TaskState::Running
            && unreachable_cause(ctx, ctx.nodes[e.node]).is_none()
            && (e.task.healthy || svc.is_current(e.task) && kept_until(ctx, svc, e).is_some())
    };
    svc.slots().filter(|tasks| tasks.iter().any(runs)).count()
}

/// Records the exit, or the failing health check, of one task.
fn record_exit(
    svc: &ServiceEntry<'_>,
    record: &mut SlotRecord,
    task: &Task,
    at: Time,
    draft: &mut PlanDraft,
) {
    let policy = &svc.spec.restart;
    let completed = task.state == TaskState::Exited { code: 0 };
    let periodic = is_periodic_run(svc, task);
    // A limit of attempts counts every restart.
    let is_counted = !periodic || policy.max_attempts.is_some();
    let failures = if is_counted { failures_after(record, task, at, policy.window) } else { 0 };
    let give_up = match svc.spec.restart_condition() {
        RestartCondition::Never => true,
        RestartCondition::OnFailure if completed => true,
        RestartCondition::UnlessCompleted if completed => !breaks_update(svc, task),
        _ => policy.max_attempts.is_some_and(|max| failures > max),
    };
    let failed_here = if completed {
        0
    } else if failures == 1 {
        1
    } else {
        record.failures_by_node.get(&task.node).copied().unwrap_or(0) + 1
    };
    record.last_ended_task = Some(task.id);
    record.consecutive_failures = failures;
    record.given_up = give_up;
    record.completed = completed;
    // Another task of the slot may have ended later and been recorded first.
    let delay =
        if completed { delay_after_success(policy, failures) } else { back_off(policy, failures) };
    record.not_before = record.not_before.max(at + delay);
    let succeeded = completed && give_up || periodic;
    draft.push(Change::RecordTaskEnd {
        service: svc.service.id,
        slot: task.slot,
        task: task.id,
        consecutive_failures: failures,
        counts_as_restart: !give_up,
        not_before: record.not_before,
        give_up,
        failures_on_node: failed_here,
        counts_against_rollout: !succeeded && policy::counts_as_failure(svc, task, at),
    });
}

/// Returns true if the task is a successful run of a periodic service.
fn is_periodic_run(svc: &ServiceEntry<'_>, task: &Task) -> bool {
    svc.spec.is_periodic() && task.is_completed() && !breaks_update(svc, task)
}

/// Returns true if the task ended early in a rollout, in place of a task that kept running until it was
/// replaced. That is a failure even with exit code 0: a server that only prints its usage would otherwise
/// replace every working replica.
fn breaks_update(svc: &ServiceEntry<'_>, task: &Task) -> bool {
    let slot = || tasks_in_slot(svc, task.slot).iter().rev().map(|e| e.task);
    // The record of the old task may be deleted before the last attempt.
    let broke_before = || {
        svc.service.rollout.as_ref().is_some_and(|r| r.failures_by_slot.contains_key(&task.slot))
            && slot().any(|other| other.id < task.id && other.is_completed())
    };
    let kept_running = |old: &Task| old.is_active() || old.desired_state == DesiredState::Stop;
    task.ended_at.is_some_and(|at| policy::counts_as_failure(svc, task, at))
        && slot().find(|other| !svc.is_current(other)).map_or_else(broke_before, kept_running)
}

/// Returns the number of consecutive failures including this one. A run as long as the restart policy's
/// `window` resets the count, and so does the first failure after exit code 0.
fn failures_after(record: &SlotRecord, task: &Task, at: Time, window: Duration) -> u32 {
    let stable = task.running_since.is_some_and(|since| at.since(since) >= window);
    let first = record.completed && !task.is_completed();
    if stable || first { 1 } else { record.consecutive_failures.saturating_add(1) }
}

/// Returns the delay after exit code 0, given the number of consecutive short runs.
fn delay_after_success(policy: &RestartPolicy, runs: u32) -> Duration {
    if runs <= 1 { policy.delay } else { policy.delay.max(MIN_REPEATED_BACKOFF) }
}

/// Returns the delay after the given number of consecutive failures.
fn back_off(policy: &RestartPolicy, failures: u32) -> Duration {
    if failures <= 1 {
        return policy.delay;
    }
    let doubled =
        policy.delay.max(MIN_REPEATED_BACKOFF).saturating_mul(1 << (failures - 1).min(16));
    doubled.min(MAX_BACKOFF.max(policy.delay))
}

fn final_reason(svc: &ServiceEntry<'_>, record: &SlotRecord, last: Option<&Task>) -> Reason {
    let completed =
        record.completed || last.is_some_and(|n| n.state == TaskState::Exited { code: 0 });
    let max = svc.spec.restart.max_attempts;
    let tried_enough = max.is_some_and(|max| record.consecutive_failures > max);
    let last_exit = last.map(exit_text);
    match svc.spec.restart_condition() {
        RestartCondition::Never if !completed => Reason::NotRestarted { last_exit },
        _ if tried_enough && !completed => {
            Reason::RestartsExhausted { restarts: record.total_restarts, last_exit }
        }
        _ => Reason::Completed,
    }
}

pub(crate) fn exit_text(task: &Task) -> String {
    if task.state.has_ended() { task.state.to_string() } else { "unhealthy".to_owned() }
}

/// Returns how often the slot has failed on a node, in units of [`MAX_FAILURES_PER_NODE`]. Nodes with fewer
/// attempts are preferred.
pub(crate) fn failed_attempts(record: Option<&SlotRecord>, node: NodeId) -> u32 {
    record.and_then(|r| r.failures_by_node.get(&node)).map_or(0, |n| n / MAX_FAILURES_PER_NODE)
}
