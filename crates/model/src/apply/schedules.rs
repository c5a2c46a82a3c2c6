//! Commands and changes about scheduled jobs. `apply` never evaluates a calendar: managers of different
//! releases may have different time zone rules.

use super::Now;
use crate::limits::{MAX_ACTIVE_RUNS_PER_JOB, MAX_NAME_BYTES, MAX_SCHEDULED_JOBS};
use crate::{
    Change, Deploy, Event, HealthCheck, JobRun, Node, NodeLossPolicy, OneTimeJob, Outcome,
    OverlapPolicy, Project, Refusal, RestartCondition, RunJob, RunResult, Schedule, ScheduleCursor,
    Service, ServiceId, ServiceMode, ServiceName, ServiceSpec, SkipReason, State, Task, WallTime,
};
use imbl::OrdMap;
use std::sync::Arc;

/// Variable that tells a run its scheduled time.
const SCHEDULED_TIME_VARIABLE: &str = "CLUSTER_SCHEDULED_TIME";

impl State {
    pub(super) fn check_schedule_count(&self, deploy: &Deploy) -> Result<(), Refusal> {
        let own = deploy.spec.services.values().filter(|spec| spec.schedule.is_some()).count();
        let others = self.services.values().filter(|s| s.project != deploy.spec.name);
        if own + others.filter(|s| s.cursor.is_some()).count() > MAX_SCHEDULED_JOBS {
            let what = "scheduled jobs in the cluster".to_owned();
            return Err(Refusal::LimitExceeded { what, limit: MAX_SCHEDULED_JOBS as u64 });
        }
        Ok(())
    }

    /// After a deploy: starts new and changed schedules from now, and removes the runs of former jobs.
    pub(super) fn update_schedules(&mut self, now: Now, project: &Project) {
        for id in project.services.values() {
            let service = &self.services[id];
            let calendar = service.spec().schedule.as_ref().map(|schedule| &schedule.calendar);
            if calendar == service.cursor.as_ref().map(|cursor| &cursor.calendar) {
                continue;
            }
            let cursor = calendar.map(|calendar| ScheduleCursor {
                calendar: calendar.clone(),
                processed_until: now.wall,
                last_run_number: service.cursor.as_ref().map_or(0, |c| c.last_run_number),
            });
            self.services[id].cursor = cursor;
        }
        let is_orphan = |s: &&Service| s.run.as_ref().is_some_and(|r| self.job(r.job).is_none());
        let orphans = self.one_offs_of(&project.name).filter(is_orphan).map(|s| s.id);
        for id in orphans.collect::<Vec<_>>() {
            self.mark_removing(id);
        }
    }

    /// Returns a scheduled service with its schedule, unless it is being removed.
    pub fn job(&self, id: ServiceId) -> Option<(&Service, &Schedule)> {
        let service = self.services.get(&id).filter(|service| !service.removing)?;
        Some((service, service.spec().schedule.as_ref()?))
    }

    pub(super) fn run_job(&mut self, now: Now, request: &RunJob) -> Result<Outcome, Refusal> {
        let RunJob { project, service: name } = request;
        let deployed = self.projects.get(project);
        let generation =
            deployed.ok_or_else(|| Refusal::ProjectNotFound(project.clone()))?.generation;
        let service = self.service(project, name).ok_or_else(|| Refusal::ServiceNotFound {
            project: project.clone(),
            service: name.clone(),
        })?;
        let (job, schedule) =
            self.job(service.id).ok_or_else(|| Refusal::NotAScheduledJob(name.clone()))?;
        let (job, schedule) = (job.clone(), schedule.clone());
        let run = self
            .start_run(now, (&job, &schedule), None, 0)
            .map_err(|reason| Refusal::CannotRunJob { job: name.clone(), reason })?;
        Ok(Outcome::Accepted { generation, scaled: Vec::new(), changed: vec![run] })
    }

    /// Moves the cursor of a schedule. Returns `false` if it has moved since the leader read it, so two
    /// leaders cannot start a run for the same time.
    pub(super) fn advance_schedule(
        &mut self,
        now: Now,
        change: &Change,
        position: &mut u32,
    ) -> bool {
        let Change::AdvanceSchedule { job: id, from, to, missed, start } = change else {
            return false;
        };
        let Some((job, schedule)) = self.job(*id) else { return false };
        let (job, schedule) = (job.clone(), schedule.clone());
        match &mut self.services[id].cursor {
            Some(cursor) if cursor.processed_until == *from => cursor.processed_until = *to,
            _ => return false,
        }
        let skipped =
            |scheduled_at, reason| Event::RunSkipped { job: job.full_name(), scheduled_at, reason };
        if let Some(first) = missed {
            self.record_event(now, skipped(*first, SkipReason::Missed));
        }
        if *start {
            match self.start_run(now, (&job, &schedule), Some(*to), *position) {
                Ok(_) => *position += 1,
                Err(reason) => self.record_event(now, skipped(*to, reason)),
            }
        }
        true
    }

    /// Creates a run and returns its name. `scheduled_at` is `None` for a run that a user starts.
    fn start_run(
        &mut self,
        now: Now,
        (job, schedule): (&Service, &Schedule),
        scheduled_at: Option<WallTime>,
        position: u32,
    ) -> Result<ServiceName, SkipReason> {
        self.resolve_overlap(now, job.id, schedule.overlap)?;
        let run = JobRun {
            job: job.id,
            scheduled_at: scheduled_at.unwrap_or(now.wall),
            manual: scheduled_at.is_none(),
            result: None,
            duration: None,
        };
        let name = self.next_run_name(job);
        let service = Service {
            id: ServiceId((now.index << 10) + u64::from(position)),
            name: name.clone(),
            generation: 1,
            generation_deployed_at: now.at,
            generation_log_index: now.index,
            newest_generation: 1,
            rollout: None,
            specs: OrdMap::unit(1, Arc::new(run_spec(job, schedule, run.scheduled_at))),
            scale: job.scale.max(1),
            virtual_address: None,
            one_off: true,
            slots: OrdMap::new(),
            cursor: None,
            run: Some(run),
            ..job.clone()
        };
        self.record_event(now, Event::RunStarted { run: service.full_name(), scheduled_at });
        self.services.insert(service.id, service);
        Ok(name)
    }

    fn resolve_overlap(
        &mut self,
        now: Now,
        job: ServiceId,
        overlap: OverlapPolicy,
    ) -> Result<(), SkipReason> {
        let runs = self.runs_of(job).map(|(run, _)| run);
        let active: Vec<ServiceId> = runs.filter(|s| self.is_run_active(s)).map(|s| s.id).collect();
        match (overlap, active.first()) {
            (OverlapPolicy::Skip, Some(id)) => {
                Err(SkipReason::StillRunning(self.services[id].name.clone()))
            }
            (OverlapPolicy::Allow, _) if active.len() >= MAX_ACTIVE_RUNS_PER_JOB => {
                Err(SkipReason::TooManyRuns)
            }
            (OverlapPolicy::Replace, _) => {
                for id in active {
                    self.end_run(now, id, &RunResult::Replaced);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns the next unused name such as `backup-run-7`.
    fn next_run_name(&mut self, job: &Service) -> ServiceName {
        let mut number = job.cursor.as_ref().map_or(0, |cursor| cursor.last_run_number);
        let name = loop {
            number += 1;
            let suffix = format!("-run-{number}");
            let prefix = job.name.as_str().chars().take(MAX_NAME_BYTES - suffix.len());
            let name: String = prefix.chain(suffix.chars()).collect();
            if !self.services.values().any(|s| s.name.as_str() == name && s.project == job.project)
            {
                break name;
            }
        };
        if let Some(cursor) = &mut self.services[&job.id].cursor {
            cursor.last_run_number = number;
        }
        name.parse().expect("a prefix of a valid name, with a valid suffix")
    }

    /// Records the result of a run. Returns `false` if the run already has a final one.
    pub(super) fn end_run(&mut self, now: Now, id: ServiceId, result: &RunResult) -> bool {
        let Some(service) = self.services.get_mut(&id) else { return false };
        let (name, started_at) = (service.full_name(), service.generation_deployed_at);
        let is_open = |run: &&mut JobRun| {
            run.result.as_ref().is_none_or(|known| !known.is_final() && result.is_final())
        };
        let Some(run) = service.run.as_mut().filter(is_open) else { return false };
        let was_observed = run.result.is_none() && result.is_final();
        run.duration = was_observed.then(|| now.at.since(started_at));
        run.result = Some(result.clone());
        let job = run.job;
        self.record_event(now, Event::RunEnded { run: name, result: result.clone() });
        self.trim_history(job, id);
        true
    }

    /// Removes the oldest ended runs, except the one that has just `ended`: a user may be waiting for its
    /// result. A run with an unknown result stays while its node may still report one.
    fn trim_history(&mut self, job: ServiceId, ended: ServiceId) {
        let Some((_, schedule)) = self.job(job) else { return };
        let is_over = |(service, run): &(&Service, &JobRun)| {
            let may_report = || self.tasks_of(service.id).any(Task::holds_resources);
            run.result.as_ref().is_some_and(|result| result.is_final() || !may_report())
        };
        let over: Vec<ServiceId> = self.runs_of(job).filter(is_over).map(|(s, _)| s.id).collect();
        let surplus = over.len().saturating_sub(schedule.history as usize);
        for id in over.into_iter().filter(|id| *id != ended).take(surplus) {
            self.mark_removing(id);
        }
    }

    /// Before a node is removed with its tasks: marks its runs as unknown, so that they are not repeated.
    pub(super) fn abandon_runs_on(&mut self, now: Now, node: &Node) {
        let services = self.tasks_on(node.id).filter(|t| t.is_active()).map(|t| self.service_of(t));
        let waits = |service: &&Service| {
            let once = service.spec().one_time_job.as_ref();
            once.is_some_and(|once| once.on_node_loss == NodeLossPolicy::Wait)
        };
        for id in services.filter(waits).map(|service| service.id).collect::<Vec<_>>() {
            self.end_run(now, id, &RunResult::Unknown { node: node.name.clone() });
        }
    }
}

/// Derives the spec of a run from that of its job.
fn run_spec(job: &Service, schedule: &Schedule, scheduled_at: WallTime) -> ServiceSpec {
    let spec = job.spec();
    let mut container = spec.container.clone();
    let time = container.environment.entry(SCHEDULED_TIME_VARIABLE.to_owned());
    time.or_insert_with(|| scheduled_at.to_string());
    // The image's health check tests its server, which a job usually does not start.
    container.healthcheck.get_or_insert_with(HealthCheck::none);
    container.engine_options.aliases.clear();
    container.engine_options.mac_address = None;
    // No other node can take over the replica of a global job.
    let on_node_loss = if job.is_global() { NodeLossPolicy::Wait } else { schedule.on_node_loss };
    let once = OneTimeJob { parent: job.name.clone(), on_node_loss };
    let mut run = spec.one_time_job(container, spec.depends_on.clone(), once);
    run.depends_on.iter_mut().for_each(|dependency| dependency.restart = false);
    run.placement = spec.placement.clone();
    if job.is_global() {
        run.mode = ServiceMode::GlobalJob;
    }
    // The default policy, `any`, would retry a failing run for ever and so block all later ones.
    let is_limited = spec.restart.max_attempts.is_some();
    if is_limited || spec.restart.condition == RestartCondition::OnFailure {
        run.restart = spec.restart;
    }
    run
}
