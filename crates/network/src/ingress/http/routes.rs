//! The HTTP routes in effect, shared by all workers.

use crate::control::HttpRouteStatus;
use crate::ingress::backends::BackendPool;
use crate::ingress::http::counters::RequestCounters;
use crate::ingress::http::request_target::RequestTarget;
use crate::ingress::http::router::Router;
use crate::view::EdgeView;
use hyper::header::HeaderValue;
use model::{HttpMatch, HttpRoute, ProjectName, ServiceName, TaskId, Time};
use rustls::crypto::ring;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use tokio_util::sync::CancellationToken;

/// An HTTP route with its replicas and counters.
#[derive(Debug)]
pub(crate) struct ActiveRoute {
    pub(crate) port: u16,
    pub(crate) pool: Arc<BackendPool>,
    pub(crate) request_counters: RequestCounters,
}

/// What a rule asks for regarding HTTPS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HttpsPolicy {
    /// Plain HTTP requests are always redirected.
    pub(crate) redirect: bool,
    /// Plain HTTP requests are redirected while their host has a valid certificate.
    pub(crate) redirect_if_certified: bool,
    /// `max-age` of `Strict-Transport-Security`.
    pub(crate) hsts_seconds: Option<u32>,
}

impl HttpsPolicy {
    fn of(route: &HttpRoute, rule: &HttpMatch) -> Self {
        let hsts = route.https.hsts.iter().find(|(matches, _)| matches == rule);
        Self {
            redirect: route.https_redirects.contains(rule),
            redirect_if_certified: route.https.redirects_if_certified.contains(rule),
            hsts_seconds: hsts.map(|(_, seconds)| *seconds),
        }
    }
}

#[derive(Debug, Default)]
struct RoutingTable {
    router: Router,
    routes: Vec<Arc<ActiveRoute>>,
    /// For each rule of the router: the index of its route, and its policy.
    rules: Vec<(usize, HttpsPolicy)>,
}

/// HTTP state shared by all requests.
#[derive(Debug)]
pub(crate) struct HttpRoutes {
    snapshot: RwLock<Arc<RoutingTable>>,
    /// Random first half of request IDs, which distinguishes them from those of other edges.
    id_prefix: u64,
    next_request_id: AtomicU64,
    /// Cancelled at shutdown: clients reconnect elsewhere once their requests are done.
    pub(crate) shutting_down: CancellationToken,
}

impl HttpRoutes {
    pub(crate) fn new() -> Self {
        let mut id_prefix = [0; 8];
        // Without randomness, IDs still distinguish the requests of this edge. They are not secret.
        let _ = ring::default_provider().secure_random.fill(&mut id_prefix);
        Self {
            snapshot: RwLock::default(),
            id_prefix: u64::from_ne_bytes(id_prefix),
            next_request_id: AtomicU64::new(0),
            shutting_down: CancellationToken::new(),
        }
    }

    /// Applies the HTTP routes of `view`. Routes that stay keep their counters. Returns the replicas that
    /// accept requests, or `None` if there is no route.
    pub(crate) fn update(&self, view: &EdgeView) -> Option<BTreeSet<TaskId>> {
        let old = self.snapshot();
        let mut existing: BTreeMap<(&ProjectName, &ServiceName, u16), &Arc<ActiveRoute>> = old
            .routes
            .iter()
            .map(|route| ((&route.pool.project, &route.pool.service, route.port), route))
            .collect();
        let mut routes = Vec::new();
        for route in view.http_routes.iter() {
            let active =
                existing.remove(&(&route.project, &route.service, route.port)).map(Arc::clone);
            let active = active.unwrap_or_else(|| {
                let pool = BackendPool::for_service(route.project.clone(), route.service.clone());
                Arc::new(ActiveRoute {
                    port: route.port,
                    pool: Arc::new(pool),
                    request_counters: RequestCounters::default(),
                })
            });
            active.pool.update_backends(&route.backends, route.port);
            active.pool.set_unavailable(route.unavailable);
            routes.push(active);
        }
        let rules_of_routes = view.http_routes.iter().enumerate();
        let rules_of_routes = rules_of_routes.flat_map(|(i, route)| {
            route.matches.iter().map(move |rule| (rule, (i, HttpsPolicy::of(route, rule))))
        });
        let (matches, rules): (Vec<_>, Vec<_>) = rules_of_routes.unzip();
        let router = Router::new(matches.into_iter().zip(0..));
        let snapshot = RoutingTable { router, routes, rules };
        *self.snapshot.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(snapshot);
        let backends = view.http_routes.iter().flat_map(|route| &route.backends);
        let serving = backends.filter(|b| b.accepts_connections).map(|b| b.task).collect();
        (!view.http_routes.is_empty()).then_some(serving)
    }

    /// Returns the route of a request, and the policy of its rule.
    pub(crate) fn route(&self, target: &RequestTarget) -> Option<(Arc<ActiveRoute>, HttpsPolicy)> {
        let snapshot = self.snapshot();
        let rule = snapshot.router.route(target.host.as_deref(), &target.path)?;
        let &(route, policy) = snapshot.rules.get(rule)?;
        Some((Arc::clone(snapshot.routes.get(route)?), policy))
    }

    /// Calls `action` for the replicas of each route.
    pub(crate) fn for_each_pool(&self, mut action: impl FnMut(&BackendPool)) {
        self.snapshot().routes.iter().for_each(|route| action(&route.pool));
    }

    /// Returns a unique request ID.
    pub(crate) fn new_request_id(&self) -> HeaderValue {
        let next_request_id = self.next_request_id.fetch_add(1, Ordering::Relaxed);
        let text = format!("{:016x}{next_request_id:016x}", self.id_prefix);
        HeaderValue::from_str(&text).expect("hexadecimal digits are a valid header value")
    }

    /// Returns the status of all routes.
    pub(crate) fn status(&self, now: Time) -> Vec<HttpRouteStatus> {
        let route = |route: &Arc<ActiveRoute>| HttpRouteStatus {
            project: route.pool.project.clone(),
            service: route.pool.service.clone(),
            port: route.port,
            ejected: route.pool.ejected(now),
            counts: route.pool.counters.counts(),
            http: route.request_counters.counts(),
        };
        self.snapshot().routes.iter().map(route).collect()
    }

    fn snapshot(&self) -> Arc<RoutingTable> {
        Arc::clone(&self.snapshot.read().unwrap_or_else(PoisonError::into_inner))
    }
}
