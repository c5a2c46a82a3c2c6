//! HTTP rules of services, and the ports that serve them.

use crate::common::{Log, deploy, join, published, refused, service};
use model::*;

fn answers(host: &str, path: &str) -> ServiceSpec {
    let matches = HttpMatch { host: Some(host.into()), path: path.into() };
    ServiceSpec { http: vec![HttpRule::plain(matches, 80)], ..service() }
}

#[test]
fn http_rule_belongs_to_one_service() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", answers("a.example", "/"))]));
    let why = refused(log.apply(deploy("blog", &[("www", answers("a.example", "/"))])));
    assert_eq!(
        why.to_string(),
        "blog/www cannot serve requests for a.example/: shop/web already does; change the host or path of one of them"
    );
    let other = deploy("blog", &[("www", answers("a.example", "/blog"))]);
    assert!(matches!(log.apply(other), Outcome::Accepted { .. }));
    let again = deploy("shop", &[("web", answers("a.example", "/"))]);
    assert!(
        matches!(log.apply(again), Outcome::Accepted { .. }),
        "its own do not stand in its way"
    );
}

#[test]
fn http_ports_cannot_be_published_while_http_rules_exist() {
    let mut log = Log::founded();
    let with = |port| ServiceSpec { ports: vec![published(port)], ..service() };
    log.apply(deploy("old", &[("proxy", with(80))]));
    let why = refused(log.apply(deploy("shop", &[("web", answers("a.example", "/"))])));
    assert_eq!(
        why.to_string(),
        "old/proxy cannot publish port 80: the cluster uses it to route HTTP requests to services such as shop/web; publish another port, or set `x-cluster: {http: []}` for shop/web"
    );
    log.apply(Command::Remove(Remove { project: "old".parse().unwrap(), volumes: false }));
    log.apply(deploy("shop", &[("web", answers("a.example", "/"))]));
    let why = refused(log.apply(deploy("old", &[("proxy", with(443))])));
    assert!(matches!(why, Refusal::PortSharedForHttp { port: 443, .. }));
}

#[test]
fn http_ports_follow_the_configuration_of_nodes() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let tell = |node, ports: &[u16]| {
        let facts =
            NodeInfo { http_ports: ports.iter().copied().collect(), ..crate::common::facts() };
        Command::UpdateNodeInfo(UpdateNodeInfo {
            node: NodeId(node),
            info: facts,
            address: None,
            planned_absence: None,
        })
    };
    let with = |port| {
        deploy("old", &[("proxy", ServiceSpec { ports: vec![published(port)], ..service() })])
    };
    log.apply(tell(1, &[8080, 8443]));
    log.apply(deploy("shop", &[("web", answers("a.example", "/"))]));
    let why = refused(log.apply(with(80)));
    assert!(
        matches!(why, Refusal::PortSharedForHttp { port: 80, .. }),
        "node 2 has not reported: {why}"
    );
    log.apply(tell(2, &[8080, 9443]));
    for taken in [8080, 8443, 9443] {
        let why = refused(log.apply(with(taken)));
        assert!(matches!(why, Refusal::PortSharedForHttp { port, .. } if port == taken), "{why}");
    }
    assert!(matches!(log.apply(with(80)), Outcome::Accepted { .. }), "no node answers there");
    log.apply(tell(2, &[1, 2, 3, 4]));
    assert_eq!(log.state.nodes[&NodeId(2)].info.http_ports.len(), limits::MAX_HTTP_PORTS);
}

#[test]
fn changing_http_rules_creates_no_new_generation() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", answers("a.example", "/"))]));
    log.apply(deploy("shop", &[("web", answers("b.example", "/"))]));
    assert_eq!(log.service("shop", "web").generation, 1);
}
