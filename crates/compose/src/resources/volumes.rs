//! Top-level `volumes`.

use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Reader, host_path};
use crate::resources::external;
use crate::yaml::tree::Node;
use model::{NodeName, VolumeName, VolumeSpec};
use std::collections::BTreeMap;

/// Reads all declared volumes.
pub(crate) fn read_volumes(
    r: &mut Reader<'_>,
    top: &Fields<'_>,
) -> BTreeMap<VolumeName, VolumeSpec> {
    let mut volumes = BTreeMap::new();
    let Some(node) = top.get("volumes") else { return volumes };
    for entry in r.map_entries(node, "volumes") {
        match entry.key.parse::<VolumeName>() {
            Ok(name) => {
                let spec = read_volume(r, &entry.node, entry.at, &entry.key);
                volumes.insert(name, spec);
            }
            Err(e) => r.log.error(entry.at, e.to_string()),
        }
    }
    volumes
}

fn read_volume(r: &mut Reader<'_>, node: &Node, at: Location, key: &str) -> VolumeSpec {
    r.section_path = format!("volumes.{key}");
    let fields = r.fields(node, "volumes", Section::Volume);
    let (external, old_name) = external(r, &fields);
    let name = r.text(&fields, "name").or(old_name);
    if let Some(name) = &name {
        // Volume names in the engine follow the same rule as node names here.
        if name.parse::<NodeName>().is_err() {
            r.log.error(at, format!("`{}` is not a valid volume name", sanitize(name)));
        }
    }
    let spec = VolumeSpec {
        driver: r.text(&fields, "driver").filter(|d| d != "local").unwrap_or_default(),
        options: fields.get("driver_opts").map(|n| r.labels(n, "driver_opts")).unwrap_or_default(),
        labels: fields.get("labels").map(|n| r.labels(n, "labels")).unwrap_or_default(),
        name: name.or_else(|| external.then(|| key.to_owned())),
        external,
    };
    if spec.driver.is_empty()
        && let Some(reason) =
            host_path::volume_exposure(|k| spec.options.get(k).map(String::as_str))
    {
        let at = fields.at("driver_opts").unwrap_or(at);
        r.require_grant(at, "driver_opts", &format!("volume `{}` {reason}", sanitize(key)));
    }
    spec
}
