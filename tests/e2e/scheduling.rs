//! Placement of replicas: reasons for those that cannot run, constraints, and drained or paused nodes.

use crate::cluster::{
    Cluster, MANAGERS, WEB_PORT, assert_no_failed_requests, ensure, eventually, format_seconds,
    note,
};
use lab::harness::TestResult;
use std::process::Stdio;
use std::time::Duration;

/// Deploys a project with one service and does not wait for its replicas.
fn deploy_detached(cluster: &Cluster, name: &str, lines: &str) -> TestResult {
    let lines = lines.replace('\n', "\n    ");
    let text = format!(
        "name: {name}\nservices:\n  it:\n    image: e2e/web:1\n    stop_grace_period: 1s\n    {lines}\n"
    );
    cluster.deploy_text(1, &text, &["--detach"])?.ok()?;
    Ok(())
}

/// No node has enough memory. The reason names the requested amount and the best node's, and `scale` reports
/// it after its timeout.
pub(crate) fn no_room(cluster: &Cluster) -> TestResult {
    let scale = "deploy: {resources: {reservations: {memory: 900G}}}";
    deploy_detached(cluster, "huge", scale)?;
    let reason = cluster.wait_for_reason("huge", |r| r.contains("insufficient memory"))?;
    note(&reason);
    assert!(reason.contains("900 GiB") && reason.contains(" free)"), "{reason}");
    let output =
        cluster.clusterctl_fails(1, &["-p", "huge", "scale", "it=2", "--timeout", "3s"], 1)?;
    assert!(output.contains("insufficient memory"), "the reason is missing: {output}");
    let status = cluster.clusterctl_ok(1, &["status"])?.stdout;
    assert!(status.contains("huge/it.1") && status.contains("insufficient memory"), "{status}");
    cluster.undeploy(1, "huge")?;
    Ok(())
}

/// A constraint that no node satisfies leaves the replica pending. Setting a label places it, and moving the
/// label moves it.
pub(crate) fn placement_follows_node_labels(cluster: &Cluster) -> TestResult {
    deploy_detached(
        cluster,
        "fast",
        "deploy: {placement: {constraints: [node.labels.disk == ssd]}}",
    )?;
    let reason = cluster.wait_for_reason("fast", |r| r.contains("not met"))?;
    note(&reason);
    assert!(reason.contains("node.labels.disk"), "{reason}");
    for host in ["host2", "host3"] {
        cluster.clusterctl_ok(1, &["nodes", "label", host, "disk=ssd"])?;
        let replicas = cluster.wait_for_replicas(1, ("fast", "it"), 1, None);
        eventually(&format!("the replica to run on {host}"), || {
            let replicas = cluster.wait_for_replicas(1, ("fast", "it"), 1, None)?;
            ensure(replicas[0].node == host, || format!("{replicas:?}"))
        })?;
        replicas?;
        cluster.clusterctl_ok(1, &["nodes", "label", host, "disk-"])?;
        cluster.wait_for_reason("fast", |r| r.contains("not met"))?;
    }
    cluster.undeploy(1, "fast")?;
    Ok(())
}

/// The restart delay of a replica that crashes again and again grows, and the reason says so.
pub(crate) fn fault_32_crash_loop(cluster: &Cluster) -> TestResult {
    let started = lab::now();
    deploy_detached(cluster, "loop", "environment: {CRASH_AFTER_MS: \"50\"}")?;
    let reason = cluster.wait_for_reason("loop", |r| r.contains("backing off"))?;
    note(&reason);
    assert!(reason.contains("failure"), "{reason}");
    let restarts = eventually("the third restart", || {
        let all = cluster.ps(1, "loop")?;
        let most = all.iter().map(|r| r.restarts).max().unwrap_or(0);
        ensure(most >= 3, || format!("{all:?}")).map(|()| most)
    })?;
    // The delays 1 s, 2 s, 4 s, ... are a lower bound, however fast the machine is.
    let least = Duration::from_secs((1 << (restarts - 1)) - 1);
    let duration = started.elapsed();
    note(&format!("{restarts} restarts within {}", format_seconds(duration)));
    assert!(duration >= least, "{restarts} restarts within {duration:?}");
    let output = cluster.clusterctl_ok(1, &["-p", "loop", "logs"])?.stdout;
    assert!(output.contains("listening"), "the logs of ended containers are missing: {output}");
    cluster.undeploy(1, "loop")?;
    Ok(())
}

/// A host port allows one replica per node. The next replica waits for another node.
pub(crate) fn host_ports(cluster: &Cluster) -> TestResult {
    deploy_detached(
        cluster,
        "own",
        "ports: [{target: 80, published: 8086, mode: host}]\ndeploy: {replicas: 4}",
    )?;
    let serve = cluster.wait_for_replicas(1, ("own", "it"), 3, None)?;
    for replica in &serve {
        let host = cluster.host_number(&replica.node)?;
        eventually(&format!("{} to answer", replica.node), || cluster.http_get(host, 8086, "/"))?;
    }
    let reason = cluster.wait_for_reason("own", |r| r.contains("port 8086 in use"))?;
    note(&reason);
    cluster.undeploy(1, "own")?;
    Ok(())
}

/// Another process holds the port on one node. The other nodes serve the service, and `status` names port and
/// node.
pub(crate) fn fault_34_foreign_process(cluster: &Cluster) -> TestResult {
    // The process holds the port until its input is closed.
    let script = "/bin/busybox nc -ll -p 8087 -e /bin/true & read -r line; kill $!";
    let mut command = cluster.exec_command(2, "sh")?;
    let mut port_holder = command.args(["-c", script]).stdin(Stdio::piped()).spawn()?;
    deploy_detached(cluster, "shared", "ports: [\"8087:80\"]")?;
    let remark = eventually("a remark about the port conflict", || {
        let remarks = cluster.status(1)?.remarks;
        let found = remarks.iter().find(|r| r.contains("8087") && r.contains("host2")).cloned();
        found.ok_or_else(|| format!("{remarks:?}").into())
    })?;
    note(&remark);
    for host in [1, 3] {
        eventually("the other hosts to answer", || cluster.http_get(host, 8087, "/"))?;
    }
    drop(port_holder.stdin.take());
    port_holder.wait()?;
    eventually("host2 to answer after the port is free", || cluster.http_get(2, 8087, "/"))?;
    cluster.undeploy(1, "shared")?;
    Ok(())
}

/// A global service runs once per node. A missing source of a read-only bind mount is an error and is not created.
pub(crate) fn global_services_and_binds(cluster: &Cluster) -> TestResult {
    deploy_detached(cluster, "every", "deploy: {mode: global}")?;
    let replicas = cluster.wait_for_replicas(1, ("every", "it"), 3, None)?;
    let nodes: std::collections::BTreeSet<_> = replicas.iter().map(|r| r.node.clone()).collect();
    assert_eq!(nodes.len(), 3, "{replicas:?}");
    let output = cluster.clusterctl_fails(1, &["scale", "-p", "every", "it=2"], 1)?;
    assert!(output.contains("global"), "{output}");
    cluster.undeploy(1, "every")?;

    let source = cluster.options().root.join("no-such-source");
    deploy_detached(cluster, "bound", &format!("volumes: [\"{}:/data:ro\"]", source.display()))?;
    let reason = cluster.wait_for_reason("bound", |r| r.contains("no-such-source"))?;
    note(&reason);
    assert!(!source.exists(), "the missing source was created");
    cluster.undeploy(1, "bound")?;
    Ok(())
}

/// A replica that fails its health check is replaced and gets no requests meanwhile.
pub(crate) fn unhealthy_replicas_are_replaced(cluster: &Cluster) -> TestResult {
    let before = cluster.service_containers("app", "web")?;
    assert_eq!(cluster.http_get(1, WEB_PORT, "/unhealthy")?.body.trim(), "unhealthy");
    let started = lab::now();
    eventually("a new container", || {
        let now = cluster.service_containers("app", "web")?;
        let kept = before.iter().filter(|c| now.contains(c)).count();
        ensure(now.len() == 2 && kept == 1, || format!("{now:?}"))
    })?;
    cluster.wait_until_healthy()?;
    note(&format!("replaced after {}", format_seconds(started.elapsed())));
    let events = cluster.events(1, 30)?;
    assert!(events.iter().any(|e| e.contains("is unhealthy")), "{events:?}");
    Ok(())
}

/// A drained node loses its replicas and gets no new ones until it is activated. All hosts keep answering.
pub(crate) fn drain_and_activate(cluster: &Cluster) -> TestResult {
    cluster.scale_app("web=6")?;
    cluster.wait_until_healthy()?;
    let load = cluster.start_load(&MANAGERS)?;
    let done = cluster.clusterctl_ok(1, &["nodes", "drain", "host2"])?;
    assert!(cluster.running_containers(&[2])?.is_empty(), "a drained node still runs something");
    cluster.wait_for_replicas(1, ("app", "web"), 6, Some(2))?;
    cluster.scale_app("web=7")?;
    assert!(cluster.running_containers(&[2])?.is_empty(), "a drained node got a new replica");
    assert_eq!(cluster.http_get(2, WEB_PORT, "/")?.status, 200, "request through a drained node");
    let nodes = cluster.clusterctl_ok(3, &["nodes"])?.stdout;
    assert!(nodes.contains("drain"), "{nodes}");
    cluster.clusterctl_ok(1, &["nodes", "activate", "host2"])?;
    cluster.scale_app("web=9")?;
    assert!(!cluster.running_containers(&[2])?.is_empty(), "an activated node gets no replicas");
    note(&format!("drained in {}", format_seconds(done.duration)));
    assert_no_failed_requests(load);
    cluster.scale_app("web=2")
}

/// A paused node keeps its replicas and gets no new ones.
pub(crate) fn a_paused_node_keeps_its_replicas(cluster: &Cluster) -> TestResult {
    cluster.scale_app("web=3")?;
    cluster.wait_until_healthy()?;
    let before = cluster.running_containers(&[3])?;
    cluster.clusterctl_ok(1, &["nodes", "pause", "host3"])?;
    cluster.scale_app("web=6")?;
    assert_eq!(before, cluster.running_containers(&[3])?, "containers of a paused node changed");
    cluster.clusterctl_ok(1, &["nodes", "activate", "host3"])?;
    cluster.scale_app("web=2")
}

/// A container that was removed, killed or stopped by hand is replaced.
pub(crate) fn fault_20_removed_by_hand(cluster: &Cluster) -> TestResult {
    for args in [vec!["rm", "--force"], vec!["kill"], vec!["stop", "--time", "1"]] {
        let victim = cluster
            .service_containers("app", "web")?
            .into_iter()
            .next()
            .ok_or("no container of app/web")?;
        let others =
            cluster.service_containers("app", "web")?.into_iter().skip(1).collect::<Vec<_>>();
        let started = lab::now();
        let args: Vec<&str> = args.iter().copied().chain([victim.id.as_str()]).collect();
        cluster.docker(victim.host, &args)?.ok()?;
        eventually("a new container in its place", || {
            let now = cluster.service_containers("app", "web")?;
            let gone = !now.iter().any(|c| c.id == victim.id);
            ensure(gone && now.len() == others.len() + 1, || format!("{now:?}"))
        })?;
        cluster.wait_for_replicas(1, ("app", "web"), 2, None)?;
        note(&format!(
            "`docker {}`: replaced after {}",
            args[0],
            format_seconds(started.elapsed())
        ));
        let now = cluster.service_containers("app", "web")?;
        assert!(others.iter().all(|c| now.contains(c)), "the other replicas were replaced");
        cluster.wait_until_healthy()?;
    }
    let events = cluster.events(1, 100)?;
    assert!(
        events.iter().any(|e| e.starts_with("app/web.") && e.contains("placed on")),
        "{events:?}"
    );
    Ok(())
}
