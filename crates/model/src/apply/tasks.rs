//! Commands about tasks: the planner's changes and the nodes' reports.

use super::Now;
use crate::limits::{
    MAX_REASON_BYTES, MAX_RESTARTS_IN_PLACE, MAX_STATUSES_PER_REPORT, MAX_TASKS_PER_NODE,
};
use crate::{
    Cause, Change, DesiredState, Event, NodeId, Outcome, Refusal, Report, ServiceId, Slot,
    SlotRecord, State, Task, TaskId, TaskState, TaskStatus, Volume, VolumeKey,
};
use imbl::OrdSet;

type Applied = Result<Outcome, Refusal>;

impl State {
    pub(super) fn apply_plan(&mut self, now: Now, changes: &[Change]) -> Outcome {
        let (mut applied, mut position, mut dropped) = (0, 0, false);
        for change in changes {
            if self.apply_change(now, change, &mut position) {
                applied += 1;
                dropped |=
                    matches!(change, Change::DeleteTask { .. } | Change::DeleteService { .. });
            }
        }
        if dropped {
            self.remove_unused_contents();
        }
        Outcome::Planned { applied, dropped: changes.len() as u32 - applied }
    }

    /// Applies one change. Returns `false` if the state that it relies on has changed.
    fn apply_change(&mut self, now: Now, change: &Change, position: &mut u32) -> bool {
        match change {
            Change::CreateTask { .. } => self.create_task(now, change, position),
            Change::StopTask { task, cause } => self.stop_task(now, *task, cause),
            Change::RecordTaskEnd { .. } => self.record_task_end(change),
            Change::AdvanceRollout { service, last_changed_index, step } => {
                self.advance_rollout(now, *service, *last_changed_index, step)
            }
            Change::AdvanceSchedule { .. } => self.advance_schedule(now, change, position),
            Change::EndRun { run, result } => self.end_run(now, *run, result),
            Change::StartMove { task, node } => self.start_move(now, *task, *node, position),
            Change::EndMove { successor, failed } => self.end_move(*successor, *failed),
            Change::EndRebalancing => std::mem::take(&mut self.rebalancing.requested),
            Change::DeleteTask { task } => {
                let ended = self.tasks.get(task).is_some_and(|t| t.state.has_ended());
                if ended {
                    self.delete_task(*task);
                }
                ended
            }
            Change::AssignVolume { volume, node } => self.assign_volume(now, volume, *node),
            Change::ReleaseVolume { volume, id } => self.release_volume(now, volume, *id),
            Change::DeleteService { service } => {
                let empty = self.tasks_of(*service).next().is_none();
                let dropped =
                    empty && self.services.get(service).is_some_and(|s| s.removing || s.one_off);
                if dropped {
                    self.services.remove(service);
                    self.release_unused_subnets();
                }
                dropped
            }
            Change::SetVoters { from, to } => {
                let same = from.iter().eq(self.voters.iter());
                let known = to.iter().all(|v| self.nodes.contains_key(v));
                if same && known && !to.is_empty() {
                    self.voters = to.iter().copied().collect();
                    self.record_event(
                        now,
                        Event::VotersChanged { voters: to.iter().copied().collect() },
                    );
                    return true;
                }
                false
            }
        }
    }

    pub(super) fn create_task(&mut self, now: Now, change: &Change, position: &mut u32) -> bool {
        let Change::CreateTask { service, generation, slot, node, newest_task, cause } = change
        else {
            return false;
        };
        let current =
            self.services.get(service).is_some_and(|s| s.generation == *generation && !s.removing);
        let newest = self.newest_in(*service, *slot);
        let room = self.has_few_tasks(*node)
            || self.tasks_on(*node).filter(|t| t.holds_resources()).count() < MAX_TASKS_PER_NODE;
        if !current || newest != *newest_task || !self.nodes.contains_key(node) || !room {
            return false;
        }
        let Ok(mesh_address) = self.allocate_address(*service, *node) else { return false };
        let task = Task {
            id: TaskId { index: now.index, position: *position },
            service: *service,
            slot: *slot,
            node: *node,
            generation: *generation,
            created: now.at,
            mesh_address,
            desired_state: DesiredState::Run,
            state: TaskState::Assigned,
            healthy: false,
            has_health_check: false,
            healthy_since: None,
            unhealthy_since: None,
            running_since: None,
            started_or_created_at: now.wall,
            ended_at: None,
            address: None,
            memory_used: 0,
            restarts_in_place: 0,
        };
        *position += 1;
        let id = task.id;
        self.insert_task(task);
        self.record_copies(*service, *node);
        let (replica, node) = self.replica_and_node(id);
        let cause = self.describe_cause(cause);
        self.record_event(now, Event::TaskPlaced { task: id, replica, node, cause });
        true
    }

    pub(super) fn stop_task(&mut self, now: Now, id: TaskId, cause: &Cause) -> bool {
        match self.tasks.get_mut(&id) {
            Some(task) if task.desired_state == DesiredState::Run => {
                task.desired_state = DesiredState::Stop;
            }
            _ => return false,
        }
        let (replica, node) = self.replica_and_node(id);
        let cause = self.describe_cause(cause);
        self.record_event(now, Event::TaskStopping { task: id, replica, node, cause });
        true
    }

    fn record_task_end(&mut self, change: &Change) -> bool {
        let Change::RecordTaskEnd {
            service,
            slot,
            task,
            consecutive_failures,
            counts_as_restart,
            not_before,
            give_up,
            failures_on_node,
            counts_against_rollout,
        } = change
        else {
            return false;
        };
        let Some((node, completed, state)) =
            self.tasks.get(task).map(|t| (t.node, t.is_completed(), t.state.clone()))
        else {
            return false;
        };
        let Some(service) = self.services.get_mut(service) else { return false };
        let record: &mut SlotRecord = service.slots.entry(*slot).or_default();
        if record.last_ended_task.is_some_and(|after| after >= *task) {
            return false;
        }
        record.last_ended_task = Some(*task);
        record.consecutive_failures = *consecutive_failures;
        record.total_restarts += u32::from(*counts_as_restart);
        record.not_before = *not_before;
        record.given_up = *give_up;
        record.completed = completed;
        match failures_on_node {
            0 => record.failures_by_node.remove(&node),
            n => record.failures_by_node.insert(node, *n),
        };
        if let Some(rollout) = service.rollout.as_mut().filter(|_| *counts_against_rollout) {
            rollout.record_failure(*slot, &state);
        }
        true
    }

    fn assign_volume(&mut self, now: Now, key: &VolumeKey, node: NodeId) -> bool {
        let tied = self.volumes.get(key).is_some_and(|v| !self.may_be_reassigned(v));
        if tied || !self.nodes.contains_key(&node) {
            return false;
        }
        let volume = Volume {
            key: key.clone(),
            home: node,
            origin: self.origin_of_new_volume(now, key),
            may_hold_data: false,
            pending_deletion: false,
            other_nodes: OrdSet::new(),
            folder: self.new_folder(key),
        };
        self.volumes.insert(key.clone(), volume);
        let node = self.nodes[&node].name.clone();
        self.record_event(now, Event::VolumeAssigned { volume: key.clone(), node });
        true
    }

    /// Whether a volume may still turn out to be on another node: it is external, and no task has used it
    /// yet.
    pub fn may_be_reassigned(&self, volume: &Volume) -> bool {
        let project = self.projects.get(&volume.key.project);
        let spec = project.and_then(|project| project.volumes.get(&volume.key.volume));
        !volume.may_hold_data && spec.is_some_and(|spec| spec.external)
    }

    fn delete_task(&mut self, id: TaskId) {
        let Some((service, slot)) = self.tasks.get(&id).map(|t| (t.service, t.slot)) else {
            return;
        };
        self.remove_task(id);
        self.drop_unused_specs(service);
        if self.slot_is_gone(service, slot) {
            self.services[&service].slots.remove(&slot);
        }
    }

    pub(super) fn drop_unused_specs(&mut self, id: ServiceId) {
        let Some(service) = self.services.get(&id).filter(|s| s.specs.len() > 1) else { return };
        let used: imbl::OrdSet<u64> = self.tasks_of(id).map(|t| t.generation).collect();
        let previous = service.rollout.as_ref().and_then(|r| r.previous).map(|e| e.generation);
        let in_use = |g: &u64| *g == service.generation || Some(*g) == previous || used.contains(g);
        let kept = service.specs.iter().filter(|(g, _)| in_use(g));
        self.services[&id].specs = kept.map(|(g, spec)| (*g, spec.clone())).collect();
    }

    fn slot_is_gone(&self, service: ServiceId, slot: Slot) -> bool {
        let beyond = match (slot, self.services.get(&service)) {
            (_, None) => return false,
            (Slot::Number(n), Some(s)) => n > s.scale,
            (Slot::Node(n), Some(_)) => !self.nodes.contains_key(&n),
        };
        beyond && self.tasks_in(service, slot).next().is_none()
    }

    pub(super) fn report(&mut self, now: Now, report: &Report) -> Applied {
        if !self.nodes.contains_key(&report.node) {
            return Err(Refusal::NodeNotFound(report.node));
        }
        for status in report.statuses.iter().take(MAX_STATUSES_PER_REPORT) {
            self.record_status(now, report.node, status);
        }
        for key in &report.deleted_volumes {
            let pending = self.volumes.get(key).filter(|v| v.is_pending_deletion_on(report.node));
            match pending.map(|v| v.without_node(report.node)) {
                Some(Some(left)) => drop(self.volumes.insert(key.clone(), left)),
                Some(None) => drop(self.volumes.remove(key)),
                None => {}
            }
        }
        Ok(Outcome::Done)
    }

    /// Records a task's status. A node can report on its own tasks only, and the state never moves backwards.
    fn record_status(&mut self, now: Now, node: NodeId, status: &TaskStatus) {
        let Some(task) = self.tasks.get(&status.task).filter(|t| t.node == node) else { return };
        if task.state.has_ended() || status.state.rank() < task.state.rank() {
            return;
        }
        let mut task = task.clone();
        let moved = status.state.rank() > task.state.rank();
        if moved {
            task.state = limit_reason(&status.state);
        }
        let healthy = status.healthy && task.state == TaskState::Running;
        let health_moved = healthy != task.healthy && task.running_since.is_some() && !moved;
        task.healthy_since = if healthy { task.healthy_since.or(Some(now.at)) } else { None };
        let fails = !healthy && task.state == TaskState::Running;
        task.unhealthy_since = fails.then(|| task.unhealthy_since.unwrap_or(now.at));
        task.healthy = healthy;
        task.has_health_check |= status.has_health_check;
        task.address = status.address.or(task.address);
        task.memory_used =
            status.memory_used.min(self.nodes.get(&node).map_or(0, |n| n.info.memory));
        let restarts = status.restarts_in_place.min(MAX_RESTARTS_IN_PLACE);
        task.restarts_in_place = task.restarts_in_place.max(restarts);
        if task.state == TaskState::Running && task.running_since.is_none() {
            (task.running_since, task.started_or_created_at) = (Some(now.at), now.wall);
        }
        if task.state.has_ended() {
            task.ended_at = Some(now.at);
            task.address = None;
        }
        let (id, state) = (task.id, task.state.clone());
        self.mark_volumes_used(&task);
        self.tasks.insert(id, task);
        let (replica, node) = self.replica_and_node(id);
        if moved {
            self.record_event(now, Event::TaskStateChanged { task: id, replica, node, state });
        } else if health_moved {
            self.record_event(now, Event::HealthChanged { task: id, replica, node, healthy });
        }
    }

    fn mark_volumes_used(&mut self, task: &Task) {
        // A task that ended by itself had been started, however briefly it ran.
        let by_itself = task.desired_state == DesiredState::Run;
        let began = match task.state {
            TaskState::Starting | TaskState::Running => true,
            TaskState::Exited { .. } => by_itself,
            _ => false,
        };
        if !began {
            return;
        }
        let service = self.service_of(task);
        let spec = service.spec_at(task.generation).clone();
        let project = service.project.clone();
        for volume in spec.volumes() {
            let key = VolumeKey { project: project.clone(), volume: volume.clone() };
            // A task whose volume was released may still start, on a copy that no longer counts.
            let is_current = |v: &&Volume| {
                v.id().is_none_or(|id| v.home == task.node && (by_itself || id <= task.id.index))
            };
            if let Some(volume) =
                self.volumes.get(&key).filter(|v| !v.may_hold_data).filter(is_current)
            {
                let volume = Volume { may_hold_data: true, ..volume.clone() };
                self.volumes.insert(key, volume);
            }
        }
    }

    /// Describes the cause of a change, with node names instead of IDs.
    fn describe_cause(&self, cause: &Cause) -> String {
        let about = |node: &NodeId, what: &str| format!("{} {what}", self.node_name(*node));
        match cause {
            Cause::NodeLost(n) => about(n, "was lost"),
            Cause::EngineUnavailable(n) => {
                format!("the container engine of {} does not respond", self.node_name(*n))
            }
            Cause::NodeDrained(n) => about(n, "is being drained"),
            Cause::ConstraintNotMet(n) => about(n, "no longer satisfies the constraints"),
            Cause::FilesChangedOn(n) => about(n, "has the changed files"),
            other => other.to_string(),
        }
    }

    fn replica_and_node(&self, id: TaskId) -> (String, crate::NodeName) {
        let task = &self.tasks[&id];
        let node = self.nodes.get(&task.node).expect("tasks go with their node").name.clone();
        (self.replica_name(task), node)
    }
}

fn limit_reason(state: &TaskState) -> TaskState {
    match state {
        TaskState::Failed { reason } => {
            let mut short = String::new();
            for c in reason.chars().filter(|c| !c.is_control()) {
                if short.len() + c.len_utf8() > MAX_REASON_BYTES {
                    break;
                }
                short.push(c);
            }
            TaskState::Failed { reason: short }
        }
        other => other.clone(),
    }
}
