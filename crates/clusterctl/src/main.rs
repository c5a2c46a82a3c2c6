//! `clusterctl`, the command-line client of the cluster.
//!
//! It keeps no state except contexts (`connection::contexts`). A command takes this path:
//!
//! 1. `args` parses the command line.
//! 2. `connection::session` selects the cluster and holds the global options.
//! 3. A file in `commands` calls the API. `connection::retry` repeats the call where that is safe.
//! 4. `wait` polls until a deployment, removal or drain is done.
//! 5. `output` formats and prints the reply.

mod args;
mod clock;
mod commands;
mod confirm;
mod connection;
mod failure;
mod output;
mod project;
mod wait;

use args::Args;
use output::Output;
use std::process::ExitCode;

fn main() -> ExitCode {
    let args = Args::from_command_line();
    let output = Output::new(args.global.json);
    // A slow reader of standard output blocks the main thread. The worker thread keeps the connection alive meanwhile.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            output.failure(&failure::Failure::error(format!("cannot start: {error}")));
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(commands::run(output, args));
    // A thread that reads standard input would keep the process from exiting.
    runtime.shutdown_background();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output.failure(&failure);
            ExitCode::from(failure.exit.code())
        }
    }
}
