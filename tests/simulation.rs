//! Seeded simulation: many small clusters with crashes, partitions and user commands. Every cluster must keep
//! all invariants at every step and recover in the end.
//!
//! Environment variables: `SEEDS=n` sets the number of seeds, `HOURS=n` the simulated hours instead, and
//! `FIRST_SEED=n` the first seed. With either of the first two, one cluster in ten has up to 200 nodes unless
//! `SMALL=1`. `SEED=n` runs a single seed (with `WIDE=1` as a larger run), and `STOP=1` stops at the first
//! failure. The first failing seed is printed as a scenario, which up to `TRIES=n` further runs make shorter.

use simulator::{Curve, Report, Size, reduce, run};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Number of seeds in the ordinary test.
const SEEDS: u64 = 200;
/// Number of runs to shorten a failing scenario.
const TRIES: u64 = 300;
/// A long run prints its progress after this many seeds.
const PROGRESS_INTERVAL: u64 = 100;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The seeds to run.
struct Campaign {
    first: u64,
    /// The first seed that is not run.
    end: u64,
    /// No further seed is started after this simulated time.
    max_simulated_time: Duration,
    size: Size,
    stop_on_failure: bool,
}

impl Campaign {
    fn from_environment() -> Self {
        let first = number("FIRST_SEED").unwrap_or(0);
        let hours = number("HOURS");
        let seeds = number("SEEDS").or(hours.map(|_| u64::MAX - first));
        let wide = seeds.is_some() && number("SMALL").is_none();
        let size = if wide { Size::wide() } else { Size::small() };
        Self {
            first,
            end: first + seeds.unwrap_or(SEEDS),
            max_simulated_time: Duration::from_secs(hours.unwrap_or(u64::MAX / 3600) * 3600),
            size,
            stop_on_failure: number("STOP").is_some(),
        }
    }

    /// Runs the seeds on all cores and reports progress.
    fn run(&self, report_progress: impl Fn(&[Report]) + Sync) -> Vec<Report> {
        let (next, over) = (AtomicU64::new(self.first), AtomicBool::new(false));
        let reports = Mutex::new(Vec::new());
        let cores = thread::available_parallelism().map_or(1, usize::from);
        thread::scope(|scope| {
            for _ in 0..cores {
                scope.spawn(|| {
                    while !over.load(Ordering::Relaxed) {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed >= self.end {
                            return;
                        }
                        let report = run(seed, &self.size);
                        let mut all = reports.lock().expect("no run panics with it");
                        let failed = report.failure.is_some();
                        all.push(report);
                        let simulated: Duration = all.iter().map(|r: &Report| r.simulated).sum();
                        if simulated >= self.max_simulated_time || failed && self.stop_on_failure {
                            over.store(true, Ordering::Relaxed);
                        }
                        if (all.len() as u64).is_multiple_of(PROGRESS_INTERVAL) {
                            report_progress(&all);
                        }
                    }
                });
            }
        });
        let mut reports = reports.into_inner().expect("no run panics with it");
        reports.sort_by_key(|r| r.seed);
        reports
    }
}

/// One line with the totals and the speed.
fn summary(reports: &[Report], duration: Duration) -> String {
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    let simulated: Duration = reports.iter().map(|r| r.simulated).sum();
    let nodes = reports.iter().map(|r| r.nodes).max().unwrap_or(0);
    format!(
        "{} seeds up to {}, of up to {nodes} nodes: {:.1} simulated hours in {:.1} s ({:.1} hours per minute), {} events, {} entries, {} elections, {} invariants checked, {} failed",
        reports.len(),
        reports.iter().map(|r| r.seed).max().unwrap_or(0),
        simulated.as_secs_f64() / 3600.0,
        duration.as_secs_f64(),
        simulated.as_secs_f64() / 60.0 / duration.as_secs_f64(),
        sum(|r| r.steps),
        sum(|r| r.entries),
        sum(|r| r.elections),
        sum(|r| r.checks),
        reports.iter().filter(|r| r.failure.is_some()).count(),
    )
}

#[expect(clippy::disallowed_methods, reason = "speed is printed, nothing is decided by it")]
fn now() -> Instant {
    Instant::now()
}

#[test]
fn many_seeds() {
    let start = now();
    if let Some(seed) = number("SEED") {
        let size = if number("WIDE").is_some() { Size::wide() } else { Size::small() };
        let report = run(seed, &size);
        println!("{}", summary(std::slice::from_ref(&report), start.elapsed()));
        if let Some(failure) = report.failure {
            panic!("{failure}\n{}", scenario_of(seed, &size));
        }
        return;
    }
    let campaign = Campaign::from_environment();
    let reports = campaign.run(|reports| println!("{}", summary(reports, start.elapsed())));
    println!("{}", summary(&reports, start.elapsed()));
    let failed: Vec<(u64, &String)> =
        reports.iter().filter_map(|r| Some((r.seed, r.failure.as_ref()?))).collect();
    for (_, failure) in &failed {
        println!("{}", failure.lines().next().unwrap_or_default());
    }
    if let Some((seed, failure)) = failed.first() {
        panic!("{failure}\n{}", scenario_of(*seed, &campaign.size));
    }
}

/// The commands of a failing seed, as a scenario.
fn scenario_of(seed: u64, size: &Size) -> String {
    let tries = number("TRIES").unwrap_or(TRIES) as usize;
    match reduce(seed, size, tries) {
        None => "it fails no more".to_owned(),
        Some(reduced) => format!(
            "seed {seed}, shortened from {} to {} commands: {}\n{}",
            reduced.commands.0, reduced.commands.1, reduced.what, reduced.scenario
        ),
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let size = Size::small();
    let traces = |seed: u64| (run(seed, &size).trace, run(seed, &size).trace);
    let all: Vec<u64> = (1_000..1_005)
        .map(|seed| {
            let (first, second) = traces(seed);
            assert_eq!(first, second, "seed {seed}");
            first
        })
        .collect();
    assert_ne!(all[0], all[1], "seeds differ");
}

#[test]
fn autoscaling_keeps_its_invariants_under_every_load_curve() {
    let runs: Vec<_> =
        (0..SEEDS).map(simulator::run_autoscaling).collect::<Result<_, _>>().unwrap();
    for curve in [Curve::Steady, Curve::Daily, Curve::Spike, Curve::FailingMetric] {
        let changes: usize =
            runs.iter().filter(|(of, _)| *of == curve).map(|(_, changes)| changes).sum();
        println!("{curve:?}: {changes} changes of size");
        assert!(changes > 0, "{curve:?} never changed the size");
    }
}
