//! Applies rules and routes to the kernel with `nft`, `ip` and `iptables`, which every Docker host has or can
//! install. Existing entries that are correct stay untouched.

use super::conntrack::{self, AllowedReplicas};
use super::routes::{
    self, NextHop, PROTOCOL, foreign_routes, overlapping_route, parse_routes, route_changes,
};
use super::rules::{MARK, TABLE};
use super::vxlan;
use super::wireguard::KeyError;
use super::{firewall, firewalld, hairpin};
use crate::limits::MESH_COMMAND_TIMEOUT;
use model::limits::MESH_PORT;
use model::{MeshTransport, Subnet};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Docker's chain for user-defined rules.
pub(super) const DOCKER_USER_CHAIN: &str = "DOCKER-USER";
/// The chain for incoming packets, where firewalls such as `ufw` add their rules.
const INPUT_CHAIN: &str = "INPUT";
/// Device file for creating TUN devices.
const TUN_DEVICE: &str = "/dev/net/tun";

/// Why the mesh cannot be applied to the kernel.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    /// A program cannot be started.
    #[error("failed to run `{program}` ({source}); install the package {package}")]
    ProgramMissing {
        /// The program.
        program: &'static str,
        /// The Debian package that contains it.
        package: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// The kernel does not support TUN devices.
    #[error("failed to open {TUN_DEVICE} ({source}); load the kernel module: modprobe tun")]
    NoTun {
        /// The cause.
        source: io::Error,
    },
    /// A command failed.
    #[error("`{command}` failed: {stderr}")]
    Refused {
        /// The command.
        command: String,
        /// Its error output.
        stderr: String,
    },
    /// Traffic to other hosts cannot be encrypted.
    #[error("failed to set up encryption; no packets are sent to other hosts: {error}")]
    Encryption {
        /// The cause.
        error: EncryptionError,
    },
    /// The kernel's connection tracking table cannot be read.
    #[error(
        "failed to end UDP flows to removed replicas ({source}); try: modprobe nf_conntrack_netlink"
    )]
    Conntrack {
        /// The cause.
        source: io::Error,
    },
    /// A command did not finish in time.
    #[error("`{command}` timed out after {} s", MESH_COMMAND_TIMEOUT.as_secs())]
    Timeout {
        /// The command.
        command: String,
    },
}

/// Why traffic cannot be encrypted.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    /// The node has no key.
    #[error("no key at {}; restart the daemon to create one", path.display())]
    NoKey {
        /// Expected path of the key.
        path: PathBuf,
    },
    /// The key is invalid.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The WireGuard device or its port cannot be created.
    #[error("failed to create the WireGuard device or to listen on UDP port {MESH_PORT}: {source}")]
    Refused {
        /// The cause.
        source: io::Error,
    },
}

/// What was last applied to the kernel.
#[derive(Debug, Default)]
pub(super) struct KernelState {
    /// The loaded rules, and how `nft` printed them right afterwards.
    rules: Option<(String, Vec<u8>)>,
    /// The replicas that flows could use when stale flows were last deleted.
    flows: Option<AllowedReplicas>,
    pub(super) firewall: firewall::Firewall,
}

impl KernelState {
    /// Replaces the cluster's nftables table, unless it is up to date and nobody has changed it.
    pub(super) async fn load_rules(&mut self, rules: &str) -> Result<(), MeshError> {
        if let Some((loaded, output)) = &self.rules
            && loaded == rules
            && list_table().await?.as_ref() == Some(output)
        {
            return Ok(());
        }
        self.rules = None;
        run_checked("nft", &["-f", "-"], rules).await?;
        self.rules = list_table().await?.map(|output| (rules.to_owned(), output));
        Ok(())
    }

    /// Deletes UDP flows to removed replicas. The rules must be loaded before, so that no new ones appear.
    pub(super) async fn delete_stale_flows(
        &mut self,
        allowed: AllowedReplicas,
    ) -> Result<(), MeshError> {
        if self.flows.as_ref().is_none_or(|previous| conntrack::replica_removed(previous, &allowed))
        {
            let now = allowed.clone();
            let result =
                tokio::task::spawn_blocking(move || conntrack::delete_stale_flows(&now)).await;
            result
                .unwrap_or_else(|error| Err(io::Error::other(error)))
                .map_err(|source| MeshError::Conntrack { source })?;
        }
        self.flows = Some(allowed);
        Ok(())
    }

    /// Makes the rules of Docker and of the host's firewall accept packets that the cluster's rules have
    /// marked. Docker without iptables rules has no chain for this.
    pub(super) async fn accept_marked_packets(&self) -> Result<(), MeshError> {
        for chain in [DOCKER_USER_CHAIN, INPUT_CHAIN] {
            if !mark_rule("-C", chain).await?.status.success()
                && run("iptables", &["-w", "-n", "-L", chain], "").await?.status.success()
            {
                check_status("iptables", &mark_rule("-I", chain).await?)?;
            }
        }
        Ok(())
    }

    pub(super) async fn set_routes(
        &self,
        wanted: &BTreeMap<Subnet, NextHop>,
    ) -> Result<(), MeshError> {
        batch("ip", &route_changes(&current_routes().await?, wanted)).await
    }
}

/// Lets containers on these bridges reach themselves through their own service's virtual address.
pub(super) async fn enable_hairpin(bridges: &[String]) -> Result<(), MeshError> {
    let output =
        run_checked("ip", &["-d", "-o", "link", "show", "type", "bridge_slave"], "").await?;
    let batch = hairpin::hairpin_commands(&String::from_utf8_lossy(&output), bridges);
    if batch.is_empty() {
        return Ok(());
    }
    // A bridge port may have just disappeared. The next run checks the rest.
    run("ip", &["-force", "-batch", "-"], &(batch.join("\n") + "\n")).await.map(drop)
}

/// Returns the hosts that are on another network segment than this one.
pub(super) async fn hosts_behind_router(
    hosts: &BTreeSet<Ipv4Addr>,
) -> Result<BTreeSet<Ipv4Addr>, MeshError> {
    if hosts.is_empty() {
        return Ok(BTreeSet::new());
    }
    let commands: Vec<String> = hosts.iter().map(|host| format!("route get {host}\n")).collect();
    // Errors for unreachable hosts are ignored.
    let output = run("ip", &["-4", "-o", "-force", "-batch", "-"], &commands.concat()).await?;
    Ok(routes::hosts_behind_router(&String::from_utf8_lossy(&output.stdout)))
}

/// Sets up the VXLAN device on the host with address `local_address` for tunnels to `hosts`. Without hosts,
/// removes the device.
pub(super) async fn set_vxlan_tunnels(
    local_address: Ipv4Addr,
    hosts: &BTreeSet<Ipv4Addr>,
) -> Result<(), MeshError> {
    let exists = Path::new("/sys/class/net").join(vxlan::DEVICE).exists();
    if hosts.is_empty() {
        return if exists { remove_vxlan_device().await } else { Ok(()) };
    }
    let hosts: Vec<Ipv4Addr> = hosts.iter().copied().collect();
    let link = ["-d", "-o", "link", "show", vxlan::DEVICE];
    let output = if exists { run_checked("ip", &link, "").await? } else { Vec::new() };
    batch("ip", &vxlan::device_commands(&String::from_utf8_lossy(&output), local_address)).await?;
    let current = ["-4", "neigh", "show", "dev", vxlan::DEVICE, "nud", "permanent"];
    let current = run_checked("ip", &current, "").await?;
    batch("ip", &vxlan::neighbour_commands(&String::from_utf8_lossy(&current), &hosts)).await?;
    let current = run_checked("bridge", &["fdb", "show", "dev", vxlan::DEVICE], "").await?;
    batch("bridge", &vxlan::forwarding_commands(&String::from_utf8_lossy(&current), &hosts)).await
}

async fn remove_vxlan_device() -> Result<(), MeshError> {
    run_checked("ip", &["link", "del", vxlan::DEVICE], "").await.map(drop)
}

/// Checks that everything the mesh needs is available on this host.
pub async fn check_prerequisites(carrier: MeshTransport) -> Result<(), MeshError> {
    for (program, version_flag) in [("nft", "--version"), ("ip", "-V"), ("iptables", "--version")] {
        run(program, &[version_flag], "").await?;
    }
    match carrier {
        MeshTransport::Encrypted => open_tun().map_err(|source| MeshError::NoTun { source }),
        MeshTransport::Direct => Ok(()),
    }
}

fn open_tun() -> io::Result<()> {
    std::fs::File::options().read(true).write(true).open(TUN_DEVICE).map(drop)
}

/// Returns a route of this host that overlaps with `pool`, if there is one.
pub async fn conflicting_route(pool: Subnet) -> Result<Option<String>, MeshError> {
    let output = run_checked("ip", &["-4", "route", "show"], "").await?;
    Ok(overlapping_route(&String::from_utf8_lossy(&output), pool))
}

/// Returns up to `max_routes` routes of this host that do not belong to a cluster.
pub async fn routes(max_routes: usize) -> Result<Vec<String>, MeshError> {
    let output = run_checked("ip", &["-4", "route", "show"], "").await?;
    let mut routes = foreign_routes(&String::from_utf8_lossy(&output));
    routes.truncate(max_routes);
    Ok(routes)
}

/// Removes all rules and routes of the mesh from the kernel. An edge that is just shutting down may add them
/// again, so the check is repeated until they stay away.
pub async fn remove() -> Result<(), MeshError> {
    const RECHECK_DELAY: Duration = Duration::from_millis(300);
    const MAX_CHECKS: usize = 10;
    firewalld::forget_tunnels().await;
    for _ in 0..MAX_CHECKS {
        firewall::remove().await?;
        let routes = current_routes().await?;
        set_vxlan_tunnels(Ipv4Addr::UNSPECIFIED, &BTreeSet::new()).await?;
        let table = list_table().await?;
        let mut accepting_chains = Vec::new();
        for chain in [DOCKER_USER_CHAIN, INPUT_CHAIN] {
            if mark_rule("-C", chain).await?.status.success() {
                accepting_chains.push(chain);
            }
        }
        if routes.is_empty() && table.is_none() && accepting_chains.is_empty() {
            return Ok(());
        }
        KernelState::default().set_routes(&BTreeMap::new()).await?;
        if table.is_some() {
            run_checked("nft", &["delete", "table", "ip", TABLE], "").await?;
        }
        for chain in accepting_chains {
            check_status("iptables", &mark_rule("-D", chain).await?)?;
        }
        tokio::time::sleep(RECHECK_DELAY).await;
    }
    Ok(())
}

async fn mark_rule(action: &str, chain: &str) -> Result<Output, MeshError> {
    let mark = format!("{MARK}/{MARK}");
    let rule = ["-w", action, chain, "-m", "mark", "--mark", &mark, "-j", "ACCEPT"];
    run("iptables", &rule, "").await
}

/// Returns the cluster's nftables table as text; `None` if it does not exist.
pub(super) async fn table_text() -> Option<String> {
    list_table().await.ok()?.map(|output| String::from_utf8_lossy(&output).into_owned())
}

/// Returns whether a subnet has its own route, other than the default route.
pub(super) async fn has_route(subnet: Subnet) -> bool {
    let to = subnet.gateway().to_string();
    let output = run_checked("ip", &["-4", "route", "get", "fibmatch", &to], "").await;
    output.is_ok_and(|output| !output.starts_with(b"default"))
}

/// Returns the output of `nft` for the cluster's table; `None` if it does not exist.
async fn list_table() -> Result<Option<Vec<u8>>, MeshError> {
    let output = run("nft", &["list", "table", "ip", TABLE], "").await?;
    Ok(output.status.success().then_some(output.stdout))
}

/// Runs a batch of commands. One failing command does not prevent the others.
async fn batch(program: &'static str, commands: &[String]) -> Result<(), MeshError> {
    if commands.is_empty() {
        return Ok(());
    }
    run_checked(program, &["-force", "-batch", "-"], &(commands.join("\n") + "\n")).await.map(drop)
}

async fn current_routes() -> Result<BTreeMap<Subnet, NextHop>, MeshError> {
    let protocol = PROTOCOL.to_string();
    let output = run_checked("ip", &["-4", "route", "show", "proto", &protocol], "").await?;
    Ok(parse_routes(&String::from_utf8_lossy(&output)))
}

/// Runs a program that must succeed, and returns its output.
pub(super) async fn run_checked(
    program: &'static str,
    args: &[&str],
    input: &str,
) -> Result<Vec<u8>, MeshError> {
    let output = run(program, args, input).await?;
    check_status(program, &output)?;
    Ok(output.stdout)
}

fn check_status(program: &str, output: &Output) -> Result<(), MeshError> {
    if output.status.success() {
        return Ok(());
    }
    let stderr: String = String::from_utf8_lossy(&output.stderr).trim().chars().take(400).collect();
    Err(MeshError::Refused { command: program.to_owned(), stderr: stderr.replace('\n', "; ") })
}

pub(super) async fn run(
    program: &'static str,
    args: &[&str],
    input: &str,
) -> Result<Output, MeshError> {
    let program_missing =
        |source| MeshError::ProgramMissing { program, package: package(program), source };
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().map_err(program_missing)?;
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let work = async {
        // If the program does not read all its input, it reports the reason itself.
        let _ = stdin.write_all(input.as_bytes()).await;
        drop(stdin);
        child.wait_with_output().await
    };
    match tokio::time::timeout(MESH_COMMAND_TIMEOUT, work).await {
        Ok(result) => result.map_err(program_missing),
        Err(_) => Err(MeshError::Timeout { command: format!("{program} {}", args.join(" ")) }),
    }
}

fn package(program: &str) -> &'static str {
    match program {
        "nft" => "nftables",
        "firewall-cmd" => "firewalld",
        "ip" | "bridge" => "iproute2",
        _ => "iptables",
    }
}
