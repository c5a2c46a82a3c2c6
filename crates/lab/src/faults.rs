//! Injects faults and repairs them: network, disks, clocks and processes.

use crate::{CommandOutput, Host, Lab, LabError, daemon, disk, engine, process, run, wall_clock};
use rustix::process::Signal;
use serde_json::Value;
use std::{fs, net::Ipv4Addr, process::Command, time::Duration};

/// Name of the nftables table with the lab's drop rules on a host. Other tables are left alone.
const NFT_TABLE: &str = "inet cluster_lab";

/// A part of a host that can be killed or paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The daemon: manager and agent.
    Daemon,
    /// The edge: the ingress.
    Edge,
    /// The Docker Engine. Its containers keep running.
    Engine,
    /// All processes of the host, containers included.
    Host,
}

/// Network faults.
impl Lab {
    /// Takes a host's network link down: no packet gets in or out.
    ///
    /// # Errors
    /// `ip` failed, or there is no such host.
    pub fn cut(&self, host: u8) -> Result<(), LabError> {
        run::run_ok("ip", &["link", "set", &self.host(host)?.namespace, "down"]).map(|_| ())
    }

    /// Takes a host's network link up again and removes its cut links, its packet loss and its bandwidth
    /// limit. Does nothing for a host that is off: it comes back with a working link.
    ///
    /// # Errors
    /// `ip` failed, or there is no such host.
    pub fn heal(&self, host: u8) -> Result<(), LabError> {
        let host = self.host(host)?;
        if host.init_pid().is_none() {
            return Ok(());
        }
        run::run_ok("ip", &["link", "set", &host.namespace, "up"])?;
        // The command fails if there is no such table, which is fine.
        run_in_network(host, &["nft", &format!("delete table {NFT_TABLE}")])?;
        for mut command in tc_commands(host, &["qdisc", "del"], &[]) {
            run::run(&mut command)?;
        }
        Ok(())
    }

    /// Heals the network of every host.
    ///
    /// # Errors
    /// The first failure.
    pub fn heal_all(&self) -> Result<(), LabError> {
        self.host_numbers().try_for_each(|host| self.heal(host))
    }

    /// Drops all packets between two hosts, both ways. Each still reaches all others.
    ///
    /// # Errors
    /// `nft` failed, or there is no such host.
    pub fn cut_link(&self, one: u8, other: u8) -> Result<(), LabError> {
        self.cut_one_way(one, other)?;
        self.cut_one_way(other, one)
    }

    /// Drops all packets that one host sends to another. The other direction stays open.
    ///
    /// # Errors
    /// `nft` failed, or there is no such host.
    pub fn cut_one_way(&self, from: u8, to: u8) -> Result<(), LabError> {
        let sender = self.host(from)?.address;
        let script = format!(
            "add table {NFT_TABLE}
             add set {NFT_TABLE} deaf {{ type ipv4_addr; }}
             add chain {NFT_TABLE} in {{ type filter hook prerouting priority -310; }}
             flush chain {NFT_TABLE} in
             add rule {NFT_TABLE} in ip saddr @deaf drop
             add element {NFT_TABLE} deaf {{ {sender} }}"
        );
        run_in_network(self.host(to)?, &["nft", &script])?.ok().map(|_| ())
    }

    /// Drops a percentage of the packets that a host and its containers receive and send.
    ///
    /// # Errors
    /// `nft` failed, or there is no such host.
    pub fn drop_packets(&self, host: u8, percent: u8) -> Result<(), LabError> {
        let chance = format!("numgen random mod 100 < {percent} drop");
        let script = format!(
            "add table {NFT_TABLE}
             add chain {NFT_TABLE} loss_in {{ type filter hook prerouting priority -309; }}
             add chain {NFT_TABLE} loss_out {{ type filter hook postrouting priority 300; }}
             flush chain {NFT_TABLE} loss_in
             flush chain {NFT_TABLE} loss_out
             add rule {NFT_TABLE} loss_in iifname eth0 {chance}
             add rule {NFT_TABLE} loss_out oifname eth0 {chance}"
        );
        run_in_network(self.host(host)?, &["nft", &script])?.ok().map(|_| ())
    }

    /// Limits a host's link to `kbit_per_s` in each direction. Excess packets are queued for up to
    /// `max_latency`, then dropped.
    ///
    /// # Errors
    /// `tc` failed, or there is no such host.
    pub fn limit_bandwidth(&self, host: u8, kbit: u32, late: Duration) -> Result<(), LabError> {
        let (rate, late) = (format!("{kbit}kbit"), format!("{}ms", late.as_millis()));
        let args = ["tbf", "rate", &rate, "burst", "5kb", "latency", &late];
        for mut command in tc_commands(self.host(host)?, &["qdisc", "replace"], &args) {
            run::run(&mut command)?.ok()?;
        }
        Ok(())
    }
}

/// Disk faults.
impl Lab {
    /// Fills the disk of a host's daemon, in a lab with [`Options::disk_mb`](crate::Options::disk_mb).
    ///
    /// # Errors
    /// [`LabError::InvalidOption`] if the daemon has no disk of its own, or the file system's error.
    pub fn fill_disk(&self, host: u8) -> Result<(), LabError> {
        if self.options().disk_mb.is_none() {
            let text = "this lab's daemons have no disks of their own to fill";
            return Err(LabError::InvalidOption(text.to_owned()));
        }
        disk::fill(self.host(host)?)
    }

    /// Frees the space that [`Lab::fill_disk`] took.
    ///
    /// # Errors
    /// The file system's error.
    pub fn free_disk(&self, host: u8) -> Result<(), LabError> {
        disk::free(self.host(host)?)
    }

    /// Delays each sync of a host's daemon, like a disk that is busy.
    ///
    /// # Errors
    /// [`LabError::NotRunning`], or `strace` could not be started.
    pub fn delay_syncs(&self, host: u8, late: Duration) -> Result<(), LabError> {
        self.inject_sync_fault(host, &format!("delay_enter={}", late.as_micros()))
    }

    /// Fails each sync of a host's daemon, like a disk that is about to die.
    ///
    /// # Errors
    /// Like [`Lab::delay_syncs`].
    pub fn fail_syncs(&self, host: u8) -> Result<(), LabError> {
        self.inject_sync_fault(host, "error=EIO")
    }

    /// Ends the sync faults of a host's daemon.
    ///
    /// # Errors
    /// [`LabError::NoSuchHost`], or [`LabError::Timeout`] if `strace` does not detach.
    pub fn restore_syncs(&self, host: u8) -> Result<(), LabError> {
        self.pid(host, Part::Daemon)?.map_or(Ok(()), disk::restore_syncs)
    }

    fn inject_sync_fault(&self, host: u8, how: &str) -> Result<(), LabError> {
        disk::inject_sync_fault(
            self.pid(host, Part::Daemon)?.ok_or(LabError::NotRunning { host })?,
            how,
        )
    }
}

/// Clock faults.
impl Lab {
    /// Sets the wall clock of a host's daemon ahead of this machine's by a number of seconds; a negative
    /// number sets it back. The daemon sees the change within a second. Needs a lab with
    /// [`Options::adjustable_clocks`](crate::Options::adjustable_clocks).
    ///
    /// # Errors
    /// [`LabError::InvalidOption`] in a lab without adjustable clocks, or the offset could not be written.
    pub fn set_clock(&self, host: u8, offset_seconds: i64) -> Result<(), LabError> {
        if !self.options().adjustable_clocks {
            return Err(LabError::InvalidOption("this lab's clocks cannot be set".to_owned()));
        }
        wall_clock::set_offset(self.host(host)?, offset_seconds)
    }
}

/// Process faults.
impl Lab {
    /// Kills a part of a host with SIGKILL. [`Part::Host`] powers the host off.
    ///
    /// # Errors
    /// [`LabError::NotRunning`].
    pub fn kill(&self, host: u8, part: Part) -> Result<(), LabError> {
        if part == Part::Host {
            return self.power_off(host);
        }
        self.signal_and_wait(host, part, Signal::KILL)
    }

    /// Stops the daemon with SIGTERM, as a service manager does, and waits until it has ended.
    ///
    /// # Errors
    /// [`LabError::NotRunning`], or [`LabError::Timeout`] after 30 s.
    pub fn terminate_daemon(&self, host: u8) -> Result<(), LabError> {
        self.signal_and_wait(host, Part::Daemon, Signal::TERM)
    }

    /// Starts the daemon if it does not run. Use [`Lab::wait_for_daemon`] to wait until it answers.
    ///
    /// # Errors
    /// The daemon could not be started.
    pub fn start_daemon(&self, host: u8) -> Result<(), LabError> {
        let binaries = self.binaries()?;
        let host = self.host(host)?;
        if daemon::daemon_pid(host).is_some() { Ok(()) } else { daemon::start(host, &binaries) }
    }

    /// Runs `clusterd uninstall`, which removes everything of the cluster from a host. The daemon must not
    /// run.
    ///
    /// # Errors
    /// `clusterd` could not be started. Its own failure is in [`CommandOutput::code`].
    pub fn uninstall(&self, host: u8) -> Result<CommandOutput, LabError> {
        let program = self.binaries()?.clusterd()?.display().to_string();
        let config = self.host(host)?.config_file().display().to_string();
        self.exec(host, &program, &["--config", &config, "uninstall"])
    }

    /// Freezes a part of a host with SIGSTOP.
    ///
    /// # Errors
    /// [`LabError::NotRunning`].
    pub fn pause(&self, host: u8, part: Part) -> Result<(), LabError> {
        self.signal(host, part, Signal::STOP)
    }

    /// Resumes all frozen processes of a host.
    ///
    /// # Errors
    /// [`LabError::NotRunning`] if the host is off.
    pub fn resume(&self, host: u8) -> Result<(), LabError> {
        self.signal(host, Part::Host, Signal::CONT)
    }

    /// Stops the Docker Engine with SIGTERM. Without `live_restore` its containers stop too.
    ///
    /// # Errors
    /// [`LabError::Timeout`] if the engine does not end.
    pub fn stop_engine(&self, host: u8) -> Result<(), LabError> {
        engine::stop(self.host(host)?, Signal::TERM)
    }

    /// Starts the Docker Engine if it does not run, and waits until it answers.
    ///
    /// # Errors
    /// [`LabError::Timeout`] if the engine does not answer.
    pub fn start_engine(&self, host: u8) -> Result<(), LabError> {
        let host = self.host(host)?;
        if engine::pid(host).is_none() {
            engine::start(host, self.options())?;
        }
        engine::wait_until_ready(host)
    }

    /// The process id of a part, as seen from outside the host; none if it does not run. For [`Part::Host`]
    /// it is the init process.
    ///
    /// # Errors
    /// [`LabError::NoSuchHost`].
    pub fn pid(&self, host: u8, part: Part) -> Result<Option<i32>, LabError> {
        let host = self.host(host)?;
        Ok(match part {
            Part::Daemon => daemon::daemon_pid(host),
            Part::Edge => daemon::edge_pid(host),
            Part::Engine => engine::pid(host),
            Part::Host => host.init_pid(),
        })
    }

    fn signal(&self, host: u8, part: Part, signal: Signal) -> Result<(), LabError> {
        let first = self.pid(host, part)?.ok_or(LabError::NotRunning { host })?;
        match part {
            Part::Host => {
                process::signal_all(process::host_processes(first).iter().map(|p| p.pid), signal);
            }
            _ => process::signal(first, signal),
        }
        Ok(())
    }

    fn signal_and_wait(&self, host: u8, part: Part, signal: Signal) -> Result<(), LabError> {
        let pid = self.pid(host, part)?.ok_or(LabError::NotRunning { host })?;
        process::signal(pid, signal);
        let what = format!("the end of process {pid} on host{host}");
        let hint = self.host(host)?.daemon_log().display().to_string();
        let (timeout, interval) = (Duration::from_secs(30), Duration::from_millis(5));
        crate::wait_until(&what, &hint, timeout, interval, || {
            Ok((!process::is_alive(pid)).then_some(()))
        })
    }
}

fn run_in_network(host: &Host, args: &[&str]) -> Result<run::CommandOutput, LabError> {
    run::run(network_command(host).args(args))
}

/// Returns a command that runs a program in a host's network namespace.
fn network_command(host: &Host) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", host.netns_path().display()));
    command
}

/// Returns `tc` commands for both ends of a host's link.
fn tc_commands(host: &Host, args: &[&str], more: &[&str]) -> [Command; 2] {
    let mut ends = [(Command::new("tc"), host.namespace.as_str()), (network_command(host), "eth0")];
    ends[1].0.arg("tc");
    ends.map(|(mut command, device)| {
        command.args(args).args(["dev", device, "root"]).args(more);
        command
    })
}

/// Whether a host's network link is up.
pub(crate) fn is_cable_connected(host: &Host) -> bool {
    let flags = fs::read_to_string(format!("/sys/class/net/{}/flags", host.namespace));
    let flags = flags.unwrap_or_default();
    let bits = u32::from_str_radix(flags.trim().trim_start_matches("0x"), 16).unwrap_or(0);
    bits & 1 == 1
}

/// The addresses whose packets a host drops.
pub(crate) fn blocked_addresses(host: &Host) -> Vec<Ipv4Addr> {
    let args = ["nft", "-j", "list", "set", "inet", "cluster_lab", "deaf"];
    let Ok(output) = run_in_network(host, &args) else { return Vec::new() };
    let json: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
    let sets = json["nftables"].as_array().into_iter().flatten();
    let elements = sets.filter_map(|item| item["set"]["elem"].as_array()).flatten();
    elements.filter_map(|address| address.as_str()?.parse().ok()).collect()
}
