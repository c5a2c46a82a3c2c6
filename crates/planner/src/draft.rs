//! The plan under construction: changes up to the limit, waiting replicas, wake-up time, and replicas that
//! still need a node. It makes no decisions.

use crate::dependencies::DependencyStatuses;
use crate::rollout::stalled::StalledRollout;
use crate::{Plan, Reason, Waiting};
use model::{Cause, Change, ServiceId, Slot, TaskId, Time};
use std::collections::BTreeSet;

/// One or more replicas to create once a node has been found for each.
#[derive(Clone, Debug)]
pub(crate) struct PendingPlacement {
    /// Index of the service in `Context::services`.
    pub(crate) service: usize,
    pub(crate) slot: Slot,
    /// Number of further replicas of the same kind, in the slots numbered after `slot`.
    pub(crate) additional: u32,
    /// The slot's newest task.
    pub(crate) newest_task: Option<TaskId>,
    pub(crate) cause: Cause,
    /// Index of the node that runs the replica being replaced. Set only if that replica keeps running until
    /// the new one is healthy.
    pub(crate) replaces: Option<usize>,
}

impl PendingPlacement {
    /// Returns one placement per slot.
    pub(crate) fn per_slot(&self) -> impl Iterator<Item = Self> + '_ {
        consecutive_slots(self.slot, self.additional).map(|slot| Self {
            slot,
            additional: 0,
            ..self.clone()
        })
    }
}

/// Returns `first` and the `additional` slots numbered after it.
pub(crate) fn consecutive_slots(first: Slot, additional: u32) -> impl Iterator<Item = Slot> {
    (0..=additional).map(move |after| match first {
        Slot::Number(number) => Slot::Number(number + after),
        Slot::Node(_) => first,
    })
}

/// A task that must stop before its successor can start. It is stopped only if this plan creates no other
/// task of the service.
#[derive(Debug)]
pub(crate) struct DeferredStop {
    pub(crate) service: usize,
    pub(crate) task: TaskId,
    pub(crate) cause: Cause,
}

/// The plan under construction.
pub(crate) struct PlanDraft {
    now: Time,
    limit: usize,
    changes: Vec<Change>,
    stopped: BTreeSet<TaskId>,
    waiting: Vec<Waiting>,
    wake_at: Option<Time>,
    pub(crate) placements: Vec<PendingPlacement>,
    pub(crate) deferred_stops: Vec<DeferredStop>,
    /// Rollouts in which nothing moves.
    pub(crate) stalled_rollouts: Vec<StalledRollout>,
    /// Status of each service that other services depend on.
    pub(crate) dependencies: DependencyStatuses,
}

impl PlanDraft {
    pub(crate) fn new(limit: usize, now: Time) -> Self {
        Self {
            now,
            limit,
            changes: Vec::new(),
            stopped: BTreeSet::new(),
            waiting: Vec::new(),
            wake_at: None,
            placements: Vec::new(),
            deferred_stops: Vec::new(),
            stalled_rollouts: Vec::new(),
            dependencies: DependencyStatuses::default(),
        }
    }

    /// Number of changes that still fit. The next plan finds again what does not fit into this one.
    pub(crate) fn remaining(&self) -> usize {
        self.limit - self.changes.len()
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub(crate) fn has_room_for(&self, additional: usize) -> bool {
        additional <= self.remaining()
    }

    pub(crate) fn push(&mut self, change: Change) {
        if self.has_room_for(1) {
            self.changes.push(change);
        }
    }

    /// Stops a task. Of several causes, the first is recorded.
    pub(crate) fn stop(&mut self, task: TaskId, cause: Cause) {
        if self.stopped.insert(task) {
            self.push(Change::StopTask { task, cause });
        }
    }

    pub(crate) fn add_waiting(&mut self, service: ServiceId, slot: Slot, reason: Reason) {
        self.waiting.push(Waiting { service, slot, reason });
    }

    /// Requests a new plan at `at`. Times that have already passed are ignored.
    pub(crate) fn schedule_wake(&mut self, at: Time) {
        if at > self.now {
            self.wake_at = Some(self.wake_at.map_or(at, |w| w.min(at)));
        }
    }

    pub(crate) fn creates_task_for(&self, service: ServiceId) -> bool {
        self.changes
            .iter()
            .any(|c| matches!(c, Change::CreateTask { service: s, .. } if *s == service))
    }

    /// Returns true if this plan records the exit of a task of `service`.
    pub(crate) fn records_exit_of(&self, service: ServiceId) -> bool {
        let of_it =
            |c: &Change| matches!(c, Change::RecordTaskEnd { service: s, .. } if *s == service);
        self.changes.iter().any(of_it)
    }

    /// Returns true if this plan creates a task, records an exit or advances the rollout of `service`.
    pub(crate) fn changes_service(&self, service: ServiceId) -> bool {
        let of_it = |c: &Change| match c {
            Change::CreateTask { service: s, .. }
            | Change::RecordTaskEnd { service: s, .. }
            | Change::AdvanceRollout { service: s, .. } => *s == service,
            _ => false,
        };
        self.changes.iter().any(of_it)
    }

    pub(crate) fn stops_task(&self, task: TaskId) -> bool {
        self.stopped.contains(&task)
    }

    pub(crate) fn waiting_replicas(&self, service: ServiceId) -> impl Iterator<Item = &Waiting> {
        self.waiting.iter().filter(move |w| w.service == service)
    }

    pub(crate) fn into_plan(self) -> Plan {
        Plan { changes: self.changes, waiting: self.waiting, wake_at: self.wake_at }
    }
}
