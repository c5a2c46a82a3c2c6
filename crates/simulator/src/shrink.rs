//! Turns a failing seed into a short scenario: removes commands and simplifies the rest as long as the same
//! invariant is violated. The result can be kept as a test.
//!
//! The algorithm is delta debugging (Zeller, Hildebrandt: "Simplifying and isolating failure-inducing input",
//! 2002).

use crate::run::{Size, failing_commands};
use crate::scenario::{Recorder, ScenarioCommand};

/// A short scenario with the same failure as the seed.
#[derive(Clone, Debug)]
pub struct Reduced {
    /// The scenario's text, for [`crate::scenario::replay`].
    pub scenario: String,
    /// The failure.
    pub what: String,
    /// Number of commands before and after.
    pub commands: (usize, usize),
}

/// Shortens the scenario of a failing seed with at most `tries` runs. Returns `None` if the seed succeeds.
pub fn reduce(seed: u64, size: &Size, tries: usize) -> Option<Reduced> {
    let (lines, what) = failing_commands(seed, size)?;
    let mut shrinker = Shrinker { failure_kind: failure_kind(&what), left: tries };
    let before = lines.len();
    let mut lines = lines;
    loop {
        let length = to_text(&lines).len();
        lines = shrinker.drop_lines(lines);
        lines = shrinker.drop_services(lines);
        lines = shrinker.simplify(lines);
        if shrinker.left == 0 || to_text(&lines).len() >= length {
            break;
        }
    }
    let what = failure_of(&lines)?;
    let commands = (before, lines.len());
    Some(Reduced { scenario: to_text(&lines), what, commands })
}

/// Reduces a failure's text to the words that do not vary between runs.
fn failure_kind(what: &str) -> String {
    if what.starts_with("not recovered") {
        return "not recovered".to_owned();
    }
    if what.starts_with("a short fault") {
        return "a short fault".to_owned();
    }
    // Words with digits are names and numbers.
    let words = what.split_whitespace().filter(|w| !w.contains(|c: char| c.is_ascii_digit()));
    words.collect::<Vec<_>>().join(" ")
}

fn to_text(lines: &[ScenarioCommand]) -> String {
    lines.iter().map(ScenarioCommand::to_text).collect()
}

/// Executes the commands and returns the failure, if there is one.
fn failure_of(lines: &[ScenarioCommand]) -> Option<String> {
    let mut recorder = Recorder::new();
    recorder.run_all(lines.to_vec()).err()
}

struct Shrinker {
    failure_kind: String,
    left: usize,
}

impl Shrinker {
    /// Whether the commands lead to the same kind of failure.
    fn fails_alike(&mut self, lines: &[ScenarioCommand]) -> bool {
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        failure_of(lines).is_some_and(|what| failure_kind(&what) == self.failure_kind)
    }

    /// Removes groups of commands: first half of them, then a quarter, down to single ones. The first command
    /// and the final check stay, because the check is valid only with all its commands.
    fn drop_lines(&mut self, mut lines: Vec<ScenarioCommand>) -> Vec<ScenarioCommand> {
        let mut piece = lines.len() / 2;
        while piece > 0 {
            let calm = lines.iter().position(|line| line.command == "mark-tasks");
            let mut at = calm.unwrap_or(lines.len());
            while at > 1 {
                let from = at.saturating_sub(piece).max(1);
                let mut fewer = lines.clone();
                fewer.drain(from..at);
                if self.fails_alike(&fewer) {
                    lines = fewer;
                }
                at = from.min(lines.len());
            }
            piece /= 2;
        }
        lines
    }

    /// Removes services from documents, with their options.
    fn drop_services(&mut self, mut lines: Vec<ScenarioCommand>) -> Vec<ScenarioCommand> {
        for at in 0..lines.len() {
            for name in services(&lines[at].document) {
                let mut fewer = lines.clone();
                fewer[at].document = without_service(&lines[at].document, &name);
                let about = |word: &&str| {
                    let who = word.split('=').next().unwrap_or_default();
                    !who.split([':', '+']).any(|w| w == name)
                };
                let words: Vec<&str> = lines[at].command.split(' ').filter(about).collect();
                fewer[at].command = words.join(" ");
                if self.fails_alike(&fewer) {
                    lines = fewer;
                }
            }
        }
        lines
    }

    /// Simplifies each command.
    fn simplify(&mut self, mut lines: Vec<ScenarioCommand>) -> Vec<ScenarioCommand> {
        for at in 0..lines.len() {
            loop {
                let found = simpler_forms(&lines[at].command).into_iter().find_map(|command| {
                    let mut other = lines.clone();
                    other[at].command = command;
                    self.fails_alike(&other).then_some(other)
                });
                match found {
                    Some(other) => lines = other,
                    None => break,
                }
            }
        }
        lines
    }
}

/// Names of the services in a document.
fn services(document: &str) -> Vec<String> {
    let names = document.lines().take_while(|l| !l.starts_with("volumes:"));
    let names = names.filter_map(|l| l.strip_prefix("  ")?.strip_suffix(':'));
    names.filter(|name| !name.starts_with(' ')).map(str::to_owned).collect()
}

/// Removes a service from a document.
fn without_service(document: &str, service: &str) -> String {
    let head = format!("  {service}:");
    let mut inside = false;
    let mut text = String::new();
    for line in document.lines() {
        if !line.starts_with("   ") {
            inside = line == head;
        }
        if !inside {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

/// Simpler forms of a command: fewer hosts and arguments, rounder times.
fn simpler_forms(command: &str) -> Vec<String> {
    let words: Vec<&str> = command.split(' ').collect();
    let with = |at: usize, word: String| {
        let mut words: Vec<String> = words.iter().map(|w| (*w).to_owned()).collect();
        words[at] = word;
        words.join(" ")
    };
    let without_word = |at: usize| {
        let mut words = words.clone();
        words.remove(at);
        words.join(" ")
    };
    let mut forms = Vec::new();
    for (at, word) in words.iter().enumerate().skip(1) {
        match (words[0], word.strip_suffix("ms").and_then(|ms| ms.parse::<u64>().ok())) {
            (_, Some(ms)) if ms > 1_000 => {
                let seconds = ms / 1_000;
                forms.push(with(at, format!("{seconds}s")));
                forms.push(with(at, format!("{}s", seconds + 1)));
            }
            ("hosts", _) if at == 2 => {
                let workers: u64 = word.parse().unwrap_or(0);
                forms.extend((workers > 0).then(|| with(at, (workers / 2).to_string())));
                forms.extend((workers > 1).then(|| with(at, (workers - 1).to_string())));
            }
            ("hosts", _) if at == 1 && *word != "3" => forms.push(with(at, "3".to_owned())),
            ("hosts", _) if at > 2 => forms.push(without_word(at)),
            ("cut" | "split" | "crash" | "kill", _) if words.len() > 2 => {
                forms.push(without_word(at));
            }
            _ => {}
        }
    }
    forms
}

#[cfg(test)]
mod tests {
    use super::{failure_kind, services, simpler_forms, without_service};

    const DOCUMENT: &str = "services:\n  a:\n    image: web\n  b:\n    image: db\n    pre_start:\n      - x\nvolumes:\n  data: {}\n";

    #[test]
    fn removes_services_from_documents() {
        assert_eq!(services(DOCUMENT), ["a", "b"]);
        let rest = without_service(DOCUMENT, "b");
        assert_eq!(rest, "services:\n  a:\n    image: web\nvolumes:\n  data: {}\n");
    }

    #[test]
    fn ignores_numbers_when_comparing_failures() {
        let one = failure_kind("at commit (index 12): task 3.1 is not at the home of p0/data1");
        let other = failure_kind("at commit (index 9): task 44.0 is not at the home of p1/data0");
        assert_eq!(one, other);
        assert_ne!(one, failure_kind("at start (index 9): task 44.0 runs twice"));
    }

    #[test]
    fn simplifies_commands() {
        assert_eq!(simpler_forms("wait 1234ms"), ["wait 1s", "wait 2s"]);
        assert_eq!(simpler_forms("wait 1s"), Vec::<String>::new());
        let hosts = simpler_forms("hosts 5 4 seed=9 random-faults");
        let expected = [
            "hosts 3 4 seed=9 random-faults",
            "hosts 5 2 seed=9 random-faults",
            "hosts 5 3 seed=9 random-faults",
            "hosts 5 4 random-faults",
            "hosts 5 4 seed=9",
        ];
        assert_eq!(hosts, expected);
    }
}
