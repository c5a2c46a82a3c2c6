//! HTTP routing: the rules of services, and the routes that the edges derive from them.

use crate::{
    AutoTls, Backend, ContentId, ProjectName, Refusal, RouteHttps, SecretRef, ServiceName,
    ServiceSpec, State, Task, TaskState,
    limits::{HTTP_PORT, HTTPS_PORT},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// Host and path of the requests that a rule matches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HttpMatch {
    /// Host name in lower case, `*.` and a domain for all hosts below it, or `None` for every host.
    pub host: Option<String>,
    /// Path prefix; only whole segments match, `/` matches everything.
    pub path: String,
}

impl fmt::Display for HttpMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host.as_deref().unwrap_or("*"), self.path)
    }
}

/// Routes matching requests to a container port of the service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HttpRule {
    /// The matching requests.
    pub matches: HttpMatch,
    /// Container port.
    pub port: u16,
    /// Certificate for the rule's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<HttpTls>,
    /// The cluster obtains the certificate. Never set together with `tls`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_tls: Option<AutoTls>,
    /// `max-age` of the header `Strict-Transport-Security` (RFC 6797).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsts_seconds: Option<u32>,
}

/// A TLS certificate, stored as two secrets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HttpTls {
    /// Certificate chain, PEM, leaf first.
    pub certificate: SecretRef,
    /// Private key, PEM.
    pub key: SecretRef,
    /// Redirect plain HTTP requests to HTTPS.
    pub redirect: bool,
}

/// Versions of the two secrets of a certificate, with which an edge requests their content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CertificateIds {
    /// The certificate chain.
    pub certificate: ContentId,
    /// The private key.
    pub key: ContentId,
}

/// A container port that serves HTTP requests, with the replicas behind it. The same on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRoute {
    /// The project.
    pub project: ProjectName,
    /// The service.
    pub service: ServiceName,
    /// Container port of the current generation.
    pub port: u16,
    /// The matching requests.
    pub matches: Vec<HttpMatch>,
    /// Those of `matches` for which plain HTTP requests are redirected to HTTPS.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "secured")]
    pub https_redirects: Vec<HttpMatch>,
    /// Versions of the certificates for its hosts, without their content.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateIds>,
    /// Challenges, HSTS, and redirects that depend on a certificate. Missing in views from older releases.
    #[serde(default, skip_serializing_if = "RouteHttps::is_empty")]
    pub https: RouteHttps,
    /// Replicas that accept requests or still process some, each with its own `target_port`.
    pub backends: Vec<Backend>,
    /// No replica is running, starting or being replaced, so new connections fail at once instead of waiting for
    /// one. Missing in views from older releases.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unavailable: bool,
}

impl HttpRule {
    /// A rule without a certificate of its own.
    pub fn plain(matches: HttpMatch, port: u16) -> Self {
        Self { matches, port, tls: None, auto_tls: None, hsts_seconds: None }
    }
}

impl HttpTls {
    /// Versions of the two secrets.
    pub fn ids(&self) -> CertificateIds {
        CertificateIds { certificate: self.certificate.id(), key: self.key.id() }
    }
}

impl ServiceSpec {
    /// Container port with which this generation serves what another generation serves at `port` for
    /// `matches`: the port of the same rule, else the same port if a rule has it.
    fn http_target_port(&self, matches: &[HttpMatch], port: u16) -> Option<u16> {
        let same = self.http.iter().find(|rule| matches.contains(&rule.matches));
        same.or_else(|| self.http.iter().find(|rule| rule.port == port)).map(|rule| rule.port)
    }
}

impl State {
    /// HTTP routes with the replicas behind them.
    pub(crate) fn http_routes(&self) -> Vec<HttpRoute> {
        let mut sites = Vec::new();
        for service in self.services_with_connections() {
            let served = self.has_serving_replica(service.id);
            let mut ports: BTreeMap<u16, Vec<&HttpRule>> = BTreeMap::new();
            for rule in &service.spec().http {
                ports.entry(rule.port).or_default().push(rule);
            }
            sites.extend(ports.into_iter().map(|(port, rules)| {
                let matches: Vec<HttpMatch> = rules.iter().map(|r| r.matches.clone()).collect();
                let secured = rules.iter().filter(|r| r.tls.as_ref().is_some_and(|t| t.redirect));
                let ids = rules.iter().filter_map(|r| self.certificate_ids(r));
                HttpRoute {
                    https_redirects: secured.map(|r| r.matches.clone()).collect(),
                    certificates: ids.collect::<BTreeSet<_>>().into_iter().collect(),
                    https: self.route_https(&rules),
                    project: service.project.clone(),
                    service: service.name.clone(),
                    port,
                    backends: self
                        .tasks_of(service.id)
                        .filter_map(|task| {
                            let spec = service.spec_at(task.generation);
                            self.http_backend(task, spec.http_target_port(&matches, port)?, served)
                        })
                        .collect(),
                    matches,
                    unavailable: !self.expects_replica(service),
                }
            }));
        }
        sites
    }

    fn http_backend(&self, task: &Task, target: u16, served: bool) -> Option<Backend> {
        let node = self.nodes.get(&task.node)?;
        let holds_requests = matches!(task.state, TaskState::Running | TaskState::Stopping);
        let address = task.address.filter(|_| holds_requests)?;
        Some(Backend {
            task: task.id,
            node: node.id,
            address,
            target_port: Some(target),
            proxy_protocol: false,
            accepts_connections: self.accepts_connections(task, served),
        })
    }

    /// Ports on which the nodes route HTTP requests to services. Default ports apply if no node, or not every
    /// node, has reported its own.
    fn shared_ports(&self) -> BTreeSet<u16> {
        let usual = [HTTP_PORT, HTTPS_PORT];
        let silent = self.nodes.is_empty()
            || self.nodes.values().any(|node| node.info.http_ports.is_empty());
        let reported = self.nodes.values().flat_map(|node| node.info.http_ports.iter().copied());
        reported.chain(usual.into_iter().filter(|_| silent)).collect()
    }

    /// Refuses a deploy if another service has the same HTTP rule, or if a service publishes a port that the
    /// cluster uses for HTTP routing.
    pub(crate) fn check_http_rules(
        &self,
        project: &ProjectName,
        services: &BTreeMap<ServiceName, Arc<ServiceSpec>>,
    ) -> Result<(), Refusal> {
        let others = self.services.values().filter(|s| !s.removing && s.project != *project);
        let others = others.map(|s| (s.full_name(), &**s.spec(), false));
        let own = services.iter().map(|(name, spec)| (format!("{project}/{name}"), &**spec, true));
        let mut taken: BTreeMap<&HttpMatch, String> = BTreeMap::new();
        let mut routed: Option<(String, bool)> = None;
        let mut published: Option<(u16, String, bool)> = None;
        let shared_ports = self.shared_ports();
        // Existing conflicts between other projects do not affect this deploy; only conflicts that involve it
        // do.
        for (name, spec, own) in others.chain(own) {
            for rule in &spec.http {
                if let Some(taken_by) = taken.insert(&rule.matches, name.clone()).filter(|_| own) {
                    let rule = rule.matches.to_string();
                    return Err(Refusal::HttpRuleTaken { rule, wanted_by: name, taken_by });
                }
                routed = Some((name.clone(), own));
            }
            let shared = spec.ports.iter().find(|p| {
                p.protocol == crate::Protocol::Tcp && shared_ports.contains(&p.published)
            });
            if let Some(port) = shared {
                published = Some((port.published, name, own));
            }
        }
        match (published, routed) {
            (Some((port, published_by, one)), Some((routed, other))) if one || other => {
                Err(Refusal::PortSharedForHttp { port, published_by, routed })
            }
            _ => Ok(()),
        }
    }
}
