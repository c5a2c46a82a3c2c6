//! Simulates the loss of each node: which services would be missing replicas that they have now, and whether
//! the cluster would keep its quorum.
//!
//! For each node, the planner runs on a copy of the state in which that node is lost, with agents that obey
//! at once, until nothing changes. Runs on request, never in the leader's loop. Cost: a few plans per node.

use crate::reason::Bytes;
use crate::{Plan, Reason, Rejection, Settings, plan};
use model::{
    Command, Dependency, DependencyCondition, DesiredState, Entry, NodeId, NodeName, Readiness,
    Report, RestartCondition, ServiceId, State, TaskState, TaskStatus, Time, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// Maximum number of plans per simulation.
const MAX_PLANS: usize = 400;
/// Simulated time, longer than any delay.
const SIMULATED_PERIOD: Duration = Duration::from_secs(3_600);

/// The effects of losing each node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLossReport {
    /// One entry for each node that is not lost already, sorted by id.
    pub losses: Vec<NodeLoss>,
}

impl NodeLossReport {
    /// Returns true if the cluster survives the loss of any single node.
    pub fn is_survivable(&self) -> bool {
        self.losses.iter().all(NodeLoss::is_survivable)
    }
}

/// The effects of losing one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLoss {
    /// The node.
    pub node: NodeName,
    /// What would stop working.
    pub problems: Vec<Problem>,
}

impl NodeLoss {
    /// Returns true if everything would recover.
    pub fn is_survivable(&self) -> bool {
        self.problems.is_empty()
    }
}

/// An effect of losing a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The cluster would lose its quorum, so nothing would be replaced.
    Quorum {
        /// Remaining ready voters.
        ready: u32,
        /// Voters needed for a quorum.
        needed: u32,
    },
    /// The only copy of volumes would be gone. Lists those that no waiting service names already.
    Data(Vec<model::VolumeKey>),
    /// The only copy of an image that no registry has would be gone.
    OnlyImageCopy {
        /// The image's name in the Compose file.
        image: String,
    },
    /// A service would be missing replicas.
    Service {
        /// The service, such as `shop/web`.
        name: String,
        /// Number of missing replicas, without those that are missing already.
        missing_replicas: usize,
        /// Why the first of them would wait.
        reason: Reason,
    },
}

/// Simulates the loss of each node.
pub fn simulate_node_losses(state: &State, now: Time, settings: &Settings) -> NodeLossReport {
    let settings = Settings { max_changes: usize::MAX, ..settings.clone() };
    let mut baseline = state.clone();
    let now = now.max(state.now);
    let (now, last_plan) = run_until_stable(&mut baseline, now, &settings);
    let missing_anyway = missing_replicas(&baseline, &last_plan);
    let present = state.nodes.values().filter(|n| n.readiness != Readiness::Lost);
    let loss = |node: &model::Node| {
        let mut problems: Vec<Problem> = quorum_problem(state, node.id).into_iter().collect();
        let images = crate::images::only_copies(state, node.id).into_iter();
        problems.extend(images.map(|image| Problem::OnlyImageCopy { image: image.to_owned() }));
        let mut copy = baseline.clone();
        mark_lost(&mut copy, now, node.id);
        let (_, last_plan) = run_until_stable(&mut copy, now, &settings);
        problems.extend(service_problems(&copy, &last_plan, &missing_anyway));
        problems.extend(data_problem(state, node.id, &problems));
        NodeLoss { node: node.name.clone(), problems }
    };
    NodeLossReport { losses: present.map(loss).collect() }
}

fn quorum_problem(state: &State, node: NodeId) -> Option<Problem> {
    let needed = state.voters.len() as u32 / 2 + 1;
    let (ready, _) = state.quorum_without(Some(node));
    (state.voters.contains(&node) && ready < needed).then_some(Problem::Quorum { ready, needed })
}

fn data_problem(state: &State, node: NodeId, known: &[Problem]) -> Option<Problem> {
    let is_named = |key: &model::VolumeKey| {
        known.iter().any(|problem| {
            matches!(problem, Problem::Service { reason: Reason::VolumeNodeRejected { volume, .. }, .. } if volume == key)
        })
    };
    let volumes: Vec<_> = state.data_on(node).filter(|key| !is_named(key)).cloned().collect();
    (!volumes.is_empty()).then_some(Problem::Data(volumes))
}

/// Returns the number of waiting replicas without a reachable task, by service, with the reason of the first
/// one.
fn missing_replicas(state: &State, plan: &Plan) -> BTreeMap<ServiceId, (usize, Reason)> {
    let mut missing: BTreeMap<ServiceId, (usize, Reason)> = BTreeMap::new();
    let reachable = |n: &NodeId| state.nodes.get(n).is_some_and(|n| n.readiness != Readiness::Lost);
    for waiting in plan.waiting.iter().filter(|w| !w.reason.is_success()) {
        let mut tasks = state.tasks_in(waiting.service, waiting.slot);
        if !tasks.any(|t| t.is_active() && reachable(&t.node)) {
            missing.entry(waiting.service).or_insert_with(|| (0, waiting.reason.clone())).0 += 1;
        }
    }
    missing
}

fn service_problems(
    state: &State,
    plan: &Plan,
    anyway: &BTreeMap<ServiceId, (usize, Reason)>,
) -> Vec<Problem> {
    let problem = |(id, (count, reason)): (ServiceId, (usize, Reason))| {
        let more = count.saturating_sub(anyway.get(&id).map_or(0, |(n, _)| *n));
        let name = state.services.get(&id)?.full_name();
        // The loss of the image is a problem of its own, and another node's copy would arrive by itself.
        (more > 0 && !reason.is_missing_image()).then_some(Problem::Service {
            name,
            missing_replicas: more,
            reason,
        })
    };
    missing_replicas(state, plan).into_iter().filter_map(problem).collect()
}

fn mark_lost(state: &mut State, at: Time, node: NodeId) {
    apply(
        state,
        at,
        Command::SetReadiness(vec![model::ReadinessUpdate { node, readiness: Readiness::Lost }]),
    );
}

/// Plans, applies and obeys until nothing changes and no delay is pending. Returns the simulated time and the
/// last plan.
fn run_until_stable(state: &mut State, mut now: Time, settings: &Settings) -> (Time, Plan) {
    let until = now + SIMULATED_PERIOD;
    let mut last = Plan::default();
    for _ in 0..MAX_PLANS {
        last = plan(state, now, settings);
        let changes = std::mem::take(&mut last.changes);
        let planned = !changes.is_empty();
        if planned {
            apply(state, now, Command::Plan(changes));
        }
        if obey_plan(state, now) || planned {
            continue;
        }
        match last.wake_at.filter(|at| *at <= until) {
            Some(at) => now = at,
            None => break,
        }
    }
    (now, last)
}

/// Lets every ready node do what its tasks request. Returns true if something changed.
fn obey_plan(state: &mut State, now: Time) -> bool {
    let mut reports: BTreeMap<NodeId, Vec<TaskStatus>> = BTreeMap::new();
    let ends = services_that_complete(state);
    for task in state.tasks.values().filter(|t| !t.state.has_ended()) {
        let node = state.nodes.get(&task.node);
        if !node.is_some_and(|n| n.readiness == Readiness::Ready && n.info.engine_ready) {
            continue;
        }
        let to = match task.desired_state {
            DesiredState::Run if task.is_serving() && ends.contains(&task.service) => {
                TaskState::Exited { code: 0 }
            }
            DesiredState::Run if task.is_serving() => continue,
            DesiredState::Run => TaskState::Running,
            DesiredState::Stop => TaskState::Exited { code: 0 },
        };
        reports.entry(task.node).or_default().push(TaskStatus {
            task: task.id,
            healthy: to == TaskState::Running,
            has_health_check: task.has_health_check,
            state: to,
            address: task.address,
            memory_used: task.memory_used,
            restarts_in_place: task.restarts_in_place,
        });
    }
    let any = !reports.is_empty();
    for (node, statuses) in reports {
        apply(state, now, Command::Report(Report { node, statuses, deleted_volumes: Vec::new() }));
    }
    any
}

/// Returns the services whose tasks are expected to exit successfully: jobs, and dependencies that others
/// wait on to complete. Services that always restart are not among them.
fn services_that_complete(state: &State) -> BTreeSet<ServiceId> {
    let jobs = state.services.values().filter(|s| s.spec().mode.is_job()).map(|s| s.id);
    let awaited = state.services.values().flat_map(|service| {
        let completed = |d: &&Dependency| d.condition == DependencyCondition::Completed;
        let named = |d: &Dependency| state.service(&service.project, &d.service);
        let others = service.spec().depends_on.iter().filter(completed).filter_map(named);
        others.filter(|s| s.spec().restart_condition() != RestartCondition::Any).map(|s| s.id)
    });
    jobs.chain(awaited).collect()
}

fn apply(state: &mut State, at: Time, command: Command) {
    let entry = Entry { at, wall: WallTime::default(), request: None, command };
    state.apply(state.index + 1, &entry);
}

impl fmt::Display for NodeLossReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, loss) in self.losses.iter().enumerate() {
            let newline = if i == 0 { "" } else { "\n" };
            write!(f, "{newline}{loss}")?;
        }
        Ok(())
    }
}

impl fmt::Display for NodeLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_survivable() {
            return write!(f, "losing {}: survivable", self.node);
        }
        write!(f, "losing {}: NOT survivable: ", self.node)?;
        for (i, problem) in self.problems.iter().enumerate() {
            let semicolon = if i == 0 { "" } else { "; " };
            write!(f, "{semicolon}{problem}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorum { ready, needed } => {
                write!(f, "no quorum (voters ready: {ready}, needed: {needed})")
            }
            Self::Data(volumes) => {
                let names: Vec<String> = volumes.iter().map(ToString::to_string).collect();
                let noun = if names.len() == 1 { "volume" } else { "volumes" };
                write!(f, "it holds the only copy of {noun} {}", names.join(", "))
            }
            Self::OnlyImageCopy { image } => write!(f, "it holds the only copy of image {image}"),
            Self::Service { name, missing_replicas, reason } => {
                if *missing_replicas > 1 {
                    write!(f, "{missing_replicas} replicas of ")?;
                }
                match memory_shortage(reason) {
                    Some((needed, best)) => {
                        write!(f, "{name} needs {}, best node has {}", Bytes(needed), Bytes(best))
                    }
                    None => write!(f, "{name}: {reason}"),
                }
            }
        }
    }
}

/// Returns the memory needed and the most that a node has free, if memory is the only problem.
fn memory_shortage(reason: &Reason) -> Option<(u64, u64)> {
    let Reason::NoSuitableNode(rejections) = reason else { return None };
    let present =
        rejections.iter().map(|r| &r.rejection).filter(|rejection| **rejection != Rejection::Lost);
    let mut amounts = present.map(|rejection| match rejection {
        Rejection::InsufficientMemory { needed, available } => Some((*needed, *available)),
        _ => None,
    });
    let first = amounts.next()??;
    amounts.next().is_none().then_some(first)
}
