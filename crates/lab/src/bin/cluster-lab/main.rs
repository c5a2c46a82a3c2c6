//! `cluster-lab`: several hosts on this machine, to try the product and to rehearse failures.
//!
//! This program parses the command line and prints results; the library does the work. Start with
//! [`Command`].

mod app;
mod chaos;
mod demo;
mod output;
mod watch;

use clap::{Args, Parser, Subcommand, ValueEnum};
use lab::{Binaries, Lab, Options, Part};
use std::{path::PathBuf, process::ExitCode};

/// Run several Linux hosts on this machine, each with a Docker Engine and clusterd
#[derive(Parser)]
#[command(version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    lab: LabArgs,
    #[command(subcommand)]
    command: Command,
}

/// Selects the lab. The defaults suffice unless two labs run at once.
#[derive(Args)]
struct LabArgs {
    /// Folder of the lab; `down` removes it
    #[arg(long, global = true, default_value = "/var/lib/cluster-lab")]
    root: PathBuf,
    /// Prefix of namespaces, links and control groups: `clab` and up to four lower-case letters or digits
    #[arg(long, global = true, default_value = "clab")]
    name: String,
    /// First three octets of the lab's network
    #[arg(long, global = true, default_value = "172.30.0")]
    subnet: String,
}

#[derive(Subcommand)]
enum Command {
    /// Create and start the hosts, with the image of the example app
    Up {
        /// Number of hosts, 1 to 7
        #[arg(long, default_value_t = 3)]
        hosts: u8,
        /// Initialize a cluster on host 1 and join the other hosts
        #[arg(long)]
        form: bool,
        /// Start Docker Engines, but no clusterd
        #[arg(long, conflicts_with = "form")]
        engines_only: bool,
        /// Use another Docker Engine: the absolute path of a folder with its programs, or a Debian suite to
        /// download it from, such as sid
        #[arg(long, value_name = "FOLDER|SUITE")]
        engine: Option<String>,
        /// Keep images in containerd, as new installations of Docker Engine 29 do
        #[arg(long)]
        containerd_store: bool,
    },
    /// Show the state of each host
    Status,
    /// Run clusterctl against a host, as in `cluster-lab ctl 1 nodes`
    Ctl {
        /// Number of the host, from 1
        host: u8,
        /// Arguments of clusterctl
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run docker against a host's engine, as in `cluster-lab docker 1 ps`
    Docker {
        /// Number of the host, from 1
        host: u8,
        /// Arguments of docker
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run a program inside a host, by default a shell
    Exec {
        /// Number of the host, from 1
        host: u8,
        /// The program and its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Disconnect a host from the network
    Cut {
        /// Number of the host, from 1
        host: u8,
    },
    /// Drop all packets between two hosts; both still reach all others
    CutLink {
        /// Number of one host, from 1
        from: u8,
        /// Number of the other host
        to: u8,
        /// Drop only packets from FROM to TO
        #[arg(long)]
        one_way: bool,
    },
    /// Reconnect a host and remove its cut links (default: all hosts)
    Heal {
        /// Number of the host, from 1
        host: Option<u8>,
    },
    /// Kill a component of a host with SIGKILL; `--part host` powers it off
    Kill {
        /// Number of the host, from 1
        host: u8,
        /// Component of the host
        #[arg(long, value_enum, default_value_t = PartName::Daemon)]
        part: PartName,
    },
    /// Freeze a component of a host with SIGSTOP
    Pause {
        /// Number of the host, from 1
        host: u8,
        /// Component of the host
        #[arg(long, value_enum, default_value_t = PartName::Daemon)]
        part: PartName,
    },
    /// Resume frozen processes of a host and start those that were killed
    Resume {
        /// Number of the host, from 1
        host: u8,
    },
    /// Remove the lab, even after a crash
    Down,
    /// Create a cluster, disconnect its leader under load, and remove the lab again
    Demo,
    /// Create a cluster, inject random faults under load, check the results, and remove the lab again
    Chaos(chaos::ChaosArgs),
}

#[derive(Clone, Copy, ValueEnum)]
enum PartName {
    /// The clusterd daemon
    Daemon,
    /// The proxy that serves published ports
    Edge,
    /// Docker Engine
    Engine,
    /// The entire host
    Host,
}

impl From<PartName> for Part {
    fn from(name: PartName) -> Self {
        match name {
            PartName::Daemon => Self::Daemon,
            PartName::Edge => Self::Edge,
            PartName::Engine => Self::Engine,
            PartName::Host => Self::Host,
        }
    }
}

fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(code) => code,
        Err(error) => {
            output::print_error(&format!("cluster-lab: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let LabArgs { root, name, subnet } = cli.lab;
    let options = Options { root, name, subnet, ..Options::default() };
    let lab = || Lab::attach(&options.root);
    match cli.command {
        Command::Up { hosts, form, engines_only, engine, containerd_store } => {
            let options = Options { hosts, engine, containerd_store, ..options };
            up(options, form, engines_only)?;
        }
        Command::Status => output::print_status(&lab()?)?,
        Command::Ctl { host, args } => {
            return run_in_terminal(lab()?.clusterctl_command(host)?.args(args));
        }
        Command::Docker { host, args } => {
            return run_in_terminal(lab()?.docker_command(host)?.args(args));
        }
        Command::Exec { host, args } => return exec(&lab()?, host, &args),
        Command::Cut { host } => lab()?.cut(host)?,
        Command::CutLink { from, to, one_way: true } => lab()?.cut_one_way(from, to)?,
        Command::CutLink { from, to, one_way: false } => lab()?.cut_link(from, to)?,
        Command::Heal { host: Some(host) } => lab()?.heal(host)?,
        Command::Heal { host: None } => lab()?.heal_all()?,
        Command::Kill { host, part } => lab()?.kill(host, part.into())?,
        Command::Pause { host, part } => lab()?.pause(host, part.into())?,
        Command::Resume { host } => {
            let lab = lab()?;
            // Nothing can be resumed on a host that is off.
            let _ = lab.resume(host);
            lab.power_on(host)?;
        }
        Command::Down => Lab::remove(&options)?,
        Command::Demo => demo::run(options)?,
        Command::Chaos(args) => chaos::run(options, args)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn up(options: Options, form: bool, engines_only: bool) -> anyhow::Result<()> {
    options.check()?;
    lab::install_packages(&mut std::io::stdout())?;
    let binaries = if engines_only { None } else { Some(Binaries::find_or_build()?) };
    let binaries = binaries.map(|found| found.folder().to_owned());
    let started = lab::now();
    let lab = Lab::up(Options { binaries, ..options })?;
    let app = app::unpack(&lab)?;
    if form {
        lab.form_cluster()?;
    }
    output::print(&format!("started {} hosts in {:.1?}", lab.options().hosts, started.elapsed()));
    output::print_next_steps(&lab, &app, form, engines_only)
}

fn exec(lab: &Lab, host: u8, args: &[String]) -> anyhow::Result<ExitCode> {
    let (program, rest) = match args.split_first() {
        Some((program, rest)) => (program.as_str(), rest),
        None => ("sh", &[][..]),
    };
    run_in_terminal(lab.exec_command(host, program)?.args(rest))
}

/// Runs a program in this terminal and returns its exit code.
fn run_in_terminal(command: &mut std::process::Command) -> anyhow::Result<ExitCode> {
    let code = command.status()?.code().unwrap_or(1);
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)))
}
