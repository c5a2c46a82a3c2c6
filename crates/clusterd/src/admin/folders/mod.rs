//! Decides for each file or folder beside the Compose file whether a deployment ships it, keeps the deployed version,
//! or uses it in place on a node.

#[cfg(test)]
mod tests;

use crate::admin::missing_paths::binds;
use api::v1::{self, mounted_source::Kind};
use model::{
    ContentKey, ContentKind, ContentMount, ContentSource, CopyState, HostFolder, Mount,
    MountOptions, MountSource, NodeId, ProjectSpec, ServiceName, ServiceSpec, State, Volume,
    VolumeKey,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What becomes of the source of a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Handling {
    /// The client sends its files.
    Ship {
        /// A working copy of it is never portable.
        is_data: bool,
    },
    /// The deployed version stays, so that its containers keep running.
    Keep { version: String, is_data: bool },
    /// Services mount it where it is.
    InPlace { node: NodeId, host_path: String },
}

/// The decisions for the bundles of one deployment.
pub(super) type Handlings = BTreeMap<ContentKey, Handling>;

/// A deployment whose bundles are to be decided.
pub(super) struct Deployment<'a> {
    pub(super) state: &'a State,
    pub(super) spec: &'a ProjectSpec,
    pub(super) sources: &'a [v1::MountedSource],
}

/// The node on which the client runs, with its answer about the paths.
pub(super) type ClientNode<'a> = Option<(NodeId, &'a v1::PathsReply)>;

/// One bundle of a deployment.
struct Bundle<'a> {
    key: &'a ContentKey,
    /// Its path in the Compose file.
    path: &'a str,
    source: v1::MountedSource,
    is_writable: bool,
    /// The volume of an earlier deployment.
    volume: Option<&'a Volume>,
}

impl<'a> Deployment<'a> {
    /// Returns the client's paths that may be copied or taken over now. The nodes must be asked about them.
    pub(super) fn new_paths(&self) -> Vec<String> {
        let is_new = |bundle: &Bundle<'_>| {
            let kind = bundle.source.kind();
            bundle.volume.is_none() && (bundle.is_writable || kind == Kind::Unshippable)
        };
        let paths = self.bundles().filter(is_new).map(|bundle| bundle.source.host_path);
        paths.filter(|path| !path.is_empty()).collect()
    }

    /// Decides about every bundle. The error is a sentence for users.
    pub(super) fn decide(
        &self,
        client: ClientNode<'_>,
        remarks: &mut Vec<String>,
    ) -> Result<Handlings, String> {
        let decide = |bundle: Bundle<'_>| {
            let handling = match bundle.volume {
                Some(volume) => self.decide_known(&bundle, volume, remarks),
                None => self.decide_new(&bundle, client, remarks),
            };
            Ok((bundle.key.clone(), handling?))
        };
        self.bundles().map(decide).collect()
    }

    /// Decides about a source that already has a volume.
    fn decide_known(
        &self,
        bundle: &Bundle<'_>,
        volume: &Volume,
        remarks: &mut Vec<String>,
    ) -> Result<Handling, String> {
        let (path, kind, home) =
            (bundle.path, bundle.source.kind(), self.state.node_name(volume.home));
        let host_path = volume.folder.as_ref().and_then(|folder| folder.host_path.clone());
        if let Some(host_path) =
            host_path.clone().filter(|_| bundle.is_writable || kind != Kind::Files)
        {
            return self.in_place(bundle, volume.home, host_path);
        }
        if kind == Kind::Unshippable && (volume.is_portable() || !bundle.is_writable) {
            return Err(format!("cannot ship {path}: {}", bundle.source.obstacle));
        }
        if !bundle.is_writable {
            if host_path.is_some() || volume.changed_copies().next().is_some() {
                remarks.push(format!(
                    "{path} is now read-only and shipped from this machine; its data on {home} is kept, but no longer mounted"
                ));
            }
            return Ok(Handling::Ship { is_data: false });
        }
        let is_modified = volume.copy_state(volume.home) == CopyState::Modified;
        if is_modified {
            remarks.push(format!(
                "{path} is not updated, because a container has changed its files on {home}; change them there, or add `:ro` to use the files of this machine"
            ));
        } else if kind == Kind::Unshippable {
            remarks.push(format!("{path} is not updated on {home}: {}", bundle.source.obstacle));
        }
        let is_kept = is_modified || matches!(kind, Kind::Empty | Kind::Unshippable);
        Ok(self.deployed_version(bundle).filter(|_| is_kept).unwrap_or_else(|| bundle.shipped()))
    }

    /// Decides about a source without a volume.
    fn decide_new(
        &self,
        bundle: &Bundle<'_>,
        client: ClientNode<'_>,
        remarks: &mut Vec<String>,
    ) -> Result<Handling, String> {
        let (path, source) = (bundle.path, &bundle.source);
        let is_unshippable = source.kind() == Kind::Unshippable;
        if !bundle.is_writable && !is_unshippable {
            return Ok(bundle.shipped());
        }
        let bound = self.bound_folder(bundle);
        if let Some((node, answer)) = client.filter(|_| bundle.is_writable && bound.is_none())
            && let Some(container) = answer.used_by.get(&source.host_path)
        {
            let node = self.state.node_name(node);
            return Err(format!(
                "container {container} on {node} is using {}; stop it, for example with `docker compose stop`, and deploy again to keep its data",
                source.host_path
            ));
        }
        let must_stay = is_unshippable || source.kind() == Kind::Data;
        // A client in a container shares the node's kernel, but has other files.
        let here =
            client.filter(|(_, answer)| must_stay && !answer.missing.contains(&source.host_path));
        let here = here.map(|(node, _)| (node, source.host_path.clone()));
        match bound.or(here) {
            Some((node, host_path)) => {
                let name = self.state.node_name(node);
                remarks.push(format!(
                    "{path} stays in {host_path} on {name}, so its services run on {name} only"
                ));
                self.in_place(bundle, node, host_path)
            }
            None if is_unshippable => Err(format!(
                "cannot ship {path}: {}; deploy on a node that has it, leave parts out with .clusterignore, or use a named volume",
                source.obstacle
            )),
            None => {
                let kept = self.deployed_version(bundle).filter(|_| source.kind() == Kind::Empty);
                Ok(kept.unwrap_or_else(|| bundle.shipped()))
            }
        }
    }

    fn in_place(
        &self,
        bundle: &Bundle<'_>,
        node: NodeId,
        host_path: String,
    ) -> Result<Handling, String> {
        let (path, name) = (bundle.path, self.state.node_name(node));
        if !compose::is_ordinary_host_path(&host_path) {
            return Err(format!(
                "{path} is {host_path} on {name}, which needs a grant; write the absolute path instead"
            ));
        }
        if let Some((service, ..)) =
            self.mounts(bundle.key).find(|(_, spec, _)| spec.mode.is_global())
        {
            return Err(format!(
                "the global service {service} mounts {path}, which is on {name} only; add the placement constraint `node.hostname == {name}` and write {host_path}"
            ));
        }
        if self.state.volumes.get(&self.volume_key(bundle.path)).is_some_and(|v| v.pending_deletion)
        {
            return Err(format!(
                "the old volume of {path} is still being deleted; deploy again in a moment"
            ));
        }
        Ok(Handling::InPlace { node, host_path })
    }

    /// Returns the folder that a deployed service binds on its node for this mount. Relative paths become such binds
    /// while a single node can run the service.
    fn bound_folder(&self, bundle: &Bundle<'_>) -> Option<(NodeId, String)> {
        self.mounts(bundle.key).find_map(|(name, _, file)| {
            let deployed = self.state.service(&self.spec.name, name)?;
            let (bound, _) =
                binds(deployed.spec()).find(|(_, mount)| mount.target == file.target)?;
            let subpath = file.working_copy().map_or("", |copy| &copy.subpath);
            let root = bound.strip_suffix(subpath)?.trim_end_matches('/');
            let names = bundle.path.split('/').filter(|part| !matches!(*part, "." | ".." | "~"));
            let is_same = names.rev().zip(root.rsplit('/')).all(|(one, other)| one == other);
            // The tasks of a scheduled job belong to its runs.
            let is_own = |s: &&model::Service| {
                s.id == deployed.id || s.run.as_ref().is_some_and(|run| run.job == deployed.id)
            };
            let tasks =
                self.state.services.values().filter(is_own).flat_map(|s| self.state.tasks_of(s.id));
            let tasks = tasks.filter(|task| task.running_since.is_some());
            let node = tasks.max_by_key(|task| task.id)?.node;
            is_same.then(|| (node, root.to_owned()))
        })
    }

    fn deployed_version(&self, bundle: &Bundle<'_>) -> Option<Handling> {
        let project = self.state.projects.get(&self.spec.name)?;
        let services = project.services.values().filter_map(|id| self.state.services.get(id));
        let mut files = services.flat_map(|service| &service.spec().container.files);
        files.find_map(|file| {
            let copy = file.working_copy().filter(|_| file.content == *bundle.key)?;
            Some(Handling::Keep { version: file.version.clone(), is_data: copy.is_data })
        })
    }

    fn bundles(&self) -> impl Iterator<Item = Bundle<'a>> {
        self.spec.contents.iter().filter_map(|(key, source)| {
            let (ContentKind::Bundle, ContentSource::File(path)) = (key.kind, source) else {
                return None;
            };
            let source = self.sources.iter().find(|source| source.name == key.name.as_str());
            Some(Bundle {
                key,
                path,
                source: source.cloned().unwrap_or_default(),
                is_writable: self.mounts(key).any(|(_, _, file)| file.working_copy().is_some()),
                volume: self
                    .state
                    .volumes
                    .get(&self.volume_key(path))
                    .filter(|v| !v.pending_deletion),
            })
        })
    }

    fn volume_key(&self, path: &str) -> VolumeKey {
        VolumeKey { project: self.spec.name.clone(), volume: compose::folder_volume(path) }
    }

    fn mounts(
        &self,
        key: &ContentKey,
    ) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceSpec, &'a ContentMount)> {
        self.spec.services.iter().flat_map(move |(name, spec)| {
            let files = spec.container.files.iter().filter(move |file| file.content == *key);
            files.map(move |file| (name, &**spec, file))
        })
    }
}

impl Bundle<'_> {
    fn shipped(&self) -> Handling {
        let is_data = matches!(self.source.kind(), Kind::Empty | Kind::Data | Kind::Unshippable);
        Handling::Ship { is_data }
    }
}

/// Writes the decisions into the project: sources that stay in place become bind mounts.
pub(super) fn apply(
    state: &State,
    spec: &mut ProjectSpec,
    handlings: &Handlings,
    sources: &[v1::MountedSource],
) {
    for (name, service) in &mut spec.services {
        if service.container.files.iter().all(|file| file.bundle.is_none()) {
            continue;
        }
        let service = Arc::make_mut(service);
        for file in std::mem::take(&mut service.container.files) {
            let handling = handlings.get(&file.content);
            add_file(service, file, handling);
        }
        for folder in &service.host_folders {
            spec.volumes.entry(folder.volume.clone()).or_default();
        }
        if let Some(deployed) =
            state.service(&spec.name, name).filter(|_| !service.host_folders.is_empty())
        {
            keep_deployed_binds(service, deployed.spec(), sources);
        }
    }
    spec.contents.retain(|key, _| !matches!(handlings.get(key), Some(Handling::InPlace { .. })));
}

fn add_file(service: &mut ServiceSpec, mut file: ContentMount, handling: Option<&Handling>) {
    match (handling, &mut file.bundle) {
        (Some(Handling::InPlace { node, host_path }), Some(bundle)) => {
            let (path, copy) = (bundle.source(), bundle.working_copy.as_ref());
            let read_only = copy.is_none_or(|copy| copy.read_only);
            let source = format!("{host_path}{}", &bundle.path[path.len()..]);
            service.container.mounts.push(bind(source, file.target, read_only));
            service.host_folders.push(HostFolder {
                volume: compose::folder_volume(path),
                path: path.to_owned(),
                host_path: host_path.clone(),
                node: Some(*node),
                read_only,
            });
            return;
        }
        (Some(Handling::Ship { is_data } | Handling::Keep { is_data, .. }), Some(bundle)) => {
            if let Some(copy) = &mut bundle.working_copy {
                copy.is_data = *is_data;
            }
        }
        _ => {}
    }
    service.container.files.push(file);
}

/// Avoids replacing the containers of a service that stays on its node anyway: read-only binds of the client's own paths
/// remain binds, and all mounts keep their order and options.
fn keep_deployed_binds(
    service: &mut ServiceSpec,
    deployed: &ServiceSpec,
    sources: &[v1::MountedSource],
) {
    let container = &mut service.container;
    // Settings that need a grant count only if the Compose file still has them.
    let is_shared =
        |mount: &Mount| mount.options.propagation.as_deref().is_some_and(|p| p.ends_with("shared"));
    let is_kept = |(path, mount): &(&str, &Mount)| {
        mount.read_only && compose::is_ordinary_host_path(path) && !is_shared(mount)
    };
    for (path, mount) in binds(deployed).filter(is_kept) {
        let is_same = |file: &ContentMount| {
            let is_source =
                |s: &v1::MountedSource| s.name == file.content.name.as_str() && s.host_path == path;
            file.target == mount.target
                && file.working_copy().is_none()
                && sources.iter().any(is_source)
        };
        if let Some(position) = container.files.iter().position(is_same) {
            container.files.remove(position);
            container.mounts.push(mount.clone());
        }
    }
    let before = &deployed.container.mounts;
    container.mounts.sort_by_key(|mount| before.iter().position(|m| m.target == mount.target));
    let is_in_place =
        |path: &str| service.host_folders.iter().any(|f| path.starts_with(&f.host_path));
    for (_, old) in binds(deployed).filter(|(path, old)| is_in_place(path) && !is_shared(old)) {
        let is_same = |m: &&mut Mount| m.target == old.target && m.options.is_default();
        if let Some(mount) = container.mounts.iter_mut().find(is_same) {
            mount.options = old.options.clone();
        }
    }
}

fn bind(source: String, target: String, read_only: bool) -> Mount {
    Mount { source: MountSource::Bind(source), target, read_only, options: MountOptions::default() }
}
