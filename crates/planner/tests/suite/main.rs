//! Tests of the planner's public API, one module per subject. `test_cluster` holds the shared fixture: a cluster state
//! with agents that obey every plan. `plan_properties` and `rollout_properties` are property tests.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends")]

mod autoscale;
mod certificates;
mod colocation;
mod dependencies;
mod images;
mod jobs;
mod mesh;
mod node_losses;
mod node_state;
mod one_off_runs;
mod placement;
mod plan_properties;
mod pre_start_once;
mod rebalancing;
mod restart;
mod restart_command;
mod rollout;
mod rollout_outcomes;
mod rollout_policy;
mod rollout_properties;
mod scale;
mod schedules;
mod stalled_rollouts;
mod test_cluster;
mod volumes;
mod voters;
mod wall_clock;
mod working_copies;
