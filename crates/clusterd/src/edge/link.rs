//! The daemon's side of the edge: starts the process if none responds, sends it views and certificates, and
//! reads its status.

use crate::edge::http_metrics::HttpMetrics;
use crate::node::NodeContext;
use crate::node::manager_client::fetch_content;
use crate::task_group::TaskGroup;
use model::{CertificateIds, ContentId, NodeView, Protocol};
use network::limits::CONFIRM_INTERVAL;
use network::{CertificatePair, EdgeClient, EdgeStatus, EdgeView, IdentityFiles};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{error, info, warn};

/// Time without a response after which an edge is started.
const START_DELAY: Duration = Duration::from_millis(300);
/// Delay between attempts to start the edge or to fetch certificates.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The daemon's connection to the edge of this host.
pub(crate) struct EdgeLink {
    feed: EdgeClient,
}

impl EdgeLink {
    /// Keeps an edge running and sends it every new view.
    pub(crate) fn start(
        node: &Arc<NodeContext>,
        views: watch::Receiver<Option<Arc<NodeView>>>,
        tasks: &TaskGroup,
    ) -> Arc<Self> {
        let link =
            Arc::new(Self { feed: EdgeClient::start(node.data_dir.edge().join("edge.sock")) });
        link.reload_identity(node);
        tasks.spawn(Arc::clone(&link).keep_running(Arc::clone(node)));
        tasks.spawn(Arc::clone(&link).feed_certificates(Arc::clone(node), views.clone()));
        tasks.spawn(Arc::clone(&link).feed_views(views));
        tasks.spawn(track_applied_view(link.feed.applied_index(), Arc::clone(node)));
        tasks.spawn(Arc::clone(&link).forward_confirmations(node.confirmed_view.subscribe()));
        link
    }

    /// Tells the edge to reload the node's certificate.
    pub(crate) fn reload_identity(&self, node: &NodeContext) {
        self.feed.reload_identity(IdentityFiles {
            certificate: node.data_dir.certificate(),
            key: node.data_dir.key(),
            authority: node.data_dir.authority(),
        });
    }

    /// Returns the published ports that another process occupies on this host.
    pub(crate) fn busy_ports(&self) -> BTreeSet<u16> {
        self.status().map(|s| s.busy_ports()).unwrap_or_default()
    }

    /// Returns the error that affects the container network, if there is one.
    pub(crate) fn mesh_trouble(&self) -> Option<String> {
        match self.status() {
            Some(status) => status.mesh_error,
            None => Some("the edge does not respond".to_owned()),
        }
    }

    fn status(&self) -> Option<EdgeStatus> {
        self.feed.state().borrow().status.clone()
    }

    async fn keep_running(self: Arc<Self>, node: Arc<NodeContext>) {
        let mut state = self.feed.state();
        while state.wait_for(|state| state.status.is_none()).await.is_ok() {
            tokio::time::sleep(START_DELAY).await;
            if self.status().is_some() {
                continue;
            }
            match start_process(node.config.file.as_deref()) {
                Ok(process) => info!(process, "edge started"),
                Err(error) => error!(%error, "failed to start the edge"),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn feed_views(self: Arc<Self>, mut views: watch::Receiver<Option<Arc<NodeView>>>) {
        loop {
            if let Some(view) = views.borrow_and_update().as_ref() {
                self.feed.serve(EdgeView::from(&**view));
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Forwards the managers' confirmations that the latest view is up to date.
    async fn forward_confirmations(self: Arc<Self>, mut newest: watch::Receiver<u64>) {
        while newest.changed().await.is_ok() {
            self.feed.confirm(*newest.borrow_and_update());
            tokio::time::sleep(CONFIRM_INTERVAL).await;
        }
    }

    /// Sends the edge the certificates of services. They are fetched from managers and kept in memory only.
    /// Until all certificates of a new view are available, the edge keeps the old ones.
    async fn feed_certificates(
        self: Arc<Self>,
        node: Arc<NodeContext>,
        mut views: watch::Receiver<Option<Arc<NodeView>>>,
    ) {
        let mut contents: BTreeMap<ContentId, String> = BTreeMap::new();
        let mut sent: Option<Vec<CertificatePair>> = None;
        let mut logged_error = None;
        loop {
            let wanted = views.borrow_and_update().as_ref().map(|view| certificate_ids(view));
            let Some(wanted) = wanted else {
                if views.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let ids: BTreeSet<&ContentId> =
                wanted.iter().flat_map(|ids| [&ids.certificate, &ids.key]).collect();
            contents.retain(|id, _| ids.contains(id));
            let fetch_error = fetch_missing(&node, &ids, &mut contents).await.err();
            let pair = |ids: &CertificateIds| {
                let (chain, key) = contents.get(&ids.certificate).zip(contents.get(&ids.key))?;
                Some(CertificatePair { chain: chain.clone(), key: key.clone() })
            };
            let pairs: Vec<CertificatePair> = wanted.iter().filter_map(pair).collect();
            // An edge that outlived the previous daemon still has certificates. It keeps them while no
            // manager can be reached.
            let first = sent.is_none() && !pairs.is_empty();
            if (fetch_error.is_none() || first) && sent.as_ref() != Some(&pairs) {
                self.feed.set_certificates(pairs.clone());
                sent = Some(pairs);
            }
            if let Some(error) = &fetch_error
                && logged_error != fetch_error
            {
                warn!(%error, "failed to fetch a service's certificate; retrying");
            }
            logged_error.clone_from(&fetch_error);
            let wait = if fetch_error.is_some() { RETRY_INTERVAL } else { Duration::MAX };
            if let Ok(Err(_)) = tokio::time::timeout(wait, views.changed()).await {
                return;
            }
        }
    }

    /// Returns the HTTP requests that the edge has answered, by service. `None` while it does not answer.
    pub(crate) fn request_counts(&self) -> Option<api::v1::RequestCounts> {
        let mut counts = api::v1::RequestCounts::default();
        for route in self.status()?.http_routes {
            let service = format!("{}/{}", route.project, route.service);
            *counts.by_service.entry(service).or_default() +=
                route.http.classes.iter().sum::<u64>();
        }
        Some(counts)
    }

    /// Registers the edge's metrics.
    pub(crate) fn register_metrics(&self, registry: &mut Registry) {
        let Some(status) = self.status() else { return };
        registry.register_collector(Box::new(HttpMetrics(status.http_routes)));
        let open: Family<PortLabels, Gauge> = Family::default();
        let unanswered: Family<PortLabels, Gauge> = Family::default();
        for port in &status.ports {
            let labels = PortLabels {
                project: port.project.to_string(),
                service: port.service.to_string(),
                port: u32::from(port.bind.port),
                protocol: if port.bind.protocol == Protocol::Udp { "udp" } else { "tcp" },
            };
            open.get_or_create(&labels).set(port.counts.open as i64);
            unanswered.get_or_create(&labels).set(port.counts.unanswered as i64);
        }
        registry.register(
            "ingress_connections_open",
            "Connections carried for a published port",
            open,
        );
        registry.register(
            "ingress_connections_unanswered",
            "Connections that no replica took",
            unanswered,
        );
    }
}

/// Records which view the edge has applied.
async fn track_applied_view(mut settled: watch::Receiver<u64>, node: Arc<NodeContext>) {
    while settled.changed().await.is_ok() {
        let applied_view = *settled.borrow_and_update();
        node.applied_index.send_modify(|applied| applied.applied_view = applied_view);
    }
}

/// Returns the certificates that a view refers to.
fn certificate_ids(view: &NodeView) -> BTreeSet<CertificateIds> {
    view.http_routes.iter().flat_map(|site| site.certificates.iter().cloned()).collect()
}

/// Fetches the missing certificates. After an error it continues with the others, and returns the last error.
async fn fetch_missing(
    node: &NodeContext,
    ids: &BTreeSet<&ContentId>,
    contents: &mut BTreeMap<ContentId, String>,
) -> Result<(), String> {
    let missing: Vec<&ContentId> =
        ids.iter().copied().filter(|id| !contents.contains_key(id)).collect();
    let mut outcome = Ok(());
    for id in missing {
        match fetch_content(node, id).await {
            Ok(content) => {
                contents.insert(id.clone(), String::from_utf8_lossy(&content).into_owned());
            }
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PortLabels {
    project: String,
    service: String,
    port: u32,
    protocol: &'static str,
}

/// Starts the edge in a process group of its own, so that it outlives the daemon.
fn start_process(config: Option<&Path>) -> std::io::Result<u32> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("clusterd").arg("edge").stdin(Stdio::null()).process_group(0);
    if let Some(config) = config {
        command.arg("--config").arg(config);
    }
    let mut child = command.spawn()?;
    let process = child.id();
    // Reaps the process if it exits while the daemon runs.
    std::thread::spawn(move || child.wait());
    Ok(process)
}
