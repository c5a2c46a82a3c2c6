//! Rules for source files that no lint covers.

use crate::DECIDING_CRATES;
use crate::tree::{File, Tree};

/// Maximum number of lines in a source file.
const MAX_LINES: usize = 600;

/// Markers of unfinished work, in two parts so that this file does not contain them.
const UNFINISHED: [[&str; 2]; 4] = [["TO", "DO"], ["FIX", "ME"], ["XX", "X"], ["HA", "CK"]];

/// Names that deciding crates must not use: clocks, threads, files, sockets, async, printing, unordered maps.
const FORBIDDEN_NAMES: [&str; 20] = [
    "HashMap",
    "HashSet",
    "Instant",
    "SystemTime",
    // The parts of jiff that read the clock or the host's time zones.
    "Timestamp::now",
    "Zoned::now",
    "TimeZone::system",
    "TimeZone::try_system",
    "TimeZone::get",
    "tz::db",
    "in_tz",
    "std::fs",
    "std::thread",
    "std::process",
    "std::env",
    "async",
    "await",
    "TcpStream",
    "UnixStream",
    "println!",
];

/// Home and working folders of particular machines, in two parts each.
const LOCAL_PATHS: [[&str; 2]; 3] = [["/wo", "rk/"], ["/ro", "ot/."], ["/ho", "me/runner"]];

/// Every source file is short and starts with a module comment.
pub(crate) fn check_shape(file: &File) -> Vec<String> {
    let mut problems = Vec::new();
    let lines = file.text.lines().count();
    if lines > MAX_LINES {
        problems.push(format!("{} has {lines} lines, at most {MAX_LINES} allowed", file.path));
    }
    match file.text.lines().next().and_then(|line| line.strip_prefix("//!")) {
        Some(words) if words.trim().trim_end_matches('.') != "Placeholder" => {}
        Some(_) => problems.push(format!("{} has a placeholder as its module comment", file.path)),
        None => problems.push(format!("{} does not begin with `//!`", file.path)),
    }
    problems
}

/// Finds markers of unfinished work, disabled tests, commented-out code and banners.
pub(crate) fn leftovers(file: &File) -> Vec<String> {
    let rust = file.is("rs");
    let checked = rust || ["proto", "toml", "service"].iter().any(|e| file.is(e));
    if !checked || file.is_generated() {
        return Vec::new();
    }
    let mut problems = Vec::new();
    for (number, line) in file.text.lines().enumerate() {
        let mut report = |what: &str| {
            problems.push(format!("{}:{}: {what}: {}", file.path, number + 1, line.trim()));
        };
        if UNFINISHED.iter().any(|halves| has_word(line, &halves.concat())) {
            report("unfinished work");
        }
        if rust && is_banner(line) {
            report("banner");
        }
        if rust && is_dead_code(line) {
            report("commented-out code");
        }
        if rust && line.trim_start().starts_with(&["#[ig", "nore"].concat()) {
            report("disabled test");
        }
    }
    if rust {
        problems.extend(attributes_without_reason(file));
    }
    problems
}

fn has_word(line: &str, word: &str) -> bool {
    line.split(|c: char| !c.is_alphanumeric() && c != '_').any(|w| w == word)
}

/// The text of a line comment that is not documentation.
fn comment(line: &str) -> Option<&str> {
    let words = line.trim_start().strip_prefix("//")?;
    (!words.starts_with(['/', '!'])).then(|| words.trim())
}

fn is_banner(line: &str) -> bool {
    // In documentation such a line belongs to a table.
    let frame = |words: &str| {
        ["====", "----", "****", "####", "~~~~"].iter().any(|rule| words.contains(rule))
    };
    line.trim_start().starts_with("////") || comment(line).is_some_and(frame)
}

/// Detects comments that begin or end like code.
fn is_dead_code(line: &str) -> bool {
    let Some(words) = comment(line) else { return false };
    let begins = ["let ", "pub fn ", "fn ", "use ", "mod ", "impl ", "#["]
        .iter()
        .any(|word| words.starts_with(word));
    let ends = words.ends_with(['{', ';']);
    (begins && ends)
        || [");", "};", "?;", "})"].iter().any(|end| words.ends_with(end))
        || words == "}"
}

/// Finds `expect` and `allow` attributes without a reason.
fn attributes_without_reason(file: &File) -> Vec<String> {
    let mut problems = Vec::new();
    for name in ["expect(", "allow("] {
        for begin in ["#[", "#!["] {
            let attribute = format!("{begin}{name}");
            for (at, _) in file.text.match_indices(&attribute) {
                // An attribute stands at the beginning of a line; anything else is text in a string.
                let before = file.text[..at].rsplit('\n').next().unwrap_or_default();
                let end = file.text[at..].find(")]").map_or(file.text.len(), |end| at + end);
                if before.trim().is_empty() && !file.text[at..end].contains("reason =") {
                    let line = file.text[..at].lines().count() + 1;
                    problems.push(format!("{}:{line}: `{attribute}` without a reason", file.path));
                }
            }
        }
    }
    problems
}

/// Finds forbidden names in deciding crates.
pub(crate) fn forbidden_names(file: &File) -> Vec<String> {
    let deciding = file.krate().is_some_and(|name| DECIDING_CRATES.contains(&name));
    if !deciding || !file.path.contains("/src/") {
        return Vec::new();
    }
    let code = file.text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
    let lines = code.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//"));
    let mut problems = Vec::new();
    for (number, line) in lines {
        for word in FORBIDDEN_NAMES.iter().filter(|word| contains_name(line, word)) {
            problems.push(format!("{}:{}: `{word}` in a deciding crate", file.path, number + 1));
        }
    }
    problems
}

/// Whether the line uses the name as a whole word outside of strings.
fn contains_name(line: &str, word: &str) -> bool {
    let outside: String = line.split('"').step_by(2).collect();
    let part = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    outside.match_indices(word).any(|(at, _)| {
        !part(outside[..at].chars().next_back()) && !part(outside[at + word.len()..].chars().next())
    })
}

/// Finds paths of particular machines.
pub(crate) fn local_paths(file: &File) -> Vec<String> {
    let found =
        LOCAL_PATHS.iter().map(|halves| halves.concat()).filter(|path| file.text.contains(path));
    found.map(|path| format!("{} contains the local path {path}", file.path)).collect()
}

/// Finds packages without `[lints] workspace = true`. Patched external crates are exempt.
pub(crate) fn lints(tree: &Tree) -> Vec<String> {
    let manifests =
        tree.files.iter().filter(|f| f.name() == "Cargo.toml" && f.path != "Cargo.toml");
    manifests
        .filter(|file| !file.path.starts_with("patches/"))
        .filter(|file| {
            let manifest: toml::Table = file.text.parse().expect("cargo has read it too");
            let lints = manifest.get("lints").and_then(|lints| lints.get("workspace"));
            lints.and_then(toml::Value::as_bool) != Some(true)
        })
        .map(|file| format!("{} has no `[lints] workspace = true`", file.path))
        .collect()
}

fn rust(path: &str, text: &str) -> File {
    File { path: path.into(), text: text.into() }
}

#[test]
fn finds_long_and_undocumented_files() {
    assert_eq!(check_shape(&rust("a.rs", "//! Owns a.\n")), Vec::<String>::new());
    for invalid in ["fn a() {}\n", "//! Placeholder.\n"] {
        assert_eq!(check_shape(&rust("a.rs", invalid)).len(), 1, "{invalid}");
    }
    assert_eq!(check_shape(&rust("a.rs", &format!("//! A.\n{}", "\n".repeat(MAX_LINES)))).len(), 1);
}

#[test]
fn finds_leftovers() {
    let later = format!("// {}: later", UNFINISHED[0].concat());
    let idle = format!("{}]", ["#[ig", "nore"].concat());
    for invalid in [
        &later,
        "// ==== part ====",
        "// let a = b();",
        "// }",
        "// f(x);",
        &idle,
        "#[allow(dead_code)]",
    ] {
        assert_eq!(leftovers(&rust("a.rs", invalid)).len(), 1, "{invalid}");
    }
    let valid = [
        "// Use it; then go on.",
        "/// let x = f();",
        "//! |----|----|",
        "#[expect(\n dead_code,\n reason = \"why\"\n)]",
        "// (a, b)",
    ];
    for text in valid {
        assert_eq!(leftovers(&rust("a.rs", text)), Vec::<String>::new(), "{text}");
    }
}

#[test]
fn finds_forbidden_names() {
    for invalid in
        ["use std::time::Instant;", "let a: HashMap<u8, u8>;", "pub async fn f() {}", "x.await"]
    {
        assert_eq!(forbidden_names(&rust("crates/model/src/a.rs", invalid)).len(), 1, "{invalid}");
        assert_eq!(forbidden_names(&rust("crates/docker/src/a.rs", invalid)), Vec::<String>::new());
    }
    for valid in ["// Instant", "let a = \"await\";", "instantiate()", "asynchronous()"] {
        assert_eq!(
            forbidden_names(&rust("crates/model/src/a.rs", valid)),
            Vec::<String>::new(),
            "{valid}"
        );
    }
}

#[test]
fn finds_local_paths() {
    let text = format!("cd {}main", LOCAL_PATHS[0].concat());
    assert_eq!(local_paths(&rust("a.md", &text)).len(), 1);
}
