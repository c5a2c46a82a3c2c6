//! Chooses the set of Raft voters: an odd number of managers, up to the cluster's configured count. Voters
//! keep their vote; a voter that has been lost for long is replaced by a ready manager.
//!
//! Availability (drain, pause) and planned stops do not matter here, with one exception: a drained single
//! voter hands its vote on, so that it can leave.

use crate::context::Context;
use crate::draft::PlanDraft;
use model::{Availability, Change, Node, NodeId, Readiness};
use std::collections::BTreeSet;

/// Requests another set of voters if there is a better one.
pub(crate) fn update(ctx: &Context<'_>, draft: &mut PlanDraft) {
    let Some(cluster) = &ctx.state.cluster else { return };
    let managers: Vec<&Node> = ctx.state.managers().collect();
    let count = odd_at_most((cluster.voter_count as usize).min(managers.len()));
    let chosen = choose(ctx, &managers, count, draft);
    let to = successor(ctx, &managers, &chosen, draft)
        .map_or(chosen, |successor| BTreeSet::from([successor]));
    let was: BTreeSet<NodeId> = ctx.state.voters.iter().copied().collect();
    if to != was && has_quorum(&managers, &to) {
        draft.push(Change::SetVoters { from: was, to });
    }
}

fn odd_at_most(n: usize) -> usize {
    if n.is_multiple_of(2) { n.saturating_sub(1) } else { n }
}

/// Chooses up to `count` managers, an odd number: first the current voters, then other ready managers, and
/// last the voters that have been lost for longer than `lost_voter_timeout`.
fn choose(
    ctx: &Context<'_>,
    managers: &[&Node],
    count: usize,
    draft: &mut PlanDraft,
) -> BTreeSet<NodeId> {
    let mut candidates: Vec<(u8, NodeId)> = Vec::new();
    for node in managers {
        let votes = ctx.state.voters.contains(&node.id);
        let lost_until = node.readiness_since + ctx.settings.lost_voter_timeout;
        let class = match (votes, node.readiness) {
            (true, Readiness::Ready) => 0,
            (true, Readiness::Lost) if ctx.now >= lost_until => 3,
            (true, _) => 1,
            (false, Readiness::Ready) => 2,
            (false, _) => continue,
        };
        if votes && node.readiness == Readiness::Lost {
            draft.schedule_wake(lost_until);
        }
        candidates.push((class, node.id));
    }
    candidates.sort_unstable();
    let count = count.min(odd_at_most(candidates.len()));
    candidates.into_iter().take(count).map(|(_, id)| id).collect()
}

/// Returns the manager that takes over from a drained single voter. It must not be drained, and its
/// heartbeats must have been steady. The vote does not return by itself, so it moves only once.
fn successor(
    ctx: &Context<'_>,
    managers: &[&Node],
    chosen: &BTreeSet<NodeId>,
    draft: &mut PlanDraft,
) -> Option<NodeId> {
    let (Some(only), 1) = (chosen.first(), chosen.len()) else { return None };
    if ctx.state.nodes.get(only)?.availability != Availability::Drain {
        return None;
    }
    let stays =
        |n: &&&Node| n.readiness == Readiness::Ready && n.availability != Availability::Drain;
    for node in managers.iter().filter(stays) {
        let trusted =
            node.eligible_from(ctx.settings.recovery_period, ctx.settings.max_recovery_period);
        let from = trusted.max(node.away_until.unwrap_or_default());
        if from <= ctx.now {
            return Some(node.id);
        }
        draft.schedule_wake(from);
    }
    None
}

/// Returns true if a majority of the set is ready. Other sets are never requested.
fn has_quorum(managers: &[&Node], voters: &BTreeSet<NodeId>) -> bool {
    let ready = |n: &&&Node| voters.contains(&n.id) && n.readiness == Readiness::Ready;
    managers.iter().filter(ready).count() > voters.len() / 2
}
