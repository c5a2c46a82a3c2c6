//! `restart` and `rebalance` replace the replicas of the shared app without a failed request.

use crate::cluster::{Cluster, MANAGERS, WEB_PORT, assert_no_failed_requests, ensure, eventually};
use crate::queries::json_rows;
use lab::Part;
use lab::harness::TestResult;

/// Requests per second.
const RATE: u32 = 500;

pub(crate) fn a_restart_drops_no_request(cluster: &Cluster) -> TestResult {
    let before = cluster.running_containers(&MANAGERS)?;
    let load = cluster.start_load_at(&MANAGERS, WEB_PORT, RATE)?;
    cluster.clusterctl_ok(2, &["restart", "app/web"])?;
    assert_no_failed_requests(load);
    let after = cluster.running_containers(&MANAGERS)?;
    let kept: Vec<&str> = before.intersection(&after).map(|c| c.service.as_str()).collect();
    assert_eq!((kept, after.len()), (vec!["clock"], before.len()));
    Ok(())
}

/// A host that was drained gets a replica back on request, as the dry run has announced.
pub(crate) fn rebalance_refills_a_drained_host(cluster: &Cluster) -> TestResult {
    let empty = (1..=3).find(|host| per_host(cluster).is_ok_and(|n| n[host - 1] == 0));
    let name = format!("host{}", empty.ok_or("two replicas on three hosts")?);
    cluster.clusterctl_ok(1, &["nodes", "drain", &name])?;
    cluster.scale_app("web=3")?;
    cluster.clusterctl_ok(1, &["nodes", "activate", &name])?;
    eventually("the dry run to find the move", || {
        let output = cluster.clusterctl_ok(2, &["--json", "rebalance", "--dry-run"])?.stdout;
        let moves = json_rows(&output, "moves")?;
        ensure(moves.len() == 1 && moves[0]["to"] == *name, || output)
    })?;
    assert!(per_host(cluster)?.contains(&0), "a dry run moves nothing");
    let load = cluster.start_load(&MANAGERS)?;
    cluster.clusterctl_ok(3, &["rebalance"])?;
    assert_no_failed_requests(load);
    assert_eq!(per_host(cluster)?, [1, 1, 1]);
    cluster.scale_app("web=2")
}

/// A host returns from a power loss and gets its share back by itself.
pub(crate) fn a_returned_host_gets_its_share_back(cluster: &Cluster) -> TestResult {
    cluster.scale_app("web=6")?;
    let (leader, [lost, _]) = cluster.leader_and_followers()?;
    cluster.kill(lost, Part::Host)?;
    cluster.wait_for_replicas(leader, ("app", "web"), 6, Some(lost))?;
    cluster.power_on(lost)?;
    cluster.wait_until_healthy()?;
    assert_eq!(per_host(cluster)?[usize::from(lost) - 1], 0);
    let load = cluster.start_load_at(&MANAGERS, WEB_PORT, RATE)?;
    cluster.clusterctl_ok(1, &["rebalance", "--auto", "15s"])?;
    let balanced = eventually("two replicas on each host", || {
        let counts = per_host(cluster)?;
        ensure(counts == [2, 2, 2], || format!("{counts:?}"))
    });
    cluster.clusterctl_ok(1, &["rebalance", "--auto", "off"])?;
    balanced?;
    assert_no_failed_requests(load);
    cluster.scale_app("web=2")
}

/// Counts the replicas of `app/web` on each host.
fn per_host(cluster: &Cluster) -> TestResult<[usize; 3]> {
    let replicas = cluster.ps(1, "app")?;
    let on = |host| {
        replicas.iter().filter(|r| r.service == "web" && r.node == format!("host{host}")).count()
    };
    Ok(MANAGERS.map(on))
}
