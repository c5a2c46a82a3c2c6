//! The help page of `clusterctl` itself, which groups the commands.

use super::Command;
use clap::Subcommand;
use clap::builder::{StyledStr, Styles};
use std::fmt::Write as _;

/// Headings with their commands.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Cluster", &["init", "join", "leave", "token", "nodes", "rebalance", "certs"]),
    (
        "Projects",
        &[
            "deploy", "down", "scale", "restart", "rollout", "jobs", "run", "exec", "check",
            "config", "secret", "policy", "image",
        ],
    ),
    ("Inspect", &["status", "ls", "ps", "logs", "events", "inspect", "stats", "top", "network"]),
    ("Maintenance", &["volume", "backup", "context", "version", "completion"]),
];

/// Returns the template of the page.
pub(super) fn template() -> StyledStr {
    let commands = Command::augment_subcommands(clap::Command::new("clusterctl"));
    let styles = Styles::styled();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut page = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = write!(page, "\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| commands.find_subcommand(name)) {
            let name = command.get_name();
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let aliases: Vec<&str> = command.get_visible_aliases().collect();
            let alias = match aliases.as_slice() {
                [] => String::new(),
                aliases => format!(" [alias: {}]", aliases.join(", ")),
            };
            let _ = writeln!(page, "  {literal}{name:<11}{literal:#} {about}{alias}");
        }
    }
    let _ = write!(page, "\n{header}Global options:{header:#}\n{{options}}\n\n");
    page.push_str("Run `clusterctl COMMAND --help` for the options of a command.\n");
    StyledStr::from(page)
}

#[test]
fn every_command_is_in_one_group() {
    let commands = Command::augment_subcommands(clap::Command::new("clusterctl"));
    let visible = commands.get_subcommands().filter(|command| !command.is_hide_set());
    let mut visible: Vec<&str> = visible.map(clap::Command::get_name).collect();
    let mut grouped: Vec<&str> =
        GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, visible);
}
