//! Simulates a whole cluster on virtual time, from one seed: real managers and agents with a simulated log,
//! network, container engines, clients and faults.
//!
//! A run uses one thread and one random number generator, so the same seed gives the same trace. Nothing here
//! reads a clock or a file. Begin with `cluster.rs` (state and event loop), then `raft.rs` (the simulated
//! log) and `invariants/` (the rules that are checked after every step).
//!
//! [`run`] executes a seed, [`scenario::replay`] executes a script in plain text, and [`reduce`] turns a
//! failing seed into a short script.

mod agents;
mod autoscaling;
mod bootstrap;
mod clients;
mod cluster;
mod engine;
mod host;
mod invariants;
mod joining;
mod log;
mod managers;
mod network;
mod program;
mod queue;
mod raft;
mod random;
mod random_faults;
mod run;
pub mod scenario;
mod sessions;
mod shrink;
mod trace;
mod view_changes;
mod workload;

pub use autoscaling::{Curve, run_autoscaling};
pub use run::{Report, Size, run};
pub use shrink::{Reduced, reduce};
