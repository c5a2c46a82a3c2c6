//! A replica with a volume runs only on the volume's home node.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually, example_file, format_seconds, note};
use lab::Part;
use lab::harness::TestResult;
use std::time::Duration;

const PORT: u16 = 8090;

/// The home node is disconnected. The replica is not started elsewhere and shows the reason. Its data is
/// there when the node is back, also after a power loss.
pub(crate) fn fault_14_volume_waits_for_its_home(cluster: &Cluster) -> TestResult {
    cluster.deploy(1, &example_file("journal.yml"))?;
    let replicas = cluster.wait_for_replicas(1, ("journal", "db"), 1, None)?;
    let home = cluster.host_number(&replicas[0].node)?;
    eventually("the file to be written", || {
        let reply = cluster.http_get(1, PORT, "/write/data/note/kept")?;
        ensure(reply.status == 200, || format!("{reply:?}"))
    })?;
    let kept = cluster.clusterctl_fails(home, &["leave"], 1)?;
    // Volumes that other tests left on the node may be listed too.
    let listed_volumes =
        kept.split_once("holds the only copy of ").map_or("", |(_, volumes)| volumes);
    assert!(
        listed_volumes.split(';').next().is_some_and(|all| all.contains("journal_data")),
        "{kept}"
    );
    let before = cluster.service_containers("journal", "db")?;
    let observer = MANAGERS.into_iter().find(|host| *host != home).expect("there are three");
    cluster.cut(home)?;
    let reason = eventually("a reason that names the volume and its home", || {
        let all = cluster.ps(observer, "journal")?;
        let reason = all
            .iter()
            .map(|r| r.reason.clone())
            .find(|r| r.contains("data") && r.contains(&replicas[0].node));
        reason.ok_or_else(|| format!("{all:?}").into())
    })?;
    note(&reason);
    // Longer than it takes to replace a replica without a volume.
    lab::sleep(Duration::from_secs(5));
    assert_eq!(
        cluster.service_containers("journal", "db")?,
        before,
        "the replica was started elsewhere"
    );
    cluster.heal(home)?;
    wait_for_data(cluster)?;
    assert_eq!(
        cluster.service_containers("journal", "db")?,
        before,
        "the replica was restarted although it was running"
    );

    cluster.kill(home, Part::Host)?;
    let wait_until_lost = || -> TestResult {
        eventually("the home node to become lost", || {
            let nodes = cluster.status(observer)?.nodes;
            ensure(nodes.iter().any(|n| n.readiness == "lost"), || format!("{nodes:?}"))
        })
    };
    wait_until_lost()?;
    cluster.power_on(home)?;
    let started = lab::now();
    wait_for_data(cluster)?;
    note(&format!("data available {} after the power was back", format_seconds(started.elapsed())));

    cluster.cut(home)?;
    wait_until_lost()?;
    let output = cluster.clusterctl_ok(observer, &["down", "-p", "journal"])?.stdout;
    assert!(output.contains("journal removed"), "{output}");
    cluster.heal(home)?;
    eventually("the container to be removed", || {
        let left = cluster.service_containers("journal", "db")?;
        ensure(left.is_empty(), || format!("{left:?}"))
    })?;
    cluster.deploy(1, &example_file("journal.yml"))?;
    wait_for_data(cluster)?;
    cluster.clusterctl_ok(1, &["down", "-p", "journal", "--volumes"])?;
    eventually("the volume to be removed", || {
        for host in MANAGERS {
            let left = cluster.docker(host, &["volume", "ls", "--quiet"])?.ok()?.stdout;
            ensure(!left.contains("journal"), || format!("host{host}: {left}"))?;
        }
        Ok(())
    })
}

/// Waits until the replica serves the data that was written first.
fn wait_for_data(cluster: &Cluster) -> TestResult {
    cluster.wait_until_healthy()?;
    eventually("the data to be served", || {
        let reply = cluster.http_get(2, PORT, "/file/data/note")?;
        ensure(reply.body == "kept", || format!("{reply:?}"))
    })
}

/// Runs `volume ls` for the project `kept` and returns the state and node of each copy.
fn listed(cluster: &Cluster) -> TestResult<Vec<(String, String)>> {
    let output = cluster.clusterctl_ok(1, &["volume", "ls", "-p", "kept", "--json"])?.stdout;
    let volumes: Vec<serde_json::Value> = serde_json::from_str(&output)?;
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    Ok(volumes.iter().map(|volume| (text(&volume["state"]), text(&volume["node"]))).collect())
}

/// An old copy is refused until the user adopts it. A pruned volume is replaced on request only.
pub(crate) fn volumes_are_listed_adopted_and_removed(cluster: &Cluster) -> TestResult {
    const FILE: &str = "name: kept\nservices: {db: {image: \"e2e/web:1\", volumes: [\"rows:/rows\"]}}\nvolumes: {rows: }\n";
    let on_host3 = |state: &str| vec![(state.to_owned(), "host3".to_owned())];
    let owner = format!("--label=cluster.id={}", cluster.status(1)?.cluster);
    let labels = [
        &owner,
        "--label=cluster.project=kept",
        "--label=cluster.volume=rows",
        "--label=cluster.volume-id=1",
    ];
    let create_old_copy =
        || cluster.docker(3, &[&["volume", "create"], &labels[..], &["kept_rows"]].concat())?.ok();
    create_old_copy()?;
    assert_eq!(listed(cluster)?, on_host3("old copy"));
    let refused = cluster.deploy_text(1, FILE, &[])?.stderr;
    assert!(refused.contains("`clusterctl volume adopt host3:kept_rows`"), "{refused}");

    cluster.clusterctl_ok(1, &["volume", "create", "kept/rows", "--node", "host3"])?;
    cluster.deploy_text(1, FILE, &["--detach"])?.ok()?;
    eventually("the node to reject the old copy", || {
        let replicas = cluster.clusterctl_ok(1, &["ps", "-p", "kept", "--all"])?.stdout;
        ensure(replicas.contains("old copy of volume kept_rows"), || replicas.clone())
    })?;
    eventually("the adoption", || {
        cluster.clusterctl_ok(1, &["volume", "adopt", "host3:kept_rows"])
    })?;
    cluster.wait_for_replicas(1, ("kept", "db"), 1, None)?;
    assert_eq!(listed(cluster)?, on_host3("in use"));
    cluster.clusterctl_fails(1, &["volume", "rm", "kept_rows"], 1)?;
    let asked = cluster.clusterctl_fails(1, &["nodes", "drain", "host3"], 1)?;
    assert!(asked.contains("kept/db cannot leave host3"), "{asked}");

    let removed = cluster.clusterctl_ok(1, &["down", "kept"])?.stdout;
    assert!(removed.contains("volume kept_rows kept on host3"), "{removed}");
    assert_eq!(listed(cluster)?, on_host3("left behind"));
    eventually("the volume to be free", || {
        Ok(cluster.docker(3, &["volume", "rm", "kept_rows"])?.ok()?)
    })?;
    assert_eq!(listed(cluster)?, on_host3("damaged"));
    cluster.clusterctl_ok(1, &["volume", "create", "kept_rows"])?;
    cluster.deploy_text(1, FILE, &[])?.ok()?;
    assert_eq!(listed(cluster)?, on_host3("in use"));

    cluster.clusterctl_ok(1, &["down", "kept"])?;
    cluster.clusterctl_ok(1, &["volume", "prune", "-p", "kept", "--yes"])?;
    eventually("the volume to be deleted", || {
        ensure(listed(cluster)?.is_empty(), || "it is listed".into())
    })?;
    create_old_copy()?;
    cluster.clusterctl_ok(1, &["volume", "rm", "host3:kept_rows"])?;
    assert_eq!(listed(cluster)?, []);
    Ok(())
}
