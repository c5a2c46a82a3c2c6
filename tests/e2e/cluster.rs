//! The cluster that most tests share, and helpers to create a cluster, use it and wait for it.
//!
//! The shared cluster has three managers and a spare host. The first test creates it. After a failed test the
//! next one gets a new cluster. Start with [`SharedCluster::test`]; queries are in `queries.rs`.

use crate::queries::Services;
use lab::harness::{TestResult, Trial};
use lab::{Binaries, CommandOutput, Lab, LabError, LabGuard, Load, LoadPlan, Options, Response};
use lab::{ImageFile, http_get, test_image};
use std::cell::RefCell;
use std::fs::{self, File, TryLockError};
use std::io::Write;
use std::net::SocketAddr;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::thread;
use std::time::Duration;

/// Timeout of every wait. Only a test that hangs reaches it.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// Hosts whose nodes are managers from the start.
pub(crate) const MANAGERS: [u8; 3] = [1, 2, 3];
/// The host that belongs to no cluster between tests.
pub(crate) const SPARE_HOST: u8 = 4;
/// Published port of the shared app.
pub(crate) const WEB_PORT: u16 = 8080;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Prints a measurement or a remark in the test's output.
pub(crate) fn note(text: &str) {
    let mut output = std::io::stdout();
    let _ = write!(output, "\n    {text}");
    let _ = output.flush();
}

/// Formats a duration as seconds with two decimals.
pub(crate) fn format_seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// Calls `probe` until it succeeds. The error after the timeout contains the last reason.
pub(crate) fn eventually<T>(what: &str, mut probe: impl FnMut() -> TestResult<T>) -> TestResult<T> {
    let end = lab::now() + WAIT_TIMEOUT;
    loop {
        match probe() {
            Ok(value) => return Ok(value),
            Err(reason) if lab::now() >= end => {
                return Err(format!(
                    "timed out after {} s waiting for {what}: {reason}",
                    WAIT_TIMEOUT.as_secs()
                )
                .into());
            }
            Err(_) => lab::sleep(POLL_INTERVAL),
        }
    }
}

/// Stops a load and fails if any request failed.
pub(crate) fn assert_no_failed_requests(load: Load) {
    let report = load.stop();
    let failed = report.samples.iter().filter_map(|s| {
        Some(format!(
            "{} at {}, {} ago",
            s.error.as_ref()?,
            s.target,
            format_seconds(s.sent.elapsed())
        ))
    });
    let failed: Vec<_> = failed.collect();
    note(&format!(
        "{} requests, {} failed, slowest {}",
        report.samples.len(),
        report.failed(),
        format_seconds(report.percentile(1.0))
    ));
    assert!(failed.is_empty(), "{failed:#?}");
}

/// Runs an operation on several hosts at once, and returns the results in the order of `hosts`.
pub(crate) fn on_each_host<T: Send>(
    hosts: &[u8],
    operation: impl Fn(u8) -> TestResult<T> + Sync,
) -> TestResult<Vec<T>> {
    let operation = &operation;
    thread::scope(|scope| {
        let threads: Vec<_> =
            hosts.iter().map(|&host| scope.spawn(move || operation(host))).collect();
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results.map(|result| result.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}

/// Returns an error unless the condition holds.
pub(crate) fn ensure(condition: bool, reason: impl FnOnce() -> String) -> TestResult {
    if condition { Ok(()) } else { Err(reason().into()) }
}

/// Options of a lab with a name of its own, so that a user's lab may run at the same time.
///
/// `E2E_LAB=1` to `9` selects other names and subnets, so that several checkouts can run their tests at once.
/// `E2E_ENGINE` and `E2E_CONTAINERD_STORE=1` select the Docker Engine and its image store.
pub(crate) fn options(name: &str, third: u8, hosts: u8) -> Options {
    let number = std::env::var("E2E_LAB").ok().and_then(|text| text.parse::<u8>().ok());
    let (name, third) = match number {
        Some(number @ 1..=9) => (format!("{name}{number}"), third + 25 * number),
        _ => (name.to_owned(), third),
    };
    Options {
        hosts,
        root: format!("/var/lib/cluster-lab-{name}").into(),
        name,
        subnet: format!("172.30.{third}"),
        engine: std::env::var("E2E_ENGINE").ok(),
        containerd_store: std::env::var("E2E_CONTAINERD_STORE").is_ok_and(|value| value == "1"),
        ..Options::default()
    }
}

/// The shared cluster, once a test has created it.
#[derive(Clone, Default)]
pub(crate) struct SharedCluster(Rc<RefCell<Option<Cluster>>>);

impl SharedCluster {
    /// A test that uses the shared cluster and must leave it healthy.
    pub(crate) fn test(&self, name: &'static str, body: fn(&Cluster) -> TestResult) -> Trial {
        let shared = self.clone();
        Trial::lab(name, move || shared.run(name, body))
    }

    /// Like [`SharedCluster::test`], for a test that runs only with `ACCEPTANCE=1`.
    pub(crate) fn acceptance_test(
        &self,
        name: &'static str,
        body: fn(&Cluster) -> TestResult,
    ) -> Trial {
        let shared = self.clone();
        Trial::acceptance(name, move || shared.run(name, body))
    }

    /// The last test: removes the lab and checks that nothing is left.
    pub(crate) fn remove_lab(&self, name: &'static str) -> Trial {
        let shared = self.clone();
        Trial::lab(name, move || {
            let Some(cluster) = shared.0.borrow_mut().take() else { return Ok(()) };
            let options = cluster.options().clone();
            let Cluster { lab, _suite_lock } = cluster;
            drop(lab);
            if std::env::var_os("KEEP_LAB").is_none() {
                Lab::remove(&options)?;
            }
            Ok(())
        })
    }

    fn run(&self, name: &str, body: fn(&Cluster) -> TestResult) -> TestResult {
        let mut slot = self.0.borrow_mut();
        if slot.is_none() {
            *slot = Some(Cluster::create_shared()?);
        }
        let cluster = slot.as_ref().expect("made above");
        let started = lab::now();
        cluster.write_log_marker(name);
        let whole = |()| cluster.wait_until_healthy().map(drop);
        let ended = catch_unwind(AssertUnwindSafe(|| body(cluster).and_then(whole)));
        note(&format!("took {}: ", format_seconds(started.elapsed())));
        if !matches!(ended, Ok(Ok(()))) {
            if let Ok(Err(reason)) = &ended {
                note(&reason.to_string());
            }
            cluster.save_logs(name);
            // The next test gets a new cluster, so that one failure does not cause others.
            *slot = None;
        }
        ended.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// A cluster in a lab.
pub(crate) struct Cluster {
    lab: LabGuard,
    /// Keeps other runs of this suite from removing the hosts. Released after the lab is removed.
    _suite_lock: File,
}

impl Deref for Cluster {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.lab
    }
}

impl Cluster {
    /// Creates four hosts, forms a cluster of three and deploys the shared app.
    fn create_shared() -> TestResult<Self> {
        let started = lab::now();
        let cluster = Self::create(options("clabe", 8, 4), &MANAGERS)?;
        // Many tests assert that no container moves, whatever earlier ones have left unbalanced.
        cluster.clusterctl_ok(1, &["rebalance", "--auto", "off"])?;
        cluster.deploy(1, &example_file("app.yml"))?;
        cluster.wait_until_healthy()?;
        note(&format!(
            "created the cluster and deployed the app in {}",
            format_seconds(started.elapsed())
        ));
        Ok(cluster)
    }

    /// Creates a lab, forms a cluster of `managers` and loads the test image into all engines.
    pub(crate) fn create(options: Options, managers: &[u8]) -> TestResult<Self> {
        Self::create_with(options, managers, &[], |_| Ok(()))
    }

    /// Like [`Cluster::create`], with more arguments for `clusterctl init`. `prepare` runs before the cluster
    /// is formed.
    pub(crate) fn create_with(
        options: Options,
        managers: &[u8],
        more: &[&str],
        prepare: fn(&Lab) -> TestResult,
    ) -> TestResult<Self> {
        let binaries = match options.binaries.clone() {
            Some(folder) => folder,
            None => Binaries::find_or_build()?.folder().to_owned(),
        };
        let suite_lock = lock_suite(&options)?;
        Lab::remove(&options)?;
        let cluster = Self {
            lab: Lab::up(Options { binaries: Some(binaries), ..options })?.guard(),
            _suite_lock: suite_lock,
        };
        for host in cluster.host_numbers() {
            cluster.wait_for_daemon(host)?;
        }
        prepare(&cluster.lab)?;
        let address = cluster.host(managers[0])?.address.to_string();
        let args = ["init", "--advertise", &address];
        cluster.clusterctl_ok(managers[0], &[&args, more].concat())?;
        for host in &managers[1..] {
            cluster.join(*host, "manager", &[])?;
        }
        let image = cluster.build_image("1")?;
        cluster.load_image_everywhere(&image)?;
        Ok(cluster)
    }

    /// Builds the test image with a version.
    pub(crate) fn build_image(&self, version: &str) -> TestResult<ImageFile> {
        let image = test_image(&format!("e2e/web:{version}"), version)?;
        Ok(image.write(&self.options().root)?)
    }

    /// Joins a host through host 1, with the current token of the role.
    pub(crate) fn join(&self, host: u8, role: &str, more: &[&str]) -> TestResult<CommandOutput> {
        let token = self.token_file(role)?;
        self.join_with(host, &token, more)?.ok().map_err(Into::into)
    }

    /// Tries to join a host through host 1, with the token in a file.
    pub(crate) fn join_with(
        &self,
        host: u8,
        token: &Path,
        more: &[&str],
    ) -> TestResult<CommandOutput> {
        let (member, address) =
            (self.host(1)?.control_address(), self.host(host)?.address.to_string());
        let token = token.display().to_string();
        let mut args = vec!["join", &member, "--token-file", &token, "--advertise", &address];
        args.extend(more);
        Ok(self.clusterctl(host, &args)?)
    }

    /// Writes the current token of a role to a file.
    pub(crate) fn token_file(&self, role: &str) -> TestResult<PathBuf> {
        self.write_file(&format!("{role}.token"), &self.token(role)?)
    }

    /// The current token of a role.
    pub(crate) fn token(&self, role: &str) -> TestResult<String> {
        let output = self.clusterctl_ok(1, &["token", role])?;
        let token = output.stdout.split_whitespace().find(|word| word.starts_with("CLUSTER-"));
        token.map(str::to_owned).ok_or_else(|| format!("no token in `{}`", output.stdout).into())
    }

    /// Writes a file into the lab's folder.
    pub(crate) fn write_file(&self, name: &str, text: &str) -> TestResult<PathBuf> {
        let path = self.options().root.join("files").join(name);
        fs::create_dir_all(path.parent().ok_or("a folder of files")?)?;
        fs::write(&path, text)?;
        Ok(path)
    }

    /// Runs `clusterctl`, which must succeed.
    pub(crate) fn clusterctl_ok(&self, host: u8, args: &[&str]) -> TestResult<CommandOutput> {
        Ok(self.clusterctl(host, args)?.ok()?)
    }

    /// Runs `clusterctl`, which must fail with this exit code, and returns its output.
    pub(crate) fn clusterctl_fails(
        &self,
        host: u8,
        args: &[&str],
        code: i32,
    ) -> TestResult<String> {
        let done = self.clusterctl(host, args)?;
        let output = format!("{}{}", done.stdout, done.stderr);
        ensure(done.code == Some(code), || {
            format!("`{}` ended with {:?}, not {code}: {output}", done.command, done.code)
        })?;
        Ok(output)
    }

    /// Deploys a Compose file from its text. The command may fail.
    pub(crate) fn deploy_text(
        &self,
        host: u8,
        text: &str,
        more: &[&str],
    ) -> TestResult<CommandOutput> {
        let file = self.write_file("docker-compose.yml", text)?.display().to_string();
        let args: Vec<&str> =
            ["deploy", "-f", &file].into_iter().chain(more.iter().copied()).collect();
        Ok(self.clusterctl(host, &args)?)
    }

    /// Scales services of the shared app and waits until the replicas run.
    pub(crate) fn scale_app(&self, scale: &str) -> TestResult {
        self.scale(1, "app", scale)?;
        Ok(())
    }

    /// Scales the shared app up so that a host that has just joined gets replicas. The leader needs a moment to learn
    /// that the host has the image.
    pub(crate) fn scale_app_onto(&self, host: u8, scale: &str) -> TestResult {
        eventually("replicas on the new host", || {
            self.scale_app("web=2")?;
            self.scale_app(scale)?;
            ensure(!self.running_containers(&[host])?.is_empty(), || "none".to_owned())
        })
    }

    /// Waits until all managers name the same leader, and returns it with the followers.
    pub(crate) fn leader_and_followers(&self) -> TestResult<(u8, [u8; 2])> {
        let leader = eventually("all managers to name the same leader", || {
            let named = MANAGERS.map(|host| self.leader(host));
            let first =
                named[0].as_ref().ok().copied().flatten().ok_or("host1 reports no leader")?;
            let agree = named.iter().all(|one| matches!(one, Ok(Some(leader)) if *leader == first));
            ensure(agree, || format!("{named:?}")).map(|()| first)
        })?;
        let others: Vec<u8> = MANAGERS.into_iter().filter(|host| *host != leader).collect();
        Ok((leader, [others[0], others[1]]))
    }

    /// Sends a GET request to a published port of a host.
    pub(crate) fn http_get(&self, host: u8, port: u16, path: &str) -> TestResult<Response> {
        Ok(http_get(self.address(host, port)?, path, Duration::from_secs(5))?)
    }

    /// Address of a port on a host.
    pub(crate) fn address(&self, host: u8, port: u16) -> Result<SocketAddr, LabError> {
        Ok(SocketAddr::from((self.host(host)?.address, port)))
    }

    /// Starts a steady load on the shared app through some hosts.
    pub(crate) fn start_load(&self, hosts: &[u8]) -> TestResult<Load> {
        self.start_load_at(hosts, WEB_PORT, 100)
    }

    /// Starts a load on a port of some hosts, in requests per second.
    pub(crate) fn start_load_at(&self, hosts: &[u8], port: u16, rate: u32) -> TestResult<Load> {
        let targets =
            hosts.iter().map(|host| self.address(*host, port)).collect::<Result<_, _>>()?;
        // An edge may hold a request for some seconds until a replica is available. Such a request is late,
        // not lost.
        let timeout = Duration::from_secs(5);
        Ok(Load::start(LoadPlan { rate, timeout, ..LoadPlan::steady(targets) }))
    }

    /// Runs an action that must not cause an election. It is repeated if an election happened anyway, because
    /// a busy machine can also cause one.
    pub(crate) fn retry_on_election(
        &self,
        what: &str,
        action: impl Fn() -> TestResult,
    ) -> TestResult {
        for _ in 0..3 {
            let term = self.status(1)?.term;
            action()?;
            if self.status(1)?.term == term {
                return Ok(());
            }
        }
        Err(format!("{what}: a new leader was elected each time").into())
    }

    /// Waits until the cluster is healthy: all managers name the same leader, all three voters and all nodes
    /// are ready, every service has its replicas, and the engines run exactly the expected containers.
    pub(crate) fn wait_until_healthy(&self) -> TestResult<Duration> {
        let started = lab::now();
        eventually("the cluster to be healthy", || self.check_healthy())?;
        Ok(started.elapsed())
    }

    fn check_healthy(&self) -> TestResult {
        let (mut leaders, mut services) = (Vec::new(), Services::new());
        for host in MANAGERS {
            let status = self.status(host)?;
            ensure(!status.read.stale, || {
                format!("stale read from host{host}: {}", status.read.why_stale)
            })?;
            ensure(status.voters == 3 && status.voters_ready == 3, || {
                format!("{}/{} voters ready", status.voters_ready, status.voters)
            })?;
            for node in &status.nodes {
                ensure(node.is_healthy(), || {
                    format!("unhealthy node, seen from host{host}: {node:?}")
                })?;
            }
            ensure(status.nodes.len() == 3, || format!("{} nodes", status.nodes.len()))?;
            for service in &status.services {
                ensure(service.is_healthy(), || {
                    format!("unhealthy service, seen from host{host}: {service:?}")
                })?;
            }
            leaders.push(status.leader);
            services = status.services;
        }
        ensure(leaders.iter().all(|l| !l.is_empty() && *l == leaders[0]), || {
            format!("{leaders:?}")
        })?;
        if services.iter().any(|s| s.project == "app" && s.name == "web" && s.wanted > 0) {
            for host in MANAGERS {
                let answer = self.http_get(host, WEB_PORT, "/")?;
                ensure(answer.status == 200, || {
                    format!("unexpected response of host{host}: {answer:?}")
                })?;
            }
        }
        self.check_containers(&services)
    }

    /// Checks that each replica has one container.
    fn check_containers(&self, services: &Services) -> TestResult {
        let wanted: u32 = services.iter().map(|s| s.wanted).sum();
        let running = self.running_containers(&MANAGERS)?;
        ensure(running.len() == wanted as usize, || {
            format!("expected {wanted} containers, found {running:?}")
        })?;
        let mut slots: Vec<_> = running.iter().map(|c| (&c.project, &c.service, &c.slot)).collect();
        slots.sort();
        slots.dedup();
        ensure(slots.len() == running.len(), || {
            format!("a replica has two containers: {running:?}")
        })
    }

    /// Writes the test's name into each daemon's log.
    fn write_log_marker(&self, name: &str) {
        for host in self.host_numbers() {
            let log = self.host(host).map(lab::Host::daemon_log);
            let file = log.ok().and_then(|log| fs::OpenOptions::new().append(true).open(log).ok());
            // A missing marker does not affect the test.
            let _ = file.map(|mut file| writeln!(file, "======== {name}"));
        }
    }

    /// Copies the logs and the cluster's own status to a folder that outlives the lab.
    fn save_logs(&self, name: &str) {
        let folder = std::env::temp_dir().join(format!("e2e-{}", std::process::id())).join(name);
        if fs::create_dir_all(&folder).is_err() {
            return;
        }
        thread::scope(|scope| {
            for host in self.host_numbers() {
                let folder = &folder;
                scope.spawn(move || self.save_host_logs(host, folder));
            }
        });
        note(&format!("logs saved to {}", folder.display()));
    }

    fn save_host_logs(&self, number: u8, folder: &Path) {
        let Ok(host) = self.host(number) else { return };
        for log in [host.daemon_log(), host.engine_log()] {
            let file = log.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let _ = fs::copy(&log, folder.join(format!("{}-{file}", host.name)));
        }
        let mut text = String::new();
        for args in ["status --stale", "ps --all --stale", "events -n 80"] {
            let args: Vec<&str> = args.split(' ').collect();
            let output = self.clusterctl_with_timeout(number, &args, Duration::from_secs(5));
            text += &output.map_or_else(
                |e| e.to_string(),
                |s| format!("{args:?}\n{}{}\n", s.stdout, s.stderr),
            );
        }
        let _ = fs::write(folder.join(format!("{}-status", host.name)), text);
    }
}

/// Waits until no other process uses the labs of this suite.
pub(crate) fn lock_suite(options: &Options) -> TestResult<File> {
    let name = format!("cluster-lab-{}.lock", options.name);
    let file = File::create(std::env::temp_dir().join(name))?;
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        note("waiting for another run of this suite");
        file.lock()?;
    }
    Ok(file)
}

/// Path of a Compose file in `cluster-config/e2e`.
pub(crate) fn example_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../cluster-config/e2e").join(name)
}
