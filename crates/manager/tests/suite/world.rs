//! A simulated cluster for the manager's tests: one manager under test, and a log with one member that
//! applies every proposal at once.

use manager::{Input, Manager, Output, ProposalResult};
use model::{
    ClusterId, Command, CreateCluster, Entry, Join, JoinToken, NodeId, NodeInfo, Readiness, Role,
    State, Time, Timers, WallTime, limits,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Converts milliseconds.
pub(crate) fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The join request of node `n`.
pub(crate) fn join(n: u64, role: Role) -> Join {
    let facts = NodeInfo {
        milli_cpus: 4_000,
        memory: 8 << 30,
        engine_ready: true,
        feature_level: limits::FEATURE_LEVEL,
        ..NodeInfo::default()
    };
    Join {
        name: format!("n{n}").parse().expect("a valid name"),
        role,
        address: [10, 0, 0, n as u8].into(),
        control_port: 7070,
        edge_port: 7071,
        key_digest: format!("key{n}"),
        info: facts,
        replace: false,
    }
}

/// The state of a cluster with nodes 1, 2, ... in these roles.
pub(crate) fn cluster(roles: &[Role]) -> State {
    let mut state = State::default();
    for (n, role) in (1..).zip(roles) {
        let token = JoinToken { digest: String::new(), sealed: Vec::new() };
        let command = if n == 1 {
            Command::CreateCluster(CreateCluster {
                cluster_id: ClusterId("c".into()),
                authority: String::new(),
                sealed_key: Vec::new(),
                manager_token: token.clone(),
                worker_token: token,
                mesh: None,
                first_node: join(n, *role),
            })
        } else {
            Command::Join(join(n, *role))
        };
        state.apply(n, &entry(0, command));
    }
    state
}

/// A log entry without a request id.
pub(crate) fn entry(at: u64, command: Command) -> Entry {
    Entry { at: Time(at), wall: WallTime(0), request: None, command }
}

/// The manager under test runs on node 1. Cluster time and its own clock differ by `SKEW`.
pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) manager: Manager,
    pub(crate) state: State,
    /// Pairs of another manager and a node that it does not hear, with the start of the silence.
    pub(crate) deaf: BTreeMap<(u64, u64), u64>,
    /// Time since the log's last contact with a quorum.
    pub(crate) contact: Duration,
    /// Nodes that node 1 does not hear, with the start of the silence.
    pub(crate) cut: BTreeMap<u64, u64>,
    /// Whether probed hosts answer.
    pub(crate) answers: bool,
    /// All outputs except proposals.
    pub(crate) outputs: Vec<Output>,
    /// Rejects verdicts. Plans are always rejected.
    pub(crate) log_stuck: bool,
}

/// Cluster time minus the manager's own clock.
pub(crate) const SKEW: u64 = 1_000_000;

impl World {
    /// A cluster led by node 1 at time 10 s, in which all nodes have been heard for a while.
    pub(crate) fn leading(roles: &[Role]) -> Self {
        let mut world = Self::following(roles);
        world.lead();
        world
    }

    /// Like `leading`, but without a leader.
    pub(crate) fn following(roles: &[Role]) -> Self {
        let state = cluster(roles);
        let settings = planner::Settings::default();
        let mut world = Self {
            now: 0,
            manager: Manager::new(NodeId(1), Timers::LAN, settings, Time(0)),
            state,
            deaf: BTreeMap::new(),
            contact: Duration::MAX,
            cut: BTreeMap::new(),
            answers: false,
            outputs: Vec::new(),
            log_stuck: false,
        };
        world.applied();
        world.run(10_000);
        world
    }

    pub(crate) fn lead(&mut self) {
        let cluster_now = Time(self.now + SKEW);
        self.input(Input::LeadershipGained { term: 1, cluster_now });
    }

    /// Passes the current state to the manager.
    pub(crate) fn applied(&mut self) {
        self.input(Input::StateApplied(Arc::new(self.state.clone())));
    }

    /// Makes these nodes voters instead of node 1.
    pub(crate) fn vote(&mut self, voters: &[u64]) {
        let to = voters.iter().map(|n| NodeId(*n)).collect();
        self.apply(Command::Plan(vec![model::Change::SetVoters { from: [NodeId(1)].into(), to }]));
    }

    pub(crate) fn apply(&mut self, command: Command) {
        self.state.apply(self.state.index + 1, &entry(self.now + SKEW, command));
        self.applied();
    }

    /// Passes an input to the manager and executes its outputs.
    pub(crate) fn input(&mut self, input: Input) {
        for output in self.manager.handle(Time(self.now), input) {
            match output {
                Output::Propose { id, command } => {
                    if self.log_stuck || matches!(command, Command::Plan(_)) {
                        self.input(Input::ProposalFinished {
                            id,
                            result: ProposalResult::Rejected,
                        });
                        continue;
                    }
                    self.apply(command);
                    let ended = ProposalResult::Applied { index: self.state.index };
                    self.input(Input::ProposalFinished { id, result: ended });
                }
                Output::Probe { node } => {
                    let answers = self.answers;
                    self.outputs.push(Output::Probe { node });
                    self.input(Input::ProbeFinished { node, answered: answers });
                }
                other => self.outputs.push(other),
            }
        }
    }

    /// Lets time pass until `until`, in steps of 50 ms. Nodes send heartbeats every half second, other
    /// managers with their silence reports.
    pub(crate) fn run(&mut self, until: u64) {
        while self.now < until {
            self.now += 50;
            if self.now.is_multiple_of(500) {
                self.beats();
            }
            self.input(Input::Wake { quorum_contact_age: self.contact });
        }
    }

    /// Stalls the manager under test. The pending heartbeats reach it at the end.
    pub(crate) fn stand_still(&mut self, until: u64) {
        self.now = until;
        self.beats();
    }

    fn beats(&mut self) {
        let nodes: Vec<_> = self.state.nodes.values().map(|n| (n.id.0, n.role)).collect();
        for (n, role) in nodes {
            if n == 1 || self.cut.get(&n).is_some_and(|at| *at < self.now) {
                continue;
            }
            let heard = if role == Role::Manager { self.testimony_of(n) } else { Vec::new() };
            self.input(Input::Heartbeat { from: NodeId(n), silences: heard, applied_index: 0 });
        }
    }

    fn testimony_of(&self, witness: u64) -> Vec<(NodeId, Duration)> {
        let silence = |n: u64| match self.deaf.get(&(witness, n)) {
            Some(at) => ms(self.now.saturating_sub(*at)),
            None => ms(0),
        };
        let others = self.state.nodes.keys().filter(|n| n.0 != witness);
        others.map(|n| (*n, silence(n.0))).collect()
    }

    /// Kills node `n`. Nobody hears it any more.
    pub(crate) fn dies(&mut self, n: u64) {
        self.cut.insert(n, self.now);
        for witness in 1..=self.state.nodes.len() as u64 {
            self.deaf.insert((witness, n), self.now);
        }
    }

    /// Revives node `n`. Everybody hears it again.
    pub(crate) fn returns(&mut self, n: u64) {
        self.cut.remove(&n);
        self.deaf.retain(|(_, silent), _| *silent != n);
    }

    pub(crate) fn readiness(&self, n: u64) -> Readiness {
        self.state.nodes[&NodeId(n)].readiness
    }

    /// Returns the manager's events as text, oldest first.
    pub(crate) fn events(&self) -> Vec<String> {
        let event = |o: &Output| match o {
            Output::Event(e) => Some(format!("{e:?}")),
            _ => None,
        };
        self.outputs.iter().filter_map(event).collect()
    }
}
