//! Answers to the ACME challenges in the view: HTTP-01 (RFC 8555 §8.3) and TLS-ALPN-01 (RFC 8737).

use crate::config::HttpSettings;
use crate::ingress::http::request_target::RequestTarget;
use crate::sync::lock;
use crate::view::EdgeView;
use model::{AcmeChallenge, ChallengeKind};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Path of HTTP-01 challenges. Issuers request it over plain HTTP, so it is never redirected.
pub(super) const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The ALPN protocol of TLS-ALPN-01 challenges.
pub(super) const CHALLENGE_PROTOCOL: &[u8] = b"acme-tls/1";

/// The open challenges, by host.
#[derive(Debug, Default)]
pub(crate) struct Challenges(Mutex<BTreeMap<String, OpenChallenge>>);

#[derive(Clone, Debug)]
struct OpenChallenge {
    challenge: AcmeChallenge,
    /// The answer to TLS-ALPN-01.
    certificate: Option<Arc<CertifiedKey>>,
}

impl Challenges {
    /// Replaces the challenges by those of `view`.
    pub(crate) fn update(&self, view: &EdgeView, settings: &HttpSettings) {
        let old = lock(&self.0).clone();
        let open = |challenge: &AcmeChallenge| {
            let known = old.get(&challenge.host).filter(|known| known.challenge == *challenge);
            let open = known.cloned().unwrap_or_else(|| {
                let create = settings.challenge_certificate;
                let create = create.filter(|_| challenge.kind == ChallengeKind::TlsAlpn01);
                let certificate = create.and_then(|create| create(challenge)).map(Arc::new);
                OpenChallenge { challenge: challenge.clone(), certificate }
            });
            (challenge.host.clone(), open)
        };
        let all = view.http_routes.iter().flat_map(|route| &route.https.challenges);
        let all = all.map(open).collect();
        *lock(&self.0) = all;
    }

    /// Returns whether a challenge needs the HTTPS port.
    pub(super) fn need_https(&self) -> bool {
        lock(&self.0).values().any(|open| open.certificate.is_some())
    }

    /// Returns the answer if the request is for an open HTTP-01 challenge.
    pub(super) fn http_answer(&self, target: &RequestTarget) -> Option<String> {
        let token = target.path.strip_prefix(CHALLENGE_PATH)?;
        let all = lock(&self.0);
        let challenge = &all.get(target.host.as_deref()?)?.challenge;
        let is_match = challenge.kind == ChallengeKind::Http01 && challenge.token == token;
        is_match.then(|| challenge.key_authorization.clone())
    }
}

/// Presents a challenge's certificate to the issuer, and the regular certificates to all other clients.
#[derive(Debug)]
pub(super) struct ChallengeResolver {
    pub(super) challenges: Arc<Challenges>,
    pub(super) regular: Arc<dyn ResolvesServerCert>,
}

impl ResolvesServerCert for ChallengeResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if !hello.alpn().is_some_and(|protocols| protocols.eq([CHALLENGE_PROTOCOL])) {
            return self.regular.resolve(hello);
        }
        lock(&self.challenges.0).get(hello.server_name()?)?.certificate.clone()
    }
}
