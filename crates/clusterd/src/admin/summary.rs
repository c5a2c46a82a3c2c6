//! Summaries of nodes, projects, services and replicas, computed from the state.

use crate::admin::waiting::waiting_info;
use api::v1;
use api::v1::{node_summary, replica_summary::Condition, status};
use model::{
    Availability, DependencyCondition, DesiredState, Node, NodeId, Port, PortMode, Protocol,
    Readiness, Service, ServiceMode, Slot, State, Task, TaskState, Time, WallTime,
};
use planner::{Reason, Waiting};
use std::collections::BTreeMap;

/// The data that summaries are made from.
pub(crate) struct Subject<'a> {
    pub(crate) state: &'a State,
    /// Replicas without a task, with the planner's reasons.
    pub(crate) waiting: &'a [Waiting],
    pub(crate) now: Time,
    /// Current wall time, for ages.
    pub(crate) wall: WallTime,
    pub(crate) leader: Option<NodeId>,
    /// Pairs of nodes that cannot reach each other, as the managers report.
    pub(crate) links: &'a [(NodeId, NodeId)],
}

impl Subject<'_> {
    pub(crate) fn nodes(&self) -> Vec<v1::NodeSummary> {
        self.state.nodes.values().map(|n| self.node(n)).collect()
    }

    fn node(&self, node: &Node) -> v1::NodeSummary {
        let (mut milli_cpus, mut memory, mut tasks) = (0, 0, 0);
        for task in self.state.tasks_on(node.id).filter(|t| t.holds_resources()) {
            let spec = self.state.service_of(task).spec_at(task.generation);
            milli_cpus += spec.resources.reserved_milli_cpus;
            memory += spec.resources.reserved_memory;
            tasks += 1;
        }
        v1::NodeSummary {
            id: node.id.0,
            name: node.name.to_string(),
            role: node.role.to_string(),
            voter: self.state.voters.contains(&node.id),
            leader: self.leader == Some(node.id),
            address: node.control_address().to_string(),
            availability: node.availability.to_string(),
            readiness: node.readiness.to_string(),
            away: node.is_away(self.now),
            engine_ready: node.info.engine_ready,
            engine: node.info.engine_version.clone(),
            version: node.info.daemon_version.clone(),
            milli_cpus: node.allocatable_milli_cpus(),
            memory: node.allocatable_memory(),
            reserved_milli_cpus: milli_cpus,
            reserved_memory: memory,
            memory_free: node.info.available_memory,
            tasks,
            labels: node.labels.iter().map(|(k, v)| (k.clone(), v.clone())).collect(),
            broken_links: self.broken_links(node.id),
            busy_ports: node.info.busy_ports.iter().map(|p| u32::from(*p)).collect(),
            disk_pressure: node.info.disk_pressure,
            os: node.info.os.clone(),
            arch: node.info.arch.clone(),
            availability_code: availability_code(node.availability).into(),
            readiness_code: readiness_code(node.readiness).into(),
        }
    }

    fn broken_links(&self, node: NodeId) -> Vec<String> {
        let other = |(a, b): &(NodeId, NodeId)| match node {
            n if n == *a => Some(*b),
            n if n == *b => Some(*a),
            _ => None,
        };
        self.links.iter().filter_map(other).map(|n| self.state.node_name(n)).collect()
    }

    pub(crate) fn projects(&self) -> Vec<v1::ProjectSummary> {
        let summary = |p: &model::Project| v1::ProjectSummary {
            name: p.name.to_string(),
            generation: p.generation,
            release: p.release,
            deployed_ms: p.deployed_at.0,
            services: p.services.len() as u32,
        };
        self.state.projects.values().map(summary).collect()
    }

    /// Returns the services of a project, or of all if `project` is empty.
    pub(crate) fn services(&self, project: &str) -> Vec<v1::ServiceSummary> {
        let waiting = self.waiting();
        self.state
            .services
            .values()
            .filter(|s| project.is_empty() || s.project.as_str() == project)
            // `clusterctl jobs` lists the history of scheduled jobs.
            .filter(|s| s.removing || !s.is_ended_run())
            .map(|s| self.service(s, waiting.get(&s.id).map_or(&[][..], Vec::as_slice)))
            .collect()
    }

    fn waiting(&self) -> BTreeMap<model::ServiceId, Vec<&Waiting>> {
        let mut by_service: BTreeMap<_, Vec<&Waiting>> = BTreeMap::new();
        // Completed replicas do not wait.
        let waits = |w: &&Waiting| w.reason != Reason::Completed;
        for waiting in self.waiting.iter().filter(waits) {
            by_service.entry(waiting.service).or_default().push(waiting);
        }
        by_service
    }

    fn service(&self, service: &Service, waiting: &[&Waiting]) -> v1::ServiceSummary {
        let spec = service.spec();
        let running: Vec<&Task> =
            self.state.tasks_of(service.id).filter(|t| self.reachable_running(t)).collect();
        let count = |test: fn(&Task) -> bool| running.iter().filter(|t| test(t)).count() as u32;
        // A slot that has a task again is not completed.
        let has_task = |slot: Slot| self.state.tasks_in(service.id, slot).any(Task::is_active);
        let completed = service.slots.iter().filter(|(_, r)| r.completed && r.given_up);
        v1::ServiceSummary {
            project: service.project.to_string(),
            name: service.name.to_string(),
            mode: if spec.schedule.is_some() { "scheduled" } else { mode(spec.mode) }.into(),
            image: spec.container.image.reference.clone(),
            wanted: self.wanted(service),
            completed: completed.filter(|(slot, _)| !has_task(**slot)).count() as u32,
            running: running.len() as u32,
            healthy: count(|t| t.healthy),
            updated: running.iter().filter(|t| t.generation == service.generation).count() as u32,
            ports: spec.ports.iter().map(port).collect(),
            generation: service.generation,
            waiting: waiting
                .iter()
                .map(|w| v1::WaitingSummary {
                    replica: format!("{}.{}", service.full_name(), self.slot(w.slot)),
                    reason: w.reason.to_string(),
                    info: Some(waiting_info(&w.reason)),
                })
                .collect(),
            removed: service.removing,
            one_off: service.one_off,
            autoscale: super::autoscaling::summary(service),
            rollout: super::rollout::summary(service),
        }
    }

    /// Returns the number of desired replicas, including completed ones. A global service has one for each eligible
    /// node that is not drained. A paused node keeps its replica but gets no new one.
    fn wanted(&self, service: &Service) -> u32 {
        if service.removing || service.spec().schedule.is_some() {
            return 0;
        }
        if !service.is_global() {
            return service.scale;
        }
        let is_eligible = |n: &&Node| {
            let mut copies = self.state.tasks_in(service.id, Slot::Node(n.id));
            let open = match n.availability {
                Availability::Active => true,
                Availability::Pause => copies.any(|t| t.desired_state == DesiredState::Run),
                Availability::Drain => false,
            };
            open && planner::satisfies_constraints(self.state, service, n.id)
                && n.readiness != Readiness::Lost
        };
        self.state.nodes.values().filter(is_eligible).count() as u32
    }

    fn reachable_running(&self, task: &Task) -> bool {
        task.is_active()
            && task.state == TaskState::Running
            && self.readiness(task.node) != Readiness::Lost
    }

    fn readiness(&self, node: NodeId) -> Readiness {
        self.state.nodes.get(&node).map_or(Readiness::Lost, |n| n.readiness)
    }

    fn slot(&self, slot: Slot) -> String {
        match slot {
            Slot::Number(n) => n.to_string(),
            Slot::Node(n) => self.state.node_name(n),
        }
    }

    /// Returns the tasks of the selected services, and the replicas that wait for one. `all` includes ended tasks.
    pub(crate) fn replicas(
        &self,
        project: &str,
        services: &[String],
        all: bool,
    ) -> Vec<v1::ReplicaSummary> {
        let is_selected = |s: &&Service| {
            (project.is_empty() || s.project.as_str() == project)
                && (services.is_empty() || services.iter().any(|name| s.is_selected_by(name)))
        };
        let waiting = self.waiting();
        let mut lines = Vec::new();
        for service in self.state.services.values().filter(is_selected) {
            let tasks = self.state.tasks_of(service.id).filter(|t| all || !t.state.has_ended());
            lines.extend(tasks.map(|t| self.replica(service, t)));
            let waits = waiting.get(&service.id).map_or(&[][..], Vec::as_slice);
            lines.extend(waits.iter().map(|w| self.waiting_replica(service, w)));
        }
        lines
    }

    fn replica(&self, service: &Service, task: &Task) -> v1::ReplicaSummary {
        let spec = service.spec_at(task.generation);
        let condition = self.condition(task);
        let record = service.slots.get(&task.slot);
        v1::ReplicaSummary {
            project: service.project.to_string(),
            service: service.name.to_string(),
            name: format!("{}.{}", service.name, self.slot(task.slot)),
            task: task.id.to_string(),
            node: self.state.node_name(task.node),
            image: spec.container.image.reference.clone(),
            state: task.state.to_string(),
            condition: condition_word(condition).into(),
            condition_code: condition.into(),
            healthy: task.healthy,
            wanted: task.desired_state == DesiredState::Run,
            generation: task.generation,
            age_ms: u64::try_from(self.wall.0 - task.started_or_created_at.0).unwrap_or(0),
            restarts: record.map_or(0, |r| r.total_restarts) + task.restarts_in_place,
            memory: task.memory_used,
            current: task.generation == service.generation && !service.removing,
            address: task.address.map(|a| a.to_string()).unwrap_or_default(),
            ports: spec.ports.iter().map(port).collect(),
            exit_code: match task.state {
                TaskState::Exited { code } => Some(code),
                _ => None,
            },
            failures: record.map_or(0, |r| r.consecutive_failures),
            state_code: state_code(&task.state).into(),
            failure: match &task.state {
                TaskState::Failed { reason } => reason.clone(),
                _ => String::new(),
            },
            crash_looping: record.is_some_and(planner::is_crash_looping),
            ..v1::ReplicaSummary::default()
        }
    }

    fn condition(&self, task: &Task) -> Condition {
        match (&task.state, self.readiness(task.node)) {
            (state, _) if state.has_ended() => Condition::Ended,
            (_, Readiness::Lost) => Condition::Unreachable,
            _ if task.desired_state == DesiredState::Stop => Condition::Stopping,
            (TaskState::Running, _) if task.healthy => Condition::Running,
            (TaskState::Running, _) => Condition::Unhealthy,
            _ => Condition::Starting,
        }
    }

    fn waiting_replica(&self, service: &Service, waiting: &Waiting) -> v1::ReplicaSummary {
        let record = service.slots.get(&waiting.slot);
        v1::ReplicaSummary {
            project: service.project.to_string(),
            service: service.name.to_string(),
            name: format!("{}.{}", service.name, self.slot(waiting.slot)),
            image: service.spec().container.image.reference.clone(),
            state: condition_word(Condition::Waiting).into(),
            condition: condition_word(Condition::Waiting).into(),
            condition_code: Condition::Waiting.into(),
            wanted: true,
            generation: service.generation,
            restarts: record.map_or(0, |r| r.total_restarts),
            reason: waiting.reason.to_string(),
            waiting: Some(waiting_info(&waiting.reason)),
            given_up: matches!(
                waiting.reason,
                Reason::NotRestarted { .. } | Reason::RestartsExhausted { .. }
            ),
            current: true,
            failures: record.map_or(0, |r| r.consecutive_failures),
            crash_looping: record.is_some_and(planner::is_crash_looping),
            depends: matches!(
                waiting.reason,
                Reason::Dependency { condition, .. } if condition != DependencyCondition::Completed
            ),
            ..v1::ReplicaSummary::default()
        }
    }
}

/// The fixed words of the field `condition`.
fn condition_word(condition: Condition) -> &'static str {
    match condition {
        Condition::Unspecified => "",
        Condition::Waiting => "waiting",
        Condition::Starting => "starting",
        Condition::Running => "running",
        Condition::Unhealthy => "unhealthy",
        Condition::Stopping => "stopping",
        Condition::Ended => "ended",
        Condition::Unreachable => "unreachable",
    }
}

fn state_code(state: &TaskState) -> status::State {
    match state {
        TaskState::Assigned => status::State::Assigned,
        TaskState::Preparing => status::State::Preparing,
        TaskState::Starting => status::State::Starting,
        TaskState::Running => status::State::Running,
        TaskState::Stopping => status::State::Stopping,
        TaskState::Exited { .. } => status::State::Exited,
        TaskState::Failed { .. } => status::State::Failed,
    }
}

fn availability_code(availability: Availability) -> node_summary::Availability {
    match availability {
        Availability::Active => node_summary::Availability::Active,
        Availability::Pause => node_summary::Availability::Pause,
        Availability::Drain => node_summary::Availability::Drain,
    }
}

fn readiness_code(readiness: Readiness) -> node_summary::Readiness {
    match readiness {
        Readiness::Ready => node_summary::Readiness::Ready,
        Readiness::Suspect => node_summary::Readiness::Suspect,
        Readiness::Lost => node_summary::Readiness::Lost,
    }
}

fn mode(mode: ServiceMode) -> &'static str {
    match mode {
        ServiceMode::Replicated { .. } => "replicated",
        ServiceMode::Global => "global",
        ServiceMode::ReplicatedJob { .. } => "replicated-job",
        ServiceMode::GlobalJob => "global-job",
    }
}

/// Formats a published port, such as `8080->80/tcp`, or `8080->80/tcp (host)` if only the replica's node serves it.
fn port(port: &Port) -> String {
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    let host = port.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
    let mode = if port.mode == PortMode::Host { " (host)" } else { "" };
    format!("{host}{}->{}/{protocol}{mode}", port.published, port.target)
}

/// Returns warnings for `clusterctl status`.
pub(crate) fn remarks(state: &State, quorum: (u32, u32)) -> Vec<String> {
    let mut remarks = super::jobs::remarks(state);
    let managers = state.managers().count();
    if managers == 2 {
        remarks.push(
            "with two managers, the cluster does not survive the loss of the voting one; add a third manager".to_owned(),
        );
    }
    if quorum.0 == quorum.1 && state.voters.len() > 1 {
        remarks.push(format!(
            "{} of {} voters are ready: losing another one stops all changes",
            quorum.0,
            state.voters.len()
        ));
    }
    for node in state.nodes.values() {
        for port in &node.info.busy_ports {
            remarks.push(format!(
                "port {port} on {} is used by another program; the other nodes serve it",
                node.name
            ));
        }
        if node.info.disk_pressure {
            remarks.push(format!("{} is low on disk space and gets no new replicas", node.name));
        }
        if !node.info.engine_ready {
            remarks.push(format!("the container engine on {} does not answer", node.name));
        }
    }
    remarks
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::manager_driver::plan_cache::PlanCache;
    use api::v1::waiting_info::Kind;
    use model::{
        ClusterId, Command, CreateCluster, Deploy, Entry, Join, JoinToken, NodeInfo, Role, limits,
    };
    use planner::Settings;
    use std::collections::BTreeSet;

    pub(in crate::admin) fn apply(state: &mut State, command: Command) {
        let entry = Entry { at: Time(1_000), wall: WallTime(0), request: None, command };
        let outcome = state.apply(state.index + 1, &entry);
        assert!(!matches!(outcome, model::Outcome::Refused(_)), "{outcome:?}");
    }

    /// Returns a cluster with one node and no project.
    pub(in crate::admin) fn empty_cluster() -> State {
        let token = JoinToken { digest: String::new(), sealed: Vec::new() };
        let info = NodeInfo {
            milli_cpus: 4_000,
            memory: 1 << 30,
            available_memory: 1 << 30,
            feature_level: limits::FEATURE_LEVEL,
            engine_ready: true,
            ..NodeInfo::default()
        };
        let first_node = Join {
            name: "node1".parse().unwrap(),
            role: Role::Manager,
            address: [10, 0, 0, 1].into(),
            control_port: 7070,
            edge_port: 7071,
            key_digest: "key".into(),
            info,
            replace: false,
        };
        let mut state = State::default();
        let create = CreateCluster {
            cluster_id: ClusterId("c".into()),
            authority: String::new(),
            sealed_key: Vec::new(),
            manager_token: token.clone(),
            worker_token: token,
            mesh: None,
            first_node,
        };
        apply(&mut state, Command::CreateCluster(create));
        state
    }

    /// Returns a cluster with one node and a service that reserves memory for one of its two replicas.
    fn state() -> State {
        let mut state = empty_cluster();
        let resources = "resources: {reservations: {memory: 600M}}";
        let document = format!(
            "name: shop\nservices: {{web: {{image: web, deploy: {{replicas: 2, {resources}}}}}}}\n"
        );
        let deploy = Deploy {
            spec: compose::parse_canonical(&document, false).unwrap(),
            expected_generation: None,
            logins: BTreeMap::new(),
            contents: BTreeMap::new(),
            privileges: BTreeSet::new(),
            grant_privileges: false,
        };
        apply(&mut state, Command::Deploy(deploy));
        state
    }

    #[test]
    fn codes_and_words_describe_the_same_condition() {
        let (mut state, settings, cache) = (state(), Settings::default(), PlanCache::default());
        let changes = planner::plan(&state, state.now, &settings).changes;
        apply(&mut state, Command::Plan(changes));
        let waiting = cache.waiting(&state, state.now, &settings).at(state.now);
        let data = Subject {
            state: &state,
            waiting: &waiting,
            now: state.now,
            wall: WallTime(0),
            leader: None,
            links: &[],
        };
        let replicas = data.replicas("shop", &[], true);
        let found: Vec<_> =
            replicas.iter().map(|r| (r.condition_code(), r.condition.as_str())).collect();
        assert_eq!(found, [(Condition::Starting, "starting"), (Condition::Waiting, "waiting")]);
        assert_eq!(replicas[0].state_code(), status::State::Assigned);
        assert_eq!(replicas[1].waiting.as_ref().unwrap().kind(), Kind::NoNode);
        let service = &data.services("shop")[0];
        assert_eq!((service.waiting.len(), service.wanted), (1, 2));
        assert!(service.waiting[0].info.is_some());
    }
}
