//! The table of all keys of the Compose Specification, by section, and how this product handles each. A key
//! that is not in the table is an error.
//!
//! A key is refused if leaving it out could affect isolation, data or the start of a container. The user can
//! ignore it with `--ignore`. The rows are in the submodules.

mod deploy;
mod extension;
mod service;
mod top_level;

use KeySupport::{Emulated, Harmless, Honoured, Refused, Warned};

/// How a key is handled. The reader of its value can be stricter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeySupport {
    /// Supported.
    Honoured,
    /// Supported by other means, which the text explains.
    Emulated(&'static str),
    /// Without effect, and without harm for the given reason.
    Harmless(&'static str),
    /// Without effect, with a warning that gives the reason.
    Warned(&'static str),
    /// Refused, with the reason and what to write instead. The user can ignore the key with `--ignore`.
    Refused(&'static str, &'static str),
}

/// A section of a Compose file, with its own set of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Top,
    Include,
    Service,
    Extends,
    Build,
    BuildUlimit,
    BuildSecret,
    Develop,
    Watch,
    WatchExec,
    Healthcheck,
    Logging,
    EnvFile,
    DependsOn,
    Port,
    Mount,
    MountBind,
    MountVolume,
    MountTmpfs,
    MountImage,
    Attachment,
    Reference,
    Credential,
    Device,
    Gpu,
    Ulimit,
    Blkio,
    BlkioWeight,
    BlkioRate,
    Provider,
    ServiceModel,
    PreStart,
    PreStartCluster,
    Hook,
    Deploy,
    Update,
    Rollback,
    Resources,
    Limits,
    Reservations,
    Generic,
    Discrete,
    Placement,
    Preference,
    Restart,
    Network,
    Ipam,
    IpamPool,
    Volume,
    Secret,
    Config,
    Model,
    External,
    Cluster,
    ClusterScale,
    ClusterHttp,
    ClusterHttpTls,
}

/// The keys of a section and how they are handled.
pub(crate) type KeyTable = &'static [(&'static str, KeySupport)];

const GPUS: &[&str] = &["services.*.gpus[]", "services.*.deploy.resources.reservations.devices[]"];

const BLKIO_RATE: &[&str] = &[
    "services.*.blkio_config.device_read_bps[]",
    "services.*.blkio_config.device_read_iops[]",
    "services.*.blkio_config.device_write_bps[]",
    "services.*.blkio_config.device_write_iops[]",
];

/// All sections with the paths where they occur (`*` for a name, `[]` for a list item) and their keys.
const SECTIONS: [(Section, &[&str], KeyTable); 57] = [
    (Section::Top, &[""], top_level::TOP),
    (Section::Include, &["include[]"], top_level::INCLUDE),
    (Section::Service, &["services.*"], service::SERVICE),
    (Section::Extends, &["services.*.extends"], service::EXTENDS),
    (Section::Build, &["services.*.build"], service::BUILD),
    (Section::BuildUlimit, &["services.*.build.ulimits.*"], service::BUILD_ULIMIT),
    (Section::BuildSecret, &["services.*.build.secrets[]"], service::BUILD_SECRET),
    (Section::Develop, &["services.*.develop"], service::DEVELOP),
    (Section::Watch, &["services.*.develop.watch[]"], service::WATCH),
    (Section::WatchExec, &["services.*.develop.watch[].exec"], service::WATCH_EXEC),
    (Section::Healthcheck, &["services.*.healthcheck"], service::HEALTHCHECK),
    (Section::Logging, &["services.*.logging"], service::LOGGING),
    (Section::EnvFile, &["services.*.env_file[]"], service::ENV_FILE),
    (Section::DependsOn, &["services.*.depends_on.*"], service::DEPENDS_ON),
    (Section::Port, &["services.*.ports[]"], service::PORT),
    (Section::Mount, &["services.*.volumes[]"], service::MOUNT),
    (Section::MountBind, &["services.*.volumes[].bind"], service::MOUNT_BIND),
    (Section::MountVolume, &["services.*.volumes[].volume"], service::MOUNT_VOLUME),
    (Section::MountTmpfs, &["services.*.volumes[].tmpfs"], service::MOUNT_TMPFS),
    (Section::MountImage, &["services.*.volumes[].image"], service::MOUNT_IMAGE),
    (Section::Attachment, &["services.*.networks.*"], service::ATTACHMENT),
    (Section::Reference, &["services.*.configs[]", "services.*.secrets[]"], service::REFERENCE),
    (Section::Credential, &["services.*.credential_spec"], service::CREDENTIAL),
    (Section::Device, &["services.*.devices[]"], service::DEVICE),
    (Section::Gpu, GPUS, service::GPU),
    (Section::Ulimit, &["services.*.ulimits.*"], service::ULIMIT),
    (Section::Blkio, &["services.*.blkio_config"], service::BLKIO),
    (Section::BlkioWeight, &["services.*.blkio_config.weight_device[]"], service::BLKIO_WEIGHT),
    (Section::BlkioRate, BLKIO_RATE, service::BLKIO_RATE),
    (Section::Provider, &["services.*.provider"], service::PROVIDER),
    (Section::ServiceModel, &["services.*.models.*"], service::SERVICE_MODEL),
    (Section::PreStart, &["services.*.pre_start[]"], service::PRE_START),
    (Section::Hook, &["services.*.post_start[]", "services.*.pre_stop[]"], service::HOOK),
    (Section::Deploy, &["services.*.deploy"], deploy::DEPLOY),
    (Section::Update, &["services.*.deploy.update_config"], deploy::UPDATE),
    (Section::Rollback, &["services.*.deploy.rollback_config"], deploy::ROLLBACK),
    (Section::Resources, &["services.*.deploy.resources"], deploy::RESOURCES),
    (Section::Limits, &["services.*.deploy.resources.limits"], deploy::LIMITS),
    (Section::Reservations, &["services.*.deploy.resources.reservations"], deploy::RESERVATIONS),
    (
        Section::Generic,
        &["services.*.deploy.resources.reservations.generic_resources[]"],
        deploy::GENERIC,
    ),
    (
        Section::Discrete,
        &["services.*.deploy.resources.reservations.generic_resources[].discrete_resource_spec"],
        deploy::DISCRETE,
    ),
    (Section::Placement, &["services.*.deploy.placement"], deploy::PLACEMENT),
    (Section::Preference, &["services.*.deploy.placement.preferences[]"], deploy::PREFERENCE),
    (Section::Restart, &["services.*.deploy.restart_policy"], deploy::RESTART),
    (Section::Network, &["networks.*"], top_level::NETWORK),
    (Section::Ipam, &["networks.*.ipam"], top_level::IPAM),
    (Section::IpamPool, &["networks.*.ipam.config[]"], top_level::IPAM_POOL),
    (Section::Volume, &["volumes.*"], top_level::VOLUME),
    (Section::Secret, &["secrets.*"], top_level::SECRET),
    (Section::Config, &["configs.*"], top_level::CONFIG),
    (Section::Model, &["models.*"], top_level::MODEL),
    (
        Section::External,
        &["volumes.*.external", "networks.*.external", "secrets.*.external", "configs.*.external"],
        top_level::EXTERNAL,
    ),
    (Section::Cluster, &["services.*.x-cluster"], extension::CLUSTER),
    (Section::ClusterScale, &["services.*.x-cluster.scale"], extension::CLUSTER_SCALE),
    (Section::PreStartCluster, &["services.*.pre_start[].x-cluster"], extension::PRE_START_CLUSTER),
    (
        Section::ClusterHttp,
        &["services.*.x-cluster.http", "services.*.x-cluster.http[]"],
        extension::CLUSTER_HTTP,
    ),
    (
        Section::ClusterHttpTls,
        &["services.*.x-cluster.http.tls", "services.*.x-cluster.http[].tls"],
        extension::CLUSTER_HTTP_TLS,
    ),
];

/// Returns the keys of a section.
pub(crate) fn keys_of(section: Section) -> KeyTable {
    section_row(section).2
}

fn section_row(section: Section) -> &'static (Section, &'static [&'static str], KeyTable) {
    SECTIONS.iter().find(|(s, ..)| *s == section).expect("every section has its row")
}

/// Returns the path of a key for the key report, such as `services.web.ports`.
///
/// `scope` is the path of the resource (`services.web`). `parent_key` is the key that contains the section; it
/// distinguishes sections that occur in several places.
pub(crate) fn path(section: Section, scope: &str, parent_key: &str, key: &str) -> String {
    let places = section_row(section).1;
    let root = |path: &str| path.split(['.', '[']).next().unwrap_or_default().to_owned();
    let matches_scope = |place: &&&str| {
        let last = place.trim_end_matches(".*").trim_end_matches("[]").rsplit('.').next();
        last == Some(parent_key) && root(place) == root(scope)
    };
    let pattern = places.iter().find(matches_scope).unwrap_or(&places[0]);
    let within = pattern.split_once(".*").map_or(*pattern, |(_, within)| within);
    let parts = [scope, within.trim_start_matches('.'), key];
    parts.into_iter().filter(|p| !p.is_empty()).collect::<Vec<_>>().join(".")
}

/// A row of the table, for documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRule {
    /// Path of the key: `services.*.ports[].target`.
    pub path: String,
    /// `honoured`, `emulated`, `harmless` or `refused`. Values that give a container access to its host need
    /// a grant in addition.
    pub status: &'static str,
    /// How the key is emulated, or why it is harmless or refused.
    pub reason: &'static str,
    /// What to write instead.
    pub remedy: &'static str,
}

/// Returns all rows, with each key of the specification once.
pub fn key_rules() -> Vec<KeyRule> {
    let mut rules = Vec::new();
    for (_, places, keys_of) in SECTIONS {
        for place in places {
            for (key, support) in keys_of {
                let path =
                    if place.is_empty() { (*key).to_owned() } else { format!("{place}.{key}") };
                let (status, reason, remedy) = match *support {
                    Honoured => ("honoured", "", ""),
                    Emulated(how) => ("emulated", how, ""),
                    Harmless(reason) | Warned(reason) => ("harmless", reason, ""),
                    Refused(reason, remedy) => ("refused", reason, remedy),
                };
                rules.push(KeyRule { path, status, reason, remedy });
            }
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_key_has_one_row_with_a_reason() {
        let mut seen = BTreeSet::new();
        for rule in key_rules() {
            assert!(seen.insert(rule.path.clone()), "{} occurs twice", rule.path);
            for reason in [rule.reason, rule.remedy] {
                assert!(!reason.ends_with('.') && reason.len() < 130, "{}: {reason}", rule.path);
            }
            assert_eq!(rule.reason.is_empty(), rule.status == "honoured", "{}", rule.path);
        }
        for section in SECTIONS {
            assert_eq!(section_row(section.0).1, section.1, "{:?} has two rows", section.0);
        }
    }
}
