//! The mesh, which connects the containers of a project across hosts: routes to the subnets of other nodes, and
//! an nftables table.
//!
//! [`rules`] and [`routes`] compute both from the view (pure functions). This module compares the result with
//! the kernel and corrects differences, after each new view and periodically, because people and container
//! engines change rules as well. [`transport`] sets up tunnels where packets need more than routes.

mod conntrack;
mod diagnosis;
mod firewall;
mod firewalld;
mod hairpin;
mod kernel;
mod peers;
mod ping;
mod routes;
mod rules;
mod transport;
mod vxlan;
mod wireguard;

use crate::config::{Config, EdgeEvent};
use crate::limits::{MESH_RECONCILE_INTERVAL, MESH_RETRY_DELAY};
use crate::view::{ActiveView, EdgeView};
use kernel::KernelState;
use model::{MeshView, NodeId, bridge_name};
use std::sync::Arc;
use tokio::sync::watch;
use transport::TransportDriver;

pub use diagnosis::{Check, CheckResult, diagnose};
pub use kernel::{
    EncryptionError, MeshError, check_prerequisites, conflicting_route, remove, routes,
};
pub use peers::{Peer, peers, subnets_of};
pub use routes::{NextHop, next_hops, overlapping_route};
pub use rules::ruleset;
#[cfg(any(test, feature = "exercise"))]
pub use wireguard::exercise::datagram;
pub use wireguard::{KeyError, NewKey, new_key, read_key};

/// Keeps the kernel's rules and routes in line with the current view. An error is reported once, and so is the
/// recovery.
pub(crate) async fn maintain(
    config: Arc<Config>,
    mut views: watch::Receiver<Arc<ActiveView>>,
    applied_index: watch::Sender<u64>,
    error_sender: watch::Sender<Option<String>>,
) {
    let (mut kernel, mut transport) = (KernelState::default(), TransportDriver::default());
    let mut reported_error = None;
    let mut retry_delay = MESH_RETRY_DELAY;
    loop {
        let current = Arc::clone(&views.borrow_and_update());
        let result = match current.view.as_ref() {
            Some(view) => {
                // The rules alone decide which replicas receive new connections. How packets reach other hosts
                // is independent of this.
                let rules_applied = || {
                    applied_index.send_replace(current.index());
                };
                reconcile(&mut kernel, &mut transport, view, &config, rules_applied).await
            }
            None => Ok(()),
        };
        let error = result.err().map(|t| t.to_string());
        let delay = if error.is_some() { retry_delay } else { MESH_RECONCILE_INTERVAL };
        retry_delay = if error.is_some() {
            (retry_delay * 2).min(MESH_RECONCILE_INTERVAL)
        } else {
            MESH_RETRY_DELAY
        };
        if reported_error != error {
            match &error {
                Some(error) => config.report(&EdgeEvent::MeshFailed { error: error.clone() }),
                None => config.report(&EdgeEvent::MeshRecovered),
            }
            error_sender.send_replace(error.clone());
            reported_error = error;
        }
        if let Ok(Err(_)) = tokio::time::timeout(delay, views.changed()).await {
            return;
        }
    }
}

fn bridges(mesh: &MeshView, node: NodeId) -> Vec<String> {
    let here = mesh.networks.iter().filter_map(|network| network.subnets.get(&node));
    here.map(|subnet| bridge_name(mesh.mesh.subnet_number(*subnet))).collect()
}

async fn reconcile(
    kernel: &mut KernelState,
    transport: &mut TransportDriver,
    view: &EdgeView,
    config: &Config,
    rules_applied: impl FnOnce(),
) -> Result<(), MeshError> {
    let Some(mesh) = &view.mesh else {
        rules_applied();
        return Ok(());
    };
    kernel.load_rules(&ruleset(mesh, view.node, &view.nodes)).await?;
    rules_applied();
    if kernel.firewall.restore_forwarding(mesh.mesh.pool).await? {
        config.report(&EdgeEvent::FirewallFlushed);
    }
    kernel.accept_marked_packets().await?;
    kernel::enable_hairpin(&bridges(mesh, view.node)).await?;
    let transport_result = transport.apply(mesh, view, &config.mesh_key_file).await;
    let behind_router = transport_result.as_ref().ok().cloned().unwrap_or_default();
    let mut next_hops = next_hops(mesh, view.node, &view.nodes, &behind_router);
    if transport_result.is_err() {
        // Without the transport, traffic that must be encrypted has no route, and unencrypted routes stay as
        // they are.
        next_hops.retain(|_, hop| *hop == NextHop::Blackhole);
    }
    if !next_hops.is_empty() || transport_result.is_ok() {
        kernel.set_routes(&next_hops).await?;
    }
    kernel.delete_stale_flows(conntrack::allowed_replicas(mesh, view.node)).await?;
    transport_result?;
    firewalld::trust_tunnels().await
}
