//! Relations between services: `depends_on`, `links`, `volumes_from`, and shared namespaces.

use crate::diagnostics::suggestion::not_declared_message;
use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Reader};
use crate::yaml::tree::Value;
use model::{Dependency, DependencyCondition, ServiceName, Share, SharedResource};
use std::collections::BTreeMap;

/// Keys that configure a network namespace. A service that uses the network of another one cannot set them.
const NETWORK_KEYS: [&str; 9] = [
    "ports",
    "hostname",
    "domainname",
    "extra_hosts",
    "dns",
    "dns_search",
    "dns_opt",
    "mac_address",
    "links",
];

/// Returns the dependencies of a service, without disabled services.
pub(crate) fn read_depends_on(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    name: &ServiceName,
) -> Vec<Dependency> {
    let Some(node) = fields.get("depends_on") else { return Vec::new() };
    let mut dependencies = Vec::new();
    if let Value::Map(entries) = &node.value {
        for entry in entries {
            let inner = r.fields(&entry.node, "depends_on", Section::DependsOn);
            let conditions = [
                ("service_started", DependencyCondition::Started),
                ("service_healthy", DependencyCondition::Healthy),
                ("service_completed_successfully", DependencyCondition::Completed),
            ];
            let condition = r.one_of_words(&inner, "condition", &conditions);
            let required = r.boolean(&inner, "required").unwrap_or(true);
            let restart = r.boolean(&inner, "restart").unwrap_or(false);
            let condition = condition.unwrap_or(DependencyCondition::Started);
            dependencies.push((entry.key.clone(), entry.at, condition, required, restart));
        }
    } else {
        for item in r.items(node, "depends_on", false) {
            let service = r.scalar(item, "depends_on", |s| Ok(s.to_owned()));
            dependencies
                .extend(service.map(|s| (s, item.at, DependencyCondition::Started, true, false)));
        }
    }
    let mut enabled: BTreeMap<ServiceName, Dependency> = BTreeMap::new();
    for (service, at, condition, required, restart) in dependencies {
        if service == name.as_str() {
            r.log.error(at, format!("service `{name}` depends on itself"));
        } else if is_enabled(r, &service, at, required)
            && let Ok(service) = service.parse::<ServiceName>()
        {
            r.dependencies.push((name.to_string(), service.to_string(), at));
            let dependency = Dependency { service: service.clone(), condition, required, restart };
            enabled.insert(service, dependency);
        }
    }
    enabled.into_values().collect()
}

/// Whether a service exists and is enabled. Logs an error if it is missing although `required`.
fn is_enabled(r: &mut Reader<'_>, service: &str, at: Location, required: bool) -> bool {
    match r.enabled_services.get(service) {
        Some(true) => true,
        Some(false) if !required || r.service_disabled => false,
        Some(false) => {
            let message = format!(
                "service `{}` is required, but its profiles are not active",
                sanitize(service)
            );
            r.log.error_with_help(at, message, "enable one of its profiles with `--profile`");
            false
        }
        None if !required => false,
        None => {
            let similar = r.suggest(service, r.enabled_services.keys().map(String::as_str));
            let message = not_declared_message("service", service, similar, "services");
            r.log.error(at, message);
            false
        }
    }
}

/// Returns the aliases from `links`, each with the name of the linked service, and adds these services to
/// `depends_on`.
pub(crate) fn read_links(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    name: &ServiceName,
    depends_on: &mut Vec<Dependency>,
) -> Vec<(String, String)> {
    let Some(node) = fields.get("links") else { return Vec::new() };
    let mut aliases = Vec::new();
    for item in r.items(node, "links", false) {
        let Some(link) = r.scalar(item, "links", |s| Ok(s.to_owned())) else { continue };
        let (service, alias) = link.split_once(':').unwrap_or((&link, &link));
        if !is_enabled(r, service, item.at, true) {
            continue;
        }
        r.dependencies.push((name.to_string(), service.to_owned(), item.at));
        if let Ok(service) = service.parse::<ServiceName>()
            && let Err(position) = depends_on.binary_search_by(|d| d.service.cmp(&service))
        {
            let condition = DependencyCondition::Started;
            depends_on
                .insert(position, Dependency { service, condition, required: true, restart: true });
        }
        if alias != service {
            match crate::service::container::parse_hostname(alias) {
                Ok(alias) => aliases.push((service.to_owned(), alias)),
                Err(expected) => r.log.error(item.at, format!("`links`: expected {expected}")),
            }
        }
    }
    aliases
}

/// Reads `volumes_from`: `SERVICE[:ro]`. Containers of other projects are refused.
pub(crate) fn read_volumes_from(r: &mut Reader<'_>, fields: &Fields<'_>) {
    let Some(node) = fields.get("volumes_from") else { return };
    for item in r.items(node, "volumes_from", false) {
        let Some(text) = r.scalar(item, "volumes_from", crate::reader::single_line_text) else {
            continue;
        };
        let text = with_service_name(r, &text);
        if text.starts_with("container:") {
            r.log.error(item.at, "`volumes_from`: only services of this project are supported");
            continue;
        }
        let text = text.strip_prefix("service:").unwrap_or(&text);
        let (service, mode) = text.split_once(':').unwrap_or((text, "rw"));
        if !matches!(mode, "ro" | "rw") {
            let message = crate::diagnostics::suggestion::unknown_value(
                "volumes_from",
                mode,
                ["ro", "rw"].into_iter(),
            );
            r.log.error(item.at, message);
        }
        let resource = SharedResource::Volumes { read_only: mode == "ro" };
        add_share(r, service, resource, item.at);
    }
}

/// Rewrites `container:NAME` to `service:SERVICE` if a service of the project has that `container_name`.
fn with_service_name(r: &Reader<'_>, reference: &str) -> String {
    let rewritten = reference.strip_prefix("container:").and_then(|rest| {
        let (container, options) = rest.split_at(rest.find(':').unwrap_or(rest.len()));
        Some(format!("service:{}{options}", r.container_names.get(container)?))
    });
    rewritten.unwrap_or_else(|| reference.to_owned())
}

/// Records that the current service shares a namespace or mounts of another service.
fn add_share(r: &mut Reader<'_>, service: &str, resource: SharedResource, at: Location) {
    if !is_enabled(r, service, at, true) {
        return;
    }
    let from = r.section_path.strip_prefix("services.").unwrap_or_default().to_owned();
    r.dependencies.push((from.clone(), service.to_owned(), at));
    if let Ok(service) = service.parse::<ServiceName>() {
        if !r.service_disabled {
            r.colocated_services.push((from, service.clone(), at));
        }
        r.shared_parts.push(Share { service, resource });
    }
}

/// Logs an error for each network setting of a service that uses the network of another one. The engine would
/// refuse it.
pub(crate) fn check_shared_network(r: &mut Reader<'_>, fields: &Fields<'_>, mode: &str) {
    for key in NETWORK_KEYS {
        if let Some(at) = fields.at(key) {
            let owner = mode.strip_prefix("service:").unwrap_or(mode);
            let message = format!(
                "`{key}` cannot be set, because the service uses the network of another service"
            );
            r.log.error_with_help(at, message, format!("move it to `{}`", sanitize(owner)));
        }
    }
}

/// Reads `service:NAME` or `container:NAME` as the value of a namespace. Returns false for any other value.
pub(crate) fn read_shared_namespace(
    r: &mut Reader<'_>,
    key: &str,
    mode: &str,
    at: Location,
) -> bool {
    if let Some(service) = with_service_name(r, mode).strip_prefix("service:") {
        let resource = match key {
            "network_mode" => Some(SharedResource::Network),
            "ipc" => Some(SharedResource::Ipc),
            "pid" => Some(SharedResource::Pid),
            _ => None,
        };
        // The engine cannot share other namespaces between containers.
        let Some(resource) = resource else { return false };
        add_share(r, service, resource, at);
        return true;
    }
    if mode.starts_with("container:") {
        let reason = "containers outside of the project may run on another node";
        r.refuse_key(at, key, reason, "add the container as a service of this project");
        return true;
    }
    false
}
