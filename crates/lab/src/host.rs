//! One host: its names, its paths and its namespaces. Engines and daemons are in `engine.rs` and `daemon.rs`.
//!
//! A host is a network namespace linked to the bridge, and an init process that holds a mount, a host-name
//! and a PID namespace. Killing the init process is the power-off: the kernel ends every other process of the
//! host, containers included, and drops its mounts.

use crate::{LabError, Options, clock, disk, process, run};
use rustix::process::Signal;
use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The host's init process: it sets up the host name and the mounts, then sleeps. Orphaned processes become
/// its children. It ignores SIGCHLD, so the kernel reaps them.
const INIT_SCRIPT: &str = r#"
set -e
hostname "$1"
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=1777 tmpfs /dev/shm
target=$(readlink -f /etc/resolv.conf || echo /etc/resolv.conf)
mkdir -p "$(dirname "$target")"
[ -e "$target" ] || : > "$target"
mount --bind "$2" "$target"
exec env --ignore-signal=CHLD sleep infinity
"#;

/// The search path of programs on a host.
pub(crate) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Starts a program in the background and appends its output to a file.
const SPAWN_SCRIPT: &str = r#"log=$1; shift; setsid "$@" >>"$log" 2>&1 </dev/null &"#;

/// Names and paths of one host.
#[derive(Clone, Debug)]
pub struct Host {
    /// Counted from 1.
    pub number: u8,
    /// The host name, as in `host1`.
    pub name: String,
    /// The address on the lab's network.
    pub address: Ipv4Addr,
    /// The host's folder. It has the same path inside and outside the host.
    pub dir: PathBuf,
    /// Name of the network namespace, of the outer end of the host's link, and of its control group.
    pub namespace: String,
    gateway: Ipv4Addr,
    bridge: String,
    /// Size of the daemon's own disk, if it has one.
    disk_mb: Option<u32>,
    /// Whether the daemon's wall clock can be set.
    pub(crate) adjustable_clocks: bool,
}

impl Host {
    pub(crate) fn new(options: &Options, number: u8) -> Self {
        let octets = |last: u8| format!("{}.{last}", options.subnet).parse();
        let name = format!("host{number}");
        Self {
            number,
            address: octets(10 + number).expect("the options were checked"),
            gateway: octets(1).expect("the options were checked"),
            dir: options.root.join(&name),
            namespace: format!("{}-{name}", options.name),
            bridge: format!("{}0", options.name),
            disk_mb: options.disk_mb,
            adjustable_clocks: options.adjustable_clocks,
            name,
        }
    }

    /// The Docker Engine's socket.
    pub fn docker_socket(&self) -> PathBuf {
        self.dir.join("docker.sock")
    }

    /// The engine's data folder, with images and containers.
    pub fn engine_dir(&self) -> PathBuf {
        self.dir.join("engine")
    }

    /// The engine's configuration. If this file exists when the engine starts, it replaces
    /// `/etc/docker/daemon.json`.
    pub fn engine_config_file(&self) -> PathBuf {
        self.dir.join("daemon.json")
    }

    /// The engine's log.
    pub fn engine_log(&self) -> PathBuf {
        self.dir.join("dockerd.log")
    }

    /// The file that represents the network namespace.
    pub(crate) fn netns_path(&self) -> PathBuf {
        Path::new("/run/netns").join(&self.namespace)
    }

    /// The process id of the host's init process, if the host is on.
    pub(crate) fn init_pid(&self) -> Option<i32> {
        process::init_of(&self.netns_path())
    }

    /// Creates the network namespace, the link and the address, and starts the init process.
    pub(crate) fn power_on(&self) -> Result<(), LabError> {
        fs::create_dir_all(self.engine_dir()).map_err(LabError::io("create", self.engine_dir()))?;
        // A resolver that refuses connections makes registry lookups fail at once instead of timing out.
        let resolver = self.dir.join("resolv.conf");
        fs::write(&resolver, "nameserver 127.0.0.1\n").map_err(LabError::io("write", &resolver))?;
        if let Some(size) = self.disk_mb {
            disk::mount(self, size)?;
        }
        self.connect_network()?;
        self.start_init(&resolver)
    }

    fn connect_network(&self) -> Result<(), LabError> {
        let ns = self.namespace.as_str();
        run::run_ok("ip", &["netns", "add", ns])?;
        let peer = ["link", "add", ns, "type", "veth", "peer", "name", "eth0", "netns", ns];
        run::run_ok("ip", &peer)?;
        run::run_ok("ip", &["link", "set", ns, "master", &self.bridge, "up"])?;
        let address = format!("{}/24", self.address);
        run::run_ok("ip", &["-n", ns, "link", "set", "lo", "up"])?;
        run::run_ok("ip", &["-n", ns, "addr", "add", &address, "dev", "eth0"])?;
        run::run_ok("ip", &["-n", ns, "link", "set", "eth0", "up"])?;
        let gateway = self.gateway.to_string();
        run::run_ok("ip", &["-n", ns, "route", "add", "default", "via", &gateway]).map(|_| ())
    }

    fn start_init(&self, resolver: &Path) -> Result<(), LabError> {
        // Not `ip netns exec`: that remounts /sys and hides the control groups from the engine.
        let log = self.dir.join("first.log");
        let output = fs::File::create(&log).map_err(LabError::io("write", &log))?;
        let errors = output.try_clone().map_err(LabError::io("write", &log))?;
        let mut command = Command::new("setsid");
        command.args(["--fork", "nsenter"]).arg(format!("--net={}", self.netns_path().display()));
        command.args(["unshare", "--mount", "--uts", "--pid", "--fork", "--mount-proc"]);
        command.args(["sh", "-c", INIT_SCRIPT, "sh", &self.name]).arg(resolver);
        command.stdin(std::process::Stdio::null()).stdout(output).stderr(errors);
        let status = command.status().map_err(LabError::io("start", "setsid"))?;
        let what = format!("{} to start ({status})", self.name);
        let (timeout, interval) = (Duration::from_secs(10), Duration::from_millis(5));
        clock::wait_until(&what, &log.display().to_string(), timeout, interval, || {
            let ready = |pid: &i32| process_name(*pid).is_some_and(|name| name == "sleep");
            Ok(self.init_pid().filter(ready))
        })
        .map(|_| ())
    }

    /// Kills every process of the host and waits until all have ended. The folder stays.
    pub(crate) fn power_off(&self) -> Result<(), LabError> {
        let first = self.init_pid();
        let mut rest = first.map(process::host_processes).unwrap_or_default();
        rest.retain(|p| process::is_alive(p.pid));
        process::signal_all(first, Signal::KILL);
        let what = format!("{}'s processes to end", self.name);
        let (timeout, interval) = (Duration::from_secs(20), Duration::from_millis(10));
        clock::wait_until(&what, "`ps -ef`", timeout, interval, || {
            let left = process::pids_in_netns(&self.netns_path());
            process::signal_all(left.iter().copied(), Signal::KILL);
            let gone = left.is_empty() && !rest.iter().any(|p| process::is_alive(p.pid));
            Ok(gone.then_some(()))
        })?;
        run::run_ignoring_errors("ip", &["link", "del", &self.namespace]);
        run::run_ignoring_errors("ip", &["netns", "del", &self.namespace]);
        Ok(())
    }

    /// Returns a command that runs inside the host. Its environment has `PATH` and `HOME` only.
    ///
    /// # Errors
    /// [`LabError::NotRunning`] if the host is off.
    pub(crate) fn command(&self, program: &str) -> Result<Command, LabError> {
        let first = self.init_pid().ok_or(LabError::NotRunning { host: self.number })?;
        let mut command = Command::new("nsenter");
        command.args(["-t", &first.to_string(), "-m", "-u", "-p", "-n", "--", program]);
        command.env_clear().env("HOME", "/root");
        command.env("PATH", PATH);
        Ok(command)
    }

    /// Starts a program in the background and appends its output to `log`.
    pub(crate) fn spawn(
        &self,
        log: &Path,
        env: &[(&str, String)],
        args: &[String],
    ) -> Result<(), LabError> {
        let mut command = self.command("sh")?;
        command.args(["-c", SPAWN_SCRIPT, "sh"]).arg(log).args(args);
        command.envs(env.iter().map(|(key, value)| (*key, value.as_str())));
        run::run(&mut command)?.ok().map(|_| ())
    }
}

fn process_name(pid: i32) -> Option<String> {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(name.trim().to_owned())
}
