//! Converts the agent's container configuration into the engine's create request.

use crate::containers::host_config;
use crate::containers::name_resolution::resolve_service_names;
use agent::{ContainerConfig, ContainerMount, ContainerMountSource, ContentFile};
use bollard::models::{
    ContainerCreateBody, EndpointIpamConfig, EndpointSettings, HealthConfig, HostConfig, Mount,
    MountBindOptions, MountTmpfsOptions, MountType, MountVolumeOptions, NetworkingConfig,
    PortBinding, PortMap, RestartPolicy, RestartPolicyNameEnum,
};
use model::{ContainerSpec, HealthCheck, MountOptions, Port, Protocol, Resources, SharedResource};
use std::time::Duration;

/// Returns the request that creates a container. `host_search` holds the host's DNS search domains.
pub(crate) fn create_request(
    config: &ContainerConfig,
    host_search: &[String],
) -> ContainerCreateBody {
    let spec: &ContainerSpec = &config.spec.container;
    let ports: Vec<String> = config.ports.iter().map(port_key).collect();
    // A container on another container's network uses the names, addresses and ports of that container.
    let own_network = shared_container(config, SharedResource::Network).is_none();
    ContainerCreateBody {
        image: Some(config.image.clone()),
        hostname: hostname(config).filter(|_| own_network),
        domainname: spec.engine_options.domainname.clone(),
        labels: Some(config.labels.clone().into_iter().collect()),
        cmd: spec.command.clone(),
        entrypoint: spec.entrypoint.clone(),
        env: Some(config.environment.iter().map(|(k, v)| format!("{k}={v}")).collect()),
        user: spec.user.clone(),
        working_dir: spec.working_dir.clone(),
        healthcheck: spec.healthcheck.as_ref().map(health_config),
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: Some(whole_seconds(config.stop_grace_period)),
        tty: Some(spec.tty),
        open_stdin: Some(spec.stdin_open),
        // `stdin_once` closes stdin when the first client detaches. A one-off run has only one client.
        stdin_once: Some(spec.stdin_open && config.spec.one_time_job.is_some()),
        exposed_ports: own_network.then_some(ports),
        host_config: Some(host_config(config, host_search)),
        networking_config: networking(config).filter(|_| own_network),
        ..ContainerCreateBody::default()
    }
}

/// Returns the connection to the project's network, or `None` if the container uses no network or the host's.
fn networking(config: &ContainerConfig) -> Option<NetworkingConfig> {
    let settings = &config.spec.container.engine_options;
    if settings.network_mode.is_some() {
        return None;
    }
    let endpoint = EndpointSettings {
        aliases: Some(config.network.aliases.clone()),
        mac_address: settings.mac_address.clone(),
        ipam_config: config.network.mesh_endpoint.as_ref().map(|endpoint| EndpointIpamConfig {
            ipv4_address: Some(endpoint.address.to_string()),
            ..EndpointIpamConfig::default()
        }),
        ..EndpointSettings::default()
    };
    Some(NetworkingConfig {
        endpoints_config: Some([(config.network.name.clone(), endpoint)].into()),
    })
}

/// Returns the container's host name, or `None` if the engine chooses it: with the host's UTS namespace, or
/// with the host's network unless the service sets a host name.
fn hostname(config: &ContainerConfig) -> Option<String> {
    let settings = &config.spec.container.engine_options;
    let is_host = |mode: Option<&str>| mode == Some("host");
    let default_allowed = !is_host(settings.network_mode.as_deref());
    let uses_own = (default_allowed || config.spec.container.hostname.is_some())
        && !is_host(settings.uts.as_deref());
    uses_own.then(|| config.hostname.clone())
}

/// Returns `container:ID` of the container whose network, IPC or PID namespace is shared.
fn shared_container(config: &ContainerConfig, what: SharedResource) -> Option<String> {
    let share = config.shared_containers.iter().find(|share| share.part == what)?;
    Some(format!("container:{}", share.container.0))
}

/// Returns the containers whose volumes are mounted too.
fn volumes_from(config: &ContainerConfig) -> Vec<String> {
    let from = config.shared_containers.iter().filter_map(|share| match share.part {
        SharedResource::Volumes { read_only } => {
            Some(format!("{}:{}", share.container.0, if read_only { "ro" } else { "rw" }))
        }
        SharedResource::Network | SharedResource::Ipc | SharedResource::Pid => None,
    });
    from.collect()
}

fn host_config(config: &ContainerConfig, host_search: &[String]) -> HostConfig {
    let spec = &config.spec.container;
    let Resources { milli_cpus, memory, pids, reserved_memory, .. } = config.spec.resources;
    // Omit a reservation above the limit, because the engine would reject it.
    let reserved = (reserved_memory > 0 && memory.is_none_or(|limit| reserved_memory <= limit))
        .then_some(reserved_memory as i64);
    let network = shared_container(config, SharedResource::Network);
    let own_network = network.is_none();
    let host = HostConfig {
        network_mode: Some(network.unwrap_or_else(|| config.network.name.clone())),
        ipc_mode: shared_container(config, SharedResource::Ipc),
        pid_mode: shared_container(config, SharedResource::Pid),
        volumes_from: Some(volumes_from(config)),
        mounts: Some(mounts(config)),
        binds: Some(
            config.mounts.iter().filter_map(|m| short_bind(m, &config.folders_to_create)).collect(),
        ),
        tmpfs: Some(config.mounts.iter().filter_map(tmpfs).collect()),
        port_bindings: own_network.then(|| port_bindings(&config.ports)),
        // The cluster restarts containers, not the engine.
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        nano_cpus: milli_cpus.map(|m| (m * 1_000_000) as i64),
        memory: memory.map(|m| m as i64),
        memory_reservation: reserved,
        pids_limit: pids.map(i64::from),
        init: spec.init,
        extra_hosts: own_network.then(|| spec.extra_hosts.clone()),
        ..HostConfig::default()
    };
    let host = host_config::apply_settings(&spec.engine_options, host);
    match &config.network.mesh_endpoint {
        // The mesh's DNS server forwards other names to the servers in the Compose file.
        Some(endpoint) => {
            let dns = Some(vec![endpoint.subnet.gateway().to_string()]);
            resolve_service_names(HostConfig { dns, ..host }, host_search)
        }
        None => host,
    }
}

fn mounts(config: &ContainerConfig) -> Vec<Mount> {
    let is_short = |m: &ContainerMount| short_bind(m, &config.folders_to_create).is_some();
    let plain = config.mounts.iter().filter(|m| tmpfs(m).is_none() && !is_short(m)).map(mount);
    plain.chain(config.files.iter().map(file_mount)).collect()
}

/// Mounts the file of a secret or config, or files of the project. With a mount, unlike with a bind, a missing file
/// is an error.
fn file_mount(file: &ContentFile) -> Mount {
    let copy = file.working_copy.as_ref();
    let subpath = copy.map(|copy| copy.subpath.as_str()).filter(|subpath| !subpath.is_empty());
    Mount {
        typ: Some(MountType::BIND),
        source: Some(subpath.map_or(file.path.clone(), |below| format!("{}/{below}", file.path))),
        target: Some(file.target.clone()),
        read_only: Some(copy.is_none_or(|copy| copy.read_only)),
        ..Mount::default()
    }
}

fn mount(mount: &ContainerMount) -> Mount {
    let common = Mount {
        target: Some(mount.target.clone()),
        read_only: Some(mount.read_only),
        ..Mount::default()
    };
    match &mount.source {
        ContainerMountSource::Volume { name, .. } => Mount {
            typ: Some(MountType::VOLUME),
            source: Some(name.clone()),
            volume_options: volume_options(&mount.options),
            ..common
        },
        ContainerMountSource::Anonymous => Mount {
            typ: Some(MountType::VOLUME),
            volume_options: volume_options(&mount.options),
            ..common
        },
        // With a mount, unlike with a bind, the engine does not create a missing path but reports an error.
        ContainerMountSource::Bind { path } => Mount {
            typ: Some(MountType::BIND),
            source: Some(path.clone()),
            bind_options: bind_options(&mount.options),
            ..common
        },
        ContainerMountSource::Tmpfs { size } => Mount {
            typ: Some(MountType::TMPFS),
            tmpfs_options: Some(MountTmpfsOptions {
                size_bytes: size.map(|s| s as i64),
                ..MountTmpfsOptions::default()
            }),
            ..common
        },
    }
}

fn volume_options(options: &MountOptions) -> Option<MountVolumeOptions> {
    (!options.is_default()).then(|| MountVolumeOptions {
        no_copy: Some(options.no_copy),
        subpath: options.subpath.clone(),
        ..MountVolumeOptions::default()
    })
}

fn bind_options(options: &MountOptions) -> Option<MountBindOptions> {
    (!options.is_default()).then(|| MountBindOptions {
        propagation: options.propagation.as_deref().and_then(|p| p.parse().ok()),
        non_recursive: Some(options.not_recursive),
        ..MountBindOptions::default()
    })
}

/// Returns a bind mount that has an `SELinux` label or whose source the engine must create. Engines do both for this
/// form only. The form cannot express paths with `:` or the exclusion of mounts below the path.
fn short_bind(mount: &ContainerMount, to_create: &[String]) -> Option<String> {
    let ContainerMountSource::Bind { path } = &mount.source else { return None };
    let label = mount.options.selinux.map(model::SelinuxLabel::as_option);
    let access = if mount.read_only { "ro" } else { "rw" };
    let options: Vec<&str> =
        [access].into_iter().chain(label).chain(mount.options.propagation.as_deref()).collect();
    let fits = !mount.options.not_recursive && !path.contains(':') && !mount.target.contains(':');
    let is_needed = label.is_some() || to_create.contains(path);
    (fits && is_needed).then(|| format!("{path}:{}:{}", mount.target, options.join(",")))
}

/// Returns the path and the options of a tmpfs mount with options, which older engines accept in this form
/// only.
fn tmpfs(mount: &ContainerMount) -> Option<(String, String)> {
    let ContainerMountSource::Tmpfs { size } = &mount.source else { return None };
    if mount.options.tmpfs.is_empty() {
        return None;
    }
    let size = size.map(|s| format!("size={s}"));
    let read_only = mount.read_only.then(|| "ro".to_owned());
    let options = mount.options.tmpfs.iter().cloned().chain(size).chain(read_only);
    Some((mount.target.clone(), options.collect::<Vec<_>>().join(",")))
}

fn port_bindings(ports: &[Port]) -> PortMap {
    let mut bindings = PortMap::new();
    for port in ports {
        let binding = PortBinding {
            host_ip: port.host_ip.map(|ip| ip.to_string()),
            host_port: Some(port.published.to_string()),
        };
        bindings.entry(port_key(port)).or_default().get_or_insert_default().push(binding);
    }
    bindings
}

fn port_key(port: &Port) -> String {
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    format!("{}/{protocol}", port.target)
}

fn health_config(check: &HealthCheck) -> HealthConfig {
    let nanos = |d: Option<Duration>| d.and_then(|d| i64::try_from(d.as_nanos()).ok());
    HealthConfig {
        test: Some(check.test.clone()),
        interval: nanos(check.interval),
        timeout: nanos(check.timeout),
        retries: check.retries.map(i64::from),
        start_period: nanos(check.start_period),
        start_interval: nanos(check.start_interval),
    }
}

/// Rounds up to whole seconds, so that a grace period of 500 ms does not become zero.
pub(crate) fn whole_seconds(d: Duration) -> i64 {
    i64::try_from(d.as_millis().div_ceil(1000)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use agent::{ContainerId, ContainerShare};
    use std::collections::BTreeMap;
    use std::sync::Arc;

    fn mount_of(source: ContainerMountSource, options: MountOptions) -> ContainerMount {
        ContainerMount { source, target: "/t".into(), read_only: false, options }
    }

    #[test]
    fn mount_options_are_passed_to_the_engine() {
        let bind = MountOptions {
            propagation: Some("rslave".into()),
            not_recursive: true,
            ..MountOptions::default()
        };
        let bind = mount(&mount_of(ContainerMountSource::Bind { path: "/srv".into() }, bind));
        let options = bind.bind_options.expect("they were given");
        assert_eq!(options.propagation.map(|p| p.to_string()).as_deref(), Some("rslave"));
        assert_eq!(options.non_recursive, Some(true));
        let volume =
            MountOptions { no_copy: true, subpath: Some("a".into()), ..MountOptions::default() };
        let volume = mount(&mount_of(ContainerMountSource::Anonymous, volume));
        let options = volume.volume_options.expect("they were given");
        assert_eq!((options.no_copy, options.subpath.as_deref()), (Some(true), Some("a")));
        let plain = mount(&mount_of(ContainerMountSource::Anonymous, MountOptions::default()));
        assert_eq!(plain.volume_options, None);
    }

    #[test]
    fn bind_mounts_with_an_selinux_label_use_the_binds_field() {
        let bind = |selinux| {
            let options = MountOptions { selinux, ..MountOptions::default() };
            short_bind(&mount_of(ContainerMountSource::Bind { path: "/srv".into() }, options), &[])
        };
        assert_eq!(bind(None), None);
        assert_eq!(bind(Some(model::SelinuxLabel::Private)).as_deref(), Some("/srv:/t:rw,Z"));
    }

    #[test]
    fn tmpfs_mounts_with_options_use_the_tmpfs_field() {
        let memory = |options: &[&str]| {
            let tmpfs = options.iter().map(ToString::to_string).collect();
            let options = MountOptions { tmpfs, ..MountOptions::default() };
            mount_of(ContainerMountSource::Tmpfs { size: Some(64) }, options)
        };
        assert_eq!(tmpfs(&memory(&[])), None);
        let expected = Some(("/t".to_owned(), "mode=755,noexec,size=64".to_owned()));
        assert_eq!(tmpfs(&memory(&["mode=755", "noexec"])), expected);
    }

    fn request_sharing(part: SharedResource) -> ContainerCreateBody {
        let spec = model::ServiceSpec {
            container: ContainerSpec::default(),
            mode: model::ServiceMode::Replicated { replicas: None },
            resources: Resources::default(),
            placement: model::Placement::default(),
            restart: model::RestartPolicy::default(),
            update: model::UpdatePolicy::default(),
            rollback: model::UpdatePolicy::default(),
            ports: Vec::new(),
            networks: Vec::new(),
            autoscale: None,
            referenced_services: Vec::new(),
            depends_on: Vec::new(),
            shares_with: Vec::new(),
            host_folders: Vec::new(),
            one_time_job: None,
            schedule: None,
            networking: model::Networking::default(),
            round_robin: false,
            proxy_protocol_ports: [].into(),
            http: Vec::new(),
        };
        let (labels, aliases) = (BTreeMap::new(), vec!["web".to_owned()]);
        let network = agent::ContainerNetwork {
            name: "cl_shop".into(),
            labels,
            aliases,
            mesh_endpoint: None,
        };
        let config = ContainerConfig {
            task: model::TaskId { index: 1, position: 0 },
            pre_start_step: None,
            name: "shop-web-1.1-0".into(),
            image: "web".into(),
            hostname: "web.1".into(),
            environment: [("CLUSTER_SLOT".to_owned(), "1".to_owned())].into(),
            labels: BTreeMap::new(),
            shared_containers: vec![ContainerShare { part, container: ContainerId("abc".into()) }],
            network,
            mounts: Vec::new(),
            folders_to_create: Vec::new(),
            files: vec![ContentFile {
                path: "/run/clusterd/secrets/1-0/0".into(),
                content: model::ContentId { kind: model::ContentKind::Secret, version: "v".into() },
                target: "/run/secrets/token".into(),
                uid: 0,
                gid: 0,
                mode: 0o444,
                working_copy: None,
            }],
            ports: Vec::new(),
            stop_grace_period: Duration::from_secs(10),
            logging: agent::ContainerLogging::Configured(model::Logging::default()),
            spec: Arc::new(spec),
        };
        create_request(&config, &[])
    }

    #[test]
    fn a_container_on_a_shared_network_has_no_network_settings() {
        let result = request_sharing(SharedResource::Network);
        let host = result.host_config.expect("there is one");
        assert_eq!(host.network_mode.as_deref(), Some("container:abc"));
        assert_eq!(result.env, Some(vec!["CLUSTER_SLOT=1".to_owned()]));
        assert_eq!(
            (result.hostname, result.networking_config, host.port_bindings),
            (None, None, None)
        );
    }

    #[test]
    fn files_are_mounted_read_only() {
        let host = request_sharing(SharedResource::Ipc).host_config.expect("there is one");
        let mounts = host.mounts.expect("there are some");
        let expected = Mount {
            typ: Some(MountType::BIND),
            source: Some("/run/clusterd/secrets/1-0/0".into()),
            target: Some("/run/secrets/token".into()),
            read_only: Some(true),
            ..Mount::default()
        };
        assert_eq!(mounts, [expected]);
    }

    #[test]
    fn shared_volumes_and_namespaces_name_the_other_container() {
        let host = |resource| request_sharing(resource).host_config.expect("there is one");
        let read_only = host(SharedResource::Volumes { read_only: true });
        assert_eq!(read_only.volumes_from, Some(vec!["abc:ro".to_owned()]));
        assert_eq!(read_only.network_mode.as_deref(), Some("cl_shop"));
        assert_eq!(host(SharedResource::Ipc).ipc_mode.as_deref(), Some("container:abc"));
        assert_eq!(host(SharedResource::Pid).pid_mode.as_deref(), Some("container:abc"));
    }
}
