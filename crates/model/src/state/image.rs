//! Images that no registry has, and the nodes that hold a copy. Replicas can run only on these nodes.

use crate::{Image, NodeId, PullPolicy, Readiness, ServiceSpec, State, Time};
use imbl::OrdSet;
use serde::{Deserialize, Serialize};

/// The copies of an image that nodes cannot pull.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalImage {
    /// Nodes that had the image when they were last asked.
    pub nodes: OrdSet<NodeId>,
    /// When a node's answer was last recorded.
    pub recorded_at: Time,
}

/// A node's answer to whether it has an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePresence {
    /// The image's [`Image::identifier`].
    pub image: String,
    /// The node.
    pub node: NodeId,
    /// The node has the image.
    pub present: bool,
}

impl Image {
    /// The name from which nodes create containers.
    pub fn identifier(&self) -> &str {
        self.resolved.as_deref().unwrap_or(&self.reference)
    }

    /// Whether a node that lacks the image would try to pull it.
    pub fn may_be_pulled(&self) -> bool {
        self.pull != PullPolicy::Never && !self.identifier().starts_with("sha256:")
    }
}

impl State {
    /// Returns the nodes that hold an image and are not lost; `None` if its copies are not tracked.
    pub fn image_holders(&self, image: &Image) -> Option<impl Iterator<Item = NodeId> + use<'_>> {
        let nodes = self.local_images.get(image.identifier())?.nodes.iter().copied();
        Some(nodes.filter(|id| self.nodes.get(id).is_some_and(|n| n.readiness != Readiness::Lost)))
    }

    /// Whether some node can pass the image on.
    pub fn has_image_source(&self, image: &Image) -> bool {
        self.image_holders(image).is_some_and(|mut holders| holders.next().is_some())
    }

    /// Returns an image that a replica would have to wait for on a node. If no node can pass an image on, its
    /// registry gets another chance.
    pub fn missing_image<'s>(&self, spec: &'s ServiceSpec, node: NodeId) -> Option<&'s Image> {
        spec.container.images().find(|image| {
            self.local_images
                .get(image.identifier())
                .is_some_and(|local| !local.nodes.contains(&node))
                && (!image.may_be_pulled() || self.has_image_source(image))
        })
    }
}
