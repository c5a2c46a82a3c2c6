//! Serves secrets, configs and bundles to nodes. A node receives only those that its own tasks use. Secrets and
//! bundles are decrypted here and travel over mutual TLS. Nodes never write secrets to a disk.

use crate::manager_driver::ManagerDriver;
use crate::manager_driver::sealed::secret_purpose;
use crate::membership::large_bundles;
use crate::node::NodeContext;
use api::v1;
use futures::{Stream, StreamExt, stream};
use model::limits::CHUNK_BYTES;
use model::{Content, ContentId, ContentKind, NodeId};
use tonic::Status;

/// Returns the content of one version for a node.
pub(crate) async fn read_for_node(
    own: &NodeContext,
    manager: &ManagerDriver,
    node: NodeId,
    id: ContentId,
) -> Result<Vec<u8>, Status> {
    let kind = id.kind;
    let content = match find(manager, node, &id) {
        Some(content) => content,
        // The node's view may be newer than this manager's state.
        None if manager.log.read_index().await.is_ok() => find(manager, node, &id)
            .ok_or_else(|| Status::not_found(format!("no task on this node uses the {kind}")))?,
        None => return Err(Status::unavailable("this manager has no contact with a leader")),
    };
    match kind {
        ContentKind::Config => Ok(content.bytes.0.to_vec()),
        ContentKind::Bundle if content.is_outside_log() => {
            large_bundles::read(own, manager, &id.version).await
        }
        ContentKind::Secret | ContentKind::Bundle => {
            let opened = manager.sealer.open(&content.bytes.0, &secret_purpose(&id.version));
            opened.map(|plain| plain.to_vec()).map_err(|_| {
                Status::internal(format!(
                    "failed to decrypt the {kind} with this manager's cluster key"
                ))
            })
        }
    }
}

/// Streams a bundle once it has been read. The reply starts at once, so that the caller can tell a slow read from an
/// unreachable manager.
pub(crate) fn stream_bundle(
    read: impl Future<Output = Result<Vec<u8>, Status>>,
) -> impl Stream<Item = Result<v1::BundleChunk, Status>> {
    stream::once(read).flat_map(|read| {
        let chunk = |chunk: &[u8]| Ok(v1::BundleChunk { chunk: chunk.to_vec() });
        stream::iter(match read {
            Ok(bundle) => bundle.chunks(CHUNK_BYTES).map(chunk).collect(),
            Err(status) => vec![Err(status)],
        })
    })
}

fn find(manager: &ManagerDriver, node: NodeId, id: &ContentId) -> Option<Content> {
    manager.log.state().content_for(node, id).cloned()
}
