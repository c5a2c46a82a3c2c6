//! The edge process: serves published ports from the last view it received, with or without a daemon.

use crate::config::Config;
use crate::data_dir::{self, DataDir};
use crate::edge::certificates;
use anyhow::Context;
use identity::{Peer, Tls as NodeTls, server_name};
use network::{Edge, EdgeEvent, IdentityFiles, PortBinding, Security, Tls};
use std::net::SocketAddr;
use std::sync::{Arc, RwLock};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

/// How long open connections may last after SIGTERM.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The same while the host shuts down. Its containers have already stopped, and the connections would only
/// delay the reboot.
const SHUTDOWN_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until SIGTERM, or until the data directory is removed, because then no daemon can reach this process.
pub(crate) async fn run(config: Config) -> anyhow::Result<()> {
    let data_dir = DataDir::open(&config.data_dir)?;
    let security =
        if config.ingress.plain { Security::Plain } else { Security::Tls(tls(&data_dir)) };
    let mut edge = network::Config::new(config.edge_listen, &data_dir.edge(), security);
    edge.mesh_key_file = data_dir.mesh_key();
    edge.version = env!("CARGO_PKG_VERSION").into();
    edge.on_event = Box::new(log_event);
    edge.proxied_from = config.ingress.proxied_from.iter().map(|source| source.0).collect();
    edge.forwarded_from = config.ingress.forwarded_from.iter().map(|source| source.0).collect();
    edge.http.http = bind(config.ingress.http);
    edge.http.https = bind(config.ingress.https);
    edge.http.timeouts.idle = config.ingress.http_idle_timeout();
    let certificates = certificates::watch(config.ingress.certificates.clone());
    edge.http.certificates = Some(Arc::clone(&certificates) as _);
    let store = Arc::clone(&certificates);
    edge.http.has_valid_certificate = Some(Arc::new(move |host| store.has_valid_certificate(host)));
    edge.http.challenge_certificate = Some(|challenge| {
        identity::challenge_certificate(&challenge.host, &challenge.key_authorization)
            .inspect_err(|error| warn!(%error, "cannot answer a TLS-ALPN-01 challenge"))
            .ok()
    });
    edge.http.install_certificates =
        Some(Arc::new(move |pairs| certificates.set_service_certificates(pairs)));
    info!(address = %config.edge_listen, "edge started");
    let mut term = signal(SignalKind::terminate())?;
    let edge = Edge::start(edge).await.context("failed to start the edge")?;
    // `clusterd uninstall` stops the edge by its process ID. The edge also serves if the disk is full.
    let (pid, number) = (data_dir.edge().join("edge.pid"), std::process::id().to_string());
    if let Err(error) = data_dir::write_atomically(&pid, number.as_bytes(), 0o600) {
        warn!(error = format!("{error:#}"), "failed to save the edge's process ID");
    }
    tokio::select! {
        _ = term.recv() => {}
        () = edge.orphaned() => warn!("the data directory was removed or belongs to another edge; stopping"),
    }
    let first = std::fs::read_to_string("/proc/1/comm").unwrap_or_default();
    edge.drain(drain_timeout(&first)).await;
    Ok(())
}

/// Returns the drain timeout, given the name of process 1. After systemd has stopped all services, that
/// process is `systemd-shutdown`, which kills the remaining ones. The kernel truncates the name to 15 bytes.
fn drain_timeout(first: &str) -> Duration {
    if first.trim_end() == "systemd-shutdow" { SHUTDOWN_DRAIN_TIMEOUT } else { DRAIN_TIMEOUT }
}

/// Converts an address. `0.0.0.0` and `::` mean all addresses of the host, as for published ports.
fn bind(address: SocketAddr) -> PortBinding {
    let one = Some(address.ip()).filter(|ip| !ip.is_unspecified());
    PortBinding::tcp(address.port(), one)
}

/// Returns the configuration for mutual TLS with the node's certificate. The daemon triggers a reload after a
/// renewal.
fn tls(data_dir: &DataDir) -> Tls {
    let current: Arc<RwLock<Option<Arc<NodeTls>>>> = Arc::default();
    let files = IdentityFiles {
        certificate: data_dir.certificate(),
        key: data_dir.key(),
        authority: data_dir.authority(),
    };
    if let Ok(loaded) = load(&files) {
        *current.write().expect("no panic while held") = Some(Arc::new(loaded));
    }
    let get = |current: &Arc<RwLock<Option<Arc<NodeTls>>>>| {
        current.read().expect("no panic while held").clone()
    };
    let (server, client, reload) = (Arc::clone(&current), Arc::clone(&current), current);
    Tls {
        server: Box::new(move || get(&server).map(|tls| tls.edge_server_config())),
        client: Box::new(move || get(&client).map(|tls| tls.edge_client_config())),
        name: Box::new(server_name),
        holder: Box::new(|chain| match Peer::from_chain(Some(chain)) {
            Ok(Some(Peer::Node { id, cluster, .. })) => Some((cluster, id)),
            _ => None,
        }),
        reload: Box::new(move |files| {
            let loaded = load(files).map_err(|e| format!("{e:#}"))?;
            *reload.write().expect("no panic while held") = Some(Arc::new(loaded));
            Ok(())
        }),
    }
}

fn load(files: &IdentityFiles) -> anyhow::Result<NodeTls> {
    let read = |path: &std::path::Path| {
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
    };
    Ok(NodeTls::new(&read(&files.certificate)?, &read(&files.key)?, &read(&files.authority)?)?)
}

fn log_event(remark: &EdgeEvent) {
    match remark {
        EdgeEvent::PortListening { bind } => info!(port = bind.port, "listening on published port"),
        EdgeEvent::LinkUp { node } => info!(node = node.0, "edge link up"),
        EdgeEvent::LinkDown { node, error } => info!(node = node.0, %error, "edge link down"),
        EdgeEvent::ReplicaEjected { task, error } => {
            info!(%task, %error, "replica removed from load balancing: it accepts no connections");
        }
        EdgeEvent::PortBindFailed { bind, error } => {
            warn!(port = bind.port, %error, "failed to listen on published port");
        }
        EdgeEvent::EdgePortBindFailed { address, error } => {
            warn!(%address, %error, "failed to listen on the edge port; other nodes cannot reach replicas on this one");
        }
        EdgeEvent::EdgePortListening { address } => info!(%address, "listening on the edge port"),
        EdgeEvent::ViewUnreadable { error } => warn!(%error, "failed to read the saved view"),
        EdgeEvent::ViewNotSaved { error } => warn!(%error, "failed to save the view"),
        EdgeEvent::MeshFailed { error } => {
            warn!(%error, "failed to set up the container network; retrying");
        }
        EdgeEvent::MeshRecovered => info!("container network restored"),
        EdgeEvent::FirewallFlushed => warn!(
            "the Docker Engine's firewall rules were removed, for example by `iptables -F`; restored forwarding for \
             the cluster's containers; for other containers, restart the engine"
        ),
        EdgeEvent::DnsBindFailed { gateway, error } => {
            warn!(%gateway, %error, "failed to start the DNS server for containers; retrying");
        }
        EdgeEvent::InvalidProxyHeader { from, error } => {
            warn!(%from, %error, "connection from an address in `ingress.proxied_from` rejected: no PROXY header");
        }
        EdgeEvent::PeerRejected { from, error } => {
            warn!(%from, %error, "connection to the edge port rejected");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drains_briefly_only_during_host_shutdown() {
        assert_eq!(drain_timeout("systemd-shutdow\n"), SHUTDOWN_DRAIN_TIMEOUT);
        for first in ["systemd\n", "init\n", ""] {
            assert_eq!(drain_timeout(first), DRAIN_TIMEOUT, "{first:?}");
        }
    }
}
