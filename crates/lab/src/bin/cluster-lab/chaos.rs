//! `cluster-lab chaos`: injects random faults into a cluster in use and checks the results. The work is done
//! in [`lab::chaos`].

use crate::output;
use anyhow::ensure;
use clap::Args;
use lab::{Lab, Options, chaos};
use std::{path::PathBuf, time::Duration};

/// Length and seed of the run.
#[derive(Args)]
pub(crate) struct ChaosArgs {
    /// Duration of fault injection, in minutes
    #[arg(long, default_value_t = 3)]
    minutes: u32,
    /// Random seed for faults and client requests
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Folder for the history and, after a failure, the logs [default: a folder in the temporary directory,
    /// named after the seed]
    #[arg(long, value_name = "FOLDER")]
    keep: Option<PathBuf>,
}

/// Creates a lab, runs the faults, prints the summary and removes the lab.
pub(crate) fn run(options: Options, args: ChaosArgs) -> anyhow::Result<()> {
    let folder = format!("cluster-lab-chaos-{}", args.seed);
    let output_dir = args.keep.unwrap_or_else(|| std::env::temp_dir().join(folder));
    lab::install_packages(&mut std::io::stdout())?;
    if let Ok(up) = Lab::attach(&options.root) {
        let root = up.options().root.clone();
        return Err(lab::LabError::AlreadyUp { hosts: up.options().hosts, root }.into());
    }
    output::announce_lab(&options);
    let length = Duration::from_secs(60) * args.minutes;
    let plan = chaos::Plan {
        seed: args.seed,
        length,
        options: Options { hosts: 3, ..options },
        output_dir,
    };
    let summary = chaos::run(&plan, &mut std::io::stdout())?;
    output::print(&format!("\n{summary}"));
    output::print(&format!(
        "history of all calls: {}",
        plan.output_dir.join("history.json").display()
    ));
    ensure!(summary.problems.is_empty(), "the run found problems, listed above");
    Ok(())
}
