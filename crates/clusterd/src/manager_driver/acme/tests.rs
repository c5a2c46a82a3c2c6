//! Tests against a scripted issuer in the same process. The end-to-end tests use a real ACME server.

use super::error::IssuerError;
use super::issuer::{Issuer, Registration, certificate_id, open_key, register};
use super::order;
use super::transport::{IssuerRequest, Transport, parse_retry_after};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http_body_util::BodyExt;
use hyper::Response;
use identity::{ClusterKey, Sealer};
use model::OrderFailureKind::{RateLimited, Refused, Unavailable, ValidationFailed};
use model::{
    AcmeAccount, CertificateOrder, ChallengeKind, IssuedCertificate, RenewalInfo, WallTime,
};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const BASE: &str = "https://issuer.test";
const HOST: &str = "shop.test";

/// The expected path, and the status, `Retry-After` and body of the response. Status 0 is a refused connection.
type Exchange = (String, u16, Option<u32>, String);

/// Serves the directory and nonces. Every other request must be the next one of the script.
#[derive(Clone, Default)]
struct Script {
    exchanges: Arc<Mutex<VecDeque<Exchange>>>,
    payloads: Arc<Mutex<Vec<Value>>>,
}

impl Script {
    fn reply(&self, path: &str, status: u16, retry_after: Option<u32>, body: &dyn ToString) {
        let exchange = (path.to_owned(), status, retry_after, body.to_string());
        self.exchanges.lock().unwrap().push_back(exchange);
    }

    fn ok(&self, path: &str, body: &dyn ToString) {
        self.reply(path, 200, None, body);
    }

    fn last_payload(&self, field: &str) -> Option<Value> {
        self.payloads.lock().unwrap().iter().rev().find_map(|payload| payload.get(field).cloned())
    }

    fn transport(&self) -> Transport {
        let script = self.clone();
        Transport::new(Arc::new(move |request| Box::pin(script.clone().respond(request))))
    }

    async fn respond(self, request: IssuerRequest) -> anyhow::Result<Response<bytes::Bytes>> {
        let path = request.uri().path().to_owned();
        let body = request.into_body().collect().await?.to_bytes();
        let signed: Value = serde_json::from_slice(&body).unwrap_or_default();
        let payload = BASE64_URL_SAFE_NO_PAD.decode(signed["payload"].as_str().unwrap_or(""))?;
        self.payloads.lock().unwrap().extend(serde_json::from_slice(&payload).ok());
        let directory = json!({
            "newNonce": format!("{BASE}/nonce"), "newAccount": format!("{BASE}/account"),
            "newOrder": format!("{BASE}/new"), "renewalInfo": format!("{BASE}/renewal"),
            "meta": {"profiles": {"shortlived": ""}},
        });
        let (expected, status, retry_after, body) = match path.as_str() {
            "/dir" | "/nonce" => (path.clone(), 200, None, directory.to_string()),
            _ => self.exchanges.lock().unwrap().pop_front().expect(&path),
        };
        assert_eq!(path, expected);
        anyhow::ensure!(status != 0, "connection refused");
        let mut response = Response::builder().status(status).header("replay-nonce", "nonce");
        if let Some(seconds) = retry_after {
            response = response.header("retry-after", seconds);
        }
        Ok(response.header("location", format!("{BASE}{path}/1")).body(body.into())?)
    }
}

struct Fixture {
    script: Script,
    sealer: Sealer,
    account: AcmeAccount,
}

fn registration(profile: &str) -> Registration {
    Registration {
        directory: format!("{BASE}/dir"),
        trusted_roots: None,
        email: "ops@shop.test".into(),
        profile: Some(profile.into()),
        binding: None,
    }
}

fn problem(kind: &str, detail: &str) -> Value {
    json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail})
}

fn order_in(status: &str) -> Value {
    json!({
        "status": status, "authorizations": [format!("{BASE}/authz")],
        "finalize": format!("{BASE}/finalize"), "certificate": format!("{BASE}/chain"),
    })
}

fn authorization(status: &str, error: &Value) -> Value {
    let challenge = |kind| {
        let url = format!("{BASE}/{kind}");
        json!({"type": kind, "url": url, "token": "abc", "status": status, "error": error})
    };
    json!({
        "identifier": {"type": "dns", "value": HOST}, "status": "pending",
        "challenges": [challenge("tls-alpn-01"), challenge("http-01")],
    })
}

impl Fixture {
    async fn new() -> Self {
        let (script, sealer) = (Script::default(), Sealer::new(&ClusterKey::generate()));
        script.reply("/account", 201, None, &"{}");
        let account = register(script.transport(), registration("shortlived"), None, &sealer).await;
        Self { script, sealer, account: account.unwrap() }
    }

    async fn issuer(&self) -> Issuer<'_> {
        Issuer::connect(self.script.transport(), &self.account, &self.sealer).await.unwrap()
    }

    fn expect_order(&self) {
        self.script.reply("/new", 201, None, &order_in("pending"));
        self.script.ok("/authz", &authorization("pending", &Value::Null));
    }

    async fn place(&self, current: Option<&IssuedCertificate>) -> CertificateOrder {
        self.expect_order();
        order::place(&self.issuer().await, HOST, ChallengeKind::Http01, current).await.unwrap()
    }

    async fn complete(&self, order: &CertificateOrder) -> Result<IssuedCertificate, IssuerError> {
        order::complete(&self.issuer().await, HOST, order, async {}).await
    }

    fn chain(&self, host: &str, order: &CertificateOrder) -> String {
        let key = open_key(&self.sealer, &order.key).unwrap();
        let key = rcgen::KeyPair::from_pem(std::str::from_utf8(key.as_ref()).unwrap()).unwrap();
        let mut params = rcgen::CertificateParams::new([host.to_owned()]).unwrap();
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(vec![0x87, 0x65, 0x43, 0x21].into());
        params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![0xff; 3]);
        params.self_signed(&key).unwrap().pem()
    }

    async fn download(&self, host: &str) -> Result<IssuedCertificate, IssuerError> {
        let order = self.place(None).await;
        self.script.ok("/new/1", &order_in("valid"));
        self.script.ok("/chain", &self.chain(host, &order));
        self.complete(&order).await
    }
}

#[tokio::test(start_paused = true)]
async fn an_order_passes_every_state_and_waits_as_the_issuer_asks() {
    let fixture = Fixture::new().await;
    let (script, order) = (&fixture.script, fixture.place(None).await);
    assert_eq!(script.last_payload("profile"), Some(json!("shortlived")));
    assert!(!String::from_utf8_lossy(&order.key.content.bytes.0).contains("PRIVATE KEY"));
    let pending = authorization("pending", &Value::Null);
    script.ok("/new/1", &order_in("pending"));
    script.ok("/authz", &pending);
    script.ok("/http-01", &pending["challenges"][1]);
    script.ok("/new/1", &order_in("ready"));
    script.reply("/finalize", 200, Some(30), &order_in("processing"));
    script.ok("/new/1", &order_in("valid"));
    script.ok("/chain", &fixture.chain(HOST, &order));
    let waited = tokio::time::sleep(Duration::from_secs(30));
    let issued = fixture.complete(&order).await.unwrap();
    assert!(futures::FutureExt::now_or_never(waited).is_some());
    assert_eq!((issued.serial.as_str(), issued.key), ("0087654321", order.key));
}

#[tokio::test(start_paused = true)]
async fn a_validation_in_progress_is_not_started_again_and_a_slow_order_stays_open() {
    let fixture = Fixture::new().await;
    let order = fixture.place(None).await;
    fixture.script.ok("/new/1", &order_in("pending"));
    fixture.script.ok("/authz", &authorization("processing", &Value::Null));
    fixture.script.reply("/new/1", 200, Some(3_600), &order_in("pending"));
    let error = fixture.complete(&order).await.unwrap_err();
    assert_eq!((error.kind, error.retry_after), (Unavailable, Some(Duration::from_secs(3_600))));
}

#[tokio::test]
async fn failures_of_the_issuer_are_classified_and_explained() {
    let fixture = Fixture::new().await;
    let text = |kind, detail| problem(kind, detail).to_string();
    for (status, retry_after, body, kind, reason) in [
        (
            0,
            None,
            String::new(),
            Unavailable,
            "cannot reach the issuer at issuer.test: connection refused",
        ),
        (
            503,
            Some(60),
            "<html>".into(),
            Unavailable,
            "the issuer is unavailable: HTTP status 503 Service Unavailable",
        ),
        (
            429,
            Some(7),
            text("rateLimited", "5 a\nweek"),
            RateLimited,
            "the issuer's rate limit is reached: 5 a week (rateLimited)",
        ),
        (
            400,
            None,
            text("rejectedIdentifier", "no"),
            Refused,
            "the issuer refused the request: no (rejectedIdentifier)",
        ),
        (
            404,
            None,
            "<html>".into(),
            Refused,
            "the issuer did not answer as an ACME server: HTTP status 404 Not Found",
        ),
    ] {
        fixture.script.reply("/new", status, retry_after, &body);
        let error = order::place(&fixture.issuer().await, HOST, ChallengeKind::Http01, None).await;
        let retry_after = retry_after.map(|seconds| Duration::from_secs(seconds.into()));
        assert_eq!(error, Err(IssuerError { kind, reason: reason.into(), retry_after }));
    }
    let error = fixture.download("other.test").await.unwrap_err();
    assert!(error.reason.contains("it is not for shop.test"), "{error}");
    assert_eq!(
        IssuerError::refused(&"é".repeat(9_999)).reason.len(),
        model::limits::MAX_REASON_BYTES
    );
}

#[tokio::test]
async fn a_failed_validation_falls_back_once_and_reports_both_errors() {
    let fixture = Fixture::new().await;
    let fail = async |order: &CertificateOrder, port: &str| {
        fixture.script.ok("/new/1", &order_in("invalid"));
        for _ in 0..2 {
            fixture.script.ok("/authz", &authorization("invalid", &problem("connection", port)));
        }
        fixture.complete(order).await.unwrap_err()
    };
    let (issuer, first) = (fixture.issuer().await, fixture.place(None).await);
    let error = fail(&first, "port 80").await;
    fixture.expect_order();
    let second = order::fall_back(&issuer, HOST, &first, None, error).await.unwrap();
    assert_eq!(second.challenge.as_ref().map(|c| c.kind), Some(ChallengeKind::TlsAlpn01));
    let error = fail(&second, "port 443").await;
    let error = order::fall_back(&issuer, HOST, &second, None, error).await.unwrap_err();
    let reason = "HTTP-01 validation failed: port 80 (connection); TLS-ALPN-01 validation failed: port 443 (connection)";
    assert_eq!((error.kind, error.reason.as_str()), (ValidationFailed, reason));
}

#[tokio::test]
async fn renewal_information_is_read_and_the_next_order_names_the_certificate() {
    let fixture = Fixture::new().await;
    let mut issued = fixture.download(HOST).await.unwrap();
    let id = "____.AIdlQyE";
    assert_eq!(certificate_id(&issued).unwrap().to_string(), id);
    let window = |start, end| json!({"suggestedWindow": {"start": start, "end": end}});
    let (early, late) = ("1970-01-01T00:00:01Z", "1970-01-01T00:00:02Z");
    fixture.script.ok(&format!("/renewal/{id}"), &window(late, early));
    fixture.issuer().await.renewal_info(&issued).await.unwrap_err();
    fixture.script.reply(&format!("/renewal/{id}"), 200, Some(600), &window(early, late));
    let info: RenewalInfo = fixture.issuer().await.renewal_info(&issued).await.unwrap();
    assert_eq!(info.window, Some((WallTime(1_000), WallTime(2_000))));
    assert_eq!(info.retry_after, Some(Duration::from_secs(600)));
    issued.renewal_info = Some(info);
    fixture.script.reply("/new", 409, None, &problem("alreadyReplaced", ""));
    fixture.place(Some(&issued)).await;
    assert_eq!(fixture.script.last_payload("replaces"), Some(json!(id)));
}

#[tokio::test]
async fn an_account_is_kept_while_the_issuer_knows_it() {
    let Fixture { script, sealer, account } = Fixture::new().await;
    let again = async |profile| {
        register(script.transport(), registration(profile), Some(&account), &sealer).await
    };
    script.ok("/account/1", &json!({"status": "valid"}));
    assert_eq!(again("shortlived").await.as_ref(), Ok(&account));
    script.ok("/account/1", &json!({"status": "valid"}));
    let reason = "the issuer has no profile `long`; it offers: shortlived";
    assert_eq!(again("long").await.unwrap_err().reason, reason);
    script.reply("/account/1", 400, None, &problem("accountDoesNotExist", ""));
    script.reply("/account", 201, None, &"{}");
    assert_ne!(again("shortlived").await.unwrap().key, account.key);
}

#[test]
fn retry_after_is_a_number_or_a_date() {
    for (text, seconds) in [
        ("120", Some(120)),
        ("Thu, 01 Jan 1970 00:01:00 GMT", Some(50)),
        ("Thu, 01 Jan 1970 00:00:01 GMT", Some(0)),
        ("99999999999", Some(planner::MAX_RETRY_AFTER.as_secs())),
        ("soon", None),
    ] {
        let expected = seconds.map(Duration::from_secs);
        assert_eq!(parse_retry_after(text, WallTime(10_000)), expected, "{text}");
    }
}
