//! `environment`, `env_file`, `label_file` and build arguments. Values may be secrets, so no message quotes
//! one.

use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Pair, Reader};
use crate::service::templates;
use crate::yaml::dotenv;
use crate::yaml::dotenv::{Assignment, Scope};
use crate::yaml::tree::{Node, Value};
use std::collections::BTreeMap;

/// Returns the container's environment. `environment` takes precedence over `env_file`, and later files over
/// earlier ones.
pub(crate) fn read_environment(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    if let Some(node) = fields.get("env_file") {
        // Values in the files can refer to the service's `environment`.
        let own = fields.get("environment").map(|node| r.key_value_pairs(node, "environment"));
        let own = own.into_iter().flatten().filter_map(|pair| Some((pair.key, pair.value?)));
        let deployer = r.options.deployer.iter().flat_map(|d| d.variables.clone());
        let outer = own.chain(deployer).collect();
        for item in r.items(node, "env_file", true) {
            read_env_file(r, item, &outer, &mut out);
        }
    }
    if let Some(node) = fields.get("environment") {
        set_variables(r, node, &mut out);
    }
    out
}

/// Adds the variables of `environment` to `out`.
pub(crate) fn set_variables(r: &mut Reader<'_>, node: &Node, out: &mut BTreeMap<String, String>) {
    for Pair { key, value, at } in r.key_value_pairs(node, "environment") {
        if !dotenv::is_valid_name(&key) {
            r.log.error(
                at,
                format!("`environment`: `{}` is not a valid variable name", sanitize(&key)),
            );
            continue;
        }
        match value.or_else(|| deployer_value(r, &key, at)) {
            Some(value) => {
                let value = templates::expand_lenient(r, value, "environment", at);
                out.insert(key, value)
            }
            None => out.remove(&key),
        };
    }
}

/// Returns the build arguments. An argument without a value gets the deployer's, or else the default of the
/// Dockerfile.
pub(crate) fn read_build_arguments(r: &mut Reader<'_>, node: &Node) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    for Pair { key, value, at } in r.key_value_pairs(node, "args") {
        if !dotenv::is_valid_name(&key) {
            r.log.error(at, format!("`args`: `{}` is not a valid argument name", sanitize(&key)));
            continue;
        }
        let deployer_variable = |d: &crate::reader::Deployer<'_>| d.variables.get(&key).cloned();
        if let Some(value) =
            value.or_else(|| r.options.deployer.as_ref().and_then(deployer_variable))
        {
            out.insert(key, value);
        }
    }
    out
}

/// Returns the deployer's value for a variable without one.
fn deployer_value(r: &mut Reader<'_>, key: &str, at: Location) -> Option<String> {
    let Some(deployer) = &r.options.deployer else {
        r.log.error(at, format!("variable `{key}` needs a value in a canonical document"));
        return None;
    };
    let value = deployer.variables.get(key).cloned();
    if value.is_none() {
        r.log.warn(at, format!("variable `{key}` is not set and will be missing in the container"));
    }
    value
}

fn read_env_file(
    r: &mut Reader<'_>,
    item: &Node,
    outer: &BTreeMap<String, String>,
    out: &mut BTreeMap<String, String>,
) {
    let (mut required, mut raw) = (true, false);
    let path = if let Value::Map(_) = item.value {
        let inner = r.fields(item, "env_file", Section::EnvFile);
        required = r.boolean(&inner, "required").unwrap_or(true);
        raw =
            r.one_of_words(&inner, "format", &[("raw", true), ("compose", false)]).unwrap_or(false);
        if inner.get("path").is_none() {
            r.log.error(item.at, "`env_file` needs a `path`");
        }
        r.text(&inner, "path")
    } else {
        r.scalar(item, "env_file", crate::reader::single_line_text)
    };
    let Some(path) = path else { return };
    let scope = (!raw).then_some(Scope { outer, earlier: out });
    for Assignment { at, name, value } in read_assignments(r, &path, required, item.at, scope) {
        if let Some(value) = value.or_else(|| deployer_value(r, &name, at)) {
            out.insert(name, templates::expand_lenient(r, value, "env_file", at));
        }
    }
}

/// Reads and parses a file with variables or labels.
fn read_assignments(
    r: &mut Reader<'_>,
    path: &str,
    required: bool,
    at: Location,
    scope: Option<Scope<'_>>,
) -> Vec<Assignment> {
    let Some(deployer) = &r.options.deployer else {
        r.log.error(at, "a canonical document cannot refer to files");
        return Vec::new();
    };
    let file = deployer.files.read_file(path, required, at, &mut r.log);
    file.map(|file| dotenv::parse(&file, scope, &mut r.log)).unwrap_or_default()
}

/// Returns the labels of all `label_file` entries, which have the syntax of `env_file`.
pub(crate) fn read_label_files(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    let Some(node) = fields.get("label_file") else { return out };
    let outer = r.options.deployer.as_ref().map(|d| d.variables.clone()).unwrap_or_default();
    for item in r.items(node, "label_file", true) {
        let Some(path) = r.scalar(item, "label_file", crate::reader::single_line_text) else {
            continue;
        };
        let scope = Some(Scope { outer: &outer, earlier: &out });
        for Assignment { at, name, value } in read_assignments(r, &path, true, item.at, scope) {
            if let Some(value) = value.or_else(|| deployer_value(r, &name, at)) {
                out.insert(name, value);
            }
        }
    }
    out
}
