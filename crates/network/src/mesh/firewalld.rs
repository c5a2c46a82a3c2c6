//! Makes firewalld forward packets from other hosts to containers.
//!
//! firewalld has an nftables table of its own, where the cluster's mark has no effect. It forwards from the zone of
//! the engine's bridges to anywhere, but into that zone only with the policy that Docker Engine 27 and newer adds.

use super::kernel::{MeshError, run, run_checked};
use super::routes::WIREGUARD_DEVICE;
use super::vxlan;
use model::{MeshTransport, MeshView, NodeId, bridge_name};

const TUNNELS: [&str; 2] = [WIREGUARD_DEVICE, vxlan::DEVICE];
/// The engine's policy that forwards from any zone to its bridges.
const ENGINE_POLICY: &str = "docker-forwarding";
/// The cluster's own table has already dropped what a tunnel may not deliver.
const TUNNEL_ZONE: &str = "--zone=trusted";

/// Puts the tunnel devices into a zone that forwards. A reload of firewalld undoes this, and the next call repeats it.
pub(super) async fn trust_tunnels() -> Result<(), MeshError> {
    let Some(table) = list_table().await else { return Ok(()) };
    for device in TUNNELS.into_iter().filter(|device| exists(device) && is_rejected(&table, device))
    {
        let add = format!("--add-interface={device}");
        run_checked("firewall-cmd", &[TUNNEL_ZONE, &add], "").await?;
    }
    Ok(())
}

/// Takes the tunnel devices out of their zone. If that fails, the next reload of firewalld does it.
pub(super) async fn forget_tunnels() {
    let Some(table) = list_table().await else { return };
    for device in TUNNELS.into_iter().filter(|device| has_zone(&table, device)) {
        let remove = format!("--remove-interface={device}");
        let _ = run("firewall-cmd", &[TUNNEL_ZONE, &remove], "").await;
    }
}

/// Returns a problem with firewalld that only an operator can solve, and its fix.
pub(super) async fn diagnose(mesh: &MeshView, node: NodeId) -> Option<(String, &'static str)> {
    let table = list_table().await?;
    let subnets = mesh.networks.iter().filter_map(|network| network.subnets.get(&node));
    let bridges = subnets.map(|subnet| bridge_name(mesh.mesh.subnet_number(*subnet)));
    let bridges: Vec<String> = bridges.filter(|bridge| exists(bridge)).collect();
    find_problem(&table, &bridges, mesh.mesh.transport)
}

fn find_problem(
    table: &str,
    bridges: &[String],
    transport: MeshTransport,
) -> Option<(String, &'static str)> {
    if let Some(bridge) = bridges.iter().find(|bridge| !has_zone(table, bridge)) {
        return Some((
            format!("firewalld rejects packets of containers: their bridge {bridge} is in no zone"),
            "restart the Docker Engine on that host; it adds its bridges only if firewalld runs when it starts",
        ));
    }
    // Without a tunnel, packets arrive on the host's own interface, whose zone is the operator's choice.
    let is_blocked = transport == MeshTransport::Direct && !table.contains(ENGINE_POLICY);
    (is_blocked && !bridges.is_empty()).then(|| {
        (
            "firewalld has no policy that forwards packets from other hosts to containers".to_owned(),
            "upgrade to Docker Engine 27 or newer, or add its policy `docker-forwarding` as docs/networking.md shows",
        )
    })
}

/// Returns whether firewalld rejects packets from a device to containers. A zone that an operator chose stays.
fn is_rejected(table: &str, device: &str) -> bool {
    !table.contains(ENGINE_POLICY) && !has_zone(table, device)
}

fn has_zone(table: &str, device: &str) -> bool {
    table.contains(&format!("iifname \"{device}\""))
}

fn exists(device: &str) -> bool {
    // `/sys/class/net` may show another network namespace.
    let devices = std::fs::read_to_string("/proc/net/dev").unwrap_or_default();
    devices.lines().filter_map(|line| line.split_once(':')).any(|(name, _)| name.trim() == device)
}

/// Returns firewalld's rules, without the contents of sets; `None` if it does not run.
async fn list_table() -> Option<String> {
    let output = run("nft", &["--terse", "list", "table", "inet", "firewalld"], "").await.ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From the table of firewalld 1.3.3 with Docker Engine 20.10.24.
    const OLD_ENGINE: &str = r#"
        chain filter_FORWARD_ZONES {
            iifname "cl-1" goto filter_FWD_docker
            iifname "docker0" goto filter_FWD_docker
            goto filter_FWD_public
        }"#;
    /// The addition of Docker Engine 28.5.2.
    const POLICY: &str = r#"oifname "cl-1" jump filter_FWD_policy_docker-forwarding"#;

    #[test]
    fn tunnels_need_a_zone_unless_the_engine_has_its_policy() {
        assert!(is_rejected(OLD_ENGINE, WIREGUARD_DEVICE));
        let trusted = r#"iifname "cl-wire" goto filter_FWD_trusted"#;
        assert!(!is_rejected(&[OLD_ENGINE, trusted].concat(), WIREGUARD_DEVICE));
        assert!(!is_rejected(&[OLD_ENGINE, POLICY].concat(), WIREGUARD_DEVICE));
    }

    #[test]
    fn problems_that_a_zone_for_tunnels_does_not_solve_are_named() {
        let problem = |table: &str, bridge: &str, transport| {
            find_problem(table, &[bridge.to_owned()], transport).map(|(problem, _)| problem)
        };
        let (encrypted, direct) = (MeshTransport::Encrypted, MeshTransport::Direct);
        assert_eq!(problem(OLD_ENGINE, "cl-1", encrypted), None);
        assert!(problem(OLD_ENGINE, "cl-2", encrypted).unwrap().contains("cl-2 is in no zone"));
        assert!(problem(OLD_ENGINE, "cl-1", direct).unwrap().contains("no policy"));
        assert_eq!(problem(&[OLD_ENGINE, POLICY].concat(), "cl-1", direct), None);
    }
}
