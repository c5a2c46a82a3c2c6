//! Checks of a deployment against existing data: it must not separate a service from its volumes, ignore changed
//! options, start on an empty volume although one with data exists, or serve a copy that was given up.

use super::{Inventory, engine_name, is_plain, key_of};
use crate::admin::write::propose;
use crate::manager_driver::ManagerDriver;
use crate::node::NodeContext;
use api::v1::{self, found_volume::Owner};
use model::{
    Change, ChangeVolume, Command, MountSource, NodeId, ProjectSpec, State, VolumeAction,
    VolumeKey, VolumeName, VolumeSpec,
};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// An existing volume that the deployment takes over.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Adoption {
    pub(super) volume: VolumeKey,
    pub(super) node: NodeId,
    pub(super) engine_name: String,
    pub(super) owned: bool,
}

/// Checks the project's volumes. Returns those to take over, and adds a remark for each.
pub(crate) async fn check(
    node: &NodeContext,
    state: &State,
    spec: &ProjectSpec,
    remarks: &mut Vec<String>,
) -> Result<Vec<Adoption>, Status> {
    let has_volumes = !mounted_volumes(spec).is_empty();
    let inventory = if has_volumes {
        Inventory::collect(node, state, false).await
    } else {
        Inventory::default()
    };
    let adoptions = check_with(state, spec, &inventory).map_err(Status::failed_precondition)?;
    remarks.extend(adoptions.iter().map(|adoption| {
        let (name, node) = (&adoption.engine_name, state.node_name(adoption.node));
        format!("using the existing volume {name} on {node}")
    }));
    Ok(adoptions)
}

/// Records the volumes that a deployment takes over.
pub(crate) async fn adopt(manager: &ManagerDriver, adoptions: Vec<Adoption>) -> Result<(), Status> {
    for Adoption { volume, node, engine_name, owned } in adoptions {
        let action = VolumeAction::Adopt { node, engine_name, owned };
        let mut command = Command::ChangeVolume(ChangeVolume { volume: volume.clone(), action });
        if manager.log.state().unsupported_by_nodes(&command).is_some() {
            command = Command::Plan(vec![Change::AssignVolume { volume, node }]);
        }
        propose(manager, command, None).await?;
    }
    Ok(())
}

/// Returns the volumes to take over, or the message that refuses the deployment.
pub(super) fn check_with(
    state: &State,
    spec: &ProjectSpec,
    inventory: &Inventory,
) -> Result<Vec<Adoption>, String> {
    for (name, service) in &spec.services {
        let conflict = planner::home_conflict(state, &spec.name, name, service);
        // A service that cannot run already must not block deployments of the others.
        let deployed = state.service(&spec.name, name);
        let known =
            deployed.and_then(|s| planner::home_conflict(state, &spec.name, name, s.spec()));
        if let Some(conflict) = conflict.filter(|conflict| known.as_ref() != Some(conflict)) {
            return Err(format!(
                "{conflict}; change the Compose file so that the service can run where its data is"
            ));
        }
    }
    let mut adoptions = Vec::new();
    for (name, is_global) in mounted_volumes(spec) {
        let key = VolumeKey { project: spec.name.clone(), volume: name.clone() };
        check_adopted(state, &key, spec.volumes.get(name), inventory)?;
        let Some(wanted) = spec.volumes.get(name).filter(|volume| !volume.external) else {
            continue;
        };
        check_settings(state, &key, wanted, inventory)?;
        let was_global = state.services_mounting(&key).any(model::Service::is_global);
        if !is_global && !was_global && !state.volumes.contains_key(&key) && wanted.is_plain() {
            adoptions.extend(find_existing(state, &key, wanted, inventory)?);
        }
    }
    Ok(adoptions)
}

/// Returns the named volumes that services mount, and whether a global service is among them.
fn mounted_volumes(spec: &ProjectSpec) -> BTreeMap<&VolumeName, bool> {
    let mut volumes = BTreeMap::new();
    for service in spec.services.values() {
        for mount in &service.container.mounts {
            if let MountSource::Volume(name) = &mount.source {
                *volumes.entry(name).or_default() |= service.mode.is_global();
            }
        }
    }
    volumes
}

/// Refuses an adopted volume that a container outside the cluster has begun to use, or whose `name` has changed.
fn check_adopted(
    state: &State,
    key: &VolumeKey,
    wanted: Option<&VolumeSpec>,
    inventory: &Inventory,
) -> Result<(), String> {
    let record = state.volumes.get(key).filter(|volume| !volume.pending_deletion);
    let Some((volume, adopted)) = record.and_then(|volume| Some((volume, volume.adopted_name()?)))
    else {
        return Ok(());
    };
    let is_idle = state.services_mounting(key).next().is_none();
    if let Some(found) =
        inventory.current_copy(state, volume).filter(|found| is_idle && !found.used_by.is_empty())
    {
        return Err(in_use_message(state, volume.home, found));
    }
    let name = wanted.and_then(|spec| spec.name.as_deref()).filter(|name| *name != adopted);
    match name.filter(|name| {
        state.declared_volume(key).is_some_and(|old| old.name.as_deref() != Some(name))
    }) {
        Some(name) => Err(format!(
            "volume {key} was adopted as {adopted}, and the Compose file asks for {name}; give it another key under `volumes:`"
        )),
        None => Ok(()),
    }
}

fn in_use_message(state: &State, node: NodeId, found: &v1::FoundVolume) -> String {
    let (name, node, user) = (&found.engine_name, state.node_name(node), &found.used_by);
    format!(
        "volume {name} on {node} is in use by container {user}; stop it with `docker compose stop` on {node}, and deploy again to keep its data"
    )
}

/// Refuses a changed name, driver or options. An engine cannot change a volume, and would go on using the old one.
fn check_settings(
    state: &State,
    key: &VolumeKey,
    wanted: &VolumeSpec,
    inventory: &Inventory,
) -> Result<(), String> {
    let record = state.volumes.get(key);
    if record.is_some_and(|volume| volume.pending_deletion) {
        return Ok(());
    }
    let name = engine_name(key, Some(wanted));
    let refuse = |what: &str, old: String, new: String| {
        Err(format!(
            "volume {key} exists with {what} {old}, and the Compose file asks for {new}; a volume cannot be changed. \
             Give it another key under `volumes:` to create a new one, and delete the old one later with `clusterctl volume rm {key}`"
        ))
    };
    let declared = state.declared_volume(key).filter(|declared| !declared.external);
    let old_name = declared.map(|declared| engine_name(key, Some(declared)));
    let holds_data = record.is_some_and(|volume| volume.may_hold_data);
    let keeps_name = record.is_some_and(|volume| volume.adopted_name() == Some(&name));
    if let Some(old) = old_name.filter(|old| *old != name && holds_data && !keeps_name) {
        return refuse("the name", old, name);
    }
    let copies: Vec<&v1::FoundVolume> = match record {
        Some(volume) => inventory.current_copy(state, volume).into_iter().collect(),
        None => inventory
            .all()
            .map(|(_, found)| found)
            .filter(|found| found.engine_name == name)
            .collect(),
    };
    let mut existing: Vec<_> = copies.iter().map(|found| (&found.driver, &found.options)).collect();
    if record.is_some_and(|volume| !inventory.0.contains_key(&volume.home)) {
        existing.extend(declared.map(|declared| (&declared.driver, &declared.options)));
    }
    let differs = |(driver, options): &(&String, &BTreeMap<String, String>)| {
        driver_name(driver) != driver_name(&wanted.driver) || **options != wanted.options
    };
    match existing.into_iter().find(differs) {
        Some((driver, options)) => refuse(
            "the settings",
            settings(driver, options),
            settings(&wanted.driver, &wanted.options),
        ),
        None => Ok(()),
    }
}

/// The engine calls its default driver `local`, and adds a tag to the names of plugins.
fn driver_name(driver: &str) -> &str {
    if driver.is_empty() { "local" } else { driver.trim_end_matches(":latest") }
}

/// Formats a driver with its options, without credentials.
fn settings(driver: &str, options: &BTreeMap<String, String>) -> String {
    let is_secret = |key: &str| {
        ["pass", "secret", "token", "key"].iter().any(|word| key.to_lowercase().contains(word))
    };
    let mask = |item: &str| match item.split_once('=') {
        Some((key, _)) if is_secret(key) => format!("{key}=***"),
        _ => item.to_owned(),
    };
    let option = |(key, value): (&String, &String)| {
        let items: Vec<String> = value.split(',').map(mask).collect();
        format!(" {key}={}", if is_secret(key) { "***".to_owned() } else { items.join(",") })
    };
    format!("`{}{}`", driver_name(driver), options.iter().map(option).collect::<String>())
}

/// Looks for data of a volume that has no home. Refuses copies that are in use, ambiguous or were given up.
fn find_existing(
    state: &State,
    key: &VolumeKey,
    wanted: &VolumeSpec,
    inventory: &Inventory,
) -> Result<Option<Adoption>, String> {
    let name = engine_name(key, Some(wanted));
    let copies: Vec<_> =
        inventory.all().filter(|(_, found)| found.engine_name == name && is_plain(found)).collect();
    if let Some((node, found)) = copies.iter().find(|(_, found)| !found.used_by.is_empty()) {
        return Err(in_use_message(state, *node, found));
    }
    let has_key = |found: &v1::FoundVolume| key_of(found).as_ref() == Some(key);
    match copies[..] {
        [] => Ok(None),
        [(node, found)] if found.owner() == Owner::Cluster && has_key(found) => {
            let node = state.node_name(node);
            Err(format!(
                "{node} holds an old copy of volume {name} that the cluster has given up; \
                 use it with `clusterctl volume adopt {node}:{name}`, or delete it with `clusterctl volume rm {node}:{name}`"
            ))
        }
        [(node, found)] => Ok(Some(Adoption {
            volume: key.clone(),
            node,
            engine_name: name,
            owned: has_key(found),
        })),
        _ => {
            let nodes: BTreeSet<String> =
                copies.iter().map(|(node, _)| state.node_name(*node)).collect();
            Err(format!(
                "several nodes have a volume {name}: {}; choose the current one with `clusterctl volume adopt NODE:{name}`",
                Vec::from_iter(nodes).join(", ")
            ))
        }
    }
}
