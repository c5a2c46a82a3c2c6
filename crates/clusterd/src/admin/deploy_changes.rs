//! The changes that a deployment makes, found by applying it to a copy of the state.

use crate::clock;
use api::v1;
use model::{Command, Entry, Outcome, ProjectName, State};

/// Returns the outcome that a command would have, and the state after it.
pub(crate) fn try_out(state: &State, command: &Command) -> (Outcome, State) {
    let mut after = state.clone();
    let entry =
        Entry { at: state.now, wall: clock::wall_time(), request: None, command: command.clone() };
    let outcome = match state.unsupported_by_nodes(command) {
        Some(why) => Outcome::Refused(why),
        None => after.apply(state.index + 1, &entry),
    };
    (outcome, after)
}

/// Compares the services of a project in two states.
pub(crate) fn compare(before: &State, after: &State, project: &ProjectName) -> v1::DeployChanges {
    let mut changes = v1::DeployChanges::default();
    let deployed = before.projects.get(project).into_iter().flat_map(|p| p.services.values());
    for old in deployed.filter_map(|id| before.services.get(id)) {
        let service = old.name.to_string();
        let Some(new) = after.service(project, &old.name) else {
            changes.removed.push(service);
            continue;
        };
        let setting = |c: compose::SettingChange| v1::SettingChange {
            key: c.key,
            description: c.description,
        };
        let settings: Vec<_> =
            compose::changed_settings(old.spec(), new.spec()).into_iter().map(setting).collect();
        if !settings.is_empty() {
            changes.updated.push(v1::ServiceChange { service, settings });
        }
    }
    changes
}
