//! Paths of the host that containers outside of the cluster mount.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::{Engine, EngineError};
use agent::label;
use bollard::query_parameters::ListContainersOptions;

/// A writable mount of a running container that belongs to no cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignMount {
    /// The container's name.
    pub container: String,
    /// The path on the host.
    pub source: String,
}

impl Engine {
    /// Returns the writable mounts of running containers that belong to no cluster.
    ///
    /// # Errors
    /// If the engine does not answer.
    pub async fn foreign_mounts(&self) -> Result<Vec<ForeignMount>, EngineError> {
        let client = self.client().await?;
        let listed = client.list_containers(None::<ListContainersOptions>);
        let mut found = Vec::new();
        for container in with_timeout(REQUEST_TIMEOUT, listed).await? {
            if container.labels.is_some_and(|labels| labels.contains_key(label::CLUSTER)) {
                continue;
            }
            let name = container.names.into_iter().flatten().next().unwrap_or_default();
            let writable = container.mounts.into_iter().flatten().filter(|m| m.rw != Some(false));
            let sources = writable.filter_map(|mount| mount.source).filter(|s| !s.is_empty());
            found.extend(sources.map(|source| ForeignMount {
                container: name.trim_start_matches('/').to_owned(),
                source,
            }));
        }
        Ok(found)
    }
}
