//! Properties of every plan: random events hit a cluster, and every plan is checked against rules that do not
//! depend on how the planner decides.

use crate::test_cluster::{
    GIB, TestCluster, after, global, image, job, reserving, secs, spec, with_volume,
};
use model::{
    Availability, Change, Command, Constraint, ConstraintKey, DependencyCondition, DesiredState,
    NodeId, NodeInfo, Port, PortMode, Protocol, Readiness, Role, ServiceSpec, Slot, State, TaskId,
    TaskState,
};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// An event that hits the cluster.
#[derive(Clone, Debug)]
enum ClusterEvent {
    Deploy { service: usize, shape: usize, version: u8, replicas: u32 },
    Scale { service: usize, count: u32 },
    Judge { node: usize, readiness: Readiness },
    Set { node: usize, availability: Availability },
    Label { node: usize, value: bool },
    Engine { node: usize, ready: bool },
    Crash { task: usize, code: i64 },
    Ail { task: usize },
    Join,
    Remove { volumes: bool },
    Step,
    Obey,
    Pass { seconds: u64 },
}

fn happens() -> impl Strategy<Value = ClusterEvent> {
    let node = 0..5usize;
    let readiness =
        prop_oneof![Just(Readiness::Ready), Just(Readiness::Suspect), Just(Readiness::Lost)];
    let availability = prop_oneof![
        Just(Availability::Active),
        Just(Availability::Pause),
        Just(Availability::Drain)
    ];
    prop_oneof![
        4 => (0..3usize, 0..SHAPES, 0..3u8, 0..6u32).prop_map(|(service, shape, version, replicas)| {
            ClusterEvent::Deploy { service, shape, version, replicas }
        }),
        3 => (0..3usize, 0..8u32).prop_map(|(service, count)| ClusterEvent::Scale { service, count }),
        4 => (node.clone(), readiness).prop_map(|(node, readiness)| ClusterEvent::Judge { node, readiness }),
        2 => (node.clone(), availability)
            .prop_map(|(node, availability)| ClusterEvent::Set { node, availability }),
        1 => (node.clone(), any::<bool>()).prop_map(|(node, value)| ClusterEvent::Label { node, value }),
        1 => (node, any::<bool>()).prop_map(|(node, ready)| ClusterEvent::Engine { node, ready }),
        3 => (any::<usize>(), 0..2i64).prop_map(|(task, code)| ClusterEvent::Crash { task, code }),
        2 => any::<usize>().prop_map(|task| ClusterEvent::Ail { task }),
        1 => Just(ClusterEvent::Join),
        1 => any::<bool>().prop_map(|volumes| ClusterEvent::Remove { volumes }),
        8 => Just(ClusterEvent::Step),
        8 => Just(ClusterEvent::Obey),
        4 => (1..400u64).prop_map(|seconds| ClusterEvent::Pass { seconds }),
    ]
}

const SHAPES: usize = 10;

fn shaped(shape: usize, version: u8, replicas: u32) -> ServiceSpec {
    let plain = || spec(replicas);
    let shaped = match shape {
        0 => plain(),
        1 => reserving(3 * GIB, plain()),
        2 => with_volume(plain(), "data"),
        3 => global(),
        4 => {
            let mut spec = plain();
            spec.placement.constraints.push(Constraint {
                key: ConstraintKey::Label("disk".into()),
                equal: false,
                value: "hdd".into(),
            });
            spec
        }
        5 => {
            let mut spec = plain();
            let (protocol, mode) = (Protocol::Tcp, PortMode::Host);
            spec.ports.push(Port { published: 9000, target: 9, protocol, mode, host_ip: None });
            spec
        }
        6 => {
            let mut spec = plain();
            spec.placement.max_replicas_per_node = Some(1);
            spec.placement.spread = vec!["disk".into()];
            spec
        }
        8 => job(replicas, Some(2)),
        9 => {
            let mut spec = after("s0", DependencyCondition::Healthy, plain());
            spec.depends_on[0].restart = version == 2;
            spec
        }
        _ => {
            let mut spec = plain();
            spec.referenced_services = vec!["s0".parse().unwrap()];
            spec.resources.reserved_milli_cpus = 900;
            spec.restart.max_attempts = Some(2);
            spec
        }
    };
    image(&format!("v{version}"), shaped)
}

impl TestCluster {
    fn apply_cluster_event(&mut self, event: &ClusterEvent) {
        let count = self.state.nodes.len();
        let number = |node: &usize| node % count + 1;
        match event {
            ClusterEvent::Deploy { service, shape, version, replicas } => {
                // Two services of a project must not need the same host port, and none may depend on itself.
                let impossible = *shape == 5 && *service != 1 || *shape == 9 && *service == 0;
                let shape = if impossible { 0 } else { *shape };
                let mut spec = shaped(shape, *version, *replicas);
                let there = self.state.service(&"shop".parse().unwrap(), &"s0".parse().unwrap());
                for dependency in &mut spec.depends_on {
                    dependency.required = there.is_some();
                }
                self.deploy(&format!("s{service}"), spec);
            }
            ClusterEvent::Scale { service, count } => {
                if !self.state.projects.is_empty() {
                    self.scale(&format!("s{service}"), *count);
                }
            }
            ClusterEvent::Judge { node, readiness } => self.judge(number(node), *readiness),
            ClusterEvent::Set { node, availability } => self.set(number(node), *availability),
            ClusterEvent::Label { node, value } => {
                self.label(number(node), "disk", if *value { "ssd" } else { "hdd" });
            }
            ClusterEvent::Engine { node, ready } => {
                self.refresh(number(node), |f| f.engine_ready = *ready);
            }
            ClusterEvent::Crash { task, code } => {
                if let Some(task) = self.running(*task) {
                    self.exits(task, *code);
                }
            }
            ClusterEvent::Ail { task } => {
                if let Some(task) = self.running(*task) {
                    self.report(task, TaskState::Running, false);
                }
            }
            ClusterEvent::Join if count < 7 => {
                self.join(count + 1, Role::Worker, crate::test_cluster::facts());
            }
            ClusterEvent::Join => {}
            ClusterEvent::Remove { volumes } => {
                if !self.state.projects.is_empty() {
                    self.remove(*volumes);
                }
            }
            ClusterEvent::Step => {
                self.step_and_check();
            }
            ClusterEvent::Obey => {
                self.obey();
            }
            ClusterEvent::Pass { seconds } => self.now = self.now + secs(*seconds),
        }
    }

    fn running(&self, pick: usize) -> Option<TaskId> {
        let running: Vec<TaskId> = self
            .state
            .tasks
            .values()
            .filter(|t| t.state == TaskState::Running && t.desired_state == DesiredState::Run)
            .map(|t| t.id)
            .collect();
        (!running.is_empty()).then(|| running[pick % running.len()])
    }

    /// Plans, checks the plan, applies it and checks the state. Returns true if the plan changed something.
    fn step_and_check(&mut self) -> bool {
        let before = self.state.clone();
        let first = self.plan();
        assert_eq!(first, self.plan(), "the same state gives the same plan");
        for change in &first.changes {
            has_a_cause(self, change);
            comes_after(self, change);
        }
        let count = first.changes.len() as u32;
        if count > 0 {
            let outcome = self.apply(Command::Plan(first.changes.clone()));
            let all = model::Outcome::Planned { applied: count, dropped: 0 };
            assert_eq!(
                outcome, all,
                "no change of a plan is in another's way: {:?}",
                first.changes
            );
        }
        within_capacity(&before, &self.state);
        data_is_safe(&self.state, &first.changes);
        count > 0
    }
}

/// A healthy, well-placed task of the current generation is stopped only when scaling down.
fn has_a_cause(w: &TestCluster, change: &Change) {
    let Change::StopTask { task, cause } = change else { return };
    let task = &w.state.tasks[task];
    let service = w.state.service_of(task);
    let node = &w.state.nodes[&task.node];
    let in_place = node.readiness == Readiness::Ready && node.availability == Availability::Active;
    let well = task.is_serving() && task.generation == service.generation && in_place;
    if !well || service.removing || !planner::satisfies_constraints(&w.state, service, task.node) {
        return;
    }
    let live = |slot: Option<Slot>| {
        let tasks = w.state.tasks_of(service.id);
        tasks.filter(|t| t.is_active() && slot.is_none_or(|s| t.slot == s)).count()
    };
    let wrong_kind = service.is_global() != matches!(task.slot, Slot::Node(_));
    let in_use: BTreeSet<Slot> = w
        .state
        .tasks_of(service.id)
        .filter(|t| t.desired_state == DesiredState::Run)
        .map(|t| t.slot)
        .collect();
    let fewer = !service.is_global() && in_use.len() > service.scale as usize;
    let others = || w.state.tasks_in(service.id, task.slot).filter(|t| t.id != task.id);
    let job = service.spec().mode.is_job();
    let done = job && others().any(model::Task::is_completed);
    let beyond = job && matches!(task.slot, Slot::Number(n) if n > service.scale);
    let renewed = |d: &model::Dependency| {
        let other = w.state.service(&service.project, &d.service);
        d.restart
            && other.is_some_and(|o| o.generation > 1 && o.generation_log_index >= task.id.index)
    };
    let restarted = service.spec().depends_on.iter().any(renewed);
    assert!(
        fewer || wrong_kind || done || beyond || restarted || live(Some(task.slot)) > 1,
        "{} is stopped without need: {cause}",
        w.state.replica_name(task)
    );
}

/// The first task of a service starts after its dependencies.
fn comes_after(w: &TestCluster, change: &Change) {
    let Change::CreateTask { service, .. } = change else { return };
    let service = &w.state.services[service];
    if w.state.tasks_of(service.id).next().is_some() {
        return;
    }
    for dependency in service.spec().depends_on.iter().filter(|d| d.required) {
        let other = w.state.service(&service.project, &dependency.service).unwrap();
        let serving = w.state.tasks_of(other.id).filter(|t| t.is_serving()).count();
        let enough = other.is_global() || serving >= other.scale as usize;
        assert!(enough, "{} starts before {}", service.full_name(), other.full_name());
    }
}

/// The reservations and host ports of new tasks fit on their nodes.
fn within_capacity(before: &State, after: &State) {
    for node in after.nodes.values() {
        let new = after.tasks_on(node.id).filter(|t| !before.tasks.contains_key(&t.id));
        let new: Vec<_> = new.collect();
        if new.is_empty() {
            continue;
        }
        let (mut memory, mut cpus, mut ports) = (0, 0, BTreeSet::new());
        for task in after.tasks_on(node.id).filter(|t| t.holds_resources()) {
            let spec = after.service_of(task).spec_at(task.generation);
            memory += spec.resources.reserved_memory;
            cpus += spec.resources.reserved_milli_cpus;
            for port in spec.host_ports() {
                assert!(ports.insert(port.published), "port {} twice", port.published);
            }
        }
        assert!(memory <= node.allocatable_memory() && cpus <= node.allocatable_milli_cpus());
        assert_eq!(node.readiness, Readiness::Ready);
        assert_eq!(node.availability, Availability::Active);
        for task in new {
            let service = after.service_of(task);
            assert!(planner::satisfies_constraints(after, service, node.id));
            if let Some(most) = service.spec().placement.max_replicas_per_node {
                let slots: BTreeSet<Slot> = after
                    .tasks_on(node.id)
                    .filter(|t| t.service == service.id && t.is_active())
                    .map(|t| t.slot)
                    .collect();
                assert!(slots.len() <= most as usize);
            }
        }
    }
}

/// Each volume has one home, its tasks run there, and no slot has two of them.
fn data_is_safe(state: &State, changes: &[Change]) {
    let homes: Vec<_> = changes
        .iter()
        .filter_map(|c| match c {
            Change::AssignVolume { volume, .. } => Some(volume),
            _ => None,
        })
        .collect();
    assert_eq!(homes.len(), homes.iter().collect::<BTreeSet<_>>().len());
    let mut slots: BTreeMap<_, NodeId> = BTreeMap::new();
    for task in state.tasks.values().filter(|t| t.holds_resources()) {
        let service = state.service_of(task);
        let spec = service.spec_at(task.generation);
        if !spec.is_stateful() || spec.mode == model::ServiceMode::Global {
            continue;
        }
        let is_on_its_node = |volume: &model::VolumeName| {
            let key = model::VolumeKey { project: service.project.clone(), volume: volume.clone() };
            state.volumes.get(&key).is_some_and(|v| v.home == task.node)
        };
        let was_released = !task.is_active()
            && task.running_since.is_none()
            && !spec.volumes().any(is_on_its_node);
        if was_released {
            continue;
        }
        let other = slots.insert((task.service, task.slot), task.node);
        assert_eq!(other, None, "{} runs twice", state.replica_name(task));
        let new = changes.iter().any(|c| matches!(c, Change::CreateTask { service, slot, .. } if *service == task.service && *slot == task.slot));
        for volume in spec.volumes().filter(|_| new) {
            let project = service.project.clone();
            let key = model::VolumeKey { project, volume: volume.clone() };
            assert_eq!(state.volumes[&key].home, task.node);
        }
    }
}

/// Every desired replica runs, is starting, or waits with a reason.
fn nothing_is_forgotten(w: &TestCluster) {
    let plan = w.plan();
    let waiting: BTreeSet<_> = plan.waiting.iter().map(|w| (w.service, w.slot)).collect();
    assert!(plan.waiting.iter().all(|w| !w.reason.to_string().is_empty()));
    for service in w.state.services.values().filter(|s| !s.removing && !s.is_global()) {
        let within_reach =
            |t: &&model::Task| t.is_active() && w.state.nodes[&t.node].readiness != Readiness::Lost;
        let mut slots: BTreeSet<Slot> =
            w.state.tasks_of(service.id).filter(within_reach).map(|t| t.slot).collect();
        let waits = waiting.iter().filter(|(s, _)| *s == service.id).map(|(_, slot)| *slot);
        slots.extend(waits);
        let numbers = slots.iter().filter(|s| matches!(s, Slot::Number(_))).count();
        assert!(
            numbers >= service.scale as usize,
            "{} of {} in {}: {:?}",
            numbers,
            service.scale,
            service.full_name(),
            plan.waiting
        );
    }
}

/// Lets agents obey and time pass until nothing changes.
fn rest(w: &mut TestCluster) {
    for _ in 0..400 {
        let moved = w.step_and_check();
        if w.obey() || moved {
            continue;
        }
        match w.plan().wake_at {
            Some(at) if at < w.now + secs(2 * 3600) => w.now = at,
            _ => return,
        }
    }
    panic!("does not come to rest: {:?}", w.plan());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_plan_keeps_the_invariants(events in prop::collection::vec(happens(), 10..90)) {
        let mut w = TestCluster::new(3);
        w.join(4, Role::Worker, NodeInfo { memory: 4 * GIB, ..crate::test_cluster::facts() });
        for event in &events {
            w.apply_cluster_event(event);
        }
        // Without time passing, a few plans lead to an empty one while the agents are idle.
        let passes = (0..20).take_while(|_| w.step_and_check()).count();
        prop_assert!(passes < 20, "does not settle");
        nothing_is_forgotten(&w);
        rest(&mut w);
        nothing_is_forgotten(&w);
    }

    #[test]
    fn everything_runs_once_all_faults_are_over(events in prop::collection::vec(happens(), 10..90)) {
        let mut w = TestCluster::new(3);
        for event in &events {
            w.apply_cluster_event(event);
        }
        for n in 1..=w.state.nodes.len() {
            w.judge(n, Readiness::Ready);
            w.set(n, Availability::Active);
            w.label(n, "disk", "ssd");
            w.refresh(n, |f| f.engine_ready = true);
        }
        rest(&mut w);
        let plan = w.plan();
        let s0 = w.state.service(&"shop".parse().unwrap(), &"s0".parse().unwrap()).map(|s| s.id);
        let s0_waits = plan.waiting.iter().any(|w| Some(w.service) == s0);
        for waiting in &plan.waiting {
            // Only replicas that fit nowhere, may not restart, or depend on others like that still wait.
            let words = waiting.reason.to_string();
            let fair = ["completed", "gave up", "still being deleted", "insufficient", "port 9000", "per node reached", "other replicas"];
            let after = s0_waits && words.contains("waiting for s0");
            prop_assert!(after || fair.iter().any(|f| words.contains(f)), "{}", words);
        }
        for service in w.state.services.values().filter(|s| !s.removing) {
            let live: Vec<_> = w.state.tasks_of(service.id).filter(|t| t.is_active()).collect();
            let slots: BTreeSet<Slot> = live.iter().map(|t| t.slot).collect();
            prop_assert_eq!(slots.len(), live.len(), "one task in each slot");
            let old = live.iter().filter(|t| t.generation != service.generation).count();
            let stuck = w.plan().waiting.iter().any(|w| w.service == service.id);
            prop_assert!(old == 0 || stuck, "{} is not rolled out", service.full_name());
        }
    }

    #[test]
    fn a_new_node_does_not_move_tasks(events in prop::collection::vec(happens(), 5..60)) {
        let mut w = TestCluster::new(3);
        for event in &events {
            w.apply_cluster_event(event);
        }
        rest(&mut w);
        let waited: BTreeSet<_> = w.plan().waiting.iter().map(|w| (w.service, w.slot)).collect();
        let n = w.state.nodes.len() + 1;
        w.join(n, Role::Worker, crate::test_cluster::facts());
        for change in w.plan().changes {
            match change {
                Change::CreateTask { service, slot, .. } => prop_assert!(
                    waited.contains(&(service, slot)) || w.state.services[&service].is_global()
                ),
                Change::SetVoters { .. } | Change::AssignVolume { .. } | Change::ReleaseVolume { .. } => {}
                other => prop_assert!(false, "{other:?}"),
            }
        }
    }
}
