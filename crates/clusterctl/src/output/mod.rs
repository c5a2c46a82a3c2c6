//! Printing: data goes to standard output; progress, warnings and errors go to standard error.
//!
//! The other files of this folder are pure and format replies as text or JSON.

pub(crate) mod folders;
pub(crate) mod jobs;
pub(crate) mod json;
pub(crate) mod lists;
pub(crate) mod stats;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod volumes;

use crate::failure::Failure;
use anstyle::{AnsiColor, Style};
use api::v1::ReadInfo;
use serde_json::Value;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// Prints everything that the program writes, as the global options and the terminal ask for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    /// Print data as JSON (`--json`).
    pub(crate) json: bool,
    /// Use colours on standard output.
    pub(crate) stdout_colour: bool,
    /// Use colours on standard error.
    stderr_colour: bool,
}

#[expect(clippy::unused_self, reason = "all output goes through the value that holds its options")]
impl Output {
    /// Uses colours only on terminals, and follows `NO_COLOR`, `CLICOLOR_FORCE` and `TERM`.
    pub(crate) fn new(json: bool) -> Self {
        let is_wanted = |choice| choice != anstream::ColorChoice::Never;
        Self {
            json,
            stdout_colour: is_wanted(anstream::AutoStream::choice(&io::stdout())),
            stderr_colour: is_wanted(anstream::AutoStream::choice(&io::stderr())),
        }
    }

    /// Prints text that ends with a line break.
    pub(crate) fn print(self, text: &str) -> Result<(), Failure> {
        self.write_stdout(text.as_bytes())
    }

    /// Writes the output of a container unchanged.
    pub(crate) fn write_stdout(self, bytes: &[u8]) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        out.write_all(bytes)?;
        Ok(out.flush()?)
    }

    /// Like [`Output::write_stdout`], for standard error.
    pub(crate) fn write_stderr(self, bytes: &[u8]) -> Result<(), Failure> {
        let mut out = io::stderr().lock();
        out.write_all(bytes)?;
        Ok(out.flush()?)
    }

    /// Prints indented JSON.
    pub(crate) fn print_json(self, value: &Value) -> Result<(), Failure> {
        self.print(&format!("{value:#}\n"))
    }

    /// Prints JSON on one line, for streams.
    pub(crate) fn print_json_line(self, value: &Value) -> Result<(), Failure> {
        self.print(&format!("{value}\n"))
    }

    /// Prints text, or JSON with `--json`. Calls only the function that it needs.
    pub(crate) fn print_either(
        self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> Result<(), Failure> {
        if self.json { self.print_json(&json()) } else { self.print(&text()) }
    }

    /// Reports progress on standard error. Silent with `--json`.
    pub(crate) fn info(self, line: &str) {
        if !self.json {
            self.print_stderr_line(line);
        }
    }

    /// Prints a warning on standard error, with `--json` as well.
    pub(crate) fn warn(self, line: &str) {
        let label =
            self.paint_stderr(Style::new().fg_color(Some(AnsiColor::Yellow.into())), "warning:");
        self.print_stderr_line(&format!("{label} {line}"));
    }

    /// Warns if a read was not confirmed by the leader.
    pub(crate) fn warn_if_stale(self, read: Option<&ReadInfo>) {
        if let Some(warning) = read.and_then(stale_warning) {
            self.warn(&warning);
        }
    }

    /// Prints the error that ends the command, and its hint.
    pub(crate) fn failure(self, failure: &Failure) {
        if failure.message.is_empty() {
            return;
        }
        let red = Style::new().bold().fg_color(Some(AnsiColor::Red.into()));
        self.print_stderr_line(&format!(
            "{} {}",
            self.paint_stderr(red, "error:"),
            failure.message
        ));
        if let Some(hint) = &failure.hint {
            let label = self.paint_stderr(Style::new().bold(), "hint:");
            self.print_stderr_line(&format!("{label} {hint}"));
        }
    }

    fn print_stderr_line(self, line: &str) {
        // If standard error is closed, nobody can be told.
        let _ = writeln!(io::stderr().lock(), "{line}");
    }

    fn paint_stderr(self, style: Style, text: &str) -> String {
        paint(self.stderr_colour, style, text)
    }

    /// Returns the columns and rows of standard output if it is a terminal.
    pub(crate) fn stdout_size(self) -> Option<(usize, usize)> {
        io::stdout().is_terminal().then(|| terminal_size(io::stdout()))
    }

    /// Returns whether to use colours if progress can be redrawn on standard error; `None` if it cannot.
    pub(crate) fn live_progress_colour(self) -> Option<bool> {
        (!self.json && io::stderr().is_terminal()).then_some(self.stderr_colour)
    }
}

/// Applies a style if `colour` is set.
pub(crate) fn paint(colour: bool, style: Style, text: &str) -> String {
    if colour { format!("{style}{text}{style:#}") } else { text.to_owned() }
}

/// Returns the columns and rows of standard error.
pub(crate) fn stderr_size() -> (usize, usize) {
    terminal_size(io::stderr())
}

fn terminal_size(terminal: impl std::os::fd::AsFd) -> (usize, usize) {
    match rustix::termios::tcgetwinsize(terminal) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => {
            (usize::from(size.ws_col), usize::from(size.ws_row))
        }
        _ => (80, 24),
    }
}

fn stale_warning(read: &ReadInfo) -> Option<String> {
    if !read.stale {
        return None;
    }
    let node = text::escape(&read.served_by);
    let mut warning = match read.age_ms {
        u64::MAX => format!("showing what {node} knows, of unknown age"),
        millis => {
            let age = text::age(Duration::from_millis(millis));
            format!("showing what {node} knew {age} ago")
        }
    };
    if !read.why_stale.is_empty() {
        warning.push_str(": ");
        warning.push_str(&text::escape(&read.why_stale));
    }
    Some(warning)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_read_is_reported_with_age_node_and_reason() {
        let fresh = ReadInfo { served_by: "node1".into(), ..ReadInfo::default() };
        assert_eq!(stale_warning(&fresh), None);
        let stale = ReadInfo {
            stale: true,
            age_ms: 12_345,
            why_stale: "no quorum (1/3)".into(),
            ..fresh.clone()
        };
        let warning = "showing what node1 knew 12s ago: no quorum (1/3)";
        assert_eq!(stale_warning(&stale).as_deref(), Some(warning));
        let unknown = ReadInfo { age_ms: u64::MAX, why_stale: String::new(), ..stale };
        let warning = "showing what node1 knows, of unknown age";
        assert_eq!(stale_warning(&unknown).as_deref(), Some(warning));
    }
}
