//! Published ports that the cluster chooses, and host ports that services share.

use crate::common::{Log, deploy, facts, published, refused, service};
use model::*;

fn publishing(ports: &[Port]) -> ServiceSpec {
    ServiceSpec { ports: ports.to_vec(), ..service() }
}

fn unassigned(target: u16) -> Port {
    Port { target, ..published(Port::UNASSIGNED) }
}

/// Returns the published and the target port of each port of a service.
fn ports(log: &Log, project: &str, name: &str) -> Vec<(u16, u16)> {
    let service = log.state.service(&project.parse().unwrap(), &name.parse().unwrap()).unwrap();
    service.spec().ports.iter().map(|p| (p.published, p.target)).collect()
}

#[test]
fn the_cluster_chooses_free_ports_and_keeps_them() {
    let mut log =
        Log::founded_by(NodeInfo { busy_ports: [30_001_u16].into_iter().collect(), ..facts() });
    log.apply(deploy("blog", &[("web", publishing(&[published(30_000)]))]));
    log.apply(deploy("shop", &[("web", publishing(&[unassigned(80)]))]));
    assert_eq!(ports(&log, "shop", "web"), [(30_002, 80)]);

    let web = publishing(&[unassigned(25), unassigned(80)]);
    log.apply(deploy("shop", &[("api", publishing(&[unassigned(80)])), ("web", web.clone())]));
    assert_eq!(ports(&log, "shop", "api"), [(30_003, 80)]);
    assert_eq!(ports(&log, "shop", "web"), [(30_004, 25), (30_002, 80)]);

    log.apply(deploy("shop", &[("api", publishing(&[published(30_002)])), ("web", web)]));
    assert_eq!(
        ports(&log, "shop", "web"),
        [(30_004, 25), (30_005, 80)],
        "the file names the old port"
    );
}

#[test]
fn a_deploy_is_refused_if_no_port_is_left() {
    let mut log = Log::founded();
    let all: Vec<Port> = limits::ASSIGNED_PORTS.map(published).collect();
    log.apply(deploy("blog", &[("web", publishing(&all))]));
    let refusal = refused(log.apply(deploy("shop", &[("web", publishing(&[unassigned(80)]))])));
    assert!(matches!(refusal, Refusal::LimitExceeded { .. }), "{refusal}");
}

#[test]
fn older_nodes_get_no_unassigned_port() {
    let command = deploy("shop", &[("web", publishing(&[unassigned(80)]))]);
    let log = Log::founded_by(NodeInfo { feature_level: 3, ..facts() });
    assert!(log.state.unsupported_by_nodes(&command).is_some());
}

#[test]
fn services_on_different_nodes_can_publish_the_same_host_port() {
    let on = |mode, equal, node: &str| {
        let mut spec = publishing(&[Port { mode, ..published(53) }]);
        let constraint = Constraint { key: ConstraintKey::Hostname, equal, value: node.into() };
        spec.placement.constraints.push(constraint);
        spec
    };
    for (level, other, is_accepted) in [
        (4, on(PortMode::Host, true, "n2"), true),
        (4, on(PortMode::Host, false, "n1"), true),
        (4, on(PortMode::Host, true, "n1"), false),
        (4, on(PortMode::Host, false, "n2"), false),
        (4, on(PortMode::Ingress, true, "n2"), false),
        (3, on(PortMode::Host, true, "n2"), false),
    ] {
        let mut log = Log::founded_by(NodeInfo { feature_level: level, ..facts() });
        log.apply(deploy("one", &[("dns", on(PortMode::Host, true, "n1"))]));
        let outcome = log.apply(deploy("two", &[("dns", other)]));
        assert_eq!(matches!(outcome, Outcome::Accepted { .. }), is_accepted, "{outcome:?}");
    }
}
