//! Options of a lab, with their defaults and limits.

use crate::LabError;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Maximum number of hosts in a lab: as many as a cluster has voters.
pub const MAX_HOSTS: u8 = 7;

/// How to create a lab. Stored in the lab's folder, so that a later process can attach to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Options {
    /// Number of hosts, 1 to [`MAX_HOSTS`].
    pub hosts: u8,
    /// The lab's folder. `down` removes it.
    pub root: PathBuf,
    /// Prefix of namespaces, links and control groups: `clab` and up to four lower-case letters or digits.
    pub name: String,
    /// The first three octets of the network, as in `172.30.0`.
    pub subnet: String,
    /// Whether containers keep running while their engine restarts (`dockerd --live-restore`).
    pub live_restore: bool,
    /// Another Docker Engine than the installed one: the absolute path of a folder with its programs, or the name
    /// of a Debian suite.
    #[serde(default)]
    pub engine: Option<String>,
    /// Whether the engines keep images in containerd, as new installations of Docker Engine 29 do.
    #[serde(default)]
    pub containerd_store: bool,
    /// Folder with `clusterd` and `clusterctl`. Without it only the engines run.
    pub binaries: Option<PathBuf>,
    /// Size in MB of a disk of its own for each daemon's data. Without it the data is in the lab's folder.
    #[serde(default)]
    pub disk_mb: Option<u32>,
    /// Whether the daemons' wall clocks can be set.
    #[serde(default, rename = "clocks")]
    pub adjustable_clocks: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            hosts: 3,
            root: PathBuf::from("/var/lib/cluster-lab"),
            name: "clab".to_owned(),
            subnet: "172.30.0".to_owned(),
            live_restore: false,
            engine: None,
            containerd_store: false,
            binaries: None,
            disk_mb: None,
            adjustable_clocks: false,
        }
    }
}

impl Options {
    /// Returns `cluster-lab` with the options that select this lab, for hints.
    pub fn command_line(&self) -> String {
        let default = Self::default();
        let mut line = command_line_for(&self.root);
        for (flag, value, default) in
            [(" --name ", &self.name, &default.name), (" --subnet ", &self.subnet, &default.subnet)]
        {
            if value != default {
                line.extend([flag, value]);
            }
        }
        line
    }

    /// Checks all options.
    ///
    /// # Errors
    /// [`LabError::InvalidOption`] with the option and its limits.
    pub fn check(&self) -> Result<(), LabError> {
        let refuse = |text: String| Err(LabError::InvalidOption(text));
        if self.hosts == 0 || self.hosts > MAX_HOSTS {
            return refuse(format!(
                "invalid number of hosts {}: choose 1 to {MAX_HOSTS}",
                self.hosts
            ));
        }
        let is_alphanumeric =
            self.name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
        if !is_alphanumeric || !self.name.starts_with("clab") || self.name.len() > 8 {
            return refuse(format!(
                "invalid name `{}`: use `clab` and up to four lower-case letters or digits",
                self.name
            ));
        }
        if format!("{}.1", self.subnet).parse::<std::net::Ipv4Addr>().is_err() {
            return refuse(format!(
                "invalid subnet `{}`: use three octets, as in 172.30.0",
                self.subnet
            ));
        }
        if !self.root.is_absolute() || self.root.parent().is_none() {
            return refuse(format!("invalid root `{}`: use an absolute path", self.root.display()));
        }
        Ok(())
    }
}

/// Returns `cluster-lab` with the option that selects the lab in `root`.
pub(crate) fn command_line_for(root: &Path) -> String {
    if root == Options::default().root {
        return "cluster-lab".to_owned();
    }
    format!("cluster-lab --root {}", shell_word(root))
}

/// Returns a path as one word of a shell command.
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_repeat_the_options_that_select_the_lab() {
        assert_eq!(Options::default().command_line(), "cluster-lab");
        let (name, subnet) = ("clab2".to_owned(), "172.30.2".to_owned());
        let own = Options { root: "/srv/ann's lab".into(), name, subnet, ..Options::default() };
        assert_eq!(
            own.command_line(),
            r"cluster-lab --root '/srv/ann'\''s lab' --name clab2 --subnet 172.30.2"
        );
        let error = LabError::AlreadyUp { hosts: 3, root: "/srv/lab".into() }.to_string();
        assert!(error.ends_with("`cluster-lab --root /srv/lab down`"), "{error}");
    }
}
