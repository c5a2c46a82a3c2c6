//! Orphans: deployed services that the Compose file of a later deploy lacks.

use crate::{Deploy, ServiceMode, ServiceSpec, State};
use std::sync::Arc;

impl State {
    /// Adds the orphans to a deploy as they run now, with their volumes, networks and privileges, so that it does
    /// not remove them.
    pub fn keep_orphans(&self, deploy: &mut Deploy) {
        let Some(project) = self.projects.get(&deploy.spec.name) else { return };
        let deployed = project.services.values().filter_map(|id| self.services.get(id));
        // A `pre_start` job is part of its service.
        let orphans: Vec<_> = deployed
            .filter(|service| {
                let owner =
                    service.spec().one_time_job.as_ref().map_or(&service.name, |job| &job.parent);
                [owner, &service.name].iter().all(|name| !deploy.spec.services.contains_key(*name))
            })
            .collect();
        for service in &orphans {
            let mut spec = ServiceSpec::clone(service.spec());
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
    }
}
