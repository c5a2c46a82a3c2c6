//! Orphans: deployed services that the Compose file of a later deploy lacks.

use crate::{
    Deploy, RolloutPhase, Service, ServiceMode, ServiceName, ServiceSpec, State, VolumeName,
};
use std::sync::Arc;

/// Why a deploy cannot keep an orphan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrphanConflict {
    /// A new service writes to a volume of the orphan, typically because the service was renamed.
    #[error(
        "service {service} would write to volume {volume} together with {orphan}, which the Compose file lacks; add --remove-orphans to replace {orphan}, or list both services"
    )]
    SharedVolume {
        /// The new service.
        service: ServiceName,
        /// The orphan.
        orphan: ServiceName,
        /// The volume.
        volume: VolumeName,
    },
    /// A deploy resumes the paused roll-outs of all its services.
    #[error(
        "the roll-out of {0}, which the Compose file lacks, is paused; run `clusterctl rollout resume {0}` or `rollout undo {0}` first, or add --remove-orphans"
    )]
    PausedRollout(ServiceName),
}

impl State {
    /// Adds the orphans to a deploy as they run now, with their volumes, networks and privileges, so that it does
    /// not remove them.
    pub fn keep_orphans(&self, deploy: &mut Deploy) -> Result<(), OrphanConflict> {
        let Some(project) = self.projects.get(&deploy.spec.name) else { return Ok(()) };
        let deployed = project.services.values().filter_map(|id| self.services.get(id));
        // A `pre_start` job is part of its service.
        let orphans: Vec<_> = deployed
            .filter(|service| {
                let owner =
                    service.spec().one_time_job.as_ref().map_or(&service.name, |job| &job.parent);
                [owner, &service.name].iter().all(|name| !deploy.spec.services.contains_key(*name))
            })
            .collect();
        orphans.iter().try_for_each(|orphan| self.check_orphan(orphan, deploy))?;
        for service in &orphans {
            let mut spec = ServiceSpec::clone(service.spec());
            // A working copy has one version for all services; the old one would undo the edit at the next start.
            for file in spec.container.files.iter_mut().filter(|f| f.working_copy().is_some()) {
                let mut files = deploy.spec.services.values().flat_map(|s| &s.container.files);
                if let Some(new) =
                    files.find(|f| f.content == file.content && f.working_copy().is_some())
                {
                    file.version.clone_from(&new.version);
                }
            }
            // The count of an earlier file must not undo a later `scale`.
            if let ServiceMode::Replicated { replicas: Some(count) }
            | ServiceMode::ReplicatedJob { total: Some(count), .. } = &mut spec.mode
            {
                *count = service.scale;
            }
            for (name, volume) in
                spec.volumes().filter_map(|name| project.volumes.get_key_value(name))
            {
                deploy.spec.volumes.entry(name.clone()).or_insert_with(|| volume.clone());
            }
            for (name, network) in spec
                .network_names()
                .into_iter()
                .filter_map(|name| project.networks.get_key_value(name))
            {
                deploy.spec.networks.entry(name.clone()).or_insert_with(|| network.clone());
            }
            deploy.spec.services.insert(service.name.clone(), Arc::new(spec));
        }
        if !orphans.is_empty() {
            // The state does not say which service needs which privilege.
            deploy.privileges.extend(project.privileges.iter().cloned());
        }
        Ok(())
    }

    fn check_orphan(&self, orphan: &Service, deploy: &Deploy) -> Result<(), OrphanConflict> {
        if orphan.rollout.as_ref().is_some_and(|rollout| rollout.phase == RolloutPhase::Paused) {
            return Err(OrphanConflict::PausedRollout(orphan.name.clone()));
        }
        let is_shared = |volume: &&VolumeName| {
            !orphan.spec().has_shipped_copy(volume)
                && orphan.spec().writable_volumes().any(|own| own == *volume)
        };
        let mut new = deploy
            .spec
            .services
            .iter()
            .filter(|(name, _)| self.service(&orphan.project, name).is_none());
        let conflict = new.find_map(|(name, spec)| {
            let volume = spec.writable_volumes().find(is_shared)?.clone();
            Some(OrphanConflict::SharedVolume {
                service: name.clone(),
                orphan: orphan.name.clone(),
                volume,
            })
        });
        conflict.map_or(Ok(()), Err)
    }
}
