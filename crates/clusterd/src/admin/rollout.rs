//! `clusterctl rollout` and `restart`: shows, starts, pauses, resumes and undoes roll-outs.

use crate::admin::write::propose;
use crate::manager_driver::ManagerDriver;
use api::v1;
use model::{
    Command, ControlRollout, Outcome, RestartServices, Rollout, RolloutAction, RolloutPhase,
    Service, ServiceName, State,
};
use std::collections::BTreeSet;
use tonic::Status;

/// Pauses, resumes or undoes roll-outs.
pub(crate) async fn set(
    manager: &ManagerDriver,
    message: v1::SetRolloutRequest,
) -> Result<v1::SetRolloutReply, Status> {
    let wish = match message.wish.as_str() {
        "pause" => RolloutAction::Pause,
        "resume" => RolloutAction::Resume,
        "undo" => RolloutAction::Undo,
        other => {
            return Err(Status::invalid_argument(format!(
                "invalid action `{}`: expected pause, resume or undo",
                other.escape_debug()
            )));
        }
    };
    let project = api::parse("project", &message.project)?;
    let services = parse_services(&message.services)?;
    let command = Command::ControlRollout(ControlRollout { project, services, action: wish });
    change_rollouts(manager, command, message.request).await
}

/// Starts roll-outs of the current specs.
pub(crate) async fn restart(
    manager: &ManagerDriver,
    message: v1::RestartRequest,
) -> Result<v1::SetRolloutReply, Status> {
    let project = api::parse("project", &message.project)?;
    let services = parse_services(&message.services)?;
    let command = Command::Restart(RestartServices { project, services });
    change_rollouts(manager, command, message.request).await
}

fn parse_services(names: &[String]) -> Result<BTreeSet<ServiceName>, Status> {
    names.iter().map(|name| Ok(api::parse("services", name)?)).collect()
}

async fn change_rollouts(
    manager: &ManagerDriver,
    command: Command,
    request: Option<v1::RequestId>,
) -> Result<v1::SetRolloutReply, Status> {
    let (index, outcome) = propose(manager, command, request).await?;
    let Outcome::Accepted { generation, changed, .. } = outcome else {
        return Err(Status::internal(format!("unexpected outcome {outcome:?}")));
    };
    let services = changed.iter().map(ToString::to_string).collect();
    Ok(v1::SetRolloutReply { index, generation, services })
}

/// Returns the state of a service's newest roll-out.
pub(crate) fn summary(service: &Service) -> Option<v1::RolloutSummary> {
    let rollout = service.rollout.as_ref()?;
    Some(v1::RolloutSummary {
        state: rollout.status_text().into(),
        paused: rollout.phase == RolloutPhase::Paused,
        ended: rollout.phase == RolloutPhase::Completed,
        back: rollout.rollback.is_some(),
        reason: rollout.reason.clone(),
        release: service.release,
        left: rollout.rollback.map_or(0, |back| back.from_release),
        failed: rollout.failures_by_slot.len() as u32,
        last_failure: rollout.last_failure.clone(),
        moved: rollout.last_changed_index,
        phase_code: phase_code(rollout.phase).into(),
    })
}

fn phase_code(phase: RolloutPhase) -> v1::rollout_summary::Phase {
    match phase {
        RolloutPhase::Running => v1::rollout_summary::Phase::Running,
        RolloutPhase::Paused => v1::rollout_summary::Phase::Paused,
        RolloutPhase::Completed => v1::rollout_summary::Phase::Completed,
    }
}

/// Returns remarks about roll-outs that are paused, rolling back or rolled back. Empty arguments select everything.
pub(crate) fn remarks(state: &State, project: &str, services: &[String]) -> Vec<String> {
    let is_selected = |s: &&Service| {
        !s.removing
            && (project.is_empty() || s.project.as_str() == project)
            && (services.is_empty() || services.iter().any(|n| n == s.name.as_str()))
    };
    let of = |s: &Service| s.rollout.as_ref().and_then(|rollout| remark(s, rollout));
    state.services.values().filter(is_selected).filter_map(of).collect()
}

fn remark(service: &Service, rollout: &Rollout) -> Option<String> {
    let (name, to, why) = (service.full_name(), service.release, &rollout.reason);
    Some(match (rollout.phase, rollout.rollback) {
        (RolloutPhase::Paused, None) => {
            format!("{name}: roll-out of release {to} is paused: {why}")
        }
        (RolloutPhase::Paused, Some(_)) => {
            format!("{name}: rollback to release {to} is paused: {why}")
        }
        (RolloutPhase::Running, Some(back)) => {
            format!(
                "{name}: rolling back from release {} to release {to}: {why}",
                back.from_release
            )
        }
        (RolloutPhase::Completed, Some(back)) => {
            format!("{name}: rolled back from release {} to release {to}: {why}", back.from_release)
        }
        (RolloutPhase::Running | RolloutPhase::Completed, None) => return None,
    })
}
