//! Reads a service. Each module reads one part of the specification, and [`read_service`] combines the parts.

pub(crate) mod autoscale;
pub(crate) mod build;
pub(crate) mod command_line;
pub(crate) mod container;
pub(crate) mod contents;
pub(crate) mod dependencies;
pub(crate) mod deploy;
pub(crate) mod devices;
pub(crate) mod engine;
pub(crate) mod environment;
pub(crate) mod healthcheck;
pub(crate) mod hooks;
pub(crate) mod http;
pub(crate) mod http_tls;
pub(crate) mod mounts;
pub(crate) mod networks;
pub(crate) mod ports;
pub(crate) mod privileges;
pub(crate) mod relative_mounts;
pub(crate) mod schedule;
pub(crate) mod templates;
pub(crate) mod traefik;
pub(crate) mod unsupported;

use crate::diagnostics::Location;
use crate::keys::Section;
use crate::reader::{Fields, Reader, ServiceValues};
use crate::resources::Declarations;
use crate::yaml::tree::Entry;
use model::{
    Constraint, ConstraintKey, Networking, Placement, ServiceMode, ServiceName, ServiceSpec,
    SharedResource,
};

/// A service, and what it adds to other services.
pub(crate) struct Service {
    pub(crate) spec: ServiceSpec,
    /// Aliases from `links`, each with the name of the linked service.
    pub(crate) links: Vec<(String, String)>,
    /// Location of the restart policy, if the file sets one.
    pub(crate) restart_location: Option<Location>,
}

/// Ports and HTTP routes used by the services read so far. Two services cannot share one.
#[derive(Default)]
pub(crate) struct UsedEndpoints {
    ports: ports::UsedPorts,
    http: http::UsedRoutes,
}

/// Reads a service. `endpoints` has the ports and HTTP routes of the services read so far.
pub(crate) fn read_service(
    r: &mut Reader<'_>,
    name: &ServiceName,
    entry: &Entry,
    declarations: &Declarations,
    endpoints: &mut UsedEndpoints,
) -> Service {
    r.section_path = format!("services.{name}");
    let fields = r.fields(&entry.node, name.as_str(), Section::Service);
    r.refuse_in_canonical(&fields, &["extends", "profiles", "label_file"]);
    let mut deploy = deploy::read_deploy(r, &fields);
    let labels = std::mem::take(&mut deploy.labels);
    r.current_service = ServiceValues { service: name.to_string(), labels };
    let context = mounts::MountContext { declarations, pinned: is_pinned(&deploy.placement) };
    let mounts = mounts::read_mounts(r, &fields, &context);
    let network_settings = networks::read_networks(r, &fields, declarations);
    let mut container = container::read_container(r, &fields, mounts);
    container.engine_options.network_mode = network_settings.mode;
    let shares_network =
        r.shared_parts.iter().any(|share| share.resource == SharedResource::Network);
    container.engine_options.device_requests.append(&mut deploy.devices);
    check_swap_limit(r, &fields, container.engine_options.memswap_limit, deploy.resources.memory);
    add_platform_constraints(container.engine_options.platform.as_deref(), &mut deploy.placement);
    check_container_name(r, &fields, deploy.mode);
    let published = if container.engine_options.network_mode.is_some() {
        ports::read_ports(r, &fields, name, &deploy.placement, &mut ports::UsedPorts::default());
        Vec::new()
    } else {
        ports::read_ports(r, &fields, name, &deploy.placement, &mut endpoints.ports)
    };
    dependencies::read_volumes_from(r, &fields);
    container.files =
        contents::read_content_mounts(r, &fields, &declarations.contents, &container.mounts);
    container.hooks = hooks::read_hooks(r, &fields);
    if let Some(image) = build::read_build(r, &fields, name, entry, &declarations.contents) {
        container.image.reference = image;
    }
    let mut depends_on = dependencies::read_depends_on(r, &fields, name);
    let links = dependencies::read_links(r, &fields, name, &mut depends_on);
    let mut spec = ServiceSpec {
        container,
        mode: deploy.mode,
        resources: deploy.resources,
        placement: deploy.placement,
        restart: deploy.restart,
        update: deploy.update,
        rollback: deploy.rollback,
        ports: published,
        networks: network_settings.networks,
        networking: Networking::default(),
        round_robin: deploy.round_robin,
        autoscale: None,
        referenced_services: Vec::new(),
        depends_on,
        shares_with: std::mem::take(&mut r.shared_parts),
        host_folders: Vec::new(),
        one_time_job: None,
        schedule: None,
        proxy_protocol_ports: [].into(),
        http: Vec::new(),
    };
    spec.proxy_protocol_ports = ports::read_proxy_protocol_ports(r, &fields, &spec.ports);
    if spec.container.engine_options.network_mode.is_none() && !shares_network {
        spec.networking = network_settings.networking;
        network_settings.aliases.iter().for_each(|alias| spec.add_alias(alias));
    }
    spec.http =
        http::read_http_rules(r, &fields, name, &spec, &declarations.contents, &mut endpoints.http);
    schedule::read_schedule(r, &fields, &mut spec);
    spec.autoscale = autoscale::read_autoscale(r, &fields, &spec);
    Service { spec, links, restart_location: deploy.restart_location }
}

/// Whether a constraint binds the service to one node.
fn is_pinned(placement: &Placement) -> bool {
    let names_node =
        |key: &ConstraintKey| matches!(key, ConstraintKey::Hostname | ConstraintKey::Id);
    placement.constraints.iter().any(|c| c.equal && names_node(&c.key))
}

/// A container name must be unique on its node, so the service can have only one replica.
fn check_container_name(r: &mut Reader<'_>, fields: &Fields<'_>, mode: ServiceMode) {
    let Some(at) = fields.at("container_name") else { return };
    if mode.requested_replicas().is_some_and(|n| n > 1) {
        let message = "`container_name` cannot be used with several replicas";
        r.log.error_with_help(
            at,
            message,
            "remove it; containers are named by project, service and replica",
        );
    }
}

/// The engine accepts `memswap_limit` only with a memory limit, and not below it.
fn check_swap_limit(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    swap: Option<i64>,
    memory: Option<u64>,
) {
    let at: Location = fields.at("memswap_limit").unwrap_or(fields.at);
    let Some(swap) = swap.and_then(|s| u64::try_from(s).ok()).filter(|s| *s > 0) else { return };
    match memory {
        None => r.log.error(
            at,
            "`memswap_limit` needs a memory limit, because it limits memory and swap together",
        ),
        Some(memory) if swap < memory => {
            r.log.error(at, "`memswap_limit` cannot be lower than the memory limit, because it limits memory and swap together");
        }
        Some(_) => {}
    }
}

/// Adds placement constraints, so that the service runs on nodes of its platform.
fn add_platform_constraints(platform: Option<&str>, placement: &mut Placement) {
    let Some(platform) = platform else { return };
    let mut parts = platform.split('/');
    let keys = [ConstraintKey::Os, ConstraintKey::Arch];
    for (key, value) in keys.into_iter().zip(&mut parts) {
        let value = match value {
            "x86_64" | "x86-64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let constraint = Constraint { key, equal: true, value: value.to_owned() };
        if !placement.constraints.contains(&constraint) {
            placement.constraints.push(constraint);
        }
    }
}
