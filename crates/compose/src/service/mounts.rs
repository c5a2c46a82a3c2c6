//! Mounts of a service, from `volumes` and `tmpfs`. Mounts that give a container access to its host need a
//! grant.

use crate::diagnostics::suggestion::not_declared_message;
use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Reader, host_path, single_line_text};
use crate::resources::Declarations;
use crate::service::{relative_mounts, templates};
use crate::yaml::scalar;
use crate::yaml::tree::{Node, Value};
use model::{Mount, MountOptions, MountSource, SelinuxLabel, VolumeName};
use std::collections::BTreeMap;

/// Path of the engine's socket on hosts and in containers.
const ENGINE_SOCKET: &str = "/var/run/docker.sock";

/// What reading mounts requires to know about the service.
pub(crate) struct MountContext<'k> {
    pub(crate) declarations: &'k Declarations,
    /// Whether a placement constraint binds the service to one node.
    pub(crate) pinned: bool,
}

/// Returns the mounts in the order of the file, with those from `tmpfs` last.
pub(crate) fn read_mounts(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    context: &MountContext<'_>,
) -> Vec<Mount> {
    let mut mounts = Mounts::default();
    if let Some(node) = fields.get("volumes") {
        for item in r.items(node, "volumes", false) {
            let mount = match &item.value {
                Value::Map(_) => read_long(r, item, context),
                _ => r
                    .scalar(item, "volumes", single_line_text)
                    .and_then(|s| parse_short(r, &s, item.at, context)),
            };
            mounts.add(r, mount, item.at);
        }
    }
    if let Some(node) = fields.get("tmpfs") {
        for item in r.items(node, "tmpfs", true) {
            let mount =
                r.scalar(item, "tmpfs", single_line_text).and_then(|s| parse_tmpfs(r, &s, item.at));
            mounts.add(r, mount, item.at);
        }
    }
    if let Some(at) = fields.at("use_api_socket")
        && r.boolean(fields, "use_api_socket") == Some(true)
        && !r.is_ignored(at, "use_api_socket")
    {
        let mount = parse_short(r, &format!("{ENGINE_SOCKET}:{ENGINE_SOCKET}"), at, context);
        mounts.add(r, mount, at);
    }
    r.check_item_count(fields.at, "volumes", mounts.list.len());
    // The canonical document has these last, under `tmpfs`.
    mounts.list.sort_by_key(needs_tmpfs_key);
    mounts.list
}

/// Whether a mount has options that only the `tmpfs` key supports.
pub(crate) fn needs_tmpfs_key(mount: &Mount) -> bool {
    mount.options.tmpfs.iter().any(|o| !o.starts_with("mode="))
}

/// The mounts read so far, with unique targets.
#[derive(Default)]
struct Mounts {
    list: Vec<Mount>,
    /// Positions in `list`, by target.
    positions: BTreeMap<String, usize>,
}

impl Mounts {
    fn add(&mut self, r: &mut Reader<'_>, mount: Option<Mount>, at: Location) {
        let Some(mut mount) = mount else { return };
        mount.options.selinux.take_if(|_| r.is_ignored(at, "selinux"));
        let position = *self.positions.entry(mount.target.clone()).or_insert(self.list.len());
        match self.list.get_mut(position) {
            Some(earlier) => {
                let target = sanitize(&mount.target);
                r.log.warn(at, format!("this mount replaces an earlier one at `{target}`"));
                *earlier = mount;
            }
            None => self.list.push(mount),
        }
    }
}

/// Parses `[SOURCE:]TARGET[:OPTIONS]`.
fn parse_short(
    r: &mut Reader<'_>,
    text: &str,
    at: Location,
    context: &MountContext<'_>,
) -> Option<Mount> {
    if is_windows_path(text) {
        r.log.error(at, format!("`{}` is a Windows path, but nodes run Linux", sanitize(text)));
        return None;
    }
    let parts: Vec<&str> = text.split(':').collect();
    let (source, path, options) = match parts[..] {
        [path] => ("", path, ""),
        [source, path] => (source, path, ""),
        [source, path, options] => (source, path, options),
        _ => {
            let help = "write `SOURCE:/TARGET` or `SOURCE:/TARGET:ro`";
            r.log.error_with_help(
                at,
                format!("`{}` has too many `:` for a mount", sanitize(text)),
                help,
            );
            return None;
        }
    };
    let read_only = options.rsplit(',').find(|o| matches!(*o, "ro" | "rw")) == Some("ro");
    let mut mount_options = MountOptions::default();
    for option in options.split(',') {
        read_option(r, option, at, &mut mount_options);
    }
    let target = parse_target(r, path, at)?;
    let source = if parts.len() == 1 {
        r.log.warn(at, anonymous_volume_warning(path));
        MountSource::Anonymous
    } else if source.starts_with(['/', '.', '~']) {
        MountSource::Bind(resolve_bind(r, source, &target, at, context)?)
    } else {
        MountSource::Volume(resolve_volume(r, source, at, context)?)
    };
    let is_bind = matches!(source, MountSource::Bind(_));
    if (mount_options.no_copy && is_bind) || (mount_options.propagation.is_some() && !is_bind) {
        let what = if is_bind {
            "`nocopy` applies only to volumes"
        } else {
            "propagation applies only to bind mounts"
        };
        r.log.warn(at, format!("`volumes`: {what}"));
    }
    if is_bind {
        mount_options.no_copy = false;
    } else {
        // The engine labels its own volumes for SELinux.
        (mount_options.propagation, mount_options.selinux) = (None, None);
    }
    Some(Mount { source, target, read_only, options: mount_options })
}

/// Propagation modes of bind mounts.
const PROPAGATION: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

fn read_option(r: &mut Reader<'_>, option: &str, at: Location, mount_options: &mut MountOptions) {
    match option {
        "" | "ro" | "rw" | "cached" | "delegated" | "consistent" => {}
        "z" => mount_options.selinux = Some(SelinuxLabel::Shared),
        "Z" => mount_options.selinux = Some(SelinuxLabel::Private),
        "nocopy" => mount_options.no_copy = true,
        mode if PROPAGATION.contains(&mode) => set_propagation(r, mode, at, mount_options),
        other => {
            let allowed = ["ro", "rw", "nocopy"].into_iter().chain(PROPAGATION);
            let hint = crate::diagnostics::suggestion::hint(other, allowed);
            let message = format!(
                "unknown mount option `{}` is ignored, and does not make the mount read-only{hint}",
                sanitize(other)
            );
            r.log.warn(at, message);
        }
    }
}

/// Sets the propagation. `rprivate` is the default. With `shared` and `rshared`, mounts of the container
/// appear on its host.
fn set_propagation(r: &mut Reader<'_>, mode: &str, at: Location, mount_options: &mut MountOptions) {
    if mode.ends_with("shared") {
        let message =
            format!("`{mode}` propagation makes mounts of the container appear on its host");
        r.require_grant(at, "volumes", &message);
    }
    mount_options.propagation = (mode != "rprivate").then(|| mode.to_owned());
}

fn is_windows_path(path: &str) -> bool {
    let bytes = path.as_bytes();
    bytes.len() > 2
        && bytes[0].is_ascii_alphabetic()
        && bytes[1] == b':'
        && matches!(bytes[2], b'\\' | b'/')
        && path[2..].contains([':', '\\'])
}

fn parse_target(r: &mut Reader<'_>, path: &str, at: Location) -> Option<String> {
    let normal = host_path::normalize(path);
    if !path.starts_with('/') || normal == "/" {
        let help = "write mounts as `SOURCE:/TARGET`";
        let message =
            format!("`{}` is not an absolute path below `/` in the container", sanitize(path));
        r.log.error_with_help(at, message, help);
        return None;
    }
    Some(normal)
}

fn resolve_volume(
    r: &mut Reader<'_>,
    name: &str,
    at: Location,
    context: &MountContext<'_>,
) -> Option<VolumeName> {
    match name.parse::<VolumeName>() {
        _ if name.contains("{{") => {
            let reason = "placeholders are supported only in host paths, not in volume names";
            r.refuse_value(
                at,
                "volumes",
                reason,
                "write an absolute path that exists on the nodes",
            );
            None
        }
        Ok(name) if context.declarations.volumes.contains(&name) => Some(name),
        Ok(_) => {
            let similar =
                r.suggest(name, context.declarations.volumes.iter().map(VolumeName::as_str));
            r.log.error(at, not_declared_message("volume", name, similar, "volumes"));
            None
        }
        Err(e) => {
            r.log.error_with_help(
                at,
                e.to_string(),
                "to mount a host path, start it with `/` or `./`",
            );
            None
        }
    }
}

/// Returns the absolute host path of a bind mount, if the service may mount it. The path of a file or folder
/// that is shipped with the project stays relative.
fn resolve_bind(
    r: &mut Reader<'_>,
    path: &str,
    target: &str,
    at: Location,
    context: &MountContext<'_>,
) -> Option<String> {
    let path = &templates::expand_strict(r, path, "volumes", at)?;
    let absolute = if path.starts_with('/') {
        host_path::normalize(path)
    } else {
        let path = relative_mounts::resolve_path(r, path, target, at, context)?;
        if relative_mounts::is_relative(&path) {
            return Some(path);
        }
        path
    };
    if absolute.split('/').nth(1).is_some_and(|top| top.contains("{{")) {
        r.require_grant(
            at,
            "volumes",
            &format!("`{}` could be any folder of the host", sanitize(path)),
        );
    }
    if let Some(reason) = host_path::host_exposure(&absolute) {
        r.require_grant_for_value(
            at,
            "volumes",
            &absolute,
            &format!("`{}` {reason}", sanitize(path)),
        );
    }
    Some(absolute)
}

/// Returns the warning about an anonymous volume, whose data is lost when the container is replaced. Docker
/// Compose would restart the container instead.
fn anonymous_volume_warning(path: &str) -> String {
    format!(
        "`volumes`: data in {} is lost when its container is replaced; use a named volume to keep it",
        sanitize(path)
    )
}

fn read_long(r: &mut Reader<'_>, node: &Node, context: &MountContext<'_>) -> Option<Mount> {
    let inner = r.fields(node, "volumes", Section::Mount);
    let source = r.text(&inner, "source");
    let read_only = r.boolean(&inner, "read_only").unwrap_or(false);
    let kind = r.text(&inner, "type").unwrap_or_else(|| "volume".to_owned());
    let path = r.text(&inner, "target");
    let (mount_options, may_create) = read_options(r, &inner);
    let Some(path) = path else {
        r.log.error(node.at, "`volumes` needs a `target`");
        return None;
    };
    let target = parse_target(r, &path, node.at)?;
    let source = match (kind.as_str(), source) {
        ("volume", None) => {
            r.log.warn(node.at, anonymous_volume_warning(&path));
            MountSource::Anonymous
        }
        ("volume", Some(name)) => MountSource::Volume(resolve_volume(r, &name, node.at, context)?),
        ("bind", Some(path)) if is_windows_path(&path) => {
            r.log.error(
                node.at,
                format!("`{}` is a Windows path, but nodes run Linux", sanitize(&path)),
            );
            return None;
        }
        ("bind", Some(path)) => {
            let path = resolve_bind(r, &path, &target, node.at, context)?;
            r.required_paths.extend((!may_create).then(|| path.clone()));
            MountSource::Bind(path)
        }
        ("bind", None) => {
            r.log.error(node.at, "`type: bind` needs a `source`");
            return None;
        }
        ("tmpfs", _) => {
            let size = inner.get("tmpfs").and_then(|part| {
                let part = r.fields_within(part, "tmpfs", Section::MountTmpfs);
                r.value(&part, "size", scalar::bytes)
            });
            MountSource::Tmpfs { size }
        }
        ("image" | "cluster" | "npipe", _) => {
            let reason = format!("mounts of `type: {kind}` cannot be used in a cluster");
            r.refuse_key(node.at, "volumes", &reason, "use a named volume");
            return None;
        }
        _ => {
            let hint = crate::diagnostics::suggestion::hint(
                &kind,
                ["volume", "bind", "tmpfs"].into_iter(),
            );
            r.log.error(node.at, format!("`type`: unknown value `{kind}`{hint}"));
            return None;
        }
    };
    Some(Mount { source, target, read_only, options: mount_options })
}

/// Reads the options of the long form, and whether a missing source may be created.
fn read_options(r: &mut Reader<'_>, mount: &Fields<'_>) -> (MountOptions, bool) {
    let mut may_create = true;
    let mut mount_options = MountOptions::default();
    if let Some(part) = mount.get("bind") {
        let part = r.fields(part, "bind", Section::MountBind);
        may_create = r.boolean(&part, "create_host_path") != Some(false);
        let mode = r.one_of_words(&part, "propagation", &PROPAGATION.map(|p| (p, p)));
        if let (Some(mode), Some(at)) = (mode, part.at("propagation")) {
            set_propagation(r, mode, at, &mut mount_options);
        }
        let modes =
            [("enabled", false), ("disabled", true), ("writable", false), ("readonly", false)];
        mount_options.not_recursive = r.one_of_words(&part, "recursive", &modes).unwrap_or(false);
        let labels = [SelinuxLabel::Shared, SelinuxLabel::Private].map(|l| (l.as_option(), l));
        mount_options.selinux = r.one_of_words(&part, "selinux", &labels);
    }
    if let Some(part) = mount.get("volume") {
        let part = r.fields(part, "volume", Section::MountVolume);
        mount_options.no_copy = r.boolean(&part, "nocopy").unwrap_or(false);
        mount_options.subpath = r.value(&part, "subpath", |text| {
            host_path::normalize_relative(text)
                .filter(|p| !p.is_empty())
                .ok_or_else(|| "a relative path inside the volume".to_owned())
        });
        if let Some(labels) = part.get("labels") {
            r.labels(labels, "labels");
        }
    }
    if let Some(part) = mount.get("tmpfs") {
        let part = r.fields(part, "tmpfs", Section::MountTmpfs);
        if let Some(mode) = r.mode(&part, "mode") {
            mount_options.tmpfs.push(format!("mode={mode:o}"));
        }
    }
    if let Some(part) = mount.get("image") {
        r.fields_within(part, "image", Section::MountImage);
    }
    (mount_options, may_create)
}

/// Parses `tmpfs` entries such as `/run:size=64m,ro`.
fn parse_tmpfs(r: &mut Reader<'_>, text: &str, at: Location) -> Option<Mount> {
    let (path, options) = text.split_once(':').unwrap_or((text, ""));
    let target = parse_target(r, path, at)?;
    let (mut size, mut read_only) = (None, false);
    let mut mount_options = MountOptions::default();
    for option in options.split(',') {
        match option.split_once('=').unwrap_or((option, "")) {
            ("" | "rw", _) => {}
            ("ro", _) => read_only = true,
            ("size", value) if !value.ends_with('%') => match scalar::bytes(value) {
                Ok(bytes) => size = Some(bytes),
                Err(expected) => r.log.error(at, format!("`tmpfs`: `size`: expected {expected}")),
            },
            _ => match parse_tmpfs_option(option) {
                Ok(option) => mount_options.tmpfs.push(option),
                Err(expected) => {
                    r.log.error(
                        at,
                        format!("`tmpfs`: expected {expected}, found `{}`", sanitize(option)),
                    );
                }
            },
        }
    }
    Some(Mount { source: MountSource::Tmpfs { size }, target, read_only, options: mount_options })
}

/// Checks an option of a `tmpfs` mount (tmpfs(5), mount(8)).
fn parse_tmpfs_option(text: &str) -> Result<String, String> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let number = !value.is_empty() && value.bytes().all(|b| b.is_ascii_digit());
    match name {
        "mode" if u32::from_str_radix(value, 8).is_ok_and(|m| m <= 0o7777) => Ok(text.to_owned()),
        "size" if value.strip_suffix('%').is_some_and(|n| n.parse::<u8>().is_ok()) => {
            Ok(text.to_owned())
        }
        "uid" | "gid" | "nr_inodes" | "nr_blocks" if number => Ok(text.to_owned()),
        "exec" | "noexec" | "suid" | "nosuid" | "dev" | "nodev" | "sync" | "async" | "atime"
        | "noatime" | "diratime" | "nodiratime" | "relatime" | "norelatime" | "strictatime"
            if value.is_empty() =>
        {
            Ok(text.to_owned())
        }
        _ => Err("an option such as `size=64m`, `mode=1777`, `uid=1000` or `noexec`".to_owned()),
    }
}
