//! Truncates reports from nodes before they are written to the log. The state would not keep more, and every
//! manager stores the log.

use api::v1;
use api::v1::copy_status::State;
use model::{CopyReport, CopyState, NodeId, NodeInfo, Report, limits};
use tonic::Status;

/// Maximum length of a text in the node information; longer than what the state keeps.
const MAX_TEXT_BYTES: usize = 256;
/// Number of statuses that cost as much rate limit as one report.
const STATUSES_PER_TOKEN: usize = 200;

/// Returns the truncated information about a node.
pub(super) fn facts(mut facts: v1::Facts) -> NodeInfo {
    for text in [&mut facts.os, &mut facts.arch, &mut facts.engine, &mut facts.version] {
        truncate_text(text, MAX_TEXT_BYTES);
    }
    facts.busy_ports.truncate(limits::MAX_BUSY_PORTS);
    facts.shared_ports.truncate(limits::MAX_HTTP_PORTS);
    facts.into()
}

/// Returns how many rate limit tokens a report costs.
pub(super) fn report_weight(message: &v1::ReportRequest) -> u32 {
    let items = message.statuses.len() + message.deleted_volumes.len();
    1 + (items / STATUSES_PER_TOKEN) as u32
}

/// Returns the truncated report about a node's tasks and volumes.
pub(super) fn report(node: NodeId, message: v1::ReportRequest) -> Result<Report, Status> {
    let most = limits::MAX_STATUSES_PER_REPORT;
    if message.statuses.len().max(message.deleted_volumes.len()) > most {
        return Err(Status::resource_exhausted(format!("a report holds at most {most} statuses")));
    }
    let status = |mut status: v1::Status| {
        truncate_text(&mut status.reason, limits::MAX_REASON_BYTES);
        status.try_into()
    };
    let volumes = message.deleted_volumes.into_iter().map(TryInto::try_into);
    Ok(Report {
        node,
        statuses: message.statuses.into_iter().map(status).collect::<Result<_, _>>()?,
        deleted_volumes: volumes.collect::<Result<_, _>>()?,
    })
}

/// Returns the truncated report about a node's working copies.
pub(super) fn copies(node: NodeId, message: v1::ReportCopiesRequest) -> Result<CopyReport, Status> {
    let copy = |status: v1::CopyStatus| {
        let state = match status.state() {
            State::Unspecified => return Err(Status::invalid_argument("missing field `state`")),
            State::Unchanged => CopyState::Unchanged,
            State::Extended => CopyState::Extended,
            State::Modified => CopyState::Modified,
        };
        Ok((status.volume.unwrap_or_default().try_into()?, state))
    };
    let copies = message.copies.into_iter().take(limits::MAX_STATUSES_PER_REPORT).map(copy);
    Ok(CopyReport { node, copies: copies.collect::<Result<_, _>>()? })
}

fn truncate_text(text: &mut String, bytes: usize) {
    let end = (0..=bytes.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Command;

    #[test]
    fn attack_25_truncates_node_reports() {
        let long = "é".repeat(1 << 20);
        let status = v1::Status { state: 7, reason: long.clone(), ..v1::Status::default() };
        let message = v1::ReportRequest { statuses: vec![status; 3], deleted_volumes: vec![] };
        let written = api::encode(&Command::Report(report(NodeId(1), message).unwrap()));
        assert!(written.len() < 4 * limits::MAX_REASON_BYTES, "{} bytes", written.len());
        let busy_ports = vec![7; 1 << 20];
        let own = v1::Facts { os: long.clone(), version: long, busy_ports, ..v1::Facts::default() };
        assert!(api::encode(&facts(own)).len() < 4 * MAX_TEXT_BYTES);
    }

    #[test]
    fn attack_25_long_reports_cost_more() {
        let report = |statuses: usize| v1::ReportRequest {
            statuses: vec![v1::Status::default(); statuses],
            deleted_volumes: vec![],
        };
        assert_eq!([0, 1, 500].map(|n| report_weight(&report(n))), [1, 1, 3]);
        assert!(self::report(NodeId(1), report(limits::MAX_STATUSES_PER_REPORT + 1)).is_err());
    }
}
