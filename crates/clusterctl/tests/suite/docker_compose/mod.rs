//! `clusterctl` reads Compose files as Docker Compose does. The projects are in `tests/projects`; [`case`] describes
//! their format.
//!
//! The comparison needs Docker Compose 2.40: the program that `DOCKER_COMPOSE` names, or `docker-compose` on the `PATH`.
//! It is skipped without one. `COMPOSE_PROJECTS=FOLDER` adds each folder in that folder as a project.

mod case;
mod meaning;
mod schema;

use crate::fake::ProgramResult;
use case::Case;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

const CLUSTERCTL: &str = env!("CARGO_BIN_EXE_clusterctl");
const PAGE: &str = include_str!("../../../../../docs/compose.md");

fn clusterctl(case: &Case, command: &str) -> ProgramResult {
    case.run(Path::new(CLUSTERCTL), &[command, "--allow-host"])
}

/// Returns the path of Docker Compose, if the version to compare with is installed.
fn docker_compose() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os("DOCKER_COMPOSE") {
        return Some(path.into());
    }
    let is_reference = |path: &PathBuf| {
        let output = Command::new(path).args(["version", "--short"]).output();
        output.is_ok_and(|output| output.stdout.starts_with(b"2.40."))
    };
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders).map(|folder| folder.join("docker-compose")).find(is_reference)
}

/// Returns the differences between both programs, each starting with the path of its value.
///
/// Docker Compose reads the project, and then the output of `clusterctl config`. So both results have the same form.
fn differences(docker_compose: &Path, case: &Case) -> Vec<String> {
    const CONFIG: [&str; 3] = ["config", "--format", "json"];
    let (theirs, ours) = (case.run(docker_compose, &CONFIG), clusterctl(case, "config"));
    match (theirs.code, ours.code) {
        (0, 0) => {}
        (0, _) => return vec![format!("refused: {}", ours.stderr)],
        (_, 0) => return vec![format!("accepted, but Docker Compose says: {}", theirs.stderr)],
        _ if case.has("fails") => return Vec::new(),
        _ => return vec![format!("invalid: {}", theirs.stderr)],
    }
    let document = Case::parse("config", &format!("--- compose.yml\n{}", ours.stdout));
    let files = ["-f", "compose.yml", "--project-directory", case.folder.to_str().unwrap()];
    let reread = document.run(docker_compose, &[&files[..], &CONFIG].concat());
    if reread.code != 0 {
        return vec![format!(
            "Docker Compose cannot read the output of `config`: {}",
            reread.stderr
        )];
    }
    meaning::differences(theirs.json(), reread.json())
}

#[test]
fn every_project_has_its_expected_result() {
    let mut problems = Vec::new();
    for case in Case::all() {
        let (config, check) = (clusterctl(&case, "config"), clusterctl(&case, "check"));
        let messages = format!("{}{}", check.stdout, check.stderr);
        let words = config.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut unmet: Vec<String> = Vec::new();
        unmet.extend(case.values("prints").filter(|text| !words.contains(text)));
        unmet.extend(case.values("says").filter(|text| !messages.contains(text)));
        unmet.extend(
            case.values("lacks").filter(|text| words.contains(text) || messages.contains(text)),
        );
        if !unmet.is_empty() || [config.code, check.code] != [i32::from(case.has("fails")); 2] {
            problems.push(format!("{}: {unmet:?}\n{}{messages}", case.name, config.stdout));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn every_difference_from_docker_compose_is_documented() {
    let Some(docker_compose) = docker_compose() else {
        eprintln!("skipped: Docker Compose 2.40 is not installed");
        return;
    };
    let folders = std::env::var_os("COMPOSE_PROJECTS").map(|path| std::fs::read_dir(path).unwrap());
    let more = folders.into_iter().flatten().map(|entry| Case::of_folder(entry.unwrap().path()));
    let mut problems = Vec::new();
    for case in Case::all().into_iter().chain(more) {
        let mut differences = differences(&docker_compose, &case);
        for known in case.values("differs") {
            let (start, explanation) = known.split_once(" | ").unwrap();
            assert!(PAGE.contains(explanation), "docs/compose.md lacks \"{explanation}\"");
            if differences.extract_if(.., |d| d.starts_with(start)).count() == 0 {
                problems.push(format!("{}: {start} does not differ", case.name));
            }
        }
        problems
            .extend(differences.iter().map(|difference| format!("{}: {difference}", case.name)));
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn the_projects_use_every_form_of_the_specification() {
    let schema: Value =
        serde_json::from_str(include_str!("../../compose-spec.schema.json")).unwrap();
    let all = schema::forms(&schema);
    let mut unused = all.clone();
    for case in Case::all().iter().filter(|case| case.has("covers-schema")) {
        let document: Value = serde_saphyr::from_str(&case.files["compose.yml"]).unwrap();
        schema::remove_used_forms(&schema, "", &document, &mut unused);
    }
    eprintln!("{} of {} forms are used", all.len() - unused.len(), all.len());
    assert!(all.len() > 500 && unused.is_empty(), "no project uses {unused:#?}");
}

#[test]
fn encodings_and_line_ends_change_nothing() {
    type Save = fn(&str) -> Vec<u8>;
    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{FEFF}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(bytes).collect()
    }
    let forms: [(&str, Save); 6] = [
        ("byte order mark", |text| format!("\u{FEFF}{text}").into()),
        ("CRLF", |text| text.replace('\n', "\r\n").into()),
        ("UTF-16LE", |text| utf16(text, u16::to_le_bytes)),
        ("UTF-16BE", |text| utf16(text, u16::to_be_bytes)),
        ("no final line end", |text| text.trim_end().into()),
        ("tabs between tokens", |text| {
            text.replace(": ", ":\t").replace("export ", "export\t").into()
        }),
    ];
    let case = Case::all().into_iter().find(|case| case.name == "saved-forms").unwrap();
    let expected = clusterctl(&case, "config");
    for (form, save) in forms {
        for (name, text) in &case.files {
            std::fs::write(case.folder.join(name), save(text)).unwrap();
        }
        let ran = clusterctl(&case, "config");
        assert_eq!(
            (ran.code, &ran.stdout, &ran.stderr),
            (0, &expected.stdout, &expected.stderr),
            "{form}"
        );
    }
}
