//! The meaning of a project as `docker compose config --format json` prints it: its values by path, with a single
//! spelling for settings that have several.

use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Keys of a service with the place of the same setting under `deploy`.
const OLDER_KEYS: [(&str, &str); 5] = [
    ("scale", "deploy.replicas"),
    ("cpus", "deploy.resources.limits.cpus"),
    ("mem_limit", "deploy.resources.limits.memory"),
    ("pids_limit", "deploy.resources.limits.pids"),
    ("mem_reservation", "deploy.resources.reservations.memory"),
];

/// Values that mean the same as none, by the end of their path.
const DEFAULTS: [(&str, &str); 17] = [
    (".deploy.mode", "replicated"),
    (".endpoint_mode", "vip"),
    (".limits.memory", "-1"),
    (".limits.pids", "-1"),
    (".restart_policy.condition", "any"),
    (".pull_policy", "missing"),
    (".pull_policy", "if_not_present"),
    (".logging.driver", "json-file"),
    (".driver", "local"),
    (".published", "0"),
    (".uid", "0"),
    (".gid", "0"),
    (".mode", "0444"),
    (".permissions", "rwm"),
    (".count", "-1"),
    (".propagation", "rprivate"),
    (".recursive", "enabled"),
];

/// Returns the values in which `ours` differs from `theirs`, the project as Docker Compose reads it.
pub(super) fn differences(mut theirs: Value, mut ours: Value) -> Vec<String> {
    // `config` prints the name of the image instead of how to build it.
    let project = text(&theirs["name"]);
    for (name, service) in theirs["services"].as_object_mut().unwrap() {
        if take(service, "build").is_some() && service["image"].is_null() {
            service["image"] = format!("{project}-{name}").to_lowercase().into();
        }
    }
    // Docker Compose leaves out declarations that no service uses.
    for section in ["networks", "volumes"] {
        if let Some(declared) = ours[section].as_object_mut() {
            declared.retain(|name, _| !theirs[section][name].is_null());
        }
    }
    let (theirs, ours) = (values(theirs), values(ours));
    let paths: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
    let is_restart_default = |path: &str| {
        let is_timer =
            path.ends_with("restart_policy.delay") || path.ends_with("restart_policy.window");
        is_timer && !theirs.contains_key(path)
    };
    let differing = paths
        .into_iter()
        .filter(|path| theirs.get(*path) != ours.get(*path) && !is_restart_default(path));
    differing
        .map(|path| {
            format!("{path}: {:?} in Docker Compose, {:?} here", theirs.get(path), ours.get(path))
        })
        .collect()
}

fn values(mut project: Value) -> BTreeMap<String, String> {
    add_implied_aliases(&mut project["services"]);
    let services = project["services"].as_object_mut().unwrap();
    let awaited: BTreeSet<String> = services.values().flat_map(services_that_complete).collect();
    for (name, service) in services {
        normalize_deploy(service, awaited.contains(name));
        normalize_mounts(service);
        normalize_container(service);
    }
    // The table of keys in `docs/compose.md` explains the harmless ones.
    for rule in compose::key_rules().iter().filter(|rule| rule.status == "harmless") {
        remove(&mut project, &rule.path.replace("[]", ".*").split('.').collect::<Vec<_>>());
    }
    remove(&mut project, &["networks", "*", "ipam"]);
    let mut values = BTreeMap::new();
    flatten("", &project, &mut values);
    values
}

/// Turns container names, host names and the aliases of `links` into aliases on the networks of their services.
fn add_implied_aliases(services: &mut Value) {
    let mut aliases = Vec::new();
    for (name, service) in services.as_object_mut().unwrap() {
        let own =
            take(service, "container_name").into_iter().chain(service.get("hostname").cloned());
        aliases.extend(own.map(|alias| (name.clone(), text(&alias))));
        for link in take_list(service, "links") {
            aliases.extend(text(&link).split_once(':').map(|(a, b)| (a.to_owned(), b.to_owned())));
        }
    }
    for (name, service) in services.as_object_mut().unwrap() {
        for network in service["networks"].as_object_mut().into_iter().flat_map(Map::values_mut) {
            let implied =
                aliases.iter().filter(|(of, _)| of == name).map(|(_, alias)| alias.clone());
            let all: BTreeSet<String> =
                take_list(network, "aliases").iter().map(text).chain(implied).collect();
            network["aliases"] = json!(all);
            network["joined"] = true.into();
        }
    }
}

/// Returns the services that a service expects to end: it waits for that, or uses their volumes.
fn services_that_complete(service: &Value) -> Vec<String> {
    let dependencies = service["depends_on"].as_object().into_iter().flatten();
    let awaited = dependencies.filter(|(_, d)| d["condition"] == "service_completed_successfully");
    let sources = service["volumes_from"].as_array().into_iter().flatten();
    let sources = sources.map(|source| text(source).split(':').next().unwrap().to_owned());
    awaited.map(|(name, _)| name.clone()).chain(sources).collect()
}

fn normalize_deploy(service: &mut Value, completes: bool) {
    for (key, place) in OLDER_KEYS {
        if let Some(value) = take(service, key) {
            *place.split('.').fold(&mut *service, |value, key| &mut value[key]) = value;
        }
    }
    let gpus = take_list(service, "gpus");
    let reservations = &mut service["deploy"]["resources"]["reservations"];
    let gpus = gpus.into_iter().map(|mut gpu| {
        gpu["capabilities"] = gpu.get("capabilities").cloned().unwrap_or_else(|| json!(["gpu"]));
        gpu
    });
    reservations["devices"] = gpus.chain(take_list(reservations, "devices")).collect();
    let restart = take(service, "restart").map(|restart| text(&restart));
    let policy = &mut service["deploy"]["restart_policy"];
    if let Some(restart) = restart.filter(|_| policy.is_null()) {
        let (condition, attempts) = restart.split_once(':').unzip();
        *policy = json!({"condition": condition.unwrap_or(&restart), "max_attempts": attempts});
    }
    policy["condition"] = match policy["condition"].as_str() {
        Some("always" | "unless-stopped") => "any".into(),
        Some("no") => "none".into(),
        None if completes => "on-failure".into(),
        _ => policy["condition"].clone(),
    };
}

/// Turns lists of mounts and ports, whose order has no meaning, into maps.
fn normalize_mounts(service: &mut Value) {
    let mut mounts = take_list(service, "volumes");
    mounts.extend(take_list(service, "tmpfs").iter().map(|entry| tmpfs_mount(&text(entry))));
    let by_target = |folder: &str, mut item: Value| {
        let target = text(&take(&mut item, "target").unwrap_or_else(|| item["source"].clone()));
        if let Some(source) = item["source"].as_str().filter(|source| source.len() > 1) {
            item["source"] = source.trim_end_matches('/').into();
        }
        (if target.starts_with('/') { target } else { format!("{folder}{target}") }, item)
    };
    service["volumes"] =
        Value::Object(mounts.into_iter().map(|mount| by_target("", mount)).collect());
    for (key, folder) in [("secrets", "/run/secrets/"), ("configs", "/")] {
        service[key] = Value::Object(
            take_list(service, key).into_iter().map(|file| by_target(folder, file)).collect(),
        );
    }
    let by_number = |port: Value| {
        let published =
            port["published"].as_str().filter(|number| *number != "0").unwrap_or_default();
        let [address, target, protocol] =
            ["host_ip", "target", "protocol"].map(|key| text(&port[key]));
        (format!("{address}:{published}:{target}/{protocol}"), port)
    };
    service["ports"] =
        Value::Object(take_list(service, "ports").into_iter().map(by_number).collect());
}

/// Returns the long form of an entry of `tmpfs`.
fn tmpfs_mount(entry: &str) -> Value {
    let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
    let mut mount = json!({"type": "tmpfs", "target": target});
    for option in options.split(',').filter(|option| !matches!(*option, "" | "rw")) {
        let (name, value) = option.split_once('=').unwrap_or((option, "true"));
        mount["tmpfs"][name] = match (name, value.strip_suffix('m')) {
            ("mode", _) => u32::from_str_radix(value, 8).unwrap().into(),
            ("size", Some(mebibytes)) => (mebibytes.parse::<u64>().unwrap() << 20).into(),
            _ => value.into(),
        };
    }
    mount
}

fn normalize_container(service: &mut Value) {
    take(service, "profiles");
    take(service, "label_file");
    if service["healthcheck"]["disable"] == true {
        service["healthcheck"]["test"] = json!(["NONE"]);
    }
    take(&mut service["healthcheck"], "disable");
    for limit in service["ulimits"].as_object_mut().into_iter().flat_map(Map::values_mut) {
        if !limit.is_object() {
            *limit = json!({"soft": limit, "hard": limit});
        }
    }
    let mut respell = |key: &str, spelling: fn(String) -> String| {
        service[key] = take_list(service, key).iter().map(text).map(spelling).collect();
    };
    respell("cap_add", |name| name.to_uppercase().replace("CAP_", ""));
    respell("cap_drop", |name| name.to_uppercase().replace("CAP_", ""));
    respell("security_opt", |option| option.replace(':', "=").replace("=true", ""));
    respell("volumes_from", |source| source.replace(":rw", ""));
}

fn remove(value: &mut Value, path: &[&str]) {
    match (value, path) {
        (Value::Object(entries), [key]) => drop(entries.remove(*key)),
        (Value::Object(entries), [key, rest @ ..]) => {
            for (_, inner) in entries.iter_mut().filter(|(name, _)| *key == "*" || name == key) {
                remove(inner, rest);
            }
        }
        _ => {}
    }
}

fn flatten(path: &str, value: &Value, values: &mut BTreeMap<String, String>) {
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    // An empty text or command is a setting here, and means "not set" elsewhere.
    let keeps_empty = [".environment.", ".labels.", ".command", ".entrypoint"]
        .iter()
        .any(|key| path.contains(key));
    let is_default =
        |text: &str| DEFAULTS.iter().any(|(end, default)| path.ends_with(end) && text == *default);
    match value {
        Value::Object(entries) => {
            let is_extension =
                |key: &str| key.starts_with("x-") && !matches!(path, "services" | "volumes");
            for (key, inner) in entries.iter().filter(|(key, _)| !is_extension(key)) {
                flatten(&below(key), inner, values);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                flatten(&below(&index.to_string()), item, values);
            }
        }
        Value::Null | Value::Bool(false) => {}
        _ if !keeps_empty
            && (matches!(text(value).as_str(), "" | "[]") || is_default(&text(value))) => {}
        _ => drop(values.insert(path.to_owned(), text(value))),
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn take(map: &mut Value, key: &str) -> Option<Value> {
    map.as_object_mut()?.remove(key)
}

fn take_list(map: &mut Value, key: &str) -> Vec<Value> {
    take(map, key).and_then(|list| list.as_array().cloned()).unwrap_or_default()
}
