//! Where the edge serves HTTP, with which certificates and timeouts.

use crate::config::CertificatePair;
use crate::limits::{
    HTTP_BODY_TIMEOUT, HTTP_HEADER_TIMEOUT, HTTP_IDLE_TIMEOUT, HTTP_RESPONSE_TIMEOUT,
    HTTP_WRITE_TIMEOUT,
};
use crate::sockets::PortBinding;
use model::AcmeChallenge;
use model::limits::{HTTP_PORT, HTTPS_PORT};
use rustls::server::ResolvesServerCert;
use rustls::sign::CertifiedKey;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Replaces the certificates of services; see [`HttpSettings::take`].
pub type InstallCertificates = Arc<dyn Fn(&[CertificatePair]) -> bool + Send + Sync>;

/// Returns whether a host has a certificate that has not expired.
type HasValidCertificate = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Settings of the HTTP listeners that services share.
#[derive(Clone)]
pub struct HttpSettings {
    /// The port for plain HTTP.
    pub http: PortBinding,
    /// The port for HTTPS.
    pub https: PortBinding,
    /// Finds a certificate by the server name that the client asks for (RFC 6066 §3). Without it there is no
    /// HTTPS listener.
    pub certificates: Option<Arc<dyn ResolvesServerCert>>,
    /// Replaces the certificates of services that `certificates` finds. Returns whether any certificate is
    /// available; until then there is no HTTPS listener.
    pub install_certificates: Option<InstallCertificates>,
    /// Decides the redirects that depend on a certificate. Without it there are none.
    pub has_valid_certificate: Option<HasValidCertificate>,
    /// Creates the certificate that answers a TLS-ALPN-01 challenge.
    pub challenge_certificate: Option<fn(&AcmeChallenge) -> Option<CertifiedKey>>,
    /// Timeouts for clients and replicas.
    pub timeouts: HttpTimeouts,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            http: PortBinding::tcp(HTTP_PORT, None),
            https: PortBinding::tcp(HTTPS_PORT, None),
            certificates: None,
            install_certificates: None,
            has_valid_certificate: None,
            challenge_certificate: None,
            timeouts: HttpTimeouts::default(),
        }
    }
}

impl fmt::Debug for HttpSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpSettings").field("http", &self.http).finish_non_exhaustive()
    }
}

/// Timeouts of the HTTP proxy.
#[derive(Clone, Copy, Debug)]
pub struct HttpTimeouts {
    /// For receiving the head of a request, counted from its first byte.
    pub header: Duration,
    /// For the next request on an idle client connection.
    pub idle: Duration,
    /// For the next part of a request's body.
    pub body: Duration,
    /// For a client to read any part of its response.
    pub write: Duration,
    /// For the head of a replica's response, counted from the end of the request.
    pub response: Duration,
}

impl Default for HttpTimeouts {
    fn default() -> Self {
        Self {
            header: HTTP_HEADER_TIMEOUT,
            idle: HTTP_IDLE_TIMEOUT,
            body: HTTP_BODY_TIMEOUT,
            write: HTTP_WRITE_TIMEOUT,
            response: HTTP_RESPONSE_TIMEOUT,
        }
    }
}
