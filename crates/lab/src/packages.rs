//! The system programs that a lab needs, and the Debian packages that provide them.

use crate::{LabError, run, wall_clock};
use std::{
    env, fs,
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};

/// Each program with its Debian package.
const REQUIRED_PROGRAMS: [(&str, &str); 17] = [
    ("dockerd", "docker.io"),
    ("docker", "docker.io"),
    ("ip", "iproute2"),
    ("tc", "iproute2"),
    ("nft", "nftables"),
    ("iptables", "iptables"),
    ("nsenter", "util-linux"),
    ("unshare", "util-linux"),
    ("setsid", "util-linux"),
    ("hostname", "hostname"),
    ("curl", "curl"),
    ("wrk", "wrk"),
    ("openssl", "openssl"),
    ("pebble", "pebble"),
    ("mkfs.ext4", "e2fsprogs"),
    ("strace", "strace"),
    ("systemctl", "systemd"),
];

/// Where Debian installs the shell that goes into test images.
pub(crate) const BUSYBOX: &str = "/bin/busybox";

/// Programs that this machine lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingPackages {
    /// Names of the programs.
    pub programs: Vec<String>,
    /// Their Debian packages, without duplicates.
    pub packages: Vec<String>,
}

impl MissingPackages {
    /// Whether nothing is missing.
    pub fn is_empty(&self) -> bool {
        self.programs.is_empty()
    }

    fn add(&mut self, program: &str, package: &str) {
        self.programs.push(program.to_owned());
        if !self.packages.iter().any(|known| known == package) {
            self.packages.push(package.to_owned());
        }
    }
}

/// Looks for all programs that a lab needs.
pub fn find_missing_packages() -> MissingPackages {
    let mut missing = MissingPackages::default();
    for (program, package) in REQUIRED_PROGRAMS {
        if find_program(program).is_none() {
            missing.add(program, package);
        }
    }
    if !is_static(Path::new(BUSYBOX)) {
        missing.add("busybox (static)", "busybox-static");
    }
    if wall_clock::find_library().is_none() {
        missing.add("libfaketime", "libfaketime");
    }
    // If the kernel has AppArmor, engines need its parser to start containers.
    let apparmor = fs::read_to_string("/sys/module/apparmor/parameters/enabled");
    if apparmor.is_ok_and(|text| text.starts_with('Y')) && find_program("apparmor_parser").is_none()
    {
        missing.add("apparmor_parser", "apparmor");
    }
    missing
}

/// Installs the missing packages, after listing them on `output`.
///
/// # Errors
/// [`LabError::MissingPrograms`] if programs are missing and cannot be installed: the caller is not root,
/// there is no `apt-get`, or the packages lack a program. [`LabError::NotRoot`] if only root rights are
/// missing.
pub fn install_packages(output: &mut dyn Write) -> Result<(), LabError> {
    let missing = find_missing_packages();
    if missing.is_empty() {
        return require_root("making hosts");
    }
    if require_root("installing packages").is_err() || find_program("apt-get").is_none() {
        return Err(missing_error(&missing));
    }
    apt_install(&missing.packages, output)?;
    // Newer Debian releases have the client in a package of its own.
    if find_program("docker").is_none() {
        apt_install(&["docker-cli".to_owned()], output)?;
    }
    require_all()
}

/// Fails unless all programs are installed.
pub(crate) fn require_all() -> Result<(), LabError> {
    let missing = find_missing_packages();
    if missing.is_empty() { Ok(()) } else { Err(missing_error(&missing)) }
}

/// Fails unless the caller is root.
pub(crate) fn require_root(what: &'static str) -> Result<(), LabError> {
    if rustix::process::geteuid().is_root() { Ok(()) } else { Err(LabError::NotRoot { what }) }
}

/// Whether the file is a program that needs no shared libraries: an ELF file without an interpreter.
pub(crate) fn is_static(path: &Path) -> bool {
    const INTERPRETER: u32 = 3;
    let Ok(bytes) = fs::read(path) else { return false };
    let number = |at: usize, len: usize| -> Option<usize> {
        let field = bytes.get(at..at + len)?;
        Some(field.iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    };
    let is_elf64 = bytes.starts_with(b"\x7fELF\x02\x01");
    let (start, size, count) = (number(32, 8), number(54, 2), number(56, 2));
    let (Some(start), Some(size), Some(count)) = (start, size, count) else { return false };
    let mut kinds = (0..count).map(|i| number(start.saturating_add(i * size), 4));
    is_elf64 && kinds.all(|kind| kind.is_some_and(|kind| kind != INTERPRETER as usize))
}

/// The program's path, searched as a shell does, and in the `sbin` folders even if they are not in `PATH`.
pub(crate) fn find_program(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    let folders = env::split_paths(&path).chain(usual);
    folders.map(|folder| folder.join(program)).find(|path| path.is_file())
}

pub(crate) fn apt_install(packages: &[String], output: &mut dyn Write) -> Result<(), LabError> {
    let _ = writeln!(output, "installing Debian packages: {}", packages.join(" "));
    let install = || {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        run::run_with_timeout(
            command.args(["install", "-y", "--no-install-recommends"]).args(packages),
            std::time::Duration::from_secs(900),
        )
    };
    if install()?.success() {
        return Ok(());
    }
    // The package lists may be missing or out of date.
    run::run_ok("apt-get", &["update"])?;
    install()?.ok().map(|_| ())
}

fn missing_error(missing: &MissingPackages) -> LabError {
    LabError::MissingPrograms {
        programs: missing.programs.join(", "),
        packages: missing.packages.join(" "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_static_programs() {
        assert!(!is_static(&env::current_exe().unwrap()), "test programs are linked dynamically");
        assert!(!is_static(Path::new("/etc/passwd")));
        assert!(!is_static(Path::new("/no/such/file")));
    }
}
