//! `cluster-lab demo`: deploys the example app, disconnects the leader's host under load, and shows how the
//! cluster recovers. Fails if it does not.

use crate::{
    app, output,
    watch::{self, Snapshot},
};
use anyhow::{Context, ensure};
use lab::{Binaries, Lab, LabGuard, Load, LoadPlan, LoadReport, Options, chaos::Requests};
use std::{
    fs,
    net::SocketAddr,
    time::{Duration, Instant},
};

const PROJECT: &str = "demo";
const REPLICAS: usize = 4;
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// Measurements since the host was disconnected.
struct Recovery {
    all_running: Duration,
    leader: String,
}

/// Runs the whole demo.
pub(crate) fn run(options: Options) -> anyhow::Result<()> {
    let marker = options.root.join("demo-run");
    if marker.exists() {
        output::print("removing the lab of an interrupted demo");
        Lab::remove(&options)?;
    }
    lab::install_packages(&mut std::io::stdout())?;
    let binaries = Some(Binaries::find_or_build()?.folder().to_owned());
    output::announce_lab(&options);
    let started = lab::now();
    let lab = Lab::up(Options { hosts: 3, binaries, ..options })?.guard();
    fs::write(marker, "")?;
    print_step(started, "started three hosts with a Docker Engine each");
    let result = run_steps(&lab, started);
    if result.is_err() {
        save_logs(&lab);
    }
    let removed = remove(lab, started);
    result.and(removed)
}

fn run_steps(lab: &LabGuard, started: Instant) -> anyhow::Result<()> {
    lab.form_cluster().context("forming the cluster")?;
    print_step(started, "clusterctl init, join: formed a cluster of three nodes");
    let app = app::unpack(lab)?;
    lab.deploy(1, &app.compose).context("deploying the example")?;
    print_step(
        started,
        &format!("clusterctl deploy: deployed the example app, image {}", app.image.name),
    );
    lab.scale(1, PROJECT, &format!("web={REPLICAS}")).context("scaling the example")?;
    print_step(started, &format!("clusterctl scale web={REPLICAS}"));

    let mut snapshot = Snapshot::default();
    watch::wait_until(lab, 1, started, RECOVERY_TIMEOUT, &mut snapshot, |l| {
        serving(l) == REPLICAS
    })?;
    let leader = lab.leader(1)?.context("the cluster has no leader")?;
    let survivors: Vec<u8> = lab.host_numbers().filter(|host| *host != leader).collect();
    let targets = targets(lab, &survivors)?;
    let load = Load::start(LoadPlan::steady(targets));
    print_step(
        started,
        "sending 200 requests per second through both other hosts, each on a new connection",
    );
    lab::sleep(Duration::from_secs(3));
    let before = load.report();
    ensure!(
        before.failed() == 0,
        "requests failed before the leader was disconnected: {:?}",
        before.errors()
    );

    let (cut, recovery) = disconnect_leader(lab, leader, &survivors, &mut snapshot)?;
    // Long enough to show that the replicas stay up while requests flow.
    lab::sleep(Duration::from_secs(3));
    let after = load.report().since(cut + recovery.all_running);
    ensure!(
        !after.samples.is_empty() && after.failed_with_retry() == 0,
        "all replicas run on the other hosts, but requests still fail: {:?}",
        after.errors()
    );
    let back = reconnect(lab, leader, survivors[0], &mut snapshot)?;
    let report = load.stop().since(cut);
    print_summary(&recovery, back, &report);
    lab.undeploy(survivors[0], PROJECT).context("removing the example")?;
    Ok(())
}

/// Disconnects the leader's host and waits until the others run all replicas.
fn disconnect_leader(
    lab: &Lab,
    leader: u8,
    survivors: &[u8],
    snapshot: &mut Snapshot,
) -> anyhow::Result<(Instant, Recovery)> {
    let lost = lab.host(leader)?.name.clone();
    output::print(&format!("\ndisconnected {lost}, the leader"));
    lab.cut(leader)?;
    let cut = lab::now();
    let recovered = |snapshot: &Snapshot| {
        let has_leader = snapshot.leader.as_ref().is_some_and(|name| *name != lost);
        has_leader && snapshot.serving_without(&lost) == REPLICAS
    };
    let all_running =
        watch::wait_until(lab, survivors[0], cut, RECOVERY_TIMEOUT, snapshot, recovered)?;
    let leader = snapshot.leader.clone().unwrap_or_default();
    output::print(&format!("  recovered: all {REPLICAS} replicas run on the other hosts"));
    Ok((cut, Recovery { all_running, leader }))
}

/// Reconnects the host and waits until all nodes are ready.
fn reconnect(lab: &Lab, host: u8, via: u8, snapshot: &mut Snapshot) -> anyhow::Result<Duration> {
    let name = lab.host(host)?.name.clone();
    output::print(&format!("\nreconnected {name}"));
    lab.heal(host)?;
    let reconnected = lab::now();
    let ready = |snapshot: &Snapshot| {
        let all_ready = snapshot.nodes.values().all(|readiness| readiness == "ready");
        all_ready && snapshot.nodes.len() == 3 && serving(snapshot) == REPLICAS
    };
    Ok(watch::wait_until(lab, via, reconnected, RECOVERY_TIMEOUT, snapshot, ready)?)
}

fn serving(snapshot: &Snapshot) -> usize {
    snapshot.serving.values().sum()
}

fn targets(lab: &Lab, hosts: &[u8]) -> anyhow::Result<Vec<SocketAddr>> {
    let address = |host: &u8| Ok(SocketAddr::from((lab.host(*host)?.address, 8080)));
    hosts.iter().map(address).collect()
}

fn print_summary(recovery: &Recovery, back: Duration, report: &LoadReport) {
    let outage = Requests::of(report).outage;
    let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
    let row = |what: &str, value: String| output::print(&format!("  {what:<44} {value}"));
    output::print("\nEffects of losing the leader's host:");
    row("longest time without a successful request", seconds(outage.duration));
    row("time until all replicas ran again", seconds(recovery.all_running));
    row("time until the host was ready again", seconds(back));
    row("new leader", recovery.leader.clone());
    row("requests since the disconnect", report.samples.len().to_string());
    row("failed requests without a retry", report.failed().to_string());
    row("failed requests with one retry", report.failed_with_retry().to_string());
    for (error, count) in report.errors() {
        output::print(&format!("    {count} x {error}"));
    }
}

/// Removes the lab. The demo succeeds only if nothing is left.
fn remove(lab: LabGuard, started: Instant) -> anyhow::Result<()> {
    let options = lab.options().clone();
    drop(lab);
    Lab::remove(&options)?;
    print_step(started, "removed the lab");
    Ok(())
}

/// Copies the hosts' logs to a folder that outlives the lab.
fn save_logs(lab: &Lab) {
    let folder = std::env::temp_dir().join(format!("cluster-lab-logs-{}", std::process::id()));
    if lab.save_logs(&folder).is_ok() {
        output::print_error(&format!("logs saved to {}", folder.display()));
    }
}

fn print_step(started: Instant, text: &str) {
    output::print(&format!("{:>7.2} s  {text}", started.elapsed().as_secs_f64()));
}
