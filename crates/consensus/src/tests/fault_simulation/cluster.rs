//! The simulated cluster: each member is a real [`Log`] on a simulated disk and can be stopped and restarted.

use super::invariants::{self, InvariantChecker};
use super::network::SimulatedNetwork;
use crate::clock::{self, Instant};
use crate::storage::database::{Database, Identity};
use crate::storage::snapshots::SnapshotDir;
use crate::storage::tests::simulated_disk::{SeededRandom, SimulatedDisk};
use crate::storage::writer::{Latency, Writer, WriterHandle, collect_group};
use crate::types::Runtime;
use crate::{Config, FIRST_NODE, Log};
use model::{ClusterId, NodeId, Timers};
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;
use tokio::time::sleep;

pub(super) const CLUSTER: &str = "c";

/// Host of one member.
pub(super) struct Host {
    pub(super) disk: SimulatedDisk,
    /// Delay of each write in milliseconds.
    pub(super) max_write_delay_ms: Arc<AtomicU64>,
    pub(super) log: Option<Log>,
    /// A fault has stopped the member and will restart it.
    claimed_by_fault: bool,
}

/// A cluster in one process, on virtual time.
pub(super) struct Cluster {
    dir: TempDir,
    pub(super) net: SimulatedNetwork,
    pub(super) checker: Arc<Mutex<InvariantChecker>>,
    hosts: Mutex<BTreeMap<u64, Host>>,
    /// Desired voters.
    pub(super) voters: Mutex<BTreeSet<NodeId>>,
    /// Time of the last accepted write. `longest_outage` is the longest time without one while a healthy
    /// majority was running.
    pub(super) last_write: Mutex<Instant>,
    pub(super) longest_outage: Mutex<Duration>,
    random: Mutex<SeededRandom>,
    started: Instant,
    pub(super) event_log: Mutex<Vec<String>>,
    timers: Timers,
}

impl Cluster {
    /// Starts members with empty logs.
    pub(super) async fn new(seed: u64, members: u64, lying_disks: bool) -> Arc<Self> {
        Self::with_timers(seed, members, lying_disks, Timers::LAN).await
    }

    pub(super) async fn with_timers(
        seed: u64,
        members: u64,
        lying_disks: bool,
        timers: Timers,
    ) -> Arc<Self> {
        let memory = Path::new("/dev/shm");
        let dir = if memory.is_dir() { TempDir::new_in(memory) } else { TempDir::new() };
        let cluster = Arc::new(Self {
            dir: dir.unwrap(),
            net: SimulatedNetwork::new(seed),
            checker: Arc::default(),
            hosts: Mutex::default(),
            voters: Mutex::default(),
            last_write: Mutex::new(clock::now()),
            longest_outage: Mutex::default(),
            random: Mutex::new(SeededRandom(seed)),
            started: clock::now(),
            event_log: Mutex::default(),
            timers,
        });
        for id in FIRST_NODE.0..FIRST_NODE.0 + members {
            let disk = SimulatedDisk::default();
            let identity = Identity {
                cluster: CLUSTER.into(),
                node: id,
                disk_id: format!("disk{id}"),
                replaced_disks: Vec::new(),
            };
            Database::with_backend(disk.clone()).unwrap().initialise(&identity).unwrap();
            disk.0.lock().unwrap().lies_about_syncs = lying_disks;
            let host = Host {
                disk,
                max_write_delay_ms: Arc::new(AtomicU64::new(1)),
                log: None,
                claimed_by_fault: false,
            };
            cluster.hosts().insert(id, host);
            cluster.start(id).await;
        }
        cluster
    }

    pub(super) fn hosts(&self) -> MutexGuard<'_, BTreeMap<u64, Host>> {
        self.hosts.lock().unwrap()
    }

    pub(super) fn random_below(&self, bound: u64) -> u64 {
        self.random.lock().unwrap().below(bound)
    }

    /// Records an event with its time.
    pub(super) fn log_event(&self, what: &str) {
        let line = format!("{:8.3} s  {what}", self.started.elapsed().as_secs_f64());
        if std::env::var_os("SEED").is_some() {
            println!("{line}");
        }
        self.event_log.lock().unwrap().push(line);
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.hosts().keys().copied().collect()
    }

    pub(super) fn addresses(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.ids().into_iter().map(|id| (NodeId(id), ([127, 0, 0, 1], id as u16).into())).collect()
    }

    pub(super) fn log(&self, id: u64) -> Option<Log> {
        self.hosts()[&id].log.clone()
    }

    /// Returns the members whose process is running.
    pub(super) fn running(&self) -> Vec<(u64, Log)> {
        self.hosts().iter().filter_map(|(id, h)| Some((*id, h.log.clone()?))).collect()
    }

    pub(super) fn leader(&self) -> Option<(u64, Log)> {
        self.running().into_iter().find(|(_, log)| log.leader_lease().borrow().is_some())
    }

    fn config(&self, id: u64) -> Config {
        let dir = self.dir.path().join(id.to_string());
        let mut config =
            Config::new(ClusterId(CLUSTER.into()), NodeId(id), dir, self.timers.clone());
        (config.entries_per_snapshot, config.retained_entries) = (200, 40);
        config
    }

    /// Claims a running member for a fault, which stops and restarts it. Returns false if another fault has
    /// claimed it.
    pub(super) fn claim(&self, id: u64) -> bool {
        !std::mem::replace(&mut self.hosts().get_mut(&id).unwrap().claimed_by_fault, true)
    }

    /// Starts a member with the content of its disk.
    pub(super) async fn start(self: &Arc<Self>, id: u64) {
        self.net.power_on(id);
        let (disk, max_write_delay_ms) = {
            let hosts = self.hosts();
            (hosts[&id].disk.clone(), Arc::clone(&hosts[&id].max_write_delay_ms))
        };
        let disk = Database::with_backend(disk).unwrap();
        let contents = disk.load(Path::new("simulated")).unwrap();
        let config = self.config(id);
        std::fs::create_dir_all(&config.dir).unwrap();
        let snapshots = SnapshotDir::new(&config.dir);
        snapshots.remove_temporary_files().unwrap();
        let connector = self.net.connector(id);
        let write = move |disk, latency| start_writer(disk, latency, max_write_delay_ms);
        let started = Log::start(config, connector, snapshots, (disk, contents), write);
        let log = Runtime::scope(self.random_below(u64::MAX >> 33), started).await.unwrap();
        self.checker.lock().unwrap().member_started(id);
        tokio::spawn(invariants::watch_member(log.clone(), Arc::clone(&self.checker)));
        tokio::spawn(Arc::clone(self).expect_no_failure(id, log.clone()));
        self.net.serve(id, log.clone());
        let mut hosts = self.hosts();
        let host = hosts.get_mut(&id).unwrap();
        (host.log, host.claimed_by_fault) = (Some(log), false);
    }

    /// Reports a violation if a member stops although its disk works.
    async fn expect_no_failure(self: Arc<Self>, id: u64, log: Log) {
        let reason = log.wait_for_fatal_error().await;
        if !self.hosts()[&id].claimed_by_fault {
            self.log_event(&format!("{id} stopped: {reason}"));
            self.checker.lock().unwrap().violations.push(format!("member {id} stopped: {reason}"));
        }
    }

    /// Stops a member at once: it sends and writes nothing more, and its disk keeps what was synced.
    pub(super) async fn end(&self, id: u64, powered_off: bool) {
        self.net.end(id, powered_off);
        let (log, disk) = {
            let mut hosts = self.hosts();
            let host = hosts.get_mut(&id).unwrap();
            (host.log.take(), host.disk.clone())
        };
        disk.0.lock().unwrap().operations_until_power_loss = 0;
        if let Some(log) = log {
            log.shutdown().await;
        }
        disk.0.lock().unwrap().lose_power(&mut self.random.lock().unwrap());
    }

    /// Describes the members for the event log.
    pub(super) fn describe(&self) -> String {
        let shown = self.running().into_iter().map(|(id, log)| {
            let metrics = log.inner.raft.metrics();
            let m = metrics.borrow_watched();
            let (last, applied) = (m.last_log_index, m.last_applied.map(|l| l.index));
            let leads = log.leader_lease().borrow().is_some();
            format!(
                "{id} {:?} ({leads}) term {} of {:?}, log {last:?}, applied {applied:?}",
                m.state, m.current_term, m.current_leader
            )
        });
        shown.collect::<Vec<_>>().join("; ")
    }

    /// Waits until all members have applied the same log, then compares their logs and states.
    pub(super) async fn check_consistency(&self) {
        let running = self.running();
        let same = || {
            let mut at = running.iter().map(|(_, log)| log.metrics());
            let first = at.next().unwrap();
            let all = (first.last_index, first.last_index);
            first.applied == all.0 && at.all(|m| (m.applied, m.last_index) == all)
        };
        while !same() {
            sleep(Duration::from_millis(50)).await;
        }
        sleep(Duration::from_millis(50)).await;
        let mut logs = Vec::new();
        for (_, log) in &running {
            logs.push(invariants::log_entries(log, 0).await);
        }
        let states: Vec<_> =
            running.iter().map(|(id, log)| (*id, (*log.state()).clone())).collect();
        let mut checker = self.checker.lock().unwrap();
        checker.compare_logs(&logs);
        checker.check_history(&states);
    }

    /// Changes the membership to the desired voters. Returns whether it succeeded.
    pub(super) async fn reconcile(&self) -> bool {
        let Some((_, log)) = self.leader() else { return false };
        let voters = self.voters.lock().unwrap().clone();
        let all = self.addresses();
        let learners = all.keys().copied().filter(|n| !voters.contains(n)).collect();
        log.reconcile(&voters, &learners, &all).await.is_ok()
    }
}

/// Runs the log writer on virtual time instead of in its own thread.
#[expect(clippy::unnecessary_wraps, reason = "a thread may fail to start")]
fn start_writer(
    disk: Database,
    latency: Arc<Latency>,
    max_write_delay_ms: Arc<AtomicU64>,
) -> WriterHandle {
    let (jobs, mut waiting) = unbounded_channel();
    let (alive, ended) = oneshot::channel();
    tokio::spawn(async move {
        let _alive = alive;
        let mut writer = Writer::new(disk, latency);
        while let Some(first) = waiting.recv().await {
            sleep(Duration::from_millis(max_write_delay_ms.load(Ordering::Relaxed))).await;
            if let Some(notify) = writer.write(collect_group(first, &mut waiting)) {
                drop((writer, waiting));
                let _ = notify.send(());
                return;
            }
        }
    });
    Ok((jobs, ended))
}
