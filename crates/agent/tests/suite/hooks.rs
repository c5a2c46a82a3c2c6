//! `post_start` and `pre_stop` hooks.

use crate::support::*;
use agent::{
    Action, ActionKind, ActionResult, Agent, Container, ContainerState, Event, HookStage, Input,
    Settings,
};
use model::{Assignment, Hook, ServiceSpec, TaskState};
use std::time::Duration;

fn hook(name: &str) -> Hook {
    Hook { command: vec![name.into()], ..Hook::default() }
}

fn hooked(post_start: &[&str], pre_stop: &[&str]) -> ServiceSpec {
    let mut spec = spec();
    spec.container.hooks.post_start = post_start.iter().map(|n| hook(n)).collect();
    spec.container.hooks.pre_stop = pre_stop.iter().map(|n| hook(n)).collect();
    spec
}

fn task_with(post_start: &[&str], pre_stop: &[&str]) -> Assignment {
    with_spec(1, hooked(post_start, pre_stop))
}

fn ended(code: i64, output: &str) -> ActionResult {
    ActionResult::CommandExited { code: Some(code), output: output.into() }
}

/// Completes the only action, which prepares the command `name`.
fn prepare(rig: &mut Rig, name: &str, exec: &str) {
    let action = rig.only(ActionKind::PrepareHook);
    let Action::PrepareHook { hook, .. } = &action else { unreachable!("it is of that kind") };
    assert_eq!(hook.command, [name]);
    rig.input(Input::ActionFinished { action, result: ActionResult::HookPrepared(exec.into()) });
}

/// Simulates a killed daemon that restores its last snapshot.
fn reborn(rig: &Rig) -> Rig {
    let kept = rig.kept.clone().expect("something was kept");
    Rig::with(Agent::restore(NODE, cluster(), Settings::default(), kept))
}

#[test]
fn a_task_is_running_after_its_post_start_hooks() {
    let mut rig = Rig::ready(vec![task_with(&["one", "two"], &[])], vec![running(1)]);
    assert_eq!(rig.state(1), TaskState::Starting);
    prepare(&mut rig, "one", "e1");
    rig.end(ActionKind::RunHook, ended(0, "fine"));
    prepare(&mut rig, "two", "e2");
    rig.end(ActionKind::RunHook, ended(0, ""));
    rig.idle();
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Running, true));
}

#[test]
fn a_failed_post_start_hook_fails_the_task() {
    let mut rig = Rig::ready(vec![task_with(&["one", "two"], &[])], vec![running(1)]);
    prepare(&mut rig, "one", "e1");
    rig.end(ActionKind::RunHook, ended(3, "no such\ntable\n"));
    rig.done(ActionKind::Stop, exited(1, 143));
    rig.idle();
    let reason = "post_start failed with exit code 3: no such | table".into();
    assert_eq!(rig.state(1), TaskState::Failed { reason });
}

#[test]
fn a_post_start_hook_that_cannot_run_fails_the_task() {
    let mut rig = Rig::ready(vec![task_with(&["one"], &[])], vec![running(1)]);
    rig.end(ActionKind::PrepareHook, ActionResult::PermanentFailure("no such user".into()));
    rig.done(ActionKind::Stop, exited(1, 143));
    let reason = "failed to run post_start: no such user".into();
    assert_eq!(rig.state(1), TaskState::Failed { reason });
}

#[test]
fn the_exec_id_of_a_hook_is_saved_before_it_runs() {
    let mut rig = Rig::ready(vec![task_with(&["one", "two"], &[])], vec![running(1)]);
    prepare(&mut rig, "one", "e1");
    // The daemon is killed while the hook runs. The next one waits for the same hook.
    let mut rig = reborn(&rig);
    rig.view(vec![task_with(&["one", "two"], &[])]);
    rig.observed(vec![running(1)]);
    let action = rig.only(ActionKind::RunHook);
    assert!(matches!(&action, Action::RunHook { exec, .. } if exec == "e1"));
    rig.input(Input::ActionFinished { action, result: ended(0, "") });
    // The daemon is killed after the hook ended. The next hook is due.
    let mut rig = reborn(&rig);
    rig.view(vec![task_with(&["one", "two"], &[])]);
    rig.observed(vec![running(1)]);
    prepare(&mut rig, "two", "e2");
}

#[test]
fn hooks_of_a_running_task_do_not_run_again_without_a_snapshot() {
    let task = in_state(TaskState::Running, task_with(&["one"], &[]));
    let mut rig = Rig::ready(vec![task], vec![running(1)]);
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Running);
}

#[test]
fn a_hook_with_an_unknown_exit_code_is_not_repeated() {
    let mut rig = Rig::ready(vec![task_with(&["one"], &[])], vec![running(1)]);
    prepare(&mut rig, "one", "e1");
    rig.end(ActionKind::RunHook, ActionResult::CommandExited { code: None, output: String::new() });
    rig.only(ActionKind::Stop);
}

#[test]
fn hooks_end_with_their_container() {
    let mut rig = Rig::ready(vec![task_with(&["one"], &[])], vec![running(1)]);
    prepare(&mut rig, "one", "e1");
    rig.end(ActionKind::RunHook, ActionResult::Succeeded(Some(exited(1, 7))));
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Exited { code: 7 });
}

#[test]
fn a_restart_in_place_runs_the_hooks_again() {
    let mut rig = Rig::ready(vec![task_with(&["one"], &[])], vec![running(1)]);
    prepare(&mut rig, "one", "e1");
    rig.end(ActionKind::RunHook, ended(0, ""));
    rig.pass_alone(10_000);
    rig.input(Input::ContainerChanged(exited(1, 1)));
    rig.pass_alone(20_000);
    let mut again = running(1);
    again.started = 20;
    rig.done(ActionKind::Start, again);
    prepare(&mut rig, "one", "e2");
}

#[test]
fn pre_stop_hooks_run_first_and_use_the_grace_period() {
    let run = in_state(TaskState::Running, task_with(&[], &["one", "two"]));
    let mut rig = Rig::ready(vec![run.clone()], vec![running(1)]);
    rig.idle();
    rig.view(vec![stopped(run)]);
    assert_eq!(rig.state(1), TaskState::Stopping);
    prepare(&mut rig, "one", "e1");
    rig.pass(3_000);
    rig.end(ActionKind::RunHook, ended(4, "ignored"));
    let reason = "pre_stop failed with exit code 4: ignored".to_owned();
    assert!(rig.events.contains(&Event::HookFailed { task: id(1), reason }));
    prepare(&mut rig, "two", "e2");
    rig.end(ActionKind::RunHook, ended(0, ""));
    let stop = rig.only(ActionKind::Stop);
    assert!(
        matches!(stop, Action::Stop { grace_period, .. } if grace_period == Duration::from_secs(7))
    );
}

#[test]
fn a_slow_pre_stop_hook_does_not_prevent_the_stop() {
    let run = in_state(TaskState::Running, task_with(&[], &["one"]));
    let mut rig = Rig::ready(vec![run.clone()], vec![running(1)]);
    rig.view(vec![stopped(run)]);
    prepare(&mut rig, "one", "e1");
    let hook = rig.only(ActionKind::RunHook);
    rig.pass(9_500);
    rig.idle();
    rig.pass(1_000);
    let stop = rig.only(ActionKind::Stop);
    assert!(
        matches!(stop, Action::Stop { grace_period, .. } if grace_period == Duration::from_secs(1))
    );
    rig.input(Input::ActionFinished {
        action: stop,
        result: ActionResult::Succeeded(Some(exited(1, 0))),
    });
    rig.input(Input::ActionFinished {
        action: hook,
        result: ActionResult::Succeeded(Some(exited(1, 0))),
    });
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Exited { code: 0 });
}

#[test]
fn the_wait_for_pre_stop_hooks_ends_without_a_manager() {
    let run = in_state(TaskState::Running, task_with(&[], &["one"]));
    let mut rig = Rig::ready(vec![run.clone()], vec![running(1)]);
    rig.view(vec![stopped(run)]);
    prepare(&mut rig, "one", "e1");
    rig.only(ActionKind::RunHook);
    rig.pass_alone(60_000);
    rig.only(ActionKind::Stop);
}

#[test]
fn a_task_can_be_stopped_during_its_post_start_hooks() {
    let run = task_with(&["one"], &["last"]);
    let mut rig = Rig::ready(vec![run.clone()], vec![running(1)]);
    prepare(&mut rig, "one", "e1");
    let hook = rig.only(ActionKind::RunHook);
    rig.view(vec![stopped(run)]);
    rig.idle();
    rig.input(Input::ActionFinished { action: hook, result: ended(0, "") });
    let action = rig.only(ActionKind::PrepareHook);
    assert!(matches!(action, Action::PrepareHook { stage: HookStage::PreStop, .. }));
}

#[test]
fn hooks_do_not_run_in_a_container_that_never_started() {
    let run = task_with(&["one"], &["last"]);
    let mut rig = Rig::ready(vec![run.clone()], vec![container(1, ContainerState::Created)]);
    rig.only(ActionKind::Start);
    rig.view(vec![stopped(run)]);
    rig.idle();
}

#[test]
fn hooks_wait_until_the_start_time_is_known() {
    let listed = Container { started: 0, ..running(1) };
    let mut rig = Rig::ready(vec![task_with(&["first"], &[])], vec![listed]);
    rig.idle();
    rig.observed(vec![running(1)]);
    rig.only(ActionKind::PrepareHook);
}
