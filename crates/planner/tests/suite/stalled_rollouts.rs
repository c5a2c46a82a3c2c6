//! Rollouts without progress: when they complete, and when they fail.

use crate::test_cluster::{GIB, TestCluster, after, image, reserving, secs, spec};
use model::{
    DependencyCondition, FailureAction, Readiness, RolloutAction, RolloutPhase, ServiceSpec,
    UpdateOrder,
};

/// Three replicas, one of which fits on each node.
fn web(version: &str, gib: u64) -> ServiceSpec {
    reserving(gib * GIB, image(version, spec(3)))
}

/// Three replicas, one on each node.
fn apart(version: &str) -> ServiceSpec {
    let mut spec = image(version, spec(3));
    spec.placement.max_replicas_per_node = Some(1);
    spec
}

/// `v1` runs, a node is lost, and `v2` is deployed.
fn without_a_host() -> TestCluster {
    let mut w = TestCluster::new(3);
    w.deploy("web", apart("v1"));
    w.run(secs(10));
    w.judge(3, Readiness::Lost);
    w.deploy("web", apart("v2"));
    w
}

/// `v1` runs, and `next` is deployed.
fn changing(next: ServiceSpec) -> TestCluster {
    let mut w = TestCluster::new(3);
    w.deploy("web", web("v1", 2));
    w.run(secs(10));
    w.deploy("web", next);
    w
}

fn phase(w: &TestCluster) -> (RolloutPhase, bool) {
    let rollout = w.service("web").rollout.as_ref().expect("it is rolled out");
    (rollout.phase, rollout.rollback.is_some())
}

fn reason(w: &TestCluster) -> &str {
    &w.service("web").rollout.as_ref().expect("it is rolled out").reason
}

#[test]
fn a_rollout_does_not_complete_while_its_only_replica_is_lost() {
    let mut w = without_a_host();
    w.run(secs(300));
    assert_eq!(phase(&w), (RolloutPhase::Running, false), "{:?}", w.waits());
    assert_eq!(w.waits().len(), 1);
    w.judge(3, Readiness::Ready);
    w.run(secs(60));
    assert_eq!(phase(&w), (RolloutPhase::Completed, false), "{:?}", w.waits());
    assert!(w.live("web").iter().all(|t| t.generation == 2));
}

#[test]
fn a_rollout_resumes_when_a_lost_node_returns() {
    let mut w = without_a_host();
    w.run(secs(24 * 3600));
    assert_eq!(phase(&w), (RolloutPhase::Running, false), "the release before would wait as well");
    assert_eq!(w.live("web").iter().filter(|t| t.generation == 2).count(), 2, "it stays there");
    w.judge(3, Readiness::Ready);
    w.run(secs(60));
    assert_eq!(phase(&w), (RolloutPhase::Completed, false), "{:?}", w.waits());
    assert!(w.live("web").iter().all(|t| t.generation == 2));
}

#[test]
fn a_release_without_capacity_is_rolled_back_after_ten_minutes() {
    let mut w = changing(web("v2", 100));
    w.run(secs(590));
    assert_eq!(phase(&w), (RolloutPhase::Running, false));
    w.run(secs(20));
    assert_eq!(phase(&w), (RolloutPhase::Completed, true));
    let expected_start =
        "1 of 3 replicas still waiting after 10 min: insufficient memory on 3 nodes (needs 100 GiB";
    assert!(reason(&w).starts_with(expected_start), "{}", reason(&w));
    assert_eq!(w.live("web").len(), 3);
    assert!(w.live("web").iter().all(|t| t.generation == 1), "who ran was left alone");
}

#[test]
fn a_rollback_restarts_tasks_that_were_stopped_first() {
    let mut next = web("v2", 100);
    next.update.order = Some(UpdateOrder::StopFirst);
    let mut w = changing(next);
    w.run(secs(700));
    assert_eq!(phase(&w), (RolloutPhase::Completed, true), "{}", reason(&w));
    assert_eq!(w.live("web").len(), 3);
}

#[test]
fn failure_action_applies_to_stalled_rollouts() {
    let mut next = web("v2", 100);
    next.update.failure_action = Some(FailureAction::Pause);
    let mut w = changing(next.clone());
    w.run(secs(700));
    assert_eq!(phase(&w), (RolloutPhase::Paused, false));
    w.wish(RolloutAction::Resume, &[]);
    w.run(secs(590));
    assert_eq!(phase(&w), (RolloutPhase::Running, false), "it has ten minutes again");
    w.run(secs(20));
    assert_eq!(phase(&w), (RolloutPhase::Paused, false));
    next.update.failure_action = Some(FailureAction::Continue);
    let mut w = changing(next);
    w.run(secs(24 * 3600));
    assert_eq!(phase(&w), (RolloutPhase::Running, false));
}

#[test]
fn capacity_that_appears_in_time_is_used() {
    let mut w = changing(web("v2", 20));
    w.run(secs(500));
    (1..=3).for_each(|n| {
        w.refresh(n, |f| (f.memory, f.available_memory) = (60 * GIB, 60 * GIB));
    });
    w.run(secs(60));
    assert_eq!(phase(&w), (RolloutPhase::Completed, false), "{:?}", w.waits());
}

#[test]
fn waiting_for_a_starting_dependency_is_not_a_stall() {
    let mut w = TestCluster::new(3);
    w.deploy("db", spec(1));
    w.deploy("web", web("v1", 1));
    w.run(secs(10));
    w.mute = (1..=3).map(|n| w.node(n)).collect();
    w.declare("db", image("v2", spec(1)));
    w.deploy("web", after("db", DependencyCondition::Healthy, web("v2", 1)));
    w.run(secs(3600));
    assert_eq!(phase(&w), (RolloutPhase::Running, false), "its image may be large");
    assert_eq!(w.live("web").len(), 3);
}

#[test]
fn a_replica_that_never_ran_does_not_block_completion() {
    let mut w = TestCluster::new(3);
    w.deploy("web", apart("v1"));
    w.run(secs(10));
    let mut next = apart("v2");
    next.mode = model::ServiceMode::Replicated { replicas: Some(4) };
    w.deploy("web", next);
    w.run(secs(60));
    assert_eq!(phase(&w), (RolloutPhase::Completed, false), "{:?}", w.waits());
    assert_eq!(w.waits().len(), 1);
}
