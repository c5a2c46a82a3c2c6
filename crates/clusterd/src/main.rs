//! `clusterd`: one daemon per host.
//!
//! Two processes of this binary run on a host: the daemon (`clusterd`), and the edge (`clusterd edge`), which serves
//! published ports and outlives the daemon.
//!
//! This crate connects crates that do I/O to crates that decide, and decides nothing itself. Its modules form a stack;
//! each imports only modules above it in this table:
//!
//! | module | owns |
//! |---|---|
//! | `clock`, `config`, `data_dir`, `task_group`, `applied_index`, `bundle`, `bundle_store`, `logging` | what every other module needs |
//! | `transport` | addresses, connections over mutual TLS, and who may call what |
//! | `manager_driver` | drives `manager::Manager` on a node that holds the replicated log |
//! | `node` | state shared by the parts of one membership |
//! | `agent_driver` | drives `agent::Agent`, and its session with a manager |
//! | `edge` | the edge process, and the daemon's link to it |
//! | `membership` | founding, joining and leaving a cluster; starts and stops all of the above |
//! | `admin` | the gRPC API for `clusterctl` |
//! | `serve` | the other gRPC services, and the servers |
//! | `daemon`, `offline` | the commands: run the daemon; recover, restore or uninstall while it is stopped |
//!
//! Start with `membership/member.rs`, which starts every part of a node.

mod admin;
mod agent_driver;
mod applied_index;
mod bundle;
mod bundle_store;
mod clock;
mod config;
mod daemon;
mod data_dir;
mod edge;
mod logging;
mod manager_driver;
mod membership;
mod node;
mod offline;
#[cfg(test)]
mod released;
mod serve;
mod task_group;
mod transport;

use clap::{Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;

/// The cluster daemon: runs containers on this host and, on a manager, schedules them across the cluster
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Configuration file (TOML); optional
    #[arg(long, short, env = "CLUSTERD_CONFIG", global = true)]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Mode>,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Serve published ports (started by the daemon)
    #[command(hide = true)]
    Edge,
    /// Remove the cluster's containers, networks and data from this host
    ///
    /// Volumes keep their data. The daemon must be stopped.
    Uninstall {
        /// Uninstall even if this host is still a manager; deletes its Raft log
        #[arg(long)]
        force: bool,
    },
    /// Recover the cluster from this manager after a permanent loss of quorum
    ///
    /// The daemon must be stopped. The lost managers are rejected until they join again.
    Recover {
        /// Names of the permanently lost managers
        #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
        lost: Vec<String>,
    },
    /// Restore the cluster from a backup, with this host as its only manager
    ///
    /// For use after all managers were lost. The daemon must be stopped. The other hosts must join again.
    Restore(offline::restore::RestoreArgs),
}

fn main() -> ExitCode {
    // Other users get access only to files whose mode is set explicitly. Sockets are protected as soon as they are bound.
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let ended = runtime.map_err(anyhow::Error::from).and_then(|runtime| {
        let config = config::Config::load(arguments.config.as_deref())?;
        logging::start(&config)?;
        match arguments.command {
            None => runtime.block_on(daemon::run(config, arguments.config)),
            Some(Mode::Edge) => runtime.block_on(edge::process::run(config)),
            Some(Mode::Recover { lost }) => {
                runtime.block_on(offline::recover::recover(&config, &lost))
            }
            Some(Mode::Restore(args)) => {
                runtime.block_on(offline::restore::restore(&config, &args))
            }
            Some(Mode::Uninstall { force }) => {
                runtime.block_on(offline::uninstall::uninstall(&config, force))
            }
        }
    });
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logging::fatal(&error);
            ExitCode::FAILURE
        }
    }
}
