//! Retention of one-off runs.

use crate::test_cluster::{TestCluster, secs, spec};
use model::limits::ENDED_TASK_RETENTION;
use model::{Command, Outcome, RemoveOneOff, RunOneOff, Service, TaskId};

/// A service with a one-off run that has been placed.
fn cluster_with_one_off() -> (TestCluster, TaskId) {
    let mut w = TestCluster::new(3);
    w.deploy("web", spec(2));
    w.settle();
    let run = Command::RunOneOff(RunOneOff::new(
        "shop".parse().unwrap(),
        "web".parse().unwrap(),
        "mine".parse().unwrap(),
    ));
    assert!(matches!(w.apply(run), Outcome::Accepted { .. }));
    w.settle();
    let id = one_off(&w).expect("the one-off service exists").id;
    let tasks: Vec<TaskId> = w.state.tasks_of(id).map(|t| t.id).collect();
    assert_eq!(tasks.len(), 1);
    (w, tasks[0])
}

fn one_off(w: &TestCluster) -> Option<&Service> {
    w.state.services.values().find(|s| s.name.as_str() == "mine")
}

#[test]
fn a_one_off_run_is_deleted_a_day_after_its_end() {
    for code in [0, 3] {
        let (mut w, task) = cluster_with_one_off();
        w.run(secs(600));
        w.exits(task, code);
        w.run(ENDED_TASK_RETENTION.saturating_sub(secs(1)));
        assert!(w.state.tasks.contains_key(&task), "the task is kept for its logs");
        assert!(one_off(&w).is_some_and(|s| !s.removing));
        w.run(secs(1));
        assert!(one_off(&w).is_none() && !w.state.tasks.contains_key(&task));
        assert_eq!(w.live("web").len(), 2, "the replicas of the service remain");
        // Its name can be used again.
        let run = w.state.one_offs_of(&"shop".parse().unwrap()).count();
        assert_eq!(run, 0);
    }
}

#[test]
fn a_running_one_off_task_never_expires() {
    let (mut w, task) = cluster_with_one_off();
    w.run(ENDED_TASK_RETENTION * 3);
    assert!(w.state.tasks[&task].is_active());
    w.exits(task, 0);
    w.run(ENDED_TASK_RETENTION / 2);
    assert!(one_off(&w).is_some(), "retention starts at the task's exit");
}

#[test]
fn a_removed_one_off_run_is_deleted_at_once() {
    let (mut w, task) = cluster_with_one_off();
    w.exits(task, 0);
    let (project, name) = ("shop".parse().unwrap(), "mine".parse().unwrap());
    w.apply(Command::RemoveOneOff(RemoveOneOff { project, name }));
    w.settle();
    assert!(one_off(&w).is_none() && !w.state.tasks.contains_key(&task));
}
