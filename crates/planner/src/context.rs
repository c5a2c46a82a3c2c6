//! Input of one planning pass: the nodes by index, and the tasks grouped by service and slot. Built once per
//! pass and never changed afterwards.

use crate::Settings;
use crate::task_health::{is_reliable, may_stay, monitored_until};
use model::{
    Node, NodeId, Service, ServiceId, ServiceName, ServiceSpec, Slot, State, Task, TaskState, Time,
};
use std::time::Duration;

/// A node reports its free memory when that changes, at most every 30 s. If a node has not reported for twice
/// that long since a task began to run, the last report includes the task.
const MEMORY_SETTLE_PERIOD: Duration = Duration::from_secs(60);

/// State of a task as most of the planner needs it. The order matters: later stages include the properties of
/// earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Ended,
    /// The task should stop but still occupies its node.
    Stopping,
    /// The task should run but needs attention: it is unhealthy, outdated, or on an unreliable node.
    NeedsReview,
    /// The task may stay and has not started yet.
    Starting,
    /// The task may stay and has proven healthy.
    Stable,
}

/// A task with its precomputed stage. Most tasks are stable or starting, and the planner does not look at
/// them again.
#[derive(Clone, Copy)]
pub(crate) struct TaskEntry<'a> {
    pub(crate) task: &'a Task,
    pub(crate) slot: Slot,
    /// Index of the node in `Context::nodes`.
    pub(crate) node: usize,
    pub(crate) stage: Stage,
    /// The free memory reported by the node may not include this task's usage yet.
    pub(crate) memory_unreported: bool,
}

impl<'a> TaskEntry<'a> {
    /// `facts_at` is the time of the node's last report.
    fn new(
        now: Time,
        service: &Service,
        node: usize,
        facts_at: Time,
        task: &'a Task,
        stays: impl Fn() -> bool,
    ) -> Self {
        let stage = Stage::of(now, service, task, stays);
        let reported = |since: Time| since < facts_at || now >= since + MEMORY_SETTLE_PERIOD;
        let memory_unreported = stage != Stage::Ended && !task.running_since.is_some_and(reported);
        Self { task, slot: task.slot, node, stage, memory_unreported }
    }

    /// The task has not ended.
    pub(crate) fn occupies_node(&self) -> bool {
        self.stage > Stage::Ended
    }

    /// The task should run and has not ended.
    pub(crate) fn is_live(&self) -> bool {
        self.stage >= Stage::NeedsReview
    }

    /// The task may stay. Nothing to do but wait for it to start.
    pub(crate) fn is_starting(&self) -> bool {
        self.stage == Stage::Starting
    }

    /// The task may stay. Nothing to do.
    pub(crate) fn is_stable(&self) -> bool {
        self.stage == Stage::Stable
    }
}

impl Stage {
    fn of(now: Time, service: &Service, task: &Task, stays: impl Fn() -> bool) -> Self {
        if !task.holds_resources() {
            Self::Ended
        } else if !task.is_active() {
            Self::Stopping
        } else if !stays() {
            Self::NeedsReview
        } else if task.state.rank() < TaskState::Running.rank() {
            Self::Starting
        } else if task.is_serving() && now >= monitored_until(service, task) {
            Self::Stable
        } else {
            Self::NeedsReview
        }
    }
}

/// Returns the task that decides how an idle slot continues: a stopping task, or else the last
/// one to end.
pub(crate) fn last_ended_task<'s, 'a>(tasks: &'s [TaskEntry<'a>]) -> Option<&'s TaskEntry<'a>> {
    let ended = |e: &&TaskEntry<'_>| (e.task.ended_at.unwrap_or(Time(u64::MAX)), e.task.id);
    tasks.iter().max_by_key(ended)
}

/// A service and its tasks, sorted by slot and then by age (oldest first).
pub(crate) struct ServiceEntry<'a> {
    pub(crate) service: &'a Service,
    pub(crate) spec: &'a ServiceSpec,
    pub(crate) tasks: Vec<TaskEntry<'a>>,
    /// Sum of the memory used by its tasks, and the number of tasks that reported any.
    pub(crate) observed_memory: (u64, u64),
    /// The last update of a dependency with `restart: true`: log index and name of the dependency.
    pub(crate) dependency_updated: Option<(u64, &'a ServiceName)>,
    /// Indexes of the services whose namespaces or volumes its containers share.
    pub(crate) bases: Vec<usize>,
    /// Indexes of all services colocated with it: its bases, services based on it, and so on.
    pub(crate) colocated: Vec<usize>,
    /// The working copy that a container has changed, and at whose home the service must run.
    pub(crate) changed_copy: Option<&'a model::Volume>,
}

impl<'a> ServiceEntry<'a> {
    /// Iterates over the slots that have tasks, in order.
    pub(crate) fn slots(&self) -> impl Iterator<Item = &[TaskEntry<'a>]> {
        self.tasks.chunk_by(|a, b| a.slot == b.slot)
    }

    pub(crate) fn spec_of(&self, task: &Task) -> &'a ServiceSpec {
        if task.generation == self.service.generation {
            return self.spec;
        }
        self.service.spec_at(task.generation)
    }

    /// Returns true if the task runs the current generation.
    pub(crate) fn is_current(&self, task: &Task) -> bool {
        task.generation == self.service.generation
    }

    /// Returns true if the task runs the current generation and is newer than the last update of the
    /// dependencies that the service restarts with.
    pub(crate) fn is_up_to_date(&self, task: &Task) -> bool {
        self.is_current(task) && self.dependency_updated.is_none_or(|(at, _)| task.id.index > at)
    }
}

/// The cluster state, indexed for one planning pass.
pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    pub(crate) now: Time,
    pub(crate) settings: &'a Settings,
    /// Sorted by id.
    pub(crate) nodes: Vec<&'a Node>,
    /// Sorted by id.
    pub(crate) services: Vec<ServiceEntry<'a>>,
    /// Earliest time at which a node's reported free memory counts as complete without a new report.
    pub(crate) memory_refresh_at: Option<Time>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(state: &'a State, now: Time, settings: &'a Settings) -> Self {
        let nodes: Vec<&Node> = state.nodes.values().collect();
        let most = state.tasks.len();
        let group = |service: &'a Service| ServiceEntry {
            service,
            spec: service.spec(),
            tasks: Vec::with_capacity(most.min(service.scale as usize)),
            observed_memory: (0, 0),
            dependency_updated: None,
            bases: Vec::new(),
            colocated: Vec::new(),
            changed_copy: None,
        };
        let services = state.services.values().map(group).collect();
        let mut tables = Self { state, now, settings, nodes, services, memory_refresh_at: None };
        crate::dependencies::record_dependency_updates(&mut tables);
        crate::colocation::record_colocation(&mut tables);
        crate::working_copies::record_changed_copies(&mut tables);
        tables.add_tasks();
        tables
    }

    /// Tasks are sorted by id, so tasks created together are adjacent, each on the node after the previous
    /// task's. Trying the next index first avoids most searches.
    fn add_tasks(&mut self) {
        // Node facts that every task needs, kept together for cache locality.
        let node_facts: Vec<(NodeId, Time, bool)> =
            self.nodes.iter().map(|n| (n.id, n.info_updated_at, is_reliable(self, n))).collect();
        let (mut at, mut node) = (0, 0);
        for task in self.state.tasks.values() {
            if self.services.get(at).is_none_or(|svc| svc.service.id != task.service) {
                let Some(found) = self.service_index(task.service) else { continue };
                at = found;
            }
            node += 1;
            if node_facts.get(node).is_none_or(|(id, _, _)| *id != task.node) {
                let Some(found) = self.node_index(task.node) else { continue };
                node = found;
            }
            let (_, facts_at, reliable) = node_facts[node];
            let group = &mut self.services[at];
            let stays = || reliable && may_stay(group, self.nodes[node], task);
            let entry = TaskEntry::new(self.now, group.service, node, facts_at, task, stays);
            if entry.occupies_node() && task.memory_used > 0 {
                let (sum, count) = group.observed_memory;
                group.observed_memory = (sum.saturating_add(task.memory_used), count + 1);
            }
            if let Some(since) = task.running_since.filter(|_| entry.memory_unreported) {
                let at = since + MEMORY_SETTLE_PERIOD;
                self.memory_refresh_at =
                    Some(self.memory_refresh_at.map_or(at, |earliest| earliest.min(at)));
            }
            group.tasks.push(entry);
        }
        for tasks in self.services.iter_mut().map(|svc| &mut svc.tasks) {
            if !tasks.is_sorted_by_key(|e| e.slot) {
                tasks.sort_by_key(|e| e.slot);
            }
        }
    }

    /// Returns the index of the service called `name` in the same project as `of`.
    pub(crate) fn sibling_index(&self, of: &Service, name: &ServiceName) -> Option<usize> {
        self.service_index(*self.state.projects.get(&of.project)?.services.get(name)?)
    }

    pub(crate) fn service_index(&self, id: ServiceId) -> Option<usize> {
        self.services.binary_search_by_key(&id, |svc| svc.service.id).ok()
    }

    pub(crate) fn node_index(&self, id: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |n| n.id).ok()
    }
}
