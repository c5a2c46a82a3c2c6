//! Scheduled jobs: the example, runs by schedule and by hand, and ten minutes with faults.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually, example_file, note};
use lab::Part;
use lab::harness::TestResult;
use serde::Deserialize;
use std::time::Duration;

#[derive(Debug, Deserialize)]
struct Job {
    name: String,
    schedule: String,
    next_run_ms: Option<i64>,
    runs: Vec<Run>,
}

#[derive(Debug, Deserialize)]
struct Run {
    name: String,
    scheduled_ms: i64,
    state: String,
    nodes: Vec<String>,
}

fn job(cluster: &Cluster, host: u8, project: &str, name: &str) -> TestResult<Job> {
    let output = cluster.clusterctl_ok(host, &["--json", "-p", project, "jobs"])?;
    let jobs: Vec<Job> = serde_json::from_str(&output.stdout)?;
    jobs.into_iter().find(|job| job.name == name).ok_or_else(|| output.stdout.into())
}

/// The example deploys without starting a container, and its jobs run by hand.
pub(crate) fn the_example_runs(cluster: &Cluster) -> TestResult {
    let example = std::fs::read_to_string(example_file("../jobs/docker-compose.yml"))?;
    cluster.deploy_text(1, &example.replace("busybox:1.37", "e2e/web:1"), &[])?.ok()?;
    let prune = job(cluster, 2, "chores", "prune")?;
    assert!(prune.schedule == "0 5 * * SUN" && prune.next_run_ms.is_some(), "{prune:?}");
    cluster.clusterctl_ok(2, &["jobs", "run", "chores/backup"])?;
    cluster.clusterctl_ok(3, &["jobs", "run", "chores/prune"])?;
    let logs = cluster.clusterctl_ok(3, &["-p", "chores", "logs", "backup"])?.stdout;
    assert!(logs.contains("backup written"), "{logs}");
    let table = cluster.clusterctl_ok(1, &["-p", "chores", "jobs"])?.stdout;
    assert!(table.contains("Europe/Berlin") && table.contains("succeeded"), "{table}");
    let refused = cluster.clusterctl_fails(1, &["restart", "chores/backup"], 1)?;
    assert!(refused.contains("clusterctl jobs run backup"), "{refused}");
    cluster.clusterctl_ok(1, &["down", "--volumes", "chores"])?;
    Ok(())
}

const FAILING: &str = r#"name: ticks
services:
  tick:
    image: e2e/web:1
    entrypoint: [/bin/sh, -c, "echo time $$CLUSTER_SCHEDULED_TIME; exit 3"]
    x-cluster: {schedule: "*/2 * * * * *"}
"#;

/// The clock starts runs. A failure shows in `jobs`, `events`, `status` and the exit code of `jobs run`.
pub(crate) fn failed_runs_are_reported(cluster: &Cluster) -> TestResult {
    cluster.deploy_text(1, FAILING, &[])?.ok()?;
    let has_failed = |run: &Run| run.state == "failed";
    eventually("a run to fail", || {
        let job = job(cluster, 2, "ticks", "tick")?;
        ensure(job.runs.iter().any(has_failed), || format!("{job:?}"))
    })?;
    cluster.clusterctl_ok(1, &["scale", "-d", "ticks/tick=0"])?;
    let last = eventually("all runs to end", || {
        let mut job = job(cluster, 2, "ticks", "tick")?;
        ensure(job.next_run_ms.is_none() && job.runs.iter().all(has_failed), || {
            format!("{job:?}")
        })?;
        job.runs.pop().ok_or_else(|| "no run".into())
    })?;
    let logs = cluster.clusterctl_ok(3, &["-p", "ticks", "logs", &last.name])?.stdout;
    assert!(logs.contains(&format!("time {}", model::WallTime(last.scheduled_ms))), "{logs}");
    let failure = format!("ticks/{} failed: exited (3)", last.name);
    assert!(cluster.events(1, 50)?.contains(&failure));
    assert!(cluster.clusterctl_ok(1, &["status"])?.stdout.contains(&failure));
    let output = cluster.clusterctl_fails(3, &["jobs", "run", "ticks/tick"], 1)?;
    assert!(output.contains("failed: exited (3)"), "{output}");
    cluster.undeploy(1, "ticks")?;
    Ok(())
}

const EACH_MINUTE: &str = r#"name: minutes
services:
  tick:
    image: e2e/web:1
    entrypoint: [/bin/sh, -c, "echo time $$CLUSTER_SCHEDULED_TIME; sleep 20"]
    x-cluster: {schedule: "* * * * *", history: 20}
"#;

/// Ten minutes, in which the leader is killed just before one scheduled time and just after another, and the
/// host of a run is cut off. The engines show that each time started one container.
pub(crate) fn each_minute_starts_one_run_despite_faults(cluster: &Cluster) -> TestResult {
    cluster.deploy_text(1, EACH_MINUTE, &[])?.ok()?;
    let first = job(cluster, 1, "minutes", "tick")?.next_run_ms.ok_or("no next run")?;
    let times: Vec<i64> = (0..10).map(|minute| first + minute * 60_000).collect();
    for kill_at in [times[2] - 100, times[4] + 10] {
        sleep_until(kill_at - 10_000);
        let (leader, _) = cluster.leader_and_followers()?;
        sleep_until(kill_at);
        cluster.kill(leader, Part::Daemon)?;
        lab::sleep(Duration::from_secs(5));
        cluster.start_daemon(leader)?;
    }
    sleep_until(times[6]);
    let lost = eventually("the container of the seventh run", || {
        let containers = cluster.running_containers(&MANAGERS)?;
        Ok(containers.iter().find(|c| c.project == "minutes").ok_or("none runs")?.host)
    })?;
    cluster.cut(lost)?;
    sleep_until(times[7] + 40_000);
    let runs = job(cluster, lost % 3 + 1, "minutes", "tick")?.runs;
    assert_eq!((runs[6].state.as_str(), runs[7].state.as_str()), ("unknown", "succeeded"));
    assert_eq!(runs[6].nodes, [format!("host{lost}")]);
    cluster.heal(lost)?;
    sleep_until(times[9] + 10_000);
    cluster.clusterctl_ok(1, &["scale", "-d", "minutes/tick=0"])?;
    eventually("ten runs to succeed", || {
        let runs = job(cluster, 1, "minutes", "tick")?.runs;
        let succeeded = runs.iter().filter(|run| run.state == "succeeded");
        ensure(runs.len() == 10 && succeeded.map(|run| &run.scheduled_ms).eq(&times), || {
            format!("{runs:?}")
        })
    })?;
    let expected: Vec<String> =
        times.iter().map(|t| format!("time {}", model::WallTime(*t))).collect();
    assert_eq!(output_of_all_containers(cluster)?, expected);
    note(&cluster.clusterctl_ok(1, &["-p", "minutes", "jobs", "history"])?.stdout);
    cluster.undeploy(1, "minutes")?;
    Ok(())
}

fn output_of_all_containers(cluster: &Cluster) -> TestResult<Vec<String>> {
    let mut lines = Vec::new();
    for host in MANAGERS {
        let list = ["ps", "--all", "--quiet", "--filter", "label=cluster.project=minutes"];
        for id in cluster.docker(host, &list)?.ok()?.stdout.split_whitespace() {
            let output = cluster.docker(host, &["logs", id])?.ok()?.stdout;
            lines.extend(output.lines().map(str::to_owned));
        }
    }
    lines.sort();
    Ok(lines)
}

fn sleep_until(wall_ms: i64) {
    let left = u64::try_from(wall_ms - crate::clients::wall_ms()).unwrap_or(0);
    lab::sleep(Duration::from_millis(left));
}
