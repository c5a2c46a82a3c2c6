//! Secrets, configs and bundles: assigns versions, encrypts secrets before they reach the log, and manages external ones.

use crate::admin::folders::{Handling, Handlings};
use crate::admin::write::{propose, reply};
use crate::bundle;
use crate::bundle_store::BundleStore;
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::sealed::secret_purpose;
use crate::membership::large_bundles;
use crate::node::NodeContext;
use crate::node::manager_client::join_chunks;
use api::v1;
use identity::{Sealer, ServerCertificates};
use model::{
    Bytes, Command, Content, ContentId, ContentKey, ContentKind, ContentRefusal, ContentSource,
    CreateContent, ProjectSpec, Refusal, SecretRef, ServiceSpec, State, limits,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Status, Streaming};

/// Sets the version of each secret, config and bundle that the services use. Returns the content of the project's own
/// ones, with secrets and bundles encrypted.
pub(super) async fn resolve_contents(
    node: &NodeContext,
    manager: &ManagerDriver,
    spec: &mut ProjectSpec,
    given: Vec<v1::GivenContent>,
    handlings: &Handlings,
) -> Result<BTreeMap<ContentId, Content>, Status> {
    let mut given = given
        .into_iter()
        .map(|g| Ok((key(&g.kind, &g.name)?, g)))
        .collect::<Result<BTreeMap<_, _>, Status>>()?;
    let (mut versions, mut contents) = (BTreeMap::new(), BTreeMap::new());
    let state = manager.log.state();
    for (key, source) in &spec.contents {
        if let Some(Handling::Keep { version, .. }) = handlings.get(key) {
            versions.insert(key.clone(), version.clone());
            continue;
        }
        let (version, content) = match source {
            ContentSource::External(name) => {
                let external = ContentKey { kind: key.kind, name: name.clone() };
                // If it does not exist, `apply` rejects the deployment and names the service.
                let version = state.external_contents.get(&external).map(|e| e.version.clone());
                versions.insert(key.clone(), version.unwrap_or_default());
                continue;
            }
            ContentSource::Inline(text) => {
                seal_content(&manager.sealer, key.kind, text.as_bytes())?
            }
            ContentSource::File(_) | ContentSource::Environment(_) => match given.remove(key) {
                Some(v1::GivenContent { uploaded, .. })
                    if key.kind == ContentKind::Bundle && !uploaded.is_empty() =>
                {
                    let content = uploaded_bundle(node, manager, &uploaded).await?;
                    (uploaded, content)
                }
                Some(given) => seal_content(&manager.sealer, key.kind, &given.content)?,
                None => return Err(refused(ContentRefusal::NotSent(key.clone()))),
            },
        };
        contents.insert(ContentId { kind: key.kind, version: version.clone() }, content);
        versions.insert(key.clone(), version);
    }
    for service in spec.services.values_mut().filter(|s| s.content_refs().next().is_some()) {
        let mut changed: ServiceSpec = (**service).clone();
        changed.set_content_versions(|key| versions.get(key).cloned().unwrap_or_default());
        *service = Arc::new(changed);
    }
    check_certificates(manager, spec, &contents)?;
    Ok(contents)
}

/// Returns the bundles that a deployment ships and that the request lacks.
pub(super) fn needed_bundles(handlings: &Handlings, given: &[v1::GivenContent]) -> Vec<String> {
    let shipped =
        handlings.iter().filter(|(_, handling)| matches!(handling, Handling::Ship { .. }));
    let is_given = |key: &ContentKey| {
        given.iter().any(|g| g.kind == key.kind.to_string() && g.name == key.name.as_str())
    };
    shipped.filter(|(key, _)| !is_given(key)).map(|(key, _)| key.name.to_string()).collect()
}

/// Encrypts a large bundle and stores it on a majority of the managers.
pub(super) async fn upload_bundle(
    node: &NodeContext,
    manager: &ManagerDriver,
    chunks: Streaming<v1::BundleChunk>,
) -> Result<v1::UploadBundleReply, Status> {
    let archive = join_chunks(chunks).await?;
    let version = tokio::task::block_in_place(move || {
        let (version, content) = seal_content(&manager.sealer, ContentKind::Bundle, &archive)?;
        let written = BundleStore::new(&node.data_dir).write(&version, &content.bytes.0);
        written.map(|()| version).map_err(|e| large_bundles::storage_error(&e))
    })?;
    large_bundles::keep_on_majority(node, manager, &version).await?;
    Ok(v1::UploadBundleReply { version })
}

/// Returns the state's entry for an uploaded bundle, once a majority of the managers has confirmed its copy.
async fn uploaded_bundle(
    node: &NodeContext,
    manager: &ManagerDriver,
    version: &str,
) -> Result<Content, Status> {
    large_bundles::keep_on_majority(node, manager, version).await?;
    let size = BundleStore::new(&node.data_dir).size(version);
    size.map(Content::outside_log).map_err(|e| large_bundles::storage_error(&e))
}

/// Checks that the secrets of each TLS rule are a certificate and its key, because no node could use them otherwise.
fn check_certificates(
    manager: &ManagerDriver,
    spec: &ProjectSpec,
    brought: &BTreeMap<ContentId, Content>,
) -> Result<(), Status> {
    let state = manager.log.state();
    let held = |id: &ContentId| brought.get(id).or_else(|| state.contents.get(id));
    for (name, service) in &spec.services {
        for tls in service.http.iter().filter_map(|rule| rule.tls.as_ref()) {
            let [certificate, key] = [&tls.certificate, &tls.key].map(SecretRef::id);
            // `apply` reports missing secrets.
            let (Some(chain), Some(private)) = (held(&certificate), held(&key)) else { continue };
            let open = |content: &Content, id: &ContentId| {
                let opened = manager.sealer.open(&content.bytes.0, &secret_purpose(&id.version));
                opened.map(|plain| String::from_utf8_lossy(&plain).into_owned()).ok()
            };
            let pair = open(chain, &certificate).zip(open(private, &key));
            let (chain, private) = pair.ok_or_else(cannot_decrypt)?;
            ServerCertificates::new([(chain.as_str(), private.as_str())]).map_err(|why| {
                let (certificate, key) = (&tls.certificate.name, &tls.key.name);
                let why = anyhow::Error::from(why);
                Status::invalid_argument(format!(
                    "service `{name}`: the secrets `{certificate}` and `{key}` are not a certificate with its key: {why:#}"
                ))
            })?;
        }
    }
    Ok(())
}

fn cannot_decrypt() -> Status {
    Status::internal("cannot decrypt a secret with this manager's cluster key")
}

/// Lists the external secrets or configs.
pub(crate) fn list(state: &State, kind: &str) -> Result<Vec<v1::ContentSummary>, Status> {
    let kind: ContentKind = api::parse("kind", kind)?;
    let of = state.external_contents.iter().filter(|(key, _)| key.kind == kind);
    let summary = of.map(|(key, external)| v1::ContentSummary {
        name: key.name.to_string(),
        created_ms: external.created_at.0,
        used_by: state.services_using(key),
    });
    Ok(summary.collect())
}

/// Creates an external secret or config.
pub(crate) async fn create(
    manager: &ManagerDriver,
    message: v1::CreateContentRequest,
) -> Result<v1::WriteReply, Status> {
    let given = message.content.unwrap_or_default();
    let key = key(&given.kind, &given.name)?;
    if key.kind == ContentKind::Bundle {
        return Err(Status::invalid_argument(
            "only secrets and configs can be created without a project",
        ));
    }
    let (version, content) = seal_content(&manager.sealer, key.kind, &given.content)?;
    let command = Command::CreateContent(CreateContent { key, version, content });
    let (index, outcome) = propose(manager, command, message.request).await?;
    Ok(reply(index, &outcome))
}

/// Removes an external secret or config that no service uses.
pub(crate) async fn remove(
    manager: &ManagerDriver,
    message: v1::RemoveContentRequest,
) -> Result<v1::WriteReply, Status> {
    let command = Command::RemoveContent(key(&message.kind, &message.name)?);
    let (index, outcome) = propose(manager, command, message.request).await?;
    Ok(reply(index, &outcome))
}

fn key(kind: &str, name: &str) -> Result<ContentKey, Status> {
    Ok(ContentKey { kind: api::parse("kind", kind)?, name: api::parse("name", name)? })
}

/// Returns the version of a content, and the content as the log stores it: secrets and bundles encrypted, configs as
/// they are.
fn seal_content(
    sealer: &Sealer,
    kind: ContentKind,
    plain: &[u8],
) -> Result<(String, Content), Status> {
    let limit = match kind {
        ContentKind::Secret | ContentKind::Config => limits::MAX_CONTENT_BYTES,
        ContentKind::Bundle => limits::MAX_BUNDLE_BYTES,
    };
    if plain.len() > limit {
        let (what, limit) = (format!("a {kind} is"), limit as u64);
        return Err(refused(ContentRefusal::TooLarge { what, limit }));
    }
    let purpose = kind.to_string();
    let version = match kind {
        ContentKind::Secret | ContentKind::Config => sealer.digest(plain, purpose.as_bytes()),
        ContentKind::Bundle => {
            let files = bundle::without_times(plain)
                .map_err(|e| Status::invalid_argument(format!("invalid bundle: {e}")))?;
            sealer.digest(&files, purpose.as_bytes())
        }
    };
    let bytes = match kind {
        ContentKind::Secret | ContentKind::Bundle => sealer.seal(plain, &secret_purpose(&version)),
        ContentKind::Config => plain.to_vec(),
    };
    Ok((version, Content { bytes: Bytes(bytes.into()), size: plain.len() as u64 }))
}

fn refused(why: ContentRefusal) -> Status {
    crate::manager_driver::status::refusal_status(&Refusal::Content(why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use identity::ClusterKey;

    #[test]
    fn secrets_are_encrypted_and_configs_are_not() {
        let sealer = Sealer::new(&ClusterKey::generate());
        let (version, secret) = seal_content(&sealer, ContentKind::Secret, b"hunter2").unwrap();
        let holds = |content: &Content| content.bytes.0.windows(7).any(|w| w == b"hunter2");
        assert!(!holds(&secret));
        assert_eq!(secret.size, 7);
        let opened = sealer.open(&secret.bytes.0, &secret_purpose(&version)).unwrap();
        assert_eq!(&opened[..], b"hunter2");
        let (again, _) = seal_content(&sealer, ContentKind::Secret, b"hunter2").unwrap();
        assert_eq!(again, version);
        let (other, config) = seal_content(&sealer, ContentKind::Config, b"hunter2").unwrap();
        assert!(holds(&config) && other != version);
    }

    #[test]
    fn content_that_is_too_large_is_rejected() {
        let sealer = Sealer::new(&ClusterKey::generate());
        let large = vec![b'x'; limits::MAX_CONTENT_BYTES + 1];
        let why = seal_content(&sealer, ContentKind::Config, &large).unwrap_err();
        assert_eq!(why.message(), "a config is too large (maximum 500 KiB)");
    }
}
