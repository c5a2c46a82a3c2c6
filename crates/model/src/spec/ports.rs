//! Published ports of a service.

use crate::{Constraint, Placement};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// A published port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    /// Port on the host. [`Port::UNASSIGNED`] occurs only in a deploy that has not been applied yet.
    pub published: u16,
    /// Port in the container.
    pub target: u16,
    /// Transport.
    pub protocol: Protocol,
    /// On every node, or on the replica's node only.
    pub mode: PortMode,
    /// Address on which hosts listen; all addresses if `None`.
    pub host_ip: Option<IpAddr>,
}

impl Port {
    /// The value of `published` that lets the cluster choose a port.
    pub const UNASSIGNED: u16 = 0;

    /// Whether the cluster still has to choose the published port.
    pub fn is_unassigned(&self) -> bool {
        self.published == Self::UNASSIGNED
    }

    /// Whether this port and a port of another service are never open on the same node: both are in host mode, and
    /// no node satisfies the constraints of both services.
    pub fn is_on_other_nodes(
        &self,
        placement: &Placement,
        other: &Self,
        other_placement: &Placement,
    ) -> bool {
        let contradicts = |a: &Constraint| {
            other_placement.constraints.iter().filter(|b| b.key == a.key).any(|b| {
                match (a.equal, b.equal) {
                    (true, true) => !a.value.eq_ignore_ascii_case(&b.value),
                    (false, false) => false,
                    _ => a.value == b.value,
                }
            })
        };
        !self.is_ingress() && !other.is_ingress() && placement.constraints.iter().any(contradicts)
    }

    /// Whether every node accepts connections on it.
    pub fn is_ingress(&self) -> bool {
        self.mode == PortMode::Ingress
    }
}

/// Transport of a published port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Protocol {
    /// TCP
    #[default]
    Tcp,
    /// UDP
    Udp,
}

/// Nodes on which a published port accepts connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PortMode {
    /// Every node; its edge forwards connections to a replica.
    #[default]
    Ingress,
    /// Only the replica's node.
    Host,
}
