//! `deploy`, and the older service keys with the same meaning: replicas, resources, placement, restarts and
//! updates.

use crate::diagnostics::Location;
use crate::keys::Section;
use crate::reader::{Fields, Reader};
use crate::yaml::scalar::{bytes, count, duration, milli_cpus};
use model::{
    Constraint, ConstraintKey, DeviceRequest, FailureAction, Placement, Resources,
    RestartCondition, RestartPolicy, ServiceMode, UpdateOrder, UpdatePolicy,
};
use std::collections::BTreeMap;

/// Settings from `deploy`.
pub(crate) struct Deploy {
    pub(crate) mode: ServiceMode,
    pub(crate) resources: Resources,
    pub(crate) placement: Placement,
    pub(crate) restart: RestartPolicy,
    /// Location of the restart condition, if the file sets one.
    pub(crate) restart_location: Option<Location>,
    pub(crate) update: UpdatePolicy,
    /// Whether the service name resolves to the addresses of its replicas instead of a virtual address.
    pub(crate) round_robin: bool,
    pub(crate) rollback: UpdatePolicy,
    /// Devices reserved through a device driver.
    pub(crate) devices: Vec<DeviceRequest>,
    /// Labels of the service, which only placeholders and Traefik rules can use.
    pub(crate) labels: BTreeMap<String, String>,
}

/// Reads `deploy`, `scale`, `restart`, `mem_limit`, `mem_reservation`, `cpus` and `pids_limit`.
pub(crate) fn read_deploy(r: &mut Reader<'_>, service: &Fields<'_>) -> Deploy {
    let empty = crate::yaml::tree::Node::new(service.at, crate::yaml::tree::Value::Null);
    let inner = r.fields(service.get("deploy").unwrap_or(&empty), "deploy", Section::Deploy);
    let (mode, restart_location) =
        (read_mode(r, service, &inner), restart_location(service, &inner));
    Deploy {
        mode,
        resources: read_resources(r, service, &inner),
        placement: read_placement(r, &inner),
        restart: read_restart(r, service, &inner),
        restart_location,
        update: read_update(r, &inner),
        round_robin: round_robin(r, &inner),
        rollback: read_rollback(r, &inner),
        labels: inner.get("labels").map(|n| r.labels(n, "labels")).unwrap_or_default(),
        devices: read_device_reservations(r, &inner),
    }
}

/// Reads `endpoint_mode`.
fn round_robin(r: &mut Reader<'_>, deploy: &Fields<'_>) -> bool {
    r.one_of_words(deploy, "endpoint_mode", &[("vip", false), ("dnsrr", true)]).unwrap_or_default()
}

/// Reports unsupported resource reservations, and returns the reserved devices.
fn read_device_reservations(r: &mut Reader<'_>, deploy: &Fields<'_>) -> Vec<DeviceRequest> {
    let resources = deploy.get("resources").and_then(|n| n.entry("reservations"));
    let Some(reservations) = resources else { return Vec::new() };
    if let Some(list) = reservations.entry("generic_resources") {
        for item in r.items(list, "generic_resources", false) {
            let kind = r.fields_within(item, "generic_resources", Section::Generic);
            if let Some(spec) = kind.get("discrete_resource_spec") {
                r.fields_within(spec, "discrete_resource_spec", Section::Discrete);
            }
        }
    }
    let devices = reservations.entry("devices").filter(|n| !n.is_null());
    devices.map(|n| crate::service::devices::read_reservations(r, n, n.at)).unwrap_or_default()
}

const ORDERS: [(&str, UpdateOrder); 2] =
    [("start-first", UpdateOrder::StartFirst), ("stop-first", UpdateOrder::StopFirst)];

/// Reads a policy for updates or rollbacks.
fn read_policy(
    r: &mut Reader<'_>,
    inner: &Fields<'_>,
    actions: &[(&str, FailureAction)],
) -> UpdatePolicy {
    UpdatePolicy {
        order: r.one_of_words(inner, "order", &ORDERS),
        monitor: r.value(inner, "monitor", duration),
        parallelism: r.value(inner, "parallelism", count(model::limits::MAX_REPLICAS_PER_SERVICE)),
        delay: r.value(inner, "delay", duration).filter(|d| !d.is_zero()),
        failure_action: r.one_of_words(inner, "failure_action", actions),
        max_failure_ratio: r.value(inner, "max_failure_ratio", crate::yaml::scalar::ratio),
    }
}

/// Actions after a failed update. A failed rollback supports all but the last.
const ACTIONS: [(&str, FailureAction); 3] = [
    ("continue", FailureAction::Continue),
    ("pause", FailureAction::Pause),
    ("rollback", FailureAction::Rollback),
];

fn read_mode(r: &mut Reader<'_>, service: &Fields<'_>, deploy: &Fields<'_>) -> ServiceMode {
    let replicas = r.value(deploy, "replicas", count(model::limits::MAX_REPLICAS_PER_SERVICE));
    let scale = r.value(service, "scale", count(model::limits::MAX_REPLICAS_PER_SERVICE));
    let replicas = single_setting(r, service.at("scale"), "scale", scale, replicas);
    let name = r.text(deploy, "mode").unwrap_or_else(|| "replicated".to_owned());
    let at = deploy.at("mode").unwrap_or(deploy.at);
    match name.as_str() {
        "replicated" => {}
        "replicated-job" => {
            return ServiceMode::ReplicatedJob { total: replicas, concurrent: None };
        }
        "global" | "global-job" => {
            if replicas.is_some() {
                r.log.warn(
                    at,
                    format!("`replicas` has no effect: `mode: {name}` runs one replica per node"),
                );
            }
            return if name == "global" { ServiceMode::Global } else { ServiceMode::GlobalJob };
        }
        other => {
            let allowed = ["replicated", "global", "replicated-job", "global-job"];
            let hint = crate::diagnostics::suggestion::hint(other, allowed.into_iter());
            r.log.error(
                at,
                format!("`mode`: unknown value `{}`{hint}", crate::diagnostics::sanitize(other)),
            );
        }
    }
    ServiceMode::Replicated { replicas }
}

/// Returns the value of a setting that has an older key besides the one under `deploy`. If both are set, they
/// must be equal.
fn single_setting<T: PartialEq + Copy>(
    r: &mut Reader<'_>,
    at: Option<Location>,
    old: &str,
    value: Option<T>,
    under_deploy: Option<T>,
) -> Option<T> {
    if let (Some(at), Some(a), Some(b)) = (at, value, under_deploy)
        && a != b
    {
        r.log.error(at, format!("`{old}` and `deploy` have different values; remove one of them"));
    }
    under_deploy.or(value)
}

fn read_resources(r: &mut Reader<'_>, service: &Fields<'_>, deploy: &Fields<'_>) -> Resources {
    let empty = crate::yaml::tree::Node::new(deploy.at, crate::yaml::tree::Value::Null);
    let both = r.fields(deploy.get("resources").unwrap_or(&empty), "resources", Section::Resources);
    let limits = r.fields(both.get("limits").unwrap_or(&empty), "limits", Section::Limits);
    let reservations = both.get("reservations").unwrap_or(&empty);
    let reservations = r.fields(reservations, "reservations", Section::Reservations);

    let cpus = (r.value(service, "cpus", milli_cpus), r.value(&limits, "cpus", milli_cpus));
    let memory = (
        r.value(service, "mem_limit", parse_memory_limit),
        r.value(&limits, "memory", parse_memory_limit),
    );
    let pids = (r.value(service, "pids_limit", parse_pids), r.value(&limits, "pids", parse_pids));
    let reserved =
        (r.value(service, "mem_reservation", bytes), r.value(&reservations, "memory", bytes));

    let cpus = single_setting(r, service.at("cpus"), "cpus", cpus.0, cpus.1);
    let memory = single_setting(r, service.at("mem_limit"), "mem_limit", memory.0, memory.1);
    let pids = single_setting(r, service.at("pids_limit"), "pids_limit", pids.0, pids.1).flatten();
    let reserved =
        single_setting(r, service.at("mem_reservation"), "mem_reservation", reserved.0, reserved.1);
    let mut resources = Resources {
        reserved_milli_cpus: r.value(&reservations, "cpus", milli_cpus).unwrap_or(0),
        reserved_memory: reserved.unwrap_or(0),
        // The engine uses zero for "no limit".
        milli_cpus: cpus.filter(|c| *c > 0),
        memory: memory.filter(|m| *m > 0),
        pids,
    };
    limit_reservations(r, &mut resources, deploy.at("resources").unwrap_or(service.at));
    resources
}

/// Lowers reservations that exceed their limits.
fn limit_reservations(r: &mut Reader<'_>, resources: &mut Resources, at: Location) {
    for (name, reserved, limit) in [
        ("memory", &mut resources.reserved_memory, resources.memory),
        ("CPU", &mut resources.reserved_milli_cpus, resources.milli_cpus),
    ] {
        if let Some(limit) = limit.filter(|limit| limit < reserved) {
            r.log.warn(
                at,
                format!("the {name} reservation exceeds the {name} limit; reserving the limit"),
            );
            *reserved = limit;
        }
    }
}

/// Parses a memory limit. `-1` and `0` mean no limit.
fn parse_memory_limit(text: &str) -> Result<u64, String> {
    if text == "-1" { Ok(0) } else { bytes(text) }
}

/// Parses a process limit. `-1` and `0` mean no limit.
fn parse_pids(text: &str) -> Result<Option<u32>, String> {
    if text == "-1" {
        return Ok(None);
    }
    count(4_194_304)(text).map(|n| (n > 0).then_some(n))
}

fn read_placement(r: &mut Reader<'_>, deploy: &Fields<'_>) -> Placement {
    let Some(node) = deploy.get("placement") else { return Placement::default() };
    let inner = r.fields(node, "placement", Section::Placement);
    let mut placement = Placement {
        max_replicas_per_node: r
            .value(&inner, "max_replicas_per_node", count(model::limits::MAX_REPLICAS_PER_SERVICE))
            .filter(|n| *n > 0),
        ..Placement::default()
    };
    if let Some(list) = inner.get("constraints") {
        for item in r.items(list, "constraints", false) {
            placement.constraints.extend(r.scalar(item, "constraints", parse_constraint));
        }
    }
    if let Some(list) = inner.get("preferences") {
        for item in r.items(list, "preferences", false) {
            let preference = r.fields(item, "preferences", Section::Preference);
            if preference.get("spread").is_none() {
                r.log.error(
                    item.at,
                    "a preference needs `spread`, such as `spread: node.labels.zone`",
                );
            }
            placement.spread.extend(r.value(&preference, "spread", parse_spread));
        }
    }
    placement
}

/// Parses a constraint such as `node.labels.zone == east`.
fn parse_constraint(text: &str) -> Result<Constraint, String> {
    let form = "`KEY == VALUE` or `KEY != VALUE`";
    let (key, equal, value) = match (text.split_once("=="), text.split_once("!=")) {
        (Some((key, value)), None) => (key, true, value),
        (None, Some((key, value))) => (key, false, value),
        _ => return Err(form.to_owned()),
    };
    let (key, value) = (key.trim(), value.trim());
    if value.is_empty() || value.contains(crate::diagnostics::is_unprintable) {
        return Err(form.to_owned());
    }
    let key = match key {
        "node.id" => ConstraintKey::Id,
        "node.hostname" => ConstraintKey::Hostname,
        "node.role" if !matches!(value, "manager" | "worker") => {
            return Err("`manager` or `worker` as the value of `node.role`".to_owned());
        }
        "node.role" => ConstraintKey::Role,
        "node.platform.os" => ConstraintKey::Os,
        "node.platform.arch" => ConstraintKey::Arch,
        _ => ConstraintKey::Label(parse_label_key(key).ok_or_else(|| {
            let all = "node.id, node.hostname, node.role, node.platform.os, node.platform.arch";
            format!("one of {all} or node.labels.NAME before the operator")
        })?),
    };
    Ok(Constraint { key, equal, value: value.to_owned() })
}

fn parse_label_key(key: &str) -> Option<String> {
    let name = key.strip_prefix("node.labels.")?;
    let valid = !name.is_empty()
        && name.len() <= model::limits::MAX_LABEL_BYTES
        && !name.contains(|c: char| c.is_whitespace() || crate::diagnostics::is_unprintable(c));
    valid.then(|| name.to_owned())
}

fn parse_spread(text: &str) -> Result<String, String> {
    parse_label_key(text.trim()).ok_or_else(|| "a node label such as `node.labels.zone`".to_owned())
}

fn read_restart(r: &mut Reader<'_>, service: &Fields<'_>, deploy: &Fields<'_>) -> RestartPolicy {
    let default = RestartPolicy::default();
    let unset = RestartPolicy { condition: RestartCondition::UnlessCompleted, ..default };
    let simple = r.non_empty(service, "restart", parse_restart).unwrap_or(unset);
    let Some(node) = deploy.get("restart_policy") else { return simple };
    let inner = r.fields(node, "restart_policy", Section::Restart);
    let conditions = [
        ("none", RestartCondition::Never),
        ("on-failure", RestartCondition::OnFailure),
        ("any", RestartCondition::Any),
        ("no", RestartCondition::Never),
        ("always", RestartCondition::Any),
        ("unless-stopped", RestartCondition::Any),
    ];
    let condition = r.one_of_words(&inner, "condition", &conditions);
    if let Some(at) =
        service.at("restart").filter(|_| condition.is_some_and(|c| c != simple.condition))
    {
        r.log.warn(at, "`restart` has no effect: `deploy.restart_policy` takes precedence");
    }
    RestartPolicy {
        condition: condition.unwrap_or(RestartCondition::Any),
        delay: r.value(&inner, "delay", duration).unwrap_or(default.delay),
        max_attempts: r.value(&inner, "max_attempts", count(1_000_000)).filter(|n| *n > 0),
        window: r.value(&inner, "window", duration).unwrap_or(default.window),
    }
}

/// Parses `no`, `always`, `unless-stopped` or `on-failure[:N]`.
fn parse_restart(text: &str) -> Result<RestartPolicy, String> {
    let expected = || {
        let words = ["no", "always", "on-failure", "unless-stopped"];
        let similar = crate::diagnostics::suggestion::nearest(text, words.into_iter());
        let hint = similar.map(|n| format!(" (did you mean `{n}`?)")).unwrap_or_default();
        format!("one of `no`, `always`, `on-failure`, `on-failure:N`, `unless-stopped`{hint}")
    };
    let default = RestartPolicy::default();
    let with = |condition| RestartPolicy { condition, ..default };
    match text {
        "no" | "none" => Ok(with(RestartCondition::Never)),
        "always" | "unless-stopped" | "any" => Ok(with(RestartCondition::Any)),
        "on-failure" => Ok(with(RestartCondition::OnFailure)),
        _ => {
            let times = text.strip_prefix("on-failure:").ok_or_else(expected)?;
            let max = count(1_000_000)(times).map_err(|_| expected())?;
            let max_attempts = (max > 0).then_some(max);
            Ok(RestartPolicy { max_attempts, ..with(RestartCondition::OnFailure) })
        }
    }
}

fn restart_location(service: &Fields<'_>, deploy: &Fields<'_>) -> Option<Location> {
    let condition = deploy.get("restart_policy").and_then(|policy| policy.entry("condition"));
    let condition = condition.filter(|node| !node.is_null()).map(|node| node.at);
    condition.or_else(|| service.at("restart"))
}

fn read_update(r: &mut Reader<'_>, deploy: &Fields<'_>) -> UpdatePolicy {
    let Some(node) = deploy.get("update_config") else { return UpdatePolicy::default() };
    let inner = r.fields(node, "update_config", Section::Update);
    read_policy(r, &inner, &ACTIONS)
}

fn read_rollback(r: &mut Reader<'_>, deploy: &Fields<'_>) -> UpdatePolicy {
    let Some(node) = deploy.get("rollback_config") else { return UpdatePolicy::default() };
    let inner = r.fields(node, "rollback_config", Section::Rollback);
    read_policy(r, &inner, &ACTIONS[..2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_constraints() {
        let parsed = parse_constraint("node.labels.zone==east").expect("well-formed");
        assert_eq!((parsed.key, parsed.equal), (ConstraintKey::Label("zone".into()), true));
        let parsed = parse_constraint("node.hostname != b").expect("well-formed");
        assert_eq!(
            (parsed.key, parsed.equal, parsed.value),
            (ConstraintKey::Hostname, false, "b".into())
        );
        for wrong in [
            "",
            "node.id",
            "node.id ==",
            "node.id = a",
            "engine.labels.x == y",
            "node.role == boss",
            "node.labels. == x",
            "a == b == c",
            "node.id == a != b",
            "node.id == \u{1b}[31m",
        ] {
            assert!(parse_constraint(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn parses_the_restart_key() {
        let of = |s| parse_restart(s).map(|p| (p.condition, p.max_attempts));
        assert_eq!(of("no"), Ok((RestartCondition::Never, None)));
        assert_eq!(of("on-failure:3"), Ok((RestartCondition::OnFailure, Some(3))));
        assert_eq!(of("unless-stopped"), Ok((RestartCondition::Any, None)));
        assert!(of("on-failure:x").is_err() && of("never").is_err() && of("false").is_err());
    }
}
