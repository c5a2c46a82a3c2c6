//! Executes a seed: creates a cluster, deploys services, injects faults, and checks that the cluster
//! recovers. All steps are scenario commands, so a run can be read, replayed without its seed, and shortened.

use crate::bootstrap::ClusterSize;
use crate::invariants::always_fails;
use crate::random::Random;
use crate::random_faults::{random_fault, short_fault};
use crate::scenario::{Recorder, ScenarioCommand};
use crate::workload::Workload;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Size of the simulated clusters.
#[derive(Clone, Debug)]
pub struct Size {
    /// Range of the number of nodes.
    pub nodes: RangeInclusive<usize>,
    /// Maximum number of nodes in one run out of ten.
    pub max_nodes: usize,
    /// Approximate number of replicas in total.
    pub replicas: usize,
    /// How long faults are injected.
    pub fault_duration: Duration,
    /// Maximum time for the cluster to recover afterwards.
    pub recovery_timeout: Duration,
}

impl Size {
    /// Small clusters, for many seeds.
    pub fn small() -> Self {
        Self {
            nodes: 3..=10,
            max_nodes: 20,
            replicas: 12,
            fault_duration: Duration::from_secs(40),
            recovery_timeout: Duration::from_secs(700),
        }
    }

    /// As [`Size::small`], with up to 200 nodes in one run out of ten.
    pub fn wide() -> Self {
        Self { max_nodes: 200, ..Self::small() }
    }

    /// A thousand nodes with ten thousand replicas.
    pub fn large() -> Self {
        Self {
            nodes: 1_000..=1_000,
            max_nodes: 1_000,
            replicas: 10_000,
            fault_duration: Duration::from_secs(30),
            recovery_timeout: Duration::from_secs(700),
        }
    }
}

/// Result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// Hash of all trace lines.
    pub trace: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// Number of events.
    pub steps: u64,
    /// Number of checked invariants.
    pub checks: u64,
    /// Number of committed entries.
    pub entries: u64,
    /// Number of elections.
    pub elections: u64,
    /// The violated invariant with the last trace lines; `None` if the run succeeded.
    pub failure: Option<String>,
}

/// Executes a seed.
pub fn run(seed: u64, size: &Size) -> Report {
    let mut recorder = Recorder::new();
    let failure = run_seed(&mut recorder, seed, size).err();
    let cluster = recorder.cluster();
    Report {
        seed,
        nodes: cluster.hosts.len(),
        trace: cluster.trace.hash(),
        simulated: Duration::from_millis(cluster.now),
        steps: cluster.queue.count(),
        checks: cluster.invariants.checks,
        entries: cluster.log.index(),
        elections: cluster.log.elections,
        failure: failure.map(|what| format!("seed {seed}: {what}\n{}", cluster.trace.tail())),
    }
}

/// Returns the commands of a seed up to its failure, and the failure; `None` if it succeeds.
pub(crate) fn failing_commands(seed: u64, size: &Size) -> Option<(Vec<ScenarioCommand>, String)> {
    let mut recorder = Recorder::new();
    let what = run_seed(&mut recorder, seed, size).err()?;
    Some((recorder.commands, what))
}

fn shape(random: &mut Random, size: &Size) -> ClusterSize {
    let (low, high) = (*size.nodes.start() as u64, *size.nodes.end() as u64);
    // Prefer small clusters, in which a majority is two of three.
    let mut nodes = random.between(low, high).min(random.between(low, high));
    if size.max_nodes as u64 > high && random.per_mille(100) {
        let most = random.between(high, size.max_nodes as u64);
        nodes = random.between(high, most);
    }
    let nodes = nodes as usize;
    let managers = match random.between(0, 9) {
        0..=2 if nodes >= 5 => 5,
        3 if nodes >= 4 => 4,
        _ => 3,
    };
    let memory = random.between(2, 8) << 30;
    ClusterSize { managers, workers: nodes - managers, memory, milli_cpus: 4_000 }
}

fn run_seed(recorder: &mut Recorder, seed: u64, size: &Size) -> Result<(), String> {
    let random = &mut Random::new(seed);
    let shape = shape(random, size);
    let (managers, workers, memory) = (shape.managers, shape.workers, shape.memory >> 20);
    let seed = random.next();
    recorder
        .run(&format!("hosts {managers} {workers} memory={memory} seed={seed} random-faults"))?;
    let mut workload = Workload::new(random, size.replicas, managers + workers);
    recorder.run_all(workload.deploy_all())?;
    recorder.run("wait 8s")?;
    let until = recorder.cluster().now + size.fault_duration.as_millis() as u64;
    while recorder.cluster().now < until {
        if random.per_mille(300) {
            let lines = workload.change_something(recorder.cluster(), random);
            recorder.run_all(lines)?;
        } else {
            for command in random_fault(recorder.cluster(), random) {
                recorder.run(&command)?;
            }
        }
        recorder.run(&format!("wait {}ms", random.between(50, 2_500)))?;
    }
    recorder.run("end-faults")?;
    // In half of the runs no user helps: the cluster must recover by itself.
    if random.per_mille(500) {
        let lines = workload.request_feasible_state(recorder.cluster());
        recorder.run_all(lines)?;
    }
    recorder.run(&format!("recover {}s", size.recovery_timeout.as_secs()))?;
    check_short_fault(recorder, random)
}

/// Checks that a short fault, an election, a planned stop or a short total outage neither starts nor stops
/// tasks.
fn check_short_fault(recorder: &mut Recorder, random: &mut Random) -> Result<(), String> {
    if recorder.cluster().log.state.services.values().any(always_fails) {
        return Ok(());
    }
    recorder.run("mark-tasks")?;
    for command in short_fault(recorder.cluster(), random) {
        recorder.run(&command)?;
    }
    recorder.run("wait 6s")?;
    recorder.run("check-tasks")
}
