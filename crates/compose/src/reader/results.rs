//! Results of a load besides the project specification: images to build, and contents of secrets and
//! configs.

use model::ContentKey;
use std::collections::BTreeMap;
use std::fmt;

/// How to build the image of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    /// The service name.
    pub service: String,
    /// The image name from the file. If absent, the name is derived from project, service and content.
    pub image: Option<String>,
    /// Absolute path of the build context, or the URL of a repository or archive.
    pub context: String,
    /// Path of the Dockerfile, relative to the context.
    pub dockerfile: Option<String>,
    /// Contents of the Dockerfile.
    pub dockerfile_inline: Option<String>,
    /// The target stage.
    pub target: Option<String>,
    /// Network for `RUN` instructions.
    pub network: Option<String>,
    /// Build arguments.
    pub args: BTreeMap<String, String>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// Images to use as cache sources.
    pub cache_from: Vec<String>,
    /// Whether to build without the cache.
    pub no_cache: bool,
    /// Whether to pull newer versions of base images.
    pub pull: bool,
    /// Whether each deployment builds the image, even if it has a name.
    pub on_every_deploy: bool,
    /// Platform of the image.
    pub platform: Option<String>,
    /// Further contexts by name: absolute paths, URLs, or `docker-image://` references.
    pub additional_contexts: BTreeMap<String, String>,
    /// Secrets for `RUN --mount=type=secret`, by ID.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// SSH agents or keys for `RUN --mount=type=ssh`: `ID` or `ID=PATH`.
    pub ssh: Vec<String>,
    /// Entries of `/etc/hosts` for `RUN` instructions: `NAME:ADDRESS`.
    pub extra_hosts: Vec<String>,
    /// Size of `/dev/shm` for `RUN` instructions, in bytes.
    pub shm_size: Option<u64>,
}

/// A secret of a build. The `Debug` output omits its value.
#[derive(Clone, PartialEq, Eq)]
pub enum BuildSecret {
    /// Absolute path of a file.
    File(String),
    /// Value of a variable.
    Value(String),
}

impl BuildSecret {
    /// Returns the value, unless it is in a file.
    pub fn value(&self) -> Option<&str> {
        match self {
            Self::File(_) => None,
            Self::Value(value) => Some(value),
        }
    }
}

impl fmt::Debug for BuildSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
            Self::Value(_) => f.write_str("Value(..)"),
        }
    }
}

/// Contents of secrets and configs that come from files or variables of the deployer. The `Debug` output
/// shows only their names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Contents(pub BTreeMap<ContentKey, Vec<u8>>);

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys().map(ToString::to_string)).finish()
    }
}
