//! `run`: runs a one-off command in a new container of a service and connects it to this terminal. Passes its exit code
//! on.

use crate::args::Run;
use crate::commands::exec::{attach, check_terminal, wants_terminal, with_value};
use crate::commands::logs::{print_logs, split_project};
use crate::connection::retry;
use crate::connection::session::{ProjectState, Session};
use crate::failure::{Exit, Failure};
use crate::output::text;
use api::v1::replica_summary::Condition;
use api::v1::{EndRunRequest, ExecStart, LogsQuery, ReplicaSummary, RunRequest, WaitingInfo};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Exit code after Ctrl-C, as in shells.
const INTERRUPTED_EXIT_CODE: i64 = 130;
/// Conditions of a replica whose container has started.
const STARTED: [Condition; 4] =
    [Condition::Running, Condition::Unhealthy, Condition::Stopping, Condition::Ended];
/// How long to wait for the rest of the output after the command has ended.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(session: &Session, args: Run) -> Result<(), Failure> {
    if !args.detach {
        check_terminal(args.tty, args.interactive)?;
    }
    let tty = args.tty || !args.detach && wants_terminal(false, args.no_tty);
    let has_typed_or_piped_input = || if tty { io::stdin().is_terminal() } else { has_input() };
    let interactive = args.interactive || !args.detach && has_typed_or_piped_input();
    let (project, mut names) = resolve_services(session, vec![args.service.clone()]).await?;
    let service = names.pop().unwrap_or_default();
    let name = args.name.clone().unwrap_or_else(|| generate_name(&service));
    let run = RunRequest {
        project: project.name.clone(),
        service,
        name: name.clone(),
        command: args.command,
        entrypoint: args.entrypoint.into_iter().collect(),
        environment: environment(args.env),
        user: args.user.unwrap_or_default(),
        working_dir: args.workdir.unwrap_or_default(),
        no_deps: args.no_deps,
        tty,
        interactive,
        request: None,
    };
    retry::write(&session.connection, project.stamp, async |mut client, id| {
        client.run(RunRequest { request: Some(id), ..run.clone() }).await
    })
    .await?;
    if args.detach {
        return session.output.print(&format!("{name}\n"));
    }
    let one_off = OneOff { session, project: project.name, name, tty, interactive };
    let timeout = session.global.timeout.unwrap_or(Duration::MAX);
    let ended = tokio::select! {
        ended = tokio::time::timeout(timeout, one_off.run_to_end()) => {
            let Ok(ended) = ended else {
                one_off.remove().await?;
                let message = format!("timed out after {}", text::duration(timeout));
                return Err(Failure::error(message).hint(format!("{} was removed", one_off.name)));
            };
            ended
        }
        _ = tokio::signal::ctrl_c() => {
            one_off.remove().await?;
            return Err(Failure::command_exit(INTERRUPTED_EXIT_CODE));
        }
    };
    let ended = match ended {
        Err(failure) if args.rm && failure.exit == Exit::BrokenPipe => {
            one_off.remove().await?;
            return Err(failure);
        }
        // After other failures the command may still be running, so leave it alone.
        ended => ended?,
    };
    if args.rm
        && let Err(failure) = one_off.remove().await
    {
        session.output.warn(&format!("cannot remove {}: {}", one_off.name, failure.message));
    }
    pass_exit_code(&ended)
}

/// Returns the project of services whose names may start with it, such as `shop/web`, and the names without it.
pub(crate) async fn resolve_services(
    session: &Session,
    names: Vec<String>,
) -> Result<(ProjectState, Vec<String>), Failure> {
    let (names, project) = split_project(names, session.global.project.clone())?;
    let project = if let Some(name) = project {
        ProjectState::new(name, session.confirmed_services().await?)
    } else {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        session.project_with_services(&names).await?
    };
    Ok((project, names))
}

/// Ends this program with the exit code of the command.
fn pass_exit_code(ended: &ReplicaSummary) -> Result<(), Failure> {
    match ended.exit_code {
        Some(0) => Ok(()),
        Some(code) => Err(Failure::command_exit(code)),
        None => Err(Failure::error(format!("cannot run the command: {}", ended.state))),
    }
}

/// Returns whether standard input is a file, a pipe or a socket. As with Docker Compose, `run --rm db psql < dump.sql`
/// then works without -i.
fn has_input() -> bool {
    let input = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let kind = input.and_then(|file| file.metadata()).map(|data| data.file_type());
    kind.is_ok_and(|kind| kind.is_file() || kind.is_fifo() || kind.is_socket())
}

/// Generates a name such as `web-run-5f2c9a11`.
fn generate_name(service: &str) -> String {
    format!("{service}-run-{:08x}", identity::random::request_bits().0 as u32)
}

fn environment(variables: Vec<String>) -> BTreeMap<String, String> {
    let pairs = variables.into_iter().map(with_value);
    pairs.filter_map(|p| p.split_once('=').map(|(k, v)| (k.to_owned(), v.to_owned()))).collect()
}

/// A one-off command in the cluster.
struct OneOff<'a> {
    session: &'a Session,
    project: String,
    name: String,
    tty: bool,
    interactive: bool,
}

impl OneOff<'_> {
    /// Prints the output until the command ends. Returns the ended replica.
    async fn run_to_end(&self) -> Result<ReplicaSummary, Failure> {
        self.wait_for_node().await?;
        if self.tty || self.interactive {
            self.attach().await?;
        } else {
            self.print_logs(true).await?;
        }
        self.wait_for_condition(&[Condition::Ended]).await
    }

    async fn print_logs(&self, follow: bool) -> Result<(), Failure> {
        let (project, names) = (self.project.clone(), vec![self.name.clone()]);
        let query = LogsQuery { project, names, follow, tail: -1, ..LogsQuery::default() };
        print_logs(self.session, query, true).await
    }

    /// Connects the command to this terminal until it ends.
    async fn attach(&self) -> Result<(), Failure> {
        if self.wait_for_condition(&STARTED).await?.condition_code() == Condition::Ended {
            return self.print_logs(false).await;
        }
        let start = ExecStart {
            attach: true,
            tty: self.tty,
            interactive: self.interactive,
            project: self.project.clone(),
            replica: self.name.clone(),
            ..ExecStart::default()
        };
        let attached = tokio::select! {
            attached = attach(self.session, start) => attached.map(drop),
            timed_out = self.wait_for_output_timeout() => timed_out,
        };
        let Err(failure) = attached else { return Ok(()) };
        let has_ended = |r: ReplicaSummary| r.condition_code() == Condition::Ended;
        match failure.exit {
            // The command ended before the node could attach to it.
            Exit::Error if self.newest_replica().await?.is_some_and(has_ended) => {
                self.print_logs(false).await
            }
            Exit::Unreachable => {
                let logs = format!("clusterctl logs -p {} {}", self.project, self.name);
                Err(failure.hint(format!("{} may still be running; see `{logs}`", self.name)))
            }
            _ => Err(failure),
        }
    }

    /// Returns [`OUTPUT_TIMEOUT`] after the command has ended.
    async fn wait_for_output_timeout(&self) -> Result<(), Failure> {
        self.wait_for_condition(&[Condition::Ended]).await?;
        tokio::time::sleep(OUTPUT_TIMEOUT).await;
        Ok(())
    }

    async fn wait_for_condition(
        &self,
        conditions: &[Condition],
    ) -> Result<ReplicaSummary, Failure> {
        loop {
            if let Some(replica) = self.newest_replica().await?
                && conditions.contains(&replica.condition_code())
            {
                return Ok(replica);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the cluster has assigned the command to a node, and reports the reasons for the delay.
    async fn wait_for_node(&self) -> Result<(), Failure> {
        let mut reported: Option<WaitingInfo> = None;
        loop {
            match self.newest_replica().await? {
                Some(replica) if !replica.node.is_empty() => return Ok(()),
                Some(replica) => {
                    let waiting = replica.waiting.unwrap_or_default();
                    // The time until a restart changes all the time.
                    let info = Some(WaitingInfo { retry_ms: 0, ..waiting });
                    if reported != info {
                        let line = format!("{}  Pending: {}", self.name, replica.reason);
                        self.session.output.info(&text::escape(&line));
                        reported = info;
                    }
                }
                None => {}
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the newest task of the command, or the replica that waits for one.
    async fn newest_replica(&self) -> Result<Option<ReplicaSummary>, Failure> {
        let names = [self.name.clone()];
        let reply = self.session.replicas(&self.project, &names, true).await?;
        if reply.replicas.is_empty() && self.is_removed().await? {
            return Err(Failure::error(format!("{} was removed", self.name))
                .hint("somebody else removed it or its project"));
        }
        let placed = |r: &&ReplicaSummary| !r.node.is_empty();
        let newest = reply.replicas.iter().filter(placed).min_by_key(|r| r.age_ms);
        Ok(newest.or(reply.replicas.first()).cloned())
    }

    /// Returns whether the cluster has removed the command. Ignores stale reads, which may be older than the command.
    async fn is_removed(&self) -> Result<bool, Failure> {
        let reply = self.session.services(&self.project).await?;
        let known = reply.services.iter().any(|s| s.name == self.name);
        Ok(!known && reply.read.is_some_and(|read| !read.stale))
    }

    async fn remove(&self) -> Result<(), Failure> {
        let stamp = self.session.write_stamp().await?;
        retry::write(&self.session.connection, stamp, async |mut client, id| {
            let (project, name) = (self.project.clone(), self.name.clone());
            client.end_run(EndRunRequest { request: Some(id), project, name }).await
        })
        .await
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_variables_may_contain_equal_signs() {
        let all = environment(vec!["A=1=2".into(), "B=".into()]);
        assert_eq!((all["A"].as_str(), all["B"].as_str()), ("1=2", ""));
    }

    #[test]
    fn generated_names_start_with_the_service() {
        assert!(generate_name("web").starts_with("web-run-") && generate_name("web").len() == 16);
    }
}
