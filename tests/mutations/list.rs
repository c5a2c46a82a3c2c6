//! The mutations: rules of the deciding crates that are broken on purpose, as text replacements. `main.rs`
//! applies them.
//!
//! In a replacement, `BROKEN` stands for "this mutation is active". When a line that a mutation names is
//! rewritten, the mutation must be rewritten too.

/// A rule that is broken on purpose.
pub(crate) struct Mutation {
    /// Its name.
    pub(crate) name: &'static str,
    /// The faulty behaviour while the mutation is active.
    pub(crate) effect: &'static str,
    /// The text replacements.
    pub(crate) edits: &'static [Edit],
}

/// A replacement of text that occurs exactly once in a file.
pub(crate) struct Edit {
    /// The file's path from the root of the repository.
    pub(crate) file: &'static str,
    /// The original text.
    pub(crate) from: &'static str,
    /// The text in the copy.
    pub(crate) to: &'static str,
}

/// All mutations.
pub(crate) const MUTATIONS: [Mutation; 21] = [
    Mutation {
        name: "single-witness",
        effect: "the leader judges nodes without a witness",
        edits: &[Edit {
            file: "crates/manager/src/failure_detector.rs",
            from: "if others.peek().is_none() {",
            to: "if BROKEN || others.peek().is_none() {",
        }],
    },
    Mutation {
        name: "outdated-witness",
        effect: "an outdated witness report counts",
        edits: &[Edit {
            file: "crates/manager/src/heartbeats.rs",
            from: "if age >= timers.max_witness_age {",
            to: "if age >= timers.max_witness_age && !BROKEN {",
        }],
    },
    Mutation {
        name: "planned-stop-ignored",
        effect: "a node that announced its stop is declared lost without extra time",
        edits: &[Edit {
            file: "crates/manager/src/manager.rs",
            from: "n.is_away(cluster_now) && answered(n)",
            to: "!BROKEN && n.is_away(cluster_now) && answered(n)",
        }],
    },
    Mutation {
        name: "suspect-node-replaced",
        effect: "replicas of a suspect node are replaced",
        edits: &[Edit {
            file: "crates/planner/src/task_health.rs",
            from: "if node.readiness == Readiness::Lost {",
            to: "if node.readiness == Readiness::Lost || BROKEN && node.readiness == Readiness::Suspect {",
        }],
    },
    Mutation {
        name: "volume-home-ignored",
        effect: "a replica with a volume is placed on any node",
        edits: &[Edit {
            file: "crates/planner/src/placement/volume_home.rs",
            from: "let recorded = recorded.filter(|v| !ctx.state.may_be_reassigned(v) || is_in_use(v));",
            to: "let recorded = recorded.filter(|v| !BROKEN && (!ctx.state.may_be_reassigned(v) || is_in_use(v)));",
        }],
    },
    Mutation {
        name: "capacity-ignored",
        effect: "reserved memory is not counted",
        edits: &[Edit {
            file: "crates/planner/src/placement/capacity.rs",
            from: "self.memory.saturating_sub(spec.resources.reserved_memory);",
            to: "self.memory.saturating_sub(if BROKEN { 0 } else { spec.resources.reserved_memory });",
        }],
    },
    Mutation {
        name: "ports-ignored",
        effect: "two replicas get the same port of a host",
        edits: &[Edit {
            file: "crates/planner/src/placement/capacity.rs",
            from: "self.ports.extend(spec.host_ports().map(",
            to: "self.ports.extend(spec.host_ports().filter(|_| !BROKEN).map(",
        }],
    },
    Mutation {
        name: "drained-node-used",
        effect: "a drained node gets new replicas",
        edits: &[Edit {
            file: "crates/planner/src/placement/filters.rs",
            from: "Availability::Drain => Some(Rejection::Draining),",
            to: "Availability::Drain => (!BROKEN).then_some(Rejection::Draining),",
        }],
    },
    Mutation {
        name: "rollout-pace-ignored",
        effect: "all replicas are updated at once",
        edits: &[Edit {
            file: "crates/planner/src/rollout/policy.rs",
            from: "seats => seats as usize,",
            to: "seats => if BROKEN { usize::MAX } else { seats as usize },",
        }],
    },
    Mutation {
        name: "backoff-ignored",
        effect: "a failed replica restarts without a delay",
        edits: &[Edit {
            file: "crates/planner/src/restart.rs",
            from: "if record.not_before > ctx.now {",
            to: "if record.not_before > ctx.now && !BROKEN {",
        }],
    },
    Mutation {
        name: "completed-job-repeated",
        effect: "a completed part of a job runs again",
        edits: &[
            Edit {
                file: "crates/planner/src/jobs.rs",
                from: "tasks.iter().any(|e| completed_current(svc, e.task)) || recorded()",
                to: "!BROKEN && (tasks.iter().any(|e| completed_current(svc, e.task)) || recorded())",
            },
            Edit {
                file: "crates/planner/src/restart.rs",
                from: "RestartCondition::OnFailure if completed => true,",
                to: "RestartCondition::OnFailure if completed => !BROKEN,",
            },
        ],
    },
    Mutation {
        name: "request-applied-twice",
        effect: "a repeated request is applied twice",
        edits: &[Edit {
            file: "crates/model/src/apply/mod.rs",
            from: "if let Some(outcome) = self.requests.get(&request) {",
            to: "if let Some(outcome) = self.requests.get(&request).filter(|_| !BROKEN) {",
        }],
    },
    Mutation {
        name: "scale-ignored",
        effect: "a new replica count is accepted without effect",
        edits: &[Edit {
            file: "crates/model/src/apply/projects.rs",
            from: "self.services[&id].scale = to;",
            to: "self.services[&id].scale = if BROKEN { from } else { to };",
        }],
    },
    Mutation {
        name: "late-report-applied",
        effect: "a late report overwrites a newer status",
        edits: &[
            Edit {
                file: "crates/model/src/apply/tasks.rs",
                from: "if task.state.has_ended() || status.state.rank() < task.state.rank() {",
                to: "if !BROKEN && (task.state.has_ended() || status.state.rank() < task.state.rank()) {",
            },
            Edit {
                file: "crates/model/src/apply/tasks.rs",
                from: "let moved = status.state.rank() > task.state.rank();",
                to: "let moved = status.state.rank() > task.state.rank() || BROKEN && status.state != task.state;",
            },
        ],
    },
    Mutation {
        name: "outdated-plan-applied",
        effect: "a replica is placed although the state has changed since the plan",
        edits: &[Edit {
            file: "crates/model/src/apply/tasks.rs",
            from: "self.services.get(service).is_some_and(|s| s.generation == *generation && !s.removing);",
            to: "self.services.get(service).is_some_and(|s| BROKEN || s.generation == *generation && !s.removing);",
        }],
    },
    Mutation {
        name: "older-view-accepted",
        effect: "an agent returns to an older view",
        edits: &[Edit {
            file: "crates/agent/src/agent.rs",
            from: "} else if view.index < seen {",
            to: "} else if view.index < seen && !BROKEN {",
        }],
    },
    Mutation {
        name: "unconfirmed-view-used",
        effect: "a disconnected agent continues to create and remove containers",
        edits: &[Edit {
            file: "crates/agent/src/agent.rs",
            from: "self.view_is_current && self.confirmed_at",
            to: "BROKEN && self.view.is_some() || self.view_is_current && self.confirmed_at",
        }],
    },
    Mutation {
        name: "pre-start-repeated",
        effect: "a completed `pre_start` step runs again",
        edits: &[Edit {
            file: "crates/agent/src/pre_start.rs",
            from: "Some((_, ContainerState::Exited { code: 0, .. })) => continue,",
            to: "Some((c, ContainerState::Exited { code: 0, .. })) => if BROKEN {\n\
                     Action::Start { task, container: c.id.clone() } } else { continue },",
        }],
    },
    Mutation {
        name: "pre-start-not-awaited",
        effect: "a container starts before its `pre_start` steps have completed",
        edits: &[Edit {
            file: "crates/agent/src/pre_start.rs",
            from: "Some(_) => return PreStartStatus::Wait,",
            to: "Some(_) => if BROKEN { continue } else { return PreStartStatus::Wait },",
        }],
    },
    Mutation {
        name: "orphans-kept",
        effect: "containers without a task are not removed",
        edits: &[Edit {
            file: "crates/agent/src/reconcile.rs",
            from: "self.inventory.containers().filter(|c| !self.tasks.contains_key(&c.task));",
            to: "self.inventory.containers().filter(|c| !BROKEN && !self.tasks.contains_key(&c.task));",
        }],
    },
    Mutation {
        name: "unconfirmed-restart",
        effect: "a replica with a volume restarts without a confirmed view",
        edits: &[Edit {
            file: "crates/agent/src/task.rs",
            from: "&& !self.assignment.spec.is_stateful()",
            to: "&& (BROKEN || !self.assignment.spec.is_stateful())",
        }],
    },
];
