//! `extends`: merges a service over another service of the same file or of another one. Cycles are errors
//! that show the chain.

use crate::diagnostics::key_report::KeyStatus;
use crate::diagnostics::{Location, format_cycle, sanitize};
use crate::keys::Section;
use crate::limits::MAX_CHAIN_LENGTH;
use crate::reader::single_line_text;
use crate::sources::{
    FileContext, SourceLoader, join_path, merge, not_found_message, parent_folder, relative_paths,
};
use crate::yaml::interpolation;
use crate::yaml::interpolation::Variables;
use crate::yaml::tree::{Entry, Node, Value};
use std::rc::Rc;

/// A file that contains extended services, with its variables interpolated.
pub(crate) struct BaseFile {
    name: String,
    folder: String,
    services: Vec<Entry>,
}

/// A reference to an extended service.
struct BaseReference {
    service: String,
    /// Path and location of the file name, if the service is in another file.
    file: Option<(String, Location)>,
    at: Location,
}

/// Applies `extends` to every service of a tree.
pub(crate) fn apply_extends(
    sources: &mut SourceLoader<'_, '_>,
    tree: &mut Node,
    context: &FileContext<'_>,
) {
    let Value::Map(top) = &mut tree.value else { return };
    let Some(services) = top.iter_mut().find(|e| e.key == "services") else { return };
    let Value::Map(entries) = &mut services.node.value else { return };
    if !entries.iter().any(|e| e.node.entry("extends").is_some()) {
        return;
    }
    let base = Rc::new(BaseFile {
        name: context.name.clone(),
        folder: context.folder.clone(),
        services: std::mem::take(entries),
    });
    for entry in &base.services {
        let node = match entry.node.entry("extends") {
            Some(_) => resolve_service(sources, &base, entry, context, &mut Vec::new()),
            None => Some(entry.node.clone()),
        };
        let node = node.unwrap_or_else(|| without_extends(&entry.node));
        entries.push(Entry { key: entry.key.clone(), at: entry.at, node });
    }
}

/// Merges a service over everything that it extends. Returns `None` after an error.
fn resolve_service(
    sources: &mut SourceLoader<'_, '_>,
    file: &Rc<BaseFile>,
    entry: &Entry,
    context: &FileContext<'_>,
    chain_so_far: &mut Vec<String>,
) -> Option<Node> {
    let Some(i) = entries(&entry.node).iter().position(|e| e.key == "extends") else {
        return sources.count_copied_values(&entry.node, entry.at).then(|| entry.node.clone());
    };
    let step = format!("{} ({})", entry.key, file.name);
    let extends = &entries(&entry.node)[i];
    if sources.reported_cycles.contains(&step) {
        return None;
    }
    if chain_so_far.contains(&step) || chain_so_far.len() >= MAX_CHAIN_LENGTH {
        sources.reported_cycles.extend(chain_so_far.iter().cloned());
        let from = chain_so_far.iter().position(|s| *s == step).unwrap_or(0);
        let chain = chain_so_far[from..].iter().map(String::as_str).chain([step.as_str()]);
        let chain = format_cycle(chain);
        sources.r.log.error(extends.at, format!("circular `extends`: {chain}"));
        return None;
    }
    let reference = parse_reference(sources, extends, &entry.key)?;
    let base_file = match &reference.file {
        Some((path, at)) => load_base_file(sources, &join_path(&file.folder, path), *at, context)?,
        None => Rc::clone(file),
    };
    let Some(base_entry) = base_file.services.iter().find(|e| e.key == reference.service) else {
        let known = base_file.services.iter().map(|e| e.key.as_str());
        let message = not_found_message("service", &reference.service, &base_file.name, known);
        sources.r.log.error(reference.at, message);
        return None;
    };
    if !sources.count_copied_values(&entry.node, entry.at) {
        return None;
    }
    chain_so_far.push(step);
    let mut base_service = resolve_service(sources, &base_file, base_entry, context, chain_so_far)?;
    chain_so_far.pop();
    merge::apply_resets(&mut base_service);
    Some(merge::merge_resource(base_service, without_extends(&entry.node), "services", &entry.key))
}

fn entries(node: &Node) -> &[Entry] {
    match &node.value {
        Value::Map(entries) => entries,
        _ => &[],
    }
}

fn without_extends(node: &Node) -> Node {
    let mut node = node.clone();
    if let Value::Map(entries) = &mut node.value {
        entries.retain(|e| e.key != "extends");
    }
    node
}

/// Parses `extends: name`, or `extends: {service: name, file: path}`.
fn parse_reference(
    sources: &mut SourceLoader<'_, '_>,
    extends: &Entry,
    service: &str,
) -> Option<BaseReference> {
    let r = &mut *sources.r;
    r.section_path = format!("services.{service}");
    let path = format!("services.{service}.extends");
    r.log.record_key(extends.at, path, KeyStatus::Honoured, "", "");
    if extends.node.scalar().is_some() {
        let service = r.scalar(&extends.node, "extends", single_line_text)?;
        return Some(BaseReference { service, file: None, at: extends.node.at });
    }
    let inner = r.fields(&extends.node, "extends", Section::Extends);
    let file = r.text(&inner, "file");
    let Some(service) = r.text(&inner, "service") else {
        r.log.error(extends.at, "`extends` needs a `service`");
        return None;
    };
    let at = |key: &str| inner.get(key).map_or(extends.at, |n| n.at);
    Some(BaseReference { service, at: at("service"), file: file.map(|path| (path, at("file"))) })
}

/// Returns the services of another file, which is read once.
fn load_base_file(
    sources: &mut SourceLoader<'_, '_>,
    path: &str,
    at: Location,
    context: &FileContext<'_>,
) -> Option<Rc<BaseFile>> {
    if let Some(known) = sources.extended_files.get(path) {
        return known.clone();
    }
    let read = sources.load_file(path, at).map(|mut tree| {
        let variables = Variables::Known(context.variables);
        interpolation::interpolate(
            &mut tree,
            variables,
            &mut sources.r.log,
            &mut sources.counters.interpolated_bytes,
        );
        let folder = parent_folder(path);
        relative_paths::rebase_file(&mut tree, &folder);
        let services = tree.entry("services").map(|n| entries(n).to_vec()).unwrap_or_default();
        if services.is_empty() {
            sources.r.log.error(at, format!("`{}` has no services", sanitize(path)));
        }
        Rc::new(BaseFile { name: path.to_owned(), folder, services })
    });
    sources.extended_files.insert(path.to_owned(), read.clone());
    read
}
