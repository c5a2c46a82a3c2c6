//! Executes the agent's actions and converts errors into results with a reason.

use crate::containers::create_request::{create_request, whole_seconds};
use crate::containers::name_resolution::host_search_domains;
use crate::engine::{REQUEST_TIMEOUT, api_version_at_least};
use crate::error::with_timeout;
use crate::{Engine, EngineError};
use agent::{Action, ActionResult, Container, ContainerConfig, ContainerId, ContainerMountSource};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, KillContainerOptionsBuilder, RemoveContainerOptionsBuilder,
    StopContainerOptionsBuilder,
};
use model::TaskId;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for creating a container. The engine first copies the image's files into new volumes, and would
/// continue with that during a second attempt.
const CREATE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Interval of checks whether a container has been created.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for starting a container.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for removing a container, which may have many files.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that stopping a container may take beyond its grace period.
const STOP_TIMEOUT_MARGIN: Duration = Duration::from_secs(10);

impl Engine {
    /// Executes an action and returns its result, at the latest when the action's timeout has passed.
    pub async fn execute(&self, action: &Action) -> ActionResult {
        let done = match action {
            Action::Pull { image, login, .. } => return self.pull(image, login.as_ref()).await,
            Action::Create(create) => return self.create(create).await,
            Action::Start { container, .. } => return self.start(container).await,
            Action::PrepareHook { container, hook, .. } => {
                return self.prepare_hook(container, hook).await;
            }
            Action::RunHook { container, exec, timeout: limit, .. } => {
                return self.run_hook(container, exec, *limit).await;
            }
            Action::CheckHealth { container, .. } => return self.run_check(container).await,
            Action::Inspect { container, .. } => self.inspect(container).await,
            Action::Stop { container, drain_timeout: drain, grace_period: grace, .. } => {
                let waited = self.wait_for_clients(container, *drain).await;
                self.stop(container, grace.saturating_sub(waited)).await
            }
            Action::Kill { container, .. } => self.kill(container).await,
            Action::Remove { container, .. } => self.remove(container).await,
            Action::RemoveVolume { volume, name, is_adopted, .. } => {
                self.remove_volume(volume, is_adopted.then_some(name)).await.map(|()| None)
            }
            Action::RemoveNetworks { project, .. } => {
                self.remove_networks(project).await.map(|()| None)
            }
        };
        done.map_or_else(EngineError::into_action_result, ActionResult::Succeeded)
    }

    /// Creates missing volumes and the network. An error is the result of the whole action.
    async fn create_volumes_and_network(
        &self,
        create: &ContainerConfig,
    ) -> Result<(), ActionResult> {
        for mount in &create.mounts {
            if let ContainerMountSource::Volume { .. } = mount.source {
                self.ensure_volume(&mount.source).await?;
            }
        }
        // Retry even after permanent errors: an obstacle such as a network that is being removed disappears.
        self.ensure_network(&create.network).await.map_err(|error| {
            match error.into_action_result() {
                ActionResult::PermanentFailure(reason) => ActionResult::TemporaryFailure(reason),
                other => other,
            }
        })
    }

    async fn create(&self, create: &ContainerConfig) -> ActionResult {
        if let Err(result) = self.create_volumes_and_network(create).await {
            return result;
        }
        if let Some(reason) = self.unsupported_option(create).await {
            return ActionResult::PermanentFailure(reason);
        }
        let made = self.create_container(create).await;
        let found = match made {
            Ok(id) => self.inspect(&ContainerId(id)).await,
            Err(f) if f.is_not_found() && f.message_contains(&["no such image"]) => {
                return ActionResult::ImageMissing;
            }
            Err(f) if f.is_conflict() => return self.adopt_existing(create, f).await,
            Err(error) => Err(error),
        };
        found.map_or_else(EngineError::into_action_result, ActionResult::Succeeded)
    }

    /// Returns a message if this engine is too old for an option and would silently ignore it.
    async fn unsupported_option(&self, create: &ContainerConfig) -> Option<String> {
        let subpath = create.mounts.iter().any(|m| m.options.subpath.is_some());
        let mac_address = create.spec.container.engine_options.mac_address.is_some();
        if !subpath && !mac_address {
            return None;
        }
        let version =
            with_timeout(REQUEST_TIMEOUT, self.client().await.ok()?.version()).await.ok()?;
        let (api_version, engine) = (version.api_version?, version.version.unwrap_or_default());
        let lacks = |asked: bool, what: &str, since: (u32, u32), needed: u32| {
            let lacks = asked && !api_version_at_least(&api_version, since);
            lacks.then(|| {
                format!(
                    "{what} requires Docker Engine {needed} or newer, and this node has {engine}"
                )
            })
        };
        lacks(subpath, "a volume's `subpath`", (1, 45), 26)
            .or_else(|| lacks(mac_address, "`mac_address`", (1, 44), 25))
    }

    async fn create_container(&self, create: &ContainerConfig) -> Result<String, EngineError> {
        let options = CreateContainerOptionsBuilder::default().name(&create.name).build();
        let mut create_request = create_request(create, &host_search_domains().await);
        create_request.image = Some(self.local_name(&create.image).await?.to_owned());
        create_request.host_config.get_or_insert_default().log_config =
            self.log_config(&create.logging).await?;
        // The engine rejects a CPU limit above the host's number of CPUs, so reduce it to that number.
        let has = self.lock_info().await.milli_cpus as i64 * 1_000_000;
        let limit = create_request.host_config.as_mut().and_then(|host| host.nano_cpus.as_mut());
        if let Some(limit) = limit.filter(|_| has > 0) {
            *limit = has.min(*limit);
        }
        let client = self.client().await?;
        Ok(with_timeout(CREATE_TIMEOUT, client.create_container(Some(options), create_request))
            .await?
            .id)
    }

    /// Handles a conflict about the container's name. If an earlier attempt created the task's container
    /// after all, returns it. A container that is listed but cannot be inspected is still being created:
    /// after a restart, the daemon waits for its volumes to be filled, as the previous process did.
    async fn adopt_existing(&self, create: &ContainerConfig, error: EngineError) -> ActionResult {
        let deadline = Instant::now() + CREATE_TIMEOUT;
        loop {
            match self.inspect(&ContainerId(create.name.clone())).await {
                Ok(Some(found)) if found.task == create.task => {
                    return ActionResult::Succeeded(Some(found));
                }
                Ok(None) if Instant::now() < deadline && self.is_listed(&create.name).await => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Ok(_) => return name_conflict(create.task, error),
                Err(error) => return error.into_action_result(),
            }
        }
    }

    async fn start(&self, container: &ContainerId) -> ActionResult {
        let client = match self.client().await {
            Ok(client) => client,
            Err(error) => return error.into_action_result(),
        };
        match with_timeout(START_TIMEOUT, client.start_container(&container.0, None)).await {
            Ok(()) => {}
            Err(f) if f.is_not_found() && f.message_contains(&["no such container"]) => {
                return ActionResult::Succeeded(None);
            }
            Err(f) if f.message_contains(&PERMANENT_START_ERRORS) => {
                return ActionResult::PermanentFailure(f.to_string());
            }
            Err(error) => return error.into_action_result(),
        }
        self.inspect(container)
            .await
            .map_or_else(EngineError::into_action_result, ActionResult::Succeeded)
    }

    async fn stop(
        &self,
        container: &ContainerId,
        grace: Duration,
    ) -> Result<Option<Container>, EngineError> {
        let t = i32::try_from(whole_seconds(grace)).unwrap_or(i32::MAX);
        let options = StopContainerOptionsBuilder::default().t(t).build();
        let client = self.client().await?;
        let stopped = client.stop_container(&container.0, Some(options));
        ignore_not_found(with_timeout(grace + STOP_TIMEOUT_MARGIN, stopped).await)?;
        self.inspect(container).await
    }

    async fn kill(&self, container: &ContainerId) -> Result<Option<Container>, EngineError> {
        let options = KillContainerOptionsBuilder::default().signal("SIGKILL").build();
        let client = self.client().await?;
        match with_timeout(REQUEST_TIMEOUT, client.kill_container(&container.0, Some(options)))
            .await
        {
            // The container is not running any more.
            Err(error) if error.is_conflict() => {}
            other => ignore_not_found(other)?,
        }
        self.inspect(container).await
    }

    async fn remove(&self, container: &ContainerId) -> Result<Option<Container>, EngineError> {
        let options = RemoveContainerOptionsBuilder::default().v(true).build();
        let client = self.client().await?;
        ignore_not_found(
            with_timeout(REMOVE_TIMEOUT, client.remove_container(&container.0, Some(options)))
                .await,
        )?;
        Ok(None)
    }
}

/// Messages after which another start on this node would fail too.
const PERMANENT_START_ERRORS: [&str; 7] = [
    "oci runtime create failed",
    "failed to create task",
    "port is already allocated",
    "address already in use",
    "executable file not found",
    "no such file or directory",
    "bind source path does not exist",
];

fn name_conflict(task: TaskId, error: EngineError) -> ActionResult {
    match error.into_action_result() {
        ActionResult::TemporaryFailure(reason) | ActionResult::PermanentFailure(reason) => {
            ActionResult::TemporaryFailure(format!(
                "the container name of task {task} is already in use: {reason}"
            ))
        }
        other => other,
    }
}

fn ignore_not_found(response: Result<(), EngineError>) -> Result<(), EngineError> {
    match response {
        Err(error) if error.is_not_found() => Ok(()),
        other => other,
    }
}
