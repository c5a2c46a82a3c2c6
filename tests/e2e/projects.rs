//! Typical projects, deployed on three hosts as a new user would. Files that are not accepted as they are
//! must get a helpful error. The files are in `tests/e2e/projects/`.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually};
use crate::fake_images;
use lab::harness::TestResult;
use std::path::Path;

/// Result of a `clusterctl` that ran in a project's folder.
struct CommandResult {
    code: Option<i32>,
    text: String,
}

fn run_in_project(
    cluster: &Cluster,
    project: &str,
    args: &[&str],
    env: &[(&str, &str)],
) -> TestResult<CommandResult> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/projects").join(project);
    let socket = format!("unix://{}", cluster.host(1)?.docker_socket().display());
    let mut command = cluster.clusterctl_command(1)?;
    command.current_dir(folder).args(args).env("DOCKER_HOST", socket);
    let done = command.envs(env.iter().copied()).output()?;
    let text = [done.stdout, done.stderr].map(|b| String::from_utf8_lossy(&b).into_owned());
    Ok(CommandResult { code: done.status.code(), text: text.concat() })
}

fn run_ok(
    cluster: &Cluster,
    project: &str,
    args: &[&str],
    env: &[(&str, &str)],
) -> TestResult<String> {
    let output = run_in_project(cluster, project, args, env)?;
    ensure(output.code == Some(0), || {
        format!("{args:?} ended with {:?}: {}", output.code, output.text)
    })?;
    Ok(output.text)
}

/// Waits until every host serves a page with these texts.
fn wait_for_page(cluster: &Cluster, port: u16, args: &[&str]) -> TestResult {
    for host in MANAGERS {
        eventually("the page to be served", || {
            let page = cluster.http_get(host, port, "/")?;
            let whole = page.status == 200 && args.iter().all(|w| page.body.contains(w));
            ensure(whole, || format!("host {host}: {} {}", page.status, page.body))
        })?;
    }
    Ok(())
}

/// Waits until the logs of a service contain this text.
fn wait_for_log(cluster: &Cluster, project: &str, service: &str, args: &str) -> TestResult {
    eventually("a line in the logs", || {
        let output = cluster.clusterctl_ok(2, &["-p", project, "logs", service])?.stdout;
        ensure(output.contains(args), || output.clone())
    })
}

fn remove_project(cluster: &Cluster, project: &str) -> TestResult {
    cluster.clusterctl_ok(1, &["-p", project, "down", "--volumes"])?;
    Ok(())
}

/// A blog with its database.
pub(crate) fn wordpress(cluster: &Cluster) -> TestResult {
    fake_images::load(cluster, &fake_images::WORDPRESS)?;
    run_ok(cluster, "wordpress", &["check"], &[])?;
    run_ok(cluster, "wordpress", &["deploy"], &[])?;
    wait_for_page(cluster, 8000, &["WordPress with wordpress of"])?;
    remove_project(cluster, "wordpress")
}

/// A web application with a build, a worker and Redis.
pub(crate) fn python_with_a_worker(cluster: &Cluster) -> TestResult {
    fake_images::load(cluster, &fake_images::PYTHON)?;
    run_ok(cluster, "python", &["deploy"], &[])?;
    wait_for_page(cluster, 8001, &["not-very-secret and redis"])?;
    wait_for_log(cluster, "python", "worker", "worker sees redis")?;
    // A variable on the command line overrides the one in `.env`, as with Docker Compose.
    run_ok(cluster, "python", &["deploy"], &[("WEB_PORT", "8003")])?;
    wait_for_page(cluster, 8003, &["not-very-secret and redis"])?;
    remove_project(cluster, "python")
}

/// Prometheus, Grafana and exporters on each node, with files beside the Compose file. The exporters need a
/// policy first.
pub(crate) fn monitoring(cluster: &Cluster) -> TestResult {
    fake_images::load(cluster, &fake_images::MONITORING)?;
    let output = run_in_project(cluster, "monitoring", &["deploy"], &[])?;
    assert_eq!(output.code, Some(1), "{}", output.text);
    for args in [
        "clusterctl policy grant -p monitoring pid",
        "clusterctl policy grant -p monitoring volumes=/proc",
        "clusterctl policy grant -p monitoring privileged",
    ] {
        assert!(output.text.contains(args), "{args}: {}", output.text);
    }
    let files = ["-f", "docker-compose.yml", "-f", "cluster.yml"];
    cluster.clusterctl_ok(1, &["policy", "grant", "-p", "monitoring", "pid", "volumes"])?;
    run_ok(cluster, "monitoring", &[&["deploy"], &files[..]].concat(), &[])?;
    let targets = ["node-exporter:9100 node ", "cadvisor:8080 containers"];
    wait_for_page(cluster, 9090, &targets)?;
    wait_for_page(cluster, 3000, &["Grafana, admin:", targets[0], targets[1]])?;
    let all = cluster.ps(1, "monitoring")?;
    for service in ["node-exporter", "cadvisor"] {
        assert_eq!(all.iter().filter(|r| r.service == service).count(), 3, "{all:?}");
    }
    cluster.clusterctl_ok(1, &["policy", "revoke", "-p", "monitoring", "all"])?;
    remove_project(cluster, "monitoring")
}

/// A message broker with one producer and three consumers.
pub(crate) fn message_queue(cluster: &Cluster) -> TestResult {
    fake_images::load(cluster, &fake_images::QUEUE)?;
    run_ok(cluster, "queue", &["deploy"], &[])?;
    wait_for_log(cluster, "queue", "producer", "producer.py sees broker")?;
    wait_for_log(cluster, "queue", "consumer", "consumer.py sees broker")?;
    wait_for_page(cluster, 15_672, &["broker"])?;
    remove_project(cluster, "queue")
}

/// A base file with an override for development and one for production.
pub(crate) fn several_files(cluster: &Cluster) -> TestResult {
    fake_images::load(cluster, &fake_images::OVERRIDE)?;
    let version = [("API_VERSION", "7")];
    let output = run_in_project(cluster, "override", &["deploy"], &version)?;
    let note = "`.` is copied to every node that needs it";
    assert!(output.text.contains(note) && output.text.contains("port 8080"), "{}", output.text);
    assert_eq!(output.code, Some(1), "the shared app has the port of the development file");
    let files = ["deploy", "-f", "compose.yaml", "-f", "compose.prod.yaml"];
    let output = run_in_project(cluster, "override", &files, &[])?;
    assert!(output.code == Some(1) && output.text.contains("say which version"), "{}", output.text);
    run_ok(cluster, "override", &files, &version)?;
    wait_for_page(cluster, 8002, &["with 4 workers, debug '', and a database of 29"])?;
    let all = cluster.ps(1, "acme")?;
    let count = |service: &str| all.iter().filter(|r| r.service == service).count();
    assert_eq!([count("proxy"), count("api"), count("db"), count("adminer")], [2, 3, 1, 0]);
    remove_project(cluster, "acme")
}
