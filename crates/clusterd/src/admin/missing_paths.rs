//! Writable bind mounts of absolute paths that no node has. The cluster creates such a folder as Docker Compose does,
//! but on one node only, and keeps its services there.

use crate::node::NodeContext;
use api::v1::{self, containers_client::ContainersClient};
use futures::future::join_all;
use model::{
    HostFolder, Mount, MountSource, NodeId, ProjectSpec, Readiness, ServiceSpec, State, VolumeKey,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for asking one node.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the nodes that are not lost about paths. Nodes that do not answer are missing in the result.
pub(super) async fn ask_nodes(
    node: &NodeContext,
    state: &State,
    paths: Vec<String>,
) -> BTreeMap<NodeId, v1::PathsReply> {
    let reachable = state.nodes.values().filter(|n| n.readiness != Readiness::Lost);
    let asked = reachable.filter(|_| !paths.is_empty()).map(|n| {
        let mut client =
            ContainersClient::new(node.dialer.shared_channel(n.id, n.control_address()));
        let request = v1::PathsRequest { paths: paths.clone() };
        async move {
            let reply = tokio::time::timeout(QUERY_TIMEOUT, client.paths(request)).await;
            Some((n.id, reply.ok()?.ok()?.into_inner()))
        }
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Returns the paths that may have to be created: the client lacks them, and the project has not mounted them yet.
pub(super) fn candidates(
    state: &State,
    spec: &ProjectSpec,
    missing_on_client: &[String],
) -> Vec<String> {
    let deployed = state.services.values().filter(|service| service.project == spec.name);
    let has_run = |service: &&model::Service| {
        service.scale == 0 || state.tasks_of(service.id).any(|task| task.running_since.is_some())
    };
    let in_use: BTreeSet<&str> = deployed
        .filter(has_run)
        .flat_map(|service| binds(service.spec()))
        .map(|(path, _)| path)
        .collect();
    let written = replicated(spec).flat_map(binds).filter(|(_, mount)| !mount.read_only);
    let is_new = |path: &&str| {
        missing_on_client.iter().any(|missing| missing == path)
            && !in_use.contains(path)
            && compose::is_ordinary_host_path(path)
            && !is_recorded(state, spec, path)
    };
    written.map(|(path, _)| path).filter(is_new).map(str::to_owned).collect()
}

/// Ties services to the folders that the cluster has created, or must create because every node lacks them.
pub(super) fn add_host_folders(
    state: &State,
    spec: &mut ProjectSpec,
    candidates: &[String],
    answers: &BTreeMap<NodeId, v1::PathsReply>,
    remarks: &mut Vec<String>,
) {
    let lacks =
        |node: &NodeId, path: &String| answers.get(node).is_some_and(|a| a.missing.contains(path));
    let is_missing = |path: &&String| state.nodes.keys().all(|node| lacks(node, path));
    let mut paths: BTreeSet<String> = candidates.iter().filter(is_missing).cloned().collect();
    remarks.extend(paths.iter().map(|path| {
        format!(
            "{path} exists on no node: it is created empty on one node, where its services then run"
        )
    }));
    let mounted = replicated(spec).flat_map(binds).map(|(path, _)| path);
    paths.extend(mounted.filter(|path| is_recorded(state, spec, path)).map(str::to_owned));
    for service in spec.services.values_mut().filter(|service| !service.mode.is_global()) {
        let mounts = binds(service).filter(|(path, _)| paths.contains(*path));
        let folders = mounts.map(|(path, mount)| HostFolder {
            volume: compose::folder_volume(path),
            path: path.to_owned(),
            host_path: path.to_owned(),
            node: None,
            read_only: mount.read_only,
        });
        for folder in folders.collect::<Vec<_>>() {
            spec.volumes.entry(folder.volume.clone()).or_default();
            Arc::make_mut(service).host_folders.push(folder);
        }
    }
}

/// Whether an earlier deployment has decided to create the folder.
fn is_recorded(state: &State, spec: &ProjectSpec, path: &str) -> bool {
    let key = VolumeKey { project: spec.name.clone(), volume: compose::folder_volume(path) };
    state
        .volumes
        .get(&key)
        .is_some_and(|volume| volume.folder.is_some() && !volume.pending_deletion)
}

fn replicated(spec: &ProjectSpec) -> impl Iterator<Item = &ServiceSpec> {
    spec.services.values().map(Arc::as_ref).filter(|service| !service.mode.is_global())
}

/// Returns the bind mounts of a service with their sources.
pub(super) fn binds(service: &ServiceSpec) -> impl Iterator<Item = (&str, &Mount)> {
    service.container.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Bind(path) => Some((path.as_str(), mount)),
        _ => None,
    })
}
