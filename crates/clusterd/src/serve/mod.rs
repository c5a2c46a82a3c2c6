//! The gRPC services except `Admin`, and the servers that offer them. Each method checks the caller, does one thing and
//! answers.

mod admission;
mod containers;
mod contents;
mod host_paths;
mod local;
mod members;
pub(crate) mod metrics;
mod node_reports;
mod raft;
pub(crate) mod server;
mod terminal;
mod volumes;
mod watch;
