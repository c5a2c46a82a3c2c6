//! Where tasks are placed, and why not elsewhere.

use crate::test_cluster::{
    GIB, MIB, TestCluster, facts, image, reserving, secs, spec, with_volume,
};
use model::{
    Availability, Constraint, ConstraintKey, NodeInfo, Port, PortMode, Protocol, Readiness, Role,
    ServiceSpec,
};

fn rule(key: ConstraintKey, equal: bool, value: &str) -> Constraint {
    Constraint { key, equal, value: value.into() }
}

fn constrained(rule: Constraint) -> ServiceSpec {
    let mut spec = spec(1);
    spec.placement.constraints.push(rule);
    spec
}

#[test]
fn constraints() {
    let mut w = TestCluster::new(2);
    w.join(3, Role::Worker, NodeInfo { arch: "arm64".into(), ..facts() });
    w.label(2, "disk", "ssd");
    let id = w.node(2).to_string();
    let table = [
        (rule(ConstraintKey::Id, true, &id), "node2"),
        (rule(ConstraintKey::Hostname, true, "node1"), "node1"),
        (rule(ConstraintKey::Role, true, "worker"), "node3"),
        (rule(ConstraintKey::Role, false, "manager"), "node3"),
        (rule(ConstraintKey::Arch, true, "arm64"), "node3"),
        (rule(ConstraintKey::Label("disk".into()), true, "ssd"), "node2"),
    ];
    for (i, (rule, node)) in table.into_iter().enumerate() {
        let name = format!("s{i}");
        w.deploy(&name, constrained(rule.clone()));
        w.settle();
        assert_eq!(w.nodes_of(&name), [node], "{rule:?}");
        let service = w.service(&name);
        assert!(planner::satisfies_constraints(&w.state, service, w.live(&name)[0].node));
    }
    w.deploy("os", constrained(rule(ConstraintKey::Os, true, "windows")));
    w.settle();
    assert_eq!(w.waits(), ["1: constraint node.platform.os == windows not met on 3 nodes"]);
    assert!(!planner::satisfies_constraints(&w.state, w.service("os"), w.node(1)));
}

#[test]
fn memory_reservations_are_never_exceeded() {
    let mut w = TestCluster::new(3);
    w.refresh(3, |f| f.memory = 300 * MIB);
    w.set(1, Availability::Drain);
    w.deploy("web", reserving(3 * GIB, spec(4)));
    w.settle();
    assert_eq!(w.per_node("web"), [0, 2, 0]);
    let words = "insufficient memory on 2 nodes (needs 3 GiB, max 2 GiB free), 1 node draining";
    assert_eq!(w.waits(), [format!("3: {words}"), format!("4: {words}")]);
}

#[test]
fn cpu_reservations_are_never_exceeded() {
    let mut w = TestCluster::new(1);
    let mut busy = spec(3);
    busy.resources.reserved_milli_cpus = 1_500;
    w.deploy("web", busy);
    w.settle();
    assert_eq!(w.live("web").len(), 2);
    assert_eq!(w.waits(), ["3: insufficient CPU on 1 node (needs 1.5 cores, 1 free)"]);
}

#[test]
fn a_stopping_task_keeps_its_reservation() {
    let mut w = TestCluster::new(1);
    w.deploy("old", reserving(6 * GIB, spec(1)));
    w.settle();
    w.scale("old", 0);
    w.deploy("web", reserving(6 * GIB, spec(1)));
    w.deploy("old", reserving(6 * GIB, spec(0)));
    w.step();
    assert!(w.live("web").is_empty());
    w.obey();
    w.settle();
    assert_eq!(w.live("web").len(), 1);
}

#[test]
fn without_reservations_free_memory_limits_placement() {
    let mut w = TestCluster::new(2);
    w.refresh(1, |f| f.available_memory = 200 * MIB);
    w.refresh(2, |f| f.available_memory = 100 * MIB);
    w.deploy("web", spec(6));
    w.settle();
    assert_eq!(w.per_node("web"), [3, 1]);
    let words = "insufficient memory on 2 nodes (needs 64 MiB, max 36 MiB free)";
    assert_eq!(w.waits(), [format!("5: {words}"), format!("6: {words}")]);
    // The next report includes them.
    w.now = w.now + secs(30);
    w.refresh(2, |f| f.available_memory = 300 * MIB);
    w.settle();
    assert_eq!(w.per_node("web"), [3, 3]);
}

#[test]
fn fault_34_host_ports_and_the_most_per_node() {
    let mut w = TestCluster::new(4);
    w.refresh(2, |f| {
        f.busy_ports.insert(9000);
    });
    let mut fixed = spec(4);
    let (published, target) = (9000, 90);
    let (protocol, mode) = (Protocol::Tcp, PortMode::Host);
    fixed.ports.push(Port { published, target, protocol, mode, host_ip: None });
    w.deploy("fixed", fixed);
    w.settle();
    assert_eq!(w.per_node("fixed"), [1, 0, 1, 1]);
    assert_eq!(w.waits(), ["4: port 9000 in use on 4 nodes"]);

    let mut w = TestCluster::new(2);
    let mut pairs = spec(5);
    pairs.placement.max_replicas_per_node = Some(2);
    w.deploy("pairs", pairs);
    w.settle();
    assert_eq!(w.per_node("pairs"), [2, 2]);
    assert_eq!(w.waits(), ["5: limit of 2 per node reached on 2 nodes"]);
}

#[test]
fn replicas_spread_over_racks_then_nodes() {
    let mut w = TestCluster::new(4);
    for (n, rack) in [(1, "a"), (2, "a"), (3, "a"), (4, "b")] {
        w.label(n, "rack", rack);
    }
    let mut spread = spec(6);
    spread.placement.spread = vec!["rack".into()];
    w.deploy("web", spread);
    w.settle();
    assert_eq!(w.per_node("web"), [1, 1, 1, 3]);
}

#[test]
fn services_run_on_the_home_of_their_volumes() {
    let mut w = TestCluster::new(3);
    w.deploy("other", spec(1));
    w.settle();
    w.deploy("db", with_volume(with_volume(spec(2), "data"), "log"));
    w.settle();
    let home = w.home("data").unwrap();
    assert_eq!(w.home("log"), Some(home));
    assert!(w.live("db").iter().all(|t| t.node == home));
    w.deploy("backup", with_volume(with_volume(spec(1), "log"), "archive"));
    w.settle();
    assert_eq!(w.live("backup")[0].node, home);
    assert_eq!(w.home("archive"), Some(home));
}

#[test]
fn volumes_shared_through_a_service_get_one_home() {
    let mut w = TestCluster::new(3);
    w.deploy("api", with_volume(spec(1), "static"));
    w.deploy("app", with_volume(spec(1), "dist"));
    w.deploy("db", with_volume(spec(1), "data"));
    w.deploy("front", with_volume(with_volume(spec(1), "static"), "dist"));
    w.settle();
    assert_eq!(w.home("static"), w.home("dist"));
    assert_ne!(w.home("static"), w.home("data"), "nobody joins these");
    assert_eq!(w.live("front").len(), 1);
}

#[test]
fn a_volume_being_deleted_is_not_reused() {
    let mut w = TestCluster::new(1);
    w.deploy("db", with_volume(spec(1), "data"));
    w.settle();
    w.remove(true);
    w.settle();
    w.deploy("db", with_volume(spec(1), "data"));
    w.settle();
    assert!(w.live("db").is_empty());
    assert_eq!(w.waits(), ["1: old volume shop_data is still being deleted on node1"]);
}

#[test]
fn a_service_cannot_use_volumes_on_different_nodes() {
    let mut w = TestCluster::new(2);
    w.deploy("a", with_volume(constrained(rule(ConstraintKey::Hostname, true, "node1")), "a"));
    w.deploy("b", with_volume(constrained(rule(ConstraintKey::Hostname, true, "node2")), "b"));
    w.deploy("both", with_volume(with_volume(spec(1), "a"), "b"));
    w.settle();
    assert_eq!(w.waits(), ["1: volumes are on different nodes: shop_a on node1, shop_b on node2"]);
}

#[test]
fn without_a_mesh_services_that_refer_to_each_other_share_a_node() {
    let mut w = TestCluster::new(3);
    let mut web = spec(4);
    web.referenced_services = vec!["api".parse().unwrap()];
    let mut api = spec(1);
    api.referenced_services = vec!["db".parse().unwrap()];
    w.deploy_in("shop", "api", api);
    w.deploy_in("shop", "db", spec(1));
    w.deploy_in("shop", "web", web);
    w.settle();
    let at = w.nodes_of("db");
    assert_eq!(w.nodes_of("api"), at);
    assert!(w.nodes_of("web").iter().all(|n| *n == at[0]), "{:?}", w.per_node("web"));
    // The referenced service moves to the node of its referrer.
    let n = (1..=3).find(|n| w.node_of(*n).name.as_str() == at[0]).unwrap();
    w.judge(n, Readiness::Lost);
    w.settle();
    let lost = w.node(n);
    let on = |name: &str| w.live(name).into_iter().find(|t| t.node != lost).unwrap().node;
    assert_eq!(on("api"), on("db"));
    assert!(w.live("web").iter().filter(|t| t.node != lost).all(|t| t.node == on("api")));
}

#[test]
fn services_that_do_not_fit_on_one_node_are_placed_apart() {
    let mut w = TestCluster::new(2);
    w.deploy("db", reserving(6 * GIB, spec(1)));
    w.settle();
    let mut web = reserving(2 * GIB, spec(2));
    web.referenced_services = vec!["db".parse().unwrap()];
    w.deploy("web", web);
    w.settle();
    assert_eq!(w.per_node("web").iter().sum::<usize>(), 2);
    assert!(w.waits().is_empty());
}

#[test]
fn fault_22_nodes_that_take_nothing_say_why() {
    let mut w = TestCluster::new(4);
    w.refresh(1, |f| f.disk_pressure = true);
    w.refresh(2, |f| f.engine_ready = false);
    w.set(3, Availability::Pause);
    w.away(4, secs(60));
    w.deploy("web", spec(1));
    w.settle();
    let words = w.waits().remove(0);
    for part in ["node paused", "away for a planned stop", "engine down", "low disk space"] {
        assert!(words.contains(part), "{words}");
    }
    assert!(words.starts_with("1: 1 node "), "{words}");
}

#[test]
fn a_global_replica_waits_for_its_own_node() {
    let mut w = TestCluster::new(2);
    w.refresh(2, |f| f.disk_pressure = true);
    w.deploy("agent", crate::test_cluster::global());
    w.settle();
    assert_eq!(w.nodes_of("agent"), ["node1"]);
    let node = w.node(2);
    assert_eq!(w.waits(), [format!("node{node}: low disk space on node2")]);
}

#[test]
fn observed_memory_usage_counts_without_a_reservation() {
    let mut w = TestCluster::new(1);
    w.refresh(1, |f| f.available_memory = GIB);
    w.deploy("web", spec(1));
    w.settle();
    let task = w.live("web")[0].clone();
    let status = model::TaskStatus {
        task: task.id,
        state: model::TaskState::Running,
        healthy: true,
        has_health_check: false,
        address: None,
        memory_used: 400 * MIB,
        restarts_in_place: 0,
    };
    let (node, deleted_volumes) = (task.node, Vec::new());
    let report = model::Report { node, statuses: vec![status], deleted_volumes };
    w.apply(model::Command::Report(report));
    w.now = w.now + secs(30);
    w.refresh(1, |f| f.available_memory = GIB);
    w.scale("web", 4);
    w.settle();
    assert_eq!(w.live("web").len(), 3);
    assert_eq!(w.waits(), ["4: insufficient memory on 1 node (needs 400 MiB, 224 MiB free)"]);
}

#[test]
fn an_old_memory_report_counts_as_complete() {
    let mut w = TestCluster::new(1);
    w.refresh(1, |f| f.available_memory = 100 * MIB);
    w.deploy("web", spec(2));
    w.settle();
    assert_eq!(w.waits(), ["2: insufficient memory on 1 node (needs 64 MiB, 36 MiB free)"]);
    let reported_at = w.live("web")[0].running_since.unwrap() + secs(60);
    w.run(secs(10));
    assert_eq!(w.plan().wake_at, Some(reported_at));
    w.now = reported_at;
    w.settle();
    assert_eq!(w.live("web").len(), 2);
}

#[test]
fn tasks_with_volumes_restart_on_a_full_disk_and_stay_on_a_paused_node() {
    let mut w = TestCluster::new(2);
    w.deploy("db", with_volume(spec(1), "data"));
    w.run(secs(10));
    let node = w.home("data").unwrap();
    let n = usize::from(node == w.node(2)) + 1;
    w.refresh(n, |f| f.disk_pressure = true);
    let first = w.live("db")[0].id;
    w.exits(first, 1);
    w.run(secs(10));
    assert_eq!(w.live("db").len(), 1, "{:?}", w.waits());
    w.set(n, Availability::Pause);
    w.deploy("db", image("db:2", with_volume(spec(1), "data")));
    w.run(secs(10));
    assert_eq!(w.live("db")[0].generation, 1, "better than none");
    assert!(w.waits()[0].contains("paused"), "{:?}", w.waits());
    w.set(n, Availability::Active);
    w.run(secs(10));
    assert_eq!(w.live("db")[0].generation, 2);
}
