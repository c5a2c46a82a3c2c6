//! Files of the deployer's machine that a Compose file names: which of them may be read, and their contents.
//!
//! Paths that leave the project folder are refused here by their spelling. The [`ReadFile`] function refuses
//! links that leave it. Remote files are never fetched.

use crate::diagnostics::{DiagnosticLog, Location, sanitize};
use crate::limits::MAX_COMPOSE_BYTES;
use crate::reader::{ExamineSource, ReadFile, Reader, host_path};
use crate::yaml::source_file::SourceFile;

const OUTSIDE_HELP: &str = "copy the file into the folder, or allow access with `--allow-host`";

/// Access to the files of a project.
#[derive(Clone, Copy)]
pub(crate) struct ProjectFiles<'a> {
    /// Absolute path of the project folder.
    pub(crate) folder: &'a str,
    /// The deployer's home folder, for paths that start with `~/`.
    pub(crate) home: Option<&'a str>,
    /// Reads a file.
    pub(crate) read: ReadFile<'a>,
    /// Examines the source of a mount.
    pub(crate) examine: ExamineSource<'a>,
    /// Whether files outside of the project folder may be read.
    pub(crate) allow_outside: bool,
}

impl ProjectFiles<'_> {
    /// Returns the path to give to [`ReadFile`]: relative to the project folder and without `.` and `..` if
    /// the file is in it. Logs an error if the file must not be read.
    pub(crate) fn resolve(
        &self,
        path: &str,
        at: Location,
        log: &mut DiagnosticLog,
    ) -> Option<String> {
        let name = sanitize(path);
        if is_remote(path) {
            log.error(at, format!("`{name}`: remote files are not supported; copy the file into the project folder"));
            return None;
        }
        let path = &self.expand_home(path);
        match host_path::normalize_relative(path).or_else(|| self.relative_to_folder(path)) {
            Some(inside) => Some(inside),
            None if self.allow_outside => Some(path.to_owned()),
            None => {
                log.error_with_help(
                    at,
                    format!("`{name}` is outside of the project folder"),
                    OUTSIDE_HELP,
                );
                None
            }
        }
    }

    fn expand_home(&self, path: &str) -> String {
        match (self.home, path.strip_prefix("~/")) {
            (Some(home), Some(rest)) => format!("{home}/{rest}"),
            _ => path.to_owned(),
        }
    }

    /// Returns the absolute form of a path.
    pub(crate) fn absolute(&self, path: &str) -> String {
        let path = self.expand_home(path);
        if path.starts_with('/') {
            return path;
        }
        format!("{}/{path}", self.folder.trim_end_matches('/'))
    }

    /// Returns the part of an absolute path below the project folder.
    fn relative_to_folder(&self, path: &str) -> Option<String> {
        let path = path.starts_with('/').then(|| host_path::normalize(path))?;
        let folder = host_path::normalize(self.folder);
        path.strip_prefix(&folder)?.strip_prefix('/').map(str::to_owned)
    }

    /// Returns the contents of a file. Logs an error if there are none, except for a missing file that is not
    /// `required`.
    pub(crate) fn read_bytes(
        &self,
        path: &str,
        required: bool,
        at: Location,
        log: &mut DiagnosticLog,
    ) -> Option<Vec<u8>> {
        let inside = self.resolve(path, at, log)?;
        let name = sanitize(path);
        match (self.read)(&inside) {
            Ok(Some(bytes)) if bytes.len() > MAX_COMPOSE_BYTES => {
                let max = MAX_COMPOSE_BYTES >> 20;
                log.error(at, format!("`{name}` is larger than {max} MiB"));
                None
            }
            Ok(Some(bytes)) => Some(bytes),
            Ok(None) if !required => None,
            Ok(None) => {
                log.error(at, format!("file `{name}` not found"));
                None
            }
            Err(reason) => {
                log.error(at, format!("failed to read `{name}`: {}", sanitize(&reason)));
                None
            }
        }
    }

    /// Like `read_bytes`, for a text file.
    pub(crate) fn read_file(
        &self,
        path: &str,
        required: bool,
        at: Location,
        log: &mut DiagnosticLog,
    ) -> Option<SourceFile> {
        let bytes = self.read_bytes(path, required, at, log)?;
        Some(SourceFile { name: path.to_owned(), bytes })
    }
}

/// Whether a path refers to a remote file, in any form that Docker Compose accepts.
pub(crate) fn is_remote(path: &str) -> bool {
    let scheme = path.split_once(':').map_or("", |(scheme, _)| scheme);
    path.contains("://")
        || path.starts_with("git@")
        || path.starts_with("github.com/")
        || matches!(scheme, "oci" | "git" | "ssh" | "http" | "https" | "file")
}

/// Checks that a file may be read, without reading it.
pub(crate) fn check_path(r: &mut Reader<'_>, path: &str, at: Location) {
    if let Some(deployer) = &r.options.deployer {
        deployer.files.resolve(path, at, &mut r.log);
    }
}
