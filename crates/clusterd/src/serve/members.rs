//! The `Members` service: what managers do for nodes. Every call except `Join` identifies the node by its
//! certificate.

use crate::bundle_store::BundleStore;
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::request_limits::{check_rate, rate_limited};
use crate::manager_driver::sealed::sign_node_certificate;
use crate::manager_driver::status::refusal_status;
use crate::membership::large_bundles;
use crate::serve::{admission, contents, node_reports, watch};
use crate::transport::authorization::{self, RequiredRole};
use api::v1::{self, members_server::Members};
use model::{
    Availability, Command, ContentId, ContentKind, NodeId, Outcome, RemoveNode, SetNode, State,
    UpdateNodeInfo, limits,
};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

/// The gRPC service. Returns errors while this node is not a manager.
pub(crate) struct MembersService {
    pub(crate) node: Arc<crate::node::NodeContext>,
}

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl MembersService {
    fn manager(&self) -> Result<Arc<ManagerDriver>, Status> {
        self.node.manager()
    }

    /// Fails unless this node is a manager and a node with this role calls. Returns the caller's ID.
    fn authorize<T>(
        &self,
        request: &Request<T>,
        role: RequiredRole,
    ) -> Result<(Arc<ManagerDriver>, NodeId), Status> {
        let manager = self.manager()?;
        Ok((manager, self.node.access.authorize_node(&authorization::caller(request), role)?))
    }
}

#[tonic::async_trait]
impl Members for MembersService {
    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinReply>, Status> {
        let manager = self.manager()?;
        let from = authorization::source_address(&request);
        admission::admit(&self.node, &manager, request.into_inner(), from).await.map(Response::new)
    }

    async fn renew(
        &self,
        request: Request<v1::RenewRequest>,
    ) -> Result<Response<v1::RenewReply>, Status> {
        let manager = self.manager()?;
        let id = self
            .node
            .access
            .authorize_node(&authorization::caller(&request), RequiredRole::Node)?;
        check_rate(&manager.limits.refreshes, id, 1)?;
        let state = manager.log.state();
        let role = state
            .nodes
            .get(&id)
            .map(|n| n.role)
            .ok_or_else(|| Status::permission_denied("removed"))?;
        let certificate = sign_node_certificate(&manager, &request.into_inner().csr, id, role)?;
        Ok(Response::new(v1::RenewReply { certificate }))
    }

    type BeatStream = Replies<v1::BeatReply>;

    async fn beat(
        &self,
        request: Request<Streaming<v1::BeatRequest>>,
    ) -> Result<Response<Self::BeatStream>, Status> {
        let caller = authorization::caller(&request);
        let (node, access) = (Arc::clone(&self.node), self.node.access.clone());
        let replies = request.into_inner().map(move |beat| {
            let beat = beat?;
            // Looked up for every beat, because reopening the log creates a new driver.
            let manager = node.manager()?;
            // Checked for every beat, so that a removed node is rejected at once.
            let from = access.authorize_node(&caller, RequiredRole::Node)?;
            check_rate(&manager.limits.beats, from, 1)?;
            if beat.heard.len() > limits::MAX_NODES {
                return Err(Status::invalid_argument("too many nodes in a beat"));
            }
            manager.receive_beat(from, &beat);
            Ok(v1::BeatReply { sequence: beat.sequence, wall_ms: crate::clock::wall_time().0 })
        });
        Ok(Response::new(Box::pin(replies)))
    }

    type WatchStream = Replies<v1::WatchReply>;

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let manager = self.manager()?;
        let caller = authorization::caller(&request);
        let node = self.node.access.authorize_node(&caller, RequiredRole::Node)?;
        let watching = manager.limits.watches.try_acquire(node).ok_or_else(rate_limited)?;
        let at_least = request.into_inner().at_least;
        let access = self.node.access.clone();
        let replies = watch::stream_views(manager, access, caller, node, at_least, watching);
        Ok(Response::new(Box::pin(replies)))
    }

    async fn report(
        &self,
        request: Request<v1::ReportRequest>,
    ) -> Result<Response<v1::ReportReply>, Status> {
        let manager = self.manager()?;
        let node = self
            .node
            .access
            .authorize_node(&authorization::caller(&request), RequiredRole::Node)?;
        let message = request.into_inner();
        check_rate(&manager.limits.reports, node, node_reports::report_weight(&message))?;
        let report = node_reports::report(node, message)?;
        manager.propose(Command::Report(report), None).await?;
        Ok(Response::new(v1::ReportReply {}))
    }

    async fn refresh(
        &self,
        request: Request<v1::RefreshRequest>,
    ) -> Result<Response<v1::RefreshReply>, Status> {
        let manager = self.manager()?;
        let node = self
            .node
            .access
            .authorize_node(&authorization::caller(&request), RequiredRole::Node)?;
        check_rate(&manager.limits.refreshes, node, 1)?;
        let message = request.into_inner();
        let facts =
            message.facts.ok_or_else(|| Status::invalid_argument("missing field `facts`"))?;
        let refresh = UpdateNodeInfo {
            node,
            info: node_reports::facts(facts),
            address: api::optional_address("address", &message.address)?,
            planned_absence: (message.away_ms > 0)
                .then(|| Duration::from_millis(message.away_ms.min(MAX_AWAY_MS))),
        };
        // Compared against a confirmed state, because an outdated one may still hold the old values.
        let known = is_up_to_date(&manager.log.state(), &refresh)
            && manager.log.read_index().await.is_ok()
            && is_up_to_date(&manager.log.state(), &refresh);
        if !known {
            manager.propose(Command::UpdateNodeInfo(refresh), None).await?;
        }
        Ok(Response::new(v1::RefreshReply {}))
    }

    async fn depart(
        &self,
        request: Request<v1::DepartRequest>,
    ) -> Result<Response<v1::DepartReply>, Status> {
        let manager = self.manager()?;
        let node = self
            .node
            .access
            .authorize_node(&authorization::caller(&request), RequiredRole::Node)?;
        let v1::DepartRequest { remove, force } = request.into_inner();
        let command = if remove {
            manager.wait_until_quorum_without(node).await?;
            Command::RemoveNode(RemoveNode { node, force })
        } else {
            manager.log.state().check_data_loss(node).map_err(|error| refusal_status(&error))?;
            Command::SetNode(SetNode {
                node,
                availability: Some(Availability::Drain),
                role: None,
                labels: BTreeMap::new(),
            })
        };
        if let (_, Outcome::Refused(error)) = manager.propose(command, None).await? {
            return Err(refusal_status(&error));
        }
        let tasks =
            manager.log.state().tasks_on(node).filter(|t| t.holds_resources()).count() as u32;
        Ok(Response::new(v1::DepartReply { tasks }))
    }

    async fn content(
        &self,
        request: Request<v1::ContentRequest>,
    ) -> Result<Response<v1::ContentReply>, Status> {
        let manager = self.manager()?;
        let node = self
            .node
            .access
            .authorize_node(&authorization::caller(&request), RequiredRole::Node)?;
        let v1::ContentRequest { kind, version } = request.into_inner();
        let id = ContentId { kind: api::parse("kind", &kind)?, version };
        let content = contents::read_for_node(&self.node, &manager, node, id).await?;
        Ok(Response::new(v1::ContentReply { content }))
    }

    type BundleStream = Replies<v1::BundleChunk>;

    async fn bundle(
        &self,
        request: Request<v1::BundleRequest>,
    ) -> Result<Response<Self::BundleStream>, Status> {
        let (manager, node) = self.authorize(&request, RequiredRole::Node)?;
        let own = Arc::clone(&self.node);
        let id = ContentId { kind: ContentKind::Bundle, version: request.into_inner().version };
        let read = async move { contents::read_for_node(&own, &manager, node, id).await };
        Ok(Response::new(Box::pin(contents::stream_bundle(read))))
    }

    type SealedBundleStream = Replies<v1::BundleChunk>;

    async fn sealed_bundle(
        &self,
        request: Request<v1::BundleRequest>,
    ) -> Result<Response<Self::SealedBundleStream>, Status> {
        self.authorize(&request, RequiredRole::Manager)?;
        let (store, version) =
            (BundleStore::new(&self.node.data_dir), request.into_inner().version);
        let read = async move {
            tokio::task::block_in_place(|| store.read(&version))
                .map_err(|e| large_bundles::storage_error(&e))
        };
        Ok(Response::new(Box::pin(contents::stream_bundle(read))))
    }

    async fn keep_bundle(
        &self,
        request: Request<v1::BundleRequest>,
    ) -> Result<Response<v1::KeepBundleReply>, Status> {
        let (manager, _) = self.authorize(&request, RequiredRole::Manager)?;
        large_bundles::keep(&self.node, &manager, &request.get_ref().version).await?;
        Ok(Response::new(v1::KeepBundleReply {}))
    }

    async fn report_copies(
        &self,
        request: Request<v1::ReportCopiesRequest>,
    ) -> Result<Response<v1::ReportReply>, Status> {
        let (manager, node) = self.authorize(&request, RequiredRole::Node)?;
        check_rate(&manager.limits.reports, node, 1)?;
        let report = node_reports::copies(node, request.into_inner())?;
        if !report.copies.is_empty() {
            manager.propose(Command::ReportCopies(report), None).await?;
        }
        Ok(Response::new(v1::ReportReply {}))
    }

    async fn key(
        &self,
        request: Request<v1::KeyRequest>,
    ) -> Result<Response<v1::KeyReply>, Status> {
        let manager = self.manager()?;
        self.node.access.authorize_node(&authorization::caller(&request), RequiredRole::Manager)?;
        let cluster_key = manager.cluster_key.encode().as_bytes().to_vec();
        Ok(Response::new(v1::KeyReply { cluster_key }))
    }
}

/// Longest absence that a node can announce: one hour.
const MAX_AWAY_MS: u64 = 3_600_000;

/// Returns whether the state already holds everything in the update. An update without an absence also
/// cancels an announced one.
fn is_up_to_date(state: &State, refresh: &UpdateNodeInfo) -> bool {
    state.nodes.get(&refresh.node).is_some_and(|node| {
        node.info == refresh.info
            && refresh.planned_absence.is_none()
            && node.away_until.is_none()
            && refresh.address.is_none_or(|a| a == node.control_address())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Time;

    #[test]
    fn detects_new_info_and_cancelled_absences() {
        let mut state = State::default();
        let node = model::Node {
            id: NodeId(1),
            name: "one".parse().unwrap(),
            role: model::Role::Worker,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            control_port: 1,
            edge_port: 2,
            key_digest: String::new(),
            joined_at: Time(0),
            availability: Availability::Active,
            labels: std::iter::empty::<(String, String)>().collect(),
            readiness: model::Readiness::Ready,
            readiness_since: Time(0),
            flaps: 0,
            info: model::NodeInfo::default(),
            info_updated_at: Time(0),
            engine_unavailable_since: None,
            away_until: None,
        };
        let refresh = UpdateNodeInfo {
            node: NodeId(1),
            info: node.info.clone(),
            address: None,
            planned_absence: None,
        };
        assert!(!is_up_to_date(&state, &refresh), "unknown");
        state.nodes.insert(NodeId(1), node.clone());
        assert!(is_up_to_date(&state, &refresh));
        let mut other = refresh.clone();
        other.info.disk_pressure = true;
        assert!(!is_up_to_date(&state, &other));
        let away =
            UpdateNodeInfo { planned_absence: Some(Duration::from_secs(60)), ..refresh.clone() };
        assert!(!is_up_to_date(&state, &away));
        let absent = model::Node { away_until: Some(Time(9)), ..node };
        state.nodes.insert(NodeId(1), absent);
        assert!(!is_up_to_date(&state, &refresh));
    }
}
