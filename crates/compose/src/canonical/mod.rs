//! Writes the canonical document of a project: a single Compose file in a fixed order, with long forms,
//! interpolated variables and absolute paths.
//!
//! Deployments send this document to the cluster, and reading it results in the same project. `$` is written
//! as `$$`, so Docker Compose reads it the same way.

pub(crate) mod changes;
pub(crate) mod contents;
pub(crate) mod engine;
pub(crate) mod networks;
pub(crate) mod schedule;

use crate::service::http_tls::CERTRESOLVER_KEY;
use crate::service::mounts::needs_tmpfs_key;
use crate::service::traefik;
use crate::yaml::scalar::{duration_text, milli_cpus_text};
use crate::yaml::writer::{
    MapBuilder, YamlValue, document, flag, list, number, text, text_list, text_map,
};
use model::{
    AutoTls, ConstraintKey, ContainerSpec, Dependency, DependencyCondition, EngineOptions,
    FailureAction, HealthCheck, Hook, HttpRule, Mount, MountSource, NodeLossPolicy, Placement,
    Port, PortMode, PreStart, ProjectSpec, Protocol, PullPolicy, Resources, RestartCondition,
    RestartPolicy, ServiceMode, ServiceSpec, Share, SharedResource, UpdateOrder, UpdatePolicy,
    VolumeSpec,
};

/// Returns the canonical document of a project. `project.source` is ignored. Resolved images appear under
/// `x-cluster`.
pub fn canonical(project: &ProjectSpec) -> String {
    let mut top = MapBuilder::default();
    top.put("name", text(project.name.as_str()));
    let written = project.services.iter().filter(|(_, s)| s.one_time_job.is_none());
    let depends = |s: &ServiceSpec| {
        let on = |d: &&Dependency| {
            project.services.get(&d.service).is_none_or(|s| s.one_time_job.is_none())
        };
        s.depends_on.iter().filter(on).cloned().collect::<Vec<_>>()
    };
    let services = written.map(|(n, s)| (n.to_string(), service(s, &depends(s)))).collect();
    top.put("services", YamlValue::Map(services));
    top.put("networks", networks::write_networks(project));
    let volumes = project.volumes.iter().map(|(n, v)| (n.to_string(), volume(v))).collect();
    top.put("volumes", MapBuilder(volumes).build());
    contents::write_declarations(&mut top, &project.contents);
    document(&top)
}

fn volume(volume: &VolumeSpec) -> YamlValue {
    let mut out = MapBuilder::default();
    let driver = Some(&volume.driver).filter(|d| !d.is_empty());
    out.put("driver", driver.map(text));
    out.put("driver_opts", text_map(&volume.options));
    out.put("labels", text_map(&volume.labels));
    out.put("name", volume.name.as_deref().map(text));
    out.put("external", flag(volume.external));
    YamlValue::Map(out.0)
}

fn service(spec: &ServiceSpec, on: &[Dependency]) -> YamlValue {
    let mut out = MapBuilder::default();
    container(&mut out, &spec.container, extension(spec));
    out.put("ports", list(&spec.ports, port));
    shared(&mut out, &spec.shares_with);
    out.put("network_mode", spec.container.engine_options.network_mode.as_deref().map(text));
    out.put("networks", networks::write_service_networks(spec));
    out.put("depends_on", depends_on(on));
    let mut deploy = MapBuilder::default();
    match spec.mode {
        ServiceMode::Global => deploy.put("mode", text("global")),
        ServiceMode::GlobalJob => deploy.put("mode", text("global-job")),
        ServiceMode::ReplicatedJob { total, .. } => {
            deploy.put("mode", text("replicated-job"));
            deploy.put("replicas", total.map(number));
        }
        ServiceMode::Replicated { replicas } => deploy.put("replicas", replicas.map(number)),
    }
    deploy.put("endpoint_mode", spec.round_robin.then(|| text("dnsrr")));
    deploy.put("resources", resources(&spec.resources, &spec.container.engine_options));
    deploy.put("placement", placement(&spec.placement));
    deploy.put("restart_policy", restart(&spec.restart));
    deploy.put("update_config", policy(&spec.update));
    deploy.put("rollback_config", policy(&spec.rollback));
    out.put("deploy", deploy.build());
    YamlValue::Map(out.0)
}

/// Writes the settings of an update or rollback policy that differ from the defaults.
fn policy(policy: &UpdatePolicy) -> Option<YamlValue> {
    let mut out = MapBuilder::default();
    let order = policy.order.map(|order| match order {
        UpdateOrder::StartFirst => text("start-first"),
        UpdateOrder::StopFirst => text("stop-first"),
    });
    let action = policy.failure_action.map(|action| match action {
        FailureAction::Pause => text("pause"),
        FailureAction::Continue => text("continue"),
        FailureAction::Rollback => text("rollback"),
    });
    out.put("parallelism", policy.parallelism.map(number));
    out.put("delay", policy.delay.map(|d| text(duration_text(d))));
    out.put("failure_action", action);
    out.put("monitor", policy.monitor.map(|d| text(duration_text(d))));
    out.put("max_failure_ratio", policy.max_failure_ratio.map(|r| text(ratio_text(r))));
    out.put("order", order);
    out.build()
}

/// Formats millionths as a decimal number.
fn ratio_text(millionths: u32) -> String {
    let digits = format!("{}.{:06}", millionths / 1_000_000, millionths % 1_000_000);
    digits.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Writes the namespaces and mounts shared with other services. Other namespace modes are written with the
/// engine settings.
fn shared(out: &mut MapBuilder, shares: &[Share]) {
    let mut volumes = Vec::new();
    for Share { service, resource: what } in shares {
        let key = match what {
            SharedResource::Network => "network_mode",
            SharedResource::Ipc => "ipc",
            SharedResource::Pid => "pid",
            SharedResource::Volumes { read_only } => {
                volumes.push(format!("{service}{}", if *read_only { ":ro" } else { "" }));
                continue;
            }
        };
        out.put(key, text(format!("service:{service}")));
    }
    out.put("volumes_from", (!volumes.is_empty()).then(|| text_list(&volumes)));
}

fn depends_on(on: &[Dependency]) -> Option<YamlValue> {
    let entry = |dependency: &Dependency| {
        let mut out = MapBuilder::default();
        out.put(
            "condition",
            text(match dependency.condition {
                DependencyCondition::Started => "service_started",
                DependencyCondition::Healthy => "service_healthy",
                DependencyCondition::Completed => "service_completed_successfully",
            }),
        );
        out.put("restart", flag(dependency.restart));
        out.put("required", (!dependency.required).then(|| YamlValue::Bare("false".to_owned())));
        (dependency.service.to_string(), YamlValue::Map(out.0))
    };
    MapBuilder(on.iter().map(entry).collect()).build()
}

/// Writes `x-cluster`. An empty `http` list is written for containers with Traefik labels, so that the labels
/// are not evaluated again.
fn extension(spec: &ServiceSpec) -> Option<YamlValue> {
    let mut extension = MapBuilder::default();
    extension.put("resolved", spec.container.image.resolved.as_deref().map(text));
    schedule::write_schedule(&mut extension, spec.schedule.as_ref());
    let proxy_ports =
        || YamlValue::List(spec.proxy_protocol_ports.iter().map(|port| number(*port)).collect());
    extension.put("proxy_protocol", (!spec.proxy_protocol_ports.is_empty()).then(proxy_ports));
    let rules = || YamlValue::List(spec.http.iter().map(http_rule).collect());
    let has_http = !spec.http.is_empty() || traefik::has_routers(spec.container.labels.keys());
    extension.put("http", has_http.then(rules));
    extension.put("prefer", spec.networking.prefer_local.then(|| text("local")));
    extension.put("scale", spec.autoscale.as_ref().and_then(autoscale));
    extension.build()
}

fn autoscale(policy: &model::AutoscalePolicy) -> Option<YamlValue> {
    let mut out = MapBuilder::default();
    out.put("min", number(policy.min));
    out.put("max", number(policy.max));
    out.put("cpu", policy.cpu_percent.map(|percent| text(format!("{percent}%"))));
    out.put("memory", policy.memory_percent.map(|percent| text(format!("{percent}%"))));
    out.put("requests", policy.requests_per_second.map(|rate| text(format!("{rate}/s"))));
    out.put("down_after", policy.scale_down_delay.map(|delay| text(duration_text(delay))));
    out.build()
}

fn http_rule(rule: &HttpRule) -> YamlValue {
    let mut out = MapBuilder::default();
    out.put("host", rule.matches.host.as_deref().map(text));
    out.put("path", text(&rule.matches.path));
    out.put("port", number(rule.port));
    match rule.auto_tls {
        Some(AutoTls { from_label: true, redirect }) => {
            out.put(CERTRESOLVER_KEY, text(if redirect { "redirect" } else { "no-redirect" }));
        }
        _ => out.put("tls", http_tls(rule)),
    }
    YamlValue::Map(out.0)
}

fn http_tls(rule: &HttpRule) -> Option<YamlValue> {
    let mut out = MapBuilder::default();
    if let Some(tls) = &rule.tls {
        out.put("certificate", text(tls.certificate.name.as_str()));
        out.put("key", text(tls.key.name.as_str()));
        out.put("redirect", flag(tls.redirect));
    }
    if let Some(auto) = rule.auto_tls {
        out.put("auto", flag(true));
        out.put("redirect", (!auto.redirect).then(|| YamlValue::Bare("false".to_owned())));
    }
    out.put("hsts", rule.hsts_seconds.map(number));
    out.build()
}

fn container(out: &mut MapBuilder, spec: &ContainerSpec, cluster: Option<YamlValue>) {
    out.put("image", text(&spec.image.reference));
    out.put("x-cluster", cluster);
    out.put(
        "pull_policy",
        match spec.image.pull {
            PullPolicy::Missing => None,
            PullPolicy::Always => Some(text("always")),
            PullPolicy::Never => Some(text("never")),
        },
    );
    out.put("entrypoint", spec.entrypoint.as_deref().map(text_list));
    out.put("command", spec.command.as_deref().map(text_list));
    out.put("environment", text_map(&spec.environment));
    out.put("labels", text_map(&spec.labels));
    out.put("user", spec.user.as_deref().map(text));
    out.put("working_dir", spec.working_dir.as_deref().map(text));
    out.put("hostname", spec.hostname.as_deref().map(text));
    let long: Vec<&Mount> = spec.mounts.iter().filter(|m| !needs_tmpfs_key(m)).collect();
    let mounts: Vec<YamlValue> =
        long.iter().map(|m| mount(m)).chain(contents::write_bundles(&spec.files)).collect();
    out.put("volumes", (!mounts.is_empty()).then_some(YamlValue::List(mounts)));
    let short: Vec<&Mount> = spec.mounts.iter().filter(|m| needs_tmpfs_key(m)).collect();
    out.put("tmpfs", list(&short, |m| tmpfs(m)));
    contents::write_references(out, &spec.files);
    out.put("healthcheck", spec.healthcheck.as_ref().and_then(health));
    out.put("stop_signal", spec.stop_signal.as_deref().map(text));
    out.put("stop_grace_period", spec.stop_grace_period.map(|d| text(duration_text(d))));
    out.put("init", spec.init.map(|on| YamlValue::Bare(on.to_string())));
    out.put("tty", flag(spec.tty));
    out.put("stdin_open", flag(spec.stdin_open));
    engine::write_engine(out, &spec.engine_options);
    out.put("pre_start", list(&spec.hooks.pre_start, step));
    out.put("post_start", list(&spec.hooks.post_start, hook));
    out.put("pre_stop", list(&spec.hooks.pre_stop, hook));
    out.put("extra_hosts", (!spec.extra_hosts.is_empty()).then(|| text_list(&spec.extra_hosts)));
    out.put(
        "logging",
        spec.logging.as_ref().and_then(|logging| {
            let mut out = MapBuilder::default();
            out.put("driver", text(&logging.driver));
            out.put("options", text_map(&logging.options));
            out.build()
        }),
    );
}

fn step(step: &PreStart) -> YamlValue {
    let mut out = MapBuilder::default();
    out.put("image", step.image.as_ref().map(|image| text(&image.reference)));
    let mut extension = MapBuilder::default();
    let resolved = step.image.as_ref().and_then(|image| image.resolved.as_deref());
    extension.put("resolved", resolved.map(text));
    extension
        .put("on-unknown", (step.on_node_loss == NodeLossPolicy::Rerun).then(|| text("rerun")));
    out.put("x-cluster", extension.build());
    out.put("per_replica", step.run_once.then(|| YamlValue::Bare("false".to_owned())));
    command(&mut out, &step.hook);
    YamlValue::Map(out.0)
}

fn hook(hook: &Hook) -> YamlValue {
    let mut out = MapBuilder::default();
    command(&mut out, hook);
    YamlValue::Map(out.0)
}

fn command(out: &mut MapBuilder, hook: &Hook) {
    out.put("command", text_list(&hook.command));
    out.put("user", hook.user.as_deref().map(text));
    out.put("privileged", flag(hook.privileged));
    out.put("working_dir", hook.working_dir.as_deref().map(text));
    out.put("environment", text_map(&hook.environment));
}

fn mount(mount: &Mount) -> YamlValue {
    let mut out = MapBuilder::default();
    let (kind, source, size) = match &mount.source {
        MountSource::Volume(name) => ("volume", Some(name.as_str()), None),
        MountSource::Anonymous => ("volume", None, None),
        MountSource::Bind(path) => ("bind", Some(path.as_str()), None),
        MountSource::Tmpfs { size } => ("tmpfs", None, *size),
    };
    out.put("type", text(kind));
    out.put("source", source.map(text));
    out.put("target", text(&mount.target));
    out.put("read_only", flag(mount.read_only));
    let options = &mount.options;
    let mut bind = MapBuilder::default();
    bind.put("propagation", options.propagation.as_deref().map(text));
    bind.put("recursive", options.not_recursive.then(|| text("disabled")));
    bind.put("selinux", options.selinux.map(|label| text(label.as_option())));
    out.put("bind", bind.build());
    let mut volume = MapBuilder::default();
    volume.put("nocopy", flag(options.no_copy));
    volume.put("subpath", options.subpath.as_deref().map(text));
    out.put("volume", volume.build());
    let mut tmpfs = MapBuilder::default();
    tmpfs.put("size", size.map(number));
    let mode = options.tmpfs.iter().find_map(|o| o.strip_prefix("mode="));
    tmpfs.put("mode", mode.map(|m| YamlValue::Bare(format!("0{m}"))));
    out.put("tmpfs", tmpfs.build());
    YamlValue::Map(out.0)
}

/// Writes a `tmpfs` entry such as `/run:size=64,noexec`.
fn tmpfs(mount: &Mount) -> YamlValue {
    let MountSource::Tmpfs { size } = mount.source else { return text(&mount.target) };
    let size = size.map(|s| format!("size={s}"));
    let read_only = mount.read_only.then(|| "ro".to_owned());
    let options: Vec<String> =
        mount.options.tmpfs.iter().cloned().chain(size).chain(read_only).collect();
    text(format!("{}:{}", mount.target, options.join(",")))
}

fn health(check: &HealthCheck) -> Option<YamlValue> {
    let mut out = MapBuilder::default();
    out.put("test", (!check.test.is_empty()).then(|| text_list(&check.test)));
    out.put("interval", check.interval.map(|d| text(duration_text(d))));
    out.put("timeout", check.timeout.map(|d| text(duration_text(d))));
    out.put("retries", check.retries.map(number));
    out.put("start_period", check.start_period.map(|d| text(duration_text(d))));
    out.put("start_interval", check.start_interval.map(|d| text(duration_text(d))));
    out.build()
}

fn port(port: &Port) -> YamlValue {
    let mut out = MapBuilder::default();
    out.put("mode", text(if port.mode == PortMode::Host { "host" } else { "ingress" }));
    out.put("host_ip", port.host_ip.map(|ip| text(ip.to_string())));
    out.put("target", number(port.target));
    out.put("published", (!port.is_unassigned()).then(|| text(port.published.to_string())));
    out.put("protocol", text(if port.protocol == Protocol::Udp { "udp" } else { "tcp" }));
    YamlValue::Map(out.0)
}

fn resources(resources: &Resources, engine: &EngineOptions) -> Option<YamlValue> {
    let (mut limits, mut reservations, mut out) =
        (MapBuilder::default(), MapBuilder::default(), MapBuilder::default());
    limits.put("cpus", resources.milli_cpus.map(|c| text(milli_cpus_text(c))));
    limits.put("memory", resources.memory.map(|m| text(m.to_string())));
    limits.put("pids", resources.pids.map(number));
    let cpus = resources.reserved_milli_cpus;
    reservations.put("cpus", (cpus > 0).then(|| YamlValue::Text(milli_cpus_text(cpus))));
    let memory = resources.reserved_memory;
    reservations.put("memory", (memory > 0).then(|| YamlValue::Text(memory.to_string())));
    reservations.put("devices", engine::device_requests(&engine.device_requests));
    out.put("limits", limits.build());
    out.put("reservations", reservations.build());
    out.build()
}

fn placement(placement: &Placement) -> Option<YamlValue> {
    let mut out = MapBuilder::default();
    out.put(
        "constraints",
        list(&placement.constraints, |c| {
            let key = match &c.key {
                ConstraintKey::Id => "node.id".to_owned(),
                ConstraintKey::Hostname => "node.hostname".to_owned(),
                ConstraintKey::Role => "node.role".to_owned(),
                ConstraintKey::Os => "node.platform.os".to_owned(),
                ConstraintKey::Arch => "node.platform.arch".to_owned(),
                ConstraintKey::Label(label) => format!("node.labels.{label}"),
            };
            YamlValue::Text(format!("{key} {} {}", if c.equal { "==" } else { "!=" }, c.value))
        }),
    );
    out.put(
        "preferences",
        list(&placement.spread, |label| {
            YamlValue::Map(vec![(
                "spread".to_owned(),
                YamlValue::Text(format!("node.labels.{label}")),
            )])
        }),
    );
    out.put("max_replicas_per_node", placement.max_replicas_per_node.map(number));
    out.build()
}

fn restart(policy: &RestartPolicy) -> Option<YamlValue> {
    let mut out = MapBuilder::default();
    out.put(
        "condition",
        text(match policy.condition {
            RestartCondition::Never => "none",
            RestartCondition::OnFailure => "on-failure",
            RestartCondition::Any => "any",
            // No word of the Compose Specification means this; only the absence of a policy does.
            RestartCondition::UnlessCompleted => return None,
        }),
    );
    out.put("delay", text(duration_text(policy.delay)));
    out.put("max_attempts", policy.max_attempts.map(number));
    out.put("window", text(duration_text(policy.window)));
    out.build()
}
