//! Settings of hosts and services that break connections between containers unless the cluster handles them.

use crate::cluster::{Cluster, ensure, eventually};
use crate::mesh::{fetch, mesh_project, shell};
use lab::harness::TestResult;

/// A client on host 1 and a service `db` on host 2.
pub(crate) fn project_on_two_hosts(name: &str) -> String {
    mesh_project(name).replace("    cap_add: [NET_ADMIN]\n", "").replace("!= host1", "== host2")
}

/// With `ndots`, the engine's resolver does not forward names without a dot. The client has the option, and `db`
/// would inherit it from host 2.
pub(crate) fn names_resolve_with_ndots(cluster: &Cluster) -> TestResult {
    let resolver = cluster.host(2)?.dir.join("resolv.conf");
    let original = std::fs::read_to_string(&resolver)?;
    std::fs::write(&resolver, format!("{original}options ndots:2\n"))?;
    let project = project_on_two_hosts("dots")
        .replace("  client:\n", "  client:\n    dns_opt: ['ndots:2']\n");
    let deployed = cluster.deploy_text(1, &project, &[]);
    std::fs::write(&resolver, original)?;
    deployed?.ok()?;
    for (replica, name) in [("client.1", "db"), ("db.1", "client")] {
        eventually(&format!("{name} to resolve in {replica}"), || {
            let output = shell(cluster, "dots", replica, &format!("nslookup {name} || true"))?;
            ensure(output.contains("Address: 10."), || output)
        })?;
    }
    cluster.undeploy(1, "dots")?;
    Ok(())
}

/// `iptables -F` deletes the engine's rules and keeps its policy, which drops all packets of containers.
/// Afterwards the engine of host 2 needs a restart.
pub(crate) fn containers_are_reachable_after_a_flush(cluster: &Cluster) -> TestResult {
    cluster.deploy_text(1, &project_on_two_hosts("flush"), &[])?.ok()?;
    let request = || fetch(cluster, "flush", "client.1", "db");
    eventually("a response before the flush", request)?;
    // The engine sets this policy only if it has enabled forwarding itself.
    cluster.exec(2, "sh", &["-c", "iptables -w -P FORWARD DROP && iptables -w -F"])?.ok()?;
    eventually("a response after the flush", request)?;
    // `ufw reload` does this with `MANAGE_BUILTINS=yes`. The edge may restore a rule between the two commands.
    eventually("the chains to be deleted", || {
        Ok(cluster.exec(2, "sh", &["-c", "iptables -w -F && iptables -w -X"])?.ok()?)
    })?;
    eventually("a response after the deletion of the chains", request)?;
    let findings = cluster.clusterctl_fails(1, &["net", "doctor"], 1)?;
    assert!(findings.contains("restart the Docker Engine"), "{findings}");
    Ok(())
}
