//! Drives the `Agent` value: passes events to it and executes its outputs. It decides nothing itself.

pub(crate) mod container_files;
pub(crate) mod copy_reports;
pub(crate) mod heartbeats;
pub(crate) mod session;
mod shipped_files;
mod working_copies;

use crate::agent_driver::container_files::ContainerFiles;
use crate::clock;
use crate::data_dir::{self, DataDir};
use crate::task_group::TaskGroup;
use agent::{Action, Agent, ContainerId, Input, Output};
use model::{NodeView, TaskId};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tracing::{error, info, warn};

/// Interval between full listings of the containers, in case events were lost.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between readings of the containers' memory usage.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The agent, with the channels that connect it to the engine, the manager and the edge.
pub(crate) struct AgentDriver {
    agent: Mutex<Agent>,
    outputs: mpsc::UnboundedSender<Output>,
    input_received: Notify,
    /// The latest view, for the edge.
    views: watch::Sender<Option<Arc<NodeView>>>,
    engine_ready: watch::Sender<bool>,
    files: Arc<ContainerFiles>,
    /// Held while the snapshot is written.
    snapshot_write: tokio::sync::Mutex<()>,
    /// Held during a resync, and by the one that waits for it to finish.
    resync_running: tokio::sync::Mutex<()>,
    resync_queued: tokio::sync::Mutex<()>,
}

/// A status report that has yet to be sent.
pub(crate) struct OutgoingReport {
    pub(crate) number: u64,
    pub(crate) report: model::Report,
}

impl AgentDriver {
    /// Starts the agent's tasks. Its reports are sent to `reports`.
    pub(crate) fn start(
        agent: Agent,
        data_dir: DataDir,
        engine: docker::Engine,
        files: Arc<ContainerFiles>,
        reports: mpsc::UnboundedSender<OutgoingReport>,
        tasks: &TaskGroup,
    ) -> Arc<Self> {
        let (outputs, received) = mpsc::unbounded_channel();
        let last = agent.view().map(Arc::clone);
        let driver = Arc::new(Self {
            agent: Mutex::new(agent),
            outputs,
            input_received: Notify::new(),
            views: watch::Sender::new(last),
            engine_ready: watch::Sender::new(false),
            files,
            snapshot_write: tokio::sync::Mutex::new(()),
            resync_running: tokio::sync::Mutex::new(()),
            resync_queued: tokio::sync::Mutex::new(()),
        });
        tasks.spawn(Arc::clone(&driver).execute_outputs(
            received,
            engine.clone(),
            data_dir.clone(),
            reports,
        ));
        tasks.spawn(Arc::clone(&driver).run_timer());
        tasks.spawn(Arc::clone(&driver).follow_engine_events(engine.clone()));
        tasks.spawn(Arc::clone(&driver).poll_memory_usage(engine));
        tasks.spawn(Arc::clone(&driver).persist_views(data_dir));
        driver
    }

    /// Passes an event to the agent, and queues the agent's outputs.
    pub(crate) fn send_input(&self, input: Input) {
        let outputs = self.agent.lock().expect("no panic while held").handle(clock::now(), input);
        for output in outputs {
            let _ = self.outputs.send(output);
        }
        self.input_received.notify_one();
    }

    /// Passes a view to the agent. `age` is the time since its manager had contact with a leader.
    pub(crate) fn receive_view(&self, view: Arc<NodeView>, age: Duration) {
        self.send_input(Input::View { view, age });
        let newest = self.agent.lock().expect("no panic while held").view().map(Arc::clone);
        self.views.send_if_modified(|last| {
            let moved = *last != newest;
            *last = newest;
            moved
        });
    }

    /// Returns a receiver of the latest view.
    pub(crate) fn views(&self) -> watch::Receiver<Option<Arc<NodeView>>> {
        self.views.subscribe()
    }

    /// Returns the container of a task on this node.
    pub(crate) fn container_of(&self, task: TaskId) -> Option<ContainerId> {
        self.agent.lock().expect("no panic while held").container_of(task).cloned()
    }

    /// Returns the log index of the latest view.
    pub(crate) fn view_index(&self) -> u64 {
        self.views.borrow().as_ref().map_or(0, |v| v.index)
    }

    /// Returns a receiver that tells whether the container engine is usable.
    pub(crate) fn engine_ready(&self) -> watch::Receiver<bool> {
        self.engine_ready.subscribe()
    }

    async fn execute_outputs(
        self: Arc<Self>,
        mut outputs: mpsc::UnboundedReceiver<Output>,
        engine: docker::Engine,
        data_dir: DataDir,
        reports: mpsc::UnboundedSender<OutgoingReport>,
    ) {
        while let Some(output) = outputs.recv().await {
            match output {
                Output::Execute(action) => {
                    drop(tokio::spawn(Arc::clone(&self).execute(engine.clone(), action)));
                }
                Output::Report { number, report } => {
                    drop(reports.send(OutgoingReport { number, report }));
                }
                Output::SaveSnapshot => self.persist_snapshot(&data_dir).await,
                Output::ListContainers => {
                    drop(tokio::spawn(Arc::clone(&self).resync(engine.clone())));
                }
                Output::Event(event) => log_event(&event),
            }
        }
    }

    async fn execute(self: Arc<Self>, engine: docker::Engine, action: Action) {
        let supplied = match &action {
            Action::Create(create) => self.files.prepare(create).await,
            Action::RemoveVolume { volume, .. } => self.files.remove_working_copy(volume).await,
            _ => Ok(()),
        };
        let result = match supplied {
            Ok(()) => engine.execute(&action).await,
            Err(error) => error.into(),
        };
        let removed = matches!(action, Action::Remove { .. });
        self.send_input(Input::ActionFinished { action, result });
        if removed {
            self.remove_unused_files();
        }
    }

    /// Removes the files of tasks whose containers are gone.
    fn remove_unused_files(self: Arc<Self>) {
        drop(tokio::task::spawn_blocking(move || {
            let agent = |task| self.agent.lock().expect("no panic while held").needs_files(task);
            if let Err(error) = self.files.remove_unused(agent) {
                warn!(%error, "failed to remove files of removed containers");
            }
        }));
    }

    /// Lists all containers for the agent. At most one resync runs and one waits; the waiting one also covers
    /// later requests.
    async fn resync(self: Arc<Self>, engine: docker::Engine) {
        let Ok(next) = self.resync_queued.try_lock() else { return };
        let resync_running = self.resync_running.lock().await;
        drop(next);
        match engine.list().await {
            Ok(observation) => {
                self.send_input(Input::ContainersListed(observation));
                self.engine_ready.send_if_modified(|ready| !std::mem::replace(ready, true));
                drop(resync_running);
                self.remove_unused_files();
            }
            Err(error) => {
                self.engine_ready.send_if_modified(|ready| std::mem::replace(ready, false));
                warn!(%error, "the container engine does not respond");
                self.send_input(Input::EngineStatus { ready: false });
            }
        }
    }

    async fn run_timer(self: Arc<Self>) {
        loop {
            let at = self.agent.lock().expect("no panic while held").wake_at();
            let pause = at.map_or(Duration::from_secs(3600), |at| at.since(clock::now()));
            tokio::select! {
                () = tokio::time::sleep(pause) => self.send_input(Input::Wake),
                () = self.input_received.notified() => {}
            }
        }
    }

    /// Passes engine events to the agent. Resyncs at regular intervals and after a gap in the events.
    async fn follow_engine_events(self: Arc<Self>, engine: docker::Engine) {
        let mut changes = engine.container_events();
        let mut resync = tokio::time::interval(RESYNC_INTERVAL);
        loop {
            tokio::select! {
                _ = resync.tick() => Arc::clone(&self).resync(engine.clone()).await,
                change = changes.recv() => match change {
                    Some(docker::ContainerEvent::Updated(container)) => self.send_input(Input::ContainerChanged(container)),
                    Some(docker::ContainerEvent::Removed(container)) => {
                        self.send_input(Input::ContainerRemoved(container));
                        Arc::clone(&self).remove_unused_files();
                    }
                    Some(docker::ContainerEvent::Signalled(container)) => self.send_input(Input::ContainerSignalled(container)),
                    Some(docker::ContainerEvent::ResyncNeeded) => {
                        self.send_input(Input::EventsInterrupted);
                        Arc::clone(&self).resync(engine.clone()).await;
                    }
                    None => return,
                },
            }
        }
    }

    async fn poll_memory_usage(self: Arc<Self>, engine: docker::Engine) {
        loop {
            tokio::time::sleep(MEMORY_POLL_INTERVAL).await;
            let used = engine.memory_usage().await;
            if !used.is_empty() {
                self.send_input(Input::MemoryUsage(used));
            }
        }
    }

    /// Saves every new view. After a restart the agent rejects older views, and it restarts crashed
    /// containers from the saved one while there is no quorum. Registry logins are not saved.
    async fn persist_views(self: Arc<Self>, data_dir: DataDir) {
        let mut views = self.views();
        while views.changed().await.is_ok() {
            views.borrow_and_update();
            self.persist_snapshot(&data_dir).await;
        }
    }

    /// Writes the agent's snapshot to disk. Writes are serialized, so the latest snapshot wins.
    async fn persist_snapshot(&self, data_dir: &DataDir) {
        let _one_at_a_time = self.snapshot_write.lock().await;
        let snapshot = self.agent.lock().expect("no panic while held").snapshot();
        let Some(snapshot) = snapshot else { return };
        let (path, bytes) = (data_dir.view(), api::encode(&snapshot));
        let written =
            tokio::task::spawn_blocking(move || data_dir::write_atomically(&path, &bytes, 0o600))
                .await;
        if let Ok(Err(error)) = written {
            error!(error = format!("{error:#}"), "failed to save the last view");
        }
    }
}

fn log_event(event: &agent::Event) {
    use agent::Event;
    match event {
        Event::ViewRejected { .. } | Event::Isolated | Event::EngineDown { .. } => {
            warn!(%event, "agent");
        }
        Event::ActionFailed { .. } | Event::HookFailed { .. } => warn!(%event, "agent"),
        Event::ViewConfirmed
        | Event::EngineRecovered
        | Event::RestartedInPlace { .. }
        | Event::OrphanFound { .. } => {
            info!(%event, "agent");
        }
    }
}
