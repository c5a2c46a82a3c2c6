//! Restart policies and back-off.

use crate::test_cluster::{TestCluster, creates, secs, spec, stops};
use model::{
    Cause, Change, Readiness, RestartCondition, RestartPolicy, ServiceSpec, TaskState, Time,
};
use std::time::Duration;

fn policy(condition: RestartCondition, max_attempts: Option<u32>) -> ServiceSpec {
    let restart = RestartPolicy { condition, max_attempts, ..RestartPolicy::default() };
    ServiceSpec { restart, ..spec(1) }
}

/// Crashes the only live task. Returns the back-off.
fn crash(w: &mut TestCluster, code: i64) -> Duration {
    let task = w.live("web")[0].id;
    w.exits(task, code);
    let crashed = w.now;
    w.step();
    assert!(w.live("web").is_empty(), "the replacement waits for the back-off");
    let due = w.plan().wake_at.expect("a restart is scheduled");
    w.now = due;
    w.settle();
    due.since(crashed)
}

#[test]
fn fault_32_the_wait_doubles_to_five_minutes_and_is_forgotten_after_a_stable_run() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(1));
    w.settle();
    let waits: Vec<u64> = (0..11).map(|_| crash(&mut w, 1).as_secs()).collect();
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
    w.now = w.now + secs(60);
    assert_eq!(crash(&mut w, 1), secs(1));
}

#[test]
fn the_delay_applies_after_every_exit_with_code_0() {
    for delay in [1, 10] {
        let mut w = TestCluster::new(1);
        let mut periodic = spec(1);
        periodic.restart.delay = secs(delay);
        w.deploy("web", periodic);
        w.settle();
        let waits = [0, 0, 0, 0, 1, 1, 0].map(|code| crash(&mut w, code).as_secs());
        assert_eq!(waits, [1, 1, 1, 1, 1, 2, 1].map(|factor| factor * delay));
    }
}

#[test]
fn the_pause_of_a_periodic_service_is_no_failure() {
    let mut w = TestCluster::new(1);
    for version in ["v1", "v2"] {
        let mut periodic = crate::test_cluster::image(version, spec(1));
        periodic.restart.delay = secs(3_600);
        w.deploy("web", periodic);
        w.settle();
        w.exits(w.live("web")[0].id, 0);
        w.settle();
        assert_eq!(w.waits(), ["1: exited (0); next run in 3600 s"]);
    }
    let rollout = w.service("web").rollout.clone().unwrap();
    assert_eq!((rollout.status_text(), rollout.failures_by_slot.len()), ("completed", 0));
}

#[test]
fn the_reason_shows_the_delay_the_failures_and_the_exit() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(1));
    w.settle();
    for _ in 0..3 {
        crash(&mut w, 1);
    }
    let task = w.live("web")[0].id;
    w.exits(task, 1);
    w.step();
    assert_eq!(w.waits(), ["1: backing off 8 s after 4 failures (exited (1))"]);
}

#[test]
fn the_restart_policy_decides_which_tasks_restart() {
    let table = [
        (RestartCondition::Any, 0, None),
        (RestartCondition::Any, 1, None),
        (RestartCondition::UnlessCompleted, 1, None),
        (RestartCondition::UnlessCompleted, 0, Some("1: completed")),
        (RestartCondition::OnFailure, 1, None),
        (RestartCondition::OnFailure, 0, Some("1: completed")),
        (RestartCondition::Never, 0, Some("1: completed")),
        (
            RestartCondition::Never,
            3,
            Some("1: not restarted because of its restart policy (exited (3))"),
        ),
    ];
    for (condition, code, waits) in table {
        let mut w = TestCluster::new(1);
        w.deploy("web", policy(condition, None));
        w.settle();
        let task = w.live("web")[0].id;
        w.exits(task, code);
        w.run(secs(5));
        let waits: Vec<String> = waits.into_iter().map(str::to_owned).collect();
        assert_eq!(w.waits(), waits, "{condition:?} {code}");
        assert_eq!(w.live("web").len(), usize::from(waits.is_empty()));
    }
}

#[test]
fn the_exit_of_a_replaced_task_does_not_end_its_slot() {
    let mut w = TestCluster::new(3);
    w.deploy("web", policy(RestartCondition::OnFailure, None));
    w.settle();
    let lose = |w: &mut TestCluster, node| {
        let n = (1..=3).find(|n| w.node(*n) == node).unwrap();
        w.judge(n, Readiness::Lost);
        w.settle();
        n
    };
    let old = w.live("web")[0].clone();
    let n = lose(&mut w, old.node);
    // The node returns and reports that its engine had stopped the task.
    w.exits(old.id, 0);
    w.judge(n, Readiness::Ready);
    w.settle();
    let new = w.live("web")[0].clone();
    assert_ne!(new.node, old.node);
    lose(&mut w, new.node);
    w.run(secs(5));
    assert_eq!(w.live("web").iter().filter(|t| t.node != new.node).count(), 1, "{:?}", w.waits());
}

#[test]
fn max_attempts_limits_restarts() {
    let mut w = TestCluster::new(1);
    w.deploy("web", policy(RestartCondition::OnFailure, Some(2)));
    w.settle();
    crash(&mut w, 1);
    crash(&mut w, 1);
    let task = w.live("web")[0].id;
    w.exits(task, 1);
    w.run(secs(1_000));
    assert!(w.live("web").is_empty());
    assert_eq!(w.waits(), ["1: gave up after 2 restarts (exited (1))"]);
}

#[test]
fn a_new_generation_resets_the_restart_record() {
    let mut w = TestCluster::new(1);
    w.deploy("web", policy(RestartCondition::Never, None));
    w.settle();
    let task = w.live("web")[0].id;
    w.exits(task, 1);
    w.settle();
    assert!(w.live("web").is_empty());
    w.deploy("web", crate::test_cluster::image("web:2", policy(RestartCondition::Never, None)));
    assert_eq!(creates(&w.step()), [Cause::Update { generation: 2 }]);
}

#[test]
fn a_completed_slot_stays_completed_after_garbage_collection() {
    let mut w = TestCluster::new(1);
    w.deploy("job", policy(RestartCondition::Never, None));
    w.settle();
    let task = w.live("job")[0].id;
    w.exits(task, 0);
    w.run(secs(3 * 24 * 3600));
    assert!(w.live("job").is_empty());
    assert_eq!(w.waits(), ["1: completed"]);
}

#[test]
fn after_two_failures_on_a_node_another_one_is_preferred() {
    let mut w = TestCluster::new(2);
    w.deploy("web", spec(1));
    w.settle();
    let first = w.live("web")[0].node;
    let mut nodes = Vec::new();
    for _ in 0..8 {
        nodes.push(w.live("web")[0].node == first);
        crash(&mut w, 1);
    }
    assert_eq!(nodes, [true, true, false, false, true, true, false, false]);
}

#[test]
fn an_unhealthy_task_is_replaced_and_counts_as_a_failure() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(1));
    w.settle();
    let task = w.live("web")[0].id;
    w.report(task, TaskState::Running, false);
    let changes = w.step();
    assert_eq!(stops(&changes), [Cause::TaskUnhealthy(task)]);
    let failures = changes.iter().find_map(|c| match c {
        Change::RecordTaskEnd { consecutive_failures: failures, .. } => Some(*failures),
        _ => None,
    });
    assert_eq!(failures, Some(1));
    assert_eq!(w.waits(), ["1: backing off 1 s after 1 failure (unhealthy)"]);
    w.now = w.now + secs(1);
    assert_eq!(creates(&w.step()), [Cause::TaskUnhealthy(task)]);
    w.run(secs(10));
    assert_eq!(w.live("web").len(), 1);
}

/// All replicas fail their health checks at once, as on overloaded nodes or without their database.
#[test]
fn if_all_health_checks_fail_half_of_the_replicas_keep_running() {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(6));
    w.settle();
    let unhealthy = w.live("web").iter().map(|t| t.id).collect::<Vec<_>>();
    for task in &unhealthy {
        w.report(*task, TaskState::Running, false);
    }
    assert_eq!(stops(&w.step()).len(), 3);
    assert_eq!(stops(&w.step()), [], "the stopped replicas are not replaced yet");
    w.run(secs(30));
    assert!(
        w.live("web").iter().all(|t| t.is_serving() && !unhealthy.contains(&t.id)),
        "every unhealthy task was replaced"
    );
    for task in w.live("web").iter().map(|t| t.id).collect::<Vec<_>>() {
        w.report(task, TaskState::Running, false);
    }
    assert_eq!([stops(&w.step()).len(), stops(&w.step()).len()], [3, 0], "half keep running again");
}

/// Tasks on unreachable nodes serve no traffic.
#[test]
fn unreachable_replicas_do_not_count_as_running() {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(4));
    w.settle();
    let lost = w.node(2);
    w.judge(2, Readiness::Lost);
    w.settle();
    let here: Vec<_> = w.live("web").iter().filter(|t| t.node != lost).map(|t| t.id).collect();
    assert_eq!(here.len(), 4);
    for task in here {
        w.report(task, TaskState::Running, false);
    }
    assert_eq!([stops(&w.step()).len(), stops(&w.step()).len()], [2, 0]);
}

/// The remaining replica has all the load and may be too slow for its health check.
#[test]
fn the_last_running_replica_stays_if_the_other_cannot_start() {
    let mut w = TestCluster::new(2);
    let mut two = spec(2);
    two.placement.max_replicas_per_node = Some(1);
    w.deploy("web", two);
    w.run(secs(600));
    w.judge(2, Readiness::Lost);
    w.settle();
    let left = w.node(1);
    let left = w.live("web").iter().find(|t| t.node == left).unwrap().id;
    w.report(left, TaskState::Running, false);
    assert_eq!(stops(&w.step()), []);
}

/// The task on the drained node stops anyway, so the other task must stay, in either planning order.
#[test]
fn unhealthy_tasks_on_drained_nodes_do_not_count_as_running() {
    for drained in [1, 2] {
        let mut w = TestCluster::new(2);
        w.deploy("web", spec(2));
        w.run(secs(600));
        w.set(drained, model::Availability::Drain);
        for task in w.live("web") {
            w.report(task.id, TaskState::Running, false);
        }
        let left = w.node(3 - drained);
        w.step();
        assert!(w.live("web").iter().any(|t| t.node == left), "with {drained} drained");
    }
}

#[test]
fn a_returning_unhealthy_task_is_kept_like_any_other() {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(2));
    w.run(secs(600));
    let old = w.live("web")[0].clone();
    let n = (1..=3).find(|n| w.node(*n) == old.node).unwrap();
    w.judge(n, Readiness::Lost);
    w.settle();
    let next = w.live("web").into_iter().find(|t| t.slot == old.slot && t.id != old.id).unwrap();
    w.exits(next.id, 1);
    w.run(secs(10));
    w.judge(n, Readiness::Ready);
    w.run(secs(600));
    assert!(
        w.live("web").iter().any(|t| t.id == old.id),
        "the task that was healthy longest stays"
    );
    let other = w.live("web").into_iter().find(|t| t.slot != old.slot).unwrap();
    w.report(other.id, TaskState::Running, false);
    assert_eq!(stops(&w.step()), [Cause::TaskUnhealthy(other.id)]);
    w.report(old.id, TaskState::Running, false);
    assert_eq!(stops(&w.step()), []);
}

#[test]
fn removed_slots_do_not_keep_unhealthy_tasks_running() {
    let mut w = TestCluster::new(2);
    w.deploy("web", spec(10));
    w.settle();
    w.scale("web", 4);
    w.settle();
    let unhealthy = w.live("web")[0].id;
    w.report(unhealthy, TaskState::Running, false);
    assert_eq!(stops(&w.step()), [Cause::TaskUnhealthy(unhealthy)]);
}

#[test]
fn a_missing_replica_keeps_unhealthy_tasks_for_a_limited_time() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(2));
    w.settle();
    let unhealthy = w.live("web").iter().map(|t| t.id).collect::<Vec<_>>();
    w.report(unhealthy[0], TaskState::Running, false);
    assert_eq!(stops(&w.step()), [Cause::TaskUnhealthy(unhealthy[0])]);
    w.report(unhealthy[1], TaskState::Running, false);
    // No task exits, and no other event arrives.
    let mut stopped = Vec::new();
    for _ in 0..150 {
        stopped.extend(stops(&w.step()));
        w.now = w.now + secs(1);
    }
    assert_eq!(stopped, [Cause::TaskUnhealthy(unhealthy[1])]);
}

#[test]
fn an_unhealthy_task_stays_if_its_policy_forbids_restarts() {
    let mut w = TestCluster::new(1);
    w.deploy("web", policy(RestartCondition::Never, None));
    w.settle();
    let task = w.live("web")[0].id;
    w.report(task, TaskState::Running, false);
    w.run(secs(100));
    assert_eq!(w.live("web").len(), 1);
}

#[test]
fn ended_tasks_are_deleted_by_number_and_age() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(1));
    w.settle();
    for _ in 0..6 {
        crash(&mut w, 1);
    }
    let ended = |w: &TestCluster| w.state.tasks.values().filter(|t| t.state.has_ended()).count();
    assert_eq!(ended(&w), 2);
    w.run(secs(25 * 3600));
    assert_eq!(ended(&w), 0);
    assert_eq!(w.live("web").len(), 1);
}

#[test]
fn a_back_off_survives_a_change_of_leader() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(1));
    w.settle();
    crash(&mut w, 1);
    let task = w.live("web")[0].id;
    w.exits(task, 1);
    w.step();
    // Another planner without any memory sees the same state.
    let due = planner::plan(&w.state.clone().with_indexes(), w.now, &w.settings).wake_at;
    assert_eq!(due, Some(w.now + secs(2)));
    assert!(due > Some(Time::ZERO));
}

#[test]
fn a_job_with_two_tasks_completes_once() {
    let mut w = TestCluster::new(3);
    w.deploy("job", policy(RestartCondition::Never, None));
    w.run(secs(10));
    let first = w.live("job")[0].clone();
    let n = (1..=3).find(|n| w.node(*n) == first.node).unwrap();
    w.judge(n, model::Readiness::Lost);
    w.run(secs(10));
    w.judge(n, model::Readiness::Ready);
    w.run(secs(10));
    assert_eq!(w.live("job"), [w.state.tasks[&first.id].clone()], "the replacement is stopped");
    w.exits(first.id, 0);
    w.run(secs(1_000));
    assert!(w.live("job").is_empty());
    assert_eq!(w.waits(), ["1: completed"]);
}

#[test]
fn the_latest_exit_determines_the_back_off() {
    let mut w = TestCluster::new(2);
    w.deploy("web", spec(1));
    w.settle();
    let first = w.live("web")[0].clone();
    let home = (1..=2).find(|n| w.node(*n) == first.node).expect("the node of the first task");
    w.judge(home, Readiness::Lost);
    w.settle();
    w.judge(home, Readiness::Ready);
    let second = w.live("web").into_iter().find(|t| t.id != first.id).expect("its successor");
    w.exits(second.id, 1);
    w.now = w.now + secs(5);
    w.exits(first.id, 1);
    w.step();
    assert_eq!(w.waits(), ["1: backing off 1 s after 2 failures (exited (1))"]);
}
