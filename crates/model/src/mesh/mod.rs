//! The mesh: a container network that spans the hosts. This module divides its address pool and defines what
//! a node needs to know about the network.
//!
//! The lower three quarters of the pool are divided into *subnets*: one per node for each set of networks
//! that services of a project use. The upper quarter provides *virtual addresses*: one per service, shared by
//! all its replicas.

mod discovery;
mod key;
mod summary;

pub(crate) use discovery::Networks;
pub use key::*;
pub use summary::*;

use crate::limits::ENCRYPTED_MESH_MTU;
use crate::{NetworkKey, NodeId, ProjectName, ServiceName, Slot, TaskId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;
use std::sync::Arc;

/// Prefix length of a subnet. It holds more containers than a node may run
/// ([`crate::limits::MAX_TASKS_PER_NODE`]).
pub const SUBNET_PREFIX: u8 = 23;
/// Allowed prefix lengths of the pool.
pub const POOL_PREFIXES: std::ops::RangeInclusive<u8> = 8..=16;
/// Addresses at the start of a subnet that no container receives: the network address and the gateway.
const RESERVED: u32 = 2;

/// An IPv4 address range in CIDR notation, such as `10.128.0.0/10`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Subnet {
    first: Ipv4Addr,
    prefix: u8,
}

impl Subnet {
    /// The range with this prefix length (at most 32) that contains `address`.
    pub fn containing(address: Ipv4Addr, prefix: u8) -> Self {
        let prefix = prefix.min(32);
        let mask = u32::MAX.checked_shl(32 - u32::from(prefix)).unwrap_or(0);
        Self { first: Ipv4Addr::from_bits(address.to_bits() & mask), prefix }
    }

    /// Number of addresses.
    pub fn size(self) -> u64 {
        1 << (32 - self.prefix)
    }

    /// The address at a position, or the last one if the range is smaller.
    pub fn nth(self, position: u32) -> Ipv4Addr {
        let last = (self.size() - 1) as u32;
        Ipv4Addr::from_bits(self.first.to_bits() + position.min(last))
    }

    /// Position of an address in the range; `None` if it lies outside.
    pub fn position(self, address: Ipv4Addr) -> Option<u32> {
        self.contains(address).then(|| address.to_bits() - self.first.to_bits())
    }

    /// Whether an address lies in the range.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        Self::containing(address, self.prefix) == self
    }

    /// Whether two ranges have an address in common.
    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other.first) || other.contains(self.first)
    }

    /// Prefix length.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// In a node's subnet: the node's own address, which is the containers' gateway and DNS server.
    pub fn gateway(self) -> Ipv4Addr {
        self.nth(1)
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix)
    }
}

/// Text that is not an IPv4 range in CIDR notation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidSubnet(String);

impl fmt::Display for InvalidSubnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: String = self.0.chars().take(40).flat_map(char::escape_default).collect();
        write!(f, "\"{shown}\" is not an IPv4 range in CIDR notation, such as 10.128.0.0/10")
    }
}

impl std::error::Error for InvalidSubnet {}

impl FromStr for Subnet {
    type Err = InvalidSubnet;

    fn from_str(text: &str) -> Result<Self, InvalidSubnet> {
        let read = || {
            let (address, prefix) = text.split_once('/')?;
            let (address, prefix) = (address.parse().ok()?, prefix.parse().ok()?);
            let subnet = Self::containing(address, prefix);
            (subnet.first == address && subnet.prefix == prefix).then_some(subnet)
        };
        read().ok_or_else(|| InvalidSubnet(text.to_owned()))
    }
}

impl TryFrom<String> for Subnet {
    type Error = InvalidSubnet;

    fn try_from(text: String) -> Result<Self, InvalidSubnet> {
        text.parse()
    }
}

impl From<Subnet> for String {
    fn from(subnet: Subnet) -> Self {
        subnet.to_string()
    }
}

/// How packets between containers travel from host to host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MeshTransport {
    /// Unencrypted, by routes through the hosts' own network, which must be trusted.
    Direct,
    /// Encrypted between hosts, with the `WireGuard` protocol.
    Encrypted,
}

impl MeshTransport {
    /// MTU of the connections between hosts, if it is known. Containers get the same MTU, which avoids
    /// fragmentation.
    pub fn mtu(self) -> Option<u32> {
        match self {
            Self::Direct => None,
            Self::Encrypted => Some(ENCRYPTED_MESH_MTU.into()),
        }
    }
}

impl fmt::Display for MeshTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Direct => "direct",
            Self::Encrypted => "encrypted",
        })
    }
}

/// Address pool and transport of the mesh, chosen when the cluster is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mesh {
    /// The address pool.
    pub pool: Subnet,
    /// How packets travel between hosts.
    #[serde(rename = "carrier")]
    pub transport: MeshTransport,
}

impl Mesh {
    /// Number of subnets in the pool.
    pub fn subnet_count(&self) -> u32 {
        ((self.pool.size() / 4 * 3) >> (32 - SUBNET_PREFIX)) as u32
    }

    /// The subnet with a number below [`Mesh::subnet_count`].
    pub fn subnet(&self, number: u32) -> Subnet {
        Subnet::containing(self.pool.nth(number << (32 - SUBNET_PREFIX)), SUBNET_PREFIX)
    }

    /// Number of a subnet.
    pub fn subnet_number(&self, subnet: Subnet) -> u32 {
        self.pool.position(subnet.first).unwrap_or(0) >> (32 - SUBNET_PREFIX)
    }

    /// Number of virtual addresses in the pool.
    pub fn virtual_address_count(&self) -> u32 {
        (self.pool.size() / 4) as u32
    }

    /// The virtual address with a number below [`Mesh::virtual_address_count`].
    pub fn virtual_address(&self, number: u32) -> Ipv4Addr {
        self.pool.nth((self.pool.size() / 4 * 3) as u32 + number)
    }
}

/// Finds a free container address in a subnet. The search starts after `last`, the address assigned most
/// recently, so a released address is reused as late as possible.
pub(crate) fn free_address(
    subnet: Subnet,
    last: Option<Ipv4Addr>,
    held: &BTreeSet<Ipv4Addr>,
) -> Option<Ipv4Addr> {
    // The last address of a subnet is its broadcast address.
    let count = subnet.size() as u32 - RESERVED - 1;
    let from = last.and_then(|a| subnet.position(a)).map_or(0, |p| p.saturating_sub(RESERVED) + 1);
    let at = |step: u32| subnet.nth(RESERVED + (from + step) % count);
    (0..count).map(at).find(|address| !held.contains(address))
}

/// A set of networks. Containers of one project that are on exactly these networks share subnets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NetworkSet {
    /// The project of the containers.
    pub project: ProjectName,
    /// The networks, which may include networks of other projects.
    pub networks: BTreeSet<NetworkKey>,
}

/// A task's address and subnet on the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachment {
    /// Subnet of its set of networks on its node.
    pub subnet: Subnet,
    /// Number of the subnet in the pool, from which the bridge's name is derived.
    #[serde(rename = "number")]
    pub subnet_number: u32,
    /// The address of the task.
    pub address: Ipv4Addr,
    /// The task is on a network other than its project's default network. Missing in views from releases
    /// without custom networks.
    #[serde(default)]
    #[serde(rename = "apart")]
    pub on_custom_networks: bool,
    /// MTU in bytes; by default, that of the connection between hosts.
    #[serde(default)]
    pub mtu: Option<u32>,
}

/// The mesh, as one node needs to know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshView {
    /// Address pool and transport.
    pub mesh: Mesh,
    /// One entry for each set of networks that has a subnet on this node.
    pub networks: Vec<Arc<NetworkView>>,
}

/// A set of networks: its subnets, and everything that its containers can reach.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkView {
    /// The project.
    pub project: ProjectName,
    /// The set's subnets, by node.
    pub subnets: BTreeMap<NodeId, Subnet>,
    /// Services that its containers can find by name.
    pub services: Vec<ServiceEndpoints>,
    /// The networks. This field and all that follow are missing in views from releases without custom
    /// networks.
    #[serde(default)]
    pub networks: BTreeSet<NetworkKey>,
    /// Subnets of other sets that have a network in common with this one.
    #[serde(default)]
    #[serde(rename = "others")]
    pub connected_subnets: BTreeSet<(NodeId, Subnet)>,
    /// All its networks are internal: containers have no route to addresses outside the cluster, and external
    /// names are not resolved.
    #[serde(default)]
    pub internal: bool,
}

impl NetworkView {
    /// All subnets that its containers can reach, including its own.
    pub fn reachable_subnets(&self) -> impl Iterator<Item = (NodeId, Subnet)> + '_ {
        let own = self.subnets.iter().map(|(node, subnet)| (*node, *subnet));
        own.chain(self.connected_subnets.iter().copied())
    }
}

/// A service as its clients on a network see it: names, addresses and replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceEndpoints {
    /// Its name.
    pub name: ServiceName,
    /// Additional DNS names.
    pub aliases: BTreeSet<String>,
    /// Its virtual address; `None` if DNS returns the addresses of the replicas.
    #[serde(rename = "address")]
    pub virtual_address: Option<Ipv4Addr>,
    /// Replicas that accept connections.
    pub replicas: Vec<ReplicaEndpoint>,
    /// Addresses of replicas that are stopping. Their open connections may continue.
    #[serde(default)]
    #[serde(rename = "leaving")]
    pub draining: BTreeSet<Ipv4Addr>,
    /// Additional virtual addresses, chosen in the Compose file.
    #[serde(default)]
    #[serde(rename = "fixed")]
    pub fixed_addresses: BTreeSet<Ipv4Addr>,
    /// Connections to a virtual address prefer a replica on the client's node.
    #[serde(default)]
    pub prefer_local: bool,
    /// The service belongs to another project. If a name occurs twice, the project's own service has
    /// precedence.
    #[serde(default)]
    #[serde(rename = "foreign")]
    pub other_project: bool,
}

impl ServiceEndpoints {
    /// All virtual addresses.
    pub fn virtual_addresses(&self) -> impl Iterator<Item = Ipv4Addr> + '_ {
        self.virtual_address.into_iter().chain(self.fixed_addresses.iter().copied())
    }

    /// Replicas among which connections from `node` to a virtual address are distributed.
    pub fn replicas_for(&self, node: NodeId) -> Vec<&ReplicaEndpoint> {
        let here: Vec<_> = self.replicas.iter().filter(|r| r.node == node).collect();
        if self.prefer_local && !here.is_empty() { here } else { self.replicas.iter().collect() }
    }
}

/// A replica that accepts connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaEndpoint {
    /// The task.
    pub task: TaskId,
    /// Which replica of the service.
    pub slot: Slot,
    /// Its node.
    pub node: NodeId,
    /// Its address.
    pub address: Ipv4Addr,
}

/// Name of the bridge interface of a subnet.
pub fn bridge_name(number: u32) -> String {
    format!("cl-{number}")
}
