//! Errors and warnings about the files of a project: each names a location, the cause, and what to write
//! instead.
//!
//! Readers collect diagnostics in a [`DiagnosticLog`], which orders and bounds them. Whether something is an
//! error is decided by the readers. Start with [`Diagnostic`].

pub(crate) mod key_report;
mod location;
pub(crate) mod suggestion;

use crate::diagnostics::key_report::{KeyHandling, KeyReport, KeyReportBuilder, KeyStatus};
use crate::limits::MAX_DIAGNOSTICS;
pub(crate) use location::Location;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Maximum number of characters of a source line that [`render`] shows.
const MAX_LINE_CHARS: usize = 160;
/// Maximum number of characters of a name or value quoted in a message.
const MAX_QUOTED_CHARS: usize = 80;

/// Severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The project cannot be deployed.
    Error,
    /// The project can be deployed, but a setting has no effect or behaves differently than with Docker
    /// Compose.
    Warning,
    /// How a setting is carried out, where the user has a choice.
    Note,
}

/// An error, a warning or a note about a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// How serious the problem is.
    pub severity: Severity,
    /// File name, as the caller gave it.
    pub file: String,
    /// Line, from 1; 0 if the diagnostic concerns the file as a whole.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// Number of characters to underline; at least 1.
    pub length: u32,
    /// The cause, in one sentence. Control characters in quoted names are escaped.
    pub message: String,
    /// What to write or do instead.
    pub help: Option<String>,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity_label = severity_label(self.severity);
        let file = sanitize(&self.file);
        if self.line == 0 {
            write!(f, "{file}: {severity_label}: {}", self.message)?;
        } else {
            write!(f, "{file}:{}:{}: {severity_label}: {}", self.line, self.column, self.message)?;
        }
        self.help.as_ref().map_or(Ok(()), |help| write!(f, " ({help})"))
    }
}

/// The diagnostics of a project that was refused: at least one error, and the warnings, ordered by location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostics(pub Vec<Diagnostic>);

impl Diagnostics {
    /// Returns the errors, without the warnings.
    pub fn errors(&self) -> impl Iterator<Item = &Diagnostic> {
        self.0.iter().filter(|c| c.severity == Severity::Error)
    }
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, diagnostic) in self.0.iter().enumerate() {
            if i > 0 {
                writeln!(f)?;
            }
            write!(f, "{diagnostic}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Diagnostics {}

/// Formats a diagnostic as plain text of several lines, with the source line and a mark under the location.
///
/// `source` is the text of the file. If it lacks the line, only the message is shown. Control characters,
/// escape sequences and bidirectional marks are escaped.
pub fn render(diagnostic: &Diagnostic, source: &str) -> String {
    let mut lines =
        vec![format!("{}: {}", severity_label(diagnostic.severity), diagnostic.message)];
    let Diagnostic { line, column, length, .. } = *diagnostic;
    let file = sanitize(&diagnostic.file);
    let pad = " ".repeat(line.to_string().len());
    if line == 0 {
        lines.push(format!("{pad}--> {file}"));
    } else {
        lines.push(format!("{pad}--> {file}:{line}:{column}"));
        if let Some(text) = source.lines().nth(line as usize - 1) {
            let (text, offset, length) = excerpt(text, column, length);
            lines.push(format!("{pad} |"));
            lines.push(format!("{line} | {text}"));
            lines.push(format!("{pad} | {}{}", " ".repeat(offset), "^".repeat(length)));
        }
    }
    lines.extend(diagnostic.help.iter().map(|help| format!("{pad} = help: {help}")));
    lines.join("\n") + "\n"
}

/// Cuts a long line to the part around `column` and escapes it. Returns the text, and the offset and length
/// of the mark.
fn excerpt(line: &str, column: u32, length: u32) -> (String, usize, usize) {
    let column = column.max(1) as usize - 1;
    let skipped = column.saturating_sub(MAX_LINE_CHARS / 2);
    let (mut text, mut offset, mut mark_length) = (String::new(), 0, 0);
    for (i, c) in line.chars().enumerate().skip(skipped).take(MAX_LINE_CHARS) {
        let piece = if c == '\t' { " ".to_owned() } else { escaped(c) };
        let width = piece.chars().count();
        if i < column {
            offset += width;
        } else if i < column + length as usize {
            mark_length += width;
        }
        text.push_str(&piece);
    }
    (text.trim_end().to_owned(), offset, mark_length.max(1))
}

fn severity_label(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
        Severity::Note => "note",
    }
}

/// Whether a character could move a terminal's cursor, be invisible, or change the reading direction.
pub(crate) fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200B}'..='\u{200F}' | '\u{2028}'..='\u{202E}' | '\u{2060}'..='\u{206F}')
        || matches!(c, '\u{061C}' | '\u{FEFF}' | '\u{FFF9}'..='\u{FFFB}')
}

fn escaped(c: char) -> String {
    if is_unprintable(c) { c.escape_unicode().to_string() } else { c.to_string() }
}

/// Escapes text from a file for use in a message, and shortens it to [`MAX_QUOTED_CHARS`].
pub(crate) fn sanitize(text: &str) -> String {
    let mut out: String = text.chars().take(MAX_QUOTED_CHARS).map(escaped).collect();
    if text.chars().nth(MAX_QUOTED_CHARS).is_some() {
        out.push_str("...");
    }
    out
}

/// Collects the diagnostics and the key report while files are read.
#[derive(Default)]
pub(crate) struct DiagnosticLog {
    file_names: Vec<String>,
    entries: BTreeMap<(Location, Severity, String), Option<String>>,
    errors: usize,
    dropped: usize,
    findings: KeyReportBuilder,
    /// Values whose interpolation failed. Further diagnostics about them would be consequences of that error.
    invalid_values: BTreeSet<Location>,
    /// Diagnostics are discarded, because they concern a service that is not deployed.
    muted: bool,
}

impl DiagnosticLog {
    /// Registers a file and returns its number, for [`Location::file`].
    pub(crate) fn add_file(&mut self, file_name: &str) -> u16 {
        self.file_names.push(file_name.to_owned());
        u16::try_from(self.file_names.len() - 1).unwrap_or(u16::MAX)
    }

    pub(crate) fn error(&mut self, at: Location, message: impl Into<String>) {
        self.add(at, Severity::Error, message.into(), None);
    }

    pub(crate) fn error_with_help(
        &mut self,
        at: Location,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        self.add(at, Severity::Error, message.into(), Some(help.into()));
    }

    pub(crate) fn warn(&mut self, at: Location, message: impl Into<String>) {
        self.add(at, Severity::Warning, message.into(), None);
    }

    /// Logs the only error about a value.
    pub(crate) fn invalid_value(&mut self, at: Location, message: impl Into<String>) {
        self.error(at, message);
        self.invalid_values.insert(at);
    }

    /// Starts or stops discarding diagnostics. Returns the previous setting.
    pub(crate) fn set_muted(&mut self, muted: bool) -> bool {
        std::mem::replace(&mut self.muted, muted)
    }

    /// Adds a note. Notes leave room for errors and warnings.
    pub(crate) fn note(&mut self, at: Location, message: impl Into<String>) {
        if self.entries.len() < MAX_DIAGNOSTICS / 2 {
            self.add(at, Severity::Note, message.into(), None);
        }
    }

    /// Adds a diagnostic. Identical ones are kept once: several aliases can lead to the same value.
    fn add(&mut self, at: Location, severity: Severity, message: String, help: Option<String>) {
        if self.muted || self.invalid_values.contains(&at) {
            return;
        }
        let is_error = severity == Severity::Error;
        self.errors += usize::from(is_error);
        let key = (at, severity, message);
        // Warnings leave room for errors.
        let limit = if is_error { MAX_DIAGNOSTICS } else { MAX_DIAGNOSTICS * 3 / 4 };
        if self.entries.len() < limit {
            self.entries.insert(key, help);
        } else if !self.entries.contains_key(&key) {
            self.dropped += 1;
        }
    }

    /// Whether further diagnostics are only counted. Callers then skip expensive work on messages, such as
    /// suggestions.
    pub(crate) fn is_full(&self) -> bool {
        self.muted || self.entries.len() >= MAX_DIAGNOSTICS
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.errors > 0
    }

    /// Records in the key report how a key is handled.
    pub(crate) fn record_key(
        &mut self,
        at: Location,
        path: impl Into<String>,
        status: KeyStatus,
        reason: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let handling = KeyHandling { status, reason: reason.into(), remedy: remedy.into() };
        self.findings.add(at, path.into(), handling);
    }

    /// Returns the diagnostics, ordered by location, and the key report.
    pub(crate) fn finish(self) -> (Vec<Diagnostic>, KeyReport) {
        let Self { file_names, entries, dropped, findings, .. } = self;
        let key_report = findings.into_report(|at| file_name(&file_names, at));
        (into_diagnostics(&file_names, entries, dropped), key_report)
    }
}

fn file_name(file_names: &[String], at: Location) -> String {
    file_names.get(usize::from(at.file)).cloned().unwrap_or_default()
}

fn into_diagnostics(
    file_names: &[String],
    entries: BTreeMap<(Location, Severity, String), Option<String>>,
    dropped: usize,
) -> Vec<Diagnostic> {
    let last = entries.keys().next_back().map(|(at, ..)| *at).unwrap_or_default();
    let mut out: Vec<Diagnostic> = entries
        .into_iter()
        .map(|((at, severity, message), help)| Diagnostic {
            severity,
            file: file_name(file_names, at),
            line: at.line,
            column: at.column,
            length: at.length.max(1),
            message,
            help,
        })
        .collect();
    if dropped > 0 {
        let has_errors = out.iter().any(|d| d.severity == Severity::Error);
        out.push(Diagnostic {
            severity: if has_errors { Severity::Error } else { Severity::Warning },
            file: file_name(file_names, last),
            line: 0,
            column: 0,
            length: 1,
            message: format!("{dropped} more problems not shown; fix these first"),
            help: None,
        });
    }
    out
}

/// Maximum number of names shown for a cycle.
const MAX_NAMES_SHOWN: usize = 12;

/// Joins the names of a cycle with arrows. The middle of a long one is left out.
pub(crate) fn format_cycle<'s>(names: impl Iterator<Item = &'s str>) -> String {
    let mut names: Vec<String> = names.map(sanitize).collect();
    if names.len() > MAX_NAMES_SHOWN {
        names.splice(MAX_NAMES_SHOWN / 2..names.len() - MAX_NAMES_SHOWN / 2, ["...".to_owned()]);
    }
    names.join(" → ")
}
