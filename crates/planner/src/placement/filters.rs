//! Node filters: plain functions in arrays, each of which rejects a node with a reason or accepts it. The
//! same functions select nodes and explain to users why none was found.

use super::capacity::Capacity;
use super::request::Request;
use crate::Rejection;
use crate::context::Context;
use crate::task_health::reports_trusted_from;
use model::limits::MAX_TASKS_PER_NODE;
use model::{Availability, Constraint, ConstraintKey, Node, Readiness, ServiceSpec};
use std::sync::Arc;

/// Rejects a node for all new tasks, or accepts it.
type NodeFilter = fn(&Context<'_>, &Node) -> Option<Rejection>;

/// Filters for tasks that could run on other nodes too.
const NODE_FILTERS: [NodeFilter; 6] =
    [not_ready, drained_or_paused, away, engine_out, unstable, disk_pressure];

/// Filters for tasks that are pinned to the node.
const PINNED_NODE_FILTERS: [NodeFilter; 5] =
    [not_ready, drained_or_paused, away, engine_out, reports_untrusted];

/// Rejects the node at an index for one service, or accepts it.
type ServiceFilter = fn(&Request<'_, '_>, &Capacity<'_>, usize) -> Option<Rejection>;

/// Filters that depend on the service, whatever the slot. The image comes last, so that a node rejected for it
/// lacks nothing else.
const SERVICE_FILTERS: [ServiceFilter; 8] =
    [constraint, max_replicas, host_port, cpus, memory, task_limit, no_addresses, image];

/// Returns why a node accepts no task that could run elsewhere.
pub(crate) fn node_rejection(ctx: &Context<'_>, node: &Node) -> Option<Rejection> {
    NODE_FILTERS.iter().find_map(|filter| filter(ctx, node))
}

/// Returns why a node does not accept another task of the service.
pub(crate) fn rejection(
    request: &Request<'_, '_>,
    capacity: &Capacity<'_>,
    node: usize,
) -> Option<Rejection> {
    match &capacity.free[node].rejection {
        Some(rejection) => Some(rejection.clone()),
        None => service_rejection(request, capacity, node),
    }
}

/// Returns why a node accepts no pinned task. The longer probation of a repeatedly lost node does not apply,
/// since it would only prolong the outage of a task that can run nowhere else. A nearly full disk does not
/// matter if the task's volumes are already there (`at_home`).
pub(crate) fn pinned_rejection(ctx: &Context<'_>, node: &Node, at_home: bool) -> Option<Rejection> {
    let closed = PINNED_NODE_FILTERS.iter().find_map(|filter| filter(ctx, node));
    closed.or_else(|| if at_home { None } else { disk_pressure(ctx, node) })
}

/// Returns why a node does not accept a pinned task of the service.
pub(crate) fn pinned_task_rejection(
    ctx: &Context<'_>,
    request: &Request<'_, '_>,
    capacity: &Capacity<'_>,
    node: usize,
    at_home: bool,
) -> Option<Rejection> {
    pinned_rejection(ctx, capacity.nodes[node], at_home)
        .or_else(|| service_rejection(request, capacity, node))
}

fn service_rejection(
    request: &Request<'_, '_>,
    capacity: &Capacity<'_>,
    node: usize,
) -> Option<Rejection> {
    SERVICE_FILTERS.iter().find_map(|filter| filter(request, capacity, node))
}

/// Returns why a node that accepts the task does not also accept its colocated services.
pub(crate) fn group_rejection(
    ctx: &Context<'_>,
    request: &Request<'_, '_>,
    capacity: &Capacity<'_>,
    colocated: &[usize],
    node: usize,
) -> Option<Rejection> {
    let (node_free, on) = (&capacity.free[node], capacity.nodes[node]);
    let (mut needed, mut cpus) = (0, 0);
    for svc in
        std::iter::once(request.svc).chain(colocated.iter().map(|other| &ctx.services[*other]))
    {
        if let Some(broken) = svc.spec.placement.constraints.iter().find(|c| !satisfies(on, c)) {
            return Some(Rejection::ConstraintNotMet { constraint: constraint_text(broken) });
        }
        let taken = |p: &&model::Port| node_free.ports.contains(&(p.published, p.protocol));
        if let Some(port) = svc.spec.host_ports().find(taken) {
            return Some(Rejection::PortInUse { port: port.published });
        }
        if let Some(rejection) = crate::images::rejection(ctx.state, svc.spec, on.id) {
            return Some(rejection);
        }
        needed += svc.spec.resources.reserved_memory;
        cpus += svc.spec.resources.reserved_milli_cpus;
    }
    if cpus > node_free.milli_cpus {
        return Some(Rejection::InsufficientCpu { needed: cpus, available: node_free.milli_cpus });
    }
    (needed > node_free.memory)
        .then_some(Rejection::InsufficientMemory { needed, available: node_free.memory })
}

/// Returns true if a node accepts another task of the service.
pub(crate) fn accepts(request: &Request<'_, '_>, capacity: &Capacity<'_>, node: usize) -> bool {
    rejection(request, capacity, node).is_none()
}

fn not_ready(_: &Context<'_>, node: &Node) -> Option<Rejection> {
    match node.readiness {
        Readiness::Ready => None,
        Readiness::Suspect => Some(Rejection::Suspect),
        Readiness::Lost => Some(Rejection::Lost),
    }
}

fn drained_or_paused(_: &Context<'_>, node: &Node) -> Option<Rejection> {
    match node.availability {
        Availability::Active => None,
        Availability::Pause => Some(Rejection::Paused),
        Availability::Drain => Some(Rejection::Draining),
    }
}

fn away(ctx: &Context<'_>, node: &Node) -> Option<Rejection> {
    node.is_away(ctx.now).then_some(Rejection::PlannedStop)
}

fn engine_out(_: &Context<'_>, node: &Node) -> Option<Rejection> {
    (!node.info.engine_ready).then_some(Rejection::EngineDown)
}

fn unstable(ctx: &Context<'_>, node: &Node) -> Option<Rejection> {
    let from = node.eligible_from(ctx.settings.recovery_period, ctx.settings.max_recovery_period);
    (ctx.now < from).then_some(Rejection::Unstable)
}

fn reports_untrusted(ctx: &Context<'_>, node: &Node) -> Option<Rejection> {
    (ctx.now < reports_trusted_from(ctx, node)).then_some(Rejection::Unstable)
}

fn disk_pressure(_: &Context<'_>, node: &Node) -> Option<Rejection> {
    node.info.disk_pressure.then_some(Rejection::DiskPressure)
}

fn constraint(
    request: &Request<'_, '_>,
    capacity: &Capacity<'_>,
    node: usize,
) -> Option<Rejection> {
    let constraints = &request.svc.spec.placement.constraints;
    let broken = constraints.iter().position(|c| !satisfies(capacity.nodes[node], c))?;
    Some(Rejection::ConstraintNotMet { constraint: Arc::clone(&request.constraint_texts[broken]) })
}

fn max_replicas(request: &Request<'_, '_>, _: &Capacity<'_>, node: usize) -> Option<Rejection> {
    let max = request.svc.spec.placement.max_replicas_per_node?;
    (request.replicas_on(node) >= max).then_some(Rejection::MaxReplicas { max })
}

fn host_port(request: &Request<'_, '_>, capacity: &Capacity<'_>, node: usize) -> Option<Rejection> {
    let taken = |port: &&model::Port| {
        capacity.free[node].ports.contains(&(port.published, port.protocol))
            || capacity.nodes[node].info.busy_ports.contains(&port.published)
    };
    request.svc.spec.host_ports().find(taken).map(|p| Rejection::PortInUse { port: p.published })
}

fn cpus(request: &Request<'_, '_>, capacity: &Capacity<'_>, node: usize) -> Option<Rejection> {
    let (needed, available) =
        (request.svc.spec.resources.reserved_milli_cpus, capacity.free[node].milli_cpus);
    (needed > available).then_some(Rejection::InsufficientCpu { needed, available })
}

/// Reserved memory counts against the node's capacity. Services without a reservation are checked against the
/// memory that is actually free.
fn memory(request: &Request<'_, '_>, capacity: &Capacity<'_>, node: usize) -> Option<Rejection> {
    let (needed, available) = match request.svc.spec.resources.reserved_memory {
        0 => (request.expected_memory, capacity.free[node].memory_left),
        reserved => (reserved, capacity.free[node].memory),
    };
    (needed > available).then_some(Rejection::InsufficientMemory { needed, available })
}

fn task_limit(_: &Request<'_, '_>, capacity: &Capacity<'_>, node: usize) -> Option<Rejection> {
    (capacity.free[node].tasks >= MAX_TASKS_PER_NODE)
        .then_some(Rejection::TaskLimit { max: MAX_TASKS_PER_NODE })
}

fn no_addresses(request: &Request<'_, '_>, _: &Capacity<'_>, node: usize) -> Option<Rejection> {
    request
        .lacks_subnet
        .get(node)
        .copied()
        .unwrap_or_default()
        .then_some(Rejection::AddressPoolExhausted)
}

fn image(request: &Request<'_, '_>, capacity: &Capacity<'_>, node: usize) -> Option<Rejection> {
    if request.state.local_images.is_empty() {
        return None;
    }
    crate::images::rejection(request.state, request.svc.spec, capacity.nodes[node].id)
}

pub(crate) fn satisfies_constraints(node: &Node, spec: &ServiceSpec) -> bool {
    spec.placement.constraints.iter().all(|c| satisfies(node, c))
}

/// Returns the first placement constraint that the node does not meet, in Compose syntax.
pub(crate) fn unmet_constraint(node: &Node, spec: &ServiceSpec) -> Option<Arc<str>> {
    spec.placement.constraints.iter().find(|c| !satisfies(node, c)).map(constraint_text)
}

fn satisfies(node: &Node, constraint: &Constraint) -> bool {
    let value = constraint.value.as_str();
    let same = match &constraint.key {
        ConstraintKey::Id => node.id.to_string() == value,
        ConstraintKey::Hostname => node.name.as_str() == value,
        ConstraintKey::Role => node.role.to_string() == value,
        ConstraintKey::Os => node.info.os == value,
        ConstraintKey::Arch => node.info.arch == value,
        ConstraintKey::Label(key) => node.labels.get(key).is_some_and(|v| v == value),
    };
    same == constraint.equal
}

/// Formats a constraint in Compose syntax.
pub(crate) fn constraint_text(constraint: &Constraint) -> Arc<str> {
    let key = match &constraint.key {
        ConstraintKey::Id => "node.id",
        ConstraintKey::Hostname => "node.hostname",
        ConstraintKey::Role => "node.role",
        ConstraintKey::Os => "node.platform.os",
        ConstraintKey::Arch => "node.platform.arch",
        ConstraintKey::Label(key) => &format!("node.labels.{key}"),
    };
    let operator = if constraint.equal { "==" } else { "!=" };
    format!("{key} {operator} {}", constraint.value).into()
}
