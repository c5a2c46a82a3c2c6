//! Certificates that the cluster obtains from an ACME issuer (RFC 8555): the account, and for each host its
//! certificate, its open order and its last failure.
//!
//! Times are wall-clock times, because certificates expire by the calendar.

use crate::{
    AcmeChallenge, CertificateIds, ChallengeKind, Content, ContentId, ContentKind, Service, State,
    WallTime,
};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The account and the certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificates {
    /// Written by the user. Without an account, no issuer is contacted.
    pub account: Option<AcmeAccount>,
    /// Log index of the last change of the account.
    pub account_changed_index: u64,
    /// By host name. A certificate outlives its service until it expires, so that deploying the service again
    /// does not count against the issuer's rate limits.
    pub hosts: OrdMap<String, HostCertificate>,
}

/// An account that is registered with an issuer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// URL of the issuer's directory.
    pub directory: String,
    /// Roots that the issuer's own TLS certificate is verified with, PEM; `None` for those of the system.
    pub trusted_roots: Option<String>,
    /// Contact address.
    pub email: String,
    /// The issuer's profile for new certificates; `None` for its default.
    pub profile: Option<String>,
    /// URL of the account.
    pub url: String,
    /// Private key of the account, PKCS #8.
    pub key: VersionedContent,
}

/// A content with its version. A private key is encrypted like a secret of that version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionedContent {
    /// Keyed digest of the unencrypted content.
    pub version: String,
    /// The content.
    pub content: Content,
}

/// Everything about the certificate of one host. The leader writes it, except for `renewal_requested`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCertificate {
    /// Log index of the last step.
    pub changed_index: u64,
    /// The certificate that edges serve.
    pub issued: Option<IssuedCertificate>,
    /// The order in progress.
    pub order: Option<CertificateOrder>,
    /// The last failure since a certificate was issued.
    pub failure: Option<OrderFailure>,
    /// Number of failures since a certificate was issued.
    pub consecutive_failures: u32,
    /// A user wants a new certificate before it is due.
    pub renewal_requested: bool,
}

/// A certificate with its private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// The chain, PEM, leaf first; not encrypted.
    pub chain: VersionedContent,
    /// The private key, PEM.
    pub key: VersionedContent,
    /// Directory of the issuer that it came from.
    pub directory: String,
    /// Name of the signing authority, for display.
    pub issuer: String,
    /// Serial number, hexadecimal.
    pub serial: String,
    /// Start of its validity.
    pub not_before: WallTime,
    /// End of its validity.
    pub not_after: WallTime,
    /// When the leader downloaded it.
    pub received_at: WallTime,
    /// The challenge that proved control of the host. A renewal tries it first.
    pub challenge: ChallengeKind,
    /// The issuer's advice on renewal; `None` until the leader has asked.
    pub renewal_info: Option<RenewalInfo>,
}

/// The issuer's advice on when to renew a certificate (RFC 9773).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalInfo {
    /// Start and end of the suggested period; `None` if the issuer suggests none.
    pub window: Option<(WallTime, WallTime)>,
    /// When the leader asked.
    pub checked_at: WallTime,
    /// How long the issuer asked to wait before the next query.
    pub retry_after: Option<Duration>,
}

/// An order that the issuer has accepted. It holds everything that another leader needs to complete it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateOrder {
    /// URL of the order.
    pub url: String,
    /// Private key of the new certificate, PEM.
    pub key: VersionedContent,
    /// The kind of challenge in use.
    pub kind: ChallengeKind,
    /// The challenge that edges answer; `None` if the issuer still accepts an earlier validation.
    pub challenge: Option<AcmeChallenge>,
    /// Why the preceding order failed, if this one is the fallback with the other kind of challenge.
    pub first_error: Option<String>,
}

/// Why no certificate was issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderFailure {
    /// The kind of failure, which determines the delay until the next attempt.
    pub kind: OrderFailureKind,
    /// The cause, for display.
    pub reason: String,
    /// When it happened.
    pub at: WallTime,
    /// The issuer's `Retry-After`.
    pub retry_after: Option<Duration>,
}

/// The kind of an [`OrderFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderFailureKind {
    /// The issuer did not answer, or has a temporary problem. The order stays open.
    Unavailable,
    /// A rate limit of the issuer is reached. The order stays open.
    RateLimited,
    /// The issuer rejected the request.
    Refused,
    /// The issuer could not validate the challenge.
    ValidationFailed,
}

impl IssuedCertificate {
    /// Versions of the chain and the key, with which a node requests their content.
    pub fn ids(&self) -> CertificateIds {
        let id = |kind, of: &VersionedContent| ContentId { kind, version: of.version.clone() };
        CertificateIds {
            certificate: id(ContentKind::Config, &self.chain),
            key: id(ContentKind::Secret, &self.key),
        }
    }

    /// Length of its validity.
    pub fn lifetime(&self) -> Duration {
        self.not_after.since(self.not_before)
    }
}

impl Certificates {
    /// Whether there is neither an account nor a certificate.
    pub fn is_empty(&self) -> bool {
        self.account.is_none() && self.hosts.is_empty()
    }

    /// Returns the chain or the key of an issued certificate.
    pub(crate) fn content(&self, id: &ContentId) -> Option<&Content> {
        let issued = self.hosts.values().filter_map(|host| host.issued.as_ref());
        let mut parts = issued.filter_map(|issued| match id.kind {
            ContentKind::Config => Some(&issued.chain),
            ContentKind::Secret => Some(&issued.key),
            ContentKind::Bundle => None,
        });
        parts.find(|part| part.version == id.version).map(|part| &part.content)
    }
}

impl crate::ServiceSpec {
    /// The hosts for which the service wants a certificate from the issuer. A host may be repeated.
    pub fn auto_tls_hosts(&self) -> impl Iterator<Item = &str> {
        self.http.iter().filter_map(crate::HttpRule::auto_tls_host)
    }
}

impl State {
    /// The hosts that need a certificate from the issuer, each with the services that want it.
    pub fn auto_tls_hosts(&self) -> BTreeMap<&str, Vec<&Service>> {
        let mut hosts: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
        for service in self.services.values().filter(|s| !s.removing) {
            for host in service.spec().auto_tls_hosts() {
                let services = hosts.entry(host).or_default();
                if services.last().is_none_or(|last| last.id != service.id) {
                    services.push(service);
                }
            }
        }
        hosts
    }
}
