//! The connection to a container engine. It is opened on first use and negotiates the newest API version that
//! both sides support.

use crate::error::{EngineError, with_timeout};
use crate::registry_login::with_url_safe_login;
use agent::{ContainerId, label};
use bollard::{API_DEFAULT_VERSION, Docker};
use model::ClusterId;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Timeout of requests that a healthy engine answers immediately.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The client's own timeout for response headers, in seconds. Each call has a shorter timeout.
const RESPONSE_TIMEOUT_SECONDS: u64 = 3_600;

/// The container engine of this node, used for one cluster. Clones share the connection.
#[derive(Clone, Debug)]
pub struct Engine {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    socket: PathBuf,
    cluster: ClusterId,
    /// The connection with its negotiated API version. Dropped when the engine stops answering, because it
    /// may restart with another version.
    client: Mutex<Option<Docker>>,
    /// Held while a network is looked up and created: the engine allows two networks with the same name.
    networks: Mutex<()>,
    info: Mutex<crate::EngineInfo>,
    /// The engine's default log driver. Unknown after an interruption, because its configuration may have changed.
    default_log_driver: Mutex<Option<String>>,
    /// When each container last started, according to its last successful inspection.
    start_times: Mutex<BTreeMap<ContainerId, u64>>,
}

impl Engine {
    /// Returns the engine that listens on `socket`. Sends nothing yet, so the daemon can start before the
    /// engine.
    pub fn open(socket: &Path, cluster: ClusterId) -> Self {
        Self {
            shared: Arc::new(Shared {
                socket: socket.to_owned(),
                cluster,
                client: Mutex::new(None),
                networks: Mutex::new(()),
                info: Mutex::default(),
                default_log_driver: Mutex::default(),
                start_times: Mutex::default(),
            }),
        }
    }

    /// Returns the cluster that the engine is used for.
    pub fn cluster(&self) -> &ClusterId {
        &self.shared.cluster
    }

    /// Checks whether the engine answers.
    ///
    /// # Errors
    /// [`EngineError::NoResponse`] after 3 s.
    pub async fn ping(&self) -> Result<(), EngineError> {
        let client = self.client().await?;
        let answer = with_timeout(PING_TIMEOUT, client.ping()).await;
        if answer.is_err() {
            *self.shared.client.lock().await = None;
        }
        answer.map(drop)
    }

    /// Returns a connection with a negotiated API version.
    pub(crate) async fn client(&self) -> Result<Docker, EngineError> {
        if let Some(client) = &*self.shared.client.lock().await {
            return Ok(client.clone());
        }
        let socket = self.shared.socket.to_string_lossy();
        let client =
            Docker::connect_with_unix(&socket, RESPONSE_TIMEOUT_SECONDS, API_DEFAULT_VERSION)?
                .with_request_modifier(with_url_safe_login);
        // Do not hold the lock here: several callers may wait for an engine that hangs, each only for its own
        // timeout.
        let client = with_timeout(PING_TIMEOUT, client.negotiate_version()).await?;
        *self.shared.client.lock().await = Some(client.clone());
        Ok(client)
    }

    /// Locks the creation and removal of networks.
    pub(crate) async fn lock_networks(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.shared.networks.lock().await
    }

    pub(crate) async fn lock_info(&self) -> tokio::sync::MutexGuard<'_, crate::EngineInfo> {
        self.shared.info.lock().await
    }

    pub(crate) async fn lock_default_log_driver(
        &self,
    ) -> tokio::sync::MutexGuard<'_, Option<String>> {
        self.shared.default_log_driver.lock().await
    }

    pub(crate) async fn lock_start_times(
        &self,
    ) -> tokio::sync::MutexGuard<'_, BTreeMap<ContainerId, u64>> {
        self.shared.start_times.lock().await
    }

    /// Returns the filter for objects with this cluster's label.
    pub(crate) fn cluster_label_filter(&self) -> BTreeMap<String, Vec<String>> {
        BTreeMap::from([(
            "label".to_owned(),
            vec![format!("{}={}", label::CLUSTER, self.shared.cluster)],
        )])
    }
}

/// Returns whether an API version is at least `since`.
pub(crate) fn api_version_at_least(version: &str, since: (u32, u32)) -> bool {
    let mut numbers = version.split('.').map(|n| n.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= since
}
