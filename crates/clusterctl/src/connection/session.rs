//! The context of a running command: output, global options and connection, with the reads that most commands share.

use super::compat;
use super::contexts::Contexts;
use super::{Connection, TargetOptions, retry, select_local_target, select_target};
use crate::args::GlobalOptions;
use crate::failure::Failure;
use crate::output::Output;
use crate::project;
use api::v1::{
    NodesReply, ReadInfo, ReadRequest, ReplicasReply, ReplicasRequest, ServiceSummary,
    ServicesReply, StatusReply,
};
use tonic::Status;

pub(crate) struct Session {
    pub(crate) output: Output,
    pub(crate) global: GlobalOptions,
    pub(crate) connection: Connection,
}

impl Session {
    /// Creates the session of a command that manages a cluster.
    pub(crate) fn new(output: Output, global: GlobalOptions) -> Result<Self, Failure> {
        let connection = Connection::new(select_target(target_options(&global)), contexts)?;
        if let Some(warning) = &connection.expiry_warning {
            output.info(warning);
        }
        Ok(Self { output, global, connection })
    }

    /// Creates the session of a command that manages this host.
    pub(crate) fn local(output: Output, global: GlobalOptions) -> Result<Self, Failure> {
        let target = select_local_target(target_options(&global))?;
        Ok(Self { output, global, connection: Connection::new(target, contexts)? })
    }

    pub(crate) fn read_request(&self, project: &str) -> ReadRequest {
        ReadRequest { stale: self.global.stale, project: project.to_owned() }
    }

    pub(crate) async fn status(&self, project: &str) -> Result<StatusReply, Failure> {
        let request = self.read_request(project);
        let mut reply: StatusReply =
            retry::read(&self.connection, async |mut c| c.status(request.clone()).await).await?;
        reply.nodes.iter_mut().for_each(compat::upgrade_node);
        reply.services.iter_mut().for_each(compat::upgrade_service);
        Ok(reply)
    }

    /// Reads the services and projects. An empty `project` selects all of them.
    pub(crate) async fn services(&self, project: &str) -> Result<ServicesReply, Failure> {
        let request = self.read_request(project);
        let mut reply: ServicesReply =
            retry::read(&self.connection, async |mut c| c.services(request.clone()).await).await?;
        reply.services.iter_mut().for_each(compat::upgrade_service);
        Ok(reply)
    }

    /// Reads the replicas of these services, or of all if there are none. `all` includes ended ones.
    pub(crate) async fn replicas(
        &self,
        project: &str,
        services: &[String],
        all: bool,
    ) -> Result<ReplicasReply, Failure> {
        let read = Some(self.read_request(project));
        let request = ReplicasRequest { read, services: services.to_vec(), all };
        let mut reply: ReplicasReply =
            retry::read(&self.connection, async |mut c| c.replicas(request.clone()).await).await?;
        reply.replicas.iter_mut().for_each(compat::upgrade_replica);
        Ok(reply)
    }

    pub(crate) async fn nodes(&self) -> Result<NodesReply, Failure> {
        let request = self.read_request("");
        let mut reply: NodesReply =
            retry::read(&self.connection, async |mut c| c.nodes(request.clone()).await).await?;
        reply.nodes.iter_mut().for_each(compat::upgrade_node);
        Ok(reply)
    }

    /// Reads services and projects for a write that follows. Fails if no leader confirms the read.
    pub(crate) async fn confirmed_services(&self) -> Result<ServicesReply, Failure> {
        let request = ReadRequest::default();
        let mut reply: ServicesReply = retry::read(&self.connection, async |mut client| {
            let reply = client.services(request.clone()).await?;
            match reply.get_ref().read.as_ref().filter(|read| read.stale) {
                Some(read) => Err(unconfirmed(read)),
                None => Ok(reply),
            }
        })
        .await?;
        reply.services.iter_mut().for_each(compat::upgrade_service);
        Ok(reply)
    }

    /// Returns the stamp for a write that does not depend on the current state.
    pub(crate) async fn write_stamp(&self) -> Result<u64, Failure> {
        Ok(stamp(self.confirmed_services().await?.read.as_ref()))
    }

    /// Returns the project that a write applies to: the one of `--project` or the folder, or the only one that is
    /// deployed.
    pub(crate) async fn project(&self) -> Result<ProjectState, Failure> {
        self.project_with_services(&[]).await
    }

    /// Like [`Session::project`], but considers only projects that have these services.
    pub(crate) async fn project_with_services(
        &self,
        services: &[&str],
    ) -> Result<ProjectState, Failure> {
        self.select_project(self.confirmed_services().await?, services)
    }

    /// Like [`Session::project`], but fails unless `--project` or the folder names the project. For `down`, which must
    /// not remove a project only because no other is deployed.
    pub(crate) async fn named_project(&self) -> Result<ProjectState, Failure> {
        let name = match self.global.project.clone() {
            Some(name) => Ok(Some(name)),
            None => self.project_of_folder(),
        };
        let reply = self.confirmed_services().await?;
        let Some(name) = name? else {
            let names: Vec<&str> = reply.projects.iter().map(|p| p.name.as_str()).collect();
            let deployed = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(Failure::error(format!("no project selected (deployed: {deployed})"))
                .hint("select one with -p NAME"));
        };
        Ok(ProjectState::new(name, reply))
    }

    /// Returns the name of the project that a read applies to. Does not need a quorum.
    pub(crate) async fn project_name(&self) -> Result<String, Failure> {
        if let Some(name) = &self.global.project {
            return Ok(name.clone());
        }
        Ok(self.select_project(self.services("").await?, &[])?.name)
    }

    fn select_project(
        &self,
        reply: ServicesReply,
        services: &[&str],
    ) -> Result<ProjectState, Failure> {
        let mut deployed: Vec<String> = reply.projects.iter().map(|p| p.name.clone()).collect();
        project::retain_with_services(&mut deployed, &reply.services, services);
        let flag = self.global.project.as_deref();
        let folder = if flag.is_none() { self.project_of_folder()? } else { None };
        let name = project::select(flag, folder.as_deref(), &deployed)?;
        Ok(ProjectState::new(name, reply))
    }

    /// Returns the project of the Compose files given by flags, or found in this folder.
    pub(crate) fn project_of_folder(&self) -> Result<Option<String>, Failure> {
        project::resolve_name(&self.global.compose_files)
    }

    /// Returns the project that a list is restricted to; empty for all projects.
    pub(crate) fn project_or_all(&self) -> String {
        let flag = self.global.project.clone();
        // An invalid Compose file must not prevent a look at the cluster.
        flag.or_else(|| self.project_of_folder().ok().flatten()).unwrap_or_default()
    }
}

/// The error of a read that no leader confirmed.
fn unconfirmed(read: &ReadInfo) -> Status {
    let status = Status::unavailable(read.why_stale.clone());
    api::with_error_info(status, read.stale_error.unwrap_or_default())
}

/// A project as a confirmed read showed it. A write passes the generation on, so that the cluster rejects it if
/// somebody else has changed the project since.
pub(crate) struct ProjectState {
    pub(crate) name: String,
    /// Zero if the project is not deployed.
    pub(crate) generation: u64,
    /// Number of the last deployment; zero if the project is not deployed.
    pub(crate) release: u64,
    /// Cluster time of the read: the stamp for a write that follows.
    pub(crate) stamp: u64,
    pub(crate) services: Vec<ServiceSummary>,
}

impl ProjectState {
    pub(crate) fn new(name: String, reply: ServicesReply) -> Self {
        let project = reply.projects.iter().find(|p| p.name == name);
        let (generation, release) = project.map_or((0, 0), |p| (p.generation, p.release));
        let stamp = stamp(reply.read.as_ref());
        let services = reply.services.into_iter().filter(|s| s.project == name).collect();
        Self { name, generation, release, stamp, services }
    }
}

fn stamp(read: Option<&ReadInfo>) -> u64 {
    read.map_or(0, |r| r.now)
}

/// Returns the contexts of the current user.
pub(crate) fn contexts() -> Result<Contexts, Failure> {
    Contexts::of_user(env_variable)
}

pub(crate) fn env_variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn target_options(global: &GlobalOptions) -> TargetOptions {
    TargetOptions {
        socket_flag: global.socket.clone(),
        context_flag: global.context.clone(),
        socket_variable: env_variable("CLUSTER_SOCKET"),
        context_variable: env_variable("CLUSTER_CONTEXT"),
        current_context: contexts().ok().and_then(|contexts| contexts.current()),
    }
}
