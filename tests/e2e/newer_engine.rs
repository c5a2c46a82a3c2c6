//! A few tests on the Docker Engine of Debian unstable (28 or newer), with each of its image stores. The lab
//! downloads that engine once. `E2E_ENGINE=sid` runs all other tests on it.

use crate::cluster::{Cluster, ensure, eventually, format_seconds, note, options};
use crate::host_settings;
use crate::queries::Container;
use lab::harness::{Skipped, TestResult, Trial};
use lab::{Lab, Options, engine_programs, test_image};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const SUITE: &str = "sid";
const MIN_VERSION: u32 = 28;
const HOSTS: [u8; 2] = [1, 2];

pub(crate) fn trials() -> [Trial; 2] {
    [
        Trial::lab("newer_engine_with_the_classic_image_store", || run(false)),
        Trial::lab("newer_engine_with_the_containerd_image_store", || run(true)),
    ]
}

fn run(containerd_store: bool) -> TestResult {
    let programs = engine_programs(SUITE)
        .map_err(|error| Skipped(format!("cannot get the engine of Debian {SUITE}: {error}")))?;
    let started = lab::now();
    let options =
        Options { engine: Some(SUITE.to_owned()), containerd_store, ..options("clabn", 19, 2) };
    let cluster = Cluster::create_with(options, &[1], &[], configure_engine)?;
    cluster.join(2, "worker", &[])?;
    let version = cluster.docker(2, &["version", "--format", "{{.Server.Version}}"])?.ok()?.stdout;
    let major: u32 = version.split('.').next().unwrap_or_default().parse()?;
    ensure(major >= MIN_VERSION, || format!("the lab runs Docker Engine {version}"))?;
    replicas_keep_their_image_when_its_tag_moves(&cluster)?;
    if containerd_store {
        builds_are_reproducible_and_can_be_undone(&cluster, &programs)?;
        host_settings::names_resolve_with_ndots(&cluster)?;
    } else {
        host_settings::containers_are_reachable_after_a_flush(&cluster)?;
    }
    note(&format!(
        "Docker Engine {}, took {}: ",
        version.trim(),
        format_seconds(started.elapsed())
    ));
    Ok(())
}

/// Gives host 2 another default log driver.
fn configure_engine(lab: &Lab) -> TestResult {
    let features = serde_json::json!({ "containerd-snapshotter": lab.options().containerd_store });
    let config = serde_json::json!({ "log-driver": "local", "features": features });
    lab.stop_engine(2)?;
    fs::write(lab.host(2)?.engine_config_file(), config.to_string())?;
    Ok(lab.start_engine(2)?)
}

/// Returns a field of a container's inspection.
fn inspect(cluster: &Cluster, container: &Container, field: &str) -> TestResult<String> {
    let args = ["inspect", "--format", &format!("{{{{{field}}}}}"), &container.id];
    Ok(cluster.docker(container.host, &args)?.ok()?.stdout.trim().to_owned())
}

/// Waits until the only running container has this `VERSION`, and returns it.
fn wait_for_version(cluster: &Cluster, version: &str) -> TestResult<Container> {
    eventually(&format!("a container of version {version}"), || {
        let all: Vec<Container> = cluster.running_containers(&HOSTS)?.into_iter().collect();
        let [container] = &all[..] else { return Err(format!("{all:?}").into()) };
        let environment = inspect(cluster, container, ".Config.Env")?;
        ensure(environment.contains(&format!("VERSION={version}")), || environment)?;
        Ok(container.clone())
    })
}

/// After `image load` of a changed image, the running release can still be restarted and rolled back to.
fn replicas_keep_their_image_when_its_tag_moves(cluster: &Cluster) -> TestResult {
    const PROJECT: &str = r#"name: moved
services:
  web:
    image: e2e/moved:1
    stop_grace_period: 1s
    volumes: ["data:/data"]
    deploy:
      update_config: {monitor: 1s}
      rollback_config: {monitor: 1s}
      placement: {constraints: ["node.hostname == host2"]}
volumes: {data: {}}
"#;
    let load = |version: &str| -> TestResult {
        let image = test_image("e2e/moved:1", version)?.write(&cluster.options().root)?;
        cluster.clusterctl_ok(1, &["image", "load", &image.path.display().to_string()]).map(drop)
    };
    load("old")?;
    cluster.deploy_text(1, PROJECT, &[])?.ok()?;
    let first = wait_for_version(cluster, "old")?;
    assert_eq!(inspect(cluster, &first, ".HostConfig.LogConfig.Type")?, "local");
    cluster.docker(2, &["exec", &first.id, "sh", "-c", "echo kept >/data/file"])?.ok()?;
    load("new")?;
    cluster.docker(2, &["rm", "--force", &first.id])?.ok()?;
    wait_for_version(cluster, "old")?;
    cluster.deploy_text(1, PROJECT, &[])?.ok()?;
    wait_for_version(cluster, "new")?;
    cluster.clusterctl_ok(1, &["-p", "moved", "rollout", "undo", "web"])?;
    let last = wait_for_version(cluster, "old")?;
    let data = cluster.docker(2, &["exec", &last.id, "sh", "-c", "cat /data/file"])?.ok()?.stdout;
    assert_eq!(data, "kept\n");
    cluster.undeploy(1, "moved")?;
    Ok(())
}

/// Builds with `docker buildx` on host 1. A missing image is built, an unchanged build replaces nothing, and a changed one
/// leaves the previous image on the host that built it.
fn builds_are_reproducible_and_can_be_undone(cluster: &Cluster, programs: &Path) -> TestResult {
    const PROJECT: &str = r#"name: built
services:
  web:
    build: .
    image: e2e/built:1
    stop_grace_period: 1s
    deploy:
      placement: {constraints: ["node.hostname == host2"]}
"#;
    let compose = cluster.write_file("built/docker-compose.yml", PROJECT)?;
    let client_config = cluster.options().root.join("docker-client");
    fs::create_dir_all(client_config.join("cli-plugins"))?;
    let plugin = client_config.join("cli-plugins/docker-buildx");
    std::os::unix::fs::symlink(programs.join("docker-buildx"), plugin)?;
    let deploy = |version: &str, more: &[&str]| -> TestResult<BTreeSet<Container>> {
        cluster
            .write_file("built/Dockerfile", &format!("FROM e2e/web:1\nENV VERSION={version}\n"))?;
        let mut command = cluster.clusterctl_command(1)?;
        command.args(["deploy", "-f"]).arg(&compose).args(more);
        command
            .env("DOCKER_HOST", format!("unix://{}", cluster.host(1)?.docker_socket().display()));
        let done = command.env("DOCKER_CONFIG", &client_config).output()?;
        ensure(done.status.success(), || String::from_utf8_lossy(&done.stderr).into_owned())?;
        cluster.running_containers(&HOSTS)
    };
    let first = deploy("old", &[])?;
    let image = inspect(cluster, &wait_for_version(cluster, "old")?, ".Image")?;
    assert_eq!(deploy("old", &["--build"])?, first);
    deploy("new", &["--build", "--detach"])?;
    cluster.docker(1, &["image", "inspect", &image])?.ok()?;
    cluster.undeploy(1, "built")?;
    Ok(())
}
