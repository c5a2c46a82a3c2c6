//! The lifecycle of a task from its assignment to its end.

use crate::support::*;
use agent::{Action, ActionKind, ActionResult, Container, ContainerState, Event, Health, Input};
use model::{
    Assignment, NetworkAttachment, PortMode, PullPolicy, ServiceMode, ServiceSpec, TaskState,
};

fn again(why: &str) -> ActionResult {
    ActionResult::TemporaryFailure(why.into())
}

fn never(why: &str) -> ActionResult {
    ActionResult::PermanentFailure(why.into())
}

fn failed(reason: &str) -> TaskState {
    TaskState::Failed { reason: reason.into() }
}

/// The result of a startup health check.
fn check(code: i64) -> ActionResult {
    ActionResult::CommandExited { code: Some(code), output: String::new() }
}

#[test]
fn a_task_without_a_health_check_is_running_once_started() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    rig.done(ActionKind::Create, container(1, ContainerState::Created));
    rig.done(ActionKind::Start, running(1));
    rig.idle();
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Running, true));
    assert!(!status.has_health_check);
    assert_eq!(status.address, Some([10, 0, 0, 1].into()));
}

#[test]
fn a_start_observed_before_its_result_is_not_a_restart() {
    let mut rig = Rig::ready(vec![task(1)], vec![container(1, ContainerState::Created)]);
    let start = rig.only(ActionKind::Start);
    rig.input(Input::ContainerChanged(running(1)));
    rig.input(Input::ActionFinished {
        action: start,
        result: ActionResult::Succeeded(Some(running(1))),
    });
    assert_eq!(rig.reported_status(1).unwrap().restarts_in_place, 0);
}

#[test]
fn no_action_starts_before_the_containers_are_listed() {
    let mut rig = Rig::new();
    rig.view(vec![task(1)]);
    rig.idle();
    rig.observed(vec![running(1)]);
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Running);
}

#[test]
fn only_missing_images_are_pulled() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    rig.end(ActionKind::Create, ActionResult::ImageMissing);
    rig.end(ActionKind::Pull, ActionResult::Succeeded(None));
    assert_eq!(rig.state(1), TaskState::Preparing);
    rig.done(ActionKind::Create, container(1, ContainerState::Created));
    rig.only(ActionKind::Start);
}

/// The task does not fail before its last attempt, so that the leader can send the image or move the replica.
fn wait_in_vain_for_the_image(rig: &mut Rig) {
    rig.end(ActionKind::Create, ActionResult::ImageMissing);
    assert_eq!(rig.state(1), TaskState::Preparing);
    for delay in [1_000, 2_000, 4_000, 8_000] {
        rig.pass(delay);
        rig.end(ActionKind::Create, ActionResult::ImageMissing);
    }
}

#[test]
fn pull_policies() {
    let mut always = spec();
    always.container.image.pull = PullPolicy::Always;
    let mut rig = Rig::ready(vec![with_spec(1, always)], vec![]);
    rig.only(ActionKind::Pull);

    let mut never = spec();
    never.container.image.pull = PullPolicy::Never;
    let mut rig = Rig::ready(vec![with_spec(1, never)], vec![]);
    wait_in_vain_for_the_image(&mut rig);
    assert_eq!(
        rig.state(1),
        failed("image app:1 not found on this node, and its pull policy is never")
    );

    let mut local = spec();
    local.container.image.pull = PullPolicy::Always;
    local.container.image.resolved = Some("sha256:ab".into());
    let mut rig = Rig::ready(vec![with_spec(1, local)], vec![]);
    wait_in_vain_for_the_image(&mut rig);
    assert!(matches!(rig.state(1), TaskState::Failed { reason } if reason.contains("image load")));
}

#[test]
fn at_most_two_images_are_pulled_at_once() {
    let mut always = spec();
    always.container.image.pull = PullPolicy::Always;
    let mut rig = Rig::ready((1..=5).map(|n| with_spec(n, always.clone())).collect(), vec![]);
    assert_eq!(rig.actions.len(), 2);
    let action = rig.actions.remove(0);
    rig.input(Input::ActionFinished { action, result: ActionResult::Succeeded(None) });
    let kinds: Vec<ActionKind> = rig.actions.iter().map(Action::kind).collect();
    assert_eq!(kinds, [ActionKind::Pull, ActionKind::Create, ActionKind::Pull]);
}

#[test]
fn a_task_is_running_once_its_health_check_passes() {
    let mut rig = Rig::ready(vec![task(1)], vec![container(1, ContainerState::Created)]);
    rig.done(ActionKind::Start, health(Health::Starting, running(1)));
    rig.end(ActionKind::CheckHealth, check(1));
    assert_eq!(rig.state(1), TaskState::Starting);
    rig.input(Input::ContainerChanged(health(Health::Healthy, running(1))));
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Running, true));
    assert!(status.has_health_check, "the image may have a check of which the file says nothing");
    rig.input(Input::ContainerChanged(health(Health::Unhealthy, running(1))));
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Running, false));
    rig.idle();
}

#[test]
fn a_health_check_that_never_passes_fails_the_task() {
    let mut rig = Rig::ready(vec![task(1)], vec![container(1, ContainerState::Created)]);
    rig.done(ActionKind::Start, health(Health::Starting, running(1)));
    rig.end(ActionKind::CheckHealth, check(1));
    let output = "curl: not found\n".to_owned();
    let failing = Container { failure_output: output, ..running(1) };
    rig.input(Input::ContainerChanged(health(Health::Unhealthy, failing)));
    rig.done(ActionKind::Stop, exited(1, 0));
    assert_eq!(rig.state(1), failed("health check failed: curl: not found"));
    rig.idle();
}

/// Marks the task's volumes as used before.
fn used(mut task: Assignment) -> Assignment {
    task.volumes_with_data = task.volumes.keys().cloned().collect();
    task
}

#[test]
fn the_first_replica_on_a_volume_may_be_unhealthy_for_long() {
    let starting = health(Health::Unhealthy, running(1));
    let mut rig = Rig::ready(vec![stateful(1)], vec![starting.clone()]);
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Starting);
    rig.input(Input::ContainerChanged(health(Health::Healthy, running(1))));
    assert_eq!(rig.state(1), TaskState::Running);
    // The next daemon learns that the volume is in use.
    let mut rig = Rig::ready(vec![stateful(1)], vec![starting.clone()]);
    rig.view(vec![used(stateful(1))]);
    let mut rig = rig.reborn();
    rig.observed(vec![starting]);
    rig.view(vec![used(stateful(1))]);
    rig.idle();
    rig.pass_alone(3_700_000);
    rig.view(vec![used(stateful(1))]);
    rig.only(ActionKind::Stop);
    let mut rig = Rig::ready(vec![used(stateful(2))], vec![health(Health::Unhealthy, running(2))]);
    rig.only(ActionKind::Stop);
}

#[test]
fn an_exit_is_reported_and_not_restarted_locally() {
    let mut rig = Rig::ready(vec![task(1), task(2)], vec![running(1), running(2)]);
    rig.input(Input::ContainerChanged(exited(1, 3)));
    assert_eq!(rig.state(1), TaskState::Exited { code: 3 });
    let killed = ContainerState::Exited { code: 137, out_of_memory: true };
    rig.input(Input::ContainerChanged(container(2, killed)));
    assert!(
        matches!(rig.state(2), TaskState::Failed { reason } if reason.contains("out of memory"))
    );
    // The cluster has recorded the end. The container stays for its logs.
    let ended = in_state(TaskState::Exited { code: 3 }, task(1));
    rig.view(vec![ended, in_state(failed("x"), task(2))]);
    rig.pass(10_000);
    rig.idle();
}

#[test]
fn a_stop_uses_the_grace_period_and_is_final() {
    let mut spec = spec();
    spec.container.stop_grace_period = Some(std::time::Duration::from_secs(42));
    let mut own = running(1);
    own.stop_grace_period = std::time::Duration::from_secs(42);
    let mut rig = Rig::ready(vec![with_spec(1, spec.clone())], vec![own]);
    rig.view(vec![stopped(with_spec(1, spec))]);
    let stop = rig.only(ActionKind::Stop);
    assert!(matches!(&stop, Action::Stop { grace_period, .. } if grace_period.as_secs() == 42));
    assert_eq!(rig.state(1), TaskState::Stopping);
    let result = ActionResult::Succeeded(Some(exited(1, 143)));
    rig.input(Input::ActionFinished { action: stop, result });
    assert_eq!(rig.state(1), TaskState::Exited { code: 143 });
}

#[test]
fn a_replica_with_a_published_port_is_drained() {
    let mut spec = spec();
    spec.ports = vec![published(PortMode::Ingress)];
    let mut rig = Rig::ready(vec![with_spec(1, spec.clone())], vec![running(1)]);
    rig.reported_status(1);
    rig.view(vec![stopped(with_spec(1, spec))]);
    rig.idle();
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Stopping, false));
    rig.pass_alone(1_499);
    rig.idle();
    rig.pass_alone(1);
    rig.only(ActionKind::Stop);
}

/// Attaches the task to a network, where its address has a DNS name.
fn named(task: Assignment) -> Assignment {
    let subnet = "10.128.0.0/23".parse().expect("a subnet");
    let address = [10, 128, 0, 9].into();
    let at = NetworkAttachment {
        subnet,
        subnet_number: 0,
        address,
        on_custom_networks: false,
        mtu: None,
    };
    Assignment { network: Some(at), ..task }
}

#[test]
fn draining_ends_once_every_node_has_applied_the_stop() {
    let spec = ServiceSpec { ports: vec![published(PortMode::Ingress)], ..spec() };
    let settled = |task: Assignment| {
        let mut rig = Rig::ready(vec![task.clone()], vec![running(1)]);
        rig.view(vec![stopped(task)]);
        rig.input(Input::RoutesApplied { index: rig.index - 1 });
        rig.idle();
        rig.input(Input::RoutesApplied { index: rig.index });
        rig
    };
    settled(with_spec(1, spec.clone())).only(ActionKind::Stop);
    let awaited = Assignment { blocks_replacement: true, ..named(with_spec(1, spec.clone())) };
    settled(awaited).only(ActionKind::Stop);
    let mut rig = settled(named(with_spec(1, spec)));
    rig.idle();
    rig.pass_alone(999);
    rig.idle();
    rig.pass_alone(1);
    rig.only(ActionKind::Stop);
}

#[test]
fn a_replica_with_a_dns_name_is_drained_and_finishes_connections() {
    let drained = |task: Assignment, wait: u64| {
        let mut rig = Rig::ready(vec![named(task.clone())], vec![running(1)]);
        rig.view(vec![stopped(named(task))]);
        if wait > 0 {
            rig.idle();
            rig.pass_alone(wait);
        }
        let Action::Stop { drain_timeout: drain, grace_period: grace, .. } =
            rig.only(ActionKind::Stop)
        else {
            panic!()
        };
        (drain.as_secs(), grace.as_secs())
    };
    assert_eq!(drained(task(1), 1_500), (5, 10), "half of the grace is left to the process");
    let alone = ServiceSpec { mode: ServiceMode::GlobalJob, ..spec() };
    assert_eq!(drained(with_spec(1, alone), 0), (0, 10), "nobody takes its place meanwhile");
    let awaited = Assignment { blocks_replacement: true, ..task(1) };
    assert_eq!(drained(awaited, 0), (0, 10), "the next copy waits for its end");
}

#[test]
fn a_stopped_task_that_never_started_ends() {
    let mut rig = Rig::new();
    rig.view(vec![stopped(task(1)), stopped(task(2))]);
    rig.observed(vec![container(2, ContainerState::Created)]);
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Exited { code: 0 });
}

#[test]
fn a_container_that_fails_to_stop_is_killed() {
    let mut rig = Rig::ready(vec![stopped(task(1))], vec![running(1)]);
    rig.end(ActionKind::Stop, again("busy"));
    rig.idle();
    rig.pass(1_000);
    rig.done(ActionKind::Stop, running(1));
    rig.pass(2_000);
    rig.end(ActionKind::Kill, never("odd"));
    rig.pass(30_000);
    rig.done(ActionKind::Kill, exited(1, 137));
    assert_eq!(rig.state(1), TaskState::Exited { code: 137 });
}

#[test]
fn temporary_failures_are_retried_five_times() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    for wait in [1_000, 2_000, 4_000, 8_000] {
        rig.end(ActionKind::Create, again("disk full"));
        rig.pass(wait - 500);
        rig.idle();
        rig.pass(500);
    }
    rig.end(ActionKind::Create, again("disk full"));
    assert_eq!(rig.state(1), failed("disk full"));
    rig.pass(60_000);
    rig.idle();
}

#[test]
fn permanent_failures_fail_the_task_at_once() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    rig.done(ActionKind::Create, container(1, ContainerState::Created));
    rig.end(ActionKind::Start, never("no such program"));
    assert_eq!(rig.state(1), failed("no such program"));
    let expected = Event::ActionFailed {
        action: "start the container of task 1-0".into(),
        reason: "no such program".into(),
        will_retry: false,
    };
    assert!(rig.events.contains(&expected));
    rig.pass(60_000);
    rig.idle();
    // The task is no longer in the view, so its container is removed without delay.
    rig.view(vec![]);
    rig.end(ActionKind::Remove, ActionResult::Succeeded(None));
    rig.end(ActionKind::RemoveNetworks, ActionResult::Succeeded(None));
    rig.idle();
}

#[test]
fn networks_are_removed_even_if_no_container_was_created() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    rig.end(ActionKind::Create, never("no such device"));
    rig.view(vec![]);
    rig.end(ActionKind::RemoveNetworks, ActionResult::Succeeded(None));
    rig.idle();
}

#[test]
fn a_task_has_one_action_at_a_time() {
    let mut rig = Rig::ready(vec![task(1)], vec![]);
    let create = rig.only(ActionKind::Create);
    rig.view(vec![stopped(task(1))]);
    rig.pass(60_000);
    rig.idle();
    let result = ActionResult::Succeeded(Some(container(1, ContainerState::Created)));
    rig.input(Input::ActionFinished { action: create, result });
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Exited { code: 0 });
}

#[test]
fn fault_15_a_finished_task_has_no_live_container() {
    let ended = in_state(failed("given up"), task(1));
    let mut rig = Rig::ready(vec![ended], vec![running(1)]);
    rig.done(ActionKind::Stop, exited(1, 0));
    rig.idle();
    assert!(rig.reports.is_empty(), "the first end that was recorded stands");
}

#[test]
fn files_stay_while_a_container_may_exist() {
    let mut rig = Rig::new();
    rig.view(vec![task(1)]);
    assert!(rig.agent.needs_files(id(1)) && rig.agent.needs_files(id(9)), "nothing is known yet");
    rig.observed(vec![exited(9, 0)]);
    assert!(rig.agent.needs_files(id(1)), "its container is being made");
    assert!(rig.agent.needs_files(id(9)), "its container is there, though it is not ours");
    assert!(!rig.agent.needs_files(id(8)));
    let made = container(1, ContainerState::Created);
    for action in std::mem::take(&mut rig.actions) {
        let made = (action.kind() == ActionKind::Create).then(|| made.clone());
        rig.input(Input::ActionFinished { action, result: ActionResult::Succeeded(made) });
    }
    assert!(!rig.agent.needs_files(id(9)), "it was removed");
    rig.done(ActionKind::Start, running(1));
    assert!(rig.agent.needs_files(id(1)));
    let mut reborn = rig.reborn();
    assert!(reborn.agent.needs_files(id(8)), "nothing is known yet");
    reborn.observed(vec![running(1)]);
    assert!(reborn.agent.needs_files(id(1)) && !reborn.agent.needs_files(id(8)));
}

#[test]
fn a_start_requested_by_the_previous_daemon_may_still_happen() {
    let stopping = stopped(in_state(TaskState::Preparing, task(1)));
    let first = || Rig::ready(vec![stopping.clone()], vec![container(1, ContainerState::Created)]);
    assert_eq!(first().state(1), TaskState::Exited { code: 0 }, "no daemon was before it");
    let mut rig = first().reborn();
    rig.observed(vec![container(1, ContainerState::Created)]);
    rig.view(vec![stopping]);
    assert_eq!(rig.state(1), TaskState::Preparing);
    rig.input(Input::ContainerChanged(running(1)));
    rig.done(ActionKind::Stop, exited(1, 0));
    assert_eq!(rig.state(1), TaskState::Exited { code: 0 });
}

#[test]
fn the_agent_runs_the_health_check_before_the_engine() {
    let mut rig = Rig::ready(vec![task(1)], vec![container(1, ContainerState::Created)]);
    rig.done(ActionKind::Start, health(Health::Starting, running(1)));
    rig.end(ActionKind::CheckHealth, check(1));
    assert_eq!(rig.state(1), TaskState::Starting);
    rig.idle();
    rig.pass_alone(250);
    rig.end(ActionKind::CheckHealth, check(0));
    let status = rig.reported_status(1).unwrap();
    assert_eq!((status.state, status.healthy), (TaskState::Running, true));
    rig.pass(5_000);
    rig.idle();
    let mut next = rig.reborn();
    next.observed(vec![health(Health::Starting, running(1))]);
    assert!(next.reported_status(1).unwrap().healthy, "the next daemon knows it");
    rig.input(Input::ContainerChanged(health(Health::Unhealthy, running(1))));
    assert!(!rig.reported_status(1).unwrap().healthy, "the engine's later verdict counts");
}

#[test]
fn after_a_check_timeout_the_engine_decides() {
    let mut rig = Rig::ready(vec![task(1)], vec![container(1, ContainerState::Created)]);
    rig.done(ActionKind::Start, health(Health::Starting, running(1)));
    rig.end(
        ActionKind::CheckHealth,
        ActionResult::CommandExited { code: None, output: String::new() },
    );
    rig.pass(600_000);
    rig.idle();
}
