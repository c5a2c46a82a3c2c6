//! This product's side: `clusterctl` with the lab's daemons.

use crate::engines::{IMAGE, REPLICAS_BEFORE};
use crate::measure::{Figures, PORT};
use crate::side::{Side, Trials, count};
use anyhow::Context;
use lab::{Lab, Part};
use std::time::Duration;

/// Timeout of one write, which includes the client's own retries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(70);

/// Deploys the service and runs all measurements.
pub(crate) fn figures(lab: &Lab) -> anyhow::Result<Figures> {
    let file = lab.options().root.join("bench.yml");
    let text = format!(
        "name: bench\nservices:\n  web:\n    image: {IMAGE}\n    ports: [\"{PORT}:80\"]\n    \
         stop_grace_period: 3s\n    deploy: {{ replicas: {REPLICAS_BEFORE} }}\n"
    );
    std::fs::write(&file, text)?;
    lab.deploy(1, &file).context("deploying")?;
    let trials =
        Trials { cuts: count("CUTS", 3), kills: count("KILLS", 20), scales: count("SCALES", 3) };
    let side = Side {
        name: "ours",
        lab,
        part: Part::Daemon,
        scale,
        leader,
        is_ready,
        write,
        restart: |lab, host| Ok(lab.start_daemon(host)?),
        is_published: true,
        trials,
    };
    side.measure()
}

/// Removes the service and stops daemons and edges, so that they use no resources of the other side.
pub(crate) fn stop(lab: &Lab) -> anyhow::Result<()> {
    lab.undeploy(1, "bench")?;
    for host in lab.host_numbers() {
        lab.terminate_daemon(host)?;
        lab.kill(host, Part::Edge)?;
    }
    Ok(())
}

fn scale(lab: &Lab, via: u8, replicas: usize) -> anyhow::Result<()> {
    let scale = format!("web={replicas}");
    lab.clusterctl_with_timeout(via, &["scale", "-p", "bench", &scale, "-d"], WRITE_TIMEOUT)?
        .ok()?;
    Ok(())
}

fn leader(lab: &Lab, via: u8) -> anyhow::Result<u8> {
    lab.leader(via)?.context("the cluster has no leader")
}

fn is_ready(lab: &Lab, via: u8) -> anyhow::Result<bool> {
    let nodes = lab.nodes(via)?;
    let status = lab.cluster_status(via)?;
    let ready = nodes.iter().filter(|node| node.readiness == "ready").count();
    Ok(ready == 3 && status.quorum && status.leader.is_some_and(|leader| !leader.is_empty()))
}

fn write(lab: &Lab, via: u8, trial: usize) -> bool {
    let label = format!("bench={trial}");
    let output =
        lab.clusterctl_with_timeout(via, &["nodes", "label", "host1", &label], WRITE_TIMEOUT);
    output.is_ok_and(|output| output.success())
}
