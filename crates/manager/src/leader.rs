//! What a manager knows only while it leads, and may lose with its leadership: pending proposals, the last
//! requested membership, and probes of absent hosts.

use crate::input::{ProposalId, ProposalResult};
use crate::probes::Probes;
use model::{NodeId, State, Time};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the membership is requested again. The first request for a new member usually comes before its
/// daemon listens.
const MEMBERSHIP_INTERVAL: Duration = Duration::from_secs(1);

/// Status of the proposals of one kind. At most one is pending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProposalStatus {
    #[default]
    Idle,
    /// Proposed, with an unknown result.
    Pending(ProposalId),
    /// Applied at this index, which this manager's state has not reached yet.
    Applied(u64),
}

impl ProposalStatus {
    /// Applies the result of a proposal, if it is this one.
    pub(crate) fn finished(&mut self, id: ProposalId, result: ProposalResult) {
        if *self != Self::Pending(id) {
            return;
        }
        *self = match result {
            ProposalResult::Applied { index } => Self::Applied(index),
            ProposalResult::Rejected => Self::Idle,
        };
    }

    /// Records that the state has reached `index`.
    pub(crate) fn state_reached(&mut self, index: u64) {
        if matches!(self, Self::Applied(at) if *at <= index) {
            *self = Self::Idle;
        }
    }

    pub(crate) fn is_idle(self) -> bool {
        self == Self::Idle
    }
}

/// Voters and learners.
type Membership = (BTreeSet<NodeId>, BTreeSet<NodeId>);

/// State of a leading manager.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) term: u64,
    elected_at: Time,
    cluster_time_at_election: Time,
    pub(crate) readiness_proposal: ProposalStatus,
    pub(crate) plan_proposal: ProposalStatus,
    pub(crate) schedule_proposal: ProposalStatus,
    /// The state has changed, or a plan was rejected, since the planner last ran.
    pub(crate) needs_plan: bool,
    /// Cluster time at which the planner has to run again.
    pub(crate) replan_at: Option<Time>,
    pub(crate) probes: Probes,
    pub(crate) leadership_transferred: bool,
    requested_membership: Option<(Time, Membership)>,
}

impl Leader {
    pub(crate) fn new(now: Time, term: u64, cluster_now: Time) -> Self {
        Self {
            term,
            elected_at: now,
            cluster_time_at_election: cluster_now,
            readiness_proposal: ProposalStatus::Idle,
            plan_proposal: ProposalStatus::Idle,
            schedule_proposal: ProposalStatus::Idle,
            needs_plan: true,
            replan_at: None,
            probes: Probes::default(),
            leadership_transferred: false,
            requested_membership: None,
        }
    }

    /// Returns the cluster time: the one at the election plus the time elapsed on this manager's clock.
    pub(crate) fn cluster_time(&self, now: Time) -> Time {
        self.cluster_time_at_election + now.since(self.elected_at)
    }

    /// Returns when the planner has to run again, on this manager's clock.
    pub(crate) fn replan_wake(&self) -> Option<Time> {
        self.replan_at.map(|at| self.elected_at + at.since(self.cluster_time_at_election))
    }

    /// Returns the membership to request now: at once if it has changed, otherwise periodically.
    pub(crate) fn membership(&mut self, now: Time, state: &State) -> Option<Membership> {
        let voters: BTreeSet<NodeId> = state.voters.iter().copied().collect();
        let managers = state.managers().map(|n| n.id);
        let learners = managers.filter(|n| !voters.contains(n)).collect();
        let desired = (voters, learners);
        if let Some((at, requested)) = &self.requested_membership
            && *requested == desired
            && now.since(*at) < MEMBERSHIP_INTERVAL
        {
            return None;
        }
        self.requested_membership = Some((now, desired.clone()));
        Some(desired)
    }
}
