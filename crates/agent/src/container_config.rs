//! Turns an assignment into the configuration of its container: names, labels, mounts and defaults.

use crate::{
    ContainerConfig, ContainerLogging, ContainerMount, ContainerMountSource, ContainerNetwork,
    ContentDirectories, ContentFile, MeshEndpoint, WorkingCopyMount, template,
};
use model::{
    Assignment, ClusterId, ContentKind, Mount, MountSource, ProjectName, ServiceSpec, VolumeName,
    bridge_name,
};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

/// Keys of the labels on containers, networks and volumes. They are documented, so users can filter by them.
pub mod label {
    /// Cluster id, 32 hexadecimal digits.
    pub const CLUSTER: &str = "cluster.id";
    /// Task id, as `index-position`.
    pub const TASK: &str = "cluster.task";
    /// Project name.
    pub const PROJECT: &str = "cluster.project";
    /// Service name.
    pub const SERVICE: &str = "cluster.service";
    /// Slot of the replica.
    pub const SLOT: &str = "cluster.slot";
    /// Number of the `pre_start` step. Only on containers of such steps.
    pub const STEP: &str = "cluster.step";
    /// Digest of the service spec, 16 hexadecimal digits.
    pub const DIGEST: &str = "cluster.digest";
    /// Name of the volume in the Compose file. Only on volumes.
    pub const VOLUME: &str = "cluster.volume";
}

/// Default grace period for stopping a container, the same as the engine's.
pub(crate) const DEFAULT_GRACE: Duration = Duration::from_secs(10);

/// Name of the files in the directory of a working copy.
const WORKING_COPY: &str = "content";

/// Maximum length of a host name on Linux (`HOST_NAME_MAX`, see `sethostname(2)`).
const MAX_HOSTNAME_LENGTH: usize = 64;

impl ContentDirectories {
    /// Returns the path of the files of a working copy.
    pub fn working_copy(&self, project: &ProjectName, volume: &VolumeName) -> String {
        format!("{}/{project}/{volume}/{WORKING_COPY}", self.working_copies)
    }
}

/// Returns the configuration of an assignment's container, without the containers it shares resources with.
pub fn container_config(
    cluster: &ClusterId,
    assignment: &Assignment,
    folders: &ContentDirectories,
) -> ContainerConfig {
    let spec = &assignment.spec;
    let container = &spec.container;
    let replica = format!("{}.{}", assignment.service, assignment.slot);
    ContainerConfig {
        task: assignment.task,
        pre_start_step: None,
        name: template::container_name(assignment),
        image: image(assignment),
        hostname: match &container.hostname {
            Some(own) if own.contains("{{") => {
                hostname(&template::fill_placeholders(assignment, own))
            }
            Some(own) => own.clone(),
            // No dot in the name: the engine also resolves the part before the first dot, and a replica that
            // looks up its service expects all replicas, not only itself.
            None => hostname(&format!("{}-{}", assignment.service, assignment.slot)),
        },
        environment: template::environment(assignment),
        labels: labels(cluster, assignment),
        shared_containers: Vec::new(),
        network: network(cluster, assignment, replica),
        mounts: container.mounts.iter().map(|m| mount(cluster, assignment, m)).collect(),
        folders_to_create: folders_to_create(assignment),
        files: files(assignment, folders),
        ports: spec.host_ports().copied().collect(),
        stop_grace_period: container.stop_grace_period.unwrap_or(DEFAULT_GRACE),
        logging: logging(spec),
        spec: Arc::clone(spec),
    }
}

/// Returns the network configuration. With a mesh, the engine gets no aliases: it would answer for containers
/// on this node only, before the mesh's DNS is asked for all.
fn network(cluster: &ClusterId, assignment: &Assignment, replica: String) -> ContainerNetwork {
    let place = assignment.network.map(|at| MeshEndpoint {
        subnet: at.subnet,
        bridge: bridge_name(at.subnet_number),
        address: at.address,
        mtu: at.mtu,
    });
    let number = assignment.network.filter(|at| at.on_custom_networks).map(|at| at.subnet_number);
    ContainerNetwork {
        name: network_name(&assignment.project, number),
        labels: owned(cluster, &assignment.project),
        aliases: if place.is_some() { Vec::new() } else { aliases(assignment, replica) },
        mesh_endpoint: place,
    }
}

/// Returns a replica's names on its project's network: the service, the replica, and the aliases of the
/// Compose file.
fn aliases(assignment: &Assignment, replica: String) -> Vec<String> {
    let mut names = vec![assignment.service.to_string(), replica];
    for name in assignment.spec.all_aliases() {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Returns the image to run, as resolved by the deploy, so that all replicas run the same one.
pub(crate) fn image(assignment: &Assignment) -> String {
    assignment.spec.container.image.identifier().to_owned()
}

/// Returns the engine's name for a project's volume.
pub fn volume_name(project: &ProjectName, volume: &VolumeName) -> String {
    format!("{project}_{volume}")
}

/// Returns the engine's name for a project's network. Networks other than the project's default one include
/// the number of their subnet.
fn network_name(project: &ProjectName, number: Option<u32>) -> String {
    // Project names contain no dot, so the name stays unambiguous.
    let number = number.map(|number| format!(".{number}")).unwrap_or_default();
    format!("cl_{project}{number}")
}

fn hostname(replica: &str) -> String {
    // Names are ASCII, so every byte is a character boundary.
    replica[..replica.len().min(MAX_HOSTNAME_LENGTH)].trim_end_matches(['.', '-', '_']).to_owned()
}

fn owned(cluster: &ClusterId, project: &ProjectName) -> BTreeMap<String, String> {
    BTreeMap::from([
        (label::CLUSTER.to_owned(), cluster.to_string()),
        (label::PROJECT.to_owned(), project.to_string()),
    ])
}

fn labels(cluster: &ClusterId, assignment: &Assignment) -> BTreeMap<String, String> {
    let mut labels = assignment.spec.container.labels.clone();
    labels.extend(owned(cluster, &assignment.project));
    labels.extend([
        (label::TASK.to_owned(), assignment.task.to_string()),
        (label::SERVICE.to_owned(), assignment.service.to_string()),
        (label::SLOT.to_owned(), assignment.slot.to_string()),
        (label::DIGEST.to_owned(), digest(&assignment.spec)),
    ]);
    labels
}

/// Returns the digest of a spec. Equal specs have equal digests on every node, and in every release that
/// knows the same fields.
fn digest(spec: &ServiceSpec) -> String {
    let bytes = serde_json::to_vec(spec).expect("a spec has text keys and no failing serializer");
    Sha256::digest(&bytes).iter().take(8).fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string does not fail");
        text
    })
}

/// The driver `json-file` has no limit of its own and fills disks, so its default is 3 files of 10 MB.
fn logging(spec: &ServiceSpec) -> ContainerLogging {
    match &spec.container.logging {
        Some(logging) => ContainerLogging::Configured(logging.clone()),
        None => ContainerLogging::EngineDefault {
            json_file_options: [("max-size", "10m"), ("max-file", "3")]
                .map(|(k, v)| (k.to_owned(), v.to_owned()))
                .into(),
        },
    }
}

fn mount(cluster: &ClusterId, assignment: &Assignment, mount: &Mount) -> ContainerMount {
    let source = match &mount.source {
        MountSource::Volume(volume) => named_volume(cluster, assignment, volume),
        MountSource::Anonymous => ContainerMountSource::Anonymous,
        MountSource::Bind(path) => {
            ContainerMountSource::Bind { path: template::fill_placeholders(assignment, path) }
        }
        MountSource::Tmpfs { size } => ContainerMountSource::Tmpfs { size: *size },
    };
    ContainerMount {
        source,
        target: mount.target.clone(),
        read_only: mount.read_only,
        options: mount.options.clone(),
    }
}

/// Returns the host folders that have never existed. A folder that had data is not replaced by an empty one.
fn folders_to_create(assignment: &Assignment) -> Vec<String> {
    let folders = assignment.spec.host_folders.iter().filter(|folder| folder.node.is_none());
    let new = folders.filter(|folder| !assignment.volumes_with_data.contains(&folder.volume));
    new.map(|folder| folder.host_path.clone()).collect()
}

/// Returns the secrets, configs and bundles of a task as files, numbered as in the spec.
fn files(assignment: &Assignment, folders: &ContentDirectories) -> Vec<ContentFile> {
    let task = assignment.task;
    let files = assignment.spec.container.files.iter().enumerate();
    let file = files.map(|(number, file)| {
        let path = match (file.content.kind, file.working_copy()) {
            (_, Some(copy)) => folders.working_copy(&assignment.project, &copy.volume),
            (ContentKind::Secret, _) => format!("{}/{task}/{number}", folders.secrets),
            (ContentKind::Config | ContentKind::Bundle, _) => {
                format!("{}/{task}/{number}", folders.configs)
            }
        };
        ContentFile {
            path,
            content: file.id(),
            target: file.target.clone(),
            uid: file.uid,
            gid: file.gid,
            mode: file.mode,
            working_copy: file.working_copy().map(|copy| WorkingCopyMount {
                subpath: copy.subpath.clone(),
                read_only: copy.read_only,
                must_exist: assignment.volumes_with_data.contains(&copy.volume),
            }),
        }
    });
    file.collect()
}

fn named_volume(
    cluster: &ClusterId,
    assignment: &Assignment,
    volume: &VolumeName,
) -> ContainerMountSource {
    let spec = assignment.volumes.get(volume).cloned().unwrap_or_default();
    let mut labels = spec.labels.clone();
    labels.extend(owned(cluster, &assignment.project));
    labels.insert(label::VOLUME.to_owned(), volume.to_string());
    let ours = volume_name(&assignment.project, volume);
    ContainerMountSource::Volume {
        volume: volume.clone(),
        name: spec.name.clone().unwrap_or(ours),
        must_exist: spec.external || assignment.volumes_with_data.contains(volume),
        labels,
        spec,
    }
}
