//! The lifecycle of one task on its node.
//!
//! [`TaskRecord::observe`] derives the task's state from its container; the state only moves forward.
//! [`TaskRecord::next_step`] derives the next step from that state and the container alone. Neither depends on
//! past events, so a step that got lost is simply returned again.

use crate::exit_watch::ExitWatch;
use crate::startup_checks::StartupChecks;
use crate::{
    Container, ContainerId, ContainerState, Health, HookProgress, Settings, failure_output,
};
use model::limits::DNS_TTL;
use model::{
    Assignment, DesiredState, PortMode, PullPolicy, RestartCondition, RestartPolicy, Slot,
    TaskState, TaskStatus, Time,
};
use std::time::Duration;

/// The agent's record of one task assigned to this node.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own")]
pub(crate) struct TaskRecord {
    pub(crate) assignment: Assignment,
    pub(crate) state: TaskState,
    pub(crate) image: ImageStatus,
    /// Image of the next `pre_start` step.
    pub(crate) pre_start_image: ImageStatus,
    /// The task's container, kept after the container is removed.
    pub(crate) container: Option<ContainerId>,
    pub(crate) restarts_in_place: u32,
    /// Set once the engine's container list has been read. Until then the task's status is unknown and not
    /// reported.
    pub(crate) inspected: bool,
    healthy: bool,
    has_health_check: bool,
    address: Option<std::net::IpAddr>,
    /// This is the service's first replica on an empty volume. It may be importing data, so a failing health
    /// check does not stop it; interrupting an import would leave a half-filled volume behind.
    pub(crate) initializes_volume: bool,
    /// Reason for stopping the container although the cluster still wants the task to run.
    local_stop_reason: Option<String>,
    /// The cluster's request to stop the task.
    stop_request: Option<StopRequest>,
    /// When the process was first seen running, in its current run.
    running_since: Option<Time>,
    /// When the process was first seen to have exited.
    exited_at: Option<Time>,
    /// Whether an exit of the process is voluntary.
    pub(crate) exit_watch: ExitWatch,
    /// In-place restarts since the last stable run or exit with code 0.
    consecutive_restarts: u32,
    /// What the next or current start of the container is.
    pub(crate) start: StartKind,
    /// Progress of the `post_start` and `pre_stop` commands.
    pub(crate) hooks: HookProgress,
    /// The cluster has acknowledged the task's final status.
    pub(crate) end_acknowledged: bool,
    /// Health checks run by the agent before the engine's first one.
    pub(crate) startup_checks: StartupChecks,
    /// Since when the running container should stop.
    pub(crate) stopping_since: Option<Time>,
}

/// A request to stop a task.
#[derive(Clone, Copy, Debug)]
struct StopRequest {
    since: Time,
    /// Index of the first view that contained the request.
    index: u64,
    /// When every reachable node had applied the request.
    applied_everywhere_at: Option<Time>,
}

/// Kind of a container start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartKind {
    First,
    Restart,
    /// The container cannot be started again.
    Impossible,
}

/// Whether the image of a task is on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageStatus {
    /// Unknown until a container is created from it.
    Unknown,
    /// The image must be pulled.
    Missing,
    Pulled,
}

/// The agent's situation while it looks at one task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation<'a> {
    pub(crate) now: Time,
    /// The view is confirmed.
    pub(crate) confirmed: bool,
    /// The view has been unconfirmed for so long that the agent restarts failed tasks itself.
    pub(crate) isolated: bool,
    /// The engine may still be processing requests of the previous daemon.
    pub(crate) handing_over: bool,
    pub(crate) settings: &'a Settings,
}

/// The next step for one task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskStep {
    Pull,
    Create,
    Start,
    Stop,
}

/// Returns true for the first task of a service on a new volume. Later releases can be rolled back, and
/// global services keep no record of their volumes.
fn is_first_on_new_volume(assignment: &Assignment) -> bool {
    let empty = |volume| !assignment.volumes_with_data.contains(volume);
    assignment.generation == 1
        && matches!(assignment.slot, Slot::Number(_))
        && assignment.spec.writable_volumes().any(empty)
}

impl TaskRecord {
    pub(crate) fn new(now: Time, index: u64, assignment: Assignment) -> Self {
        let image = &assignment.spec.container.image;
        let image = match image.pull {
            // The deploy resolved the image at the registry. Pulling again would not give a newer one.
            PullPolicy::Always if image.resolved.is_none() => ImageStatus::Missing,
            PullPolicy::Always | PullPolicy::Missing | PullPolicy::Never => ImageStatus::Unknown,
        };
        let mut record = Self {
            state: assignment.state.clone(),
            image,
            pre_start_image: ImageStatus::Unknown,
            container: None,
            restarts_in_place: 0,
            inspected: false,
            healthy: false,
            has_health_check: false,
            address: None,
            initializes_volume: is_first_on_new_volume(&assignment),
            local_stop_reason: None,
            stop_request: None,
            running_since: None,
            exited_at: None,
            exit_watch: ExitWatch::default(),
            consecutive_restarts: 0,
            start: StartKind::First,
            hooks: HookProgress::default(),
            startup_checks: StartupChecks::default(),
            stopping_since: None,
            end_acknowledged: false,
            assignment: assignment.clone(),
        };
        record.assign(now, index, assignment);
        record
    }

    /// Applies an assignment from the view taken at log index `index`. Returns true if it is the first to
    /// request a stop.
    pub(crate) fn assign(&mut self, now: Time, index: u64, assignment: Assignment) -> bool {
        let stop_requested =
            assignment.desired_state == DesiredState::Stop && self.stop_request.is_none();
        if stop_requested {
            self.stop_request =
                Some(StopRequest { since: now, index, applied_everywhere_at: None });
        }
        self.advance(assignment.state.clone());
        self.assignment = assignment;
        stop_requested
    }

    /// Every reachable node has applied the log up to `index`.
    pub(crate) fn routes_applied(&mut self, now: Time, index: u64) {
        if let Some(request) = self.stop_request.as_mut().filter(|request| request.index <= index) {
            request.applied_everywhere_at.get_or_insert(now);
        }
    }

    fn is_wanted(&self) -> bool {
        self.assignment.desired_state == DesiredState::Run
    }

    /// Moves the state forward, never back.
    fn advance(&mut self, state: TaskState) {
        if state.rank() > self.state.rank() {
            self.state = state;
        }
        if self.state.has_ended() {
            self.healthy = false;
            self.address = None;
        }
    }

    pub(crate) fn fail(&mut self, reason: impl Into<String>) {
        self.advance(TaskState::Failed { reason: reason.into() });
    }

    pub(crate) fn set_preparing(&mut self) {
        self.advance(TaskState::Preparing);
    }

    /// Stops the container although the cluster wants the task to run.
    pub(crate) fn stop_locally(&mut self, reason: String) {
        self.local_stop_reason.get_or_insert(reason);
    }

    /// Returns true if the task should run.
    pub(crate) fn should_run(&self) -> bool {
        self.is_wanted() && !self.state.has_ended() && self.local_stop_reason.is_none()
    }

    /// Records that the container cannot be started again.
    pub(crate) fn disable_restart(&mut self) {
        self.start = StartKind::Impossible;
    }

    /// Records a successful restart in place.
    pub(crate) fn count_restart(&mut self) {
        self.restarts_in_place += 1;
        self.consecutive_restarts += 1;
    }

    /// Derives the state from the container. Call this only while all containers are known and no action on
    /// this one is running.
    pub(crate) fn observe(&mut self, situation: Situation<'_>, container: Option<&Container>) {
        self.inspected = true;
        let Some(container) = container else {
            self.observe_missing_container();
            return;
        };
        match container.state {
            ContainerState::Created => self.observe_created(situation),
            ContainerState::Running => self.observe_running(situation, container),
            ContainerState::Exited { code, out_of_memory } => {
                self.observe_exited(situation, code, out_of_memory);
            }
            ContainerState::Dead => {
                self.disable_restart();
                self.observe_exited(situation, 255, false);
            }
        }
    }

    fn observe_missing_container(&mut self) {
        (self.healthy, self.address) = (false, None);
        let had_one = self.container.is_some() || self.state.rank() >= TaskState::Starting.rank();
        if had_one {
            self.fail("container removed");
        } else if !self.is_wanted() {
            self.advance(TaskState::Exited { code: 0 });
        }
    }

    /// A container that was never started and is not wanted counts as ended, unless the previous daemon may
    /// have requested its start.
    fn observe_created(&mut self, situation: Situation<'_>) {
        if !self.is_wanted() && !situation.handing_over {
            self.advance(TaskState::Exited { code: 0 });
        }
    }

    fn observe_running(&mut self, situation: Situation<'_>, container: &Container) {
        self.running_since.get_or_insert(situation.now);
        self.exited_at = None;
        self.exit_watch.observe_running();
        self.record_run(situation, container);
        if self.state.has_ended() {
            return;
        }
        if self.is_wanted() && self.state == TaskState::Stopping {
            // A restart of the daemon lost the original reason.
            self.stop_locally("failed during startup, before the daemon restarted".to_owned());
        }
        self.address = container.address;
        self.has_health_check |= container.health != Health::Unchecked;
        self.advance(TaskState::Starting);
        self.startup_checks.needed = container.health == Health::Starting && !self.hooks.checked;
        let passes = self.is_healthy(container) && self.finished_post_start();
        if passes {
            self.advance(TaskState::Running);
        }
        let young = |since| situation.now.since(since) < situation.settings.volume_init_timeout;
        let initializing = self.initializes_volume && self.running_since.is_some_and(young);
        let never_passed = self.state == TaskState::Starting && !initializing;
        if never_passed && container.health == Health::Unhealthy && situation.confirmed {
            let what = "health check failed".to_owned();
            self.stop_locally(failure_output::with_output(what, &container.failure_output));
        }
        self.healthy = passes && self.state == TaskState::Running;
        if !self.is_wanted() || self.local_stop_reason.is_some() {
            self.advance(TaskState::Stopping);
            self.healthy = false;
        }
    }

    fn observe_exited(&mut self, situation: Situation<'_>, code: i64, out_of_memory: bool) {
        let window = self.assignment.spec.restart.window;
        let stable =
            self.running_since.take().is_some_and(|since| situation.now.since(since) >= window);
        self.exit_watch.observe_exit(situation.now);
        if stable || code == 0 {
            self.consecutive_restarts = 0;
        }
        self.exited_at.get_or_insert(situation.now);
        (self.healthy, self.address) = (false, None);
        // Without a confirmed view, a failed task may still be restarted in place. A stopped one may not.
        if !situation.confirmed && self.is_wanted() && self.local_stop_reason.is_none() {
            return;
        }
        let ended = match &self.local_stop_reason {
            Some(reason) => TaskState::Failed { reason: reason.clone() },
            None if out_of_memory && code != 0 && self.is_wanted() => TaskState::Failed {
                reason: format!("out of memory: killed by the kernel (exit code {code})"),
            },
            None if code == 0 && self.is_wanted() && self.completes_voluntarily_only() => {
                match self.exit_watch.interruption() {
                    Some(reason) => TaskState::Failed { reason: reason.to_owned() },
                    None if self.exit_watch.is_voluntary(situation.now) => {
                        TaskState::Exited { code }
                    }
                    None => TaskState::Stopping,
                }
            }
            None => TaskState::Exited { code },
        };
        self.advance(ended);
    }

    fn completes_voluntarily_only(&self) -> bool {
        self.assignment.spec.restart_condition() == RestartCondition::UnlessCompleted
    }

    /// Returns the next step for the task, given its container.
    pub(crate) fn next_step(
        &self,
        situation: Situation<'_>,
        container: Option<&Container>,
    ) -> Option<TaskStep> {
        let runnable = self.should_run();
        match container.map(|c| c.state) {
            None if runnable && situation.confirmed => Some(match self.image {
                ImageStatus::Missing => TaskStep::Pull,
                ImageStatus::Unknown | ImageStatus::Pulled => TaskStep::Create,
            }),
            Some(ContainerState::Created) if runnable && situation.confirmed => {
                Some(TaskStep::Start)
            }
            Some(ContainerState::Running)
                if !runnable && situation.now >= self.earliest_stop(situation.settings) =>
            {
                (!self.is_delayed_by_pre_stop(situation.now)).then_some(TaskStep::Stop)
            }
            Some(ContainerState::Exited { code, .. }) if runnable && situation.isolated => {
                let due = self.restart_at(situation.settings).is_some_and(|at| situation.now >= at);
                (due && self.may_restart_after(code)).then_some(TaskStep::Start)
            }
            _ => None,
        }
    }

    /// Returns the earliest time at which the container may be stopped.
    ///
    /// A task that other nodes still route to keeps running until every reachable node has applied the stop
    /// request, for at most `settings.drain_timeout`. If DNS has handed out its address, it also outlives the
    /// record's TTL.
    pub(crate) fn earliest_stop(&self, settings: &Settings) -> Time {
        let named = self.assignment.network.is_some() && !self.blocks_replacement();
        let kept = if named { DNS_TTL } else { Duration::ZERO };
        match &self.stop_request {
            Some(request)
                if self.may_receive_traffic()
                    && self.local_stop_reason.is_none()
                    && !self.state.has_ended() =>
            {
                let latest = request.since + settings.drain_timeout;
                request.applied_everywhere_at.map_or(latest, |at| latest.min(at + kept))
            }
            _ => Time::ZERO,
        }
    }

    /// Returns true if clients on other nodes may still connect to the task. If its successor waits for its
    /// end, only clients of published ports matter: those are held until the successor runs, while all others
    /// are rejected either way.
    fn may_receive_traffic(&self) -> bool {
        let spec = &self.assignment.spec;
        let behind_ingress = spec.ports.iter().any(|p| p.mode == PortMode::Ingress);
        let named = self.assignment.network.is_some() || !spec.http.is_empty();
        behind_ingress || named && !self.blocks_replacement()
    }

    /// Returns true if the successor does not start before this task has ended.
    fn blocks_replacement(&self) -> bool {
        self.assignment.blocks_replacement || self.assignment.spec.mode.is_job()
    }

    /// Returns how long open connections may delay the stop: half of the grace period, because the process
    /// needs time too. Zero if a successor waits for the task's end.
    pub(crate) fn drain_time(&self, grace: Duration) -> Duration {
        let finishes = self.may_receive_traffic() && self.local_stop_reason.is_none();
        if finishes && !self.blocks_replacement() { grace / 2 } else { Duration::ZERO }
    }

    /// Returns when a restart in place is due, if the process has exited.
    pub(crate) fn restart_at(&self, settings: &Settings) -> Option<Time> {
        let RestartPolicy { delay, .. } = self.assignment.spec.restart;
        let wait = exponential_delay(delay, self.consecutive_restarts, settings.max_restart_delay);
        self.exited_at.map(|at| at + wait)
    }

    /// Returns true if the restart policy allows a restart in place after exit code `code`. Tasks with
    /// volumes and jobs are never restarted this way, because the cluster may have replaced them meanwhile.
    fn may_restart_after(&self, code: i64) -> bool {
        let policy = &self.assignment.spec.restart;
        let wants = match policy.condition {
            RestartCondition::Never => false,
            RestartCondition::OnFailure => code != 0,
            RestartCondition::UnlessCompleted => {
                code != 0 || self.exit_watch.interruption().is_some()
            }
            RestartCondition::Any => true,
        };
        let left = policy.max_attempts.is_none_or(|max| self.restarts_in_place < max);
        let was_started = self.state.rank() >= TaskState::Starting.rank();
        wants
            && left
            && was_started
            && self.start != StartKind::Impossible
            && !self.assignment.spec.is_stateful()
            && !self.assignment.spec.mode.is_job()
    }

    pub(crate) fn status(&self, memory: u64) -> TaskStatus {
        TaskStatus {
            task: self.assignment.task,
            state: self.state.clone(),
            healthy: self.healthy,
            has_health_check: self.has_health_check,
            address: self.address,
            memory_used: if self.state.has_ended() { 0 } else { memory },
            restarts_in_place: self.restarts_in_place,
        }
    }
}

/// Returns `first` doubled `times` times, but at most `max`.
pub(crate) fn exponential_delay(first: Duration, times: u32, max: Duration) -> Duration {
    first.saturating_mul(1 << times.min(20)).min(max)
}
