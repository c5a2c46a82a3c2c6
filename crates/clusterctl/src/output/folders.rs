//! Where the files and folders of projects are.

use super::text;
use api::v1::FolderSummary;
use serde_json::{Value, json};

/// Formats one line, such as `shop ./data: on host2`.
pub(crate) fn describe(folder: &FolderSummary) -> String {
    let FolderSummary { project, path, home, host_path, .. } = folder;
    let place = match (home.as_str(), host_path.as_str()) {
        ("", _) => "unchanged, available on every node".to_owned(),
        (_, "") if folder.modified => {
            format!("on {home}, changed by a container; deployments do not update it")
        }
        (_, "") => format!("on {home}"),
        _ => format!("on {home}, in {host_path}"),
    };
    let others = match folder.other_copies.join(", ") {
        nodes if nodes.is_empty() => nodes,
        nodes => format!("; other changed copies are kept on {nodes}"),
    };
    text::escape(&format!("{project} {path}: {place}{others}"))
}

pub(crate) fn json(folder: &FolderSummary) -> Value {
    json!({
        "project": folder.project, "path": folder.path, "home": folder.home, "host_path": folder.host_path,
        "modified": folder.modified, "other_copies": folder.other_copies,
    })
}
