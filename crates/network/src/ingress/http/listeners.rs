//! The shared HTTP and HTTPS ports, which every node opens while any service has HTTP rules.

use crate::control::HttpPort;
use crate::ingress::http::challenges::{CHALLENGE_PROTOCOL, ChallengeResolver};
use crate::ingress::http::connection::serve;
use crate::ingress::http::request::ClientInfo;
use crate::ingress::port_listener::{ClientConnection, PortListener, PortTarget};
use crate::ingress::state::Ingress;
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::sockets::{self, PortBinding};
use crate::sync::lock;
use rustls::ServerConfig;
use std::sync::{Arc, Mutex};
use tokio_rustls::TlsAcceptor;

/// The listeners of the shared ports.
#[derive(Debug, Default)]
pub(crate) struct HttpListeners(Mutex<ListenerState>);

#[derive(Debug, Default)]
struct ListenerState {
    /// At least one service has HTTP rules.
    has_routes: bool,
    /// At least one certificate is available.
    has_certificate: bool,
    http: Option<(PortBinding, PortListener)>,
    https: Option<(PortBinding, PortListener)>,
}

impl HttpListeners {
    /// Opens or closes the shared ports. Open connections stay.
    pub(crate) fn set(&self, ingress: &Arc<Ingress>, has_routes: bool) {
        let mut state = lock(&self.0);
        state.has_routes = has_routes;
        state.reconcile(ingress);
    }

    /// Records whether a certificate is available.
    pub(crate) fn set_has_certificate(&self, ingress: &Arc<Ingress>, has_certificate: bool) {
        let mut state = lock(&self.0);
        state.has_certificate = has_certificate;
        state.reconcile(ingress);
    }

    /// Closes the shared ports.
    pub(crate) fn close(&self) {
        let mut state = lock(&self.0);
        (state.http, state.https) = (None, None);
    }

    /// Returns the status of the shared ports.
    pub(crate) fn status(&self) -> Vec<HttpPort> {
        let state = lock(&self.0);
        let port = |(https, listener): (bool, &Option<(PortBinding, PortListener)>)| {
            let (bind, listener) = listener.as_ref()?;
            Some(HttpPort { bind: *bind, tls: https, state: listener.state() })
        };
        [(false, &state.http), (true, &state.https)].into_iter().filter_map(port).collect()
    }
}

impl ListenerState {
    fn reconcile(&mut self, ingress: &Arc<Ingress>) {
        let settings = &ingress.config.http;
        if !self.has_routes {
            self.http = None;
        } else if self.http.is_none() {
            let bind = settings.http;
            self.http = Some((bind, PortListener::open(ingress, bind, PortTarget::Http(None))));
        }
        if !self.has_routes || !(self.has_certificate || ingress.challenges.need_https()) {
            self.https = None;
        } else if self.https.is_none()
            && let Some(acceptor) = acceptor(ingress)
        {
            let (bind, target) = (settings.https, PortTarget::Http(Some(acceptor)));
            self.https = Some((bind, PortListener::open(ingress, bind, target)));
        }
    }
}

/// Creates a TLS acceptor for any client, with HTTP/2 or HTTP/1.1 selected by ALPN (RFC 7301).
fn acceptor(ingress: &Ingress) -> Option<TlsAcceptor> {
    let regular = ingress.config.http.certificates.clone()?;
    let resolver = ChallengeResolver { challenges: Arc::clone(&ingress.challenges), regular };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = config.ok()?.with_no_client_auth().with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), CHALLENGE_PROTOCOL.to_vec()];
    Some(TlsAcceptor::from(Arc::new(config)))
}

/// Serves a client of a shared port on the current worker.
pub(crate) async fn accept_client(
    ingress: Arc<Ingress>,
    worker: usize,
    client: ClientConnection,
    tls: Option<TlsAcceptor>,
) {
    let ClientConnection { stream: tcp, addresses, permit } = client;
    sockets::set_keepalive_and_nodelay(&tcp);
    let client = ClientInfo { address: addresses.source.ip(), tls: tls.is_some(), _slot: permit };
    let Some(tls) = tls else { return serve(ingress, worker, client, tcp).await };
    // TLS itself reports a failed handshake to the client. A challenge ends with the handshake.
    if let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(tcp)).await
        && stream.get_ref().1.alpn_protocol() != Some(CHALLENGE_PROTOCOL)
    {
        serve(ingress, worker, client, stream).await;
    }
}
