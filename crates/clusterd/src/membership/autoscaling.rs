//! Drives the autoscaler while this node leads: measures the nodes, and proposes the autoscaler's changes.

use crate::clock;
use crate::manager_driver::ManagerDriver;
use crate::node::NodeContext;
use api::v1::{self, containers_client::ContainersClient};
use futures::future::join_all;
use manager::{Autoscaler, MEASURE_INTERVAL, Measurement};
use model::{Command, Node, Readiness, Service, State, TaskId, Time};
use std::sync::Arc;
use tokio::time::MissedTickBehavior;
use tracing::debug;

/// Runs as long as this node is a manager. Without autoscaled services it calls no node.
pub(super) async fn run(node: Arc<NodeContext>, manager: Arc<ManagerDriver>) {
    let mut autoscaler = Autoscaler::default();
    let mut interval = tokio::time::interval(MEASURE_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let state = manager.log.state();
        let services: Vec<&Service> =
            state.services.values().filter(|s| s.active_autoscale_policy().is_some()).collect();
        let Some(cluster_now) = manager.cluster_time().filter(|_| !services.is_empty()) else {
            autoscaler = Autoscaler::default();
            continue;
        };
        let present: Vec<&Node> =
            state.nodes.values().filter(|n| n.readiness != Readiness::Lost).collect();
        let measured =
            join_all(present.iter().map(|on| measure(&node, &state, &services, on))).await;
        for (on, (at, measurement)) in
            present.iter().zip(measured).filter_map(|(on, m)| Some((on, m?)))
        {
            autoscaler.record(at, on.id, measurement);
        }
        let resizes = autoscaler.decide(&state, clock::now(), cluster_now);
        if !resizes.is_empty()
            && let Err(error) = manager.log.propose_as_leader(Command::Autoscale(resizes)).await
        {
            debug!(%error, "failed to propose a new size");
        }
    }
}

/// Returns the counters of one node with the time of its answer, unless the next round is due first.
async fn measure(
    node: &NodeContext,
    state: &State,
    services: &[&Service],
    on: &Node,
) -> Option<(Time, Measurement)> {
    let tasks = state
        .tasks_on(on.id)
        .filter(|task| task.is_serving() && services.iter().any(|s| s.id == task.service));
    let tasks = tasks
        .map(|task| v1::TaskRef { index: task.id.index, position: task.id.position })
        .collect();
    let mut client = ContainersClient::new(node.dialer.shared_channel(on.id, on.control_address()));
    let reply = tokio::time::timeout(MEASURE_INTERVAL, client.usage(v1::UsageRequest { tasks }))
        .await
        .ok()?
        .ok()?;
    let reply = reply.into_inner();
    let tasks = reply.tasks.into_iter().filter_map(|measured| {
        let (task, usage) = (measured.task?, measured.usage?);
        Some((
            TaskId { index: task.index, position: task.position },
            (usage.cpu_ns / 1_000, usage.memory),
        ))
    });
    let requests = reply.requests.map(|counts| {
        services
            .iter()
            .filter_map(|s| Some((s.id, *counts.by_service.get(&s.full_name())?)))
            .collect()
    });
    Some((clock::now(), Measurement { tasks: tasks.collect(), requests }))
}
