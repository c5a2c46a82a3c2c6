//! Streams a node's view whenever it changes, with keepalive messages in between.

use crate::manager_driver::ManagerDriver;
use crate::transport::authorization::{AccessControl, Caller, RequiredRole};
use api::v1;
use model::{DesiredState, NodeId, NodeView};
use network::Permit;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Interval of keepalive messages.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(400);
/// Delay between attempts to confirm the state after a start.
const CONFIRM_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Streams the views of `node`. The first one is confirmed by a leader and not older than `at_least`.
/// `watching` is held until the stream ends.
pub(crate) fn stream_views(
    manager: Arc<ManagerDriver>,
    access: AccessControl,
    caller: Caller,
    node: NodeId,
    at_least: u64,
    watching: Permit<NodeId>,
) -> ReceiverStream<Result<v1::WatchReply, Status>> {
    let (sender, receiver) = mpsc::channel(4);
    tokio::spawn(async move {
        let end = serve(&manager, &access, &caller, node, at_least, &sender).await;
        if let Err(status) = end {
            let _ = sender.send(Err(status)).await;
        }
        drop(watching);
    });
    ReceiverStream::new(receiver)
}

async fn serve(
    manager: &ManagerDriver,
    access: &AccessControl,
    caller: &Caller,
    node: NodeId,
    at_least: u64,
    sender: &mpsc::Sender<Result<v1::WatchReply, Status>>,
) -> Result<(), Status> {
    wait_until_confirmed(manager, sender).await?;
    let mut states = manager.log.watch_state();
    let mut applied_index = manager.cluster_applied_index.subscribe();
    let mut last: Option<NodeView> = None;
    loop {
        access.authorize_node(caller, RequiredRole::Node)?;
        let state = states.borrow_and_update().clone();
        let mut view = Vec::new();
        if state.index >= at_least && state.nodes.contains_key(&node) {
            let fresh = state.view_for(node, &manager.shared_view(&state));
            if last.as_ref().is_none_or(|last| is_changed(last, &fresh)) {
                view = api::encode(&manager.decrypt_logins(&fresh));
                last = Some(fresh);
            }
        }
        let reply = v1::WatchReply {
            contact_age_ms: manager.leader_contact_age().as_millis() as u64,
            view,
            index: if last.is_some() { state.index } else { 0 },
            settled: *applied_index.borrow_and_update(),
        };
        if sender.send(Ok(reply)).await.is_err() {
            return Ok(());
        }
        let is_stopping = last.as_ref().is_some_and(has_stopping_task);
        let moved = async {
            tokio::select! {
                moved = states.changed() => moved.is_ok(),
                moved = applied_index.changed(), if is_stopping => moved.is_ok(),
            }
        };
        // Ends the stream when this node stops being a manager. Otherwise it would repeat the same message
        // forever.
        if let Ok(false) = tokio::time::timeout(KEEPALIVE_INTERVAL, moved).await {
            return Err(Status::unavailable("this node is no longer a manager"));
        }
    }
}

/// Returns whether a task of this node is stopping and waits until all nodes have removed its routes.
fn has_stopping_task(view: &NodeView) -> bool {
    view.tasks
        .iter()
        .any(|task| task.desired_state == DesiredState::Stop && !task.state.has_ended())
}

/// Waits until the state is confirmed by a leader. After a start, no view is sent before that.
async fn wait_until_confirmed(
    manager: &ManagerDriver,
    sender: &mpsc::Sender<Result<v1::WatchReply, Status>>,
) -> Result<(), Status> {
    while !manager.has_confirmed_state().await {
        let contact_age_ms = u64::from(u32::MAX);
        let reply = v1::WatchReply { contact_age_ms, ..v1::WatchReply::default() };
        if sender.send(Ok(reply)).await.is_err() {
            return Err(Status::cancelled("gone"));
        }
        tokio::time::sleep(CONFIRM_RETRY_DELAY).await;
    }
    Ok(())
}

/// Returns whether the view changed for the node. Destructures every field, so that a new one cannot be
/// forgotten.
fn is_changed(last: &NodeView, fresh: &NodeView) -> bool {
    let NodeView {
        cluster_id: _,
        index: _,
        now: _,
        node: _,
        tasks,
        tcp_routes: routes,
        udp_routes: datagrams,
        http_routes: sites,
        watched_copies,
        nodes,
        volumes_to_delete,
        adopted_to_delete,
        mesh,
    } = fresh;
    last.tasks != *tasks
        || last.volumes_to_delete != *volumes_to_delete
        || last.adopted_to_delete != *adopted_to_delete
        || last.tcp_routes != *routes
        || last.udp_routes != *datagrams
        || last.http_routes != *sites
        || last.watched_copies != *watched_copies
        || last.nodes != *nodes
        || last.mesh != *mesh
}
