//! How a container is created: image, command, mounts, files and health check.

use crate::{ContentMount, EngineOptions, Hooks, VolumeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How a container is made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The image.
    pub image: Image,
    /// Replaces the image's command.
    pub command: Option<Vec<String>>,
    /// Replaces the image's entry point.
    pub entrypoint: Option<Vec<String>>,
    /// Environment variables. Values may be confidential: they are never displayed or logged.
    pub environment: BTreeMap<String, String>,
    /// Labels on the container.
    pub labels: BTreeMap<String, String>,
    /// User and group, in the engine's notation.
    pub user: Option<String>,
    /// Working directory.
    pub working_dir: Option<String>,
    /// Host name; the replica's name by default.
    pub hostname: Option<String>,
    /// Mounts, in the order of the Compose file.
    pub mounts: Vec<Mount>,
    /// Secrets and configs that are mounted as files, in the order of the Compose file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<ContentMount>,
    /// Health check; `None` keeps the image's.
    pub healthcheck: Option<HealthCheck>,
    /// Signal that asks it to stop; the image's by default.
    pub stop_signal: Option<String>,
    /// Time between the stop signal and SIGKILL.
    #[serde(rename = "stop_grace")]
    pub stop_grace_period: Option<Duration>,
    /// Run an init process as PID 1.
    pub init: Option<bool>,
    /// Allocate a terminal.
    pub tty: bool,
    /// Keep standard input open.
    pub stdin_open: bool,
    /// Extra `/etc/hosts` lines, `name:address`.
    pub extra_hosts: Vec<String>,
    /// Log driver and its options; the engine's default if `None`.
    pub logging: Option<Logging>,
    /// Options that are passed to the container engine unchanged.
    #[serde(default, skip_serializing_if = "EngineOptions::is_default")]
    #[serde(rename = "engine")]
    pub engine_options: EngineOptions,
    /// Commands that run before the start, after it, and before the stop.
    #[serde(default, skip_serializing_if = "Hooks::is_default")]
    pub hooks: Hooks,
}

/// Log driver of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    /// Driver name.
    pub driver: String,
    /// Driver options.
    pub options: BTreeMap<String, String>,
}

/// An image reference, and the digest to which the deploy resolved it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// As written in the Compose file.
    pub reference: String,
    /// `repository@sha256:...`, or an image ID (`sha256:...`) if the image is not in a registry.
    pub resolved: Option<String>,
    /// When to pull it.
    pub pull: PullPolicy,
}

/// When a node pulls an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PullPolicy {
    /// If the node does not have it.
    #[default]
    Missing,
    /// Before each start.
    Always,
    /// Never: the task fails if the node does not have it.
    Never,
}

/// A mount of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The mounted volume or path.
    pub source: MountSource,
    /// Absolute path inside the container.
    pub target: String,
    /// Mounted read-only.
    pub read_only: bool,
    /// Options for the kind of source.
    #[serde(default, skip_serializing_if = "MountOptions::is_default")]
    pub options: MountOptions,
}

/// Options of a mount. Each applies to one kind of source only.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MountOptions {
    /// Binds: mount propagation, `rprivate` by default.
    pub propagation: Option<String>,
    /// Binds: exclude mounts below the path.
    pub not_recursive: bool,
    /// Binds: the `SELinux` label that the engine gives the path, on hosts with `SELinux`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selinux: Option<SelinuxLabel>,
    /// Volumes: do not copy the image's files into a new volume.
    pub no_copy: bool,
    /// Volumes: mount only this directory of the volume.
    pub subpath: Option<String>,
    /// tmpfs: mount options, such as `noexec` or `mode=1777`.
    pub tmpfs: Vec<String>,
}

impl MountOptions {
    /// Whether no option is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Which containers may use a path after the engine has labelled it for `SELinux`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SelinuxLabel {
    /// All containers.
    Shared,
    /// Only the container that mounts it.
    Private,
}

impl SelinuxLabel {
    /// Returns the mount option: `z` or `Z`.
    pub fn as_option(self) -> &'static str {
        match self {
            Self::Shared => "z",
            Self::Private => "Z",
        }
    }
}

/// Source of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountSource {
    /// A named volume of the project.
    Volume(VolumeName),
    /// An anonymous volume, deleted with the container.
    Anonymous,
    /// A path on the host.
    Bind(String),
    /// A file system in memory.
    Tmpfs {
        /// Size in bytes; the engine's default if `None`.
        size: Option<u64>,
    },
}

/// A container's health check, executed by the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// In the engine's notation: `["NONE"]`, `["CMD", ...]` or `["CMD-SHELL", "..."]`; empty for the image's
    /// test.
    pub test: Vec<String>,
    /// Time between two checks.
    pub interval: Option<Duration>,
    /// Timeout of a check.
    pub timeout: Option<Duration>,
    /// Consecutive failures after which the container is unhealthy.
    pub retries: Option<u32>,
    /// Period after the start in which failures do not count.
    pub start_period: Option<Duration>,
    /// Time between two checks during the start period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_interval: Option<Duration>,
}

impl HealthCheck {
    /// Disables the health check, including the image's.
    pub fn none() -> Self {
        Self { test: vec!["NONE".to_owned()], ..Self::default() }
    }
}
