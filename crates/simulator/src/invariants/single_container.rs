//! At any time at most one container per task runs in the whole cluster, and at most one that can write to a
//! volume.

use super::Violation;
use crate::engine::volume_identity;
use crate::host::{Host, Hosts};
use agent::{ContainerConfig, ContainerMountSource};
use model::{NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};

/// Checks all running containers.
pub(super) fn everywhere(hosts: &Hosts) -> Violation {
    let (mut tasks, mut volumes) = (BTreeSet::new(), BTreeSet::new());
    hosts.values().flat_map(|host| host.engine.running()).find_map(|held| {
        let task = held.info.task;
        if !tasks.insert(task) {
            return Some(format!("task {task} runs twice"));
        }
        let shared = held.writes.iter().find(|volume| !volumes.insert(*volume))?;
        Some(format!("two containers write to volume {shared}"))
    })
}

/// Nodes on which containers were created, so that only these have to be checked.
#[derive(Clone, Debug, Default)]
pub(super) struct SingleContainer {
    by_task: BTreeMap<TaskId, BTreeSet<NodeId>>,
    by_volume: BTreeMap<String, BTreeSet<NodeId>>,
}

impl SingleContainer {
    /// A container was created.
    pub(super) fn made(&mut self, node: NodeId, create: &ContainerConfig) {
        self.by_task.entry(create.task).or_default().insert(node);
        for mount in create.mounts.iter().filter(|m| !m.read_only) {
            if let ContainerMountSource::Volume { name, labels, .. } = &mount.source {
                self.by_volume.entry(volume_identity(name, labels)).or_default().insert(node);
            }
        }
    }

    /// Checks a container that was just started.
    pub(super) fn check(&self, hosts: &Hosts, node: NodeId, task: TaskId) -> Violation {
        let at = |nodes: Option<&BTreeSet<NodeId>>| -> Vec<&Host> {
            nodes.into_iter().flatten().filter_map(|n| hosts.get(n)).collect()
        };
        let of_task = |h: &&Host| h.engine.running().filter(|c| c.info.task == task).count();
        if at(self.by_task.get(&task)).iter().map(of_task).sum::<usize>() > 1 {
            return Some(format!("task {task} runs twice"));
        }
        let own = hosts[&node].engine.running().find(|c| c.info.task == task)?;
        own.writes.iter().find_map(|volume| {
            let writing =
                |h: &&Host| h.engine.running().filter(|c| c.writes.contains(volume)).count();
            let writers = at(self.by_volume.get(volume)).iter().map(writing).sum::<usize>();
            (writers > 1).then(|| format!("{writers} containers write to volume {volume}"))
        })
    }
}
