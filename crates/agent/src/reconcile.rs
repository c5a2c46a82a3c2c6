//! Reconciles the node with its assignments. The agent looks at its whole state after every input, so a
//! missed event has no lasting effect.

use crate::agent::EngineState;
use crate::container_config::{container_config, image};
use crate::exit_watch::ExitWatch;
use crate::pre_start::{self, PreStartStatus};
use crate::task::{Situation, StartKind, TaskRecord, TaskStep};
use crate::{
    Action, ActionKind, ActionTarget, Agent, Container, ContainerConfig, ContainerShare,
    ContainerState, Event, Output, volume_name,
};
use model::{ProjectName, TaskId, Time, VolumeKey};
use std::collections::BTreeSet;
use std::time::Duration;

/// Failed attempts to stop a container gracefully before it is killed.
const MAX_GRACEFUL_STOPS: u32 = 2;

impl Agent {
    /// Returns when to send [`crate::Input::Wake`] if nothing else happens. `None` means never.
    pub fn wake_at(&self) -> Option<Time> {
        let mut times = vec![];
        times.extend(self.reports.wake_at(&self.settings));
        times.extend(self.backoff.values().map(|b| b.until));
        times.push(self.next_engine_poll);
        times.extend(self.handover_until());
        if self.view.is_some() {
            times.push(self.isolated_at());
        }
        for record in self.tasks.values() {
            times.push(record.earliest_stop(&self.settings));
            times.extend(record.restart_at(&self.settings));
            times.extend(record.exit_watch.settles_at());
            times.extend(record.pre_stop_deadline());
            times.extend(record.next_check_at());
        }
        // Everything due in the past has been done already.
        times.into_iter().filter(|at| *at > self.now).min()
    }

    pub(crate) fn reconcile(&mut self, now: Time, out: &mut Vec<Output>) {
        self.observe_tasks(now);
        self.report_isolation(now, out);
        if self.engine == EngineState::Listed {
            self.run_task_actions(now, out);
            self.run_hooks(now, out);
            self.run_startup_checks(now, out);
            if self.is_view_confirmed(now) {
                self.remove_orphans(now, out);
                self.delete_volumes(now, out);
                self.remove_networks(now, out);
            }
        } else if self.engine == EngineState::Down && now >= self.next_engine_poll {
            self.next_engine_poll = now + self.settings.engine_poll_interval;
            out.push(Output::ListContainers);
        }
        self.send_report(now, out);
    }

    fn observe_tasks(&mut self, now: Time) {
        // A task that has had a container never gets another one, so its id is recorded in any case.
        for (id, record) in &mut self.tasks {
            let kept = self.inventory.primary(*id).map(|c| &c.id);
            if kept.is_some() && kept != record.container.as_ref() {
                record.container = kept.cloned();
            }
        }
        if self.engine != EngineState::Listed {
            return;
        }
        // Pulls for tasks that no longer run are forgotten, which frees their place for other pulls.
        let records = &self.tasks;
        let runs = |id: &TaskId| records.get(id).is_some_and(TaskRecord::should_run);
        self.running_actions.retain(|target, kind| {
            *kind != ActionKind::Pull || matches!(target, ActionTarget::Task(id) if runs(id))
        });
        let Situation { confirmed, isolated, handing_over, .. } = self.situation(now);
        let situation =
            Situation { now, confirmed, isolated, handing_over, settings: &self.settings };
        for (id, record) in &mut self.tasks {
            // While a `pre_start` step runs, the task's own container does not show the task's state.
            let in_step = self.inventory.steps_of(*id).any(Container::is_running);
            if !in_step && !self.running_actions.contains_key(&ActionTarget::Task(*id)) {
                record.observe(situation, self.inventory.primary(*id));
                if let Some(reason) =
                    self.inventory.steps_of(*id).find_map(pre_start::failure_reason)
                {
                    record.fail(reason);
                }
            }
        }
    }

    fn report_isolation(&mut self, now: Time, out: &mut Vec<Output>) {
        let isolated = self.view.is_some() && self.situation(now).isolated;
        if isolated && !self.isolation_reported {
            self.isolation_reported = true;
            out.push(Output::Event(Event::Isolated));
        }
    }

    /// Returns true if an action on the target may start now.
    pub(crate) fn may_start(&self, now: Time, target: &ActionTarget) -> bool {
        let waits = self.backoff.get(target).is_some_and(|b| now < b.until);
        !waits && !self.is_busy(target)
    }

    pub(crate) fn is_busy(&self, target: &ActionTarget) -> bool {
        self.running_actions.contains_key(target)
    }

    pub(crate) fn start_action(&mut self, action: Action, out: &mut Vec<Output>) {
        self.running_actions.insert(action.target(), action.kind());
        out.push(Output::Execute(action));
    }

    fn run_task_actions(&mut self, now: Time, out: &mut Vec<Output>) {
        let ids: Vec<TaskId> = self.tasks.keys().copied().collect();
        for id in ids {
            if !self.may_start(now, &ActionTarget::Task(id)) {
                continue;
            }
            let Some(action) = self.next_action(now, &self.tasks[&id]) else { continue };
            if !self.has_capacity_for(action.kind()) {
                continue;
            }
            self.update_record(id, &action);
            self.start_action(action, out);
        }
    }

    /// Updates the task's record before an action starts.
    fn update_record(&mut self, id: TaskId, action: &Action) {
        let ran = self
            .inventory
            .containers_of(id)
            .any(|c| Some(&c.id) == action.container() && c.started > 0);
        let Some(record) = self.tasks.get_mut(&id) else { return };
        if action.kind() == ActionKind::Create {
            self.inventory.add_network(&record.assignment.project);
        }
        match action.kind() {
            ActionKind::Pull => record.set_preparing(),
            ActionKind::Create if matches!(action, Action::Create(create) if create.pre_start_step.is_some()) =>
            {
                record.set_preparing();
            }
            // Decided now, because the new start is already visible when the action finishes.
            ActionKind::Start => {
                record.start = if ran { StartKind::Restart } else { StartKind::First };
                record.exit_watch = ExitWatch::Watched;
            }
            _ => {}
        }
    }

    fn has_capacity_for(&self, kind: ActionKind) -> bool {
        let busy =
            |of: &[ActionKind]| self.running_actions.values().filter(|k| of.contains(k)).count();
        match kind {
            ActionKind::Pull => busy(&[ActionKind::Pull]) < self.settings.max_concurrent_pulls,
            ActionKind::Create | ActionKind::Start => {
                busy(&[ActionKind::Create, ActionKind::Start]) < self.settings.max_concurrent_starts
            }
            _ => true,
        }
    }

    fn next_action(&self, now: Time, record: &TaskRecord) -> Option<Action> {
        let task = record.assignment.task;
        let situation = self.situation(now);
        let primary = self.inventory.primary(task);
        if let Some(missing) =
            self.inventory.all_of(task).find(|c| self.inventory.is_missing(&c.id))
        {
            return Some(Action::Inspect { task, container: missing.id.clone() });
        }
        if let (true, Some(kept)) = (situation.confirmed, primary)
            && let Some(surplus) = self.inventory.containers_of(task).find(|c| c.id != kept.id)
        {
            return Some(self.stop_or_remove(surplus));
        }
        if let Some(step) = self.obsolete_step(record) {
            return Some(self.stop(step, Duration::ZERO, step.stop_grace_period));
        }
        match record.next_step(situation, primary)? {
            TaskStep::Pull => Some(Action::Pull {
                task,
                image: image(&record.assignment),
                login: record
                    .assignment
                    .login_for(&record.assignment.spec.container.image)
                    .cloned(),
            }),
            TaskStep::Create => {
                let shares = self.shared_containers(record)?;
                let container =
                    container_config(&self.cluster, &record.assignment, &self.settings.directories);
                Some(Action::Create(Box::new(ContainerConfig {
                    shared_containers: shares,
                    ..container
                })))
            }
            TaskStep::Start => {
                let own = primary?;
                let before = match own.state {
                    ContainerState::Created => self.pre_start_status(now, record, own),
                    _ => PreStartStatus::Finished,
                };
                match before {
                    PreStartStatus::Finished => {
                        Some(Action::Start { task, container: own.id.clone() })
                    }
                    PreStartStatus::Execute(action) => Some(*action),
                    PreStartStatus::Wait => None,
                }
            }
            TaskStep::Stop => primary.map(|c| {
                let grace = record.remaining_grace(now, &self.settings, c.stop_grace_period);
                self.stop(c, record.drain_time(grace), grace)
            }),
        }
    }

    /// Returns the containers that a task shares resources with. `None` until all of them exist.
    pub(crate) fn shared_containers(&self, record: &TaskRecord) -> Option<Vec<ContainerShare>> {
        let shares = record.assignment.shared_containers.iter().map(|used| {
            let container = self.inventory.primary(used.task?)?;
            Some(ContainerShare { part: used.resource, container: container.id.clone() })
        });
        shares.collect()
    }

    fn stop(&self, container: &Container, drain: Duration, grace: Duration) -> Action {
        let task = container.task;
        let container = container.id.clone();
        let failures = self.backoff.get(&ActionTarget::Task(task)).map_or(0, |b| b.failures);
        if failures < MAX_GRACEFUL_STOPS {
            Action::Stop { task, container, drain_timeout: drain, grace_period: grace }
        } else {
            Action::Kill { task, container }
        }
    }

    fn stop_or_remove(&self, container: &Container) -> Action {
        if container.is_running() {
            self.stop(container, Duration::ZERO, container.stop_grace_period)
        } else {
            Action::Remove { task: container.task, container: container.id.clone() }
        }
    }

    /// Stops and removes containers whose tasks are not assigned to this node.
    fn remove_orphans(&mut self, now: Time, out: &mut Vec<Output>) {
        let orphans = self.inventory.containers().filter(|c| !self.tasks.contains_key(&c.task));
        let orphans: Vec<Container> = orphans.cloned().collect();
        for orphan in orphans {
            if !self.may_start(now, &ActionTarget::Task(orphan.task)) {
                continue;
            }
            if orphan.is_running() {
                let (task, container) = (orphan.task, orphan.id.clone());
                out.push(Output::Event(Event::OrphanFound { task, container }));
            }
            let action = self.stop_or_remove(&orphan);
            self.start_action(action, out);
        }
    }

    /// Returns the projects that still have a task or a container here.
    fn projects_in_use(&self) -> BTreeSet<&ProjectName> {
        let of_tasks = self.tasks.values().map(|r| &r.assignment.project);
        of_tasks.chain(self.inventory.containers().map(|c| &c.project)).collect()
    }

    /// Returns true if a task or a container here may use the volume. The project may have been deployed
    /// again, so only tasks that mount the volume count. The mounts of orphaned containers are unknown, so
    /// all of the project's orphans count; they are removed soon.
    fn is_volume_in_use(&self, key: &VolumeKey) -> bool {
        let by_task = |r: &TaskRecord| {
            r.assignment.project == key.project && r.assignment.volumes.contains_key(&key.volume)
        };
        let by_orphan =
            |c: &Container| c.project == key.project && !self.tasks.contains_key(&c.task);
        self.tasks.values().any(by_task) || self.inventory.containers().any(by_orphan)
    }

    fn delete_volumes(&mut self, now: Time, out: &mut Vec<Output>) {
        let Some(view) = self.view.clone() else { return };
        for volume in &view.volumes_to_delete {
            let target = ActionTarget::Volume(volume.clone());
            let waits = self.is_volume_in_use(volume) || !self.may_start(now, &target);
            if !waits && !self.reports.is_deleted(volume) {
                let adopted = view.adopted_to_delete.iter().find(|(key, _)| key == volume);
                let default_name = || volume_name(&volume.project, &volume.volume);
                let name = adopted.map_or_else(default_name, |(_, name)| name.clone());
                let is_adopted = adopted.is_some();
                let (volume, cluster) = (volume.clone(), self.cluster.clone());
                self.start_action(Action::RemoveVolume { volume, name, is_adopted, cluster }, out);
            }
        }
    }

    fn remove_networks(&mut self, now: Time, out: &mut Vec<Output>) {
        let in_use = self.projects_in_use();
        let unused = self.inventory.networks().filter(|p| !in_use.contains(p));
        let unused: Vec<ProjectName> = unused.cloned().collect();
        for project in unused {
            if self.may_start(now, &ActionTarget::Networks(project.clone())) {
                let cluster = self.cluster.clone();
                self.start_action(Action::RemoveNetworks { project, cluster }, out);
            }
        }
    }

    fn send_report(&mut self, now: Time, out: &mut Vec<Output>) {
        // The final status of a task never changes.
        let open = |r: &&TaskRecord| r.inspected && !r.assignment.state.has_ended();
        let statuses = self.tasks.values().filter(open).map(|r| {
            let memory = r.container.as_ref().map_or(0, |c| self.inventory.memory(c));
            r.status(memory)
        });
        if let Some((number, report)) =
            self.reports.next_report(now, &self.settings, self.node, statuses)
        {
            out.push(Output::Report { number, report });
        }
    }
}
