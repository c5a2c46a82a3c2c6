//! A large cluster in memory.

use model::{
    ClusterId, Command, ContainerSpec, CreateCluster, Deploy, Entry, Join, JoinToken, NodeId,
    NodeInfo, Placement, ProjectSpec, Report, Resources, RestartPolicy, Role, ServiceMode,
    ServiceSpec, State, TaskState, TaskStatus, Time, UpdatePolicy, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of nodes in a large cluster.
pub const NODES: usize = 1_000;

/// Applies a command as the next log entry.
pub fn apply(state: &mut State, command: Command) {
    let entry = Entry { at: Time(1_000), wall: WallTime::default(), request: None, command };
    state.apply(state.index + 1, &entry);
}

/// A cluster of [`NODES`] ready nodes with free capacity and no projects.
pub fn cluster() -> State {
    let mut state = State::default();
    let cluster = ClusterId("00112233445566778899aabbccddeeff".into());
    apply(&mut state, Command::CreateCluster(create_command(cluster, join(0, Role::Manager))));
    for n in 1..NODES {
        apply(&mut state, Command::Join(join(n, Role::Worker)));
    }
    state
}

/// A command that creates a cluster, with placeholders for secrets.
pub fn create_command(cluster: ClusterId, node: Join) -> CreateCluster {
    let token = JoinToken { digest: String::new(), sealed: Vec::new() };
    CreateCluster {
        cluster_id: cluster,
        authority: String::new(),
        sealed_key: Vec::new(),
        manager_token: token.clone(),
        worker_token: token,
        mesh: None,
        first_node: node,
    }
}

/// The join request of node `n`.
///
/// # Panics
/// Never: every number gives a valid name.
pub fn join(n: usize, role: Role) -> Join {
    Join {
        name: format!("node{n}").parse().expect("a valid name"),
        role,
        address: [10, 0, (n / 250) as u8, (n % 250) as u8].into(),
        control_port: model::limits::CONTROL_PORT,
        edge_port: model::limits::EDGE_PORT,
        key_digest: format!("key{n}"),
        info: NodeInfo {
            milli_cpus: 64_000,
            memory: 256 << 30,
            available_memory: 200 << 30,
            feature_level: 1,
            engine_ready: true,
            ..NodeInfo::default()
        },
        replace: false,
    }
}

/// Deploys one project with `services` services of `replicas` replicas each.
///
/// # Panics
/// Never: every number gives a valid name.
pub fn deploy(state: &mut State, services: usize, replicas: usize) {
    let spec = Arc::new(ServiceSpec {
        container: ContainerSpec::default(),
        mode: ServiceMode::Replicated { replicas: Some(replicas as u32) },
        resources: Resources { reserved_memory: 64 << 20, ..Resources::default() },
        placement: Placement::default(),
        restart: RestartPolicy::default(),
        update: UpdatePolicy::default(),
        rollback: UpdatePolicy::default(),
        ports: Vec::new(),
        networks: Vec::new(),
        autoscale: None,
        referenced_services: Vec::new(),
        depends_on: Vec::new(),
        shares_with: Vec::new(),
        host_folders: Vec::new(),
        one_time_job: None,
        schedule: None,
        networking: model::Networking::default(),
        round_robin: false,
        proxy_protocol_ports: [].into(),
        http: Vec::new(),
    });
    let named = |n| (format!("s{n}").parse().expect("a valid name"), Arc::clone(&spec));
    let spec = ProjectSpec {
        name: "bench".parse().expect("a valid name"),
        services: (0..services).map(named).collect(),
        volumes: BTreeMap::new(),
        contents: BTreeMap::new(),
        networks: BTreeMap::new(),
        source: String::new(),
    };
    apply(
        state,
        Command::Deploy(Deploy {
            spec,
            expected_generation: None,
            logins: BTreeMap::new(),
            contents: BTreeMap::new(),
            privileges: BTreeSet::new(),
            grant_privileges: false,
        }),
    );
}

/// One report per node, with all its tasks running and healthy.
pub fn reports(state: &State) -> Vec<Command> {
    let report = |node: NodeId| {
        let status = |task: &model::Task| TaskStatus {
            task: task.id,
            state: TaskState::Running,
            healthy: true,
            has_health_check: false,
            address: None,
            memory_used: 0,
            restarts_in_place: 0,
        };
        let statuses = state.tasks_on(node).map(status).collect();
        Command::Report(Report { node, statuses, deleted_volumes: Vec::new() })
    };
    state.nodes.keys().copied().map(report).collect()
}
