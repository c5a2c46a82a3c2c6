//! Imports between the modules of a crate go in one direction, so that each can be understood without those
//! after it.

use crate::tree::Tree;

/// Modules of a crate by level. A module imports only from its own level and from earlier ones.
pub(crate) struct Order {
    pub(crate) folder: &'static str,
    pub(crate) levels: &'static [&'static [&'static str]],
}

/// The crates with groups of modules. The `//!` of each crate explains its groups.
pub(crate) const ORDERS: [Order; 3] = [
    Order {
        folder: "crates/clusterd/src/",
        levels: &[
            &[
                "clock",
                "config",
                "data_dir",
                "task_group",
                "applied_index",
                "bundle",
                "bundle_store",
                "logging",
            ],
            &["transport"],
            &["manager_driver"],
            &["node"],
            &["agent_driver"],
            &["edge"],
            &["membership"],
            &["admin"],
            &["serve"],
            &["daemon", "offline"],
            &["released"],
        ],
    },
    Order {
        folder: "crates/compose/src/",
        levels: &[
            &["limits", "keys"],
            &["diagnostics"],
            &["yaml"],
            &["reader"],
            &["sources"],
            &["resources"],
            &["service"],
            &["project"],
            &["canonical"],
        ],
    },
    Order {
        folder: "crates/network/src/",
        levels: &[
            &["limits", "clock", "sync", "view"],
            &["sockets"],
            &["config"],
            &["control"],
            &["dns"],
            &["mesh"],
            &["ingress"],
            &["edge"],
            &["exercise"],
        ],
    },
];

impl Order {
    fn level(&self, module: &str) -> Option<usize> {
        self.levels.iter().position(|level| level.contains(&module))
    }

    /// Finds imports of later modules, and modules without a level.
    pub(crate) fn check(&self, tree: &Tree) -> Vec<String> {
        let mut problems = Vec::new();
        for file in tree.rust() {
            let Some(path) = file.path.strip_prefix(self.folder) else { continue };
            let module = path.split(['/', '.']).next().unwrap_or_default();
            if matches!(module, "lib" | "main") {
                continue;
            }
            let Some(level) = self.level(module) else {
                problems.push(format!("{}: `{module}` has no level", file.path));
                continue;
            };
            let later = |import: &&str| self.level(import).is_some_and(|other| other > level);
            for import in imports(&file.text).iter().map(String::as_str).filter(later) {
                problems.push(format!("{} imports the later module `{import}`", file.path));
            }
        }
        problems
    }
}

/// First segments of the paths that begin with `crate::`, outside of comments and of inline tests.
fn imports(text: &str) -> Vec<String> {
    let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code: String = lines.flat_map(|line| [line, "\n"]).collect();
    let mut found = Vec::new();
    for rest in code.split("crate::").skip(1) {
        match rest.strip_prefix('{') {
            Some(list) => {
                let mut depth = 0;
                let outer = |c: char| {
                    let before = depth;
                    match c {
                        '{' => depth += 1,
                        '}' => depth -= 1,
                        _ => {}
                    }
                    if before == 0 && c != '{' { c } else { '_' }
                };
                let list: String = list.chars().map(outer).take_while(|c| *c != '}').collect();
                found.extend(list.split(',').map(|item| segment(item.trim())));
            }
            None => found.push(segment(rest)),
        }
    }
    found
}

fn segment(path: &str) -> String {
    path.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
}

#[test]
fn finds_imports_in_every_form() {
    let text = "use crate::a::B;\nuse crate::{c::{D, E}, f};\n// crate::g\nfn h() { crate::i::j() }\n\
                #[cfg(test)]\nmod tests { use crate::k; }\n";
    assert_eq!(imports(text), ["a", "c", "f", "i"]);
}
