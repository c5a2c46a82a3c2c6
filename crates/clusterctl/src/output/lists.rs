//! The tables of `ls`, `ps` and `rollout status`, and the lines of `events`.

use super::table::Table;
use super::text;
use api::v1::replica_summary::Condition;
use api::v1::status::State;
use api::v1::{EventsReply, ProjectSummary, ReplicaSummary, ServiceSummary};
use std::time::Duration;

/// Formats the table of projects.
pub(crate) fn projects(
    projects: &[ProjectSummary],
    services: &[ServiceSummary],
    now_ms: i64,
) -> String {
    let mut table = Table::new(&["PROJECT", "STATUS", "SERVICES", "RELEASE", "DEPLOYED"]);
    for project in projects {
        let services =
            || services.iter().filter(|s| s.project == project.name && !s.removed && !s.one_off);
        let healthy: u32 = services().map(|s| (s.healthy + s.completed).min(s.wanted)).sum();
        let wanted: u32 = services().map(|s| s.wanted).sum();
        table.row([
            project.name.clone(),
            format!("running({healthy}/{wanted})"),
            project.services.to_string(),
            project.release.to_string(),
            ago(project.deployed_ms, now_ms),
        ]);
    }
    table.render()
}

/// Formats a time in the past, such as `5m ago`. Both times are milliseconds since the epoch.
pub(crate) fn ago(then_ms: i64, now_ms: i64) -> String {
    let millis = u64::try_from(now_ms.saturating_sub(then_ms)).unwrap_or(0);
    format!("{} ago", text::age(Duration::from_millis(millis)))
}

/// Formats the table of replicas.
pub(crate) fn replicas(replicas: &[ReplicaSummary]) -> String {
    let mut table =
        Table::new(&["NAME", "IMAGE", "NODE", "STATUS", "RESTARTS", "MEMORY", "PORTS", "REASON"]);
    for replica in replicas {
        let memory = if replica.memory == 0 { String::new() } else { text::bytes(replica.memory) };
        let restarts =
            if replica.restarts == 0 { String::new() } else { replica.restarts.to_string() };
        let reason = if replica.reason.is_empty() { &replica.failure } else { &replica.reason };
        table.row([
            full_name(replica),
            replica.image.clone(),
            replica.node.clone(),
            status(replica),
            restarts,
            memory,
            replica.ports.join(", "),
            reason.clone(),
        ]);
    }
    table.render()
}

/// Formats the table of roll-outs.
pub(crate) fn rollouts(services: &[ServiceSummary]) -> String {
    let mut table = Table::new(&["SERVICE", "ROLL-OUT", "RELEASE", "UPDATED", "FAILED", "REASON"]);
    for service in services {
        let Some(rollout) = &service.rollout else { continue };
        let release = match rollout.left {
            0 => rollout.release.to_string(),
            left => format!("{left} → {}", rollout.release),
        };
        let reason = match (rollout.reason.as_str(), rollout.last_failure.as_str()) {
            ("", "") => String::new(),
            ("", last) => format!("last failure: {last}"),
            (reason, _) => reason.to_owned(),
        };
        table.row([
            format!("{}/{}", service.project, service.name),
            rollout.state.clone(),
            release,
            format!("{}/{}", service.updated, service.wanted),
            rollout.failed.to_string(),
            reason,
        ]);
    }
    table.render()
}

/// Returns a replica's name with its project, such as `shop/web.2`.
pub(crate) fn full_name(replica: &ReplicaSummary) -> String {
    format!("{}/{}", replica.project, replica.name)
}

/// Formats a replica's condition with its age, such as `Running 2m`.
fn status(replica: &ReplicaSummary) -> String {
    let age = text::age(Duration::from_millis(replica.age_ms));
    let status = match replica.condition_code() {
        Condition::Running => format!("Running {age}"),
        Condition::Unhealthy => format!("Unhealthy {age}"),
        Condition::Waiting => "Pending".to_owned(),
        Condition::Starting => format!("{} {age}", start_phase(replica)),
        Condition::Stopping => "Stopping".to_owned(),
        Condition::Unreachable => "Unreachable".to_owned(),
        Condition::Ended => end(replica),
        Condition::Unspecified => replica.condition.clone(),
    };
    let is_old = !replica.current && replica.condition_code() != Condition::Ended && replica.wanted;
    if is_old { format!("{status} (old release)") } else { status }
}

/// Names the phase that a starting task is in.
pub(crate) fn start_phase(replica: &ReplicaSummary) -> &'static str {
    match replica.state_code() {
        State::Assigned => "Assigned",
        State::Preparing => "Preparing",
        _ => "Starting",
    }
}

/// Names the way in which a task ended.
fn end(replica: &ReplicaSummary) -> String {
    replica.exit_code.map_or_else(|| "Failed".to_owned(), |code| format!("Exited ({code})"))
}

/// Formats one line of `events`.
pub(crate) fn event(event: &EventsReply) -> String {
    format!("{}  {}\n", local_time(event.wall_ms), text::escape(&event.text))
}

/// Formats a time in the user's time zone.
pub(crate) fn local_time(wall_ms: i64) -> String {
    let Ok(time) = jiff::Timestamp::from_millisecond(wall_ms) else { return "?".into() };
    time.to_zoned(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(name: &str, condition: Condition, state: State) -> ReplicaSummary {
        ReplicaSummary {
            project: "shop".into(),
            service: "web".into(),
            name: name.into(),
            node: "node1".into(),
            image: "nginx:1.29".into(),
            state_code: state.into(),
            condition_code: condition.into(),
            wanted: true,
            current: true,
            age_ms: 125_000,
            ports: vec!["8080->80/tcp".into()],
            ..ReplicaSummary::default()
        }
    }

    #[test]
    fn replicas_are_listed_with_status_and_reason() {
        let running = ReplicaSummary {
            memory: 24 << 20,
            ..replica("web.1", Condition::Running, State::Running)
        };
        let old = ReplicaSummary {
            current: false,
            ..replica("web.2", Condition::Unhealthy, State::Running)
        };
        let waiting = ReplicaSummary {
            node: String::new(),
            reason: "2 nodes lack memory".into(),
            restarts: 4,
            ..replica("web.3", Condition::Waiting, State::Unspecified)
        };
        let failed = ReplicaSummary {
            failure: "port 80 is taken".into(),
            ..replica("web.4", Condition::Ended, State::Failed)
        };
        let exited = ReplicaSummary {
            exit_code: Some(1),
            ..replica("web.5", Condition::Ended, State::Exited)
        };
        let preparing = replica("web.6", Condition::Starting, State::Preparing);
        let expected = "\
NAME         IMAGE        NODE    STATUS                     RESTARTS   MEMORY   PORTS          REASON
shop/web.1   nginx:1.29   node1   Running 2m                            24MiB    8080->80/tcp
shop/web.2   nginx:1.29   node1   Unhealthy 2m (old release)                     8080->80/tcp
shop/web.3   nginx:1.29           Pending                    4                   8080->80/tcp   2 nodes lack memory
shop/web.4   nginx:1.29   node1   Failed                                         8080->80/tcp   port 80 is taken
shop/web.5   nginx:1.29   node1   Exited (1)                                     8080->80/tcp
shop/web.6   nginx:1.29   node1   Preparing 2m                                   8080->80/tcp
";
        let rows = [running, old, waiting, failed, exited, preparing];
        let expected: Vec<String> = expected.lines().map(single_spaced).collect();
        let shown: Vec<String> = replicas(&rows).lines().map(single_spaced).collect();
        assert_eq!(shown, expected);
    }

    fn single_spaced(line: &str) -> String {
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_project_shows_the_replicas_of_all_its_services() {
        let project = ProjectSummary {
            name: "shop".into(),
            release: 3,
            deployed_ms: 1_000_000,
            services: 2,
            ..ProjectSummary::default()
        };
        let service = |name: &str, healthy, wanted| ServiceSummary {
            project: "shop".into(),
            name: name.into(),
            healthy,
            wanted,
            ..ServiceSummary::default()
        };
        let services = [service("web", 3, 2), service("api", 1, 2)];
        let expected = "\
PROJECT   STATUS         SERVICES   RELEASE   DEPLOYED
shop      running(3/4)   2          3         5m ago
";
        assert_eq!(projects(&[project], &services, 1_300_000), expected);
    }

    #[test]
    fn attack_15_hostile_names_do_not_reach_the_terminal() {
        let hostile = replica("web\x1b[2J.1", Condition::Running, State::Running);
        assert!(!replicas(&[hostile]).contains('\x1b'));
        let line = event(&EventsReply { text: "a\x1b[2Jb\n".into(), ..EventsReply::default() });
        assert!(!line.contains('\x1b') && line.ends_with("a\\u{1b}[2Jb\\u{a}\n"), "{line:?}");
    }
}
