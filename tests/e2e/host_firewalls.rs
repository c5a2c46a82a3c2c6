//! `ufw` and firewalld on one of two hosts, with the ports that the README lists.

use crate::cluster::{Cluster, eventually, note, options};
use crate::debian_packages;
use crate::host_settings::project_on_two_hosts;
use crate::mesh::fetch;
use lab::harness::{TestResult, Trial};

/// The host with the firewall.
const HOST: u8 = 2;

/// Does what the package's installation script does. Kernel settings and modules are not the host's own.
const PREPARE_UFW: &str = "
cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw/
sed -i 's/^IPT_SYSCTL=.*/IPT_SYSCTL=/; s/^IPT_MODULES=.*/IPT_MODULES=/' /etc/default/ufw
ufw allow 7070:7071/tcp
ufw allow 7073/udp
";

/// The same for firewalld, which also needs a system bus.
const PREPARE_FIREWALLD: &str = "
cd /usr/share/polkit-1/actions
cp --remove-destination org.fedoraproject.FirewallD1.server.policy.choice org.fedoraproject.FirewallD1.policy
sed -i 's/^CleanupModulesOnExit.*/CleanupModulesOnExit=no/' /etc/firewalld/firewalld.conf
firewall-offline-cmd --add-port=7070-7071/tcp --add-port=7073/udp
mkdir -p /run/dbus
setsid dbus-daemon --system --fork </dev/null >/dev/null 2>&1
";
const START_FIREWALLD: &str = "setsid firewalld --nofork --nopid </dev/null >/dev/null 2>&1 & echo $! >/run/firewalld-test.pid";
const STOP_FIREWALLD: &str =
    "pid=$(cat /run/firewalld-test.pid); kill $pid; while kill -0 $pid; do sleep 0.2; done";

pub(crate) fn trials() -> [Trial; 3] {
    [
        Trial::acceptance("containers_stay_connected_with_ufw", containers_stay_connected_with_ufw),
        Trial::acceptance(
            "containers_stay_connected_with_firewalld",
            containers_stay_connected_with_firewalld,
        ),
        Trial::acceptance(
            "a_direct_mesh_needs_a_firewalld_policy",
            a_direct_mesh_needs_a_firewalld_policy,
        ),
    ]
}

fn create_cluster(mesh: &str, packages: &[&str]) -> TestResult<Cluster> {
    let cluster =
        Cluster::create_with(options("clabf", 20, 2), &[1], &["--mesh", mesh], |_| Ok(()))?;
    cluster.join(HOST, "worker", &[])?;
    debian_packages::add_to_hosts(&cluster, &[HOST], packages)?;
    cluster.deploy_text(1, &project_on_two_hosts("walled"), &[])?.ok()?;
    Ok(cluster)
}

fn run(cluster: &Cluster, script: &str) -> TestResult<String> {
    Ok(cluster.exec(HOST, "sh", &["-ec", script])?.ok()?.stdout)
}

fn wait_until_connected(cluster: &Cluster, after: &str) -> TestResult {
    eventually(&format!("responses in both directions after {after}"), || {
        fetch(cluster, "walled", "client.1", "db")?;
        fetch(cluster, "walled", "db.1", "client").map(drop)
    })
}

fn start_firewalld(cluster: &Cluster) -> TestResult {
    run(cluster, START_FIREWALLD)?;
    eventually("firewalld to run", || run(cluster, "firewall-cmd --state")).map(drop)
}

/// Starts firewalld before the engine, as a host does when it boots.
fn enable_firewalld(cluster: &Cluster) -> TestResult {
    run(cluster, PREPARE_FIREWALLD)?;
    start_firewalld(cluster)?;
    note(&format!("firewalld {}: ", run(cluster, "firewall-cmd --version")?.trim()));
    let findings = cluster.clusterctl_fails(1, &["net", "doctor"], 1)?;
    assert!(findings.contains("restart the Docker Engine"), "{findings}");
    cluster.stop_engine(HOST)?;
    Ok(cluster.start_engine(HOST)?)
}

fn containers_stay_connected_with_ufw() -> TestResult {
    let cluster = create_cluster("encrypted", &["ufw"])?;
    run(&cluster, PREPARE_UFW)?;
    note(&format!("{}: ", run(&cluster, "ufw version | head -n 1")?.trim()));
    let delete_all_chains =
        "sed -i 's/^MANAGE_BUILTINS=.*/MANAGE_BUILTINS=yes/' /etc/default/ufw; ufw reload";
    for script in ["ufw --force enable", "ufw reload", delete_all_chains] {
        run(&cluster, script)?;
        wait_until_connected(&cluster, script)?;
    }
    Ok(())
}

fn containers_stay_connected_with_firewalld() -> TestResult {
    let cluster = create_cluster("encrypted", &["firewalld"])?;
    enable_firewalld(&cluster)?;
    wait_until_connected(&cluster, "the start of firewalld")?;
    run(&cluster, "firewall-cmd --reload")?;
    wait_until_connected(&cluster, "a reload")?;
    run(&cluster, STOP_FIREWALLD)?;
    start_firewalld(&cluster)?;
    wait_until_connected(&cluster, "a restart")?;
    cluster.clusterctl_ok(1, &["net", "doctor"]).map(drop)
}

/// Without a tunnel, an old engine needs the commands in `docs/networking.md`.
fn a_direct_mesh_needs_a_firewalld_policy() -> TestResult {
    let cluster = create_cluster("direct", &["firewalld"])?;
    enable_firewalld(&cluster)?;
    if !run(&cluster, "firewall-cmd --get-policies")?.contains("docker-forwarding") {
        let findings = cluster.clusterctl_fails(1, &["net", "doctor"], 1)?;
        assert!(findings.contains("firewalld has no policy"), "{findings}");
        let page = include_str!("../../docs/networking.md");
        for command in page.lines().filter_map(|line| line.strip_prefix("sudo firewall-cmd ")) {
            run(&cluster, &format!("firewall-cmd {command}"))?;
        }
    }
    wait_until_connected(&cluster, "the policy was added")?;
    eventually("no findings", || cluster.clusterctl_ok(1, &["net", "doctor"])).map(drop)
}
