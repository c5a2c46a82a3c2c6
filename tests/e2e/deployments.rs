//! What `deploy` does and says: one-off services, dry runs, orphans, and images that only some nodes have.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually};
use lab::harness::TestResult;

const SERVER: &str = r#"
  server:
    image: e2e/web:1
    entrypoint: [sh, -c]
    command: ["trap 'echo stopped; exit 0' TERM; echo started; while :; do sleep 0.1; done"]
    environment: {PASSWORD: first-E2E-SECRET}
    healthcheck: {disable: true}
    deploy: {update_config: {monitor: 1s}}
"#;
const ONE_OFF: &str =
    "  migrate: {image: 'e2e/web:1', entrypoint: [sh, -c], command: [echo migrated]}\n";

fn logs(cluster: &Cluster, service: &str) -> TestResult<Vec<String>> {
    let output = cluster.clusterctl_ok(1, &["logs", "-p", "once", service])?.stdout;
    Ok(output.lines().filter_map(|line| Some(line.split_once("| ")?.1.to_owned())).collect())
}

/// Exit code 0 completes a service without a restart policy, but not after `docker stop`. A later file without that
/// service keeps it.
pub(crate) fn one_off_services_complete_and_orphans_stay(cluster: &Cluster) -> TestResult {
    cluster.deploy_text(1, &format!("name: once\nservices:{SERVER}{ONE_OFF}"), &[])?.ok()?;
    let running = cluster.running_containers(&MANAGERS)?;
    let server = running.iter().find(|c| c.project == "once").ok_or("the server does not run")?;
    cluster.docker(server.host, &["stop", &server.id])?.ok()?;
    eventually("the second start", || {
        let lines = logs(cluster, "server")?;
        ensure(lines == ["started", "stopped", "started"], || format!("{lines:?}"))
    })?;

    let changed = format!("name: once\nservices:{}", SERVER.replace("first", "second"));
    let preview = cluster.deploy_text(1, &changed, &["--dry-run"])?.ok()?.stderr;
    let expected =
        "once/server  would be updated, replacing its replicas\n  environment.PASSWORD: changed\n";
    ensure(preview.contains(expected) && !preview.contains("SECRET"), || preview.clone())?;

    let smaller = format!("name: once\nservices:{SERVER}");
    let kept = cluster.deploy_text(1, &smaller, &[])?.ok()?.stderr;
    ensure(kept.contains("keeping once/migrate"), || kept.clone())?;
    assert_eq!(logs(cluster, "migrate")?, ["migrated"]);
    let removed = cluster.deploy_text(1, &smaller, &["--remove-orphans"])?.ok()?.stderr;
    ensure(removed.contains("once/migrate  removed"), || removed.clone())?;
    cluster.undeploy(1, "once")?;
    Ok(())
}

/// A global service whose image is on one node starts on all of them, without a failed task.
pub(crate) fn an_image_on_one_node_reaches_the_others(cluster: &Cluster) -> TestResult {
    let image = "e2e/lonely:1";
    let dockerfile = cluster.write_file("lonely/Dockerfile", "FROM e2e/web:1\nENV LONELY=1\n")?;
    let folder = dockerfile.parent().ok_or("no folder")?.display().to_string();
    cluster.docker(2, &["build", "--tag", image, &folder])?.ok()?;
    let deploy = "deploy: {mode: global, update_config: {monitor: 1s}}";
    let text = format!(
        "name: lonely\nservices: {{web: {{image: '{image}', stop_grace_period: 1s, {deploy}}}}}\n"
    );
    let output = cluster.deploy_text(1, &text, &[])?.ok()?.stderr;
    ensure(output.contains("missing on host1, host3") && !output.contains("failed"), || {
        output.clone()
    })?;
    for host in MANAGERS {
        cluster.docker(host, &["image", "inspect", image])?.ok()?;
    }
    cluster.undeploy(1, "lonely")?;
    Ok(())
}
