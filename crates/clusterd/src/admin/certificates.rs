//! `clusterctl certs`: the ACME account, and the certificates of hosts with `tls: auto`.

use crate::admin::write::{propose, reply};
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::acme::issuer::{Registration, register};
use crate::manager_driver::acme::transport::Transport;
use crate::manager_driver::status::refusal_status;
use api::v1::{self, certificate_summary::State as Code};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use instant_acme::ExternalAccountKey;
use model::limits::{MAX_CONTENT_BYTES, MAX_REASON_BYTES};
use model::{
    AcmeAccount, CertificateCommand, Command, HostCertificate, ProjectSpec, Service, State,
    WallTime,
};
use std::time::Duration;
use tonic::Status;

/// Timeout for all requests of a registration. It is shorter than the client's timeout for a write.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(40);
/// Length of an email address (RFC 5321 §4.5.3.1).
const MAX_EMAIL_BYTES: usize = 254;
const NO_ACCOUNT: &str = "no issuer is configured; run `clusterctl certs account --email ADDRESS`";

/// Returns the account without its key.
pub(crate) fn account(state: &State) -> Option<v1::AcmeAccount> {
    state.certificates.account.as_ref().map(|account| v1::AcmeAccount {
        directory: account.directory.clone(),
        email: account.email.clone(),
        profile: account.profile.clone().unwrap_or_default(),
        url: account.url.clone(),
    })
}

/// Lists the hosts of one project, or all hosts and unused certificates if `project` is empty.
pub(crate) fn list(state: &State, project: &str, now: WallTime) -> Vec<v1::CertificateSummary> {
    let mut hosts = state.auto_tls_hosts();
    for host in state.certificates.hosts.keys() {
        hosts.entry(host).or_default();
    }
    hosts.retain(|_, users| {
        project.is_empty() || users.iter().any(|s| s.project.as_str() == project)
    });
    hosts.iter().map(|(host, services)| summary(state, host, services, now)).collect()
}

fn summary(
    state: &State,
    host: &str,
    services: &[&Service],
    now: WallTime,
) -> v1::CertificateSummary {
    let no_record = HostCertificate::default();
    let record = state.certificates.hosts.get(host).unwrap_or(&no_record);
    let is_busy = record.order.is_some() || record.failure.is_some() || record.renewal_requested;
    let has_account = state.certificates.account.is_some();
    let issued = record.issued.as_ref();
    let (code, word) = match issued {
        _ if services.is_empty() => (Code::Unused, "unused"),
        Some(issued) if issued.not_after < now => (Code::Expired, "expired"),
        Some(_) if is_busy && has_account => (Code::Renewing, "renewing"),
        Some(_) => (Code::Valid, "valid"),
        None if !has_account => (Code::NoAccount, "no account"),
        None if record.failure.is_some() => (Code::Failed, "failed"),
        None => (Code::Pending, "pending"),
    };
    let is_renewed = has_account && !services.is_empty();
    v1::CertificateSummary {
        host: host.to_owned(),
        services: services.iter().map(|service| service.full_name()).collect(),
        state: word.to_owned(),
        state_code: code.into(),
        issuer: issued.map(|issued| issued.issuer.clone()).unwrap_or_default(),
        serial: issued.map(|issued| issued.serial.clone()).unwrap_or_default(),
        expires_ms: issued.map(|issued| issued.not_after.0),
        renews_ms: issued.filter(|_| is_renewed).map(|issued| planner::renewal_time(issued).0),
        ordered: record.order.is_some(),
        renewal_requested: record.renewal_requested,
        error: record.failure.as_ref().map(|failure| failure.reason.clone()).unwrap_or_default(),
        retry_ms: planner::next_attempt_at(record).filter(|_| is_renewed).map(|at| at.0),
    }
}

/// Returns warnings for `status`: hosts that cannot get a certificate, and certificates near their expiry that cannot be
/// renewed.
pub(crate) fn warnings(state: &State, now: WallTime) -> Vec<String> {
    let warning = |(host, services): (&str, Vec<&Service>)| {
        let record = state.certificates.hosts.get(host);
        let cause = match state.certificates.account {
            Some(_) => record?.failure.as_ref()?.reason.as_str(),
            None => NO_ACCOUNT,
        };
        let Some(issued) = record.and_then(|record| record.issued.as_ref()) else {
            // A file with Traefik labels may get its certificates elsewhere.
            let mut rules = services.iter().flat_map(|service| &service.spec().http);
            let is_explicit = rules.any(|rule| {
                rule.auto_tls_host() == Some(host) && rule.auto_tls.is_some_and(|a| !a.from_label)
            });
            let is_expected = is_explicit || state.certificates.account.is_some();
            return is_expected.then(|| format!("{host} has no certificate: {cause}"));
        };
        let expiry = jiff::Timestamp::from_millisecond(issued.not_after.0).unwrap_or_default();
        let expiry = expiry.strftime("%Y-%m-%d %H:%M UTC");
        let verb = if issued.not_after < now { "expired" } else { "expires" };
        planner::expires_soon(issued, now).then(|| {
            format!("the certificate for {host} {verb} on {expiry} and cannot be renewed: {cause}")
        })
    };
    state.auto_tls_hosts().into_iter().filter_map(warning).collect()
}

/// Adapts a project's wishes for certificates to the cluster. Returns a remark if the cluster cannot fulfil them yet.
pub(crate) fn adapt_project(state: &State, project: &mut ProjectSpec) -> Option<String> {
    if project.drop_unsupported_certresolvers(state.feature_level) {
        return Some("`tls.certresolver` has no effect until all nodes are upgraded and the project is deployed again".to_owned());
    }
    let host = project.services.values().find_map(|spec| spec.auto_tls_hosts().next())?;
    let has_account = state.certificates.account.is_some();
    (!has_account).then(|| format!("cannot order a certificate for {host}: {NO_ACCOUNT}"))
}

/// Registers an account with the issuer and stores it, or removes the account.
pub(crate) async fn set_account(
    manager: &ManagerDriver,
    message: v1::SetAcmeAccountRequest,
) -> Result<v1::WriteReply, Status> {
    let command = |account| Command::Certificate(CertificateCommand::SetAccount(account));
    let state = manager.log.state();
    if let Some(refusal) = state.unsupported_by_nodes(&command(None)) {
        return Err(refusal_status(&refusal));
    }
    let current = state.certificates.account.as_ref();
    let mut account = None;
    if let Some(wanted) = &message.account {
        let registration =
            registration(wanted, &message, current).map_err(Status::invalid_argument)?;
        let registered = async {
            let transport = Transport::https(registration.trusted_roots.as_deref())?;
            register(transport, registration, current, &manager.sealer).await
        };
        // `Unavailable` would make the client repeat the request.
        let registered = tokio::time::timeout(REGISTRATION_TIMEOUT, registered)
            .await
            .map_err(|_| Status::failed_precondition("timed out waiting for the issuer"))?
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        account = Some(Box::new(registered));
    }
    let (index, outcome) = propose(manager, command(account), message.request).await?;
    Ok(reply(index, &outcome))
}

/// Validates the user's settings. No error quotes the binding's key.
fn registration(
    wanted: &v1::AcmeAccount,
    message: &v1::SetAcmeAccountRequest,
    current: Option<&AcmeAccount>,
) -> Result<Registration, &'static str> {
    let v1::AcmeAccount { directory, email, profile, url: _ } = wanted.clone();
    let uri = directory.parse::<hyper::Uri>().ok().filter(|_| directory.len() <= MAX_REASON_BYTES);
    if uri.is_none_or(|uri| uri.scheme_str() != Some("https")) {
        return Err("the directory must be a URL that begins with https://");
    }
    let is_part = |part: &str| {
        !part.is_empty() && part.bytes().all(|b| b.is_ascii_graphic() && !b"@,?".contains(&b))
    };
    let is_address = email.split_once('@').is_some_and(|(a, b)| is_part(a) && is_part(b));
    if !is_address || email.len() > MAX_EMAIL_BYTES {
        return Err("invalid email address: expected one address such as ops@example.com");
    }
    let trusted_roots = match message.trusted_roots.as_str() {
        "" => current.filter(|c| c.directory == directory).and_then(|c| c.trusted_roots.clone()),
        pem if pem.len() > MAX_CONTENT_BYTES => return Err("the CA file is too large"),
        pem if pem.contains("PRIVATE KEY") => {
            return Err("the CA file contains a private key; pass the certificate only");
        }
        pem => Some(pem.to_owned()),
    };
    let binding = match (message.eab_key_id.as_str(), message.eab_key.trim()) {
        ("", "") => None,
        ("", _) | (_, "") => return Err("External Account Binding needs a key and its ID"),
        (id, key) => {
            // Some issuers show the key in the standard alphabet, with padding.
            let key = key.trim_end_matches('=').replace('+', "-").replace('/', "_");
            let key = BASE64_URL_SAFE_NO_PAD.decode(key);
            let key = key.map_err(|_| "the key for External Account Binding is not base64url")?;
            Some(ExternalAccountKey::new(id.to_owned(), &key))
        }
    };
    let profile = Some(profile).filter(|profile| !profile.is_empty());
    Ok(Registration { directory, trusted_roots, email, profile, binding })
}

/// Asks the leader for a new certificate.
pub(crate) async fn renew(
    manager: &ManagerDriver,
    message: v1::RenewCertificateRequest,
) -> Result<v1::WriteReply, Status> {
    if message.host.len() > MAX_REASON_BYTES {
        return Err(Status::invalid_argument("the host name is too long"));
    }
    let command = Command::Certificate(CertificateCommand::Renew(message.host));
    let (index, outcome) = propose(manager, command, message.request).await?;
    Ok(reply(index, &outcome))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_rejected_before_any_request() {
        let (directory, email) = ("https://issuer.test/dir", "ops@shop.test");
        for (directory, email, roots, (id, key), error) in [
            ("", email, "", ("", ""), Some("https://")),
            ("http://issuer.test/dir", email, "", ("", ""), Some("https://")),
            (directory, "ops", "", ("", ""), Some("email")),
            (directory, "a@shop.test,b@shop.test", "", ("", ""), Some("email")),
            (directory, email, "BEGIN PRIVATE KEY", ("", ""), Some("private key")),
            (directory, email, "", ("id", ""), Some("a key and its ID")),
            (directory, email, "", ("id", "not base64"), Some("base64url")),
            (directory, email, "", ("id", "+/+/+w==\n"), None),
        ] {
            let wanted = v1::AcmeAccount {
                directory: directory.into(),
                email: email.into(),
                ..Default::default()
            };
            let message = v1::SetAcmeAccountRequest {
                trusted_roots: roots.into(),
                eab_key_id: id.into(),
                eab_key: key.into(),
                ..Default::default()
            };
            match (registration(&wanted, &message, None).err(), error) {
                (Some(found), Some(expected)) => assert!(found.contains(expected), "{found}"),
                (found, expected) => assert_eq!(found, expected, "{message:?}"),
            }
        }
    }
}
