//! Compares whole clusters on three hosts of this machine: this product, then Docker Swarm on the same
//! engines with the same image. Hosts are disconnected, leaders killed and a service scaled, under load.
//!
//! Needs root, and skips the bench without it. `ours.rs` and `swarm.rs` control the two sides, `measure.rs`
//! measures both in the same way. `CUTS` (3), `KILLS` (20) and `SCALES` (3) set the number of trials,
//! `SWARM_CUTS` (2) and `SWARM_KILLS` (3) those of Swarm. `SWARM=0` skips Swarm. A run takes about 15
//! minutes.

mod engines;
mod measure;
mod ours;
mod side;
mod swarm;

use anyhow::Context;
use benches::{Table, Target, exit_code, median, percentile, print_heading, print_line};
use lab::{Lab, LabGuard, Options};
use measure::Figures;
use std::process::ExitCode;

fn main() -> ExitCode {
    if !std::fs::exists("/proc/self").unwrap_or(false) || !root() {
        print_line(
            "cluster: skipped, it needs root (it makes network namespaces and starts engines)",
        );
        return ExitCode::SUCCESS;
    }
    exit_code(bench())
}

fn root() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    line.and_then(|line| line.split_whitespace().nth(1)).is_some_and(|uid| uid == "0")
}

/// Options of a lab with a name and network of its own, so that a user's lab may run at the same time.
fn options() -> Options {
    Options {
        hosts: 3,
        root: std::env::temp_dir().join("clabcl"),
        name: "clabcl".to_owned(),
        subnet: "172.30.42".to_owned(),
        ..Options::default()
    }
}

fn bench() -> anyhow::Result<()> {
    print_heading("cluster: 3 hosts on this machine, one Docker Engine each, 30 small replicas");
    lab::install_packages(&mut std::io::stdout())?;
    let options = options();
    let lab = Lab::fresh_cluster(options.clone()).context("making the lab")?;
    let done = measure_both(&lab);
    if done.is_err() {
        save_logs(&lab);
    }
    drop(lab);
    Lab::remove(&options)?;
    done
}

fn measure_both(lab: &LabGuard) -> anyhow::Result<()> {
    let image = engines::load_image(lab)?;
    let engines = engines::parallel_starts(lab, &image.name)?;
    let ours = ours::figures(lab)?;
    let swarm = if std::env::var("SWARM").is_ok_and(|word| word == "0") {
        None
    } else {
        ours::stop(lab)?;
        // Without Swarm's figures, ours are still shown.
        swarm::figures(lab).inspect_err(|error| print_line(&format!("Swarm: {error:#}"))).ok()
    };
    report(engines, &ours, swarm.as_ref());
    Ok(())
}

fn report(engines: f64, ours: &Figures, swarm: Option<&Figures>) {
    let mut table = Table::default();
    let mut times = |what: &str, target: &Target, pick: &dyn Fn(&Figures) -> f64| {
        table.row(what, pick(ours), "s", swarm.map(|s| (pick(s), "Swarm")), target);
    };
    let cut = |ratio: f64| Target::All(vec![Target::AtMost(6.0), Target::RatioAtMost(1.0 / ratio)]);
    times("a follower's host cut off -> 30 run elsewhere", &cut(3.0), &|f| {
        median(&f.follower_failover)
    });
    times("the leader's host cut off -> 30 run elsewhere", &cut(8.0), &|f| {
        median(&f.leader_failover)
    });
    let p50 = |f: &Figures| percentile(&f.write_outage, 0.5);
    let p99 = |f: &Figures| percentile(&f.write_outage, 0.99);
    times("leader killed -> next accepted write, p50", &Target::AtMost(1.0), &p50);
    times("leader killed -> next accepted write, p99", &Target::AtMost(2.0), &p99);
    times("scale 4 -> 30", &Target::RatioAtMost(1.0), &|f| median(&f.scale_up));
    let scaled = median(&ours.scale_up);
    let other = Some((engines, "docker run"));
    table.row(
        "scale 4 -> 30, against the engines alone",
        scaled,
        "s",
        other,
        &Target::RatioAtMost(1.1),
    );
    let (sent, failed, in_flight, failed_after_retry) = ours.requests();
    table.row("requests while hosts were lost, 200/s", sent, "", None, &Target::None);
    table.row("... failed with one retry", failed_after_retry, "", None, &Target::AtMost(0.0));
    table.row(
        "... failed without",
        failed,
        "",
        Some((in_flight, "in flight at the cut")),
        &Target::AtMost(in_flight),
    );
    if let Some(idle) = ours.idle {
        table.row(
            "resident, leading daemon",
            idle.daemon_memory,
            "MB",
            None,
            &Target::AtMost(30.0),
        );
        table.row("resident, its edge", idle.edge_memory, "MB", None, &Target::AtMost(15.0));
        table.row(
            "processor, leading daemon, idle",
            idle.daemon_cpu,
            "%",
            None,
            &Target::AtMost(1.0),
        );
        table.row("processor, its edge, idle", idle.edge_cpu, "%", None, &Target::AtMost(1.0));
    }
    table.row("fdatasync, p50", ours.disk.map_or(f64::NAN, |d| d.p50), "ms", None, &Target::None);
    table.print();
}

/// Copies the daemons' logs to a folder that outlives the lab.
fn save_logs(lab: &Lab) {
    let folder = std::env::temp_dir().join(format!("bench-logs-{}", std::process::id()));
    if std::fs::create_dir_all(&folder).is_err() {
        return;
    }
    for host in lab.host_numbers().filter_map(|number| lab.host(number).ok()) {
        for log in [host.daemon_log(), host.engine_log()] {
            let name = log.file_name().unwrap_or_default().to_string_lossy().into_owned();
            // The bench has already reported its error, so a missing log is ignored.
            let _ = std::fs::copy(&log, folder.join(format!("{}-{name}", host.name)));
        }
    }
    print_line(&format!("the hosts' logs are kept in {}", folder.display()));
}
