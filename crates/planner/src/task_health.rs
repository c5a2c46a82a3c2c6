//! Decides which tasks count. Tasks on lost nodes, or on nodes whose container engine has been down for long,
//! are unreachable. Tasks on drained nodes, on nodes that violate the constraints, and of older generations
//! must be replaced. Other modules choose the replacement.

use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::draft::PlanDraft;
use crate::placement::satisfies_constraints;
use model::{Availability, Cause, Node, Readiness, Service, Task, Time};
use std::time::Duration;

/// How long a task without a health check must run before it counts as healthy, unless
/// `update_config.monitor` is set. A task with a health check counts as soon as the check passes.
const DEFAULT_MONITOR_PERIOD: Duration = Duration::from_secs(2);

/// What to do with a task that should be running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    /// The task counts and may stay.
    Keep,
    /// The task counts until its replacement is ready.
    Replace(Cause),
    /// The task does not count. It is not stopped, because its node may come back.
    Unreachable(Cause),
}

pub(crate) fn disposition(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    entry: &TaskEntry<'_>,
) -> Disposition {
    let node = ctx.nodes[entry.node];
    if let Some(cause) = unreachable_cause(ctx, node) {
        return Disposition::Unreachable(cause);
    }
    if node.readiness == Readiness::Suspect {
        return Disposition::Keep;
    }
    if node.availability == Availability::Drain {
        return Disposition::Replace(Cause::NodeDrained(node.id));
    }
    if !svc.spec.placement.constraints.is_empty() && !satisfies_constraints(node, svc.spec) {
        return Disposition::Replace(Cause::ConstraintNotMet(node.id));
    }
    if let Some(volume) = svc.changed_copy.filter(|volume| volume.home != node.id) {
        return Disposition::Replace(Cause::FilesChangedOn(volume.home));
    }
    if !svc.is_current(entry.task) {
        return Disposition::Replace(Cause::Update { generation: svc.service.generation });
    }
    match svc.dependency_updated {
        Some((_, with)) if !svc.is_up_to_date(entry.task) => {
            Disposition::Replace(Cause::DependencyUpdated(with.clone()))
        }
        _ if is_being_moved(ctx, svc, entry) => Disposition::Replace(Cause::Rebalancing),
        _ => Disposition::Keep,
    }
}

/// Returns true if rebalancing has created a successor of the task, and the successor may stay.
fn is_being_moved(ctx: &Context<'_>, svc: &ServiceEntry<'_>, entry: &TaskEntry<'_>) -> bool {
    let current = ctx.state.rebalancing.current_move.filter(|m| m.from == entry.task.id);
    let successor = current.and_then(|m| svc.tasks.iter().find(|e| e.task.id == m.to));
    successor.is_some_and(|e| e.task.is_active() && disposition(ctx, svc, e) == Disposition::Keep)
}

/// Returns why the tasks of a node do not count, if they do not.
pub(crate) fn unreachable_cause(ctx: &Context<'_>, node: &Node) -> Option<Cause> {
    if node.readiness == Readiness::Lost {
        return Some(Cause::NodeLost(node.id));
    }
    let since = node.engine_unavailable_since?;
    (ctx.now >= since + ctx.settings.engine_down_timeout)
        .then_some(Cause::EngineUnavailable(node.id))
}

/// Returns true once a task has been healthy for the monitor period on a trusted node. Then other tasks of
/// its slot may be stopped, and a rollout may continue with the next slot.
pub(crate) fn is_proven_healthy(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    entry: &TaskEntry<'_>,
) -> bool {
    let monitored = || ctx.now >= monitored_until(svc.service, entry.task);
    entry.is_stable()
        || entry.task.is_serving() && is_trusted(ctx, ctx.nodes[entry.node]) && monitored()
}

/// Returns true if the node's reports are trusted and the node is not being drained.
pub(crate) fn is_reliable(ctx: &Context<'_>, node: &Node) -> bool {
    is_trusted(ctx, node) && node.availability != Availability::Drain
}

/// Returns true if a task on a reliable node may stay there once it is healthy. A task that shares a
/// container with other services is decided in `colocation`.
pub(crate) fn may_stay(svc: &ServiceEntry<'_>, node: &Node, task: &Task) -> bool {
    svc.bases.is_empty()
        && svc.is_up_to_date(task)
        && svc.changed_copy.is_none_or(|volume| volume.home == node.id)
        && (svc.spec.placement.constraints.is_empty() || satisfies_constraints(node, svc.spec))
}

/// Returns true if the node's task reports can be trusted. Reports of a node that was lost count again once
/// its heartbeats have been steady.
pub(crate) fn is_trusted(ctx: &Context<'_>, node: &Node) -> bool {
    node.readiness == Readiness::Ready
        && node.info.engine_ready
        && ctx.now >= reports_trusted_from(ctx, node)
}

/// Returns when the task's monitor period ends, provided that it stays healthy.
pub(crate) fn monitored_until(service: &Service, task: &Task) -> Time {
    let Some(since) = task.healthy_since else { return Time(u64::MAX) };
    let default = if task.has_health_check { Duration::ZERO } else { DEFAULT_MONITOR_PERIOD };
    let rollback = service.rollout.as_ref().and_then(|r| r.rollback.as_ref());
    let policy =
        rollback.map_or(&service.spec_at(task.generation).update, |rollback| &rollback.policy);
    since + policy.monitor.unwrap_or(default)
}

/// Returns when the reports of a node that was lost can be trusted again.
pub(crate) fn reports_trusted_from(ctx: &Context<'_>, node: &Node) -> Time {
    if node.flaps == 0 { Time::ZERO } else { node.readiness_since + ctx.settings.recovery_period }
}

/// Requests new plans for the times at which a node's state changes without an event.
pub(crate) fn schedule_wakes(ctx: &Context<'_>, draft: &mut PlanDraft) {
    for node in &ctx.nodes {
        if let Some(since) = node.engine_unavailable_since {
            draft.schedule_wake(since + ctx.settings.engine_down_timeout);
        }
        if let Some(until) = node.away_until {
            draft.schedule_wake(until);
        }
        if node.flaps > 0 && node.readiness == Readiness::Ready {
            draft.schedule_wake(reports_trusted_from(ctx, node));
            draft.schedule_wake(
                node.eligible_from(ctx.settings.recovery_period, ctx.settings.max_recovery_period),
            );
        }
    }
}
