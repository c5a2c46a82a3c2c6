//! Values that a container gets about its own task: placeholders in the spec, and environment variables.
//! Neither is part of the spec's digest, so adding more does not recreate running containers.

use model::template::{Placeholder, expand};
use model::{Assignment, Slot};
use std::collections::BTreeMap;

/// Returns the name of a task's container.
pub(crate) fn container_name(assignment: &Assignment) -> String {
    let Assignment { project, service, task, .. } = assignment;
    format!("{project}-{service}-{}.{task}", slot_name(assignment))
}

/// Returns the replica's number, or for a global service the name of its node, as `clusterctl ps` shows them.
/// Host names and `{{.Task.Slot}}` keep the node's ID, because stored data may lie under these.
fn slot_name(assignment: &Assignment) -> String {
    match (assignment.slot, &assignment.node) {
        (Slot::Node(_), Some(node)) => node.name.to_string(),
        (slot, _) => slot.to_string(),
    }
}

/// Fills in the placeholders of a text. Unknown ones stay as they are.
pub(crate) fn fill_placeholders(assignment: &Assignment, text: &str) -> String {
    expand(text, |name| value(assignment, Placeholder::named(name)?))
}

fn value(assignment: &Assignment, placeholder: Placeholder) -> Option<String> {
    let node = assignment.node.as_ref();
    match placeholder {
        Placeholder::ServiceId => assignment.service_id.map(|id| id.to_string()),
        Placeholder::TaskId => Some(assignment.task.to_string()),
        Placeholder::TaskName => Some(container_name(assignment)),
        Placeholder::TaskSlot => Some(assignment.slot.to_string()),
        Placeholder::NodeId => node.map(|n| n.id.to_string()),
        Placeholder::NodeHostname => node.map(|n| n.name.to_string()),
    }
}

/// Returns the container's environment: variables that identify the replica, overridden by those of the
/// Compose file.
pub(crate) fn environment(assignment: &Assignment) -> BTreeMap<String, String> {
    let defaults = [
        ("CLUSTER_PROJECT", Some(assignment.project.to_string())),
        ("CLUSTER_SERVICE", Some(assignment.service.to_string())),
        ("CLUSTER_SLOT", Some(slot_name(assignment))),
        ("CLUSTER_NODE", assignment.node.as_ref().map(|n| n.name.to_string())),
    ];
    let defaults = defaults.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
    let mut environment: BTreeMap<String, String> = defaults.collect();
    let configured = &assignment.spec.container.environment;
    environment.extend(
        configured.iter().map(|(key, text)| (key.clone(), fill_placeholders(assignment, text))),
    );
    environment
}
