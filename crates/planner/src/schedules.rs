//! Decides which scheduled jobs are due. The state holds a cursor for each schedule, and a change applies only
//! if the cursor has not moved, so each scheduled time starts at most one run under any number of leaders.

use model::{Change, MissedRunPolicy, Schedule, Service, State, WallTime};

/// A scheduled time counts as missed if no leader has started its run within this many milliseconds.
const MAX_START_DELAY_MS: i64 = 60_000;
/// If the clock is set back by more than this, it was wrong, and the schedule continues from the corrected
/// time. After a smaller step the schedule waits, so that no time runs twice. Vixie cron has the same limit.
const CLOCK_CORRECTION_MS: i64 = 3 * 3_600_000;

/// Returns the changes that start the runs that are due at the wall-clock time `now`.
pub fn due_schedules(state: &State, now: WallTime) -> Vec<Change> {
    let jobs = state.services.values().filter(|service| service.cursor.is_some());
    let jobs = jobs.filter_map(|service| state.job(service.id));
    jobs.filter_map(|(job, schedule)| advance(job, schedule, now)).collect()
}

fn advance(job: &Service, schedule: &Schedule, now: WallTime) -> Option<Change> {
    let from = job.cursor.as_ref()?.processed_until;
    let change =
        |to, missed, start| Change::AdvanceSchedule { job: job.id, from, to, missed, start };
    if from.0.saturating_sub(now.0) > CLOCK_CORRECTION_MS {
        return Some(change(now, None, false));
    }
    let (first, last) = schedule.calendar.parse().ok()?.between(from, now)?;
    if job.is_suspended() {
        return Some(change(last, None, false));
    }
    let start = schedule.missed == MissedRunPolicy::Run || now.0 - last.0 <= MAX_START_DELAY_MS;
    Some(change(last, (first < last || !start).then_some(first), start))
}
