//! The size of services with an autoscaling policy: set by the autoscaler, kept by deployments, and fixed by users.

use super::{Now, shared_containers};
use crate::{
    Autoscaling, Deploy, Event, LastResize, Outcome, Refusal, Resize, ResumeAutoscaling, Service,
    ServiceId, ServiceName, State,
};
use std::collections::BTreeMap;

impl State {
    /// Applies the autoscaler's changes. The project's generation stays, so a user's concurrent command is not refused.
    pub(super) fn autoscale(&mut self, now: Now, resizes: &[Resize]) -> Outcome {
        let applied = resizes.iter().filter(|resize| self.resize(now, resize)).count() as u32;
        Outcome::Planned { applied, dropped: resizes.len() as u32 - applied }
    }

    fn resize(&mut self, now: Now, resize: &Resize) -> bool {
        let is_unchanged =
            |s: &&Service| (s.generation, s.scale) == (resize.generation, resize.from);
        let Some(service) = self.services.get(&resize.service).filter(is_unchanged) else {
            return false;
        };
        if service
            .active_autoscale_policy()
            .is_none_or(|policy| policy.bounded(resize.to) != resize.to)
        {
            return false;
        }
        let name = service.full_name();
        for id in self.scaled_together(service) {
            self.services[&id].scale = resize.to;
        }
        let last = LastResize { from: resize.from, to: resize.to, reason: resize.reason.clone() };
        self.services[&resize.service].autoscaling.last_resize = Some(last.clone());
        self.record_event(now, Event::ServiceAutoscaled { service: name, resize: last });
        true
    }

    /// Returns the service and those that share containers with it.
    fn scaled_together(&self, service: &Service) -> Vec<ServiceId> {
        let ids = self.projects.get(&service.project).into_iter().flat_map(|p| p.services.values());
        let all = ids.filter_map(|id| self.services.get(id));
        let groups = shared_containers::groups(all.map(|s| (&s.name, &**s.spec())));
        let others = groups.get(&service.name).into_iter().flatten();
        let others = others.filter_map(|name| self.service(&service.project, name));
        others.map(|other| other.id).chain([service.id]).collect()
    }

    pub(super) fn resume_autoscaling(
        &mut self,
        now: Now,
        resume: &ResumeAutoscaling,
    ) -> Result<Outcome, Refusal> {
        let project = &resume.project;
        let generation = self
            .projects
            .get(project)
            .ok_or_else(|| Refusal::ProjectNotFound(project.clone()))?
            .generation;
        let mut sizes = Vec::new();
        for name in &resume.services {
            let missing =
                || Refusal::ServiceNotFound { project: project.clone(), service: name.clone() };
            let service = self.service(project, name).ok_or_else(missing)?;
            let policy =
                service.spec().autoscale.ok_or_else(|| Refusal::NotAutoscaled(name.clone()))?;
            sizes.push((service.clone(), policy.bounded(service.scale)));
        }
        let mut scaled = Vec::new();
        for (service, to) in sizes {
            for id in self.scaled_together(&service) {
                self.services[&id].scale = to;
            }
            self.services[&service.id].autoscaling = Autoscaling::default();
            if service.scale != to {
                let (service, from) = (service.name, service.scale);
                scaled.push((service.clone(), from, to));
                self.record_event(
                    now,
                    Event::ServiceScaled { project: project.clone(), service, from, to },
                );
            }
        }
        Ok(Outcome::Accepted { generation, scaled, changed: Vec::new() })
    }

    /// Replaces the counts of the Compose file for autoscaled services: they keep their size, within the new bounds
    /// unless a user has fixed it. A new service starts with the file's count or its minimum.
    pub(super) fn keep_autoscaled_sizes<'d>(
        &self,
        deploy: &'d Deploy,
        counts: &mut BTreeMap<&'d ServiceName, Option<u32>>,
    ) -> Result<(), Refusal> {
        let services = &deploy.spec.services;
        let groups = shared_containers::groups(services.iter().map(|(name, spec)| (name, &**spec)));
        for (name, spec) in services {
            let Some(policy) = spec.autoscale else { continue };
            let others =
                || groups.get(name).into_iter().flatten().copied().filter(|other| *other != name);
            if let Some(other) =
                others().find(|other| services.get(*other).is_some_and(|s| s.autoscale.is_some()))
            {
                return Err(Refusal::SeveralAutoscalePolicies(name.clone(), other.clone()));
            }
            let size = match self.service(&deploy.spec.name, name).filter(|s| !s.is_global()) {
                Some(known) if known.autoscaling.fixed => known.scale,
                Some(known) => policy.bounded(known.scale),
                None => policy.bounded(spec.mode.requested_replicas().unwrap_or(0)),
            };
            counts.extend(others().chain([name]).map(|name| (name, Some(size))));
        }
        Ok(())
    }
}
