//! Bounds and targets of a service whose number of replicas follows its load.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// `x-cluster.scale` of a service. Each target is the wanted average per replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoscalePolicy {
    /// Fewest replicas; at least 1.
    pub min: u32,
    /// Most replicas; at least `min`.
    pub max: u32,
    /// Processor use, in percent of the CPU limit, or of one core without a limit.
    pub cpu_percent: Option<u32>,
    /// Memory use, in percent of the memory limit.
    pub memory_percent: Option<u32>,
    /// HTTP requests per second.
    pub requests_per_second: Option<u32>,
    /// How long fewer replicas must have sufficed before some are stopped; `None` for the default.
    pub scale_down_delay: Option<Duration>,
}

impl AutoscalePolicy {
    /// The nearest number of replicas within the bounds.
    pub fn bounded(&self, replicas: u32) -> u32 {
        replicas.min(self.max).max(self.min)
    }
}
