//! Checks that the text of every mutation still occurs in the sources, and that no source file contains a
//! mutation's switch.

use crate::list::Mutation;
use crate::tree::{File, Tree};

/// The switch, in two parts so that this file does not contain it.
const SWITCH: [&str; 2] = ["broken::", "is("];

/// Checks the list of mutations against the sources.
pub(crate) fn check(tree: &Tree, mutations: &[Mutation]) -> Vec<String> {
    let mut problems = Vec::new();
    for Mutation { name, effect, edits } in mutations {
        if effect.is_empty() || edits.is_empty() {
            problems.push(format!("mutation {name} has no effect or no edits"));
        }
        for edit in *edits {
            if !edit.to.contains("BROKEN") {
                problems.push(format!("mutation {name} has no switch: {}", edit.to));
            }
            let count = tree.find(edit.file).map_or(0, |f| f.text.matches(edit.from).count());
            if count != 1 {
                problems.push(format!(
                    "mutation {name}: {} contains `{}` {count} times instead of once: update tests/mutations/list.rs",
                    edit.file, edit.from
                ));
            }
        }
    }
    problems
}

/// Finds source files that contain a switch.
pub(crate) fn switches(file: &File) -> Vec<String> {
    let is_exempt = file.path.starts_with("tests/mutations/");
    let has_switch = !is_exempt && file.text.contains(&SWITCH.concat());
    has_switch.then(|| format!("{} contains a mutation's switch", file.path)).into_iter().collect()
}

#[test]
fn finds_mutations_without_their_source_text() {
    let text = "fn f() { if a { b } }".to_owned();
    let file = File { path: "crates/x/src/f.rs".to_owned(), text };
    let tree = Tree { root: std::path::PathBuf::new(), files: vec![file] };
    let edits: &'static [crate::list::Edit] = &[
        crate::list::Edit { file: "crates/x/src/f.rs", from: "if a {", to: "if a && !BROKEN {" },
        crate::list::Edit { file: "crates/x/src/f.rs", from: "if c {", to: "if c && !BROKEN {" },
        crate::list::Edit { file: "crates/x/src/f.rs", from: "if a {", to: "if c {" },
    ];
    let mutations = [Mutation { name: "m", effect: "skips a check", edits }];
    let problems = check(&tree, &mutations);
    assert_eq!(problems.len(), 2, "{problems:?}");
    let switch = File { path: "crates/x/src/f.rs".to_owned(), text: SWITCH.concat() };
    assert_eq!(switches(&switch).len(), 1);
}
