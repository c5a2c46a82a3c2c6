//! Moves stateless replicas from crowded nodes to emptier ones, one at a time in the whole cluster.
//!
//! A move adds a second task to a slot. `task_health` then treats the old task as one to replace, so it stops
//! when the new one has proven healthy, as in a rollout. If the new task fails, the old one stays.

use crate::context::{Context, ServiceEntry, Stage, TaskEntry};
use crate::draft::PlanDraft;
use crate::placement::{Move, find_moves, may_be_unbalanced, node_rejection};
use crate::rollout::update_order;
use crate::task_health::unreachable_cause;
use crate::{Rejection, Settings};
use model::{
    Availability, Cause, Change, DesiredState, NodeId, Readiness, ReplicaMove, RestartCondition,
    RolloutPhase, ServiceMode, State, TaskId, Time, UpdateOrder,
};

/// Maximum number of moves in a preview.
const MAX_PREVIEW_MOVES: usize = 1_000;

/// The moves that rebalancing would make now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RebalancingPreview {
    /// The first moves, in order.
    pub moves: Vec<PlannedMove>,
    /// Active nodes that accept no replicas at the moment.
    pub unavailable_nodes: Vec<(NodeId, Rejection)>,
}

/// A task that would move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The task.
    pub task: TaskId,
    /// The node of its successor.
    pub target: NodeId,
}

/// Returns what a request for rebalancing would move.
pub fn preview_rebalancing(state: &State, now: Time, settings: &Settings) -> RebalancingPreview {
    let ctx = Context::new(state, now, settings);
    let moves = find_moves(&ctx, &unbalanced_services(&ctx), MAX_PREVIEW_MOVES);
    let planned =
        |m: Move<'_>| PlannedMove { task: m.entry.task.id, target: ctx.nodes[m.target].id };
    let active = ctx.nodes.iter().filter(|node| node.availability == Availability::Active);
    let unavailable = active.filter_map(|node| Some((node.id, node_rejection(&ctx, node)?)));
    RebalancingPreview {
        moves: moves.into_iter().map(planned).collect(),
        unavailable_nodes: unavailable.collect(),
    }
}

/// Continues the current move, or starts the next one. Call it last: a move starts only in a plan without
/// other changes.
pub(crate) fn plan(ctx: &Context<'_>, draft: &mut PlanDraft) {
    let rebalancing = &ctx.state.rebalancing;
    if let Some(current) = rebalancing.current_move {
        return follow_move(ctx, current, draft);
    }
    let start = if rebalancing.requested { Some(ctx.now) } else { automatic_start(ctx) };
    let Some(start) = start.filter(|_| !draft.has_changes()) else { return };
    let mut services = unbalanced_services(ctx);
    services.retain(|index| !rebalancing.failed.contains(&ctx.services[*index].service.id));
    if ctx.now < start {
        if !services.is_empty() {
            draft.schedule_wake(start);
        }
    } else if let Some(Move { entry, target }) = find_moves(ctx, &services, 1).pop() {
        draft.push(Change::StartMove { task: entry.task.id, node: ctx.nodes[target].id });
    } else if rebalancing.requested {
        draft.push(Change::EndRebalancing);
    }
}

/// Returns when automatic rebalancing may start; `None` if it is off, or while a node is suspect or in a planned stop.
fn automatic_start(ctx: &Context<'_>) -> Option<Time> {
    let rebalancing = &ctx.state.rebalancing;
    let start = rebalancing.nodes_changed_at? + rebalancing.automatic_delay?;
    let is_open =
        |node: &&model::Node| node.readiness == Readiness::Suspect || node.is_away(ctx.now);
    (!ctx.nodes.iter().any(is_open)).then_some(start)
}

fn unbalanced_services(ctx: &Context<'_>) -> Vec<usize> {
    let is_candidate = |svc: &ServiceEntry<'_>| is_movable(ctx, svc) && may_be_unbalanced(ctx, svc);
    (0..ctx.services.len()).filter(|index| is_candidate(&ctx.services[*index])).collect()
}

/// Returns true if the service is stateless, all its replicas are healthy, and two tasks of a slot may overlap.
fn is_movable(ctx: &Context<'_>, svc: &ServiceEntry<'_>) -> bool {
    let (service, spec) = (svc.service, svc.spec);
    let is_reachable = |e: &TaskEntry<'_>| unreachable_cause(ctx, ctx.nodes[e.node]).is_none();
    let mut changing =
        svc.tasks.iter().filter(|e| !matches!(e.stage, Stage::Stable | Stage::Ended));
    matches!(spec.mode, ServiceMode::Replicated { .. })
        && !service.removing
        && matches!(
            spec.restart_condition(),
            RestartCondition::Any | RestartCondition::UnlessCompleted
        )
        && spec.volumes().next().is_none()
        && spec.container.mounts.iter().all(|m| m.source != model::MountSource::Anonymous)
        && service.rollout.as_ref().is_none_or(|r| r.phase == RolloutPhase::Completed)
        && !changing.any(is_reachable)
        && svc.tasks.iter().filter(|e| e.is_stable()).count() == service.scale as usize
        && svc
            .tasks
            .iter()
            .find(|e| e.is_stable())
            .is_some_and(|e| update_order(svc, e) == UpdateOrder::StartFirst)
}

/// Ends the move once one of its tasks is gone, and gives it up if the new task takes too long.
fn follow_move(ctx: &Context<'_>, current: ReplicaMove, draft: &mut PlanDraft) {
    let tasks = ctx.service_index(current.service).map_or(&[][..], |i| &ctx.services[i].tasks);
    let reachable = |id: TaskId| {
        let entry = tasks.iter().find(|e| e.task.id == id && e.occupies_node())?;
        unreachable_cause(ctx, ctx.nodes[entry.node]).is_none().then_some(entry.task)
    };
    let end = |failed| Change::EndMove { successor: current.to, failed };
    match (reachable(current.from), reachable(current.to)) {
        (None, _) => draft.push(end(false)),
        (Some(old), _) if old.desired_state == DesiredState::Stop => {}
        (Some(old), Some(new)) if new.is_active() => {
            let deadline = new.created + ctx.settings.progress_deadline;
            draft.schedule_wake(deadline);
            if ctx.now >= deadline && !new.is_serving() && !draft.stops_task(old.id) {
                draft.stop(new.id, Cause::Duplicate(old.id));
            }
        }
        // A successor that a newer release has replaced did not fail.
        (Some(old), _) => draft.push(end(old.generation == ctx.state.service_of(old).generation)),
    }
}
