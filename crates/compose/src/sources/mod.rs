//! Combines the files of a project into one tree. For each file, in this order: parse it, interpolate
//! variables, add the files under `include`, and apply `extends`. Then later files are merged over earlier
//! ones.
//!
//! This module also enforces the limits on files and values.

pub(crate) mod extends;
pub(crate) mod include;
pub(crate) mod merge;
pub(crate) mod relative_paths;

use crate::diagnostics::{DiagnosticLog, Location, sanitize};
use crate::limits::{MAX_FILES, MAX_VALUES};
use crate::reader::Reader;
use crate::sources::extends::BaseFile;
use crate::yaml;
use crate::yaml::interpolation;
use crate::yaml::interpolation::Variables;
use crate::yaml::source_file::SourceFile;
use crate::yaml::tree::{Node, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Counters for the limits that apply to all files of a project together.
#[derive(Default)]
pub(crate) struct UsageCounters {
    /// Number of files read.
    pub(crate) files: usize,
    /// Number of values, after expanding aliases, `extends` and `include`.
    pub(crate) values: usize,
    /// Size of interpolated values, in bytes.
    pub(crate) interpolated_bytes: usize,
}

/// Loads and combines the files of a project.
pub(crate) struct SourceLoader<'r, 'a> {
    pub(crate) r: &'r mut Reader<'a>,
    pub(crate) counters: UsageCounters,
    /// Files named by `extends`, by path. `None` if a file could not be read.
    pub(crate) extended_files: BTreeMap<String, Option<Rc<BaseFile>>>,
    /// Services in cycles of `extends` that have been reported.
    pub(crate) reported_cycles: BTreeSet<String>,
}

/// The context in which a file is read.
#[derive(Clone)]
pub(crate) struct FileContext<'s> {
    /// File name for messages.
    pub(crate) name: String,
    /// Folder of the file's relative paths, relative to the project folder; empty for the project folder
    /// itself.
    pub(crate) folder: String,
    /// Variables for interpolation.
    pub(crate) variables: &'s BTreeMap<String, String>,
    /// Chain of `include` from the first file to this one.
    pub(crate) include_chain: Vec<String>,
}

/// Parses the given files into a tree for each of their documents. An error in one does not keep the others from being parsed.
pub(crate) fn parse_files(
    files: &[SourceFile],
    log: &mut DiagnosticLog,
    counters: &mut UsageCounters,
) -> Option<Vec<(String, Node)>> {
    let mut trees = Vec::new();
    if files.is_empty() || files.len() > MAX_FILES {
        let number = log.add_file("project");
        let message = format!("expected 1 to {MAX_FILES} Compose files, got {}", files.len());
        log.error(Location::whole_file(number), message);
        return None;
    }
    for file in files {
        let documents = parse_file(file, log, counters);
        trees.push(documents.map(|all| all.into_iter().map(|tree| (file.name.clone(), tree))));
    }
    let trees: Vec<_> =
        trees.into_iter().collect::<Option<Vec<_>>>()?.into_iter().flatten().collect();
    if trees.is_empty() {
        log.error(Location::whole_file(0), "the file is empty");
        return None;
    }
    Some(trees)
}

/// Parses the documents of a file, each of which must be a map. Empty ones are left out.
fn parse_file(
    file: &SourceFile,
    log: &mut DiagnosticLog,
    counters: &mut UsageCounters,
) -> Option<Vec<Node>> {
    let number = log.add_file(&file.name);
    counters.files += 1;
    let text = file.valid_text(number, log)?;
    let mut documents = yaml::parse(&text, number, log, &mut counters.values)?;
    documents.retain(|tree| !tree.is_null());
    if documents.len() > MAX_FILES {
        log.error(
            Location::whole_file(number),
            format!("the file has more than {MAX_FILES} YAML documents"),
        );
        return None;
    }
    if let Some(tree) = documents.iter().find(|tree| !matches!(tree.value, Value::Map(_))) {
        log.error(tree.at, format!("a Compose file must be a map, not {}", tree.kind()));
        return None;
    }
    Some(documents)
}

impl SourceLoader<'_, '_> {
    /// Combines the given files into one tree. Returns `None` after an error.
    pub(crate) fn combine(
        &mut self,
        trees: Vec<(String, Node)>,
        variables: &BTreeMap<String, String>,
    ) -> Option<Node> {
        let mut merged: Option<Node> = None;
        for (name, tree) in trees {
            let context = FileContext {
                include_chain: vec![name.clone()],
                name,
                folder: String::new(),
                variables,
            };
            let tree = self.resolve(tree, &context);
            merged = Some(merge_over(merged, tree));
        }
        merged
    }

    /// Interpolates variables, and applies `include` and `extends`.
    pub(crate) fn resolve(&mut self, mut tree: Node, context: &FileContext<'_>) -> Node {
        let variables = Variables::Known(context.variables);
        interpolation::interpolate(
            &mut tree,
            variables,
            &mut self.r.log,
            &mut self.counters.interpolated_bytes,
        );
        relative_paths::rebase_file(&mut tree, &context.folder);
        include::apply_includes(self, &mut tree, context);
        extends::apply_extends(self, &mut tree, context);
        tree
    }

    /// Reads a file that another file of the project names.
    pub(crate) fn load_file(&mut self, path: &str, at: Location) -> Option<Node> {
        if self.counters.files >= MAX_FILES {
            self.r.log.error(at, format!("the project has more than {MAX_FILES} files"));
            return None;
        }
        let files = self.r.options.deployer.as_ref().map(|d| d.files)?;
        let file = files.read_file(path, true, at, &mut self.r.log)?;
        let documents = parse_file(&file, &mut self.r.log, &mut self.counters)?;
        let merged = documents.into_iter().reduce(merge::merge_files);
        Some(merged.unwrap_or_else(|| Node::new(at, Value::Map(Vec::new()))))
    }

    /// Counts the values of a tree that is about to be copied. Returns false and logs an error if there are
    /// too many.
    pub(crate) fn count_copied_values(&mut self, node: &Node, at: Location) -> bool {
        self.counters.values += node.value_count();
        if self.counters.values > MAX_VALUES {
            let message =
                format!("more than {MAX_VALUES} values after applying `extends` and `include`");
            self.r.log.error(at, message);
        }
        self.counters.values <= MAX_VALUES
    }
}

/// Merges a tree over the earlier ones.
pub(crate) fn merge_over(base: Option<Node>, over: Node) -> Node {
    let mut merged = match base {
        Some(base) => merge::merge_files(base, over),
        None => over,
    };
    merge::apply_resets(&mut merged);
    merged
}

/// Joins a folder and a path. The result is relative to the project folder, like `folder`.
pub(crate) fn join_path(folder: &str, path: &str) -> String {
    if folder.is_empty() || path.starts_with(['/', '~']) || crate::reader::files::is_remote(path) {
        return path.to_owned();
    }
    let joined = format!("{folder}/{path}");
    match crate::reader::host_path::normalize_relative(&joined) {
        Some(inside) if inside.is_empty() => ".".to_owned(),
        Some(inside) => inside,
        None if joined.starts_with('/') => crate::reader::host_path::normalize(&joined),
        None => joined,
    }
}

/// Returns the folder of a file.
pub(crate) fn parent_folder(path: &str) -> String {
    path.rsplit_once('/').map(|(folder, _)| folder.to_owned()).unwrap_or_default()
}

/// Returns the message about a name that a file does not contain, with a suggestion.
pub(crate) fn not_found_message<'c>(
    what: &str,
    name: &str,
    file: &str,
    known: impl Iterator<Item = &'c str>,
) -> String {
    let hint = crate::diagnostics::suggestion::hint(name, known);
    format!("{what} `{}` not found in `{}`{hint}", sanitize(name), sanitize(file))
}
