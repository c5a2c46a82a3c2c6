//! Diagnosis of the mesh on one node: rules, name server, and the path to each other node. It changes nothing.

use super::ping::{SMALL_PACKET_BYTES, ping};
use super::{firewall, firewalld, kernel};
use crate::dns::query_gateway;
use crate::limits::{DIAGNOSIS_PING_TIMEOUT, DIAGNOSIS_SUBNET_PAIRS};
use crate::view::EdgeView;
use model::{MeshView, NodeId, Readiness, ServiceEndpoints, Subnet, bridge_name};
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// What was checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The rules and routes are applied to the kernel.
    Rules,
    /// Virtual addresses are forwarded to replicas.
    VirtualAddresses,
    /// The name server answers.
    Names,
    /// There is a route to the other node's containers.
    Route,
    /// Packets reach the other node, and replies come back.
    Connectivity,
    /// The same for packets of the maximum size.
    Mtu,
}

impl std::fmt::Display for Check {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Self::Rules => "rules",
            Self::VirtualAddresses => "virtual addresses",
            Self::Names => "names",
            Self::Route => "route",
            Self::Connectivity => "carrier",
            Self::Mtu => "mtu",
        })
    }
}

/// Result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    /// The other node; `None` if the check concerns only this node.
    pub to: Option<NodeId>,
    /// What was checked.
    pub check: Check,
    /// The problem, and how to fix it.
    pub problem: Option<(String, String)>,
    /// Round-trip time of a packet.
    pub round_trip: Option<Duration>,
}

impl CheckResult {
    fn ok(to: Option<NodeId>, check: Check) -> Self {
        Self { to, check, problem: None, round_trip: None }
    }

    fn problem(to: Option<NodeId>, aspect: Check, what: String, fix: &str) -> Self {
        Self { problem: Some((what, fix.to_owned())), ..Self::ok(to, aspect) }
    }
}

/// Checks this node's part of the mesh according to `view`. Without a mesh, the result is empty. `mesh_error`
/// is the error that the edge reports while applying the mesh. Nodes that are lost or share no network with
/// this one are skipped.
pub async fn diagnose(view: EdgeView, mesh_error: Option<&str>) -> Vec<CheckResult> {
    let Some(mesh) = view.mesh.map(Arc::new) else { return Vec::new() };
    let node = view.node;
    let mut results = vec![
        check_rules(&mesh, node, mesh_error).await,
        check_virtual_addresses(&mesh, node).await,
    ];
    results.extend(check_names(&mesh, node).await);
    let others = view.nodes.iter().filter(|n| n.id != node);
    let peers: Vec<NodeId> =
        others.filter(|n| n.readiness != Readiness::Lost).map(|n| n.id).collect();
    let mut checks = JoinSet::new();
    for peer in peers {
        let mesh = Arc::clone(&mesh);
        checks.spawn(async move { (peer, check_path(&mesh, node, peer).await) });
    }
    let mut checks = checks.join_all().await;
    checks.sort_by_key(|(peer, _)| *peer);
    results.extend(checks.into_iter().flat_map(|(_, results)| results));
    results
}

async fn check_rules(mesh: &MeshView, node: NodeId, mesh_error: Option<&str>) -> CheckResult {
    let fix = "fix the reported error on that host; the edge retries every few seconds";
    let mut problem = mesh_error.map(|error| (error.to_owned(), fix));
    if problem.is_none() {
        problem = firewall::diagnose(mesh.mesh.pool).await;
    }
    if problem.is_none() {
        problem = firewalld::diagnose(mesh, node).await;
    }
    match problem {
        Some((what, fix)) => CheckResult::problem(None, Check::Rules, what, fix),
        None => CheckResult::ok(None, Check::Rules),
    }
}

/// Checks that the kernel's rules contain the virtual addresses of all services with replicas.
async fn check_virtual_addresses(mesh: &MeshView, node: NodeId) -> CheckResult {
    let networks = mesh.networks.iter().filter(|n| n.subnets.contains_key(&node));
    let pool = networks.flat_map(|n| &n.services).filter(|s| !s.replicas.is_empty());
    let expected: Vec<Ipv4Addr> = pool.flat_map(ServiceEndpoints::virtual_addresses).collect();
    let table = kernel::table_text().await.unwrap_or_default();
    let missing = expected.iter().find(|address| !table.contains(&format!(" . {address} ")));
    match missing {
        None => CheckResult::ok(None, Check::VirtualAddresses),
        Some(address) => CheckResult::problem(
            None,
            Check::VirtualAddresses,
            format!("{address} is not forwarded: it is missing in the nftables table `cluster`"),
            "check that the edge runs on that host (`systemctl status clusterd`) and that no firewall removes its table",
        ),
    }
}

/// Queries the node's name server in each network.
async fn check_names(mesh: &MeshView, node: NodeId) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for network in &mesh.networks {
        let Some((subnet, service)) = network.subnets.get(&node).zip(network.services.first())
        else {
            continue;
        };
        let asked = query_gateway(subnet.gateway(), &format!("tasks.{}", service.name)).await;
        // Without containers there is no bridge yet, and nobody who needs names.
        if let Err(error) = asked.as_ref().map_err(io::Error::kind)
            && error != io::ErrorKind::AddrNotAvailable
        {
            results.push(CheckResult::problem(
                None,
                Check::Names,
                format!("the name server at {} does not answer", subnet.gateway()),
                "check the edge's log; another program may use port 53 on that address",
            ));
        }
    }
    if results.is_empty() { vec![CheckResult::ok(None, Check::Names)] } else { results }
}

/// Returns the pairs of local and remote subnets that can exchange packets.
fn connected_subnets(mesh: &MeshView, node: NodeId, peer: NodeId) -> Vec<(Subnet, Subnet)> {
    let own = mesh.networks.iter().filter_map(|n| Some((n, *n.subnets.get(&node)?)));
    let pairs = own.flat_map(|(network, own)| {
        let remote = network.reachable_subnets().filter(|(node, _)| *node == peer);
        remote.map(move |(_, subnet)| (own, subnet))
    });
    pairs.collect()
}

async fn check_path(mesh: &MeshView, node: NodeId, peer: NodeId) -> Vec<CheckResult> {
    let pairs = connected_subnets(mesh, node, peer);
    let peer = Some(peer);
    if pairs.is_empty() {
        return Vec::new();
    }
    let subnets: BTreeMap<Subnet, Subnet> =
        pairs.iter().map(|(own, remote)| (*remote, *own)).collect();
    for subnet in subnets.keys() {
        if !kernel::has_route(*subnet).await {
            return vec![CheckResult::problem(
                peer,
                Check::Route,
                format!("no route to {subnet}"),
                "check that the edge runs on that host and that no other program removes routes",
            )];
        }
    }
    let mut results = vec![CheckResult::ok(peer, Check::Route)];
    let mut response = None;
    for (remote, own) in subnets.into_iter().take(DIAGNOSIS_SUBNET_PAIRS) {
        if let Some(elapsed) = round_trip(own, remote, SMALL_PACKET_BYTES).await {
            response = Some((own, remote, elapsed));
            break;
        }
    }
    let Some((own, remote, elapsed)) = response else {
        results.push(CheckResult::problem(
            peer,
            Check::Connectivity,
            "no reply".to_owned(),
            "allow traffic between the hosts, including that of containers, in the firewalls of both hosts and of their network",
        ));
        return results;
    };
    results.push(CheckResult {
        round_trip: Some(elapsed),
        ..CheckResult::ok(peer, Check::Connectivity)
    });
    results.push(check_mtu(mesh, peer, own, remote).await);
    results
}

/// Checks that packets of the maximum size reach the other node.
async fn check_mtu(
    mesh: &MeshView,
    to: Option<NodeId>,
    own: Subnet,
    remote: Subnet,
) -> CheckResult {
    let bridge = bridge_mtu(&bridge_name(mesh.mesh.subnet_number(own)));
    // The host itself tells containers which packets are too large for the first hop.
    let Some(mtu) = bridge.zip(path_mtu(own, remote)).map(|(bridge, hop)| bridge.min(hop)) else {
        return CheckResult::ok(to, Check::Mtu);
    };
    if round_trip(own, remote, mtu).await.is_some() {
        return CheckResult::ok(to, Check::Mtu);
    }
    CheckResult::problem(
        to,
        Check::Mtu,
        format!("packets of {mtu} bytes do not arrive, small ones do"),
        "set a smaller `driver_opts: {com.docker.network.driver.mtu: ...}` for the network and deploy again, or raise the MTU between the hosts",
    )
}

fn bridge_mtu(bridge: &str) -> Option<usize> {
    std::fs::read_to_string(format!("/sys/class/net/{bridge}/mtu")).ok()?.trim().parse().ok()
}

/// Returns the maximum size of packets from this host to another subnet.
fn path_mtu(own: Subnet, remote: Subnet) -> Option<usize> {
    let socket = std::net::UdpSocket::bind((own.gateway(), 0)).ok()?;
    // This sends nothing.
    socket.connect((remote.gateway(), 9)).ok()?;
    rustix::net::sockopt::ip_mtu(&socket).ok().map(|mtu| mtu as usize)
}

/// Pings from gateway to gateway. One lost packet is tolerated.
async fn round_trip(own: Subnet, remote: Subnet, size: usize) -> Option<Duration> {
    for _ in 0..2 {
        let (from, to) = (own.gateway(), remote.gateway());
        let sent =
            tokio::task::spawn_blocking(move || ping(from, to, size, DIAGNOSIS_PING_TIMEOUT)).await;
        if let Ok(Ok(Some(elapsed))) = sent {
            return Some(elapsed);
        }
    }
    None
}
