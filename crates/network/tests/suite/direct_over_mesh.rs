//! Tests of direct connections to replicas on other hosts, which are used if the mesh protects them as well as
//! edges do.

use crate::authority::Authority;
use crate::support::*;
use model::{Backend, Mesh, MeshTransport, MeshView, NetworkView, NodeId};
use network::{Edge, EdgeClient, EdgeView, PortState, Security};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

/// The replica's address on the network that nodes 1 and 2 share. Loopback has all addresses of both nodes.
const REPLICA_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 8, 2, 2));
/// Address of node 1 on that network.
const SOURCE_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 8, 0, 1));

fn mesh(carrier: MeshTransport) -> MeshView {
    let subnet = |node: u64, text: &str| (NodeId(node), text.parse().unwrap());
    let network = NetworkView {
        project: "shop".parse().unwrap(),
        subnets: [subnet(1, "127.8.0.0/23"), subnet(2, "127.8.2.0/23")].into(),
        services: vec![],
        networks: [].into(),
        connected_subnets: [].into(),
        internal: false,
    };
    let mesh = Mesh { pool: "127.0.0.0/8".parse().unwrap(), transport: carrier };
    MeshView { mesh, networks: vec![Arc::new(network)] }
}

/// Starts a replica that replies with the address of its client, over TCP and UDP.
async fn replica(port: u16) {
    let (tcp, udp) = (
        TcpListener::bind((REPLICA_ADDRESS, port)).await,
        UdpSocket::bind((REPLICA_ADDRESS, port)).await,
    );
    let (tcp, udp) = (tcp.unwrap(), udp.unwrap());
    tokio::spawn(async move {
        loop {
            let (mut stream, from) = tcp.accept().await.unwrap();
            let _ = stream.write_all(from.ip().to_string().as_bytes()).await;
        }
    });
    tokio::spawn(async move {
        loop {
            let (_, from) = udp.recv_from(&mut [0; 64]).await.unwrap();
            let _ = udp.send_to(from.ip().to_string().as_bytes(), from).await;
        }
    });
}

/// The edges of two nodes, and the port of node 1 that leads to the replica on node 2.
struct Pair {
    folders: [tempfile::TempDir; 2],
    far: Edge,
    near: Edge,
    mesh: Option<MeshView>,
    port: u16,
}

impl Pair {
    /// Starts both edges. Node 1 expects the replica at `address`.
    async fn new(
        [near, far]: [Security; 2],
        mesh: Option<MeshView>,
        address: IpAddr,
        target: u16,
    ) -> Self {
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let near = Edge::start(config(folders[0].path(), near).0).await.unwrap();
        let far = Edge::start(config(folders[1].path(), far).0).await.unwrap();
        let pair = Self { folders, far, near, mesh, port: free_port() };
        replica(target).await;
        let there = |address| [Backend { address, ..backend(1, 2, true) }];
        pair.serve(1, [&there(address), &there(REPLICA_ADDRESS)], target);
        until("both ports are open", || {
            pair.near.status().ports.iter().all(|p| p.state == PortState::Listening)
        })
        .await;
        pair
    }

    /// Sends each node its list of replicas.
    fn serve(&self, index: u64, [near, far]: [&[Backend]; 2], target: u16) {
        let nodes = [(1, self.near.address()), (2, self.far.address())];
        for (edge, node, there) in [(&self.far, 2_u8, far), (&self.near, 1, near)] {
            let mut routes = [route(self.port, target, there), udp_route(self.port, target, there)];
            for route in &mut routes {
                route.port.host_ip = Some([127, 0, 0, node].into());
            }
            let [tcp, udp] = routes;
            edge.serve(EdgeView {
                node: NodeId(node.into()),
                udp_routes: Arc::new(vec![udp]),
                mesh: self.mesh.clone(),
                ..view(index, &[tcp], &nodes)
            });
        }
    }

    /// Returns the source address that the replica sees over TCP.
    async fn over_tcp(&self) -> IpAddr {
        let mut stream = connect(self.port).await;
        let mut reply = String::new();
        tokio::time::timeout(TEST_TIMEOUT, stream.read_to_string(&mut reply))
            .await
            .unwrap()
            .unwrap();
        reply.parse().unwrap()
    }

    async fn over_udp(&self) -> IpAddr {
        let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        client.connect(SocketAddr::from(([127, 0, 0, 1], self.port))).await.unwrap();
        let mut buffer = [0; 64];
        client.send(b"from where?").await.unwrap();
        let length =
            tokio::time::timeout(TEST_TIMEOUT, client.recv(&mut buffer)).await.unwrap().unwrap();
        std::str::from_utf8(&buffer[..length]).unwrap().parse().unwrap()
    }
}

/// Returns the source addresses that a replica on node 2 sees for clients of node 1, over TCP and UDP.
async fn source_addresses(securities: [Security; 2], mesh: Option<MeshView>) -> [IpAddr; 2] {
    let pair = Pair::new(securities, mesh, REPLICA_ADDRESS, free_port()).await;
    [pair.over_tcp().await, pair.over_udp().await]
}

/// Returns an address that never accepts a connection: its listener's queue is full.
async fn unresponsive_address(port: u16) -> (IpAddr, impl Sized) {
    let address = SocketAddr::from(([127, 8, 2, 3], port));
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(address).unwrap();
    let listener = socket.listen(1).unwrap();
    let mut waiting = Vec::new();
    let brief = Duration::from_millis(200);
    while let Ok(stream) = tokio::time::timeout(brief, TcpStream::connect(address)).await {
        waiting.push(stream.unwrap());
    }
    (address.ip(), (listener, waiting))
}

#[tokio::test]
async fn connects_directly_if_the_mesh_encrypts() {
    let authority = Authority::new(cluster());
    let mesh = Some(mesh(MeshTransport::Encrypted));
    let sources = source_addresses([authority.tls(1), authority.tls(2)], mesh).await;
    assert_eq!(sources, [SOURCE_ADDRESS, SOURCE_ADDRESS]);
}

#[tokio::test]
async fn uses_the_other_edge_while_the_mesh_does_not_answer() {
    let authority = Authority::new(cluster());
    let port = free_port();
    let (nowhere, _kept) = unresponsive_address(port).await;
    let securities = [authority.tls(1), authority.tls(2)];
    let pair = Pair::new(securities, Some(mesh(MeshTransport::Encrypted)), nowhere, port).await;
    assert_ne!(pair.over_tcp().await, SOURCE_ADDRESS);
    assert_ne!(pair.over_tcp().await, SOURCE_ADDRESS);
}

/// The replica's host reports the failure late. Only the few connections that probe the replica may wait for
/// that.
#[tokio::test]
async fn a_silent_replica_stays_ejected_although_its_node_answers() {
    let authority = Authority::new(cluster());
    let port = free_port();
    let (nowhere, _kept) = unresponsive_address(port).await;
    let securities = [authority.tls(1), authority.tls(2)];
    let pair =
        Pair::new(securities, Some(mesh(MeshTransport::Encrypted)), REPLICA_ADDRESS, port).await;
    let unresponsive_address = Backend { address: nowhere, ..backend(1, 2, true) };
    let works = Backend { address: REPLICA_ADDRESS, ..backend(2, 1, true) };
    let both = [unresponsive_address, works];
    pair.serve(2, [&both, &both], port);
    for _ in 0..40 {
        pair.over_tcp().await;
    }
    let ejections = pair.near.status().ports[0].counts.ejections;
    assert!((1..=6).contains(&ejections), "{ejections} times out, and in again");
}

/// The view of such an edge may be outdated, and a connection could be cut off because the replica is stopping.
/// The edge of the replica's node knows.
#[tokio::test]
async fn uses_the_other_edge_while_the_view_is_unconfirmed() {
    let authority = Authority::new(cluster());
    let securities = [authority.tls(1), authority.tls(2)];
    let pair =
        Pair::new(securities, Some(mesh(MeshTransport::Encrypted)), REPLICA_ADDRESS, free_port())
            .await;
    let daemon = || {
        let feed = EdgeClient::start(pair.folders[0].path().join("edge.sock"));
        feed.confirm(1);
        feed
    };
    let comes_from = async |wanted: fn(IpAddr) -> bool| {
        let sought = async { while !wanted(pair.over_tcp().await) {} };
        tokio::time::timeout(TEST_TIMEOUT, sought).await.expect("the way changes");
    };
    let feed = daemon();
    tokio::time::timeout(TEST_TIMEOUT, feed.state().wait_for(|s| s.status.is_some()))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(pair.over_tcp().await, SOURCE_ADDRESS);
    drop(feed);
    comes_from(|source| source != SOURCE_ADDRESS).await;
    assert_ne!(pair.over_tcp().await, SOURCE_ADDRESS);
    let _feed = daemon();
    comes_from(|source| source == SOURCE_ADDRESS).await;
}

#[tokio::test]
async fn connects_directly_if_edges_do_not_encrypt_either() {
    let sources =
        source_addresses([Security::Plain, Security::Plain], Some(mesh(MeshTransport::Direct)))
            .await;
    assert_eq!(sources, [SOURCE_ADDRESS, SOURCE_ADDRESS]);
}

#[tokio::test]
async fn uses_the_other_edge_for_tcp_if_only_edges_encrypt() {
    let authority = Authority::new(cluster());
    let [tcp, udp] =
        source_addresses([authority.tls(1), authority.tls(2)], Some(mesh(MeshTransport::Direct)))
            .await;
    assert_ne!(tcp, SOURCE_ADDRESS);
    assert_eq!(udp, SOURCE_ADDRESS);
}

#[tokio::test]
async fn uses_the_other_edge_without_a_mesh() {
    let sources = source_addresses([Security::Plain, Security::Plain], None).await;
    assert!(sources.iter().all(|source| *source != SOURCE_ADDRESS), "{sources:?}");
}
