//! Reads the combined tree of a project: its top-level resources and its services, and then everything that
//! concerns several services: dependencies, port conflicts, and references.

pub(crate) mod bundles;
pub(crate) mod completion;
pub(crate) mod dependency_checks;
pub(crate) mod name;
pub(crate) mod pre_start_jobs;
pub(crate) mod profiles;
pub(crate) mod references;

use crate::keys::Section;
use crate::limits::MAX_SERVICES_PER_PROJECT;
use crate::reader::{Fields, Reader};
use crate::resources::{Declarations, contents, networks, volumes};
use crate::service;
use crate::yaml::tree::{Entry, Node};
use model::{ProjectName, ProjectSpec, ServiceName, ServiceSpec};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Reads the combined tree of a project. The result is valid only if no error was logged.
pub(crate) fn read_project(r: &mut Reader<'_>, root: &Node, name: ProjectName) -> ProjectSpec {
    r.section_path = String::new();
    r.project = name.to_string();
    let top = r.fields(root, "the file", Section::Top);
    r.refuse_in_canonical(&top, &["include"]);
    let mut volumes = volumes::read_volumes(r, &top);
    let networks = networks::read_networks(r, &top);
    let contents = contents::read_declarations(r, &top);
    read_models(r, &top);
    let declarations =
        Declarations { networks, volumes: volumes.keys().cloned().collect(), contents };
    let services = services(r, &top, root, &declarations);
    let mut contents = contents::load_used_contents(r, declarations.contents);
    contents.extend(bundles::sources(&services));
    bundles::declare_volumes(r, &services, &mut volumes);
    let networks = networks::used_networks(declarations.networks, &services);
    ProjectSpec { name, services, volumes, contents, networks, source: String::new() }
}

/// Reads all services and returns the enabled ones. Disabled services are read for the key report.
fn services(
    r: &mut Reader<'_>,
    top: &Fields<'_>,
    root: &Node,
    declarations: &Declarations,
) -> BTreeMap<ServiceName, Arc<ServiceSpec>> {
    let entries = top.get("services").map_or(&[][..], |node| r.map_entries(node, "services"));
    let entries: Vec<&Entry> = entries.iter().filter(|e| !is_extension(e)).collect();
    if entries.is_empty() {
        let at = top.at("services").unwrap_or(root.at);
        r.log.error_with_help(
            at,
            "the project has no services",
            "define at least one service under `services:`",
        );
    }
    if entries.len() > MAX_SERVICES_PER_PROJECT {
        let max = MAX_SERVICES_PER_PROJECT;
        r.log.error(root.at, format!("the project has {} services (maximum {max})", entries.len()));
        return BTreeMap::new();
    }
    profiles::select_services(r, &entries);
    scan_services(r, &entries);
    let mut services: BTreeMap<ServiceName, ServiceSpec> = BTreeMap::new();
    let (mut links, mut restart_locations) = (Vec::new(), BTreeMap::new());
    let mut service_locations = BTreeMap::new();
    let mut used_endpoints = service::UsedEndpoints::default();
    for entry in entries {
        r.service_disabled = r.enabled_services.get(&entry.key) == Some(&false);
        // A canonical document cannot have profiles, and that error must not be lost.
        r.log.set_muted(r.service_disabled && r.options.deployer.is_some());
        let name = match entry.key.parse::<ServiceName>() {
            Ok(name) => name,
            Err(e) => {
                r.log.error(entry.at, e.to_string());
                continue;
            }
        };
        let endpoints = if r.service_disabled {
            &mut service::UsedEndpoints::default()
        } else {
            &mut used_endpoints
        };
        let service = service::read_service(r, &name, entry, declarations, endpoints);
        if !r.service_disabled {
            links.extend(service.links);
            restart_locations.extend(service.restart_location.map(|at| (name.clone(), at)));
            service_locations.insert(name.clone(), entry.at);
            services.insert(name, service.spec);
        }
    }
    r.service_disabled = false;
    r.log.set_muted(false);
    dependency_checks::check_cycles(r);
    dependency_checks::check_replica_counts(r, &services);
    service::schedule::check_dependents(r, &services, &service_locations);
    completion::set_restart_conditions(r, &mut services, &restart_locations);
    add_link_aliases(&mut services, links);
    networks::check_unique_addresses(r, &services, &service_locations);
    bundles::add_bundles(r, &mut services);
    references::detect_references(&mut services);
    pre_start_jobs::add_jobs(r, &mut services, &service_locations);
    services.into_iter().map(|(name, spec)| (name, Arc::new(spec))).collect()
}

/// Whether an entry under `services` is an extension. A name such as `x-ui` can also name a service.
fn is_extension(entry: &Entry) -> bool {
    entry.key.starts_with("x-") && entry.node.entry("image").or(entry.node.entry("build")).is_none()
}

/// Records what each service needs to know about the others before they are read.
fn scan_services(r: &mut Reader<'_>, entries: &[&Entry]) {
    for entry in entries {
        if r.enabled_services.get(&entry.key) != Some(&true) {
            continue;
        }
        if let Some(name) = entry.node.entry("container_name").and_then(Node::scalar) {
            r.container_names.insert(name.to_owned(), entry.key.clone());
        }
        r.has_own_proxy |= service::ports::publishes_http_port(&entry.node);
    }
}

/// Adds the aliases of `links` to the linked services. If a linked service shares the network of another
/// service (`network_mode: service:...`), that other service gets the alias.
fn add_link_aliases(
    services: &mut BTreeMap<ServiceName, ServiceSpec>,
    links: Vec<(String, String)>,
) {
    for (service, alias) in links {
        let Some(service) = dependency_checks::network_owner(services, &service) else { continue };
        let target = services.iter_mut().find(|(name, _)| **name == service);
        let Some((_, spec)) =
            target.filter(|(_, s)| s.container.engine_options.network_mode.is_none())
        else {
            continue;
        };
        spec.add_alias(&alias);
    }
}

fn read_models(r: &mut Reader<'_>, top: &Fields<'_>) {
    let Some(node) = top.get("models") else { return };
    for entry in r.map_entries(node, "models").iter().filter(|e| !e.key.starts_with("x-")) {
        r.section_path = format!("models.{}", entry.key);
        let fields = r.fields(&entry.node, "models", Section::Model);
        r.text(&fields, "model");
    }
}
