//! The command line: commands, flags and their help.

mod certs;
mod cluster;
mod compose_files;
mod help;
mod jobs;
mod rebalance;
#[cfg(test)]
mod released;
mod stats;
#[cfg(test)]
mod tests;
mod unsupported;
mod volume;

pub(crate) use certs::{AcmeAccount, Certs};
pub(crate) use cluster::{Backup, Context, Init, Join, Label, NodeAction, Nodes, Token};
pub(crate) use compose_files::{ComposeFiles, ProjectInput};
pub(crate) use jobs::{JobAction, Jobs};
pub(crate) use rebalance::{AutomaticRebalancing, Rebalance};
pub(crate) use stats::Stats;
pub(crate) use volume::Volume;

use crate::output::text;
use clap::{Args as ClapArgs, Parser, Subcommand};
use model::{Privilege, PrivilegeKind};
use std::path::PathBuf;
use std::time::Duration;

// `connection` reads these variables, because a flag of one kind must win over a variable of the other.
const SOCKET_HELP: &str =
    "Unix socket of the daemon on this host [env: CLUSTER_SOCKET; default: /run/clusterd.sock]";
const CONTEXT_HELP: &str = "Context of a remote cluster [env: CLUSTER_CONTEXT]";

/// Deploy and manage Compose projects on a cluster of hosts
#[derive(Debug, Parser)]
#[command(
    name = "clusterctl",
    version,
    propagate_version = true,
    arg_required_else_help = true,
    help_template = help::template()
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) global: GlobalOptions,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Args {
    /// Parses the command line. Prints help or an error and exits if there is nothing to run.
    pub(crate) fn from_command_line() -> Self {
        Self::parse()
    }
}

/// Options of every command.
#[derive(Clone, Debug, ClapArgs)]
#[command(next_help_heading = "Global options")]
pub(crate) struct GlobalOptions {
    /// Unix socket of the daemon on this host
    #[arg(long, global = true, value_name = "PATH", conflicts_with = "context", help = SOCKET_HELP)]
    pub(crate) socket: Option<PathBuf>,
    /// Context of a remote cluster
    #[arg(long, global = true, value_name = "NAME", help = CONTEXT_HELP)]
    pub(crate) context: Option<String>,
    /// Project name [default: from the Compose file in this folder, or the only deployed project]
    #[arg(short, long, global = true, value_name = "NAME", alias = "project-name")]
    pub(crate) project: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Read the state of the contacted node without asking the leader; it may be out of date
    #[arg(long, global = true)]
    pub(crate) stale: bool,
    /// Maximum time to wait, such as 30s or 10m [default: 5m, and longer during a roll-out]
    #[arg(long, global = true, value_name = "DURATION", value_parser = text::parse_duration)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) compose_files: ComposeFiles,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a cluster on this host
    Init(Init),
    /// Join this host to a cluster
    Join(Join),
    /// Print a join token and the command that uses it
    Token(Token),
    /// Back up the cluster state to an encrypted file, for `clusterd restore`
    Backup(Backup),
    /// Manage contexts, which give access to remote clusters
    #[command(subcommand)]
    Context(Context),
    /// List and manage nodes
    #[command(alias = "node")]
    Nodes(Nodes),
    /// Deploy a Compose file
    #[command(visible_alias = "up")]
    Deploy(Deploy),
    /// Show how each key of a Compose file is handled (offline)
    Check(Check),
    /// Print the resolved Compose file (offline), or manage external configs
    Config(Config),
    /// Manage external secrets
    #[command(subcommand)]
    Secret(ContentAction),
    /// Manage automatic HTTPS certificates
    #[command(subcommand)]
    Certs(Certs),
    /// List projects or services
    Ls(Ls),
    /// List replicas
    Ps(Ps),
    /// Change the number of replicas of services
    Scale(Scale),
    /// Show, pause, resume or undo roll-outs
    Rollout(Rollout),
    /// Replace the replicas of services one by one, with the same configuration
    Restart(Restart),
    /// List scheduled jobs and their runs, or start a run
    #[command(alias = "job")]
    Jobs(Jobs),
    /// Spread stateless replicas evenly over the nodes again
    Rebalance(Rebalance),
    /// Show the logs of replicas
    Logs(Logs),
    /// Show the resource usage of replicas
    Stats(Stats),
    /// Show the resource usage of nodes, services and replicas, busiest first
    Top(Stats),
    /// Run a command in a running replica
    Exec(Exec),
    /// Manage the host privileges of a project
    #[command(subcommand)]
    Policy(Policy),
    /// List and manage volumes
    #[command(subcommand, alias = "volumes")]
    Volume(Volume),
    /// List, inspect and check networks
    #[command(subcommand, visible_alias = "net")]
    Network(Network),
    /// Run a one-off command in a new container of a service
    Run(Run),
    /// Show the details of a project, service, replica or node as JSON
    Inspect(Inspect),
    /// Show cluster events
    Events(Events),
    /// Show the health of the cluster and the consequences of losing a node
    Status,
    /// Remove a project
    Down(Down),
    /// Remove this host from its cluster
    Leave(Leave),
    /// Load images onto all nodes
    #[command(subcommand)]
    Image(Image),
    /// Show the versions of clusterctl and clusterd
    Version,
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    #[command(flatten)]
    Unsupported(unsupported::Unsupported),
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Check {
    #[command(flatten)]
    pub(crate) input: ProjectInput,
    /// Show all keys, including those that are fully supported
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Fail unless every key is honoured or emulated
    #[arg(long)]
    pub(crate) strict: bool,
    /// Assume that this many nodes can run a service [default: more than one]
    #[arg(long, value_name = "COUNT")]
    pub(crate) nodes: Option<usize>,
}

#[derive(Debug, ClapArgs)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Config {
    #[command(subcommand)]
    pub(crate) action: Option<ContentAction>,
    #[command(flatten)]
    pub(crate) input: ProjectInput,
}

/// Actions on external secrets or configs.
#[derive(Debug, Subcommand)]
pub(crate) enum ContentAction {
    /// Create a secret or config; Compose files use it with `external: true`, and its content never changes
    Create {
        /// Name, unique in the cluster
        name: String,
        /// File with the content; `-` for standard input
        file: PathBuf,
    },
    /// List secrets or configs, and the services that use them
    Ls,
    /// Remove a secret or config that no service uses
    Rm {
        /// Name of the secret or config
        name: String,
    },
}

#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
#[derive(Debug, ClapArgs)]
pub(crate) struct Deploy {
    #[command(flatten)]
    pub(crate) input: ProjectInput,
    /// Send the registry credentials of `docker login` to the nodes
    #[arg(long)]
    pub(crate) with_registry_auth: bool,
    /// Do not wait until the services are healthy
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Wait until the services are healthy, even with -d
    #[arg(long, hide = true)]
    pub(crate) wait: bool,
    /// Remove services that are not in the Compose file; by default they keep running
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Show the changes without making them
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Build all images with a `build` section, including those with an `image` name
    #[arg(long)]
    pub(crate) build: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Ls {
    /// List services instead of projects; implied by --project
    #[arg(short, long)]
    pub(crate) services: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Ps {
    /// Services or replicas to list [default: all]
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
    /// Include stopped replicas
    #[arg(short, long)]
    pub(crate) all: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Scale {
    /// Services with their new number of replicas, such as web=4; web=auto resumes autoscaling
    #[arg(required = true, value_name = "SERVICE=COUNT", value_parser = scale)]
    pub(crate) counts: Vec<(String, Option<u32>)>,
    /// Do not wait until the services are healthy
    #[arg(short, long)]
    pub(crate) detach: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Rollout {
    #[command(subcommand)]
    pub(crate) action: RolloutAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RolloutAction {
    /// Show the progress of roll-outs
    Status {
        /// Services [default: all]
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Pause roll-outs; replacements that have started are completed
    Pause {
        /// Services [default: all that are rolling out]
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Resume paused roll-outs
    Resume(RolloutServices),
    /// Roll back to the previous release; to undo a finished roll-out, name its service
    Undo(RolloutServices),
}

#[derive(Debug, ClapArgs)]
pub(crate) struct RolloutServices {
    /// Services [default: all that the action applies to]
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
    /// Do not wait until the roll-out has ended
    #[arg(short, long)]
    pub(crate) detach: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Restart {
    /// Services [default: all except jobs and services that have completed]
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
    /// Do not wait until the new replicas are healthy
    #[arg(short, long)]
    pub(crate) detach: bool,
}

/// Parses `SERVICE=COUNT`. The count is `None` for `auto`.
fn scale(text: &str) -> Result<(String, Option<u32>), String> {
    let invalid = || "expected SERVICE=COUNT, such as web=4".to_owned();
    let (service, count) = text.split_once('=').ok_or_else(invalid)?;
    let count = (count != "auto").then(|| count.parse()).transpose().map_err(|_| invalid())?;
    if service.is_empty() { Err(invalid()) } else { Ok((service.to_owned(), count)) }
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Logs {
    /// Services or replicas, such as web or web.2 [default: all]
    #[arg(value_name = "SERVICE|REPLICA")]
    pub(crate) names: Vec<String>,
    /// Follow the logs
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show logs since a time, such as 2026-11-24T10:00:00Z, or for a duration, such as 10m
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Number of lines to show from the end of each log
    #[arg(short = 'n', long, value_name = "LINES", value_parser = tail, default_value = "all")]
    pub(crate) tail: i64,
    /// Show timestamps
    #[arg(short, long)]
    pub(crate) timestamps: bool,
}

fn tail(text: &str) -> Result<i64, String> {
    match text {
        "all" => Ok(-1),
        _ => text.parse::<u32>().map(i64::from).map_err(|_| "expected a number or `all`".into()),
    }
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Exec {
    /// Attach standard input; the default if it is not a terminal, or if a terminal is allocated
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Allocate a terminal; the default if standard input and output are terminals
    #[arg(short, long)]
    pub(crate) tty: bool,
    /// Do not allocate a terminal
    #[arg(short = 'T', long = "no-tty", conflicts_with = "tty")]
    pub(crate) no_tty: bool,
    /// User name or UID
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    /// Working directory
    #[arg(short, long)]
    pub(crate) workdir: Option<String>,
    /// Set an environment variable
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub(crate) env: Vec<String>,
    /// Replica, such as web.2
    pub(crate) replica: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) command: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Policy {
    /// Show the host privileges of projects
    #[command(visible_alias = "ls")]
    Show,
    /// Grant privileges, effective with the next deployment
    Grant(Privileges),
    /// Revoke privileges, effective with the next deployment; running containers keep them
    Revoke(Privileges),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Network {
    /// List networks with their services
    Ls,
    /// Show the subnets, services, names and addresses of a network
    Inspect {
        /// Network, such as front or shop/front
        name: String,
    },
    /// Check the container network from every node: firewall rules, name resolution and routes
    Doctor,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Privileges {
    /// Compose keys that give a container access to its host, or `all`. Capabilities, devices, device rules, security
    /// options and volumes can be limited to a value, such as `cap_add=SYS_ADMIN`
    #[arg(required = true, value_name = "KEY[=VALUE]", value_parser = privileges)]
    pub(crate) keys: Vec<Vec<Privilege>>,
}

fn privileges(text: &str) -> Result<Vec<Privilege>, String> {
    match text {
        "all" => Ok(PrivilegeKind::ALL.map(Privilege::all_values).into()),
        key => key.parse().map(|privilege| vec![privilege]),
    }
}

#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
#[derive(Debug, ClapArgs)]
pub(crate) struct Run {
    /// Remove the container when the command ends [default: after a day]
    #[arg(long)]
    pub(crate) rm: bool,
    /// Run in the background and print the name of the container
    #[arg(short, long, conflicts_with = "rm")]
    pub(crate) detach: bool,
    /// Start without waiting for the service's dependencies
    #[arg(long)]
    pub(crate) no_deps: bool,
    /// Set an environment variable
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub(crate) env: Vec<String>,
    /// Name of the container [default: generated from the service's name]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Replace the entrypoint
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) entrypoint: Option<String>,
    /// User name or UID
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    /// Working directory
    #[arg(short, long)]
    pub(crate) workdir: Option<String>,
    /// Attach standard input; the default if it is a file, a pipe or a terminal
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Allocate a terminal; the default if standard input and output are terminals
    #[arg(short, long)]
    pub(crate) tty: bool,
    /// Do not allocate a terminal
    #[arg(short = 'T', long = "no-tty", conflicts_with = "tty")]
    pub(crate) no_tty: bool,
    /// Service whose image and configuration to use
    pub(crate) service: String,
    /// Command and its arguments [default: the service's command]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) command: Vec<String>,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Inspect {
    /// Project, service, replica or node
    pub(crate) name: String,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Events {
    /// Follow the events
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Number of past events to show
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 50)]
    pub(crate) last: u32,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Down {
    /// Project to remove (same as --project)
    #[arg(value_name = "PROJECT", conflicts_with = "project")]
    pub(crate) name: Option<String>,
    /// Delete the project's named volumes and their data
    #[arg(short, long)]
    pub(crate) volumes: bool,
    /// Do not wait until all containers have stopped
    #[arg(short, long)]
    pub(crate) detach: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Leave {
    /// Leave at once: do not move replicas first, and leave even if no manager answers or this is the last node
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Image {
    /// Load images from an archive made by `docker save`
    Load {
        /// Archive; `-` for standard input
        file: PathBuf,
    },
}
