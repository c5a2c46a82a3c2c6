//! Operation without a confirmed view, and after a restart of the daemon or the engine.

use crate::support::*;
use agent::{
    Action, ActionKind, ActionResult, Agent, Container, ContainerState, Event, Input, Settings,
};
use model::{ClusterId, NodeId, RestartCondition, ServiceMode, TaskState, VolumeKey};
use std::sync::Arc;
use std::time::Duration;

fn up(task: model::Assignment) -> model::Assignment {
    in_state(TaskState::Running, task)
}

/// A restarted agent whose view was confirmed once and that reaches no manager.
fn alone(tasks: Vec<model::Assignment>) -> Rig {
    Rig::ready(tasks, vec![]).reborn()
}

#[test]
fn fault_17_what_runs_is_adopted_and_nothing_else_happens() {
    let mut rig = alone(vec![up(task(1)), task(2), stopped(task(3))]);
    rig.observed(vec![running(1), running(9), container(2, ContainerState::Created)]);
    rig.pass_alone(60_000);
    rig.idle();
    rig.view(vec![up(task(1)), task(2)]);
    let kinds: Vec<ActionKind> = rig.actions.iter().map(agent::Action::kind).collect();
    assert_eq!(kinds, [ActionKind::Start, ActionKind::Stop], "task 2 goes on, the orphan goes");
}

#[test]
fn nothing_is_reported_before_the_containers_are_listed() {
    let mut rig = alone(vec![up(task(1))]);
    rig.view(vec![up(task(1))]);
    rig.pass(10_000);
    assert!(rig.reports.is_empty(), "silence, not bad health: {:?}", rig.reports);
    rig.observed(vec![running(1)]);
    assert!(rig.reported_status(1).unwrap().healthy);
}

#[test]
fn fault_16_nothing_is_created_or_removed_after_confirmation_ran_out() {
    let mut rig = Rig::ready(vec![], vec![]);
    rig.pass_alone(2_001);
    assert!(!rig.agent.is_view_confirmed(rig.now));
    rig.observed(vec![exited(9, 0)]);
    rig.idle();
    rig.input(Input::ViewConfirmed { age: Duration::from_millis(2_001) });
    rig.idle();
    rig.input(Input::ViewConfirmed { age: Duration::from_millis(500) });
    rig.only(ActionKind::Remove);
}

#[test]
fn an_isolated_agent_restarts_a_crashed_task_after_five_seconds() {
    let mut rig = Rig::ready(vec![up(task(1))], vec![running(1)]);
    rig.reported_status(1);
    rig.pass_alone(2_500);
    rig.input(Input::ContainerChanged(exited(1, 1)));
    rig.pass_alone(2_499);
    rig.idle();
    assert!(!rig.reported_status(1).unwrap().healthy);
    rig.pass_alone(1);
    assert!(rig.events.contains(&Event::Isolated));
    let mut second = running(1);
    second.started = 20;
    rig.done(ActionKind::Start, second);
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Running, true));
    assert_eq!(status.restarts_in_place, 1);
    assert_eq!(rig.reborn().agent.snapshot().unwrap().restarts_in_place, [(id(1), 1)]);
}

#[test]
fn restarts_in_place_back_off() {
    let mut rig = Rig::ready(vec![up(task(1))], vec![running(1)]);
    rig.pass_alone(10_000);
    let mut started = 10;
    for wait in [1_000, 2_000, 4_000] {
        let mut crashed = exited(1, 1);
        crashed.started = started;
        rig.input(Input::ContainerChanged(crashed));
        rig.pass_alone(wait - 1);
        rig.idle();
        rig.pass_alone(1);
        started += 10;
        let mut next = running(1);
        next.started = started;
        rig.done(ActionKind::Start, next);
    }
    // After a stable run, the next crash counts as the first.
    rig.pass_alone(60_000);
    let mut crashed = exited(1, 1);
    crashed.started = started;
    rig.input(Input::ContainerChanged(crashed));
    rig.pass_alone(1_000);
    rig.only(ActionKind::Start);
}

#[test]
fn tasks_with_volumes_and_jobs_are_not_restarted_in_place() {
    let mut never = spec();
    never.restart.condition = RestartCondition::Never;
    let mut on_failure = spec();
    on_failure.restart.condition = RestartCondition::OnFailure;
    let mut spent = spec();
    spent.restart.max_attempts = Some(0);
    let mut job = spec();
    job.mode = ServiceMode::GlobalJob;
    let tasks = vec![
        up(stateful(1)),
        up(with_spec(2, never)),
        up(with_spec(3, on_failure)),
        up(with_spec(4, spent)),
        stopped(up(task(5))),
        in_state(TaskState::Exited { code: 1 }, task(6)),
        up(with_spec(7, job)),
    ];
    let mut rig = alone(tasks);
    rig.observed((1..=7).map(|n| exited(n, i64::from(n != 3))).collect());
    rig.pass_alone(600_000);
    rig.idle();
}

#[test]
fn a_crash_is_reported_once_a_view_is_confirmed() {
    let mut rig = Rig::ready(vec![up(stateful(1))], vec![running(1)]);
    rig.pass_alone(60_000);
    rig.input(Input::ContainerChanged(exited(1, 9)));
    rig.reported_status(1);
    rig.input(Input::SessionStarted);
    rig.view(vec![up(stateful(1))]);
    assert!(rig.events.contains(&Event::ViewConfirmed));
    assert_eq!(rig.state(1), TaskState::Exited { code: 9 });
}

#[test]
fn a_session_does_not_confirm_the_view_before_sending_one() {
    let mut rig = Rig::ready(vec![], vec![]);
    rig.input(Input::SessionStarted);
    rig.input(Input::ViewConfirmed { age: Duration::ZERO });
    assert!(!rig.agent.is_view_confirmed(rig.now));
}

#[test]
fn foreign_and_older_views_are_rejected() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    rig.actions.clear();
    let good = view(50, vec![up(task(1))], vec![]);
    rig.input(Input::View { view: Arc::new(good.clone()), age: Duration::ZERO });
    let mut foreign = good.clone();
    (foreign.index, foreign.cluster_id) = (60, ClusterId("other".into()));
    let mut other = good.clone();
    (other.index, other.node) = (60, NodeId(8));
    let mut old = good.clone();
    old.index = 49;
    for (bad, words) in [(foreign, "cluster other"), (other, "for node 8"), (old, "index 49")] {
        rig.events.clear();
        rig.input(Input::View { view: Arc::new(bad), age: Duration::ZERO });
        assert!(
            matches!(&rig.events[..], [Event::ViewRejected { reason }] if reason.contains(words)),
            "{:?}",
            rig.events
        );
        assert!(!rig.agent.is_view_confirmed(rig.now), "its sender cannot be trusted to confirm");
        assert_eq!(rig.agent.view().unwrap().index, 50);
    }
    // The same after a restart as before it.
    let mut reborn = rig.reborn();
    let old = Arc::new(view(49, vec![], vec![]));
    reborn.input(Input::View { view: old, age: Duration::ZERO });
    assert!(matches!(reborn.events[..], [Event::ViewRejected { .. }]));
}

#[test]
fn a_snapshot_is_bound_to_its_node_and_contains_no_login() {
    let mut secret = task(1);
    secret.logins.insert("docker.io".into(), model::RegistryLogin(b"secret".to_vec()));
    let rig = Rig::ready(vec![secret], vec![]);
    let snapshot = rig.agent.snapshot().unwrap();
    assert!(snapshot.view.tasks[0].logins.is_empty());
    let text = serde_json::to_string(&snapshot).unwrap();
    assert_eq!(serde_json::from_str::<agent::Snapshot>(&text).unwrap(), snapshot);
    let other = Agent::restore(NodeId(8), cluster(), Settings::default(), snapshot);
    assert!(other.view().is_none());
}

#[test]
fn an_unresponsive_engine_gets_no_actions_until_it_is_listed() {
    let mut rig = Rig::ready(vec![task(1), task(2)], vec![]);
    let second = rig.actions.remove(1);
    rig.end(ActionKind::Create, ActionResult::EngineTimeout("no answer within 60 s".into()));
    assert!(!rig.agent.engine_ready());
    assert_eq!(rig.resyncs, 1);
    rig.pass(10_000);
    rig.idle();
    assert!(rig.resyncs >= 3, "it is asked again and again");
    rig.input(Input::EngineStatus { ready: true });
    rig.idle();
    // The first container was created after all. The result for the second is still to come.
    rig.observed(vec![container(1, ContainerState::Created)]);
    rig.done(ActionKind::Start, running(1));
    let result = ActionResult::Succeeded(Some(container(2, ContainerState::Created)));
    rig.input(Input::ActionFinished { action: second, result });
    rig.only(ActionKind::Start);
}

#[test]
fn a_missing_container_is_inspected_before_it_counts_as_removed() {
    let mut rig = Rig::ready(vec![up(task(1))], vec![running(1)]);
    rig.observed(vec![]);
    rig.done(ActionKind::Inspect, running(1));
    rig.idle();
    rig.observed(vec![]);
    rig.end(ActionKind::Inspect, ActionResult::Succeeded(None));
    let gone = TaskState::Failed { reason: "container removed".into() };
    assert_eq!(rig.state(1), gone);
    rig.pass(60_000);
    rig.idle();
}

#[test]
fn a_removed_container_is_not_recreated_for_the_same_task() {
    let gone = TaskState::Failed { reason: "container removed".into() };
    let mut rig = Rig::ready(vec![task(1)], vec![running(1)]);
    rig.input(Input::ContainerRemoved(agent::ContainerId("c1".into())));
    assert_eq!(rig.state(1), gone);
    // The container was removed while the daemon was down.
    let mut rig = alone(vec![up(task(1))]);
    rig.view(vec![up(task(1))]);
    rig.observed(vec![]);
    assert_eq!(rig.state(1), gone);
    rig.pass(60_000);
    rig.idle();
}

#[test]
fn an_older_observation_does_not_replace_a_newer_one() {
    let mut rig = Rig::ready(vec![up(task(1))], vec![running(1)]);
    rig.input(Input::ContainerChanged(exited(1, 1)));
    rig.reported_status(1);
    rig.observed(vec![running(1)]);
    rig.idle();
    assert!(rig.reports.is_empty());
}

#[test]
fn orphans_are_removed_and_foreign_containers_stay() {
    let mut foreign = running(2);
    foreign.cluster = ClusterId("other".into());
    let mut rig = Rig::ready(vec![], vec![running(1), foreign]);
    rig.done(ActionKind::Stop, exited(1, 0));
    rig.end(ActionKind::Remove, ActionResult::Succeeded(None));
    rig.end(ActionKind::RemoveNetworks, ActionResult::Succeeded(None));
    rig.pass(60_000);
    rig.idle();
}

#[test]
fn of_duplicate_containers_the_oldest_running_one_stays() {
    let mut older = exited(1, 0);
    (older.id.0, older.created) = ("a".into(), 1);
    let mut old = running(1);
    (old.id.0, old.created) = ("b".into(), 2);
    let mut new = running(1);
    (new.id.0, new.created) = ("c".into(), 3);
    let mut rig = Rig::ready(vec![up(task(1))], vec![older, old.clone(), new.clone()]);
    rig.end(ActionKind::Remove, ActionResult::Succeeded(None));
    new.state = ContainerState::Exited { code: 0, out_of_memory: false };
    rig.done(ActionKind::Stop, new);
    rig.end(ActionKind::Remove, ActionResult::Succeeded(None));
    rig.idle();
    assert_eq!(rig.agent.container_of(id(1)), Some(&old.id));
}

#[test]
fn unused_volumes_are_deleted_on_request() {
    let key = VolumeKey { project: "shop".parse().unwrap(), volume: "data".parse().unwrap() };
    let mut rig = Rig::ready(vec![stateful(1)], vec![running(1)]);
    let ended = in_state(TaskState::Exited { code: 0 }, stopped(stateful(1)));
    rig.view_with(vec![ended], vec![key.clone()]);
    rig.done(ActionKind::Stop, exited(1, 0));
    rig.idle();
    rig.view_with(vec![], vec![key.clone()]);
    rig.reported_status(1);
    rig.end(ActionKind::Remove, ActionResult::Succeeded(None));
    rig.actions.retain(|a| a.kind() == ActionKind::RemoveVolume);
    rig.end(ActionKind::RemoveVolume, ActionResult::Succeeded(None));
    let (number, report) = rig.reports.pop().unwrap();
    assert_eq!(report.deleted_volumes, std::slice::from_ref(&key));
    // A lost report is repeated. A committed one is forgotten.
    rig.input(Input::ReportAnswered { number, accepted: false });
    rig.pass(500);
    let (number, report) = rig.reports.pop().unwrap();
    assert_eq!(report.deleted_volumes, [key]);
    rig.view(vec![]);
    rig.input(Input::ReportAnswered { number, accepted: true });
    rig.pass(60_000);
    assert!(
        rig.reports.is_empty() && !rig.actions.iter().any(|a| a.kind() == ActionKind::RemoveVolume)
    );
}

#[test]
fn deleting_a_volume_waits_only_for_tasks_that_mount_it() {
    let key = VolumeKey { project: "shop".parse().unwrap(), volume: "data".parse().unwrap() };
    let removals =
        |rig: &Rig| rig.actions.iter().filter(|a| a.kind() == ActionKind::RemoveVolume).count();
    let mut rig = Rig::ready(vec![up(task(2)), up(stateful(3))], vec![running(2), running(3)]);
    rig.view_with(vec![up(task(2)), up(stateful(3))], vec![key.clone()]);
    rig.pass(10_000);
    assert_eq!(removals(&rig), 0, "task 3 mounts it");
    rig.view_with(vec![up(task(2))], vec![key.clone()]);
    rig.done(ActionKind::Stop, exited(3, 0));
    assert_eq!(removals(&rig), 0, "its container is still there, and who knows what it mounts");
    rig.end(ActionKind::Remove, ActionResult::Succeeded(None));
    let removal = rig.only(ActionKind::RemoveVolume);
    assert!(matches!(removal, Action::RemoveVolume { volume, .. } if volume == key));
}

#[test]
fn a_restarted_daemon_does_not_restart_ended_tasks() {
    let mut rig = Rig::ready(vec![up(task(1))], vec![running(1)]);
    rig.reported_status(1);
    rig.input(Input::ContainerChanged(exited(1, 1)));
    assert!(rig.reported_status(1).unwrap().state.has_ended());
    let mut rig = rig.reborn();
    rig.observed(vec![exited(1, 1)]);
    rig.pass_alone(60_000);
    rig.idle();
}

#[test]
fn a_listed_state_counts_until_the_container_is_inspected() {
    let listed = |container| Container { started: 0, ..container };
    let mut rig = Rig::ready(vec![up(task(1)), up(task(2))], vec![running(1), running(2)]);
    rig.reported_status(1);
    rig.observed(vec![listed(exited(1, 0)), running(2)]);
    rig.idle();
    assert!(rig.reported_status(1).is_none(), "the container was inspected before");
    rig.observed(vec![listed(exited(1, 0)), exited(2, 1)]);
    assert_eq!(rig.state(2), TaskState::Exited { code: 1 }, "the other tasks are reported");
    // A daemon that has never listed the containers neither stops one nor creates another.
    let mut rig = alone(vec![up(task(1))]);
    rig.observed(vec![listed(running(1))]);
    rig.view(vec![up(task(1))]);
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Running);
}
