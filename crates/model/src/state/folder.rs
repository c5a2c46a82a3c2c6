//! Volumes that are files or folders which the Compose file names by a path.
//!
//! A *working copy* starts as a copy of a bundle, on the volume's home. Once a container there is ready and has changed
//! nothing, the volume is *portable*: any node may make its own copy. The first copy that a container changes becomes
//! the home. A *host folder* is never copied: it stays at its path on its home.

use crate::{NodeId, Service, State, Task, Volume, VolumeKey, VolumeName, WorkingCopy};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

/// The part of a volume's record that concerns a file or folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Folder {
    /// Its path in the Compose file, such as `./data`.
    pub path: String,
    /// Its absolute path on the home, if it is a host folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_path: Option<String>,
    /// A container became ready without changing the files, so other nodes may have copies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_copies: bool,
    /// The nodes whose copies containers have changed.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub changed_copies: OrdMap<NodeId, CopyState>,
}

/// How a working copy differs from its bundle. The recorded state of the home's copy only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CopyState {
    /// It has exactly the shipped files.
    Unchanged,
    /// Containers have added files. Deployments still update the shipped ones.
    Extended,
    /// Containers have changed or removed a shipped file, or added a file that a later bundle has too. Deployments no
    /// longer update the copy.
    Modified,
}

/// A file or folder of one node that a service mounts with a bind mount, and that ties the service to that node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostFolder {
    /// The volume that records its home.
    pub volume: VolumeName,
    /// Its path in the Compose file.
    pub path: String,
    /// Its absolute path on the node.
    pub host_path: String,
    /// The node that has it; `None` if the cluster chooses a node and creates the folder there.
    pub node: Option<NodeId>,
    /// The service can only read it.
    pub read_only: bool,
}

/// A working copy that a node must compare with its bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedCopy {
    /// The volume.
    pub volume: VolumeKey,
    /// The recorded state of the node's copy. The node reports a later one.
    pub state: CopyState,
    /// A container that can write to the copy is ready, so the node also reports that the copy is unchanged.
    pub awaits_confirmation: bool,
    /// The copy is changed but not the home. The node reports it as unchanged once a user has deleted it.
    pub is_diverged: bool,
}

/// A node's report about its working copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// The node, taken from its client certificate.
    pub node: NodeId,
    /// The state of each copy.
    pub copies: Vec<(VolumeKey, CopyState)>,
}

impl Volume {
    /// Whether any node may run its services, because no container has changed its files.
    pub fn is_portable(&self) -> bool {
        self.allows_copies() && self.changed_copies().next().is_none() && !self.pending_deletion
    }

    /// Whether nodes other than the home may have copies, changed or not.
    pub fn allows_copies(&self) -> bool {
        self.folder.as_ref().is_some_and(|folder| folder.allows_copies)
    }

    /// Whether it is a working copy that is neither confirmed as unchanged nor known to be changed.
    pub fn is_unconfirmed_copy(&self) -> bool {
        self.is_working_copy() && !self.allows_copies() && self.changed_copies().next().is_none()
    }

    /// The recorded state of a node's copy.
    pub fn copy_state(&self, node: NodeId) -> CopyState {
        let changed = self.folder.as_ref().and_then(|folder| folder.changed_copies.get(&node));
        changed.copied().unwrap_or(CopyState::Unchanged)
    }

    /// The nodes whose copies containers have changed.
    pub fn changed_copies(&self) -> impl Iterator<Item = NodeId> {
        self.folder.iter().flat_map(|folder| folder.changed_copies.keys().copied())
    }

    /// Whether a node has data of the volume that exists nowhere else.
    pub fn has_data_on(&self, node: NodeId) -> bool {
        self.home == node && self.may_hold_data && !self.is_portable()
            || self.copy_state(node) != CopyState::Unchanged
    }

    /// Whether it is a working copy of which the node may have a copy.
    pub(crate) fn has_copy_on(&self, node: NodeId) -> bool {
        let is_there = self.home == node || self.other_nodes.contains(&node);
        is_there && self.is_working_copy() && !self.pending_deletion
    }

    fn is_working_copy(&self) -> bool {
        self.folder.as_ref().is_some_and(|folder| folder.host_path.is_none())
    }
}

impl Folder {
    /// The record after nodes got new IDs. Nodes without a new ID have left.
    pub(crate) fn with_nodes(&self, new_id: impl Fn(NodeId) -> Option<NodeId>) -> Self {
        let copies = self.changed_copies.iter();
        let changed_copies = copies.filter_map(|(node, state)| Some((new_id(*node)?, *state)));
        Self { changed_copies: changed_copies.collect(), ..self.clone() }
    }
}

impl State {
    /// The record of a volume of the service's project.
    pub fn volume_of(&self, service: &Service, volume: &VolumeName) -> Option<&Volume> {
        self.volumes.get(&VolumeKey { project: service.project.clone(), volume: volume.clone() })
    }

    /// The working copies that a node must compare with their bundles.
    pub(crate) fn watched_copies(&self, node: NodeId) -> Vec<WatchedCopy> {
        let copies = self.volumes.values().filter(|volume| volume.has_copy_on(node));
        let watched = copies.map(|volume| WatchedCopy {
            volume: volume.key.clone(),
            state: volume.copy_state(node),
            awaits_confirmation: self.awaits_confirmation(volume, node),
            is_diverged: volume.home != node && volume.copy_state(node) != CopyState::Unchanged,
        });
        watched.filter(|copy| copy.state != CopyState::Modified || copy.is_diverged).collect()
    }

    /// Whether the volume becomes portable if the node finds its copy unchanged.
    pub(crate) fn awaits_confirmation(&self, volume: &Volume, node: NodeId) -> bool {
        let is_ready_writer = |task: &Task| {
            let service = self.service_of(task);
            let writes = |copy: &WorkingCopy| {
                copy.volume == volume.key.volume && !copy.read_only && !copy.is_data
            };
            (task.is_serving() || task.is_completed())
                && service.project == volume.key.project
                && service.spec_at(task.generation).working_copies().any(writes)
        };
        volume.is_unconfirmed_copy() && self.tasks_on(node).any(is_ready_writer)
    }
}
