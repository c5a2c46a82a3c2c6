//! Tests of the PROXY protocol, from load balancers and to replicas.

use crate::support::*;
use crate::web::*;
use model::{Backend, NodeId};
use network::{Edge, EdgeEvent, EdgeView, PortState, Security};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

const V1_HEADER: &[u8] = b"PROXY TCP4 203.0.113.9 198.51.100.1 40000 25\r\n";
const V2_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Starts an edge that trusts a load balancer at 127.0.0.9, with a published port and an echoing replica.
async fn edge_behind_balancer(
    send_proxy_header: bool,
) -> (Edge, u16, Events, Replica, tempfile::TempDir) {
    let (port, target) = (free_port(), free_port());
    let folder = tempfile::tempdir().unwrap();
    let (mut config, events) = config(folder.path(), Security::Plain);
    config.proxied_from = vec!["127.0.0.9".parse().unwrap()];
    let edge = Edge::start(config).await.unwrap();
    let backend = Backend { proxy_protocol: send_proxy_header, ..backend(1, 1, true) };
    edge.serve(view(1, &[route(port, target, &[backend])], &[]));
    until("the port is open", || edge.status().ports[0].state == PortState::Listening).await;
    (edge, port, events, Replica::start(1, target), folder)
}

async fn connect_from(address: [u8; 4], port: u16) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from((address, 0))).unwrap();
    socket.connect(SocketAddr::from(([127, 0, 0, 1], port))).await.unwrap()
}

async fn read_exactly(stream: &mut TcpStream, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    tokio::time::timeout(TEST_TIMEOUT, stream.read_exact(&mut bytes))
        .await
        .expect("bytes")
        .unwrap();
    bytes
}

/// Returns the version 2 header that a replica receives for two IPv4 addresses.
fn header(source: ([u8; 4], u16), destination: ([u8; 4], u16)) -> Vec<u8> {
    let mut bytes = [V2_SIGNATURE, &[0x21, 0x11, 0, 12], &source.0, &destination.0].concat();
    bytes.extend(source.1.to_be_bytes());
    bytes.extend(destination.1.to_be_bytes());
    bytes
}

#[tokio::test]
async fn the_header_is_removed_from_the_clients_data() {
    let (_edge, port, _, _replica, _folder) = edge_behind_balancer(false).await;
    let mut unknown = V2_SIGNATURE.to_vec();
    unknown.extend([0x20, 0, 0, 0]);
    for proxy_header in [
        V1_HEADER,
        &header(([203, 0, 113, 9], 4), ([198, 51, 100, 1], 25)),
        &unknown,
        b"PROXY UNKNOWN\r\n",
    ] {
        let mut stream = connect_from([127, 0, 0, 9], port).await;
        // All at once, and byte by byte.
        stream.write_all(&[proxy_header, b"hello"].concat()).await.unwrap();
        assert_eq!(read_exactly(&mut stream, 6).await, b"\x01hello");
        let mut stream = connect_from([127, 0, 0, 9], port).await;
        for byte in proxy_header {
            stream.write_all(&[*byte]).await.unwrap();
        }
        assert_eq!(replica_number(&mut stream).await.unwrap(), 1);
        echo(&mut stream, b"hello").await;
    }
}

#[tokio::test]
async fn a_balancer_without_proxy_header_is_rejected() {
    let (edge, port, events, _replica, _folder) = edge_behind_balancer(false).await;
    let mut stream = connect_from([127, 0, 0, 9], port).await;
    stream.write_all(b"GET / HTTP/1.1\r\nhost: shop.example\r\n\r\n").await.unwrap();
    assert!(tokio::time::timeout(TEST_TIMEOUT, stream.read_u8()).await.expect("an end").is_err());
    until("it is remarked", || {
        events.lock().unwrap().iter().any(|r| matches!(r, EdgeEvent::InvalidProxyHeader { .. }))
    })
    .await;
    // A port check, which sends nothing.
    drop(connect_from([127, 0, 0, 9], port).await);
    until("nothing is held", || edge.status().open_connections == 0).await;
    assert_eq!(edge.status().ports[0].counts.total, 0);
}

#[tokio::test]
async fn headers_from_other_addresses_are_client_data() {
    let (_edge, port, _, _replica, _folder) = edge_behind_balancer(true).await;
    let mut stream = connect_from([127, 0, 0, 8], port).await;
    stream.write_all(V1_HEADER).await.unwrap();
    let own = stream.local_addr().unwrap().port();
    assert_eq!(replica_number(&mut stream).await.unwrap(), 1);
    let heard = header(([127, 0, 0, 8], own), ([127, 0, 0, 1], port));
    assert_eq!(read_exactly(&mut stream, 28 + V1_HEADER.len()).await, [&heard, V1_HEADER].concat());
}

#[tokio::test]
async fn a_replica_can_request_a_proxy_header() {
    let (_edge, port, _, _replica, _folder) = edge_behind_balancer(true).await;
    let mut stream = connect_from([127, 0, 0, 9], port).await;
    stream.write_all(&[V1_HEADER, b"hello"].concat()).await.unwrap();
    assert_eq!(replica_number(&mut stream).await.unwrap(), 1);
    let heard = header(([203, 0, 113, 9], 40_000), ([198, 51, 100, 1], 25));
    assert_eq!(read_exactly(&mut stream, 33).await, [&heard, &b"hello"[..]].concat());
}

#[tokio::test]
async fn a_replica_on_another_node_gets_the_header_too() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let near = Edge::start(config(folders[0].path(), Security::Plain).0).await.unwrap();
    let far = Edge::start(config(folders[1].path(), Security::Plain).0).await.unwrap();
    let (port, target) = (free_port(), free_port());
    let nodes = [(1, near.address()), (2, far.address())];
    for (edge, node) in [(&far, 2_u8), (&near, 1)] {
        let mut route =
            route(port, target, &[Backend { proxy_protocol: true, ..backend(1, 2, true) }]);
        route.port.host_ip = Some([127, 0, 0, node].into());
        edge.serve(EdgeView { node: NodeId(node.into()), ..view(1, &[route], &nodes) });
    }
    let _replica = Replica::start(1, target);
    let mut stream = connect(port).await;
    let own = stream.local_addr().unwrap().port();
    assert_eq!(replica_number(&mut stream).await.unwrap(), 1);
    let heard = header(([127, 0, 0, 1], own), ([127, 0, 0, 1], port));
    assert_eq!(read_exactly(&mut stream, 28).await, heard);
}

#[tokio::test]
async fn http_requests_carry_the_address_from_the_proxy_header() {
    let target = free_port();
    let replica = HttpReplica::start(1, target);
    let (edge, port, _folder) =
        edge_with(|config| config.proxied_from = vec!["127.0.0.0/29".parse().unwrap()]).await;
    edge.serve(http_view(
        1,
        &[http_route("web", target, &[("shop.example", "/")], &serving(&[1]))],
    ));
    let request = b"GET / HTTP/1.1\r\nhost: shop.example\r\nx-forwarded-for: 1.2.3.4\r\nconnection: close\r\n\r\n";
    let answer = send_raw(port, &[V1_HEADER, request].concat()).await;
    assert_eq!(status(&answer), 200, "{answer}");
    assert_eq!(replica.requests()[0].headers["x-forwarded-for"], "203.0.113.9");
    let mut other = connect_from([127, 0, 0, 77], port).await;
    other.write_all(&[V1_HEADER, request].concat()).await.unwrap();
    let mut answer = String::new();
    other.read_to_string(&mut answer).await.unwrap();
    assert_eq!(status(&answer), 400, "{answer}");
}

/// A load balancer or CDN that terminates TLS itself.
#[tokio::test]
async fn http_requests_carry_the_address_from_a_trusted_proxy() {
    let target = free_port();
    let replica = HttpReplica::start(1, target);
    let (edge, port, _folder) =
        edge_with(|config| config.forwarded_from = vec!["127.0.0.1".parse().unwrap()]).await;
    edge.serve(http_view(
        1,
        &[http_route("web", target, &[("shop.example", "/")], &serving(&[1]))],
    ));
    let request = b"GET / HTTP/1.1\r\nhost: shop.example\r\nx-forwarded-for: 6.6.6.6, 203.0.113.9\r\nx-forwarded-proto: https\r\nconnection: close\r\n\r\n";
    assert_eq!(status(&send_raw(port, request).await), 200);
    let mut other = connect_from([127, 0, 0, 77], port).await;
    other.write_all(request).await.unwrap();
    let mut answer = String::new();
    other.read_to_string(&mut answer).await.unwrap();
    let heard = replica.requests();
    let header_value = |at: usize, name: &str| heard[at].headers[name].to_str().unwrap().to_owned();
    assert_eq!(
        (header_value(0, "x-forwarded-for"), header_value(0, "x-forwarded-proto")),
        ("203.0.113.9".into(), "https".into())
    );
    assert_eq!(
        (header_value(1, "x-forwarded-for"), header_value(1, "x-forwarded-proto")),
        ("127.0.0.77".into(), "http".into())
    );
}

#[tokio::test]
async fn clients_behind_a_balancer_have_separate_limits() {
    let (port, target) = (free_port(), free_port());
    let folder = tempfile::tempdir().unwrap();
    let (mut config, _) = config(folder.path(), Security::Plain);
    config.proxied_from = vec!["127.0.0.9".parse().unwrap()];
    config.max_connections = 4;
    let edge = Edge::start(config).await.unwrap();
    let shown = view(1, &[route(port, target, &[backend(1, 1, true)])], &[]);
    edge.serve(EdgeView { http_routes: Arc::default(), ..shown });
    let _replica = Replica::start(1, target);
    until("the port is open", || edge.status().ports[0].state == PortState::Listening).await;
    let mut open = Vec::new();
    for (client, served) in [(1, true), (1, true), (1, false), (2, true)] {
        let mut stream = connect_from([127, 0, 0, 9], port).await;
        let line = format!("PROXY TCP4 203.0.113.{client} 198.51.100.1 40000 25\r\n");
        stream.write_all(line.as_bytes()).await.unwrap();
        let got = tokio::time::timeout(TEST_TIMEOUT, stream.read_u8())
            .await
            .expect("an answer or an end");
        assert_eq!(got.is_ok(), served, "client {client}");
        open.push(stream);
    }
}
