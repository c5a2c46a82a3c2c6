//! Flags that select the Compose files of a project.

use clap::Args as ClapArgs;
use std::path::PathBuf;

// `project` reads these variables, because an environment file may set them as well.
const FILES_HELP: &str = "Compose files; later ones override earlier ones; `-` for standard input [env: COMPOSE_FILE; default: the Compose files in this folder]";
const ENV_FILES_HELP: &str =
    "Files with variables for interpolation, instead of `.env` [env: COMPOSE_ENV_FILES]";
const PROFILES_HELP: &str = "Enable a profile [env: COMPOSE_PROFILES]";

/// Files and profiles. Before the command they select the project of commands that read no Compose file.
#[derive(Clone, Debug, Default, ClapArgs)]
pub(crate) struct ComposeFiles {
    /// Compose files; later ones override earlier ones; `-` for standard input
    #[arg(short, long = "file", value_name = "FILE", help = FILES_HELP)]
    pub(crate) files: Vec<PathBuf>,
    /// Files with variables for interpolation, instead of `.env`
    #[arg(long = "env-file", value_name = "FILE", help = ENV_FILES_HELP)]
    pub(crate) env_files: Vec<PathBuf>,
    /// Enable a profile
    #[arg(long = "profile", value_name = "NAME", help = PROFILES_HELP)]
    pub(crate) profiles: Vec<String>,
}

impl ComposeFiles {
    /// Joins the flags before the command with those after it.
    pub(crate) fn and(&self, more: &Self) -> Self {
        Self {
            files: [self.files.as_slice(), &more.files].concat(),
            env_files: [self.env_files.as_slice(), &more.env_files].concat(),
            profiles: [self.profiles.as_slice(), &more.profiles].concat(),
        }
    }
}

/// Flags of commands that read Compose files.
#[derive(Clone, Debug, Default, ClapArgs)]
pub(crate) struct ProjectInput {
    #[command(flatten)]
    pub(crate) compose_files: ComposeFiles,
    /// Ignore a key that the cluster does not support
    #[arg(long = "ignore", value_name = "KEY")]
    pub(crate) ignore: Vec<String>,
    /// Grant the project the host privileges that its file asks for, as `policy grant` does, and read files outside the
    /// project folder
    #[arg(long)]
    pub(crate) allow_host: bool,
}
