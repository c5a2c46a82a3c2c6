//! Measures the time from a replica's first successful health check until its name resolves on every host.

use crate::stack::{Watchers, scale};
use crate::watch::Observations;
use anyhow::Context;
use benches::{Table, Target, percentile, print_line, spawn};
use lab::Lab;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Number of replicas before a trial; it adds one on each host.
const REPLICAS_BEFORE: usize = 3;
const REPLICAS_AFTER: usize = 6;
/// Maximum duration of a trial.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) fn measure(lab: &Lab, trials: usize, table: &mut Table) -> anyhow::Result<()> {
    let watchers = Watchers::start(lab, "healthy", TRIAL_TIMEOUT * trials as u32)?;
    let (mut events, mut logs) = (Vec::new(), Vec::new());
    for host in lab.host_numbers() {
        let log = lab.options().root.join(format!("events-{host}.log"));
        let mut command = lab.docker_command(host)?;
        // A health check is a command that runs in the container.
        command.args(["events", "--filter", "event=exec_die"]);
        command.args(["--format", "{{.TimeNano}} {{.Actor.ID}} {{.Actor.Attributes.exitCode}}"]);
        events.push(spawn(&mut command, &log)?);
        logs.push(log);
    }
    let mut took = Vec::new();
    for _ in 0..trials {
        let before = all_addresses(lab)?;
        scale(lab, &watchers, REPLICAS_AFTER)?;
        let mut added = all_addresses(lab)?;
        added.retain(|container, _| !before.contains_key(container));
        took.extend(trial(&logs, &watchers.observations()?, &added)?);
        scale(lab, &watchers, REPLICAS_BEFORE)?;
        // Addresses are reused, so the next trial must not see those of this one.
        lab::sleep(Duration::from_secs(1));
    }
    print_line(&format!("healthy -> usable by name on all hosts, ms: {took:.0?}"));
    for (what, share, target) in [("p50", 0.5, Target::None), ("p99", 0.99, Target::AtMost(100.0))]
    {
        let row =
            format!("replica healthy -> has its name on all 3 hosts, {what} of {}", took.len());
        table.row(&row, percentile(&took, share), "ms", None, &target);
    }
    Ok(())
}

/// Milliseconds for each added replica.
fn trial(
    logs: &[PathBuf],
    observations: &[Observations],
    added: &BTreeMap<String, Ipv4Addr>,
) -> anyhow::Result<Vec<f64>> {
    let mut took = Vec::new();
    let mut counted = BTreeSet::new();
    for log in logs {
        for (at, container) in passed_checks(log)? {
            let Some(address) = added.get(&container) else { continue };
            if counted.insert(container) {
                let times =
                    observations.iter().map(|observations| observations.since(at, *address));
                let times = times.collect::<Option<Vec<f64>>>().context("a replica has no name")?;
                took.push((times.into_iter().fold(f64::MIN, f64::max) - at) * 1e3);
            }
        }
    }
    anyhow::ensure!(
        took.len() == REPLICAS_AFTER - REPLICAS_BEFORE,
        "{} replicas turned healthy",
        took.len()
    );
    Ok(took)
}

/// Successful health checks in order: time and container.
fn passed_checks(log: &Path) -> anyhow::Result<Vec<(f64, String)>> {
    let text = std::fs::read_to_string(log)?;
    let mut all = Vec::new();
    for line in text.lines() {
        let args: Vec<&str> = line.split(' ').collect();
        if let [at, container, "0"] = args[..] {
            let at: f64 = at.parse().with_context(|| format!("the engine answered: {line}"))?;
            all.push((at / 1e9, container.to_owned()));
        }
    }
    Ok(all)
}

/// The addresses of all containers.
fn all_addresses(lab: &Lab) -> anyhow::Result<BTreeMap<String, Ipv4Addr>> {
    let mut all = BTreeMap::new();
    for host in lab.host_numbers() {
        all.extend(addresses(lab, host)?);
    }
    Ok(all)
}

/// The addresses of a host's containers. A container that is stopping has none.
fn addresses(lab: &Lab, host: u8) -> anyhow::Result<BTreeMap<String, Ipv4Addr>> {
    let all = lab.docker(host, &["ps", "-q", "--no-trunc"])?.ok()?.stdout;
    let format = "{{.Id}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let args: Vec<&str> =
        ["inspect", "-f", format].into_iter().chain(all.split_whitespace()).collect();
    let output = lab.docker(host, &args)?.ok()?.stdout;
    let read = |line: &str| {
        let (id, address) = line.split_once(' ')?;
        Some((id.to_owned(), address.parse().ok()?))
    };
    Ok(output.lines().filter_map(read).collect())
}
