//! Commands about the cluster and its nodes: creation, joining, node reports, readiness, settings and
//! removal.

use super::Now;
use crate::limits::{
    MAX_BUSY_PORTS, MAX_HTTP_PORTS, MAX_LABEL_BYTES, MAX_LABELS, MAX_NODE_MEMORY,
    MAX_NODE_MILLI_CPUS, MAX_NODES, MAX_VOTERS,
};
use crate::{
    Availability, Cluster, CreateCluster, Event, Join, JoinToken, Node, NodeId, NodeInfo, Outcome,
    Readiness, ReadinessUpdate, Refusal, RemoveNode, Role, SetNode, Slot, State, Task, TaskId,
    Time, UpdateNodeInfo, VolumeKey,
};
use imbl::OrdMap;
use std::time::Duration;

/// A node that has been ready for this long starts with a clean record when it is lost again.
const FLAPS_FORGOTTEN: Duration = Duration::from_secs(600);

type Applied = Result<Outcome, Refusal>;

impl State {
    pub(super) fn create_cluster(&mut self, now: Now, found: &CreateCluster) -> Applied {
        if self.cluster.is_some() {
            return Err(Refusal::ClusterExists);
        }
        self.cluster = Some(Cluster {
            id: found.cluster_id.clone(),
            authority: found.authority.clone(),
            sealed_key: found.sealed_key.clone(),
            manager_token: found.manager_token.clone(),
            worker_token: found.worker_token.clone(),
            voter_count: 5,
            mesh: found.mesh,
            renumbered_managers: OrdMap::new(),
            skipped_indexes: OrdMap::new(),
        });
        let id = NodeId(now.index);
        self.admit(now, id, &found.first_node);
        self.voters.insert(id);
        self.record_event(now, Event::ClusterCreated { node: found.first_node.name.clone() });
        Ok(Outcome::Joined { node: id })
    }

    pub(super) fn join(&mut self, now: Now, join: &Join) -> Applied {
        if let Some(again) = self.nodes.values().find(|n| n.key_digest == join.key_digest) {
            return Ok(Outcome::Joined { node: again.id });
        }
        if self.nodes.len() >= MAX_NODES {
            return Err(Refusal::LimitExceeded { what: "nodes".into(), limit: MAX_NODES as u64 });
        }
        if join.info.feature_level < self.feature_level {
            let (level, needed) = (join.info.feature_level, self.feature_level);
            return Err(Refusal::FeatureLevelTooLow { level, needed });
        }
        let id = NodeId(now.index);
        let before = self.node_named(&join.name).cloned();
        match (&before, join.replace) {
            (None, false) => {}
            (None, true) => return Err(Refusal::NoNodeToReplace(join.name.clone())),
            (Some(_), false) => return Err(Refusal::NodeNameInUse(join.name.clone())),
            (Some(old), true) => self.replace(now, old.id, id, join)?,
        }
        self.admit(now, id, join);
        // Availability and labels belong to the host, so they survive its replacement. Placement constraints
        // may depend on the labels.
        if let Some((before, node)) = before.zip(self.nodes.get_mut(&id)) {
            (node.availability, node.labels) = (before.availability, before.labels);
        }
        Ok(Outcome::Joined { node: id })
    }

    fn admit(&mut self, now: Now, id: NodeId, join: &Join) {
        let node = Node {
            id,
            name: join.name.clone(),
            role: join.role,
            address: join.address,
            control_port: join.control_port,
            edge_port: join.edge_port,
            key_digest: join.key_digest.clone(),
            joined_at: now.at,
            availability: crate::Availability::Active,
            labels: OrdMap::new(),
            readiness: Readiness::Ready,
            readiness_since: now.at,
            flaps: 0,
            info: self.validated_info(id, &join.info),
            info_updated_at: now.at,
            engine_unavailable_since: (!join.info.engine_ready).then_some(now.at),
            away_until: None,
        };
        self.nodes.insert(id, node);
        self.update_feature_level();
        self.record_event(
            now,
            Event::NodeJoined { node: id, name: join.name.clone(), role: join.role },
        );
    }

    /// Replaces a lost node by the same host with a new ID. Its tasks and volumes are reassigned, so
    /// containers that survived are adopted and data is found where it is.
    fn replace(&mut self, now: Now, old: NodeId, new: NodeId, join: &Join) -> Result<(), Refusal> {
        let node = &self.nodes[&old];
        // The token vouches for the role only: a worker token must not replace a manager.
        if node.role != join.role {
            return Err(Refusal::ReplacedNodeRoleMismatch {
                name: join.name.clone(),
                role: node.role,
            });
        }
        // The joining host could claim any address, so only the failure detector decides whether the old node
        // is gone.
        if node.readiness != Readiness::Lost && !node.is_away(now.at) {
            return Err(Refusal::ReplacedNodeNotLost(join.name.clone()));
        }
        self.check_quorum(node)?;
        self.reassign_node(old, new);
        Ok(())
    }

    /// Reassigns everything that belongs to a node to another ID, and removes the old node.
    pub(super) fn reassign_node(&mut self, old: NodeId, new: NodeId) {
        let moved: Vec<TaskId> = self.tasks_on(old).map(|t| t.id).collect();
        for id in moved {
            let mut task = self.tasks[&id].clone();
            self.remove_task(id);
            task.node = new;
            if task.slot == Slot::Node(old) {
                task.slot = Slot::Node(new);
            }
            self.insert_task(task);
        }
        let slot = Slot::Node(old);
        let known = self.services.values().filter(|s| s.slots.contains_key(&slot)).map(|s| s.id);
        for id in known.collect::<Vec<_>>() {
            let slots = &mut self.services[&id].slots;
            if let Some(record) = slots.remove(&slot) {
                slots.insert(Slot::Node(new), record);
            }
        }
        self.volumes =
            self.volumes.iter().map(|(key, v)| (key.clone(), v.reassigned(old, new))).collect();
        self.reassign_subnets(old, new);
        self.nodes.remove(&old);
    }

    pub(super) fn update_node_info(&mut self, now: Now, refresh: &UpdateNodeInfo) -> Applied {
        let info = self.validated_info(refresh.node, &refresh.info);
        let node = self.nodes.get_mut(&refresh.node).ok_or(Refusal::NodeNotFound(refresh.node))?;
        let (name, engine_was) = (node.name.clone(), node.engine_unavailable_since.is_none());
        let away_was = node.away_until;
        node.info = info;
        node.info_updated_at = now.at;
        node.engine_unavailable_since =
            match (node.info.engine_ready, node.engine_unavailable_since) {
                (true, _) => None,
                (false, since) => since.or(Some(now.at)),
            };
        if let Some(address) = refresh.address {
            node.address = address.ip();
            node.control_port = address.port();
        }
        node.away_until = refresh.planned_absence.map(|d| now.at + d);
        let (engine_is, away_until) = (node.engine_unavailable_since.is_none(), node.away_until);
        if engine_was != engine_is {
            self.record_event(now, Event::EngineChanged { name: name.clone(), ready: engine_is });
        }
        if let Some(until) = away_until.filter(|_| away_was.is_none()) {
            self.record_event(now, Event::NodeAway { name, until });
        }
        self.update_feature_level();
        Ok(Outcome::Done)
    }

    pub(super) fn set_readiness(&mut self, now: Now, updates: &[ReadinessUpdate]) -> Outcome {
        for update in updates {
            let Some(node) = self.nodes.get_mut(&update.node) else { continue };
            let (from, to) = (node.readiness, update.readiness);
            if from == to {
                continue;
            }
            if to == Readiness::Lost {
                let calm = now.at.since(node.readiness_since) > FLAPS_FORGOTTEN;
                node.flaps = if calm { 1 } else { node.flaps.saturating_add(1) };
            }
            // A node that was only suspect keeps its stabilization record.
            if from == Readiness::Lost || to == Readiness::Lost {
                node.readiness_since = now.at;
            }
            node.readiness = to;
            let name = node.name.clone();
            self.record_event(now, Event::ReadinessChanged { name, from, to });
        }
        Outcome::Done
    }

    pub(super) fn set_node(&mut self, now: Now, set: &SetNode) -> Applied {
        let node = self.nodes.get(&set.node).ok_or(Refusal::NodeNotFound(set.node))?;
        let mut node = node.clone();
        let demoted = set.role == Some(Role::Worker) && node.role == Role::Manager;
        if demoted {
            self.check_quorum(&node)?;
        }
        for (key, value) in &set.labels {
            match value {
                Some(value) if key.len().max(value.len()) > MAX_LABEL_BYTES => {
                    return Err(Refusal::LimitExceeded {
                        what: "bytes in a label".into(),
                        limit: MAX_LABEL_BYTES as u64,
                    });
                }
                Some(value) => node.labels.insert(key.clone(), value.clone()),
                None => node.labels.remove(key),
            };
        }
        if node.labels.len() > MAX_LABELS {
            return Err(Refusal::LimitExceeded { what: "labels".into(), limit: MAX_LABELS as u64 });
        }
        if let Some(to) = set.availability.filter(|a| *a != node.availability) {
            node.availability = to;
            self.record_event(now, Event::AvailabilityChanged { name: node.name.clone(), to });
        }
        if let Some(role) = set.role.filter(|r| *r != node.role) {
            node.role = role;
            self.record_event(now, Event::RoleChanged { name: node.name.clone(), role });
        }
        self.nodes.insert(set.node, node);
        Ok(Outcome::Done)
    }

    pub(super) fn remove_node(&mut self, now: Now, remove: &RemoveNode) -> Applied {
        let node = self.nodes.get(&remove.node).ok_or(Refusal::NodeNotFound(remove.node))?.clone();
        let emptied = node.availability == Availability::Drain
            && !self.tasks_on(remove.node).any(Task::holds_resources);
        let gone = node.readiness != Readiness::Ready || node.is_away(now.at);
        if !gone && !emptied && !remove.force {
            return Err(Refusal::NodeStillReady(node.name));
        }
        self.check_quorum(&node)?;
        if !remove.force {
            self.check_data_loss(remove.node)?;
        }
        self.abandon_runs_on(now, &node);
        let gone: Vec<TaskId> = self.tasks_on(remove.node).map(|t| t.id).collect();
        for id in gone {
            self.remove_task(id);
        }
        let kept = self
            .volumes
            .iter()
            .filter_map(|(key, v)| Some((key.clone(), v.without_node(remove.node)?)));
        self.volumes = kept.collect();
        self.release_subnets_of(remove.node);
        self.nodes.remove(&remove.node);
        if let Some(cluster) = &mut self.cluster {
            // If it returns with its ID from before a recovery, it must learn that it was removed.
            cluster.renumbered_managers = cluster
                .renumbered_managers
                .clone()
                .into_iter()
                .filter(|(_, name)| *name != node.name)
                .collect();
        }
        self.update_feature_level();
        self.record_event(now, Event::NodeRemoved { name: node.name });
        Ok(Outcome::Done)
    }

    /// Refuses to give up a node that holds the only copy of a volume's data.
    pub fn check_data_loss(&self, node: NodeId) -> Result<(), Refusal> {
        let node = self.nodes.get(&node).ok_or(Refusal::NodeNotFound(node))?;
        let volumes: Vec<VolumeKey> = self.data_on(node.id).cloned().collect();
        if volumes.is_empty() {
            return Ok(());
        }
        Err(Refusal::NodeHoldsData { name: node.name.clone(), volumes })
    }

    /// Limits a node's report to plausible values, and drops a mesh key that another node already has.
    /// Otherwise a node could claim the key of another and receive its packets.
    fn validated_info(&self, id: NodeId, info: &NodeInfo) -> NodeInfo {
        let mut info = limited(info);
        let mut others = self.nodes.values().filter(|n| n.id != id);
        info.mesh_key = info.mesh_key.filter(|k| others.all(|n| n.info.mesh_key != Some(*k)));
        info
    }

    fn check_quorum(&self, node: &Node) -> Result<(), Refusal> {
        if !self.voters.contains(&node.id) {
            return Ok(());
        }
        let (ready, needed) = self.quorum_without(Some(node.id));
        if ready >= needed {
            return Ok(());
        }
        Err(Refusal::WouldLoseQuorum { name: node.name.clone(), ready, needed })
    }

    pub(super) fn set_token(&mut self, role: Role, token: &JoinToken) -> Applied {
        let cluster = self.cluster.as_mut().ok_or(Refusal::NoCluster)?;
        match role {
            Role::Manager => cluster.manager_token = token.clone(),
            Role::Worker => cluster.worker_token = token.clone(),
        }
        Ok(Outcome::Done)
    }

    pub(super) fn set_voters(&mut self, count: u32) -> Applied {
        if count.is_multiple_of(2) || count > MAX_VOTERS {
            return Err(Refusal::InvalidVoterCount(count));
        }
        self.cluster.as_mut().ok_or(Refusal::NoCluster)?.voter_count = count;
        Ok(Outcome::Done)
    }

    /// Raises the feature level if all nodes support a higher one. It never decreases, because the log may
    /// already contain entries of that level.
    fn update_feature_level(&mut self) {
        let all = self.nodes.values().map(|n| n.info.feature_level).min().unwrap_or(0);
        self.feature_level = self.feature_level.max(all);
    }
}

/// Limits a node's report to values that are possible for one machine.
fn limited(info: &NodeInfo) -> NodeInfo {
    let mut info = info.clone();
    info.milli_cpus = info.milli_cpus.min(MAX_NODE_MILLI_CPUS);
    info.memory = info.memory.min(MAX_NODE_MEMORY);
    info.reserved_milli_cpus = info.reserved_milli_cpus.min(info.milli_cpus);
    info.reserved_memory = info.reserved_memory.min(info.memory);
    info.available_memory = info.available_memory.min(info.memory);
    if info.busy_ports.len() > MAX_BUSY_PORTS {
        info.busy_ports = info.busy_ports.into_iter().take(MAX_BUSY_PORTS).collect();
    }
    if info.http_ports.len() > MAX_HTTP_PORTS {
        info.http_ports = info.http_ports.into_iter().take(MAX_HTTP_PORTS).collect();
    }
    for text in [&mut info.os, &mut info.arch, &mut info.engine_version, &mut info.daemon_version] {
        *text = text.chars().filter(|c| !c.is_control()).take(64).collect();
    }
    info
}

impl Node {
    /// Returns the earliest time at which the node may receive replicas. A node that was lost must first be
    /// ready for `steady`, doubled for each recent loss, up to `most`.
    pub fn eligible_from(&self, steady: Duration, most: Duration) -> Time {
        match self.flaps {
            0 => Time::ZERO,
            n => self.readiness_since + steady.saturating_mul(1 << (n - 1).min(16)).min(most),
        }
    }
}
