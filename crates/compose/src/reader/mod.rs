//! The reader that every section of a Compose file uses: options of the load, typed look-ups, diagnostics,
//! and results.
//!
//! A look-up that fails logs the error and returns nothing, and its caller continues. So one load reports all
//! errors of a file.

mod fields;
pub(crate) mod files;
pub(crate) mod host_path;
pub(crate) mod results;
mod support;

use crate::diagnostics::{DiagnosticLog, Location};
use crate::reader::files::ProjectFiles;
use crate::reader::results::{Build, Contents};
pub(crate) use fields::{Fields, Pair, single_line_text};

use model::{ContentKey, Privilege, ServiceName, Share};
use std::collections::{BTreeMap, BTreeSet};

/// Reads a file that a Compose file names. Returns `Ok(None)` if the file does not exist, and `Err` with the
/// reason if it cannot be read.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> Result<Option<Vec<u8>>, String>;

/// Examines a file or folder that services mount. Returns the reason if it must not be mounted.
pub type ExamineSource<'a> = &'a dyn Fn(&str) -> Result<MountedSource, String>;

/// What the deployer's machine has at the source of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MountedSource {
    /// Nothing.
    Missing,
    /// A folder or file without content.
    Empty,
    /// Files to ship.
    Files {
        /// Number of files and folders that `.clusterignore` leaves out.
        ignored: usize,
    },
    /// Files that a container seems to have written, with the evidence.
    Data(String),
    /// Something that cannot be shipped, with the reason.
    Unshippable(String),
}

/// The files and folders of each deployed project that have a volume: by path, the node that holds their data, if any.
pub type DeployedFolders = BTreeMap<String, BTreeMap<String, Option<String>>>;

/// Options of a load.
pub(crate) struct LoadOptions<'a> {
    /// Keys to ignore although they are refused (`--ignore`).
    pub(crate) ignore: BTreeSet<String>,
    /// Whether containers may get access to their hosts without a grant (`--allow-host`).
    pub(crate) allow_host: bool,
    /// Host access granted to each project.
    pub(crate) grants: BTreeMap<String, BTreeSet<Privilege>>,
    /// Number of nodes that could run a service; `None` counts as several.
    pub(crate) eligible_nodes: Option<usize>,
    /// Which profiles are active.
    pub(crate) profiles: Profiles,
    /// The deployer's machine; `None` when a canonical document is read.
    pub(crate) deployer: Option<Deployer<'a>>,
}

/// The parts of the deployer's machine that a Compose file may refer to.
pub(crate) struct Deployer<'a> {
    /// Files of the project.
    pub(crate) files: ProjectFiles<'a>,
    /// Variables of the shell and of `.env` files. The shell takes precedence.
    pub(crate) variables: BTreeMap<String, String>,
    /// Image names of services that have been built.
    pub(crate) built_images: BTreeMap<String, String>,
    /// Files and folders that have a volume in the cluster.
    pub(crate) deployed_folders: DeployedFolders,
}

/// State of a load: its options, the diagnostics, and what has been read so far.
pub(crate) struct Reader<'a> {
    pub(crate) options: LoadOptions<'a>,
    pub(crate) log: DiagnosticLog,
    /// Path of the section being read, for the key report: `services.web`.
    pub(crate) section_path: String,
    /// The service being read is disabled by its profiles. Its keys are reported, but cause no errors.
    pub(crate) service_disabled: bool,
    /// All services of the project, and whether their profiles enable them.
    pub(crate) enabled_services: BTreeMap<String, bool>,
    /// Services by their `container_name`.
    pub(crate) container_names: BTreeMap<String, String>,
    /// A service of the project publishes port 80 or 443, so Traefik labels are meant for the project's own proxy.
    pub(crate) has_own_proxy: bool,
    /// Dependencies between services that need each other, with the location of the reference.
    pub(crate) dependencies: Vec<(String, String, Location)>,
    /// Pairs of services whose replicas must run on the same node, with the location of the reference.
    pub(crate) colocated_services: Vec<(String, ServiceName, Location)>,
    /// Name and labels of the service being read, for placeholders.
    pub(crate) current_service: ServiceValues,
    /// Namespaces and mounts that the service being read shares with other services.
    pub(crate) shared_parts: Vec<Share>,
    /// Project name.
    pub(crate) project: String,
    /// Images to build.
    pub(crate) images_to_build: Vec<Build>,
    /// Secrets and configs that enabled services use.
    pub(crate) used_contents: BTreeSet<ContentKey>,
    /// Contents of secrets and configs.
    pub(crate) contents: Contents,
    /// Sources of bind mounts with `create_host_path: false`.
    pub(crate) required_paths: BTreeSet<String>,
    /// Sources of bundles that have been examined, by path.
    pub(crate) mounted_sources: BTreeMap<String, MountedSource>,
    /// Locations of mounts whose source is relative to the project folder, by service and target.
    pub(crate) relative_mounts: BTreeMap<(String, String), Location>,
    /// Host access that the services need.
    pub(crate) required_privileges: BTreeSet<Privilege>,
    /// Report keys without logging diagnostics, because the key that contains them has been refused or
    /// reported already.
    report_only: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(options: LoadOptions<'a>, log: DiagnosticLog) -> Self {
        Self {
            options,
            log,
            section_path: String::new(),
            service_disabled: false,
            enabled_services: BTreeMap::new(),
            container_names: BTreeMap::new(),
            has_own_proxy: false,
            dependencies: Vec::new(),
            colocated_services: Vec::new(),
            current_service: ServiceValues::default(),
            shared_parts: Vec::new(),
            project: String::new(),
            images_to_build: Vec::new(),
            used_contents: BTreeSet::new(),
            contents: Contents::default(),
            required_paths: BTreeSet::new(),
            mounted_sources: BTreeMap::new(),
            relative_mounts: BTreeMap::new(),
            required_privileges: BTreeSet::new(),
            report_only: false,
        }
    }
}

/// The active profiles.
#[derive(Default)]
pub(crate) struct Profiles {
    /// Profiles from `--profile`, which replace those of the environment. Each must exist.
    pub(crate) requested: Vec<String>,
    /// Profiles from `COMPOSE_PROFILES`, separated by commas.
    pub(crate) environment: String,
}

impl Profiles {
    /// Returns the names of the active profiles. Without any, the profile with the empty name is active.
    pub(crate) fn active(&self) -> BTreeSet<&str> {
        if self.requested.is_empty() {
            return self.environment.split(',').map(str::trim).collect();
        }
        self.requested.iter().map(String::as_str).collect()
    }
}

/// The values for placeholders that are replaced here.
#[derive(Default)]
pub(crate) struct ServiceValues {
    pub(crate) service: String,
    /// Labels under `deploy`.
    pub(crate) labels: BTreeMap<String, String>,
}
