//! What the agent reports to the leader, and how often.

use crate::support::*;
use agent::{ContainerId, Input};
use model::TaskState;

fn up(n: u64) -> model::Assignment {
    in_state(TaskState::Running, task(n))
}

#[test]
fn one_report_at_a_time_contains_only_changes() {
    let mut rig = Rig::ready(vec![up(1), up(2)], vec![running(1), running(2)]);
    let (number, report) = rig.reports.remove(0);
    assert_eq!(report.statuses.len(), 2);
    rig.input(Input::ContainerChanged(exited(1, 0)));
    assert!(rig.reports.is_empty(), "the first is not answered yet");
    rig.input(Input::ReportAnswered { number, accepted: true });
    let (_, report) = rig.reports.remove(0);
    assert_eq!(report.statuses.len(), 1);
    assert_eq!(report.statuses[0].state, TaskState::Exited { code: 0 });
}

#[test]
fn lost_and_unanswered_reports_are_repeated() {
    let mut rig = Rig::ready(vec![up(1)], vec![running(1)]);
    let (number, first) = rig.reports.remove(0);
    rig.input(Input::ReportAnswered { number, accepted: false });
    assert!(rig.reports.is_empty());
    rig.pass_alone(500);
    let (second, repeated) = rig.reports.remove(0);
    assert_eq!(repeated, first);
    assert!(second > number);
    rig.pass_alone(5_000);
    let (_, repeated) = rig.reports.remove(0);
    assert_eq!(repeated, first);
    // The answer to an abandoned report is ignored.
    rig.input(Input::ReportAnswered { number: second, accepted: true });
    rig.pass_alone(5_000);
    assert_eq!(rig.reports.len(), 1);
}

#[test]
fn a_new_session_gets_a_complete_report() {
    let mut rig = Rig::ready(vec![up(1), up(2)], vec![running(1), running(2)]);
    rig.reported_status(1);
    rig.pass(60_000);
    assert!(rig.reports.is_empty(), "nothing changed");
    rig.input(Input::SessionStarted);
    assert_eq!(rig.reports[0].1.statuses.len(), 2);
}

#[test]
fn ended_tasks_are_reported_once() {
    let ended = in_state(TaskState::Exited { code: 0 }, task(1));
    let rig = Rig::ready(vec![ended], vec![exited(1, 0)]);
    assert!(rig.reports.is_empty());
}

#[test]
fn memory_usage_alone_is_reported_periodically() {
    let mut rig = Rig::ready(vec![up(1)], vec![running(1)]);
    rig.reported_status(1);
    let used = |n: u64| Input::MemoryUsage(vec![(ContainerId("c1".into()), n << 24)]);
    rig.pass(30_000);
    rig.input(used(1));
    assert_eq!(rig.reported_status(1).unwrap().memory_used, 1 << 24);
    rig.input(used(2));
    rig.pass(29_000);
    assert!(rig.reports.is_empty());
    rig.pass(1_000);
    assert_eq!(rig.reported_status(1).unwrap().memory_used, 2 << 24);
}
