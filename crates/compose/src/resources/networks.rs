//! Top-level `networks`.

use crate::diagnostics::Location;
use crate::keys::Section;
use crate::reader::{Fields, Reader, single_line_text};
use crate::resources::external;
use crate::yaml::scalar::integer;
use crate::yaml::tree::Node;
use model::{DEFAULT_NETWORK, NetworkSpec, NodeName, ServiceName, ServiceSpec, Subnet, VolumeName};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Driver option of the engine for the MTU, in bytes.
pub(crate) const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// Bounds of the MTU: every host must accept packets of 576 bytes (RFC 791), and the length field holds at
/// most 65535.
const MIN_MTU: i64 = 576;
const MAX_MTU: i64 = 65_535;

/// A network that the file declares.
#[derive(Default)]
pub(crate) struct DeclaredNetwork {
    /// What of it reaches the cluster.
    pub(crate) spec: NetworkSpec,
    /// Address ranges from `ipam`, to which `ipv4_address` is held.
    pub(crate) subnets: Vec<Subnet>,
}

/// Returns all declared networks, and the default one.
pub(crate) fn read_networks(
    r: &mut Reader<'_>,
    top: &Fields<'_>,
) -> BTreeMap<String, DeclaredNetwork> {
    let mut all: BTreeMap<String, DeclaredNetwork> =
        [(DEFAULT_NETWORK.to_owned(), DeclaredNetwork::default())].into();
    let Some(node) = top.get("networks") else { return all };
    for entry in r.map_entries(node, "networks") {
        // Network names follow the rule for volume names; the error says "network name".
        match entry.key.parse::<VolumeName>() {
            Ok(_) => {
                let network = network(r, &entry.node, &entry.key);
                all.insert(entry.key.clone(), network);
            }
            Err(e) => {
                r.log.error(entry.at, e.to_string().replacen("volume name", "network name", 1));
            }
        }
    }
    all
}

fn network(r: &mut Reader<'_>, node: &Node, key: &str) -> DeclaredNetwork {
    r.section_path = format!("networks.{key}");
    let fields = r.fields(node, "networks", Section::Network);
    let (external, old_name) = external(r, &fields);
    let named = r.non_empty(&fields, "name", |text| {
        let name = single_line_text(text)?;
        // Network names in the engine follow the same rule as node names here.
        name.parse::<NodeName>().map_err(|_| "a name of letters, digits, `_`, `.` and `-`")?;
        Ok(name)
    });
    r.text(&fields, "driver");
    for key in ["enable_ipv4", "enable_ipv6"] {
        r.boolean(&fields, key);
    }
    if let Some(node) = fields.get("labels") {
        r.labels(node, "labels");
    }
    let internal = r.boolean(&fields, "internal").unwrap_or(false);
    let attachable = r.boolean(&fields, "attachable").unwrap_or(false);
    let mtu = mtu(r, &fields);
    let spec = if external {
        NetworkSpec { external, name: named.or(old_name), ..NetworkSpec::default() }
    } else {
        NetworkSpec { internal, attachable, external, name: named, mtu }
    };
    DeclaredNetwork { spec, subnets: subnets(r, &fields) }
}

fn mtu(r: &mut Reader<'_>, fields: &Fields<'_>) -> Option<u32> {
    let node = fields.get("driver_opts")?;
    let options = r.labels(node, "driver_opts");
    let text = options.get(MTU_OPTION)?;
    match integer::<u32>(MIN_MTU, MAX_MTU)(text) {
        Ok(mtu) => Some(mtu),
        Err(expected) => {
            r.log.error(node.at, format!("`{MTU_OPTION}`: expected {expected}"));
            None
        }
    }
}

fn subnets(r: &mut Reader<'_>, fields: &Fields<'_>) -> Vec<Subnet> {
    let mut subnets = Vec::new();
    let Some(node) = fields.get("ipam") else { return subnets };
    let ipam = r.fields(node, "ipam", Section::Ipam);
    r.text(&ipam, "driver");
    let Some(list) = ipam.get("config") else { return subnets };
    for item in r.items(list, "config", false) {
        let pool = r.fields(item, "config", Section::IpamPool);
        for key in ["ip_range", "gateway"] {
            r.non_empty(&pool, key, check_address);
        }
        let subnet =
            r.non_empty(&pool, "subnet", |text| check_address(text).map(|()| text.to_owned()));
        subnets.extend(subnet.and_then(|text| text.parse::<Subnet>().ok()));
    }
    subnets
}

/// Checks an address or a subnet such as `172.16.238.0/24`.
fn check_address(text: &str) -> Result<(), String> {
    let (ip, bits) = text.split_once('/').unwrap_or((text, "0"));
    match (ip.parse::<std::net::IpAddr>(), bits.parse::<u8>()) {
        (Ok(ip), Ok(bits)) if bits <= if ip.is_ipv4() { 32 } else { 128 } => Ok(()),
        _ => Err("an IP address or a subnet such as `172.16.238.0/24`".to_owned()),
    }
}

/// Returns the networks that services use and that differ from the defaults.
pub(crate) fn used_networks(
    declared: BTreeMap<String, DeclaredNetwork>,
    services: &BTreeMap<ServiceName, std::sync::Arc<ServiceSpec>>,
) -> BTreeMap<String, NetworkSpec> {
    let used = declared.into_iter().filter(|(name, network)| {
        let on = |s: &std::sync::Arc<ServiceSpec>| s.networks.contains(name);
        network.spec != NetworkSpec::default() && services.values().any(on)
    });
    used.map(|(name, network)| (name, network.spec)).collect()
}

/// Logs an error for each address that several services of a network request.
pub(crate) fn check_unique_addresses(
    r: &mut Reader<'_>,
    services: &BTreeMap<ServiceName, ServiceSpec>,
    service_locations: &BTreeMap<ServiceName, Location>,
) {
    let mut used_addresses: BTreeMap<(&str, Ipv4Addr), &ServiceName> = BTreeMap::new();
    for (name, spec) in services {
        for (network, joined) in &spec.networking.networks {
            let Some(address) = joined.fixed_address else { continue };
            if let Some(other) = used_addresses.insert((network, address), name) {
                let location =
                    service_locations.get(name).copied().unwrap_or(Location::whole_file(0));
                let message = format!(
                    "`ipv4_address` {address} on network `{network}` is already used by service `{other}`"
                );
                r.log.error_with_help(location, message, "change one of the addresses");
            }
        }
    }
}
