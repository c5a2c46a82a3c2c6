//! Admits nodes to the cluster: checks the join token, the clock, the address and the network, and signs the
//! certificate. The subject of the signing request is ignored.

use crate::clock;
use crate::manager_driver::sealed::sign_node_certificate;
use crate::manager_driver::status::refusal_status;
use crate::manager_driver::{ManagerDriver, manager_addresses};
use crate::node::NodeContext;
use crate::serve::node_reports;
use api::v1;
use identity::Token;
use model::{Command, Join, MeshTransport, Outcome, Readiness, Role, State, limits};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::Status;
use tracing::info;

/// Timeout for connecting to the address of the joining node.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum time that a joining node waits for a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// Admits a node that has a valid join token.
pub(crate) async fn admit(
    node: &NodeContext,
    manager: &ManagerDriver,
    message: v1::JoinRequest,
    from: Option<IpAddr>,
) -> Result<v1::JoinReply, Status> {
    manager.limits.wrong_tokens.check_source(from, clock::now())?;
    let role = check_token(manager, &message.token, from).await?;
    check_clock(message.wall_ms)?;
    if message.renew {
        return renew_certificate(manager, &message.csr).await;
    }
    check_mesh(&manager.log.state(), &message)?;
    let name = api::parse("name", &message.name)?;
    let join = Join {
        name,
        role,
        address: api::parse("address", &message.address)?,
        control_port: api::port("control_port", message.control_port)?,
        edge_port: api::port("edge_port", message.edge_port)?,
        key_digest: identity::key_digest(&message.csr)
            .map_err(|e| Status::invalid_argument(e.to_string()))?,
        info: message
            .facts
            .map(node_reports::facts)
            .ok_or_else(|| Status::invalid_argument("missing field `facts`"))?,
        replace: message.replace,
    };
    check_address(SocketAddr::new(join.address, join.control_port)).await?;
    refuse_address_in_use(&manager.log.state(), &join)?;
    // Checked before the entry is written. Without a quorum the entry might be committed later, and would
    // admit a host that was rejected.
    confirm_state(manager).await?;
    // This manager's state may have been outdated, and the token replaced since.
    let role = check_token(manager, &message.token, from).await?;
    let join = Join { role, ..join };
    let proposed =
        tokio::time::timeout(QUORUM_TIMEOUT, manager.propose(Command::Join(join), None)).await;
    // The entry may still be committed. In that case a retry with the same key finds it.
    let (_, outcome) = proposed.map_err(|_| {
        Status::unavailable("no quorum: timed out after 3 s; it is safe to retry")
    })??;
    let id = match outcome {
        Outcome::Joined { node } => node,
        Outcome::Refused(error) => return Err(refusal_status(&error)),
        other => return Err(Status::internal(format!("unexpected outcome {other:?}"))),
    };
    let state = manager.log.state();
    // The entry may have been applied only by the leader so far. The token determines the role in any case.
    let role = state.nodes.get(&id).map_or(role, |n| n.role);
    let certificate = sign_node_certificate(manager, &message.csr, id, role)?;
    info!(node = id.0, role = %role, "node joined");
    let key = if role == Role::Manager {
        manager.cluster_key.encode().as_bytes().to_vec()
    } else {
        Vec::new()
    };
    Ok(v1::JoinReply {
        node: id.0,
        cluster: state.cluster_id().to_string(),
        certificate,
        authority: node.authority_pem(),
        cluster_key: key,
        managers: manager_addresses(&state),
    })
}

/// Waits until this manager's state is confirmed to be current.
async fn confirm_state(manager: &ManagerDriver) -> Result<(), Status> {
    let confirmed = tokio::time::timeout(QUORUM_TIMEOUT, manager.log.read_index()).await;
    confirmed
        .map_err(|_| {
            Status::unavailable("no response from a leader; nothing was stored, try again")
        })?
        .map_err(|error| Status::unavailable(format!("{error}; nothing was stored, try again")))?;
    Ok(())
}

/// Issues a new certificate, and the managers' addresses, to a node whose certificate has expired or that no
/// longer finds a manager. The key that signed the request identifies the node. Nodes that were removed or
/// replaced are not found.
async fn renew_certificate(manager: &ManagerDriver, csr: &[u8]) -> Result<v1::JoinReply, Status> {
    let digest = identity::key_digest(csr).map_err(|e| Status::invalid_argument(e.to_string()))?;
    confirm_state(manager).await?;
    let state = manager.log.state();
    let node = state.nodes.values().find(|n| n.key_digest == digest).ok_or_else(|| {
        Status::not_found(
            "the cluster no longer has a node with this host's key; `clusterctl join --replace NAME` rejoins and adopts its containers, `clusterctl leave --force` removes them",
        )
    })?;
    let certificate = sign_node_certificate(manager, csr, node.id, node.role)?;
    info!(node = node.id.0, "certificate renewed with a join token");
    let managers = manager_addresses(&state);
    Ok(v1::JoinReply { node: node.id.0, certificate, managers, ..v1::JoinReply::default() })
}

async fn check_token(
    manager: &ManagerDriver,
    text: &str,
    from: Option<IpAddr>,
) -> Result<Role, Status> {
    let state = manager.log.state();
    let cluster = state
        .cluster
        .as_ref()
        .ok_or_else(|| Status::unavailable("this manager is still catching up"))?;
    let valid = text.parse::<Token>().ok().filter(|token| {
        let stored = match token.role() {
            Role::Manager => &cluster.manager_token,
            Role::Worker => &cluster.worker_token,
        };
        token.matches(&stored.digest)
    });
    if let Some(token) = valid {
        return Ok(token.role());
    }
    Err(manager.limits.wrong_tokens.reject(from, clock::now()).await)
}

/// Checks that a host responds at the address. Otherwise a node with a wrong address would become a member
/// that nobody can reach. The joining node's port is not open yet, so "connection refused" is the expected
/// answer.
async fn check_address(address: SocketAddr) -> Result<(), Status> {
    let answers = match tokio::time::timeout(DIAL_BACK_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == std::io::ErrorKind::ConnectionRefused,
        Err(_) => false,
    };
    if answers {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "no response from {address}, the address that this node advertises; check --advertise and the firewall between the hosts"
    )))
}

/// Rejects an address that belongs to another live node. A host with the name of an existing node gets an
/// error about the name instead.
fn refuse_address_in_use(state: &State, join: &Join) -> Result<(), Status> {
    let address = SocketAddr::new(join.address, join.control_port);
    let holder = state.nodes.values().find(|n| {
        n.control_address() == address
            && n.readiness == Readiness::Ready
            && n.key_digest != join.key_digest
            && n.name != join.name
    });
    match holder {
        None => Ok(()),
        Some(node) => Err(Status::failed_precondition(format!(
            "{address} is the address of {}, which is running; check --advertise",
            node.name
        ))),
    }
}

/// Checks that the host supports the container network, and that none of its own routes overlap with the
/// address pool.
fn check_mesh(state: &State, message: &v1::JoinRequest) -> Result<(), Status> {
    let Some(mesh) = state.mesh() else { return Ok(()) };
    let error = match mesh.transport {
        MeshTransport::Direct => &message.not_direct,
        MeshTransport::Encrypted => &message.not_encrypted,
    };
    if !error.is_empty() {
        return Err(Status::failed_precondition(format!(
            "this host does not support the cluster's container network: {error}"
        )));
    }
    let Some(route) = network::mesh::overlapping_route(&message.routes.join("\n"), mesh.pool)
    else {
        return Ok(());
    };
    Err(Status::failed_precondition(format!(
        "a route of this host overlaps with the cluster's container address pool {} (\"{}\" in `ip route`); remove the route, or create the cluster with another --pool",
        mesh.pool,
        route.escape_debug()
    )))
}

fn check_clock(wall_ms: i64) -> Result<(), Status> {
    let offset = Duration::from_millis(clock::wall_time().0.abs_diff(wall_ms));
    if offset <= limits::MAX_JOIN_CLOCK_OFFSET {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "the clocks of the two hosts differ by {} s; synchronize them (NTP) and join again",
        offset.as_secs()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{NodeId, Time};

    fn join(name: &str, last: u8, replace: bool) -> Join {
        Join {
            name: name.parse().unwrap(),
            role: Role::Worker,
            address: [10, 0, 0, last].into(),
            control_port: 7070,
            edge_port: 7071,
            key_digest: format!("key of {name}"),
            info: model::NodeInfo::default(),
            replace,
        }
    }

    fn entry(command: Command) -> model::Entry {
        model::Entry { at: Time(0), wall: model::WallTime(0), request: None, command }
    }

    fn founded(mesh: Option<model::Mesh>) -> State {
        let token = model::JoinToken { digest: "d".into(), sealed: vec![1] };
        let found = Command::CreateCluster(model::CreateCluster {
            cluster_id: model::ClusterId("c".into()),
            authority: "pem".into(),
            sealed_key: vec![1],
            manager_token: token.clone(),
            worker_token: token,
            mesh,
            first_node: join("one", 1, false),
        });
        let mut state = State::default();
        state.apply(1, &entry(found));
        state
    }

    #[test]
    fn rejects_the_address_of_a_live_node() {
        let mut state = founded(None);
        let refused = refuse_address_in_use(&state, &join("two", 1, false)).unwrap_err();
        assert!(refused.message().contains("10.0.0.1:7070 is the address of one"), "{refused}");
        assert!(refuse_address_in_use(&state, &join("two", 2, false)).is_ok());
        assert!(
            refuse_address_in_use(&state, &join("one", 1, false)).is_ok(),
            "retry with the same key"
        );
        let verdict = model::ReadinessUpdate { node: NodeId(1), readiness: Readiness::Lost };
        state.apply(2, &entry(Command::SetReadiness(vec![verdict])));
        assert!(refuse_address_in_use(&state, &join("two", 1, false)).is_ok(), "its node is lost");
    }

    #[test]
    fn rejects_a_host_without_network_support() {
        let without_tun = v1::JoinRequest {
            not_encrypted: "load the kernel module `tun`".into(),
            ..v1::JoinRequest::default()
        };
        let checked = |carrier: Option<MeshTransport>| {
            let pool = "10.128.0.0/10".parse().unwrap();
            let mesh = carrier.map(|carrier| model::Mesh { pool, transport: carrier });
            check_mesh(&founded(mesh), &without_tun)
        };
        assert!(checked(None).is_ok());
        assert!(checked(Some(MeshTransport::Direct)).is_ok());
        let refused = checked(Some(MeshTransport::Encrypted)).unwrap_err();
        assert!(refused.message().ends_with(": load the kernel module `tun`"), "{refused}");
    }

    #[test]
    fn accepts_clocks_within_five_minutes() {
        let off = |seconds: i64| check_clock(clock::wall_time().0 - seconds * 1_000);
        assert!(off(290).is_ok() && off(-290).is_ok());
        for seconds in [310, -310] {
            let refused = off(seconds).unwrap_err();
            assert!(refused.message().contains("synchronize them (NTP)"), "{refused}");
        }
    }

    #[test]
    fn rejects_a_host_with_an_overlapping_route() {
        let mesh = |pool: &str| {
            let pool = pool.parse().unwrap();
            founded(Some(model::Mesh { pool, transport: MeshTransport::Encrypted }))
        };
        let message = v1::JoinRequest {
            routes: vec!["10.128.0.1 dev ens4 scope link".into()],
            ..v1::JoinRequest::default()
        };
        let refused = check_mesh(&mesh("10.128.0.0/10"), &message).unwrap_err();
        assert!(refused.message().contains("10.128.0.1 dev ens4"), "{refused}");
        assert!(check_mesh(&mesh("10.64.0.0/10"), &message).is_ok());
        assert!(check_mesh(&founded(None), &message).is_ok());
    }
}
