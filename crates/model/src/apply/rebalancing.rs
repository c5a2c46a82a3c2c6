//! Commands and changes about rebalancing.

use super::Now;
use crate::feature_level::REBALANCING;
use crate::{Cause, Change, Event, NodeId, Outcome, RebalanceAction, ReplicaMove, State, TaskId};
use imbl::OrdSet;

impl State {
    pub(super) fn control_rebalancing(&mut self, now: Now, action: RebalanceAction) -> Outcome {
        match action {
            RebalanceAction::Start => self.rebalancing.requested = true,
            RebalanceAction::SetAutomatic(delay) => {
                self.rebalancing.automatic_delay = delay;
                self.rebalancing.nodes_changed_at.get_or_insert(now.at);
            }
        }
        self.rebalancing.failed = OrdSet::new();
        Outcome::Done
    }

    /// Restarts the delay of automatic rebalancing if the event changes where replicas can run.
    pub(super) fn postpone_rebalancing(&mut self, now: Now, event: &Event) {
        let changes_nodes = matches!(
            event,
            Event::NodeJoined { .. }
                | Event::NodeRemoved { .. }
                | Event::ReadinessChanged { .. }
                | Event::AvailabilityChanged { .. }
                | Event::NodeAway { .. }
                | Event::EngineChanged { .. }
        );
        // Managers with a release that does not know rebalancing must compute the same state.
        if changes_nodes && self.feature_level >= REBALANCING {
            self.rebalancing.nodes_changed_at = Some(now.at);
            self.rebalancing.failed = OrdSet::new();
        }
    }

    /// Creates the successor of a task on another node. Returns `false` if the task no longer serves,
    /// another one is moving, or its service has changed.
    pub(super) fn start_move(
        &mut self,
        now: Now,
        from: TaskId,
        node: NodeId,
        position: &mut u32,
    ) -> bool {
        let Some(task) = self.tasks.get(&from).filter(|task| task.is_serving()) else {
            return false;
        };
        let (service, slot, generation) = (task.service, task.slot, task.generation);
        if self.rebalancing.current_move.is_some() {
            return false;
        }
        let (newest_task, cause) = (self.newest_in(service, slot), Cause::Rebalancing);
        let create = Change::CreateTask { service, generation, slot, node, newest_task, cause };
        let to = TaskId { index: now.index, position: *position };
        let created = self.create_task(now, &create, position);
        self.rebalancing.current_move = created.then_some(ReplicaMove { service, from, to });
        created
    }

    pub(super) fn end_move(&mut self, to: TaskId, failed: bool) -> bool {
        let Some(ended) = self.rebalancing.current_move.take_if(|current| current.to == to) else {
            return false;
        };
        if failed {
            self.rebalancing.failed.insert(ended.service);
        }
        true
    }
}
