//! Commands of Docker Compose that this program does not have. Each fails with a hint about its replacement.

use crate::failure::Failure;
use clap::{Args, Subcommand};

/// Ignored arguments of an unsupported command.
#[derive(Debug, Args)]
pub(crate) struct Ignored {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    arguments: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Unsupported {
    #[command(hide = true)]
    Build(Ignored),
    #[command(hide = true)]
    Create(Ignored),
    #[command(hide = true)]
    Kill(Ignored),
    #[command(hide = true)]
    Pull(Ignored),
    #[command(hide = true)]
    Rm(Ignored),
    #[command(hide = true)]
    Start(Ignored),
    #[command(hide = true)]
    Stop(Ignored),
}

impl Unsupported {
    /// The error that names the replacement.
    pub(crate) fn replacement(&self) -> Failure {
        let (command, hint) = match self {
            Self::Build(_) => {
                ("build", "`clusterctl deploy --build` builds images and deploys them")
            }
            Self::Create(_) => ("create", "`clusterctl deploy` creates and starts containers"),
            Self::Kill(_) => {
                ("kill", "`clusterctl scale SERVICE=0` stops all replicas of a service")
            }
            Self::Pull(_) => ("pull", "`clusterctl deploy` pulls newer images on the nodes"),
            Self::Rm(_) => (
                "rm",
                "`clusterctl down` removes a project; the cluster removes ended containers by itself",
            ),
            Self::Start(_) => ("start", "`clusterctl scale SERVICE=COUNT` starts replicas"),
            Self::Stop(_) => (
                "stop",
                "`clusterctl scale SERVICE=0` stops a service, `clusterctl down` removes a project; both keep volumes",
            ),
        };
        Failure::usage(format!("clusterctl has no command `{command}`")).hint(hint)
    }
}
