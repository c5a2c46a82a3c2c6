//! The crate's error type. Each variant names the thing that failed, and its message says what to do next.

use crate::options::command_line_for;
use std::{io, path::PathBuf, time::Duration};

/// Why an operation of the lab failed.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    /// The caller is not root.
    #[error("{what} needs root: run it again with sudo")]
    NotRoot {
        /// The operation.
        what: &'static str,
    },
    /// System programs are missing and were not installed.
    #[error("missing programs: {programs}. On Debian, run `apt-get install {packages}`")]
    MissingPrograms {
        /// The programs, separated by commas.
        programs: String,
        /// Their Debian packages, separated by spaces.
        packages: String,
    },
    /// `rustc` was not found.
    #[error(
        "rustc not found; it compiles the server of the test images. Set RUSTC=PATH, or keep your PATH with `sudo env \"PATH=$PATH\"`"
    )]
    CompilerNotFound,
    /// `clusterd` or `clusterctl` was not found.
    #[error("{program} not found at {path}: build it with `cargo build -p {program}`")]
    BinaryNotFound {
        /// `clusterd` or `clusterctl`.
        program: String,
        /// Where it should be.
        path: PathBuf,
    },
    /// A command failed.
    #[error("`{command}` failed ({status}): {message}")]
    CommandFailed {
        /// The command line.
        command: String,
        /// Its exit status, as text.
        status: String,
        /// Its standard error, or its standard output if that is empty.
        message: String,
    },
    /// A file or process operation failed.
    #[error("failed to {doing} {path}", path = .path.display())]
    Io {
        /// The verb, as in "read".
        doing: &'static str,
        /// The file, folder or program.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// There is no lab in this folder.
    #[error("no lab is running at {root}: start one with `{command} up`", root = .root.display(), command = command_line_for(.root))]
    NotUp {
        /// The lab's folder.
        root: PathBuf,
    },
    /// There already is a lab in this folder.
    #[error("a lab of {hosts} hosts is already running at {root}: remove it with `{command} down`", root = .root.display(), command = command_line_for(.root))]
    AlreadyUp {
        /// Its number of hosts.
        hosts: u8,
        /// The lab's folder.
        root: PathBuf,
    },
    /// The lab has no such host.
    #[error("no host {host} in this lab: choose 1 to {hosts}")]
    NoSuchHost {
        /// The requested number.
        host: u8,
        /// The number of hosts.
        hosts: u8,
    },
    /// The host is off, or the requested process does not run on it.
    #[error(
        "host{host} is off, or the process is not running: start it with `cluster-lab resume {host}`"
    )]
    NotRunning {
        /// The host's number.
        host: u8,
    },
    /// A timeout expired.
    #[error("timed out after {timeout:?} waiting for {what}: see {hint}")]
    Timeout {
        /// The awaited event.
        what: String,
        /// The timeout.
        timeout: Duration,
        /// Where to look for the reason.
        hint: String,
    },
    /// An invalid option.
    #[error("{0}")]
    InvalidOption(String),
    /// The output of a program has an unexpected form.
    #[error("unexpected output of `{command}`: {problem}")]
    UnexpectedOutput {
        /// The command line.
        command: String,
        /// What is wrong with the output.
        problem: String,
    },
    /// An image could not be built from its Dockerfile.
    #[error("{path}", path = .path.display())]
    Dockerfile {
        /// The Dockerfile.
        path: PathBuf,
        /// The line and the error.
        #[source]
        source: crate::DockerfileError,
    },
}

impl LabError {
    /// Shorthand for an [`LabError::Io`] in a `map_err`.
    pub(crate) fn io(
        doing: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { doing, path, source }
    }
}
