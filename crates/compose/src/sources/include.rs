//! `include`: adds the resources of other files, which have their own folder and variables. The including file can
//! override their settings. A resource that only included files declare must be the same in all of them.

use crate::diagnostics::{Location, format_cycle, sanitize};
use crate::keys::Section;
use crate::limits::MAX_CHAIN_LENGTH;
use crate::reader::files::ProjectFiles;
use crate::reader::single_line_text;
use crate::sources::relative_paths::for_each_entry;
use crate::sources::{FileContext, SourceLoader, join_path, merge, merge_over, parent_folder};
use crate::yaml::dotenv;
use crate::yaml::tree::{Entry, Node, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Top-level keys whose entries are added.
const SECTIONS: [&str; 6] = ["services", "networks", "volumes", "secrets", "configs", "models"];

/// An entry under `include`.
struct IncludeEntry {
    /// Paths of the files, relative to the project folder.
    paths: Vec<String>,
    /// Folder of their relative paths.
    folder: String,
    /// Files with variables. If empty, `.env` in the folder is read if it exists.
    env_files: Vec<String>,
    at: Location,
}

/// Adds the files under `include` to a tree.
pub(crate) fn apply_includes(
    sources: &mut SourceLoader<'_, '_>,
    tree: &mut Node,
    context: &FileContext<'_>,
) {
    let Value::Map(top) = &mut tree.value else { return };
    let Some(i) = top.iter().position(|e| e.key == "include") else { return };
    let entry = top.remove(i);
    sources.r.log.record_key(
        entry.at,
        "include",
        crate::diagnostics::key_report::KeyStatus::Honoured,
        "",
        "",
    );
    let items = sources.r.items(&entry.node, "include", false).to_vec();
    let own_resources = resource_names(tree);
    for item in &items {
        let Some(include) = parse_entry(sources, item, context) else { continue };
        if let Some(included) = load_entry(sources, &include, context) {
            add_resources(sources, tree, included, &include, &own_resources);
        }
    }
}

/// Returns the section and name of each resource that a file declares.
fn resource_names(tree: &Node) -> BTreeSet<(String, String)> {
    let mut names = BTreeSet::new();
    for section in SECTIONS {
        if let Some(Node { value: Value::Map(entries), .. }) = tree.entry(section) {
            names.extend(entries.iter().map(|e| (section.to_owned(), e.key.clone())));
        }
    }
    names
}

fn parse_entry(
    sources: &mut SourceLoader<'_, '_>,
    item: &Node,
    context: &FileContext<'_>,
) -> Option<IncludeEntry> {
    let from = |path: String| join_path(&context.folder, &path);
    let r = &mut *sources.r;
    if item.scalar().is_some() {
        let path = from(r.scalar(item, "include", single_line_text)?);
        return Some(IncludeEntry {
            folder: parent_folder(&path),
            paths: vec![path],
            env_files: vec![],
            at: item.at,
        });
    }
    r.section_path = String::new();
    let inner = r.fields(item, "include", Section::Include);
    let paths: Vec<String> =
        r.list(&inner, "path", single_line_text).into_iter().map(from).collect();
    let Some(first) = paths.first() else {
        r.log.error(item.at, "`include` needs a `path`");
        return None;
    };
    let folder = r.text(&inner, "project_directory").map(|f| join_path(&context.folder, &f));
    let folder = folder.unwrap_or_else(|| parent_folder(first));
    let folder = if folder == "." { String::new() } else { folder };
    let env_files = r.list(&inner, "env_file", single_line_text).into_iter().map(from).collect();
    Some(IncludeEntry { paths, folder, env_files, at: item.at })
}

/// Reads the files of an entry and merges them.
fn load_entry(
    sources: &mut SourceLoader<'_, '_>,
    entry: &IncludeEntry,
    context: &FileContext<'_>,
) -> Option<Node> {
    let files = sources.r.options.deployer.as_ref().map(|d| d.files)?;
    let within = |path: &String| files.resolve(path, entry.at, &mut sources.r.log).is_some();
    if !entry.paths.iter().all(within) {
        return None;
    }
    let variables = variables(sources, entry, context, files);
    let mut merged: Option<Node> = None;
    for path in &entry.paths {
        if context.include_chain.contains(path) || context.include_chain.len() >= MAX_CHAIN_LENGTH {
            let include_chain =
                context.include_chain.iter().map(String::as_str).chain([path.as_str()]);
            let chain = format_cycle(include_chain);
            sources.r.log.error(entry.at, format!("circular `include`: {chain}"));
            return None;
        }
        let tree = sources.load_file(path, entry.at)?;
        // Only some sections of an included file are read later, so its other keys are reported here.
        sources.r.section_path = String::new();
        sources.r.fields(&tree, "the file", Section::Top);
        let mut include_chain = context.include_chain.clone();
        include_chain.push(path.clone());
        let context = FileContext {
            name: path.clone(),
            folder: entry.folder.clone(),
            variables: &variables,
            include_chain,
        };
        let tree = sources.resolve(tree, &context);
        merged = Some(merge_over(merged, tree));
    }
    if let Some(services) = merged.as_mut().and_then(|tree| tree.entry_mut("services")) {
        for_each_entry(services, |_, service| apply_defaults(service, &entry.folder, &variables));
    }
    merged
}

/// Fills in the values of a service that default to the folder or the variables of the included file.
fn apply_defaults(service: &mut Node, folder: &str, variables: &BTreeMap<String, String>) {
    if let Some(Node { value: Value::Map(build), at, .. }) = service.entry_mut("build")
        && !folder.is_empty()
        && !build.iter().any(|e| e.key == "context")
    {
        let node = Node::new(*at, Value::Scalar(folder.to_owned()));
        build.push(Entry { key: "context".to_owned(), at: *at, node });
    }
    if let Some(environment) = service.entry_mut("environment") {
        *environment = merge::as_map(environment.clone());
        for_each_entry(environment, |name, node| {
            if let Some(value) = variables.get(name).filter(|_| node.is_null()) {
                *node = Node::new(node.at, Value::Scalar(value.clone()));
            }
        });
    }
}

/// Returns the variables for an entry: those of its own files, and those of the including file, which take
/// precedence.
fn variables(
    sources: &mut SourceLoader<'_, '_>,
    entry: &IncludeEntry,
    context: &FileContext<'_>,
    files: ProjectFiles<'_>,
) -> BTreeMap<String, String> {
    let default = [join_path(&entry.folder, ".env")];
    let required = !entry.env_files.is_empty();
    let paths = if required { &entry.env_files[..] } else { &default[..] };
    // The project folder's `.env` has been read already.
    let skip = !required && entry.folder.is_empty();
    let log = &mut sources.r.log;
    let read = |path: &String| files.read_file(path, required, entry.at, log);
    let env_files: Vec<_> = paths.iter().filter(|_| !skip).filter_map(read).collect();
    dotenv::load_variables(&env_files, context.variables, log)
}

fn add_resources(
    sources: &mut SourceLoader<'_, '_>,
    tree: &mut Node,
    included: Node,
    include: &IncludeEntry,
    own_resources: &BTreeSet<(String, String)>,
) {
    let (Value::Map(top), Value::Map(from)) = (&mut tree.value, included.value) else { return };
    for section in from.into_iter().filter(|e| SECTIONS.contains(&e.key.as_str())) {
        let Value::Map(entries) = section.node.value else { continue };
        let i = top.iter().position(|e| e.key == section.key).unwrap_or_else(|| {
            let node = Node::new(section.node.at, Value::Map(Vec::new()));
            top.push(Entry { key: section.key.clone(), at: section.at, node });
            top.len() - 1
        });
        if top[i].node.is_null() {
            top[i].node.value = Value::Map(Vec::new());
        }
        // The reader of the section logs an error if it is not a map.
        let Value::Map(existing) = &mut top[i].node.value else { continue };
        let positions: BTreeMap<String, usize> =
            existing.iter().enumerate().map(|(i, e)| (e.key.clone(), i)).collect();
        for entry in entries {
            match positions.get(&entry.key) {
                None => existing.push(entry),
                Some(&i) if existing[i].node.equals(&entry.node) => {}
                Some(&i) if own_resources.contains(&(section.key.clone(), entry.key.clone())) => {
                    let own = existing[i].node.clone();
                    existing[i].node =
                        merge::merge_resource(entry.node, own, &section.key, &entry.key);
                }
                Some(_) => {
                    let one = section.key.trim_end_matches('s');
                    let name = sanitize(&entry.key);
                    let message =
                        format!("{one} `{name}` is declared twice with different settings");
                    let help = "remove one of the declarations, or override its settings in the including file";
                    let at = if include.at.file == entry.at.file { include.at } else { entry.at };
                    sources.r.log.error_with_help(at, message, help);
                }
            }
        }
    }
}
