//! `secrets` and `configs` of a service, which its containers get as files.

use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Reader, host_path, single_line_text};
use crate::resources::contents::{DeclaredContents, KINDS, resolve_reference};
use crate::yaml::tree::{Node, Value};
use model::{ContentKind, ContentMount, Mount};
use std::collections::BTreeSet;

/// Mask that removes write permission from a file mode.
const READ_ONLY_MASK: u32 = 0o555;

/// Default mode of the files.
const DEFAULT_MODE: u32 = 0o444;

/// Returns the secrets and configs that a service mounts as files.
pub(crate) fn read_content_mounts(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    all: &DeclaredContents,
    mounts: &[Mount],
) -> Vec<ContentMount> {
    let mut used_targets: BTreeSet<String> = mounts.iter().map(|m| m.target.clone()).collect();
    let mut files = Vec::new();
    for (kind, parent_key, folder) in KINDS {
        let Some(node) = fields.get(parent_key) else { continue };
        for item in r.items(node, parent_key, false) {
            let Some(file) = read_content_mount(r, item, all, (kind, parent_key, folder)) else {
                continue;
            };
            if used_targets.insert(file.target.clone()) {
                files.push(file);
            } else {
                r.log.error(item.at, format!("several mounts at `{}`", sanitize(&file.target)));
            }
        }
    }
    r.check_item_count(fields.at, "secrets", files.len());
    files
}

/// Reads a reference in the short or the long form.
fn read_content_mount(
    r: &mut Reader<'_>,
    item: &Node,
    all: &DeclaredContents,
    (kind, parent_key, folder): (ContentKind, &'static str, &str),
) -> Option<ContentMount> {
    let (mut target, mut uid, mut gid, mut mode) = (None, None, None, None);
    let source = if let Value::Map(_) = item.value {
        let inner = r.fields_within(item, parent_key, Section::Reference);
        if inner.get("source").is_none() {
            r.log.error(item.at, format!("`{parent_key}` needs a `source`"));
        }
        target = r.text(&inner, "target");
        uid = r.value(&inner, "uid", parse_id);
        gid = r.value(&inner, "gid", parse_id);
        mode = r.mode(&inner, "mode");
        r.text(&inner, "source")
    } else {
        r.scalar(item, parent_key, single_line_text)
    }?;
    let target = mount_target(r, target.as_deref().unwrap_or(&source), folder, item.at);
    let (content, external) = resolve_reference(r, kind, &source, item.at, all)?;
    Some(ContentMount {
        content,
        external,
        version: String::new(),
        target: target?,
        uid: uid.unwrap_or(0),
        gid: gid.unwrap_or(0),
        mode: mode.unwrap_or(DEFAULT_MODE) & READ_ONLY_MASK,
        bundle: None,
    })
}

/// Parses a numeric user or group ID. Names are unknown here, because every image has its own.
fn parse_id(text: &str) -> Result<u32, String> {
    text.trim().parse().map_err(|_| "a numeric user or group ID such as `1000`".to_owned())
}

/// Returns the path in the container. A relative path starts at the default folder of its kind.
fn mount_target(r: &mut Reader<'_>, path: &str, folder: &str, at: Location) -> Option<String> {
    let full = if path.starts_with('/') { path.to_owned() } else { format!("{folder}{path}") };
    let normal = host_path::normalize(&full);
    if normal == "/" || full.ends_with('/') || full.split('/').any(|part| part == "..") {
        r.log.error(at, format!("`{}` is not a valid file path in the container", sanitize(path)));
        return None;
    }
    Some(normal)
}
