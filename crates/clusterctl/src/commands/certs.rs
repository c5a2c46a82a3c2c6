//! `certs` with `account`, `ls` and `renew`: certificates that the cluster obtains from an ACME issuer.

use crate::args::{AcmeAccount, Certs};
use crate::clock;
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::table::Table;
use crate::output::{json, lists, text};
use api::v1::certificate_summary::State;
use api::v1::{
    self, CertificateSummary, CertificatesReply, RenewCertificateRequest, SetAcmeAccountRequest,
};
use model::limits::MAX_CONTENT_BYTES;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const ACCOUNT_HINT: &str = "register with `clusterctl certs account --email ADDRESS`";
/// Default of `--timeout` for `renew`.
const RENEW_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn run(session: &Session, args: Certs) -> Result<(), Failure> {
    match args {
        Certs::Account(args) => account(session, args).await,
        Certs::Ls => list(session).await,
        Certs::Renew { host, detach } => {
            renew(session, &host.trim_end_matches('.').to_ascii_lowercase(), detach).await
        }
    }
}

async fn read(session: &Session, project: &str) -> Result<CertificatesReply, Failure> {
    let request = session.read_request(project);
    retry::read(&session.connection, async |mut c| c.certificates(request.clone()).await).await
}

async fn account(session: &Session, args: AcmeAccount) -> Result<(), Failure> {
    let mut request = SetAcmeAccountRequest {
        trusted_roots: read_file(args.ca_file.as_deref())?,
        eab_key_id: args.eab_key_id.unwrap_or_default(),
        eab_key: read_file(args.eab_key_file.as_deref())?,
        ..SetAcmeAccountRequest::default()
    };
    if args.email.is_none() && !args.remove {
        return show_account(session).await;
    }
    let stamp = session.write_stamp().await?;
    if let Some(email) = args.email {
        let current = read(session, "").await?.account;
        let directory = args.directory.or_else(|| Some(current.as_ref()?.directory.clone()));
        let directory = directory.unwrap_or_else(|| LETS_ENCRYPT.to_owned());
        let current_profile = current.filter(|c| c.directory == directory).map(|c| c.profile);
        let profile = args.acme_profile.or(current_profile).unwrap_or_default();
        request.account = Some(v1::AcmeAccount { directory, email, profile, url: String::new() });
    }
    let reply = retry::write(&session.connection, stamp, async |mut client, id| {
        let request = SetAcmeAccountRequest { request: Some(id), ..request.clone() };
        client.set_acme_account(request).await
    })
    .await?;
    if args.remove {
        return session
            .output
            .print_either(|| "account removed\n".into(), || json::written(&reply));
    }
    show_account(session).await
}

/// Reads a file, or standard input for `-`. Returns an empty text for `None`.
fn read_file(path: Option<&Path>) -> Result<String, Failure> {
    let Some(path) = path else { return Ok(String::new()) };
    let limited = |from: &mut dyn Read| io::read_to_string(from.take(MAX_CONTENT_BYTES as u64 + 1));
    let text = if path == Path::new("-") {
        limited(&mut io::stdin().lock())
    } else {
        File::open(path).and_then(|mut file| limited(&mut file))
    };
    let text = text.map_err(|error| Failure::file("read", path, &error))?;
    if text.is_empty() {
        return Err(Failure::error(format!("{} is empty", path.display())));
    }
    Ok(text)
}

async fn show_account(session: &Session) -> Result<(), Failure> {
    let reply = read(session, "").await?;
    session.output.warn_if_stale(reply.read.as_ref());
    let missing = || Failure::error("no certificate issuer is configured").hint(ACCOUNT_HINT);
    let v1::AcmeAccount { directory, email, profile, url } = reply.account.ok_or_else(missing)?;
    let lines = || {
        let profile = if profile.is_empty() { "the issuer's default" } else { &profile };
        text::escape_lines(&format!(
            "Directory  {directory}\nEmail      {email}\nProfile    {profile}\nAccount    {url}\n"
        ))
    };
    let json = || json!({"directory": directory, "email": email, "profile": profile, "url": url});
    session.output.print_either(lines, json)
}

async fn list(session: &Session) -> Result<(), Failure> {
    let reply = read(session, session.global.project.as_deref().unwrap_or_default()).await?;
    session.output.warn_if_stale(reply.read.as_ref());
    if reply.account.is_none() && !reply.certificates.is_empty() {
        session.output.warn(&format!("no certificate issuer is configured; {ACCOUNT_HINT}"));
    }
    session.output.print_either(
        || table(&reply.certificates, clock::wall_ms()),
        || json::list(&reply.certificates, to_json),
    )
}

fn table(certificates: &[CertificateSummary], now_ms: i64) -> String {
    let relative = |time_ms: i64| match u64::try_from(time_ms.saturating_sub(now_ms)) {
        Ok(left) => format!("in {}", text::age(Duration::from_millis(left))),
        Err(_) => lists::ago(time_ms, now_ms),
    };
    let mut table =
        Table::new(&["HOST", "STATE", "ISSUER", "EXPIRES", "NEXT ORDER", "SERVICES", "LAST ERROR"]);
    for c in certificates {
        let next = c.retry_ms.or(c.renews_ms.filter(|_| c.state_code() == State::Valid));
        table.row([
            c.host.clone(),
            c.state.clone(),
            c.issuer.clone(),
            c.expires_ms.map(relative).unwrap_or_default(),
            next.map(|at| relative(at.max(now_ms))).unwrap_or_default(),
            c.services.join(", "),
            c.error.clone(),
        ]);
    }
    table.render()
}

fn to_json(c: &CertificateSummary) -> Value {
    json!({
        "host": c.host, "services": c.services, "state": c.state, "issuer": c.issuer,
        "serial": c.serial, "expires_ms": c.expires_ms, "renews_ms": c.renews_ms,
        "ordered": c.ordered, "error": c.error, "retry_ms": c.retry_ms,
    })
}

async fn renew(session: &Session, host: &str, detach: bool) -> Result<(), Failure> {
    let stamp = session.write_stamp().await?;
    let written = retry::write(&session.connection, stamp, async |mut client, id| {
        let request = RenewCertificateRequest { request: Some(id), host: host.to_owned() };
        client.renew_certificate(request).await
    })
    .await?;
    if detach {
        let message = || text::escape_lines(&format!("renewal of {host} requested\n"));
        return session.output.print_either(message, || json::written(&written));
    }
    let (started, timeout) = (clock::now(), session.global.timeout.unwrap_or(RENEW_TIMEOUT));
    let keeps_trying = "the cluster keeps trying; see `clusterctl certs ls`";
    while started.elapsed() < timeout {
        let reply = read(session, "").await?;
        if reply.read.is_some_and(|read| read.index >= written.index) {
            let found = reply.certificates.into_iter().find(|c| c.host == host);
            let found = found.filter(|c| c.state_code() != State::Unused);
            let Some(found) = found.filter(|_| reply.account.is_some()) else {
                return Err(Failure::error(format!(
                    "the account or the rule for {host} was removed"
                )));
            };
            if !found.renewal_requested {
                let message = format!("certificate for {host} issued by {}\n", found.issuer);
                return session
                    .output
                    .print_either(|| text::escape_lines(&message), || to_json(&found));
            }
            if found.retry_ms.is_some() {
                let message = format!("failed to obtain a certificate for {host}: {}", found.error);
                return Err(Failure::error(message).hint(keeps_trying));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let message = format!("timed out after {} waiting for the issuer", text::duration(timeout));
    Err(Failure::error(message).hint(keeps_trying))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_the_next_order_and_the_last_error() {
        const DAY_MS: i64 = 86_400_000;
        let valid = CertificateSummary {
            host: "a.test".into(),
            state: "valid".into(),
            state_code: State::Valid.into(),
            issuer: "E7".into(),
            expires_ms: Some(90 * DAY_MS),
            renews_ms: Some(60 * DAY_MS),
            services: vec!["shop/web".into()],
            ..CertificateSummary::default()
        };
        let expired = CertificateSummary {
            state: "expired".into(),
            state_code: State::Expired.into(),
            expires_ms: Some(-3 * DAY_MS),
            retry_ms: Some(120_000),
            error: "refused".into(),
            ..valid.clone()
        };
        let expected = "\
HOST     STATE     ISSUER   EXPIRES   NEXT ORDER   SERVICES   LAST ERROR
a.test   valid     E7       in 90d    in 60d       shop/web
a.test   expired   E7       3d ago    in 2m        shop/web   refused
";
        assert_eq!(table(&[valid, expired], 0), expected);
    }
}
