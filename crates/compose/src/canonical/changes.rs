//! Compares two specs of a service, key by key of their canonical form.

use crate::yaml::writer::YamlValue;
use model::{Port, PortMode, Protocol, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

/// Keys whose values are shown. All others may hold a password: a variable can be interpolated into any command,
/// label or option.
const PUBLIC_KEYS: [&str; 18] = [
    "cap_add",
    "cap_drop",
    "depends_on",
    "deploy",
    "healthcheck.interval",
    "healthcheck.retries",
    "healthcheck.start_period",
    "healthcheck.timeout",
    "image",
    "init",
    "ports",
    "privileged",
    "pull_policy",
    "read_only",
    "stop_grace_period",
    "stop_signal",
    "user",
    "working_dir",
];
/// The key of the image that a deployment resolved.
const RESOLVED_IMAGE: &str = "x-cluster.resolved";
/// The key of the replica count. The caller knows the current count, which a spec does not hold.
const REPLICAS: &str = "deploy.replicas";
/// Hexadecimal digits that are shown of an image's digest.
const DIGEST_DIGITS: usize = 12;
const MIB: u64 = 1 << 20;

/// A setting of a service that differs between two specs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    /// The key in the Compose file, such as `environment.PORT`, or a secret or config, such as `secret db`.
    pub key: String,
    /// The change, for people: `1 → 2`, or only `added`, `removed` or `changed` if the value may be confidential.
    pub description: String,
}

/// Returns the settings that differ, except the replica count.
pub fn changed_settings(old: &ServiceSpec, new: &ServiceSpec) -> Vec<SettingChange> {
    let (before, after) = (settings(old), settings(new));
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let change =
        |key: &str, description: String| SettingChange { key: key.to_owned(), description };
    let mut changes = Vec::new();
    for key in keys.into_iter().filter(|key| before.get(*key) != after.get(*key)) {
        let (from, to) = (before.get(key), after.get(key));
        match key.as_str() {
            REPLICAS => {}
            RESOLVED_IMAGE if before.get("image") != after.get("image") => {}
            RESOLVED_IMAGE => {
                let (name, from, to) =
                    (&new.container.image.reference, short_digest(from), short_digest(to));
                changes.push(change("image", format!("{name} has new content ({from} → {to})")));
            }
            _ => changes.push(change(key, describe(key, from, to))),
        }
    }
    let replaced = new
        .content_refs()
        .filter(|now| old.content_refs().any(|was| was.key == now.key && was.id != now.id));
    // Users know a bundle by its mount, not by its generated name.
    let name = |key: &model::ContentKey| {
        let mut bundles =
            new.container.files.iter().filter(|f| f.content.kind == model::ContentKind::Bundle);
        let mount = bundles.find(|file| file.content == *key);
        mount.map_or_else(|| key.to_string(), |file| format!("files at {}", file.target))
    };
    let replaced: BTreeSet<String> = replaced.map(|content| name(&content.key)).collect();
    changes.extend(replaced.iter().map(|key| change(key, "new content".to_owned())));
    changes
}

fn describe(key: &str, from: Option<&String>, to: Option<&String>) -> String {
    let covers = |public: &&str| {
        key.strip_prefix(*public).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    match (from, to) {
        _ if PUBLIC_KEYS.iter().any(covers) => {
            let [from, to] = [from, to].map(|value| value.map_or("(not set)", String::as_str));
            format!("{from} → {to}")
        }
        (None, _) => "added".to_owned(),
        (_, None) => "removed".to_owned(),
        _ => "changed".to_owned(),
    }
}

fn short_digest(image: Option<&String>) -> String {
    let digest = image.and_then(|image| image.rsplit(':').next()).unwrap_or("unknown");
    digest.chars().take(DIGEST_DIGITS).collect()
}

/// Returns the values of a service by their dotted keys. A list is one value.
fn settings(spec: &ServiceSpec) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let mut pending = vec![(String::new(), super::service(spec, &spec.depends_on))];
    while let Some((path, value)) = pending.pop() {
        match value {
            YamlValue::Map(entries) if !entries.is_empty() => {
                let dot = if path.is_empty() { "" } else { "." };
                pending.extend(
                    entries.into_iter().map(|(key, value)| (format!("{path}{dot}{key}"), value)),
                );
            }
            _ if path == "ports" => {
                let ports: Vec<String> = spec.ports.iter().map(short_port).collect();
                settings.insert(path, ports.join(", "));
            }
            YamlValue::Text(bytes) if path.starts_with("deploy.") && path.ends_with("memory") => {
                let whole = bytes.parse::<u64>().ok().filter(|bytes| bytes.is_multiple_of(MIB));
                settings.insert(path, whole.map_or(bytes, |bytes| format!("{}M", bytes / MIB)));
            }
            value => drop(settings.insert(path, one_line(&value, false))),
        }
    }
    settings
}

fn short_port(port: &Port) -> String {
    let address = port.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
    let protocol = if port.protocol == Protocol::Udp { "/udp" } else { "" };
    let mode = if port.mode == PortMode::Host { " (host)" } else { "" };
    format!("{address}{}:{}{protocol}{mode}", port.published, port.target)
}

/// Formats a value. Texts in a list are quoted, so that different lists never look the same.
fn one_line(value: &YamlValue, quoted: bool) -> String {
    match value {
        YamlValue::Text(text) if quoted => format!("{text:?}"),
        YamlValue::Bare(text) | YamlValue::Text(text) => text.clone(),
        YamlValue::List(items) => {
            let items: Vec<String> = items.iter().map(|item| one_line(item, true)).collect();
            format!("[{}]", items.join(", "))
        }
        YamlValue::Map(entries) => {
            let entry =
                |(key, value): &(String, YamlValue)| format!("{key}: {}", one_line(value, false));
            format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(service: &str) -> ServiceSpec {
        let document = format!(
            "name: shop\nservices: {{web: {{{service}}}}}\nsecrets: {{db: {{external: true}}}}"
        );
        let project = crate::parse_canonical(&document, false).expect("a valid document");
        ServiceSpec::clone(project.services.values().next().expect("one service"))
    }

    fn lines(old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
        changed_settings(old, new).iter().map(|c| format!("{}: {}", c.key, c.description)).collect()
    }

    #[test]
    fn changed_keys_are_named_without_confidential_values() {
        let old = spec(
            "image: 'a:1', environment: {KEPT: x, PASSWORD: one, OLD: y}, command: [run, one]",
        );
        let new = spec(
            "image: 'a:2', environment: {KEPT: x, PASSWORD: two, NEW: z}, command: [run, two], user: www, ports: ['81:80'], mem_limit: 64M, deploy: {replicas: 3}",
        );
        let expected = [
            "command: changed",
            "deploy.resources.limits.memory: (not set) → 64M",
            "environment.NEW: added",
            "environment.OLD: removed",
            "environment.PASSWORD: changed",
            "image: a:1 → a:2",
            "ports: (not set) → 81:80",
            "user: (not set) → www",
        ];
        assert_eq!(lines(&old, &new), expected);
        assert_eq!(changed_settings(&new, &new), []);
    }

    #[test]
    fn new_content_under_the_same_name_is_a_change() {
        let version = |digit: &str| {
            let mut spec = spec("image: 'a:1', secrets: [db]");
            spec.container.image.resolved = Some(format!("sha256:{digit}"));
            spec.set_content_versions(|_| digit.to_owned());
            spec
        };
        assert_eq!(
            lines(&version("1"), &version("2")),
            ["image: a:1 has new content (1 → 2)", "secret db: new content"]
        );
    }
}
