//! `clusterctl jobs`: lists scheduled jobs and starts runs.

use crate::admin::summary::Subject;
use crate::admin::write::propose;
use crate::manager_driver::ManagerDriver;
use api::v1::{self, job_run_summary::State as RunState};
use model::{Command, JobRun, Outcome, RunJob, RunResult, Schedule, Service, State};
use std::collections::BTreeSet;
use tonic::Status;

/// Returns the scheduled jobs of a project, or of all if `project` is empty.
pub(crate) fn list(subject: &Subject<'_>, project: &str) -> Vec<v1::JobSummary> {
    let selected = |(job, _): &(&Service, _)| project.is_empty() || job.project.as_str() == project;
    let summary = |(job, schedule): (&Service, &Schedule)| {
        let cursor = job.cursor.as_ref().filter(|_| !job.is_suspended());
        let next =
            cursor.and_then(|c| schedule.calendar.parse().ok()?.next_after(c.processed_until));
        v1::JobSummary {
            project: job.project.to_string(),
            name: job.name.to_string(),
            schedule: schedule.calendar.expression.clone(),
            time_zone: schedule.calendar.time_zone.clone(),
            next_run_ms: next.map(|time| time.0),
            runs: subject
                .state
                .runs_of(job.id)
                .map(|(s, run)| run_summary(subject, s, run))
                .collect(),
        }
    };
    jobs(subject.state).filter(selected).map(summary).collect()
}

fn jobs(state: &State) -> impl Iterator<Item = (&Service, &Schedule)> {
    let ids = state.projects.values().flat_map(|project| project.services.values());
    ids.filter_map(|id| state.job(*id))
}

fn run_summary(subject: &Subject<'_>, service: &Service, run: &JobRun) -> v1::JobRunSummary {
    let state = subject.state;
    let nodes: BTreeSet<String> =
        state.tasks_of(service.id).map(|task| state.node_name(task.node)).collect();
    let result = run.result.as_ref().filter(|_| !state.is_run_active(service));
    let (code, reason) = match result {
        None => {
            let waiting = subject.waiting.iter().filter(|w| w.service == service.id);
            let reason = waiting.map(|w| &w.reason).find(|r| **r != planner::Reason::Completed);
            let code = if nodes.is_empty() { RunState::Pending } else { RunState::Running };
            (code, reason.map(ToString::to_string).unwrap_or_default())
        }
        Some(RunResult::Succeeded) => (RunState::Succeeded, String::new()),
        Some(RunResult::Replaced) => (RunState::Replaced, String::new()),
        Some(RunResult::Failed { reason }) => (RunState::Failed, reason.clone()),
        Some(RunResult::DeadlineExceeded) => (RunState::Failed, "deadline exceeded".to_owned()),
        Some(RunResult::Unknown { node }) => {
            (RunState::Unknown, format!("lost contact with {node}"))
        }
    };
    let elapsed = subject.now.since(service.generation_deployed_at);
    let duration = if result.is_some() { run.duration } else { Some(elapsed) };
    v1::JobRunSummary {
        name: service.name.to_string(),
        scheduled_ms: run.scheduled_at.0,
        manual: run.manual,
        state_code: code.into(),
        reason,
        duration_ms: duration.map(|duration| duration.as_millis() as u64),
        nodes: nodes.into_iter().collect(),
    }
}

/// Returns a warning for each job whose last ended run has failed or has an unknown result.
pub(crate) fn remarks(state: &State) -> Vec<String> {
    let remark = |(job, _): (&Service, _)| {
        let ended = state.runs_of(job.id).filter_map(|(s, run)| Some((s, run.result.as_ref()?)));
        let (run, result) = ended.last()?;
        let is_expected = matches!(result, RunResult::Succeeded | RunResult::Replaced);
        (!is_expected).then(|| format!("{} {result}", run.full_name()))
    };
    jobs(state).filter_map(remark).collect()
}

/// Starts a run now.
pub(crate) async fn run(
    manager: &ManagerDriver,
    message: v1::RunJobRequest,
) -> Result<v1::RunJobReply, Status> {
    let project = api::parse("project", &message.project)?;
    let service = api::parse("service", &message.service)?;
    let command = Command::RunJob(RunJob { project, service });
    match propose(manager, command, message.request).await? {
        (index, Outcome::Accepted { changed, .. }) if changed.len() == 1 => {
            Ok(v1::RunJobReply { index, run: changed[0].to_string() })
        }
        (_, outcome) => Err(Status::internal(format!("unexpected outcome {outcome:?}"))),
    }
}
