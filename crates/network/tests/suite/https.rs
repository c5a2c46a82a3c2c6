//! Tests of service certificates and of redirects to HTTPS.

use crate::support::*;
use crate::web::*;
use model::{AcmeChallenge, ChallengeKind, HttpMatch};
use network::{CertificatePair, PortState};
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio_rustls::TlsConnector;

#[derive(Debug)]
struct NoCertificates;

impl ResolvesServerCert for NoCertificates {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        None
    }
}

#[tokio::test]
async fn the_https_port_is_open_while_there_is_a_certificate() {
    let (target, secure) = (free_port(), free_port());
    let taken = Arc::<Mutex<Vec<Vec<CertificatePair>>>>::default();
    let takes = Arc::clone(&taken);
    let (edge, _, _folder) = edge_with(|config| {
        config.http.https.port = secure;
        config.http.certificates = Some(Arc::new(NoCertificates));
        config.http.install_certificates = Some(Arc::new(move |pairs| {
            takes.lock().unwrap().push(pairs.to_vec());
            !pairs.is_empty()
        }));
    })
    .await;
    let open = |edge: &network::Edge| {
        edge.status().http_ports.iter().any(|p| p.tls && p.state == PortState::Listening)
    };
    edge.serve(http_view(
        1,
        &[http_route("web", target, &[("shop.example", "/")], &serving(&[1]))],
    ));
    until("the other port is open", || {
        edge.status().http_ports.iter().any(|p| !p.tls && p.state == PortState::Listening)
    })
    .await;
    assert!(!edge.status().http_ports.iter().any(|p| p.tls), "there is no certificate");
    let pair = CertificatePair { chain: "chain".into(), key: "hunter2".into() };
    assert!(!format!("{pair:?}").contains("hunter2"));
    edge.set_certificates(std::slice::from_ref(&pair));
    until("it is open", || open(&edge)).await;
    edge.set_certificates(&[]);
    until("it is closed", || std::net::TcpListener::bind(("0.0.0.0", secure)).is_ok()).await;
    edge.set_certificates(std::slice::from_ref(&pair));
    until("it is open again", || open(&edge)).await;
    edge.serve(http_view(2, &[]));
    until("nobody needs it", || edge.status().http_ports.is_empty()).await;
    assert_eq!(*taken.lock().unwrap(), [vec![], vec![pair.clone()], vec![], vec![pair]]);
}

#[tokio::test]
async fn http_requests_are_redirected_to_https() {
    let target = free_port();
    let replica = HttpReplica::start(1, target);
    let secure = free_port();
    let (edge, port, _folder) = edge_with(|config| config.http.https.port = secure).await;
    let rules = [("shop.example", "/"), ("shop.example", "/plain")];
    let mut site = http_route("web", target, &rules, &serving(&[1]));
    site.https_redirects = vec![HttpMatch { host: Some("shop.example".into()), path: "/".into() }];
    edge.serve(http_view(1, &[site]));
    for (host, path, place) in [
        ("shop.example", "/", Some("/")),
        ("SHOP.example:81", "/a%20b?c=d&e=%0d%0a", Some("/a%20b?c=d&e=%0d%0a")),
        ("shop.example", "//evil.example/", Some("//evil.example/")),
        ("shop.example", "/plain/x", None),
        ("shop.example", "/.well-known/acme-challenge/token", None),
        (
            "shop.example",
            "/.well-known/acme-challenge/../x",
            Some("/.well-known/acme-challenge/../x"),
        ),
    ] {
        let (status_code, answer) = get(port, host, path).await;
        if let Some(place) = place {
            assert_eq!(status_code, 308, "{path}: {answer}");
            let line = format!("location: https://shop.example:{secure}{place}\r\n");
            assert!(answer.contains(&line), "{answer}");
        } else {
            assert_eq!(status_code, 200, "{path}: {answer}");
        }
    }
    assert_eq!(replica.requests().len(), 2);
}

#[tokio::test]
async fn a_redirect_can_depend_on_a_valid_certificate() {
    let target = free_port();
    let _replica = HttpReplica::start(1, target);
    let is_valid = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&is_valid);
    let (edge, port, _folder) = edge_with(|config| {
        let check = move |host: &str| host == "shop.example" && shared.load(Ordering::Relaxed);
        config.http.has_valid_certificate = Some(Arc::new(check));
    })
    .await;
    let mut site = http_route("web", target, &[("shop.example", "/")], &serving(&[1]));
    site.https.redirects_if_certified = site.matches.clone();
    site.https.hsts = vec![(site.matches[0].clone(), 60)];
    edge.serve(http_view(1, &[site]));
    let (status, answer) = get(port, "shop.example", "/").await;
    assert_eq!(status, 200, "{answer}");
    assert!(!answer.contains("strict-transport-security"), "not over plain HTTP: {answer}");
    is_valid.store(true, Ordering::Relaxed);
    assert_eq!(get(port, "shop.example", "/").await.0, 308);
}

#[tokio::test]
async fn the_edge_answers_its_own_challenges_and_forwards_others() {
    let target = free_port();
    let replica = HttpReplica::start(1, target);
    let (edge, port, _folder) = edge_with(|_| {}).await;
    let rules = [("shop.example", "/api"), ("other.example", "/")];
    let mut site = http_route("web", target, &rules, &serving(&[1]));
    site.https.challenges = vec![AcmeChallenge {
        host: "shop.example".into(),
        kind: ChallengeKind::Http01,
        token: "abc".into(),
        key_authorization: "abc.key".into(),
    }];
    edge.serve(http_view(1, std::slice::from_ref(&site)));
    let path = "/.well-known/acme-challenge/abc";
    let (status, answer) = get(port, "SHOP.example", path).await;
    assert!(status == 200 && answer.ends_with("\r\n\r\nabc.key"), "{answer}");
    assert_eq!(get(port, "shop.example", &format!("{path}d")).await.0, 404, "no rule matches");
    assert_eq!(get(port, "other.example", path).await.0, 200);
    assert_eq!(replica.requests().len(), 1);
    site.https.challenges.clear();
    edge.serve(http_view(2, &[site]));
    assert_eq!(get(port, "shop.example", path).await.0, 404);
}

#[tokio::test]
async fn clients_may_use_tls_12_or_13() {
    let target = free_port();
    let _replica = HttpReplica::start(1, target);
    let made = rcgen::generate_simple_self_signed(["shop.example".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
    let certificate = CertifiedKey::new(vec![made.cert.der().clone()], key);
    let secure = free_port();
    let (edge, _, _folder) = edge_with(|config| {
        config.http.https.port = secure;
        config.http.certificates = Some(Arc::new(SingleCertAndKey::from(certificate)));
    })
    .await;
    edge.serve(http_view(
        1,
        &[http_route("web", target, &[("shop.example", "/")], &serving(&[1]))],
    ));
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        let name = ServerName::try_from("shop.example").unwrap();
        let connected =
            TlsConnector::from(Arc::new(config)).connect(name, connect(secure).await).await;
        let stream = connected.unwrap_or_else(|error| panic!("{version:?}: {error}"));
        assert_eq!(stream.get_ref().1.protocol_version(), Some(version.version));
    }
}
