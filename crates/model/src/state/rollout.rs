//! Roll-outs: the replacement of a service's tasks by those of another generation. The phase is part of the
//! state, so a new leader continues where the old one stopped.
//!
//! Which slots have been updated follows from the tasks and is not stored.

use crate::{Port, Service, ServiceName, Slot, State, Time, UpdatePolicy};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The roll-out of a service's current generation. It is kept after its end, until the next one starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// Log index of the last change of its phase. The planner's changes refer to it.
    #[serde(rename = "moved")]
    pub last_changed_index: u64,
    /// Cluster time of that change. The roll-out counts as stuck at the earliest some time after it.
    #[serde(default)]
    #[serde(rename = "since")]
    pub last_changed_at: Time,
    /// The phase.
    pub phase: RolloutPhase,
    /// The release that a rollback restores; its spec is kept.
    #[serde(rename = "earlier")]
    pub previous: Option<PreviousRelease>,
    /// Set if this roll-out restores an earlier generation.
    #[serde(rename = "back")]
    pub rollback: Option<Rollback>,
    /// Why it was paused or rolled back; empty otherwise.
    pub reason: String,
    /// Slots whose task of the current generation failed, and how often.
    #[serde(rename = "failed")]
    pub failures_by_slot: OrdMap<Slot, u32>,
    /// How the last failed task ended, for display.
    pub last_failure: String,
}

/// Phase of a roll-out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutPhase {
    /// Replicas are being replaced.
    Running,
    /// Replacements in progress are finished; no others start.
    Paused,
    /// All replicas have been replaced.
    Completed,
}

/// A generation that was rolled out earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousRelease {
    /// The generation.
    pub generation: u64,
    /// The last release of the project that deployed it.
    pub release: u64,
}

/// Details of a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The release that is being replaced.
    #[serde(rename = "release")]
    pub from_release: u64,
    /// Pace of the rollback.
    pub policy: UpdatePolicy,
}

/// Reaction to too many failures of new replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureAction {
    /// Pause until a user resumes the roll-out.
    Pause,
    /// Ignore the failures.
    Continue,
    /// Restore the previous release.
    Rollback,
}

/// A change of a roll-out's phase, made by the planner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutStep {
    /// All replicas have been replaced.
    Complete,
    /// Pause the roll-out.
    Pause {
        /// The reason, for display.
        reason: String,
    },
    /// Restore the previous release.
    #[serde(rename = "Back")]
    Rollback {
        /// The reason, for display.
        reason: String,
    },
}

/// A user's request about roll-outs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutAction {
    /// Replace no further replicas.
    Pause,
    /// Continue a paused roll-out and forget its failures.
    Resume,
    /// Restore the previous release.
    Undo,
}

impl Rollout {
    /// Starts a roll-out with the entry at `index`, applied at `at`.
    pub(crate) fn new(
        index: u64,
        at: Time,
        previous: Option<PreviousRelease>,
        rollback: Option<Rollback>,
    ) -> Self {
        Self {
            last_changed_index: index,
            last_changed_at: at,
            phase: RolloutPhase::Running,
            previous,
            rollback,
            reason: String::new(),
            failures_by_slot: OrdMap::new(),
            last_failure: String::new(),
        }
    }

    /// Short status text.
    pub fn status_text(&self) -> &'static str {
        match (self.phase, self.rollback) {
            (RolloutPhase::Running, None) => "rolling out",
            (RolloutPhase::Running, Some(_)) => "rolling back",
            (RolloutPhase::Paused, None) => "paused",
            (RolloutPhase::Paused, Some(_)) => "paused while rolling back",
            (RolloutPhase::Completed, None) => "completed",
            (RolloutPhase::Completed, Some(_)) => "rolled back",
        }
    }
}

impl State {
    /// Returns why a service cannot be rolled back, or `None` if it can. Deploys since then may have removed
    /// a volume or service that the previous release needs, or given its ports away.
    pub fn rollback_blocker(&self, service: &Service) -> Option<RollbackBlocker> {
        let earlier = service.rollout.as_ref().and_then(|r| r.previous);
        let Some(spec) = earlier.and_then(|e| service.specs.get(&e.generation)) else {
            return Some(RollbackBlocker::NoPreviousRelease);
        };
        let project = self.projects.get(&service.project)?;
        if let Some(volume) = spec.volumes().find(|v| !project.volumes.contains_key(*v)) {
            return Some(RollbackBlocker::VolumeRemoved(volume.to_string()));
        }
        let (needed, shares) = (spec.depends_on.iter(), spec.shares_with.iter());
        let needed = needed.filter(|d| d.required).map(|d| &d.service);
        let mut named = needed.chain(shares.map(|s| &s.service));
        // `pre_start` jobs of that generation have completed and may have been removed since.
        let own = format!("{}-pre-start", service.name);
        let gone = |name: &&ServiceName| {
            !project.services.contains_key(*name) && !name.as_str().starts_with(&own)
        };
        if let Some(gone) = named.find(gone) {
            return Some(RollbackBlocker::ServiceRemoved(gone.to_string()));
        }
        if spec.ports == service.spec().ports && spec.http == service.spec().http {
            return None;
        }
        let specs = project.services.iter().filter_map(|(name, id)| {
            Some((name.clone(), Arc::clone(self.services.get(id)?.spec())))
        });
        let mut then: BTreeMap<_, _> = specs.collect();
        then.insert(service.name.clone(), Arc::clone(spec));
        if let Err(why) = self.check_http_rules(&project.name, &then) {
            return Some(RollbackBlocker::HttpRuleTaken(why.to_string()));
        }
        let mut others = self.services.values().filter(|s| !s.removing && s.id != service.id);
        others.find_map(|other| {
            let same = |p: &&Port| {
                spec.ports.iter().any(|own| self.ports_conflict((spec, own), (other.spec(), p)))
            };
            let port = other.spec().ports.iter().find(same)?.published;
            Some(RollbackBlocker::PortTaken { port, taken_by: other.full_name() })
        })
    }
}

/// Why a service cannot be rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RollbackBlocker {
    /// No previous release is stored.
    #[error("no previous release is stored")]
    #[serde(rename = "Nothing")]
    NoPreviousRelease,
    /// The request names no service, and no roll-out of the project is in progress.
    #[error("no roll-out is in progress; to undo a completed one, name the service")]
    #[serde(rename = "Finished")]
    NoActiveRollout,
    /// The project no longer declares a volume that the previous release uses.
    #[error("volume {0} is no longer declared")]
    #[serde(rename = "Volume")]
    VolumeRemoved(String),
    /// The project no longer has a service that the previous release needs.
    #[error("service {0} was removed")]
    #[serde(rename = "Service")]
    ServiceRemoved(String),
    /// The HTTP rules of the previous release conflict with another service; the text says how.
    #[error("{0}")]
    #[serde(rename = "Http")]
    HttpRuleTaken(String),
    /// Another service now publishes a port of the previous release.
    #[error("port {port} is now published by {taken_by}")]
    #[serde(rename = "Port")]
    PortTaken {
        /// The port.
        port: u16,
        /// The service that publishes it.
        taken_by: String,
    },
}
