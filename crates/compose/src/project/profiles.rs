//! Profiles: selects the services to deploy. A service is enabled if it has no profiles or if one of them is
//! active.

use crate::diagnostics::{Location, sanitize};
use crate::reader::Reader;
use crate::yaml::tree::{Entry, Node};
use std::collections::BTreeSet;

/// Determines which services are enabled. Logs an error for a profile from `--profile` that no service has.
pub(crate) fn select_services(r: &mut Reader<'_>, entries: &[&Entry]) {
    let mut known_profiles: BTreeSet<String> = BTreeSet::new();
    let profiles = std::mem::take(&mut r.options.profiles);
    let active = profiles.active();
    for entry in entries {
        let service_profiles =
            entry.node.entry("profiles").map(|n| profile_names(r, n)).unwrap_or_default();
        let enabled = service_profiles.is_empty()
            || active.contains("*")
            || service_profiles.iter().any(|profile| active.contains(profile.as_str()));
        r.enabled_services.insert(entry.key.clone(), enabled);
        known_profiles.extend(service_profiles);
    }
    for requested in profiles.requested.iter().filter(|p| *p != "*" && !known_profiles.contains(*p))
    {
        let hint = crate::diagnostics::suggestion::hint(
            requested,
            known_profiles.iter().map(String::as_str),
        );
        r.log.error(
            Location::whole_file(0),
            format!("no service has the profile `{}`{hint}", sanitize(requested)),
        );
    }
}

fn profile_names(r: &mut Reader<'_>, node: &Node) -> Vec<String> {
    let items = r.items(node, "profiles", true);
    items.iter().filter_map(|item| r.scalar(item, "profiles", |name| Ok(name.to_owned()))).collect()
}
