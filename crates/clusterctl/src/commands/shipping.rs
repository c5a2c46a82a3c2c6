//! The files and folders of a deployment: describes them to the cluster, and sends those that it asks for.

use crate::commands::build;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::text;
use crate::project::bundle;
use api::v1::{self, BundleChunk, FolderSummary, GivenContent, mounted_source::Kind};
use compose::{DeployedFolders, Loaded, MountedSource};
use model::limits::{CHUNK_BYTES, MAX_PROJECT_CONTENT_BYTES};
use model::{ContentKind, ContentSource, MountSource};
use std::path::Path;

/// Size of the largest bundle that travels with the deployment and is stored in the log.
const MAX_INLINE_BYTES: usize = 128 * 1024;

/// The sources of a project's bundles on this machine.
pub(super) struct Shipment<'a> {
    loaded: &'a Loaded,
    allow_outside: bool,
    /// Each with its path in the Compose file.
    sources: Vec<(&'a str, v1::MountedSource)>,
}

impl<'a> Shipment<'a> {
    pub(super) fn new(loaded: &'a Loaded, allow_outside: bool) -> Result<Self, Failure> {
        let folder = Path::new(&loaded.folder);
        let mut sources = Vec::new();
        for (key, source) in &loaded.spec.contents {
            let (ContentKind::Bundle, ContentSource::File(path)) = (key.kind, source) else {
                continue;
            };
            let found =
                bundle::examine(folder, path, allow_outside).map_err(|e| cannot_ship(path, &e))?;
            let (kind, obstacle) = match found {
                MountedSource::Missing | MountedSource::Empty => (Kind::Empty, String::new()),
                MountedSource::Files { .. } => (Kind::Files, String::new()),
                MountedSource::Data(_) => (Kind::Data, String::new()),
                MountedSource::Unshippable(obstacle) => (Kind::Unshippable, obstacle),
            };
            let host_path = bundle::locate(folder, path).to_string_lossy().into_owned();
            let source = v1::MountedSource {
                name: key.name.to_string(),
                host_path,
                kind: kind.into(),
                obstacle,
            };
            sources.push((path.as_str(), source));
        }
        Ok(Self { loaded, allow_outside, sources })
    }

    pub(super) fn sources(&self) -> Vec<v1::MountedSource> {
        self.sources.iter().map(|(_, source)| source.clone()).collect()
    }

    /// Returns the absolute sources of writable bind mounts that this machine lacks.
    pub(super) fn missing_paths(&self) -> Vec<String> {
        let mounts = self.loaded.spec.services.values().flat_map(|spec| &spec.container.mounts);
        let paths = mounts.filter_map(|mount| match &mount.source {
            MountSource::Bind(path) if !mount.read_only => Some(path),
            _ => None,
        });
        paths
            .filter(|path| !self.loaded.required_paths.contains(*path))
            .filter(|path| Path::new(path).try_exists().is_ok_and(|exists| !exists))
            .cloned()
            .collect()
    }

    /// Refuses to copy writable folders that containers on this machine are using: a copy of a running database would
    /// be damaged. A node checks this itself.
    pub(super) async fn refuse_folders_in_use(
        &self,
        deployed: &DeployedFolders,
    ) -> Result<(), Failure> {
        let spec = &self.loaded.spec;
        let is_new = |path: &str| {
            deployed.get(spec.name.as_str()).is_none_or(|known| !known.contains_key(path))
        };
        for (path, source) in &self.sources {
            let is_writable = spec.volumes.contains_key(&compose::folder_volume(path));
            if is_writable
                && is_new(path)
                && source.kind() != Kind::Empty
                && let Some(container) =
                    build::containers_that_mount(&source.host_path).await.first()
            {
                let (path, container) = (text::escape(&source.host_path), text::escape(container));
                return Err(Failure::error(format!("container {container} is using {path}"))
                    .hint("stop it first, for example with `docker compose stop`; then deploy again to copy its files"));
            }
        }
        Ok(())
    }

    /// Packs the bundles with these names, and uploads those that are too large for the log.
    pub(super) async fn send(
        &self,
        session: &Session,
        names: &[String],
    ) -> Result<Vec<GivenContent>, Failure> {
        let others: usize = self.loaded.contents.0.values().map(Vec::len).sum();
        let mut room = MAX_PROJECT_CONTENT_BYTES.saturating_sub(others) / 2;
        let mut contents = Vec::new();
        for (path, source) in self.sources.iter().filter(|(_, source)| names.contains(&source.name))
        {
            // The cluster asks for an unshippable source only if it has a volume, which an empty bundle leaves alone.
            let archive = match source.kind() {
                Kind::Unshippable => bundle::pack_empty_folder(),
                _ => bundle::pack(Path::new(&self.loaded.folder), path, self.allow_outside),
            };
            let archive = archive.map_err(|e| cannot_ship(path, &e))?;
            let mut given = GivenContent {
                kind: ContentKind::Bundle.to_string(),
                name: source.name.clone(),
                ..GivenContent::default()
            };
            if archive.len() <= room.min(MAX_INLINE_BYTES) {
                room -= archive.len();
                given.content = archive;
            } else {
                let size = text::bytes(archive.len() as u64);
                session.output.info(&text::escape(&format!("Uploading {path} ({size})")));
                given.uploaded = upload(session, archive).await?;
            }
            contents.push(given);
        }
        Ok(contents)
    }
}

/// Uploads a bundle and returns its version.
async fn upload(session: &Session, archive: Vec<u8>) -> Result<String, Failure> {
    let chunks = (0..archive.len()).step_by(CHUNK_BYTES).map(move |start| {
        let end = archive.len().min(start + CHUNK_BYTES);
        BundleChunk { chunk: archive[start..end].to_vec() }
    });
    let mut client = session.connection.admin_client().await?;
    let reply = client.upload_bundle(tokio_stream::iter(chunks)).await;
    Ok(reply.map_err(|status| Failure::from_status(&status))?.into_inner().version)
}

fn cannot_ship(path: &str, reason: &str) -> Failure {
    Failure::error(text::escape(&format!("cannot ship {path}: {reason}")))
}

/// Groups the cluster's folders by project.
pub(super) fn deployed_folders(folders: &[FolderSummary]) -> DeployedFolders {
    let mut deployed = DeployedFolders::new();
    for folder in folders {
        let home = Some(folder.home.clone()).filter(|home| !home.is_empty());
        deployed.entry(folder.project.clone()).or_default().insert(folder.path.clone(), home);
    }
    deployed
}
