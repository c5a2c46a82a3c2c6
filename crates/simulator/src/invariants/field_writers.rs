//! Each field has one writer: task reports change the observed state of tasks, plans their desired state, the
//! failure detector the readiness of nodes, and users everything else.

use super::{TaskChange, Violation};
use crate::log::Commit;
use model::{Command, RolloutStep, State, Task};

pub(super) fn check(
    was: &State,
    is: &State,
    task_changes: &[TaskChange<'_>],
    commit: &Commit,
) -> Violation {
    let command = &commit.entry.as_ref()?.command;
    let same_nodes = was.nodes.ptr_eq(&is.nodes) || was.nodes == is.nodes;
    let what = match command {
        Command::Report(_) if task_changes.iter().any(|t| !kept(t, desired)) => {
            "the desired state of a task"
        }
        Command::Report(_) if !same_services(was, is) => "services",
        Command::Report(_) | Command::Plan(_) if !same_nodes => "nodes",
        Command::Plan(_) if task_changes.iter().any(|t| !kept(t, observed)) => {
            "the observed state of a task"
        }
        Command::Plan(changes) if !changes.iter().any(is_rollback) && !same_counts(was, is) => {
            "the desired state of a service"
        }
        Command::SetReadiness(_) | Command::UpdateNodeInfo(_) if !task_changes.is_empty() => {
            "tasks"
        }
        Command::SetReadiness(_) | Command::UpdateNodeInfo(_) if !same_services(was, is) => {
            "services"
        }
        Command::Deploy(_) | Command::Scale(_) | Command::SetNode(_) | Command::Remove(_)
            if task_changes.iter().any(|t| !kept(t, observed)) =>
        {
            "the observed state of a task"
        }
        _ => return None,
    };
    Some(format!("{} changed {what}", name(command)))
}

/// Whether a task that exists before and after the entry kept these fields.
fn kept<T: PartialEq>(task_changes: &TaskChange<'_>, of: fn(&Task) -> T) -> bool {
    let (Some(before), Some(after)) = (task_changes.before, task_changes.after) else {
        return true;
    };
    of(before) == of(after)
}

fn desired(task: &Task) -> impl PartialEq + use<> {
    (task.service, task.slot, task.node, task.generation, task.desired_state)
}

fn observed(task: &Task) -> impl PartialEq + use<> {
    (task.state.clone(), task.healthy, task.running_since, task.ended_at)
}

fn same_services(was: &State, is: &State) -> bool {
    was.services.ptr_eq(&is.services) || was.services == is.services
}

/// A rollback changes a service's generation.
fn is_rollback(change: &model::Change) -> bool {
    matches!(change, model::Change::AdvanceRollout { step: RolloutStep::Rollback { .. }, .. })
}

fn same_counts(was: &State, is: &State) -> bool {
    let same = |s: &model::Service| {
        let before = was.services.get(&s.id);
        // The leader creates and removes the runs of scheduled jobs.
        s.run.is_some()
            || before.is_some_and(|b| {
                (b.scale, b.generation, b.removing) == (s.scale, s.generation, s.removing)
            })
    };
    was.services.ptr_eq(&is.services) || is.services.values().all(same)
}

fn name(command: &Command) -> &'static str {
    match command {
        Command::Report(_) => "a report",
        Command::Plan(_) => "a plan",
        Command::SetReadiness(_) => "a verdict",
        Command::UpdateNodeInfo(_) => "a node's report about itself",
        _ => "a user",
    }
}
