//! The gRPC API: generated code, and conversions between its messages and the model.
//!
//! `proto/cluster/v1/*.proto` documents the messages. A conversion from a message validates it and names the invalid
//! field; a conversion to a message cannot fail. Node views travel in the log's encoding ([`encode`]), because both
//! ends are daemons of one cluster and a second schema for specs would have to be kept in step.

mod convert;
mod encoding;
mod error_info;
mod machine;
mod service_router;

#[expect(missing_docs, reason = "generated; the protocol files hold the documentation")]
#[allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated")]
pub mod v1 {
    include!("generated/cluster.v1.rs");
}

pub use convert::*;
pub use encoding::*;
pub use error_info::*;
pub use machine::machine_id;
pub use service_router::ServiceRouter;

/// Metadata key of a refusal that the cluster decided for this request id. The result of every earlier attempt with the
/// same id is the same refusal. Without the key, an earlier attempt may have been applied.
pub const DECIDED: &str = "cluster-decided";
