//! Read-only queries: the cluster through `clusterctl --json`, and the containers through the engines.

use crate::cluster::{Cluster, ensure, eventually, on_each_host};
use lab::harness::TestResult;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// Output of `status`.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Status {
    pub(crate) cluster: String,
    pub(crate) read: Read,
    pub(crate) leader: String,
    pub(crate) term: u64,
    pub(crate) voters: u32,
    pub(crate) voters_ready: u32,
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Services,
    pub(crate) losses: Vec<Loss>,
    pub(crate) remarks: Vec<String>,
}

/// Whether a read was confirmed by the leader.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Read {
    pub(crate) stale: bool,
    pub(crate) age_ms: u64,
    pub(crate) why_stale: String,
}

/// Consequences of losing a node.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Loss {
    pub(crate) node: String,
    pub(crate) survivable: bool,
    pub(crate) why: Vec<String>,
}

/// A node in `status`.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) role: String,
    pub(crate) readiness: String,
    pub(crate) availability: String,
    pub(crate) away: bool,
    pub(crate) engine_ready: bool,
    pub(crate) broken_links: Vec<String>,
}

impl Node {
    /// Whether the node is ready, active and reachable, and its engine works.
    pub(crate) fn is_healthy(&self) -> bool {
        let args = (self.readiness.as_str(), self.availability.as_str());
        args == ("ready", "active")
            && !self.away
            && self.engine_ready
            && self.broken_links.is_empty()
    }
}

/// Services of all projects.
pub(crate) type Services = Vec<Service>;

/// A service in `status`.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Service {
    pub(crate) project: String,
    pub(crate) name: String,
    pub(crate) wanted: u32,
    pub(crate) running: u32,
    pub(crate) healthy: u32,
    pub(crate) updated: u32,
    pub(crate) waiting: Vec<Value>,
    pub(crate) removed: bool,
}

impl Service {
    /// Whether all replicas run, are healthy and up to date, and there are no others.
    pub(crate) fn is_healthy(&self) -> bool {
        let counts = [self.running, self.healthy, self.updated];
        counts.iter().all(|count| *count == self.wanted) && self.waiting.is_empty() && !self.removed
    }
}

/// A replica in `ps`.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Replica {
    pub(crate) project: String,
    pub(crate) service: String,
    pub(crate) name: String,
    pub(crate) node: String,
    pub(crate) condition: String,
    pub(crate) restarts: u32,
    pub(crate) reason: String,
}

/// A running container of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Container {
    pub(crate) host: u8,
    pub(crate) id: String,
    /// Start time, which changes when the container restarts.
    pub(crate) started: String,
    pub(crate) project: String,
    pub(crate) service: String,
    pub(crate) slot: String,
}

/// The rows of a JSON list, either at the top level or under `key`.
pub(crate) fn json_rows(text: &str, key: &str) -> TestResult<Vec<Value>> {
    let mut value: Value = serde_json::from_str(text).map_err(|e| format!("{e} in `{text}`"))?;
    let list = if value.is_array() { value } else { value[key].take() };
    let list = list.as_array().cloned();
    list.ok_or_else(|| format!("no list `{key}` in `{text}`").into())
}

impl Cluster {
    /// Runs `status` through a host.
    pub(crate) fn status(&self, host: u8) -> TestResult<Status> {
        let output = self
            .clusterctl_with_timeout(host, &["--json", "status"], Duration::from_secs(20))?
            .ok()?;
        let status = serde_json::from_str(&output.stdout);
        status.map_err(|e| format!("{e} in `{}`", output.stdout).into())
    }

    /// Runs `ps` for a project through a host.
    pub(crate) fn ps(&self, host: u8, project: &str) -> TestResult<Vec<Replica>> {
        let args = ["--json", "-p", project, "ps"];
        let output = self.clusterctl_with_timeout(host, &args, Duration::from_secs(20))?.ok()?;
        let rows = json_rows(&output.stdout, "replicas")?;
        let all: Vec<Replica> =
            rows.into_iter().map(serde_json::from_value).collect::<Result<_, _>>()?;
        ensure(all.iter().all(|r| r.project == project), || {
            format!("more than {project}: {all:?}")
        })?;
        Ok(all)
    }

    /// Waits until a service has `count` running replicas on nodes other than `without`, and returns them.
    pub(crate) fn wait_for_replicas(
        &self,
        host: u8,
        (project, service): (&str, &str),
        count: usize,
        without: Option<u8>,
    ) -> TestResult<Vec<Replica>> {
        let without = without.map(|host| format!("host{host}"));
        eventually(&format!("{count} running replicas of {project}/{service}"), || {
            let all = self.ps(host, project)?;
            let mut replicas = all.clone();
            replicas.retain(|r| {
                r.service == service
                    && r.condition == "running"
                    && Some(&r.node) != without.as_ref()
            });
            ensure(replicas.len() == count, || format!("{all:?}")).map(|()| replicas)
        })
    }

    /// Waits until a replica of a project shows a reason that `accept` accepts, and returns the reason.
    pub(crate) fn wait_for_reason(
        &self,
        project: &str,
        accept: impl Fn(&str) -> bool,
    ) -> TestResult<String> {
        eventually("the expected reason", || {
            let all = self.ps(1, project)?;
            let mut reasons = all.iter().map(|r| &r.reason);
            let found = reasons.find(|reason| accept(reason)).cloned();
            found.ok_or_else(|| format!("{all:?}").into())
        })
    }

    /// All running containers of the cluster on these hosts.
    pub(crate) fn running_containers(&self, hosts: &[u8]) -> TestResult<BTreeSet<Container>> {
        let containers = on_each_host(hosts, |host| {
            let args = ["ps", "--quiet", "--no-trunc", "--filter", "label=cluster.id"];
            let listed = self.docker(host, &args)?.ok()?.stdout;
            let ids: Vec<&str> = listed.split_whitespace().collect();
            if ids.is_empty() { Ok(Vec::new()) } else { self.inspect_containers(host, &ids) }
        })?;
        Ok(containers.into_iter().flatten().collect())
    }

    fn inspect_containers(&self, host: u8, ids: &[&str]) -> TestResult<Vec<Container>> {
        let format = "{{.Id}}|{{.State.StartedAt}}|{{index .Config.Labels \"cluster.project\"}}|\
                      {{index .Config.Labels \"cluster.service\"}}|{{index .Config.Labels \"cluster.slot\"}}";
        let args: Vec<&str> =
            ["inspect", "--format", format].into_iter().chain(ids.iter().copied()).collect();
        let output = self.docker(host, &args)?.ok()?.stdout;
        let read = |line: &str| {
            let [id, started, project, service, slot] = *line.split('|').collect::<Vec<_>>() else {
                return Err(format!("unexpected line `{line}`").into());
            };
            let own = str::to_owned;
            let (id, started, project) = (own(id), own(started), own(project));
            Ok(Container { host, id, started, project, service: own(service), slot: own(slot) })
        };
        output.lines().map(read).collect()
    }

    /// The running containers of one service.
    pub(crate) fn service_containers(
        &self,
        project: &str,
        service: &str,
    ) -> TestResult<Vec<Container>> {
        let all = self.running_containers(&crate::cluster::MANAGERS)?;
        Ok(all.into_iter().filter(|c| c.project == project && c.service == service).collect())
    }

    /// The number of a host by its name.
    pub(crate) fn host_number(&self, name: &str) -> TestResult<u8> {
        let found = self.host_numbers().find(|n| format!("host{n}") == name);
        found.ok_or_else(|| format!("no host is named `{name}`").into())
    }

    /// The texts of the latest events, oldest first.
    pub(crate) fn events(&self, host: u8, last: u32) -> TestResult<Vec<String>> {
        let output = self.clusterctl_ok(host, &["--json", "events", "-n", &last.to_string()])?;
        let text = |line: &str| {
            Ok(serde_json::from_str::<Value>(line)?["text"].as_str().unwrap_or("").to_owned())
        };
        if output.stdout.trim_start().starts_with('[') {
            let rows = json_rows(&output.stdout, "events")?;
            return Ok(rows.iter().map(|e| e["text"].as_str().unwrap_or("").to_owned()).collect());
        }
        output.stdout.lines().map(text).collect()
    }
}
