//! `clusterctl restart`: a roll-out of the current spec.

use super::Now;
use crate::{Event, Outcome, Refusal, RestartServices, RolloutPhase, Service, State};
use std::sync::Arc;

impl State {
    pub(super) fn restart(
        &mut self,
        now: Now,
        restart: &RestartServices,
    ) -> Result<Outcome, Refusal> {
        let mut changed = Vec::new();
        for mut service in self.services_to_restart(restart)? {
            self.record_event(now, Event::ServiceRestarted { service: service.full_name() });
            let (spec, release) = (Arc::clone(service.spec()), service.release);
            self.begin_rollout(now, &mut service, &spec, release);
            changed.push(service.name.clone());
            let id = service.id;
            self.services.insert(id, service);
            self.drop_unused_specs(id);
        }
        self.remove_unused_contents();
        let project = &mut self.projects[&restart.project];
        project.generation += 1;
        Ok(Outcome::Accepted { generation: project.generation, scaled: Vec::new(), changed })
    }

    fn services_to_restart(&self, restart: &RestartServices) -> Result<Vec<Service>, Refusal> {
        let RestartServices { project, services: names } = restart;
        let deployed =
            self.projects.get(project).ok_or_else(|| Refusal::ProjectNotFound(project.clone()))?;
        if let Some(name) = names.iter().find(|name| !deployed.services.contains_key(*name)) {
            let (project, service) = (project.clone(), name.clone());
            return Err(Refusal::ServiceNotFound { project, service });
        }
        let is_selected = |service: &&Service| {
            if names.is_empty() {
                self.is_long_running(service)
            } else {
                names.contains(&service.name)
            }
        };
        let all = deployed.services.values().filter_map(|id| self.services.get(id));
        let selected: Vec<Service> = all.filter(is_selected).cloned().collect();
        for service in &selected {
            if service.spec().schedule.is_some() {
                return Err(Refusal::CannotRestartScheduledJob(service.name.clone()));
            }
            // A restart would resume a paused roll-out, and hide a rollback from the user who waits for it.
            if service.rollout.as_ref().is_some_and(|r| r.phase != RolloutPhase::Completed) {
                return Err(Refusal::RolloutInProgress(service.name.clone()));
            }
        }
        Ok(selected)
    }

    /// Whether a service is neither a job nor has completed its work, as a migration does.
    fn is_long_running(&self, service: &Service) -> bool {
        let has_completed = service.slots.values().any(|slot| slot.completed && slot.given_up)
            && !self.tasks_of(service.id).any(crate::Task::is_active);
        !service.spec().mode.is_job() && !has_completed
    }
}
