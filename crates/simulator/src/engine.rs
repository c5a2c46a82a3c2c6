//! A simulated container engine. It keeps containers and runs their programs, may be slow or not respond at
//! all, and knows nothing about the cluster.

use crate::program::{ImageLocation, Program};
use agent::{
    Action, ActionResult, ActionTarget, Container, ContainerConfig, ContainerId, ContainerList,
    ContainerMountSource, ContainerState, Health, label,
};
use model::{ClusterId, Hook, NodeId, ProjectName};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// Factor by which a slow engine takes longer. Actions that are fast otherwise still end within the driver's
/// timeout.
const SLOWDOWN_FACTOR: u32 = 40;

/// How the engine reacts to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EngineMode {
    /// It responds.
    Running,
    /// It refuses connections.
    Stopped,
    /// It accepts requests and never answers.
    Unresponsive,
    /// It takes [`SLOWDOWN_FACTOR`] times as long.
    Slow,
}

/// A container, with details that only the engine knows.
#[derive(Clone, Debug)]
pub(crate) struct SimContainer {
    pub(crate) info: Container,
    pub(crate) program: Program,
    pub(crate) name: String,
    /// Host ports that it binds while it runs.
    ports: Vec<u16>,
    /// Named volumes that it mounts writable.
    pub(crate) writes: Vec<String>,
    /// Number of starts. Scheduled events of an earlier run are dropped.
    pub(crate) run: u64,
}

/// An event of the program in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProgramEvent {
    Exits(i64),
    HealthCheckPasses,
    HealthCheckFails,
}

/// Delay, container, number of the run, and event.
pub(crate) type ScheduledEvent = (Duration, ContainerId, u64, ProgramEvent);

/// A host's container engine.
#[derive(Clone, Debug)]
pub(crate) struct Engine {
    node: NodeId,
    pub(crate) mode: EngineMode,
    pub(crate) containers: BTreeMap<ContainerId, SimContainer>,
    images: BTreeSet<String>,
    pub(crate) volumes: BTreeSet<String>,
    networks: BTreeSet<ProjectName>,
    /// Exit codes of hooks, by exec ID.
    hooks: BTreeMap<String, i64>,
    /// When the last action on each target ends. Actions on the same target run one after another.
    busy: BTreeMap<ActionTarget, u64>,
    next: u64,
}

impl Engine {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node,
            mode: EngineMode::Running,
            containers: BTreeMap::new(),
            images: BTreeSet::new(),
            volumes: BTreeSet::new(),
            networks: BTreeSet::new(),
            hooks: BTreeMap::new(),
            busy: BTreeMap::new(),
            next: 0,
        }
    }

    pub(crate) fn responds(&self) -> bool {
        matches!(self.mode, EngineMode::Running | EngineMode::Slow)
    }

    /// All containers and networks.
    pub(crate) fn observe(&self) -> ContainerList {
        ContainerList {
            containers: self.containers.values().map(|c| c.info.clone()).collect(),
            networks: self.networks.iter().cloned().collect(),
        }
    }

    /// How long an action takes, given the duration of an average one.
    pub(crate) fn duration_of(&self, action: &Action, usual: Duration) -> Duration {
        let usual = if self.mode == EngineMode::Slow { usual * SLOWDOWN_FACTOR } else { usual };
        match action {
            Action::Pull { .. } => usual * 20,
            Action::Stop { container, grace_period: grace, .. } => {
                match self.containers.get(container) {
                    Some(held) if held.info.is_running() => {
                        held.program.stop_duration.unwrap_or(*grace)
                    }
                    _ => usual / 10,
                }
            }
            Action::Inspect { .. } => usual / 10,
            _ => usual,
        }
    }

    /// Returns when an action ends that would end at `at` if no earlier action on the same target were in
    /// progress.
    pub(crate) fn completion_time(&mut self, action: &Action, at: u64) -> u64 {
        let busy = self.busy.entry(action.target()).or_default();
        *busy = at.max(*busy);
        *busy
    }

    /// Executes an action. Also returns the events of the programs that it started.
    pub(crate) fn execute(
        &mut self,
        now: u64,
        action: &Action,
    ) -> (ActionResult, Vec<ScheduledEvent>) {
        let done = |c| (ActionResult::Succeeded(c), Vec::new());
        match action {
            Action::Pull { image, .. } => (self.pull(image), Vec::new()),
            Action::Create(create) => (self.create(now, create), Vec::new()),
            Action::Start { container, .. } => self.start(now, container),
            Action::Inspect { container, .. } => done(self.info(container)),
            Action::PrepareHook { container, hook, .. } => {
                (self.prepare_hook(container, hook), Vec::new())
            }
            Action::RunHook { container, exec, .. } => (self.run_hook(container, exec), Vec::new()),
            Action::CheckHealth { container, .. } => {
                let passes = self.info(container).is_some_and(|c| c.health == Health::Healthy);
                let code = Some(i64::from(!passes));
                (ActionResult::CommandExited { code, output: String::new() }, Vec::new())
            }
            Action::Stop { container, .. } => {
                let code =
                    self.containers.get(container).map_or(0, |c| match c.program.stop_duration {
                        Some(_) => 0,
                        None => 137,
                    });
                self.end_process(container, code);
                done(self.info(container))
            }
            Action::Kill { container, .. } => {
                self.end_process(container, 137);
                done(self.info(container))
            }
            Action::Remove { container, .. } => (self.remove(container), Vec::new()),
            Action::RemoveVolume { name, .. } => {
                self.volumes.remove(name);
                done(None)
            }
            Action::RemoveNetworks { project, .. } => {
                self.networks.remove(project);
                done(None)
            }
        }
    }

    fn info(&self, id: &ContainerId) -> Option<Container> {
        self.containers.get(id).map(|c| c.info.clone())
    }

    fn pull(&mut self, image: &str) -> ActionResult {
        if image == "absent" {
            return ActionResult::PermanentFailure("manifest unknown".to_owned());
        }
        self.images.insert(image.to_owned());
        ActionResult::Succeeded(None)
    }

    fn create(&mut self, now: u64, create: &ContainerConfig) -> ActionResult {
        let twin = |c: &&SimContainer| c.name == create.name && c.info.task == create.task;
        if let Some(held) = self.containers.values().find(twin) {
            return ActionResult::Succeeded(Some(held.info.clone()));
        }
        let program = Program::of(&create.spec.container);
        if program.image != ImageLocation::EveryNode && !self.images.contains(&create.image) {
            return ActionResult::ImageMissing;
        }
        if create.shared_containers.iter().any(|s| !self.containers.contains_key(&s.container)) {
            return ActionResult::PermanentFailure("no such container".to_owned());
        }
        let mut writes = Vec::new();
        for mount in &create.mounts {
            let ContainerMountSource::Volume { name, must_exist, labels, .. } = &mount.source
            else {
                continue;
            };
            if *must_exist && !self.volumes.contains(name) {
                return ActionResult::PermanentFailure(format!("volume {name} is gone"));
            }
            self.volumes.insert(name.clone());
            if !mount.read_only {
                writes.push(volume_identity(name, labels));
            }
        }
        self.next += 1;
        let id = ContainerId(format!("{}-{}", self.node, self.next));
        let text = |key: &str| create.labels.get(key).cloned().unwrap_or_default();
        let project: ProjectName = text(label::PROJECT).parse().expect("our own label");
        self.networks.insert(project.clone());
        let info = Container {
            id: id.clone(),
            cluster: ClusterId(text(label::CLUSTER)),
            task: create.task,
            project,
            pre_start_step: create.pre_start_step,
            digest: text(label::DIGEST),
            state: ContainerState::Created,
            health: Health::Unchecked,
            created: now,
            started: 0,
            address: None,
            stop_grace_period: create.stop_grace_period,
            failure_output: String::new(),
        };
        let ports = create.ports.iter().map(|p| p.published).collect();
        let name = create.name.clone();
        let held = SimContainer { info: info.clone(), program, name, ports, writes, run: 0 };
        self.containers.insert(id, held);
        ActionResult::Succeeded(Some(info))
    }

    fn start(&mut self, now: u64, id: &ContainerId) -> (ActionResult, Vec<ScheduledEvent>) {
        let Some(held) = self.containers.get(id) else {
            return (ActionResult::PermanentFailure("no such container".to_owned()), Vec::new());
        };
        let taken: BTreeSet<u16> = self
            .containers
            .values()
            .filter(|c| c.info.is_running() && c.info.id != *id)
            .flat_map(|c| c.ports.iter().copied())
            .collect();
        if let Some(port) = held.ports.iter().find(|p| taken.contains(p)) {
            let reason = format!("port {port} is already allocated");
            return (ActionResult::TemporaryFailure(reason), Vec::new());
        }
        let (node, count) = (self.node.0 as u8, self.next as u8);
        let held = self.containers.get_mut(id).expect("looked up above");
        if held.info.is_running() {
            return (ActionResult::Succeeded(Some(held.info.clone())), Vec::new());
        }
        held.run += 1;
        held.info.state = ContainerState::Running;
        held.info.started = now.max(1);
        held.info.address = Some(IpAddr::V4(Ipv4Addr::new(172, 18, node, count)));
        let program = held.program;
        held.info.health =
            if program.has_health_check { Health::Starting } else { Health::Unchecked };
        let due = |after: Duration, event| (after, id.clone(), held.run, event);
        let mut events = Vec::new();
        events
            .extend(program.exits_after.map(|(after, code)| due(after, ProgramEvent::Exits(code))));
        if program.has_health_check {
            events.extend(
                program.healthy_after.map(|after| due(after, ProgramEvent::HealthCheckPasses)),
            );
            events.extend(
                program.unhealthy_after.map(|after| due(after, ProgramEvent::HealthCheckFails)),
            );
        }
        (ActionResult::Succeeded(Some(held.info.clone())), events)
    }

    fn prepare_hook(&mut self, id: &ContainerId, hook: &Hook) -> ActionResult {
        if !self.containers.get(id).is_some_and(|c| c.info.is_running()) {
            return ActionResult::TemporaryFailure("it does not run".to_owned());
        }
        self.next += 1;
        let code = i64::from(hook.command.first().is_some_and(|c| c == "fails"));
        let exec = format!("{}-{}", self.node, self.next);
        self.hooks.insert(exec.clone(), code);
        ActionResult::HookPrepared(exec)
    }

    /// Runs a hook. It ends at once; if called again, it returns the same exit code.
    fn run_hook(&self, id: &ContainerId, exec: &str) -> ActionResult {
        match self.containers.get(id).map(|c| &c.info) {
            Some(info) if info.is_running() => {
                let code = self.hooks.get(exec).copied();
                ActionResult::CommandExited { code, output: String::new() }
            }
            other => ActionResult::Succeeded(other.cloned()),
        }
    }

    fn remove(&mut self, id: &ContainerId) -> ActionResult {
        match self.containers.get(id) {
            Some(c) if c.info.is_running() => ActionResult::TemporaryFailure("it runs".to_owned()),
            _ => {
                self.containers.remove(id);
                ActionResult::Succeeded(None)
            }
        }
    }

    /// Ends the container's process. Returns `false` if it was not running.
    pub(crate) fn end_process(&mut self, id: &ContainerId, code: i64) -> bool {
        let Some(held) = self.containers.get_mut(id).filter(|c| c.info.is_running()) else {
            return false;
        };
        held.info.state = ContainerState::Exited { code, out_of_memory: false };
        held.info.address = None;
        true
    }

    /// Applies a program's event, unless it belongs to an earlier run.
    pub(crate) fn program_event(
        &mut self,
        id: &ContainerId,
        run: u64,
        event: ProgramEvent,
    ) -> bool {
        let Some(held) = self.containers.get_mut(id) else { return false };
        if held.run != run || !held.info.is_running() {
            return false;
        }
        match event {
            ProgramEvent::Exits(code) => return self.end_process(id, code),
            ProgramEvent::HealthCheckPasses => held.info.health = Health::Healthy,
            ProgramEvent::HealthCheckFails => held.info.health = Health::Unhealthy,
        }
        true
    }

    /// Ends all processes, because the host lost power or the engine was stopped.
    pub(crate) fn kill_all(&mut self) {
        let ids: Vec<ContainerId> = self.containers.keys().cloned().collect();
        for id in ids {
            self.end_process(&id, 255);
        }
    }

    /// Running containers.
    pub(crate) fn running(&self) -> impl Iterator<Item = &SimContainer> {
        self.containers.values().filter(|c| c.info.is_running())
    }
}

/// A volume's name with its identity. A volume that was released and its successor are different volumes.
pub(crate) fn volume_identity(name: &str, labels: &BTreeMap<String, String>) -> String {
    labels.get(model::VOLUME_ID_LABEL).map_or_else(|| name.to_owned(), |id| format!("{name}#{id}"))
}
