//! Images: resolving names, pulling, loading and exporting.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::registry_login::credentials;
use crate::{Engine, EngineError};
use agent::ActionResult;
use bollard::models::{CreateImageInfo, ImageInspect};
use bollard::query_parameters::{CreateImageOptionsBuilder, ImportImageOptions};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use model::{PullPolicy, RegistryLogin, registry};
use std::time::Duration;

/// Timeout of a pull that makes progress. An interrupted pull loses what it has downloaded.
const PULL_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
/// Time that the engine may take to unpack an image without reporting progress.
const UNPACK_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout of a pull or a load without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for resolving a name in a registry.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(15);

/// Result of resolving an image name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResolvedImage {
    /// `repository@sha256:...`, which identifies the same image on every node.
    Digest(String),
    /// `sha256:...`, the ID of an image that only this node has.
    LocalOnly(String),
    /// Neither this node nor the registry has the image.
    NotFound {
        /// The reason.
        reason: String,
    },
}

impl Engine {
    /// Returns the ID (`sha256:...`) of an image on this node, or `None`.
    pub async fn image_id(&self, reference: &str) -> Result<Option<String>, EngineError> {
        Ok(self.inspect_image(reference).await?.and_then(|image| image.id))
    }

    /// Returns the name under which the engine finds an image.
    ///
    /// With the containerd image store, an image's ID is its digest, and `repository@digest` exists only while a tag
    /// of that repository refers to the image. After a load or a pull has moved the tag, only the ID is left.
    pub(crate) async fn local_name<'a>(&self, reference: &'a str) -> Result<&'a str, EngineError> {
        let Some((_, digest)) = reference.split_once('@') else { return Ok(reference) };
        let has_id_only = self.inspect_by_name(reference).await?.is_none()
            && self.inspect_by_name(digest).await?.is_some();
        Ok(if has_id_only { digest } else { reference })
    }

    async fn inspect_image(&self, reference: &str) -> Result<Option<ImageInspect>, EngineError> {
        let name = self.local_name(reference).await?;
        let mut image = self.inspect_by_name(name).await?;
        if let Some(image) = image.as_mut().filter(|_| name != reference) {
            image.repo_digests = Some(vec![format!("{}@{name}", split_reference(reference).0)]);
        }
        Ok(image)
    }

    async fn inspect_by_name(&self, reference: &str) -> Result<Option<ImageInspect>, EngineError> {
        match with_timeout(REQUEST_TIMEOUT, self.client().await?.inspect_image(reference)).await {
            Ok(image) => Ok(Some(image)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Resolves an image name. Like Compose, uses the image on this node if there is one, and asks the
    /// registry otherwise; with [`Pull::Always`], always asks the registry.
    pub async fn resolve(
        &self,
        reference: &str,
        pull: PullPolicy,
        login: Option<&RegistryLogin>,
    ) -> Result<ResolvedImage, EngineError> {
        let local = self.inspect_image(reference).await?;
        let local = local.and_then(|image| {
            let digests = image.repo_digests.unwrap_or_default();
            let digest = digests.into_iter().find(|d| same_repository(d, reference));
            digest.map(ResolvedImage::Digest).or(image.id.map(ResolvedImage::LocalOnly))
        });
        match (local, pull) {
            (Some(found), PullPolicy::Missing | PullPolicy::Never) => Ok(found),
            (None, PullPolicy::Never) => Ok(ResolvedImage::NotFound {
                reason: format!(
                    "image {reference} not found on this node, and its pull policy is never"
                ),
            }),
            (None, PullPolicy::Missing) | (_, PullPolicy::Always) => {
                Ok(self.resolve_in_registry(reference, login).await)
            }
        }
    }

    async fn resolve_in_registry(
        &self,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> ResolvedImage {
        let not_found = |reason: String| ResolvedImage::NotFound { reason };
        let client = match self.client().await {
            Ok(client) => client,
            Err(error) => return not_found(error.to_string()),
        };
        let login = login.and_then(|l| credentials(l, registry(reference)));
        let found =
            with_timeout(REGISTRY_TIMEOUT, client.inspect_registry_image(reference, login)).await;
        match found.map(|f| f.descriptor.digest) {
            Ok(Some(digest)) => {
                ResolvedImage::Digest(format!("{}@{digest}", split_reference(reference).0))
            }
            Ok(None) => not_found("the registry returned no digest".to_owned()),
            Err(error) => not_found(error.to_string()),
        }
    }

    /// Pulls an image from its registry.
    pub(crate) async fn pull(
        &self,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> ActionResult {
        let failed = |reason: String| {
            format!("image {reference} not found on this node; pull failed: {reason}")
        };
        match tokio::time::timeout(PULL_TIMEOUT, self.create_image(reference, login)).await {
            Ok(Ok(())) => ActionResult::Succeeded(None),
            Ok(Err(error)) => match error {
                EngineError::NoResponse(_) => error.into_action_result(),
                // Only these messages of the registry mean that a retry cannot help.
                ref f if f.message_contains(&PERMANENT_PULL_ERRORS) => {
                    ActionResult::PermanentFailure(failed(f.to_string()))
                }
                f => ActionResult::TemporaryFailure(failed(f.to_string())),
            },
            Err(_) => ActionResult::TemporaryFailure(failed(format!(
                "timed out after {} s",
                PULL_TIMEOUT.as_secs()
            ))),
        }
    }

    async fn create_image(
        &self,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<(), EngineError> {
        let (repository, tag) = split_reference(reference);
        let options = CreateImageOptionsBuilder::default().from_image(&repository).tag(&tag);
        let login = login.and_then(|l| credentials(l, registry(reference)));
        let client = self.client().await?;
        let progress = Box::pin(client.create_image(Some(options.build()), None, login));
        wait_for_pull(progress).await
    }

    /// Loads the images of an archive that `docker save` has written. Returns their names or IDs.
    pub async fn load(
        &self,
        archive: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Vec<String>, EngineError> {
        let client = self.client().await?;
        let options = ImportImageOptions { quiet: true, ..Default::default() };
        // The engine reports nothing until it has read and unpacked the whole archive, so count the data that
        // it accepts as progress.
        let (sent, mut received) = tokio::sync::watch::channel(());
        let archive = archive.inspect(move |_| {
            sent.send_replace(());
        });
        let mut progress =
            Box::pin(client.import_image(options, bollard::body_stream(archive), None));
        let (mut output, mut timeout) = (String::new(), PROGRESS_TIMEOUT);
        loop {
            tokio::select! {
                step = progress.next() => match step {
                    Some(step) => output.push_str(&step.map_err(load_error)?.stream.unwrap_or_default()),
                    None => return Ok(parse_loaded_names(&output)),
                },
                more = received.changed(), if timeout == PROGRESS_TIMEOUT => if more.is_err() { timeout = UNPACK_TIMEOUT },
                () = tokio::time::sleep(timeout) => return Err(no_progress(timeout)),
            }
        }
    }

    /// Exports an image as an archive for [`Engine::load`]. The stream ends after an error.
    pub async fn export(
        &self,
        reference: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, EngineError>> + Send + use<>, EngineError> {
        let (client, reference) =
            (self.client().await?, self.local_name(reference).await?.to_owned());
        Ok(futures::stream::once(async move { client.export_image(&reference).boxed() })
            .flatten()
            .map(|chunk| chunk.map_err(EngineError::from)))
    }
}

/// Messages of registries and engines after which a retry would fail too.
const PERMANENT_PULL_ERRORS: [&str; 8] = [
    "not found",
    "manifest unknown",
    "denied",
    "unauthorized",
    "does not exist",
    "invalid reference",
    "no matching manifest",
    "no basic auth credentials",
];

/// Messages of engines about data that is no image archive, or only the beginning of one.
const INVALID_ARCHIVE_ERRORS: [&str; 6] = [
    "unexpected eof",
    "unrecognized image format",
    "invalid tar header",
    "does not contain a manifest.json",
    // Older engines name a file that they miss in their temporary folder.
    "json: no such file or directory",
    "repositories: no such file or directory",
];

fn load_error(error: bollard::errors::Error) -> EngineError {
    match EngineError::from(error) {
        error @ EngineError::Refused { status, .. }
            if error.message_contains(&INVALID_ARCHIVE_ERRORS) =>
        {
            let message = "not a complete image archive; create one with `docker save IMAGE`";
            EngineError::Refused { status, message: message.to_owned() }
        }
        error => error,
    }
}

/// Follows a pull to its end. Some engines report nothing while they unpack.
async fn wait_for_pull(
    mut progress: impl Stream<Item = Result<CreateImageInfo, bollard::errors::Error>> + Unpin,
) -> Result<(), EngineError> {
    let mut timeout = PROGRESS_TIMEOUT;
    loop {
        match tokio::time::timeout(timeout, progress.next()).await {
            Ok(Some(step)) => {
                let fetched = step?.status.is_some_and(|status| status == "Download complete");
                timeout = if fetched { UNPACK_TIMEOUT } else { PROGRESS_TIMEOUT };
            }
            Ok(None) => return Ok(()),
            Err(_) => return Err(no_progress(timeout)),
        }
    }
}

fn no_progress(after: Duration) -> EngineError {
    EngineError::Refused { status: 0, message: format!("no progress for {} s", after.as_secs()) }
}

/// Returns the names from the engine's output: lines such as `Loaded image: NAME` or `Loaded image ID:
/// sha256:...`.
fn parse_loaded_names(output: &str) -> Vec<String> {
    let name = |line: &str| {
        let rest = line.trim().strip_prefix("Loaded image")?;
        rest.trim_start_matches(" ID").strip_prefix(": ").map(str::to_owned)
    };
    output.lines().filter_map(name).collect()
}

/// Splits a reference into its repository and its tag or digest. The default is `latest`, because without a
/// tag the engine would pull all tags.
fn split_reference(reference: &str) -> (String, String) {
    if let Some((repository, digest)) = reference.split_once('@') {
        // The digest takes precedence over a tag.
        return (split_reference(repository).0, digest.to_owned());
    }
    match reference.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => (repository.to_owned(), tag.to_owned()),
        _ => (reference.to_owned(), "latest".to_owned()),
    }
}

/// Returns whether a digest from the engine's list belongs to the same repository as `reference`.
fn same_repository(digest: &str, reference: &str) -> bool {
    without_default_registry(&split_reference(digest).0)
        == without_default_registry(&split_reference(reference).0)
}

/// Removes the default registry and namespace from a repository name.
fn without_default_registry(repository: &str) -> &str {
    let rest = repository.strip_prefix("docker.io/").unwrap_or(repository);
    rest.strip_prefix("library/").unwrap_or(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_image_references_into_repository_and_tag() {
        for (reference, repository, tag) in [
            ("busybox", "busybox", "latest"),
            ("busybox:1.36", "busybox", "1.36"),
            ("host:5000/app", "host:5000/app", "latest"),
            ("host:5000/app:v2", "host:5000/app", "v2"),
            ("app:v2@sha256:ab", "app", "sha256:ab"),
        ] {
            assert_eq!(
                split_reference(reference),
                (repository.to_owned(), tag.to_owned()),
                "{reference}"
            );
        }
    }

    #[test]
    fn matches_digests_by_repository() {
        assert!(same_repository("busybox@sha256:ab", "docker.io/library/busybox:1"));
        assert!(!same_repository("other/busybox@sha256:ab", "busybox"));
    }

    #[test]
    fn reads_the_names_of_loaded_images() {
        let output = "Loaded image: a:1\nLoaded image ID: sha256:ff\nnoise\n";
        assert_eq!(parse_loaded_names(output), ["a:1", "sha256:ff"]);
    }
}
