//! Writes for people. Each proposes one command and returns its outcome as a reply or an error.

use crate::admin::read::Reading;
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::manager_addresses;
use crate::manager_driver::sealed::{JOIN_TOKEN_PURPOSE, authority, seal_join_token};
use crate::manager_driver::status::refusal_status;
use crate::node::NodeContext;
use api::v1;
use identity::{CaFingerprint, Token};
use model::{
    Availability, Command, NodeId, Outcome, Refusal, Remove, RemoveNode, Role, Scale, SetNode,
    State,
};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// Proposes a command. A refusal by the cluster is marked with [`api::DECIDED`].
pub(crate) async fn propose(
    manager: &ManagerDriver,
    command: Command,
    request: Option<v1::RequestId>,
) -> Result<(u64, Outcome), Status> {
    let (index, outcome) = manager.propose(command, request.map(Into::into)).await?;
    match outcome {
        // The cluster does not remember these refusals, so an earlier attempt may have had another outcome.
        Outcome::Refused(why @ (Refusal::RequestTooOld | Refusal::TooManyRequests)) => {
            Err(refusal_status(&why))
        }
        Outcome::Refused(why) => {
            let mut status = refusal_status(&why);
            status.metadata_mut().insert(api::DECIDED, MetadataValue::from_static("1"));
            Err(status)
        }
        outcome => Ok((index, outcome)),
    }
}

pub(crate) fn reply(index: u64, outcome: &Outcome) -> v1::WriteReply {
    let (generation, scaled) = match outcome {
        Outcome::Accepted { generation, scaled, .. } => (*generation, scaled.as_slice()),
        _ => (0, &[][..]),
    };
    v1::WriteReply { index, generation, scaled: self::scaled(scaled) }
}

pub(crate) fn scaled(list: &[(model::ServiceName, u32, u32)]) -> Vec<v1::Scaled> {
    list.iter()
        .map(|(s, from, to)| v1::Scaled { service: s.to_string(), from: *from, to: *to })
        .collect()
}

pub(crate) async fn scale(
    manager: &ManagerDriver,
    message: v1::ScaleRequest,
) -> Result<v1::WriteReply, Status> {
    let mut counts = BTreeMap::new();
    for (service, count) in &message.counts {
        counts.insert(api::parse("counts", service)?, *count);
    }
    let project = api::parse("project", &message.project)?;
    let seen = (message.seen > 0).then_some(message.seen);
    let automatic = message.automatic.iter().map(|service| api::parse("automatic", service));
    let services: BTreeSet<_> = automatic.collect::<Result<_, _>>()?;
    let command = match (counts.is_empty(), services.is_empty()) {
        (_, true) => Command::Scale(Scale { project, replicas: counts, expected_generation: seen }),
        (true, false) => Command::ResumeAutoscaling(model::ResumeAutoscaling { project, services }),
        (false, false) => {
            return Err(Status::invalid_argument("set numbers and `auto` in separate commands"));
        }
    };
    let (index, outcome) = propose(manager, command, message.request).await?;
    Ok(reply(index, &outcome))
}

pub(crate) async fn down(
    manager: &ManagerDriver,
    message: v1::DownRequest,
) -> Result<v1::WriteReply, Status> {
    let project = api::parse("project", &message.project)?;
    let command = Command::Remove(Remove { project, volumes: message.volumes });
    let (index, outcome) = propose(manager, command, message.request).await?;
    Ok(reply(index, &outcome))
}

pub(crate) async fn set_node(
    manager: &ManagerDriver,
    message: v1::SetNodeRequest,
) -> Result<v1::WriteReply, Status> {
    let node = find_node(&manager.log.state(), &message.node)?;
    let availability = match message.availability.as_str() {
        "" => None,
        "active" => Some(Availability::Active),
        "pause" => Some(Availability::Pause),
        "drain" => Some(Availability::Drain),
        other => {
            return Err(Status::invalid_argument(format!(
                "invalid availability `{other}`: expected active, pause or drain"
            )));
        }
    };
    let role = if message.role.is_empty() { None } else { Some(parse_role(&message.role)?) };
    if role == Some(Role::Worker) {
        manager.wait_until_quorum_without(node).await?;
    }
    let set = message.labels.into_iter().map(|(k, v)| (k, Some(v)));
    let labels = set.chain(message.remove_labels.into_iter().map(|k| (k, None))).collect();
    let change = SetNode { node, availability, role, labels };
    if let Some(conflict) = planner::home_conflict_after(&manager.log.state(), &change) {
        return Err(Status::failed_precondition(format!(
            "{conflict}; change the constraint first"
        )));
    }
    let (index, outcome) = propose(manager, Command::SetNode(change), message.request).await?;
    Ok(reply(index, &outcome))
}

pub(crate) async fn remove_node(
    manager: &ManagerDriver,
    message: v1::RemoveNodeRequest,
) -> Result<v1::WriteReply, Status> {
    let node = find_node(&manager.log.state(), &message.node)?;
    manager.wait_until_quorum_without(node).await?;
    let command = Command::RemoveNode(RemoveNode { node, force: message.force });
    let (index, outcome) = propose(manager, command, message.request).await?;
    Ok(reply(index, &outcome))
}

pub(crate) async fn set_voters(
    manager: &ManagerDriver,
    message: v1::SetVotersRequest,
) -> Result<v1::WriteReply, Status> {
    let (index, outcome) =
        propose(manager, Command::SetVoters { count: message.count }, message.request).await?;
    Ok(reply(index, &outcome))
}

/// Returns a join token. With `rotate`, creates a new one first, which invalidates the old one.
pub(crate) async fn token(
    node: &NodeContext,
    manager: &ManagerDriver,
    message: v1::TokenRequest,
) -> Result<v1::TokenReply, Status> {
    let role = parse_role(&message.role)?;
    if message.rotate {
        let authority = CaFingerprint::from_pem(&node.authority_pem())
            .map_err(|e| Status::internal(e.to_string()))?;
        let token = seal_join_token(&Token::generate(role, authority), &manager.sealer);
        propose(manager, Command::SetToken { role, token }, message.request).await?;
    }
    let reading = Reading::fresh(node, manager).await?;
    let cluster =
        reading.state.cluster.as_ref().ok_or_else(|| Status::unavailable("still catching up"))?;
    let kept = match role {
        Role::Manager => &cluster.manager_token,
        Role::Worker => &cluster.worker_token,
    };
    let text = manager.sealer.open(&kept.sealed, JOIN_TOKEN_PURPOSE).map_err(|_| {
        Status::internal("cannot decrypt the token with this manager's cluster key")
    })?;
    Ok(v1::TokenReply {
        token: String::from_utf8_lossy(&text).into_owned(),
        members: reading.state.managers().map(|n| n.control_address().to_string()).collect(),
    })
}

/// A client certificate for a person.
pub(crate) fn certify(
    node: &NodeContext,
    manager: &ManagerDriver,
    message: &v1::CertifyRequest,
) -> Result<v1::CertifyReply, Status> {
    let certificate = authority(manager)?
        .sign_admin(&message.csr, &message.name, crate::clock::system_time())
        .map_err(|e| Status::invalid_argument(e.to_string()))?;
    let state = manager.log.state();
    Ok(v1::CertifyReply {
        certificate,
        authority: node.authority_pem(),
        cluster: state.cluster_id().to_string(),
        members: manager_addresses(&state),
    })
}

fn parse_role(text: &str) -> Result<Role, Status> {
    match text {
        "manager" => Ok(Role::Manager),
        "worker" => Ok(Role::Worker),
        other => Err(Status::invalid_argument(format!(
            "invalid role `{other}`: expected manager or worker"
        ))),
    }
}

/// Finds a node by its name or number.
pub(crate) fn find_node(state: &State, text: &str) -> Result<NodeId, Status> {
    let named = |n: &&model::Node| n.name.as_str() == text || n.id.to_string() == text;
    state.nodes.values().find(named).map(|n| n.id).ok_or_else(|| {
        Status::not_found(format!(
            "node {} not found; list the nodes with `clusterctl nodes`",
            text.escape_debug()
        ))
    })
}
