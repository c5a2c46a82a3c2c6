//! Published ports of a deploy: chooses those that it leaves open, and refuses conflicts.

use crate::feature_level::FLEXIBLE_PORTS;
use crate::limits::{ASSIGNED_PORTS, RESERVED_PORTS};
use crate::{Deploy, Port, Protocol, Refusal, ServiceSpec, State};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl State {
    /// Returns the deploy with a number for each unassigned port. A service keeps the port of its previous release,
    /// unless the deploy names that port itself.
    pub(super) fn assign_ports<'d>(&self, deploy: &'d Deploy) -> Result<Cow<'d, Deploy>, Refusal> {
        let requested = || deploy.spec.services.values().flat_map(|spec| &spec.ports);
        if !requested().any(Port::is_unassigned) {
            return Ok(Cow::Borrowed(deploy));
        }
        let mut claimed: BTreeSet<_> = requested().map(|p| (p.published, p.protocol)).collect();
        // Earlier generations count too: they may still run, or return with a rollback.
        let specs = self.services.values().flat_map(|service| service.specs.values());
        let published = specs.flat_map(|spec| &spec.ports).chain(requested()).map(|p| p.published);
        let busy = self.nodes.values().flat_map(|node| node.info.busy_ports.iter().copied());
        let used: BTreeSet<u16> = published.chain(busy).collect();
        let mut free = ASSIGNED_PORTS.filter(|port| !used.contains(port));
        let mut assigned = deploy.clone();
        for (name, spec) in &mut assigned.spec.services {
            let previous =
                self.service(&deploy.spec.name, name).map_or(&[][..], |s| &s.spec().ports);
            for port in Arc::make_mut(spec).ports.iter_mut().filter(|p| p.is_unassigned()) {
                let kept = previous.iter().find(|p| {
                    Port { published: Port::UNASSIGNED, ..**p } == *port
                        && ASSIGNED_PORTS.contains(&p.published)
                        && !claimed.contains(&(p.published, p.protocol))
                });
                port.published =
                    kept.map(|p| p.published).or_else(|| free.next()).ok_or_else(|| {
                        let what = "ports that the cluster chooses".to_owned();
                        Refusal::LimitExceeded { what, limit: ASSIGNED_PORTS.len() as u64 }
                    })?;
                claimed.insert((port.published, port.protocol));
            }
        }
        Ok(Cow::Owned(assigned))
    }

    /// Refuses a published port that is reserved or belongs to another service of the cluster.
    pub(super) fn check_ports(&self, deploy: &Deploy) -> Result<(), Refusal> {
        let others =
            self.services.values().filter(|s| !s.removing && s.project != deploy.spec.name);
        let others = others.map(|service| (service.full_name(), &**service.spec(), false));
        let own = deploy.spec.services.iter();
        let own = own.map(|(name, spec)| (format!("{}/{name}", deploy.spec.name), &**spec, true));
        let mut taken: BTreeMap<(u16, Protocol), Vec<_>> = BTreeMap::new();
        for (name, spec, is_own) in others.chain(own) {
            let checked: BTreeSet<&Port> = spec.ports.iter().filter(|_| is_own).collect();
            for port in checked {
                if RESERVED_PORTS.contains(&port.published) {
                    return Err(Refusal::PortReserved { port: port.published, wanted_by: name });
                }
                let mut publishers =
                    taken.get(&(port.published, port.protocol)).into_iter().flatten();
                let conflict = publishers.find(|(_, other, p): &&(String, &ServiceSpec, &Port)| {
                    self.ports_conflict((spec, port), (other, p))
                });
                if let Some((taken_by, ..)) = conflict {
                    let (port, taken_by) = (port.published, taken_by.clone());
                    return Err(Refusal::PortTaken { port, wanted_by: name, taken_by });
                }
            }
            for port in &spec.ports {
                taken.entry((port.published, port.protocol)).or_default().push((
                    name.clone(),
                    spec,
                    port,
                ));
            }
        }
        Ok(())
    }

    /// Whether two services cannot publish these ports at the same time.
    pub(crate) fn ports_conflict(
        &self,
        (spec, port): (&ServiceSpec, &Port),
        (other_spec, other): (&ServiceSpec, &Port),
    ) -> bool {
        (port.published, port.protocol) == (other.published, other.protocol)
            && !(self.feature_level >= FLEXIBLE_PORTS
                && port.is_on_other_nodes(&spec.placement, other, &other_spec.placement))
    }
}
