//! A roll-out replaces at most `parallelism` replicas at the same time, and stops no serving task before its
//! successor serves.

use super::{MAX_PLAN_DELAY, TaskChange, Violation};
use crate::log::Commit;
use model::{
    Availability, Cause, Change, Command, DesiredState, Node, Readiness, RestartCondition, Service,
    ServiceId, Slot, State, Task, TaskId, Time, UpdateOrder,
};
use std::collections::{BTreeMap, BTreeSet};

/// Default of `parallelism`.
const PARALLELISM: u32 = 1;

#[derive(Clone, Debug, Default)]
pub(super) struct RolloutPace {
    /// Tasks that recently stopped serving by themselves or with their node. The planner may still have
    /// counted them when it stopped another task.
    recently_serving: BTreeMap<TaskId, (ServiceId, Slot, Time)>,
}

impl RolloutPace {
    pub(super) fn check(
        &mut self,
        was: &State,
        is: &State,
        task_changes: &[TaskChange<'_>],
        commit: &Commit,
    ) -> Violation {
        // Tasks that the planner stopped do not count.
        let failing = |t: &Task| t.desired_state == DesiredState::Run && !t.is_serving();
        let ceased = |t: &&Task| is.tasks.get(&t.id).is_none_or(failing);
        let before = task_changes.iter().filter_map(|t| t.before).filter(|t| t.is_serving());
        self.recently_serving
            .extend(before.filter(ceased).map(|t| (t.id, (t.service, t.slot, is.now))));
        self.recently_serving.retain(|_, (.., at)| is.now < *at + MAX_PLAN_DELAY);
        let Some(Command::Plan(changes)) = commit.entry.as_ref().map(|e| &e.command) else {
            return None;
        };
        let services: BTreeSet<ServiceId> =
            changes.iter().filter_map(|c| service_being_updated(is, c)).collect();
        let exceeds_parallelism =
            services.iter().find_map(|id| exceeds_parallelism(is, is.services.get(id)?, changes));
        exceeds_parallelism.or_else(|| {
            changes.iter().find_map(|change| self.stopped_without_replacement(was, is, change))
        })
    }

    /// A serving task is stopped for an update although no other task of the slot serves.
    fn stopped_without_replacement(&self, was: &State, is: &State, change: &Change) -> Violation {
        let Change::StopTask { task, cause: Cause::Update { .. } } = change else { return None };
        let known =
            |t: &&Task| t.healthy_since.is_some_and(|since| since + MAX_PLAN_DELAY <= is.now);
        let stopped =
            was.tasks.get(task).filter(|t| t.is_serving() && t.desired_state == DesiredState::Run);
        let stopped =
            stopped.filter(known).filter(|stopped| must_wait_for_successor(is, stopped))?;
        let serves = |t: &Task| t.id != stopped.id && t.is_serving();
        let place = (stopped.service, stopped.slot);
        let just_now = |(id, (service, slot, _)): (&TaskId, &(ServiceId, Slot, Time))| {
            *id != stopped.id && (*service, *slot) == place
        };
        let recently_serving = was.tasks_in(stopped.service, stopped.slot).any(serves)
            || self.recently_serving.iter().any(just_now);
        let name = || is.service_of(stopped).full_name();
        (!recently_serving).then(|| format!("{} is stopped before its successor serves", name()))
    }
}

/// Whether the node has been ready and active all the time. A host that replaced another brought its tasks.
fn is_stable(node: &Node) -> bool {
    node.readiness == Readiness::Ready
        && node.joined_at == Time::ZERO
        && node.flaps == 0
        && node.availability == Availability::Active
        && node.engine_unavailable_since.is_none()
}

/// The service of which a plan starts to replace another slot. Slots in which a drain or a lost node left two
/// generations do not count.
fn service_being_updated(state: &State, change: &Change) -> Option<ServiceId> {
    let Change::CreateTask { service, slot, cause: Cause::Update { .. }, .. } = change else {
        return None;
    };
    let between = slots_between(state, state.services.get(service)?).contains(slot);
    between.then_some(*service)
}

/// Slots with reachable tasks of two generations.
fn slots_between(state: &State, service: &Service) -> BTreeSet<Slot> {
    let within_reach = |t: &&Task| t.is_active() && state.nodes.get(&t.node).is_some_and(is_stable);
    let live: Vec<&Task> = state.tasks_of(service.id).filter(within_reach).collect();
    let old =
        |t: &&&Task| t.generation != service.generation && t.desired_state == DesiredState::Run;
    let both = live.iter().filter(old).filter(|old| {
        live.iter().any(|t| t.slot == old.slot && t.generation == service.generation)
    });
    both.map(|t| t.slot).collect()
}

/// Whether more slots have tasks of two generations than `parallelism` allows, not counting slots that the
/// plan changes for another reason.
fn exceeds_parallelism(state: &State, service: &Service, changes: &[Change]) -> Violation {
    let spec = service.spec();
    // Tasks that end by themselves are replaced without a limit.
    let stays = matches!(
        spec.restart_condition(),
        RestartCondition::Any | RestartCondition::UnlessCompleted
    );
    if spec.mode.is_job() || !stays || service.rollout.is_none() {
        return None;
    }
    let back = service.rollout.as_ref().and_then(|r| r.rollback.as_ref());
    let policy = back.map_or(&spec.update, |back| &back.policy);
    let parallelism = match policy.parallelism.unwrap_or(PARALLELISM) {
        0 => return None,
        parallelism => parallelism as usize,
    };
    let mut slots = slots_between(state, service);
    for change in changes {
        if let Change::CreateTask { service: of, slot, cause, .. } = change
            && *of == service.id
            && !matches!(cause, Cause::Update { .. })
        {
            slots.remove(slot);
        }
    }
    (slots.len() > parallelism).then(|| {
        format!("{} has {} slots between two generations", service.full_name(), slots.len())
    })
}

/// Whether a serving task must not be stopped before its successor serves.
fn must_wait_for_successor(state: &State, copy: &Task) -> bool {
    let Some(service) = state.services.get(&copy.service) else { return false };
    let spec = service.spec();
    let policy = service.rollout.as_ref().and_then(|r| r.rollback.as_ref()).map(|b| &b.policy);
    let order = policy.unwrap_or(&spec.update).order.unwrap_or(UpdateOrder::StartFirst);
    let alone = |g| service.spec_at(g).forbids_overlap();
    let built_upon = state.services.values().any(|s| {
        let shares = &s.spec().shares_with;
        s.project == service.project && shares.iter().any(|share| share.service == service.name)
    });
    order == UpdateOrder::StartFirst
        && !alone(service.generation)
        && !alone(copy.generation)
        && !built_upon
        && !spec.mode.is_job()
        && state.nodes.get(&copy.node).is_some_and(is_stable)
}
