//! `clusterctl logs`: merges the logs of replicas from all nodes.
//!
//! It works without a quorum, because this manager's own state says where the containers are. A client that follows the
//! logs also gets those of replicas that start later, and of nodes that were unreachable for a while. The containers that
//! a replica has had are read one after the other, so that its lines are in order.

use crate::admin::streams::Replies;
use crate::clock;
use crate::manager_driver::ManagerDriver;
use crate::node::NodeContext;
use api::v1::{self, containers_client::ContainersClient};
use jiff::Timestamp;
use model::{NodeId, Readiness, State, Task, TaskId, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Maximum number of containers in one request.
const MAX_CONTAINERS: usize = 500;
/// Maximum number of logs per connection. A node serves a limited number of calls on each.
const MAX_LOGS_PER_CONNECTION: usize = 100;
/// Delay before reopening a log whose connection broke.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// Delay before reopening a log that ended. The log of a replica ends shortly before the cluster knows that the replica
/// has.
const REOPEN_DELAY: Duration = Duration::from_millis(300);

type Sender = mpsc::Sender<Result<v1::LogsReply, Status>>;

/// Streams the logs of the selected replicas.
pub(crate) fn logs(
    node: &Arc<NodeContext>,
    manager: &Arc<ManagerDriver>,
    query: v1::LogsQuery,
) -> Result<Replies<v1::LogsReply>, Status> {
    let state = manager.log.state();
    let initial: BTreeSet<TaskId> =
        state.tasks.values().filter(|t| chosen(&state, t, &query)).map(|t| t.id).collect();
    match initial.len() {
        0 => {
            return Err(Status::not_found("replica not found; list them with `clusterctl ps -a`"));
        }
        n if n > MAX_CONTAINERS => {
            return Err(Status::resource_exhausted(format!(
                "more than {MAX_CONTAINERS} containers; select a service or replica"
            )));
        }
        _ => {}
    }
    let (sender, receiver) = mpsc::channel(256);
    let (node, manager) = (Arc::clone(node), Arc::clone(manager));
    tokio::spawn(async move {
        let mut merger = LogMerger {
            node,
            manager,
            query,
            sender: sender.clone(),
            initial,
            opened: BTreeSet::new(),
            reading: BTreeSet::new(),
            channels: LogChannels::default(),
            open: JoinSet::new(),
        };
        // Without this, a log without new lines would not notice that the client is gone.
        tokio::select! {
            () = sender.closed() => {}
            () = merger.run() => {}
        }
    });
    Ok(Box::pin(ReceiverStream::new(receiver)))
}

/// Merges logs into one stream. Dropping it closes them.
struct LogMerger {
    node: Arc<NodeContext>,
    manager: Arc<ManagerDriver>,
    query: v1::LogsQuery,
    sender: Sender,
    /// The selected tasks at the time of the request.
    initial: BTreeSet<TaskId>,
    opened: BTreeSet<TaskId>,
    /// Tasks whose logs are open.
    reading: BTreeSet<TaskId>,
    channels: LogChannels,
    open: JoinSet<TaskId>,
}

impl LogMerger {
    /// Returns when all logs have ended. With `follow`, returns when no replica can write any more.
    async fn run(&mut self) {
        let mut states = self.manager.log.watch_state();
        loop {
            let state = states.borrow_and_update().clone();
            let more = self.open_logs(&state);
            if self.open.is_empty() && !(self.query.follow && more) {
                return;
            }
            tokio::select! {
                Some(finished) = self.open.join_next() => match finished {
                    Ok(task) => drop(self.reading.remove(&task)),
                    Err(_) => self.reading.clear(),
                },
                // An error makes the client continue at another manager. The end of the stream would end the logs.
                changed = states.changed(), if self.query.follow => if changed.is_err() {
                    let gone = Status::unavailable("this node is no longer a manager");
                    let _ = self.sender.send(Err(gone)).await;
                    return;
                },
            }
        }
    }

    /// Opens the logs of new tasks. Returns whether more output is expected.
    fn open_logs(&mut self, state: &State) -> bool {
        let mut more = false;
        for task in state.tasks.values().filter(|t| chosen(state, t, &self.query)) {
            more |= may_continue(state, task);
            let first = self.initial.contains(&task.id);
            // With `follow`, wait until the container has started. Otherwise the node reports that it has no log.
            let is_due = if self.query.follow { has_started(task) } else { first };
            if !is_due || self.open.len() >= MAX_CONTAINERS || self.opened.contains(&task.id) {
                continue;
            }
            // A node that does not answer must not delay the lines of the others.
            let answers = |t: &&Task| {
                state.nodes.get(&t.node).is_some_and(|n| n.readiness == Readiness::Ready)
            };
            let open =
                state.tasks_in(task.service, task.slot).filter(|t| self.reading.contains(&t.id));
            if open.filter(answers).any(|other| is_read_before(other, task, self.query.follow)) {
                continue;
            }
            let Some(on) = state.nodes.get(&task.node) else { continue };
            self.opened.insert(task.id);
            self.reading.insert(task.id);
            let replica = state.replica_name(task);
            let request = v1::LogsRequest {
                task_index: task.id.index,
                task_position: task.id.position,
                follow: self.query.follow,
                since: self.query.since,
                // Show replicas that start later from their first line.
                tail: if first { self.query.tail } else { -1 },
                timestamps: self.query.timestamps,
                replica: replica.split_once('/').map(|(_, r)| r.to_owned()).unwrap_or_default(),
            };
            let channel = self.channels.to(&self.node, task.node, on.control_address());
            let log =
                ContainerLog { task: task.id, node_name: on.name.to_string(), channel, request };
            let (manager, sender) = (Arc::clone(&self.manager), self.sender.clone());
            let id = task.id;
            self.open.spawn(async move {
                log.forward(&manager, &sender).await;
                id
            });
        }
        more
    }
}

/// Returns whether the log of `other` must end before that of `task`, a task of the same replica, is opened. A followed
/// log does not end while its container runs.
fn is_read_before(other: &Task, task: &Task, follow: bool) -> bool {
    other.id < task.id && (!follow || other.state.has_ended())
}

/// Returns whether the task's container has started and has a log.
fn has_started(task: &Task) -> bool {
    match task.state {
        TaskState::Assigned | TaskState::Preparing => false,
        TaskState::Failed { .. } => task.running_since.is_some(),
        _ => true,
    }
}

/// Returns whether the task continues or will be replaced.
fn may_continue(state: &State, task: &Task) -> bool {
    let service = state.service_of(task);
    let given_up = service.slots.get(&task.slot).is_some_and(|slot| slot.given_up);
    let is_over = service.removing || service.is_ended_run();
    task.holds_resources() || !is_over && service.scale > 0 && !given_up
}

/// Connections for logs only, so that a slow reader does not delay the cluster's own calls.
#[derive(Default)]
struct LogChannels(BTreeMap<NodeId, (usize, Channel)>);

impl LogChannels {
    fn to(&mut self, node: &NodeContext, to: NodeId, address: SocketAddr) -> Channel {
        let open = || (0, node.dialer.new_channel(to, address));
        let kept = self.0.entry(to).or_insert_with(open);
        if kept.0 == MAX_LOGS_PER_CONNECTION {
            *kept = open();
        }
        kept.0 += 1;
        kept.1.clone()
    }
}

/// The log of one container.
struct ContainerLog {
    task: TaskId,
    /// Name of the node.
    node_name: String,
    channel: Channel,
    request: v1::LogsRequest,
}

impl ContainerLog {
    /// Sends the lines of the log, or a line with the reason why there is none.
    ///
    /// With `follow`, reopens the log after a broken connection and after a restart of the container, and continues
    /// after the last line.
    async fn forward(mut self, manager: &ManagerDriver, sender: &Sender) {
        let mut newest: Option<Timestamp> = None;
        let mut error_reported = false;
        let started_at = clock::wall_time().0 / 1_000;
        loop {
            let read = self.read(&mut newest, &mut error_reported, sender).await;
            let ended = read.is_ok();
            if let Err(why) = read {
                if !error_reported && sender.send(Ok(self.error_line(&why))).await.is_err() {
                    return;
                }
                error_reported = true;
            }
            let is_alive =
                || manager.log.state().tasks.get(&self.task).is_some_and(Task::holds_resources);
            if sender.is_closed() || !self.request.follow || !is_alive() {
                return;
            }
            let since = newest.map(Timestamp::as_second).or(ended.then_some(started_at));
            if let Some(since) = since {
                (self.request.since, self.request.tail) = (since.max(1), -1);
            }
            tokio::time::sleep(if ended { REOPEN_DELAY } else { RECONNECT_DELAY }).await;
        }
    }

    /// Sends the lines after `newest` until the log ends or cannot be read.
    async fn read(
        &self,
        newest: &mut Option<Timestamp>,
        error_reported: &mut bool,
        sender: &Sender,
    ) -> Result<(), Status> {
        let before = *newest;
        let mut client = ContainersClient::new(self.channel.clone());
        let mut lines = client.logs(self.request.clone()).await?.into_inner();
        while let Some(reply) = lines.message().await? {
            *error_reported = false;
            if let Ok(at) = reply.at.parse::<Timestamp>() {
                if before.is_some_and(|before| at <= before) {
                    continue;
                }
                *newest = (*newest).max(Some(at));
            }
            let reply = v1::LogsReply { node: self.node_name.clone(), ..reply };
            if sender.send(Ok(reply)).await.is_err() {
                return Ok(());
            }
        }
        Ok(())
    }

    fn error_line(&self, why: &Status) -> v1::LogsReply {
        let node = &self.node_name;
        // Only an error of this side, such as a broken connection, has a source.
        let broke = why.source().is_some() || why.code() == Code::Unavailable;
        let why = if broke { "it does not answer" } else { why.message() };
        let next = if self.request.follow { "; reconnecting" } else { "" };
        v1::LogsReply {
            replica: self.request.replica.clone(),
            node: node.clone(),
            stderr: true,
            line: format!("(no logs from {node}: {why}{next})\n").into_bytes(),
            at: String::new(),
        }
    }
}

fn chosen(state: &State, task: &Task, query: &v1::LogsQuery) -> bool {
    let service = state.service_of(task);
    let replica = state.replica_name(task);
    let short = replica.split_once('/').map_or("", |(_, r)| r);
    let named = |n: &String| service.is_selected_by(n) || n == short || *n == replica;
    (query.project.is_empty() || query.project == service.project.as_str())
        && (query.names.is_empty() || query.names.iter().any(named))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{DesiredState, ServiceId, Slot, Time, WallTime};

    fn task(state: TaskState) -> Task {
        Task {
            id: TaskId { index: 7, position: 0 },
            service: ServiceId(1),
            slot: Slot::Number(1),
            node: NodeId(2),
            generation: 1,
            created: Time(0),
            mesh_address: None,
            desired_state: DesiredState::Run,
            state,
            healthy: false,
            has_health_check: false,
            healthy_since: None,
            unhealthy_since: None,
            running_since: None,
            started_or_created_at: WallTime(0),
            ended_at: None,
            address: None,
            memory_used: 0,
            restarts_in_place: 0,
        }
    }

    #[test]
    fn the_containers_of_a_replica_are_read_in_order() {
        let new = Task { id: TaskId { index: 9, position: 0 }, ..task(TaskState::Running) };
        let (crashed, replaced) = (task(TaskState::Exited { code: 1 }), task(TaskState::Running));
        assert!(is_read_before(&crashed, &new, false) && is_read_before(&crashed, &new, true));
        assert!(is_read_before(&replaced, &new, false));
        assert!(!is_read_before(&replaced, &new, true), "both run during an update");
        assert!(!is_read_before(&new, &crashed, false));
    }

    #[test]
    fn only_started_tasks_have_a_log() {
        assert!(!has_started(&task(TaskState::Preparing)));
        assert!(
            has_started(&task(TaskState::Starting)),
            "the log may explain why it is not healthy"
        );
        assert!(has_started(&task(TaskState::Exited { code: 1 })));
        let failed = task(TaskState::Failed { reason: "no such image".into() });
        assert!(!has_started(&failed));
        assert!(has_started(&Task { running_since: Some(Time(1)), ..failed }));
    }
}
