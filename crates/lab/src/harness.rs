//! A test runner for tests that need root, Docker and minutes of time.
//!
//! Its output looks like that of the standard runner, so `cargo test` reads as one. Unlike that runner it can
//! ignore a test at run time: without `E2E=1` every lab test is reported as ignored. With `E2E=1` lab tests
//! are mandatory, and missing root rights or packages fail them.

use crate::{LabError, clock, packages};
use std::{
    error::Error,
    io::{self, Write},
    panic::{self, AssertUnwindSafe},
    process::ExitCode,
};

/// The result of a test. A panic also counts as a failure.
pub type TestResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The error of a test that cannot run on this machine. The test is reported as ignored, with this reason.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Skipped(pub String);

/// What a test needs beyond the standard runner's conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Requirement {
    None,
    LongRun,
    Lab,
    Acceptance,
}

/// A named test.
pub struct Trial {
    name: String,
    requirement: Requirement,
    run: Box<dyn FnOnce() -> TestResult>,
}

impl Trial {
    /// A quick test that always runs.
    pub fn plain(name: &str, run: impl FnOnce() -> TestResult + 'static) -> Self {
        Self { name: name.to_owned(), requirement: Requirement::None, run: Box::new(run) }
    }

    /// A test that takes minutes. It runs with `E2E=1` or `--include-ignored`.
    pub fn long(name: &str, run: impl FnOnce() -> TestResult + 'static) -> Self {
        Self { name: name.to_owned(), requirement: Requirement::LongRun, run: Box::new(run) }
    }

    /// A test that needs root and Docker. It runs with `E2E=1` or `--include-ignored`.
    pub fn lab(name: &str, run: impl FnOnce() -> TestResult + 'static) -> Self {
        Self { name: name.to_owned(), requirement: Requirement::Lab, run: Box::new(run) }
    }

    /// A lab test that is too slow for every change. It also needs `ACCEPTANCE=1`.
    pub fn acceptance(name: &str, run: impl FnOnce() -> TestResult + 'static) -> Self {
        let is_enabled = std::env::var("ACCEPTANCE").is_ok_and(|value| value == "1");
        let requirement = if is_enabled { Requirement::Lab } else { Requirement::Acceptance };
        Self { name: name.to_owned(), requirement, run: Box::new(run) }
    }
}

/// The standard runner's arguments that have an effect here. All others are accepted and ignored.
#[derive(Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
struct Arguments {
    filters: Vec<String>,
    skips: Vec<String>,
    exact: bool,
    list: bool,
    only_ignored: bool,
    with_ignored: bool,
}

#[derive(Debug, Default)]
struct Totals {
    passed: usize,
    failed: Vec<String>,
    ignored: usize,
    filtered: usize,
}

/// Runs the tests one after the other, filtered by the process's arguments. Call it from `main` of a test
/// target with `harness = false`.
pub fn run(trials: Vec<Trial>) -> ExitCode {
    let arguments = Arguments::parse(std::env::args().skip(1));
    let expected = std::env::var("E2E").is_ok_and(|value| value == "1");
    run_selected(trials, &arguments, expected, &mut io::stdout())
}

fn run_selected(
    trials: Vec<Trial>,
    arguments: &Arguments,
    e2e: bool,
    output: &mut dyn Write,
) -> ExitCode {
    let all = trials.len();
    let mut selected: Vec<Trial> =
        trials.into_iter().filter(|t| arguments.selects(&t.name)).collect();
    let e2e = e2e || arguments.with_ignored || arguments.only_ignored;
    if arguments.only_ignored {
        selected.retain(|trial| trial.requirement != Requirement::None);
    }
    if arguments.list {
        for trial in &selected {
            print_line(output, &format!("{}: test", trial.name));
        }
        return ExitCode::SUCCESS;
    }
    let started = clock::now();
    print_line(output, &format!("\nrunning {} tests", selected.len()));
    let mut totals = Totals { filtered: all - selected.len(), ..Totals::default() };
    let lab = e2e && selected.iter().any(|t| t.requirement == Requirement::Lab);
    let prepared = if lab { packages::install_packages(output) } else { Ok(()) };
    for trial in selected {
        totals.run_one(trial, e2e, &prepared, output);
    }
    totals.print_summary(started.elapsed(), output);
    if totals.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(101) }
}

impl Totals {
    fn run_one(
        &mut self,
        trial: Trial,
        e2e: bool,
        prepared: &Result<(), LabError>,
        output: &mut dyn Write,
    ) {
        let name = trial.name;
        let _ = write!(output, "test {name} ... ");
        let _ = output.flush();
        let condition = match trial.requirement {
            Requirement::None => None,
            Requirement::LongRun => (!e2e).then_some("takes minutes: set E2E=1"),
            Requirement::Lab => (!e2e).then_some("needs root and Docker: set E2E=1"),
            Requirement::Acceptance => Some("takes minutes in a lab: set E2E=1 and ACCEPTANCE=1"),
        };
        if let Some(condition) = condition {
            self.ignored += 1;
            return print_line(output, &format!("ignored, {condition}"));
        }
        let result = match prepared {
            Err(error) if trial.requirement == Requirement::Lab => Err(error_chain(error).into()),
            _ => run_catching_panics(trial.run),
        };
        match result {
            Ok(()) => {
                self.passed += 1;
                print_line(output, "ok");
            }
            Err(reason) if reason.is::<Skipped>() => {
                self.ignored += 1;
                print_line(output, &format!("ignored, SKIPPED: {reason}"));
            }
            Err(error) => {
                print_line(output, "FAILED");
                let reason = error_chain(error.as_ref());
                self.failed.push(format!("---- {name} ----\n{reason}\n"));
            }
        }
    }

    fn print_summary(&self, duration: std::time::Duration, output: &mut dyn Write) {
        if !self.failed.is_empty() {
            print_line(output, "\nfailures:\n");
            for failure in &self.failed {
                print_line(output, failure);
            }
        }
        let result = if self.failed.is_empty() { "ok" } else { "FAILED" };
        let (passed, failed) = (self.passed, self.failed.len());
        let (ignored, filtered) = (self.ignored, self.filtered);
        print_line(
            output,
            &format!(
                "\ntest result: {result}. {passed} passed; {failed} failed; {ignored} ignored; \
                 0 measured; {filtered} filtered out; finished in {:.2}s\n",
                duration.as_secs_f64()
            ),
        );
    }
}

fn run_catching_panics(run: Box<dyn FnOnce() -> TestResult>) -> TestResult {
    match panic::catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => result,
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|&text| text.to_owned()));
            Err(format!("panicked: {}", text.unwrap_or_default()).into())
        }
    }
}

fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}

impl Arguments {
    fn parse(args: impl Iterator<Item = String>) -> Self {
        let mut arguments = Self::default();
        let mut args = args.peekable();
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--list" => arguments.list = true,
                "--exact" => arguments.exact = true,
                "--ignored" => arguments.only_ignored = true,
                "--include-ignored" => arguments.with_ignored = true,
                "--skip" => arguments.skips.extend(args.next()),
                "--test-threads" | "--color" | "--format" | "--logfile" | "-Z" => {
                    args.next();
                }
                flag if flag.starts_with('-') => {
                    arguments.skips.extend(flag.strip_prefix("--skip=").map(str::to_owned));
                }
                _ => arguments.filters.push(arg),
            }
        }
        arguments
    }

    fn selects(&self, name: &str) -> bool {
        let hits =
            |filter: &String| if self.exact { name == filter } else { name.contains(filter) };
        (self.filters.is_empty() || self.filters.iter().any(hits)) && !self.skips.iter().any(hits)
    }
}

fn print_line(output: &mut dyn Write, line: &str) {
    // A closed pipe must not turn into a failed test.
    let _ = writeln!(output, "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trials() -> Vec<Trial> {
        vec![
            Trial::plain("fine", || Ok(())),
            Trial::plain("refuses", || Err("because".into())),
            Trial::plain("panics", || panic!("at the disco")),
            Trial::lab("needs_a_lab", || Ok(())),
            Trial::long("takes_long", || Err("at last".into())),
        ]
    }

    fn output(args: &[&str]) -> (String, bool) {
        let arguments = Arguments::parse(args.iter().map(|&arg| arg.to_owned()));
        let mut output = Vec::new();
        let code = run_selected(trials(), &arguments, false, &mut output);
        (String::from_utf8(output).unwrap(), code == ExitCode::SUCCESS)
    }

    #[test]
    fn continues_after_failures_and_counts_results() {
        let (text, good) = output(&[]);
        assert!(!good);
        assert!(text.contains("1 passed; 2 failed; 2 ignored; 0 measured; 0 filtered"), "{text}");
        assert!(text.contains("---- refuses ----\nbecause"), "{text}");
        assert!(text.contains("test needs_a_lab ... ignored, needs root"), "{text}");
        assert!(text.contains("test takes_long ... ignored, takes minutes"), "{text}");
        let (text, good) = output(&["--include-ignored", "takes_long"]);
        assert!(!good && text.contains("---- takes_long ----\nat last"), "{text}");
    }

    #[test]
    fn a_skipped_test_is_ignored_with_its_reason() {
        let trial = Trial::plain("skips", || Err(Skipped("no engine".to_owned()).into()));
        let mut output = Vec::new();
        let code = run_selected(vec![trial], &Arguments::default(), false, &mut output);
        let text = String::from_utf8(output).unwrap();
        assert!(text.contains("test skips ... ignored, SKIPPED: no engine"), "{text}");
        assert!(text.contains("0 passed; 0 failed; 1 ignored"), "{text}");
        assert_eq!(code, ExitCode::SUCCESS);
    }

    #[test]
    fn applies_filters_and_ignores_unknown_flags() {
        let (text, good) =
            output(&["--test-threads", "1", "--nocapture", "-q", "--skip", "panics", "fi", "pan"]);
        assert!(
            good && text.contains("1 passed; 0 failed; 0 ignored; 0 measured; 4 filtered"),
            "{text}"
        );
        let (text, good) = output(&["--list"]);
        assert!(good && text.contains("needs_a_lab: test"), "{text}");
    }
}
