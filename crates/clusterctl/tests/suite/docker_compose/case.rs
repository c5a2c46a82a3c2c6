//! A project in a single text file: header lines, and then each file after a line `--- PATH`. `--- PATH -> TARGET` is a
//! symbolic link. The files are written to a folder named `shop`, whose path replaces `FOLDER` in headers.
//!
//! | header | meaning |
//! |---|---|
//! | `args: ...`, `env: NAME=VALUE`, `cd: PATH` | how both programs are run |
//! | `prints: TEXT` | `config` prints the text; blanks and line ends count as one space |
//! | `says: TEXT` | `check` prints the text |
//! | `lacks: TEXT` | neither prints the text |
//! | `fails` | both commands fail |
//! | `differs: START \| TEXT` | differences from Docker Compose with this start are explained by this text of `docs/compose.md` |
//! | `covers-schema` | `compose.yml` counts for the coverage of the specification |

use crate::fake::ProgramResult;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const HEADERS: [&str; 9] =
    ["args", "env", "cd", "prints", "says", "lacks", "fails", "differs", "covers-schema"];

#[derive(Default)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) folder: PathBuf,
    /// Texts by path.
    pub(super) files: BTreeMap<String, String>,
    headers: Vec<(String, String)>,
    /// Removes the folder when the case is dropped.
    _root: Option<tempfile::TempDir>,
}

impl Case {
    pub(super) fn all() -> Vec<Self> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/projects");
        let mut paths: Vec<PathBuf> =
            fs::read_dir(folder).unwrap().map(|e| e.unwrap().path()).collect();
        paths.sort();
        let read = |path: &PathBuf| {
            Self::parse(
                path.file_stem().unwrap().to_str().unwrap(),
                &fs::read_to_string(path).unwrap(),
            )
        };
        paths.iter().map(read).collect()
    }

    pub(super) fn of_folder(folder: PathBuf) -> Self {
        Self { name: folder.display().to_string(), folder, ..Self::default() }
    }

    /// Parses a case and writes its files.
    pub(super) fn parse(name: &str, text: &str) -> Self {
        let text = format!("\n{}", text.trim_end());
        let mut parts = text.split("\n--- ");
        let header = |line: &str| {
            let (key, value) = line.split_once(": ").unwrap_or((line, ""));
            assert!(HEADERS.contains(&key), "{name}: unknown header {key}");
            (key.to_owned(), value.to_owned())
        };
        let lines = parts.next().unwrap().lines();
        let headers =
            lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(header).collect();
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().canonicalize().unwrap().join("shop");
        let mut files = BTreeMap::new();
        for part in parts {
            let (path, content) = part.split_once('\n').unwrap_or((part, ""));
            if let Some((link, target)) = path.split_once(" -> ") {
                std::os::unix::fs::symlink(target, folder.join(link)).unwrap();
                continue;
            }
            let content = format!("{content}\n");
            fs::create_dir_all(folder.join(path).parent().unwrap()).unwrap();
            fs::write(folder.join(path), &content).unwrap();
            files.insert(path.to_owned(), content);
        }
        Self { name: name.to_owned(), folder, files, headers, _root: Some(root) }
    }

    pub(super) fn values(&self, key: &'static str) -> impl Iterator<Item = String> {
        let matching = self.headers.iter().filter(move |(known, _)| known == key);
        matching.map(|(_, value)| value.replace("FOLDER", self.folder.to_str().unwrap()))
    }

    pub(super) fn has(&self, key: &'static str) -> bool {
        self.values(key).next().is_some()
    }

    /// Runs a program in the project's folder, with the case's arguments before `command`.
    pub(super) fn run(&self, program: &Path, command: &[&str]) -> ProgramResult {
        let mut child = Command::new(program);
        child.env_clear().env("HOME", self.folder.join("home")).stdin(Stdio::null());
        child.current_dir(self.folder.join(self.values("cd").next().unwrap_or_default()));
        for variable in self.values("env") {
            let (name, value) = variable.split_once('=').unwrap();
            child.env(name, value);
        }
        for args in self.values("args") {
            child.args(args.split(' '));
        }
        ProgramResult::of(&child.args(command).output().unwrap())
    }
}
