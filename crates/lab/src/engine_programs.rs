//! Finds the programs of another Docker Engine than the installed one, or unpacks them from Debian's packages.

use crate::{LabError, packages, run};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const UNPACK_SCRIPT: &str = include_str!("debian_engine.sh");
const UNPACK_TIMEOUT: Duration = Duration::from_secs(600);
/// Holds one folder per Debian suite. It outlives labs.
const CACHE_FOLDER: &str = "/var/cache/cluster-lab";

/// Returns the folder with `dockerd`, `containerd` and `runc` for a value of [`crate::Options::engine`]. The engine
/// of a Debian suite is downloaded on first use.
///
/// # Errors
/// [`LabError::InvalidOption`] if the folder has no `dockerd`, or the error of the download.
pub fn engine_programs(engine: &str) -> Result<PathBuf, LabError> {
    let folder = if is_debian_suite(engine) { unpack(engine)? } else { PathBuf::from(engine) };
    if folder.is_absolute() && folder.join("dockerd").is_file() {
        return Ok(folder);
    }
    Err(LabError::InvalidOption(format!(
        "invalid engine `{engine}`: use the absolute path of a folder with dockerd, or a Debian suite such as sid"
    )))
}

fn is_debian_suite(engine: &str) -> bool {
    !engine.is_empty() && engine.bytes().all(|byte| byte.is_ascii_lowercase())
}

fn unpack(suite: &str) -> Result<PathBuf, LabError> {
    let cache = Path::new(CACHE_FOLDER);
    let folder = cache.join(format!("engine-{suite}"));
    let programs = folder.join("programs");
    if programs.exists() {
        return Ok(programs);
    }
    packages::require_root("unpacking a Docker Engine")?;
    fs::create_dir_all(cache).map_err(LabError::io("create", cache))?;
    let lock_path = cache.join("lock");
    let lock = File::create(&lock_path).map_err(LabError::io("create", &lock_path))?;
    lock.lock().map_err(LabError::io("lock", &lock_path))?;
    // Another process may have unpacked the engine while this one waited.
    if !programs.exists() {
        if packages::find_program("patchelf").is_none() {
            packages::apt_install(&["patchelf".to_owned()], &mut std::io::stdout())?;
        }
        let script = cache.join("debian_engine.sh");
        fs::write(&script, UNPACK_SCRIPT).map_err(LabError::io("write", &script))?;
        let mut command = Command::new("sh");
        run::run_with_timeout(command.arg(script).arg(suite).arg(folder), UNPACK_TIMEOUT)?.ok()?;
    }
    Ok(programs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_must_be_absolute_and_contain_the_engine() {
        for engine in ["", "/no/such/folder", "../sid", "sid main"] {
            let found = engine_programs(engine);
            assert!(matches!(found, Err(LabError::InvalidOption(_))), "{engine}: {found:?}");
        }
    }
}
