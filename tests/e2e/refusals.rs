//! Deploys that are rejected before anything starts, and their error messages.

use crate::cluster::{Cluster, MANAGERS, ensure, format_seconds, note};
use crate::grpc;
use crate::queries::json_rows;
use api::v1;
use lab::CommandOutput;
use lab::harness::TestResult;
use serde_json::Value;
use std::thread;

/// A project with one service that contains these lines.
fn project(name: &str, lines: &str) -> String {
    let lines = lines.replace('\n', "\n    ");
    format!("name: {name}\nservices:\n  it:\n    image: e2e/web:1\n    {lines}\n")
}

/// Checks that a deploy is rejected with all of these texts and leaves nothing behind.
fn expect_rejected(
    cluster: &Cluster,
    text: &str,
    more: &[&str],
    args: &[&str],
) -> TestResult<CommandOutput> {
    let done = cluster.deploy_text(1, text, more)?;
    let output = format!("{}{}", done.stdout, done.stderr);
    ensure(done.code == Some(1), || format!("exit {:?} for:\n{text}\n{output}", done.code))?;
    for word in args {
        ensure(output.contains(word), || format!("`{word}` is not in: {output}\nfor:\n{text}"))?;
    }
    let listed = cluster.clusterctl_ok(1, &["--json", "ls"])?.stdout;
    ensure(json_rows(&listed, "projects")?.len() == 1, || {
        format!("something is deployed: {listed}")
    })?;
    Ok(done)
}

/// No node has the image and no registry provides it.
pub(crate) fn image_missing(cluster: &Cluster) -> TestResult {
    let before = cluster.running_containers(&MANAGERS)?;
    let text = project("bad", "scale: 2").replace("e2e/web:1", "e2e/nowhere:9");
    let done = expect_rejected(cluster, &text, &[], &["e2e/nowhere:9", "image load"])?;
    note(&format!("rejected in {}", format_seconds(done.duration)));
    assert_eq!(before, cluster.running_containers(&MANAGERS)?);
    Ok(())
}

/// A service that would get access to the host is rejected, and the message names the flag that allows it.
pub(crate) fn attack_13_host_access(cluster: &Cluster) -> TestResult {
    for source in
        ["/", "/proc", "/var/run/docker.sock", "/run", "/var/lib/clusterd", "/srv/../proc"]
    {
        let text = project("bad", &format!("volumes:\n  - {source}:/host"));
        expect_rejected(cluster, &text, &[], &["docker-compose.yml:6:", "--allow-host"])?;
    }
    for (line, key) in [
        ("privileged: true", "privileged"),
        ("pid: host", "pid"),
        ("ipc: host", "ipc"),
        ("network_mode: host", "network_mode"),
        ("cap_add: [ALL]", "cap_add"),
        ("devices: [\"/dev/sda:/dev/sda\"]", "devices"),
        ("security_opt: [\"seccomp:unconfined\"]", "security_opt"),
        ("userns_mode: host", "userns_mode"),
    ] {
        expect_rejected(
            cluster,
            &project("bad", line),
            &[],
            &["docker-compose.yml:5:", key, "--allow-host"],
        )?;
    }
    // `--allow-host` permits it. A dry run shows the result without deploying.
    let text = project("bad", "volumes:\n  - /proc:/host:ro");
    let done = cluster.deploy_text(1, &text, &["--allow-host", "--dry-run"])?;
    assert!(done.success(), "{}{}", done.stdout, done.stderr);
    // The daemon itself enforces the policy, also for a document that another client created.
    let document =
        "name: bad\nservices:\n  it:\n    image: e2e/web:1\n    volumes:\n      - /proc:/host\n";
    let output = grpc::local(cluster, 1, async |mut admin| {
        let document = document.to_owned();
        admin.deploy(v1::DeployRequest { document, ..v1::DeployRequest::default() }).await
    })?;
    assert!(output.is_err(), "the daemon accepted a document without a policy");
    policies_apply_to_the_cluster(cluster)
}

/// A policy permits the project without a flag, through any host, until it is revoked.
fn policies_apply_to_the_cluster(cluster: &Cluster) -> TestResult {
    let text = project("handed", "uts: host");
    let grant = "clusterctl policy grant -p handed uts";
    expect_rejected(cluster, &text, &[], &["docker-compose.yml:5:5", grant])?;
    cluster.clusterctl_ok(2, &["policy", "grant", "-p", "handed", "uts"])?;
    let output = cluster.clusterctl_ok(3, &["policy", "show", "-p", "handed"])?.stdout;
    assert_eq!(output, "handed  uts\n");
    cluster.deploy_text(1, &text, &[])?.ok()?;
    let more = project("handed", "uts: host\npid: host");
    let done = cluster.deploy_text(1, &more, &[])?;
    let args = ["docker-compose.yml:6:5", "clusterctl policy grant -p handed pid"];
    assert_eq!(done.code, Some(1), "{}{}", done.stdout, done.stderr);
    assert!(args.iter().all(|w| done.stderr.contains(w)), "{}", done.stderr);
    // One value is granted without the others.
    let text_of = |name: &str| project("handed", &format!("uts: host\ncap_add: [{name}]"));
    let one = "clusterctl policy grant -p handed cap_add=SYS_TIME";
    let done = cluster.deploy_text(1, &text_of("SYS_TIME"), &[])?;
    assert!(done.code == Some(1) && done.stderr.contains(one), "{}", done.stderr);
    cluster.clusterctl_ok(2, &["policy", "grant", "-p", "handed", "cap_add=SYS_TIME"])?;
    cluster.deploy_text(1, &text_of("SYS_TIME"), &[])?.ok()?;
    let output = cluster.clusterctl_ok(3, &["policy", "ls", "-p", "handed"])?.stdout;
    assert_eq!(output, "handed  cap_add=SYS_TIME uts\n");
    let done = cluster.deploy_text(1, &text_of("SYS_BOOT"), &[])?;
    assert!(done.stderr.contains("grant -p handed cap_add=SYS_BOOT"), "{}", done.stderr);
    // A revoked power is also rejected for `run`.
    cluster.clusterctl_ok(1, &["policy", "revoke", "-p", "handed", "cap_add", "uts"])?;
    let output = cluster.clusterctl_fails(1, &["-p", "handed", "run", "--rm", "it"], 1)?;
    assert!(output.contains("clusterctl policy grant -p handed cap_add=SYS_TIME uts"), "{output}");
    cluster.undeploy(1, "handed")?;
    expect_rejected(cluster, &text, &[], &[grant])?;
    Ok(())
}

/// A published port belongs to one service, and some ports are reserved.
pub(crate) fn fault_34_published_ports(cluster: &Cluster) -> TestResult {
    let text = project("other", "ports: [\"8080:80\"]");
    expect_rejected(cluster, &text, &[], &["8080", "other/it", "app/web"])?;
    for port in [22, 7070, 7071, 7072, 7073] {
        let text = project("other", &format!("ports: [\"{port}:80\"]"));
        expect_rejected(cluster, &text, &[], &[&port.to_string(), "reserved"])?;
    }
    let two = "name: other\nservices:\n  a: {image: \"e2e/web:1\", ports: [\"8085:80\"]}\n  \
               b: {image: \"e2e/web:1\", ports: [\"8085:80\"]}\n";
    expect_rejected(cluster, two, &[], &["8085"])?;
    Ok(())
}

/// Every error in the file is reported with its position.
pub(crate) fn unknown_keys(cluster: &Cluster) -> TestResult {
    expect_rejected(
        cluster,
        &project("bad", "imgae: x"),
        &[],
        &["docker-compose.yml:5:5", "image"],
    )?;
    expect_rejected(cluster, "services: [", &[], &["docker-compose.yml:"])?;
    expect_rejected(
        cluster,
        &project("bad", "command: ${WHAT:?is not set}"),
        &[],
        &["is not set"],
    )?;
    expect_rejected(cluster, &project("bad", "env_file: ../../../etc/shadow"), &[], &["shadow"])?;
    Ok(())
}

/// A small file that expands to a huge one is rejected quickly.
pub(crate) fn attack_11_unfolding_file(cluster: &Cluster) -> TestResult {
    let level = |n: usize| {
        let inner = if n == 0 { "x".to_owned() } else { format!("*a{}", n - 1) };
        format!("x-{n}: &a{n} [{}]", vec![inner; 10].join(", "))
    };
    let levels: Vec<String> = (0..12).map(level).collect();
    let service = project("bad", "command: *a11");
    let bomb = format!("{}\n{service}", levels.join("\n"));
    let done = expect_rejected(cluster, &bomb, &[], &["docker-compose.yml"])?;
    note(&format!("rejected in {}", format_seconds(done.duration)));
    let deep = format!("name: bad\nx-deep: {}{}\n", "[".repeat(10_000), "]".repeat(10_000));
    expect_rejected(cluster, &deep, &[], &["docker-compose.yml"])?;
    let twice = "name: bad\nname: bad\nservices: {it: {image: a}}\n";
    expect_rejected(cluster, twice, &[], &["docker-compose.yml:2:1"])?;
    Ok(())
}

/// Two administrators change the same generation. One succeeds, the other gets a conflict.
pub(crate) fn attack_26_two_admins(cluster: &Cluster) -> TestResult {
    let seen = generation(cluster)?;
    let stamp = grpc::local(cluster, 2, async |mut admin| {
        Ok(admin
            .status(v1::ReadRequest::default())
            .await?
            .into_inner()
            .read
            .map_or(0, |read| read.now))
    })??;
    let scale = |count: u32| {
        grpc::local(cluster, 2, async move |mut admin| {
            let request = Some(v1::RequestId { stamp, high: 26, low: count.into() });
            let counts = [("clock".to_owned(), count)].into_iter().collect();
            admin
                .scale(v1::ScaleRequest {
                    request,
                    project: "app".into(),
                    counts,
                    seen,
                    automatic: Vec::new(),
                })
                .await
        })
    };
    assert!(scale(2)?.is_ok());
    let second = scale(1)?.expect_err("the second write must conflict with the first");
    assert!(second.message().contains("app was changed by somebody else"), "{second:?}");
    // A retry with the same request id has no further effect.
    assert_eq!(scale(2)?.expect("a retry").into_inner().generation, seen + 1);
    assert_eq!(generation(cluster)?, seen + 1);

    let (mut succeeded, mut conflicts) = (0, 0);
    for round in 0..8 {
        let race = |host: u8, wish: &'static str| {
            cluster.clusterctl(host, &["scale", "-p", "app", wish, "--detach"])
        };
        let (one, other) = thread::scope(|scope| {
            let one = scope.spawn(move || race(1, "clock=1"));
            let other = scope.spawn(move || race(3, "clock=2"));
            (one.join().expect("no panic"), other.join().expect("no panic"))
        });
        for done in [one?, other?] {
            let output = format!("{}{}", done.stdout, done.stderr);
            let moved = done.code == Some(1) && output.contains("app was changed by somebody else");
            assert!(done.success() || moved, "round {round}: exit {:?}: {output}", done.code);
            succeeded += u64::from(done.success());
            conflicts += u64::from(moved);
        }
    }
    note(&format!("{succeeded} writes succeeded, {conflicts} conflicts"));
    assert_eq!(generation(cluster)?, seen + 1 + succeeded, "an update was lost or repeated");
    cluster.scale_app("clock=1")
}

/// The generation of the shared project.
fn generation(cluster: &Cluster) -> TestResult<u64> {
    let listed = json_rows(&cluster.clusterctl_ok(1, &["--json", "ls"])?.stdout, "projects")?;
    let app = listed.iter().find(|p| p["name"] == "app");
    app.and_then(|p| p["generation"].as_u64()).ok_or_else(|| format!("{listed:?}").into())
}

/// Oversized messages are rejected, and the daemon's memory stays small.
pub(crate) fn attack_16_oversized(cluster: &Cluster) -> TestResult {
    let large = format!("{}# {}\n", project("bad", "scale: 1"), "x".repeat(2 << 20));
    expect_rejected(cluster, &large, &[], &["docker-compose.yml", "large"])?;
    let sent = grpc::local(cluster, 1, async |mut admin| {
        let document = "x".repeat(100 << 20);
        admin.deploy(v1::DeployRequest { document, ..v1::DeployRequest::default() }).await
    })?;
    let refusal = sent.expect_err("a message of 100 MB was accepted");
    note(&format!("100 MB: {:?}", refusal.code()));
    let daemon = cluster.pid(1, lab::Part::Daemon)?.ok_or("the daemon is gone")?;
    let status = std::fs::read_to_string(format!("/proc/{daemon}/status"))?;
    let peak = status
        .lines()
        .find_map(|l| l.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
    let peak: u64 = peak.ok_or("no VmHWM")?;
    note(&format!("peak memory of the daemon: {} MB", peak / 1024));
    assert!(peak < 200 * 1024, "{peak} kB");
    let names = ["--json", "inspect", "app"];
    let value: Value = serde_json::from_str(&cluster.clusterctl_ok(1, &names)?.stdout)?;
    assert!(!value.is_null());
    Ok(())
}
