//! `pre_start` steps, each in a container of its own.

use crate::support::*;
use agent::{
    Action, ActionKind, ActionResult, Container, ContainerConfig, ContainerId, ContainerState,
    Input, label,
};
use model::{Assignment, Hook, Image, PreStart, RegistryLogin, SharedResource, TaskState};

fn step(name: &str) -> PreStart {
    let hook = Hook { command: vec![name.into()], ..Hook::default() };
    PreStart { hook, ..PreStart::default() }
}

/// A task with the steps `one`, `two`, which runs once elsewhere, and `three`, which has its own image.
fn with_steps() -> Assignment {
    let mut spec = spec();
    let image = Some(Image { reference: "tools:1".into(), ..Image::default() });
    spec.container.environment.insert("A".into(), "1".into());
    spec.container.hooks.pre_start = vec![
        step("one"),
        PreStart { run_once: true, ..step("two") },
        PreStart { image, ..step("three") },
    ];
    with_spec(1, spec)
}

fn of_step(number: usize, phase: ContainerState) -> Container {
    let id = ContainerId(format!("s{number}"));
    Container { id, pre_start_step: Some(number), ..container(1, phase) }
}

fn ended(number: usize, code: i64) -> Container {
    of_step(number, ContainerState::Exited { code, out_of_memory: false })
}

fn made(rig: &mut Rig) -> (Action, Box<ContainerConfig>) {
    let action = rig.only(ActionKind::Create);
    let Action::Create(create) = action.clone() else { unreachable!("it is of that kind") };
    (action, create)
}

fn created() -> Container {
    container(1, ContainerState::Created)
}

#[test]
fn steps_run_in_order_after_the_container_is_created() {
    let mut rig = Rig::ready(vec![with_steps()], vec![]);
    let (action, create) = made(&mut rig);
    assert_eq!(create.pre_start_step, None);
    rig.input(Input::ActionFinished { action, result: ActionResult::Succeeded(Some(created())) });

    let (action, create) = made(&mut rig);
    assert_eq!((create.pre_start_step, create.image.as_str()), (Some(1), "app:1"));
    assert_eq!(create.spec.container.command, Some(vec!["one".into()]));
    assert_eq!(create.environment["A"], "1");
    assert_eq!(create.labels[label::STEP], "1");
    assert!(create.name.ends_with(".pre-start-1") && create.network.aliases.is_empty());
    let mounts = SharedResource::Volumes { read_only: false };
    assert!(
        create.shared_containers.iter().any(|s| s.part == mounts && s.container == created().id)
    );
    let result = ActionResult::Succeeded(Some(of_step(1, ContainerState::Created)));
    rig.input(Input::ActionFinished { action, result });
    rig.done(ActionKind::Start, of_step(1, ContainerState::Running));
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Preparing);

    rig.input(Input::ContainerChanged(ended(1, 0)));
    let (action, create) = made(&mut rig);
    assert_eq!((create.pre_start_step, create.image.as_str()), (Some(3), "tools:1"));
    rig.input(Input::ActionFinished { action, result: ActionResult::ImageMissing });
    let pull = rig.only(ActionKind::Pull);
    assert!(matches!(&pull, Action::Pull { image, .. } if image == "tools:1"));
    rig.input(Input::ActionFinished { action: pull, result: ActionResult::Succeeded(None) });
    rig.done(ActionKind::Create, of_step(3, ContainerState::Created));
    rig.done(ActionKind::Start, of_step(3, ContainerState::Running));
    rig.input(Input::ContainerChanged(ended(3, 0)));
    rig.done(ActionKind::Start, running(1));
    assert_eq!(rig.state(1), TaskState::Running);
}

#[test]
fn each_image_is_pulled_with_the_login_of_its_registry() {
    let mut spec = spec();
    let image = |name: &str| Image { reference: name.into(), ..Image::default() };
    spec.container.image = image("a.example/app:1");
    spec.container.hooks.pre_start = ["b.example/tools:1", "c.example/tools:1"]
        .map(|name| PreStart { image: Some(image(name)), ..step("one") })
        .into();
    let mut task = with_spec(1, spec);
    let login = |registry: &str| RegistryLogin(registry.into());
    task.logins = ["a.example", "b.example"].map(|r| (r.to_owned(), login(r))).into();
    let mut rig = Rig::ready(vec![task], vec![]);
    let pulled_with = |rig: &mut Rig| {
        let create = rig.only(ActionKind::Create);
        rig.input(Input::ActionFinished { action: create, result: ActionResult::ImageMissing });
        let pull = rig.only(ActionKind::Pull);
        rig.input(Input::ActionFinished {
            action: pull.clone(),
            result: ActionResult::Succeeded(None),
        });
        let Action::Pull { login, .. } = pull else { unreachable!("it is of that kind") };
        login
    };
    assert_eq!(pulled_with(&mut rig), Some(login("a.example")));
    rig.done(ActionKind::Create, created());
    assert_eq!(pulled_with(&mut rig), Some(login("b.example")));
    rig.done(ActionKind::Create, of_step(1, ContainerState::Created));
    rig.done(ActionKind::Start, of_step(1, ContainerState::Running));
    rig.input(Input::ContainerChanged(ended(1, 0)));
    assert_eq!(pulled_with(&mut rig), None);
}

#[test]
fn a_failed_step_fails_the_task() {
    let there = vec![created(), of_step(1, ContainerState::Running)];
    let mut rig = Rig::ready(vec![with_steps()], there);
    rig.idle();
    rig.input(Input::ContainerChanged(ended(1, 4)));
    rig.idle();
    let reason = "pre_start failed with exit code 4".into();
    assert_eq!(rig.state(1), TaskState::Failed { reason });
}

#[test]
fn the_reason_includes_the_output_of_a_failed_step() {
    let mut rig =
        Rig::ready(vec![with_steps()], vec![created(), of_step(1, ContainerState::Running)]);
    let output = "connecting\n\x1b[31mno such host: db\n".to_owned();
    rig.input(Input::ContainerChanged(Container { failure_output: output, ..ended(1, 4) }));
    let reason =
        "pre_start failed with exit code 4: connecting | \\u{1b}[31mno such host: db".into();
    assert_eq!(rig.state(1), TaskState::Failed { reason });
}

#[test]
fn a_restarted_daemon_continues_with_the_next_step() {
    let mut rig = Rig::ready(vec![with_steps()], vec![created(), ended(1, 0)]);
    let (_, create) = made(&mut rig);
    assert_eq!(create.pre_start_step, Some(3));
    let rig = Rig::ready(vec![with_steps()], vec![created(), of_step(1, ContainerState::Running)]);
    rig.idle();
}

#[test]
fn a_running_step_of_a_stopped_task_is_stopped_first() {
    let mut rig =
        Rig::ready(vec![with_steps()], vec![created(), of_step(1, ContainerState::Running)]);
    rig.view(vec![stopped(with_steps())]);
    let stop = rig.only(ActionKind::Stop);
    assert_eq!(stop.container(), Some(&ContainerId("s1".into())));
    assert!(rig.reported_status(1).is_none_or(|s| !s.state.has_ended()));
    rig.input(Input::ActionFinished {
        action: stop,
        result: ActionResult::Succeeded(Some(ended(1, 143))),
    });
    rig.idle();
    assert!(rig.state(1).has_ended());
}

#[test]
fn step_containers_are_removed_with_their_task() {
    let mut rig = Rig::ready(vec![with_steps()], vec![running(1), ended(1, 0), ended(3, 0)]);
    rig.idle();
    assert_eq!(rig.state(1), TaskState::Running);
    rig.observed(vec![exited(1, 0), ended(1, 0), ended(3, 0)]);
    rig.view(vec![]);
    let mut removed = 0;
    while let Some(action) = rig.actions.pop() {
        if action.kind() == ActionKind::Remove {
            removed += 1;
        }
        rig.input(Input::ActionFinished { action, result: ActionResult::Succeeded(None) });
    }
    assert_eq!(removed, 3);
}

#[test]
fn a_removed_step_container_does_not_repeat_the_step() {
    let running = of_step(3, ContainerState::Running);
    let mut rig = Rig::ready(vec![with_steps()], vec![created(), ended(1, 0), running]);
    rig.idle();
    rig.input(Input::ContainerRemoved(ContainerId("s1".into())));
    rig.idle();
    rig.input(Input::ContainerChanged(ended(3, 0)));
    rig.only(ActionKind::Start);
}

#[test]
fn a_step_possibly_started_by_the_previous_daemon_is_not_started_again() {
    let rig = Rig::ready(vec![with_steps()], vec![created()]);
    let mut reborn = rig.reborn();
    reborn.view(vec![with_steps()]);
    reborn.observed(vec![created(), of_step(1, ContainerState::Created)]);
    reborn.idle();
    // The engine was slow: the step ran and ended.
    reborn.input(Input::ContainerChanged(ended(1, 0)));
    assert_eq!(made(&mut reborn).1.pre_start_step, Some(3));

    let mut reborn = rig.reborn();
    reborn.view(vec![with_steps()]);
    reborn.observed(vec![created(), of_step(1, ContainerState::Created)]);
    reborn.pass(10_000);
    reborn.only(ActionKind::Start);
}

#[test]
fn a_job_possibly_started_by_the_previous_daemon_is_not_started_again() {
    let mut spec = spec();
    spec.mode = model::ServiceMode::ReplicatedJob { total: Some(1), concurrent: None };
    let task = || with_spec(1, spec.clone());
    let mut reborn = Rig::ready(vec![task()], vec![created()]).reborn();
    reborn.view(vec![task()]);
    reborn.observed(vec![created()]);
    reborn.idle();
    reborn.input(Input::ContainerChanged(exited(1, 0)));
    reborn.idle();
    assert_eq!(reborn.state(1), TaskState::Exited { code: 0 });
}
