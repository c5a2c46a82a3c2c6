//! HTTPS with certificates from an ACME issuer: what a rule asks for, and what edges receive.

use crate::feature_level::CERTIFICATES;
use crate::{CertificateIds, HostCertificate, HttpMatch, HttpRule, ProjectSpec, State};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The cluster obtains the certificate for a rule's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AutoTls {
    /// Redirect plain HTTP requests to HTTPS while the edge has a valid certificate.
    pub redirect: bool,
    /// The wish comes from a Traefik label. Older releases ignore that label, so it never fails a deploy.
    pub from_label: bool,
}

/// How the issuer checks that the cluster controls a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ChallengeKind {
    /// A request to port 80 (RFC 8555 §8.3).
    Http01,
    /// A TLS handshake on port 443 (RFC 8737).
    TlsAlpn01,
}

impl fmt::Display for ChallengeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Http01 => "HTTP-01",
            Self::TlsAlpn01 => "TLS-ALPN-01",
        })
    }
}

/// A challenge that every edge answers. None of its values is secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AcmeChallenge {
    /// The host that the issuer validates.
    pub host: String,
    /// How it validates the host.
    pub kind: ChallengeKind,
    /// The issuer's token.
    pub token: String,
    /// The expected answer (RFC 8555 §8.1).
    pub key_authorization: String,
}

/// The parts of a route that edges of older releases ignore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteHttps {
    /// Plain HTTP requests that are redirected to HTTPS while the edge has a valid certificate for their host.
    pub redirects_if_certified: Vec<HttpMatch>,
    /// Requests whose responses over HTTPS get `Strict-Transport-Security`, with its `max-age` in seconds.
    pub hsts: Vec<(HttpMatch, u32)>,
    /// Open challenges for the route's hosts.
    pub challenges: Vec<AcmeChallenge>,
}

impl RouteHttps {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl HttpRule {
    /// The rule's host, if the cluster obtains its certificate.
    pub fn auto_tls_host(&self) -> Option<&str> {
        self.auto_tls.and(self.matches.host.as_deref())
    }
}

impl ProjectSpec {
    /// Drops the wishes for certificates that come from Traefik labels if `level` does not support them. Returns
    /// whether there were any.
    pub fn drop_unsupported_certresolvers(&mut self, level: u32) -> bool {
        let is_label = |rule: &HttpRule| rule.auto_tls.is_some_and(|auto| auto.from_label);
        let mut dropped = false;
        for spec in self.services.values_mut() {
            if level < CERTIFICATES && spec.http.iter().any(is_label) {
                for rule in Arc::make_mut(spec).http.iter_mut().filter(|rule| is_label(rule)) {
                    rule.auto_tls = None;
                }
                dropped = true;
            }
        }
        dropped
    }
}

impl State {
    fn certificate_record(&self, rule: &HttpRule) -> Option<&HostCertificate> {
        self.certificates.hosts.get(rule.auto_tls_host()?)
    }

    /// The certificate for a rule's host: from secrets, or from the issuer.
    pub(super) fn certificate_ids(&self, rule: &HttpRule) -> Option<CertificateIds> {
        match &rule.tls {
            Some(tls) => Some(tls.ids()),
            None => Some(self.certificate_record(rule)?.issued.as_ref()?.ids()),
        }
    }

    pub(super) fn route_https(&self, rules: &[&HttpRule]) -> RouteHttps {
        let mut https = RouteHttps::default();
        for rule in rules {
            https.hsts.extend(rule.hsts_seconds.map(|seconds| (rule.matches.clone(), seconds)));
            let Some(record) = self.certificate_record(rule) else { continue };
            if record.issued.is_some() && rule.auto_tls.is_some_and(|auto| auto.redirect) {
                https.redirects_if_certified.push(rule.matches.clone());
            }
            https.challenges.extend(record.order.as_ref().and_then(|o| o.challenge.clone()));
        }
        https.challenges.dedup();
        https
    }
}
