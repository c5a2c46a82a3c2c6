//! The Raft gRPC service on the control port.

use crate::node::NodeContext;
use consensus::RaftService;
use std::convert::Infallible;
use std::sync::Arc;
use std::task;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

/// Forwards calls to the Raft service while this node is a manager, and returns an error otherwise.
#[derive(Clone)]
pub(crate) struct RaftGateway {
    pub(crate) node: Arc<NodeContext>,
}

impl NamedService for RaftGateway {
    const NAME: &'static str = RaftService::NAME;
}

impl Service<http::Request<Body>> for RaftGateway {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> task::Poll<Result<(), Infallible>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.node.manager() {
            Ok(manager) => manager.raft.clone().call(request),
            Err(_) => Box::pin(async {
                Ok(Status::unavailable("this node is not a manager").into_http())
            }),
        }
    }
}
