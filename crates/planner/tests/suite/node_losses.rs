//! Simulated node losses.

use crate::test_cluster::{GIB, MIB, TestCluster, image, reserving, secs, spec, with_volume};
use model::{Readiness, Role};
use planner::simulate_node_losses;

fn lines(w: &TestCluster) -> Vec<String> {
    simulate_node_losses(&w.state, w.now, &w.settings)
        .to_string()
        .lines()
        .map(str::to_owned)
        .collect()
}

#[test]
fn three_nodes_with_free_capacity_survive_any_loss() {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(4));
    w.run(secs(10));
    let before = w.state.clone();
    let report = lines(&w);
    assert_eq!(
        report,
        ["losing node1: survivable", "losing node2: survivable", "losing node3: survivable"]
    );
    assert!(simulate_node_losses(&w.state, w.now, &w.settings).is_survivable());
    assert_eq!(w.state, before, "asking changes nothing");
}

#[test]
fn insufficient_memory_after_a_loss_is_reported() {
    let mut w = TestCluster::new(3);
    for n in 1..=3 {
        w.refresh(n, |f| f.memory = if n == 2 { 2 * GIB } else { 700 * MIB });
    }
    w.deploy("api", reserving(1229 * MIB, spec(1)));
    w.run(secs(10));
    assert_eq!(
        lines(&w)[1],
        "losing node2: NOT survivable: shop/api needs 1.2 GiB, best node has 700 MiB"
    );
    assert_eq!(lines(&w)[0], "losing node1: survivable");
}

#[test]
fn lost_volumes_and_lost_quorum_are_reported() {
    let mut w = TestCluster::new(1);
    w.join(2, Role::Manager, crate::test_cluster::facts());
    w.deploy("db", with_volume(spec(1), "data"));
    w.run(secs(10));
    let home = w.state.node_name(w.home("data").unwrap());
    let report = lines(&w);
    assert!(report[0].contains("no quorum (voters ready: 0, needed: 1)"), "{report:?}");
    assert!(!report[1].contains("quorum"), "{report:?}");
    let line = report.iter().find(|l| l.contains(&format!("losing {home}"))).unwrap();
    let reason = format!("shop/db: volume shop_data is on {home}: node lost");
    assert!(line.contains(&reason), "{line}");
}

#[test]
fn replicas_that_wait_anyway_are_not_blamed_on_the_loss() {
    let mut w = TestCluster::new(3);
    w.deploy("huge", reserving(100 * GIB, spec(1)));
    w.run(secs(10));
    assert!(simulate_node_losses(&w.state, w.now, &w.settings).is_survivable());
}

#[test]
fn pending_delays_count_as_elapsed() {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(6));
    w.run(secs(10));
    let task = w.live("web")[0].id;
    w.exits(task, 1);
    w.deploy("web", image("web:2", spec(6)));
    w.judge(2, Readiness::Lost);
    w.step();
    w.judge(2, Readiness::Ready);
    assert!(simulate_node_losses(&w.state, w.now, &w.settings).is_survivable(), "{:?}", lines(&w));
}

#[test]
fn nodes_that_are_already_lost_are_skipped() {
    let mut w = TestCluster::new(3);
    w.settle();
    w.judge(3, Readiness::Lost);
    let report = lines(&w);
    assert_eq!(report.len(), 2);
    assert!(report[0].contains("no quorum (voters ready: 1, needed: 2)"), "{report:?}");
}
