//! What one service requires of a node, and where its tasks run so far.

use super::capacity::Capacity;
use super::filters::constraint_text;
use super::references::References;
use crate::context::{Context, ServiceEntry, TaskEntry};
use crate::draft::PendingPlacement;
use crate::restart::{MAX_FAILURES_PER_NODE, failed_attempts};
use crate::task_health::unreachable_cause;
use model::{Node, SlotRecord, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The placement request of one service. Vectors are indexed by node.
pub(crate) struct Request<'r, 'a> {
    pub(crate) svc: &'r ServiceEntry<'a>,
    pub(crate) state: &'a State,
    pub(crate) nodes: &'r [&'a Node],
    /// Memory in bytes that one more task is expected to use.
    pub(crate) expected_memory: u64,
    /// The constraints in Compose syntax.
    pub(crate) constraint_texts: Vec<Arc<str>>,
    /// Live tasks per node.
    replicas: Vec<u32>,
    /// Number of referenced services without a task on the node.
    pub(crate) missing_references: Vec<u32>,
    /// True if a service that refers to this one has a task on the node.
    pub(crate) has_referrer: Vec<bool>,
    /// True if no subnet is left for the service's networks on the node. Empty while the address pool is not
    /// exhausted.
    pub(crate) lacks_subnet: Vec<bool>,
    /// Live tasks per path of spread label values, for each prefix of the path.
    spread: BTreeMap<Vec<String>, u32>,
    /// Index of the node whose task the current placement replaces.
    replaces: Option<usize>,
    /// Restart record of the current slot.
    record: Option<&'r SlotRecord>,
}

impl<'r, 'a> Request<'r, 'a> {
    pub(crate) fn new(
        ctx: &'r Context<'a>,
        capacity: &Capacity<'a>,
        references: &References,
        service: usize,
    ) -> Self {
        let svc = &ctx.services[service];
        let mut request = Self {
            svc,
            state: ctx.state,
            nodes: &ctx.nodes,
            expected_memory: capacity.expected_memory[service],
            constraint_texts: svc.spec.placement.constraints.iter().map(constraint_text).collect(),
            replicas: vec![0; ctx.nodes.len()],
            missing_references: vec![0; ctx.nodes.len()],
            has_referrer: vec![false; ctx.nodes.len()],
            lacks_subnet: lacks_subnet(ctx, svc),
            spread: BTreeMap::new(),
            replaces: None,
            record: None,
        };
        let counts =
            |e: &&TaskEntry<'_>| e.is_live() && unreachable_cause(ctx, ctx.nodes[e.node]).is_none();
        for entry in svc.tasks.iter().filter(|e| e.is_stable() || counts(e)) {
            request.add_replica(entry.node);
        }
        request.find_references(ctx, capacity, references, service);
        request
    }

    /// Marks the nodes with tasks of services that this one refers to, or that refer to it.
    fn find_references(
        &mut self,
        ctx: &Context<'_>,
        capacity: &Capacity<'_>,
        references: &References,
        service: usize,
    ) {
        for other in references.to(service) {
            for (missing_references, there) in
                self.missing_references.iter_mut().zip(nodes_with_replica(ctx, capacity, *other))
            {
                *missing_references += u32::from(!there);
            }
        }
        for other in references.from(service) {
            for (has_referrer, there) in
                self.has_referrer.iter_mut().zip(nodes_with_replica(ctx, capacity, *other))
            {
                *has_referrer |= there;
            }
        }
    }

    /// Selects the placement that the following calls are about.
    pub(crate) fn select_slot(&mut self, placement: &PendingPlacement) {
        self.replaces = placement.replaces;
        self.record = self.svc.service.slots.get(&placement.slot);
    }

    /// Returns true if the current placement ranks nodes like the other placements of its service.
    pub(crate) fn uses_shared_ranking(&self) -> bool {
        let failed =
            |r: &SlotRecord| r.failures_by_node.values().any(|n| *n >= MAX_FAILURES_PER_NODE);
        self.replaces.is_none() && !self.record.is_some_and(failed)
    }

    /// Returns the number of live tasks on a node, without the task being replaced.
    pub(crate) fn replicas_on(&self, node: usize) -> u32 {
        self.replicas[node].saturating_sub(u32::from(self.replaces == Some(node)))
    }

    /// Returns how often the current slot has failed on a node.
    pub(crate) fn failed_attempts(&self, node: usize) -> u32 {
        failed_attempts(self.record, self.nodes[node].id)
    }

    /// Returns the node's values of the spread labels, outermost first.
    pub(crate) fn path(&self, node: usize) -> Vec<String> {
        let value =
            |label: &String| self.nodes[node].labels.get(label).cloned().unwrap_or_default();
        self.svc.spec.placement.spread.iter().map(value).collect()
    }

    /// Returns the number of live tasks per level of a path, outermost first.
    pub(crate) fn spread(&self, path: &[String]) -> Vec<u32> {
        let nodes_with_replica =
            |depth: usize| self.spread.get(&path[..depth]).copied().unwrap_or(0);
        (1..=path.len()).map(nodes_with_replica).collect()
    }

    /// Stops counting a task that moves away from a node.
    pub(crate) fn remove_replica(&mut self, node: usize) {
        self.replicas[node] -= 1;
        let path = self.path(node);
        for depth in 1..=path.len() {
            self.spread.entry(path[..depth].to_vec()).and_modify(|count| *count -= 1);
        }
    }

    /// Counts a task on a node.
    pub(crate) fn add_replica(&mut self, node: usize) {
        self.replicas[node] += 1;
        if self.svc.spec.placement.spread.is_empty() {
            return;
        }
        let path = self.path(node);
        for depth in 1..=path.len() {
            *self.spread.entry(path[..depth].to_vec()).or_default() += 1;
        }
    }
}

/// Returns for each node whether it lacks a subnet for the service's networks.
fn lacks_subnet(ctx: &Context<'_>, svc: &ServiceEntry<'_>) -> Vec<bool> {
    if !ctx.state.subnets_exhausted() {
        return Vec::new();
    }
    ctx.nodes.iter().map(|node| ctx.state.subnet_for(svc.service, node.id).is_none()).collect()
}

/// Returns for each node whether it has a live task of the service, including those placed by this plan.
fn nodes_with_replica(ctx: &Context<'_>, capacity: &Capacity<'_>, service: usize) -> Vec<bool> {
    let mut there = vec![false; ctx.nodes.len()];
    for entry in ctx.services[service].tasks.iter().filter(|e| e.is_live()) {
        there[entry.node] = true;
    }
    for node in capacity.placed.get(&service).into_iter().flatten() {
        there[*node] = true;
    }
    there
}
