//! The pace of a rollout, when it has failed, and what happens then. The state records the rollout's position
//! (`Rollout`), so a new leader continues it. Which slots have started their update follows from the tasks.
//!
//! Without `max_failure_ratio`, a circuit breaker decides: the planner retries a failed replica and starts no
//! further slots, until one replica has failed [`MAX_FAILURES_PER_REPLICA`] times, or the number of failed
//! tasks reaches half the number of replicas (at least three).

use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::draft::PlanDraft;
use crate::rollout::ServiceProgress;
use crate::task_health::monitored_until;
use model::{
    Change, Dependency, DependencyCondition, FailureAction, RestartCondition, Rollout,
    RolloutPhase, RolloutStep, Service, ServiceName, Slot, Task, Time, UpdatePolicy,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// Slots that may be between two generations at once, unless `update_config.parallelism` is set.
const DEFAULT_PARALLELISM: u32 = 1;
/// The circuit breaker opens after this many failures of one replica.
const MAX_FAILURES_PER_REPLICA: u32 = 3;
/// Lower and upper bound of the number of failed tasks that opens the circuit breaker.
const MAX_FAILED_TASKS: (usize, usize) = (3, 200);
/// A new task that ends within this time after its start counts as a rollout failure, unless
/// `update_config.monitor` is set. It is longer than the monitor period, because the first tasks keep being
/// watched while later slots are updated.
const DEFAULT_FAILURE_WINDOW: Duration = Duration::from_secs(30);

/// Returns the update policy in force: the rollback policy during a rollback.
pub(crate) fn update_policy<'g>(svc: &'g ServiceEntry<'_>) -> &'g UpdatePolicy {
    let back = svc.service.rollout.as_ref().and_then(|r| r.rollback.as_ref());
    back.map_or(&svc.spec.update, |back| &back.policy)
}

/// Returns the rollout unless it is paused or finished.
pub(crate) fn active_rollout<'a>(svc: &ServiceEntry<'a>) -> Option<&'a Rollout> {
    svc.service.rollout.as_ref().filter(|r| r.phase == RolloutPhase::Running)
}

/// Returns how many slots may be between two generations at once.
pub(crate) fn max_updating(svc: &ServiceEntry<'_>) -> usize {
    if svc.service.rollout.as_ref().is_some_and(|r| r.phase == RolloutPhase::Paused) {
        return 0;
    }
    parallelism(svc)
}

fn parallelism(svc: &ServiceEntry<'_>) -> usize {
    match update_policy(svc).parallelism.unwrap_or(DEFAULT_PARALLELISM) {
        0 => usize::MAX,
        seats => seats as usize,
    }
}

/// Returns how many slots may have two tasks at once: the parallelism plus the tolerated failures.
pub(crate) fn max_surge(svc: &ServiceEntry<'_>) -> usize {
    let failed = svc.service.rollout.as_ref().map_or(0, |r| r.failures_by_slot.len());
    parallelism(svc).saturating_add(if tolerates_failures(update_policy(svc)) { failed } else { 0 })
}

/// Returns true if the slot failed, now or earlier, and the update policy lets the rollout continue
/// nevertheless.
pub(crate) fn tolerates_failure(svc: &ServiceEntry<'_>, slot: Slot, now: bool) -> bool {
    let Some(rollout) = &svc.service.rollout else { return false };
    (now || rollout.failures_by_slot.contains_key(&slot)) && tolerates_failures(update_policy(svc))
}

fn tolerates_failures(policy: &UpdatePolicy) -> bool {
    policy.max_failure_ratio.is_some() || policy.failure_action == Some(FailureAction::Continue)
}

/// Returns when `update_config.delay` ends for a slot whose new task is healthy. `None` means that no delay
/// applies.
pub(crate) fn delay_ends_at(svc: &ServiceEntry<'_>, entry: &TaskEntry<'_>) -> Option<Time> {
    let delay = update_policy(svc).delay.filter(|delay| !delay.is_zero())?;
    active_rollout(svc)?;
    is_new_task(svc, entry.task).then(|| monitored_until(svc.service, entry.task) + delay)
}

/// Returns true if the task was created by the rollout to the current generation.
fn is_new_task(svc: &ServiceEntry<'_>, task: &Task) -> bool {
    svc.is_current(task) && task.id.index > svc.service.generation_log_index
}

/// Returns true if the task's exit or failing health check at time `at` counts against the rollout: it is a
/// new task and has not run for long.
pub(crate) fn counts_as_failure(svc: &ServiceEntry<'_>, task: &Task, at: Time) -> bool {
    let window = update_policy(svc).monitor.unwrap_or(DEFAULT_FAILURE_WINDOW);
    let ended_early = || task.running_since.is_none_or(|since| at.since(since) < window);
    active_rollout(svc).is_some() && is_new_task(svc, task) && ended_early()
}

/// Completes the rollout, or fails it if too many new tasks failed. Does nothing until all exits are
/// recorded. Returns true if the rollout fails in this plan; then nothing else is decided for the service.
pub(crate) fn finish_or_fail(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    progress: &ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) -> bool {
    let Some(rollout) = active_rollout(svc).filter(|_| !draft.records_exit_of(svc.service.id))
    else {
        return false;
    };
    let failed = failed_slots(rollout, &progress.failed);
    let step = if has_failed(update_policy(svc), rollout, progress, &failed) {
        failure_step(ctx, svc, rollout, failure_message(rollout, failed.len(), progress.slots))
    } else if let Some(needed) = rolled_back_dependency(ctx, svc, rollout) {
        failure_step(ctx, svc, rollout, format!("dependency {needed} was rolled back"))
    } else if is_emptied_midway(svc, rollout) {
        RolloutStep::Pause {
            reason: "scaled to 0 replicas before the new release was proven".to_owned(),
        }
    } else if progress.is_complete(svc) {
        RolloutStep::Complete
    } else {
        return false;
    };
    let over = step != RolloutStep::Complete;
    draft.push(Change::AdvanceRollout {
        service: svc.service.id,
        last_changed_index: rollout.last_changed_index,
        step,
    });
    over
}

/// Returns true if a user scaled the service to zero while the rollout was replacing tasks. Completing it would
/// make an untested release the one that later rollbacks restore.
fn is_emptied_midway(svc: &ServiceEntry<'_>, rollout: &Rollout) -> bool {
    let took_part =
        |e: &TaskEntry<'_>| e.task.is_active() || e.task.id.index > rollout.last_changed_index;
    svc.service.scale == 0
        && !svc.service.is_global()
        && svc.spec.mode.requested_replicas() != Some(0)
        && rollout.rollback.is_none()
        && svc.tasks.iter().any(took_part)
}

/// Returns the slots whose new task failed.
fn failed_slots(rollout: &Rollout, failed_now: &BTreeSet<Slot>) -> BTreeSet<Slot> {
    rollout.failures_by_slot.keys().chain(failed_now).copied().collect()
}

/// Returns true if too many new tasks have failed.
fn has_failed(
    policy: &UpdatePolicy,
    rollout: &Rollout,
    progress: &ServiceProgress<'_, '_>,
    failed: &BTreeSet<Slot>,
) -> bool {
    if failed.is_empty() || policy.failure_action == Some(FailureAction::Continue) {
        return false;
    }
    if let Some(millionths) = policy.max_failure_ratio {
        let allowed = u64::from(millionths) * progress.slots as u64;
        return failed.len() as u64 * 1_000_000 > allowed;
    }
    let tasks: usize = rollout.failures_by_slot.values().map(|n| *n as usize).sum();
    let most = progress.slots.div_ceil(2).clamp(MAX_FAILED_TASKS.0, MAX_FAILED_TASKS.1);
    !progress.failed.is_empty()
        || tasks >= most
        || rollout.failures_by_slot.values().any(|tries| *tries >= MAX_FAILURES_PER_REPLICA)
}

/// Describes the failure for users.
fn failure_message(rollout: &Rollout, failed: usize, total: usize) -> String {
    let how = match rollout.last_failure.as_str() {
        "" => "not restarted",
        how => how,
    };
    match rollout.rollback {
        None => format!("{failed} of {total} new replicas failed ({how})"),
        Some(_) => format!("{failed} of {total} replicas failed during the rollback ({how})"),
    }
}

/// Returns a dependency that was rolled back from the release that this service is being updated to.
fn rolled_back_dependency<'a>(
    ctx: &Context<'a>,
    svc: &ServiceEntry<'_>,
    rollout: &Rollout,
) -> Option<&'a ServiceName> {
    if rollout.rollback.is_some() {
        return None;
    }
    let others =
        svc.spec.depends_on.iter().filter_map(|d| ctx.sibling_index(svc.service, &d.service));
    let left = |other: &&Service| {
        let back = other.rollout.as_ref().and_then(|r| r.rollback.as_ref());
        back.is_some_and(|back| back.from_release == svc.service.release)
    };
    others.map(|other| ctx.services[other].service).find(left).map(|other| &other.name)
}

/// Returns the next step after a failure: a rollback, or a pause if the policy asks for it, during a
/// rollback, and for services that run to completion, whose work a rollback cannot undo.
pub(crate) fn failure_step(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    rollout: &Rollout,
    reason: String,
) -> RolloutStep {
    let pauses = update_policy(svc).failure_action == Some(FailureAction::Pause);
    if rollout.rollback.is_some() || pauses || runs_to_completion(ctx, svc) {
        return RolloutStep::Pause { reason };
    }
    match ctx.state.rollback_blocker(svc.service) {
        None => RolloutStep::Rollback { reason },
        Some(why) => RolloutStep::Pause { reason: format!("{reason}; rollback impossible: {why}") },
    }
}

/// Returns true if the service's tasks are expected to exit after doing their work.
fn runs_to_completion(ctx: &Context<'_>, svc: &ServiceEntry<'_>) -> bool {
    let awaited = |other: &ServiceEntry<'_>| {
        let completed = |d: &Dependency| d.condition == DependencyCondition::Completed;
        let depends = &other.spec.depends_on;
        other.service.project == svc.service.project
            && depends.iter().any(|d| d.service == svc.service.name && completed(d))
    };
    match svc.spec.restart_condition() {
        RestartCondition::Never => true,
        RestartCondition::OnFailure => ctx.services.iter().any(awaited),
        RestartCondition::Any | RestartCondition::UnlessCompleted => false,
    }
}
