//! Decides which slots a service keeps, removes and adds. Scaling down removes unhealthy replicas first, then
//! those on the most crowded nodes.

use crate::context::{Context, ServiceEntry, TaskEntry, last_ended_task};
use crate::placement::satisfies_constraints;
use crate::task_health::{Disposition, disposition};
use model::{Availability, Cause, DesiredState, Node, Readiness, ServiceMode, Slot};
use std::collections::{BTreeMap, BTreeSet};

/// The slots that a service should have, compared to those it has.
#[derive(Default)]
pub(crate) struct DesiredSlots<'g, 'a> {
    /// Slots with a live task, or with an exit that the restart policy must handle.
    pub(crate) kept: Vec<&'g [TaskEntry<'a>]>,
    /// Slots to stop.
    pub(crate) surplus: Vec<(&'g [TaskEntry<'a>], Cause)>,
    /// Slots to fill.
    pub(crate) missing: Vec<MissingSlots<'g, 'a>>,
}

/// A slot to fill, or several consecutive slots without tasks or records.
#[derive(Clone, Copy)]
pub(crate) struct MissingSlots<'g, 'a> {
    pub(crate) slot: Slot,
    /// Earlier tasks of the slot.
    pub(crate) tasks: &'g [TaskEntry<'a>],
    /// Number of further slots to fill, numbered after `slot`. Only set for slots without tasks and records.
    pub(crate) additional: u32,
}

/// Compares the slots of a service with the desired ones.
pub(crate) fn desired_slots<'g, 'a>(
    ctx: &Context<'a>,
    svc: &'g ServiceEntry<'a>,
) -> DesiredSlots<'g, 'a> {
    match svc.spec.mode {
        // Each run is a service of its own. Remaining tasks are from before the service had a schedule.
        _ if svc.spec.schedule.is_some() => {
            let surplus = svc.slots().map(|tasks| (tasks, Cause::ScaledDown)).collect();
            DesiredSlots { surplus, ..DesiredSlots::default() }
        }
        ServiceMode::Global | ServiceMode::GlobalJob => global_slots(ctx, svc),
        ServiceMode::ReplicatedJob { .. } => numbered_slots(svc),
        ServiceMode::Replicated { .. } if !svc.colocated.is_empty() => numbered_slots(svc),
        ServiceMode::Replicated { .. } => replicated_slots(ctx, svc),
    }
}

/// Returns true if a task of the slot should run, or ended by itself.
fn is_in_use(tasks: &[TaskEntry<'_>]) -> bool {
    let ended_itself =
        || last_ended_task(tasks).is_some_and(|e| e.task.desired_state == DesiredState::Run);
    tasks.iter().any(TaskEntry::is_live) || ended_itself()
}

fn replicated_slots<'g, 'a>(ctx: &Context<'a>, svc: &'g ServiceEntry<'a>) -> DesiredSlots<'g, 'a> {
    let mut desired = DesiredSlots::default();
    let mut refilling: Vec<&[TaskEntry<'a>]> = Vec::new();
    for tasks in svc.slots() {
        match (tasks[0].slot, is_in_use(tasks)) {
            (Slot::Node(_), true) => desired.surplus.push((tasks, Cause::ScaledDown)),
            (Slot::Number(_), true) => desired.kept.push(tasks),
            (Slot::Number(_), false) if is_being_refilled(svc, tasks) => refilling.push(tasks),
            _ => {}
        }
    }
    let scale = svc.service.scale as usize;
    if desired.kept.len() > scale {
        let surplus = choose_surplus(ctx, svc, &desired.kept, desired.kept.len() - scale);
        let (gone, kept): (Vec<_>, Vec<_>) =
            desired.kept.iter().partition(|c| surplus.contains(&c[0].slot));
        desired.kept = kept;
        desired.surplus.extend(gone.into_iter().map(|c| (c, Cause::ScaledDown)));
    }
    add_missing(svc, scale, &refilling, &mut desired);
    desired
}

/// Returns true if an idle slot was only emptied to be filled again: its task was unhealthy, is still
/// stopping, or ran an older generation. These slots keep their number where possible.
fn is_being_refilled(svc: &ServiceEntry<'_>, tasks: &[TaskEntry<'_>]) -> bool {
    let Some(last) = last_ended_task(tasks).map(|e| e.task) else { return false };
    let record = svc.service.slots.get(&last.slot);
    record.is_some_and(|r| r.last_ended_task == Some(last.id))
        || !last.state.has_ended()
        || !svc.is_up_to_date(last)
}

/// Adds slots up to `scale`: first those being refilled, then the lowest free numbers.
fn add_missing<'g, 'a>(
    svc: &'g ServiceEntry<'a>,
    scale: usize,
    refilling: &[&'g [TaskEntry<'a>]],
    desired: &mut DesiredSlots<'g, 'a>,
) {
    let needed = scale.saturating_sub(desired.kept.len());
    if needed == 0 {
        return;
    }
    let refilling = &refilling[..refilling.len().min(needed)];
    let one =
        |tasks: &&'g [TaskEntry<'a>]| MissingSlots { slot: tasks[0].slot, tasks, additional: 0 };
    desired.missing.extend(refilling.iter().map(one));
    let taken = desired.kept.iter().chain(refilling).map(|tasks| tasks[0].slot);
    let mut taken: Vec<Slot> = taken.collect();
    if !refilling.is_empty() {
        taken.sort();
    }
    let mut needed = (needed - refilling.len()) as u32;
    let (mut next, mut taken) = (1, taken.into_iter().peekable());
    for (number, tasks) in known_slots(svc) {
        add_unused(next, number - next, &mut needed, desired);
        if needed == 0 {
            return;
        }
        next = number + 1;
        let slot = Slot::Number(number);
        if taken.next_if_eq(&slot).is_none() {
            desired.missing.push(MissingSlots { slot, tasks, additional: 0 });
            needed -= 1;
        }
    }
    add_unused(next, u32::MAX - next, &mut needed, desired);
}

/// Adds up to `needed` unused slots, starting at `number`. `free` is the number of unused slots there.
fn add_unused(number: u32, free: u32, needed: &mut u32, desired: &mut DesiredSlots<'_, '_>) {
    let count = free.min(*needed);
    if count > 0 {
        desired.missing.push(MissingSlots {
            slot: Slot::Number(number),
            tasks: &[],
            additional: count - 1,
        });
        *needed -= count;
    }
}

/// Returns the numbered slots that have tasks or a record, in order, with their tasks.
fn known_slots<'g, 'a>(
    svc: &'g ServiceEntry<'a>,
) -> impl Iterator<Item = (u32, &'g [TaskEntry<'a>])> {
    let number = |slot: Slot| match slot {
        Slot::Number(number) => Some(number),
        Slot::Node(_) => None,
    };
    let mut recorded = svc.service.slots.keys().filter_map(move |slot| number(*slot)).peekable();
    let mut tasks = svc.slots().filter_map(move |c| Some((number(c[0].slot)?, c))).peekable();
    std::iter::from_fn(move || {
        let with_tasks = tasks.peek().map(|(number, _)| *number);
        let only_recorded = recorded.next_if(|r| with_tasks.is_none_or(|number| *r < number));
        if let Some(number) = only_recorded {
            return Some((number, &[][..]));
        }
        let next = tasks.next()?;
        recorded.next_if_eq(&next.0);
        Some(next)
    })
}

/// Returns the slots 1 to `scale`. Used where the number matters: in jobs, each number is a part of the work;
/// of colocated services, task `k` of one needs task `k` of the other.
fn numbered_slots<'g, 'a>(svc: &'g ServiceEntry<'a>) -> DesiredSlots<'g, 'a> {
    let mut desired = DesiredSlots::default();
    for tasks in svc.slots().filter(|tasks| is_in_use(tasks)) {
        match tasks[0].slot {
            Slot::Number(n) if n <= svc.service.scale => desired.kept.push(tasks),
            _ => desired.surplus.push((tasks, Cause::ScaledDown)),
        }
    }
    for slot in (1..=svc.service.scale).map(Slot::Number) {
        let tasks = tasks_in_slot(svc, slot);
        if !is_in_use(tasks) {
            desired.missing.push(MissingSlots { slot, tasks, additional: 0 });
        }
    }
    desired
}

pub(crate) fn tasks_in_slot<'g, 'a>(svc: &'g ServiceEntry<'a>, slot: Slot) -> &'g [TaskEntry<'a>] {
    let from = svc.tasks.partition_point(|e| e.slot < slot);
    let len = svc.tasks[from..].partition_point(|e| e.slot == slot);
    &svc.tasks[from..from + len]
}

/// Priority for keeping a slot when scaling down. The lowest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeepPriority {
    /// No task is reachable.
    Unreachable,
    /// The task is not serving, or its node is not ready.
    NotServing,
    /// The task is serving but must be replaced anyway.
    Leaving,
    /// The task is serving.
    Serving,
}

/// Returns the `count` slots to remove.
fn choose_surplus(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    kept: &[&[TaskEntry<'_>]],
    count: usize,
) -> BTreeSet<Slot> {
    let keep_priority: Vec<(KeepPriority, Option<usize>)> =
        kept.iter().map(|c| keep_priority(ctx, svc, c)).collect();
    let crowding = crowding(ctx, svc, &keep_priority);
    let mut order: Vec<usize> = (0..kept.len()).collect();
    order.sort_by_key(|i| {
        let slot = kept[*i][0].slot;
        (keep_priority[*i].0, std::cmp::Reverse(crowding[*i]), std::cmp::Reverse(slot))
    });
    order.into_iter().take(count).map(|i| kept[i][0].slot).collect()
}

fn keep_priority(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    tasks: &[TaskEntry<'_>],
) -> (KeepPriority, Option<usize>) {
    let live = tasks.iter().filter(|e| e.task.is_active());
    let keep_priority = live.filter_map(|e| match disposition(ctx, svc, e) {
        Disposition::Unreachable(_) => None,
        _ if !e.task.is_serving() || ctx.nodes[e.node].readiness != Readiness::Ready => {
            Some((KeepPriority::NotServing, Some(e.node)))
        }
        Disposition::Replace(_) => Some((KeepPriority::Leaving, Some(e.node))),
        Disposition::Keep => Some((KeepPriority::Serving, Some(e.node))),
    });
    keep_priority.max_by_key(|(w, _)| *w).unwrap_or((KeepPriority::Unreachable, None))
}

/// Returns for each slot its position among the slots on the same node and, more significantly, with the same
/// spread labels. Removing the highest positions first is equivalent to always removing from the most crowded
/// place.
fn crowding(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    slots: &[(KeepPriority, Option<usize>)],
) -> Vec<usize> {
    let spread = &svc.spec.placement.spread;
    let value = |node: usize, label: &String| ctx.nodes[node].labels.get(label).cloned();
    let mut rank = vec![0; slots.len()];
    rank_within(&mut rank, slots, |node| node);
    for depth in (1..=spread.len()).rev() {
        let path = |node: usize| -> Vec<Option<String>> {
            spread[..depth].iter().map(|label| value(node, label)).collect()
        };
        rank_within(&mut rank, slots, path);
    }
    rank
}

/// Renumbers the slots of each group, keeping their order.
fn rank_within<K: Ord>(
    rank: &mut [usize],
    slots: &[(KeepPriority, Option<usize>)],
    queue_of: impl Fn(usize) -> K,
) {
    let mut queues: BTreeMap<K, Vec<usize>> = BTreeMap::new();
    for (i, (_, node)) in slots.iter().enumerate() {
        if let Some(node) = node {
            queues.entry(queue_of(*node)).or_default().push(i);
        }
    }
    for queue in queues.values_mut() {
        queue.sort_by_key(|i| rank[*i]);
        for (place, i) in queue.iter().enumerate() {
            rank[*i] = place;
        }
    }
}

/// Returns one slot per eligible node. Paused nodes keep their task, drained nodes lose it, and lost nodes
/// are left alone.
fn global_slots<'g, 'a>(ctx: &Context<'a>, svc: &'g ServiceEntry<'a>) -> DesiredSlots<'g, 'a> {
    let mut desired = DesiredSlots::default();
    for tasks in svc.slots().filter(|c| is_in_use(c)) {
        let node = match tasks[0].slot {
            Slot::Node(id) => ctx.node_index(id).map(|i| ctx.nodes[i]),
            Slot::Number(_) => None,
        };
        match node {
            None => desired.surplus.push((tasks, Cause::ScaledDown)),
            Some(n) if n.readiness == Readiness::Lost => {}
            Some(n) if n.availability == Availability::Drain => {
                desired.surplus.push((tasks, Cause::NodeDrained(n.id)));
            }
            Some(n) if !satisfies_constraints(n, svc.spec) => {
                desired.surplus.push((tasks, Cause::ConstraintNotMet(n.id)));
            }
            Some(_) => desired.kept.push(tasks),
        }
    }
    let eligible = |n: &&&Node| {
        n.availability == Availability::Active
            && n.readiness != Readiness::Lost
            && satisfies_constraints(n, svc.spec)
    };
    for slot in ctx.nodes.iter().filter(eligible).map(|n| Slot::Node(n.id)) {
        let tasks = tasks_in_slot(svc, slot);
        if !is_in_use(tasks) {
            desired.missing.push(MissingSlots { slot, tasks, additional: 0 });
        }
    }
    desired
}
