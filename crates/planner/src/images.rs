//! Images that no registry has: which nodes to ask for them, which nodes get a copy, and which tasks leave a node
//! that lacks one. The leader asks and copies; the state records the answers (`State::local_images`).

use crate::Rejection;
use crate::context::{Context, ServiceEntry};
use crate::draft::PlanDraft;
use crate::placement::satisfies_constraints;
use model::{
    Availability, Cause, Image, Node, NodeId, Readiness, Service, ServiceSpec, State, TaskState,
};
use std::collections::{BTreeMap, BTreeSet};

/// An image that a node needs and other nodes have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageCopy {
    /// The image.
    pub image: Image,
    /// Nodes that can send it; at least one.
    pub sources: Vec<NodeId>,
    /// The node that lacks it.
    pub target: NodeId,
}

fn answers(node: &Node) -> bool {
    node.readiness == Readiness::Ready && node.info.engine_ready
}

fn deployed(state: &State) -> impl Iterator<Item = &Service> {
    state.services.values().filter(|service| !service.removing)
}

/// Returns the images to ask nodes for, by identifier: those that a node may need and is not known to have, and
/// those of tasks that are still preparing. `everything` includes the known copies and earlier releases.
pub fn image_checks(state: &State, everything: bool) -> BTreeSet<(&str, NodeId)> {
    let mut checks = BTreeSet::new();
    for service in deployed(state) {
        let specs = service.specs.iter().filter(|(g, _)| everything || **g == service.generation);
        for (spec, image) in specs.flat_map(|(_, s)| s.container.images().map(move |i| (s, i))) {
            let local = state.local_images.get(image.identifier());
            if local.is_none() && image.may_be_pulled() {
                continue;
            }
            let preparing = state.tasks_of(service.id).filter(|t| t.state == TaskState::Preparing);
            let preparing: BTreeSet<NodeId> = preparing.map(|task| task.node).collect();
            let is_due = |node: &&Node| {
                everything
                    || preparing.contains(&node.id)
                    || local.is_none_or(|l| {
                        !l.nodes.contains(&node.id) && satisfies_constraints(node, spec)
                    })
            };
            let nodes = state.nodes.values().filter(|node| answers(node)).filter(is_due);
            checks.extend(nodes.map(|node| (image.identifier(), node.id)));
        }
    }
    checks
}

/// Returns the copies to make, so that every node that may run a service has the images of its current release.
pub fn image_copies(state: &State) -> Vec<ImageCopy> {
    let mut copies = BTreeMap::new();
    for spec in deployed(state).map(Service::spec) {
        for image in spec.container.images() {
            let Some(holders) = state.image_holders(image) else { continue };
            let holders: BTreeSet<NodeId> = holders.collect();
            let sources: Vec<NodeId> =
                holders.iter().copied().filter(|id| answers(&state.nodes[id])).collect();
            let needs = |node: &&Node| {
                !holders.contains(&node.id)
                    && answers(node)
                    && node.availability != Availability::Drain
                    && !node.info.disk_pressure
                    && satisfies_constraints(node, spec)
            };
            for node in state.nodes.values().filter(needs).filter(|_| !sources.is_empty()) {
                let copy =
                    ImageCopy { image: image.clone(), sources: sources.clone(), target: node.id };
                copies.insert((image.identifier(), node.id), copy);
            }
        }
    }
    copies.into_values().collect()
}

/// Returns the names of the current images of which only this node has a copy.
pub(crate) fn only_copies(state: &State, node: NodeId) -> BTreeSet<&str> {
    let images = deployed(state).flat_map(|service| service.spec().container.images());
    let is_only_here =
        |image: &&Image| state.image_holders(image).is_some_and(|holders| holders.eq([node]));
    images.filter(is_only_here).map(|image| image.reference.as_str()).collect()
}

/// Rejects a node that lacks an image of the spec.
pub(crate) fn rejection(state: &State, spec: &ServiceSpec, node: NodeId) -> Option<Rejection> {
    let image = state.missing_image(spec, node)?;
    Some(Rejection::ImageMissing {
        image: image.reference.as_str().into(),
        has_source: state.has_image_source(image),
    })
}

/// Stops tasks that wait for an image on their node. Their slots are filled again without counting a failure.
pub(crate) fn stop_tasks_without_image(
    ctx: &Context<'_>,
    svc: &ServiceEntry<'_>,
    draft: &mut PlanDraft,
) {
    if ctx.state.local_images.is_empty() {
        return;
    }
    for task in svc.tasks.iter().filter(|e| e.is_live() && !e.is_stable()).map(|e| e.task) {
        if task.state == TaskState::Preparing
            && ctx.state.missing_image(svc.spec_of(task), task.node).is_some()
        {
            draft.stop(task.id, Cause::ImageMissing);
        }
    }
}
