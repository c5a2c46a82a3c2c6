//! Feature levels: which releases support which commands. During a rolling upgrade a command is refused until
//! every node runs a release that supports it ([`State::feature_level`]).
//!
//! If you add a command, or a field that changes the meaning of one, raise [`crate::limits::FEATURE_LEVEL`]
//! and add the command here.

use crate::{
    Change, Command, ContentKind, Deploy, Hooks, ProjectSpec, Refusal, RestartCondition,
    ServiceSpec, State,
};
use std::sync::Arc;

/// Feature level of the first releases.
const FIRST: u32 = 2;
/// Adds secrets and configs, privileges, one-off containers, hooks, HTTP routing, and roll-outs whose phase
/// is part of the state.
pub(crate) const ROLLOUTS: u32 = 3;
/// Adds certificates from an ACME issuer, and HSTS.
pub(crate) const CERTIFICATES: u32 = 4;
/// Adds bundles: files that lie beside a Compose file.
const BUNDLES: u32 = 4;
/// Adds autoscaling.
const AUTOSCALING: u32 = 4;
/// Adds the identity of volumes, and commands about single volumes.
pub(crate) const VOLUME_IDENTITY: u32 = 4;
/// Adds published ports that the cluster chooses, and the same host port for services on different nodes.
pub(crate) const FLEXIBLE_PORTS: u32 = 4;
/// Adds `SELinux` labels of bind mounts.
const SELINUX_LABELS: u32 = 4;
/// Adds scheduled jobs and restarts.
const SCHEDULES: u32 = 4;
/// Adds rebalancing.
pub(crate) const REBALANCING: u32 = 4;
/// Adds [`RestartCondition::UnlessCompleted`].
const COMPLETION_BY_DEFAULT: u32 = 4;
/// Adds the record of the nodes that hold an image.
const LOCAL_IMAGES: u32 = 4;

impl Command {
    /// The lowest feature level that supports this command.
    pub fn level(&self) -> u32 {
        match self {
            Self::CreateCluster(_)
            | Self::Join(_)
            | Self::UpdateNodeInfo(_)
            | Self::Report(_)
            | Self::SetReadiness(_)
            | Self::Scale(_)
            | Self::Remove(_)
            | Self::SetNode(_)
            | Self::RemoveNode(_)
            | Self::SetToken { .. }
            | Self::SetVoters { .. } => FIRST,
            Self::Certificate(_) => CERTIFICATES,
            Self::SetPrivileges(_)
            | Self::RunOneOff(_)
            | Self::RemoveOneOff(_)
            | Self::ControlRollout(_)
            | Self::CreateContent(_)
            | Self::RemoveContent(_) => 3,
            Self::Autoscale(_) | Self::ResumeAutoscaling(_) => AUTOSCALING,
            Self::Deploy(deploy)
                if deploy.spec.services.values().any(|s| s.autoscale.is_some()) =>
            {
                AUTOSCALING
            }
            Self::ReportCopies(_) => BUNDLES,
            Self::ChangeVolume(_) => VOLUME_IDENTITY,
            Self::Restart(_) | Self::RunJob(_) => SCHEDULES,
            Self::RecordImages(_) => LOCAL_IMAGES,
            Self::Rebalance(_) => REBALANCING,
            Self::Plan(changes) => changes.iter().map(level_of_change).max().unwrap_or(FIRST),
            Self::Deploy(deploy) => level_of(deploy),
        }
    }
}

fn level_of_change(change: &Change) -> u32 {
    match change {
        Change::AdvanceRollout { .. } => ROLLOUTS,
        Change::ReleaseVolume { .. } => VOLUME_IDENTITY,
        Change::AdvanceSchedule { .. } | Change::EndRun { .. } => SCHEDULES,
        Change::StartMove { .. } | Change::EndMove { .. } | Change::EndRebalancing => REBALANCING,
        _ => FIRST,
    }
}

/// Older releases ignore fields that they do not know, and would deploy something else than requested.
fn level_of(deploy: &Deploy) -> u32 {
    let has_bundles = |spec: &ServiceSpec| {
        !spec.host_folders.is_empty()
            || spec.container.files.iter().any(|f| f.content.kind == ContentKind::Bundle)
    };
    if deploy.spec.services.values().any(|spec| has_bundles(spec)) {
        return BUNDLES;
    }
    let specs = || deploy.spec.services.values();
    if specs().flat_map(|spec| &spec.ports).any(crate::Port::is_unassigned) {
        return FLEXIBLE_PORTS;
    }
    if specs().flat_map(|spec| &spec.container.mounts).any(|m| m.options.selinux.is_some()) {
        return SELINUX_LABELS;
    }
    if specs().any(|spec| spec.schedule.is_some()) {
        return SCHEDULES;
    }
    let mut rules = deploy.spec.services.values().flat_map(|spec| &spec.http);
    if rules.any(|rule| rule.auto_tls.is_some() || rule.hsts_seconds.is_some()) {
        return CERTIFICATES;
    }
    if deploy.spec.services.values().any(|spec| completes_by_default(spec)) {
        return COMPLETION_BY_DEFAULT;
    }
    let asks =
        !deploy.contents.is_empty() || !deploy.privileges.is_empty() || deploy.grant_privileges;
    let more = |spec: &ServiceSpec| {
        let update = &spec.update;
        spec.one_time_job.is_some()
            || !spec.http.is_empty()
            || !spec.container.files.is_empty()
            || spec.container.hooks != Hooks::default()
            || !spec.rollback.is_default()
            || update.parallelism.is_some()
            || update.delay.is_some()
            || update.failure_action.is_some()
            || update.max_failure_ratio.is_some()
    };
    if asks || deploy.spec.services.values().any(|spec| more(spec)) { 3 } else { FIRST }
}

fn completes_by_default(spec: &ServiceSpec) -> bool {
    spec.restart.condition == RestartCondition::UnlessCompleted
}

impl ProjectSpec {
    /// Gives services without a restart policy the default of older releases, which is to always restart, if
    /// the cluster's nodes (`level`) or the client need that. An older client also omits `restart: always`.
    pub fn adapt_default_restart(&mut self, level: u32, is_older_client: bool) {
        if level >= COMPLETION_BY_DEFAULT && !is_older_client {
            return;
        }
        for spec in self.services.values_mut().filter(|spec| completes_by_default(spec)) {
            Arc::make_mut(spec).restart.condition = RestartCondition::Any;
        }
    }
}

impl State {
    /// Whether all nodes can record and copy images that no registry has.
    pub fn tracks_images(&self) -> bool {
        self.feature_level >= LOCAL_IMAGES
    }

    /// Returns a refusal if some nodes run a release that does not support the command.
    pub fn unsupported_by_nodes(&self, command: &Command) -> Option<Refusal> {
        let needed = command.level();
        if self.cluster.is_none() || needed <= self.feature_level {
            return None;
        }
        let older = self.nodes.values().filter(|n| n.info.feature_level < needed);
        let nodes = older.map(|n| n.name.clone()).collect();
        Some(Refusal::UnsupportedByNodes { nodes, level: self.feature_level, needed })
    }
}
