//! Rollouts that end without a replica of the new release running.

use crate::test_cluster::{TestCluster, image, secs, spec, with_volume};
use model::{RestartCondition, RolloutAction, ServiceSpec};

fn without_policy(version: &str, spec: ServiceSpec) -> ServiceSpec {
    let mut spec = image(version, spec);
    spec.restart.condition = RestartCondition::UnlessCompleted;
    spec
}

fn running(spec: ServiceSpec) -> TestCluster {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec);
    w.run(secs(10));
    w
}

fn status(w: &TestCluster) -> &'static str {
    w.service("web").rollout.as_ref().unwrap().status_text()
}

/// Lets a minute pass in which every task of the second generation exits with code 0 at once. Returns their number.
fn run_exiting(w: &mut TestCluster) -> usize {
    let mut runs = 0;
    for _ in 0..60 {
        w.settle();
        for task in w.live("web").iter().filter(|t| t.generation == 2) {
            w.exits(task.id, 0);
            runs += 1;
        }
        w.now = w.now + secs(1);
    }
    runs
}

#[test]
fn a_server_whose_new_release_exits_with_code_0_is_rolled_back() {
    for shape in [spec(2), with_volume(spec(1), "data")] {
        let mut w = running(without_policy("v1", shape.clone()));
        w.deploy("web", without_policy("v2", shape));
        assert_eq!(run_exiting(&mut w), 3);
        assert_eq!(status(&w), "rolled back");
        assert_eq!(w.live("web").len(), w.service("web").scale as usize);
    }
}

#[test]
fn a_completed_service_runs_once_for_each_change() {
    let mut w = running(without_policy("v1", spec(1)));
    w.exits(w.live("web")[0].id, 0);
    w.settle();
    w.deploy("web", without_policy("v1", spec(1)));
    w.run(secs(60));
    assert_eq!(w.waits(), ["1: completed"]);
    w.deploy("web", without_policy("v2", spec(1)));
    assert_eq!((run_exiting(&mut w), status(&w)), (1, "completed"));
}

#[test]
fn the_new_default_restart_policy_replaces_no_task() {
    let mut w = running(image("v1", spec(2)));
    let before = w.live("web");
    w.deploy("web", without_policy("v1", spec(2)));
    w.run(secs(60));
    assert_eq!(w.live("web"), before);
}

#[test]
fn scaling_to_zero_pauses_a_rollout_and_keeps_the_way_back() {
    let mut w = running(image("v1", spec(3)));
    w.deploy("web", image("v2", spec(3)));
    w.step();
    w.scale("web", 0);
    w.run(secs(60));
    assert_eq!((status(&w), w.live("web").len()), ("paused", 0));
    let mut resumed = w.clone();
    resumed.wish(RolloutAction::Resume, &[]);
    resumed.settle();
    assert_eq!(status(&resumed), "completed");
    w.deploy("web", image("v3", spec(3)));
    let previous = w.service("web").rollout.as_ref().unwrap().previous.unwrap();
    assert_eq!(previous.generation, 1, "the second release was never proven");
}

#[test]
fn a_release_without_replicas_completes() {
    let mut w = running(image("v1", spec(3)));
    w.deploy("web", image("v2", spec(0)));
    w.run(secs(10));
    assert_eq!(status(&w), "completed");
}
