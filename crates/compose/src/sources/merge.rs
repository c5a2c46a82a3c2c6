//! Merges trees of files by the rules of the Compose Specification (13-merge), before values have types.
//!
//! Maps merge by key, and lists append. `command`, `entrypoint` and `healthcheck.test` are replaced. `!reset`
//! removes a value and `!override` replaces it. List items with the same identity (a port, a mount target, a
//! variable) are kept once, and the later file wins.

use crate::yaml::tree::{Entry, MergeMode, Node, Value};
use std::collections::BTreeMap;

/// Merges `over` over `base`.
pub(crate) fn merge_files(base: Node, over: Node) -> Node {
    merge(base, over, &mut Vec::new())
}

/// Merges an entry of a top-level section, such as a service, over one that it extends or includes.
pub(crate) fn merge_resource(base: Node, over: Node, section: &str, name: &str) -> Node {
    merge(base, over, &mut vec![section.to_owned(), name.to_owned()])
}

/// Removes values marked with `!reset`, and clears the marks of `!override`.
pub(crate) fn apply_resets(node: &mut Node) {
    node.merge = MergeMode::Default;
    match &mut node.value {
        Value::List(items) => {
            items.retain(|n| n.merge != MergeMode::Reset);
            items.iter_mut().for_each(apply_resets);
        }
        Value::Map(entries) => {
            entries.retain(|e| e.node.merge != MergeMode::Reset);
            for entry in entries {
                apply_resets(&mut entry.node);
            }
        }
        Value::Null | Value::Scalar(_) => {}
    }
}

fn merge(base: Node, over: Node, path: &mut Vec<String>) -> Node {
    if over.merge != MergeMode::Default
        || base.merge == MergeMode::Reset
        || is_replaced(path, &base, &over)
    {
        return over;
    }
    let (base, over) = (into_mergeable(base, path), into_mergeable(over, path));
    let at = over.at;
    match (base.value, over.value) {
        (Value::Map(base), Value::Map(over)) => {
            Node::new(at, Value::Map(merge_maps(base, over, path)))
        }
        (Value::List(base), Value::List(over)) => {
            Node::new(at, Value::List(merge_lists(base, over, path)))
        }
        (value, Value::Null) if !is_pair(path) => Node { value, ..base },
        (_, value) => Node { value, ..over },
    }
}

/// Whether a path leads to the value of a variable or label. Null replaces these, and no other values.
fn is_pair(path: &[String]) -> bool {
    matches!(path, [_, _, .., key, _] if matches!(key.as_str(), "environment" | "labels" | "args"))
}

fn merge_maps(mut base: Vec<Entry>, over: Vec<Entry>, path: &mut Vec<String>) -> Vec<Entry> {
    let mut positions: BTreeMap<String, usize> =
        base.iter().enumerate().map(|(i, e)| (e.key.clone(), i)).collect();
    for entry in over {
        let Some(&i) = positions.get(&entry.key) else {
            positions.insert(entry.key.clone(), base.len());
            base.push(entry);
            continue;
        };
        path.push(entry.key.clone());
        let at = base[i].at;
        let old = std::mem::replace(&mut base[i].node, Node::new(at, Value::Null));
        base[i].node = merge(old, entry.node, path);
        base[i].at = entry.at;
        path.pop();
    }
    base
}

/// Appends a list. An item replaces an earlier one with the same identity.
fn merge_lists(mut base: Vec<Node>, over: Vec<Node>, path: &[String]) -> Vec<Node> {
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    for (i, node) in base.iter().enumerate() {
        if let Some(key) = item_identity(node, path) {
            positions.insert(key, i);
        }
    }
    for node in over {
        match item_identity(&node, path) {
            Some(key) => {
                if let Some(&i) = positions.get(&key) {
                    base[i] = node;
                } else {
                    positions.insert(key, base.len());
                    base.push(node);
                }
            }
            None => base.push(node),
        }
    }
    base
}

/// Returns the identity of a list item, or `None` if two items are never the same.
fn item_identity(node: &Node, path: &[String]) -> Option<String> {
    let text = |key: &str| node.entry(key).and_then(Node::scalar);
    match service_key(path) {
        Some("volumes" | "devices") => match node.scalar() {
            Some(short) => {
                let mut parts = short.split(':');
                let first = parts.next();
                parts.next().or(first).map(str::to_owned)
            }
            None => text("target").or(text("source")).map(str::to_owned),
        },
        Some("configs") => mount_path(node, "/"),
        Some("secrets") => mount_path(node, "/run/secrets/"),
        Some("ports") => port_identity(node),
        Some("env_file" | "label_file") => node.scalar().or(text("path")).map(str::to_owned),
        _ => node.scalar().map(str::to_owned),
    }
}

/// Returns the path of a secret or config in the container.
fn mount_path(node: &Node, folder: &str) -> Option<String> {
    let text = |key: &str| node.entry(key).and_then(Node::scalar);
    let target = node.scalar().or(text("target")).or(text("source"))?;
    Some(if target.starts_with('/') { target.to_owned() } else { format!("{folder}{target}") })
}

/// Returns address, ports and protocol, the same for the short and the long form.
fn port_identity(node: &Node) -> Option<String> {
    if let Some(short) = node.scalar() {
        let (rest, protocol) = short.split_once('/').unwrap_or((short, "tcp"));
        let mut parts = rest.rsplitn(3, ':');
        let (target, published) = (parts.next()?, parts.next().unwrap_or(""));
        return Some(format!("{}:{published}:{target}/{protocol}", parts.next().unwrap_or("")));
    }
    let text = |key: &str| node.entry(key).and_then(Node::scalar).unwrap_or_default();
    let protocol = node.entry("protocol").and_then(Node::scalar).unwrap_or("tcp");
    let (ip, published, target) = (text("host_ip"), text("published"), text("target"));
    (!target.is_empty()).then(|| format!("{ip}:{published}:{target}/{protocol}"))
}

/// Returns the key of a service at the end of a path.
fn service_key(path: &[String]) -> Option<&str> {
    match path {
        [services, _, key] if services == "services" => Some(key),
        _ => None,
    }
}

fn is_replaced(path: &[String], base: &Node, over: &Node) -> bool {
    match path {
        [services, _, key] if services == "services" => match key.as_str() {
            "command" | "entrypoint" => true,
            // Options of one logging driver have no meaning for another.
            "logging" => {
                let driver =
                    |node: &Node| node.entry("driver").and_then(Node::scalar).map(str::to_owned);
                driver(over).is_some_and(|d| driver(base).is_some_and(|b| b != d))
            }
            _ => false,
        },
        [services, _, check, key] if services == "services" => {
            check == "healthcheck" && key == "test"
        }
        _ => false,
    }
}

/// Converts a value into the form in which it can be merged: pairs into a map, a single value into a list,
/// and a short form into its long form.
fn into_mergeable(node: Node, path: &[String]) -> Node {
    let is_deploy_labels = matches!(path, [services, _, deploy, key]
        if services == "services" && deploy == "deploy" && key == "labels");
    let is_build_pairs = matches!(path, [services, _, build, key] if services == "services" && build == "build"
        && matches!(key.as_str(), "args" | "labels" | "additional_contexts"));
    let is_declared_labels = matches!(path, [what, _, key]
        if matches!(what.as_str(), "networks" | "volumes" | "secrets" | "configs") && key == "labels");
    if is_deploy_labels || is_build_pairs || is_declared_labels {
        return as_map(node);
    }
    match service_key(path) {
        Some("environment" | "labels" | "annotations" | "sysctls" | "networks" | "models") => {
            as_map(node)
        }
        Some("depends_on") => as_dependencies(node),
        Some(
            "dns" | "dns_search" | "dns_opt" | "tmpfs" | "env_file" | "label_file" | "profiles",
        ) => as_list(node),
        Some("extra_hosts") => as_pairs(node),
        Some("build") => expand_short_form(node, "context"),
        Some("extends") => expand_short_form(node, "service"),
        _ => node,
    }
}

/// Converts a list of services into the long form, whose condition replaces that of an earlier file.
fn as_dependencies(node: Node) -> Node {
    let is_list = matches!(node.value, Value::List(_));
    let mut node = as_map(node);
    if let (true, Value::Map(entries)) = (is_list, &mut node.value) {
        for Entry { at, node, .. } in entries {
            let entry = |key: &str, text: &str| Entry {
                key: key.to_owned(),
                at: *at,
                node: Node::new(*at, Value::Scalar(text.to_owned())),
            };
            node.value =
                Value::Map(vec![entry("condition", "service_started"), entry("required", "true")]);
        }
    }
    node
}

fn as_list(node: Node) -> Node {
    match node.value {
        Value::Scalar(_) => Node::new(node.at, Value::List(vec![node])),
        _ => node,
    }
}

/// Converts a single value into the map that it abbreviates.
fn expand_short_form(node: Node, key: &str) -> Node {
    match node.value {
        Value::Scalar(_) => {
            let at = node.at;
            Node::new(at, Value::Map(vec![Entry { key: key.to_owned(), at, node }]))
        }
        _ => node,
    }
}

/// Converts a map into a list of `NAME=VALUE`, because a name may have several values.
fn as_pairs(node: Node) -> Node {
    let Value::Map(entries) = node.value else { return node };
    let mut items = Vec::new();
    for entry in entries {
        let values = match entry.node.value {
            Value::List(values) => values,
            _ => vec![entry.node],
        };
        for value in values {
            let text = format!("{}={}", entry.key, value.scalar().unwrap_or_default());
            items.push(Node::new(entry.at, Value::Scalar(text)));
        }
    }
    Node::new(node.at, Value::List(items))
}

/// Converts `["A=1", "B"]` into `{A: 1, B: }`. Other values stay, and the reader of the key logs an error.
pub(crate) fn as_map(node: Node) -> Node {
    let items = match node.value {
        Value::List(items) if items.iter().all(|n| n.scalar().is_some()) => items,
        value => return Node { value, ..node },
    };
    let mut entries: Vec<Entry> = Vec::new();
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    for item in &items {
        let text = item.scalar().unwrap_or_default();
        let (key, value) = match text.split_once('=') {
            Some((key, value)) => (key, Value::Scalar(value.to_owned())),
            None => (text, Value::Null),
        };
        let entry = Entry { key: key.to_owned(), at: item.at, node: Node::new(item.at, value) };
        if let Some(&i) = positions.get(key) {
            entries[i] = entry;
        } else {
            positions.insert(key.to_owned(), entries.len());
            entries.push(entry);
        }
    }
    Node::new(node.at, Value::Map(entries))
}
