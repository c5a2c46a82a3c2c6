//! The agent's state, and how each input changes it. `action_results.rs` handles finished actions,
//! `reconcile.rs` derives the next actions.

use crate::exit_watch::ExitWatch;
use crate::inventory::Inventory;
use crate::reports::Reports;
use crate::task::{Situation, TaskRecord};
use crate::{ActionKind, ActionTarget, ContainerId, Event, Input, Output, Settings, Snapshot};
use model::{ClusterId, NodeId, NodeView, TaskId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The agent of one node.
#[derive(Clone, Debug)]
pub struct Agent {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) settings: Settings,
    /// Time of the last input. Everything due by then has been done.
    pub(crate) now: Time,
    started_at: Option<Time>,
    /// The agent was restored from a snapshot of an earlier daemon.
    restored: bool,
    pub(crate) view: Option<Arc<NodeView>>,
    /// The view is the latest one sent in the current session.
    view_is_current: bool,
    /// Latest time at which the view was known to be the newest.
    confirmed_at: Option<Time>,
    pub(crate) isolation_reported: bool,
    pub(crate) engine: EngineState,
    pub(crate) next_engine_poll: Time,
    pub(crate) inventory: Inventory,
    pub(crate) tasks: BTreeMap<TaskId, TaskRecord>,
    pub(crate) running_actions: BTreeMap<ActionTarget, ActionKind>,
    pub(crate) backoff: BTreeMap<ActionTarget, Backoff>,
    pub(crate) reports: Reports,
}

/// What the agent knows about the container engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EngineState {
    /// The engine does not respond.
    Down,
    /// The engine responds, but its containers are not known yet.
    Unlisted,
    /// All containers are known.
    Listed,
}

/// Consecutive failures of actions on the same target.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    pub(crate) failures: u32,
    pub(crate) until: Time,
}

impl Agent {
    /// Creates an agent without any knowledge of its node.
    pub fn new(node: NodeId, cluster: ClusterId, settings: Settings) -> Self {
        Self {
            node,
            inventory: Inventory::new(cluster.clone()),
            cluster,
            settings,
            now: Time::ZERO,
            started_at: None,
            restored: false,
            view: None,
            view_is_current: false,
            confirmed_at: None,
            isolation_reported: false,
            engine: EngineState::Unlisted,
            next_engine_poll: Time::ZERO,
            tasks: BTreeMap::new(),
            running_actions: BTreeMap::new(),
            backoff: BTreeMap::new(),
            reports: Reports::default(),
        }
    }

    /// Restores an agent from a snapshot. Its view is unconfirmed. A snapshot of another cluster or node is
    /// ignored.
    pub fn restore(
        node: NodeId,
        cluster: ClusterId,
        settings: Settings,
        snapshot: Snapshot,
    ) -> Self {
        let mut agent = Self::new(node, cluster, settings);
        if snapshot.view.cluster_id == agent.cluster && snapshot.view.node == node {
            agent.restored = true;
            agent.update_tasks(Time::ZERO, snapshot.view);
            for (task, restarts) in snapshot.restarts_in_place {
                if let Some(record) = agent.tasks.get_mut(&task) {
                    record.restarts_in_place = restarts;
                }
            }
            for (task, progress) in snapshot.hooks {
                if let Some(record) = agent.tasks.get_mut(&task) {
                    record.hooks = progress;
                }
            }
            for (task, record) in &mut agent.tasks {
                record.initializes_volume = snapshot.filling.contains(task);
            }
        }
        agent
    }

    /// Returns the data to restore after a restart. `None` before the first view.
    pub fn snapshot(&self) -> Option<Snapshot> {
        let restarts = self.tasks.iter().filter(|(_, r)| r.restarts_in_place > 0);
        let restarts = restarts.map(|(id, r)| (*id, r.restarts_in_place)).collect();
        let with_hooks = self.tasks.iter().filter(|(_, r)| r.hooks.started > 0);
        let with_hooks = with_hooks
            .filter(|(_, r)| r.hooks.checked || !r.assignment.spec.container.hooks.is_default());
        let hooks: Vec<_> = with_hooks.map(|(id, r)| (*id, r.hooks.clone())).collect();
        let filling =
            self.tasks.iter().filter(|(_, r)| r.initializes_volume).map(|(id, _)| *id).collect();
        let acknowledged_end =
            |task| self.tasks.get(&task).filter(|r| r.end_acknowledged).map(|r| r.state.clone());
        self.view
            .as_ref()
            .map(|view| Snapshot::new(view, acknowledged_end, restarts, hooks, filling))
    }

    /// Returns the newest view, confirmed or not.
    pub fn view(&self) -> Option<&Arc<NodeView>> {
        self.view.as_ref()
    }

    /// Returns whether the engine is believed to respond.
    pub fn engine_ready(&self) -> bool {
        self.engine != EngineState::Down
    }

    /// Returns whether the view is recent enough to act on.
    pub fn is_view_confirmed(&self, now: Time) -> bool {
        let fresh = self.settings.view_ttl;
        self.view_is_current && self.confirmed_at.is_some_and(|at| now.since(at) <= fresh)
    }

    /// Returns the container of a task, running or not, even if the task is not in the view.
    pub fn container_of(&self, task: TaskId) -> Option<&ContainerId> {
        self.inventory.primary(task).map(|c| &c.id)
    }

    /// Returns whether the secrets and configs of a task must stay on disk: its container exists, may exist,
    /// or is being created.
    pub fn needs_files(&self, task: TaskId) -> bool {
        self.engine != EngineState::Listed
            || self.running_actions.contains_key(&ActionTarget::Task(task))
            || self.inventory.containers_of(task).next().is_some()
    }

    /// Processes an input and returns what to do next.
    pub fn handle(&mut self, now: Time, input: Input) -> Vec<Output> {
        self.now = now;
        self.started_at.get_or_insert(now);
        let mut out = Vec::new();
        match input {
            Input::SessionStarted => self.start_session(),
            Input::View { view, age } => self.apply_view(now, view, age, &mut out),
            Input::ViewConfirmed { age } => self.confirm_view(now, age, &mut out),
            Input::RoutesApplied { index } => {
                self.tasks.values_mut().for_each(|record| record.routes_applied(now, index));
            }
            Input::ContainersListed(observation) => {
                self.set_engine_ready(true, "", &mut out);
                self.engine = EngineState::Listed;
                self.inventory.apply_list(observation);
            }
            Input::ContainerChanged(container) => self.inventory.merge(container),
            Input::ContainerRemoved(container) => self.inventory.remove(&container),
            Input::ContainerSignalled(container) => self.record_signal(&container),
            Input::EventsInterrupted => self.interrupt_events(),
            Input::MemoryUsage(memory) => self.inventory.set_memory(memory),
            Input::ActionFinished { action, result } => {
                self.action_finished(now, &action, result, &mut out);
            }
            Input::EngineStatus { ready } => {
                self.set_engine_ready(ready, "a request failed", &mut out);
            }
            Input::ReportAnswered { number, accepted } => {
                for task in self.reports.answered(now, &self.settings, number, accepted) {
                    if let Some(record) = self.tasks.get_mut(&task) {
                        record.end_acknowledged = true;
                        out.push(Output::SaveSnapshot);
                    }
                }
            }
            Input::Wake => {}
        }
        self.reconcile(now, &mut out);
        out
    }

    fn record_signal(&mut self, container: &ContainerId) {
        if let Some(record) =
            self.tasks.values_mut().find(|r| r.container.as_ref() == Some(container))
        {
            record.exit_watch = ExitWatch::Signalled;
        }
    }

    fn interrupt_events(&mut self) {
        self.tasks.values_mut().for_each(|record| record.exit_watch.interrupt(self.now));
        if self.engine == EngineState::Listed {
            self.engine = EngineState::Unlisted;
        }
    }

    fn start_session(&mut self) {
        self.view_is_current = false;
        self.reports.reset();
    }

    fn apply_view(&mut self, now: Time, view: Arc<NodeView>, age: Duration, out: &mut Vec<Output>) {
        if let Some(reason) = self.view_rejection(&view) {
            self.view_is_current = false;
            out.push(Output::Event(Event::ViewRejected { reason }));
            return;
        }
        self.view_is_current = true;
        self.update_tasks(now, view);
        self.confirm_view(now, age, out);
    }

    fn view_rejection(&self, view: &NodeView) -> Option<String> {
        let seen = self.view.as_ref().map_or(0, |v| v.index);
        if view.cluster_id != self.cluster {
            Some(format!("it belongs to cluster {}, not {}", view.cluster_id, self.cluster))
        } else if view.node != self.node {
            Some(format!("it is for node {}, not node {}", view.node, self.node))
        } else if view.index < seen {
            Some(format!("its index {} is older than {seen}", view.index))
        } else {
            None
        }
    }

    fn confirm_view(&mut self, now: Time, age: Duration, out: &mut Vec<Output>) {
        if !self.view_is_current {
            return;
        }
        self.confirmed_at = self.confirmed_at.max(Some(now - age));
        if self.isolation_reported && self.is_view_confirmed(now) {
            self.isolation_reported = false;
            out.push(Output::Event(Event::ViewConfirmed));
        }
    }

    /// Updates the tasks to those of a view.
    fn update_tasks(&mut self, now: Time, view: Arc<NodeView>) {
        let ids: BTreeSet<TaskId> = view.tasks.iter().map(|a| a.task).collect();
        // A container whose task is gone is removed without waiting for an earlier back-off.
        for gone in self.tasks.keys().filter(|id| !ids.contains(id)) {
            self.backoff.remove(&ActionTarget::Task(*gone));
            self.backoff.remove(&ActionTarget::Hook(*gone));
        }
        self.tasks.retain(|id, _| ids.contains(id));
        for assignment in &view.tasks {
            let id = assignment.task;
            let Some(record) = self.tasks.get_mut(&id) else {
                self.tasks.insert(id, TaskRecord::new(now, view.index, assignment.clone()));
                continue;
            };
            if record.assign(now, view.index, assignment.clone()) {
                // Earlier failures concerned the start. Stopping begins without a back-off.
                self.backoff.remove(&ActionTarget::Task(id));
            }
        }
        self.reports.retain(&ids, &view.volumes_to_delete);
        self.view = Some(view);
    }

    /// Returns since when there has been no confirmed view.
    fn unconfirmed_since(&self) -> Time {
        self.confirmed_at.or(self.started_at).unwrap_or(self.now)
    }

    /// Returns when the node counts as isolated, so that it restarts failed tasks itself.
    pub(crate) fn isolated_at(&self) -> Time {
        self.unconfirmed_since() + self.settings.isolation_timeout
    }

    /// Returns until when the engine may still be processing requests of the previous daemon.
    pub(crate) fn handover_until(&self) -> Option<Time> {
        self.started_at
            .filter(|_| self.restored)
            .map(|started_at| started_at + self.settings.stale_request_period)
    }

    pub(crate) fn situation(&self, now: Time) -> Situation<'_> {
        let confirmed = self.is_view_confirmed(now);
        let isolated = !confirmed && now >= self.isolated_at();
        let handing_over = self.handover_until().is_some_and(|until| now < until);
        Situation { now, confirmed, isolated, handing_over, settings: &self.settings }
    }

    pub(crate) fn set_engine_ready(&mut self, ready: bool, reason: &str, out: &mut Vec<Output>) {
        if self.engine_ready() == ready {
            return;
        }
        self.interrupt_events();
        self.engine = if ready { EngineState::Unlisted } else { EngineState::Down };
        self.next_engine_poll = self.now + self.settings.engine_poll_interval;
        out.push(Output::Event(if ready {
            Event::EngineRecovered
        } else {
            Event::EngineDown { reason: reason.to_owned() }
        }));
    }
}
