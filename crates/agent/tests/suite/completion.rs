//! Exit code 0 of a service without a restart policy: completion, unless the container was stopped.

use crate::support::*;
use agent::{ActionKind, Container, ContainerState, Input};
use model::{Assignment, RestartCondition, TaskState};

fn without_policy() -> Assignment {
    let mut spec = spec();
    spec.restart.condition = RestartCondition::UnlessCompleted;
    with_spec(1, spec)
}

fn server() -> Rig {
    let mut rig =
        Rig::ready(vec![in_state(TaskState::Running, without_policy())], vec![running(1)]);
    rig.reported_status(1);
    rig
}

fn assert_fails(mut rig: Rig, text: &str) {
    rig.pass(5_000);
    let state = rig.state(1);
    assert!(matches!(&state, TaskState::Failed { reason } if reason.contains(text)), "{state}");
}

#[test]
fn a_voluntary_exit_is_completion() {
    let mut rig = Rig::ready(vec![without_policy()], vec![container(1, ContainerState::Created)]);
    rig.done(ActionKind::Start, exited(1, 0));
    assert_eq!(rig.state(1), TaskState::Stopping);
    rig.pass(2_000);
    assert_eq!(rig.state(1), TaskState::Exited { code: 0 });
}

#[test]
fn an_exit_after_docker_stop_is_a_failure() {
    let mut rig = server();
    rig.input(Input::ContainerSignalled(running(1).id));
    rig.pass(3_000);
    rig.input(Input::ContainerChanged(exited(1, 0)));
    assert_fails(rig, "stopped through the container engine");
}

#[test]
fn an_exit_with_the_engine_is_a_failure() {
    for gap in [Input::EventsInterrupted, Input::EngineStatus { ready: false }] {
        let mut rig = server();
        rig.input(gap);
        rig.pass(3_000);
        rig.observed(vec![exited(1, 0)]);
        assert_fails(rig, "was down");
    }
}

#[test]
fn an_exit_shortly_before_the_host_goes_down_is_a_failure() {
    let mut rig = server();
    rig.input(Input::ContainerChanged(exited(1, 0)));
    rig.pass(1_000);
    assert_eq!(rig.state(1), TaskState::Stopping);
    let mut rig = rig.reborn();
    rig.view(vec![in_state(TaskState::Stopping, without_policy())]);
    rig.observed(vec![exited(1, 0)]);
    assert_fails(rig, "was down");
}

#[test]
fn an_isolated_agent_restarts_stopped_containers_but_not_completed_ones() {
    for signalled in [false, true] {
        let mut rig = server();
        rig.pass_alone(10_000);
        if signalled {
            rig.input(Input::ContainerSignalled(running(1).id));
        }
        rig.input(Input::ContainerChanged(exited(1, 0)));
        rig.pass_alone(60_000);
        assert_eq!(rig.actions.len(), usize::from(signalled));
    }
}

#[test]
fn the_delay_of_restarts_in_place_does_not_grow_after_exit_code_0() {
    let mut rig = Rig::ready(vec![in_state(TaskState::Running, task(1))], vec![running(1)]);
    rig.pass_alone(10_000);
    for started in [10, 20, 30] {
        rig.input(Input::ContainerChanged(Container { started, ..exited(1, 0) }));
        rig.pass_alone(1_000);
        rig.done(ActionKind::Start, Container { started: started + 10, ..running(1) });
    }
}
