//! The name of a project.

use crate::diagnostics::{DiagnosticLog, Location, sanitize};
use crate::limits::MAX_NAME_BYTES;
use crate::yaml::interpolation;
use crate::yaml::interpolation::Variables;
use crate::yaml::tree::Node;
use model::ProjectName;
use std::collections::BTreeMap;

/// Returns the `name` of a file.
pub(crate) fn name_node(root: &Node) -> Option<&Node> {
    root.entry("name").filter(|n| !n.is_null())
}

/// Returns the name from the caller, from `COMPOSE_PROJECT_NAME`, from the last file that has one, or from the folder.
pub(crate) fn project_name(
    explicit_name: Option<&str>,
    folder: &str,
    trees: &[(String, Node)],
    variables: &BTreeMap<String, String>,
    log: &mut DiagnosticLog,
) -> Option<ProjectName> {
    let start = trees.first().map_or_else(|| Location::whole_file(0), |(_, tree)| tree.at);
    let given = explicit_name.map(str::to_owned);
    let given =
        given.or_else(|| variables.get("COMPOSE_PROJECT_NAME").filter(|n| !n.is_empty()).cloned());
    if let Some(given) = given {
        return given.parse().map_err(|e: model::InvalidName| log.error(start, e.to_string())).ok();
    }
    if let Some(node) = trees.iter().rev().find_map(|(_, tree)| name_node(tree)) {
        let mut node = node.clone();
        interpolation::interpolate(&mut node, Variables::Known(variables), log, &mut 0);
        let text = node.scalar().unwrap_or_default();
        if node.scalar() != Some("") {
            let normalized = valid_name_part(text).parse().ok();
            let name = normalized.map_or_else(|| text.parse::<ProjectName>(), Ok);
            return name.map_err(|e| log.error(node.at, e.to_string())).ok();
        }
    }
    let name = name_of_folder(folder).parse::<ProjectName>();
    if name.is_err() {
        let folder = last_component(folder);
        let message =
            format!("the folder name `{}` cannot be used as a project name", sanitize(folder));
        log.error_with_help(
            Location::whole_file(0),
            message,
            "set a top-level `name:`, or use `-p NAME`",
        );
    }
    name.ok()
}

/// Returns the default name of the project in a folder.
pub fn name_of_folder(folder: &str) -> String {
    valid_name_part(last_component(folder))
}

fn last_component(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// Warns that the project is named after a link, so that its name depends on how the user reaches the folder.
pub(crate) fn warn_about_link(link: &str, folder: &str, log: &mut DiagnosticLog) {
    let message = format!(
        "the project is named after `{}`, a symbolic link to `{}`; set a top-level `name:` to keep the name on every path",
        sanitize(link),
        sanitize(folder)
    );
    log.warn(Location::whole_file(0), message);
}

/// Converts a text into a project name as Docker Compose does: in lower case, without unsupported characters.
fn valid_name_part(folder: &str) -> String {
    let lower = folder.to_lowercase();
    let fit =
        lower.chars().filter(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(*c));
    let fit: String = fit.collect();
    fit.trim_start_matches(['-', '_']).chars().take(MAX_NAME_BYTES).collect()
}
