//! Waiting for a deployment, removal or drain: polls the cluster, shows the progress, and fails if the goal cannot be
//! reached.
//!
//! `goal` computes the progress as data (`progress`), `display` formats it.

mod crash_loop;
mod display;
mod goal;
mod last_output;
mod poll;
mod progress;
mod rollout;
mod uptime;

pub(crate) use goal::Goal;
pub(crate) use poll::poll;

use crate::clock;
use crate::connection::session::Session;
use crate::failure::{Exit, Failure};
use crate::output::{Output, stderr_size, text};
use api::v1::ReadInfo;
use api::v1::error_info::Kind;
use display::{Printed, Terminal};
use goal::Snapshot;
use progress::{Progress, Stage};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, Instant};
use uptime::FirstSeen;

const POLL_INTERVAL: Duration = Duration::from_millis(400);
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout without `--timeout`. It starts again while a roll-out is active, because the cluster ends those itself.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum timeout with roll-outs.
const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Waits until the goal is reached. Fails with everything that is unfinished if the goal cannot be reached, or after
/// the timeout.
pub(crate) async fn wait_for(session: &Session, title: &str, goal: &Goal) -> Result<(), Failure> {
    let mut last_progress = None;
    let result = wait_until_done(session, title, goal, &mut last_progress).await;
    match (result, goal, &last_progress) {
        (Err(failure), Goal::Deployed { project, .. }, Some(progress)) => {
            Err(last_output::add_last_output(session, project, progress, failure).await)
        }
        (result, _, _) => result,
    }
}

/// Leaves the progress of the last successful read in `last_progress`.
async fn wait_until_done(
    session: &Session,
    title: &str,
    goal: &Goal,
    last_progress: &mut Option<Progress>,
) -> Result<(), Failure> {
    let has_default_timeout = session.global.timeout.is_none();
    let mut timeout = session.global.timeout.unwrap_or(DEFAULT_TIMEOUT);
    let mut screen = Screen::new(session.output, title);
    let mut read_failure: Option<Failure> = None;
    let mut failures = BTreeMap::new();
    let mut first_seen = FirstSeen::default();
    loop {
        match read_snapshot(session, goal).await {
            Ok(mut snapshot) => {
                if let Some(failure) = replaced(goal, &snapshot) {
                    *last_progress = None;
                    return Err(failure);
                }
                first_seen.require_uptime(goal, &mut snapshot.replicas, clock::now());
                let progress = &*last_progress.insert(goal.progress(&snapshot));
                if has_default_timeout && goal.has_active_rollout(&snapshot) {
                    timeout = (screen.started.elapsed() + DEFAULT_TIMEOUT).min(MAX_TIMEOUT);
                }
                screen.show(progress)?;
                if progress.done {
                    return Ok(());
                }
                if progress.has_failed() {
                    return Err(goal_failed(progress, goal));
                }
                if has_default_timeout && goal.is_crash_looping(&snapshot, &mut failures) {
                    return Err(unfinished("replicas fail at every start", progress, goal));
                }
                read_failure = None;
            }
            // The cluster continues without this manager.
            Err(failure)
                if failure.exit == Exit::Unreachable || failure.kind == Kind::NotAManager =>
            {
                if read_failure.is_none() {
                    screen.interrupt(&failure);
                }
                read_failure = Some(failure);
            }
            Err(failure) => return Err(failure),
        }
        if screen.started.elapsed() >= timeout {
            return Err(timed_out(timeout, last_progress.as_ref(), goal, read_failure));
        }
        screen.pause(last_progress.as_ref(), POLL_INTERVAL).await?;
    }
}

async fn read_snapshot(session: &Session, goal: &Goal) -> Result<Snapshot, Failure> {
    let project = match goal {
        Goal::Deployed { project, .. } | Goal::Removed { project, .. } => project.as_str(),
        Goal::Drained { .. } => "",
    };
    let mut services = session.services(project).await?;
    let release = services.projects.iter().find(|p| p.name == project).map(|p| p.release);
    let mut replicas = session.replicas(project, &[], true).await?;
    if matches!(goal, Goal::Deployed { .. }) {
        // One-off commands are not part of a deployment.
        let one_offs = services.services.extract_if(.., |s| s.one_off);
        let one_offs: BTreeSet<String> = one_offs.map(|s| s.name).collect();
        replicas.replicas.retain(|r| !one_offs.contains(&r.service));
    }
    // A stale read is shown, but cannot prove that the goal is reached.
    let index = |read: &Option<ReadInfo>| read.as_ref().filter(|r| !r.stale).map_or(0, |r| r.index);
    Ok(Snapshot {
        index: index(&services.read).min(index(&replicas.read)),
        services: services.services,
        replicas: replicas.replicas,
        release,
    })
}

fn timed_out(
    timeout: Duration,
    progress: Option<&Progress>,
    goal: &Goal,
    read_failure: Option<Failure>,
) -> Failure {
    match (progress, read_failure) {
        (_, Some(failure)) => failure,
        (Some(progress), None) => {
            let title = format!("timed out after {}", text::duration(timeout));
            unfinished(&title, progress, goal)
        }
        (None, None) => Failure::unreachable("timed out waiting for the cluster"),
    }
}

/// The failure of a command that stops waiting although the cluster keeps trying.
fn unfinished(title: &str, progress: &Progress, goal: &Goal) -> Failure {
    let hint = format!("the cluster keeps trying; see {}", diagnostic_commands(goal));
    Failure::error(with_details(title, progress)).hint(hint)
}

/// The failure of a goal that needs a change by the user.
fn goal_failed(progress: &Progress, goal: &Goal) -> Failure {
    let name = match goal {
        Goal::Deployed { project, .. } | Goal::Removed { project, .. } => project,
        Goal::Drained { node, .. } => node,
    };
    let (title, next) = if progress.is_paused() {
        let next = "then run `clusterctl rollout resume` or `undo`, or deploy again";
        (format!("deployment of {name} is paused"), next)
    } else if progress.is_rolled_back() {
        let title = format!("deployment of {name} failed and was rolled back");
        (title, "then fix the problem and deploy again")
    } else {
        (format!("deployment of {name} failed"), "then fix the problem and deploy again")
    };
    Failure::error(with_details(&title, progress))
        .hint(format!("see {}; {next}", diagnostic_commands(goal)))
}

/// The failure of a deployment that another one has replaced before it was complete.
fn replaced(goal: &Goal, snapshot: &Snapshot) -> Option<Failure> {
    let Goal::Deployed { project, release, .. } = goal else { return None };
    let newer = goal.replaced_by(snapshot)?;
    let message = format!(
        "release {release} of {project} was replaced by release {newer} before it was complete"
    );
    let hint = format!("{project} was deployed again meanwhile; see `clusterctl ps -p {project}`");
    Some(Failure::error(message).hint(hint))
}

fn diagnostic_commands(goal: &Goal) -> String {
    match goal {
        Goal::Deployed { project, .. } | Goal::Removed { project, .. } => {
            format!("`clusterctl ps -a -p {project}` and `clusterctl logs -p {project}`")
        }
        Goal::Drained { .. } => "`clusterctl ps -a`".to_owned(),
    }
}

fn with_details(title: &str, progress: &Progress) -> String {
    let mut message = title.to_owned();
    for line in progress.unfinished() {
        let _ = write!(message, "\n  {}", line.replace('\n', " "));
    }
    message
}

/// Shows progress: as a tree that is redrawn in place on a terminal, otherwise as lines about changes.
struct Screen {
    output: Output,
    title: String,
    started: Instant,
    /// Whether to use colours; `None` if the output cannot be redrawn.
    live_colour: Option<bool>,
    /// Lines of the last drawing, which the next one overwrites.
    drawn_lines: usize,
    frame: usize,
    /// When each replica was first seen, and how long it took until it was done.
    timings: BTreeMap<String, (Instant, Option<Duration>)>,
    printed: Printed,
}

impl Screen {
    fn new(output: Output, title: &str) -> Self {
        Self {
            output,
            title: title.to_owned(),
            started: clock::now(),
            live_colour: output.live_progress_colour(),
            drawn_lines: 0,
            frame: 0,
            timings: BTreeMap::new(),
            printed: Printed::new(),
        }
    }

    fn show(&mut self, progress: &Progress) -> Result<(), Failure> {
        if self.live_colour.is_some() {
            self.update_timings(progress);
            return self.draw(progress);
        }
        for line in display::changes(progress, &mut self.printed) {
            self.output.info(&line);
        }
        Ok(())
    }

    fn update_timings(&mut self, progress: &Progress) {
        for entry in progress.entries() {
            // No duration is shown for a replica that was done from the start.
            let done_at_once = (entry.stage == Stage::Done).then_some(Duration::ZERO);
            let (first_seen, took) =
                self.timings.entry(entry.name.clone()).or_insert((clock::now(), done_at_once));
            match (entry.stage, &took) {
                (Stage::Done, None) => *took = Some(first_seen.elapsed()),
                (Stage::Done, Some(_)) => {}
                (_, _) => *took = None,
            }
        }
    }

    fn draw(&mut self, progress: &Progress) -> Result<(), Failure> {
        let Some(colour) = self.live_colour else { return Ok(()) };
        let (columns, rows) = stderr_size();
        let terminal = Terminal { columns, rows, colour, frame: self.frame };
        self.frame += 1;
        let durations = self
            .timings
            .iter()
            .map(|(name, (first_seen, took))| {
                (name.clone(), took.unwrap_or_else(|| first_seen.elapsed()))
            })
            .filter(|(_, duration)| !duration.is_zero())
            .collect();
        let lines = display::tree(&self.title, progress, &durations, terminal);
        // ECMA-48: CPL moves to the first line of the last drawing, EL clears the rest of a line, ED everything below.
        let mut drawing = match self.drawn_lines {
            0 => String::new(),
            lines => format!("\x1b[{lines}F"),
        };
        for line in &lines {
            let _ = writeln!(drawing, "{line}\x1b[K");
        }
        drawing.push_str("\x1b[J");
        self.drawn_lines = lines.len();
        self.output.write_stderr(drawing.as_bytes())
    }

    /// Reports that the cluster does not answer. The last drawing stays above the message.
    fn interrupt(&mut self, failure: &Failure) {
        self.drawn_lines = 0;
        self.output.info(&format!("{}; reconnecting", failure.message));
    }

    /// Waits, and keeps the spinner turning.
    async fn pause(
        &mut self,
        progress: Option<&Progress>,
        duration: Duration,
    ) -> Result<(), Failure> {
        let (Some(_), Some(progress)) = (self.live_colour, progress) else {
            tokio::time::sleep(duration).await;
            return Ok(());
        };
        let mut left = duration;
        while !left.is_zero() {
            let step = left.min(REDRAW_INTERVAL);
            tokio::time::sleep(step).await;
            left -= step;
            self.draw(progress)?;
        }
        Ok(())
    }
}
