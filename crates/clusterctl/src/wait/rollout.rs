//! The effect of a service's roll-out on its progress. A service is done when its roll-out has ended, and has failed
//! when the roll-out is paused or was rolled back.

use super::progress::{ActiveRollout, Entry, Group, Stage, Status};
use api::v1::rollout_summary::Phase;
use api::v1::{RolloutSummary, ServiceSummary};

/// Adds the state of the roll-out to a service's progress.
///
/// Ignores a roll-out that ended before `min_index`, because it belongs to an earlier change.
pub(crate) fn apply_rollout(
    mut group: Group,
    service: &ServiceSummary,
    min_index: u64,
    accept_rollback: bool,
) -> Group {
    let Some(rollout) = service.rollout.as_ref().filter(|_| !service.removed) else { return group };
    let completed = rollout.phase_code() == Phase::Completed;
    // Scaling to zero pauses a roll-out, and has succeeded all the same.
    let emptied = accept_rollback && service.wanted == 0;
    if rollout.moved < min_index && completed || emptied {
        return group;
    }
    if let Some(status) = failure(rollout, service, &group, accept_rollback) {
        let (name, stage) = (group.name.clone(), Stage::Failed);
        group.entries.insert(0, Entry { name, stage, status, last_end: None });
        group.stage = stage;
    } else if !completed {
        group.rollout = Some(active(rollout));
        group.stage = group.stage.max(Stage::InProgress);
    }
    group
}

/// Returns the reason why the service will not reach the desired release.
fn failure(
    rollout: &RolloutSummary,
    service: &ServiceSummary,
    group: &Group,
    accept_rollback: bool,
) -> Option<Status> {
    let (reason, release) = (rollout.reason.clone(), rollout.release);
    match rollout.phase_code() {
        Phase::Paused => Some(Status::RolloutPaused { reason }),
        Phase::Completed if rollout.back => {
            (!accept_rollback).then_some(Status::RolledBack { reason, release })
        }
        Phase::Completed if rollout.failed > 0 && group.stage != Stage::Done => {
            Some(Status::RolledOutPartly {
                failed: rollout.failed,
                desired: service.wanted,
                last_failure: rollout.last_failure.clone(),
            })
        }
        _ => None,
    }
}

fn active(rollout: &RolloutSummary) -> ActiveRollout {
    let RolloutSummary { release, failed, .. } = *rollout;
    if rollout.back {
        return ActiveRollout::Back { release, reason: rollout.reason.clone() };
    }
    ActiveRollout::Forward { release, failed, last_failure: rollout.last_failure.clone() }
}

#[cfg(test)]
mod tests {
    use super::super::progress::Summary;
    use super::*;

    fn group(stage: Stage) -> Group {
        Group {
            name: "shop/web".into(),
            stage,
            summary: Summary::Replicas { ready: 3, desired: 3 },
            rollout: None,
            entries: Vec::new(),
        }
    }

    fn service(rollout: RolloutSummary) -> ServiceSummary {
        ServiceSummary { wanted: 3, rollout: Some(rollout), ..ServiceSummary::default() }
    }

    fn rollout(phase: Phase) -> RolloutSummary {
        let reason = "1 of 3 new replicas failed (exited 1)".into();
        let phase_code = phase.into();
        RolloutSummary { reason, phase_code, release: 4, moved: 12, ..RolloutSummary::default() }
    }

    /// Returns the stage, and the text of the failure or of the whole group.
    fn progress(rollout: RolloutSummary, accept_rollback: bool) -> (Stage, String) {
        let group = apply_rollout(group(Stage::Done), &service(rollout), 10, accept_rollback);
        let text = group.entries.first().map_or(group.to_string(), ToString::to_string);
        (group.stage, text)
    }

    #[test]
    fn a_rollback_is_a_failure_unless_it_was_requested() {
        let back = RolloutSummary { back: true, left: 5, ..rollout(Phase::Completed) };
        let text = "1 of 3 new replicas failed (exited 1); rolled back to release 4";
        assert_eq!(progress(back.clone(), false), (Stage::Failed, text.into()));
        assert_eq!(progress(back.clone(), true), (Stage::Done, "3/3".into()));
        let earlier = RolloutSummary { moved: 9, ..back };
        assert_eq!(progress(earlier, false).0, Stage::Done, "of an earlier deployment");
    }

    #[test]
    fn an_active_rollout_is_not_done_and_a_paused_one_has_failed() {
        let active = RolloutSummary { release: 5, moved: 10, ..rollout(Phase::Running) };
        let text = "3/3, rolling out release 5";
        assert_eq!(progress(active, false), (Stage::InProgress, text.into()));
        let back = RolloutSummary { back: true, ..rollout(Phase::Running) };
        assert_eq!(progress(back, false).0, Stage::InProgress);
        let paused = RolloutSummary { moved: 3, ..rollout(Phase::Paused) };
        let text = "Roll-out paused: 1 of 3 new replicas failed (exited 1)";
        assert_eq!(progress(paused, true), (Stage::Failed, text.into()), "since whenever");
    }

    #[test]
    fn scaling_to_zero_fails_the_deployment_but_not_the_scaling() {
        let emptied = ServiceSummary { wanted: 0, ..service(rollout(Phase::Paused)) };
        let stage = |scaling| apply_rollout(group(Stage::Done), &emptied, 10, scaling).stage;
        assert_eq!([stage(false), stage(true)], [Stage::Failed, Stage::Done]);
    }

    #[test]
    fn a_rollout_without_some_replicas_has_failed_until_they_run() {
        let ended = RolloutSummary {
            failed: 1,
            last_failure: "exited 1".into(),
            ..rollout(Phase::Completed)
        };
        assert_eq!(progress(ended.clone(), false).0, Stage::Done, "they started later");
        let group = apply_rollout(group(Stage::InProgress), &service(ended), 10, false);
        let text = "1 of 3 new replicas failed (exited 1); the others were updated";
        assert_eq!((group.stage, group.entries[0].to_string().as_str()), (Stage::Failed, text));
    }
}
