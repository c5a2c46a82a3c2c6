//! Files and folders beside the Compose file, on nodes that never had them.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually};
use crate::queries::Container;
use lab::harness::TestResult;
use std::collections::BTreeSet;
use std::fs;

const FILE: &str = "name: shipped
services:
  web:
    image: e2e/web:1
    stop_grace_period: 1s
    volumes:
      - ./site.conf:/etc/site.conf:ro
      - ./html:/html:ro
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
  other:
    image: e2e/web:1
    stop_grace_period: 1s
    volumes: [./site.conf:/etc/site.conf:ro]
";

/// Every replica, each on another host, has the files. An edited file reaches them, and only services that mount it are
/// updated. Without the host that deployed, a new replica still gets the files.
pub(crate) fn read_only_files_reach_every_node(cluster: &Cluster) -> TestResult {
    let folder = cluster.options().root.join("files/shipped");
    fs::create_dir_all(folder.join("html/pages"))?;
    fs::write(folder.join("docker-compose.yml"), FILE)?;
    fs::write(folder.join("site.conf"), "listen 80")?;
    fs::write(folder.join("html/pages/index.html"), "first")?;
    let file = folder.join("docker-compose.yml").display().to_string();
    let deploy = ["deploy", "-f", &file];
    let output = cluster.clusterctl_ok(1, &deploy)?;
    let note = "`./html` is shipped with the deployment";
    assert!(output.stderr.contains(note), "{}", output.stderr);
    check_files(cluster, "first")?;

    let before = containers(cluster)?;
    cluster.clusterctl_ok(2, &deploy)?;
    assert_eq!(containers(cluster)?, before, "deploying the same files changed the containers");
    fs::write(folder.join("html/pages/index.html"), "second")?;
    cluster.clusterctl_ok(1, &deploy)?;
    check_files(cluster, "second")?;
    let kept: BTreeSet<_> = containers(cluster)?.intersection(&before).cloned().collect();
    assert!(kept.len() == 1 && kept.iter().all(|c| c.service == "other"), "{kept:?}");

    cluster.cut(1)?;
    let survivor = MANAGERS[1];
    eventually("a replica without the host that deployed", || {
        let args = ["-p", "shipped", "scale", "other=2", "-d"];
        cluster.clusterctl_ok(survivor, &args).map(drop)
    })?;
    cluster.wait_for_replicas(survivor, ("shipped", "other"), 2, Some(1))?;
    cluster.heal(1)?;
    cluster.wait_until_healthy()?;
    cluster.undeploy(1, "shipped")?;
    Ok(fs::remove_dir_all(folder)?)
}

const DATA_FILE: &str = "name: written
services:
  db:
    image: e2e/web:1
    stop_grace_period: 1s
    volumes: [./conf:/conf, ./data:/data]
";

/// Files that a container can write to live on one node. A deployment replaces those that no container has changed, and
/// what containers wrote survives `down`.
pub(crate) fn written_files_are_kept(cluster: &Cluster) -> TestResult {
    let folder = cluster.options().root.join("files/written");
    fs::create_dir_all(folder.join("conf"))?;
    fs::write(folder.join("docker-compose.yml"), DATA_FILE)?;
    fs::write(folder.join("conf/a"), "first")?;
    let file = folder.join("docker-compose.yml").display().to_string();
    let deploy = ["deploy", "-f", &file];
    let run = |script: &str| -> TestResult<String> {
        let args = ["-p", "written", "exec", "db", "--", "sh", "-c", script];
        Ok(cluster.clusterctl_ok(3, &args)?.stdout)
    };
    let output = cluster.clusterctl_ok(2, &deploy)?;
    let note = "`./data` does not exist: it becomes an empty volume";
    assert!(output.stderr.contains(note), "{}", output.stderr);
    let home = cluster.wait_for_replicas(1, ("written", "db"), 1, None)?[0].node.clone();
    assert_eq!(run("echo row > /data/table; cat /conf/a")?, "first");

    fs::write(folder.join("conf/a"), "second")?;
    cluster.clusterctl_ok(1, &deploy)?;
    assert_eq!(run("cat /conf/a /data/table; echo own > /conf/a")?, "secondrow\n");
    cluster.undeploy(1, "written")?;
    fs::write(folder.join("conf/a"), "third")?;
    cluster.clusterctl_ok(3, &deploy)?;
    assert_eq!(run("cat /conf/a /data/table")?, "own\nrow\n");
    let now = cluster.wait_for_replicas(1, ("written", "db"), 1, None)?;
    assert_eq!(now[0].node, home);

    cluster.clusterctl_ok(1, &["down", "-p", "written", "--volumes"])?;
    let copies = cluster.host(cluster.host_number(&home)?)?.data_dir().join("folders/written");
    eventually("the volumes to be deleted", || {
        let left = fs::read_dir(&copies)?.count();
        ensure(left == 0, || format!("{left} volumes in {}", copies.display()))
    })?;
    Ok(fs::remove_dir_all(folder)?)
}

/// A project that ran with `docker compose` on one host finds its volume there.
pub(crate) fn volumes_of_docker_compose_are_found(cluster: &Cluster) -> TestResult {
    let host = MANAGERS[2];
    let label = |key: &str, value: &str| format!("com.docker.compose.{key}={value}");
    let (project, volume) = (label("project", "moved"), label("volume", "rows"));
    let create = ["volume", "create", "--label", &project, "--label", &volume, "moved_rows"];
    cluster.docker(host, &create)?.ok()?;
    let user = ["run", "-d", "--name", "moved-db-1", "-v", "moved_rows:/rows", "e2e/web:1"];
    cluster.docker(host, &user)?.ok()?;
    let text = "name: moved\nservices: {db: {image: \"e2e/web:1\", volumes: [\"rows:/rows\"]}}\nvolumes: {rows: }\n";
    let refused = cluster.deploy_text(1, text, &[])?;
    assert!(refused.stderr.contains("in use by container moved-db-1"), "{}", refused.stderr);
    cluster.docker(host, &["rm", "-f", "moved-db-1"])?.ok()?;
    let deployed = cluster.deploy_text(1, text, &[])?;
    assert_eq!(deployed.code, Some(0), "{}", deployed.stderr);
    let replicas = cluster.wait_for_replicas(1, ("moved", "db"), 1, None)?;
    assert_eq!(cluster.host_number(&replicas[0].node)?, host);
    cluster.clusterctl_ok(1, &["down", "-p", "moved", "--volumes"])?;
    eventually("the adopted volume to be deleted", || {
        let left = cluster.docker(host, &["volume", "ls", "--quiet"])?.ok()?.stdout;
        ensure(!left.contains("moved_rows"), || left.clone())
    })
}

fn containers(cluster: &Cluster) -> TestResult<BTreeSet<Container>> {
    let mut all = cluster.running_containers(&MANAGERS)?;
    all.retain(|c| c.project == "shipped");
    Ok(all)
}

/// Checks that three replicas on three hosts have the files and cannot change them.
fn check_files(cluster: &Cluster, page: &str) -> TestResult {
    let replicas = cluster.wait_for_replicas(1, ("shipped", "web"), 3, None)?;
    let hosts: BTreeSet<&String> = replicas.iter().map(|r| &r.node).collect();
    assert_eq!(hosts.len(), 3, "{replicas:?}");
    let script = "cat /etc/site.conf /html/pages/index.html; echo x > /html/new";
    for name in ["web.1", "web.2", "web.3"] {
        let args = ["-p", "shipped", "exec", name, "--", "sh", "-c", script];
        let output = cluster.clusterctl(2, &args)?;
        ensure(output.stdout == format!("listen 80{page}"), || {
            format!("{name}: {}{}", output.stdout, output.stderr)
        })?;
        ensure(output.stderr.contains("Read-only file system"), || output.stderr.clone())?;
    }
    Ok(())
}
