//! Commands that change the size of services with an [`crate::AutoscalePolicy`].

use crate::{ProjectName, ServiceId, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The autoscaler changes the number of replicas. Requires that the service still has this generation and size, and
/// that no user has fixed the size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resize {
    /// The service.
    pub service: ServiceId,
    /// Its generation.
    pub generation: u64,
    /// Its current number of replicas.
    pub from: u32,
    /// The new number.
    pub to: u32,
    /// The figure that caused the change, for display.
    pub reason: String,
}

/// A user hands the size of services back to the autoscaler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeAutoscaling {
    /// The project.
    pub project: ProjectName,
    /// The services.
    pub services: BTreeSet<ServiceName>,
}
