//! Executes generated commands and records them, so that a run can be replayed as a scenario.

use super::commands::perform;
use super::run::ScenarioRun;
use crate::cluster::Cluster;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A command with its document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScenarioCommand {
    pub(crate) command: String,
    pub(crate) document: String,
}

impl ScenarioCommand {
    /// A command without a document.
    pub(crate) fn new(command: impl Into<String>) -> Self {
        Self { command: command.into(), document: String::new() }
    }

    /// The command in the notation of a scenario.
    pub(crate) fn to_text(&self) -> String {
        let mut text = format!("> {}\n", self.command);
        for line in self.document.lines() {
            text.push_str(format!(">   {line}").trim_end());
            text.push('\n');
        }
        text
    }
}

/// Runs generated scenario commands and records them for replay.
#[derive(Default)]
pub(crate) struct Recorder {
    run: Option<ScenarioRun>,
    /// All commands so far.
    pub(crate) commands: Vec<ScenarioCommand>,
}

impl Recorder {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// The cluster. The first command must have been `hosts`.
    pub(crate) fn cluster(&self) -> &Cluster {
        &self.run.as_ref().expect("`hosts` is the first command").cluster
    }

    /// Executes a command. Returns an error if it fails or violates an invariant.
    pub(crate) fn run(&mut self, command: &str) -> Result<(), String> {
        self.run_command(ScenarioCommand::new(command))
    }

    /// Executes several commands.
    pub(crate) fn run_all(&mut self, lines: Vec<ScenarioCommand>) -> Result<(), String> {
        lines.into_iter().try_for_each(|line| self.run_command(line))
    }

    pub(crate) fn run_command(&mut self, line: ScenarioCommand) -> Result<(), String> {
        // A panic is a failure like any other, so that its scenario can be shortened.
        let result = || perform(&mut self.run, &line.command, &line.document);
        let done = catch_unwind(AssertUnwindSafe(result)).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map_or("", String::as_str);
            Err(format!("panicked: {text}"))
        });
        self.commands.push(line);
        done.map_err(|e| format!("`{}`: {e}", self.commands[self.commands.len() - 1].command))?;
        let run = self.run.as_mut().ok_or("`hosts` comes first")?;
        run.mute();
        run.violation().map_or(Ok(()), Err)
    }
}
