//! The tables and the JSON of `jobs`.

use super::lists::local_time;
use super::table::Table;
use super::{json, text};
use api::v1::job_run_summary::State;
use api::v1::{JobRunSummary, JobSummary};
use serde_json::{Value, json};
use std::time::Duration;

/// Formats the table of jobs, each with its newest run.
pub(crate) fn table(jobs: &[JobSummary]) -> String {
    let mut table =
        Table::new(&["JOB", "SCHEDULE", "TIME ZONE", "NEXT RUN", "LAST RUN", "DURATION", "STATUS"]);
    for job in jobs {
        let next = job.next_run_ms.map_or_else(|| "suspended".to_owned(), local_time);
        let name = format!("{}/{}", job.project, job.name);
        let last =
            job.runs.last().map(|run| [local_time(run.scheduled_ms), duration(run), status(run)]);
        let cells = [name, job.schedule.clone(), job.time_zone.clone(), next];
        table.row(cells.into_iter().chain(last.into_iter().flatten()));
    }
    table.render()
}

/// Formats the table of runs.
pub(crate) fn history(jobs: &[JobSummary]) -> String {
    let mut table = Table::new(&["RUN", "TIME", "TRIGGER", "NODE", "DURATION", "STATUS"]);
    for (job, run) in jobs.iter().flat_map(|job| job.runs.iter().map(move |run| (job, run))) {
        table.row([
            format!("{}/{}", job.project, run.name),
            local_time(run.scheduled_ms),
            if run.manual { "manual" } else { "schedule" }.to_owned(),
            run.nodes.join(", "),
            duration(run),
            status(run),
        ]);
    }
    table.render()
}

/// Formats the state of a run with its reason, such as `failed: exited (1)`.
pub(crate) fn status(run: &JobRunSummary) -> String {
    let state = state_word(run.state_code());
    if run.reason.is_empty() { state.to_owned() } else { format!("{state}: {}", run.reason) }
}

fn duration(run: &JobRunSummary) -> String {
    run.duration_ms.map(Duration::from_millis).map(text::duration).unwrap_or_default()
}

/// The fixed words of the JSON field `state`.
fn state_word(state: State) -> &'static str {
    match state {
        State::Pending => "pending",
        State::Running => "running",
        State::Succeeded => "succeeded",
        State::Failed => "failed",
        State::Replaced => "replaced",
        State::Unknown | State::Unspecified => "unknown",
    }
}

pub(crate) fn job_json(job: &JobSummary) -> Value {
    json!({
        "project": job.project, "name": job.name, "schedule": job.schedule, "time_zone": job.time_zone,
        "next_run_ms": job.next_run_ms, "runs": json::list(&job.runs, run_json),
    })
}

pub(crate) fn run_json(run: &JobRunSummary) -> Value {
    json!({
        "name": run.name, "scheduled_ms": run.scheduled_ms, "manual": run.manual,
        "state": state_word(run.state_code()), "reason": run.reason, "duration_ms": run.duration_ms,
        "nodes": run.nodes,
    })
}
