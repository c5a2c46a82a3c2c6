//! `clusterctl rebalance`: previews, starts and configures rebalancing.

use crate::admin::read::Reading;
use crate::admin::write::{propose, reply};
use crate::manager_driver::ManagerDriver;
use api::v1::{self, rebalance_request::Action};
use model::{Command, RebalanceAction, Service};
use planner::{PlannedMove, RebalancingPreview};
use std::time::Duration;
use tonic::Status;

/// Returns the setting and the progress of rebalancing and, with `preview`, the moves that it would make.
pub(crate) fn status(
    manager: &ManagerDriver,
    reading: Reading,
    preview: bool,
) -> v1::RebalancingReply {
    let state = &reading.state;
    let preview = if preview {
        // Planning a large cluster takes a while. This thread's other calls continue elsewhere meanwhile.
        tokio::task::block_in_place(|| {
            planner::preview_rebalancing(state, reading.now(), &manager.settings)
        })
    } else {
        RebalancingPreview::default()
    };
    let replica_move = |planned: &PlannedMove| {
        let task = &state.tasks[&planned.task];
        v1::ReplicaMove {
            replica: state.replica_name(task),
            from: state.node_name(task.node),
            to: state.node_name(planned.target),
        }
    };
    let remarks = preview.unavailable_nodes.iter().map(|(node, rejection)| {
        format!("{} accepts no replicas now: {rejection}", state.node_name(*node))
    });
    let failed = state.rebalancing.failed.iter().filter_map(|id| state.services.get(id));
    v1::RebalancingReply {
        automatic_delay_ms: state.rebalancing.automatic_delay.map(|d| d.as_millis() as u64),
        in_progress: state.rebalancing.requested,
        moves: preview.moves.iter().map(replica_move).collect(),
        remarks: remarks.collect(),
        failed: failed.map(Service::full_name).collect(),
        read: Some(reading.info),
    }
}

/// Starts rebalancing, or changes its setting.
pub(crate) async fn control(
    manager: &ManagerDriver,
    message: v1::RebalanceRequest,
) -> Result<v1::WriteReply, Status> {
    let action = match message.action() {
        Action::Start => RebalanceAction::Start,
        Action::EnableAutomatic => {
            RebalanceAction::SetAutomatic(Some(Duration::from_millis(message.delay_ms)))
        }
        Action::DisableAutomatic => RebalanceAction::SetAutomatic(None),
        Action::Unspecified => return Err(Status::invalid_argument("field `action` is missing")),
    };
    let (index, outcome) = propose(manager, Command::Rebalance(action), message.request).await?;
    Ok(reply(index, &outcome))
}
