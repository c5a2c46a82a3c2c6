//! State shared by all connections of a running edge, and how a new view takes effect.

use crate::clock::Clock;
use crate::config::{CertificatePair, Config, EdgeEvent};
use crate::control::{Link, PublishedPort};
use crate::ingress::backends::BackendPool;
use crate::ingress::counters::{Counters, increment};
use crate::ingress::http::{Challenges, HttpListeners, HttpRoutes};
use crate::ingress::peer;
use crate::ingress::peer_listener::PeerLimits;
use crate::ingress::port_listener::{PortListener, PortTarget};
use crate::ingress::worker::Worker;
use crate::limits::{
    CLIENT_SHARE_DIVISOR, MAX_UDP_FLOWS, MAX_UDP_FLOWS_PER_ADDRESS, REJECTION_LOG_INTERVAL,
    RESERVED_FILES, VIEW_FRESHNESS_PERIOD,
};
use crate::sockets::PortBinding;
use crate::sync::{ConcurrencyLimiter, Permit, lock};
use crate::view::{ActiveView, EdgeView};
use model::{NodeId, Time};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The ingress of a running edge.
#[derive(Debug)]
pub(crate) struct Ingress {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Clock,
    /// Runtime for accepting connections and for background tasks. Forwarding runs on the workers.
    pub(crate) main_runtime: Handle,
    pub(crate) workers: Vec<Worker>,
    pub(crate) view: watch::Sender<Arc<ActiveView>>,
    /// Time in milliseconds until which the view counts as current. `u64::MAX` if no daemon has ever connected.
    view_fresh_until: AtomicU64,
    /// Index of the last fully applied view, including the kernel's rules.
    pub(crate) applied_index: watch::Sender<u64>,
    pub(crate) peer_limits: PeerLimits,
    /// Connections from other edges to replicas on this node.
    pub(crate) for_peers: Counters,
    /// Connections rejected because a maximum was reached.
    pub(crate) rejected_connections: AtomicU64,
    /// Connections to the edge port that were not from a node of the cluster.
    pub(crate) rejected_peers: AtomicU64,
    peer_rejection_reported_at: AtomicU64,
    proxy_header_reported_at: AtomicU64,
    /// HTTP rules with their replicas, and the listeners of the shared HTTP ports.
    pub(crate) http_routes: HttpRoutes,
    pub(crate) challenges: Arc<Challenges>,
    pub(crate) http_listeners: HttpListeners,
    client_limiter: Arc<ConcurrencyLimiter<IpAddr>>,
    request_limiter: Arc<ConcurrencyLimiter<IpAddr>>,
    flow_limiter: Arc<ConcurrencyLimiter<IpAddr>>,
    /// Maximum of open connections.
    pub(crate) max_connections: usize,
    open_connections: Arc<AtomicUsize>,
    next_worker_index: AtomicUsize,
    backend_pools: Mutex<BTreeMap<PortBinding, Arc<BackendPool>>>,
    port_listeners: Mutex<BTreeMap<PortBinding, PortListener>>,
    memberships: Mutex<BTreeMap<NodeId, CancellationToken>>,
    unreachable_nodes: Mutex<BTreeSet<NodeId>>,
    /// Why the mesh cannot be applied to the kernel, if so.
    pub(crate) mesh_error: watch::Sender<Option<String>>,
}

impl Ingress {
    pub(crate) fn new(config: Config, workers: Vec<Worker>) -> Self {
        let max_connections =
            config.max_connections.min(affordable_connections(config.max_connections));
        Self {
            max_connections,
            client_limiter: Arc::new(ConcurrencyLimiter::new(
                usize::MAX,
                max_connections.div_ceil(CLIENT_SHARE_DIVISOR),
            )),
            request_limiter: Arc::new(ConcurrencyLimiter::new(
                max_connections,
                max_connections.div_ceil(CLIENT_SHARE_DIVISOR),
            )),
            flow_limiter: Arc::new(ConcurrencyLimiter::new(
                MAX_UDP_FLOWS,
                MAX_UDP_FLOWS_PER_ADDRESS,
            )),
            rejected_peers: AtomicU64::new(0),
            peer_rejection_reported_at: AtomicU64::new(0),
            proxy_header_reported_at: AtomicU64::new(0),
            config: Arc::new(config),
            clock: Clock::start(),
            main_runtime: Handle::current(),
            workers,
            view: watch::Sender::new(Arc::new(ActiveView::new(None))),
            view_fresh_until: AtomicU64::new(u64::MAX),
            applied_index: watch::Sender::new(0),
            peer_limits: PeerLimits::new(max_connections),
            for_peers: Counters::default(),
            rejected_connections: AtomicU64::new(0),
            http_routes: HttpRoutes::new(),
            challenges: Arc::default(),
            http_listeners: HttpListeners::default(),
            open_connections: Arc::default(),
            next_worker_index: AtomicUsize::new(0),
            backend_pools: Mutex::default(),
            port_listeners: Mutex::default(),
            memberships: Mutex::default(),
            unreachable_nodes: Mutex::default(),
            mesh_error: watch::Sender::new(None),
        }
    }

    /// Serves `view` from now on, unless it is older than the current one. Returns whether it was accepted.
    pub(crate) fn serve(self: &Arc<Self>, view: EdgeView) -> bool {
        // Locked until the end, so that views take effect one after the other.
        let mut port_listeners = lock(&self.port_listeners);
        let outdated = self.view.borrow().view.as_ref().is_some_and(|p| !view.replaces(p));
        if outdated {
            return false;
        }
        self.update_backend_pools(&view);
        self.challenges.update(&view, &self.config.http);
        let http_replicas = self.http_routes.update(&view);
        let replicas = http_replicas.clone().unwrap_or_default();
        self.workers.iter().for_each(|worker| worker.http_connections.set_serving(&replicas));
        self.update_memberships(&view);
        let (remotes, index) = (view.remote_edges(), view.index);
        self.view.send_replace(Arc::new(ActiveView::new(Some(view))));
        for (worker, worker_state) in self.workers.iter().enumerate() {
            for peer in worker_state.set_peers(&remotes) {
                worker_state.handle.spawn(peer::maintain(Arc::clone(self), worker, peer));
            }
        }
        let binds: BTreeSet<PortBinding> = lock(&self.backend_pools).keys().copied().collect();
        port_listeners.retain(|bind, _| binds.contains(bind));
        for bind in binds {
            port_listeners
                .entry(bind)
                .or_insert_with(|| PortListener::open(self, bind, PortTarget::Service));
        }
        self.http_listeners.set(self, http_replicas.is_some());
        if !self.config.manage_kernel {
            self.applied_index.send_replace(index);
        }
        true
    }

    /// A manager has confirmed that the view with this index is current.
    pub(crate) fn confirm(&self, index: u64) {
        if self.view.borrow().index() >= index {
            let until = self.clock.now() + VIEW_FRESHNESS_PERIOD;
            self.view_fresh_until.store(until.0, Ordering::Relaxed);
        }
    }

    /// Marks the view as possibly outdated until a manager confirms it.
    pub(crate) fn mark_view_stale(&self) {
        self.view_fresh_until.store(0, Ordering::Relaxed);
    }

    /// Returns whether the view counts as current.
    pub(crate) fn is_view_fresh(&self) -> bool {
        self.clock.now().0 <= self.view_fresh_until.load(Ordering::Relaxed)
    }

    /// Replaces the certificates of services. The HTTPS port opens when the first one is available.
    pub(crate) fn set_certificates(self: &Arc<Self>, certificates: &[CertificatePair]) {
        let any =
            self.config.http.install_certificates.as_ref().is_none_or(|take| take(certificates));
        self.http_listeners.set_has_certificate(self, any);
    }

    fn update_backend_pools(&self, view: &EdgeView) {
        let mut backend_pools = lock(&self.backend_pools);
        let mut old = std::mem::take(&mut *backend_pools);
        for route in view.ports() {
            let bind = PortBinding::from(route.port);
            let same = old.remove(&bind).filter(|pool| pool.belongs_to(route));
            let pool = same.unwrap_or_else(|| Arc::new(BackendPool::new(route)));
            pool.update(route);
            // Managers reject two services with the same port. If it happens anyway, the first one keeps it.
            backend_pools.entry(bind).or_insert(pool);
        }
    }

    fn update_memberships(&self, view: &EdgeView) {
        let nodes: BTreeSet<NodeId> = view.nodes.iter().map(|n| n.id).collect();
        lock(&self.memberships).retain(|node, admitted| {
            let stays = nodes.contains(node);
            if !stays {
                admitted.cancel();
            }
            stays
        });
    }

    /// Returns a token that is cancelled when `node` leaves the cluster. Call it only for current members.
    pub(crate) fn membership(&self, node: NodeId) -> CancellationToken {
        lock(&self.memberships).entry(node).or_default().clone()
    }

    /// Returns the replicas behind a published port.
    pub(crate) fn backend_pool(&self, bind: PortBinding) -> Option<Arc<BackendPool>> {
        lock(&self.backend_pools).get(&bind).cloned()
    }

    /// Returns the node that this edge runs on; 0, which no node has, before the first view.
    pub(crate) fn node(&self) -> NodeId {
        self.view.borrow().view.as_ref().map_or(NodeId(0), |p| p.node)
    }

    /// Returns the index of the worker for the next connection, in turn.
    pub(crate) fn next_worker(&self) -> usize {
        self.next_worker_index.fetch_add(1, Ordering::Relaxed) % self.workers.len()
    }

    /// Returns a permit for one more connection. If the maximum is reached, counts a rejected connection.
    pub(crate) fn connection_permit(&self) -> Option<ConnectionPermit> {
        if self.open_connections.fetch_add(1, Ordering::Relaxed) < self.max_connections {
            return Some(ConnectionPermit {
                _carried: OpenConnection(Arc::clone(&self.open_connections)),
                _client: None,
            });
        }
        self.open_connections.fetch_sub(1, Ordering::Relaxed);
        increment(&self.rejected_connections);
        None
    }

    /// Returns a permit for a client's connection, unless the client already has its share.
    pub(crate) fn client_permit(&self, client: IpAddr) -> Option<ConnectionPermit> {
        self.client_permit_from(client, self.connection_permit()?)
    }

    /// Charges an existing permit to `client`, unless the client already has its share. Trusted proxies have no
    /// share: they connect on behalf of many clients.
    pub(crate) fn client_permit_from(
        &self,
        client: IpAddr,
        permit: ConnectionPermit,
    ) -> Option<ConnectionPermit> {
        if self.is_trusted_proxy(client) {
            return Some(permit);
        }
        let Some(client) = self.client_limiter.try_acquire(client_key(client)) else {
            increment(&self.rejected_connections);
            return None;
        };
        Some(ConnectionPermit { _client: Some(client), ..permit })
    }

    /// Returns a permit for a client's HTTP request, unless the client already has its share. Over HTTP/2, one
    /// connection can carry many requests.
    pub(crate) fn request_permit(&self, client: IpAddr) -> Option<Permit<IpAddr>> {
        self.request_limiter.try_acquire(client_key(client))
    }

    /// Returns whether connections from `address` begin with a PROXY header.
    pub(crate) fn sends_proxy_header(&self, address: IpAddr) -> bool {
        self.config.proxied_from.iter().any(|source| source.contains(address))
    }

    /// Returns whether HTTP requests from `address` name the client in their headers.
    pub(crate) fn is_trusted_proxy(&self, address: IpAddr) -> bool {
        self.config.forwarded_from.iter().any(|source| source.contains(address))
    }

    /// Returns a permit for a client's UDP flow. It counts against the limits of flows and of connections.
    pub(crate) fn flow_permit(&self, client: IpAddr) -> Option<ConnectionPermit> {
        let Some(client) = self.flow_limiter.try_acquire(client_key(client)) else {
            increment(&self.rejected_connections);
            return None;
        };
        let permit = self.connection_permit()?;
        Some(ConnectionPermit { _client: Some(client), ..permit })
    }

    /// Returns the number of open connections.
    pub(crate) fn open_connections(&self) -> usize {
        self.open_connections.load(Ordering::Relaxed)
    }

    pub(crate) fn link_down(&self, node: NodeId, error: &str) {
        let now = self.clock.now();
        for pool in lock(&self.backend_pools).values() {
            pool.node_failed(now, node);
        }
        self.http_routes.for_each_pool(|pool| pool.node_failed(now, node));
        if lock(&self.unreachable_nodes).insert(node) {
            self.report(&EdgeEvent::LinkDown { node, error: error.into() });
        }
    }

    pub(crate) fn link_up(&self, node: NodeId) {
        let was_down = lock(&self.unreachable_nodes).remove(&node);
        let update = if was_down { BackendPool::node_back } else { BackendPool::node_cleared };
        for pool in lock(&self.backend_pools).values() {
            update(pool, node);
        }
        self.http_routes.for_each_pool(|pool| update(pool, node));
        if was_down {
            self.report(&EdgeEvent::LinkUp { node });
        }
    }

    /// Counts and reports a rejected connection to the edge port.
    pub(crate) fn report_rejected_peer(&self, from: SocketAddr, error: String) {
        increment(&self.rejected_peers);
        self.report_rarely(
            &self.peer_rejection_reported_at,
            &EdgeEvent::PeerRejected { from, error },
        );
    }

    /// Reports a load balancer's connection that did not begin with a valid PROXY header.
    pub(crate) fn report_invalid_proxy_header(&self, from: SocketAddr, error: String) {
        self.report_rarely(
            &self.proxy_header_reported_at,
            &EdgeEvent::InvalidProxyHeader { from, error },
        );
    }

    /// Reports an event that outsiders can cause at will, at most once per [`REJECTION_LOG_INTERVAL`].
    fn report_rarely(&self, last: &AtomicU64, remark: &EdgeEvent) {
        let now = self.clock.now();
        if now.since(Time(last.load(Ordering::Relaxed))) >= REJECTION_LOG_INTERVAL {
            last.store(now.millis(), Ordering::Relaxed);
            self.report(remark);
        }
    }

    pub(crate) fn report(&self, remark: &EdgeEvent) {
        self.config.report(remark);
    }

    /// Closes all published and shared ports. HTTP clients are asked to reconnect elsewhere.
    pub(crate) fn close_listeners(&self) {
        lock(&self.port_listeners).clear();
        self.http_listeners.close();
        self.http_routes.shutting_down.cancel();
    }

    /// Returns the status of all published ports.
    pub(crate) fn ports(&self) -> Vec<PublishedPort> {
        let now = self.clock.now();
        let port_listeners = lock(&self.port_listeners);
        let port = |(bind, pool): (&PortBinding, &Arc<BackendPool>)| PublishedPort {
            bind: *bind,
            project: pool.project.clone(),
            service: pool.service.clone(),
            state: port_listeners.get(bind).map(PortListener::state).unwrap_or_default(),
            ejected: pool.ejected(now),
            counts: pool.counters.counts(),
        };
        lock(&self.backend_pools).iter().map(port).collect()
    }

    /// Returns the status of the links to the nodes with replicas.
    pub(crate) fn links(&self) -> Vec<Link> {
        let mut links = BTreeMap::new();
        for peer in self.workers.iter().flat_map(Worker::peers) {
            *links.entry(peer.node).or_insert(true) &= peer.reachable();
        }
        links.into_iter().map(|(node, reachable)| Link { node, reachable }).collect()
    }
}

/// Permit for one open connection, released when dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    _carried: OpenConnection,
    _client: Option<Permit<IpAddr>>,
}

#[derive(Debug)]
struct OpenConnection(Arc<AtomicUsize>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the key under which a client is counted: its IPv4 address, or the /64 network of its IPv6 address,
/// since a host can use all addresses of that network.
fn client_key(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// Raises the process's limit of open files as far as necessary and allowed. Returns how many connections it
/// suffices for, with two file descriptors each.
pub fn affordable_connections(wanted: usize) -> usize {
    let needed = 2 * wanted as u64 + RESERVED_FILES;
    let limit = getrlimit(Resource::Nofile);
    let max_connections = limit.maximum.unwrap_or(u64::MAX);
    let mut files = limit.current.unwrap_or(u64::MAX);
    if files < needed {
        let raised = Rlimit { current: Some(needed.min(max_connections)), maximum: limit.maximum };
        if setrlimit(Resource::Nofile, raised).is_ok() {
            files = needed.min(max_connections);
        }
    }
    // With a very low limit, most files still go to connections.
    (files.saturating_sub(RESERVED_FILES.min(files / 4)) / 2).max(1) as usize
}
