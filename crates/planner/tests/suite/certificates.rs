//! When certificates are ordered, renewed and deleted, and what the state and the views hold meanwhile.

use crate::test_cluster::{TestCluster, secs, spec};
use model::ChallengeKind::{Http01, TlsAlpn01};
use model::OrderFailureKind::{RateLimited, Refused, Unavailable, ValidationFailed};
use model::*;
use planner::CertificateAction::{self, CheckRenewalInfo, Complete, Delete, Order};
use planner::{expires_soon, plan_certificates, renewal_time};

const HOST: &str = "shop.test";
const DAY: u64 = 86_400;

fn at(seconds: u64) -> WallTime {
    WallTime(0) + secs(seconds)
}

fn content(version: &str) -> VersionedContent {
    let content = Content { bytes: Bytes(version.as_bytes().into()), size: 1 };
    VersionedContent { version: version.into(), content }
}

fn issued(days: u64) -> IssuedCertificate {
    IssuedCertificate {
        chain: content("chain"),
        key: content("key"),
        directory: "first".into(),
        issuer: "E7".into(),
        serial: "04c1".into(),
        not_before: at(0),
        not_after: at(days * DAY),
        received_at: at(0),
        challenge: TlsAlpn01,
        renewal_info: None,
    }
}

fn ordered() -> CertificateStep {
    let (token, key_authorization) = ("token".into(), "token.key".into());
    let challenge = AcmeChallenge { host: HOST.into(), kind: Http01, token, key_authorization };
    CertificateStep::Ordered(CertificateOrder {
        url: "order".into(),
        key: content("key"),
        kind: Http01,
        challenge: Some(challenge),
        first_error: None,
    })
}

fn failed(kind: OrderFailureKind, retry_after: Option<u64>) -> CertificateStep {
    let retry_after = retry_after.map(secs);
    CertificateStep::Failed(OrderFailure { kind, reason: "why".into(), at: at(0), retry_after })
}

fn web() -> ServiceSpec {
    let rule = HttpRule::plain(HttpMatch { host: Some(HOST.into()), path: "/".into() }, 80);
    let auto_tls = Some(AutoTls { redirect: true, from_label: true });
    ServiceSpec { http: vec![HttpRule { auto_tls, ..rule }], ..spec(1) }
}

impl TestCluster {
    fn with_issuer() -> Self {
        let mut cluster = Self::new(1);
        cluster.deploy("web", web());
        assert_eq!(cluster.next_step(0), None, "no issuer is contacted without an account");
        cluster.set_issuer("first");
        cluster
    }

    fn set_issuer(&mut self, directory: &str) {
        let account = AcmeAccount {
            directory: directory.into(),
            trusted_roots: None,
            email: "ops@shop.test".into(),
            profile: None,
            url: "account".into(),
            key: content("account"),
        };
        self.apply(Command::Certificate(CertificateCommand::SetAccount(Some(Box::new(account)))));
    }

    fn record_from(&mut self, seen_index: u64, step: CertificateStep) -> Outcome {
        let (host, step) = (HOST.into(), Box::new(step));
        self.apply(Command::Certificate(CertificateCommand::Record { host, seen_index, step }))
    }

    fn record_step(&mut self, step: CertificateStep) {
        assert_eq!(self.record_from(self.state.index, step), Outcome::Done);
    }

    fn renew(&mut self, host: &str) -> Outcome {
        self.apply(Command::Certificate(CertificateCommand::Renew(host.into())))
    }

    fn next_step(&self, seconds: u64) -> Option<CertificateAction> {
        plan_certificates(&self.state, at(seconds)).pop().map(|(_, action)| action)
    }

    fn http_route(&self) -> HttpRoute {
        self.state.view_for(self.node(1), &self.state.cluster_view()).http_routes[0].clone()
    }
}

#[test]
fn edges_get_the_challenge_during_an_order_and_the_certificate_after_it() {
    let mut cluster = TestCluster::with_issuer();
    assert_eq!(cluster.next_step(0), Some(Order(Http01)));
    cluster.record_step(ordered());
    assert_eq!(cluster.next_step(0), Some(Complete));
    let (route, ids) = (cluster.http_route(), issued(90).ids());
    assert_eq!((route.https.challenges.len(), route.https.redirects_if_certified.len()), (1, 0));
    assert_eq!(cluster.state.content_for(cluster.node(1), &ids.key), None, "not issued yet");

    cluster.record_step(CertificateStep::Issued(issued(90)));
    let route = cluster.http_route();
    assert_eq!(route.certificates, std::slice::from_ref(&ids));
    assert_eq!(
        (route.https.challenges, route.https.redirects_if_certified),
        (vec![], route.matches)
    );
    assert_eq!(route.https_redirects, [], "older edges would redirect without a certificate");
    assert!(cluster.state.content_for(cluster.node(1), &ids.key).is_some());
    assert_eq!(cluster.state.content_for(NodeId(999), &ids.key), None, "not a member");
    let account_key = ContentId { version: "account".into(), ..ids.key };
    assert_eq!(cluster.state.content_for(cluster.node(1), &account_key), None);
}

#[test]
fn a_certificate_is_renewed_after_two_thirds_of_its_lifetime() {
    for days in [6, 45, 90] {
        let mut cluster = TestCluster::with_issuer();
        cluster.record_step(CertificateStep::Issued(issued(days)));
        let due = days * DAY * 2 / 3;
        assert_eq!(cluster.next_step(due - 1), Some(CheckRenewalInfo));
        assert_eq!(cluster.next_step(due), Some(Order(TlsAlpn01)), "the challenge that worked");
        let warns = |seconds| expires_soon(&issued(days), at(seconds));
        assert_eq!((warns(days * DAY * 3 / 4), warns(days * DAY * 3 / 4 + 1)), (false, true));
    }
}

#[test]
fn the_issuers_window_moves_the_renewal_within_bounds() {
    let info = |start: u64, end: u64| RenewalInfo {
        window: Some((at(start * DAY), at(end * DAY))),
        checked_at: at(0),
        retry_after: Some(secs(600)),
    };
    let time = |info| renewal_time(&IssuedCertificate { renewal_info: Some(info), ..issued(90) });
    assert!((at(30 * DAY)..at(32 * DAY)).contains(&time(info(30, 32))));
    assert_eq!(time(info(89, 95)), at(75 * DAY));

    let mut cluster = TestCluster::with_issuer();
    cluster.record_step(CertificateStep::Issued(issued(90)));
    cluster.record_step(CertificateStep::RenewalInfoChecked(info(0, 0)));
    assert_eq!(cluster.next_step(599), None, "a new certificate is not renewed at once");
    assert_eq!(cluster.next_step(600), Some(CheckRenewalInfo));
    assert_eq!(cluster.next_step(3_600), Some(Order(TlsAlpn01)));
}

#[test]
fn failures_delay_the_next_attempt_and_cause_one_event() {
    for (kind, retry_after, count, delay, next) in [
        (Unavailable, None, 1, 5, Complete),
        (Unavailable, None, 3, 20, Complete),
        (Unavailable, None, 99, 900, Complete),
        (RateLimited, Some(DAY), 1, DAY, Complete),
        (RateLimited, None, 1, 1_200, Complete),
        (Refused, None, 99, 4 * 3_600, Order(Http01)),
        (ValidationFailed, None, 2, 2_400, Order(Http01)),
    ] {
        let mut cluster = TestCluster::with_issuer();
        cluster.record_step(ordered());
        let events = cluster.state.events.len();
        (0..count).for_each(|_| cluster.record_step(failed(kind, retry_after)));
        let steps = (cluster.next_step(delay - 1), cluster.next_step(delay));
        assert_eq!(steps, (None, Some(next)), "{kind:?} {count}");
        assert_eq!(cluster.state.events.len(), events + 1);
        let corrected_clock = WallTime(-7_200_000);
        assert_eq!(plan_certificates(&cluster.state, corrected_clock), [(HOST.to_owned(), next)]);
    }
}

#[test]
fn a_user_can_skip_the_clusters_delay_but_not_the_issuers() {
    let mut cluster = TestCluster::with_issuer();
    let refusal = |refusal| Outcome::Refused(Refusal::Certificate(refusal));
    assert_eq!(cluster.renew("x"), refusal(CertificateRefusal::HostNotFound("x".into())));
    cluster.record_step(CertificateStep::Issued(issued(90)));
    cluster.record_step(failed(Refused, None));
    assert_eq!(cluster.renew(HOST), Outcome::Done);
    assert_eq!(cluster.next_step(0), Some(Order(TlsAlpn01)));
    cluster.record_step(failed(RateLimited, Some(60)));
    cluster.wall = at(20);
    let (host, reason) = (HOST.into(), "why".into());
    let later = CertificateRefusal::RetryLater { host, seconds: 40, reason };
    assert_eq!(cluster.renew(HOST), refusal(later));
    cluster.apply(Command::Certificate(CertificateCommand::SetAccount(None)));
    assert_eq!(cluster.renew(HOST), refusal(CertificateRefusal::NoAccount));
}

#[test]
fn steps_of_a_former_leader_or_account_are_dropped() {
    let dropped = Outcome::Planned { applied: 0, dropped: 1 };
    let mut cluster = TestCluster::with_issuer();
    let seen = cluster.state.index;
    cluster.record_step(CertificateStep::Issued(issued(90)));
    assert_eq!(cluster.record_from(seen, ordered()), dropped);
    cluster.record_step(ordered());
    let seen = cluster.state.index;
    cluster.set_issuer("second");
    assert_eq!(cluster.record_from(seen, failed(Refused, None)), dropped);
    assert_eq!(
        cluster.next_step(0),
        Some(Order(TlsAlpn01)),
        "the new issuer replaces the certificate"
    );
    assert_eq!(cluster.http_route().certificates.len(), 1, "which stays in use until then");
}

#[test]
fn an_unused_certificate_is_kept_until_it_expires() {
    let mut cluster = TestCluster::with_issuer();
    cluster.record_step(CertificateStep::Issued(issued(90)));
    cluster.deploy("web", spec(1));
    assert_eq!((cluster.next_step(89 * DAY), cluster.next_step(90 * DAY)), (None, Some(Delete)));
    cluster.record_step(CertificateStep::Deleted);
    assert!(cluster.state.certificates.hosts.is_empty());
}
