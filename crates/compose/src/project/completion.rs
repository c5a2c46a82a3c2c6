//! Services that are expected to run to completion: other services wait for them to finish, or use their
//! mounts.
//!
//! By default these services are restarted only after a failure, so that every exit with code 0 counts as
//! completed, also if the node did not witness it.

use crate::diagnostics::Location;
use crate::reader::Reader;
use model::{DependencyCondition, RestartCondition, ServiceName, ServiceSpec, SharedResource};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the services that others expect to complete, or whose mounts others use.
fn run_to_completion(services: &BTreeMap<ServiceName, ServiceSpec>) -> BTreeSet<ServiceName> {
    let specs = || services.values();
    let files = specs().flat_map(|s| &s.shares_with);
    let files =
        files.filter(|s| matches!(s.resource, SharedResource::Volumes { .. })).map(|s| &s.service);
    awaited_services(specs()).chain(files).cloned().collect()
}

/// Returns the services that others wait for with `service_completed_successfully`.
fn awaited_services<'s>(
    specs: impl Iterator<Item = &'s ServiceSpec>,
) -> impl Iterator<Item = &'s ServiceName> {
    let all = specs.flat_map(|s| &s.depends_on);
    all.filter(|d| d.condition == DependencyCondition::Completed).map(|d| &d.service)
}

/// Restarts these services only on failure, unless the file sets a restart policy. `explicit` has the
/// location of each explicit policy.
pub(crate) fn set_restart_conditions(
    r: &mut Reader<'_>,
    services: &mut BTreeMap<ServiceName, ServiceSpec>,
    explicit: &BTreeMap<ServiceName, Location>,
) {
    let awaited: BTreeSet<ServiceName> = awaited_services(services.values()).cloned().collect();
    for name in run_to_completion(services) {
        let Some(spec) = services.get_mut(&name) else { continue };
        match explicit.get(&name) {
            None => spec.restart.condition = RestartCondition::OnFailure,
            Some(at)
                if awaited.contains(&name) && spec.restart_condition() == RestartCondition::Any =>
            {
                let message = format!(
                    "other services wait for `{name}` to complete, but its restart policy always restarts it"
                );
                r.log.warn(*at, message);
            }
            Some(_) => {}
        }
    }
}
