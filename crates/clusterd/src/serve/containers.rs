//! The `Containers` service: gives managers access to this node's container engine on behalf of a user.

use crate::membership::host::Host;
use crate::node::NodeContext;
use crate::serve::{host_paths, terminal, volumes};
use crate::transport::authorization;
use agent::ContainerId;
use api::v1::{self, containers_server::Containers, exec_request};
use bytes::Bytes;
use docker::{ExecRequest, LogRequest, LogSource, ResolvedImage};
use model::{PullPolicy, RegistryLogin, TaskId};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

/// The gRPC service.
pub(crate) struct ContainersService {
    pub(crate) host: Arc<Host>,
}

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl ContainersService {
    fn authorize<T>(&self, request: &Request<T>) -> Result<Arc<NodeContext>, Status> {
        let node = Arc::clone(&self.host.member()?.node);
        node.access.authorize_operator(&authorization::caller(request))?;
        Ok(node)
    }

    fn container(&self, task: TaskId) -> Result<ContainerId, Status> {
        let member = self.host.member()?;
        member.agent_driver.container_of(task).ok_or_else(|| {
            Status::not_found(format!(
                "task {task} has no container on {}",
                member.node.record().name
            ))
        })
    }
}

/// Converts an engine error to a gRPC status.
pub(crate) fn engine_error(failure: &docker::EngineError) -> Status {
    Status::failed_precondition(failure.to_string())
}

#[tonic::async_trait]
impl Containers for ContainersService {
    type LogsStream = Replies<v1::LogsReply>;

    async fn logs(
        &self,
        request: Request<v1::LogsRequest>,
    ) -> Result<Response<Self::LogsStream>, Status> {
        let node = self.authorize(&request)?;
        let message = request.into_inner();
        let task = TaskId { index: message.task_index, position: message.task_position };
        let container = self.container(task)?;
        let wanted = LogRequest {
            follow: message.follow,
            since: (message.since > 0).then(|| message.since.saturating_mul(1_000_000_000)),
            tail: u32::try_from(message.tail).ok(),
        };
        let lines = node.engine.logs(&container, wanted).await.map_err(|f| engine_error(&f))?;
        let replica = message.replica;
        let replies = lines.map(move |line| {
            let line = line.map_err(|f| engine_error(&f))?;
            Ok(v1::LogsReply {
                replica: replica.clone(),
                node: String::new(),
                stderr: line.source == LogSource::Stderr,
                at: format_timestamp(line.at),
                line: line.line.to_vec(),
            })
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn examine(
        &self,
        request: Request<v1::ExamineRequest>,
    ) -> Result<Response<v1::ExamineReply>, Status> {
        self.authorize(&request)?;
        let member = self.host.member()?;
        let view = member.agent_driver.views().borrow().clone();
        let view =
            view.ok_or_else(|| Status::unavailable("this node has not received a view yet"))?;
        let findings = crate::edge::mesh_check::check_mesh(&view, &member.edge).await;
        Ok(Response::new(v1::ExamineReply { findings }))
    }

    async fn volumes(
        &self,
        request: Request<v1::VolumesRequest>,
    ) -> Result<Response<v1::VolumesReply>, Status> {
        let node = self.authorize(&request)?;
        let volumes =
            volumes::list(&node, request.get_ref().measure).await.map_err(|f| engine_error(&f))?;
        Ok(Response::new(v1::VolumesReply { volumes }))
    }

    async fn remove_volume(
        &self,
        request: Request<v1::RemoveVolumeRequest>,
    ) -> Result<Response<v1::RemoveVolumeReply>, Status> {
        let node = self.authorize(&request)?;
        let removed = node.engine.remove_own_volume(&request.get_ref().engine_name).await;
        removed.map(|()| Response::new(v1::RemoveVolumeReply {})).map_err(|f| engine_error(&f))
    }

    async fn paths(
        &self,
        request: Request<v1::PathsRequest>,
    ) -> Result<Response<v1::PathsReply>, Status> {
        let node = self.authorize(&request)?;
        let mounts = node.engine.foreign_mounts().await.map_err(|f| engine_error(&f))?;
        let paths = request.into_inner().paths;
        let examined = tokio::task::spawn_blocking(move || host_paths::examine(paths, &mounts));
        examined.await.map(Response::new).map_err(|e| Status::internal(e.to_string()))
    }

    type ExecStream = Replies<v1::ExecReply>;

    async fn exec(
        &self,
        request: Request<Streaming<v1::ExecRequest>>,
    ) -> Result<Response<Self::ExecStream>, Status> {
        let node = self.authorize(&request)?;
        let mut input = request.into_inner();
        let Some(exec_request::Part::Start(start)) = input.message().await?.and_then(|m| m.part)
        else {
            return Err(Status::invalid_argument("the first message must start a command"));
        };
        let container =
            self.container(TaskId { index: start.task_index, position: start.task_position })?;
        let engine = node.engine.clone();
        if start.attach {
            let attached =
                engine.attach(&container, start.interactive).await.map_err(|f| engine_error(&f))?;
            return Ok(Response::new(terminal::main_process(engine, container, attached, input)));
        }
        let running =
            engine.exec(&container, exec_request(start)).await.map_err(|f| engine_error(&f))?;
        Ok(Response::new(terminal::command(engine, running, input)))
    }

    async fn image(
        &self,
        request: Request<v1::ImageRequest>,
    ) -> Result<Response<v1::ImageReply>, Status> {
        let node = self.authorize(&request)?;
        let message = request.into_inner();
        let pull = match (message.ask_registry, message.always) {
            (true, true) => PullPolicy::Always,
            (true, false) => PullPolicy::Missing,
            (false, _) => PullPolicy::Never,
        };
        let login = (!message.login.is_empty()).then_some(RegistryLogin(message.login));
        let resolved = node
            .engine
            .resolve(&message.reference, pull, login.as_ref())
            .await
            .map_err(|f| engine_error(&f))?;
        let mut reply = v1::ImageReply::default();
        match resolved {
            ResolvedImage::Digest(digest) => {
                reply.digest = digest;
                reply.id = node
                    .engine
                    .image_id(&message.reference)
                    .await
                    .ok()
                    .flatten()
                    .unwrap_or_default();
            }
            ResolvedImage::LocalOnly(id) => reply.id = id,
            ResolvedImage::NotFound { reason } => reply.registry_error = reason,
        }
        Ok(Response::new(reply))
    }

    type SaveImageStream = Replies<v1::SaveImageReply>;

    async fn save_image(
        &self,
        request: Request<v1::SaveImageRequest>,
    ) -> Result<Response<Self::SaveImageStream>, Status> {
        let node = self.authorize(&request)?;
        let archive =
            node.engine.export(&request.get_ref().reference).await.map_err(|f| engine_error(&f))?;
        let replies = futures::StreamExt::flat_map(archive, |part| {
            let reply = |chunk: &[u8]| Ok(v1::SaveImageReply { chunk: chunk.to_vec() });
            tokio_stream::iter(match part {
                Ok(bytes) => bytes.chunks(model::limits::CHUNK_BYTES).map(reply).collect(),
                Err(failure) => vec![Err(engine_error(&failure))],
            })
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn load_image(
        &self,
        request: Request<Streaming<v1::LoadImageRequest>>,
    ) -> Result<Response<v1::LoadImageReply>, Status> {
        let node = self.authorize(&request)?;
        let chunks = request.into_inner().map_while(Result::ok).map(|m| Bytes::from(m.chunk));
        let loaded = node.engine.load(chunks).await.map_err(|f| engine_error(&f))?;
        let name = node.record().name.to_string();
        let image = v1::LoadedImage { node: name, loaded: loaded.join(", "), error: String::new() };
        Ok(Response::new(v1::LoadImageReply { nodes: vec![image] }))
    }

    async fn usage(
        &self,
        request: Request<v1::UsageRequest>,
    ) -> Result<Response<v1::UsageReply>, Status> {
        let node = self.authorize(&request)?;
        let tasks = request.into_inner().tasks.into_iter().take(model::limits::MAX_TASKS_PER_NODE);
        let containers: Vec<(v1::TaskRef, ContainerId)> = tasks
            .filter_map(|task| {
                let id = TaskId { index: task.index, position: task.position };
                Some((task, self.container(id).ok()?))
            })
            .collect();
        let measured = node.engine.usage(containers).await.into_iter();
        let tasks = measured
            .map(|(task, used)| v1::TaskUsage { task: Some(task), usage: Some(usage_of(used)) });
        let host = docker::host_usage().map(usage_of);
        let requests = self.host.member()?.edge.request_counts();
        Ok(Response::new(v1::UsageReply { tasks: tasks.collect(), host, requests }))
    }
}

fn usage_of(used: docker::ResourceUsage) -> v1::Usage {
    v1::Usage {
        at_ns: used.at_ns,
        cpu_ns: used.cpu_ns,
        memory: used.memory,
        memory_limit: used.memory_limit,
        received: used.received,
        sent: used.sent,
        read: used.read,
        written: used.written,
        pids: used.pids,
    }
}

/// Formats nanoseconds since the epoch as RFC 3339 with nine decimals, so that columns align. Returns an
/// empty string for lines without a timestamp.
fn format_timestamp(at: i64) -> String {
    let format_timestamp = jiff::Timestamp::from_nanosecond(at.into()).ok().filter(|_| at != 0);
    format_timestamp.map(|format_timestamp| format!("{format_timestamp:.9}")).unwrap_or_default()
}

fn exec_request(start: v1::ExecStart) -> ExecRequest {
    let pairs = start.environment.iter().filter_map(|pair| pair.split_once('='));
    ExecRequest {
        command: start.command,
        tty: start.tty,
        stdin: start.interactive,
        user: (!start.user.is_empty()).then_some(start.user),
        working_dir: (!start.workdir.is_empty()).then_some(start.workdir),
        environment: pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect::<BTreeMap<_, _>>(),
        privileged: false,
    }
}

#[cfg(test)]
mod tests {
    use super::format_timestamp;

    #[test]
    fn formats_timestamps_as_rfc_3339() {
        assert_eq!(format_timestamp(1_500_000_000), "1970-01-01T00:00:01.500000000Z");
        assert_eq!(format_timestamp(0), "", "no timestamp");
    }
}
