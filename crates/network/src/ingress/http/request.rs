//! Handles one HTTP request: finds its service, prepares it for the replica, and returns the response.

use crate::ingress::counters::{OpenGauge, increment};
use crate::ingress::http::body::{ReplicaBody, RequestBody, ResponseBody, ResponseResources};
use crate::ingress::http::challenges::CHALLENGE_PATH;
use crate::ingress::http::client_activity::ActiveRequest;
use crate::ingress::http::forward::{ForwardError, ReplicaResponse, forward};
use crate::ingress::http::headers::{self, ForwardedHeaders};
use crate::ingress::http::pool::ReplicaProtocol;
use crate::ingress::http::request_target::{RequestTarget, request_target};
use crate::ingress::http::routes::{ActiveRoute, HttpsPolicy};
use crate::ingress::http::websocket;
use crate::ingress::state::{ConnectionPermit, Ingress};
use crate::sync::Permit;
use bytes::Bytes;
use hyper::body::{Body, Incoming};
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderValue, LOCATION, RETRY_AFTER,
    STRICT_TRANSPORT_SECURITY, TRANSFER_ENCODING,
};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, PathAndQuery, Scheme};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use model::limits::HTTPS_PORT;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

/// The client's connection, as its requests see it.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) address: IpAddr,
    pub(crate) tls: bool,
    /// Held until the last request of the connection has ended.
    pub(crate) _slot: ConnectionPermit,
}

/// An error response created by the edge: status and reason.
#[derive(Clone, Copy)]
struct ErrorResponse(StatusCode, &'static str);

/// Why a request is not forwarded to a replica.
enum Rejection {
    Error(ErrorResponse),
    /// The client is redirected to HTTPS (RFC 9110 §15.4.9).
    RedirectToHttps(HeaderValue),
    /// The edge answers an ACME challenge with this text.
    Challenge(String),
}

impl From<ErrorResponse> for Rejection {
    fn from(error: ErrorResponse) -> Self {
        Self::Error(error)
    }
}

/// A request that is ready to be sent to a replica.
struct PreparedRequest {
    route: Arc<ActiveRoute>,
    request: Request<RequestBody>,
    retry_request: Option<Request<()>>,
    protocol: ReplicaProtocol,
    websocket: Option<OnUpgrade>,
    /// `max-age` of `Strict-Transport-Security` in the response.
    hsts_seconds: Option<u32>,
}

/// Handles one request. There is always a response; the edge creates one if no replica responds.
pub(crate) async fn handle_request(
    ingress: Arc<Ingress>,
    worker: usize,
    client: Arc<ClientInfo>,
    active_request: ActiveRequest,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let head = request.method() == Method::HEAD;
    let mut response = respond(ingress, worker, client, active_request, request).await;
    // A response to HEAD has no body (RFC 9110 §9.3.2), but HTTP/2 would send it.
    if head && let ResponseBody::Text(text) = response.body_mut() {
        let length = text.take().map_or(0, |text| text.len());
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
    Ok(response)
}

async fn respond(
    ingress: Arc<Ingress>,
    worker: usize,
    client: Arc<ClientInfo>,
    active_request: ActiveRequest,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let started_at = ingress.clock.elapsed();
    let id = ingress.http_routes.new_request_id();
    let connection = (client.address, client.tls);
    let origin = headers::client_of(request.headers(), connection, |address| {
        ingress.is_trusted_proxy(address)
    });
    // Each request may need its own connection to a replica, and the file descriptors suffice for this many.
    let Some(permit) = ingress.request_permit(origin.0) else {
        let full = ErrorResponse(StatusCode::SERVICE_UNAVAILABLE, "too many concurrent requests");
        return text_response(full, &id);
    };
    let prepared = match prepare_request(&ingress, origin, &id, request) {
        Ok(prepared) => prepared,
        Err(Rejection::Error(error)) => return text_response(error, &id),
        Err(Rejection::RedirectToHttps(location)) => {
            let mut response =
                text_response(ErrorResponse(StatusCode::PERMANENT_REDIRECT, "use HTTPS"), &id);
            response.headers_mut().insert(LOCATION, location);
            return response;
        }
        Err(Rejection::Challenge(answer)) => {
            return Response::new(ResponseBody::Text(Some(answer.into())));
        }
    };
    let (route, hsts_seconds) = (Arc::clone(&prepared.route), prepared.hsts_seconds);
    increment(&route.pool.counters.total);
    let response =
        send_to_replica(&ingress, worker, &client, prepared, active_request, permit, &id).await;
    let mut response = response.unwrap_or_else(|error| {
        increment(&route.request_counters.failed);
        text_response(error_response(&error), &id)
    });
    // The service's own header wins, because it may have more directives.
    if let Some(Ok(value)) = hsts_seconds.map(|s| HeaderValue::try_from(format!("max-age={s}"))) {
        response.headers_mut().entry(STRICT_TRANSPORT_SECURITY).or_insert(value);
    }
    route
        .request_counters
        .record(response.status().as_u16(), ingress.clock.elapsed().saturating_sub(started_at));
    response
}

/// Converts a client's request to the one for the replica, or rejects it.
fn prepare_request(
    ingress: &Arc<Ingress>,
    (client, tls): (IpAddr, bool),
    id: &HeaderValue,
    mut request: Request<Incoming>,
) -> Result<PreparedRequest, Rejection> {
    if [Method::CONNECT, Method::TRACE].contains(request.method()) {
        return Err(ErrorResponse(StatusCode::NOT_IMPLEMENTED, "method not supported").into());
    }
    let websocket = request.version() == Version::HTTP_11
        && request.method() == Method::GET
        && headers::wants_websocket(request.headers());
    let websocket = websocket.then(|| hyper::upgrade::on(&mut request));
    let (mut head, body) = request.into_parts();
    let target =
        request_target(&head).map_err(|error| ErrorResponse(StatusCode::BAD_REQUEST, error))?;
    check_transfer_encoding(&head)?;
    if let Some(answer) = ingress.challenges.http_answer(&target) {
        return Err(Rejection::Challenge(answer));
    }
    let route = ingress.http_routes.route(&target);
    let (route, policy) =
        route.ok_or(ErrorResponse(StatusCode::NOT_FOUND, "no service for this host and path"))?;
    if !tls && needs_redirect(ingress, policy, &target) {
        return Err(Rejection::RedirectToHttps(https_location(ingress, &target, &head)?));
    }
    let grpc = head.headers.get(CONTENT_TYPE).is_some_and(is_grpc);
    let protocol = if head.version == Version::HTTP_2 && grpc {
        ReplicaProtocol::Http2
    } else {
        ReplicaProtocol::Http1
    };
    let forwarded = ForwardedHeaders { client, tls, host: &target.authority, id };
    headers::to_request_headers(&mut head.headers, &forwarded, websocket.is_some());
    head.uri = replica_uri(&head, &target, protocol)?;
    if protocol == ReplicaProtocol::Http2 {
        head.headers.remove(HOST);
    }
    head.version =
        if protocol == ReplicaProtocol::Http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    head.extensions.clear();
    // Without this header, a GET request with a body of unknown length would be sent without its body.
    if protocol == ReplicaProtocol::Http1
        && !body.is_end_stream()
        && body.size_hint().exact().is_none()
    {
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    let retryable = body.is_end_stream() && head.method.is_idempotent();
    let retry_request = retryable.then(|| Request::from_parts(head.clone(), ()));
    let body = if body.is_end_stream() {
        RequestBody::default()
    } else {
        // A gRPC client may wait for hours before it sends more.
        let timeout =
            (protocol == ReplicaProtocol::Http1).then_some(ingress.config.http.timeouts.body);
        RequestBody::new(body, timeout, &route, ingress.clock)
    };
    Ok(PreparedRequest {
        route,
        request: Request::from_parts(head, body),
        retry_request,
        protocol,
        websocket,
        hsts_seconds: policy.hsts_seconds.filter(|_| tls),
    })
}

/// Returns whether a plain HTTP request is redirected to HTTPS.
fn needs_redirect(ingress: &Ingress, policy: HttpsPolicy, target: &RequestTarget) -> bool {
    let is_certified = || {
        let check = ingress.config.http.has_valid_certificate.as_ref();
        check.zip(target.host.as_deref()).is_some_and(|(check, host)| check(host))
    };
    (policy.redirect || policy.redirect_if_certified && is_certified())
        && !target.path.starts_with(CHALLENGE_PATH)
}

/// Returns whether a content type is gRPC, which requires HTTP/2 on the whole path. `application/grpc-web`
/// works over HTTP/1.1.
fn is_grpc(kind: &HeaderValue) -> bool {
    let rest = kind.as_bytes().strip_prefix(b"application/grpc");
    rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';' | b' ')))
}

/// Returns the HTTPS address to which a request is redirected.
fn https_location(
    ingress: &Ingress,
    target: &RequestTarget,
    head: &Parts,
) -> Result<HeaderValue, ErrorResponse> {
    let malformed = ErrorResponse(StatusCode::BAD_REQUEST, "missing host");
    let host = target.host.as_deref().ok_or(malformed)?;
    let port = match ingress.config.http.https.port {
        HTTPS_PORT => String::new(),
        port => format!(":{port}"),
    };
    let path = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
    HeaderValue::try_from(format!("https://{host}{port}{path}")).map_err(|_| malformed)
}

/// Rejects transfer codings other than `chunked`, because their bodies cannot be forwarded (RFC 9112 §6.1).
fn check_transfer_encoding(head: &Parts) -> Result<(), ErrorResponse> {
    let mut codings = head.headers.get_all(TRANSFER_ENCODING).iter();
    let plain = codings.all(|coding| coding.as_bytes().eq_ignore_ascii_case(b"chunked"));
    if plain && head.headers.get_all(TRANSFER_ENCODING).iter().count() < 2 {
        Ok(())
    } else {
        Err(ErrorResponse(StatusCode::NOT_IMPLEMENTED, "transfer encoding not supported"))
    }
}

/// Returns the request target for the replica: path and query as sent by the client, and over HTTP/2 also the
/// authority.
fn replica_uri(
    head: &Parts,
    target: &RequestTarget,
    protocol: ReplicaProtocol,
) -> Result<Uri, ErrorResponse> {
    let malformed = |_| ErrorResponse(StatusCode::BAD_REQUEST, "invalid request target");
    let mut parts = hyper::http::uri::Parts::default();
    let path = head.uri.path_and_query().cloned();
    parts.path_and_query = Some(path.unwrap_or_else(|| PathAndQuery::from_static("/")));
    if protocol == ReplicaProtocol::Http2 {
        parts.scheme = Some(Scheme::HTTP);
        let authority = Authority::try_from(target.authority.as_bytes());
        parts.authority =
            Some(authority.map_err(|_| ErrorResponse(StatusCode::BAD_REQUEST, "missing host"))?);
    }
    Uri::from_parts(parts).map_err(malformed)
}

/// Sends a request to a replica and returns its response.
async fn send_to_replica(
    ingress: &Arc<Ingress>,
    worker: usize,
    client: &Arc<ClientInfo>,
    prepared: PreparedRequest,
    active_request: ActiveRequest,
    permit: Permit<IpAddr>,
    id: &HeaderValue,
) -> Result<Response<ResponseBody>, ForwardError> {
    let PreparedRequest { route, request, retry_request, protocol, websocket, .. } = prepared;
    let open = OpenGauge::new(&route.pool.counters.open);
    let reply = forward(ingress, worker, &route, protocol, request, retry_request).await?;
    drop(open);
    let ReplicaResponse { mut response, lease, pool_key, connection } = reply;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let Some(downstream) = websocket else { return Err(ForwardError::NoResponse) };
        let upstream = hyper::upgrade::on(&mut response);
        let resources = (Arc::clone(client), lease, permit);
        let ends =
            websocket::UpgradedConnections { downstream, upstream, link_token: connection.link };
        ingress.workers[worker].handle.spawn(websocket::forward(
            Arc::clone(&route),
            ends,
            resources,
        ));
        headers::to_response_headers(response.headers_mut(), id, true);
        return Ok(response.map(|_| ResponseBody::Text(None)));
    }
    headers::to_response_headers(response.headers_mut(), id, false);
    active_request.response_written();
    let resources = ResponseResources {
        ingress: Arc::clone(ingress),
        worker,
        key: pool_key,
        connection,
        lease,
        active_request,
        request: permit,
    };
    Ok(response.map(|body| {
        ResponseBody::Replica(Box::new(ReplicaBody { body, route, resources: Some(resources) }))
    }))
}

fn error_response(error: &ForwardError) -> ErrorResponse {
    match error {
        ForwardError::Unavailable => {
            ErrorResponse(StatusCode::SERVICE_UNAVAILABLE, "no replica is available")
        }
        ForwardError::NoResponse => {
            ErrorResponse(StatusCode::BAD_GATEWAY, "the replica did not respond")
        }
        ForwardError::Timeout => {
            ErrorResponse(StatusCode::GATEWAY_TIMEOUT, "the replica did not respond in time")
        }
        ForwardError::BodyTimeout => {
            ErrorResponse(StatusCode::REQUEST_TIMEOUT, "timed out while receiving the request body")
        }
        ForwardError::BadBody => ErrorResponse(StatusCode::BAD_REQUEST, "malformed request body"),
    }
}

/// Creates a plain-text response. After a malformed request the connection is closed, because it is unclear
/// where the next request begins.
fn text_response(error: ErrorResponse, id: &HeaderValue) -> Response<ResponseBody> {
    let ErrorResponse(status, error) = error;
    let connection = Bytes::from(format!("{} {error}\n", status.as_u16()));
    let mut response = Response::new(ResponseBody::Text(Some(connection)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(headers::X_REQUEST_ID, id.clone());
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    if [StatusCode::BAD_REQUEST, StatusCode::REQUEST_TIMEOUT, StatusCode::NOT_IMPLEMENTED]
        .contains(&status)
    {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
