//! Calls from a node to its managers.

use crate::node::NodeContext;
use api::v1::{self, members_client::MembersClient};
use model::{ContentId, ContentKind, limits};
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

/// Timeout for fetching a secret or config from one manager.
const CONTENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for each chunk of a bundle. The manager decrypts the whole bundle before the first one.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn members_client(channel: Channel) -> MembersClient<Channel> {
    MembersClient::new(channel)
        .max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
        .max_encoding_message_size(limits::MAX_MESSAGE_BYTES)
}

/// Fetches a version of a secret, config or bundle. Asks one manager after the other.
pub(crate) async fn fetch_content(node: &NodeContext, id: &ContentId) -> Result<Vec<u8>, String> {
    let kind = id.kind;
    let mut last = "no manager is known".to_string();
    for (manager, address) in node.managers() {
        let mut client = members_client(node.dialer.shared_channel(manager, address));
        let version = id.version.clone();
        let fetched = if kind == ContentKind::Bundle {
            receive_bundle(client.bundle(v1::BundleRequest { version })).await
        } else {
            let request = v1::ContentRequest { kind: kind.to_string(), version };
            let reply = within(CONTENT_TIMEOUT, client.content(request)).await;
            reply.map(|reply| reply.into_inner().content)
        };
        match fetched {
            Ok(content) => return Ok(content),
            Err(status) => last = format!("failed to fetch the {kind}: {}", status.message()),
        }
    }
    Err(last)
}

/// Makes a call that returns a bundle, and joins its chunks.
pub(crate) async fn receive_bundle(
    call: impl Future<Output = Result<Response<Streaming<v1::BundleChunk>>, Status>>,
) -> Result<Vec<u8>, Status> {
    join_chunks(within(CONTENT_TIMEOUT, call).await?.into_inner()).await
}

/// Joins the chunks of a bundle.
pub(crate) async fn join_chunks(mut chunks: Streaming<v1::BundleChunk>) -> Result<Vec<u8>, Status> {
    let mut bundle = Vec::new();
    while let Some(v1::BundleChunk { chunk }) = within(CHUNK_TIMEOUT, chunks.message()).await? {
        if bundle.len() + chunk.len() > limits::MAX_BUNDLE_BYTES {
            let max = limits::MAX_BUNDLE_BYTES >> 20;
            return Err(Status::invalid_argument(format!("the bundle is larger than {max} MiB")));
        }
        bundle.extend(chunk);
    }
    Ok(bundle)
}

async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    tokio::time::timeout(timeout, call).await.map_err(|_| Status::deadline_exceeded("timed out"))?
}
