//! A daemon on a Unix socket that answers as a test scripts it, and a folder in which the real program runs.

use api::v1::admin_server::{Admin, AdminServer};
use api::v1::*;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use tokio_stream::wrappers::UnixListenerStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

/// The answers of the daemon, and the requests that it received.
#[derive(Default)]
pub(crate) struct Script {
    /// Errors of the next writes, in order. When none is left, writes succeed.
    pub(crate) writes: Vec<Status>,
    pub(crate) scales: Vec<ScaleRequest>,
    pub(crate) policies: Vec<Policy>,
    pub(crate) certificates: CertificatesReply,
    pub(crate) accounts_set: Vec<SetAcmeAccountRequest>,
    pub(crate) networks: Vec<Network>,
    pub(crate) volumes: Vec<VolumeSummary>,
    pub(crate) volume_changes: Vec<ChangeVolumeRequest>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) policies_set: Vec<SetPolicyRequest>,
    pub(crate) runs: Vec<RunRequest>,
    pub(crate) ended_runs: Vec<EndRunRequest>,
    /// Remarks in the reply to `Replicas`.
    pub(crate) remarks: Vec<String>,
    pub(crate) rollouts: Vec<SetRolloutRequest>,
    pub(crate) rollout_reply: SetRolloutReply,
    pub(crate) deploys: Vec<DeployRequest>,
    pub(crate) contents: Vec<GivenContent>,
    pub(crate) deploy_reply: DeployReply,
    /// The project's release that reads show after a deployment.
    pub(crate) release_after_deploy: u64,
    /// The manager is of release 0.1.0, which removes services that a Compose file lacks.
    pub(crate) removes_orphans: bool,
    pub(crate) write_reply: WriteReply,
    pub(crate) read: ReadInfo,
    pub(crate) nodes: Vec<NodeSummary>,
    pub(crate) projects: Vec<ProjectSummary>,
    /// One list for each read. The last one is repeated.
    pub(crate) services: Vec<Vec<ServiceSummary>>,
    pub(crate) replicas: Vec<Vec<ReplicaSummary>>,
    pub(crate) logs: Vec<LogsReply>,
    pub(crate) logs_asked: Vec<LogsQuery>,
    /// If empty, the daemon sends one event.
    pub(crate) events: Vec<EventsReply>,
    pub(crate) events_asked: Vec<EventsRequest>,
    /// One reply for each request. The last one is repeated.
    pub(crate) stats: Vec<StatsReply>,
    pub(crate) stats_asked: Vec<StatsRequest>,
    pub(crate) refuse_logs: Option<Status>,
    /// Keep the streams of logs and events open after their last item.
    pub(crate) keep_open: bool,
    pub(crate) exec: Vec<exec_reply::Part>,
    /// Replaces `replicas` after a command has ended, unless empty.
    pub(crate) replicas_after_exec: Vec<Vec<ReplicaSummary>>,
    /// Input of the command in the container.
    pub(crate) exec_asked: Vec<exec_request::Part>,
    pub(crate) images: LoadImageReply,
    pub(crate) image_bytes: usize,
    /// Answers `certify`.
    pub(crate) certify: Option<Certify>,
    /// Called for each `scale`, before its answer.
    pub(crate) on_scale: Option<Box<dyn FnMut() + Send>>,
}

type Certify = Box<dyn Fn(&CertifyRequest) -> CertifyReply + Send>;
type Reply<T> = Result<Response<T>, Status>;
type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[derive(Clone, Default)]
pub(crate) struct FakeDaemon(pub(crate) Arc<Mutex<Script>>);

impl FakeDaemon {
    /// Creates a daemon with one project and fresh reads.
    pub(crate) fn new() -> Self {
        let fake = Self::default();
        fake.script(|s| {
            s.read = ReadInfo {
                index: 10,
                now: 5_000,
                served_by: "node1".into(),
                ..ReadInfo::default()
            };
            s.projects = vec![ProjectSummary {
                name: "shop".into(),
                generation: 7,
                ..ProjectSummary::default()
            }];
        });
        fake
    }

    /// Changes or reads the script.
    pub(crate) fn script<T>(&self, change: impl FnOnce(&mut Script) -> T) -> T {
        change(&mut self.0.lock().unwrap())
    }

    fn answer<T>(&self, success: impl FnOnce(&mut Script) -> T) -> Reply<T> {
        self.script(|s| {
            if s.writes.is_empty() {
                Ok(Response::new(success(s)))
            } else {
                Err(s.writes.remove(0))
            }
        })
    }
}

fn step<T: Clone>(steps: &mut Vec<Vec<T>>) -> Vec<T> {
    if steps.len() > 1 { steps.remove(0) } else { steps.first().cloned().unwrap_or_default() }
}

fn replies<T: Send + 'static>(list: Vec<T>) -> Replies<T> {
    Box::pin(tokio_stream::iter(list.into_iter().map(Ok)))
}

fn flow<T: Send + 'static>(list: Vec<T>, keep_open: bool) -> Replies<T> {
    if keep_open { Box::pin(replies(list).chain(tokio_stream::pending())) } else { replies(list) }
}

#[tonic::async_trait]
impl Admin for FakeDaemon {
    async fn status(&self, _: Request<ReadRequest>) -> Reply<StatusReply> {
        Ok(Response::new(self.script(|s| StatusReply {
            read: Some(s.read.clone()),
            cluster: "c0ffee".into(),
            leader: "node1".into(),
            voters: 3,
            voters_ready: 3,
            nodes: s.nodes.clone(),
            mesh: "x".into(),
            mesh_code: MeshCarrier::Direct.into(),
            ..StatusReply::default()
        })))
    }

    async fn nodes(&self, _: Request<ReadRequest>) -> Reply<NodesReply> {
        let reply =
            |s: &mut Script| NodesReply { read: Some(s.read.clone()), nodes: s.nodes.clone() };
        Ok(Response::new(self.script(reply)))
    }

    async fn services(&self, _: Request<ReadRequest>) -> Reply<ServicesReply> {
        Ok(Response::new(self.script(|s| ServicesReply {
            read: Some(s.read.clone()),
            services: step(&mut s.services),
            projects: s.projects.clone(),
            folders: Vec::new(),
            can_keep_orphans: !s.removes_orphans,
        })))
    }

    async fn replicas(&self, _: Request<ReplicasRequest>) -> Reply<ReplicasReply> {
        Ok(Response::new(self.script(|s| ReplicasReply {
            folders: Vec::new(),
            remarks: s.remarks.clone(),
            read: Some(s.read.clone()),
            replicas: step(&mut s.replicas),
        })))
    }

    type EventsStream = Replies<EventsReply>;
    async fn events(&self, request: Request<EventsRequest>) -> Reply<Self::EventsStream> {
        let event = EventsReply {
            index: 3,
            wall_ms: 0,
            text: "node1 joined".into(),
            kind: "joined".into(),
            position: 1,
        };
        Ok(Response::new(self.script(|s| {
            s.events_asked.push(request.into_inner());
            let events = if s.events.is_empty() { vec![event] } else { s.events.clone() };
            flow(events, s.keep_open)
        })))
    }

    async fn inspect(&self, _: Request<InspectRequest>) -> Reply<InspectReply> {
        Ok(Response::new(InspectReply {
            json: r#"{"kind":"node"}"#.into(),
            ..InspectReply::default()
        }))
    }

    async fn deploy(&self, request: Request<DeployRequest>) -> Reply<DeployReply> {
        self.script(|s| {
            s.deploys.push(request.into_inner());
            s.projects[0].release = s.release_after_deploy;
        });
        self.answer(|s| s.deploy_reply.clone())
    }

    async fn upload_bundle(
        &self,
        _: Request<Streaming<api::v1::BundleChunk>>,
    ) -> Reply<api::v1::UploadBundleReply> {
        self.answer(|_| api::v1::UploadBundleReply::default())
    }

    async fn scale(&self, request: Request<ScaleRequest>) -> Reply<WriteReply> {
        self.script(|s| {
            s.scales.push(request.into_inner());
            if let Some(call) = &mut s.on_scale {
                call();
            }
        });
        self.answer(|s| s.write_reply.clone())
    }

    async fn set_rollout(&self, request: Request<SetRolloutRequest>) -> Reply<SetRolloutReply> {
        self.script(|s| s.rollouts.push(request.into_inner()));
        self.answer(|s| s.rollout_reply.clone())
    }

    async fn restart(&self, _: Request<RestartRequest>) -> Reply<SetRolloutReply> {
        self.answer(|s| s.rollout_reply.clone())
    }

    async fn jobs(&self, _: Request<ReadRequest>) -> Reply<JobsReply> {
        self.answer(|_| JobsReply::default())
    }

    async fn run_job(&self, _: Request<RunJobRequest>) -> Reply<RunJobReply> {
        self.answer(|_| RunJobReply::default())
    }

    async fn rebalancing(&self, _: Request<RebalancingRequest>) -> Reply<RebalancingReply> {
        self.answer(|_| RebalancingReply::default())
    }

    async fn rebalance(&self, _: Request<RebalanceRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn down(&self, _: Request<DownRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn certificates(&self, _: Request<ReadRequest>) -> Reply<CertificatesReply> {
        self.answer(|s| s.certificates.clone())
    }

    async fn set_acme_account(&self, request: Request<SetAcmeAccountRequest>) -> Reply<WriteReply> {
        self.script(|s| s.accounts_set.push(request.into_inner()));
        self.answer(|s| s.write_reply.clone())
    }

    async fn renew_certificate(&self, _: Request<RenewCertificateRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn policies(&self, _: Request<ReadRequest>) -> Reply<PoliciesReply> {
        self.answer(|s| PoliciesReply { read: None, policies: s.policies.clone() })
    }

    async fn networks(&self, _: Request<ReadRequest>) -> Reply<NetworksReply> {
        self.answer(|s| NetworksReply { read: None, networks: s.networks.clone() })
    }

    async fn list_volumes(&self, _: Request<ListVolumesRequest>) -> Reply<ListVolumesReply> {
        Ok(Response::new(ListVolumesReply {
            read: None,
            volumes: self.script(|s| s.volumes.clone()),
        }))
    }

    async fn change_volume(&self, request: Request<ChangeVolumeRequest>) -> Reply<WriteReply> {
        self.script(|s| s.volume_changes.push(request.into_inner()));
        self.answer(|s| s.write_reply.clone())
    }

    async fn doctor(&self, _: Request<ReadRequest>) -> Reply<DoctorReply> {
        self.answer(|s| DoctorReply { read: None, mesh: true, findings: s.findings.clone() })
    }

    async fn set_policy(&self, request: Request<SetPolicyRequest>) -> Reply<WriteReply> {
        self.script(|s| s.policies_set.push(request.into_inner()));
        self.answer(|s| s.write_reply.clone())
    }

    async fn run(&self, request: Request<RunRequest>) -> Reply<WriteReply> {
        self.script(|s| s.runs.push(request.into_inner()));
        self.answer(|s| s.write_reply.clone())
    }

    async fn end_run(&self, request: Request<EndRunRequest>) -> Reply<WriteReply> {
        self.script(|s| s.ended_runs.push(request.into_inner()));
        self.answer(|s| s.write_reply.clone())
    }

    async fn set_node(&self, _: Request<SetNodeRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn remove_node(&self, _: Request<RemoveNodeRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn token(&self, _: Request<TokenRequest>) -> Reply<TokenReply> {
        let members = vec!["10.0.0.1:7070".into(), "10.0.0.2:7070".into()];
        self.answer(|_| TokenReply { token: "CLUSTER-1-m-abc".into(), members })
    }

    async fn set_voters(&self, _: Request<SetVotersRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn contents(&self, _: Request<ContentsRequest>) -> Reply<ContentsReply> {
        let used_by = vec!["shop/web".into()];
        let content = ContentSummary { name: "tls".into(), created_ms: 1, used_by };
        self.answer(|s| ContentsReply { read: Some(s.read.clone()), contents: vec![content] })
    }

    async fn create_content(&self, request: Request<CreateContentRequest>) -> Reply<WriteReply> {
        self.script(|s| s.contents.extend(request.into_inner().content));
        self.answer(|s| s.write_reply.clone())
    }

    async fn remove_content(&self, _: Request<RemoveContentRequest>) -> Reply<WriteReply> {
        self.answer(|s| s.write_reply.clone())
    }

    async fn certify(&self, request: Request<CertifyRequest>) -> Reply<CertifyReply> {
        self.script(|s| match &s.certify {
            Some(sign) => Ok(Response::new(sign(request.get_ref()))),
            None => Err(Status::failed_precondition("no authority")),
        })
    }

    type LogsStream = Replies<LogsReply>;
    async fn logs(&self, query: Request<LogsQuery>) -> Reply<Self::LogsStream> {
        self.script(|s| {
            s.logs_asked.push(query.into_inner());
            match s.refuse_logs.clone() {
                Some(why) => Err(why),
                None => Ok(Response::new(flow(s.logs.clone(), s.keep_open))),
            }
        })
    }

    async fn stats(&self, request: Request<StatsRequest>) -> Reply<StatsReply> {
        self.script(|s| {
            s.stats_asked.push(request.into_inner());
            let reply = match s.stats.len() {
                0 => StatsReply::default(),
                1 => s.stats[0].clone(),
                _ => s.stats.remove(0),
            };
            Ok(Response::new(reply))
        })
    }

    type BackupStream = Replies<BackupReply>;
    async fn backup(&self, _: Request<ReadRequest>) -> Reply<Self::BackupStream> {
        let read = Some(self.script(|s| s.read.clone()));
        let parts = [(read, b"every".to_vec()), (None, b"thing".to_vec())];
        let parts = parts.map(|(read, part)| BackupReply { read, part }).into();
        Ok(Response::new(flow(parts, false)))
    }

    type ExecStream = Replies<ExecReply>;
    async fn exec(&self, request: Request<Streaming<ExecRequest>>) -> Reply<Self::ExecStream> {
        let mut input = request.into_inner();
        let interactive = loop {
            let Some(part) = input.message().await?.and_then(|m| m.part) else { break false };
            let ended = match &part {
                exec_request::Part::EndOfInput(_) => true,
                // Ctrl-D from a terminal in raw mode.
                exec_request::Part::Input(bytes) => bytes.contains(&4),
                _ => false,
            };
            // `true` ends without reading its input.
            let ignores_input = matches!(&part, exec_request::Part::Start(s)
                if !s.interactive || s.command == ["true"]);
            self.script(|s| s.exec_asked.push(part));
            if ended || ignores_input {
                break ended;
            }
        };
        assert!(interactive || !self.script(|s| s.exec_asked.is_empty()));
        let parts = self.script(|s| {
            if !s.replicas_after_exec.is_empty() {
                s.replicas = std::mem::take(&mut s.replicas_after_exec);
            }
            s.exec.clone().into_iter()
        });
        Ok(Response::new(replies(parts.map(|p| ExecReply { part: Some(p) }).collect())))
    }

    async fn load_image(
        &self,
        request: Request<Streaming<LoadImageRequest>>,
    ) -> Reply<LoadImageReply> {
        let mut input = request.into_inner();
        let mut bytes = 0;
        while let Some(chunk) = input.next().await {
            bytes += chunk?.chunk.len();
        }
        self.script(|s| s.image_bytes = bytes);
        Ok(Response::new(self.script(|s| s.images.clone())))
    }

    async fn version(&self, _: Request<VersionRequest>) -> Reply<VersionReply> {
        let reply = VersionReply { version: "9.9.9".into(), level: 1, engine: "28".into() };
        Ok(Response::new(reply))
    }
}

/// A temporary folder with the home, the project and the socket of one test. Its daemon stops when it is dropped.
pub(crate) struct Sandbox {
    pub(crate) folder: tempfile::TempDir,
    pub(crate) runtime: Option<tokio::runtime::Runtime>,
}

impl Sandbox {
    /// Creates a folder without a daemon.
    pub(crate) fn empty() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), runtime: None }
    }

    /// Creates a folder with a daemon.
    pub(crate) fn with(fake: &FakeDaemon) -> Self {
        let mut sandbox = Self::empty();
        sandbox.serve(fake);
        sandbox
    }

    /// Starts a daemon. The previous one must have stopped.
    pub(crate) fn serve(&mut self, fake: &FakeDaemon) {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().unwrap();
        let socket = self.socket();
        let _ = std::fs::remove_file(&socket);
        let guard = runtime.enter();
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        drop(guard);
        let server = tonic::transport::Server::builder()
            .serve_with_incoming(AdminServer::new(fake.clone()), UnixListenerStream::new(listener));
        runtime.spawn(server);
        self.runtime = Some(runtime);
    }

    /// Stops the daemon and breaks its connections.
    pub(crate) fn stop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.folder.path().join("socket")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        std::fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    /// Returns the program with the daemon's socket in its environment.
    pub(crate) fn command(&self, args: &str) -> Command {
        let mut command = self.command_without_socket(args);
        command.env("CLUSTER_SOCKET", self.socket());
        command
    }

    /// Returns the program without a socket in its environment.
    pub(crate) fn command_without_socket(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_clusterctl"));
        command
            .args(args.split_whitespace())
            .env_clear()
            .env("HOME", self.folder.path())
            .current_dir(self.folder.path())
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, args: &str) -> ProgramResult {
        ProgramResult::of(&self.command(args).output().unwrap())
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The result of running the program.
#[derive(Debug)]
pub(crate) struct ProgramResult {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl ProgramResult {
    pub(crate) fn of(output: &Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self {
            code: output.status.code().unwrap_or(-1),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }
}

pub(crate) fn service(name: &str, wanted: u32) -> ServiceSummary {
    ServiceSummary {
        project: "shop".into(),
        name: name.into(),
        mode: "replicated".into(),
        image: "nginx".into(),
        wanted,
        generation: 1,
        ..ServiceSummary::default()
    }
}

/// Returns a replica. `condition` is one of the fixed words of the API, such as `running`.
pub(crate) fn replica(name: &str, condition: &str, reason: &str) -> ReplicaSummary {
    let code = replica_summary::Condition::from_str_name(&condition.to_uppercase()).unwrap();
    ReplicaSummary {
        project: "shop".into(),
        service: name.split('.').next().unwrap().into(),
        name: name.into(),
        task: "7.0".into(),
        node: if condition == "waiting" { String::new() } else { "node2".into() },
        image: "nginx".into(),
        state: condition.into(),
        condition: condition.into(),
        condition_code: code.into(),
        healthy: condition == "running",
        wanted: true,
        current: true,
        reason: reason.into(),
        age_ms: 60_000,
        ..ReplicaSummary::default()
    }
}

pub(crate) fn node(name: &str) -> NodeSummary {
    NodeSummary {
        name: name.into(),
        role: "manager".into(),
        readiness: "ready".into(),
        readiness_code: node_summary::Readiness::Ready.into(),
        availability: "active".into(),
        availability_code: node_summary::Availability::Active.into(),
        engine_ready: true,
        ..NodeSummary::default()
    }
}

/// The error of a manager that reaches one of three voters.
pub(crate) fn no_quorum() -> Status {
    api::with_error_info(Status::unavailable("no quorum (1/3)"), api::no_quorum(1, 3))
}
