//! Decides which certificates the leader orders, renews or deletes now.
//!
//! Certificates expire by the calendar, so these functions take the wall-clock time.

use model::limits::MAX_AUTO_TLS_HOSTS;
use model::{
    AcmeAccount, CertificateOrder, ChallengeKind, HostCertificate, IssuedCertificate,
    OrderFailureKind, RenewalInfo, State, WallTime,
};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// First and longest delay while the issuer is unavailable. The delay doubles with each failure.
const UNAVAILABLE_BACKOFF: (Duration, Duration) =
    (Duration::from_secs(5), MINUTE.saturating_mul(15));
/// The same after other failures. An attempt may fail two validations, and Let's Encrypt allows five an hour.
const REFUSED_BACKOFF: (Duration, Duration) = (MINUTE.saturating_mul(20), HOUR.saturating_mul(4));
/// Longest `Retry-After` that the cluster follows. The longest rate limits of Let's Encrypt last a week.
pub const MAX_RETRY_AFTER: Duration = HOUR.saturating_mul(7 * 24);
/// Interval between queries for renewal information, unless the issuer asks for another one.
const RENEWAL_INFO_INTERVAL: Duration = HOUR.saturating_mul(6);
/// Bounds of that interval (RFC 9773 §4.3.2).
const RENEWAL_INFO_INTERVAL_BOUNDS: (Duration, Duration) = (MINUTE, HOUR.saturating_mul(24));

/// The leader's next step for the certificate of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateAction {
    /// Place an order, and prefer this kind of challenge.
    Order(ChallengeKind),
    /// Complete the recorded order.
    Complete,
    /// Ask the issuer when to renew.
    CheckRenewalInfo,
    /// Delete the record.
    Delete,
}

/// Returns the hosts that need a step now. Open orders come first, then the certificates that expire soonest.
pub fn plan_certificates(state: &State, now: WallTime) -> Vec<(String, CertificateAction)> {
    let certificates = &state.certificates;
    if certificates.is_empty() {
        return Vec::new();
    }
    let wanted = state.auto_tls_hosts();
    let no_record = HostCertificate::default();
    let record = |host: &str| certificates.hosts.get(host).unwrap_or(&no_record);
    let expiry = |host: &str| record(host).issued.as_ref().map(|issued| issued.not_after);
    let mut actions: Vec<(&str, CertificateAction)> = Vec::new();
    if let Some(account) = &certificates.account {
        let hosts = wanted.keys().copied();
        actions.extend(hosts.filter_map(|host| Some((host, action(account, record(host), now)?))));
    }
    actions.sort_by_key(|(host, action)| (*action != CertificateAction::Complete, expiry(host)));

    let hosts = certificates.hosts.keys().map(String::as_str);
    let mut unused: Vec<&str> = hosts.filter(|host| !wanted.contains_key(host)).collect();
    unused.sort_by_key(|host| expiry(host));
    let excess = certificates.hosts.len().saturating_sub(MAX_AUTO_TLS_HOSTS);
    for (position, host) in unused.into_iter().enumerate() {
        if position < excess || expiry(host).is_none_or(|expiry| expiry <= now) {
            actions.push((host, CertificateAction::Delete));
        }
    }
    actions.into_iter().map(|(host, action)| (host.to_owned(), action)).collect()
}

fn action(
    account: &AcmeAccount,
    record: &HostCertificate,
    now: WallTime,
) -> Option<CertificateAction> {
    // A failure in the future was dated by a wrong clock. Waiting for its delay could outlast the certificate.
    let is_misdated = record.failure.as_ref().is_some_and(|failure| failure.at > now + HOUR);
    if !is_misdated && next_attempt_at(record).is_some_and(|at| now < at) {
        return None;
    }
    if record.order.is_some() {
        return Some(CertificateAction::Complete);
    }
    let Some(issued) = &record.issued else {
        return Some(CertificateAction::Order(ChallengeKind::Http01));
    };
    // A wrong clock or a wrong suggestion of the issuer must not cause one order after another.
    let minimum_age = (issued.lifetime() / 10).min(HOUR);
    let is_new = (issued.received_at..issued.received_at + minimum_age).contains(&now);
    let is_due = now >= renewal_time(issued) && !is_new;
    if is_due || record.renewal_requested || issued.directory != account.directory {
        return Some(CertificateAction::Order(issued.challenge));
    }
    let is_current = issued.renewal_info.is_some_and(|info| now < next_check_at(&info));
    (!is_current).then_some(CertificateAction::CheckRenewalInfo)
}

/// Returns when the next attempt may start; `None` unless the last one failed.
pub fn next_attempt_at(record: &HostCertificate) -> Option<WallTime> {
    let failure = record.failure.as_ref()?;
    let (first, longest) = match (failure.kind, failure.retry_after) {
        (OrderFailureKind::Unavailable, _) | (OrderFailureKind::RateLimited, Some(_)) => {
            UNAVAILABLE_BACKOFF
        }
        _ => REFUSED_BACKOFF,
    };
    let doublings = record.consecutive_failures.saturating_sub(1).min(16);
    let backoff = (first * (1 << doublings)).min(longest);
    Some(failure.at + backoff.max(failure.retry_after.unwrap_or_default()))
}

/// Returns when a certificate is renewed: after two thirds of its lifetime, or within the window that the issuer
/// suggests, but always with a sixth of its lifetime left for retries.
pub fn renewal_time(issued: &IssuedCertificate) -> WallTime {
    let Some((start, end)) = issued.renewal_info.and_then(|info| info.window) else {
        return issued.not_before + issued.lifetime() * 2 / 3;
    };
    // The issuer wants renewals spread over the window, and serial numbers are random.
    let share = issued.serial.bytes().fold(0, |sum, digit| (sum * 31 + u32::from(digit)) % 1_000);
    (start + end.since(start) / 1_000 * share).min(issued.not_before + issued.lifetime() * 5 / 6)
}

/// Returns whether less than a quarter of the certificate's lifetime is left.
pub fn expires_soon(issued: &IssuedCertificate, now: WallTime) -> bool {
    issued.not_after.since(now) < issued.lifetime() / 4
}

/// Returns the kind of challenge to try at once after the validation of `order` failed; `None` if both failed.
pub fn fallback_challenge(order: &CertificateOrder) -> Option<ChallengeKind> {
    order.first_error.is_none().then_some(match order.kind {
        ChallengeKind::Http01 => ChallengeKind::TlsAlpn01,
        ChallengeKind::TlsAlpn01 => ChallengeKind::Http01,
    })
}

fn next_check_at(info: &RenewalInfo) -> WallTime {
    let (shortest, longest) = RENEWAL_INFO_INTERVAL_BOUNDS;
    info.checked_at + info.retry_after.unwrap_or(RENEWAL_INFO_INTERVAL).clamp(shortest, longest)
}
