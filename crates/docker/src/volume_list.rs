//! Lists the named volumes of an engine, whoever created them, with their owners and users.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::{Engine, EngineError};
use agent::label;
use bollard::models::Volume;
use bollard::query_parameters::{ListContainersOptions, ListVolumesOptions};
use model::{ClusterId, VOLUME_ID_LABEL, VolumeKey};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Labels by which Docker Compose recognizes the volumes of a project.
const COMPOSE_PROJECT: &str = "com.docker.compose.project";
const COMPOSE_VOLUME: &str = "com.docker.compose.volume";

/// A named volume of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineVolume {
    /// The engine's name for it.
    pub name: String,
    /// Its driver.
    pub driver: String,
    /// Options of the driver. They may contain passwords.
    pub options: BTreeMap<String, String>,
    /// Who created it.
    pub owner: VolumeOwner,
    /// Its folder on the host.
    pub path: PathBuf,
    /// A running container outside this cluster that mounts it.
    pub foreign_user: Option<String>,
}

/// The creator of a volume, according to its labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeOwner {
    /// This cluster.
    Cluster {
        /// Project and name.
        key: VolumeKey,
        /// Its identity, if it has one.
        id: Option<u64>,
    },
    /// Docker Compose, or a cluster that this host belonged to earlier.
    Predecessor(VolumeKey),
    /// Somebody else.
    Unknown,
}

impl VolumeOwner {
    pub(crate) fn of(volume: &Volume, cluster: &ClusterId) -> Self {
        let value = |name: &str| volume.labels.get(name);
        let key = |project: &str, name: &str| {
            Some(VolumeKey {
                project: value(project)?.parse().ok()?,
                volume: value(name)?.parse().ok()?,
            })
        };
        let is_ours = value(label::CLUSTER).is_some_and(|id| *id == cluster.to_string());
        match key(label::PROJECT, label::VOLUME) {
            Some(key) if is_ours => {
                Self::Cluster { key, id: value(VOLUME_ID_LABEL).and_then(|id| id.parse().ok()) }
            }
            other => other
                .or_else(|| key(COMPOSE_PROJECT, COMPOSE_VOLUME))
                .map_or(Self::Unknown, Self::Predecessor),
        }
    }
}

impl Engine {
    /// Returns all volumes that have a name.
    ///
    /// # Errors
    /// If the engine does not answer.
    pub async fn named_volumes(&self) -> Result<Vec<EngineVolume>, EngineError> {
        let client = self.client().await?;
        let listed =
            with_timeout(REQUEST_TIMEOUT, client.list_volumes(None::<ListVolumesOptions>)).await?;
        let running =
            with_timeout(REQUEST_TIMEOUT, client.list_containers(None::<ListContainersOptions>))
                .await?;
        let cluster = self.cluster().to_string();
        let mut foreign_users = BTreeMap::new();
        for container in running {
            if container.labels.is_some_and(|labels| labels.get(label::CLUSTER) == Some(&cluster)) {
                continue;
            }
            let name = container.names.into_iter().flatten().next().unwrap_or_default();
            for volume in container.mounts.into_iter().flatten().filter_map(|mount| mount.name) {
                foreign_users.insert(volume, name.trim_start_matches('/').to_owned());
            }
        }
        let named =
            listed.volumes.into_iter().flatten().filter(|volume| !is_anonymous(&volume.name));
        let volumes = named.map(|volume| EngineVolume {
            owner: VolumeOwner::of(&volume, self.cluster()),
            foreign_user: foreign_users.remove(&volume.name),
            name: volume.name,
            driver: volume.driver,
            options: volume.options.into_iter().collect(),
            path: volume.mountpoint.into(),
        });
        Ok(volumes.collect())
    }
}

/// The engine names an anonymous volume with 64 hexadecimal digits.
fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
