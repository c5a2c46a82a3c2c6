//! Images that no registry has: asks the nodes for them, records the answers, and copies the images to the nodes
//! that lack them. The planner decides which nodes to ask and which get a copy.

use crate::clock;
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::sealed::LOGIN_PURPOSE;
use crate::node::NodeContext;
use anyhow::{Context, ensure};
use api::v1::{self, containers_client::ContainersClient};
use futures::StreamExt;
use model::{Command, Image, ImagePresence, NodeId, ProjectSpec, Readiness, State, Time, limits};
use planner::ImageCopy;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tracing::{debug, info, warn};

/// Interval between looks for missing images.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Known copies are verified only every so many looks.
const FULL_CHECK_ROUNDS: u32 = 15;
/// Timeout for asking a node about its own images.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for asking a node about a registry.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_CONCURRENT_QUERIES: usize = 32;
const COPY_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Delay before a copy is repeated. It doubles with each failure, at most `MAX_DOUBLINGS` times.
const RETRY_DELAY: Duration = Duration::from_secs(10);
const MAX_DOUBLINGS: u32 = 7;

/// Keeps the record of images current and makes the missing copies, while this manager leads.
pub(crate) async fn distribute(node: Arc<NodeContext>, manager: Arc<ManagerDriver>) {
    let images = Images { node: &node, manager: &manager };
    tokio::join!(images.keep_checking(), images.keep_copying());
}

/// Records the nodes that hold a project's images, if the others cannot pull them. This precedes the deployment, so
/// that its first replicas are placed correctly.
pub(crate) async fn locate(
    node: &NodeContext,
    manager: &ManagerDriver,
    spec: &ProjectSpec,
    logins: &BTreeMap<String, Vec<u8>>,
) -> Result<(), Status> {
    let (images, state) = (Images { node, manager }, manager.log.state());
    if !state.tracks_images() {
        return Ok(());
    }
    let used = spec.services.values().flat_map(|service| service.container.images());
    let used: BTreeMap<&str, &Image> = used.map(|image| (image.identifier(), image)).collect();
    let mut surveys = Vec::new();
    for image in used.into_values() {
        let registry = model::registry(&image.reference);
        let stored =
            state.projects.get(&spec.name).and_then(|project| project.logins.get(registry));
        let stored = || Some(manager.sealer.open(stored?, LOGIN_PURPOSE).ok()?.to_vec());
        let login = logins.get(registry).cloned().or_else(stored).unwrap_or_default();
        surveys.push(images.survey(&state, image, login));
    }
    let answers = futures::future::join_all(surveys).await.into_iter().flatten().collect();
    images.record(answers).await
}

struct Images<'a> {
    node: &'a NodeContext,
    manager: &'a ManagerDriver,
}

/// A node's answer about an image.
struct Answer {
    presence: ImagePresence,
    /// The engine's ID of the image; empty if the node lacks it.
    id: String,
}

impl Images<'_> {
    /// Waits for the next round. Returns the state if this manager is to act on it.
    async fn next_round(&self) -> Option<State> {
        tokio::time::sleep(POLL_INTERVAL).await;
        let state = self.manager.log.state();
        (self.manager.log.is_leader() && state.tracks_images()).then(|| State::clone(&state))
    }

    async fn keep_checking(&self) {
        for round in 0_u32.. {
            let Some(state) = self.next_round().await else { continue };
            let checks = planner::image_checks(&state, round.is_multiple_of(FULL_CHECK_ROUNDS));
            let checks = checks.into_iter().map(|(image, node)| (image.to_owned(), node)).collect();
            if let Err(error) = self.record(self.ask_all(checks).await).await {
                debug!(%error, "failed to record the nodes' images");
            }
        }
    }

    /// Makes one copy at a time, so that the copies leave bandwidth to the services.
    async fn keep_copying(&self) {
        // Attempts so far and the time of the next one, by image and target.
        let mut attempts: BTreeMap<(String, NodeId), (u32, Time)> = BTreeMap::new();
        let key = |copy: &ImageCopy| (copy.image.identifier().to_owned(), copy.target);
        loop {
            let Some(state) = self.next_round().await else { continue };
            let copies = planner::image_copies(&state);
            attempts.retain(|known, _| copies.iter().any(|copy| key(copy) == *known));
            for copy in copies {
                let (count, due) = attempts.get(&key(&copy)).copied().unwrap_or_default();
                if clock::now() < due || !self.manager.log.is_leader() {
                    continue;
                }
                let source = copy.sources[count as usize % copy.sources.len()];
                let copied =
                    tokio::time::timeout(COPY_TIMEOUT, self.copy(&state, &copy, source)).await;
                let (image, from, to) =
                    (&copy.image.reference, state.node_name(source), state.node_name(copy.target));
                match copied.context("timed out").flatten() {
                    Ok(()) => info!(image, from, to, "image copied"),
                    Err(error) => warn!(
                        image,
                        from,
                        to,
                        error = format!("{error:#}"),
                        "failed to copy an image"
                    ),
                }
                let delay = RETRY_DELAY * (1 << count.min(MAX_DOUBLINGS));
                attempts.insert(key(&copy), (count + 1, clock::now() + delay));
            }
        }
    }

    async fn copy(&self, state: &State, copy: &ImageCopy, source: NodeId) -> anyhow::Result<()> {
        let (identifier, name) = (copy.image.identifier(), copy.image.reference.as_str());
        let id_on = async |node, image: &str| {
            self.ask(image.to_owned(), node)
                .await
                .map(|answer| answer.id)
                .context("a node does not answer")
        };
        if !id_on(copy.target, identifier).await?.is_empty() {
            return Ok(());
        }
        let id = id_on(source, identifier).await?;
        ensure!(!id.is_empty(), "the source no longer has the image");
        ensure!(
            !identifier.contains('@') || identifier.ends_with(&id),
            "an archive lacks the image's digest; pull it on the node"
        );
        // An archive moves the name on the target, which must not hide a build that has not been deployed yet.
        let named = id_on(copy.target, name).await?;
        let may_move_name =
            named.is_empty() || state.local_images.keys().any(|known| known.ends_with(&named));
        let with_name = may_move_name && id_on(source, name).await? == id;
        let reference = if with_name { name } else { identifier }.to_owned();
        let client = |node: NodeId| {
            let channel = self.node.dialer.new_channel(node, state.nodes[&node].control_address());
            ContainersClient::new(channel).max_encoding_message_size(limits::MAX_MESSAGE_BYTES)
        };
        let mut archive =
            client(source).save_image(v1::SaveImageRequest { reference }).await?.into_inner();
        // The source may need minutes for its first byte, longer than the target would wait.
        let first = archive.message().await?.context("the archive is empty")?;
        // The target rejects an archive that ends early.
        let rest = tokio_stream::StreamExt::map_while(archive, Result::ok);
        let chunks = tokio_stream::once(first).chain(rest).map(load_request);
        client(copy.target).load_image(chunks).await?;
        let answer = self.ask(identifier.to_owned(), copy.target).await;
        let answer = answer
            .filter(|a| a.presence.present)
            .context("the target's engine does not find the loaded image")?;
        Ok(self.record(vec![answer]).await?)
    }

    /// Asks all ready nodes for an image. Returns no answers if the nodes that lack it can pull it.
    async fn survey(&self, state: &State, image: &Image, login: Vec<u8>) -> Vec<Answer> {
        let identifier = image.identifier();
        let ready =
            state.nodes.values().filter(|n| n.readiness == Readiness::Ready && n.info.engine_ready);
        let answers = self.ask_all(ready.map(|n| (identifier.to_owned(), n.id)).collect()).await;
        if !image.may_be_pulled()
            || image.resolved.is_none()
            || state.local_images.contains_key(identifier)
        {
            return answers;
        }
        // The containerd image store gives every image a digest, its ID. Only the registry knows whether it has it.
        let may_be_local =
            answers.iter().any(|a| a.presence.present && identifier.ends_with(&a.id));
        let Some(lacking) = answers.iter().find(|a| may_be_local && !a.presence.present) else {
            return Vec::new();
        };
        let request = v1::ImageRequest {
            reference: identifier.to_owned(),
            ask_registry: true,
            login,
            always: false,
        };
        let reply = self.query(lacking.presence.node, request, REGISTRY_TIMEOUT).await;
        if reply.is_some_and(|reply| !reply.digest.is_empty()) { Vec::new() } else { answers }
    }

    async fn ask_all(&self, checks: Vec<(String, NodeId)>) -> Vec<Answer> {
        let asked: Vec<_> = checks.into_iter().map(|(image, node)| self.ask(image, node)).collect();
        let answers: Vec<_> =
            futures::stream::iter(asked).buffer_unordered(MAX_CONCURRENT_QUERIES).collect().await;
        answers.into_iter().flatten().collect()
    }

    async fn ask(&self, image: String, node: NodeId) -> Option<Answer> {
        let request = v1::ImageRequest { reference: image.clone(), ..v1::ImageRequest::default() };
        let reply = self.query(node, request, QUERY_TIMEOUT).await?;
        Some(Answer {
            presence: ImagePresence { image, node, present: !reply.id.is_empty() },
            id: reply.id,
        })
    }

    async fn query(
        &self,
        node: NodeId,
        request: v1::ImageRequest,
        timeout: Duration,
    ) -> Option<v1::ImageReply> {
        let address = self.manager.log.state().nodes.get(&node)?.control_address();
        let mut client = ContainersClient::new(self.node.dialer.shared_channel(node, address));
        Some(tokio::time::timeout(timeout, client.image(request)).await.ok()?.ok()?.into_inner())
    }

    /// Proposes the answers that differ from the record.
    async fn record(&self, answers: Vec<Answer>) -> Result<(), Status> {
        let state = self.manager.log.state();
        let is_news = |answer: &ImagePresence| {
            let local = state.local_images.get(&answer.image);
            local.is_none_or(|local| local.nodes.contains(&answer.node) != answer.present)
        };
        let news: Vec<_> =
            answers.into_iter().map(|answer| answer.presence).filter(is_news).collect();
        if !news.is_empty() {
            self.manager.propose(Command::RecordImages(news), None).await?;
        }
        Ok(())
    }
}

fn load_request(reply: v1::SaveImageReply) -> v1::LoadImageRequest {
    v1::LoadImageRequest { chunk: reply.chunk }
}
