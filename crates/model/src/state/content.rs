//! Secrets, configs and bundles. Containers receive them as files. All are called *contents* here; each
//! version is identified by a digest of its content. Secrets and bundles are stored encrypted, and nothing in
//! this crate can decrypt them.

use crate::{ContentName, DesiredState, InvalidName, NodeId, State, VolumeName, WallTime};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Secret, config or bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ContentKind {
    /// Confidential: encrypted in the state, decrypted only in the memory of nodes whose containers use it.
    Secret,
    /// Not confidential.
    Config,
    /// Files that lie beside the Compose file, as an archive. Encrypted in the state, because they may
    /// include keys. Nodes unpack it into their data directory.
    Bundle,
}

impl fmt::Display for ContentKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Bundle => "bundle",
        })
    }
}

impl FromStr for ContentKind {
    type Err = InvalidName;

    fn from_str(s: &str) -> Result<Self, InvalidName> {
        match s {
            "secret" => Ok(Self::Secret),
            "config" => Ok(Self::Config),
            "bundle" => Ok(Self::Bundle),
            _ => Err(InvalidName { kind: "content kind", name: s.escape_debug().to_string() }),
        }
    }
}

/// Kind and name of a secret or config.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContentKey {
    /// Secret or config.
    pub kind: ContentKind,
    /// Its name.
    pub name: ContentName,
}

impl fmt::Display for ContentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// One version of a secret or config. Within a cluster, equal content of one kind has the same version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContentId {
    /// Secret or config.
    pub kind: ContentKind,
    /// Digest of the content, hexadecimal. For secrets it is keyed with the cluster key, so that it cannot be
    /// used to verify guesses.
    pub version: String,
}

/// Where the Compose file takes the content of a secret or config from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentSource {
    /// A file on the user's machine: its path as written in the Compose file.
    File(String),
    /// An environment variable on the user's machine: its name.
    Environment(String),
    /// The Compose file itself.
    #[serde(rename = "Written")]
    Inline(String),
    /// An external secret or config of this name.
    External(ContentName),
}

/// A secret or config that is mounted as a file in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentMount {
    /// The secret or config, by its name in the Compose file.
    pub content: ContentKey,
    /// Its name in the cluster, if it is external.
    pub external: Option<ContentName>,
    /// Its version; empty until it is deployed.
    pub version: String,
    /// Absolute path inside the container.
    pub target: String,
    /// Owner of the file.
    pub uid: u32,
    /// Group of the file.
    pub gid: u32,
    /// Permission bits, never including write permission.
    pub mode: u32,
    /// Set if the content is a bundle. Its files have their own owners and permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<BundleMount>,
}

/// A mounted file or folder that lies beside the Compose file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleMount {
    /// Its path relative to the project folder, as in `./conf`.
    pub path: String,
    /// Set if a service of the project can write to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_copy: Option<WorkingCopy>,
}

/// Access to files of the project that containers can change. The files are a volume of the project, which
/// starts as a copy of the bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkingCopy {
    /// The volume.
    pub volume: VolumeName,
    /// Path below the volume's file or folder; empty for all of it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subpath: String,
    /// This service can only read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// The folder was missing, empty or held data when it was deployed, so it is never portable. Set by the manager
    /// that proposes the deployment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_data: bool,
}

impl BundleMount {
    /// Path of the packed file or folder. It contains `path`, or equals it.
    pub fn source(&self) -> &str {
        let subpath = self.working_copy.as_ref().map_or("", |copy| &copy.subpath);
        let source = self.path.strip_suffix(subpath).unwrap_or(&self.path);
        source.strip_suffix('/').unwrap_or(source)
    }
}

impl ContentMount {
    /// The working copy, if a service of the project can write to the files.
    pub fn working_copy(&self) -> Option<&WorkingCopy> {
        self.bundle.as_ref()?.working_copy.as_ref()
    }

    /// The mounted version.
    pub fn id(&self) -> ContentId {
        ContentId { kind: self.content.kind, version: self.version.clone() }
    }

    /// Its key in the cluster, if it is external.
    pub fn external(&self) -> Option<ContentKey> {
        let name = self.external.clone()?;
        Some(ContentKey { kind: self.content.kind, name })
    }
}

/// A secret that the cluster itself uses for a service, such as a TLS key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretRef {
    /// Its name in the Compose file.
    pub name: ContentName,
    /// Its name in the cluster, if it is external.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ContentName>,
    /// Its version; empty until it is deployed.
    pub version: String,
}

impl SecretRef {
    /// Its key within the project.
    pub fn key(&self) -> ContentKey {
        ContentKey { kind: ContentKind::Secret, name: self.name.clone() }
    }

    /// The version in use.
    pub fn id(&self) -> ContentId {
        ContentId { kind: ContentKind::Secret, version: self.version.clone() }
    }
}

/// A reference from a service to a secret or config, whether it is mounted or used for TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContentRef {
    /// The secret or config, by its name in the Compose file.
    pub key: ContentKey,
    /// Its key in the cluster, if it is external.
    pub external: Option<ContentKey>,
    /// The version in use.
    pub id: ContentId,
}

impl crate::ServiceSpec {
    /// All secrets and configs that the service uses: mounted files and TLS certificates.
    pub fn content_refs(&self) -> impl Iterator<Item = ContentRef> {
        let file = |f: &ContentMount| ContentRef {
            key: f.content.clone(),
            external: f.external(),
            id: f.id(),
        };
        let external = |name: ContentName| ContentKey { kind: ContentKind::Secret, name };
        let secret = move |s: &SecretRef| ContentRef {
            key: s.key(),
            external: s.external.clone().map(external),
            id: s.id(),
        };
        self.container.files.iter().map(file).chain(self.tls_secrets().map(secret))
    }

    /// The secrets of its TLS certificates.
    pub fn tls_secrets(&self) -> impl Iterator<Item = &SecretRef> {
        self.http.iter().filter_map(|rule| rule.tls.as_ref()).flat_map(|t| [&t.certificate, &t.key])
    }

    /// Sets the version of each secret and config that the service uses.
    pub fn set_content_versions(&mut self, version: impl Fn(&ContentKey) -> String) {
        for file in &mut self.container.files {
            file.version = version(&file.content);
        }
        for tls in self.http.iter_mut().filter_map(|rule| rule.tls.as_mut()) {
            for secret in [&mut tls.certificate, &mut tls.key] {
                secret.version = version(&secret.key());
            }
        }
    }
}

/// Content of one version. The `Debug` form shows only its length.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// The content; for a secret or bundle, encrypted with the cluster key. Empty for a large bundle, which the
    /// managers store outside of the log.
    pub bytes: Bytes,
    /// Length of the unencrypted content, in bytes.
    pub size: u64,
}

impl Content {
    /// The entry for a bundle of this size that the managers store outside of the log.
    pub fn outside_log(size: u64) -> Self {
        Self { bytes: Bytes(Arc::default()), size }
    }

    /// Whether the managers store its bytes outside of the log.
    pub fn is_outside_log(&self) -> bool {
        self.bytes.0.is_empty() && self.size > 0
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Content({} bytes)", self.size)
    }
}

/// Bytes that are serialized as a byte string instead of a list of numbers, and that are cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Bytes(pub Arc<[u8]>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Read;
        impl<'de> Visitor<'de> for Read {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.into()))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Bytes, A::Error> {
                let mut bytes = Vec::new();
                while let Some(byte) = list.next_element()? {
                    bytes.push(byte);
                }
                Ok(Bytes(bytes.into()))
            }
        }
        deserializer.deserialize_bytes(Read)
    }
}

/// An external secret or config: it belongs to no project. It is immutable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalContent {
    /// Its version.
    pub version: String,
    /// When it was created, for display.
    #[serde(rename = "created")]
    pub created_at: WallTime,
}

/// Creates an external secret or config.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateContent {
    /// Kind and name.
    pub key: ContentKey,
    /// Its version.
    pub version: String,
    /// Its content.
    pub content: Content,
}

/// Why a command about secrets or configs was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ContentRefusal {
    /// An external secret or config of this name exists.
    #[error(
        "{0} already exists and cannot be changed; create one with another name and use that name in the Compose file"
    )]
    #[serde(rename = "Exists")]
    AlreadyExists(ContentKey),
    /// No external secret or config has this name.
    #[error("{0} not found; `clusterctl {kind} ls` lists all of them", kind = .0.kind)]
    #[serde(rename = "Missing")]
    NotFound(ContentKey),
    /// A service uses an external secret or config that does not exist.
    #[error("{service} uses {key}, which does not exist; create it with `clusterctl {} create {} FILE`", .key.kind, .key.name)]
    #[serde(rename = "MissingFor")]
    NotFoundForService {
        /// The secret or config.
        key: ContentKey,
        /// The service.
        service: String,
    },
    /// The deploy request lacks the content of a secret or config.
    #[error("the content of {0} is missing in the request; deploy again")]
    NotSent(ContentKey),
    /// Services use it.
    #[error("{key} is in use by {}; remove these services or deploy them without it first", .users.join(", "))]
    InUse {
        /// The secret or config.
        key: ContentKey,
        /// The services.
        users: Vec<String>,
    },
    /// A content, or the sum of all contents, exceeds a limit.
    #[error("{what} too large (maximum {} KiB)", .limit >> 10)]
    TooLarge {
        /// What is too large.
        what: String,
        /// The limit in bytes.
        limit: u64,
    },
}

impl State {
    /// Returns a content if the node may read it: a task that should run there mounts it, or a service uses
    /// it for TLS. Certificates go to every node, because every edge terminates TLS for all services.
    pub fn content_for(&self, node: NodeId, id: &ContentId) -> Option<&Content> {
        let certifies = || {
            let mut secrets = self.services.values().flat_map(|s| s.spec().tls_secrets());
            self.nodes.contains_key(&node) && secrets.any(|secret| secret.id() == *id)
        };
        let uses = self.tasks_on(node).any(|task| {
            let spec = self.service_of(task).spec_at(task.generation);
            let open = task.desired_state == DesiredState::Run && !task.state.has_ended();
            open && spec.container.files.iter().any(|file| file.id() == *id)
        });
        let issued = || self.certificates.content(id).filter(|_| self.nodes.contains_key(&node));
        self.contents.get(id).filter(|_| uses || certifies()).or_else(issued)
    }

    /// Versions of the bundles that the managers store outside of the log.
    pub fn large_bundles(&self) -> impl Iterator<Item = &str> {
        let large = self.contents.iter().filter(|(_, content)| content.is_outside_log());
        large.map(|(id, _)| id.version.as_str())
    }

    /// Full names of the services that use an external secret or config, including those that are being
    /// removed.
    pub fn services_using(&self, key: &ContentKey) -> Vec<String> {
        let uses = |spec: &Arc<crate::ServiceSpec>| {
            spec.content_refs().any(|referred| referred.external.as_ref() == Some(key))
        };
        let services = self.services.values().filter(|s| s.specs.values().any(uses));
        services.map(crate::Service::full_name).collect()
    }
}
