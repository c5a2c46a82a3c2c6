//! Records which nodes hold the images that no registry has.

use super::Now;
use crate::{ImagePresence, LocalImage, Outcome, State};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the record of an image that no service uses is kept. It is written before the deploy that uses it.
const UNUSED_IMAGE_RETENTION: Duration = Duration::from_secs(600);

impl State {
    pub(super) fn record_images(&mut self, now: Now, answers: &[ImagePresence]) -> Outcome {
        for answer in answers {
            let local = self.local_images.entry(answer.image.clone()).or_default();
            local.recorded_at = now.at;
            if answer.present {
                local.nodes.insert(answer.node);
            } else {
                local.nodes.remove(&answer.node);
            }
        }
        let specs = self.services.values().flat_map(|service| service.specs.values());
        let used: BTreeSet<&str> =
            specs.flat_map(|spec| spec.container.images()).map(crate::Image::identifier).collect();
        let kept = self.local_images.iter().filter(|(image, local)| {
            used.contains(image.as_str()) || now.at < local.recorded_at + UNUSED_IMAGE_RETENTION
        });
        let without_removed_nodes = |(image, local): (&String, &LocalImage)| {
            let nodes = local.nodes.iter().copied().filter(|id| self.nodes.contains_key(id));
            (image.clone(), LocalImage { nodes: nodes.collect(), ..*local })
        };
        self.local_images = kept.map(without_removed_nodes).collect();
        Outcome::Done
    }
}
