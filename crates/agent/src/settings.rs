//! Timers and limits of the agent.

use model::Timers;
use std::time::Duration;

/// Timers and limits of the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How long a view counts as confirmed.
    pub view_ttl: Duration,
    /// After this time without a confirmed view, the agent restarts failed stateless tasks itself.
    pub isolation_timeout: Duration,
    /// Delay before the first retry of a failed action. Doubles with each consecutive failure.
    pub retry_delay: Duration,
    /// Upper limit of the retry delay.
    pub max_retry_delay: Duration,
    /// Consecutive failures after which the agent gives up preparing or starting a task.
    pub max_attempts: u32,
    /// Maximum number of concurrent image pulls.
    pub max_concurrent_pulls: usize,
    /// Maximum number of containers being created or started at once.
    pub max_concurrent_starts: usize,
    /// How long a replica that still receives traffic keeps running after a stop request, while not every
    /// node has applied the request. Longer than the TTL of DNS answers.
    pub drain_timeout: Duration,
    /// How long the first replica of a service may fail its health check while it fills its volume, for
    /// example when a database imports a dump.
    pub volume_init_timeout: Duration,
    /// Timeout of one `post_start` hook.
    pub hook_timeout: Duration,
    /// Minimum time that the process gets to stop after its `pre_stop` hooks.
    pub min_stop_grace: Duration,
    /// Delay before a failed startup health check is repeated. Doubles with each failure.
    pub startup_check_delay: Duration,
    /// Upper limit of that delay.
    pub max_startup_check_delay: Duration,
    /// Minimum interval between reports that only change the memory usage.
    pub memory_report_interval: Duration,
    /// Delay before a lost report is sent again.
    pub report_retry_delay: Duration,
    /// A report without an answer counts as lost after this time.
    pub report_timeout: Duration,
    /// How often the agent polls an engine that does not respond.
    pub engine_poll_interval: Duration,
    /// Upper limit of the delay between restarts in place.
    pub max_restart_delay: Duration,
    /// How long after its start the agent assumes that the engine may still process requests of the previous
    /// daemon.
    pub stale_request_period: Duration,
    /// Directories of the secrets and configs that are mounted into containers.
    pub directories: ContentDirectories,
}

/// Directories of the files that are mounted into containers. Those of secrets and configs have one
/// subdirectory per task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContentDirectories {
    /// Secrets: an absolute path, in memory.
    pub secrets: String,
    /// Configs, and files of projects that no container can write to: an absolute path.
    pub configs: String,
    /// Files of projects that containers can write to: an absolute path, with one subdirectory per project
    /// and volume.
    pub working_copies: String,
}

impl From<&Timers> for Settings {
    fn from(timers: &Timers) -> Self {
        Self {
            view_ttl: timers.suspect_timeout,
            isolation_timeout: timers.isolation_timeout,
            retry_delay: Duration::from_secs(1),
            max_retry_delay: Duration::from_secs(30),
            max_attempts: 5,
            volume_init_timeout: Duration::from_secs(3_600),
            max_concurrent_pulls: 2,
            max_concurrent_starts: 16,
            drain_timeout: 3 * timers.beat_interval,
            hook_timeout: Duration::from_secs(3600),
            min_stop_grace: Duration::from_secs(1),
            startup_check_delay: Duration::from_millis(250),
            max_startup_check_delay: Duration::from_secs(5),
            memory_report_interval: Duration::from_secs(30),
            report_retry_delay: Duration::from_millis(500),
            report_timeout: Duration::from_secs(5),
            engine_poll_interval: Duration::from_secs(2),
            max_restart_delay: Duration::from_secs(300),
            stale_request_period: Duration::from_secs(10),
            directories: ContentDirectories::default(),
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self::from(&Timers::LAN)
    }
}
