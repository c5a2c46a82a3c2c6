//! Volumes as a table and as JSON.

use super::table::Table;
use super::text;
use api::v1::{VolumeSummary, volume_summary::State};
use serde_json::{Value, json};

/// Formats the table of `volume ls`.
pub(crate) fn table(volumes: &[VolumeSummary]) -> String {
    let mut table = Table::new(&["NAME", "PROJECT", "NODE", "SIZE", "STATE", "USED BY"]);
    for volume in volumes {
        table.row([
            volume.name.clone(),
            volume.project.clone(),
            volume.node.clone(),
            volume.size.map_or_else(|| "-".to_owned(), text::bytes),
            state(volume).to_owned(),
            volume.used_by.join(", "),
        ]);
    }
    table.render()
}

/// Scripts rely on these words, so they never change.
fn state(volume: &VolumeSummary) -> &'static str {
    match volume.state() {
        State::InUse => "in use",
        State::Unused => "unused",
        State::LeftBehind => "left behind",
        State::NodeLost => "node lost",
        State::Damaged => "damaged",
        State::Deleting => "deleting",
        State::OldCopy => "old copy",
        State::Unspecified => "unknown",
    }
}

/// Returns the next step for a volume that needs attention.
pub(crate) fn warning(volume: &VolumeSummary) -> Option<String> {
    let VolumeSummary { name, node, engine_name, .. } = volume;
    let line = match volume.state() {
        State::Damaged => format!(
            "{name} held data and is missing on {node}; to start with an empty volume, run `clusterctl volume create {name}`"
        ),
        State::OldCopy => format!(
            "no service uses the old copy of {name} on {node}; delete it with `clusterctl volume rm {node}:{engine_name}`"
        ),
        _ => return None,
    };
    Some(text::escape(&line))
}

pub(crate) fn json(v: &VolumeSummary) -> Value {
    json!({
        "name": v.name, "project": v.project, "volume": v.volume, "node": v.node, "state": state(v),
        "size": v.size, "used_by": v.used_by, "running": v.running, "holds_data": v.holds_data,
        "external": v.external, "engine_name": v.engine_name, "driver": v.driver, "path": v.path,
        "created_ms": (v.created_ms != 0).then_some(v.created_ms),
    })
}
