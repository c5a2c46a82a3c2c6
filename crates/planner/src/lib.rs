//! Plans what the leader changes next: [`plan`] compares the desired state with the actual one and returns
//! the changes.
//!
//! Planning is level-triggered. A plan depends only on the state and the time, keeps no memory and never
//! fails. If something cannot be done, the plan contains a [`Waiting`] replica with a reason for users. This
//! crate reads no clock, uses no randomness and changes no state.
//!
//! Each module answers one question. In reading order:
//!
//! - `task_health`: which tasks still count?
//! - `scale`: how many replicas, in which slots?
//! - `restart`: which tasks ended, and when may they be restarted?
//! - `jobs`: which work is completed?
//! - `job_runs`: how did a run of a scheduled job end?
//! - `rollout`: which tasks are replaced, in which order and at what pace, and when has a rollout failed?
//! - `dependencies`: which services must start first?
//! - `colocation`: which tasks must share a node?
//! - `working_copies`: do writable files of the project tie a service to a node?
//! - `images`: which nodes have the images that no registry has, and which get a copy?
//! - `placement`: on which node?
//! - `volumes`: which volumes need another home, and which changes would separate a service from its data?
//! - `rebalancing`: which replica moves to a less crowded node?
//! - `garbage_collection`: which ended tasks can be deleted?
//! - `voters`: which managers vote?
//! - `schedules`: which scheduled jobs are due? Only this module and `certificates` depend on the wall clock.
//! - `autoscale`: how many replicas does the load need? The leader calls it with measurements, beside [`plan`].
//! - `certificates`: which certificates are ordered or renewed?
//! - `node_losses`: what would happen if a node were lost?
//!
//! `service` applies these rules to one service; `context` holds the indexed state, and `draft` the plan
//! under construction.

pub mod autoscale;
mod certificates;
mod colocation;
mod context;
mod dependencies;
mod draft;
mod garbage_collection;
mod images;
mod job_runs;
mod jobs;
mod node_losses;
mod placement;
mod reason;
mod rebalancing;
mod restart;
mod rollout;
mod scale;
mod schedules;
mod service;
mod settings;
mod task_health;
mod volumes;
mod voters;
mod working_copies;

pub use certificates::{
    CertificateAction, MAX_RETRY_AFTER, expires_soon, fallback_challenge, next_attempt_at,
    plan_certificates, renewal_time,
};
use context::Context;
use draft::PlanDraft;
pub use images::{ImageCopy, image_checks, image_copies};
use model::{Change, NodeId, Service, ServiceId, Slot, State, Time};
pub use node_losses::{NodeLoss, NodeLossReport, Problem, simulate_node_losses};
pub use reason::{Reason, Rejection, RejectionCount};
pub use rebalancing::{PlannedMove, RebalancingPreview, preview_rebalancing};
pub use restart::is_crash_looping;
pub use schedules::due_schedules;
pub use settings::Settings;
pub use volumes::{HomeConflict, home_conflict, home_conflict_after};

/// The changes to make now, the replicas that cannot run, and when to plan again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Changes for one log entry, in order. Each names the version of the state that it relies on.
    pub changes: Vec<Change>,
    /// Replicas that should run and cannot, with reasons. An older replica may still serve in the same slot.
    pub waiting: Vec<Waiting>,
    /// Cluster time at which to plan again even if the state has not changed.
    pub wake_at: Option<Time>,
}

/// A replica that should run and cannot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The service.
    pub service: ServiceId,
    /// The replica's slot.
    pub slot: Slot,
    /// Why it waits.
    pub reason: Reason,
}

/// Returns the changes to make now. If nothing else happens, applying them and planning again leads to an
/// empty plan after a few rounds.
///
/// Cost: one pass over all nodes and tasks, plus one pass over the nodes for each service with tasks to
/// place.
pub fn plan(state: &State, now: Time, settings: &Settings) -> Plan {
    let ctx = Context::new(state, now, settings);
    let mut draft = PlanDraft::new(settings.max_changes, now);
    task_health::schedule_wakes(&ctx, &mut draft);
    voters::update(&ctx, &mut draft);
    for service in 0..ctx.services.len() {
        service::plan_service(&ctx, service, &mut draft);
    }
    placement::place_all(&ctx, &mut draft);
    rollout::apply_deferred_stops(&ctx, &mut draft);
    rollout::stalled::fail_expired(&ctx, &mut draft);
    volumes::release_unused_homes(&ctx, &mut draft);
    garbage_collection::collect(&ctx, &mut draft);
    rebalancing::plan(&ctx, &mut draft);
    draft.into_plan()
}

/// Returns true if the node meets the service's placement constraints, whatever the node's state.
pub fn satisfies_constraints(state: &State, service: &Service, node: NodeId) -> bool {
    state.nodes.get(&node).is_some_and(|n| placement::satisfies_constraints(n, service.spec()))
}
