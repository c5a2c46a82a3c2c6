//! Actions for the container engine, as plain data. An action contains every name and number, so whoever
//! executes it has nothing to decide.

use crate::{ContainerId, HookStage};
use model::{
    ClusterId, ContentId, Hook, Logging, MountOptions, Port, ProjectName, RegistryLogin,
    ServiceSpec, SharedResource, Subnet, TaskId, VolumeKey, VolumeName, VolumeSpec,
};
use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// An action for the container engine.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Pull an image from its registry.
    Pull {
        /// The task that needs it.
        task: TaskId,
        /// The image reference.
        image: String,
        /// Login for the registry.
        login: Option<RegistryLogin>,
    },
    /// Create a container with the network and volumes it needs. If a container of the same name and task
    /// exists, that one is returned.
    Create(Box<ContainerConfig>),
    /// Start a container.
    Start {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
    },
    /// Inspect a container.
    Inspect {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
    },
    /// Prepare a command inside a container without running it.
    PrepareHook {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
        /// When it is run.
        stage: HookStage,
        /// The command.
        hook: Arc<Hook>,
    },
    /// Run a prepared command, or wait for it if it is already running. It runs only once, however often this
    /// is requested.
    RunHook {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
        /// When it is run.
        stage: HookStage,
        /// The engine's exec id of the prepared command.
        exec: String,
        /// Timeout.
        timeout: Duration,
    },
    /// Run the health check of a container once, like the engine does.
    CheckHealth {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
    },
    /// Stop a container: wait until it has no open connections, send its stop signal, and kill it after the
    /// grace period.
    Stop {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
        /// How long open connections may delay the stop. Part of the grace period.
        drain_timeout: Duration,
        /// Time until the container is killed.
        grace_period: Duration,
    },
    /// Kill a container's process.
    Kill {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
    },
    /// Remove a stopped container and its anonymous volumes.
    Remove {
        /// The task.
        task: TaskId,
        /// The container.
        container: ContainerId,
    },
    /// Remove a volume with its data, if it belongs to this cluster.
    RemoveVolume {
        /// The volume.
        volume: VolumeKey,
        /// The engine's name for an adopted volume. For others the default name; they are found by their labels.
        name: String,
        /// The volume was adopted, so it lacks the cluster's labels.
        is_adopted: bool,
        /// The cluster that must own it.
        cluster: ClusterId,
    },
    /// Remove a project's networks, if they belong to this cluster.
    RemoveNetworks {
        /// The project.
        project: ProjectName,
        /// The cluster that must own them.
        cluster: ClusterId,
    },
}

/// The object that an action works on. At most one action per target runs at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActionTarget {
    /// A task and its container.
    Task(TaskId),
    /// A command inside a task's container.
    Hook(TaskId),
    /// The health check of a task's container.
    HealthCheck(TaskId),
    /// A volume.
    Volume(VolumeKey),
    /// A project's networks.
    Networks(ProjectName),
}

/// An action without its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActionKind {
    /// [`Action::Pull`]
    Pull,
    /// [`Action::ContainerConfig`]
    Create,
    /// [`Action::Start`]
    Start,
    /// [`Action::Inspect`]
    Inspect,
    /// [`Action::PrepareHook`]
    PrepareHook,
    /// [`Action::RunHook`]
    RunHook,
    /// [`Action::CheckHealth`]
    CheckHealth,
    /// [`Action::Stop`]
    Stop,
    /// [`Action::Kill`]
    Kill,
    /// [`Action::Remove`]
    Remove,
    /// [`Action::RemoveVolume`]
    RemoveVolume,
    /// [`Action::RemoveNetworks`]
    RemoveNetworks,
}

impl Action {
    /// Returns the object that the action works on.
    pub fn target(&self) -> ActionTarget {
        match self {
            Self::Create(create) => ActionTarget::Task(create.task),
            Self::Pull { task, .. }
            | Self::Start { task, .. }
            | Self::Inspect { task, .. }
            | Self::Stop { task, .. }
            | Self::Kill { task, .. }
            | Self::Remove { task, .. } => ActionTarget::Task(*task),
            Self::PrepareHook { task, .. } | Self::RunHook { task, .. } => {
                ActionTarget::Hook(*task)
            }
            Self::CheckHealth { task, .. } => ActionTarget::HealthCheck(*task),
            Self::RemoveVolume { volume, .. } => ActionTarget::Volume(volume.clone()),
            Self::RemoveNetworks { project, .. } => ActionTarget::Networks(project.clone()),
        }
    }

    /// Returns the kind of the action.
    pub fn kind(&self) -> ActionKind {
        match self {
            Self::Pull { .. } => ActionKind::Pull,
            Self::Create(_) => ActionKind::Create,
            Self::Start { .. } => ActionKind::Start,
            Self::Inspect { .. } => ActionKind::Inspect,
            Self::PrepareHook { .. } => ActionKind::PrepareHook,
            Self::RunHook { .. } => ActionKind::RunHook,
            Self::CheckHealth { .. } => ActionKind::CheckHealth,
            Self::Stop { .. } => ActionKind::Stop,
            Self::Kill { .. } => ActionKind::Kill,
            Self::Remove { .. } => ActionKind::Remove,
            Self::RemoveVolume { .. } => ActionKind::RemoveVolume,
            Self::RemoveNetworks { .. } => ActionKind::RemoveNetworks,
        }
    }

    /// Returns when the hook runs, if the action is about one.
    pub(crate) fn stage(&self) -> Option<HookStage> {
        match self {
            Self::PrepareHook { stage, .. } | Self::RunHook { stage, .. } => Some(*stage),
            _ => None,
        }
    }

    /// Returns the container that the action works on, if it exists already.
    pub fn container(&self) -> Option<&ContainerId> {
        match self {
            Self::Start { container, .. }
            | Self::Inspect { container, .. }
            | Self::PrepareHook { container, .. }
            | Self::RunHook { container, .. }
            | Self::CheckHealth { container, .. }
            | Self::Stop { container, .. }
            | Self::Kill { container, .. }
            | Self::Remove { container, .. } => Some(container),
            _ => None,
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pull { task, image, .. } => write!(f, "pull {image} for task {task}"),
            Self::Create(create) => write!(f, "create {}", create.name),
            Self::Start { task, .. } => write!(f, "start the container of task {task}"),
            Self::Inspect { task, .. } => write!(f, "inspect the container of task {task}"),
            Self::PrepareHook { task, stage, .. } => {
                write!(f, "prepare {stage} of task {task}")
            }
            Self::RunHook { task, stage, .. } => write!(f, "run {stage} of task {task}"),
            Self::CheckHealth { task, .. } => write!(f, "check the health of task {task}"),
            Self::Stop { task, .. } => write!(f, "stop the container of task {task}"),
            Self::Kill { task, .. } => write!(f, "kill the container of task {task}"),
            Self::Remove { task, .. } => write!(f, "remove the container of task {task}"),
            Self::RemoveVolume { name, .. } => write!(f, "remove volume {name}"),
            Self::RemoveNetworks { project, .. } => write!(f, "remove networks of {project}"),
        }
    }
}

/// Configuration of a container to create. Its `Debug` form omits the environment.
#[derive(Clone, PartialEq, Eq)]
pub struct ContainerConfig {
    /// The task that the container belongs to.
    pub task: TaskId,
    /// Number of the `pre_start` step that the container runs. `None` for the task's own container.
    pub pre_start_step: Option<usize>,
    /// Name of the container.
    pub name: String,
    /// The image: a digest or id if it was resolved, otherwise as written in the Compose file.
    pub image: String,
    /// Host name inside the container.
    pub hostname: String,
    /// Environment variables. Those of the Compose file override the defaults.
    pub environment: BTreeMap<String, String>,
    /// Labels. This product's labels override the user's.
    pub labels: BTreeMap<String, String>,
    /// Containers whose namespaces or volumes it shares.
    pub shared_containers: Vec<ContainerShare>,
    /// Its network, unless it shares another container's.
    pub network: ContainerNetwork,
    /// Mounts, in the order of the Compose file.
    pub mounts: Vec<ContainerMount>,
    /// Sources of bind mounts that the engine creates if they are missing.
    pub folders_to_create: Vec<String>,
    /// Secrets and configs. They must exist on the node before the container is created, and are mounted
    /// read-only.
    pub files: Vec<ContentFile>,
    /// Ports to bind on this node. Ports served by the ingress are not included.
    pub ports: Vec<Port>,
    /// Grace period for stopping the container.
    pub stop_grace_period: Duration,
    /// Where the container's output goes.
    pub logging: ContainerLogging,
    /// The service spec. Settings that the engine takes unchanged are read from here, such as the command,
    /// the user, the health check and the resource limits.
    pub spec: Arc<ServiceSpec>,
}

/// The log driver of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerLogging {
    /// As set in the Compose file.
    Configured(Logging),
    /// The default driver of the node's engine, with the engine's options.
    EngineDefault {
        /// Options that take precedence if that driver is `json-file`.
        json_file_options: BTreeMap<String, String>,
    },
}

impl fmt::Debug for ContainerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Create")
            .field("task", &self.task)
            .field("name", &self.name)
            .field("image", &self.image)
            .finish_non_exhaustive()
    }
}

/// A resource shared with another container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerShare {
    /// The shared resource.
    pub part: SharedResource,
    /// The container that owns it.
    pub container: ContainerId,
}

/// The engine network of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerNetwork {
    /// The engine's name for the network. A missing network is created as a bridge.
    pub name: String,
    /// Labels of the network.
    pub labels: BTreeMap<String, String>,
    /// DNS names that the engine answers for the container. Empty with a mesh, which has its own DNS.
    pub aliases: Vec<String>,
    /// The container's address in the mesh. `None` leaves the address to the engine.
    pub mesh_endpoint: Option<MeshEndpoint>,
}

/// The address of a container in the mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshEndpoint {
    /// The network's subnet on this node. The node is its gateway and DNS server.
    pub subnet: Subnet,
    /// Name of the bridge device.
    pub bridge: String,
    /// The container's address.
    pub address: Ipv4Addr,
    /// MTU in bytes. `None` means the engine's default.
    pub mtu: Option<u32>,
}

/// A secret or config that is mounted into a container as a file, or a bundle that is mounted as the file or
/// folder that it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContentFile {
    /// Path on this node.
    pub path: String,
    /// The content of the file.
    pub content: ContentId,
    /// Path inside the container.
    pub target: String,
    /// User id of the owner. The files of a bundle have their own owners and permissions.
    pub uid: u32,
    /// Group id of the owner.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
    /// Set if `path` is a volume that starts as a copy of the content.
    pub working_copy: Option<WorkingCopyMount>,
}

/// How a container mounts files of its project that containers can write to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkingCopyMount {
    /// Path below the volume's file or folder; empty for all of it.
    pub subpath: String,
    /// The container can only read the files.
    pub read_only: bool,
    /// The volume holds data. If it is missing, the container must not be created.
    pub must_exist: bool,
}

/// A mount of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerMount {
    /// The mounted volume or directory.
    pub source: ContainerMountSource,
    /// Path inside the container.
    pub target: String,
    /// The mount is read-only.
    pub read_only: bool,
    /// Further mount options.
    pub options: MountOptions,
}

/// The source of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerMountSource {
    /// A named volume.
    Volume {
        /// Name of the volume in the Compose file.
        volume: VolumeName,
        /// The engine's name for it.
        name: String,
        /// How to create it.
        spec: VolumeSpec,
        /// Labels of the volume. This product's labels override the user's.
        labels: BTreeMap<String, String>,
        /// The volume holds data or is managed by the user. If it is missing, the container must not be
        /// created.
        must_exist: bool,
    },
    /// An anonymous volume, removed with the container.
    Anonymous,
    /// A path on the host, which must exist.
    Bind {
        /// The path.
        path: String,
    },
    /// A file system in memory.
    Tmpfs {
        /// Size in bytes. `None` means the engine's default.
        size: Option<u64>,
    },
}
