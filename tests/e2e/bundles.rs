//! Files and folders beside the Compose file, on nodes that never had them.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually};
use crate::queries::Container;
use lab::harness::TestResult;
use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::Path;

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
  writable:
    image: e2e/web:1
    stop_grace_period: 1s
    volumes: [./config:/config]
    deploy: {replicas: 3}
";

/// Every replica, each on another host, has the files. An edited file reaches them, and only services that mount it are
/// updated. Without the host that deployed, a new replica still gets the files, and replicas whose writable
/// files are unchanged move.
pub(crate) fn read_only_files_reach_every_node(cluster: &Cluster) -> TestResult {
    let folder = cluster.options().root.join("files/shipped");
    fs::create_dir_all(folder.join("html/pages"))?;
    fs::write(folder.join("docker-compose.yml"), FILE)?;
    fs::write(folder.join("site.conf"), "listen 80")?;
    fs::create_dir_all(folder.join("config"))?;
    write_large_file(&folder.join("config/large"))?;
    fs::write(folder.join("config/settings"), "shipped")?;
    fs::write(folder.join("html/pages/index.html"), "first")?;
    let file = folder.join("docker-compose.yml").display().to_string();
    let deploy = ["deploy", "-f", &file];
    let output = cluster.clusterctl_ok(1, &deploy)?;
    let note = "`./html` is shipped with the deployment";
    assert!(output.stderr.contains(note), "{}", output.stderr);
    assert!(output.stderr.contains("Uploading ./config"), "{}", output.stderr);
    check_files(cluster, "first")?;
    assert_eq!(hosts_of(cluster, ("shipped", "writable"), 3)?.len(), 3);

    let before = containers(cluster)?;
    cluster.clusterctl_ok(2, &deploy)?;
    assert_eq!(containers(cluster)?, before, "deploying the same files changed the containers");
    fs::write(folder.join("html/pages/index.html"), "second")?;
    cluster.clusterctl_ok(1, &deploy)?;
    check_files(cluster, "second")?;
    let kept: BTreeSet<_> = containers(cluster)?.intersection(&before).cloned().collect();
    assert!(kept.len() == 4 && kept.iter().all(|c| c.service != "web"), "{kept:?}");

    cluster.cut(1)?;
    let survivor = MANAGERS[1];
    eventually("a replica without the host that deployed", || {
        let args = ["-p", "shipped", "scale", "other=2", "-d"];
        cluster.clusterctl_ok(survivor, &args).map(drop)
    })?;
    cluster.wait_for_replicas(survivor, ("shipped", "other"), 2, Some(1))?;
    for replica in cluster.wait_for_replicas(survivor, ("shipped", "writable"), 3, Some(1))? {
        let args =
            ["-p", "shipped", "exec", &replica.name, "--", "sh", "-c", "cat /config/settings"];
        assert_eq!(cluster.clusterctl_ok(survivor, &args)?.stdout, "shipped");
    }
    cluster.heal(1)?;
    cluster.wait_until_healthy()?;
    cluster.clusterctl_ok(1, &["down", "-p", "shipped", "--volumes"])?;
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
    wait_for_status(cluster, "changed by a container; deployments do not update it")?;
    cluster.undeploy(1, "written")?;
    fs::write(folder.join("conf/a"), "third")?;
    let output = cluster.clusterctl_ok(3, &deploy)?;
    assert!(output.stderr.contains("./conf is not updated"), "{}", output.stderr);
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

const SHARED_FILE: &str = "name: changed
services:
  web:
    image: e2e/web:1
    stop_grace_period: 1s
    volumes: [./html:/html]
    deploy: {replicas: 2}
";

/// Replicas on two hosts come together where a container has changed their files.
pub(crate) fn replicas_follow_changed_files(cluster: &Cluster) -> TestResult {
    let folder = cluster.options().root.join("files/changed");
    fs::create_dir_all(folder.join("html"))?;
    fs::write(folder.join("docker-compose.yml"), SHARED_FILE)?;
    fs::write(folder.join("html/index.html"), "shipped")?;
    let file = folder.join("docker-compose.yml").display().to_string();
    cluster.clusterctl_ok(1, &["deploy", "-d", "-f", &file])?;
    let replicas = cluster.wait_for_replicas(1, ("changed", "web"), 2, None)?;
    assert_ne!(replicas[0].node, replicas[1].node);
    let run = |replica: &str, script: &str| {
        cluster.clusterctl_ok(1, &["-p", "changed", "exec", replica, "--", "sh", "-c", script])
    };
    run(&replicas[1].name, "echo upload > /html/new")?;
    let home = &replicas[1].node;
    wait_for_status(cluster, &format!("changed ./html: on {home}"))?;
    eventually("both replicas at the changed copy", || {
        let hosts = hosts_of(cluster, ("changed", "web"), 2)?;
        ensure(hosts.iter().eq([home]), || format!("{hosts:?}"))
    })?;
    assert_eq!(run(&replicas[0].name, "cat /html/index.html /html/new")?.stdout, "shippedupload\n");
    cluster.clusterctl_ok(1, &["down", "-p", "changed", "--volumes"])?;
    Ok(fs::remove_dir_all(folder)?)
}

/// The data folder of a database on the deploying node is used where it is, once no other container uses it. A missing
/// absolute path is created. `down --volumes` deletes neither.
pub(crate) fn database_files_stay_in_place(cluster: &Cluster) -> TestResult {
    let (host, folder) = (MANAGERS[2], cluster.options().root.join("files/in-place"));
    fs::create_dir_all(folder.join("data"))?;
    fs::write(folder.join("data/PG_VERSION"), "17")?;
    let [data, dumps, file] =
        ["data", "dumps", "compose.yml"].map(|name| folder.join(name).display().to_string());
    let db = format!(
        "image: \"e2e/web:1\", stop_grace_period: 1s, volumes: [./data:/data, \"{dumps}:/dumps\"]"
    );
    fs::write(&file, format!("name: inplace\nservices: {{db: {{{db}}}}}\n"))?;
    let deploy = ["deploy", "-d", "-f", &file];
    cluster
        .docker(host, &["run", "-d", "--name", "old-db", "-v", &format!("{data}:/d"), "e2e/web:1"])?
        .ok()?;
    let refused = cluster.clusterctl(host, &deploy)?;
    cluster.docker(host, &["rm", "-f", "old-db"])?.ok()?;
    assert!(refused.stderr.contains("container old-db on host3 is using"), "{}", refused.stderr);
    cluster.clusterctl_ok(host, &deploy)?;
    assert!(hosts_of(cluster, ("inplace", "db"), 1)?.iter().eq(["host3"]));
    cluster.clusterctl_ok(
        1,
        &[
            "-p",
            "inplace",
            "exec",
            "db",
            "--",
            "sh",
            "-c",
            "cat /data/PG_VERSION > /dumps/PG_VERSION",
        ],
    )?;
    let again = cluster.clusterctl_ok(1, &deploy)?.stderr;
    assert!(
        again.contains("`./data` keeps its data on host3") && again.contains("unchanged"),
        "{again}"
    );
    let ps = cluster.clusterctl_ok(2, &["-p", "inplace", "ps"])?.stderr;
    assert!(ps.contains(&format!("inplace ./data: on host3, in {data}")), "{ps}");
    cluster.clusterctl_ok(1, &["down", "-p", "inplace", "--volumes"])?;
    for kept in ["data/PG_VERSION", "dumps/PG_VERSION"] {
        assert_eq!(fs::read_to_string(folder.join(kept))?, "17");
    }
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

/// Writes a file that is too large for the log even when it is compressed.
fn write_large_file(path: &Path) -> TestResult {
    let mut random = fs::File::open("/dev/urandom")?.take(9 << 17);
    Ok(std::io::copy(&mut random, &mut fs::File::create(path)?).map(drop)?)
}

fn hosts_of(
    cluster: &Cluster,
    service: (&str, &str),
    count: usize,
) -> TestResult<BTreeSet<String>> {
    Ok(cluster.wait_for_replicas(1, service, count, None)?.into_iter().map(|r| r.node).collect())
}

fn wait_for_status(cluster: &Cluster, text: &str) -> TestResult {
    eventually(text, || {
        let page = cluster.clusterctl_ok(1, &["status"])?.stdout;
        ensure(page.contains(text), || page.clone())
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
