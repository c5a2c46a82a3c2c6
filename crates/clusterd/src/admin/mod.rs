//! The control API for people (`Admin` in `proto/cluster/v1/admin.proto`). Each method checks that an administrator
//! calls, then delegates to a file of this folder.

mod autoscaling;
pub(crate) mod backup;
mod certificates;
pub(crate) mod contents;
mod deploy;
mod deploy_changes;
mod doctor;
pub(crate) mod event_fields;
mod folder_summary;
mod folders;
mod inspect;
mod jobs;
mod logs;
mod missing_paths;
mod names;
mod networks;
pub(crate) mod policy;
mod read;
mod rebalance;
mod rollout;
mod run;
mod stats;
mod streams;
pub(crate) mod summary;
mod volumes;
mod waiting;
pub(crate) mod write;

use crate::manager_driver::ManagerDriver;
use crate::membership::host::Host;
use crate::node::NodeContext;
use crate::transport::authorization;
use api::v1::{self, admin_server::Admin};
use read::{Reading, with_subject};
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub(crate) struct AdminService {
    pub(crate) host: Arc<Host>,
}

impl AdminService {
    /// Fails unless an administrator calls and this node is a manager.
    fn authorize<T>(
        &self,
        request: &Request<T>,
    ) -> Result<(Arc<NodeContext>, Arc<ManagerDriver>), Status> {
        let node = Arc::clone(&self.host.member()?.node);
        node.access.authorize_admin(&authorization::caller(request))?;
        let manager = node.manager()?;
        Ok((node, manager))
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn status(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::StatusReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        Ok(Response::new(read::status(&manager, reading)))
    }

    async fn nodes(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::NodesReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        #[expect(
            clippy::redundant_closure_for_method_calls,
            reason = "the method alone is tied to one lifetime"
        )]
        let nodes = with_subject(&manager, &reading, |subject| subject.nodes());
        Ok(Response::new(v1::NodesReply { read: Some(reading.info), nodes }))
    }

    async fn services(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::ServicesReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        let project = &request.get_ref().project;
        let (services, projects) =
            with_subject(&manager, &reading, |s| (s.services(project), s.projects()));
        let folders = folder_summary::folders(&reading.state, project);
        Ok(Response::new(v1::ServicesReply {
            read: Some(reading.info),
            services,
            projects,
            folders,
            // A retry may reach any manager.
            can_keep_orphans: reading
                .state
                .managers()
                .all(|n| n.info.feature_level >= model::limits::ORPHANS_FEATURE_LEVEL),
        }))
    }

    async fn replicas(
        &self,
        request: Request<v1::ReplicasRequest>,
    ) -> Result<Response<v1::ReplicasReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let message = request.into_inner();
        let read = message.read.unwrap_or_default();
        let reading = Reading::take(&node, &manager, read.stale).await;
        let replicas = with_subject(&manager, &reading, |s| {
            s.replicas(&read.project, &message.services, message.all)
        });
        let mut remarks = rollout::remarks(&reading.state, &read.project, &message.services);
        if reading.state.services.values().any(|s| s.spec().autoscale.is_some()) {
            let mut services = with_subject(&manager, &reading, |s| s.services(&read.project));
            services.retain(|s| message.services.is_empty() || message.services.contains(&s.name));
            remarks.extend(services.iter().filter_map(autoscaling::remark));
        }
        let folders = folder_summary::mounted_by(&reading.state, &read.project, &message.services);
        Ok(Response::new(v1::ReplicasReply {
            read: Some(reading.info),
            replicas,
            remarks,
            folders,
        }))
    }

    type EventsStream = streams::Replies<v1::EventsReply>;

    async fn events(
        &self,
        request: Request<v1::EventsRequest>,
    ) -> Result<Response<Self::EventsStream>, Status> {
        let (_, manager) = self.authorize(&request)?;
        Ok(Response::new(streams::events(manager, request.into_inner())))
    }

    async fn inspect(
        &self,
        request: Request<v1::InspectRequest>,
    ) -> Result<Response<v1::InspectReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let message = request.into_inner();
        let read = message.read.unwrap_or_default();
        let reading = Reading::take(&node, &manager, read.stale).await;
        let found =
            inspect::inspect(&reading.state, &read.project, &message.name).ok_or_else(|| {
                Status::not_found(format!(
                    "node, project, service or replica {} not found",
                    message.name.escape_debug()
                ))
            })?;
        Ok(Response::new(v1::InspectReply { read: Some(reading.info), json: found.to_string() }))
    }

    async fn deploy(
        &self,
        request: Request<v1::DeployRequest>,
    ) -> Result<Response<v1::DeployReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        deploy::deploy(&node, &manager, request.into_inner()).await.map(Response::new)
    }

    async fn upload_bundle(
        &self,
        request: Request<Streaming<v1::BundleChunk>>,
    ) -> Result<Response<v1::UploadBundleReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        contents::upload_bundle(&node, &manager, request.into_inner()).await.map(Response::new)
    }

    async fn scale(
        &self,
        request: Request<v1::ScaleRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        write::scale(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn down(
        &self,
        request: Request<v1::DownRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        write::down(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn policies(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::PoliciesReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        let policies = policy::list(&reading.state, &request.get_ref().project);
        Ok(Response::new(v1::PoliciesReply { read: Some(reading.info), policies }))
    }

    async fn networks(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::NetworksReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        let networks = networks::list(&reading.state, &request.get_ref().project);
        Ok(Response::new(v1::NetworksReply { read: Some(reading.info), networks }))
    }

    async fn list_volumes(
        &self,
        request: Request<v1::ListVolumesRequest>,
    ) -> Result<Response<v1::ListVolumesReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let message = request.into_inner();
        let stale = message.read.as_ref().is_some_and(|read| read.stale);
        let reading = Reading::take(&node, &manager, stale).await;
        Ok(Response::new(volumes::list::list(&node, reading, &message).await))
    }

    async fn change_volume(
        &self,
        request: Request<v1::ChangeVolumeRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        volumes::change::change(&node, &manager, request.into_inner()).await.map(Response::new)
    }

    async fn doctor(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::DoctorReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        let (mesh, findings) = doctor::check_all_nodes(&node, &manager).await;
        Ok(Response::new(v1::DoctorReply { read: Some(reading.info), mesh, findings }))
    }

    async fn set_policy(
        &self,
        request: Request<v1::SetPolicyRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        policy::set(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn run(
        &self,
        request: Request<v1::RunRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        run::run(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn end_run(
        &self,
        request: Request<v1::EndRunRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        run::end(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn set_rollout(
        &self,
        request: Request<v1::SetRolloutRequest>,
    ) -> Result<Response<v1::SetRolloutReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        rollout::set(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn restart(
        &self,
        request: Request<v1::RestartRequest>,
    ) -> Result<Response<v1::SetRolloutReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        rollout::restart(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn jobs(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::JobsReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let reading = Reading::take(&node, &manager, request.get_ref().stale).await;
        let jobs = with_subject(&manager, &reading, |s| jobs::list(s, &request.get_ref().project));
        Ok(Response::new(v1::JobsReply { read: Some(reading.info), jobs }))
    }

    async fn run_job(
        &self,
        request: Request<v1::RunJobRequest>,
    ) -> Result<Response<v1::RunJobReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        jobs::run(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn rebalancing(
        &self,
        request: Request<v1::RebalancingRequest>,
    ) -> Result<Response<v1::RebalancingReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let message = request.into_inner();
        let reading = Reading::take(&node, &manager, message.read.is_some_and(|r| r.stale)).await;
        Ok(Response::new(rebalance::status(&manager, reading, message.preview)))
    }

    async fn rebalance(
        &self,
        request: Request<v1::RebalanceRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        rebalance::control(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn set_node(
        &self,
        request: Request<v1::SetNodeRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        write::set_node(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        write::remove_node(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn token(
        &self,
        request: Request<v1::TokenRequest>,
    ) -> Result<Response<v1::TokenReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        write::token(&node, &manager, request.into_inner()).await.map(Response::new)
    }

    async fn set_voters(
        &self,
        request: Request<v1::SetVotersRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        write::set_voters(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn contents(
        &self,
        request: Request<v1::ContentsRequest>,
    ) -> Result<Response<v1::ContentsReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let message = request.into_inner();
        let stale = message.read.is_some_and(|read| read.stale);
        let reading = Reading::take(&node, &manager, stale).await;
        let contents = contents::list(&reading.state, &message.kind)?;
        Ok(Response::new(v1::ContentsReply { read: Some(reading.info), contents }))
    }

    async fn create_content(
        &self,
        request: Request<v1::CreateContentRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        contents::create(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn remove_content(
        &self,
        request: Request<v1::RemoveContentRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        contents::remove(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn certificates(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::CertificatesReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        let Reading { state, info } = Reading::take(&node, &manager, request.get_ref().stale).await;
        let now = crate::clock::wall_time();
        Ok(Response::new(v1::CertificatesReply {
            read: Some(info),
            account: certificates::account(&state),
            certificates: certificates::list(&state, &request.get_ref().project, now),
        }))
    }

    async fn set_acme_account(
        &self,
        request: Request<v1::SetAcmeAccountRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        certificates::set_account(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn renew_certificate(
        &self,
        request: Request<v1::RenewCertificateRequest>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let (_, manager) = self.authorize(&request)?;
        certificates::renew(&manager, request.into_inner()).await.map(Response::new)
    }

    async fn certify(
        &self,
        request: Request<v1::CertifyRequest>,
    ) -> Result<Response<v1::CertifyReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        write::certify(&node, &manager, request.get_ref()).map(Response::new)
    }

    type LogsStream = streams::Replies<v1::LogsReply>;

    async fn logs(
        &self,
        request: Request<v1::LogsQuery>,
    ) -> Result<Response<Self::LogsStream>, Status> {
        let (node, manager) = self.authorize(&request)?;
        logs::logs(&node, &manager, request.into_inner()).map(Response::new)
    }

    async fn stats(
        &self,
        request: Request<v1::StatsRequest>,
    ) -> Result<Response<v1::StatsReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        stats::stats(&node, &manager, request.get_ref()).await.map(Response::new)
    }

    type BackupStream = streams::Replies<v1::BackupReply>;

    async fn backup(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let (node, manager) = self.authorize(&request)?;
        backup::backup(&node, &manager, request.get_ref().stale).await.map(Response::new)
    }

    type ExecStream = streams::Replies<v1::ExecReply>;

    async fn exec(
        &self,
        request: Request<Streaming<v1::ExecRequest>>,
    ) -> Result<Response<Self::ExecStream>, Status> {
        let (node, manager) = self.authorize(&request)?;
        streams::exec(&node, &manager, request.into_inner()).await.map(Response::new)
    }

    async fn load_image(
        &self,
        request: Request<Streaming<v1::LoadImageRequest>>,
    ) -> Result<Response<v1::LoadImageReply>, Status> {
        let (node, manager) = self.authorize(&request)?;
        streams::load_image(&node, &manager, request.into_inner()).await.map(Response::new)
    }

    async fn version(
        &self,
        request: Request<v1::VersionRequest>,
    ) -> Result<Response<v1::VersionReply>, Status> {
        let node = Arc::clone(&self.host.member()?.node);
        node.access.authorize_admin(&authorization::caller(&request))?;
        Ok(Response::new(v1::VersionReply {
            version: env!("CARGO_PKG_VERSION").into(),
            level: model::limits::FEATURE_LEVEL,
            engine: node.engine.info().await.version,
        }))
    }
}
