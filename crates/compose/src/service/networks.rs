//! `networks` and `network_mode` of a service, and the names that it has on its networks.

use crate::diagnostics::suggestion::not_declared_message;
use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Reader, single_line_text};
use crate::resources::Declarations;
use crate::service::container::parse_hostname;
use crate::yaml::scalar::integer;
use crate::yaml::tree::{Node, Value};
use model::{DEFAULT_NETWORK, Networking, ServiceNetwork, Subnet};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Network settings of a service.
#[derive(Default)]
pub(crate) struct NetworkSettings {
    /// Names of the service's networks, sorted; at least one.
    pub(crate) networks: Vec<String>,
    /// Settings for these networks.
    pub(crate) networking: Networking,
    /// Aliases of the service on all of its networks.
    pub(crate) aliases: Vec<String>,
    /// `none` or `host`, if the service has no network of the project.
    pub(crate) mode: Option<String>,
}

pub(crate) fn read_networks(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    declarations: &Declarations,
) -> NetworkSettings {
    let mode = read_network_mode(r, fields);
    let mut references: Vec<(String, Location, ServiceNetwork)> = Vec::new();
    match fields.get("networks") {
        Some(Node { value: Value::Map(entries), .. }) => {
            for entry in entries {
                let subnets = declarations.networks.get(&entry.key).map_or(&[][..], |n| &n.subnets);
                let joined = read_attachment(r, &entry.node, subnets);
                references.push((entry.key.clone(), entry.at, joined));
            }
        }
        Some(node) => {
            for item in r.items(node, "networks", false) {
                let name = r.scalar(item, "networks", |s| Ok(s.to_owned()));
                references.extend(name.map(|n| (n, item.at, ServiceNetwork::default())));
            }
        }
        None => {}
    }
    let mut networks: BTreeMap<String, ServiceNetwork> = BTreeMap::new();
    for (name, at, joined) in references {
        if declarations.networks.contains_key(&name) {
            networks.insert(name, joined);
        } else {
            let similar = r.suggest(&name, declarations.networks.keys().map(String::as_str));
            r.log.error(at, not_declared_message("network", &name, similar, "networks"));
        }
    }
    if networks.is_empty() {
        networks.insert(DEFAULT_NETWORK.to_owned(), ServiceNetwork::default());
    }
    for (name, joined) in &mut networks {
        let spec =
            declarations.networks.get(name).map(|network| &network.spec).filter(|n| n.external);
        joined.external = spec.map(|spec| spec.name.clone().unwrap_or_else(|| name.clone()));
    }
    let names: usize = networks.values().map(|joined| joined.aliases.len()).sum();
    r.check_item_count(fields.at, "aliases", names);
    // The engine also resolves the host name, on the container's node.
    let hostname_alias =
        fields.get("hostname").and_then(Node::scalar).and_then(|name| parse_hostname(name).ok());
    let mut aliases: Vec<String> =
        container_name(r, fields).into_iter().chain(hostname_alias).collect();
    aliases.dedup();
    network_settings(networks, aliases, mode, read_prefer_local(r, fields))
}

/// Builds the result. A service that is only on the default network and has no address there needs no
/// settings besides its aliases, which keeps its specification the same as in older versions.
fn network_settings(
    networks: BTreeMap<String, ServiceNetwork>,
    mut aliases: Vec<String>,
    mode: Option<String>,
    prefer_local: bool,
) -> NetworkSettings {
    let names = networks.keys().cloned().collect();
    let is_default_network = |(name, joined): (&String, &ServiceNetwork)| {
        name == DEFAULT_NETWORK && joined.external.is_none() && joined.fixed_address.is_none()
    };
    let mut networking = Networking { networks: BTreeMap::new(), prefer_local };
    if networks.len() == 1 && networks.iter().all(is_default_network) {
        aliases.extend(networks.into_values().flat_map(|joined| joined.aliases));
    } else {
        networking.networks = networks;
    }
    NetworkSettings { networks: names, networking, aliases, mode }
}

fn read_attachment(r: &mut Reader<'_>, node: &Node, subnets: &[Subnet]) -> ServiceNetwork {
    let inner = r.fields(node, "networks", Section::Attachment);
    let mut aliases = r.list(&inner, "aliases", single_line_text);
    for alias in aliases.extract_if(.., |alias| parse_hostname(alias).is_err()) {
        let message =
            format!("alias `{}` has no effect: it is not a valid host name", sanitize(&alias));
        r.log.warn(inner.at("aliases").unwrap_or(node.at), message);
    }
    let address = r.non_empty(&inner, "ipv4_address", |s| {
        let address = s.parse::<Ipv4Addr>().ok().filter(|a| is_host_address(*a));
        address.ok_or_else(|| "an IPv4 address such as `172.16.238.10`".to_owned())
    });
    if let Some((address, at)) = address.zip(inner.at("ipv4_address"))
        && !subnets.is_empty()
        && !subnets.iter().any(|subnet| subnet.contains(address))
    {
        let subnets: Vec<String> = subnets.iter().map(ToString::to_string).collect();
        let message = format!(
            "`ipv4_address`: {address} is not in the network's subnet ({})",
            subnets.join(", ")
        );
        r.log.error(at, message);
    }
    r.non_empty(&inner, "ipv6_address", |s| {
        s.parse::<Ipv6Addr>().map_err(|_| "an IPv6 address such as `2001:db8::10`".to_owned())
    });
    r.list(&inner, "link_local_ips", |s| {
        s.parse::<std::net::IpAddr>().map_err(|_| "an IP address".to_owned())
    });
    r.value(&inner, "priority", integer::<i64>(i64::MIN, i64::MAX));
    r.value(&inner, "gw_priority", integer::<i64>(i64::MIN, i64::MAX));
    r.text(&inner, "interface_name");
    r.text(&inner, "mac_address");
    if let Some(options) = inner.get("driver_opts") {
        r.labels(options, "driver_opts");
    }
    ServiceNetwork {
        aliases: aliases.into_iter().collect(),
        fixed_address: address,
        external: None,
    }
}

/// Whether a host can have the address.
fn is_host_address(address: Ipv4Addr) -> bool {
    !(address.is_loopback()
        || address.is_multicast()
        || address.is_broadcast()
        || address.is_link_local()
        || address.octets()[0] == 0)
}

fn read_prefer_local(r: &mut Reader<'_>, fields: &Fields<'_>) -> bool {
    let Some(node) = fields.get("x-cluster") else { return false };
    let extension = r.fields(node, "x-cluster", Section::Cluster);
    r.one_of_words(&extension, "prefer", &[("local", true), ("any", false)]).unwrap_or(false)
}

/// In Docker Compose, the container name is also an alias on the service's networks.
fn container_name(r: &mut Reader<'_>, fields: &Fields<'_>) -> Option<String> {
    r.non_empty(fields, "container_name", |text| {
        let valid = text.len() <= crate::limits::MAX_LABEL_BYTES
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b));
        if valid {
            Ok(text.to_owned())
        } else {
            Err("a name of letters, digits, `_`, `.` and `-`".to_owned())
        }
    })
}

fn read_network_mode(r: &mut Reader<'_>, fields: &Fields<'_>) -> Option<String> {
    let at = fields.at("network_mode")?;
    let mode = r.non_empty(fields, "network_mode", single_line_text)?;
    let has_networks = fields.get("networks").is_some_and(|node| node.value_count() > 1);
    if let Some(at) = fields.at("networks").filter(|_| has_networks) {
        r.log.error(at, "`networks` and `network_mode` cannot be used together");
    }
    if crate::service::dependencies::read_shared_namespace(r, "network_mode", &mode, at) {
        crate::service::dependencies::check_shared_network(r, fields, &mode);
        return None;
    }
    match mode.as_str() {
        "none" => {}
        "host" => r.require_grant(
            at,
            "network_mode",
            "`network_mode: host` gives the container access to the network of its host",
        ),
        "bridge" | "default" => {
            r.report_emulated(
                at,
                "network_mode",
                "the service is on the project's default network, which resolves service names",
            );
            return None;
        }
        other => {
            let allowed = ["none", "host", "bridge", "service:"];
            let hint = crate::diagnostics::suggestion::hint(other, allowed.into_iter());
            let message = format!(
                "`network_mode`: expected `none`, `host`, `bridge` or `service:NAME`, found `{}`{hint}",
                sanitize(other)
            );
            r.log.error(at, message);
            return None;
        }
    }
    if let Some(at) = fields.at("ports") {
        r.report_no_effect(
            at,
            "ports",
            &format!("ports are not published with `network_mode: {mode}`"),
        );
    }
    Some(mode)
}
