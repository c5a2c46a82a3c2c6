//! Reads the state of the cluster's containers and networks for the agent, and the memory usage of
//! containers.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::{Engine, EngineError, UnorderedMap};
use agent::{Container, ContainerId, ContainerList, ContainerState, Health, label};
use bollard::models::{
    ContainerInspectResponse, ContainerMemoryStats, ContainerState as EngineState,
    ContainerStateStatusEnum, ContainerSummary, ContainerSummaryStateEnum, EndpointSettings,
    HealthStatusEnum,
};
use bollard::query_parameters::{
    ListContainersOptionsBuilder, ListNetworksOptionsBuilder, StatsOptionsBuilder,
};
use futures::StreamExt;
use model::ClusterId;
use model::limits::{MAX_HOOK_OUTPUT_BYTES, MAX_HOOK_REASON_LINES};
use std::net::IpAddr;
use std::time::Duration;

/// Timeout for listing all containers.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of concurrent requests to the engine.
const MAX_CONCURRENT_REQUESTS: usize = 8;
/// The engine's default time between a stop signal and a kill.
const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Memory usage is reported in steps of this size, in bytes.
const MEMORY_STEP: u64 = 16 << 20;

impl Engine {
    /// Lists all containers and networks of this cluster. An engine that is busy with one container (copying
    /// many files from it, or failing to unmount its volume) does not answer an inspection of it. The
    /// container then has the state from the list, so it does not delay the others.
    pub async fn list(&self) -> Result<ContainerList, EngineError> {
        let listed = self.list_containers(true).await?;
        let looks = listed.into_iter().map(|summary| self.inspect_listed(summary));
        let looked: Vec<_> =
            futures::stream::iter(looks).buffer_unordered(MAX_CONCURRENT_REQUESTS).collect().await;
        let found: Result<Vec<Option<Container>>, EngineError> = looked.into_iter().collect();
        let mut containers: Vec<Container> = found?.into_iter().flatten().collect();
        containers.sort_by(|a, b| a.id.cmp(&b.id));
        let is_listed = |id: &ContainerId| containers.binary_search_by(|c| c.id.cmp(id)).is_ok();
        self.lock_start_times().await.retain(|id, _| is_listed(id));
        // Fails if the engine does not answer at all.
        let networks = self.projects_with_network().await?;
        Ok(ContainerList { containers, networks })
    }

    async fn inspect_listed(
        &self,
        summary: ContainerSummary,
    ) -> Result<Option<Container>, EngineError> {
        let id = ContainerId(summary.id.clone().unwrap_or_default());
        match self.inspect(&id).await {
            Err(EngineError::NoResponse(_)) => Ok(container_from_summary(&summary)),
            found => found,
        }
    }

    /// Returns a container, or `None` if it does not exist or does not belong to this cluster.
    pub async fn inspect(&self, container: &ContainerId) -> Result<Option<Container>, EngineError> {
        match with_timeout(
            REQUEST_TIMEOUT,
            self.client().await?.inspect_container(&container.0, None),
        )
        .await
        {
            Ok(found) => {
                match container_from_inspect(&found).filter(|c| c.cluster == *self.cluster()) {
                    Some(container) => {
                        let (id, started) = (container.id.clone(), container.started);
                        self.lock_start_times().await.insert(id, started);
                        Ok(Some(self.with_failure_output(container).await))
                    }
                    None => Ok(None),
                }
            }
            Err(error) if error.is_not_found() => Ok(None),
            Err(error @ EngineError::NoResponse(_)) => Err(error),
            Err(_) => self.find_in_list(container).await,
        }
    }

    /// Returns a container, by ID or name, that the engine lists but cannot inspect, for example because its
    /// file system is damaged. The list has no start time. The agent orders its observations by that time, so
    /// the container keeps the last known one.
    async fn find_in_list(&self, wanted: &ContainerId) -> Result<Option<Container>, EngineError> {
        let started = self.lock_start_times().await.get(wanted).copied().unwrap_or(0);
        let listed = self.list_containers(true).await?;
        let found =
            listed.iter().find(|c| c.id.as_ref() == Some(&wanted.0) || has_name(c, &wanted.0));
        Ok(found.and_then(container_from_summary).map(|found| Container { started, ..found }))
    }

    /// Adds the last output of a failed pre-start step. It is empty if the container's log cannot be read.
    async fn with_failure_output(&self, mut container: Container) -> Container {
        let failed = matches!(container.state, ContainerState::Exited { code, .. } if code != 0);
        if container.pre_start_step.is_some() && failed {
            let last = tokio::time::timeout(
                REQUEST_TIMEOUT,
                self.last_lines(&container.id, MAX_HOOK_REASON_LINES),
            );
            container.failure_output = last.await.unwrap_or_default();
        }
        container
    }

    async fn list_containers(
        &self,
        include_stopped: bool,
    ) -> Result<Vec<ContainerSummary>, EngineError> {
        let filters = self.cluster_label_filter().into_iter().collect();
        let options =
            ListContainersOptionsBuilder::default().all(include_stopped).filters(&filters);
        let client = self.client().await?;
        with_timeout(LIST_TIMEOUT, client.list_containers(Some(options.build()))).await
    }

    /// Returns whether a container of this cluster with this name is listed.
    pub(crate) async fn is_listed(&self, name: &str) -> bool {
        self.list_containers(true).await.is_ok_and(|all| all.iter().any(|c| has_name(c, name)))
    }

    async fn projects_with_network(&self) -> Result<Vec<model::ProjectName>, EngineError> {
        let project = |n: bollard::models::Network| n.labels?.get(label::PROJECT)?.parse().ok();
        Ok(self.networks().await?.into_iter().filter_map(project).collect())
    }

    /// Lists all networks of this cluster.
    pub(crate) async fn networks(&self) -> Result<Vec<bollard::models::Network>, EngineError> {
        let filters = self.cluster_label_filter().into_iter().collect();
        let options = ListNetworksOptionsBuilder::default().filters(&filters).build();
        let client = self.client().await?;
        with_timeout(LIST_TIMEOUT, client.list_networks(Some(options))).await
    }

    /// Returns the memory usage of each running container of this cluster, without caches, in steps of 16
    /// MiB. Skips containers that cannot be measured.
    pub async fn memory_usage(&self) -> Vec<(ContainerId, u64)> {
        let Ok(running) = self.list_containers(false).await else { return Vec::new() };
        let measures = running.into_iter().filter_map(|c| c.id).map(|id| self.memory_of(id));
        let measured = futures::stream::iter(measures).buffer_unordered(MAX_CONCURRENT_REQUESTS);
        measured.filter_map(std::future::ready).collect().await
    }

    async fn memory_of(&self, id: String) -> Option<(ContainerId, u64)> {
        let client = self.client().await.ok()?;
        let options = StatsOptionsBuilder::default().stream(false).one_shot(true).build();
        let mut stats = Box::pin(client.stats(&id, Some(options)));
        let first = tokio::time::timeout(REQUEST_TIMEOUT, stats.next()).await.ok()??.ok()?;
        let used = memory_in_use(&first.memory_stats?)?;
        Some((ContainerId(id), used.next_multiple_of(MEMORY_STEP)))
    }
}

fn has_name(container: &ContainerSummary, name: &str) -> bool {
    container.names.iter().flatten().any(|n| n.strip_prefix('/').unwrap_or(n) == name)
}

/// Returns the memory usage without file caches that the kernel may drop, as `docker stats` computes it, for
/// cgroup v1 and v2.
pub(crate) fn memory_in_use(stats: &ContainerMemoryStats) -> Option<u64> {
    let detail = |key: &str| stats.stats.as_ref().and_then(|s| s.get(key).copied());
    let cache = detail("total_inactive_file").or_else(|| detail("inactive_file")).unwrap_or(0);
    Some(stats.usage?.saturating_sub(cache))
}

/// Converts an inspected container, or returns `None` if it lacks the cluster's labels.
pub(crate) fn container_from_inspect(found: &ContainerInspectResponse) -> Option<Container> {
    let config = found.config.as_ref()?;
    let state = found.state.as_ref()?;
    let labelled = container_from_labels(found.id.clone()?, config.labels.as_ref()?, phase(state))?;
    Some(Container {
        health: health(state),
        created: found.created.as_deref().map_or(0, unix_millis),
        started: state.started_at.as_deref().map_or(0, unix_millis),
        address: found.network_settings.as_ref().and_then(|s| address(s.networks.as_ref()?)),
        stop_grace_period: config
            .stop_timeout
            .and_then(|t| u64::try_from(t).ok())
            .map_or(DEFAULT_STOP_TIMEOUT, Duration::from_secs),
        failure_output: failed_check_output(state),
        ..labelled
    })
}

/// Converts a container from the list, which lacks the start time and other details.
fn container_from_summary(found: &ContainerSummary) -> Option<Container> {
    // For example "Up 3 minutes (healthy)" or "Exited (137) 2 hours ago".
    let status = found.status.as_deref().unwrap_or_default();
    let code = status.split_once('(').and_then(|(_, rest)| rest.split(')').next()?.parse().ok());
    let phase = match found.state {
        Some(ContainerSummaryStateEnum::CREATED) => ContainerState::Created,
        Some(ContainerSummaryStateEnum::DEAD | ContainerSummaryStateEnum::REMOVING) => {
            ContainerState::Dead
        }
        Some(ContainerSummaryStateEnum::EXITED) => {
            ContainerState::Exited { code: code.unwrap_or(-1), out_of_memory: false }
        }
        _ => ContainerState::Running,
    };
    let labelled = container_from_labels(found.id.clone()?, found.labels.as_ref()?, phase)?;
    let health = match status.rsplit_once('(').map(|(_, health)| health) {
        Some("health: starting)") => Health::Starting,
        Some("healthy)") => Health::Healthy,
        Some("unhealthy)") => Health::Unhealthy,
        _ => Health::Unchecked,
    };
    let created = found.created.and_then(|at| u64::try_from(at).ok()).unwrap_or(0) * 1000;
    let networks = found.network_settings.as_ref().and_then(|s| s.networks.as_ref());
    Some(Container { health, created, address: networks.and_then(address), ..labelled })
}

/// Creates a container record from its labels. Everything else has default values.
fn container_from_labels(
    id: String,
    labels: &UnorderedMap<String>,
    phase: ContainerState,
) -> Option<Container> {
    let label = |key: &str| labels.get(key).map(String::as_str);
    Some(Container {
        id: ContainerId(id),
        cluster: ClusterId(label(label::CLUSTER)?.to_owned()),
        task: label(label::TASK)?.parse().ok()?,
        project: label(label::PROJECT)?.parse().ok()?,
        pre_start_step: label(label::STEP).and_then(|text| text.parse().ok()),
        digest: label(label::DIGEST).unwrap_or_default().to_owned(),
        state: phase,
        health: Health::Unchecked,
        created: 0,
        started: 0,
        address: None,
        stop_grace_period: DEFAULT_STOP_TIMEOUT,
        failure_output: String::new(),
    })
}

fn phase(state: &EngineState) -> ContainerState {
    match state.status {
        Some(ContainerStateStatusEnum::CREATED) => ContainerState::Created,
        Some(ContainerStateStatusEnum::DEAD | ContainerStateStatusEnum::REMOVING) => {
            ContainerState::Dead
        }
        Some(ContainerStateStatusEnum::EXITED) => ContainerState::Exited {
            code: state.exit_code.unwrap_or(-1),
            out_of_memory: state.oom_killed == Some(true),
        },
        _ => ContainerState::Running,
    }
}

fn health(state: &EngineState) -> Health {
    match state.health.as_ref().and_then(|h| h.status) {
        Some(HealthStatusEnum::STARTING) => Health::Starting,
        Some(HealthStatusEnum::HEALTHY) => Health::Healthy,
        Some(HealthStatusEnum::UNHEALTHY) => Health::Unhealthy,
        _ => Health::Unchecked,
    }
}

/// Returns the end of the output of an unhealthy container's last health check, or the reason why it could
/// not run.
fn failed_check_output(state: &EngineState) -> String {
    let failed = state.health.as_ref().filter(|_| health(state) == Health::Unhealthy);
    let last = failed.and_then(|h| h.log.as_ref()?.last()?.output.as_deref()).unwrap_or_default();
    let end = last.len().saturating_sub(MAX_HOOK_OUTPUT_BYTES);
    String::from_utf8_lossy(&last.as_bytes()[end..]).into_owned()
}

/// Converts the engine's timestamps into milliseconds since the epoch. The year 1, which means "never",
/// becomes zero.
pub(crate) fn unix_millis(stamp: &str) -> u64 {
    let parsed = stamp.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_millisecond);
    u64::try_from(parsed).unwrap_or(0)
}

/// Returns the address on the project's network, which is the only network of a container.
fn address(networks: &UnorderedMap<EndpointSettings>) -> Option<IpAddr> {
    networks.values().find_map(|n| n.ip_address.as_deref()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(state: ContainerSummaryStateEnum, status: &str) -> ContainerSummary {
        let labels = [(label::CLUSTER, "c"), (label::TASK, "7-0"), (label::PROJECT, "shop")];
        ContainerSummary {
            id: Some("1f".to_owned()),
            labels: Some(labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into()),
            state: Some(state),
            status: Some(status.to_owned()),
            ..ContainerSummary::default()
        }
    }

    #[test]
    fn reads_state_and_labels_from_a_container_list() {
        use ContainerSummaryStateEnum::{CREATED, EXITED, RUNNING};
        let exited = |code| ContainerState::Exited { code, out_of_memory: false };
        for (state, status, phase, health) in [
            (RUNNING, "Up 3 minutes", ContainerState::Running, Health::Unchecked),
            (RUNNING, "Up 3 minutes (healthy)", ContainerState::Running, Health::Healthy),
            (RUNNING, "Up 3 minutes (unhealthy)", ContainerState::Running, Health::Unhealthy),
            (RUNNING, "Up 1 second (health: starting)", ContainerState::Running, Health::Starting),
            (RUNNING, "Up 3 minutes (Paused)", ContainerState::Running, Health::Unchecked),
            (EXITED, "Exited (137) 2 hours ago", exited(137), Health::Unchecked),
            (CREATED, "Created", ContainerState::Created, Health::Unchecked),
        ] {
            let parsed = container_from_summary(&summary(state, status)).expect(status);
            assert_eq!(
                (parsed.state, parsed.health, parsed.started),
                (phase, health, 0),
                "{status}"
            );
            assert_eq!((parsed.cluster.0.as_str(), parsed.task.index), ("c", 7));
        }
    }
}
