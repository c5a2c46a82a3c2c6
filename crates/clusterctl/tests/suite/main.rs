//! Runs the real `clusterctl` against a fake daemon on a Unix socket, one module for each group of commands.
//!
//! [`fake`] is the daemon. A test scripts its answers, runs the program, and checks its output, exit code and requests.
#![expect(clippy::unwrap_used, reason = "a test stops where it cannot go on")]

mod calls;
mod certs;
mod check;
mod contents;
mod contexts;
mod deploy;
mod docker_compose;
mod documentation;
mod fake;
mod network;
mod policy;
mod released;
mod reworded;
mod rollout;
mod run;
mod stats;
mod streams;
mod terminal;
mod volumes;
