//! Arguments of `jobs`.

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct Jobs {
    #[command(subcommand)]
    pub(crate) action: Option<JobAction>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum JobAction {
    /// List scheduled jobs with their next run and last result (the default)
    Ls,
    /// List recent runs; `clusterctl logs RUN` shows their output
    History {
        /// Scheduled jobs [default: all]
        #[arg(value_name = "JOB")]
        jobs: Vec<String>,
    },
    /// Start a run now and wait for its result
    Run {
        /// Scheduled job
        job: String,
        /// Print the name of the run and do not wait
        #[arg(short, long)]
        detach: bool,
    },
}
