//! Fields of events for programs: the fixed word of each kind, and the project that an event belongs to.

use model::{Event, RunResult};

/// Returns the value of the field `kind`. Scripts rely on these words, so they never change.
pub(crate) fn event_kind(event: &Event) -> &'static str {
    match event {
        Event::ClusterCreated { .. } => "founded",
        Event::NodeJoined { .. } => "joined",
        Event::ClusterRecovered { .. } => "recovered",
        Event::NodeRemoved { .. } => "noderemoved",
        Event::ReadinessChanged { .. } => "judged",
        Event::AvailabilityChanged { .. } => "availabilityset",
        Event::NodeAway { .. } => "away",
        Event::EngineChanged { .. } => "engine",
        Event::RoleChanged { .. } => "roleset",
        Event::VotersChanged { .. } => "voters",
        Event::ProjectDeployed { .. } => "deployed",
        Event::ServiceScaled { .. } => "scaled",
        Event::ServiceRestarted { .. } => "restarted",
        Event::RunStarted { .. } => "runstarted",
        Event::RunEnded { result: RunResult::Succeeded, .. } => "runsucceeded",
        Event::RunEnded { result: RunResult::Replaced, .. } => "runreplaced",
        Event::RunEnded { result: RunResult::Unknown { .. }, .. } => "rununknown",
        Event::RunEnded { .. } => "runfailed",
        Event::RunSkipped { .. } => "runskipped",
        Event::ServiceAutoscaled { .. } => "autoscaled",
        Event::ContentChanged { .. } => "content",
        Event::Certificate(_) => "certificate",
        Event::ProjectRemoved { .. } => "removed",
        Event::PrivilegesChanged { .. } => "policy",
        Event::TaskPlaced { .. } => "placed",
        Event::TaskStopping { .. } => "stopping",
        Event::TaskStateChanged { .. } => "task",
        Event::HealthChanged { .. } => "health",
        Event::RolloutChanged { .. } => "rollout",
        Event::VolumeAssigned { .. } => "volumehome",
        Event::VolumeChanged { .. } => "volume",
    }
}

/// Returns the name of the project that an event belongs to; `None` for events of nodes and the cluster.
pub(crate) fn project_of(event: &Event) -> Option<&str> {
    match event {
        Event::ProjectDeployed { project, .. }
        | Event::ServiceScaled { project, .. }
        | Event::ProjectRemoved { project }
        | Event::PrivilegesChanged { project, .. } => Some(project.as_str()),
        Event::TaskPlaced { replica: name, .. }
        | Event::TaskStopping { replica: name, .. }
        | Event::TaskStateChanged { replica: name, .. }
        | Event::HealthChanged { replica: name, .. }
        | Event::ServiceRestarted { service: name }
        | Event::RunStarted { run: name, .. }
        | Event::RunEnded { run: name, .. }
        | Event::RunSkipped { job: name, .. }
        | Event::ServiceAutoscaled { service: name, .. }
        | Event::RolloutChanged { service: name, .. } => name.split('/').next(),
        Event::VolumeAssigned { volume, .. } | Event::VolumeChanged { volume, .. } => {
            Some(volume.project.as_str())
        }
        Event::ClusterCreated { .. }
        | Event::Certificate(_)
        | Event::NodeJoined { .. }
        | Event::ClusterRecovered { .. }
        | Event::NodeRemoved { .. }
        | Event::ReadinessChanged { .. }
        | Event::AvailabilityChanged { .. }
        | Event::NodeAway { .. }
        | Event::EngineChanged { .. }
        | Event::RoleChanged { .. }
        | Event::VotersChanged { .. }
        | Event::ContentChanged { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_services_and_replicas_belong_to_their_project() {
        let removed = Event::ProjectRemoved { project: "shop".parse().unwrap() };
        assert_eq!((event_kind(&removed), project_of(&removed)), ("removed", Some("shop")));
        let health = Event::HealthChanged {
            task: model::TaskId { index: 7, position: 0 },
            replica: "shop/web.2".into(),
            node: "node1".parse().unwrap(),
            healthy: true,
        };
        assert_eq!((event_kind(&health), project_of(&health)), ("health", Some("shop")));
    }
}
