//! Rewrites relative paths of a file in another folder so that they start at the project folder. This module
//! lists the keys whose values are paths of the deployer's machine.

use crate::sources::{join_path, merge};
use crate::yaml::tree::{Entry, Node, Value};

/// Rewrites every relative path of a file whose paths start at `folder`.
pub(crate) fn rebase_file(tree: &mut Node, folder: &str) {
    if folder.is_empty() {
        return;
    }
    for_each_entry(tree, |key, node| match key {
        "services" => for_each_entry(node, |_, service| rebase_service(service, folder)),
        "secrets" | "configs" => for_each_entry(node, |_, declared| {
            for_each_entry(declared, |key, value| {
                if key == "file" {
                    rebase_value(value, folder);
                }
            });
        }),
        _ => {}
    });
}

fn rebase_service(node: &mut Node, folder: &str) {
    for_each_entry(node, |key, value| match key {
        "env_file" | "label_file" => for_each_item(value, |item| rebase_key(item, "path", folder)),
        "volumes" => for_each_item(value, |item| rebase_mount(item, folder)),
        "build" => rebase_build(value, folder),
        "develop" => for_each_entry(value, |key, list| {
            if key == "watch" {
                for_each_item(list, |item| rebase_key(item, "path", folder));
            }
        }),
        _ => {}
    });
}

/// Rewrites the build context. Other paths under `build` are relative to it.
fn rebase_build(node: &mut Node, folder: &str) {
    if node.scalar().is_some() {
        rebase_value(node, folder);
        return;
    }
    for_each_entry(node, |key, value| match key {
        "context" => rebase_value(value, folder),
        "additional_contexts" => {
            *value = merge::as_map(value.clone());
            for_each_entry(value, |_, context| {
                if context.scalar().is_some_and(|c| !c.contains(':')) {
                    rebase_value(context, folder);
                }
            });
        }
        _ => {}
    });
}

/// Rewrites the source of a bind mount: in the short form it starts with a dot, in the long form `type` is
/// `bind`.
fn rebase_mount(node: &mut Node, folder: &str) {
    match &mut node.value {
        Value::Scalar(text) if text.starts_with('.') => {
            let (source, rest) =
                text.split_once(':').map_or((text.as_str(), None), |(s, r)| (s, Some(r)));
            let source = with_leading_dot(&join_path(folder, source));
            *text = rest.map_or_else(|| source.clone(), |rest| format!("{source}:{rest}"));
        }
        Value::Map(entries) => {
            let is_bind = |e: &Entry| e.key == "type" && e.node.scalar() == Some("bind");
            if entries.iter().any(is_bind) {
                rebase_key(node, "source", folder);
            }
        }
        _ => {}
    }
}

/// Rewrites a single value, or the value of `key`.
fn rebase_key(node: &mut Node, path_key: &str, folder: &str) {
    if node.scalar().is_some() {
        rebase_value(node, folder);
        return;
    }
    for_each_entry(node, |key, value| {
        if key == path_key {
            rebase_value(value, folder);
        }
    });
}

fn rebase_value(node: &mut Node, folder: &str) {
    if let Value::Scalar(text) = &mut node.value {
        *text = join_path(folder, text);
    }
}

/// Adds `./`, so that the path is not taken for a volume name.
fn with_leading_dot(path: &str) -> String {
    if path.starts_with(['.', '/']) { path.to_owned() } else { format!("./{path}") }
}

pub(crate) fn for_each_entry(node: &mut Node, mut what: impl FnMut(&str, &mut Node)) {
    if let Value::Map(entries) = &mut node.value {
        for entry in entries {
            what(&entry.key, &mut entry.node);
        }
    }
}

fn for_each_item(node: &mut Node, mut what: impl FnMut(&mut Node)) {
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(what),
        Value::Scalar(_) => what(node),
        _ => {}
    }
}
