//! Clusters in which some nodes run an older release.

use crate::common::{Log, deploy, join, service};
use model::*;
use std::collections::BTreeSet;

/// A cluster with a node of this feature level.
fn with_level(level: u32) -> Log {
    let mut log = Log::founded_by(NodeInfo { feature_level: level, ..crate::common::facts() });
    log.apply(Command::Join(Join {
        info: NodeInfo { feature_level: level, ..crate::common::facts() },
        ..join("n2", Role::Manager)
    }));
    assert_eq!(log.state.feature_level, level);
    log
}

/// Upgrades the second node.
fn upgrade(log: &mut Log) {
    for node in [NodeId(1), NodeId(2)] {
        let facts = crate::common::facts();
        log.apply(Command::UpdateNodeInfo(UpdateNodeInfo {
            node,
            info: facts,
            address: None,
            planned_absence: None,
        }));
    }
}

fn pause() -> Command {
    let project = "shop".parse().expect("a name");
    let wish = RolloutAction::Pause;
    Command::ControlRollout(ControlRollout { project, services: BTreeSet::new(), action: wish })
}

/// Deploys a changed service.
fn changed(change: impl FnOnce(&mut ServiceSpec)) -> Command {
    let mut spec = service();
    change(&mut spec);
    deploy("shop", &[("web", spec)])
}

#[test]
fn new_commands_are_refused_until_all_nodes_are_upgraded() {
    let mut log = with_level(2);
    let motd = ContentKey { kind: ContentKind::Config, name: "motd".parse().unwrap() };
    let create = Command::RemoveContent(motd);
    let policy = Command::SetPrivileges(SetPrivileges {
        project: "shop".parse().expect("a name"),
        grant: [Privilege::all_values(PrivilegeKind::Privileged)].into(),
        revoke: BTreeSet::new(),
    });
    let back = RolloutStep::Complete;
    let plan = Command::Plan(vec![Change::AdvanceRollout {
        service: ServiceId(1),
        last_changed_index: 1,
        step: back,
    }]);
    for command in [pause(), create, policy, plan] {
        let why = log.state.unsupported_by_nodes(&command).unwrap_or_else(|| panic!("{command:?}"));
        let nodes = vec!["n1".parse().unwrap(), "n2".parse().unwrap()];
        assert_eq!(why, Refusal::UnsupportedByNodes { nodes, level: 2, needed: 3 });
        assert!(why.to_string().contains("n1, n2") && why.to_string().contains("upgrade"));
    }
    upgrade(&mut log);
    assert_eq!(log.state.unsupported_by_nodes(&pause()), None);
}

#[test]
fn feature_level_of_a_deploy_depends_on_its_services() {
    let state = with_level(2).state;
    let held =
        |change: fn(&mut ServiceSpec)| state.unsupported_by_nodes(&changed(change)).is_some();
    assert!(!held(|_| {}));
    assert!(!held(|s| s.update.order = Some(UpdateOrder::StopFirst)));
    assert!(held(|s| s.update.parallelism = Some(2)));
    assert!(held(|s| s.rollback.delay = Some(std::time::Duration::ZERO)));
    assert!(held(|s| s.update.failure_action = Some(FailureAction::Pause)));
    assert!(held(|s| s.container.hooks.pre_stop.push(Hook::default())));
    let Command::Deploy(mut granting) = changed(|_| {}) else { panic!("a deploy") };
    granting.grant_privileges = true;
    assert!(state.unsupported_by_nodes(&Command::Deploy(granting)).is_some());
}

#[test]
fn schedules_restarts_and_rebalancing_need_level_4() {
    let state = with_level(3).state;
    let calendar = Calendar { expression: "@daily".into(), time_zone: "UTC".into() };
    let project: ProjectName = "shop".parse().unwrap();
    for command in [
        changed(|spec| spec.schedule = Some(Schedule::new(calendar))),
        Command::RunJob(RunJob { project: project.clone(), service: "web".parse().unwrap() }),
        Command::Restart(RestartServices { project, services: BTreeSet::new() }),
        Command::Rebalance(RebalanceAction::Start),
    ] {
        assert!(state.unsupported_by_nodes(&command).is_some(), "{command:?}");
    }
    assert_eq!(state.rebalancing, Rebalancing::default(), "an older manager has no such field");
}

#[test]
fn old_releases_without_rollouts_compute_the_same_state() {
    let mut log = with_level(2);
    log.apply(changed(|_| {}));
    log.create("shop", "web", 1, 1).unwrap();
    let image = |s: &mut ServiceSpec| s.container.image.reference = "web:2".into();
    log.apply(changed(image));
    assert_eq!(log.service("shop", "web").rollout, None);
    upgrade(&mut log);
    log.apply(changed(|_| {}));
    assert!(log.service("shop", "web").rollout.is_some());
}
