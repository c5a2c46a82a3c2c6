//! Tests of the control socket: updates, restarts of either process, outdated and foreign views, and the saved
//! view.

use crate::support::*;
use model::{ClusterId, NodeId};
use network::control::{EdgeRequest, EdgeResponse};
use network::{Edge, EdgeClient, EdgeEvent, EdgeView, Error, IdentityFiles, Security};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn saved_view(folder: &Path) -> Option<EdgeView> {
    serde_json::from_slice(&std::fs::read(folder.join("picture.json")).ok()?).ok()
}

async fn start(folder: &Path) -> Edge {
    Edge::start(config(folder, Security::Plain).0).await.unwrap()
}

#[tokio::test]
async fn an_edge_serves_a_view_and_reports_its_status() {
    let (port, target) = (free_port(), free_port());
    let _replica = Replica::start(1, target);
    let (edge, folder) = edge().await;
    let feed = EdgeClient::start(folder.path().join("edge.sock"));
    feed.serve(view(7, &[route(port, target, &[backend(1, 1, true)])], &[]));
    assert_eq!(replica_number(&mut connect(port).await).await.unwrap(), 1);
    let mut state = feed.state();
    let heard = state.wait_for(|s| s.status.as_ref().is_some_and(|s| s.index == 7));
    let status =
        tokio::time::timeout(TEST_TIMEOUT, heard).await.unwrap().unwrap().status.clone().unwrap();
    assert_eq!((status.version.as_str(), status.cluster), ("test", Some(cluster())));
    assert_eq!(status.ports[0].service.as_str(), "web");
    let mut settled = feed.applied_index();
    tokio::time::timeout(TEST_TIMEOUT, settled.wait_for(|index| *index == 7))
        .await
        .unwrap()
        .unwrap();
    drop(edge);
    let gone = state.wait_for(|s| s.status.is_none());
    tokio::time::timeout(TEST_TIMEOUT, gone).await.unwrap().unwrap();
}

#[tokio::test]
async fn fault_17_the_edge_outlives_the_daemon_and_accepts_the_next_one() {
    let (port, target) = (free_port(), free_port());
    let _replicas = [Replica::start(1, target), Replica::start(2, target)];
    let (edge, folder) = edge().await;
    let feed = EdgeClient::start(folder.path().join("edge.sock"));
    feed.serve(view(1, &[route(port, target, &[backend(1, 1, true)])], &[]));
    let mut old = connect(port).await;
    assert_eq!(replica_number(&mut old).await.unwrap(), 1);
    drop(feed);
    assert_eq!(replica_number(&mut connect(port).await).await.unwrap(), 1);
    let feed = EdgeClient::start(folder.path().join("edge.sock"));
    feed.serve(view(2, &[route(port, target, &[backend(2, 1, true)])], &[]));
    until("the new picture is served", || edge.status().index == 2).await;
    assert_eq!(replica_number(&mut connect(port).await).await.unwrap(), 2);
    echo(&mut old, b"never noticed").await;
}

#[tokio::test]
async fn an_edge_that_starts_after_the_daemon_gets_the_view() {
    let folder = tempfile::tempdir().unwrap();
    let feed = EdgeClient::start(folder.path().join("edge.sock"));
    feed.serve(view(3, &[], &[]));
    let edge = start(folder.path()).await;
    until("it is fed", || edge.status().index == 3).await;
    until("it is on disk", || saved_view(folder.path()).is_some()).await;
    drop(edge);
    std::fs::remove_file(folder.path().join("picture.json")).unwrap();
    let edge = start(folder.path()).await;
    until("it is fed again", || edge.status().index == 3).await;
}

#[tokio::test]
async fn the_view_survives_a_restart_of_the_edge() {
    let (port, target) = (free_port(), free_port());
    let _replica = Replica::start(1, target);
    let (edge, folder) = edge().await;
    let shown = view(9, &[route(port, target, &[backend(1, 1, true)])], &[]);
    edge.serve(shown.clone());
    until("it is on disk", || saved_view(folder.path()).is_some()).await;
    assert_eq!(saved_view(folder.path()), Some(shown));
    assert_eq!(mode(&folder.path().join("picture.json")), 0o600);
    assert_eq!(mode(&folder.path().join("edge.sock")), 0o600);
    drop(edge);
    let edge = start(folder.path()).await;
    assert_eq!(edge.status().index, 9);
    assert_eq!(replica_number(&mut connect(port).await).await.unwrap(), 1);
    assert!(!edge.serve(view(8, &[], &[])), "it went back in time");
}

#[test]
fn an_edge_view_is_derived_from_a_node_view() {
    let (routes, edge) = (vec![route(80, 8080, &[backend(1, 1, true)])], "10.0.0.1:7071");
    let node = model::Peer {
        id: NodeId(1),
        name: "one".parse().unwrap(),
        role: model::Role::Manager,
        readiness: model::Readiness::Ready,
        control_address: "10.0.0.1:7070".parse().unwrap(),
        edge_address: edge.parse().unwrap(),
        mesh_key: None,
    };
    let node_view = model::NodeView {
        cluster_id: cluster(),
        index: 4,
        now: model::Time::ZERO,
        node: NodeId(1),
        tasks: Vec::new(),
        tcp_routes: Arc::new(routes.clone()),
        udp_routes: Arc::default(),
        watched_copies: Vec::new(),
        http_routes: Arc::default(),
        nodes: Arc::new(vec![node]),
        volumes_to_delete: Vec::new(),
        adopted_to_delete: Vec::new(),
        mesh: None,
    };
    assert_eq!(EdgeView::from(&node_view), view(4, &routes, &[(1, edge.parse().unwrap())]));
}

#[test]
fn a_view_of_an_older_version_is_loaded() {
    let shown = view(9, &[route(80, 8080, &[backend(1, 1, true)])], &[]);
    let mut older = serde_json::to_value(&shown).unwrap();
    let backend = older["routes"][0]["backends"][0].as_object_mut().unwrap();
    assert!(backend.remove("target").is_some());
    let read: EdgeView = serde_json::from_value(older).unwrap();
    assert_eq!(read.tcp_routes[0].target_port(&read.tcp_routes[0].backends[0]), 8080);
}

#[tokio::test]
async fn a_damaged_view_is_reported_and_ignored() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("picture.json"), "{\"cluster\":").unwrap();
    let (config, events) = config(folder.path(), Security::Plain);
    let edge = Edge::start(config).await.unwrap();
    assert!(matches!(events.lock().unwrap()[..], [EdgeEvent::ViewUnreadable { .. }]));
    assert!(edge.serve(view(1, &[], &[])));
}

#[tokio::test]
async fn an_older_view_is_rejected_unless_from_another_cluster() {
    let (edge, _folder) = edge().await;
    assert!(edge.serve(view(5, &[], &[])));
    assert!(!edge.serve(view(4, &[], &[])));
    assert_eq!(edge.status().index, 5);
    assert!(edge.serve(view(5, &[], &[])));
    let anew = EdgeView { cluster: ClusterId("f".repeat(32)), ..view(1, &[], &[]) };
    assert!(edge.serve(anew.clone()));
    assert_eq!((edge.status().index, edge.status().cluster), (1, Some(anew.cluster)));
    let rejoined = EdgeView { node: NodeId(8), ..view(1, &[], &[]) };
    assert!(edge.serve(rejoined));
}

#[tokio::test]
async fn a_second_edge_is_rejected_while_the_first_one_runs() {
    let (first, folder) = edge().await;
    let second = Edge::start(config(folder.path(), Security::Plain).0).await;
    assert!(matches!(second, Err(Error::Running { .. })));
    drop(first);
    let socket = folder.path().join("edge.sock");
    assert!(socket.exists());
    until("it is dead", || std::os::unix::net::UnixStream::connect(&socket).is_err()).await;
    start(folder.path()).await;
}

/// The first edge loses its control socket. The second one takes over its ports while the first one drains.
#[tokio::test]
async fn an_edge_without_its_directory_drains() {
    let (port, target) = (free_port(), free_port());
    let _replica = Replica::start(1, target);
    let shown = view(1, &[route(port, target, &[backend(1, 1, true)])], &[]);
    let (first, folder) = edge().await;
    first.serve(shown.clone());
    let mut open = connect(port).await;
    assert_eq!(replica_number(&mut open).await.unwrap(), 1);
    drop(folder);
    let folder = tempfile::tempdir().unwrap();
    let (mut config, events) = config(folder.path(), Security::Plain);
    config.address = first.address();
    let second = Edge::start(config).await.unwrap();
    second.serve(shown);
    let has_event = |wanted: &EdgeEvent| events.lock().unwrap().contains(wanted);
    let refused = |r: &EdgeEvent| matches!(r, EdgeEvent::EdgePortBindFailed { .. });
    until("the port is seen busy", || events.lock().unwrap().iter().any(refused)).await;
    tokio::time::timeout(TEST_TIMEOUT, first.orphaned()).await.unwrap();
    let address = first.address();
    let drained = tokio::spawn(first.drain(TEST_TIMEOUT));
    until("the edge port is taken", || has_event(&EdgeEvent::EdgePortListening { address })).await;
    let listening = || second.status().ports[0].state == network::PortState::Listening;
    until("the published port is taken", listening).await;
    assert_eq!(replica_number(&mut connect(port).await).await.unwrap(), 1);
    echo(&mut open, b"still carried by the first").await;
    drop(open);
    assert_eq!(tokio::time::timeout(TEST_TIMEOUT, drained).await.unwrap().unwrap(), 0);
}

#[tokio::test]
async fn an_edge_whose_socket_is_replaced_is_orphaned() {
    let (first, folder) = edge().await;
    std::fs::remove_file(folder.path().join("edge.sock")).unwrap();
    let second = start(folder.path()).await;
    tokio::time::timeout(TEST_TIMEOUT, first.orphaned()).await.unwrap();
    let looks = 3 * network::limits::CONTROL_SOCKET_CHECK_INTERVAL;
    assert!(tokio::time::timeout(looks, second.orphaned()).await.is_err());
}

async fn send_json(daemon: &mut UnixStream, json: &str) -> EdgeResponse {
    daemon.write_u32(u32::try_from(json.len()).unwrap()).await.unwrap();
    daemon.write_all(json.as_bytes()).await.unwrap();
    let length = daemon.read_u32().await.unwrap();
    let mut bytes = vec![0; length as usize];
    daemon.read_exact(&mut bytes).await.unwrap();
    serde_json::from_slice(&bytes).unwrap()
}

#[tokio::test]
async fn unknown_requests_and_fields_of_a_newer_daemon_are_tolerated() {
    let (_edge, folder) = edge().await;
    let mut daemon = UnixStream::connect(folder.path().join("edge.sock")).await.unwrap();
    assert_eq!(
        send_json(&mut daemon, r#"{"Dance":{"steps":3}}"#).await,
        EdgeResponse::UnknownRequest
    );
    let mut newer = serde_json::to_value(EdgeRequest::Serve(view(6, &[], &[]))).unwrap();
    newer["Serve"]["weather"] = "fair".into();
    let serving = EdgeResponse::Serving { index: 6, accepted: true };
    assert_eq!(send_json(&mut daemon, &newer.to_string()).await, serving);
    let files = serde_json::to_string(&EdgeRequest::Identity(IdentityFiles::default())).unwrap();
    assert_eq!(send_json(&mut daemon, &files).await, EdgeResponse::Identity { error: None });
    assert!(
        matches!(send_json(&mut daemon, "\"Status\"").await, EdgeResponse::Status(s) if s.index == 6)
    );
}

#[tokio::test]
async fn attack_16_an_oversized_message_closes_the_connection() {
    let (_edge, folder) = edge().await;
    let mut daemon = UnixStream::connect(folder.path().join("edge.sock")).await.unwrap();
    daemon.write_u32(u32::MAX).await.unwrap();
    assert!(daemon.read_u8().await.is_err());
}
