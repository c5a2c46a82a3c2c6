//! Tests of Raft members that communicate over loopback sockets. `test_cluster` starts and stops the members.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod process_kill;
mod recovery;
mod single_member;
mod snapshot_transfer;
mod test_cluster;
mod three_members;
