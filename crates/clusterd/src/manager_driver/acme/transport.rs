//! HTTPS to the issuer, with a timeout and a size limit. It remembers the status and `Retry-After` of the last response,
//! which the ACME library does not pass on.

use crate::clock;
use crate::manager_driver::acme::error::{IssuerError, describe, problem_type};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::header::RETRY_AFTER;
use hyper::{Request, Response, StatusCode};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use model::{OrderFailureKind, WallTime};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Timeout of one request, including its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Size of a response's body. The largest one is a certificate chain.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;

pub(super) type IssuerRequest = Request<BodyWrapper<Bytes>>;
type SendRequest =
    dyn Fn(IssuerRequest) -> BoxFuture<'static, anyhow::Result<Response<Bytes>>> + Send + Sync;

/// A client for one sequence of requests.
#[derive(Clone)]
pub(crate) struct Transport {
    send: Arc<SendRequest>,
    last_response: Arc<Mutex<Option<LastResponse>>>,
}

/// The head of the response to the last request.
#[derive(Clone, Copy)]
struct LastResponse {
    status: StatusCode,
    retry_after: Option<Duration>,
}

impl Transport {
    /// Creates a client that trusts the roots in `trusted_roots` (PEM), or else those of the system.
    pub(crate) fn https(trusted_roots: Option<&str>) -> Result<Self, IssuerError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = HttpsConnectorBuilder::new();
        let builder = match trusted_roots {
            None => builder.with_provider_and_native_roots(provider).map_err(|error| {
                IssuerError::unavailable(&format!(
                    "cannot load the system's root certificates: {error}; install `ca-certificates` on the managers"
                ))
            })?,
            Some(pem) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(
                    CertificateDer::pem_slice_iter(pem.as_bytes()).flatten(),
                );
                if roots.is_empty() {
                    return Err(IssuerError::refused("the CA file contains no certificate in PEM"));
                }
                let config = ClientConfig::builder_with_provider(provider)
                    .with_safe_default_protocol_versions()
                    .expect("ring supports the default versions");
                builder.with_tls_config(config.with_root_certificates(roots).with_no_client_auth())
            }
        };
        let connector = builder.https_only().enable_http1().build();
        let client = Client::builder(TokioExecutor::new()).build(connector);
        Ok(Self::new(Arc::new(move |request| {
            let response = client.request(request);
            Box::pin(async move {
                let (head, body) = response.await?.into_parts();
                let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
                Ok(Response::from_parts(head, body.map_err(|e| anyhow::anyhow!(e))?.to_bytes()))
            })
        })))
    }

    pub(super) fn new(send: Arc<SendRequest>) -> Self {
        Self { send, last_response: Arc::default() }
    }

    /// Returns `None` if the last request got no response.
    fn last_response(&self) -> Option<LastResponse> {
        *self.last_response.lock().expect("no panic while held")
    }

    /// Returns the `Retry-After` of the last response.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        self.last_response()?.retry_after
    }

    /// Classifies the error of the last request.
    pub(super) fn explain(&self, error: &Error) -> IssuerError {
        let Some(LastResponse { status, retry_after }) = self.last_response() else {
            return IssuerError::unavailable(&format!("cannot reach the issuer at {error}"));
        };
        let (kind, detail) = match error {
            Error::Api(problem) => (problem_type(problem), describe(problem)),
            _ if status.is_success() => ("", format!("invalid response: {error}")),
            _ => ("", format!("HTTP status {status}")),
        };
        let error = if kind == "rateLimited" || status == StatusCode::TOO_MANY_REQUESTS {
            let reason = format!("the issuer's rate limit is reached: {detail}");
            IssuerError::new(OrderFailureKind::RateLimited, &reason)
        } else if kind == "badNonce" || status.is_server_error() {
            IssuerError::unavailable(&format!("the issuer is unavailable: {detail}"))
        } else if kind.is_empty() {
            IssuerError::refused(&format!("the issuer did not answer as an ACME server: {detail}"))
        } else {
            IssuerError::refused(&format!("the issuer refused the request: {detail}"))
        };
        IssuerError { retry_after, ..error }
    }

    pub(super) async fn send(&self, request: IssuerRequest) -> Result<Response<Bytes>, Error> {
        *self.last_response.lock().expect("no panic while held") = None;
        let issuer = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let response = tokio::time::timeout(REQUEST_TIMEOUT, (self.send)(request)).await;
        let failed = |cause: String| Error::Other(format!("{issuer}: {cause}").into());
        let response = response
            .map_err(|_| failed(format!("timed out after {} s", REQUEST_TIMEOUT.as_secs())))?
            .map_err(|error| failed(error.root_cause().to_string()))?;
        let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let retry_after = retry_after.and_then(|text| parse_retry_after(text, clock::wall_time()));
        *self.last_response.lock().expect("no panic while held") =
            Some(LastResponse { status: response.status(), retry_after });
        Ok(response)
    }
}

impl HttpClient for Transport {
    fn request(&self, request: IssuerRequest) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let transport = self.clone();
        Box::pin(async move {
            let (parts, body) = transport.send(request).await?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

/// Parses a number of seconds or a date (RFC 9110 §10.2.3).
pub(super) fn parse_retry_after(text: &str, now: WallTime) -> Option<Duration> {
    let date = || jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok();
    let delay = match text.trim().parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => WallTime(date()?.as_millisecond()).since(now),
    };
    Some(delay.min(planner::MAX_RETRY_AFTER))
}
