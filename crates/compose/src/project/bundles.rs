//! Files and folders beside the Compose file that services mount. Their content is packed into bundles, which
//! are shipped with the deployment.
//!
//! If no service can write to a bundle, directly or through an overlapping mount, every node gets its files.
//! Otherwise the files become a volume, which all of these mounts share.

use crate::diagnostics::{Location, sanitize};
use crate::reader::{MountedSource, Reader, host_path};
use crate::service::relative_mounts::{contains, is_relative};
use model::{
    BundleMount, ContentKey, ContentKind, ContentMount, ContentName, ContentSource, Mount,
    MountSource, ServiceName, ServiceSpec, VolumeName, VolumeSpec, WorkingCopy,
};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Length of the readable part of a bundle's name.
const MAX_READABLE_NAME: usize = 40;

/// The paths that services mount from the project folder.
struct MountedPaths {
    /// Paths in the form `./conf`, whose files are shipped. Outer folders come before what they contain.
    shipped: BTreeSet<String>,
    /// The outermost of these paths that are or contain the source of a writable mount.
    writable: BTreeSet<String>,
    /// Paths to which services write on the node that they are bound to.
    written_on_node: Vec<(String, ServiceName)>,
}

impl MountedPaths {
    fn new(r: &Reader<'_>, services: &BTreeMap<ServiceName, ServiceSpec>) -> Self {
        let mounts = || services.values().flat_map(|spec| &spec.container.mounts);
        let shipped = mounts().filter_map(relative_source).map(str::to_owned).collect();
        let mut paths = Self {
            shipped,
            writable: BTreeSet::new(),
            written_on_node: written_on_node(r, services),
        };
        let written = mounts().filter(|m| !m.read_only).filter_map(relative_source);
        paths.writable = written.map(|path| paths.outermost(path).to_owned()).collect();
        paths
    }

    /// Returns the outermost mounted folder that contains a path, or the path itself.
    fn outermost<'p>(&'p self, path: &'p str) -> &'p str {
        self.shipped.iter().find(|outer| contains(outer, path)).map_or(path, String::as_str)
    }
}

/// Turns the mounts with relative sources into mounts of bundles.
pub(crate) fn add_bundles(r: &mut Reader<'_>, services: &mut BTreeMap<ServiceName, ServiceSpec>) {
    let paths = MountedPaths::new(r, services);
    for (name, spec) in services {
        let mounts = std::mem::take(&mut spec.container.mounts);
        let (relative, others): (Vec<Mount>, Vec<Mount>) =
            mounts.into_iter().partition(|m| relative_source(m).is_some());
        spec.container.mounts = others;
        r.section_path = format!("services.{name}");
        for mount in relative {
            let location = r.relative_mounts.get(&(name.to_string(), mount.target.clone()));
            let at = location.copied().unwrap_or(Location::whole_file(0));
            spec.container.files.extend(bundle_mount(r, &mount, &paths, at));
        }
    }
}

fn relative_source(mount: &Mount) -> Option<&str> {
    match &mount.source {
        MountSource::Bind(path) if is_relative(path) => Some(path),
        _ => None,
    }
}

/// Returns the paths in the project folder that services mount writable by their absolute paths.
fn written_on_node(
    r: &Reader<'_>,
    services: &BTreeMap<ServiceName, ServiceSpec>,
) -> Vec<(String, ServiceName)> {
    let Some(deployer) = &r.options.deployer else { return Vec::new() };
    let folder = host_path::normalize(deployer.files.folder);
    let mut written = Vec::new();
    for (service, spec) in services {
        for mount in spec.container.mounts.iter().filter(|m| !m.read_only) {
            let MountSource::Bind(path) = &mount.source else { continue };
            let below = path.strip_prefix(&folder);
            let below = below.filter(|rest| rest.is_empty() || rest.starts_with('/'));
            written.extend(below.map(|rest| (format!(".{rest}"), service.clone())));
        }
    }
    written
}

/// Returns the mount of a bundle, and tells the user what becomes of it.
fn bundle_mount(
    r: &mut Reader<'_>,
    mount: &Mount,
    paths: &MountedPaths,
    at: Location,
) -> Option<ContentMount> {
    let path = relative_source(mount)?;
    let name = sanitize(path);
    let overlaps = |other: &str| contains(other, path) || contains(path, other);
    if let Some((_, writer)) = paths.written_on_node.iter().find(|(other, _)| overlaps(other)) {
        let message = format!("service `{writer}` is bound to a node and writes to `{name}` there");
        let help = "bind this service to the same node, or mount a named volume in both";
        r.refuse_value(at, "volumes", &message, help);
        return None;
    }
    let outermost = paths.outermost(path);
    let is_writable = paths.writable.contains(outermost);
    let source = if is_writable { outermost } else { path };
    if source != path {
        let message = format!(
            "a container can replace `{name}` by a link to any path of the host, because `{}` is writable",
            sanitize(source)
        );
        r.require_grant(at, "volumes", &message);
    }
    let working_copy = is_writable.then(|| WorkingCopy {
        volume: folder_volume(source),
        subpath: path[source.len()..].trim_start_matches('/').to_owned(),
        read_only: mount.read_only,
        is_data: false,
    });
    let content = ContentKey { kind: ContentKind::Bundle, name: bundle_name(source) };
    if let Some(found) = examine(r, source, is_writable, at) {
        let description = describe(&found, mount, is_writable, home_of(r, source));
        r.log.note(at, format!("`{name}` {description}"));
    }
    Some(ContentMount {
        content,
        external: None,
        version: String::new(),
        target: mount.target.clone(),
        uid: 0,
        gid: 0,
        mode: 0,
        bundle: Some(BundleMount { path: path.to_owned(), working_copy }),
    })
}

/// Describes to the user how the source of a mount is deployed. `home` is the node that already holds its data.
fn describe(
    found: &MountedSource,
    mount: &Mount,
    is_writable: bool,
    home: Option<String>,
) -> String {
    if let Some(home) = home.filter(|_| is_writable) {
        return format!("keeps its data on {}", sanitize(&home));
    }
    let without = match found {
        MountedSource::Files { ignored } if *ignored > 0 => {
            format!(" (.clusterignore leaves out {ignored})")
        }
        _ => String::new(),
    };
    let becomes_volume = "it becomes an empty volume, which lives on one node";
    match (found, is_writable) {
        (MountedSource::Unshippable(reason), _) => format!(
            "stays in place if this machine is a node, and cannot be deployed otherwise: {}",
            sanitize_words(reason)
        ),
        (MountedSource::Missing, false) => {
            "does not exist: containers get an empty folder".to_owned()
        }
        (_, false) => format!("is shipped with the deployment{without}, to every node"),
        (MountedSource::Missing, true) => format!("does not exist: {becomes_volume}"),
        (MountedSource::Empty, true) => format!("is empty: {becomes_volume}"),
        (MountedSource::Data(evidence), true) => format!(
            "holds data ({}): it stays in place if this machine is a node, and is copied to a volume on one node otherwise",
            sanitize_words(evidence)
        ),
        (MountedSource::Files { .. }, true) => {
            let advice = if mount.read_only {
                "another mount can write to it"
            } else {
                "add `:ro` if it is only read"
            };
            format!(
                "is copied to every node that needs it{without}, until a container changes it; then its services stay on that node ({advice})"
            )
        }
    }
}

/// Returns the node that holds the data of a source since an earlier deployment.
fn home_of(r: &Reader<'_>, source: &str) -> Option<String> {
    r.options.deployer.as_ref()?.deployed_folders.get(&r.project)?.get(source)?.clone()
}

/// Examines a source on the deployer's machine. Returns `None` for a canonical document, and after an error.
fn examine(
    r: &mut Reader<'_>,
    path: &str,
    is_writable: bool,
    at: Location,
) -> Option<MountedSource> {
    let files = r.options.deployer.as_ref()?.files;
    let inner = path.strip_prefix("./").filter(|inner| !inner.starts_with('~')).unwrap_or(path);
    let known = r.mounted_sources.get(path).cloned();
    // Read-only files tie a service to a node only if the user asks for it.
    let may_stay = is_writable || files.allow_outside || home_of(r, path).is_some();
    let (reason, help) = match known.map_or_else(|| (files.examine)(inner), Ok) {
        Ok(MountedSource::Unshippable(reason)) if !may_stay => (
            reason,
            "leave parts out with .clusterignore, put it into the image, or use it in place on a node with `--allow-host`",
        ),
        Ok(found) => {
            r.mounted_sources.insert(path.to_owned(), found.clone());
            return Some(found);
        }
        Err(reason) => {
            (reason, "use a named volume, or an absolute path that exists on every node")
        }
    };
    let message = format!("cannot ship `{}`: {}", sanitize(path), sanitize_words(&reason));
    r.log.error_with_help(at, message, help);
    None
}

/// Escapes a reason that may be longer than a quoted value.
fn sanitize_words(reason: &str) -> String {
    reason.split(' ').map(sanitize).collect::<Vec<_>>().join(" ")
}

/// Returns the name of the volume for a file or folder with this path in the Compose file.
pub fn folder_volume(path: &str) -> VolumeName {
    bundle_name(path).as_str().parse().expect("both names have the same characters")
}

/// Returns the name of a bundle. It is the path, with a digest if a name cannot contain the whole path.
fn bundle_name(path: &str) -> ContentName {
    let path = path.strip_prefix("./").unwrap_or(path);
    let is_allowed = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let readable: String = path
        .chars()
        .map(|c| if is_allowed(&c) { c } else { '_' })
        .take(MAX_READABLE_NAME)
        .collect();
    let name = if readable == path {
        format!("folder.{readable}")
    } else {
        let digest = Sha256::digest(path.as_bytes());
        let digest = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
        format!("folder.{readable}-{digest:08x}")
    };
    name.parse().expect("it starts with a letter and has only allowed characters")
}

/// Returns the sources of all bundles that the services mount.
pub(crate) fn sources(
    services: &BTreeMap<ServiceName, Arc<ServiceSpec>>,
) -> impl Iterator<Item = (ContentKey, ContentSource)> {
    let files = services.values().flat_map(|spec| &spec.container.files);
    files.filter_map(|file| {
        let source = file.bundle.as_ref()?.source();
        Some((file.content.clone(), ContentSource::File(source.to_owned())))
    })
}

/// Declares the volumes of files that containers can write to.
pub(crate) fn declare_volumes(
    r: &mut Reader<'_>,
    services: &BTreeMap<ServiceName, Arc<ServiceSpec>>,
    volumes: &mut BTreeMap<VolumeName, VolumeSpec>,
) {
    let files = services.values().flat_map(|spec| &spec.container.files);
    let names: BTreeSet<&VolumeName> =
        files.filter_map(ContentMount::working_copy).map(|copy| &copy.volume).collect();
    for name in names {
        let declared = volumes.insert(name.clone(), VolumeSpec::default());
        if declared.is_some() && r.options.deployer.is_some() {
            let message =
                format!("volume `{name}` has the name that a folder of the project needs");
            r.log.error_with_help(Location::whole_file(0), message, "rename the volume");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundles_have_readable_and_unique_names() {
        assert_eq!(bundle_name("./conf").as_str(), "folder.conf");
        assert_eq!(bundle_name("./nginx.conf").as_str(), "folder.nginx.conf");
        let names = ["./a/b", "./a_b", "./a b", ".", "../a", "./\u{e9}"].map(bundle_name);
        let unique: std::collections::BTreeSet<_> = names.iter().collect();
        assert_eq!(unique.len(), names.len(), "{names:?}");
        let long = format!("./{}", "x".repeat(300));
        assert!(bundle_name(&long).as_str().len() <= 63);
    }
}
