//! Makes programs from Debian's packages available on hosts of a lab, without installing them on this machine.

use crate::cluster::{Cluster, ensure};
use lab::harness::{Skipped, TestResult};
use std::process::Command;

/// Downloads the packages that this machine lacks, and unpacks them into the folder `$1/files`.
const UNPACK_SCRIPT: &str = r#"
folder=$1; shift
mkdir -p "$folder/partial" "$folder/files/usr/lib" "$folder/files/etc" "$folder/files/var/log"
ln -sfn usr/lib "$folder/files/lib"
apt-get -qq -y --no-install-recommends --download-only -o Dir::Cache::archives="$folder" \
    -o APT::Sandbox::User=root -o Debug::NoLocking=1 install "$@"
find "$folder" -maxdepth 1 -name '*.deb' | while read -r package; do
    dpkg-deb --fsys-tarfile "$package" | tar -x -C "$folder/files" --keep-directory-symlink
done
"#;

/// Lays the unpacked files over a host's own. Changes to these folders then stay in the host's memory.
const MOUNT_SCRIPT: &str = r#"
resolver=$(cat /etc/resolv.conf)
for path in usr etc var/log; do
    layer=/run/packages/$path
    mkdir -p "$layer/upper" "$layer/work"
    mount -t overlay -o "lowerdir=$1/files/$path:/$path,upperdir=$layer/upper,workdir=$layer/work" overlay "/$path"
done
echo "$resolver" >/etc/resolv.conf
"#;

/// Adds the files of packages to hosts. Their installation scripts do not run. Skips the test if the packages cannot
/// be downloaded.
pub(crate) fn add_to_hosts(cluster: &Cluster, hosts: &[u8], packages: &[&str]) -> TestResult {
    let folder = cluster.options().root.join("packages").display().to_string();
    let unpacked =
        Command::new("sh").args(["-ec", UNPACK_SCRIPT, "sh", &folder]).args(packages).output()?;
    ensure(unpacked.status.success(), || String::from_utf8_lossy(&unpacked.stderr).into_owned())
        .map_err(|error| Skipped(format!("cannot get {}: {error}", packages.join(", "))))?;
    for host in hosts {
        cluster.exec(*host, "sh", &["-ec", MOUNT_SCRIPT, "sh", &folder])?.ok()?;
    }
    Ok(())
}
