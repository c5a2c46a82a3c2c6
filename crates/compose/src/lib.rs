//! Reads Compose files into a [`ProjectSpec`], or reports errors with their locations. No other crate knows a
//! key of the Compose Specification.
//!
//! The crate has no access to files, environment variables or the clock: callers pass everything in
//! [`Input`]. Every key of a file appears in the [`KeyReport`], so none is ignored silently.
//!
//! Start with [`load`] and [`check`] for users' files, and with [`parse_canonical`] for documents that the
//! cluster receives. A file goes through these modules:
//!
//! 1. `yaml` parses the text into a tree in which every value has a location, and interpolates variables.
//! 2. `sources` combines several files into one tree: `include`, `extends` and merging.
//! 3. `project` reads the tree into types. It uses `resources` for top-level networks, volumes, secrets and
//!    configs, and `service` for each section of a service. Their common look-ups and checks are in `reader`,
//!    and the table of supported keys is in `keys`.
//! 4. `canonical` writes the result as a single document.
//!
//! `diagnostics` collects errors, warnings and the key report on the way.
//!
//! Imports go in one direction. A module may import only those named after it:
//!
//! - `canonical`: `project`, `service`, `resources`, `yaml`, `diagnostics`, `limits`
//! - `project`: `service`, `resources`, `reader`, `keys`, `yaml`, `diagnostics`, `limits`
//! - `service`: `resources`, `reader`, `keys`, `yaml`, `diagnostics`, `limits`
//! - `resources`: `reader`, `keys`, `yaml`, `diagnostics`, `limits`
//! - `sources`: `reader`, `keys`, `yaml`, `diagnostics`, `limits`
//! - `reader`: `keys`, `yaml`, `diagnostics`, `limits`
//! - `yaml`: `diagnostics`, `limits`
//! - `diagnostics`: `limits`
//! - `keys`, `limits`: nothing

mod canonical;
mod diagnostics;
mod keys;
mod limits;
mod project;
mod reader;
mod resources;
mod service;
mod sources;
mod yaml;

pub use canonical::canonical;
pub use canonical::changes::{SettingChange, changed_settings};
pub use diagnostics::key_report::{Finding, KeyReport, KeyStatus};
pub use diagnostics::{Diagnostic, Diagnostics, Severity, render};
pub use keys::{KeyRule, key_rules};
pub use project::bundles::folder_volume;
pub use project::name::name_of_folder;
pub use reader::host_path::is_ordinary_host_path;
pub use reader::results::{Build, BuildSecret, Contents};
pub use reader::{DeployedFolders, ExamineSource, MountedSource, ReadFile};
pub use yaml::source_file::SourceFile;

use diagnostics::{DiagnosticLog, Location};
use limits::MAX_COMPOSE_BYTES;
use model::{Privilege, ProjectName, ProjectSpec};
use project::name;
use reader::files::ProjectFiles;
use reader::{Deployer, LoadOptions, Profiles, Reader};
use sources::{SourceLoader, UsageCounters};
use std::collections::{BTreeMap, BTreeSet};
use yaml::interpolation::Variables;
use yaml::tree::Node;
use yaml::{dotenv, interpolation};

/// Everything that determines a project.
pub struct Input<'a> {
    /// Compose files. Later files override earlier ones.
    pub files: Vec<SourceFile>,
    /// Project name from `-p`, which takes precedence over the files and the environment.
    pub project_name: Option<String>,
    /// Absolute path of the project folder. Relative paths start here, and the project is named after it by
    /// default.
    pub folder: String,
    /// Name of the symbolic link through which the user reached the folder. It replaces the folder's name.
    pub link_name: Option<String>,
    /// Environment variables of the shell.
    pub environment: BTreeMap<String, String>,
    /// Files with variables, by default `.env`. Later files take precedence over earlier ones, and the shell
    /// over all files.
    pub dotenv: Vec<SourceFile>,
    /// Reads a file that a Compose file names, such as an `env_file`.
    ///
    /// The path is relative to the project folder and has no `..`, unless [`Input::allow_host`] is set. The
    /// function must refuse links that leave the folder.
    pub read_file: ReadFile<'a>,
    /// Examines a file or folder that services mount and that is shipped to the nodes. The path is as for
    /// [`Input::read_file`], `.` for the project folder itself, or starts with `~`.
    pub examine_source: ExamineSource<'a>,
    /// Files and folders that have a volume in the cluster. They never become plain paths of a node.
    pub deployed_folders: DeployedFolders,
    /// Keys to ignore although they are refused (`--ignore`).
    pub ignore: BTreeSet<String>,
    /// Whether containers may get access to their hosts without a grant, and whether files outside of the
    /// project folder may be read.
    pub allow_host: bool,
    /// Host access granted to each project.
    pub grants: BTreeMap<String, BTreeSet<Privilege>>,
    /// Number of nodes that could run a service, without regard to its constraints; `None` counts as several.
    pub eligible_nodes: Option<usize>,
    /// Active profiles. If empty, those of `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// Names of images that have been built, by service. Used for services without `image`.
    pub built_images: BTreeMap<String, String>,
}

impl Default for Input<'_> {
    /// Returns an input without files.
    fn default() -> Self {
        Self {
            files: Vec::new(),
            project_name: None,
            folder: String::new(),
            link_name: None,
            environment: BTreeMap::new(),
            dotenv: Vec::new(),
            read_file: &|_| Ok(None),
            examine_source: &|_| Ok(MountedSource::Missing),
            deployed_folders: DeployedFolders::new(),
            ignore: BTreeSet::new(),
            allow_host: false,
            grants: BTreeMap::new(),
            eligible_nodes: None,
            profiles: Vec::new(),
            built_images: BTreeMap::new(),
        }
    }
}

/// A project that can be deployed.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The project. Its `source` is the canonical document.
    pub spec: ProjectSpec,
    /// Whether the project was named explicitly. Otherwise it has the name of its folder, which other
    /// projects could share.
    pub has_explicit_name: bool,
    /// Warnings, ordered by location.
    pub warnings: Vec<Diagnostic>,
    /// How each key is handled.
    pub key_report: KeyReport,
    /// Images to build.
    pub images_to_build: Vec<Build>,
    /// Contents of secrets and configs from the deployer's files and variables.
    pub contents: Contents,
    /// Sources of bind mounts with `create_host_path: false`.
    pub required_paths: BTreeSet<String>,
    /// Absolute path of the project folder.
    pub folder: String,
}

/// The result of checking the files of a project.
#[derive(Clone, Debug)]
pub struct Report {
    /// The project, if it can be deployed.
    pub spec: Option<ProjectSpec>,
    /// Whether the project was named explicitly. Otherwise it has the name of its folder, which other
    /// projects could share.
    pub has_explicit_name: bool,
    /// Errors and warnings, ordered by location.
    pub diagnostics: Vec<Diagnostic>,
    /// How each key is handled.
    pub key_report: KeyReport,
    /// Images to build.
    pub images_to_build: Vec<Build>,
    /// Contents of secrets and configs from the deployer's files and variables.
    pub contents: Contents,
    /// Sources of bind mounts with `create_host_path: false`.
    pub required_paths: BTreeSet<String>,
    /// Host access that the services need.
    pub required_privileges: BTreeSet<Privilege>,
    /// Absolute path of the project folder.
    pub folder: String,
}

impl Report {
    /// Returns the report for files with errors that prevent reading the project.
    fn without_project(log: DiagnosticLog) -> Self {
        let (diagnostics, key_report) = log.finish();
        Self {
            spec: None,
            has_explicit_name: false,
            diagnostics,
            key_report,
            images_to_build: Vec::new(),
            contents: Contents::default(),
            required_paths: BTreeSet::new(),
            required_privileges: BTreeSet::new(),
            folder: String::new(),
        }
    }
}

/// Reads a project. `Err` has all errors and warnings, ordered by location.
pub fn load(input: Input<'_>) -> Result<Loaded, Diagnostics> {
    let Report {
        spec,
        has_explicit_name,
        diagnostics,
        key_report,
        images_to_build,
        contents,
        required_paths,
        folder,
        ..
    } = check(input);
    match spec {
        Some(spec) => Ok(Loaded {
            spec,
            has_explicit_name,
            warnings: diagnostics,
            key_report,
            images_to_build,
            contents,
            required_paths,
            folder,
        }),
        None => Err(Diagnostics(diagnostics)),
    }
}

/// Reads a project and reports how each key is handled, even if the project cannot be deployed.
pub fn check(input: Input<'_>) -> Report {
    let mut log = DiagnosticLog::default();
    let mut counters = UsageCounters::default();
    let trees = sources::parse_files(&input.files, &mut log, &mut counters);
    let mut variables = dotenv::load_variables(&input.dotenv, &input.environment, &mut log);
    let Some(trees) = trees else { return Report::without_project(log) };
    let has_explicit_name = input.project_name.is_some()
        || variables.get("COMPOSE_PROJECT_NAME").is_some_and(|name| !name.is_empty())
        || trees.iter().any(|(_, tree)| name::name_node(tree).is_some());
    let name = name::project_name(
        input.project_name.as_deref(),
        input.link_name.as_deref().unwrap_or(&input.folder),
        &trees,
        &variables,
        &mut log,
    );
    if let Some(name) = &name {
        variables.entry("COMPOSE_PROJECT_NAME".to_owned()).or_insert_with(|| name.to_string());
    }
    if let Some(link) = input.link_name.as_deref().filter(|_| !has_explicit_name) {
        name::warn_about_link(link, &input.folder, &mut log);
    }
    let files = ProjectFiles {
        folder: &input.folder,
        home: input.environment.get("HOME").map(String::as_str),
        read: input.read_file,
        examine: input.examine_source,
        allow_outside: input.allow_host,
    };
    let profiles = Profiles {
        requested: input.profiles,
        environment: variables.get("COMPOSE_PROFILES").cloned().unwrap_or_default(),
    };
    let options = LoadOptions {
        ignore: input.ignore,
        allow_host: input.allow_host,
        grants: input.grants,
        eligible_nodes: input.eligible_nodes,
        profiles,
        deployer: Some(Deployer {
            files,
            variables: variables.clone(),
            built_images: input.built_images,
            deployed_folders: input.deployed_folders,
        }),
    };
    let mut reader = Reader::new(options, log);
    let mut sources = SourceLoader {
        r: &mut reader,
        counters,
        extended_files: BTreeMap::new(),
        reported_cycles: BTreeSet::new(),
    };
    match sources.combine(trees, &variables) {
        Some(root) => Report { has_explicit_name, ..finish(reader, &root, name) },
        None => Report::without_project(reader.log),
    }
}

/// Reads a canonical document, which is the `source` of a [`ProjectSpec`] and the form in which projects are
/// sent to the cluster.
///
/// Such a document has no variables and refers to no files. A mount with a relative path is a bundle, which is
/// sent with the document. Keys are handled as in
/// [`load`]. Access to hosts is an error unless `allow_host` is set. In contrast to users' files,
/// `x-cluster.resolved` can set the resolved image.
pub fn parse_canonical(text: &str, allow_host: bool) -> Result<ProjectSpec, Diagnostics> {
    let Report { spec, diagnostics, .. } = parse(text, allow_host);
    spec.ok_or(Diagnostics(diagnostics))
}

/// Reads a canonical document and returns the host access that its services need. The caller decides whether
/// to allow it.
pub fn parse_with_privileges(
    text: &str,
) -> Result<(ProjectSpec, BTreeSet<Privilege>), Diagnostics> {
    let Report { spec, diagnostics, required_privileges, .. } = parse(text, true);
    spec.map(|spec| (spec, required_privileges)).ok_or(Diagnostics(diagnostics))
}

fn parse(text: &str, allow_host: bool) -> Report {
    let mut log = DiagnosticLog::default();
    let file =
        SourceFile { name: "canonical document".to_owned(), bytes: text.as_bytes().to_vec() };
    let mut counters = UsageCounters::default();
    let trees = sources::parse_files(&[file], &mut log, &mut counters);
    let Some(trees) = trees else { return Report::without_project(log) };
    let Ok([(_, mut root)]) = <[_; 1]>::try_from(trees) else {
        log.error(Location::whole_file(0), "a canonical document must be a single YAML document");
        return Report::without_project(log);
    };
    interpolation::interpolate(
        &mut root,
        Variables::Canonical,
        &mut log,
        &mut counters.interpolated_bytes,
    );
    let name = match name::name_node(&root).and_then(Node::scalar).map(str::parse::<ProjectName>) {
        Some(Ok(name)) => Some(name),
        Some(Err(e)) => {
            log.error(root.at, e.to_string());
            None
        }
        None => {
            log.error(root.at, "a canonical document needs a `name`");
            None
        }
    };
    let options = LoadOptions {
        ignore: BTreeSet::new(),
        allow_host,
        grants: BTreeMap::new(),
        eligible_nodes: None,
        profiles: Profiles::default(),
        deployer: None,
    };
    finish(Reader::new(options, log), &root, name)
}

/// Reads the combined tree and writes the canonical document.
fn finish(mut reader: Reader<'_>, root: &Node, name: Option<ProjectName>) -> Report {
    // Without a valid name the load fails, but the rest of the file is still checked.
    let placeholder_name = || "unnamed".parse::<ProjectName>().expect("a valid name");
    let mut spec = project::read_project(&mut reader, root, name.unwrap_or_else(placeholder_name));
    spec.source = canonical(&spec);
    if spec.source.len() > MAX_COMPOSE_BYTES {
        let max = MAX_COMPOSE_BYTES >> 20;
        let message = format!("the project is larger than {max} MiB after interpolation");
        reader.log.error(Location::whole_file(0), message);
    }
    let failed = reader.log.has_errors();
    let images_to_build = std::mem::take(&mut reader.images_to_build);
    let contents = std::mem::take(&mut reader.contents);
    let required_paths = std::mem::take(&mut reader.required_paths);
    let required_privileges = std::mem::take(&mut reader.required_privileges);
    let folder = reader.options.deployer.as_ref().map_or("", |d| d.files.folder).to_owned();
    let (diagnostics, key_report) = reader.log.finish();
    Report {
        spec: (!failed).then_some(spec),
        has_explicit_name: true,
        diagnostics,
        key_report,
        images_to_build,
        contents,
        required_paths,
        required_privileges,
        folder,
    }
}

/// Returns the variables of the shell and of files with variables. Callers need this for variables such as
/// `COMPOSE_FILE`, which determine the files to read.
pub fn variables(
    files: &[SourceFile],
    environment: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    dotenv::load_variables(files, environment, &mut DiagnosticLog::default())
}
