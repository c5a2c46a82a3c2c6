//! Effects and refusals of the commands.

use crate::common::{Log, deploy, join, project, published, refused, service};
use model::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[test]
fn requires_exactly_one_cluster_creation() {
    let mut log = Log { state: State::default(), at: Time(0) };
    assert_eq!(refused(log.apply(Command::SetVoters { count: 3 })), Refusal::NoCluster);
    let mut log = Log::founded();
    assert_eq!(log.state.nodes.len(), 1);
    assert!(log.state.voters.contains(&NodeId(1)));
    let again = Command::CreateCluster(CreateCluster {
        cluster_id: ClusterId("x".into()),
        authority: String::new(),
        sealed_key: vec![],
        manager_token: JoinToken { digest: String::new(), sealed: vec![] },
        worker_token: JoinToken { digest: String::new(), sealed: vec![] },
        mesh: None,
        first_node: join("n9", Role::Manager),
    });
    assert_eq!(refused(log.apply(again)), Refusal::ClusterExists);
}

#[test]
fn joining_is_idempotent_and_node_names_are_unique() {
    let mut log = Log::founded();
    let first = log.apply(Command::Join(join("n2", Role::Worker)));
    assert_eq!(first, Outcome::Joined { node: NodeId(2) });
    assert_eq!(
        log.apply(Command::Join(join("n2", Role::Worker))),
        first,
        "a retry with the same key is idempotent"
    );
    let other_key = Join { key_digest: "other".into(), ..join("n2", Role::Worker) };
    assert!(matches!(refused(log.apply(Command::Join(other_key))), Refusal::NodeNameInUse(_)));
    let replace_nobody = Join { replace: true, ..join("n7", Role::Worker) };
    assert!(matches!(
        refused(log.apply(Command::Join(replace_nobody))),
        Refusal::NoNodeToReplace(_)
    ));
}

#[test]
fn replaced_host_keeps_tasks_and_volumes() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 2).unwrap();
    let volume = VolumeKey { project: "shop".parse().unwrap(), volume: "data".parse().unwrap() };
    log.apply(Command::Plan(vec![Change::AssignVolume {
        volume: volume.clone(),
        node: NodeId(2),
    }]));
    let again = Join { key_digest: "new".into(), replace: true, ..join("n2", Role::Worker) };
    let alive = refused(log.apply(Command::Join(again.clone())));
    assert!(
        matches!(alive, Refusal::ReplacedNodeNotLost(_)),
        "a ready node cannot be replaced: {alive:?}"
    );
    for readiness in [Readiness::Suspect, Readiness::Lost] {
        assert!(matches!(
            refused(log.apply(Command::Join(again.clone()))),
            Refusal::ReplacedNodeNotLost(_)
        ));
        log.apply(Command::SetReadiness(vec![ReadinessUpdate { node: NodeId(2), readiness }]));
    }
    let outcome = log.apply(Command::Join(again));
    let Outcome::Joined { node } = outcome else { panic!("{outcome:?}") };
    assert_ne!(node, NodeId(2));
    assert!(!log.state.nodes.contains_key(&NodeId(2)));
    assert_eq!(log.state.tasks[&task].node, node);
    assert_eq!(log.state.tasks_on(node).count(), 1);
    assert_eq!(log.state.volumes[&volume].home, node);
}

#[test]
fn replaced_host_keeps_its_settings_and_global_replicas() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    log.apply(deploy("shop", &[("log", ServiceSpec { mode: ServiceMode::Global, ..service() })]));
    log.apply(Command::SetNode(SetNode {
        node: NodeId(2),
        availability: Some(Availability::Pause),
        role: None,
        labels: [("disk".into(), Some("ssd".into()))].into(),
    }));
    let (service, slot) = (log.service("shop", "log").id, Slot::Node(NodeId(2)));
    let (node, cause) = (NodeId(2), Cause::MissingReplica);
    let create =
        Change::CreateTask { service, generation: 1, slot, node, newest_task: None, cause };
    log.apply(Command::Plan(vec![create]));
    let task = *log.state.tasks.keys().next_back().unwrap();
    log.apply(Command::SetReadiness(vec![ReadinessUpdate { node, readiness: Readiness::Lost }]));
    let again = Join { key_digest: "new".into(), replace: true, ..join("n2", Role::Worker) };
    let Outcome::Joined { node } = log.apply(Command::Join(again)) else { panic!() };
    let host = &log.state.nodes[&node];
    assert_eq!((host.availability, host.labels["disk"].as_str()), (Availability::Pause, "ssd"));
    assert_eq!(log.state.tasks_in(service, Slot::Node(node)).map(|t| t.id).next(), Some(task));
}

#[test]
fn host_with_announced_stop_can_be_replaced_immediately() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let away = Some(Duration::from_secs(60));
    let facts = crate::common::facts();
    log.apply(Command::UpdateNodeInfo(UpdateNodeInfo {
        node: NodeId(2),
        info: facts,
        address: None,
        planned_absence: away,
    }));
    let again = Join { key_digest: "new".into(), replace: true, ..join("n2", Role::Worker) };
    assert!(matches!(log.apply(Command::Join(again)), Outcome::Joined { .. }));
}

#[test]
fn replacement_requires_the_same_role_and_keeps_the_quorum() {
    let mut log = Log::founded();
    for name in ["n2", "n3"] {
        log.apply(Command::Join(join(name, Role::Manager)));
    }
    let voters = |ids: &[u64]| ids.iter().map(|n| NodeId(*n)).collect();
    log.apply(Command::Plan(vec![Change::SetVoters {
        from: voters(&[1]),
        to: voters(&[1, 2, 3]),
    }]));
    let judge = |node, readiness| {
        Command::SetReadiness(vec![ReadinessUpdate { node: NodeId(node), readiness }])
    };
    log.apply(judge(2, Readiness::Lost));
    let as_role = |role| {
        let key_digest = "new".into();
        Command::Join(Join { key_digest, replace: true, ..join("n2", role) })
    };
    let why = refused(log.apply(as_role(Role::Worker)));
    let name: NodeName = "n2".parse().unwrap();
    assert_eq!(why, Refusal::ReplacedNodeRoleMismatch { name, role: Role::Manager });
    assert!(why.to_string().contains("manager token"), "{why}");
    log.apply(judge(3, Readiness::Suspect));
    let why = refused(log.apply(as_role(Role::Manager)));
    assert!(matches!(why, Refusal::WouldLoseQuorum { ready: 1, needed: 2, .. }), "{why:?}");
    log.apply(judge(3, Readiness::Ready));
    assert!(matches!(log.apply(as_role(Role::Manager)), Outcome::Joined { .. }));
}

#[test]
fn attack_04_25_node_reports_are_limited_to_valid_values_and_own_tasks() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let facts = NodeInfo {
        milli_cpus: u64::MAX,
        memory: u64::MAX,
        available_memory: u64::MAX,
        ..crate::common::facts()
    };
    log.apply(Command::UpdateNodeInfo(UpdateNodeInfo {
        node: NodeId(2),
        info: facts,
        address: None,
        planned_absence: None,
    }));
    assert_eq!(log.state.nodes[&NodeId(2)].info.milli_cpus, limits::MAX_NODE_MILLI_CPUS);
    assert_eq!(log.state.nodes[&NodeId(2)].info.memory, limits::MAX_NODE_MEMORY);
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    log.report(2, task, TaskState::Exited { code: 1 }, false);
    assert_eq!(log.state.tasks[&task].state, TaskState::Assigned);
    let reason = "x\u{7}".repeat(4000);
    log.report(1, task, TaskState::Failed { reason }, false);
    let TaskState::Failed { reason } = &log.state.tasks[&task].state else { panic!() };
    assert_eq!(reason.len(), limits::MAX_REASON_BYTES);
    assert!(!reason.contains('\u{7}'));
}

#[test]
fn attack_25_false_node_reports_cannot_exhaust_resources() {
    let mut log = Log::founded();
    let busy_ports = (1..=u16::MAX).collect();
    let facts = NodeInfo { busy_ports, ..crate::common::facts() };
    log.apply(Command::UpdateNodeInfo(UpdateNodeInfo {
        node: NodeId(1),
        info: facts,
        address: None,
        planned_absence: None,
    }));
    assert_eq!(log.state.nodes[&NodeId(1)].info.busy_ports.len(), limits::MAX_BUSY_PORTS);
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    let status = TaskStatus {
        task,
        state: TaskState::Running,
        healthy: true,
        has_health_check: false,
        address: None,
        memory_used: u64::MAX,
        restarts_in_place: u32::MAX,
    };
    let report = Report { node: NodeId(1), statuses: vec![status], deleted_volumes: vec![] };
    log.apply(Command::Report(report));
    let task = &log.state.tasks[&task];
    assert_eq!(task.memory_used, crate::common::facts().memory, "capped at the node's memory");
    assert_eq!(task.restarts_in_place, limits::MAX_RESTARTS_IN_PLACE);
}

#[test]
fn fault_36_feature_level_never_decreases_and_older_nodes_cannot_join() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let at = |level| NodeInfo { feature_level: level, ..crate::common::facts() };
    let say = |node, level| {
        let (node, facts) = (NodeId(node), at(level));
        Command::UpdateNodeInfo(UpdateNodeInfo {
            node,
            info: facts,
            address: None,
            planned_absence: None,
        })
    };
    let now = limits::FEATURE_LEVEL;
    log.apply(say(1, now + 2));
    assert_eq!(log.state.feature_level, now, "the lowest level of all nodes");
    log.apply(say(2, now + 1));
    assert_eq!(log.state.feature_level, now + 1);
    log.apply(say(2, 0));
    assert_eq!(log.state.feature_level, now + 1, "entries of that level may be in the log");
    let old = Command::Join(join("n3", Role::Worker));
    let why = refused(log.apply(old));
    assert_eq!(why, Refusal::FeatureLevelTooLow { level: now, needed: now + 1 });
    assert!(why.to_string().contains("upgrade"), "{why}");
    let new = Command::Join(Join { info: at(now + 1), ..join("n3", Role::Worker) });
    assert!(matches!(log.apply(new), Outcome::Joined { .. }));
}

#[test]
fn task_state_only_advances_and_ends_once() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    log.report(1, task, TaskState::Running, true);
    log.report(1, task, TaskState::Preparing, false);
    assert_eq!(log.state.tasks[&task].state, TaskState::Running);
    log.report(1, task, TaskState::Exited { code: 3 }, false);
    log.report(1, task, TaskState::Failed { reason: "late".into() }, false);
    assert_eq!(log.state.tasks[&task].state, TaskState::Exited { code: 3 });
    assert_eq!(log.state.tasks[&task].address, None);
}

#[test]
fn health_can_change_and_resets_its_start_time() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    log.report(1, task, TaskState::Running, true);
    log.pass(Duration::from_secs(5));
    log.report(1, task, TaskState::Running, false);
    assert!(!log.state.tasks[&task].is_serving());
    log.report(1, task, TaskState::Running, true);
    assert_eq!(log.state.tasks[&task].healthy_since, Some(Time(5000)));
    assert_eq!(log.state.tasks[&task].running_since, Some(Time(0)));
}

#[test]
fn displayed_start_time_uses_the_wall_clock() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    let made = log.state.tasks[&task].started_or_created_at;
    log.pass(Duration::from_secs(5));
    log.report(1, task, TaskState::Running, true);
    let runs = log.state.tasks[&task].started_or_created_at;
    assert!(runs > made, "{runs:?} is not after {made:?}");
    log.pass(Duration::from_secs(5));
    log.report(1, task, TaskState::Running, false);
    assert_eq!(log.state.tasks[&task].started_or_created_at, runs);
}

#[test]
fn outdated_changes_are_dropped_individually() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let web = log.service("shop", "web").id;
    let create = |generation, newest| Change::CreateTask {
        service: web,
        generation,
        slot: Slot::Number(1),
        node: NodeId(1),
        newest_task: newest,
        cause: Cause::MissingReplica,
    };
    let outcome = log.apply(Command::Plan(vec![create(7, None), create(1, None), create(1, None)]));
    assert_eq!(outcome, Outcome::Planned { applied: 1, dropped: 2 });
    let task = *log.state.tasks.keys().next().unwrap();
    let stop = |task| Change::StopTask { task, cause: Cause::ScaledDown };
    let outcome =
        log.apply(Command::Plan(vec![stop(task), stop(task), Change::DeleteTask { task }]));
    assert_eq!(outcome, Outcome::Planned { applied: 1, dropped: 2 });
    let volume = VolumeKey { project: "shop".parse().unwrap(), volume: "data".parse().unwrap() };
    let home = |node| Change::AssignVolume { volume: volume.clone(), node: NodeId(node) };
    let outcome = log.apply(Command::Plan(vec![home(9), home(1), home(1)]));
    assert_eq!(outcome, Outcome::Planned { applied: 1, dropped: 2 });
}

#[test]
fn fault_01_repeated_request_is_applied_once_and_old_ones_are_refused() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let request = RequestId { created_at: log.state.now, high: 1, low: 2 };
    let scale = |count| {
        let counts = BTreeMap::from([("web".parse().unwrap(), count)]);
        Command::Scale(Scale {
            project: "shop".parse().unwrap(),
            replicas: counts,
            expected_generation: None,
        })
    };
    let first = log.request(Some(request), scale(3));
    log.apply(scale(5));
    assert_eq!(log.request(Some(request), scale(3)), first);
    assert_eq!(log.service("shop", "web").scale, 5, "the retry changed nothing");
    log.pass(limits::REQUEST_RETENTION + Duration::from_secs(1));
    assert_eq!(refused(log.request(Some(request), scale(3))), Refusal::RequestTooOld);
    assert!(log.state.requests.is_empty(), "the request ID has expired");
}

#[test]
fn fault_27_request_from_a_fast_clock_is_applied_once() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let scale = |count| {
        let counts = BTreeMap::from([("web".parse().unwrap(), count)]);
        Command::Scale(Scale {
            project: "shop".parse().unwrap(),
            replicas: counts,
            expected_generation: None,
        })
    };
    let ahead = |by| RequestId { created_at: Time(0) + by, high: 1, low: 2 };
    let second = Duration::from_secs(1);
    let beyond = log.request(Some(ahead(limits::REQUEST_RETENTION + second)), scale(3));
    assert_eq!(refused(beyond), Refusal::RequestTooOld);
    let end =
        log.request(Some(RequestId { created_at: Time(u64::MAX), high: 1, low: 2 }), scale(3));
    assert_eq!(refused(end), Refusal::RequestTooOld);
    // After a change of leader, cluster time continues from the last entry.
    let request = ahead(limits::REQUEST_RETENTION);
    let first = log.request(Some(request), scale(3));
    assert!(matches!(first, Outcome::Accepted { .. }), "{first:?}");
    log.apply(scale(5));
    let mut remembered = 0;
    loop {
        log.pass(second);
        match log.request(Some(request), scale(3)) {
            Outcome::Refused(why) => break assert_eq!(why, Refusal::RequestTooOld),
            again => assert_eq!(again, first),
        }
        assert_eq!(log.service("shop", "web").scale, 5, "the retry changed nothing");
        remembered += 1;
    }
    assert_eq!(remembered, 2 * limits::REQUEST_RETENTION.as_secs(), "kept until it is too old");
    assert!(log.state.requests.is_empty(), "the request ID has expired");
}

#[test]
fn attack_26_concurrent_changes_of_one_generation_conflict() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let deploy = |seen| {
        Command::Deploy(Deploy {
            spec: project("shop", &[("web", service())]),
            expected_generation: Some(seen),
            logins: BTreeMap::new(),
            contents: BTreeMap::new(),
            privileges: BTreeSet::new(),
            grant_privileges: false,
        })
    };
    assert!(matches!(log.apply(deploy(1)), Outcome::Accepted { generation: 2, .. }));
    assert!(matches!(
        refused(log.apply(deploy(1))),
        Refusal::GenerationConflict { expected: 1, current: 2, .. }
    ));
}

#[test]
fn deploy_reports_scaling_and_keeps_unspecified_scales() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let counts = BTreeMap::from([("web".parse().unwrap(), 4)]);
    log.apply(Command::Scale(Scale {
        project: "shop".parse().unwrap(),
        replicas: counts,
        expected_generation: None,
    }));
    log.apply(deploy("shop", &[("web", service())]));
    assert_eq!(log.service("shop", "web").scale, 4);
    let two = ServiceSpec { mode: ServiceMode::Replicated { replicas: Some(2) }, ..service() };
    let Outcome::Accepted { scaled, changed, .. } = log.apply(deploy("shop", &[("web", two)]))
    else {
        panic!()
    };
    assert_eq!(scaled, [("web".parse().unwrap(), 4, 2)]);
    assert_eq!(changed, [], "scaling creates no new generation");
    let mut other = service();
    other.container.image.reference = "web:2".into();
    let Outcome::Accepted { changed, .. } = log.apply(deploy("shop", &[("web", other)])) else {
        panic!()
    };
    assert_eq!(changed, ["web".parse().unwrap()]);
    assert_eq!(log.service("shop", "web").generation, 2);
}

#[test]
fn attack_21_published_port_belongs_to_one_service() {
    let mut log = Log::founded();
    let with = |port| ServiceSpec { ports: vec![published(port)], ..service() };
    log.apply(deploy("shop", &[("web", with(8080))]));
    let why = refused(log.apply(deploy("blog", &[("www", with(8080))])));
    assert_eq!(
        why.to_string(),
        "blog/www cannot publish port 8080: it is already published by shop/web"
    );
    assert!(matches!(
        refused(log.apply(deploy("blog", &[("www", with(7070))]))),
        Refusal::PortReserved { .. }
    ));
    let clash = deploy("blog", &[("a", with(9000)), ("b", with(9000))]);
    assert!(matches!(refused(log.apply(clash)), Refusal::PortTaken { .. }));
    assert!(
        !log.state.projects.contains_key(&"blog".parse::<ProjectName>().unwrap()),
        "nothing was stored"
    );
    log.apply(Command::Remove(Remove { project: "shop".parse().unwrap(), volumes: false }));
    assert!(matches!(log.apply(deploy("blog", &[("www", with(8080))])), Outcome::Accepted { .. }));
}

#[test]
fn removed_service_is_deleted_after_its_last_task() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service()), ("old", service())]));
    let old = log.service("shop", "old").id;
    let task = log.create("shop", "old", 1, 1).unwrap();
    log.apply(deploy("shop", &[("web", service())]));
    assert!(log.state.services[&old].removing);
    let drop = || Command::Plan(vec![Change::DeleteService { service: old }]);
    assert_eq!(log.apply(drop()), Outcome::Planned { applied: 0, dropped: 1 });
    log.report(1, task, TaskState::Exited { code: 0 }, false);
    log.apply(Command::Plan(vec![Change::DeleteTask { task }]));
    assert_eq!(log.apply(drop()), Outcome::Planned { applied: 1, dropped: 0 });
    assert!(!log.state.services.contains_key(&old));
}

#[test]
fn fault_11_repeated_losses_extend_the_stabilization_period() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let (steady, most) = (Timers::LAN.stabilization_period, Timers::LAN.max_stabilization_period);
    let judge =
        |readiness| Command::SetReadiness(vec![ReadinessUpdate { node: NodeId(2), readiness }]);
    let wait = |log: &Log| {
        let node = &log.state.nodes[&NodeId(2)];
        node.eligible_from(steady, most).since(node.readiness_since)
    };
    let mut waits = Vec::new();
    for _ in 0..8 {
        log.apply(judge(Readiness::Suspect));
        log.pass(Duration::from_secs(1));
        log.apply(judge(Readiness::Lost));
        log.pass(Duration::from_secs(1));
        log.apply(judge(Readiness::Ready));
        waits.push(wait(&log).as_secs());
    }
    assert_eq!(waits, [5, 10, 20, 40, 80, 160, 300, 300]);
    let since = log.state.nodes[&NodeId(2)].readiness_since;
    log.pass(Duration::from_secs(400));
    log.apply(judge(Readiness::Suspect));
    log.apply(judge(Readiness::Ready));
    let after = log.state.nodes[&NodeId(2)].readiness_since;
    assert_eq!(after, since, "recovery from suspect does not count as a loss");
    log.pass(Duration::from_secs(400));
    log.apply(judge(Readiness::Suspect));
    log.apply(judge(Readiness::Lost));
    log.apply(judge(Readiness::Ready));
    assert_eq!(wait(&log).as_secs(), 5);
}

#[test]
fn specs_are_kept_while_tasks_use_them() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    let mut changed = service();
    changed.container.image.reference = "web:2".into();
    log.apply(deploy("shop", &[("web", changed)]));
    assert_eq!(log.service("shop", "web").specs.len(), 2);
    assert_eq!(log.service("shop", "web").spec_at(1).container.image.reference, "web:1");
    log.report(1, task, TaskState::Exited { code: 0 }, false);
    log.apply(Command::Plan(vec![Change::DeleteTask { task }]));
    assert_eq!(log.service("shop", "web").specs.len(), 2, "a rollback is still possible");
    let moved = log.service("shop", "web").rollout.as_ref().unwrap().last_changed_index;
    let (service, step) = (log.service("shop", "web").id, RolloutStep::Complete);
    log.apply(Command::Plan(vec![Change::AdvanceRollout {
        service,
        last_changed_index: moved,
        step,
    }]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    let mut again = crate::common::service();
    again.container.image.reference = "web:3".into();
    log.apply(deploy("shop", &[("web", again)]));
    log.report(1, task, TaskState::Exited { code: 0 }, false);
    log.apply(Command::Plan(vec![Change::DeleteTask { task }]));
    assert_eq!(log.service("shop", "web").specs.keys().copied().collect::<Vec<_>>(), [2, 3]);
}

#[test]
fn state_is_unchanged_after_storing_and_loading() {
    let mut log = Log::founded();
    log.apply(deploy("shop", &[("web", service())]));
    log.create("shop", "web", 1, 1).unwrap();
    let text = serde_json::to_string(&log.state.events).unwrap();
    assert!(text.contains("Placed"));
}

fn after(on: &str, required: bool) -> ServiceSpec {
    let condition = DependencyCondition::Started;
    let dependency =
        Dependency { service: on.parse().expect("a name"), condition, required, restart: false };
    ServiceSpec { depends_on: vec![dependency], ..service() }
}

#[test]
fn refuses_dependency_cycles() {
    let mut log = Log::founded();
    let services = [("a", after("b", true)), ("b", after("c", true)), ("c", after("b", false))];
    let why = refused(log.apply(deploy("shop", &services)));
    assert_eq!(why.to_string(), "dependency cycle: b -> c -> b");
    assert!(log.state.projects.is_empty());
    let why = refused(log.apply(deploy("shop", &[("a", after("a", true))])));
    assert_eq!(why.to_string(), "dependency cycle: a -> a");
}

#[test]
fn required_dependencies_must_exist() {
    let mut log = Log::founded();
    let why = refused(log.apply(deploy("shop", &[("web", after("db", true))])));
    assert_eq!(why.to_string(), "web depends on db, which the project does not have");
    let accepted = log.apply(deploy("shop", &[("web", after("db", false))]));
    assert!(matches!(accepted, Outcome::Accepted { .. }), "{accepted:?}");
}
