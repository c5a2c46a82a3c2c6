//! Fails rollouts that make no progress because a replica waits for a node or for a dependency that is not
//! starting. After `Settings::standstill`, the update policy's failure action applies.
//!
//! If only lost nodes cause the wait, the rollout keeps waiting: the previous release would wait just as
//! long. It also keeps waiting for an image, whose absence says nothing about the release. With
//! `failure_action: continue` a rollout never fails this way.

use crate::context::{Context, ServiceEntry};
use crate::draft::PlanDraft;
use crate::rollout::ServiceProgress;
use crate::rollout::policy;
use crate::scale::tasks_in_slot;
use crate::task_health::unreachable_cause;
use crate::{Reason, Waiting};
use model::{Change, FailureAction, Rollout, RolloutPhase, Time};

/// An active rollout none of whose tasks is starting, stopping or being monitored.
pub(crate) struct StalledRollout {
    /// Index of the service in `Context::services`.
    service: usize,
    /// Desired number of slots.
    slots: usize,
}

/// Records the rollout if nothing in it moves. Runs before placement.
pub(crate) fn record(
    svc: &ServiceEntry<'_>,
    index: usize,
    progress: &ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) {
    let waits_forever = policy::update_policy(svc).failure_action == Some(FailureAction::Continue);
    if policy::active_rollout(svc).is_some()
        && !waits_forever
        && progress.in_transition + progress.delayed == 0
    {
        draft.stalled_rollouts.push(StalledRollout { service: index, slots: progress.slots });
    }
}

/// Fails rollouts that have been stalled for too long. Runs after placement, because only then it is known
/// which replicas still wait.
pub(crate) fn fail_expired(ctx: &Context<'_>, draft: &mut PlanDraft) {
    for StalledRollout { service, slots } in std::mem::take(&mut draft.stalled_rollouts) {
        let svc = &ctx.services[service];
        let moves = draft.changes_service(svc.service.id)
            || svc.tasks.iter().any(|e| draft.stops_task(e.task.id));
        let Some(rollout) = policy::active_rollout(svc).filter(|_| !moves) else { continue };
        let waiting: Vec<Waiting> = draft.waiting_replicas(svc.service.id).cloned().collect();
        let stalled: Vec<Waiting> =
            waiting.into_iter().filter(|w| is_stalled(ctx, svc, w, draft)).collect();
        let Some(first) = stalled.first() else { continue };
        if stalled.iter().all(|w| is_unreachable(ctx, svc, w)) {
            continue;
        }
        let deadline = last_progress(ctx, svc, rollout) + ctx.settings.progress_deadline;
        if ctx.now < deadline {
            draft.schedule_wake(deadline);
            continue;
        }
        let minutes = ctx.settings.progress_deadline.as_secs() / 60;
        let reason = format!(
            "{} of {slots} replicas still waiting after {minutes} min: {}",
            stalled.len(),
            first.reason
        );
        let step = policy::failure_step(ctx, svc, rollout, reason);
        draft.push(Change::AdvanceRollout {
            service: svc.service.id,
            last_changed_index: rollout.last_changed_index,
            step,
        });
    }
}

/// Returns true if a replica waits for something that will not happen by itself. Replicas that never ran do
/// not block a rollout.
fn is_stalled(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    waiting: &Waiting,
    draft: &mut PlanDraft,
) -> bool {
    if tasks_in_slot(svc, waiting.slot).is_empty()
        || policy::tolerates_failure(svc, waiting.slot, false)
        || waiting.reason.is_missing_image()
    {
        return false;
    }
    match &waiting.reason {
        Reason::BackingOff { .. }
        | Reason::NextRun { .. }
        | Reason::Completed
        | Reason::NotRestarted { .. }
        | Reason::RestartsExhausted { .. }
        | Reason::ConcurrencyLimit { .. }
        | Reason::CopyUnconfirmed { .. }
        | Reason::StaleRoutes { .. }
        | Reason::PreviousTaskStopping { .. } => false,
        Reason::Dependency { service, .. } => ctx
            .sibling_index(svc.service, service)
            .is_none_or(|other| !is_progressing(ctx, other, draft)),
        Reason::NoSuitableNode(_)
        | Reason::FixedNodeRejected { .. }
        | Reason::VolumeNodeRejected { .. }
        | Reason::VolumesOnDifferentNodes { .. }
        | Reason::VolumeBeingDeleted { .. }
        | Reason::NoSuitableNodeForGroup { .. }
        | Reason::ColocatedNodeRejected { .. }
        | Reason::OutcomeUnknown { .. } => true,
    }
}

/// Returns true if the dependency is starting, or has an active rollout whose end will decide.
fn is_progressing(ctx: &Context<'_>, other: usize, draft: &mut PlanDraft) -> bool {
    let rollout = ctx.services[other].service.rollout.as_ref();
    rollout.is_some_and(|r| r.phase == RolloutPhase::Running)
        || draft.dependencies.is_progressing(ctx, other)
}

/// Returns true if a task of the slot is unreachable. The slot would then have to be filled in any
/// generation.
fn is_unreachable(ctx: &Context<'_>, svc: &ServiceEntry<'_>, waiting: &Waiting) -> bool {
    let mut tasks = tasks_in_slot(svc, waiting.slot).iter().filter(|e| e.task.is_active());
    tasks.any(|e| unreachable_cause(ctx, ctx.nodes[e.node]).is_some())
}

/// Returns when a task of the rollout last changed state, or a node that runs one changed its readiness.
fn last_progress(ctx: &Context<'_>, svc: &ServiceEntry<'_>, rollout: &Rollout) -> Time {
    let moves = svc.tasks.iter().flat_map(|entry| {
        let (task, node) = (entry.task, ctx.nodes[entry.node]);
        [Some(task.created), task.running_since, task.ended_at, Some(node.readiness_since)]
    });
    moves.flatten().fold(rollout.last_changed_at, Time::max)
}
