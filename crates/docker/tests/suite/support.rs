//! Test helpers: the engine with a test image, and [`AgentHarness`], which connects a real agent to the engine.

use crate::image_archive;
use agent::{Action, ActionResult, Agent, Container, ContainerId, Input, Output, Settings};
use docker::{ContainerEvent, Engine};
use futures::StreamExt;
use model::{
    Assignment, ClusterId, ContainerSpec, DesiredState, Image, NodeId, NodeView, Placement,
    PullPolicy, Resources, RestartPolicy, ServiceMode, ServiceSpec, Slot, TaskId, TaskState,
    TaskStatus, Time, UpdatePolicy, VolumeKey,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Name of the test image.
pub(crate) const IMAGE: &str = "docker-crate-test:1";
/// Timeout for every condition that a test waits for.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the engine of `DOCKER_SOCKET` with the test image loaded, or `None` with a message if the variable
/// is not set.
pub(crate) async fn engine(cluster: &str) -> Option<Engine> {
    let Some(socket) = std::env::var_os("DOCKER_SOCKET") else {
        eprintln!("skipped: set DOCKER_SOCKET to the socket of an engine to run this test");
        return None;
    };
    // Containers of an interrupted test run must not affect this one.
    let cluster = ClusterId(format!("{cluster}-{}", std::process::id()));
    let engine = Engine::open(Path::new(&socket), cluster);
    engine.ping().await.expect("the engine of DOCKER_SOCKET answers");
    load(&engine, IMAGE, 0).await;
    Some(engine)
}

/// Loads an image that has `files` files in `/data`.
pub(crate) async fn load(engine: &Engine, name: &str, files: usize) {
    let archive = image_archive::archive(name, files);
    let names = engine.load(futures::stream::iter([archive])).await.expect("the image loads");
    assert_eq!(names, [name]);
}

/// Returns a service that runs a shell script.
pub(crate) fn service(script: &str) -> ServiceSpec {
    ServiceSpec {
        container: ContainerSpec {
            image: Image { reference: IMAGE.into(), resolved: None, pull: PullPolicy::Missing },
            command: Some(["sh", "-c", script].map(str::to_owned).to_vec()),
            stop_grace_period: Some(Duration::from_secs(2)),
            ..ContainerSpec::default()
        },
        mode: ServiceMode::Replicated { replicas: Some(1) },
        resources: Resources::default(),
        placement: Placement::default(),
        restart: RestartPolicy::default(),
        update: UpdatePolicy::default(),
        rollback: UpdatePolicy::default(),
        ports: vec![],
        networks: vec![],
        autoscale: None,
        referenced_services: vec![],
        depends_on: vec![],
        shares_with: vec![],
        host_folders: Vec::new(),
        one_time_job: None,
        schedule: None,
        networking: model::Networking::default(),
        round_robin: false,
        proxy_protocol_ports: [].into(),
        http: vec![],
    }
}

/// Returns task `n` of the service `web` in the test's own project.
pub(crate) fn task(engine: &Engine, n: u64, spec: ServiceSpec) -> Assignment {
    Assignment {
        task: TaskId { index: n, position: 0 },
        project: project(engine),
        service: "web".parse().unwrap(),
        slot: Slot::Number(n as u32),
        generation: 1,
        desired_state: DesiredState::Run,
        state: TaskState::Assigned,
        spec: Arc::new(spec),
        volumes: BTreeMap::new(),
        volumes_with_data: std::collections::BTreeSet::new(),
        service_id: Some(model::ServiceId(5)),
        node: Some(model::NodeRef { id: model::NodeId(7), name: "n7".parse().unwrap() }),
        shared_containers: Vec::new(),
        network: None,
        blocks_replacement: false,
        logins: BTreeMap::new(),
    }
}

/// Returns the test's own project.
pub(crate) fn project(engine: &Engine) -> model::ProjectName {
    engine.cluster().0.parse().unwrap()
}

/// An agent that is connected to an engine.
pub(crate) struct AgentHarness {
    pub(crate) engine: Engine,
    pub(crate) agent: Agent,
    pub(crate) statuses: BTreeMap<TaskId, TaskStatus>,
    pub(crate) reported_states: Vec<TaskState>,
    pub(crate) deleted: Vec<VolumeKey>,
    /// The last action that creates a container.
    pub(crate) last_create: Option<Action>,
    started_at: Instant,
    index: u64,
    view: Vec<Assignment>,
    volumes_to_remove: Vec<VolumeKey>,
    sender: mpsc::UnboundedSender<Input>,
    inputs: mpsc::UnboundedReceiver<Input>,
    changes: mpsc::Receiver<ContainerEvent>,
}

impl AgentHarness {
    pub(crate) fn new(engine: &Engine) -> Self {
        let agent = Agent::new(NodeId(1), engine.cluster().clone(), Settings::default());
        Self::with_agent(engine, agent)
    }

    pub(crate) fn with_agent(engine: &Engine, agent: Agent) -> Self {
        let (sender, inputs) = mpsc::unbounded_channel();
        Self {
            engine: engine.clone(),
            index: agent.view().map_or(0, |v| v.index),
            view: agent.view().map_or_else(Vec::new, |v| v.tasks.clone()),
            agent,
            statuses: BTreeMap::new(),
            reported_states: vec![],
            deleted: vec![],
            last_create: None,
            started_at: Instant::now(),
            volumes_to_remove: vec![],
            sender,
            inputs,
            changes: engine.container_events(),
        }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.started_at.elapsed()
    }

    /// Sends the agent a confirmed view with these tasks.
    pub(crate) fn assign(&mut self, tasks: Vec<Assignment>, volumes_to_remove: Vec<VolumeKey>) {
        self.index += 1;
        (self.view, self.volumes_to_remove) = (tasks, volumes_to_remove);
        let view = NodeView {
            cluster_id: self.engine.cluster().clone(),
            index: self.index,
            now: Time::ZERO,
            node: NodeId(1),
            tasks: self.view.clone(),
            tcp_routes: Arc::default(),
            udp_routes: Arc::default(),
            watched_copies: Vec::new(),
            http_routes: Arc::default(),
            nodes: Arc::default(),
            volumes_to_delete: self.volumes_to_remove.clone(),
            adopted_to_delete: Vec::new(),
            mesh: None,
        };
        self.input(Input::View { view: Arc::new(view), age: Duration::ZERO });
    }

    /// Removes all tasks and waits until their containers and networks are gone.
    pub(crate) async fn remove_all(&mut self) {
        self.assign(vec![], self.volumes_to_remove.clone());
        let engine = self.engine.clone();
        self.wait_until("nothing is left", |harness| {
            harness.agent.container_of(TaskId { index: 1, position: 0 }).is_none()
        })
        .await;
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let left = engine.list().await.unwrap();
            if left.containers.is_empty() && left.networks.is_empty() {
                return;
            }
            assert!(Instant::now() < deadline, "left behind: {left:?}");
            self.step().await;
        }
    }

    fn input(&mut self, input: Input) {
        for output in self.agent.handle(self.now(), input) {
            let (engine, sender) = (self.engine.clone(), self.sender.clone());
            if let Output::Execute(action @ Action::Create(_)) = &output {
                self.last_create = Some(action.clone());
            }
            match output {
                Output::Execute(action) => drop(tokio::spawn(async move {
                    let result = engine.execute(&action).await;
                    sender.send(Input::ActionFinished { action, result })
                })),
                // The test needs no persistent agent state.
                Output::SaveSnapshot => {}
                Output::ListContainers => self.resync(),
                Output::Report { number, report } => {
                    self.deleted.extend(report.deleted_volumes);
                    for status in report.statuses {
                        self.reported_states.push(status.state.clone());
                        self.statuses.insert(status.task, status);
                    }
                    self.sender.send(Input::ReportAnswered { number, accepted: true }).unwrap();
                }
                Output::Event(event) => eprintln!("  {event}"),
            }
        }
    }

    fn resync(&self) {
        let (engine, sender) = (self.engine.clone(), self.sender.clone());
        tokio::spawn(async move {
            let reported_states = engine.list().await;
            sender.send(
                reported_states
                    .map_or(Input::EngineStatus { ready: false }, Input::ContainersListed),
            )
        });
    }

    /// Passes the next event to the agent, or confirms its view if there is none.
    pub(crate) async fn step(&mut self) {
        let input = tokio::select! {
            Some(input) = self.inputs.recv() => input,
            Some(change) = self.changes.recv() => match change {
                ContainerEvent::Updated(container) => Input::ContainerChanged(container),
                ContainerEvent::Removed(container) => Input::ContainerRemoved(container),
                ContainerEvent::Signalled(container) => Input::ContainerSignalled(container),
                ContainerEvent::ResyncNeeded => return self.resync(),
            },
            () = tokio::time::sleep(Duration::from_millis(200)) => {
                self.input(Input::ViewConfirmed { age: Duration::ZERO });
                Input::Wake
            }
        };
        self.input(input);
    }

    /// Runs the agent until a condition holds.
    pub(crate) async fn wait_until(&mut self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !done(self) {
            assert!(Instant::now() < deadline, "not reached: {what}; statuses {:?}", self.statuses);
            self.step().await;
        }
    }

    /// Returns the last reported state of task `n`.
    pub(crate) fn state(&self, n: u64) -> TaskState {
        let status = self.statuses.get(&TaskId { index: n, position: 0 });
        status.map_or(TaskState::Assigned, |s| s.state.clone())
    }

    /// Returns the failure reason of task `n`, or an empty string.
    pub(crate) fn failure(&self, n: u64) -> String {
        match self.state(n) {
            TaskState::Failed { reason } => reason,
            _ => String::new(),
        }
    }

    pub(crate) fn healthy(&self, n: u64) -> bool {
        self.statuses.get(&TaskId { index: n, position: 0 }).is_some_and(|s| s.healthy)
    }

    pub(crate) fn container(&self, n: u64) -> ContainerId {
        let task = TaskId { index: n, position: 0 };
        self.agent.container_of(task).expect("the task has a container").clone()
    }

    /// Inspects the container of task `n`.
    pub(crate) async fn inspect(&self, n: u64) -> Container {
        self.engine.inspect(&self.container(n)).await.unwrap().expect("it is there")
    }
}

/// Runs a command and returns its stdout, stderr and exit code.
pub(crate) async fn run(
    engine: &Engine,
    container: &ContainerId,
    request: docker::ExecRequest,
) -> (String, String, Option<i64>) {
    let mut exec = engine.exec(container, request).await.unwrap();
    let (mut out, mut err) = (Vec::new(), Vec::new());
    while let Some(piece) = exec.output.next().await {
        let piece = piece.unwrap();
        if piece.stderr { &mut err } else { &mut out }.extend_from_slice(&piece.bytes);
    }
    let code = engine.exec_exit(&exec.id).await.unwrap();
    (String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap(), code)
}

/// Returns the reason of an action that must have failed.
pub(crate) fn failure_reason(result: ActionResult) -> String {
    match result {
        ActionResult::TemporaryFailure(reason) | ActionResult::PermanentFailure(reason) => reason,
        other => panic!("it was to be refused: {other:?}"),
    }
}
