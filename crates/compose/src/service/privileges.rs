//! Privileges of a container: capabilities, security options and groups. Those that give it access to its
//! host need a grant.

use crate::diagnostics::{Location, is_unprintable, sanitize};
use crate::reader::{Fields, Reader, single_line_text};
use crate::yaml::scalar;
use model::EngineOptions;

/// Capabilities that affect only the container's own namespaces, or that the engine grants by default.
const CONTAINER_CAPABILITIES: [&str; 22] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "SYS_NICE",
    "SYS_PTRACE",
    "SYS_RESOURCE",
];

/// Capabilities that affect the host. Each lets a container take over its host or disturb other containers.
const HOST_CAPABILITIES: [&str; 20] = [
    "ALL",
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "DAC_READ_SEARCH",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "PERFMON",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_MODULE",
    "SYS_PACCT",
    "SYS_RAWIO",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

pub(crate) fn read_privileges(r: &mut Reader<'_>, fields: &Fields<'_>, engine: &mut EngineOptions) {
    engine.cap_drop = r.list(fields, "cap_drop", parse_capability);
    engine.cap_add = r.list(fields, "cap_add", parse_capability);
    if let Some(node) = fields.get("cap_add") {
        for item in r.items(node, "cap_add", true) {
            let name = item.scalar().and_then(|text| parse_capability(text).ok());
            let Some(name) = name.filter(|c| HOST_CAPABILITIES.contains(&c.as_str())) else {
                continue;
            };
            let message = format!("capability `{name}` gives the container access to its host");
            r.require_grant_for_value(item.at, "cap_add", &name, &message);
        }
    }
    engine.privileged = r.boolean(fields, "privileged").unwrap_or(false);
    if let Some(at) = fields.at("privileged").filter(|_| engine.privileged) {
        r.require_grant(at, "privileged", "a privileged container has root access to its host");
    }
    engine.read_only = r.boolean(fields, "read_only").unwrap_or(false);
    engine.group_add = r.list(fields, "group_add", single_line_text);
    read_security_options(r, fields, engine);
}

/// Parses the name of a capability: `CAP_NET_ADMIN` and `net_admin` both become `NET_ADMIN`.
fn parse_capability(text: &str) -> Result<String, String> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    let all_capabilities = || CONTAINER_CAPABILITIES.into_iter().chain(HOST_CAPABILITIES);
    if all_capabilities().any(|k| k == name) {
        return Ok(name.to_owned());
    }
    let hint = crate::diagnostics::suggestion::nearest(name, all_capabilities())
        .map(|n| format!(" (did you mean `{n}`?)"));
    Err(format!("a capability such as `NET_ADMIN`{}", hint.unwrap_or_default()))
}

fn read_security_options(r: &mut Reader<'_>, fields: &Fields<'_>, engine: &mut EngineOptions) {
    let Some(node) = fields.get("security_opt") else { return };
    for item in r.items(node, "security_opt", false) {
        if let Some(profile) = item.scalar().and_then(|text| text.strip_prefix("seccomp={")) {
            add_seccomp_profile(r, &format!("{{{profile}"), item.at, engine);
            continue;
        }
        let Some(text) = r.scalar(item, "security_opt", single_line_text) else { continue };
        let (name, value) = text.split_once(['=', ':']).unwrap_or((&text, ""));
        match (name, value) {
            ("no-new-privileges", "") => engine.security_opt.push("no-new-privileges".to_owned()),
            ("no-new-privileges", on) => match scalar::boolean(on) {
                Ok(true) => engine.security_opt.push("no-new-privileges".to_owned()),
                Ok(false) => {}
                Err(expected) => {
                    r.log.error(item.at, format!("`security_opt`: expected {expected}"));
                }
            },
            ("seccomp" | "apparmor" | "systempaths", "unconfined") | ("label", "disable") => {
                let message =
                    format!("`{name}={value}` disables protection that isolates the container");
                r.require_grant_for_value(
                    item.at,
                    "security_opt",
                    &format!("{name}={value}"),
                    &message,
                );
                engine.security_opt.push(format!("{name}={value}"));
            }
            ("seccomp", "builtin") => engine.security_opt.push("seccomp=builtin".to_owned()),
            ("seccomp", _) if r.is_ignored(item.at, "security_opt") => {}
            ("seccomp", path) => match &r.options.deployer {
                Some(deployer) => {
                    if let Some(file) = deployer.files.read_file(path, true, item.at, &mut r.log) {
                        add_seccomp_profile(r, &file.text(), item.at, engine);
                    }
                }
                None => r.log.error(item.at, "a canonical document cannot refer to files"),
            },
            ("apparmor", "docker-default") | ("label", _) if sets_no_selinux_type(value) => {
                engine.security_opt.push(format!("{name}={value}"));
            }
            // The rules of such a profile or type are known only on the nodes, and may allow everything.
            ("apparmor" | "label", _) if !value.is_empty() => {
                let message = format!("`{name}={}` may not isolate the container", sanitize(value));
                r.require_grant_for_value(
                    item.at,
                    "security_opt",
                    &format!("{name}={value}"),
                    &message,
                );
                engine.security_opt.push(format!("{name}={value}"));
            }
            _ => {
                let allowed = ["no-new-privileges", "seccomp", "apparmor", "label", "systempaths"];
                let hint = crate::diagnostics::suggestion::hint(name, allowed.into_iter());
                r.log.error(item.at, format!("unknown security option `{}`{hint}", sanitize(name)));
            }
        }
    }
}

/// Adds the JSON text of a seccomp profile. It may allow everything, so it needs the same grant as no profile.
fn add_seccomp_profile(r: &mut Reader<'_>, json: &str, at: Location, engine: &mut EngineOptions) {
    let json: String = json.lines().map(str::trim).collect();
    if !json.starts_with('{') || json.contains(is_unprintable) {
        r.log.error(at, "`security_opt`: the seccomp profile is not a JSON object");
        return;
    }
    let message = "a seccomp profile of its own may not isolate the container";
    r.require_grant_for_value(at, "security_opt", "seccomp=unconfined", message);
    engine.security_opt.push(format!("seccomp={json}"));
}

/// Whether an `SELinux` option sets anything but the type, which determines what a process may do.
fn sets_no_selinux_type(value: &str) -> bool {
    !value.is_empty() && !value.starts_with("type")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attack_13_recognizes_capabilities_in_any_spelling() {
        for text in ["NET_ADMIN", "net_admin", "CAP_NET_ADMIN", "cap_net_admin"] {
            assert_eq!(parse_capability(text), Ok("NET_ADMIN".into()), "{text}");
        }
        assert_eq!(
            parse_capability("NET_ADMN"),
            Err("a capability such as `NET_ADMIN` (did you mean `NET_ADMIN`?)".into())
        );
        assert!(CONTAINER_CAPABILITIES.iter().all(|c| !HOST_CAPABILITIES.contains(c)));
    }
}
