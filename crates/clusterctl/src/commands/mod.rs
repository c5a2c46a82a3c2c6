//! The commands, one file for each or for a group of similar ones. [`run`] dispatches to them.

mod backup;
mod build;
mod certs;
mod check;
mod contents;
mod context;
mod deploy;
mod deploy_changes;
mod doctor;
mod events;
mod exec;
mod image;
mod inspect;
mod jobs;
mod list;
mod local;
mod logs;
mod network;
mod nodes;
mod policy;
mod rebalance;
mod restart;
mod rollout;
mod run;
mod scale;
mod shipping;
mod stats;
mod token;
mod version;
mod volume;

use crate::args::{Args, Command};
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::Output;
use clap::CommandFactory;
use model::ContentKind;

/// Runs a command.
pub(crate) async fn run(output: Output, args: Args) -> Result<(), Failure> {
    let global = args.global;
    let local = || Session::local(output, global.clone());
    let session = || Session::new(output, global.clone());
    match args.command {
        Command::Init(args) => local::init(&local()?, args).await,
        Command::Join(args) => local::join(&local()?, args).await,
        Command::Leave(args) => local::leave(&local()?, args).await,
        Command::Backup(args) => backup::run(&session()?, args).await,
        Command::Context(args) => context::run(output, &global, args).await,
        Command::Completion { shell } => completion(output, shell),
        Command::Version => version::run(output, session()).await,
        Command::Token(args) => token::run(&session()?, args).await,
        Command::Nodes(args) => nodes::run(&session()?, args.action).await,
        Command::Check(args) => check::check(output, &global, &args),
        Command::Config(args) => match args.action {
            Some(action) => contents::run(&session()?, ContentKind::Config, action).await,
            None => check::config(output, &global, &args),
        },
        Command::Secret(action) => contents::run(&session()?, ContentKind::Secret, action).await,
        Command::Certs(args) => certs::run(&session()?, args).await,
        Command::Deploy(args) => deploy::run(&session()?, args).await,
        Command::Ls(args) => list::ls(&session()?, args).await,
        Command::Ps(args) => list::ps(&session()?, args).await,
        Command::Scale(args) => scale::scale(&session()?, args).await,
        Command::Rollout(args) => rollout::run(&session()?, args.action).await,
        Command::Restart(args) => restart::run(&session()?, args).await,
        Command::Jobs(args) => jobs::run(&session()?, args.action).await,
        Command::Rebalance(args) => rebalance::run(&session()?, args).await,
        Command::Logs(args) => logs::run(&session()?, args).await,
        Command::Exec(args) => exec::run(&session()?, args).await,
        Command::Volume(args) => volume::run(&session()?, args).await,
        Command::Network(args) => network::run(&session()?, args).await,
        Command::Policy(args) => policy::run(&session()?, args).await,
        Command::Run(args) => run::run(&session()?, args).await,
        Command::Inspect(args) => inspect::run(&session()?, &args.name).await,
        Command::Events(args) => events::run(&session()?, args).await,
        Command::Status => list::show_status(&session()?).await,
        Command::Stats(args) => stats::stats(&session()?, args).await,
        Command::Top(args) => stats::top(&session()?, args).await,
        Command::Down(args) => scale::down(&session()?, args).await,
        Command::Image(args) => image::run(&session()?, args).await,
        Command::Unsupported(command) => Err(command.replacement()),
    }
}

fn completion(output: Output, shell: clap_complete::Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "clusterctl", &mut script);
    output.write_stdout(&script)
}
