//! Finds the product's programs: beside this program, or built by cargo with the same profile.

use crate::LabError;
use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

/// The programs that every host needs.
const PROGRAMS: [&str; 2] = ["clusterd", "clusterctl"];

/// A cargo build profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// `cargo build`.
    Debug,
    /// `cargo build --release`.
    Release,
}

impl Profile {
    /// The profile that this program was compiled with.
    pub fn current() -> Self {
        if cfg!(debug_assertions) { Self::Debug } else { Self::Release }
    }
}

/// A folder with `clusterd` and `clusterctl`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binaries {
    folder: PathBuf,
}

impl Binaries {
    /// The programs in `folder`.
    ///
    /// # Errors
    /// [`LabError::BinaryNotFound`] if one is missing.
    pub fn in_folder(folder: &Path) -> Result<Self, LabError> {
        let found = Self { folder: folder.to_owned() };
        PROGRAMS.iter().try_for_each(|name| found.program(name).map(|_| ()))?;
        Ok(found)
    }

    /// Finds the programs or builds them, once per process.
    ///
    /// The variable `LAB_BINARIES` names a folder to take them from. Without it, under cargo it always builds them, with this program's own profile, and shows cargo's output.
    /// Otherwise it takes the programs beside this one, and builds them only if they are missing and the
    /// sources are there.
    ///
    /// # Errors
    /// The build's failure, or [`LabError::BinaryNotFound`].
    pub fn find_or_build() -> Result<Self, LabError> {
        static FOUND: OnceLock<Binaries> = OnceLock::new();
        match FOUND.get() {
            Some(found) => Ok(found.clone()),
            None => Self::search().map(|found| FOUND.get_or_init(|| found).clone()),
        }
    }

    fn search() -> Result<Self, LabError> {
        if let Some(folder) = env::var_os("LAB_BINARIES") {
            return Self::in_folder(Path::new(&folder));
        }
        let own = env::current_exe().map_err(LabError::io("find", "this program"))?;
        let beside = own.parent().unwrap_or(Path::new("/"));
        let by_hand = env::var_os("CARGO").is_none();
        match (Self::in_folder(beside), Cargo::find(&own)) {
            (Ok(found), _) if by_hand => Ok(found),
            (_, Some(cargo)) => cargo.build(Profile::current()),
            (found, None) => found,
        }
    }

    /// The folder that holds both programs.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Path of the daemon.
    pub(crate) fn clusterd(&self) -> Result<PathBuf, LabError> {
        self.program("clusterd")
    }

    /// Path of the command-line client.
    pub(crate) fn clusterctl(&self) -> Result<PathBuf, LabError> {
        self.program("clusterctl")
    }

    fn program(&self, name: &str) -> Result<PathBuf, LabError> {
        let path = self.folder.join(name);
        let program = name.to_owned();
        if path.is_file() { Ok(path) } else { Err(LabError::BinaryNotFound { program, path }) }
    }
}

/// The cargo workspace that this program was built from.
struct Cargo {
    workspace: PathBuf,
    target: PathBuf,
}

impl Cargo {
    /// Finds the workspace by this program's path (`TARGET/debug/x` or `TARGET/release/deps/x-1234`). The
    /// sources must still be where they were at compile time.
    fn find(own: &Path) -> Option<Self> {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent()?.parent()?.to_owned();
        let mut folder = own.parent()?;
        if folder.ends_with("deps") {
            folder = folder.parent()?;
        }
        let target = folder.parent()?.to_owned();
        // Cargo creates this folder in each profile's folder. An installed copy of the program has none
        // beside it.
        let built_here = folder.join(".fingerprint").is_dir();
        let sources = fs::exists(workspace.join("Cargo.toml")).unwrap_or(false);
        (built_here && sources).then_some(Self { workspace, target })
    }

    fn build(&self, profile: Profile) -> Result<Binaries, LabError> {
        let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let mut command = Command::new(&cargo);
        command.current_dir(&self.workspace).arg("build");
        // With `--bin`, not `--package`: the dependencies then get the features of the whole workspace, and
        // cargo reuses what an ordinary build has compiled.
        command.args(PROGRAMS.iter().flat_map(|name| ["--bin", name]));
        // Cargo sets variables about the package for the program that it runs. Some build scripts read them;
        // if they were passed on, these scripts and everything that depends on them would be rebuilt.
        for (name, _) in env::vars_os().filter(|(name, _)| is_package_variable(name)) {
            command.env_remove(name);
        }
        command.arg("--target-dir").arg(&self.target);
        let folder = match profile {
            Profile::Debug => "debug",
            Profile::Release => {
                command.arg("--release");
                "release"
            }
        };
        let text = crate::run::command_line(&command);
        // Inherits the terminal, because the first build takes minutes and must show progress.
        let status = command.status().map_err(LabError::io("start", cargo))?;
        if !status.success() {
            let message = "its output is above".to_owned();
            return Err(LabError::CommandFailed {
                command: text,
                status: status.to_string(),
                message,
            });
        }
        Binaries::in_folder(&self.target.join(folder))
    }
}

/// Whether cargo sets this variable to describe a package. Other variables are cargo's settings.
fn is_package_variable(name: &OsStr) -> bool {
    let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_", "CARGO_CRATE_"];
    name.to_str().is_some_and(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
}

#[cfg(test)]
mod tests {
    use super::is_package_variable;

    #[test]
    fn only_package_variables_are_removed() {
        for name in
            ["CARGO_PKG_NAME", "CARGO_MANIFEST_DIR", "CARGO_MANIFEST_PATH", "CARGO_CRATE_NAME"]
        {
            assert!(is_package_variable(name.as_ref()), "{name}");
        }
        for name in ["CARGO_HOME", "CARGO_TARGET_DIR", "CARGO_PROFILE_RELEASE_LTO", "CARGO", "PATH"]
        {
            assert!(!is_package_variable(name.as_ref()), "{name}");
        }
    }
}
