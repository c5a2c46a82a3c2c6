//! `jobs`: lists scheduled jobs and their runs, and starts a run.

use crate::args::JobAction;
use crate::commands::logs::split_project;
use crate::commands::run::resolve_services;
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::{jobs, json, text};
use crate::wait::poll;
use api::v1::job_run_summary::State;
use api::v1::{JobRunSummary, JobsReply, RunJobReply, RunJobRequest};

pub(crate) async fn run(session: &Session, action: Option<JobAction>) -> Result<(), Failure> {
    match action.unwrap_or(JobAction::Ls) {
        JobAction::Ls => list(session, Vec::new(), jobs::table).await,
        JobAction::History { jobs: names } => list(session, names, jobs::history).await,
        JobAction::Run { job, detach } => start(session, job, detach).await,
    }
}

async fn read(session: &Session, project: &str) -> Result<JobsReply, Failure> {
    let request = session.read_request(project);
    retry::read(&session.connection, async |mut client| client.jobs(request.clone()).await).await
}

async fn list(
    session: &Session,
    names: Vec<String>,
    format: fn(&[api::v1::JobSummary]) -> String,
) -> Result<(), Failure> {
    let (names, project) = split_project(names, session.global.project.clone())?;
    let mut reply = read(session, &project.unwrap_or_else(|| session.project_or_all())).await?;
    session.output.warn_if_stale(reply.read.as_ref());
    if let Some(name) = names.iter().find(|name| reply.jobs.iter().all(|job| job.name != **name)) {
        return Err(Failure::error(format!("scheduled job {name} not found"))
            .hint("`clusterctl jobs` lists all scheduled jobs"));
    }
    reply.jobs.retain(|job| names.is_empty() || names.contains(&job.name));
    session.output.print_either(|| format(&reply.jobs), || json::list(&reply.jobs, jobs::job_json))
}

async fn start(session: &Session, job: String, detach: bool) -> Result<(), Failure> {
    let (project, mut names) = resolve_services(session, vec![job]).await?;
    let service = names.pop().unwrap_or_default();
    let started = retry::write(&session.connection, project.stamp, async |mut client, id| {
        let (project, service) = (project.name.clone(), service.clone());
        client.run_job(RunJobRequest { request: Some(id), project, service }).await
    })
    .await?;
    let (project, name) = (project.name, &started.run);
    if detach {
        let line = || format!("{}\n", text::escape(name));
        return session.output.print_either(line, || serde_json::json!({ "name": name }));
    }
    session.output.info(&text::escape(&format!("{project}/{name}  started")));
    let run = wait_for_result(session, &project, &started).await?;
    if session.output.json {
        session.output.print_json(&jobs::run_json(&run))?;
    }
    let outcome = format!("{project}/{name}  {}", jobs::status(&run));
    if run.state_code() == State::Succeeded {
        session.output.info(&text::escape(&outcome));
        return Ok(());
    }
    Err(Failure::error(outcome).hint(format!("see `clusterctl logs -p {project} {name}`")))
}

async fn wait_for_result(
    session: &Session,
    project: &str,
    started: &RunJobReply,
) -> Result<JobRunSummary, Failure> {
    let name = &started.run;
    let mut reported_pending = false;
    let hint = format!("{name} continues; see `clusterctl jobs history -p {project}`");
    poll(session, &hint, async || {
        let reply = read(session, project).await?;
        if reply.read.is_none_or(|read| read.stale || read.index < started.index) {
            return Ok(None);
        }
        let mut runs = reply.jobs.into_iter().flat_map(|job| job.runs);
        let run = runs.find(|run| run.name == *name);
        let run = run.ok_or_else(|| Failure::error(format!("{name} was removed")))?;
        let is_blocked = run.state_code() == State::Pending && !run.reason.is_empty();
        if is_blocked && !std::mem::replace(&mut reported_pending, true) {
            session
                .output
                .info(&text::escape(&format!("{project}/{name}  {}", jobs::status(&run))));
        }
        Ok(Some(run).filter(|run| !matches!(run.state_code(), State::Pending | State::Running)))
    })
    .await
}
