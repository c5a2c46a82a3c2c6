//! The duties of a manager node: it monitors the other nodes, and while it leads, it also judges which of
//! them are lost and plans changes.
//!
//! This crate sees a *log* (applied states and finished proposals), never Raft. It reads no clock, opens no
//! socket and uses no randomness. Everything that can happen to a manager is an [`Input`]; everything that it
//! requests from its driver is an [`Output`].
//!
//! Begin with [`Input`] and [`Manager::handle`], then read `failure_detector.rs` for the rules of liveness.

mod autoscaler;
mod failure_detector;
mod heartbeats;
mod input;
mod leader;
mod links;
mod manager;
mod probes;

pub use autoscaler::{Autoscaler, MEASURE_INTERVAL, Measurement};
pub use input::{Event, Input, Output, ProposalId, ProposalResult};
pub use links::BrokenLink;
pub use manager::Manager;
