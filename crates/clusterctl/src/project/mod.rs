//! Selection of the project that a command applies to, and reading of its Compose files.
//!
//! This module finds and reads files and environment variables; the `compose` crate parses them.

pub(crate) mod bundle;
mod ignore_file;
pub(crate) mod registry_logins;

use crate::args;
use crate::failure::Failure;
use api::v1::ServiceSummary;
use compose::{Diagnostic, Input, Loaded, Report, Severity, SourceFile};
use model::Privilege;
use model::limits::MAX_COMPOSE_BYTES;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// Default names of Compose files, in the order of precedence.
const DEFAULT_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// Default names of the file that overrides any of them, in the order of precedence.
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// Where a project is read from, and how.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources {
    /// Compose files; `-` for standard input. If empty, those of `COMPOSE_FILE` or of the folder.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) name: Option<String>,
    /// Files with variables. If empty, those of `COMPOSE_ENV_FILES` or `.env`.
    pub(crate) env_files: Vec<PathBuf>,
    pub(crate) profiles: Vec<String>,
    pub(crate) ignore: Vec<String>,
    pub(crate) allow_host: bool,
    /// Host privileges that the cluster's policy grants, by project.
    pub(crate) granted: BTreeMap<String, BTreeSet<Privilege>>,
    /// Number of nodes that can run a service. If `None`, several are assumed.
    pub(crate) nodes: Option<usize>,
    /// Names of built images, by service.
    pub(crate) built: BTreeMap<String, String>,
    /// Files and folders that have a volume in the cluster.
    pub(crate) deployed_folders: compose::DeployedFolders,
}

impl Sources {
    pub(crate) fn new(input: &args::ProjectInput, global: &args::GlobalOptions) -> Self {
        let args::ComposeFiles { files, env_files, profiles } =
            global.compose_files.and(&input.compose_files);
        Self {
            files,
            name: global.project.clone(),
            env_files,
            profiles,
            ignore: input.ignore.clone(),
            allow_host: input.allow_host,
            granted: BTreeMap::new(),
            nodes: None,
            built: BTreeMap::new(),
            deployed_folders: BTreeMap::new(),
        }
    }
}

/// Parsed files, with their texts for error messages.
pub(crate) struct ParsedFiles {
    pub(crate) report: Report,
    texts: BTreeMap<String, String>,
}

impl ParsedFiles {
    /// Formats a diagnostic with the line that it refers to.
    pub(crate) fn render(&self, diagnostic: &Diagnostic) -> String {
        let name = diagnostic.file.as_str();
        let text = self.texts.get(name).or_else(|| self.texts.get(name.trim_start_matches("./")));
        compose::render(diagnostic, text.map_or("", String::as_str))
    }

    fn into_project(self) -> Result<Loaded, Rejected> {
        let errors: Vec<String> = self
            .report
            .diagnostics
            .iter()
            .filter(|c| c.severity == Severity::Error)
            .map(|c| self.render(c))
            .collect();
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
        } = self.report;
        if let Some(spec) = spec {
            let warnings = diagnostics;
            return Ok(Loaded {
                spec,
                has_explicit_name,
                warnings,
                key_report,
                images_to_build,
                contents,
                required_paths,
                folder,
            });
        }
        let warnings = diagnostics.into_iter().filter(|c| c.severity != Severity::Error);
        Err(Rejected { warnings: warnings.collect(), errors })
    }
}

/// The diagnostics about files that cannot be deployed.
#[derive(Clone, Debug)]
pub(crate) struct Rejected {
    pub(crate) warnings: Vec<Diagnostic>,
    /// Formatted with the lines that they refer to.
    pub(crate) errors: Vec<String>,
}

/// Removes the projects that lack some of these services, unless all do.
pub(crate) fn retain_with_services(
    deployed: &mut Vec<String>,
    all: &[ServiceSummary],
    services: &[&str],
) {
    let has = |project: &str, name: &str| {
        all.iter().any(|s| s.project == project && s.name == name && !s.removed)
    };
    let fits = |project: &&String| services.iter().all(|name| has(project, name));
    let kept: Vec<String> = deployed.iter().filter(fits).cloned().collect();
    if !kept.is_empty() {
        *deployed = kept;
    }
}

/// Selects a project: that of the flag, of the folder, or the only one that is deployed.
pub(crate) fn select(
    flag: Option<&str>,
    folder: Option<&str>,
    deployed: &[String],
) -> Result<String, Failure> {
    if let Some(name) = flag.or(folder) {
        return Ok(name.to_owned());
    }
    match deployed {
        [only] => Ok(only.clone()),
        [] => Err(Failure::error("no project is deployed")
            .hint("deploy one with `clusterctl deploy -f docker-compose.yml`")),
        several => {
            Err(Failure::error(format!("several projects are deployed: {}", several.join(", ")))
                .hint("select one with -p NAME"))
        }
    }
}

/// Returns the project name of the given Compose files, of those in this folder, or of `COMPOSE_PROJECT_NAME`. `None`
/// if none of them exists.
pub(crate) fn resolve_name(selected: &args::ComposeFiles) -> Result<Option<String>, Failure> {
    let here = current_folder()?;
    let environment = environment();
    let usual = dotenv(&selected.env_files, &here, &here, &environment)?;
    let named = !selected.files.is_empty() || files_of_variable(&usual, &environment).is_some();
    if !named && find_files(&here).is_empty() {
        let name = compose::variables(&usual, &environment).remove("COMPOSE_PROJECT_NAME");
        return Ok(name.filter(|name| !name.is_empty()));
    }
    let args::ComposeFiles { files, env_files, profiles } = selected.clone();
    let (allow_host, nodes) = (true, Some(1));
    let sources = Sources { files, env_files, profiles, allow_host, nodes, ..Sources::default() };
    let files = SourceFiles::read(&sources)?;
    match files.parse(&sources).into_project().map(|loaded| loaded.spec.name.to_string()) {
        Ok(name) => Ok(Some(name)),
        // Files that cannot be deployed, for example because a flag is missing, may still contain the name.
        Err(_) if files.project_name().is_some() => Ok(files.project_name()),
        Err(rejected) => Err(Failure::error(format!(
            "cannot determine the project: the Compose file in this folder is invalid\n{}",
            rejected.errors.join("\n")
        ))
        .hint("fix it, or select a project with -p NAME")),
    }
}

/// Refuses to deploy a project under the name of a symbolic link if it runs under the name of the link's target. Its
/// services would start a second time, with empty volumes.
pub(crate) fn refuse_second_name(
    loaded: &Loaded,
    deployed: &[ServiceSummary],
) -> Result<(), Failure> {
    let is_deployed = |name: &str| deployed.iter().any(|s| s.project == name && !s.removed);
    let name = loaded.spec.name.as_str();
    let real_name = compose::name_of_folder(&loaded.folder);
    if loaded.has_explicit_name || is_deployed(name) || !is_deployed(&real_name) {
        return Ok(());
    }
    Err(Failure::error(format!("{name} is a symbolic link to the folder of project {real_name}"))
        .hint(format!(
            "update that project with -p {real_name}, or start a second one with -p {name}"
        )))
}

/// Returns the current folder as the shell names it, which may be through symbolic links.
fn current_folder() -> Result<PathBuf, Failure> {
    let real = std::env::current_dir()
        .map_err(|e| Failure::file("open", Path::new("the current folder"), &e))?;
    let is_current =
        |path: &PathBuf| path.is_absolute() && path.canonicalize().is_ok_and(|p| p == real);
    Ok(std::env::var_os("PWD").map(PathBuf::from).filter(is_current).unwrap_or(real))
}

/// Finds the Compose file of a folder or its nearest ancestor, with its override.
fn find_files(from: &Path) -> Vec<PathBuf> {
    for folder in from.ancestors() {
        let first_of = |names: [&str; 4]| {
            names.map(|n| folder.join(n)).into_iter().find(|path| path.is_file())
        };
        if let Some(file) = first_of(DEFAULT_FILES) {
            return std::iter::once(file).chain(first_of(OVERRIDE_FILES)).collect();
        }
    }
    Vec::new()
}

/// Reads and parses a project. The outer error is about access to the files, the inner one about their content.
pub(crate) fn load(sources: &Sources) -> Result<Result<Loaded, Rejected>, Failure> {
    Ok(parse(sources)?.into_project())
}

/// Like [`load`] for a single node, where relative paths become absolute. The diagnostics are those for a cluster
/// of several nodes, so that they say what becomes of each mount.
pub(crate) fn load_resolved(sources: &Sources) -> Result<Result<Loaded, Rejected>, Failure> {
    let files = SourceFiles::read(sources)?;
    let single = files.parse(&Sources { nodes: Some(1), ..sources.clone() }).into_project();
    Ok(single.map(|mut loaded| {
        loaded.warnings =
            files.parse(&Sources { nodes: None, ..sources.clone() }).report.diagnostics;
        loaded
    }))
}

/// Reads and parses files, with a report on each key.
pub(crate) fn parse(sources: &Sources) -> Result<ParsedFiles, Failure> {
    Ok(SourceFiles::read(sources)?.parse(sources))
}

/// Files before they are parsed.
#[derive(Default)]
struct SourceFiles {
    /// The project folder, without symbolic links.
    folder: PathBuf,
    /// Name of the link through which the folder was reached, if it differs from the folder's.
    link_name: Option<String>,
    files: Vec<SourceFile>,
    dotenv: Vec<SourceFile>,
    /// Variables that take precedence over `dotenv`.
    environment: BTreeMap<String, String>,
}

impl SourceFiles {
    fn read(sources: &Sources) -> Result<Self, Failure> {
        let here = current_folder()?;
        let mut environment = environment();
        // `sudo` removes this variable.
        environment.entry("PWD".to_owned()).or_insert_with(|| here.to_string_lossy().into_owned());
        let usual = dotenv(&sources.env_files, &here, &here, &environment)?;
        let paths = if sources.files.is_empty() {
            files_of_variable(&usual, &environment).unwrap_or_else(|| find_files(&here))
        } else {
            sources.files.clone()
        };
        let Some(first) = paths.first() else {
            return Err(Failure::error("no Compose file found in this folder or its parents")
                .hint("give one with -f FILE, or create docker-compose.yml"));
        };
        let named_folder = here.join(first.parent().unwrap_or(&here));
        let folder = named_folder
            .canonicalize()
            .map_err(|e| Failure::file("open the folder of", first, &e))?;
        let link_name = named_folder.file_name().filter(|name| Some(*name) != folder.file_name());
        let link_name = link_name.map(|name| name.to_string_lossy().into_owned());
        let files = paths.iter().map(|path| source(path, &here)).collect::<Result<Vec<_>, _>>()?;
        let mut dotenv = dotenv(&sources.env_files, &named_folder, &here, &environment)?;
        if sources.files.is_empty() && usual != dotenv {
            // The `.env` of the current folder may have selected the files, and overrides that of their folder.
            environment = compose::variables(&usual, &environment);
            dotenv.extend(usual);
        }
        Ok(Self { folder, link_name, files, dotenv, environment })
    }

    fn parse(&self, sources: &Sources) -> ParsedFiles {
        let all = self.files.iter().chain(&self.dotenv);
        let texts = RefCell::new(all.map(|f| (f.name.clone(), f.text().into_owned())).collect());
        let report = self.check(self.files.clone(), sources, &texts);
        ParsedFiles { report, texts: texts.into_inner() }
    }

    fn check(
        &self,
        files: Vec<SourceFile>,
        sources: &Sources,
        texts: &RefCell<BTreeMap<String, String>>,
    ) -> Report {
        let reader = |path: &str| {
            let read = read_referenced(&self.folder, path, sources.allow_host);
            // Other files may contain secrets, so their lines are never shown.
            if let Ok(Some(bytes)) = &read
                && Path::new(path).extension().is_some_and(|e| e == "yml" || e == "yaml")
            {
                let file = SourceFile { name: path.to_owned(), bytes: bytes.clone() };
                texts.borrow_mut().insert(path.to_owned(), file.text().into_owned());
            }
            read
        };
        compose::check(Input {
            files,
            project_name: sources.name.clone(),
            folder: self.folder.to_string_lossy().into_owned(),
            link_name: self.link_name.clone(),
            environment: self.environment.clone(),
            dotenv: self.dotenv.clone(),
            read_file: &reader,
            examine_source: &|path| bundle::examine(&self.folder, path, sources.allow_host),
            deployed_folders: sources.deployed_folders.clone(),
            ignore: sources.ignore.iter().cloned().collect::<BTreeSet<_>>(),
            allow_host: sources.allow_host,
            grants: sources.granted.clone(),
            eligible_nodes: sources.nodes,
            built_images: sources.built.clone(),
            profiles: sources.profiles.clone(),
        })
    }

    /// Returns the project's name from its `name:` line or folder, even if the rest of the files is invalid.
    fn project_name(&self) -> Option<String> {
        let name_line = self.files.iter().rev().find_map(|file| {
            file.text().lines().find(|line| line.starts_with("name:")).map(str::to_owned)
        });
        let text = format!("{}\nservices: {{x: {{image: x}}}}\n", name_line.unwrap_or_default());
        let file = SourceFile { name: "name".into(), bytes: text.into_bytes() };
        let texts = RefCell::default();
        self.check(vec![file], &Sources::default(), &texts).spec.map(|s| s.name.to_string())
    }
}

fn source(path: &Path, here: &Path) -> Result<SourceFile, Failure> {
    let failed = |e: io::Error| Failure::file("read", path, &e);
    let stdin = path == Path::new("-");
    let read = if stdin {
        read_limited(io::stdin().lock())
    } else {
        File::open(path).and_then(read_limited)
    };
    let bytes = read.map_err(failed)?;
    if bytes.len() > MAX_COMPOSE_BYTES {
        let most = MAX_COMPOSE_BYTES >> 20;
        return Err(Failure::error(format!(
            "{} is too large: more than {most} MiB",
            path.display()
        )));
    }
    if stdin {
        return Ok(SourceFile { name: "<stdin>".into(), bytes });
    }
    // Diagnostics start with this name, so it is relative if possible.
    let name = path.strip_prefix(here).unwrap_or(path);
    Ok(SourceFile { name: name.to_string_lossy().into_owned(), bytes })
}

/// Reads at most one byte more than a Compose file may have, so that the caller notices larger ones.
pub(crate) fn read_limited(from: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(MAX_COMPOSE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads the files with variables: the given ones, those of `COMPOSE_ENV_FILES`, or `.env` if it exists.
fn dotenv(
    named: &[PathBuf],
    folder: &Path,
    here: &Path,
    environment: &BTreeMap<String, String>,
) -> Result<Vec<SourceFile>, Failure> {
    let from_environment: Vec<PathBuf> = environment
        .get("COMPOSE_ENV_FILES")
        .map(|list| list.split(',').filter(|p| !p.is_empty()).map(PathBuf::from).collect())
        .unwrap_or_default();
    let named = if named.is_empty() { &from_environment[..] } else { named };
    if !named.is_empty() {
        return named.iter().map(|path| source(path, here)).collect();
    }
    let path = folder.join(".env");
    let is_disabled = environment
        .get("COMPOSE_DISABLE_ENV_FILE")
        .is_some_and(|v| v == "1" || v.eq_ignore_ascii_case("true"));
    if path.is_file() && !is_disabled { Ok(vec![source(&path, here)?]) } else { Ok(Vec::new()) }
}

/// Returns the files of `COMPOSE_FILE`, which the environment or a file with variables may set.
fn files_of_variable(
    dotenv: &[SourceFile],
    environment: &BTreeMap<String, String>,
) -> Option<Vec<PathBuf>> {
    let variables = compose::variables(dotenv, environment);
    let value = |name: &str| variables.get(name).filter(|v| !v.is_empty()).cloned();
    let separator = value("COMPOSE_PATH_SEPARATOR").unwrap_or_else(|| ":".to_owned());
    let list = value("COMPOSE_FILE")?;
    Some(list.split(&separator).filter(|p| !p.is_empty()).map(PathBuf::from).collect())
}

/// Returns the environment without variables that are not UTF-8, which a Compose file cannot refer to.
fn environment() -> BTreeMap<String, String> {
    let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(text).collect()
}

/// Reads a file that a Compose file refers to. Unless `allow_outside` is set, it must be in the project folder after
/// resolving links.
fn read_referenced(
    folder: &Path,
    path: &str,
    allow_outside: bool,
) -> Result<Option<Vec<u8>>, String> {
    let real = match folder.join(path).canonicalize() {
        Ok(real) => real,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e.to_string()),
    };
    if !allow_outside && !real.starts_with(folder) {
        return Err("it is outside the project folder; --allow-host permits that".into());
    }
    // Opening a pipe would block until somebody writes to it.
    if !real.metadata().map_err(|e| e.to_string())?.is_file() {
        return Err("it is not a regular file".into());
    }
    File::open(&real).and_then(read_limited).map(Some).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_wins_over_the_folder_and_that_over_the_only_project() {
        let deployed = ["blog".to_owned(), "shop".to_owned()];
        assert_eq!(select(Some("a"), Some("b"), &deployed).unwrap(), "a");
        assert_eq!(select(None, Some("b"), &deployed).unwrap(), "b");
        assert_eq!(select(None, None, &deployed[..1]).unwrap(), "blog");
        let failure = select(None, None, &deployed).unwrap_err();
        assert_eq!(failure.message, "several projects are deployed: blog, shop");
        assert_eq!(failure.hint.as_deref(), Some("select one with -p NAME"));
        assert_eq!(select(None, None, &[]).unwrap_err().exit.code(), 1);
        let service = |project: &str, name: &str| ServiceSummary {
            project: project.into(),
            name: name.into(),
            ..ServiceSummary::default()
        };
        let all = [service("blog", "web"), service("shop", "web"), service("shop", "db")];
        let retained = |names: &[&str]| {
            let mut deployed = vec!["blog".to_owned(), "shop".to_owned()];
            retain_with_services(&mut deployed, &all, names);
            deployed
        };
        assert_eq!(retained(&["db", "web"]), ["shop"], "the only one that has both");
        assert_eq!(retained(&["web"]).len(), 2);
        assert_eq!(retained(&["api"]).len(), 2, "the user must select one");
    }

    #[test]
    fn the_nearest_compose_file_is_found_with_its_override() {
        let root = tempfile::tempdir().unwrap();
        let deep = root.path().join("a/b");
        std::fs::create_dir_all(&deep).unwrap();
        std::fs::write(root.path().join("docker-compose.yml"), "").unwrap();
        std::fs::write(root.path().join("docker-compose.override.yml"), "").unwrap();
        let names = |files: Vec<PathBuf>| -> Vec<String> {
            files.iter().map(|f| f.file_name().unwrap().to_str().unwrap().to_owned()).collect()
        };
        assert_eq!(names(find_files(&deep)), ["docker-compose.yml", "docker-compose.override.yml"]);
        std::fs::write(deep.join("compose.yaml"), "").unwrap();
        assert_eq!(names(find_files(&deep)), ["compose.yaml"]);
    }

    #[test]
    fn attack_12_referenced_files_are_inside_the_project_folder() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        let folder = root.join("project");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(root.join("secret"), "s").unwrap();
        std::fs::write(folder.join("api.env"), "A=1").unwrap();
        std::os::unix::fs::symlink("../secret", folder.join("link")).unwrap();
        assert_eq!(read_referenced(&folder, "api.env", false), Ok(Some(b"A=1".to_vec())));
        assert_eq!(read_referenced(&folder, "none", false), Ok(None));
        assert!(read_referenced(&folder, "link", false).unwrap_err().contains("--allow-host"));
        assert!(read_referenced(&folder, "../secret", false).is_err());
        assert_eq!(read_referenced(&folder, "link", true), Ok(Some(b"s".to_vec())));
    }

    #[test]
    fn a_file_that_cannot_be_deployed_still_has_a_project_name() {
        let files = |text: &str| SourceFiles {
            folder: "/srv/My Shop".into(),
            files: vec![SourceFile { name: "c.yml".into(), bytes: text.as_bytes().to_vec() }],
            ..SourceFiles::default()
        };
        let refused = "services: {web: {image: x, privileged: true}}\n";
        assert!(files(refused).parse(&Sources::default()).into_project().is_err());
        assert_eq!(files(refused).project_name().as_deref(), Some("myshop"));
        let named = format!("{refused}name: blog # ours\n");
        assert_eq!(files(&named).project_name().as_deref(), Some("blog"));
        assert_eq!(files("name: [").project_name(), None);
    }

    #[test]
    fn compose_file_variable_has_a_configurable_separator() {
        let dotenv =
            |text: &str| vec![SourceFile { name: ".env".into(), bytes: text.as_bytes().to_vec() }];
        let names = |text: &str, environment: &[(&str, &str)]| {
            let environment =
                environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            files_of_variable(&dotenv(text), &environment)
        };
        let two = || Some(vec![PathBuf::from("a.yml"), PathBuf::from("b.yml")]);
        assert_eq!(names("", &[]), None);
        assert_eq!(names("", &[("COMPOSE_FILE", "a.yml:b.yml")]), two());
        assert_eq!(names("COMPOSE_FILE=a.yml,b.yml\nCOMPOSE_PATH_SEPARATOR=,", &[]), two());
        let shell = [("COMPOSE_FILE", "c.yml")];
        assert_eq!(names("COMPOSE_FILE=a.yml", &shell), Some(vec![PathBuf::from("c.yml")]));
    }

    #[test]
    fn endless_files_are_truncated() {
        assert_eq!(read_limited(io::repeat(0)).unwrap().len(), MAX_COMPOSE_BYTES + 1);
    }
}
