//! Hooks: commands that run before a container's start, after it, and before its stop (Compose Specification,
//! `services.*.pre_start`, `post_start` and `pre_stop`). The agent of the container's node runs them.

use crate::{
    ContainerSpec, Dependency, HealthCheck, Image, RestartCondition, RestartPolicy, ServiceMode,
    ServiceName, ServiceSpec,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Commands that run around the life of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hooks {
    /// Run before the start, in this order, each in its own container. If one fails, the task fails.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<PreStart>,
    /// Run inside the container after its start, in this order. If one fails, the task fails.
    pub post_start: Vec<Hook>,
    /// Run inside the container before the stop signal, in this order, within the stop grace period.
    pub pre_stop: Vec<Hook>,
}

impl Hooks {
    /// Whether there are no hooks.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A step that runs before the start of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreStart {
    /// The command, with overrides of the service's container.
    pub hook: Hook,
    /// The image; the service's image if `None`.
    pub image: Option<Image>,
    /// Run the step once for all replicas, as a job that the service depends on, instead of before each
    /// replica.
    #[serde(rename = "once")]
    pub run_once: bool,
    /// For a step that runs once: what to do if its node is lost.
    #[serde(rename = "on_unknown")]
    pub on_node_loss: NodeLossPolicy,
}

/// What to do with a one-time job if its node is lost. Nobody knows then whether the job has completed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeLossPolicy {
    /// Wait until the node is back or has been removed.
    #[default]
    Wait,
    /// Run the job again on another node.
    Rerun,
}

/// Marks a service as a one-time job: a `pre_start` step that runs once per generation of its parent service,
/// or a one-off container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneTimeJob {
    /// The service to which the job belongs.
    #[serde(rename = "before")]
    pub parent: ServiceName,
    /// What to do if the job's node is lost.
    #[serde(rename = "on_unknown")]
    pub on_node_loss: NodeLossPolicy,
}

impl ServiceSpec {
    /// Derives the spec of a one-time job that belongs to this service: it runs one replica, publishes no
    /// ports, and has the same placement constraints.
    #[must_use]
    pub fn one_time_job(
        &self,
        container: ContainerSpec,
        depends_on: Vec<Dependency>,
        once: OneTimeJob,
    ) -> Self {
        let mut placement = self.placement.clone();
        placement.max_replicas_per_node = None;
        Self {
            container,
            mode: ServiceMode::ReplicatedJob { total: Some(1), concurrent: None },
            resources: self.resources,
            placement,
            restart: RestartPolicy {
                condition: RestartCondition::Never,
                ..RestartPolicy::default()
            },
            networks: self.networks.clone(),
            referenced_services: self.referenced_services.clone(),
            depends_on,
            networking: self.networking.without_names(),
            one_time_job: Some(once),
            host_folders: self.host_folders.clone(),
            ..Self::default()
        }
    }
}

/// A command that runs inside a container. The `Debug` form omits the environment.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hook {
    /// The command and its arguments.
    pub command: Vec<String>,
    /// Overrides the container's user.
    pub user: Option<String>,
    /// Overrides the container's working directory.
    pub working_dir: Option<String>,
    /// Run with full access to the host.
    pub privileged: bool,
    /// Variables added to the container's environment. Values may be confidential.
    pub environment: BTreeMap<String, String>,
}

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hook").field("command", &self.command).finish_non_exhaustive()
    }
}

impl ContainerSpec {
    /// Images that a node needs: the container's own, and those of `pre_start` steps that run before each
    /// replica.
    pub fn images(&self) -> impl Iterator<Item = &Image> {
        let steps = self.hooks.pre_start.iter().filter(|step| !step.run_once);
        steps.filter_map(|step| step.image.as_ref()).chain([&self.image])
    }

    /// Derives the spec of a `pre_start` step's container: the service's, with the step's overrides. If the
    /// step has its own image, the service's entry point does not apply.
    #[must_use]
    pub fn for_pre_start(mut self, step: &PreStart) -> Self {
        if let Some(image) = &step.image {
            self.image = image.clone();
            self.entrypoint = None;
        }
        self.command = Some(step.hook.command.clone());
        self.environment.extend(step.hook.environment.clone());
        self.user = step.hook.user.clone().or(self.user);
        self.working_dir = step.hook.working_dir.clone().or(self.working_dir);
        self.healthcheck = Some(HealthCheck::none());
        self.hostname = None;
        self.tty = false;
        self.stdin_open = false;
        self.hooks = Hooks::default();
        self.engine_options.privileged = step.hook.privileged;
        self.engine_options.aliases.clear();
        self.engine_options.mac_address = None;
        self
    }
}
