//! `.clusterignore`: files of the project folder that are not shipped. The patterns are those of `.dockerignore`.
//!
//! `.dockerignore` itself does not apply: it usually lists settings and build results, which mounts exist to supply.

use std::fs;
use std::io;
use std::path::Path;

const NAME: &str = ".clusterignore";

/// The patterns of the file, in its order.
#[derive(Debug, Default)]
pub(super) struct IgnoreFile {
    patterns: Vec<Pattern>,
}

#[derive(Debug)]
struct Pattern {
    /// It starts with `!`.
    is_exception: bool,
    parts: Vec<String>,
}

impl IgnoreFile {
    /// Reads the file of a project folder, if there is one.
    pub(super) fn read(folder: &Path) -> Result<Self, String> {
        match fs::read_to_string(folder.join(NAME)) {
            Ok(text) => Ok(Self::parse(&text)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(e) => Err(format!("cannot read {NAME}: {e}")),
        }
    }

    fn parse(text: &str) -> Self {
        let lines =
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let patterns = lines.map(|line| {
            let parts =
                line.trim_start_matches('!').split('/').filter(|part| !matches!(*part, "" | "."));
            Pattern {
                is_exception: line.starts_with('!'),
                parts: parts.map(str::to_owned).collect(),
            }
        });
        Self { patterns: patterns.collect() }
    }

    /// Whether a path relative to the project folder is left out. The last matching pattern decides.
    pub(super) fn excludes(&self, path: &Path) -> bool {
        if self.patterns.is_empty() {
            return false;
        }
        let path = path.to_string_lossy();
        let parts: Vec<&str> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        let applies = |pattern: &&Pattern| {
            matches(
                &pattern.parts,
                &parts,
                |part| part == "**",
                |glob, name| matches_name(glob, name),
            )
        };
        self.patterns.iter().rev().find(applies).is_some_and(|pattern| !pattern.is_exception)
    }
}

fn matches_name(glob: &str, name: &str) -> bool {
    let [glob, name] = [glob, name].map(|text| text.chars().collect::<Vec<_>>());
    matches(&glob, &name, |c| *c == '*', |wanted, found| *wanted == '?' || wanted == found)
}

/// Matches a sequence with a pattern in which a wildcard stands for any number of items.
fn matches<P, T>(
    pattern: &[P],
    items: &[T],
    is_wildcard: fn(&P) -> bool,
    fits: fn(&P, &T) -> bool,
) -> bool {
    let (mut at, mut item) = (0, 0);
    // The position after the last wildcard, and the first item that it does not cover yet.
    let mut retry = None;
    while item < items.len() {
        match (pattern.get(at), retry) {
            (Some(part), _) if is_wildcard(part) => (at, retry) = (at + 1, Some((at + 1, item))),
            (Some(part), _) if fits(part, &items[item]) => (at, item) = (at + 1, item + 1),
            (_, Some((after, first))) => {
                (at, item, retry) = (after, first + 1, Some((after, first + 1)));
            }
            (_, None) => return false,
        }
    }
    pattern[at..].iter().all(is_wildcard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_matching_pattern_decides() {
        let file =
            IgnoreFile::parse("# comment\n/.git/\n**/node_modules\nsite/*.ps?\n!site/logo.*\n");
        for (path, expected) in [
            ("./.git", true),
            ("app/.git", false),
            ("node_modules", true),
            ("a/b/node_modules", true),
            ("a/node_modules_old", false),
            ("site/draft.v2.psd", true),
            ("site/old/draft.psd", false),
            ("site/logo.psd", false),
            ("# comment", false),
        ] {
            assert_eq!(file.excludes(Path::new(path)), expected, "{path}");
        }
    }
}
