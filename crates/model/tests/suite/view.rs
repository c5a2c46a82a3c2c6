//! Views of nodes.

use crate::common::{Log, deploy, join, published, service};
use model::*;

fn log() -> Log {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    log.apply(deploy(
        "shop",
        &[("web", ServiceSpec { ports: vec![published(8080)], ..service() })],
    ));
    log
}

fn serving(log: &Log) -> Vec<(NodeId, bool)> {
    let view = log.state.view_for(NodeId(1), &log.state.cluster_view());
    view.tcp_routes[0].backends.iter().map(|b| (b.node, b.accepts_connections)).collect()
}

#[test]
fn view_contains_own_tasks_and_all_routes() {
    let mut log = log();
    let here = log.create("shop", "web", 1, 1).unwrap();
    log.create("shop", "web", 2, 2).unwrap();
    let view = log.state.view_for(NodeId(1), &log.state.cluster_view());
    assert_eq!(view.tasks.iter().map(|t| t.task).collect::<Vec<_>>(), [here]);
    assert_eq!(view.tasks[0].replica(), "shop/web.1");
    let services: Vec<ServiceId> = log.state.services.values().map(|s| s.id).collect();
    assert_eq!(view.tasks[0].service_id, services.first().copied());
    let node = view.tasks[0].node.as_ref().map(|n| (n.id, n.name.as_str()));
    assert_eq!(node, Some((NodeId(1), log.state.nodes[&NodeId(1)].name.as_str())));
    assert_eq!(view.tcp_routes.len(), 1);
    assert_eq!(view.nodes.len(), 2);
    assert_eq!(view.index, log.state.index);
}

#[test]
fn only_serving_tasks_get_new_connections() {
    let mut log = log();
    let task = log.create("shop", "web", 1, 2).unwrap();
    assert_eq!(serving(&log), [], "no address yet");
    log.report(2, task, TaskState::Starting, false);
    assert_eq!(serving(&log), [], "it has not passed its check yet");
    log.report(2, task, TaskState::Running, true);
    assert_eq!(serving(&log), [(NodeId(2), true)]);
    log.apply(Command::SetReadiness(vec![ReadinessUpdate {
        node: NodeId(2),
        readiness: Readiness::Suspect,
    }]));
    assert_eq!(serving(&log), [(NodeId(2), false)], "its node is suspect");
    log.apply(Command::SetReadiness(vec![ReadinessUpdate {
        node: NodeId(2),
        readiness: Readiness::Ready,
    }]));
    log.apply(Command::Plan(vec![Change::StopTask { task, cause: Cause::ScaledDown }]));
    assert_eq!(serving(&log), [(NodeId(2), false)], "stopping: open connections may finish");
    log.report(2, task, TaskState::Exited { code: 0 }, false);
    assert_eq!(serving(&log), []);
}

#[test]
fn unhealthy_tasks_get_connections_if_no_other_serves() {
    let mut log = log();
    let tasks = [1, 2].map(|node| log.create("shop", "web", node as u32, node).unwrap());
    let mut report = |healthy: [bool; 2]| {
        for (at, task) in tasks.into_iter().enumerate() {
            log.report(at as u64 + 1, task, TaskState::Running, healthy[at]);
        }
        serving(&log).into_iter().map(|(_, serving)| serving).collect::<Vec<_>>()
    };
    assert_eq!(report([true, true]), [true, true]);
    assert_eq!(report([false, true]), [false, true]);
    assert_eq!(report([false, false]), [true, true], "a busy cluster fails all checks");
    assert_eq!(report([true, false]), [true, false]);
    let facts = NodeInfo { engine_ready: false, ..crate::common::facts() };
    log.apply(Command::UpdateNodeInfo(UpdateNodeInfo {
        node: NodeId(1),
        info: facts,
        address: None,
        planned_absence: None,
    }));
    let serving = serving(&log).into_iter().map(|(_, serving)| serving).collect::<Vec<_>>();
    assert_eq!(serving, [true, true], "the first task's health is unknown");
}

#[test]
fn new_task_without_health_check_gets_connections_after_its_predecessor() {
    let mut log = log();
    let old = log.create("shop", "web", 1, 1).unwrap();
    log.report(1, old, TaskState::Running, true);
    let mut spec = ServiceSpec { ports: vec![published(8080)], ..service() };
    spec.container.image.reference = "web:2".into();
    log.apply(deploy("shop", &[("web", spec)]));
    let new = log.create("shop", "web", 1, 2).unwrap();
    log.report(2, new, TaskState::Running, true);
    assert_eq!(serving(&log), [(NodeId(1), true), (NodeId(2), false)], "it may not listen yet");
    log.apply(Command::Plan(vec![Change::StopTask {
        task: old,
        cause: Cause::Update { generation: 2 },
    }]));
    assert_eq!(serving(&log), [(NodeId(1), false), (NodeId(2), true)], "the new task serves");

    log.report(1, old, TaskState::Exited { code: 0 }, false);
    let service = log.service("shop", "web");
    let (service, moved) = (service.id, service.rollout.as_ref().unwrap().last_changed_index);
    let step = RolloutStep::Rollback { reason: "it failed".into() };
    log.apply(Command::Plan(vec![Change::AdvanceRollout {
        service,
        last_changed_index: moved,
        step,
    }]));
    let back = log.create("shop", "web", 1, 1).unwrap();
    log.report(1, back, TaskState::Running, true);
    assert_eq!(log.state.tasks[&back].generation, 1);
    assert_eq!(serving(&log), [(NodeId(2), true), (NodeId(1), false)], "the same in a rollback");
}

#[test]
fn udp_routes_are_separate_and_proxy_protocol_is_marked() {
    let mut log = log();
    let udp = Port { protocol: Protocol::Udp, ..published(53) };
    let ports =
        vec![published(8080), published(53), udp, Port { mode: PortMode::Host, ..published(99) }];
    let spec = ServiceSpec { ports, proxy_protocol_ports: [80].into(), ..service() };
    log.apply(deploy("shop", &[("web", spec)]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    log.report(1, task, TaskState::Running, true);
    let view = log.state.view_for(NodeId(1), &log.state.cluster_view());
    let shown = |routes: &[model::PortRoute]| -> Vec<(u16, Vec<bool>)> {
        let uses_proxy_protocol =
            |r: &model::PortRoute| r.backends.iter().map(|b| b.proxy_protocol).collect();
        routes.iter().map(|r| (r.port.published, uses_proxy_protocol(r))).collect()
    };
    assert_eq!(shown(&view.tcp_routes), [(8080, vec![true]), (53, vec![true])]);
    assert_eq!(shown(&view.udp_routes), [(53, vec![false])]);
}

#[test]
fn backends_use_the_port_of_their_generation() {
    let mut log = log();
    let old = log.create("shop", "web", 1, 1).unwrap();
    let ports = vec![Port { target: 8081, ..published(8080) }, published(9090)];
    let mut spec = ServiceSpec { ports, ..service() };
    spec.container.image.reference = "web:2".into();
    log.apply(deploy("shop", &[("web", spec)]));
    let new = log.create("shop", "web", 2, 1).unwrap();
    for task in [old, new] {
        log.report(1, task, TaskState::Running, true);
    }
    let view = log.state.view_for(NodeId(1), &log.state.cluster_view());
    let behind = |port: u16| -> Vec<(TaskId, u16)> {
        let route = view.tcp_routes.iter().find(|r| r.port.published == port).unwrap();
        route.backends.iter().map(|b| (b.task, route.target_port(b))).collect()
    };
    assert_eq!(behind(8080), [(old, 80), (new, 8081)]);
    assert_eq!(behind(9090), [(new, 80)], "the old generation does not publish it");
}

#[test]
fn changing_a_host_address_exposes_no_private_port() {
    let at = |ip: Option<[u8; 4]>, target| Port {
        host_ip: ip.map(Into::into),
        target,
        ..published(8080)
    };
    let (local, other) = (Some([127, 0, 0, 1]), Some([10, 0, 0, 1]));
    let spec = |ports: &[Port]| ServiceSpec { ports: ports.to_vec(), ..service() };
    assert_eq!(spec(&[at(None, 80)]).target_port_for(&at(local, 81)), Some(80), "was wider");
    assert_eq!(spec(&[at(local, 80)]).target_port_for(&at(None, 80)), Some(80), "now public");
    assert_eq!(spec(&[at(local, 90)]).target_port_for(&at(None, 80)), None, "never published");
    let both = spec(&[at(other, 80), at(local, 90)]);
    assert_eq!(both.target_port_for(&at(local, 80)), Some(90), "the exact address wins");
}

#[test]
fn view_marks_volumes_that_may_hold_data() {
    let mut log = log();
    let mut spec = service();
    spec.container.mounts.push(Mount {
        source: MountSource::Volume("data".parse().unwrap()),
        target: "/data".into(),
        read_only: false,
        options: model::MountOptions::default(),
    });
    log.apply(deploy("db", &[("db", spec)]));
    let volume = VolumeKey { project: "db".parse().unwrap(), volume: "data".parse().unwrap() };
    log.apply(Command::Plan(vec![Change::AssignVolume { volume, node: NodeId(1) }]));
    let first = log.create("db", "db", 1, 1).unwrap();
    let established = |log: &Log| {
        log.state.view_for(NodeId(1), &log.state.cluster_view()).tasks[0].volumes_with_data.len()
    };
    assert_eq!(established(&log), 0, "the first start may create the volume");
    log.report(1, first, TaskState::Running, true);
    assert_eq!(established(&log), 1);
}

#[test]
fn view_marks_tasks_that_block_their_replacement() {
    let mut log = log();
    let two = ServiceSpec { mode: ServiceMode::Replicated { replicas: Some(2) }, ..service() };
    log.apply(deploy("shop", &[("web", two)]));
    let first = log.create("shop", "web", 1, 1).unwrap();
    let other = log.create("shop", "web", 2, 2).unwrap();
    let awaited = |log: &Log| {
        log.state.view_for(NodeId(1), &log.state.cluster_view()).tasks[0].blocks_replacement
    };
    assert!(!awaited(&log), "the task is not stopping");
    let stop = Change::StopTask { task: first, cause: Cause::MissingReplica };
    log.apply(Command::Plan(vec![stop]));
    assert!(awaited(&log));
    log.report(2, other, TaskState::Running, true);
    assert!(!awaited(&log), "another replica can take over its clients");
    log.report(2, other, TaskState::Running, false);
    assert!(!awaited(&log), "an unhealthy replica serves if no healthy one exists");
    log.report(2, other, TaskState::Exited { code: 1 }, false);
    assert!(awaited(&log));
    log.create("shop", "web", 1, 2).unwrap();
    assert!(!awaited(&log), "the replacement already exists");
}

#[test]
fn extracts_the_registry_from_image_references() {
    for (reference, host) in [
        ("nginx", "docker.io"),
        ("library/nginx:1", "docker.io"),
        ("ghcr.io/a/b:1", "ghcr.io"),
        ("localhost:5000/a", "localhost:5000"),
        ("localhost/a", "localhost"),
    ] {
        assert_eq!(registry(reference), host, "{reference}");
    }
}

#[test]
fn names_are_validated_when_parsed() {
    for good in ["shop", "a1_b-c", &"x".repeat(63)] {
        assert!(good.parse::<ProjectName>().is_ok(), "{good}");
    }
    for bad in ["", "-a", "Shop", "a b", "a\u{1b}[31m", "é", &"x".repeat(64), "--help"] {
        let error = bad.parse::<ProjectName>().unwrap_err();
        assert!(!error.to_string().contains('\u{1b}'), "escaped");
    }
    assert_eq!("5-2".parse::<TaskId>().unwrap(), TaskId { index: 5, position: 2 });
    assert!("5".parse::<TaskId>().is_err());
    assert!(Timers::LAN.check().is_ok() && Timers::WAN.check().is_ok());
}

fn rule(host: &str, path: &str, port: u16) -> HttpRule {
    HttpRule::plain(HttpMatch { host: Some(host.into()), path: path.into() }, port)
}

#[test]
fn http_routes_use_the_port_of_each_generation() {
    let mut log = Log::founded();
    let http = vec![rule("a.example", "/", 80), rule("a.example", "/api", 81)];
    log.apply(deploy("shop", &[("web", ServiceSpec { http, ..service() })]));
    let old = log.create("shop", "web", 1, 1).unwrap();
    let http = vec![rule("a.example", "/", 8080), rule("a.example", "/new", 82)];
    let mut spec = ServiceSpec { http, ..service() };
    spec.container.image.reference = "web:2".into();
    log.apply(deploy("shop", &[("web", spec)]));
    let new = log.create("shop", "web", 2, 1).unwrap();
    log.report(1, old, TaskState::Running, true);
    log.report(1, new, TaskState::Running, false);
    let view = log.state.view_for(NodeId(1), &log.state.cluster_view());
    let seen = |site: &HttpRoute| -> Vec<(TaskId, u16, bool)> {
        site.backends
            .iter()
            .map(|b| (b.task, b.target_port.unwrap(), b.accepts_connections))
            .collect()
    };
    let ports: Vec<u16> = view.http_routes.iter().map(|s| s.port).collect();
    assert_eq!(ports, [82, 8080]);
    assert_eq!(seen(&view.http_routes[1]), [(old, 80, true), (new, 8080, false)]);
    assert_eq!(
        seen(&view.http_routes[0]),
        [(new, 82, false)],
        "the old generation has no such rule"
    );
}

#[test]
fn assignment_contains_credentials_for_its_registries() {
    let mut log = Log::founded();
    let image = |reference: &str| Image { reference: reference.into(), ..Image::default() };
    let step = |name: &str, once| PreStart {
        image: Some(image(name)),
        run_once: once,
        ..PreStart::default()
    };
    let mut spec = service();
    spec.container.image = image("a.example/web:1");
    spec.container.hooks.pre_start =
        vec![step("b.example/tools:1", false), step("c.example/migrate:1", true)];
    let Command::Deploy(mut deploy) = deploy("shop", &[("web", spec)]) else { unreachable!() };
    let registries = ["a.example", "b.example", "c.example", "d.example"];
    deploy.logins = registries.map(|r| (r.to_owned(), r.as_bytes().to_vec())).into();
    log.apply(Command::Deploy(deploy));
    log.create("shop", "web", 1, 1).unwrap();
    let view = log.state.view_for(NodeId(1), &log.state.cluster_view());
    let task = &view.tasks[0];
    assert_eq!(task.logins.keys().collect::<Vec<_>>(), ["a.example", "b.example"]);
    assert_eq!(task.login_for(&image("b.example/x")), Some(&RegistryLogin(b"b.example".to_vec())));
    assert_eq!(task.login_for(&image("nginx")), None);
}

/// After a service was renamed, remaining tasks of the old service, for example on a lost host, do not block
/// the new service's port.
#[test]
fn port_belongs_to_the_existing_service_not_a_removed_one() {
    let mut log = log();
    let task = log.create("shop", "web", 1, 2).unwrap();
    log.report(2, task, TaskState::Running, true);
    log.apply(Command::SetReadiness(vec![ReadinessUpdate {
        node: NodeId(2),
        readiness: Readiness::Lost,
    }]));
    let published = ServiceSpec { ports: vec![published(8080)], ..service() };
    log.apply(deploy("shop", &[("app", published)]));
    let routes = log.state.view_for(NodeId(1), &log.state.cluster_view()).tcp_routes;
    let names: Vec<&str> = routes.iter().map(|route| route.service.as_str()).collect();
    assert_eq!(names, ["app", "web"]);
}

#[test]
fn a_port_is_unavailable_if_no_replica_is_expected() {
    let mut log = log();
    let unavailable = |log: &Log| {
        log.state.view_for(NodeId(1), &log.state.cluster_view()).tcp_routes[0].unavailable
    };
    assert!(unavailable(&log), "no replica has been placed");
    let task = log.create("shop", "web", 1, 2).unwrap();
    assert!(!unavailable(&log), "a replica is starting");
    log.report(2, task, TaskState::Running, true);
    assert!(!unavailable(&log));
    log.report(2, task, TaskState::Exited { code: 1 }, false);
    assert!(!unavailable(&log), "the failed replica will be replaced");
    log.apply(Command::Scale(Scale {
        project: "shop".parse().unwrap(),
        replicas: [("web".parse().unwrap(), 0)].into(),
        expected_generation: None,
    }));
    assert!(unavailable(&log), "scaled to zero");
}
