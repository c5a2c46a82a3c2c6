//! Measures one of the compared orchestrators (a side). The engines count the containers, and writes use the
//! side's own command-line client.

use crate::engines::{REPLICAS_AFTER, REPLICAS_BEFORE, running, wait_for_containers};
use crate::side::Side;
use anyhow::Context;
use benches::{SyncLatency, measure_syncs, print_line, seconds, usage};
use lab::{Load, LoadPlan, LoadReport, Sample};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Timeout of every wait. Only a hang reaches it.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Minimum number of containers on a host that is disconnected.
const MIN_CONTAINERS: usize = 8;
/// The published port of the service, if it has one.
pub(crate) const PORT: u16 = 8080;

/// Results of one side, in seconds unless noted otherwise.
#[derive(Default)]
pub(crate) struct Figures {
    /// Scaling from [`REPLICAS_BEFORE`] to [`REPLICAS_AFTER`] replicas.
    pub(crate) scale_up: Vec<f64>,
    /// From disconnecting a follower's host until all replicas run elsewhere.
    pub(crate) follower_failover: Vec<f64>,
    /// From disconnecting the leader's host until all replicas run elsewhere.
    pub(crate) leader_failover: Vec<f64>,
    /// From killing the leader until the next successful write.
    pub(crate) write_outage: Vec<f64>,
    /// Requests during each disconnect, with its time.
    pub(crate) loads: Vec<(Instant, LoadReport)>,
    /// Resource usage of an idle cluster.
    pub(crate) idle: Option<Idle>,
    /// The disk's speed while leaders were killed.
    pub(crate) disk: Option<SyncLatency>,
}

/// Usage of the leader's daemon and edge: megabytes, and percent of one core.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Idle {
    pub(crate) daemon_memory: f64,
    pub(crate) daemon_cpu: f64,
    pub(crate) edge_memory: f64,
    pub(crate) edge_cpu: f64,
}

impl Figures {
    /// Counts the requests since the disconnects: total, failed, failed while in flight at the disconnect, and
    /// failed even after one retry.
    pub(crate) fn requests(&self) -> (f64, f64, f64, f64) {
        let mut sums = (0, 0, 0, 0);
        for (cut, report) in &self.loads {
            let ended_after_cut = |s: &&Sample| s.sent + s.latency >= *cut;
            let failed = |s: &&Sample| s.error.is_some();
            let all = || report.samples.iter().filter(ended_after_cut);
            sums.0 += all().count();
            sums.1 += all().filter(failed).count();
            sums.2 += all().filter(failed).filter(|s| s.sent <= *cut).count();
            sums.3 += all().filter(|s| s.retry_failed).count();
        }
        (sums.0 as f64, sums.1 as f64, sums.2 as f64, sums.3 as f64)
    }
}

impl Side<'_> {
    /// Runs all measurements, the most disruptive ones last.
    pub(crate) fn measure(&self) -> anyhow::Result<Figures> {
        let mut figures = Figures::default();
        self.wait_until_ready(1)?;
        for _ in 0..self.trials.scales {
            figures.scale_up.push(self.scale_up()?);
        }
        print_line(&format!(
            "{}: scale {REPLICAS_BEFORE} -> {REPLICAS_AFTER}: {:.2?} s",
            self.name, figures.scale_up
        ));
        if self.is_published {
            figures.idle = Some(self.idle()?);
        }
        for _ in 0..self.trials.cuts {
            let took = self.disconnect_host(false, &mut figures.loads)?;
            figures.follower_failover.push(took);
        }
        print_line(&format!(
            "{}: a follower's host cut off: {:.2?} s",
            self.name, figures.follower_failover
        ));
        figures.disk = Some(measure_syncs(&self.lab.options().root)?);
        (self.scale)(self.lab, 1, REPLICAS_BEFORE)?;
        for trial in 0..self.trials.kills {
            figures.write_outage.push(self.kill_leader(trial)?);
        }
        print_line(&format!(
            "{}: next write after the leader was killed: {:.2?} s",
            self.name, figures.write_outage
        ));
        for _ in 0..self.trials.cuts {
            let took = self.disconnect_host(true, &mut figures.loads)?;
            figures.leader_failover.push(took);
        }
        print_line(&format!(
            "{}: the leader's host cut off: {:.2?} s",
            self.name, figures.leader_failover
        ));
        Ok(figures)
    }

    fn hosts(&self) -> Vec<u8> {
        self.lab.host_numbers().collect()
    }

    fn others(&self, host: u8) -> Vec<u8> {
        self.lab.host_numbers().filter(|number| *number != host).collect()
    }

    /// Waits until all hosts are ready managers.
    fn wait_until_ready(&self, via: u8) -> anyhow::Result<()> {
        let (start, mut last) = (lab::now(), Ok(false));
        while start.elapsed() < WAIT_TIMEOUT {
            last = (self.is_ready)(self.lab, via);
            if matches!(last, Ok(true)) {
                return Ok(());
            }
            lab::sleep(Duration::from_millis(200));
        }
        last.map(drop)?;
        anyhow::bail!("{}: not all hosts are ready after {WAIT_TIMEOUT:?}", self.name)
    }

    /// Scales the service and waits until its replicas are spread over the hosts.
    fn scale_and_wait(&self, via: u8, count: usize) -> anyhow::Result<()> {
        (self.scale)(self.lab, via, count)?;
        wait_for_containers(self.lab, &self.hosts(), count, lab::now(), WAIT_TIMEOUT)?;
        lab::sleep(Duration::from_secs(2));
        Ok(())
    }

    fn scale_up(&self) -> anyhow::Result<f64> {
        self.scale_and_wait(1, REPLICAS_BEFORE)?;
        let start = lab::now();
        (self.scale)(self.lab, 1, REPLICAS_AFTER)?;
        wait_for_containers(self.lab, &self.hosts(), REPLICAS_AFTER, start, WAIT_TIMEOUT)
    }

    /// Disconnects a host, waits until all replicas run on the others, and reconnects it.
    fn disconnect_host(
        &self,
        leader: bool,
        loads: &mut Vec<(Instant, LoadReport)>,
    ) -> anyhow::Result<f64> {
        let lost = self.choose_host(leader, loads.len())?;
        let survivors = self.others(lost);
        let load = self.is_published.then(|| self.load(&survivors)).transpose()?;
        lab::sleep(Duration::from_secs(2));
        self.lab.cut(lost)?;
        let cut = lab::now();
        let took = wait_for_containers(self.lab, &survivors, REPLICAS_AFTER, cut, WAIT_TIMEOUT);
        lab::sleep(Duration::from_secs(3));
        if let Some(load) = load {
            let report = load.stop();
            self.print_requests(cut, &report);
            loads.push((cut, report));
        }
        self.lab.heal(lost)?;
        self.wait_until_ready(survivors[0])?;
        wait_for_containers(self.lab, &self.hosts(), REPLICAS_AFTER, lab::now(), WAIT_TIMEOUT)
            .context("after the host is back")?;
        // A host that was lost gets no replicas until it has been stable for a while.
        lab::sleep(Duration::from_secs(6));
        took.with_context(|| format!("{}: host{lost} cut off", self.name))
    }

    /// Chooses a host with enough replicas. A host that was lost before gets none for a while, longer each
    /// time, so the replicas are redistributed until it has some.
    fn choose_host(&self, leader: bool, trial: usize) -> anyhow::Result<u8> {
        for _ in 0..12 {
            self.scale_and_wait(1, 3)?;
            self.scale_and_wait(1, REPLICAS_AFTER)?;
            let leading = (self.leader)(self.lab, 1)?;
            let lost = if leader { leading } else { self.others(leading)[trial % 2] };
            if running(self.lab, &[lost])? >= MIN_CONTAINERS {
                return Ok(lost);
            }
            lab::sleep(Duration::from_secs(10));
        }
        anyhow::bail!("{}: the host to disconnect has too few replicas", self.name)
    }

    fn load(&self, hosts: &[u8]) -> anyhow::Result<Load> {
        let address = |host: &u8| Ok(SocketAddr::from((self.lab.host(*host)?.address, PORT)));
        let targets = hosts.iter().map(address).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Load::start(LoadPlan::steady(targets)))
    }

    fn print_requests(&self, cut: Instant, report: &LoadReport) {
        let early = report.samples.iter().filter(|s| s.sent + s.latency < cut && s.error.is_some());
        let (early, since) = (early.count(), report.since(cut));
        print_line(&format!(
            "{}: {} requests since the cut, {} failed without a retry, {} with one; before the cut {early} failed {:?}",
            self.name,
            since.samples.len(),
            since.failed(),
            since.failed_with_retry(),
            report.errors()
        ));
    }

    /// Kills the leader and writes through the others in turn until a write succeeds.
    fn kill_leader(&self, trial: usize) -> anyhow::Result<f64> {
        let leader = (self.leader)(self.lab, 1 + (trial % 3) as u8)?;
        let survivors = self.others(leader);
        self.lab.kill(leader, self.part)?;
        let (start, mut tries) = (lab::now(), 0);
        while !(self.write)(self.lab, survivors[tries % survivors.len()], trial) {
            tries += 1;
            anyhow::ensure!(
                start.elapsed() < WAIT_TIMEOUT,
                "{}: no write after {WAIT_TIMEOUT:?}",
                self.name
            );
        }
        let took = seconds(start);
        (self.restart)(self.lab, leader)?;
        self.wait_until_ready(survivors[0])?;
        lab::sleep(Duration::from_secs(2));
        Ok(took)
    }

    /// Measures the resource usage over 30 s without any changes.
    fn idle(&self) -> anyhow::Result<Idle> {
        lab::sleep(Duration::from_secs(10));
        let status = self.lab.host_status((self.leader)(self.lab, 1)?)?;
        let pid = |pid: Option<i32>| pid.and_then(|pid| u32::try_from(pid).ok());
        let both = pid(status.daemon_pid).zip(pid(status.edge_pid));
        let (daemon, edge) = both.context("the leader's daemon and edge do not run")?;
        let usage_of = |pid| usage(pid).context("the leader's daemon or edge has ended");
        let (start, before) = (lab::now(), (usage_of(daemon)?, usage_of(edge)?));
        lab::sleep(Duration::from_secs(30));
        let (time, after) = (seconds(start), (usage_of(daemon)?, usage_of(edge)?));
        let idle = Idle {
            daemon_memory: after.0.resident,
            daemon_cpu: (after.0.cpu - before.0.cpu) / time * 100.0,
            edge_memory: after.1.resident,
            edge_cpu: (after.1.cpu - before.1.cpu) / time * 100.0,
        };
        print_line(&format!("{}: {idle:.2?}", self.name));
        Ok(idle)
    }
}
