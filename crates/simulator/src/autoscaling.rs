//! Simulates the autoscaler with the real planner under a load curve, and checks its invariants.
//!
//! Replicas start after a delay and share the load evenly, with some noise. Leader changes empty the autoscaler's table.

use crate::bootstrap::{self, ClusterSize};
use crate::random::Random;
use manager::{Autoscaler, MEASURE_INTERVAL, Measurement};
use model::{
    AutoscalePolicy, Command, Deploy, DesiredState, Entry, NodeId, ProjectSpec, Report, Resize,
    Service, ServiceSpec, State, Task, TaskId, TaskState, TaskStatus, Time, WallTime,
};
use planner::autoscale::{SCALE_DOWN_DELAY, SCALE_UP_DELAY};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Length of a run, and of a simulated day.
const LENGTH: Duration = Duration::from_secs(3_600);
/// The load is constant from here on, so that every run must end at the right size.
const CALM_FROM: Duration = Duration::from_secs(1_800);
/// Target per replica: requests per second, and percent of a core. One request takes 10 ms.
const TARGET: u64 = 50;
/// Greatest deviation of a measurement from the true load, in thousandths.
const NOISE: u64 = 40;

/// The shape of the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Curve {
    /// Constant.
    Steady,
    /// Rises and falls slowly.
    Daily,
    /// Low, with a peak of some seconds or minutes.
    Spike,
    /// Changes while no figures arrive.
    FailingMetric,
}

/// One simulated service.
struct Run {
    random: Random,
    state: State,
    autoscaler: Autoscaler,
    policy: AutoscalePolicy,
    curve: Curve,
    /// Lowest and highest load, in requests per second.
    range: (u64, u64),
    /// Start and end of the spike or of the failure.
    event: (Time, Time),
    start_delay: Duration,
    cpu_micros: BTreeMap<TaskId, u64>,
    requests: u64,
    resizes: Vec<(Time, Resize)>,
}

/// Runs one seed. Returns its curve and the number of changes.
///
/// # Errors
/// The invariant that broke.
pub fn run_autoscaling(seed: u64) -> Result<(Curve, usize), String> {
    let mut run = Run::new(seed);
    let mut now = Time::ZERO;
    while now < Time::ZERO + LENGTH {
        now = now + MEASURE_INTERVAL;
        run.step(now).map_err(|broken| {
            format!("seed {seed}, {:?}, after {} s: {broken}", run.curve, now.0 / 1_000)
        })?;
    }
    run.check_final_size(now)
        .map_err(|broken| format!("seed {seed}, {:?}: {broken}", run.curve))?;
    Ok((run.curve, run.resizes.len()))
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let curve =
            [Curve::Steady, Curve::Daily, Curve::Spike, Curve::FailingMetric][seed as usize % 4];
        let min = random.between(1, 3) as u32;
        let metrics = random.between(1, 3);
        let policy = AutoscalePolicy {
            min,
            max: min + random.between(1, 7) as u32,
            cpu_percent: (metrics & 1 != 0).then_some(TARGET as u32),
            requests_per_second: (metrics & 2 != 0).then_some(TARGET as u32),
            ..AutoscalePolicy::default()
        };
        let start = Time::ZERO + random.millis(60_000, 600_000);
        let mut run = Self {
            range: (random.between(0, 200), random.between(200, 700)),
            event: (start, start + random.millis(2_000, 900_000)),
            start_delay: random.millis(0, 20_000),
            random,
            state: State::default(),
            autoscaler: Autoscaler::default(),
            policy,
            curve,
            cpu_micros: BTreeMap::new(),
            requests: 0,
            resizes: Vec::new(),
        };
        for entry in bootstrap::entries(ClusterSize {
            managers: 3,
            workers: 0,
            memory: 8 << 30,
            milli_cpus: 8_000,
        }) {
            run.apply(Time::ZERO, entry.command);
        }
        run.apply(Time::ZERO, deploy(policy));
        run
    }

    fn apply(&mut self, at: Time, command: Command) {
        self.state
            .apply(self.state.index + 1, &Entry { at, wall: WallTime(0), request: None, command });
    }

    fn service(&self) -> &Service {
        self.state.services.values().next().expect("the service was deployed")
    }

    fn is_during_event(&self, now: Time) -> bool {
        (self.event.0..self.event.1).contains(&now)
    }

    /// The true load, in requests per second.
    fn load(&self, now: Time) -> u64 {
        let ((low, high), day) = (self.range, CALM_FROM.as_millis() as u64);
        match self.curve {
            Curve::Steady => high,
            Curve::Daily => high - (high - low) * (2 * now.0.min(day)).abs_diff(day) / day,
            Curve::Spike if self.is_during_event(now) => high,
            Curve::FailingMetric if now < self.event.0 => high,
            Curve::Spike | Curve::FailingMetric => low,
        }
    }

    fn step(&mut self, now: Time) -> Result<(), String> {
        if now < Time::ZERO + CALM_FROM && self.random.per_mille(3) {
            self.autoscaler = Autoscaler::default();
        }
        self.measure(now);
        for resize in self.autoscaler.decide(&self.state, now, now) {
            self.check_resize(now, &resize)?;
            self.resizes.push((now, resize.clone()));
            self.apply(now, Command::Autoscale(vec![resize]));
        }
        let changes = planner::plan(&self.state, now, &planner::Settings::default()).changes;
        if !changes.is_empty() {
            self.apply(now, Command::Plan(changes));
        }
        self.obey(now);
        let size = self.service().scale;
        if self.policy.bounded(size) == size {
            Ok(())
        } else {
            Err(format!("{size} replicas are out of bounds"))
        }
    }

    /// Distributes the load of one interval, and records each node's counters unless the metric fails.
    fn measure(&mut self, now: Time) {
        let noisy = self.load(now) * self.random.between(1_000 - NOISE, 1_000 + NOISE);
        let milli_requests = noisy * MEASURE_INTERVAL.as_secs();
        let serving: Vec<Task> =
            self.state.tasks.values().filter(|t| t.is_serving()).cloned().collect();
        self.requests += milli_requests;
        for task in &serving {
            *self.cpu_micros.entry(task.id).or_default() +=
                milli_requests * 10 / serving.len() as u64;
        }
        if self.curve == Curve::FailingMetric && self.is_during_event(now) {
            return;
        }
        for node in self.state.nodes.keys() {
            let tasks = serving
                .iter()
                .filter(|t| t.node == *node)
                .map(|t| (t.id, (self.cpu_micros[&t.id], 0)));
            let requests =
                [(self.service().id, self.requests / 1_000 / self.state.nodes.len() as u64)];
            self.autoscaler.record(
                now,
                *node,
                Measurement { tasks: tasks.collect(), requests: Some(requests.into()) },
            );
        }
    }

    /// Starts and stops tasks as their agents would.
    fn obey(&mut self, now: Time) {
        let change = |task: &Task| -> Option<(NodeId, TaskStatus)> {
            let state = match task.desired_state {
                DesiredState::Stop if !task.state.has_ended() => TaskState::Exited { code: 0 },
                DesiredState::Run
                    if !task.is_serving() && now >= task.created + self.start_delay =>
                {
                    TaskState::Running
                }
                _ => return None,
            };
            let healthy = state == TaskState::Running;
            let status = TaskStatus {
                task: task.id,
                state,
                healthy,
                has_health_check: true,
                address: None,
                memory_used: 0,
                restarts_in_place: 0,
            };
            Some((task.node, status))
        };
        for (node, status) in self.state.tasks.values().filter_map(change).collect::<Vec<_>>() {
            self.apply(
                now,
                Command::Report(Report {
                    node,
                    statuses: vec![status],
                    deleted_volumes: Vec::new(),
                }),
            );
        }
    }

    fn check_resize(&self, now: Time, resize: &Resize) -> Result<(), String> {
        let Resize { from, to, .. } = *resize;
        let last = self.resizes.last();
        let quiet = now.since(last.map_or(Time::ZERO, |(at, _)| *at));
        let is_blind = self.curve == Curve::FailingMetric
            && self.is_during_event(now)
            && now.since(self.event.0) > 3 * MEASURE_INTERVAL;
        let is_brief_spike = self.curve == Curve::Spike
            && self.event.1.since(self.event.0) + 4 * MEASURE_INTERVAL < SCALE_UP_DELAY;
        let broken = [
            (self.policy.bounded(to) != to, "leaves the bounds"),
            (to < from && to < from.div_ceil(2), "stops more than half of the replicas"),
            (quiet < if to > from { SCALE_UP_DELAY } else { SCALE_DOWN_DELAY }, "comes too early"),
            (is_blind, "is made without figures"),
            (
                self.curve == Curve::Steady
                    && to > from
                    && last.is_some_and(|(_, last)| last.to < last.from),
                "oscillates",
            ),
            (
                self.curve == Curve::Steady && self.resizes.len() > 2,
                "is one too many for a steady load",
            ),
            (
                is_brief_spike
                    && u64::from(to) * TARGET > self.range.0 * 11 / 10 + TARGET
                    && to > from,
                "follows a brief spike",
            ),
        ];
        broken
            .iter()
            .find(|(is_broken, _)| *is_broken)
            .map_or(Ok(()), |(_, what)| Err(format!("{from} → {to} {what}")))
    }

    /// After a long constant load, the replicas carry it, and one fewer would not.
    fn check_final_size(&self, now: Time) -> Result<(), String> {
        let (load, size) = (self.load(now) * 1_000, self.service().scale);
        let capacity = |replicas: u32| u64::from(replicas) * TARGET;
        let is_enough = size == self.policy.max || load <= capacity(size) * (1_100 + 2 * NOISE);
        let is_needed = size == self.policy.min
            || load
                >= (capacity(size - 1) * 1_000).min(capacity(size) * 900) * (1_000 - 2 * NOISE)
                    / 1_000;
        if is_enough && is_needed {
            Ok(())
        } else {
            Err(format!("ends with {size} replicas for {} requests/s", load / 1_000))
        }
    }
}

fn deploy(policy: AutoscalePolicy) -> Command {
    let web = Arc::new(ServiceSpec { autoscale: Some(policy), ..ServiceSpec::default() });
    let spec = ProjectSpec {
        name: "shop".parse().expect("a valid name"),
        services: [("web".parse().expect("a valid name"), web)].into(),
        volumes: BTreeMap::new(),
        contents: BTreeMap::new(),
        networks: BTreeMap::new(),
        source: String::new(),
    };
    Command::Deploy(Deploy {
        spec,
        expected_generation: None,
        logins: BTreeMap::new(),
        contents: BTreeMap::new(),
        privileges: BTreeSet::new(),
        grant_privileges: false,
    })
}
