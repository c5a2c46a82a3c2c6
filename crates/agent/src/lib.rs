//! Decides what a node does next: takes the node's assignments and the containers observed on it, and returns
//! actions for the container engine and reports for the leader.
//!
//! [`Agent`] is a plain value without side effects. Its driver passes in the time and an [`Input`], and
//! receives [`Output`]s. The daemon executes each [`Action`] with the container engine and returns an
//! [`ActionResult`]; the simulator does the same with a simulated engine. This crate reads no clock, touches
//! no file, and knows neither Docker nor the network.
//!
//! Begin with [`Input`] (everything that can happen), then [`Output`] and [`Action`] (everything that can
//! follow), then `agent.rs`. `task.rs` contains the lifecycle of one task; `container_config.rs` turns an
//! assignment into a container.

mod action;
mod action_results;
mod agent;
mod container;
mod container_config;
mod exit_watch;
mod failure_output;
mod hooks;
mod input;
mod inventory;
mod output;
mod pre_start;
mod reconcile;
mod reports;
mod settings;
mod snapshot;
mod startup_checks;
mod task;
mod template;

pub use action::{
    Action, ActionKind, ActionTarget, ContainerConfig, ContainerLogging, ContainerMount,
    ContainerMountSource, ContainerNetwork, ContainerShare, ContentFile, MeshEndpoint,
    WorkingCopyMount,
};
pub use agent::Agent;
pub use container::{Container, ContainerId, ContainerState, Health};
pub use container_config::{container_config, label, volume_name};
pub use hooks::{HookProgress, HookStage};
pub use input::{ActionResult, ContainerList, Input};
pub use output::{Event, Output};
pub use settings::{ContentDirectories, Settings};
pub use snapshot::Snapshot;
