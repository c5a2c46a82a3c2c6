//! The page of `status`, and the tables of nodes and services.

use super::table::Table;
use super::text;
use api::v1::node_summary::Readiness;
use api::v1::{Loss, MeshCarrier, NodeSummary, ServiceSummary, StatusReply};
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// Returns whether there is a leader and a majority of the voters is ready.
pub(crate) fn has_quorum(status: &StatusReply) -> bool {
    !status.leader.is_empty() && status.voters_ready * 2 > status.voters
}

/// Formats the whole page.
pub(crate) fn status(reply: &StatusReply) -> String {
    let mut page = summary(reply);
    page.push_str(&mesh(reply));
    page.push_str(&voting(reply));
    page.push('\n');
    page.push_str(&nodes(&reply.nodes));
    if !reply.services.is_empty() {
        page.push('\n');
        page.push_str(&services(&reply.services, true));
    }
    let pending: Vec<String> =
        reply.services.iter().filter(|s| !s.one_off).flat_map(pending_replicas).collect();
    if !pending.is_empty() {
        page.push_str("\nPending replicas:\n");
        page.extend(pending);
    }
    if !reply.folders.is_empty() {
        page.push_str("\nFiles and folders:\n");
        for folder in &reply.folders {
            let _ = writeln!(page, "   {}", super::folders::describe(folder));
        }
    }
    if !reply.losses.is_empty() {
        page.push_str("\nIf a node is lost:\n");
        reply.losses.iter().for_each(|loss| page.push_str(&node_loss(loss)));
    }
    if !reply.remarks.is_empty() {
        page.push_str("\nWarnings:\n");
        for remark in &reply.remarks {
            let _ = writeln!(page, " ! {}", text::escape(remark));
        }
    }
    page
}

fn summary(reply: &StatusReply) -> String {
    let leader = match reply.leader.as_str() {
        "" => "none".to_owned(),
        name => format!("{} (term {})", text::escape(name), reply.term),
    };
    let consequence = if has_quorum(reply) { "" } else { ": no quorum, changes are not possible" };
    let services: Vec<_> = reply.services.iter().filter(|s| !s.one_off).collect();
    let healthy = services.iter().filter(|s| is_healthy(s)).count();
    let ready = reply.nodes.iter().filter(|n| n.readiness_code() == Readiness::Ready).count();
    format!(
        "Cluster    {}\nLeader     {leader}\nQuorum     {}/{} voters ready{consequence}\nNodes      {ready}/{} ready\nServices   {healthy}/{} healthy\n",
        text::escape(&reply.cluster),
        reply.voters_ready,
        reply.voters,
        reply.nodes.len(),
        services.len(),
    )
}

/// Formats the line about the container network across hosts.
fn mesh(reply: &StatusReply) -> String {
    let note = match reply.mesh_code() {
        MeshCarrier::Direct => " (not encrypted)",
        _ => "",
    };
    match reply.mesh.as_str() {
        "" => "Mesh       none: containers reach only those of their own host\n".to_owned(),
        mesh => format!("Mesh       {}{note}\n", text::escape(mesh)),
    }
}

/// Formats the line about the current voters, if they differ from the configured ones.
fn voting(reply: &StatusReply) -> String {
    let configured: BTreeSet<&str> =
        reply.nodes.iter().filter(|n| n.voter).map(|n| n.name.as_str()).collect();
    let current: BTreeSet<&str> = reply.voting.iter().map(String::as_str).collect();
    if current.is_empty() || current == configured {
        return String::new();
    }
    let list = |names: &BTreeSet<&str>| {
        text::escape(&names.iter().copied().collect::<Vec<_>>().join(", "))
    };
    format!("Voters     {}; changing to {}\n", list(&current), list(&configured))
}

/// Returns whether all desired replicas of the newest release are healthy or completed.
fn is_healthy(service: &ServiceSummary) -> bool {
    let arrived = service.healthy.min(service.updated) + service.completed;
    !service.removed && arrived >= service.wanted
}

fn pending_replicas(service: &ServiceSummary) -> Vec<String> {
    let line = |w: &api::v1::WaitingSummary| {
        format!(" … {}: {}\n", text::escape(&w.replica), text::escape(&w.reason))
    };
    service.waiting.iter().map(line).collect()
}

fn node_loss(loss: &Loss) -> String {
    let node = text::escape(&loss.node);
    let (mark, result) =
        if loss.survivable { ('✔', "survivable") } else { ('✘', "not survivable") };
    let reasons: Vec<String> = loss.why.iter().map(|why| text::escape(why)).collect();
    let colon = if reasons.is_empty() { "" } else { ": " };
    format!(" {mark} {node}: {result}{colon}{}\n", reasons.join("; "))
}

/// Formats the table of nodes.
pub(crate) fn nodes(nodes: &[NodeSummary]) -> String {
    let mut table = Table::new(&[
        "NODE",
        "STATUS",
        "AVAILABILITY",
        "ROLE",
        "ADDRESS",
        "REPLICAS",
        "CPU",
        "MEMORY",
        "FREE",
        "ENGINE",
        "VERSION",
    ]);
    for node in nodes {
        table.row([
            node.name.clone(),
            condition(node),
            node.availability.clone(),
            role(node).to_owned(),
            node.address.clone(),
            node.tasks.to_string(),
            format!("{}/{}", text::cores(node.reserved_milli_cpus), text::cores(node.milli_cpus)),
            format!("{}/{}", text::bytes(node.reserved_memory), text::bytes(node.memory)),
            if node.memory_free == 0 { String::new() } else { text::bytes(node.memory_free) },
            node.engine.clone(),
            node.version.clone(),
        ]);
    }
    table.render()
}

fn role(node: &NodeSummary) -> &str {
    match (node.leader, node.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => &node.role,
    }
}

/// Formats a node's readiness and its problems.
fn condition(node: &NodeSummary) -> String {
    let mut words = vec![node.readiness.clone()];
    if node.away {
        words.push("away".into());
    }
    if !node.engine_ready {
        words.push("engine down".into());
    }
    if node.disk_pressure {
        words.push("disk full".into());
    }
    if !node.broken_links.is_empty() {
        words.push(format!("no link to {}", node.broken_links.join(" ")));
    }
    words.join(", ")
}

/// Formats the table of services. `full_names` puts the project in front of each name.
pub(crate) fn services(services: &[ServiceSummary], full_names: bool) -> String {
    let mut table = Table::new(&["SERVICE", "MODE", "REPLICAS", "UPDATED", "IMAGE", "PORTS"]);
    for service in services {
        let name = if full_names {
            format!("{}/{}", service.project, service.name)
        } else {
            service.name.clone()
        };
        let updated = if service.updated + service.completed < service.wanted {
            service.updated.to_string()
        } else {
            String::new()
        };
        let replicas = if service.removed {
            format!("{} (being removed)", service.running)
        } else if service.completed > 0 {
            let ServiceSummary { healthy, wanted, completed, .. } = service;
            format!("{healthy}/{wanted} ({completed} completed)")
        } else {
            format!("{}/{}", service.healthy, service.wanted)
        };
        let ports = service.ports.join(", ");
        table.row([name, service.mode.clone(), replicas, updated, service.image.clone(), ports]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::v1::WaitingSummary;

    fn node(name: &str) -> NodeSummary {
        NodeSummary {
            name: name.into(),
            role: "manager".into(),
            voter: true,
            readiness: "ready".into(),
            readiness_code: Readiness::Ready.into(),
            availability: "active".into(),
            address: "10.0.0.1:7070".into(),
            engine_ready: true,
            engine: "28.0.1".into(),
            version: "0.1.0".into(),
            milli_cpus: 4_000,
            memory: 8 << 30,
            reserved_milli_cpus: 500,
            reserved_memory: 512 << 20,
            memory_free: 3 << 30,
            tasks: 3,
            ..NodeSummary::default()
        }
    }

    fn service(name: &str, healthy: u32, wanted: u32) -> ServiceSummary {
        ServiceSummary {
            project: "shop".into(),
            name: name.into(),
            mode: "replicated".into(),
            image: "nginx:1.29".into(),
            wanted,
            running: healthy,
            healthy,
            updated: healthy,
            ports: vec!["8080->80/tcp".into()],
            ..ServiceSummary::default()
        }
    }

    #[test]
    fn nodes_are_listed_with_role_resources_and_problems() {
        let leader = NodeSummary { leader: true, ..node("node1") };
        let odd = NodeSummary {
            readiness: "suspect".into(),
            broken_links: vec!["node1".into()],
            engine_ready: false,
            availability: "drain".into(),
            ..node("node2")
        };
        let expected = "\
NODE    STATUS                                   AVAILABILITY   ROLE     ADDRESS         REPLICAS   CPU     MEMORY        FREE   ENGINE   VERSION
node1   ready                                    active         leader   10.0.0.1:7070   3          0.5/4   512MiB/8GiB   3GiB   28.0.1   0.1.0
node2   suspect, engine down, no link to node1   drain          voter    10.0.0.1:7070   3          0.5/4   512MiB/8GiB   3GiB   28.0.1   0.1.0
";
        assert_eq!(nodes(&[leader, odd]), expected);
    }

    #[test]
    fn status_shows_quorum_node_losses_and_warnings() {
        let waiting = WaitingSummary {
            replica: "shop/web.2".into(),
            reason: "3 nodes lack memory (need 512 MiB, best has 300)".into(),
            ..WaitingSummary::default()
        };
        let reply = StatusReply {
            cluster: "c0ffee".into(),
            leader: "node1".into(),
            term: 4,
            mesh: "direct, 10.128.0.0/10".into(),
            mesh_code: MeshCarrier::Direct.into(),
            voters: 3,
            voters_ready: 2,
            nodes: vec![node("node1")],
            services: vec![
                ServiceSummary { waiting: vec![waiting], ..service("web", 1, 2) },
                service("api", 2, 2),
            ],
            losses: vec![
                Loss { node: "node1".into(), survivable: true, why: Vec::new() },
                Loss {
                    node: "node2".into(),
                    survivable: false,
                    why: vec!["volume shop_data lives there".into()],
                },
            ],
            remarks: vec!["port 8080 on node2 is held by a foreign process".into()],
            ..StatusReply::default()
        };
        let expected = "\
Cluster    c0ffee
Leader     node1 (term 4)
Quorum     2/3 voters ready
Nodes      1/1 ready
Services   1/2 healthy
Mesh       direct, 10.128.0.0/10 (not encrypted)

NODE    STATUS   AVAILABILITY   ROLE    ADDRESS         REPLICAS   CPU     MEMORY        FREE   ENGINE   VERSION
node1   ready    active         voter   10.0.0.1:7070   3          0.5/4   512MiB/8GiB   3GiB   28.0.1   0.1.0

SERVICE    MODE         REPLICAS   UPDATED   IMAGE        PORTS
shop/web   replicated   1/2        1         nginx:1.29   8080->80/tcp
shop/api   replicated   2/2                  nginx:1.29   8080->80/tcp

Pending replicas:
 … shop/web.2: 3 nodes lack memory (need 512 MiB, best has 300)

If a node is lost:
 ✔ node1: survivable
 ✘ node2: not survivable: volume shop_data lives there

Warnings:
 ! port 8080 on node2 is held by a foreign process
";
        assert_eq!(status(&reply), expected);
    }

    #[test]
    fn voters_are_listed_while_they_change() {
        let mut reply = StatusReply {
            nodes: vec![
                node("node2"),
                node("node1"),
                NodeSummary { voter: false, ..node("node3") },
            ],
            voting: vec!["node1".into(), "node2".into()],
            ..StatusReply::default()
        };
        assert_eq!(voting(&reply), "");
        reply.voting = vec!["node1".into(), "node3".into()];
        assert_eq!(voting(&reply), "Voters     node1, node3; changing to node1, node2\n");
        assert!(status(&reply).contains("\nVoters     node1, node3"));
        reply.voting.clear();
        assert_eq!(voting(&reply), "", "older daemons do not report voters");
    }

    #[test]
    fn a_quorum_needs_a_majority_and_a_leader() {
        let reply = |leader: &str, ready| StatusReply {
            leader: leader.into(),
            voters: 3,
            voters_ready: ready,
            ..StatusReply::default()
        };
        assert!(has_quorum(&reply("a", 2)));
        assert!(!has_quorum(&reply("", 2)));
        assert!(!has_quorum(&reply("a", 1)));
        assert!(summary(&reply("", 1)).contains("1/3 voters ready: no quorum"));
    }
}
