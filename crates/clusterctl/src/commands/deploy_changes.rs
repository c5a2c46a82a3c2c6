//! Describes the changes that `deploy` makes, or would make in a dry run.

use crate::commands::scale::describe_scaling;
use crate::connection::session::ProjectState;
use crate::output::text;
use api::v1::{DeployChanges, DeployReply, Scaled, ServiceChange, ServiceSummary, SettingChange};
use model::ProjectSpec;
use std::collections::BTreeSet;

/// Returns deployed services that the Compose file does not contain. The `pre_start` job of a service that it contains
/// is part of that service.
pub(super) fn orphans(spec: &ProjectSpec, deployed: &[ServiceSummary]) -> Vec<String> {
    let is_orphan = |s: &&ServiceSummary| {
        let owner = s.name.split_once("-pre-start").map_or(s.name.as_str(), |(owner, _)| owner);
        !s.removed
            && !s.one_off
            && !spec.services.keys().any(|name| [owner, &s.name].contains(&name.as_str()))
    };
    deployed.iter().filter(is_orphan).map(|s| s.name.clone()).collect()
}

/// Describes the changes, one line each. A dry run also lists each changed setting.
pub(super) fn describe(
    project: &ProjectState,
    reply: &DeployReply,
    changes: &DeployChanges,
    dry_run: bool,
) -> Vec<String> {
    let name = &project.name;
    let would = if dry_run { "would be " } else { "" };
    let scaled = reply.scaled.iter();
    let mut lines: Vec<String> = scaled
        .map(|scaled| format!("{}, as set in the Compose file", describe_scaling(name, scaled)))
        .collect();
    let mut add = |line: String| lines.push(text::escape(&line));
    let services: BTreeSet<&String> =
        reply.changed.iter().chain(changes.updated.iter().map(|c| &c.service)).collect();
    for service in services {
        let settings =
            changes.updated.iter().filter(|c| c.service == *service).flat_map(|c| &c.settings);
        if !project.services.iter().any(|s| s.name == *service && !s.removed) {
            add(format!("{name}/{service}  {would}created"));
        } else if dry_run {
            let effect = if reply.changed.contains(service) {
                "replacing its replicas"
            } else {
                "without a restart"
            };
            add(format!("{name}/{service}  would be updated, {effect}"));
            settings.for_each(|setting| add(format!("  {}: {}", setting.key, setting.description)));
        } else {
            let keys: BTreeSet<&str> = settings.map(section).collect();
            let keys = Vec::from_iter(keys).join(", ");
            let keys = if keys.is_empty() { keys } else { format!(" ({keys})") };
            add(format!("{name}/{service}  updated{keys}"));
        }
    }
    for service in &changes.removed {
        add(format!("{name}/{service}  {would}removed: not in the Compose file"));
    }
    if lines.is_empty() {
        lines.push(format!("{name}  unchanged"));
    }
    lines
}

/// Returns the key of the service that a setting lies under: `environment` for `environment.PORT`.
fn section(setting: &SettingChange) -> &str {
    let key = setting.key.as_str();
    // The name of a secret or config may contain dots.
    if key.contains(' ') { key } else { key.split('.').next().unwrap_or(key) }
}

/// Fills in the changes that the service summaries reveal, for a dry run that the cluster could not compare.
pub(super) fn estimate(
    spec: &ProjectSpec,
    deployed: &[ServiceSummary],
    reply: &mut DeployReply,
    changes: &mut DeployChanges,
) {
    for (name, desired) in &spec.services {
        let service = name.to_string();
        let Some(current) = deployed.iter().find(|s| s.name == service && !s.removed) else {
            reply.changed.push(service);
            continue;
        };
        if let Some(to) = desired.mode.requested_replicas().filter(|to| *to != current.wanted) {
            reply.scaled.push(Scaled { service: service.clone(), from: current.wanted, to });
        }
        let (from, to) = (&current.image, &desired.container.image.reference);
        if from != to {
            let settings = vec![SettingChange {
                key: "image".to_owned(),
                description: format!("{from} → {to}"),
            }];
            reply.changed.push(service.clone());
            changes.updated.push(ServiceChange { service, settings });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(dry_run: bool) -> Vec<String> {
        let service =
            |name: &str| ServiceSummary { name: name.into(), ..ServiceSummary::default() };
        let services = vec![service("api"), service("web")];
        let project =
            ProjectState { release: 1, name: "shop".into(), generation: 1, stamp: 0, services };
        let reply = DeployReply {
            scaled: vec![Scaled { service: "web".into(), from: 4, to: 2 }],
            changed: vec!["api".into(), "db".into()],
            ..DeployReply::default()
        };
        let updated = |service: &str, key: &str| ServiceChange {
            service: service.into(),
            settings: vec![SettingChange { key: key.into(), description: "added".into() }],
        };
        let changes = DeployChanges {
            updated: vec![updated("api", "environment.KEY"), updated("web", "ports")],
            removed: vec!["old".into()],
        };
        let unchanged =
            describe(&project, &DeployReply::default(), &DeployChanges::default(), dry_run);
        assert_eq!(unchanged, ["shop  unchanged"]);
        describe(&project, &reply, &changes, dry_run)
    }

    #[test]
    fn changes_are_described() {
        let expected = [
            "shop/web  4 → 2 replicas, as set in the Compose file",
            "shop/api  updated (environment)",
            "shop/db  created",
            "shop/web  updated (ports)",
            "shop/old  removed: not in the Compose file",
        ];
        assert_eq!(lines(false), expected);
    }

    #[test]
    fn a_dry_run_lists_each_changed_setting() {
        let expected = [
            "shop/web  4 → 2 replicas, as set in the Compose file",
            "shop/api  would be updated, replacing its replicas",
            "  environment.KEY: added",
            "shop/db  would be created",
            "shop/web  would be updated, without a restart",
            "  ports: added",
            "shop/old  would be removed: not in the Compose file",
        ];
        assert_eq!(lines(true), expected);
    }
}
