//! Images that no registry has: placement, copies, and the loss of their nodes.

use crate::test_cluster::{TestCluster, global, image, secs, spec, stops, with_volume};
use model::{Availability, Cause, Command, ImagePresence, Readiness, ServiceSpec, TaskState};
use planner::{image_checks, image_copies, simulate_node_losses};

fn local(version: u32, spec: ServiceSpec) -> ServiceSpec {
    let mut spec = image(&format!("app:{version}"), spec);
    spec.container.image.resolved = Some(format!("sha256:{version}"));
    spec
}

/// Records that exactly these of the three nodes have the image.
fn record(w: &mut TestCluster, version: u32, holders: &[usize]) {
    let answer = |n| ImagePresence {
        image: format!("sha256:{version}"),
        node: w.node(n),
        present: holders.contains(&n),
    };
    w.apply(Command::RecordImages((1..=3).map(answer).collect()));
}

fn deployed(holders: &[usize], spec: ServiceSpec) -> TestCluster {
    let mut w = TestCluster::new(3);
    record(&mut w, 1, holders);
    w.deploy("web", local(1, spec));
    w.run(secs(10));
    w
}

fn status(w: &TestCluster) -> &'static str {
    w.service("web").rollout.as_ref().unwrap().status_text()
}

#[test]
fn replicas_are_placed_where_the_image_is() {
    assert_eq!(deployed(&[1, 3], spec(4)).per_node("web"), [2, 0, 2]);
}

#[test]
fn a_global_replica_waits_for_the_image() {
    let mut w = deployed(&[1, 3], global());
    assert!(
        w.waits()[0].ends_with("image app:1 missing on node2 (to be copied from another node)")
    );
    record(&mut w, 1, &[1, 2, 3]);
    w.settle();
    assert_eq!(w.per_node("web"), [1, 1, 1]);
}

#[test]
fn a_rollout_waits_for_the_image_and_keeps_the_old_replica() {
    let database = with_volume(spec(1), "data");
    let mut w = deployed(&[1], database.clone());
    let old = w.live("web");
    record(&mut w, 2, &[2]);
    w.deploy("web", local(2, database));
    w.run(secs(3_600));
    assert_eq!((w.live("web"), status(&w)), (old, "rolling out"));
    record(&mut w, 2, &[1, 2]);
    w.run(secs(10));
    assert_eq!((w.live("web")[0].generation, status(&w)), (2, "completed"));
}

#[test]
fn a_task_whose_image_was_pruned_moves_without_a_failure() {
    let mut w = deployed(&[1], spec(1));
    record(&mut w, 2, &[2]);
    w.deploy("web", local(2, spec(1)));
    w.step();
    w.report(w.live("web")[1].id, TaskState::Preparing, false);
    assert!(image_checks(&w.state, false).contains(&("sha256:2", w.node(2))));
    record(&mut w, 2, &[3]);
    assert_eq!(stops(&w.step()), [Cause::ImageMissing]);
    w.run(secs(10));
    assert_eq!((w.per_node("web"), status(&w)), (vec![0, 0, 1], "completed"));
    assert!(w.service("web").rollout.as_ref().unwrap().failures_by_slot.is_empty());
}

#[test]
fn nodes_that_may_run_the_service_get_a_copy() {
    let mut w = deployed(&[1], spec(1));
    let copies = |w: &TestCluster| -> Vec<_> {
        image_copies(&w.state).into_iter().map(|copy| (copy.sources, copy.target)).collect()
    };
    assert_eq!(copies(&w), [2, 3].map(|n| (vec![w.node(1)], w.node(n))));
    assert_eq!(image_checks(&w.state, false), [2, 3].map(|n| ("sha256:1", w.node(n))).into());
    assert_eq!(image_checks(&w.state, true).len(), 3);
    w.set(2, Availability::Drain);
    assert_eq!(copies(&w), [(vec![w.node(1)], w.node(3))]);
    w.judge(1, Readiness::Lost);
    assert_eq!(copies(&w), []);
    assert!(w.waits()[0].contains("no copy is left; load one"), "{:?}", w.waits());
}

#[test]
fn images_of_an_earlier_version_of_the_cluster_are_looked_for_everywhere() {
    let mut w = TestCluster::new(3);
    w.deploy("public", image("nginx", spec(1)));
    assert!(image_checks(&w.state, true).is_empty());
    w.deploy("web", local(1, spec(3)));
    w.settle();
    assert_eq!((w.per_node("web"), image_checks(&w.state, false).len()), (vec![1, 1, 1], 3));
}

#[test]
fn records_of_unused_images_expire() {
    let mut w = deployed(&[1], spec(1));
    record(&mut w, 2, &[1]);
    w.run(secs(3_600));
    record(&mut w, 3, &[1]);
    assert_eq!(w.state.local_images.keys().collect::<Vec<_>>(), ["sha256:1", "sha256:3"]);
}

#[test]
fn the_loss_of_the_only_copy_is_not_survivable() {
    for replicas in [0, 2] {
        let mut w = deployed(&[2], spec(replicas));
        let report = |w: &TestCluster| simulate_node_losses(&w.state, w.now, &w.settings);
        let line = report(&w).losses[1].to_string();
        assert_eq!(line, "losing node2: NOT survivable: it holds the only copy of image app:1");
        record(&mut w, 1, &[2, 3]);
        assert!(report(&w).is_survivable());
    }
}
