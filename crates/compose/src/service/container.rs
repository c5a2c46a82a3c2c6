//! Settings of a service's containers: image, command, labels, host names and logging.

use crate::diagnostics::{is_unprintable, sanitize, suggestion};
use crate::keys::Section;
use crate::reader::{Fields, Pair, Reader, single_line_text};
use crate::service::{command_line, engine, environment, healthcheck, templates};
use crate::yaml::scalar;
use crate::yaml::tree::{Node, Value};
use model::{ContainerSpec, Image, Logging, Mount, PullPolicy};
use std::collections::BTreeMap;

/// Maximum length of a host name in Linux, in bytes.
const MAX_HOSTNAME_BYTES: usize = 64;

/// Reads the settings of the containers, except for `files` and `hooks`. The mounts are given.
pub(crate) fn read_container(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    mounts: Vec<Mount>,
) -> ContainerSpec {
    ContainerSpec {
        image: image(r, fields),
        command: command(r, fields, "command"),
        entrypoint: command(r, fields, "entrypoint"),
        environment: environment::read_environment(r, fields),
        labels: labels(r, fields),
        user: r.text(fields, "user"),
        working_dir: r.text(fields, "working_dir"),
        hostname: read_hostname(r, fields),
        mounts,
        files: Vec::new(),
        healthcheck: healthcheck::read_healthcheck(r, fields),
        stop_signal: r.non_empty(fields, "stop_signal", parse_signal),
        stop_grace_period: r.value(fields, "stop_grace_period", scalar::duration),
        init: r.boolean(fields, "init"),
        tty: r.boolean(fields, "tty").unwrap_or(false),
        stdin_open: r.boolean(fields, "stdin_open").unwrap_or(false),
        extra_hosts: extra_hosts(r, fields),
        logging: logging(r, fields),
        engine_options: engine::read_engine(r, fields),
        hooks: model::Hooks::default(),
    }
}

/// Returns the labels. `labels` take precedence over `label_file`.
fn labels(r: &mut Reader<'_>, fields: &Fields<'_>) -> BTreeMap<String, String> {
    let mut labels = environment::read_label_files(r, fields);
    if let Some(node) = fields.get("labels") {
        labels.extend(r.labels(node, "labels"));
    }
    labels
}

fn image(r: &mut Reader<'_>, fields: &Fields<'_>) -> Image {
    Image {
        reference: r.non_empty(fields, "image", parse_image_reference).unwrap_or_default(),
        resolved: resolved(r, fields),
        pull: read_pull_policy(r, fields),
    }
}

/// Returns the resolved image from a canonical document. Files of users cannot set it.
fn resolved(r: &mut Reader<'_>, fields: &Fields<'_>) -> Option<String> {
    if r.options.deployer.is_some() {
        return None;
    }
    let node = fields.get("x-cluster")?;
    let extension = r.fields(node, "x-cluster", Section::Cluster);
    r.value(&extension, "resolved", parse_image_reference)
}

/// Parses an image reference.
pub(crate) fn parse_image_reference(text: &str) -> Result<String, String> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-/:@[]+".contains(&b);
    let valid = text.len() <= 512
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[')
        && text.bytes().all(allowed)
        && !text.ends_with([':', '/', '@']);
    if valid { Ok(text.to_owned()) } else { Err("an image name such as `nginx:1.29`".to_owned()) }
}

fn read_pull_policy(r: &mut Reader<'_>, fields: &Fields<'_>) -> PullPolicy {
    let Some(policy) = r.text(fields, "pull_policy") else { return PullPolicy::default() };
    let at = fields.at("pull_policy").unwrap_or(fields.at);
    match policy.as_str() {
        "always" => PullPolicy::Always,
        "never" | "build" => PullPolicy::Never,
        "missing" | "if_not_present" => PullPolicy::Missing,
        other if matches!(other, "daily" | "weekly" | "refresh") || other.starts_with("every_") => {
            let how = format!(
                "`{other}` is treated as `missing`; images are resolved once per deployment"
            );
            r.report_emulated(at, "pull_policy", &how);
            PullPolicy::Missing
        }
        other => {
            let similar = suggestion::nearest(
                other,
                ["always", "never", "missing", "if_not_present"].into_iter(),
            );
            let hint = similar.map(|n| format!("; did you mean `{n}`?")).unwrap_or_default();
            r.log.error(at, format!("`pull_policy`: unknown value `{other}`{hint}"));
            PullPolicy::default()
        }
    }
}

/// Reads a command: a list of words, or a text that is split into words without a shell.
fn command(r: &mut Reader<'_>, fields: &Fields<'_>, key: &str) -> Option<Vec<String>> {
    let node = fields.get(key)?;
    read_command_words(r, node, key)
}

pub(crate) fn read_command_words(
    r: &mut Reader<'_>,
    node: &Node,
    key: &str,
) -> Option<Vec<String>> {
    if let Value::Scalar(line) = &node.value {
        return match command_line::split(line) {
            Ok(command_line::CommandLine { words, operator }) => {
                if let Some(operator) = operator {
                    let message = format!(
                        "`{key}` ends at `{operator}`, because no shell runs it; to run all of it, write `sh -c \"...\"`"
                    );
                    r.log.warn(node.at, message);
                }
                r.check_item_count(node.at, key, words.len());
                Some(words)
            }
            Err(open) => {
                r.log.error(node.at, format!("`{key}`: missing end of {open}"));
                None
            }
        };
    }
    Some(read_texts(r, node, key))
}

/// Returns the texts of a list.
pub(crate) fn read_texts(r: &mut Reader<'_>, node: &Node, key: &str) -> Vec<String> {
    let items = r.items(node, key, false);
    items.iter().filter_map(|item| r.scalar(item, key, |s| Ok(s.to_owned()))).collect()
}

fn read_hostname(r: &mut Reader<'_>, fields: &Fields<'_>) -> Option<String> {
    let node = fields.non_empty("hostname")?;
    // The engine accepts any text that the kernel accepts.
    let check = |text: &str| match single_line_text(text) {
        Ok(name) if name.len() <= MAX_HOSTNAME_BYTES => Ok(name),
        _ => Err(format!("a host name of at most {MAX_HOSTNAME_BYTES} bytes")),
    };
    templates::expand_and_check(r, node, "hostname", check)
}

/// Parses a host name.
pub(crate) fn parse_hostname(text: &str) -> Result<String, String> {
    let valid = (1..=model::limits::MAX_NAME_BYTES).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        && text.starts_with(|c: char| c.is_ascii_alphanumeric());
    if valid {
        Ok(text.to_owned())
    } else {
        Err("a host name of letters, digits, `-`, `_` and `.`".to_owned())
    }
}

fn parse_signal(text: &str) -> Result<String, String> {
    let upper = text.to_ascii_uppercase();
    let valid = (1..=16).contains(&upper.len())
        && upper.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'+' || b == b'-');
    if valid { Ok(upper) } else { Err("a signal such as `SIGTERM`".to_owned()) }
}

/// Reads `name:address`, `name=address`, or a map. A name may have several addresses.
pub(crate) fn extra_hosts(r: &mut Reader<'_>, fields: &Fields<'_>) -> Vec<String> {
    let Some(node) = fields.get("extra_hosts") else { return Vec::new() };
    let mut hosts: Vec<Pair> = Vec::new();
    if let Value::Map(entries) = &node.value {
        for entry in entries {
            for address in r.items(&entry.node, "extra_hosts", true) {
                let value = r.scalar(address, "extra_hosts", single_line_text);
                hosts.push(Pair { key: entry.key.clone(), value, at: entry.at });
            }
        }
    } else {
        for item in r.items(node, "extra_hosts", false) {
            let Some(line) = r.scalar(item, "extra_hosts", single_line_text) else { continue };
            let cut = line.find('=').or_else(|| line.find(':'));
            let (key, value) = match cut {
                Some(i) => (line[..i].to_owned(), Some(line[i + 1..].to_owned())),
                None => (line, None),
            };
            hosts.push(Pair { key, value, at: item.at });
        }
    }
    let mut lines = Vec::new();
    for Pair { key, value, at } in hosts {
        let address = value
            .as_deref()
            .map(|v| v.trim_matches(['[', ']']))
            .filter(|v| *v == "host-gateway" || v.parse::<std::net::IpAddr>().is_ok());
        match address {
            Some(address) if !key.is_empty() && !key.contains(is_unprintable) => {
                lines.push(format!("{key}:{address}"));
            }
            _ => {
                let key = sanitize(&key);
                r.log.error(at, format!("`extra_hosts`: expected `name:address` for `{key}`"));
            }
        }
    }
    r.check_item_count(node.at, "extra_hosts", lines.len());
    lines
}

fn logging(r: &mut Reader<'_>, fields: &Fields<'_>) -> Option<Logging> {
    let node = fields.get("logging")?;
    let inner = r.fields(node, "logging", Section::Logging);
    Some(Logging {
        driver: r.text(&inner, "driver").unwrap_or_else(|| "json-file".to_owned()),
        options: inner.get("options").map(|n| r.labels(n, "options")).unwrap_or_default(),
    })
}
