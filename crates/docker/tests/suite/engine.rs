//! Tests with a real agent and a real engine. Set `DOCKER_SOCKET` to run them. Each test uses a cluster ID of
//! its own, so they can share an engine.

use crate::socket_proxy::{Proxy, ProxyMode};
use crate::support::{
    AgentHarness, IMAGE, engine, failure_reason, load, project, run, service, task,
};
use agent::{Action, ActionResult, Agent, ContainerState, Settings};
use docker::{ExecRequest, LogRequest, LogSource, ResolvedImage};
use futures::StreamExt;
use model::{
    DesiredState, HealthCheck, Mount, MountSource, NodeId, Port, PortMode, Protocol, PullPolicy,
    TaskId, TaskState, VolumeKey, VolumeSpec,
};
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const LOG_AND_WAIT: &str = "trap 'echo bye; exit 3' TERM; echo hello; echo oops >&2; touch /tmp/up; while :; do sleep 0.1; done";

fn sh(script: &str) -> ExecRequest {
    let command = ["sh", "-c", script].map(str::to_owned).to_vec();
    ExecRequest { command, ..ExecRequest::default() }
}

#[tokio::test]
async fn a_failed_health_check_reports_its_output() {
    let Some(engine) = engine("check").await else { return };
    let mut harness = AgentHarness::new(&engine);
    let mut spec = service(LOG_AND_WAIT);
    spec.container.healthcheck = Some(HealthCheck {
        test: vec!["CMD-SHELL".into(), "echo no database; exit 1".into()],
        interval: Some(Duration::from_millis(300)),
        timeout: Some(Duration::from_secs(5)),
        retries: Some(1),
        start_period: None,
        start_interval: None,
    });
    harness.assign(vec![task(&engine, 1, spec)], vec![]);
    harness
        .wait_until("it has failed", |harness| {
            harness.failure(1).contains("health check failed: no database")
        })
        .await;
}

#[tokio::test]
async fn runs_inspects_and_stops_a_task() {
    let Some(engine) = engine("life").await else { return };
    let mut harness = AgentHarness::new(&engine);
    let mut spec = service(LOG_AND_WAIT);
    spec.container.environment.insert("COLOUR".into(), "blue".into());
    spec.container.healthcheck = Some(HealthCheck {
        test: vec!["CMD".into(), "test".into(), "-e".into(), "/tmp/up".into()],
        interval: Some(Duration::from_millis(300)),
        timeout: Some(Duration::from_secs(5)),
        retries: Some(3),
        start_period: None,
        start_interval: None,
    });
    let mut web = task(&engine, 1, spec);
    harness.assign(vec![web.clone()], vec![]);
    harness.wait_until("it is healthy", |harness| harness.healthy(1)).await;
    assert!(
        harness.reported_states.contains(&TaskState::Starting),
        "before its check passed: {:?}",
        harness.reported_states
    );
    assert!(harness.statuses[&web.task].address.is_some());
    let container = harness.container(1);

    let (out, err, code) = run(&engine, &container, sh("echo $COLOUR; echo no >&2; exit 7")).await;
    assert_eq!((out.as_str(), err.as_str(), code), ("blue\n", "no\n", Some(7)));
    assert!(engine.memory_usage().await.iter().any(|(id, used)| *id == container && *used > 0));

    let lines: Vec<_> =
        engine.logs(&container, LogRequest::default()).await.unwrap().collect().await;
    let lines: Vec<_> = lines.into_iter().map(Result::unwrap).collect();
    let of = |source: LogSource| lines.iter().find(|l| l.source == source).unwrap().line.clone();
    assert_eq!(of(LogSource::Stdout).as_ref(), b"hello\n");
    assert_eq!(of(LogSource::Stderr).as_ref(), b"oops\n");
    let since = Some(lines.iter().map(|l| l.at).max().unwrap() + 1);
    let follow = LogRequest { follow: true, since, tail: None };
    let followed = engine.logs(&container, follow).await.unwrap();

    web.desired_state = DesiredState::Stop;
    harness.assign(vec![web], vec![]);
    harness.wait_until("it has ended", |harness| harness.state(1).has_ended()).await;
    assert_eq!(harness.state(1), TaskState::Exited { code: 3 });
    let rest: Vec<_> = followed.map(|l| l.unwrap().line).collect().await;
    assert_eq!(rest, ["bye\n"]);
    assert!(matches!(harness.inspect(1).await.state, ContainerState::Exited { code: 3, .. }));
    harness.remove_all().await;
}

#[tokio::test]
async fn exec_with_a_terminal_is_interactive() {
    let Some(engine) = engine("tty").await else { return };
    let mut harness = AgentHarness::new(&engine);
    harness.assign(vec![task(&engine, 1, service(LOG_AND_WAIT))], vec![]);
    harness.wait_until("it runs", |harness| harness.healthy(1)).await;
    let request =
        ExecRequest { tty: true, stdin: true, ..sh("echo -n ready; read x; stty size; exit 4") };
    let mut exec = engine.exec(&harness.container(1), request).await.unwrap();
    let first = exec.output.next().await.unwrap().unwrap();
    assert_eq!(first.bytes.as_ref(), b"ready");
    engine.exec_resize(&exec.id, 101, 33).await.unwrap();
    exec.input.write_all(b"go\n").await.unwrap();
    let mut rest = Vec::new();
    while let Some(piece) = exec.output.next().await {
        rest.extend_from_slice(&piece.unwrap().bytes);
    }
    assert!(String::from_utf8(rest).unwrap().contains("33 101"));
    assert_eq!(engine.exec_exit(&exec.id).await.unwrap(), Some(4));
    harness.remove_all().await;
}

#[tokio::test]
async fn a_restored_agent_adopts_running_containers() {
    let Some(engine) = engine("adopt").await else { return };
    let mut harness = AgentHarness::new(&engine);
    let web = task(&engine, 1, service(LOG_AND_WAIT));
    harness.assign(vec![web.clone()], vec![]);
    harness.wait_until("it runs", |harness| harness.healthy(1)).await;
    let before = harness.inspect(1).await;
    let snapshot = harness.agent.snapshot().unwrap();
    drop(harness);
    let agent = Agent::restore(NodeId(1), engine.cluster().clone(), Settings::default(), snapshot);
    let mut harness = AgentHarness::with_agent(&engine, agent);
    harness.assign(vec![web], vec![]);
    harness.wait_until("it is found again", |harness| harness.healthy(1)).await;
    assert_eq!(harness.inspect(1).await, before);
    harness.remove_all().await;
}

#[tokio::test]
async fn detects_containers_killed_or_removed_by_others() {
    let Some(engine) = engine("back").await else { return };
    let mut harness = AgentHarness::new(&engine);
    harness.assign((1..=2).map(|n| task(&engine, n, service("exec sleep 600"))).collect(), vec![]);
    harness.wait_until("both run", |harness| harness.healthy(1) && harness.healthy(2)).await;
    for n in [1, 2] {
        let (task, container) = (TaskId { index: n, position: 0 }, harness.container(n));
        engine.execute(&Action::Kill { task, container: container.clone() }).await;
        if n == 2 {
            engine.execute(&Action::Remove { task, container }).await;
        }
    }
    harness
        .wait_until("both exits are reported", |harness| {
            harness.state(1).has_ended() && harness.state(2).has_ended()
        })
        .await;
    assert_eq!(harness.state(1), TaskState::Exited { code: 137 });
    harness.remove_all().await;
}

#[tokio::test]
async fn reports_why_a_container_cannot_be_created() {
    let Some(engine) = engine("cannot").await else { return };
    let mut harness = AgentHarness::new(&engine);
    let mut image = service("true");
    image.container.image.reference = "nobody/nothing:1".into();
    image.container.image.pull = PullPolicy::Never;
    let mut bind = service("true");
    let source = MountSource::Bind("/nowhere/at/all".into());
    bind.container.mounts = vec![Mount {
        source,
        target: "/x".into(),
        read_only: true,
        options: model::MountOptions::default(),
    }];
    let mut command = service("true");
    command.container.command = Some(vec!["/no/such/program".into()]);
    let mut volume = service("true");
    let name: model::VolumeName = "data".parse().unwrap();
    let source = MountSource::Volume(name.clone());
    volume.container.mounts = vec![Mount {
        source,
        target: "/x".into(),
        read_only: false,
        options: model::MountOptions::default(),
    }];
    let mut volume = task(&engine, 4, volume);
    volume.volumes.insert(name.clone(), VolumeSpec::default());
    volume.volumes_with_data.insert(name);
    let tasks =
        vec![task(&engine, 1, image), task(&engine, 2, bind), task(&engine, 3, command), volume];
    harness.assign(tasks, vec![]);
    harness
        .wait_until("all have failed", |harness| (1..=4).all(|n| harness.state(n).has_ended()))
        .await;
    for (n, words) in [
        (1, "pull policy is never"),
        (2, "bind source path does not exist"),
        (3, "no such file"),
        (4, "had data and is missing"),
    ] {
        assert!(harness.failure(n).contains(words), "{words}: {:?}", harness.state(n));
    }
    harness.remove_all().await;
}

#[tokio::test]
async fn waits_for_a_container_whose_volumes_are_being_filled() {
    let Some(engine) = engine("filling").await else { return };
    let (image, many) = ("docker-crate-test:many", 20_000);
    load(&engine, image, many).await;
    let mut harness = AgentHarness::new(&engine);
    let name: model::VolumeName = "data".parse().unwrap();
    let mut spec = service("exec sleep 600");
    spec.container.image.reference = image.into();
    spec.container.mounts = vec![Mount {
        source: MountSource::Volume(name.clone()),
        target: "/data".into(),
        read_only: false,
        options: model::MountOptions::default(),
    }];
    let mut task = task(&engine, 1, spec);
    task.volumes.insert(name, VolumeSpec::default());
    harness.assign(vec![task], vec![]);
    harness.wait_until("it is being made", |harness| harness.last_create.is_some()).await;
    // Simulates a restarted daemon, which repeats the request.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let again = engine.execute(&harness.last_create.clone().unwrap()).await;
    assert!(matches!(again, ActionResult::Succeeded(Some(_))), "{again:?}");
    harness.wait_until("it runs", |harness| harness.healthy(1)).await;
    let (files, ..) = run(&engine, &harness.container(1), sh("ls /data")).await;
    assert_eq!(files.lines().count(), many);
    harness.remove_all().await;
}

#[tokio::test]
async fn volumes_outlive_tasks_until_they_are_removed() {
    let Some(engine) = engine("volume").await else { return };
    let mut harness = AgentHarness::new(&engine);
    let name: model::VolumeName = "data".parse().unwrap();
    let mut spec = service("echo kept >> /x/file; exec sleep 600");
    let source = MountSource::Volume(name.clone());
    spec.container.mounts = vec![Mount {
        source,
        target: "/x".into(),
        read_only: false,
        options: model::MountOptions::default(),
    }];
    let mut first = task(&engine, 1, spec);
    first.volumes.insert(name.clone(), VolumeSpec::default());
    harness.assign(vec![first.clone()], vec![]);
    harness.wait_until("the first runs", |harness| harness.healthy(1)).await;
    first.desired_state = DesiredState::Stop;
    let mut second = first.clone();
    (second.task.index, second.desired_state) = (2, DesiredState::Run);
    second.volumes_with_data.insert(name.clone());
    harness.assign(vec![first, second], vec![]);
    harness
        .wait_until("the second runs", |harness| harness.healthy(2) && harness.state(1).has_ended())
        .await;
    let (out, ..) = run(&engine, &harness.container(2), sh("cat /x/file")).await;
    assert_eq!(out, "kept\nkept\n");
    let key = VolumeKey { project: project(&engine), volume: name };
    harness.assign(vec![], vec![key.clone()]);
    harness.wait_until("the volume is deleted", |harness| harness.deleted.contains(&key)).await;
    harness.remove_all().await;
}

#[tokio::test]
async fn only_one_container_binds_a_host_port() {
    let Some(engine) = engine("port").await else { return };
    let mut harness = AgentHarness::new(&engine);
    let mut spec = service("exec sleep 600");
    spec.ports = vec![Port {
        published: 18_765,
        target: 80,
        protocol: Protocol::Tcp,
        mode: PortMode::Host,
        host_ip: None,
    }];
    harness.assign(vec![task(&engine, 1, spec.clone()), task(&engine, 2, spec)], vec![]);
    harness
        .wait_until("one runs, one cannot", |harness| {
            (1..=2).any(|n| harness.healthy(n))
                && (1..=2).any(|n| harness.failure(n).contains("18765"))
        })
        .await;
    harness.remove_all().await;
}

#[tokio::test]
async fn resolves_exports_and_loads_images() {
    let Some(engine) = engine("image").await else { return };
    let id = engine.image_id(IMAGE).await.unwrap().expect("it was loaded");
    let found = engine.resolve(IMAGE, PullPolicy::Missing, None).await.unwrap();
    // The containerd image store derives a digest from the ID.
    let digest = ResolvedImage::Digest(format!("docker-crate-test@{id}"));
    assert!(found == ResolvedImage::LocalOnly(id.clone()) || found == digest, "{found:?}");
    let archive: Vec<_> = engine.export(IMAGE).await.unwrap().map(Result::unwrap).collect().await;
    let names = engine.load(futures::stream::iter(archive)).await.unwrap();
    assert_eq!(names, [IMAGE]);
    assert_eq!(engine.image_id(IMAGE).await.unwrap(), Some(id));
    assert_eq!(engine.image_id("nobody/nothing:1").await.unwrap(), None);
    let found = engine.resolve("nobody/nothing:1", PullPolicy::Never, None).await.unwrap();
    assert!(matches!(found, ResolvedImage::NotFound { .. }));
    // Nothing listens on this address, so the test needs no network.
    let (task, image) = (TaskId::default(), "127.0.0.1:1/nothing:1".to_owned());
    let pull = Action::Pull { task, image: image.clone(), login: None };
    let reason = failure_reason(engine.execute(&pull).await);
    assert!(
        reason.starts_with(&format!("image {image} not found on this node; pull failed")),
        "{reason}"
    );
}

#[tokio::test]
async fn reads_the_engine_info() {
    let Some(engine) = engine("facts").await else { return };
    let info = engine.info().await;
    assert!(info.ready && info.milli_cpus >= 1000 && info.memory > 64 << 20, "{info:?}");
    assert_eq!(info.os, "linux");
    assert!(["amd64", "arm64"].contains(&info.arch.as_str()), "{info:?}");
    assert!(info.memory_free > 0 && !info.version.is_empty());
}

#[tokio::test]
async fn reports_a_missing_engine_as_unavailable() {
    let socket = std::path::Path::new("/nonexistent/engine.sock");
    let engine = docker::Engine::open(socket, model::ClusterId("none".into()));
    let container = agent::ContainerId("x".into());
    let start = Action::Start { task: TaskId::default(), container };
    assert!(matches!(engine.execute(&start).await, ActionResult::EngineTimeout(_)));
    assert!(engine.list().await.is_err());
    assert!(!engine.info().await.ready);
}

#[tokio::test]
async fn fault_19_calls_to_a_hanging_engine_time_out() {
    let proxy = Proxy::new("hang", None);
    let engine = docker::Engine::open(&proxy.socket, model::ClusterId("none".into()));
    let container = agent::ContainerId("x".into());
    let start = Action::Start { task: TaskId::default(), container };
    assert!(matches!(engine.execute(&start).await, ActionResult::EngineTimeout(_)));
}

#[tokio::test]
async fn reconnects_to_an_engine_that_hangs_or_disconnects() {
    let Some(direct) = engine("gone").await else { return };
    let socket = std::env::var_os("DOCKER_SOCKET").map(Into::into);
    let proxy = Proxy::new("gone", socket);
    let engine = docker::Engine::open(&proxy.socket, direct.cluster().clone());
    let mut harness = AgentHarness::new(&engine);
    harness.assign(vec![task(&engine, 1, service(LOG_AND_WAIT))], vec![]);
    harness.wait_until("it runs", |harness| harness.healthy(1)).await;
    let before = harness.inspect(1).await;
    for mode in [ProxyMode::Frozen, ProxyMode::Closed] {
        proxy.set(mode);
        harness.wait_until("the engine is out", |harness| !harness.agent.engine_ready()).await;
        assert!(!engine.info().await.ready);
        proxy.set(ProxyMode::Open);
        harness.wait_until("the engine is back", |harness| harness.agent.engine_ready()).await;
        assert!(harness.healthy(1));
    }
    assert_eq!(harness.inspect(1).await, before, "nothing was restarted");
    // Events are received again.
    direct.execute(&Action::Kill { task: before.task, container: before.id }).await;
    harness.wait_until("its end is seen", |harness| harness.state(1).has_ended()).await;
    harness.remove_all().await;
}
