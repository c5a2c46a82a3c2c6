//! The planner's reason for a waiting replica as a message for programs.

use api::v1::{WaitingInfo, waiting_info::Kind};
use planner::Reason;

/// Converts a reason. Its text for people is `Reason::to_string`.
pub(crate) fn waiting_info(reason: &Reason) -> WaitingInfo {
    let text = |end: &Option<String>| end.clone().unwrap_or_default();
    let with_nodes = |kind: Kind, nodes: &[&model::NodeName]| WaitingInfo {
        nodes: nodes.iter().map(ToString::to_string).collect(),
        ..of_kind(kind)
    };
    match reason {
        Reason::NoSuitableNode(_) => of_kind(Kind::NoNode),
        Reason::FixedNodeRejected { node, .. } => with_nodes(Kind::PinnedNode, &[node]),
        Reason::VolumeNodeRejected { node, .. } => with_nodes(Kind::VolumeNode, &[node]),
        Reason::VolumesOnDifferentNodes { one, other } => {
            with_nodes(Kind::VolumeNode, &[&one.1, &other.1])
        }
        Reason::CopyUnconfirmed { node, .. } => with_nodes(Kind::CopyUnconfirmed, &[node]),
        Reason::VolumeBeingDeleted { node, .. } => with_nodes(Kind::VolumeDeletion, &[node]),
        Reason::BackingOff { remaining, failures, last_exit } => WaitingInfo {
            failures: *failures,
            retry_ms: u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX),
            last_failure: text(last_exit),
            ..of_kind(Kind::BackingOff)
        },
        Reason::NextRun { remaining } => WaitingInfo {
            retry_ms: u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX),
            ..of_kind(Kind::NextRun)
        },
        Reason::Completed => of_kind(Kind::Completed),
        Reason::NotRestarted { last_exit } => {
            WaitingInfo { last_failure: text(last_exit), ..of_kind(Kind::NotRestarted) }
        }
        Reason::RestartsExhausted { last_exit, .. } => {
            WaitingInfo { last_failure: text(last_exit), ..of_kind(Kind::RestartsExhausted) }
        }
        Reason::Dependency { service, .. } => {
            WaitingInfo { services: vec![service.to_string()], ..of_kind(Kind::Dependency) }
        }
        Reason::NoSuitableNodeForGroup { services, .. } => WaitingInfo {
            services: services.iter().map(ToString::to_string).collect(),
            ..of_kind(Kind::PlacementGroup)
        },
        Reason::ColocatedNodeRejected { with, node, .. } => WaitingInfo {
            services: vec![with.to_string()],
            ..with_nodes(Kind::PlacementGroup, &[node])
        },
        Reason::ConcurrencyLimit { .. } => of_kind(Kind::JobParallelism),
        Reason::OutcomeUnknown { node } => with_nodes(Kind::UnreachableTask, &[node]),
        Reason::StaleRoutes { node } => with_nodes(Kind::NodeAway, &[node]),
        Reason::PreviousTaskStopping { node } => with_nodes(Kind::EarlierTask, &[node]),
    }
}

fn of_kind(kind: Kind) -> WaitingInfo {
    WaitingInfo { kind: kind.into(), ..WaitingInfo::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_back_off_carries_its_numbers() {
        let reason = Reason::BackingOff {
            remaining: Duration::from_millis(2_500),
            failures: 3,
            last_exit: Some("exited (1)".into()),
        };
        let info = waiting_info(&reason);
        assert_eq!((info.kind(), info.failures, info.retry_ms), (Kind::BackingOff, 3, 2_500));
        assert_eq!(info.last_failure, "exited (1)");
    }

    #[test]
    fn a_reason_names_the_node_that_it_is_about() {
        let info = waiting_info(&Reason::PreviousTaskStopping { node: "node2".parse().unwrap() });
        assert_eq!((info.kind(), info.nodes), (Kind::EarlierTask, vec!["node2".to_owned()]));
    }
}
