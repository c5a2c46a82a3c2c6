//! Homes of volumes that were never used, and changes that would separate a service from its data.

use crate::test_cluster::{TestCluster, secs, spec, with_volume};
use model::{Constraint, ConstraintKey, NodeId, Readiness, SetNode, TaskState};
use planner::{home_conflict_after, simulate_node_losses};

fn number_of(w: &TestCluster, node: NodeId) -> usize {
    (1..=w.state.nodes.len()).find(|n| w.node(*n) == node).expect("a node of the cluster")
}

/// Three nodes, and a database that is placed but has not started.
fn placed() -> (TestCluster, NodeId) {
    let mut w = TestCluster::new(3);
    w.deploy("db", with_volume(spec(1), "data"));
    w.step();
    let home = w.home("data").expect("the first plan chooses a home");
    (w, home)
}

#[test]
fn a_volume_that_was_never_used_does_not_wait_for_a_lost_node() {
    let (mut w, first) = placed();
    let stranded = w.live("db")[0].id;
    w.judge(number_of(&w, first), Readiness::Lost);
    w.run(secs(10));
    let second = w.home("data").unwrap();
    assert_ne!(second, first);
    assert_eq!(
        w.live("db").iter().map(|t| (t.node, t.healthy)).collect::<Vec<_>>(),
        [(second, true)]
    );

    w.judge(number_of(&w, first), Readiness::Ready);
    w.report(stranded, TaskState::Running, true);
    w.run(secs(60));
    assert_eq!(w.home("data"), Some(second), "a start that nobody noticed does not count");
    assert_eq!(w.live("db").iter().map(|t| t.node).collect::<Vec<_>>(), [second]);
}

#[test]
fn a_volume_waits_once_a_container_has_started_on_it() {
    let (mut w, home) = placed();
    let task = w.live("db")[0].id;
    w.judge(number_of(&w, home), Readiness::Lost);
    let release = w.plan().changes;
    w.report(task, TaskState::Starting, false);
    w.apply(model::Command::Plan(release));
    w.run(secs(60));
    assert_eq!(w.home("data"), Some(home), "the report overtook the plan");
    assert_eq!(w.live("db").iter().map(|t| t.id).collect::<Vec<_>>(), [task]);
}

#[test]
fn the_only_copy_of_an_unused_volume_makes_a_loss_fatal() {
    let (mut w, home) = placed();
    w.run(secs(10));
    w.remove(false);
    w.run(secs(10));
    let report = simulate_node_losses(&w.state, w.now, &w.settings).to_string();
    let line = format!(
        "losing {}: NOT survivable: it holds the only copy of volume shop_data",
        w.state.node_name(home)
    );
    assert!(report.contains(&line), "{report}");
    assert_eq!(report.matches("NOT survivable").count(), 1, "{report}");
}

#[test]
fn removing_the_label_that_a_database_needs_is_a_conflict() {
    let mut w = TestCluster::new(3);
    w.label(2, "disk", "ssd");
    let mut db = with_volume(spec(1), "data");
    let key = ConstraintKey::Label("disk".into());
    db.placement.constraints.push(Constraint { key, equal: true, value: "ssd".into() });
    w.deploy("db", db);
    w.run(secs(10));
    let removing = |label: &str| {
        let change = SetNode {
            node: w.node(2),
            availability: None,
            role: None,
            labels: [(label.into(), None)].into(),
        };
        home_conflict_after(&w.state, &change).map(|conflict| conflict.to_string())
    };
    assert_eq!(removing("rack"), None);
    assert!(removing("disk").unwrap().contains("shop_data is on node2"));
}
