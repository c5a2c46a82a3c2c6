//! Compares the dependencies between crates with the table in ARCHITECTURE.md.

use crate::DECIDING_CRATES;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

/// Maximum number of crates under `crates/`.
const MAX_CRATES: usize = 18;

/// Name prefixes of external crates with side effects, such as I/O or threads.
const SIDE_EFFECT_CRATES: [&str; 15] = [
    "tokio",
    "tonic",
    "tracing",
    "log",
    "rand",
    "getrandom",
    "futures",
    "async",
    "hyper",
    "bollard",
    "openraft",
    "reqwest",
    "rustix",
    "chrono",
    "libc",
];

/// A row of the table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) floor: u32,
    /// The crates it may import; `None` for all.
    pub(crate) imports: Option<BTreeSet<String>>,
}

pub(crate) type Table = BTreeMap<String, Row>;

/// A package of the workspace.
pub(crate) struct Member {
    pub(crate) name: String,
    /// Its folder, relative to the root.
    pub(crate) folder: String,
    pub(crate) dependencies: Vec<Dependency>,
}

pub(crate) struct Dependency {
    pub(crate) name: String,
    /// Whether it belongs to this workspace.
    pub(crate) ours: bool,
    /// Whether only tests need it.
    pub(crate) dev: bool,
}

/// Parses the table of crates: `| crate | owns | may import | floor |`.
pub(crate) fn table(text: &str) -> Result<Table, String> {
    let mut lines =
        text.lines().skip_while(|l| !l.starts_with("| crate | owns | may import | floor |"));
    lines.next().ok_or("ARCHITECTURE.md has no table of crates")?;
    lines.skip(1).take_while(|line| line.starts_with('|')).map(row).collect()
}

fn row(line: &str) -> Result<(String, Row), String> {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    let [name, _, imports, floor] = cells[..] else {
        return Err(format!("expected four cells: {line}"));
    };
    let floor = floor.parse().map_err(|_| format!("invalid floor: {line}"))?;
    let imports = match imports {
        "all" => None,
        "nothing" => Some(BTreeSet::new()),
        names => Some(names.split(", ").map(str::to_owned).collect()),
    };
    Ok((name.trim_matches('`').to_owned(), Row { floor, imports }))
}

/// Output of `cargo metadata`. Without further arguments it leaves out external crates.
pub(crate) fn metadata(root: &Path, arguments: &[&str]) -> Value {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["metadata", "--locked", "--format-version", "1", "--manifest-path"])
        .arg(root.join("Cargo.toml"))
        .args(if arguments.is_empty() { &["--no-deps", "--offline"] } else { arguments })
        .output()
        .expect("cargo can be run");
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("cargo metadata is JSON")
}

pub(crate) fn members(metadata: &Value) -> Vec<Member> {
    let root = metadata["workspace_root"].as_str().unwrap_or_default();
    let folder = |manifest: &str| {
        let path = manifest.strip_prefix(root).unwrap_or(manifest);
        path.trim_start_matches('/').trim_end_matches("/Cargo.toml").to_owned()
    };
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let dependency = |d: &Value| Dependency {
        name: text(&d["name"]),
        ours: d["path"].is_string(),
        dev: d["kind"] == "dev",
    };
    let member = |p: &Value| Member {
        name: text(&p["name"]),
        folder: folder(&text(&p["manifest_path"])),
        dependencies: list(&p["dependencies"]).iter().map(dependency).collect(),
    };
    list(&metadata["packages"]).iter().map(member).collect()
}

/// Compares the workspace's members with the table.
pub(crate) fn check(table: &Table, members: &[Member]) -> Vec<String> {
    let mut problems: Vec<String> =
        members.iter().flat_map(|member| check_member(table, member)).collect();
    for name in table.keys().filter(|name| !members.iter().any(|m| m.name == **name)) {
        problems.push(format!("`{name}` is in the table but not in the workspace"));
    }
    problems.extend(table.iter().flat_map(|(name, row)| check_row(table, name, row)));
    let crates = members.iter().filter(|m| m.folder.starts_with("crates/")).count();
    if crates > MAX_CRATES {
        problems.push(format!("{crates} crates, at most {MAX_CRATES} allowed"));
    }
    problems
}

/// Checks that a row imports only crates of lower floors.
fn check_row(table: &Table, name: &str, row: &Row) -> Vec<String> {
    let up = |import: &&String| table.get(*import).is_none_or(|below| below.floor >= row.floor);
    let invalid = row.imports.iter().flatten().filter(up);
    invalid
        .map(|import| {
            format!("the table lets `{name}` import `{import}`, which is not on a lower floor")
        })
        .collect()
}

fn check_member(table: &Table, member: &Member) -> Vec<String> {
    let name = &member.name;
    let mut problems = Vec::new();
    if member.folder.rsplit('/').next() != Some(name) {
        problems.push(format!("`{name}` is in {}", member.folder));
    }
    let Some(row) = table.get(name) else {
        problems.push(format!("`{name}` is not in the table of ARCHITECTURE.md"));
        return problems;
    };
    for dependency in member.dependencies.iter().filter(|d| d.ours) {
        let import = &dependency.name;
        let listed = row.imports.as_ref().is_none_or(|imports| imports.contains(import));
        // Tests of other crates may use crates of the same floor. Tests of deciding crates follow the table
        // too.
        let sideways = table.get(import).is_some_and(|other| other.floor <= row.floor);
        let tests = dependency.dev && sideways && !DECIDING_CRATES.contains(&name.as_str());
        if !listed && !tests {
            problems.push(format!("`{name}` imports `{import}`, which the table does not allow"));
        }
    }
    problems
}

/// Finds deciding crates that depend on a crate with side effects, for tests too.
pub(crate) fn side_effect_dependencies(members: &[Member]) -> Vec<String> {
    let does = |name: &str| {
        SIDE_EFFECT_CRATES.iter().any(|doing| {
            name == *doing || name.strip_prefix(doing).is_some_and(|r| r.starts_with(['-', '_']))
        })
    };
    let deciding = members.iter().filter(|member| DECIDING_CRATES.contains(&member.name.as_str()));
    deciding
        .flat_map(|m| m.dependencies.iter().map(move |d| (&m.name, &d.name)))
        .filter(|(_, dependency)| does(dependency))
        .map(|(name, dependency)| format!("deciding crate `{name}` depends on {dependency}"))
        .collect()
}

fn sample(rows: &[&str]) -> Table {
    let text =
        format!("| crate | owns | may import | floor |\n|---|---|---|--:|\n{}\n", rows.join("\n"));
    table(&text).expect("a sound table")
}

fn package(name: &str, folder: &str, imports: &[(&str, bool)]) -> Member {
    let dependency =
        |(name, dev): &(&str, bool)| Dependency { name: (*name).into(), ours: true, dev: *dev };
    Member {
        name: name.into(),
        folder: folder.into(),
        dependencies: imports.iter().map(dependency).collect(),
    }
}

#[test]
fn finds_imports_that_the_table_does_not_allow() {
    let table = sample(&[
        "| `model` | x | nothing | 0 |",
        "| `agent` | x | model | 1 |",
        "| `api` | x | model | 1 |",
    ]);
    let model = || package("model", "crates/model", &[]);
    let ok = [
        model(),
        package("agent", "crates/agent", &[("model", false)]),
        package("api", "crates/api", &[]),
    ];
    assert_eq!(check(&table, &ok), Vec::<String>::new());
    let invalid = [
        package("model", "crates/model", &[("agent", false)]),
        package("agent", "crates/agents", &[("api", true)]),
        package("api", "crates/api", &[("agent", true)]),
        package("utils", "crates/utils", &[]),
    ];
    let problems = check(&table, &invalid).join("\n");
    for part in [
        "`model` imports `agent`",
        "is in crates/agents",
        "`agent` imports `api`",
        "`utils` is not in",
    ] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    assert_eq!(
        problems.lines().count(),
        4,
        "tests of other crates may import crates of the same floor: {problems}"
    );
}

#[test]
fn rejects_a_table_with_upward_imports() {
    let table = sample(&["| `model` | x | api | 0 |", "| `api` | x | nothing | 1 |"]);
    let members =
        [package("model", "crates/model", &[("api", false)]), package("api", "crates/api", &[])];
    assert_eq!(check(&table, &members).len(), 1);
}

#[test]
fn finds_dependencies_with_side_effects() {
    let names = ["tokio-stream", "serde", "logos", "rand"].map(|name| (name, true));
    let found = side_effect_dependencies(&[package("planner", "crates/planner", &names)]);
    assert_eq!(
        found,
        [
            "deciding crate `planner` depends on tokio-stream",
            "deciding crate `planner` depends on rand"
        ]
    );
}
