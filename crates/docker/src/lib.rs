//! The container runtime, through the API of Docker Engine 20.10 or newer: executes the agent's actions,
//! reports containers and their events, and streams logs, commands and images.
//!
//! This crate makes no decisions. An [`agent::Action`] contains everything that a call needs, and errors
//! become results that say whether a retry can help. Every call has a timeout, so an engine that hangs does
//! not block the daemon. Containers, networks and volumes without the cluster's label are never changed.
//!
//! Start with [`Engine`], then read `execute.rs` for the actions, `containers/inspect.rs` for the state of
//! containers, and `events.rs`.

mod bind_mounts;
mod containers;
mod engine;
mod error;
mod events;
mod execute;
mod host_info;
mod image_store;
mod images;
mod networks;
mod registry_login;
mod volume_list;
mod volumes;

pub use bind_mounts::ForeignMount;
pub use containers::attach::AttachedContainer;
pub use containers::exec::{Exec, ExecOutput, ExecRequest};
pub use containers::logs::{LogLine, LogRequest, LogSource};
pub use containers::stats::{ResourceUsage, host_usage};
pub use engine::Engine;
pub use error::EngineError;
pub use events::ContainerEvent;
pub use host_info::EngineInfo;
pub use images::ResolvedImage;
pub use volume_list::{EngineVolume, VolumeOwner};

/// The API client uses `HashMap` in its types.
#[expect(clippy::disallowed_types, reason = "values from these maps are sorted before use")]
type UnorderedMap<V> = std::collections::HashMap<String, V>;
