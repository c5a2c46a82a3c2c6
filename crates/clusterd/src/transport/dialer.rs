//! Channels to other nodes over mutual TLS. Each accepts only the certificate of its node.

use hyper_util::rt::TokioIo;
use identity::{Tls, server_name};
use model::NodeId;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

/// Timeout for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How late a busy host may notice that `CONNECT_TIMEOUT` has passed.
const MAX_WAKE_DELAY: Duration = Duration::from_millis(500);
/// Interval of HTTP/2 pings on an idle connection, and the timeout of each.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Creates and caches channels to nodes.
#[derive(Clone)]
pub(crate) struct Dialer {
    tls: Arc<Tls>,
    channels: Arc<Mutex<BTreeMap<(NodeId, SocketAddr), Channel>>>,
}

impl Dialer {
    pub(crate) fn new(tls: Arc<Tls>) -> Self {
        Self { tls, channels: Arc::default() }
    }

    /// Returns the shared channel to a node. It connects when it is first used.
    pub(crate) fn shared_channel(&self, node: NodeId, address: SocketAddr) -> Channel {
        let mut channels = self.channels.lock().expect("no panic while held");
        channels.entry((node, address)).or_insert_with(|| self.new_channel(node, address)).clone()
    }

    /// Returns a channel with a connection of its own.
    pub(crate) fn new_channel(&self, node: NodeId, address: SocketAddr) -> Channel {
        let tls = Arc::clone(&self.tls);
        lazy_channel(address, server_name(node), move || tls.client_config())
    }
}

/// Returns a channel that connects when it is first used, with the TLS configuration of that moment.
pub(crate) fn lazy_channel(
    address: SocketAddr,
    name: ServerName<'static>,
    config: impl Fn() -> Arc<ClientConfig> + Clone + Send + Sync + 'static,
) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .expect("a socket address makes a URI")
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_INTERVAL)
        .keep_alive_while_idle(true);
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let (config, name) = (config(), name.clone());
        let connect = move || connect(address, name.clone(), Arc::clone(&config));
        async move { connect_for_waiting_call(connect).await.map(TokioIo::new) }
    }))
}

/// Connects within [`CONNECT_TIMEOUT`].
///
/// Tonic polls this future only while a call waits for the channel. If an earlier caller gave up, the attempt
/// may be resumed much later, and its error would not describe the current state. This function then
/// connects again.
async fn connect_for_waiting_call<T, F>(connect: impl Fn() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    loop {
        let mut stale_deadline = pin!(tokio::time::sleep(CONNECT_TIMEOUT + MAX_WAKE_DELAY));
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connect()).await;
        let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        if connected.is_ok() || futures::poll!(stale_deadline.as_mut()).is_pending() {
            return connected;
        }
    }
}

async fn connect(
    address: SocketAddr,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    TlsConnector::from(config).connect(name, stream).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Never completes at first, then fails, then succeeds.
    async fn attempt(number: &AtomicU32) -> io::Result<u32> {
        match number.fetch_add(1, Ordering::Relaxed) {
            0 => std::future::pending().await,
            1 => Err(io::ErrorKind::HostUnreachable.into()),
            number => Ok(number),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn repeats_an_attempt_that_was_abandoned() {
        let number = AtomicU32::new(0);
        let mut work = pin!(connect_for_waiting_call(|| attempt(&number)));
        assert!(futures::poll!(work.as_mut()).is_pending());
        tokio::time::advance(Duration::from_secs(60)).await;
        let error = work.await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::HostUnreachable, "reports the second attempt");
    }

    #[tokio::test(start_paused = true)]
    async fn returns_the_error_of_an_awaited_attempt() {
        let number = AtomicU32::new(0);
        let error = connect_for_waiting_call(|| attempt(&number)).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(
            connect_for_waiting_call(|| attempt(&number)).await.unwrap_err().kind(),
            io::ErrorKind::HostUnreachable
        );
        assert_eq!(connect_for_waiting_call(|| attempt(&number)).await.unwrap(), 2);
    }
}
