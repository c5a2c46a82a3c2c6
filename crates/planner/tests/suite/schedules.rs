//! Scheduled jobs: which times start a run, and how runs end.

use crate::test_cluster::{TestCluster, image, job, secs, spec};
use model::{
    Calendar, Command, Event, MissedRunPolicy, NodeLossPolicy, Outcome, OverlapPolicy, Readiness,
    Refusal, RemoveNode, RestartCondition, RunJob, RunResult, Schedule, ServiceMode, ServiceSpec,
    SkipReason, Task, WallTime,
};
use planner::due_schedules;

const MINUTE: i64 = 60_000;

fn each_minute(change: impl FnOnce(&mut Schedule)) -> ServiceSpec {
    let mut schedule =
        Schedule::new(Calendar { expression: "* * * * *".into(), time_zone: "UTC".into() });
    change(&mut schedule);
    ServiceSpec { schedule: Some(schedule), ..job(1, None) }
}

fn cluster(spec: ServiceSpec) -> TestCluster {
    let mut w = TestCluster::new(3);
    w.deploy("backup", spec);
    w.settle();
    w
}

/// Sets the wall clock, starts what is due, and lets the tasks start.
fn tick(w: &mut TestCluster, wall: i64) {
    w.wall = WallTime(wall);
    w.apply(Command::Plan(due_schedules(&w.state, w.wall)));
    w.settle();
}

/// Returns the scheduled minute and the result of each run.
fn runs(w: &TestCluster) -> Vec<(i64, Option<RunResult>)> {
    let runs = w.state.runs_of(w.service("backup").id);
    runs.map(|(_, run)| (run.scheduled_at.0 / MINUTE, run.result.clone())).collect()
}

fn active(w: &TestCluster) -> Vec<Task> {
    w.state.tasks.values().filter(|task| task.is_active()).cloned().collect()
}

fn exit_all(w: &mut TestCluster, code: i64) {
    for task in active(w) {
        w.exits(task.id, code);
    }
    w.settle();
}

fn skipped(w: &TestCluster) -> Vec<(i64, SkipReason)> {
    let skip = |event: &Event| match event {
        Event::RunSkipped { scheduled_at, reason, .. } => {
            Some((scheduled_at.0 / MINUTE, reason.clone()))
        }
        _ => None,
    };
    w.state.events.iter().filter_map(|record| skip(&record.event)).collect()
}

/// Marks the node of the only active task as lost, and returns the task and the node's number.
fn lose_node(w: &mut TestCluster) -> (Task, usize) {
    let task = active(w).pop().unwrap();
    let node = (1..=3).find(|n| w.node(*n) == task.node).unwrap();
    w.judge(node, Readiness::Lost);
    w.run(secs(30));
    (task, node)
}

fn unknown(node: usize) -> RunResult {
    RunResult::Unknown { node: format!("node{node}").parse().unwrap() }
}

fn run_now(w: &mut TestCluster, service: &str) -> Outcome {
    let (project, service) = ("shop".parse().unwrap(), service.parse().unwrap());
    w.apply(Command::RunJob(RunJob { project, service }))
}

#[test]
fn each_time_starts_one_run_although_two_leaders_propose_it() {
    let mut w = cluster(each_minute(|s| s.overlap = OverlapPolicy::Allow));
    tick(&mut w, MINUTE - 1);
    assert!(w.state.tasks.is_empty());
    let of_old_leader = due_schedules(&w.state, WallTime(MINUTE));
    tick(&mut w, MINUTE + 700);
    assert_eq!(w.apply(Command::Plan(of_old_leader)), Outcome::Planned { applied: 0, dropped: 1 });
    assert_eq!(runs(&w), [(1, None)]);
    let run = w.state.service_of(&active(&w)[0]);
    assert_eq!(run.name.as_str(), "backup-run-1");
    assert_eq!(run.spec().container.environment["CLUSTER_SCHEDULED_TIME"], "1970-01-01T00:01:00Z");
    exit_all(&mut w, 0);
    assert_eq!(runs(&w), [(1, Some(RunResult::Succeeded))]);
}

#[test]
fn a_failed_run_is_an_event_and_is_retried_only_on_request() {
    let failed = RunResult::Failed { reason: "exited (3)".into() };
    let mut w = cluster(each_minute(|_| {}));
    tick(&mut w, MINUTE);
    exit_all(&mut w, 3);
    w.run(secs(30));
    assert_eq!((runs(&w), w.state.tasks.len()), (vec![(1, Some(failed.clone()))], 1));
    assert_eq!(
        w.state.events.back().unwrap().event.to_string(),
        "shop/backup-run-1 failed: exited (3)"
    );
    assert!(w.waits().is_empty());

    let mut retrying = each_minute(|_| {});
    (retrying.restart.condition, retrying.restart.max_attempts) =
        (RestartCondition::OnFailure, Some(1));
    let mut w = cluster(retrying);
    tick(&mut w, MINUTE);
    exit_all(&mut w, 3);
    w.run(secs(5));
    assert_eq!(runs(&w), [(1, None)]);
    exit_all(&mut w, 3);
    assert_eq!(runs(&w), [(1, Some(failed))]);
}

#[test]
fn overlapping_runs_are_skipped_or_limited() {
    let mut w = cluster(each_minute(|_| {}));
    (1..=2).for_each(|minute| tick(&mut w, minute * MINUTE));
    let still_running = SkipReason::StillRunning("backup-run-1".parse().unwrap());
    assert_eq!((runs(&w), skipped(&w)), (vec![(1, None)], vec![(2, still_running)]));
    assert!(matches!(run_now(&mut w, "backup"), Outcome::Refused(Refusal::CannotRunJob { .. })));

    let mut w = cluster(each_minute(|s| s.overlap = OverlapPolicy::Allow));
    (1..=11).for_each(|minute| tick(&mut w, minute * MINUTE));
    assert_eq!((active(&w).len(), skipped(&w)), (10, vec![(11, SkipReason::TooManyRuns)]));
}

#[test]
fn a_replaced_run_stops_before_the_next_one_starts() {
    let mut w = cluster(each_minute(|s| s.overlap = OverlapPolicy::Replace));
    tick(&mut w, MINUTE);
    w.mute = vec![active(&w)[0].node];
    tick(&mut w, 2 * MINUTE);
    assert_eq!(runs(&w), [(1, Some(RunResult::Replaced)), (2, None)]);
    assert!(active(&w).is_empty());
    w.mute.clear();
    w.settle();
    assert_eq!(active(&w).len(), 1);
}

#[test]
fn a_run_is_stopped_at_its_deadline() {
    let mut w = cluster(each_minute(|s| s.deadline = Some(secs(20))));
    tick(&mut w, MINUTE);
    w.run(secs(19));
    assert_eq!(runs(&w), [(1, None)]);
    w.run(secs(2));
    assert_eq!(runs(&w), [(1, Some(RunResult::DeadlineExceeded))]);
    assert!(w.state.tasks.values().all(|task| task.state.has_ended()));
}

#[test]
fn an_outage_starts_at_most_one_run() {
    for (missed, seconds, expected) in [
        (MissedRunPolicy::Run, 600, vec![(180, None)]),
        (MissedRunPolicy::Skip, 59, vec![(180, None)]),
        (MissedRunPolicy::Skip, 61, vec![]),
    ] {
        let mut w = cluster(each_minute(|s| {
            (s.missed, s.calendar.expression) = (missed, "@hourly".into());
        }));
        tick(&mut w, 180 * MINUTE + seconds * 1_000);
        assert_eq!((runs(&w), skipped(&w)), (expected, vec![(60, SkipReason::Missed)]));
        assert!(due_schedules(&w.state, w.wall).is_empty());
    }
}

#[test]
fn fault_27_a_clock_that_is_set_back_repeats_no_run_and_stops_no_schedule() {
    let mut w = cluster(each_minute(|s| s.overlap = OverlapPolicy::Allow));
    // The clock is ten minutes ahead, and later a year.
    for minute in [10, 1, 10, 11, 525_600, 12, 13] {
        tick(&mut w, minute * MINUTE);
    }
    assert_eq!(runs(&w), [(10, None), (11, None), (525_600, None), (13, None)]);
}

#[test]
fn a_run_on_a_lost_node_is_unknown_until_the_node_reports() {
    let mut w = cluster(each_minute(|s| s.history = 1));
    tick(&mut w, MINUTE);
    let (task, node) = lose_node(&mut w);
    assert_eq!((runs(&w), w.state.tasks.len()), (vec![(1, Some(unknown(node)))], 1));
    tick(&mut w, 2 * MINUTE);
    let second = active(&w).pop().unwrap();
    w.exits(second.id, 0);
    w.settle();
    assert_eq!(runs(&w), [(1, Some(unknown(node))), (2, Some(RunResult::Succeeded))]);
    w.judge(node, Readiness::Ready);
    tick(&mut w, 3 * MINUTE);
    assert_eq!(skipped(&w).len(), 1, "the first run is known to be running again");
    w.exits(task.id, 0);
    w.settle();
    assert_eq!(runs(&w)[0], (1, Some(RunResult::Succeeded)));
}

#[test]
fn a_run_on_a_lost_node_is_repeated_on_request() {
    let mut w = cluster(each_minute(|s| s.on_node_loss = NodeLossPolicy::Rerun));
    tick(&mut w, MINUTE);
    let (lost, _) = lose_node(&mut w);
    let second = active(&w).pop().unwrap();
    assert_ne!(second.node, lost.node);
    w.exits(second.id, 0);
    w.settle();
    assert_eq!(runs(&w), [(1, Some(RunResult::Succeeded))]);
    assert!(active(&w).is_empty());
}

#[test]
fn a_run_on_a_removed_node_is_not_repeated() {
    let mut w = cluster(each_minute(|_| {}));
    tick(&mut w, MINUTE);
    let node = active(&w)[0].node;
    let expected = RunResult::Unknown { node: w.state.nodes[&node].name.clone() };
    assert_eq!(w.apply(Command::RemoveNode(RemoveNode { node, force: true })), Outcome::Done);
    w.run(secs(30));
    assert_eq!((runs(&w), w.state.tasks.len()), (vec![(1, Some(expected))], 0));
}

#[test]
fn the_history_keeps_the_newest_runs_with_their_tasks() {
    let mut w = cluster(each_minute(|s| s.history = 2));
    for minute in 1..=4 {
        tick(&mut w, minute * MINUTE);
        exit_all(&mut w, minute % 2);
    }
    w.run(secs(7 * 24 * 3_600));
    assert_eq!(runs(&w).iter().map(|run| run.0).collect::<Vec<_>>(), [3, 4]);
    assert_eq!((w.state.services.len(), w.state.tasks.len()), (3, 2));
    w.remove(false);
    w.settle();
    assert!(w.state.services.is_empty());
}

#[test]
fn a_global_run_ends_with_the_nodes_that_it_started_on() {
    let mut w = cluster(ServiceSpec { mode: ServiceMode::GlobalJob, ..each_minute(|_| {}) });
    tick(&mut w, MINUTE);
    assert_eq!(active(&w).len(), 3);
    exit_all(&mut w, 0);
    w.join(4, model::Role::Worker, crate::test_cluster::facts());
    w.settle();
    assert_eq!((runs(&w), w.state.tasks.len()), (vec![(1, Some(RunResult::Succeeded))], 3));
}

#[test]
fn a_suspended_job_runs_only_on_request() {
    let mut w = cluster(each_minute(|_| {}));
    w.scale("backup", 0);
    tick(&mut w, MINUTE);
    assert!(runs(&w).is_empty());
    assert!(matches!(run_now(&mut w, "backup"), Outcome::Accepted { .. }));
    w.settle();
    assert_eq!(active(&w).len(), 1);
    w.scale("backup", 1);
    assert!(due_schedules(&w.state, w.wall).is_empty(), "suspended times are not made up for");
}

#[test]
fn deploys_change_later_runs_only() {
    let mut w = cluster(spec(2));
    assert!(matches!(run_now(&mut w, "backup"), Outcome::Refused(Refusal::NotAScheduledJob(_))));
    w.wall = WallTime(10 * MINUTE + 1);
    w.deploy("backup", each_minute(|_| {}));
    tick(&mut w, 10 * MINUTE + 2);
    assert!(active(&w).is_empty(), "the replicas stop, and earlier times do not count");
    tick(&mut w, 11 * MINUTE);
    let running = active(&w);
    w.deploy("backup", image("backup:2", each_minute(|_| {})));
    w.settle();
    assert_eq!(active(&w), running);
    w.deploy("backup", spec(2));
    w.settle();
    assert_eq!((w.state.services.len(), active(&w).len()), (1, 2));
    assert!(due_schedules(&w.state, WallTime(20 * MINUTE)).is_empty());
}
