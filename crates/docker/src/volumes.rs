//! Volumes of the cluster's projects: created before the container that mounts them, removed on request.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::{Engine, EngineError, VolumeOwner};
use agent::{ActionResult, ContainerMountSource, label};
use bollard::models::VolumeCreateRequest;
use bollard::query_parameters::{ListVolumesOptionsBuilder, RemoveVolumeOptions};
use model::{VOLUME_ID_LABEL, VolumeKey};
use std::time::Duration;

/// Timeout of a call that creates or removes a volume. A volume driver may have to reach a remote server.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(30);

impl Engine {
    pub(crate) async fn ensure_volume(
        &self,
        source: &ContainerMountSource,
    ) -> Result<(), ActionResult> {
        let ContainerMountSource::Volume { volume, name, spec, labels, must_exist } = source else {
            return Ok(());
        };
        let client = self.client().await.map_err(EngineError::into_action_result)?;
        let project = labels.get(label::PROJECT).map_or("", String::as_str);
        let wanted_id = labels.get(VOLUME_ID_LABEL).and_then(|id| id.parse::<u64>().ok());
        let is_old_copy = |owner: VolumeOwner| match owner {
            VolumeOwner::Cluster { key, id } => {
                let is_same_name = key.project.as_str() == project && key.volume == *volume;
                is_same_name && spec.is_plain() && wanted_id.is_some() && id != wanted_id
            }
            VolumeOwner::Predecessor(_) | VolumeOwner::Unknown => false,
        };
        match with_timeout(REQUEST_TIMEOUT, client.inspect_volume(name)).await {
            Ok(found) if is_old_copy(VolumeOwner::of(&found, self.cluster())) => {
                return Err(ActionResult::PermanentFailure(format!(
                    "this node holds an old copy of volume {name} that the cluster has given up; see `clusterctl volume ls`"
                )));
            }
            Ok(_) => return Ok(()),
            Err(error) if !error.is_not_found() => return Err(error.into_action_result()),
            Err(_) if spec.external => {
                return Err(ActionResult::PermanentFailure(format!(
                    "external volume {name} not found on this node"
                )));
            }
            Err(_) if *must_exist => {
                return Err(ActionResult::PermanentFailure(format!(
                    "volume {name} had data and is missing on this node; restore it, or start empty with `clusterctl volume create {project}/{volume}`"
                )));
            }
            Err(_) => {}
        }
        let request = VolumeCreateRequest {
            name: Some(name.clone()),
            driver: (!spec.driver.is_empty()).then(|| spec.driver.clone()),
            driver_opts: Some(spec.options.clone().into_iter().collect()),
            labels: Some(labels.clone().into_iter().collect()),
            ..VolumeCreateRequest::default()
        };
        let made = with_timeout(VOLUME_TIMEOUT, client.create_volume(request)).await;
        made.map(drop).map_err(|error| match error.into_action_result() {
            ActionResult::PermanentFailure(reason) => {
                ActionResult::PermanentFailure(format!("volume {name}: {reason}"))
            }
            other => other,
        })
    }

    /// Removes a volume of this cluster by its name.
    ///
    /// # Errors
    /// If the volume does not exist, lacks the cluster's label or is mounted by a container.
    pub async fn remove_own_volume(&self, name: &str) -> Result<(), EngineError> {
        let client = self.client().await?;
        let found = with_timeout(REQUEST_TIMEOUT, client.inspect_volume(name)).await?;
        if !matches!(VolumeOwner::of(&found, self.cluster()), VolumeOwner::Cluster { .. }) {
            let message = format!("volume {name} does not belong to this cluster");
            return Err(EngineError::Refused { status: 403, message });
        }
        with_timeout(VOLUME_TIMEOUT, client.remove_volume(name, None::<RemoveVolumeOptions>)).await
    }

    /// Removes all volumes with the labels of `volume`, whatever their names, and the volume that was adopted for it. A
    /// volume that another container uses is skipped for good, because a retry would delete it as soon as that
    /// container pauses.
    pub(crate) async fn remove_volume(
        &self,
        volume: &VolumeKey,
        adopted: Option<&String>,
    ) -> Result<(), EngineError> {
        let client = self.client().await?;
        let mut filters = self.cluster_label_filter();
        filters.entry("label".to_owned()).or_default().extend([
            format!("{}={}", label::PROJECT, volume.project),
            format!("{}={}", label::VOLUME, volume.volume),
        ]);
        let filters = filters.into_iter().collect();
        let options = ListVolumesOptionsBuilder::default().filters(&filters).build();
        let found = with_timeout(REQUEST_TIMEOUT, client.list_volumes(Some(options))).await?;
        for name in found.volumes.iter().flatten().map(|volume| &volume.name).chain(adopted) {
            let removed = client.remove_volume(name, None::<RemoveVolumeOptions>);
            match with_timeout(VOLUME_TIMEOUT, removed).await {
                Err(EngineError::Refused { status: 404 | 409, .. }) => {}
                other => other?,
            }
        }
        Ok(())
    }
}
