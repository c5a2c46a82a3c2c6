//! Volumes for people: `clusterctl volume`, and the checks that keep a deployment with its data.
//!
//! The state records the home of each volume. What a node really holds is known to its engine only, so this module asks
//! the nodes ([`Inventory`]) and compares.

pub(super) mod change;
pub(super) mod deploy;
pub(super) mod list;
#[cfg(test)]
mod tests;

use crate::node::NodeContext;
use api::v1::{self, containers_client::ContainersClient, found_volume::Owner};
use futures::future::join_all;
use model::{NodeId, Readiness, State, Volume, VolumeKey, VolumeSpec};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for asking one node.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The volumes of each node that answered.
#[derive(Debug, Default)]
struct Inventory(BTreeMap<NodeId, Vec<v1::FoundVolume>>);

impl Inventory {
    /// Asks all ready nodes. With `measure`, they add the sizes.
    async fn collect(node: &NodeContext, state: &State, measure: bool) -> Self {
        let ready = state.nodes.values().filter(|n| n.readiness == Readiness::Ready);
        let asked = ready.map(|n| {
            let mut client =
                ContainersClient::new(node.dialer.shared_channel(n.id, n.control_address()));
            async move {
                let call = client.volumes(v1::VolumesRequest { measure });
                let reply = tokio::time::timeout(QUERY_TIMEOUT, call).await.ok()?.ok()?;
                Some((n.id, reply.into_inner().volumes))
            }
        });
        Self(join_all(asked).await.into_iter().flatten().collect())
    }

    /// All volumes with their nodes.
    fn all(&self) -> impl Iterator<Item = (NodeId, &v1::FoundVolume)> {
        self.0.iter().flat_map(|(node, volumes)| volumes.iter().map(|volume| (*node, volume)))
    }

    /// The copy that counts: the one on the volume's home.
    fn current_copy(&self, state: &State, volume: &Volume) -> Option<&v1::FoundVolume> {
        self.0.get(&volume.home)?.iter().find(|found| is_copy_of(state, volume, found))
    }

    /// Whether the home answered, and lacks a volume that held data.
    fn is_missing(&self, state: &State, volume: &Volume) -> bool {
        // Nodes do not list folders that are used in place.
        let is_listed = volume.folder.as_ref().is_none_or(|folder| folder.host_path.is_none());
        let is_expected = is_listed && volume.has_data_on(volume.home) && !volume.pending_deletion;
        is_expected
            && self.0.contains_key(&volume.home)
            && self.current_copy(state, volume).is_none()
    }
}

/// Project and name of a node's volume, according to its labels.
fn key_of(found: &v1::FoundVolume) -> Option<VolumeKey> {
    Some(VolumeKey { project: found.project.parse().ok()?, volume: found.name.parse().ok()? })
}

/// The engine's name for a volume that the cluster did not adopt.
fn engine_name(key: &VolumeKey, spec: Option<&VolumeSpec>) -> String {
    spec.and_then(|spec| spec.name.clone()).unwrap_or_else(|| key.to_string())
}

/// Whether a container on the home of `volume` would mount `found`.
fn is_copy_of(state: &State, volume: &Volume, found: &v1::FoundVolume) -> bool {
    if let Some(name) = volume.adopted_name() {
        return found.engine_name == name;
    }
    let has_key = key_of(found).is_some_and(|key| key == volume.key);
    match found.owner() {
        Owner::Folder => has_key,
        Owner::Cluster if has_key => {
            volume.id().is_none_or(|id| found.id == Some(id)) || !is_plain(found)
        }
        _ => found.engine_name == engine_name(&volume.key, state.declared_volume(&volume.key)),
    }
}

/// Whether the data is in the engine's own folder, and not on a share.
fn is_plain(found: &v1::FoundVolume) -> bool {
    found.driver == "local" && found.options.is_empty()
}
