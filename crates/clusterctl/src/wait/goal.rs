//! What a waiting command waits for, and how far the cluster is.
//!
//! [`Goal::progress`] computes the answer from one snapshot of the cluster, without a clock or a connection.

use super::progress::{Entry, Group, Progress, Stage, Status, Summary};
use super::rollout::apply_rollout;
use crate::output::lists::full_name;
use api::v1::replica_summary::Condition;
use api::v1::rollout_summary::Phase;
use api::v1::waiting_info::Kind;
use api::v1::{ReplicaSummary, ServiceSummary};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The cluster's replies at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// Log index of the older of the two reads. Zero if the leader did not confirm them.
    pub(crate) index: u64,
    pub(crate) services: Vec<ServiceSummary>,
    /// Includes ended replicas.
    pub(crate) replicas: Vec<ReplicaSummary>,
    /// Newest release of the goal's project; `None` if the project does not exist.
    pub(crate) release: Option<u64>,
}

/// The result that a command waits for. `min_index` is the log index of the command's change: older snapshots do not
/// show its effect.
#[derive(Clone, Debug)]
pub(crate) enum Goal {
    /// All desired replicas of the newest generation are healthy, and no older ones run.
    Deployed {
        project: String,
        /// Restricts the goal to these services; empty for all.
        services: BTreeSet<String>,
        /// Services whose replicas may exit. Exit code 0 then counts as done.
        may_exit: BTreeSet<String>,
        min_index: u64,
        /// A roll-out that was rolled back counts as done.
        accept_rollback: bool,
        /// Time that a replica must run until it counts, by service. Services with a health check need none.
        min_uptimes: BTreeMap<String, Duration>,
        /// The release that is being deployed. Zero if the command deploys none.
        release: u64,
    },
    /// Nothing of a project is left.
    Removed { project: String, min_index: u64 },
    /// Nothing runs on a node.
    Drained { node: String, min_index: u64 },
}

impl Goal {
    /// Returns whether a roll-out of the goal's services is active since the change.
    pub(crate) fn has_active_rollout(&self, snapshot: &Snapshot) -> bool {
        let Self::Deployed { min_index, .. } = self else { return false };
        let is_active = |s: &ServiceSummary| {
            s.rollout.as_ref().is_some_and(|r| r.phase_code() != Phase::Completed)
        };
        snapshot.index >= *min_index
            && snapshot.services.iter().any(|s| self.includes(s) && is_active(s))
    }

    /// Returns the later release that has replaced the one of the goal.
    pub(crate) fn replaced_by(&self, snapshot: &Snapshot) -> Option<u64> {
        let Self::Deployed { release, .. } = self else { return None };
        snapshot.release.filter(|newest| *release > 0 && newest > release)
    }

    fn includes(&self, service: &ServiceSummary) -> bool {
        let Self::Deployed { project, services, .. } = self else { return false };
        service.project == *project && (services.is_empty() || services.contains(&service.name))
    }

    pub(crate) fn progress(&self, snapshot: &Snapshot) -> Progress {
        let (groups, min_index) = match self {
            Self::Deployed { may_exit, min_index, accept_rollback, .. } => {
                let group = |s: &ServiceSummary| {
                    let group = deployed(s, &snapshot.replicas, may_exit.contains(&s.name));
                    if snapshot.index < *min_index {
                        return without_failures(group);
                    }
                    apply_rollout(group, s, *min_index, *accept_rollback)
                };
                let services = snapshot.services.iter().filter(|s| self.includes(s));
                (services.map(group).collect(), min_index)
            }
            Self::Removed { project, min_index } => (removed(project, snapshot), min_index),
            Self::Drained { node, min_index } => (vec![drained(node, snapshot)], min_index),
        };
        let groups: Vec<Group> = groups;
        let done = snapshot.index >= *min_index && groups.iter().all(|g| g.stage == Stage::Done);
        Progress { groups, done }
    }
}

/// Downgrades failures: in a snapshot from before the change they belong to the earlier release.
fn without_failures(mut group: Group) -> Group {
    group.stage = group.stage.min(Stage::Blocked);
    for entry in &mut group.entries {
        entry.stage = entry.stage.min(Stage::Blocked);
    }
    group
}

pub(crate) fn has_ended(replica: &ReplicaSummary) -> bool {
    replica.condition_code() == Condition::Ended
}

/// Returns whether the replica runs the newest release and is healthy.
pub(crate) fn is_up_to_date(replica: &ReplicaSummary) -> bool {
    replica.current
        && replica.wanted
        && replica.healthy
        && replica.condition_code() == Condition::Running
}

/// Returns the progress of a service: its live replicas, and the last task of each replica that exited for good.
fn deployed(service: &ServiceSummary, all: &[ReplicaSummary], may_exit: bool) -> Group {
    let name = format!("{}/{}", service.project, service.name);
    let replicas: Vec<&ReplicaSummary> =
        all.iter().filter(|r| r.project == service.project && r.service == service.name).collect();
    let alive = || replicas.iter().copied().filter(|r| !has_ended(r));
    if service.removed {
        return removing(name, alive().map(stopping).collect());
    }
    let last_ended = last_ended_tasks(&replicas);
    // During a roll-out, the roll-out decides what becomes of replicas that are given up.
    let is_rolling = service.rollout.as_ref().is_some_and(|r| r.phase_code() != Phase::Completed);
    let mut entries: Vec<Entry> = alive()
        .map(|r| {
            let entry = alive_entry(r, last_ended.get(r.name.as_str()).copied());
            let stage = if r.given_up && !is_rolling { Stage::Failed } else { entry.stage };
            Entry { stage, ..entry }
        })
        .collect();
    if may_exit {
        let alive: BTreeSet<&str> = alive().map(|r| r.name.as_str()).collect();
        let exited = last_ended.values().filter(|r| {
            // A task that the cluster stopped has not done its work, whatever its exit code.
            r.current
                && r.wanted
                && !alive.contains(r.name.as_str())
                && replica_number(r) <= u64::from(service.wanted)
        });
        entries.extend(exited.map(|r| ended_entry(r)));
        entries.sort_by_key(|entry| natural_order(&entry.name));
    }
    let desired = service.wanted as usize;
    let running = replicas.iter().filter(|r| is_up_to_date(r)).count();
    let is_completed =
        |entry: &&Entry| matches!(entry.status, Status::Completed { .. } | Status::AwaitingNextRun);
    let completed = entries.iter().filter(is_completed).count();
    // The cluster lists tasks that completed long ago no longer, but still counts them.
    let ready =
        running + completed.max(service.completed as usize).min(desired.saturating_sub(running));
    if ready == desired {
        // The remaining ones belong to nodes on which a global service no longer runs.
        entries.retain(|entry| !matches!(entry.status, Status::Ended { .. }));
    }
    let stage = match last_stage(&entries) {
        // A surplus replica is about to be stopped.
        Stage::Done if ready != desired => Stage::InProgress,
        stage => stage,
    };
    Group { name, stage, summary: Summary::Replicas { ready, desired }, rollout: None, entries }
}

/// Returns the progress of a service that is being removed. Tasks on lost nodes do not count: they are removed when the
/// nodes return.
fn removing(name: String, entries: Vec<Entry>) -> Group {
    let stage = if entries.is_empty() { Stage::InProgress } else { last_stage(&entries) };
    let summary = match stage {
        Stage::Done => Summary::RemovingWhenNodesReturn,
        _ => Summary::Removing,
    };
    Group { name, stage, summary, rollout: None, entries }
}

/// Returns the entry of a replica that should end.
fn stopping(replica: &ReplicaSummary) -> Entry {
    let entry = alive_entry(replica, None);
    let is_unreachable = replica.condition_code() == Condition::Unreachable;
    Entry { stage: if is_unreachable { Stage::Done } else { Stage::InProgress }, ..entry }
}

/// Returns the number of a replica; zero for a global service, whose replicas have the names of their nodes.
fn replica_number(replica: &ReplicaSummary) -> u64 {
    replica.name.rsplit('.').next().and_then(|n| n.parse().ok()).unwrap_or(0)
}

fn last_stage(entries: &[Entry]) -> Stage {
    entries.iter().map(|entry| entry.stage).max().unwrap_or(Stage::Done)
}

/// Returns the task of each replica that ended last.
fn last_ended_tasks<'a>(replicas: &[&'a ReplicaSummary]) -> BTreeMap<&'a str, &'a ReplicaSummary> {
    let mut last: BTreeMap<&str, &ReplicaSummary> = BTreeMap::new();
    for replica in replicas.iter().copied().filter(|r| has_ended(r)) {
        let known = last.entry(&replica.name).or_insert(replica);
        if natural_order(&replica.task) > natural_order(&known.task) {
            *known = replica;
        }
    }
    last
}

/// Returns a sort key that puts `web.2` before `web.10`, and task `9.0` before task `10.0`.
fn natural_order(text: &str) -> (String, Vec<u64>) {
    let numbers = text.split(|c: char| !c.is_ascii_digit()).filter_map(|n| n.parse().ok());
    (text.chars().filter(|c| !c.is_ascii_digit()).collect(), numbers.collect())
}

/// Returns the entry of a replica that has not ended. `previous` is the task before.
fn alive_entry(replica: &ReplicaSummary, previous: Option<&ReplicaSummary>) -> Entry {
    let node = replica.node.clone();
    let (stage, status) = match replica.condition_code() {
        Condition::Unreachable => (Stage::Done, Status::Unreachable { node }),
        _ if is_up_to_date(replica) => (Stage::Done, Status::Running { node }),
        Condition::Waiting
            if replica.waiting.as_ref().is_some_and(|w| w.kind() == Kind::NextRun) =>
        {
            (Stage::Done, Status::AwaitingNextRun)
        }
        Condition::Waiting => {
            let (reason, info) = (replica.reason.clone(), replica.waiting.clone());
            (Stage::Blocked, Status::Pending { reason, info: info.unwrap_or_default() })
        }
        condition @ (Condition::Running | Condition::Unhealthy) if !replica.current => {
            let healthy = condition == Condition::Running;
            (Stage::InProgress, Status::OldRelease { node, healthy })
        }
        Condition::Unhealthy => (Stage::InProgress, Status::Unhealthy { node }),
        Condition::Starting => {
            (Stage::InProgress, Status::Starting { node, state: replica.state_code() })
        }
        _ => (Stage::InProgress, Status::Stopping { node }),
    };
    let of_this_release = |p: &&ReplicaSummary| p.generation == replica.generation;
    let previous = previous.filter(of_this_release).filter(|_| stage != Stage::Done);
    Entry { name: full_name(replica), stage, status, last_end: previous.map(|p| p.state.clone()) }
}

/// Returns the entry of a replica that may exit and did.
fn ended_entry(replica: &ReplicaSummary) -> Entry {
    let (name, node) = (full_name(replica), replica.node.clone());
    let (stage, status) = match replica.exit_code {
        Some(0) => (Stage::Done, Status::Completed { node }),
        // The cluster decides whether to restart it. It then lists a waiting replica, which may be given up.
        exit_code => {
            let failure = replica.failure.clone();
            (Stage::InProgress, Status::Ended { node, exit_code, failure })
        }
    };
    Entry { name, stage, status, last_end: None }
}

fn removed(project: &str, snapshot: &Snapshot) -> Vec<Group> {
    let mut entries: BTreeMap<&str, Vec<Entry>> = BTreeMap::new();
    for service in snapshot.services.iter().filter(|s| s.project == project) {
        entries.entry(&service.name).or_default();
    }
    for replica in snapshot.replicas.iter().filter(|r| r.project == project && !has_ended(r)) {
        // No release is desired any more, so none of them is an old one.
        let current = ReplicaSummary { current: true, ..replica.clone() };
        entries.entry(&replica.service).or_default().push(stopping(&current));
    }
    entries
        .into_iter()
        .map(|(name, entries)| removing(format!("{project}/{name}"), entries))
        .collect()
}

fn drained(node: &str, snapshot: &Snapshot) -> Group {
    let replicas = snapshot.replicas.iter().filter(|r| r.node == node && !has_ended(r));
    let entries: Vec<Entry> = replicas.map(stopping).collect();
    Group {
        name: node.to_owned(),
        stage: last_stage(&entries),
        summary: Summary::Remaining(entries.len()),
        rollout: None,
        entries,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use api::v1::RolloutSummary;
    use api::v1::status::State;

    pub(crate) fn service(name: &str, wanted: u32) -> ServiceSummary {
        ServiceSummary {
            project: "shop".into(),
            name: name.into(),
            wanted,
            generation: 2,
            ..ServiceSummary::default()
        }
    }

    pub(crate) fn replica(name: &str, condition: Condition) -> ReplicaSummary {
        ReplicaSummary {
            project: "shop".into(),
            service: name.split('.').next().unwrap().into(),
            name: name.into(),
            task: "7.0".into(),
            node: if condition == Condition::Waiting { String::new() } else { "node2".into() },
            condition_code: condition.into(),
            healthy: condition == Condition::Running,
            wanted: true,
            current: true,
            generation: 2,
            ..ReplicaSummary::default()
        }
    }

    pub(crate) fn running(name: &str) -> ReplicaSummary {
        replica(name, Condition::Running)
    }

    fn exited(name: &str, code: i64) -> ReplicaSummary {
        ReplicaSummary {
            state: format!("exited ({code})"),
            state_code: State::Exited.into(),
            exit_code: Some(code),
            ..replica(name, Condition::Ended)
        }
    }

    pub(crate) fn goal(may_exit: &[&str]) -> Goal {
        Goal::Deployed {
            project: "shop".into(),
            services: BTreeSet::new(),
            may_exit: may_exit.iter().map(|name| (*name).to_owned()).collect(),
            min_index: 10,
            accept_rollback: false,
            min_uptimes: BTreeMap::new(),
            release: 4,
        }
    }

    fn goal_of(service: &str, min_index: u64) -> Goal {
        Goal::Deployed {
            project: "shop".into(),
            services: [service.to_owned()].into(),
            may_exit: BTreeSet::new(),
            min_index,
            accept_rollback: false,
            min_uptimes: BTreeMap::new(),
            release: 0,
        }
    }

    pub(crate) fn at(
        index: u64,
        services: Vec<ServiceSummary>,
        replicas: Vec<ReplicaSummary>,
    ) -> Snapshot {
        Snapshot { index, services, replicas, release: Some(4) }
    }

    #[test]
    fn only_rollouts_of_selected_services_are_active() {
        let rollout = Some(RolloutSummary::default());
        let services = vec![ServiceSummary { rollout, ..service("web", 1) }];
        let snapshot = Snapshot { index: 7, services, ..Snapshot::default() };
        let active = [("web", 7), ("db", 7), ("web", 8)]
            .map(|(name, index)| goal_of(name, index).has_active_rollout(&snapshot));
        assert_eq!(active, [true, false, false]);
    }

    #[test]
    fn a_service_is_deployed_when_exactly_the_desired_replicas_run_the_newest_release() {
        let check = |replicas: Vec<ReplicaSummary>| {
            goal(&[]).progress(&at(10, vec![service("web", 2)], replicas)).done
        };
        let old = ReplicaSummary { current: false, generation: 1, ..running("web.1") };
        let unhealthy = replica("web.2", Condition::Unhealthy);
        let stopping = ReplicaSummary { wanted: false, ..replica("web.3", Condition::Stopping) };
        let lost = ReplicaSummary { current: false, ..replica("web.1", Condition::Unreachable) };
        let ended = ReplicaSummary { generation: 1, ..exited("web.1", 0) };
        assert!(check(vec![running("web.1"), running("web.2")]));
        assert!(check(vec![running("web.1"), running("web.2"), lost, ended]));
        assert!(!check(vec![running("web.1")]));
        assert!(!check(vec![running("web.1"), unhealthy]));
        assert!(!check(vec![running("web.1"), running("web.2"), old]));
        assert!(!check(vec![running("web.1"), running("web.2"), stopping]));
        assert!(!check(Vec::new()));
        let surplus = ["web.1", "web.2", "web.3"].map(running).to_vec();
        assert!(!check(surplus), "the third is still to be stopped");
    }

    #[test]
    fn a_later_release_replaces_the_one_of_the_goal() {
        let newest = |release| Snapshot { release, ..Snapshot::default() };
        let replaced = [None, Some(3), Some(4), Some(5)]
            .map(|release| goal(&[]).replaced_by(&newest(release)));
        assert_eq!(replaced, [None, None, None, Some(5)]);
        assert_eq!(
            goal_of("web", 10).replaced_by(&newest(Some(5))),
            None,
            "scaling has no release"
        );
    }

    #[test]
    fn a_snapshot_from_before_the_change_does_not_count() {
        let replicas = vec![running("web.1")];
        let before = at(9, vec![service("web", 1)], replicas.clone());
        assert!(!goal(&[]).progress(&before).done);
        assert!(goal(&[]).progress(&at(10, vec![service("web", 1)], replicas)).done);
    }

    #[test]
    fn other_projects_and_services_do_not_count() {
        let other = ServiceSummary { project: "blog".into(), ..service("web", 5) };
        let progress = goal(&[]).progress(&at(10, vec![other], Vec::new()));
        assert!(progress.done && progress.groups.is_empty());
        let snapshot = at(1, vec![service("api", 1), service("web", 1)], vec![running("api.1")]);
        assert!(goal_of("api", 0).progress(&snapshot).done);
    }

    #[test]
    fn a_removed_service_must_disappear() {
        let removed = ServiceSummary { removed: true, ..service("web", 0) };
        assert!(!goal(&[]).progress(&at(10, vec![removed.clone()], Vec::new())).done);
        let unreachable = replica("web.1", Condition::Unreachable);
        assert!(goal(&[]).progress(&at(10, vec![removed], vec![unreachable])).done);
    }

    #[test]
    fn unfinished_replicas_are_listed_with_their_reasons() {
        let waiting = ReplicaSummary {
            reason: "2 nodes lack memory".into(),
            ..replica("web.1", Condition::Waiting)
        };
        let starting = replica("web.2", Condition::Starting);
        let failed = ReplicaSummary {
            state: "failed: port 80 is taken".into(),
            ..replica("web.2", Condition::Ended)
        };
        let older = ReplicaSummary { task: "6.0".into(), ..exited("web.2", 3) };
        let replicas = vec![waiting, starting, failed, older];
        let progress = goal(&[]).progress(&at(10, vec![service("web", 2)], replicas));
        assert_eq!(
            progress.unfinished(),
            [
                "shop/web.1: Pending: 2 nodes lack memory",
                "shop/web.2: Starting on node2 (last attempt failed: port 80 is taken)"
            ]
        );
        assert_eq!((progress.groups[0].stage, progress.has_failed()), (Stage::Blocked, false));
    }

    #[test]
    fn a_replica_that_is_given_up_fails_the_goal_and_a_completed_one_counts() {
        let given_up =
            ReplicaSummary { given_up: true, ..replica("migrate.1", Condition::Waiting) };
        let snapshot = |index| {
            let replicas = vec![given_up.clone(), exited("migrate.1", 1)];
            at(index, vec![service("migrate", 1)], replicas)
        };
        assert!(goal(&["migrate"]).progress(&snapshot(10)).has_failed());
        assert!(!goal(&["migrate"]).progress(&snapshot(9)).has_failed(), "before the deployment");
        let long_ago = ServiceSummary { completed: 5, ..service("job", 5) };
        assert!(goal(&[]).progress(&at(10, vec![long_ago], Vec::new())).done);
    }

    #[test]
    fn a_service_without_replicas_is_listed_itself() {
        let progress = goal(&[]).progress(&at(10, vec![service("web", 2)], Vec::new()));
        assert_eq!(progress.unfinished(), ["shop/web: 0/2"]);
    }

    #[test]
    fn a_job_is_done_when_it_exits_with_code_0() {
        let check = |code| {
            let replicas = vec![exited("job.1", code)];
            goal(&["job"]).progress(&at(10, vec![service("job", 1)], replicas))
        };
        assert!(check(0).done);
        let failed = check(2);
        assert!(!failed.done && !failed.has_failed(), "it may be restarted");
        assert_eq!(failed.unfinished(), ["shop/job.1: Exited (2) on node2"]);
        let ended = vec![exited("job.1", 2), exited("job.2", 2)];
        let scaled_down = goal(&["job"]).progress(&at(10, vec![service("job", 1)], ended));
        assert!(!scaled_down.done && !scaled_down.has_failed());
        assert_eq!(scaled_down.groups[0].entries.len(), 1, "the second is not desired any more");
    }

    #[test]
    fn only_an_exit_of_its_own_accord_completes_a_replica() {
        let done =
            |replica| goal(&["web"]).progress(&at(10, vec![service("web", 1)], vec![replica])).done;
        assert!(!done(ReplicaSummary { wanted: false, ..exited("web.1", 0) }));
        let waiting =
            Some(api::v1::WaitingInfo { kind: Kind::NextRun.into(), ..Default::default() });
        assert!(done(ReplicaSummary { waiting, ..replica("web.1", Condition::Waiting) }));
    }

    #[test]
    fn a_project_is_removed_with_its_last_replica() {
        let goal = Goal::Removed { project: "shop".into(), min_index: 3 };
        let stopping = replica("web.1", Condition::Stopping);
        assert!(!goal.progress(&at(3, Vec::new(), vec![stopping])).done);
        assert!(!goal.progress(&at(3, vec![service("web", 0)], Vec::new())).done);
        assert!(!goal.progress(&at(2, Vec::new(), Vec::new())).done);
        assert!(goal.progress(&at(3, Vec::new(), vec![exited("web.1", 0)])).done);
        let still_running = ReplicaSummary { current: false, ..running("web.1") };
        let unfinished = goal.progress(&at(3, Vec::new(), vec![still_running])).unfinished();
        assert_eq!(unfinished, ["shop/web.1: Running on node2"], "not called an old release");
    }

    #[test]
    fn a_node_is_drained_when_nothing_runs_on_it() {
        let goal = Goal::Drained { node: "node2".into(), min_index: 1 };
        let progress = goal.progress(&at(1, Vec::new(), vec![running("web.1")]));
        assert!(!progress.done);
        assert_eq!(progress.unfinished(), ["shop/web.1: Running on node2"]);
        let elsewhere = ReplicaSummary { node: "node1".into(), ..running("web.1") };
        assert!(goal.progress(&at(1, Vec::new(), vec![elsewhere])).done);
    }

    #[test]
    fn names_sort_by_their_numbers() {
        assert!(natural_order("web.2") < natural_order("web.10"));
        assert!(natural_order("9.0") < natural_order("10.0"));
    }
}
