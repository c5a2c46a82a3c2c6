//! Finds replicas whose move to another node would spread their service more evenly.
//!
//! The load of a node is a list: the service's replicas with the same value of each spread label, then those on
//! the node itself. A move must reduce a difference of more than one at some level, and must not increase a
//! difference at an outer level. So a series of moves always ends, and no replica moves back.

use super::capacity::Capacity;
use super::filters::{accepts, node_rejection, satisfies_constraints};
use super::ranking::full_rank;
use super::references::References;
use super::request::Request;
use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::restart::failed_attempts;
use model::Availability;

/// A task, and the index of the node to which it should move.
#[derive(Clone, Copy)]
pub(crate) struct Move<'a> {
    pub(crate) entry: TaskEntry<'a>,
    pub(crate) target: usize,
}

/// A cheap test that rules out most balanced services.
pub(crate) fn may_be_unbalanced(ctx: &Context<'_>, svc: &ServiceEntry<'_>) -> bool {
    if svc.service.scale < 2 {
        return false;
    }
    if !svc.spec.placement.spread.is_empty() {
        return true;
    }
    let mut counts = vec![0_u32; ctx.nodes.len()];
    let mut most = 0;
    for entry in svc.tasks.iter().filter(|e| e.is_live()) {
        counts[entry.node] += 1;
        most = most.max(counts[entry.node]);
    }
    most > 1
        && ctx.nodes.iter().zip(counts).any(|(node, count)| {
            count + 1 < most
                && satisfies_constraints(node, svc.spec)
                && node_rejection(ctx, node).is_none()
        })
}

/// Returns up to `limit` moves for these services, in the order in which they would happen.
pub(crate) fn find_moves<'a>(ctx: &Context<'a>, services: &[usize], limit: usize) -> Vec<Move<'a>> {
    let mut moves = Vec::new();
    if services.is_empty() {
        return moves;
    }
    let (mut capacity, references) = (Capacity::new(ctx), References::new(ctx));
    for &service in services {
        let svc = &ctx.services[service];
        let mut request = Request::new(ctx, &capacity, &references, service);
        // A paused node keeps its replicas.
        let may_leave = |e: &&TaskEntry<'_>| {
            e.is_stable() && ctx.nodes[e.node].availability == Availability::Active
        };
        let mut candidates: Vec<TaskEntry<'a>> =
            svc.tasks.iter().filter(may_leave).copied().collect();
        while moves.len() < limit
            && let Some((position, target)) = best_move(&request, &capacity, &candidates)
        {
            let entry = candidates.remove(position);
            request.remove_replica(entry.node);
            request.add_replica(target);
            capacity.place(service, svc.spec, target);
            moves.push(Move { entry, target });
        }
    }
    moves
}

/// Returns the position of a candidate on a crowded node, and the best node for a new task.
fn best_move(
    request: &Request<'_, '_>,
    capacity: &Capacity<'_>,
    candidates: &[TaskEntry<'_>],
) -> Option<(usize, usize)> {
    let records = &request.svc.service.slots;
    let has_failed_on = |node: usize| {
        records.values().any(|record| failed_attempts(Some(record), request.nodes[node].id) > 0)
    };
    let targets = (0..request.nodes.len()).filter(|n| accepts(request, capacity, *n));
    let target =
        targets.filter(|n| !has_failed_on(*n)).min_by_key(|n| full_rank(request, capacity, *n))?;
    let useful = candidates.iter().enumerate().filter(|(_, e)| improves(request, e.node, target));
    let (position, _) = useful.max_by_key(|(_, e)| (load(request, e.node), e.slot))?;
    Some((position, target))
}

fn load(request: &Request<'_, '_>, node: usize) -> Vec<u32> {
    let mut load = request.spread(&request.path(node));
    load.push(request.replicas_on(node));
    load
}

fn improves(request: &Request<'_, '_>, source: usize, target: usize) -> bool {
    // Without a mesh, a replica must stay beside the services that it calls or that call it.
    let loses_reference = request.missing_references[target] > request.missing_references[source]
        || request.has_referrer[source] && request.replicas_on(source) == 1;
    if loses_reference {
        return false;
    }
    let (from, to) = (request.path(source), request.path(target));
    let shared_levels = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
    let levels = load(request, source).into_iter().zip(load(request, target));
    // With a difference of one, the move only swaps the two counts, and the next level decides.
    levels
        .skip(shared_levels)
        .find(|(from, to)| *from != to + 1)
        .is_some_and(|(from, to)| from > to)
}
