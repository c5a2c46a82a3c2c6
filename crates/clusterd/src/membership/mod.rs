//! A host's membership in a cluster: founding, joining and leaving it, and the tasks that maintain it.
//!
//! Start with `host.rs`, which holds the current membership, and `member.rs`, which starts its parts.

pub(crate) mod arguments;
mod autoscaling;
pub(crate) mod cleanup;
pub(crate) mod exclusion;
pub(crate) mod found;
pub(crate) mod host;
pub(crate) mod images;
pub(crate) mod join;
pub(crate) mod large_bundles;
pub(crate) mod leave;
pub(crate) mod member;
mod mesh;
mod node_facts;
pub(crate) mod renewal;
pub(crate) mod role;
