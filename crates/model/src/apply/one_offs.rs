//! Commands about one-off containers.

use super::Now;
use crate::limits::MAX_ONE_OFFS_PER_PROJECT;
use crate::{
    NodeLossPolicy, OneTimeJob, Outcome, ProjectName, Refusal, RemoveOneOff, RunOneOff, Service,
    ServiceId, ServiceSpec, State,
};
use imbl::OrdMap;
use std::sync::Arc;

type Applied = Result<Outcome, Refusal>;

impl State {
    /// Creates a service for the one-off container. The project does not list it, so deploys do not affect
    /// it.
    pub(super) fn run_one_off(&mut self, now: Now, run: &RunOneOff) -> Applied {
        let project = self
            .projects
            .get(&run.project)
            .ok_or_else(|| Refusal::ProjectNotFound(run.project.clone()))?;
        let (generation, release) = (project.generation, project.release);
        let service = self.service(&run.project, &run.service);
        let service = service.filter(|s| s.spec().one_time_job.is_none());
        let of = service.ok_or_else(|| Refusal::ServiceNotFound {
            project: run.project.clone(),
            service: run.service.clone(),
        })?;
        if !of.spec().shares_with.is_empty() {
            return Err(Refusal::CannotRunWithSharedContainers(run.service.clone()));
        }
        self.check_granted(&run.project, project.privileges.iter())?;
        let listed = self.service(&run.project, &run.name).is_some();
        if listed || self.one_offs_of(&run.project).any(|s| s.name == run.name) {
            return Err(Refusal::ServiceNameInUse(run.name.clone()));
        }
        let spec = spec(run, of.spec());
        self.limit_one_offs(&run.project)?;
        let service = Service {
            // A deploy at this index would assign the same ID to its first service.
            id: ServiceId(now.index << 10),
            project: run.project.clone(),
            name: run.name.clone(),
            generation: 1,
            generation_deployed_at: now.at,
            generation_log_index: now.index,
            newest_generation: 1,
            release,
            rollout: None,
            specs: OrdMap::unit(1, Arc::new(spec)),
            scale: 1,
            autoscaling: crate::Autoscaling::default(),
            removing: false,
            one_off: true,
            cursor: None,
            run: None,
            virtual_address: None,
            slots: OrdMap::new(),
        };
        self.services.insert(service.id, service);
        Ok(Outcome::Accepted { generation, scaled: Vec::new(), changed: vec![run.name.clone()] })
    }

    /// Removes the oldest one-off container that has ended if the limit is reached.
    fn limit_one_offs(&mut self, project: &ProjectName) -> Result<(), Refusal> {
        // Runs of scheduled jobs have their own limits.
        let commands = || self.one_offs_of(project).filter(|s| s.run.is_none());
        if commands().count() < MAX_ONE_OFFS_PER_PROJECT {
            return Ok(());
        }
        let over = |s: &&Service| s.slots.values().any(|record| record.given_up);
        let Some(oldest) = commands().filter(over).map(|s| s.id).min() else {
            let what = format!("one-off containers of {project}");
            return Err(Refusal::LimitExceeded { what, limit: MAX_ONE_OFFS_PER_PROJECT as u64 });
        };
        self.mark_removing(oldest);
        Ok(())
    }

    pub(super) fn remove_one_off(&mut self, end: &RemoveOneOff) -> Applied {
        let found = self.one_offs_of(&end.project).find(|s| s.name == end.name).map(|s| s.id);
        let id = found.ok_or_else(|| Refusal::ServiceNotFound {
            project: end.project.clone(),
            service: end.name.clone(),
        })?;
        self.mark_removing(id);
        Ok(Outcome::Done)
    }

    /// One-off containers of a project, except those that are being removed.
    pub fn one_offs_of(&self, project: &ProjectName) -> impl Iterator<Item = &Service> {
        let of_project = move |s: &&Service| s.one_off && !s.removing && s.project == *project;
        self.services.values().filter(of_project)
    }
}

fn spec(run: &RunOneOff, of: &ServiceSpec) -> ServiceSpec {
    let depends_on = if run.wait_for_dependencies { of.depends_on.clone() } else { Vec::new() };
    let once = OneTimeJob { parent: run.service.clone(), on_node_loss: NodeLossPolicy::Wait };
    of.one_time_job(run.container(&of.container), depends_on, once)
}
