//! Waiting replicas as the planner sees them, cached between requests.
//!
//! Clients that wait for a deployment read the cluster several times a second, and a plan of a large cluster takes a
//! while.

use model::{State, Time};
use planner::{Reason, Settings, Waiting};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The latest plan's waiting replicas. One plan serves all requests for the same log index until a timer in it expires.
#[derive(Default)]
pub(crate) struct PlanCache {
    latest: Mutex<Option<WaitingReplicas>>,
}

/// The waiting replicas of one plan.
#[derive(Clone)]
pub(crate) struct WaitingReplicas {
    index: u64,
    planned_at: Time,
    /// When the plan would change although the state does not.
    expires_at: Option<Time>,
    list: Arc<[Waiting]>,
}

impl PlanCache {
    /// Returns the waiting replicas of a state. Blocks while it plans, or while another request does.
    pub(crate) fn waiting(&self, state: &State, now: Time, settings: &Settings) -> WaitingReplicas {
        let mut latest = self.latest.lock().expect("no panic while held");
        if let Some(cached) = latest.as_ref().filter(|cached| cached.is_valid(state.index, now)) {
            return cached.clone();
        }
        let plan = planner::plan(state, now, settings);
        let fresh = WaitingReplicas {
            index: state.index,
            planned_at: now,
            expires_at: plan.wake_at,
            list: plan.waiting.into(),
        };
        latest.insert(fresh).clone()
    }
}

impl WaitingReplicas {
    fn is_valid(&self, index: u64, now: Time) -> bool {
        self.index == index && self.expires_at.is_none_or(|at| now < at)
    }

    /// Returns the waiting replicas with the time that is left at `now` until each restart.
    pub(crate) fn at(&self, now: Time) -> Vec<Waiting> {
        let elapsed = now.since(self.planned_at);
        self.list.iter().map(|waiting| elapse(waiting, elapsed)).collect()
    }
}

fn elapse(waiting: &Waiting, elapsed: Duration) -> Waiting {
    let mut waiting = waiting.clone();
    if let Reason::BackingOff { remaining, .. } | Reason::NextRun { remaining } =
        &mut waiting.reason
    {
        *remaining = remaining.saturating_sub(elapsed);
    }
    waiting
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{ServiceId, Slot};

    #[test]
    fn a_plan_is_valid_for_its_index_until_its_timer_expires() {
        let plan = WaitingReplicas {
            index: 7,
            planned_at: Time(1_000),
            expires_at: Some(Time(5_000)),
            list: Arc::default(),
        };
        assert!(plan.is_valid(7, Time(4_999)));
        assert!(!plan.is_valid(7, Time(5_000)) && !plan.is_valid(8, Time(1_000)));
        assert!(WaitingReplicas { expires_at: None, ..plan }.is_valid(7, Time(u64::MAX)));
    }

    #[test]
    fn a_cached_back_off_gets_shorter() {
        let reason = |seconds| Reason::BackingOff {
            remaining: Duration::from_secs(seconds),
            failures: 3,
            last_exit: None,
        };
        let waiting = |seconds| Waiting {
            service: ServiceId(1),
            slot: Slot::Number(1),
            reason: reason(seconds),
        };
        assert_eq!(elapse(&waiting(8), Duration::from_secs(3)), waiting(5));
        assert_eq!(elapse(&waiting(8), Duration::from_secs(9)), waiting(0));
    }
}
