//! Commands about one volume, and the reasons for which they are refused.

use crate::{NodeId, NodeName, ServiceName, VolumeKey};
use serde::{Deserialize, Serialize};

/// A user creates, adopts or removes a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeVolume {
    /// The volume.
    pub volume: VolumeKey,
    /// The change.
    pub action: VolumeAction,
}

/// A change of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeAction {
    /// Chooses the home of a new, empty volume.
    Create {
        /// The home.
        node: NodeId,
    },
    /// Takes over a volume of a node's engine, with its data.
    Adopt {
        /// The node, which becomes the home.
        node: NodeId,
        /// The engine's name for the volume.
        engine_name: String,
        /// The project owns the volume, so `down --volumes` deletes it.
        owned: bool,
    },
    /// Gives up the data of a volume that is missing on its home. Its services start with an empty one.
    Recreate,
    /// Deletes a volume that no service mounts.
    Remove,
}

/// Why a command about a volume was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum VolumeRefusal {
    /// The cluster has no record of the volume.
    #[error("volume {0} not found; list the volumes with `clusterctl volume ls`")]
    NotFound(VolumeKey),
    /// The volume has a home with data.
    #[error(
        "volume {volume} already exists on {node}; to replace it, delete it first with `clusterctl volume rm {volume}`"
    )]
    AlreadyExists {
        /// The volume.
        volume: VolumeKey,
        /// Its home.
        node: NodeName,
    },
    /// A deployed service mounts the volume.
    #[error(
        "volume {volume} is mounted by service {service}; remove the service or the mount first, or the project with `clusterctl down --volumes`"
    )]
    Mounted {
        /// The volume.
        volume: VolumeKey,
        /// The service.
        service: ServiceName,
    },
    /// A replica that mounts the volume is starting or running.
    #[error(
        "volume {volume} is in use by a replica of {service}; stop it first with `clusterctl scale {}/{service}=0`",
        .volume.project
    )]
    InUse {
        /// The volume.
        volume: VolumeKey,
        /// The service.
        service: ServiceName,
    },
}
