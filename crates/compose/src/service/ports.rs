//! `ports`, in the short and the long form. Ranges become single ports, and a port that several services
//! publish is an error. The cluster chooses the published port of an entry that has none.

use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::limits::MAX_PORT_RANGE;
use crate::reader::{Fields, Reader};
use crate::yaml::scalar;
use crate::yaml::tree::{Node, Value};
use model::limits::{HTTP_PORT, HTTPS_PORT, RESERVED_PORTS};
use model::{Placement, Port, PortMode, Protocol, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

/// Ports published by the services read so far.
#[derive(Default)]
pub(crate) struct UsedPorts(BTreeMap<(u16, Protocol), Vec<UsedPort>>);

type UsedPort = (Port, Rc<Publisher>);

/// A service that publishes ports.
struct Publisher {
    service: ServiceName,
    placement: Placement,
}

/// An entry of `ports` before its range is expanded.
struct PortRange {
    host_ip: Option<IpAddr>,
    /// `None` if the cluster chooses the ports.
    published: Option<(u16, u16)>,
    target: (u16, u16),
    protocol: Protocol,
    mode: PortMode,
}

/// Returns the published ports of a service, sorted and without duplicates.
pub(crate) fn read_ports(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    service: &ServiceName,
    placement: &Placement,
    used_ports: &mut UsedPorts,
) -> Vec<Port> {
    let Some(node) = fields.get("ports") else { return Vec::new() };
    let publisher = Rc::new(Publisher { service: service.clone(), placement: placement.clone() });
    let mut ports: BTreeSet<Port> = BTreeSet::new();
    for item in r.items(node, "ports", false) {
        let entry = match &item.value {
            Value::Map(_) => read_long(r, item),
            _ => r
                .scalar(item, "ports", |s| Ok(s.to_owned()))
                .and_then(|s| parse_short(r, &s, item.at)),
        };
        let expanded = entry.map(|w| expand_range(r, &w, item.at)).unwrap_or_default();
        for port in expanded {
            if !ports.contains(&port) && used_ports.add(r, port, &publisher, item.at) {
                ports.insert(port);
            }
        }
    }
    r.check_item_count(node.at, "ports", ports.len());
    ports.into_iter().collect()
}

/// Whether a service that has not been read yet publishes the TCP port of HTTP or HTTPS.
pub(crate) fn publishes_http_port(service: &Node) -> bool {
    let Some(Node { value: Value::List(items), .. }) = service.entry("ports") else { return false };
    items.iter().any(|item| {
        let text = |key: &str| item.entry(key).and_then(Node::scalar);
        let (published, protocol) = match item.scalar() {
            Some(short) => (short.rsplit(':').nth(1), short.split('/').nth(1)),
            None => (text("published"), text("protocol")),
        };
        let range = published.and_then(|text| parse_range(text).ok());
        let is_shared =
            |(first, last)| [HTTP_PORT, HTTPS_PORT].iter().any(|p| (first..=last).contains(p));
        range.is_some_and(is_shared) && !protocol.is_some_and(|p| p.eq_ignore_ascii_case("udp"))
    })
}

/// Reads `x-cluster.proxy_protocol`: container ports whose server expects a PROXY protocol header. Each must
/// be published.
pub(crate) fn read_proxy_protocol_ports(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    ports: &[Port],
) -> BTreeSet<u16> {
    let Some(extension) = fields.get("x-cluster") else { return BTreeSet::new() };
    let extension = r.fields(extension, "x-cluster", Section::Cluster);
    let Some(node) = extension.get("proxy_protocol") else { return BTreeSet::new() };
    let mut proxy_protocol_ports = BTreeSet::new();
    for item in r.items(node, "proxy_protocol", false) {
        let Some(target) = r.scalar(item, "proxy_protocol", scalar::port) else { continue };
        let published = |p: &Port| {
            p.target == target && p.protocol == Protocol::Tcp && p.mode == PortMode::Ingress
        };
        if ports.iter().any(published) {
            proxy_protocol_ports.insert(target);
        } else {
            let message = format!(
                "`proxy_protocol`: container port {target} is not published over TCP in `ingress` mode"
            );
            r.log.error_with_help(
                item.at,
                message,
                "list container ports that are published, such as 25 for `ports: [\"25:25\"]`",
            );
        }
    }
    proxy_protocol_ports
}

/// Parses `[[HOST_IP:][PUBLISHED]:]TARGET[/PROTOCOL]`, with ports or ranges.
fn parse_short(r: &mut Reader<'_>, text: &str, at: Location) -> Option<PortRange> {
    let refuse = |r: &mut Reader<'_>, reason: &str, help: &str| {
        r.log.error_with_help(at, format!("`ports`: `{}`: {reason}", sanitize(text)), help);
        None
    };
    let (rest, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let Ok(protocol) = parse_protocol(protocol) else {
        return refuse(r, "the protocol must be `tcp` or `udp`", "write `8080:80/tcp`");
    };
    let (front, target) = rest.rsplit_once(':').unwrap_or(("", rest));
    let (ip, published) = match front.rsplit_once(':') {
        // `${BIND:-}:443:443` results in an empty address, which means all addresses.
        Some((ip, published)) => {
            (Some(ip.trim_matches(['[', ']'])).filter(|ip| !ip.is_empty()), published)
        }
        None => (None, front),
    };
    let host_ip = match ip.map(str::parse::<IpAddr>) {
        Some(Err(_)) => {
            return refuse(
                r,
                "the part before the ports is not an IP address",
                "write `127.0.0.1:8080:80`",
            );
        }
        Some(Ok(ip)) => Some(ip),
        None => None,
    };
    let (Ok(published), Ok(target)) = (parse_published(published), parse_range(target)) else {
        return refuse(r, "ports must be numbers from 1 to 65535", "write `8080:80`");
    };
    Some(PortRange { host_ip, published, target, protocol, mode: PortMode::Ingress })
}

fn parse_protocol(text: &str) -> Result<Protocol, String> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" | "" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        _ => Err("`tcp` or `udp`".to_owned()),
    }
}

/// Parses the published ports. Returns `None` if the cluster is to choose them.
fn parse_published(text: &str) -> Result<Option<(u16, u16)>, String> {
    if matches!(text, "" | "0") { Ok(None) } else { parse_range(text).map(Some) }
}

fn parse_range(text: &str) -> Result<(u16, u16), String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = (scalar::port(first)?, scalar::port(last)?);
    if range.0 <= range.1 {
        Ok(range)
    } else {
        Err("a range whose end is not below its start".to_owned())
    }
}

fn read_long(r: &mut Reader<'_>, node: &Node) -> Option<PortRange> {
    let inner = r.fields(node, "ports", Section::Port);
    let ip = |text: &str| text.parse::<IpAddr>().map_err(|_| "an IP address".to_owned());
    let host_ip = r.non_empty(&inner, "host_ip", ip);
    let protocol = r.value(&inner, "protocol", parse_protocol).unwrap_or_default();
    let modes = [("ingress", PortMode::Ingress), ("host", PortMode::Host)];
    let mode = r.one_of_words(&inner, "mode", &modes).unwrap_or(PortMode::Ingress);
    if inner.get("target").is_none() {
        r.log.error(node.at, "`ports` needs a `target`, the container port");
        return None;
    }
    let target = r.value(&inner, "target", scalar::port)?;
    let published = r.value(&inner, "published", parse_published).flatten();
    Some(PortRange { host_ip, published, target: (target, target), protocol, mode })
}

/// Expands the ranges of an entry into single ports.
fn expand_range(r: &mut Reader<'_>, entry: &PortRange, at: Location) -> Vec<Port> {
    let target = entry.target;
    let length = target.1 - target.0;
    match entry.published {
        None => r.report_emulated(
            at,
            "ports",
            "the cluster chooses a free port and keeps it; `clusterctl ps` shows it",
        ),
        Some((first, last)) if last - first == length => {}
        Some((first, _)) if length == 0 => {
            r.report_emulated(
                at,
                "ports",
                &format!("all replicas share port {first}, the first of the range"),
            );
        }
        Some(_) => {
            let help = "write one entry per port, or two ranges of the same length";
            r.log.error_with_help(at, "`ports`: the ranges have different lengths", help);
            return Vec::new();
        }
    }
    if length >= MAX_PORT_RANGE {
        r.log.error(at, format!("`ports`: the range has more than {MAX_PORT_RANGE} ports"));
        return Vec::new();
    }
    let one = |i| Port {
        published: entry.published.map_or(Port::UNASSIGNED, |(first, _)| first + i),
        target: target.0 + i,
        protocol: entry.protocol,
        mode: entry.mode,
        host_ip: entry.host_ip,
    };
    (0..=length).map(one).collect()
}

impl UsedPorts {
    /// Adds a port. Returns false and logs an error if the port is reserved or in use.
    fn add(
        &mut self,
        r: &mut Reader<'_>,
        port: Port,
        publisher: &Rc<Publisher>,
        at: Location,
    ) -> bool {
        if port.is_unassigned() {
            return true;
        }
        let (number, service) = (port.published, &publisher.service);
        if RESERVED_PORTS.contains(&number) {
            let message = format!("port {number} is reserved for the host or the cluster");
            r.refuse_value(at, "ports", &message, "publish another port");
            return false;
        }
        let publishers = self.0.entry((number, port.protocol)).or_default();
        let conflict =
            publishers.iter().find(|(p, other)| conflicts((p, other), (&port, publisher)));
        match conflict.map(|(_, other)| &other.service) {
            Some(other) if other == service => {
                r.log.error(at, format!("port {number} is published twice by service `{service}`"));
                false
            }
            Some(other) => {
                r.log.error(
                    at,
                    format!("port {number} is published by both `{other}` and `{service}`"),
                );
                false
            }
            None => {
                publishers.push((port, Rc::clone(publisher)));
                true
            }
        }
    }
}

/// Whether two ports with the same number conflict. A service may publish a port on several addresses.
fn conflicts((a, first): (&Port, &Publisher), (b, second): (&Port, &Publisher)) -> bool {
    if first.service != second.service {
        return !a.is_on_other_nodes(&first.placement, b, &second.placement);
    }
    let any = |p: &Port| p.host_ip.is_none_or(|ip| ip.is_unspecified());
    any(a) || any(b) || a.host_ip == b.host_ip
}
