//! Docker Engines that restart, hang or stop while the daemon keeps running.

use crate::cluster::{
    Cluster, MANAGERS, SPARE_HOST, WEB_PORT, ensure, eventually, example_file, format_seconds,
    note, options,
};
use lab::harness::TestResult;
use lab::{Options, Part};

/// An engine restarts and its containers stop with it. Each is started once.
pub(crate) fn fault_18_engine_restarted(cluster: &Cluster) -> TestResult {
    cluster.scale_app("web=3")?;
    cluster.wait_until_healthy()?;
    let others = cluster.running_containers(&[1, 3])?;
    let daemon = cluster.pid(2, Part::Daemon)?;
    let started = lab::now();
    cluster.stop_engine(2)?;
    cluster.start_engine(2)?;
    cluster.wait_until_healthy()?;
    note(&format!("healthy {} after the engine was stopped", format_seconds(started.elapsed())));
    assert!(
        others.is_subset(&cluster.running_containers(&[1, 3])?),
        "containers of other hosts changed"
    );
    assert_eq!(daemon, cluster.pid(2, Part::Daemon)?, "the daemon did not survive its engine");
    assert_eq!(cluster.http_get(2, WEB_PORT, "/")?.status, 200);
    cluster.scale_app("web=2")
}

/// With live-restore the containers survive their engine, and the daemon adopts them.
pub(crate) fn fault_18_engine_restarted_under_living_containers() -> TestResult {
    let options = Options { live_restore: true, ..options("clabl", 7, 1) };
    let cluster = Cluster::create(options, &[1])?;
    cluster.deploy(1, &example_file("app.yml"))?;
    let before = cluster.running_containers(&[1])?;
    assert_eq!(before.len(), 3, "{before:?}");
    cluster.stop_engine(1)?;
    let engine = |ready: bool| {
        eventually(&format!("engine_ready to be {ready}"), || {
            let nodes = cluster.status(1)?.nodes;
            ensure(nodes[0].engine_ready == ready, || format!("{nodes:?}"))
        })
    };
    engine(false)?;
    assert_eq!(cluster.http_get(1, WEB_PORT, "/")?.status, 200, "request without a running engine");
    cluster.start_engine(1)?;
    engine(true)?;
    cluster.wait_for_replicas(1, ("app", "web"), 2, None)?;
    lab::sleep(std::time::Duration::from_secs(2));
    assert_eq!(before, cluster.running_containers(&[1])?, "a running container was restarted");
    cluster.undeploy(1, "app")?;
    Ok(())
}

/// An engine accepts calls but never answers. `clusterctl nodes` shows "engine down", and the node's replicas
/// are replaced after half a minute.
pub(crate) fn fault_19_engine_hangs(cluster: &Cluster) -> TestResult {
    cluster.scale_app("web=3")?;
    cluster.wait_until_healthy()?;
    let (leader, [hung, _]) = cluster.leader_and_followers()?;
    cluster.pause(hung, Part::Engine)?;
    let started = lab::now();
    eventually("the node to report its engine as down", || {
        let nodes = cluster.status(hung)?.nodes;
        let node = nodes.iter().find(|n| n.name == format!("host{hung}")).ok_or("no such node")?;
        ensure(!node.engine_ready && node.readiness == "ready", || format!("{node:?}"))
    })?;
    note(&format!("noticed after {}", format_seconds(started.elapsed())));
    let nodes = cluster.clusterctl_ok(leader, &["nodes"])?.stdout;
    assert!(nodes.contains("engine down"), "{nodes}");
    cluster.clusterctl_ok(hung, &["scale", "-p", "app", "web=4", "--detach"])?;
    cluster.wait_for_replicas(leader, ("app", "web"), 4, Some(hung))?;
    note(&format!("replaced after {}", format_seconds(started.elapsed())));
    for host in MANAGERS {
        assert_eq!(cluster.http_get(host, WEB_PORT, "/")?.status, 200);
    }
    cluster.resume(hung)?;
    let duration = cluster.wait_until_healthy()?;
    note(&format!("healthy {} after the engine answers again", format_seconds(duration)));
    cluster.scale_app("web=2")
}

/// A worker is removed while its engine is down. Its replicas run elsewhere, and the old containers are
/// removed when the engine is back.
pub(crate) fn a_node_can_be_removed_while_its_engine_is_down(cluster: &Cluster) -> TestResult {
    cluster.join(SPARE_HOST, "worker", &[])?;
    cluster.scale_app_onto(SPARE_HOST, "web=8")?;
    cluster.stop_engine(SPARE_HOST)?;
    cluster.clusterctl_ok(1, &["nodes", "rm", "--force", &format!("host{SPARE_HOST}")])?;
    cluster.wait_for_replicas(1, ("app", "web"), 8, None)?;
    cluster.start_engine(SPARE_HOST)?;
    eventually("the old containers to be removed", || {
        let args = ["ps", "--all", "--quiet", "--filter", "label=cluster.id"];
        let left = cluster.docker(SPARE_HOST, &args)?.ok()?.stdout;
        ensure(left.trim().is_empty(), || format!("left behind: {left}"))
    })?;
    eventually("the node to notice its removal", || {
        let output = cluster.clusterctl(SPARE_HOST, &["status"])?;
        ensure(!output.success() && output.stderr.contains("was removed"), || output.stderr)
    })?;
    cluster.clusterctl_ok(SPARE_HOST, &["leave", "--force"])?;
    cluster.scale_app("web=2")
}
