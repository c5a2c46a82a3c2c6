//! `nodes`: lists and manages nodes.

use crate::args::{Label, NodeAction};
use crate::commands::{inspect, volume};
use crate::confirm::confirm;
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::{json, status, text};
use crate::wait::Goal;
use crate::wait::wait_for;
use api::v1::volume_summary::State;
use api::v1::{RemoveNodeRequest, SetNodeRequest, SetVotersRequest, WriteReply};

pub(crate) async fn run(session: &Session, action: Option<NodeAction>) -> Result<(), Failure> {
    let request =
        |node: &str| SetNodeRequest { node: node.to_owned(), ..SetNodeRequest::default() };
    match action.unwrap_or(NodeAction::Ls) {
        NodeAction::Ls => list(session).await,
        NodeAction::Inspect { node } => inspect::run(session, &node).await,
        NodeAction::Drain { node, detach, yes } => drain(session, &node, detach, yes).await,
        NodeAction::Pause { node } => {
            let request = SetNodeRequest { availability: "pause".into(), ..request(&node) };
            set(session, request, "paused: it gets no new replicas").await
        }
        NodeAction::Activate { node } => {
            let request = SetNodeRequest { availability: "active".into(), ..request(&node) };
            set(session, request, "activated").await
        }
        NodeAction::Promote { node } => {
            let request = SetNodeRequest { role: "manager".into(), ..request(&node) };
            set(session, request, "promoted to manager").await
        }
        NodeAction::Demote { node } => {
            let request = SetNodeRequest { role: "worker".into(), ..request(&node) };
            set(session, request, "demoted to worker").await
        }
        NodeAction::Label { node, labels } => {
            set(session, with_labels(request(&node), labels), "labeled").await
        }
        NodeAction::Rm { node, force } => remove(session, &node, force).await,
        NodeAction::Voters { count } => voters(session, count).await,
    }
}

fn with_labels(mut request: SetNodeRequest, labels: Vec<Label>) -> SetNodeRequest {
    for label in labels {
        match label {
            Label::Set(key, value) => drop(request.labels.insert(key, value)),
            Label::Remove(key) => request.remove_labels.push(key),
        }
    }
    request
}

async fn list(session: &Session) -> Result<(), Failure> {
    let reply = session.nodes().await?;
    session.output.warn_if_stale(reply.read.as_ref());
    session
        .output
        .print_either(|| status::nodes(&reply.nodes), || json::list(&reply.nodes, json::node))
}

async fn write(session: &Session, request: SetNodeRequest) -> Result<WriteReply, Failure> {
    let stamp = session.write_stamp().await?;
    retry::write(&session.connection, stamp, async |mut client, id| {
        client.set_node(SetNodeRequest { request: Some(id), ..request.clone() }).await
    })
    .await
}

async fn set(session: &Session, request: SetNodeRequest, outcome: &str) -> Result<(), Failure> {
    let node = request.node.clone();
    let reply = write(session, request).await?;
    report(session, &reply, &format!("{node} {outcome}"))
}

fn report(session: &Session, reply: &WriteReply, line: &str) -> Result<(), Failure> {
    session.output.print_either(|| format!("{}\n", text::escape(line)), || json::written(reply))
}

/// Names the services that cannot leave the node because of their volumes, and asks whether to stop them.
async fn confirm_downtime(session: &Session, node: &str, yes: bool) -> Result<(), Failure> {
    let mut volumes = volume::recorded(session, "").await?;
    volumes
        .retain(|v| v.node == node && v.holds_data && v.running > 0 && v.state() == State::InUse);
    for volume in &volumes {
        let services: Vec<String> =
            volume.used_by.iter().map(|s| format!("{}/{s}", volume.project)).collect();
        session.output.warn(&text::escape(&format!(
            "{} cannot leave {node}, which holds volume {}: it stays down until `clusterctl nodes activate {node}`",
            services.join(", "),
            volume.name
        )));
    }
    confirm(session.output, yes || volumes.is_empty(), "stop these services")
}

async fn drain(session: &Session, node: &str, detach: bool, yes: bool) -> Result<(), Failure> {
    // The user may have given the node's number, but replicas contain its name.
    let nodes = session.nodes().await?.nodes;
    let found = nodes.iter().find(|n| n.name == node || n.id.to_string() == node);
    let name = found.map_or_else(|| node.to_owned(), |n| n.name.clone());
    confirm_downtime(session, &name, yes).await?;
    let request = SetNodeRequest {
        node: node.to_owned(),
        availability: "drain".into(),
        ..SetNodeRequest::default()
    };
    let reply = write(session, request).await?;
    if detach {
        return report(session, &reply, &format!("{node} is being drained"));
    }
    let goal = Goal::Drained { node: name.clone(), min_index: reply.index };
    wait_for(session, &format!("Draining {name}"), &goal).await?;
    for replica in session.replicas("", &[], false).await?.replicas {
        let waits_for_node = replica.waiting.as_ref().is_some_and(|w| w.nodes.contains(&name));
        if waits_for_node {
            let line = format!("{}/{}  Pending: {}", replica.project, replica.name, replica.reason);
            session.output.info(&text::escape(&line));
        }
    }
    report(session, &reply, &format!("{name} drained"))
}

async fn remove(session: &Session, node: &str, force: bool) -> Result<(), Failure> {
    let stamp = session.write_stamp().await?;
    let reply = retry::write(&session.connection, stamp, async |mut client, id| {
        let node = node.to_owned();
        client.remove_node(RemoveNodeRequest { request: Some(id), node, force }).await
    })
    .await?;
    report(session, &reply, &format!("{node} removed from the cluster"))?;
    session.output.info(
        "If its host is still running, it stops its containers when it learns of the removal. Its named volumes are kept.",
    );
    Ok(())
}

async fn voters(session: &Session, count: u32) -> Result<(), Failure> {
    let stamp = session.write_stamp().await?;
    let reply = retry::write(&session.connection, stamp, async |mut client, id| {
        client.set_voters(SetVotersRequest { request: Some(id), count }).await
    })
    .await?;
    report(session, &reply, &format!("up to {count} managers vote"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_changes_become_one_request() {
        let labels = vec![Label::Set("disk".into(), "ssd".into()), Label::Remove("old".into())];
        let request = with_labels(SetNodeRequest::default(), labels);
        assert_eq!(request.labels.get("disk").map(String::as_str), Some("ssd"));
        assert_eq!(request.remove_labels, ["old"]);
    }
}
