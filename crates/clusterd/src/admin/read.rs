//! Reads for people. A read is linearizable if a leader confirms it within a second; otherwise it shows this manager's
//! own state with its age and the reason.

use crate::admin::summary::{Subject, remarks};
use crate::clock;
use crate::manager_driver::ManagerDriver;
use crate::node::NodeContext;
use api::v1::{self, ErrorInfo, error_info::Kind};
use consensus::ReadError;
use model::{MeshTransport, NodeId, Readiness, State, Time};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// How long a leader may take to confirm a read.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a manager that has just joined may take to receive the cluster's state. Until then it has nothing to show.
const FIRST_STATE_TIMEOUT: Duration = Duration::from_secs(5);

/// A state and its freshness.
pub(crate) struct Reading {
    pub(crate) state: Arc<State>,
    pub(crate) info: v1::ReadInfo,
}

/// Why no leader confirmed a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unconfirmed {
    /// This manager has not received the cluster's state yet.
    NoState,
    /// The log reports why.
    Log(ReadError),
    /// A majority of the voters is reachable, and no leader answered in time.
    Timeout,
}

impl Unconfirmed {
    fn info(&self) -> ErrorInfo {
        let of_kind = |kind: Kind| ErrorInfo { kind: kind.into(), ..ErrorInfo::default() };
        match self {
            Self::NoState => of_kind(Kind::NotReady),
            Self::Log(ReadError::NoQuorum { reachable: ready, voters }) => {
                api::no_quorum(*ready, *voters)
            }
            Self::Log(ReadError::NoLeader) | Self::Timeout => of_kind(Kind::NoLeader),
            Self::Log(ReadError::Stopped) => of_kind(Kind::NotAManager),
        }
    }
}

impl fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoState => f.write_str("this manager has not received the cluster's state yet"),
            Self::Log(error) => error.fmt(f),
            Self::Timeout => {
                write!(f, "no leader answered within {} s", CONFIRM_TIMEOUT.as_secs())
            }
        }
    }
}

impl Reading {
    /// Reads the state. Asks the leader to confirm it unless `stale` is set.
    pub(crate) async fn take(node: &NodeContext, manager: &ManagerDriver, stale: bool) -> Self {
        let confirmed = if stale { Err(None) } else { confirm(manager).await.map_err(Some) };
        let state = manager.log.state();
        let served_by = node.record().name.to_string();
        let info = match confirmed {
            Ok(now) => v1::ReadInfo {
                index: state.index,
                now: now.0,
                served_by,
                ..v1::ReadInfo::default()
            },
            Err(why) => v1::ReadInfo {
                stale: true,
                // The greatest age there is if this manager has heard from no leader since it started.
                age_ms: u64::try_from(manager.leader_contact_age().as_millis()).unwrap_or(u64::MAX),
                index: state.index,
                now: state.now.0,
                served_by,
                why_stale: why.as_ref().map_or("as requested".to_owned(), ToString::to_string),
                stale_error: why.map(|why| why.info()),
            },
        };
        Self { state, info }
    }

    /// Reads the state, or fails if no leader confirms it.
    pub(crate) async fn fresh(node: &NodeContext, manager: &ManagerDriver) -> Result<Self, Status> {
        let reading = Self::take(node, manager, false).await;
        if reading.info.stale {
            let status = Status::unavailable(reading.info.why_stale);
            return Err(api::with_error_info(status, reading.info.stale_error.unwrap_or_default()));
        }
        Ok(reading)
    }

    /// Cluster time of the read.
    pub(crate) fn now(&self) -> Time {
        Time(self.info.now).max(self.state.now)
    }
}

/// Waits until this manager has applied everything that was committed before the call. Returns the leader's cluster
/// time.
pub(super) async fn confirm(manager: &ManagerDriver) -> Result<Time, Unconfirmed> {
    let mut states = manager.log.watch_state();
    // Before the entry that made this node a member, it knows only a part of the cluster.
    let received = states.wait_for(|state| state.nodes.contains_key(&manager.node_id));
    if tokio::time::timeout(FIRST_STATE_TIMEOUT, received).await.is_err() {
        return Err(Unconfirmed::NoState);
    }
    match tokio::time::timeout(CONFIRM_TIMEOUT, manager.log.read_index()).await {
        Ok(Ok(mark)) => Ok(mark.now),
        Ok(Err(why)) => Err(Unconfirmed::Log(why)),
        Err(_) => Err(unconfirmed(manager.log.reachable_voters())),
    }
}

/// Why nobody confirmed a read in time. A missing majority is reported, because a person must act on it.
fn unconfirmed((ready, voters): (usize, usize)) -> Unconfirmed {
    if ready * 2 > voters {
        return Unconfirmed::Timeout;
    }
    Unconfirmed::Log(ReadError::NoQuorum { reachable: ready, voters })
}

/// Calls `f` with the data that summaries are made from.
pub(crate) fn with_subject<T>(
    manager: &ManagerDriver,
    reading: &Reading,
    f: impl FnOnce(&Subject<'_>) -> T,
) -> T {
    let now = reading.now();
    // Planning a large cluster takes a while. This thread's other calls continue elsewhere meanwhile.
    let waiting = tokio::task::block_in_place(|| {
        manager.plan_cache.waiting(&reading.state, now, &manager.settings)
    });
    let links: Vec<(NodeId, NodeId)> =
        manager.broken_links().iter().map(|l| (l.manager, l.node)).collect();
    f(&Subject {
        state: &reading.state,
        waiting: &waiting.at(now),
        now,
        wall: clock::wall_time(),
        leader: manager.log.leader(),
        links: &links,
    })
}

/// Returns the reply to `clusterctl status`.
pub(crate) fn status(manager: &ManagerDriver, reading: Reading) -> v1::StatusReply {
    let state = &reading.state;
    let quorum = state.quorum_without(None);
    // The verdict is computed once per state. This thread's other calls continue elsewhere meanwhile.
    let verdict = tokio::task::block_in_place(|| manager.node_losses(state));
    let losses = verdict.losses.iter().map(|loss| v1::Loss {
        node: loss.node.to_string(),
        survivable: loss.is_survivable(),
        why: loss.problems.iter().map(ToString::to_string).collect(),
    });
    let losses = losses.collect();
    let (nodes, services) = with_subject(manager, &reading, |s| (s.nodes(), s.services("")));
    let autoscaling: Vec<String> = services.iter().filter_map(super::autoscaling::remark).collect();
    let leader = manager.log.leader().map(|id| state.node_name(id)).unwrap_or_default();
    let ready =
        |id: &&NodeId| state.nodes.get(*id).is_some_and(|n| n.readiness == Readiness::Ready);
    let listed = state.voters.iter().filter(ready).count();
    // Without a quorum the state is out of date, so only the voters that answer now count.
    let lost_quorum = reading.info.stale_error.is_some_and(|error| error.kind() == Kind::NoQuorum);
    let voters_ready =
        if lost_quorum { manager.log.reachable_voters().0.min(listed) } else { listed };
    v1::StatusReply {
        cluster: state.cluster_id().to_string(),
        leader,
        term: manager.log.term(),
        voters: state.voters.len() as u32,
        voters_ready: voters_ready as u32,
        nodes,
        services,
        losses,
        folders: super::folder_summary::folders(state, ""),
        remarks: [
            remarks(state, quorum),
            autoscaling,
            super::rollout::remarks(state, "", &[]),
            super::folder_summary::remarks(state),
            super::certificates::warnings(state, clock::wall_time()),
        ]
        .concat(),
        mesh: state.mesh().map(|m| format!("{}, {}", m.transport, m.pool)).unwrap_or_default(),
        mesh_code: mesh_code(state).into(),
        voting: voting(state, &manager.log.leadership().borrow().voters),
        read: Some(reading.info),
    }
}

fn mesh_code(state: &State) -> v1::MeshCarrier {
    match state.mesh().map(|mesh| mesh.transport) {
        None => v1::MeshCarrier::None,
        Some(MeshTransport::Direct) => v1::MeshCarrier::Direct,
        Some(MeshTransport::Encrypted) => v1::MeshCarrier::Encrypted,
    }
}

/// Returns the names of the members that vote, or the number of one that is no longer a node.
fn voting(state: &State, voters: &BTreeSet<NodeId>) -> Vec<String> {
    voters.iter().map(|id| state.node_name(*id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_that_still_votes_is_listed() {
        let voters = [NodeId(2), NodeId(9)].into();
        assert_eq!(voting(&State::default(), &voters).len(), 2);
    }

    #[test]
    fn released_clients_recognize_a_missing_majority() {
        let text = |quorum| unconfirmed(quorum).to_string();
        assert_eq!([text((1, 3)), text((2, 4))], ["no quorum (1/3)", "no quorum (2/4)"]);
        assert_eq!(unconfirmed((1, 3)).info().kind(), Kind::NoQuorum);
        assert_eq!(unconfirmed((2, 3)).info().kind(), Kind::NoLeader);
    }
}
