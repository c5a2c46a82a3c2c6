//! A write as defined by etcd's API (`etcdserverpb.KV/Put` in `rpc.proto`). Both sides answer this call, so
//! one client can measure both.

use consensus::Log;
use model::{Command, RequestId, SetNode};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::codegen::{Body, BoxFuture, Service, StdError, http};
use tonic::server::{NamedService, UnaryService};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

/// Size of a value, in bytes.
const VALUE_BYTES: usize = 256;
/// Timeout of a write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The request.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// The response. The fields that etcd sends are ignored.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PutResponse {}

/// A client with its own connection.
#[derive(Clone)]
pub(crate) struct Client {
    channel: Channel,
    key: String,
    count: u64,
}

impl Client {
    /// A client of one member. It connects with the first write.
    pub(crate) fn new(member: SocketAddr, key: &str) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{member}"));
        let endpoint = endpoint.expect("an address makes a valid URI").tcp_nodelay(true);
        let channel = endpoint.connect_timeout(Duration::from_millis(500)).connect_lazy();
        Self { channel, key: key.to_owned(), count: 0 }
    }

    /// Writes the next value and returns when it is durable.
    ///
    /// # Errors
    /// The write was rejected, or there was no response in time and its outcome is unknown.
    pub(crate) async fn put(&mut self) -> Result<(), Status> {
        self.put_with_timeout(WRITE_TIMEOUT).await
    }

    /// Like [`Client::put`], with the caller's timeout.
    ///
    /// # Errors
    /// The write was rejected, or there was no response in time and its outcome is unknown.
    pub(crate) async fn put_with_timeout(&mut self, timeout: Duration) -> Result<(), Status> {
        self.count += 1;
        let value = format!("{:0VALUE_BYTES$}", self.count).into_bytes();
        let put = PutRequest { key: self.key.clone().into_bytes(), value };
        let mut grpc = tonic::client::Grpc::new(self.channel.clone());
        let call = async {
            grpc.ready().await.map_err(|e| Status::unavailable(e.to_string()))?;
            let path = http::uri::PathAndQuery::from_static("/etcdserverpb.KV/Put");
            grpc.unary(Request::new(put), path, ProstCodec::<PutRequest, PutResponse>::default())
                .await
        };
        let timed_out = |_| Status::deadline_exceeded("write timed out");
        tokio::time::timeout(timeout, call).await.map_err(timed_out)?.map(drop)
    }
}

/// Our implementation of the call. It sets a label on a node and uses a request id, as the daemon does.
#[derive(Clone)]
pub(crate) struct Store {
    log: Log,
    next: Arc<AtomicU64>,
    high: u64,
}

impl Store {
    /// Creates the service on a member's log. `high` distinguishes the request ids of this process from
    /// others.
    pub(crate) fn new(log: Log, high: u64) -> Self {
        Self { log, next: Arc::default(), high }
    }

    async fn put(self, put: PutRequest) -> Result<Response<PutResponse>, Status> {
        let text =
            |bytes| String::from_utf8(bytes).map_err(|e| Status::invalid_argument(e.to_string()));
        let command = Command::SetNode(SetNode {
            node: consensus::FIRST_NODE,
            availability: None,
            role: None,
            labels: [(text(put.key)?, Some(text(put.value)?))].into(),
        });
        let low = self.next.fetch_add(1, Ordering::Relaxed);
        let request = RequestId { created_at: self.log.state().now, high: self.high, low };
        match self.log.propose(command, Some(request)).await {
            Ok((_, model::Outcome::Refused(refusal))) => {
                Err(Status::failed_precondition(format!("{refusal:?}")))
            }
            Ok(_) => Ok(Response::new(PutResponse {})),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }
}

impl NamedService for Store {
    const NAME: &'static str = "etcdserverpb.KV";
}

impl<B> Service<http::Request<B>> for Store
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let handler = PutHandler(self.clone());
        Box::pin(async move {
            let mut grpc =
                tonic::server::Grpc::new(ProstCodec::<PutResponse, PutRequest>::default());
            Ok(grpc.unary(handler, request).await)
        })
    }
}

struct PutHandler(Store);

impl UnaryService<PutRequest> for PutHandler {
    type Response = PutResponse;
    type Future = BoxFuture<Response<PutResponse>, Status>;

    fn call(&mut self, request: Request<PutRequest>) -> Self::Future {
        Box::pin(self.0.clone().put(request.into_inner()))
    }
}
