//! Services of `cluster-config/autoscale` follow the load that `wrk` puts on them.

use crate::cluster::{Cluster, ensure, eventually, example_file, format_seconds, note};
use lab::harness::TestResult;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Both services grow under load, and a user can fix and release their size.
pub(crate) fn replicas_follow_the_load(cluster: &Cluster) -> TestResult {
    grow_under_load(cluster)?;
    let fixed = cluster.clusterctl_ok(1, &["scale", "autoscale/web=1"])?.stderr;
    assert!(fixed.contains("`clusterctl scale autoscale/web=auto`"), "{fixed}");
    cluster.clusterctl_ok(1, &["scale", "autoscale/web=auto"])?;
    let status = cluster.clusterctl_ok(1, &["status"])?.stdout;
    assert!(
        !status.contains("is fixed") && status.contains("autoscale/api 1 → 2: cpu"),
        "{status}"
    );
    cluster.undeploy(1, "autoscale")?;
    Ok(())
}

/// The services shrink five minutes after the load has gone, while a small load continues.
pub(crate) fn replicas_are_stopped_after_the_hold_time(cluster: &Cluster) -> TestResult {
    grow_under_load(cluster)?;
    let (idle_since, mut failed) = (lab::now(), 0);
    while sizes(cluster)? != [1, 2] && idle_since.elapsed() < Duration::from_secs(360) {
        let url = format!("http://{}/", cluster.address(2, 80)?);
        let request = Command::new("curl")
            .args(["-sf", "-m", "5", "-H", "Host: web.example", &url])
            .output()?;
        failed += u32::from(!request.status.success());
        lab::sleep(Duration::from_millis(200));
    }
    note(&format!(
        "halved {} after the load ended, {failed} requests failed",
        format_seconds(idle_since.elapsed())
    ));
    assert_eq!((sizes(cluster)?, failed), (vec![1, 2], 0));
    cluster.undeploy(1, "autoscale")?;
    Ok(())
}

/// The wanted replicas of `api` and `web`.
fn sizes(cluster: &Cluster) -> TestResult<Vec<u32>> {
    let services = cluster.status(1)?.services;
    Ok(services.iter().filter(|s| s.project == "autoscale").map(|s| s.wanted).collect())
}

fn grow_under_load(cluster: &Cluster) -> TestResult {
    cluster.deploy(1, &example_file("../autoscale/docker-compose.yml"))?;
    assert_eq!(sizes(cluster)?, [1, 1]);
    let loads = [
        Wrk::start(cluster, "web.example", "")?,
        Wrk::start(cluster, "api.example", "spin/5000000")?,
    ];
    let started = lab::now();
    eventually("both services to grow", || {
        let sizes = sizes(cluster)?;
        ensure(sizes == [2, 4], || format!("{sizes:?}"))
    })?;
    cluster.wait_for_replicas(1, ("autoscale", "web"), 4, None)?;
    cluster.wait_for_replicas(1, ("autoscale", "api"), 2, None)?;
    note(&format!(
        "all new replicas ran {} after the load began",
        format_seconds(started.elapsed())
    ));
    loads.into_iter().try_for_each(Wrk::finish)
}

/// A run of `wrk` with one connection, which ends by itself after two minutes.
struct Wrk(Option<Child>);

impl Wrk {
    fn start(cluster: &Cluster, host: &str, path: &str) -> TestResult<Self> {
        let (url, header) =
            (format!("http://{}/{path}", cluster.address(1, 80)?), format!("Host: {host}"));
        eventually("the route", || {
            let answer =
                Command::new("curl").args(["-sf", "-m", "5", "-H", &header, &url]).output()?;
            ensure(answer.status.success(), || answer.status.to_string())
        })?;
        // The pause limits the load to about 100 requests per second, so that the hosts keep their processors.
        let script = cluster.write_file("pause.lua", "function delay() return 5 end")?;
        let mut wrk = Command::new("wrk");
        wrk.args(["-t1", "-c1", "-d120s", "--timeout", "10s", "-H", &header, "-s"])
            .arg(script)
            .arg(url);
        Ok(Self(Some(wrk.stdout(Stdio::piped()).spawn()?)))
    }

    /// Ends the run, and fails if a request did.
    fn finish(mut self) -> TestResult {
        let child = self.0.take().ok_or("wrk has ended")?;
        rustix::process::kill_process(
            rustix::process::Pid::from_child(&child),
            rustix::process::Signal::INT,
        )?;
        let report = String::from_utf8(child.wait_with_output()?.stdout)?;
        note(report.lines().find(|line| line.contains("requests in")).unwrap_or_default().trim());
        let is_clean = report.contains("requests in")
            && !report.contains("Non-2xx")
            && !report.contains("Socket errors");
        ensure(is_clean, || report.clone())
    }
}

impl Drop for Wrk {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            // It may have ended by itself.
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}
