//! Replaces tasks that must leave: outdated ones during a rollout, and tasks on drained nodes or nodes that
//! violate the constraints. It decides which tasks are replaced now and in what order, so that the service
//! stays available. `policy` sets the pace and decides when a rollout has failed; `stalled` fails rollouts
//! that make no progress.
//!
//! A slot has started its update once its newest task runs the current generation. Further slots wait while
//! unhealthy new tasks use up the allowed parallelism.

pub(crate) mod policy;
pub(crate) mod stalled;

use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::dependencies;
use crate::draft::{DeferredStop, PendingPlacement, PlanDraft};
use crate::placement;
use crate::reason::Reason;
use crate::restart::process_exits;
use crate::task_health::{is_proven_healthy, is_trusted, unreachable_cause};
use model::{Cause, Node, Readiness, Slot, UpdateOrder};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A slot whose current task must be replaced.
pub(crate) struct Replacement<'g, 'a> {
    pub(crate) tasks: &'g [TaskEntry<'a>],
    pub(crate) current: TaskEntry<'a>,
    pub(crate) cause: Cause,
}

/// State of a service's slots, collected slot by slot.
#[derive(Default)]
pub(crate) struct ServiceProgress<'g, 'a> {
    /// Desired number of slots.
    pub(crate) slots: usize,
    /// Slots between two generations, and slots whose current-generation task has ended or is unhealthy.
    /// Failed slots that the update policy tolerates are not counted.
    pub(crate) updating: usize,
    /// Slots in which a task is starting or stopping.
    pub(crate) in_transition: usize,
    /// Slots with two reachable tasks, neither of which this plan stops.
    pub(crate) surging: usize,
    /// Slots whose new task is healthy while `update_config.delay` has not passed yet.
    pub(crate) delayed: usize,
    /// True if a slot that ran an older generation has no task of the current generation yet.
    pub(crate) has_unstarted: bool,
    /// Slots that the planner has given up on although their task is not healthy.
    pub(crate) failed: BTreeSet<Slot>,
    /// Slots with a running task, without those stopped by this plan for failing their health check. Counted
    /// on first use.
    pub(crate) running: Option<usize>,
    /// Slots whose task must be replaced.
    pub(crate) replacements: Vec<Replacement<'g, 'a>>,
}

impl ServiceProgress<'_, '_> {
    /// Marks `count` slots as between two generations or unhealthy.
    pub(crate) fn mark_updating(&mut self, svc: &ServiceEntry<'_>, slot: Slot, count: usize) {
        if !self.is_failure_tolerated(svc, slot) {
            self.updating += count;
        }
    }

    fn is_failure_tolerated(&self, svc: &ServiceEntry<'_>, slot: Slot) -> bool {
        policy::tolerates_failure(svc, slot, self.failed.contains(&slot))
    }

    /// Records that the new task of a slot is healthy but the update delay has not passed.
    pub(crate) fn record_delay(
        &mut self,
        ctx: &Context<'_>,
        svc: &ServiceEntry<'_>,
        entry: &TaskEntry<'_>,
        draft: &mut PlanDraft,
    ) {
        if let Some(until) = policy::delay_ends_at(svc, entry).filter(|until| *until > ctx.now) {
            self.delayed += 1;
            draft.schedule_wake(until);
        }
    }

    /// Returns true if every slot has started its update and is either healthy or a tolerated failure.
    pub(crate) fn is_complete(&self, svc: &ServiceEntry<'_>) -> bool {
        let has_unstarted = |r: &Replacement<'_, '_>| {
            let slot = r.current.task.slot;
            is_update(&r.cause)
                && !(has_started(svc, r)
                    && (self.is_failure_tolerated(svc, slot) || has_given_up(svc, slot)))
        };
        self.updating == 0 && !self.has_unstarted && !self.replacements.iter().any(has_unstarted)
    }
}

impl<'g, 'a> ServiceProgress<'g, 'a> {
    pub(crate) fn add_replacement(
        &mut self,
        svc: &ServiceEntry<'_>,
        replacement: Replacement<'g, 'a>,
    ) {
        let slot = replacement.current.task.slot;
        let completed = || svc.service.slots.get(&slot).is_some_and(|r| r.completed);
        if has_started(svc, &replacement) && has_given_up(svc, slot) && !completed() {
            self.failed.insert(slot);
        }
        self.replacements.push(replacement);
    }
}

/// Returns true if the slot gets no further task of the current generation.
fn has_given_up(svc: &ServiceEntry<'_>, slot: Slot) -> bool {
    svc.service.slots.get(&slot).is_some_and(|r| r.given_up)
}

/// Returns the order in which a task is replaced. Services of which only one task may run per slot stop
/// first, in either generation. So do services that others share containers with, because a container can
/// share with one task only.
pub(crate) fn update_order(svc: &ServiceEntry<'_>, entry: &TaskEntry<'_>) -> UpdateOrder {
    if svc.spec.forbids_overlap()
        || svc.spec_of(entry.task).forbids_overlap()
        || !svc.colocated.is_empty()
    {
        return UpdateOrder::StopFirst;
    }
    policy::update_policy(svc).order.unwrap_or(UpdateOrder::StartFirst)
}

/// Replaces as many tasks as the update policy allows.
///
/// Slots that have started their update continue. Tasks that must leave their node go at once where that is
/// safe. The others follow one after another: first slots that already have two tasks (the spec changed
/// during an update), then slots whose task is not serving.
pub(crate) fn update_tasks(
    ctx: &Context<'_>,
    index: usize,
    mut progress: ServiceProgress<'_, '_>,
    draft: &mut PlanDraft,
) {
    let svc = &ctx.services[index];
    let (mut updates, forced): (Vec<_>, Vec<_>) =
        progress.replacements.drain(..).partition(|r| is_update(&r.cause));
    // A stop-first task that runs although its slot has started the update came back with its node. It waits
    // like the others.
    let continues = |r: &mut Replacement<'_, '_>| {
        has_started(svc, r) && update_order(svc, &r.current) == UpdateOrder::StartFirst
    };
    let started: Vec<_> = updates.extract_if(.., continues).collect();
    for replacement in &started {
        progress.mark_updating(svc, replacement.current.task.slot, 1);
    }
    replace_forced(ctx, index, &progress, &forced, draft);
    updates
        .sort_by_key(|r| (!is_surging(ctx, r), r.current.task.is_serving(), r.current.task.slot));
    let allowed = policy::max_updating(svc).saturating_sub(progress.updating + progress.delayed);
    let mut later = updates.split_off(allowed.min(updates.len()));
    // During its planned stop, the node's edge keeps forwarding by its last known routes.
    let serves_on = |node: &&Node| node.is_away(ctx.now) && node.readiness != Readiness::Lost;
    if let Some(node) = ctx.nodes.iter().copied().find(|node| serves_on(node)) {
        for replacement in &updates {
            let reason = Reason::StaleRoutes { node: node.name.clone() };
            draft.add_waiting(svc.service.id, replacement.current.task.slot, reason);
        }
        later.splice(..0, updates.drain(..));
    }
    for replacement in later.iter().filter(|r| is_proven_healthy(ctx, svc, &r.current)) {
        stop_redundant(ctx, replacement, draft);
    }
    let mut next: Vec<_> = started.into_iter().chain(updates).collect();
    limit_surge(ctx, svc, &progress, &mut next);
    if next.is_empty() {
        return;
    }
    let unmet = dependencies::unmet_for_update(ctx, index, draft);
    for replacement in &next {
        match &unmet {
            Some(reason) => {
                stop_redundant(ctx, replacement, draft);
                draft.add_waiting(svc.service.id, replacement.current.task.slot, reason.clone());
            }
            None => replace_task(ctx, index, replacement, draft),
        }
    }
}

/// Keeps the number of slots with two tasks within the surge limit. Tolerated failures count too: they may
/// have started under another parallelism.
fn limit_surge(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    progress: &ServiceProgress<'_, '_>,
    next: &mut Vec<Replacement<'_, '_>>,
) {
    let mut room = policy::max_surge(svc).saturating_sub(progress.surging);
    next.retain(|r| {
        let starts =
            update_order(svc, &r.current) == UpdateOrder::StartFirst && !is_surging(ctx, r);
        let fits = !starts || room > 0;
        room = room.saturating_sub(usize::from(starts));
        fits
    });
}

/// Returns true if a task is replaced by a newer one, not moved to another node.
fn is_update(cause: &Cause) -> bool {
    matches!(cause, Cause::Update { .. } | Cause::DependencyUpdated(_))
}

/// Returns true if the slot has had a task that is up to date.
fn has_started(svc: &ServiceEntry<'_>, replacement: &Replacement<'_, '_>) -> bool {
    replacement.tasks.last().is_some_and(|e| svc.is_up_to_date(e.task))
}

/// Replaces tasks on drained nodes and on nodes that violate the constraints. Start-first replacements are
/// safe at once. Tasks with volumes also move at once, because they can run nowhere else. The others stop one
/// by one.
fn replace_forced(
    ctx: &Context<'_>,
    index: usize,
    progress: &ServiceProgress<'_, '_>,
    forced: &[Replacement<'_, '_>],
    draft: &mut PlanDraft,
) {
    let svc = &ctx.services[index];
    let mut may_stop_next = progress.in_transition == 0;
    for replacement in forced {
        let stateful = matches!(replacement.cause, Cause::FilesChangedOn(_))
            || crate::working_copies::tying_volume(ctx, svc, &replacement.current).is_some();
        match update_order(svc, &replacement.current) {
            UpdateOrder::StartFirst => replace_task(ctx, index, replacement, draft),
            UpdateOrder::StopFirst if stateful => {
                draft.stop(replacement.current.task.id, replacement.cause.clone());
            }
            UpdateOrder::StopFirst if may_stop_next => {
                may_stop_next = false;
                let (task, cause) = (replacement.current.task.id, replacement.cause.clone());
                draft.deferred_stops.push(DeferredStop { service: index, task, cause });
            }
            UpdateOrder::StopFirst => {}
        }
    }
}

/// Replaces a task: starts its successor beside it, or stops it so that the slot is filled afterwards.
fn replace_task(
    ctx: &Context<'_>,
    index: usize,
    replacement: &Replacement<'_, '_>,
    draft: &mut PlanDraft,
) {
    let svc = &ctx.services[index];
    if stop_redundant(ctx, replacement, draft) {
        return;
    }
    let slot = replacement.current.task.slot;
    if let Some(reason) = process_exits(ctx, svc, slot, replacement.tasks, draft) {
        draft.add_waiting(svc.service.id, slot, reason);
        return;
    }
    if update_order(svc, &replacement.current) == UpdateOrder::StopFirst {
        match restart_obstacle(ctx, svc, &replacement.current) {
            Some(reason) => draft.add_waiting(svc.service.id, slot, reason),
            None => draft.stop(replacement.current.task.id, replacement.cause.clone()),
        }
        return;
    }
    draft.placements.push(PendingPlacement {
        service: index,
        slot,
        additional: 0,
        newest_task: replacement.tasks.last().map(|e| e.task.id),
        cause: replacement.cause.clone(),
        replaces: Some(replacement.current.node),
    });
}

/// Returns why the successor could not start if it has to run on the same node. Then the old task keeps
/// running.
fn restart_obstacle(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    entry: &TaskEntry<'_>,
) -> Option<Reason> {
    let (node, global) = (ctx.nodes[entry.node], svc.service.is_global());
    let mut together =
        std::iter::once(svc).chain(svc.colocated.iter().map(|other| &ctx.services[*other]));
    let at_home = !global && together.any(|member| placement::has_volume_on(ctx, member, node.id));
    let lacks_image = |node: &Node| crate::images::rejection(ctx.state, svc.spec, node.id);
    let opens = |node: &&Node| {
        placement::satisfies_constraints(node, svc.spec)
            && placement::node_rejection(ctx, node).is_none()
            && lacks_image(node).is_none()
    };
    let rejection = if global || at_home || !svc.bases.is_empty() {
        placement::pinned_rejection(ctx, node, at_home).or_else(|| lacks_image(node))?
    } else if ctx.nodes.iter().any(opens) {
        return None;
    } else {
        placement::node_rejection(ctx, node).or_else(|| lacks_image(node))?
    };
    Some(Reason::FixedNodeRejected { node: node.name.clone(), rejection })
}

fn is_reachable(ctx: &Context<'_>, entry: &TaskEntry<'_>) -> bool {
    entry.task.is_active() && unreachable_cause(ctx, ctx.nodes[entry.node]).is_none()
}

fn is_surging(ctx: &Context<'_>, replacement: &Replacement<'_, '_>) -> bool {
    has_two_reachable(ctx, replacement.tasks)
}

/// Returns true if two tasks of a slot are reachable.
pub(crate) fn has_two_reachable(ctx: &Context<'_>, tasks: &[TaskEntry<'_>]) -> bool {
    tasks.iter().filter(|e| is_reachable(ctx, e)).nth(1).is_some()
}

/// Stops the less useful of two tasks that both must be replaced, so that a slot never has three. This
/// happens when the spec changes during an update.
///
/// A task on a trusted node is preferred, then the one with the longer service: the newer task may belong to a
/// release that fails and that this update is meant to fix. Returns true if a task was stopped.
fn stop_redundant(
    ctx: &Context<'_>,
    replacement: &Replacement<'_, '_>,
    draft: &mut PlanDraft,
) -> bool {
    let reachable = |e: &&TaskEntry<'_>| is_reachable(ctx, e);
    let of_use = |e: &&TaskEntry<'_>| {
        let serves = e.task.is_serving();
        let proven = Reverse(e.task.running_since.unwrap_or(ctx.now));
        let is_best = e.task.id == replacement.current.task.id;
        (serves && is_trusted(ctx, ctx.nodes[e.node]), serves, proven, is_best)
    };
    let Some(kept) = replacement.tasks.iter().filter(reachable).max_by_key(of_use) else {
        return false;
    };
    let others = replacement.tasks.iter().filter(reachable).filter(|e| e.task.id != kept.task.id);
    let others: Vec<_> = others.collect();
    for entry in &others {
        draft.stop(entry.task.id, replacement.cause.clone());
    }
    !others.is_empty()
}

/// Stops the deferred tasks of services for which this plan creates no task.
pub(crate) fn apply_deferred_stops(ctx: &Context<'_>, draft: &mut PlanDraft) {
    for DeferredStop { service, task, cause } in std::mem::take(&mut draft.deferred_stops) {
        if !draft.creates_task_for(ctx.services[service].service.id) {
            draft.stop(task, cause);
        }
    }
}
