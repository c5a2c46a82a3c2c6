//! `image load`: copies images to all nodes without a registry.

use crate::args::Image;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::table::Table;
use crate::output::{json, text};
use api::v1::{LoadImageReply, LoadImageRequest};
use model::limits::CHUNK_BYTES;
use std::io::IsTerminal;
use std::path::Path;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Capacity of the queue between reading and sending, in chunks.
const QUEUED_CHUNKS: usize = 4;
const ARCHIVE_HINT: &str =
    "pass an image archive, as in `docker save IMAGE | clusterctl image load -`";

pub(crate) async fn run(session: &Session, args: Image) -> Result<(), Failure> {
    let Image::Load { file } = args;
    let (bytes, reply) = if file == Path::new("-") {
        if std::io::stdin().is_terminal() {
            return Err(Failure::error("stdin is a terminal").hint(ARCHIVE_HINT));
        }
        send_image(session, require_data(tokio::io::stdin(), Path::new("stdin")).await?).await?
    } else {
        let open = tokio::fs::File::open(&file).await;
        let open = open.map_err(|e| Failure::file("read", &file, &e))?;
        send_image(session, require_data(open, &file).await?).await?
    };
    session.output.info(&format!("{} sent to all nodes", text::bytes(bytes)));
    session.output.print_either(|| table(&reply), || json::image_loaded(&reply))?;
    load_failure(&reply).map_or(Ok(()), Err)
}

/// Fails if the input is empty, as it is after `docker save` has failed in a pipe.
async fn require_data<R: AsyncRead + Unpin>(from: R, name: &Path) -> Result<BufReader<R>, Failure> {
    let mut from = BufReader::new(from);
    if from.fill_buf().await.map_err(|e| Failure::file("read", name, &e))?.is_empty() {
        return Err(Failure::error(format!("{} is empty", name.display())).hint(ARCHIVE_HINT));
    }
    Ok(from)
}

/// Sends an image to all nodes. Returns its size in bytes and the result of each node.
pub(crate) async fn send_image(
    session: &Session,
    from: impl AsyncRead + Unpin,
) -> Result<(u64, LoadImageReply), Failure> {
    let mut client = session.connection.admin_client().await?;
    let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
    let calling = client.load_image(ReceiverStream::new(receiver));
    // An error of the call also ends the reading.
    let (read, called) = tokio::join!(send_chunks(from, sender), calling);
    let reply = called.map_err(|status| Failure::from_status(&status))?.into_inner();
    let bytes = read.map_err(|e| Failure::file("read", Path::new("the image"), &e))?;
    Ok((bytes, reply))
}

/// Returns the failure of the command if a node did not load the image.
pub(crate) fn load_failure(reply: &LoadImageReply) -> Option<Failure> {
    let failed = reply.nodes.iter().filter(|n| !n.error.is_empty()).count();
    let message = format!("{} could not load the image", text::count(failed, "node"));
    (failed > 0)
        .then(|| Failure::error(message).hint("run the command again when the problem is fixed"))
}

fn table(reply: &LoadImageReply) -> String {
    let mut table = Table::new(&["NODE", "LOADED", "ERROR"]);
    for node in &reply.nodes {
        table.row([node.node.clone(), node.loaded.trim().to_owned(), node.error.clone()]);
    }
    table.render()
}

/// Sends the image in chunks. Returns its size in bytes.
async fn send_chunks(
    mut from: impl AsyncRead + Unpin,
    sender: mpsc::Sender<LoadImageRequest>,
) -> std::io::Result<u64> {
    let mut sent = 0;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let mut limited = (&mut from).take(CHUNK_BYTES as u64);
        let read = limited.read_to_end(&mut chunk).await?;
        if read == 0 || sender.send(LoadImageRequest { chunk }).await.is_err() {
            return Ok(sent);
        }
        sent += read as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::v1::LoadedImage;

    #[test]
    fn the_command_fails_if_a_node_does_not_load_the_image() {
        let node = |name: &str, error: &str| LoadedImage {
            node: name.into(),
            loaded: if error.is_empty() { "shop/web:1".into() } else { String::new() },
            error: error.into(),
        };
        let reply = LoadImageReply { nodes: vec![node("node1", ""), node("node2", "disk full")] };
        let shown =
            "NODE    LOADED       ERROR\nnode1   shop/web:1\nnode2                disk full\n";
        assert_eq!(table(&reply), shown);
        assert_eq!(load_failure(&reply).unwrap().message, "1 node could not load the image");
        assert!(load_failure(&LoadImageReply { nodes: vec![node("node1", "")] }).is_none());
    }
}
