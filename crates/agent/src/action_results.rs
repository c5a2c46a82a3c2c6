//! Handles finished actions: what the agent learns from them, and when it retries or gives up.

use crate::agent::Backoff;
use crate::hooks;
use crate::task::{ImageStatus, StartKind, exponential_delay};
use crate::{Action, ActionKind, ActionResult, ActionTarget, Agent, Container, Event, Output};
use model::{PullPolicy, TaskId, Time};

impl Agent {
    pub(crate) fn action_finished(
        &mut self,
        now: Time,
        action: &Action,
        result: ActionResult,
        out: &mut Vec<Output>,
    ) {
        let target = action.target();
        if self.running_actions.get(&target) != Some(&action.kind()) {
            return;
        }
        self.running_actions.remove(&target);
        match result {
            ActionResult::Succeeded(container) => self.succeeded(now, action, container, out),
            ActionResult::HookPrepared(exec) => self.hook_prepared(action, exec, out),
            ActionResult::CommandExited { code, .. }
                if action.kind() == ActionKind::CheckHealth =>
            {
                let ActionTarget::HealthCheck(task) = target else { return };
                self.startup_check_finished(now, task, code, out);
            }
            ActionResult::CommandExited { code, output } => {
                let stage = action.stage();
                let failure = stage.and_then(|stage| hooks::failure_message(stage, code, &output));
                self.hook_finished(action, failure, out);
            }
            ActionResult::ImageMissing => self.image_missing(now, action, out),
            ActionResult::TemporaryFailure(reason) => self.retry_later(now, action, reason, out),
            ActionResult::PermanentFailure(reason) => self.give_up(now, action, reason, out),
            ActionResult::EngineTimeout(reason) => {
                self.set_engine_ready(false, &reason, out);
                self.retry_later(now, action, reason, out);
                out.push(Output::ListContainers);
            }
        }
    }

    fn succeeded(
        &mut self,
        now: Time,
        action: &Action,
        container: Option<Container>,
        out: &mut Vec<Output>,
    ) {
        let outcome = match (action.kind(), &container) {
            (ActionKind::Create, None) => Err("the container disappeared after its creation"),
            (ActionKind::Stop | ActionKind::Kill, Some(c)) if c.is_running() => {
                Err("the container is still running")
            }
            _ => Ok(()),
        };
        match (action, container) {
            (Action::RemoveVolume { volume, .. }, _) => {
                self.reports.add_deleted_volume(volume.clone());
            }
            (Action::RemoveNetworks { project, .. }, _) => self.inventory.remove_network(project),
            (Action::Pull { .. }, _) => self.set_image_status(action, ImageStatus::Pulled),
            (Action::Start { task, .. }, Some(c)) => {
                self.record_restart(*task, out);
                self.inventory.replace(c);
            }
            (_, Some(c)) => {
                if action.kind() == ActionKind::Create && self.concerns_step(action) {
                    self.set_image_status(action, ImageStatus::Unknown);
                }
                self.inventory.replace(c);
            }
            (_, None) => action.container().into_iter().for_each(|id| self.inventory.remove(id)),
        }
        match outcome {
            Err(reason) => self.retry_later(now, action, reason.to_owned(), out),
            // A successful pull or create does not reset the failure count, because only a successful start
            // proves that the task can run.
            Ok(()) if matches!(action.kind(), ActionKind::Pull | ActionKind::Create) => {}
            Ok(()) => {
                self.backoff.remove(&action.target());
            }
        }
    }

    /// Counts a restart in place, which is a start of a container that had exited.
    fn record_restart(&mut self, task: TaskId, out: &mut Vec<Output>) {
        let Some(record) = self.tasks.get_mut(&task).filter(|r| r.start == StartKind::Restart)
        else {
            return;
        };
        record.count_restart();
        let count = record.restarts_in_place;
        out.push(Output::Event(Event::RestartedInPlace { task, count }));
        out.push(Output::SaveSnapshot);
    }

    /// Records the state of the image that an action concerns.
    fn set_image_status(&mut self, action: &Action, image: ImageStatus) {
        let of_step = self.concerns_step(action);
        let ActionTarget::Task(task) = action.target() else { return };
        if let Some(record) = self.tasks.get_mut(&task) {
            *(if of_step { &mut record.pre_start_image } else { &mut record.image }) = image;
        }
    }

    fn image_missing(&mut self, now: Time, action: &Action, out: &mut Vec<Output>) {
        let Action::Create(create) = action else { return };
        let Some(record) = self.tasks.get(&create.task) else { return };
        let known =
            if create.pre_start_step.is_some() { record.pre_start_image } else { record.image };
        let image = &create.spec.container.image;
        let shown = &image.reference;
        if image.may_be_pulled() {
            self.set_image_status(action, ImageStatus::Missing);
            if known == ImageStatus::Pulled {
                let reason = format!("image {shown} disappeared after it was pulled");
                self.retry_later(now, action, reason, out);
            }
            return;
        }
        let reason = if image.pull == PullPolicy::Never {
            format!("image {shown} not found on this node, and its pull policy is never")
        } else {
            format!(
                "image {shown} not found on this node or in a registry; load it on every node: clusterctl image load FILE"
            )
        };
        // The leader asks the node of a preparing task for its images. It then sends the image or moves the replica.
        if let Some(record) = self.tasks.get_mut(&create.task) {
            record.set_preparing();
        }
        self.retry_later(now, action, reason, out);
    }

    /// Handles a temporary failure: retries after a growing delay, and gives up after a number of attempts if
    /// the task has not started yet.
    fn retry_later(&mut self, now: Time, action: &Action, reason: String, out: &mut Vec<Output>) {
        let backoff = self.backoff.entry(action.target()).or_default();
        backoff.failures += 1;
        let settings = &self.settings;
        backoff.until = now
            + exponential_delay(
                settings.retry_delay,
                backoff.failures - 1,
                settings.max_retry_delay,
            );
        if backoff.failures >= settings.max_attempts && self.is_part_of_first_start(action) {
            self.give_up(now, action, reason, out);
        } else {
            let action = action.to_string();
            out.push(Output::Event(Event::ActionFailed { action, reason, will_retry: true }));
        }
    }

    /// Handles a permanent failure. If the task has not started yet, it fails. Other actions are retried
    /// after the maximum delay: a container that should stop must not keep running because the engine refused
    /// once.
    fn give_up(&mut self, now: Time, action: &Action, reason: String, out: &mut Vec<Output>) {
        if let Some(stage) = action.stage() {
            let failure = format!("failed to run {stage}: {reason}");
            return self.hook_finished(action, Some(failure), out);
        }
        let starting = self.is_part_of_first_start(action);
        if starting {
            // The actions that follow are of another kind and need not wait.
            self.backoff.remove(&action.target());
        } else {
            let failures = self.backoff.get(&action.target()).map_or(1, |b| b.failures + 1);
            let until = now + self.settings.max_retry_delay;
            self.backoff.insert(action.target(), Backoff { failures, until });
        }
        if let ActionTarget::Task(task) = action.target()
            && let Some(record) = self.tasks.get_mut(&task)
        {
            match action.kind() {
                _ if starting => record.fail(reason.clone()),
                ActionKind::Start => record.disable_restart(),
                _ => {}
            }
        }
        let action = action.to_string();
        out.push(Output::Event(Event::ActionFailed { action, reason, will_retry: !starting }));
    }

    /// Returns true if the action is part of the task's first start. A restart in place is not.
    fn is_part_of_first_start(&self, action: &Action) -> bool {
        match action {
            Action::Pull { .. } | Action::Create(_) | Action::PrepareHook { .. } => true,
            Action::Start { task, .. } => {
                self.tasks.get(task).is_some_and(|r| r.start == StartKind::First)
            }
            _ => false,
        }
    }
}
