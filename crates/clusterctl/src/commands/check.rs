//! `check` reports how each key of the Compose files is handled; `config` prints the resolved project. Both work
//! offline.

use crate::args::{Check, Config, GlobalOptions};
use crate::failure::Failure;
use crate::output::Output;
use crate::output::table::Table;
use crate::output::text;
use crate::project::{self, ParsedFiles, Sources};
use compose::{Diagnostic, Finding, KeyReport, KeyStatus, Severity};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

const STATUSES: [KeyStatus; 5] = [
    KeyStatus::Honoured,
    KeyStatus::Emulated,
    KeyStatus::Harmless,
    KeyStatus::NeedsFlag,
    KeyStatus::Refused,
];

/// Prints the report. Keys that are honoured are counted, and listed with `--all`.
pub(crate) fn check(output: Output, global: &GlobalOptions, args: &Check) -> Result<(), Failure> {
    let sources = Sources { nodes: args.nodes, ..Sources::new(&args.input, global) };
    let files = project::parse(&sources)?;
    let report = &files.report.key_report;
    output.print_either(|| table(report, args.all), || json_report(&files))?;
    for diagnostic in unlisted_diagnostics(&files) {
        if diagnostic.severity == Severity::Note {
            output.info(&one_line(diagnostic));
        } else {
            output.info(text::escape_lines(&files.render(diagnostic)).trim_end());
        }
    }
    output.info(&summary(report, args.all));
    if files.report.spec.is_none() {
        return Err(Failure::error("the project cannot be deployed")
            .hint("fix the problems above; `--allow-host` checks the files as if all host privileges were granted"));
    }
    if args.strict && !report.is_clean() {
        return Err(Failure::error("some keys are neither honoured nor emulated")
            .hint("remove them, or check without --strict"));
    }
    Ok(())
}

/// Prints the canonical Compose document.
pub(crate) fn config(output: Output, global: &GlobalOptions, args: &Config) -> Result<(), Failure> {
    // The document does not depend on the number of nodes.
    let loaded = project::load_resolved(&Sources::new(&args.input, global))?;
    let loaded = loaded.map_err(|rejected| {
        report_diagnostics(output, &rejected.warnings);
        let errors = rejected.errors.join("\n");
        Failure::error(format!("invalid Compose file\n\n{errors}"))
            .hint("fix the problems above; add --allow-host if only host privileges are missing")
    })?;
    report_diagnostics(output, &loaded.warnings);
    let spec = loaded.spec;
    output.print_either(
        || spec.source.clone(),
        || json!({"project": spec.name.as_str(), "document": spec.source}),
    )
}

/// Prints warnings and notes, one line each.
pub(crate) fn report_diagnostics(output: Output, diagnostics: &[Diagnostic]) {
    for diagnostic in diagnostics {
        match diagnostic.severity {
            Severity::Note => output.info(&one_line(diagnostic)),
            Severity::Error | Severity::Warning => output.warn(&one_line(diagnostic)),
        }
    }
}

/// Formats a diagnostic in one line: `docker-compose.yml:12:5: message (help)`.
pub(crate) fn one_line(diagnostic: &Diagnostic) -> String {
    let Diagnostic { file, line, column, message, help, .. } = diagnostic;
    let place = if *line == 0 { file.clone() } else { format!("{file}:{line}:{column}") };
    let help = help.as_ref().map(|h| format!(" ({h})")).unwrap_or_default();
    text::escape(&format!("{place}: {message}{help}"))
}

/// Lists the keys that `deploy` does not simply honour, one line per kind.
pub(crate) fn restricted_keys(report: &KeyReport) -> Vec<String> {
    let mut lines = Vec::new();
    for status in [KeyStatus::Emulated, KeyStatus::Harmless, KeyStatus::NeedsFlag] {
        let keys: BTreeSet<&str> = report
            .findings
            .iter()
            .filter(|f| f.status == status)
            .map(|f| f.path.as_str())
            .collect();
        let handling = match status {
            KeyStatus::NeedsFlag => "allowed by policy or --allow-host",
            other => other.as_str(),
        };
        if !keys.is_empty() {
            let listed: Vec<&str> = keys.iter().take(MAX_LISTED_KEYS).copied().collect();
            let mut line = format!("{handling}: {}", listed.join(", "));
            if keys.len() > listed.len() {
                let _ = write!(line, " and {} more", keys.len() - listed.len());
            }
            lines.push(text::escape(&line));
        }
    }
    if !lines.is_empty() {
        lines.push("see `clusterctl check` for details".to_owned());
    }
    lines
}

/// Maximum number of keys in a line of [`restricted_keys`].
const MAX_LISTED_KEYS: usize = 12;

/// Returns the diagnostics that the table does not contain: syntax errors and warnings about values.
fn unlisted_diagnostics(files: &ParsedFiles) -> impl Iterator<Item = &Diagnostic> {
    let mut reported: BTreeMap<(&str, u32, u32), KeyStatus> = BTreeMap::new();
    for f in &files.report.key_report.findings {
        let status = reported.entry((f.file.as_str(), f.line, f.column)).or_insert(f.status);
        *status = f.status.max(*status);
    }
    files.report.diagnostics.iter().filter(move |c| {
        // The table explains diagnostics about keys with at least this status.
        let minimum = match c.severity {
            Severity::Error => KeyStatus::NeedsFlag,
            Severity::Warning => KeyStatus::Harmless,
            Severity::Note => return true,
        };
        reported.get(&(c.file.as_str(), c.line, c.column)).is_none_or(|status| *status < minimum)
    })
}

/// Formats the table of keys. Returns nothing if there are none to list.
fn table(report: &KeyReport, all: bool) -> String {
    let is_listed = |f: &&Finding| all || f.status != KeyStatus::Honoured;
    let mut findings = report.findings.iter().filter(is_listed).peekable();
    if findings.peek().is_none() {
        return String::new();
    }
    let mut table = Table::new(&["PLACE", "KEY", "VERDICT", "WHY"]);
    for finding in findings {
        table.row([
            format!("{}:{}:{}", finding.file, finding.line, finding.column),
            finding.path.clone(),
            finding.status.as_str().to_owned(),
            reasons(finding),
        ]);
    }
    table.render()
}

fn reasons(finding: &Finding) -> String {
    let parts = [finding.reason.as_str(), finding.remedy.as_str()];
    parts.into_iter().filter(|p| !p.is_empty()).collect::<Vec<_>>().join("; ")
}

fn count(report: &KeyReport, status: KeyStatus) -> usize {
    report.findings.iter().filter(|f| f.status == status).count()
}

/// Counts the keys of each kind.
fn summary(report: &KeyReport, all: bool) -> String {
    let counts = STATUSES.iter().map(|s| (*s, count(report, *s))).filter(|(_, count)| *count > 0);
    let part = |(status, count): (KeyStatus, usize)| {
        let is_hidden = !all && status == KeyStatus::Honoured;
        let note = if is_hidden { " (list them with --all)" } else { "" };
        format!("{count} {}{note}", status.as_str())
    };
    let mut parts: Vec<String> = counts.map(part).collect();
    if report.omitted > 0 {
        parts.push(format!("{} more keys", report.omitted));
    }
    parts.join(", ")
}

fn json_report(files: &ParsedFiles) -> Value {
    let report = &files.report.key_report;
    let finding = |f: &Finding| {
        json!({
            "file": f.file, "line": f.line, "column": f.column, "key": f.path,
            "verdict": f.status.as_str(), "why": f.reason, "instead": f.remedy,
        })
    };
    let diagnostic = |c: &Diagnostic| {
        let severity = match c.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Note => "note",
        };
        json!({
            "severity": severity, "file": c.file, "line": c.line, "column": c.column,
            "message": c.message, "help": c.help,
        })
    };
    let counts: serde_json::Map<String, Value> = STATUSES
        .iter()
        .map(|status| (status.as_str().to_owned(), json!(count(report, *status))))
        .collect();
    json!({
        "project": files.report.spec.as_ref().map(|s| s.name.as_str()),
        "deployable": files.report.spec.is_some(),
        "clean": report.is_clean(),
        "counts": counts,
        "keys": report.findings.iter().map(finding).collect::<Vec<_>>(),
        "complaints": files.report.diagnostics.iter().map(diagnostic).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(path: &str, status: KeyStatus, why: &str) -> Finding {
        Finding {
            file: "c.yml".into(),
            line: 3,
            column: 5,
            path: path.into(),
            status,
            reason: why.into(),
            remedy: String::new(),
        }
    }

    #[test]
    fn honoured_keys_are_listed_with_all_only() {
        let findings = vec![
            finding("services.web.image", KeyStatus::Honoured, ""),
            finding("services.web.expose", KeyStatus::Harmless, "every port is reached"),
        ];
        let report = KeyReport { findings, omitted: 0 };
        assert_eq!(
            table(&report, true),
            "PLACE       KEY                   VERDICT         WHY\n\
             c.yml:3:5   services.web.image    honoured\n\
             c.yml:3:5   services.web.expose   harmless here   every port is reached\n"
        );
        assert_eq!(
            table(&report, false),
            "PLACE       KEY                   VERDICT         WHY\n\
             c.yml:3:5   services.web.expose   harmless here   every port is reached\n"
        );
        assert_eq!(summary(&report, true), "1 honoured, 1 harmless here");
        assert_eq!(summary(&report, false), "1 honoured (list them with --all), 1 harmless here");
        assert_eq!(restricted_keys(&report)[0], "harmless here: services.web.expose");
        assert!(!report.is_clean());
    }

    #[test]
    fn diagnostics_start_with_their_place() {
        let diagnostic = Diagnostic {
            severity: Severity::Error,
            file: "c.yml".into(),
            line: 3,
            column: 5,
            length: 4,
            message: "unknown key `imgae`".into(),
            help: Some("did you mean `image`?".into()),
        };
        assert_eq!(one_line(&diagnostic), "c.yml:3:5: unknown key `imgae` (did you mean `image`?)");
        assert_eq!(
            one_line(&Diagnostic { line: 0, help: None, ..diagnostic }),
            "c.yml: unknown key `imgae`"
        );
    }
}
