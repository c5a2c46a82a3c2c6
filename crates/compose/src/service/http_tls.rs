//! `tls` of an HTTP rule: a certificate from secrets or from the cluster's issuer, the redirect, and HSTS.

use crate::keys::Section;
use crate::reader::{Fields, Reader};
use crate::resources::contents::{DeclaredContents, secret_reference};
use crate::yaml::tree::{Node, Value};
use model::{AutoTls, HttpRule, HttpTls};
use std::net::IpAddr;

/// Key of a rule in a canonical document that stands for Traefik's `tls.certresolver`, with the value `redirect` or
/// `no-redirect`. Daemons of older releases skip keys that begin with `x-`, and deploy the rule without it.
pub(crate) const CERTRESOLVER_KEY: &str = "x-certresolver";
/// `max-age` for `hsts: true`: one year.
const DEFAULT_HSTS_SECONDS: u32 = 365 * 24 * 3_600;
const SECRETS_HELP: &str = "write `tls: {certificate: NAME, key: NAME}` with names from `secrets`";

/// Adds the TLS settings to a rule that was read from `node`. Returns `None` after an error.
pub(crate) fn read_tls(
    r: &mut Reader<'_>,
    node: &Node,
    fields: &Fields<'_>,
    mut rule: HttpRule,
    declared: &DeclaredContents,
) -> Option<HttpRule> {
    let Some(tls) = fields.get("tls") else {
        let is_possible = obstacle(rule.matches.host.as_deref()).is_none();
        rule.auto_tls = certresolver(node).filter(|_| is_possible);
        return Some(rule);
    };
    if tls.scalar().is_some() {
        r.scalar(tls, "tls", |text| match text {
            "auto" => Ok(()),
            _ => Err("`auto` or a map such as `{certificate: NAME, key: NAME}`".to_owned()),
        })?;
        rule.auto_tls = Some(AutoTls { redirect: true, from_label: false });
    } else {
        read_map(r, tls, &mut rule, declared)?;
    }
    let Some(host) = rule.matches.host.as_deref() else {
        let help = "add the `host` of the certificate";
        r.log.error_with_help(node.at, "`http`: `tls` needs a `host`", help);
        return None;
    };
    if let Some(reason) = rule.auto_tls.and(obstacle(Some(host))) {
        let message = format!("`tls: auto` is not possible for `{host}`: {reason}");
        let help = format!("add a rule for each host name, or {SECRETS_HELP}");
        r.log.error_with_help(tls.at, message, help);
        return None;
    }
    Some(rule)
}

/// Returns why the cluster cannot obtain a certificate for the host of a rule.
pub(crate) fn obstacle(host: Option<&str>) -> Option<&'static str> {
    match host {
        None => Some("the rule has no host"),
        Some(host) if host.starts_with("*.") => Some(
            "a wildcard certificate needs the DNS-01 challenge, which the cluster does not support",
        ),
        Some(host) if host.parse::<IpAddr>().is_ok() => {
            Some("the cluster obtains certificates for host names only")
        }
        Some(_) => None,
    }
}

fn certresolver(rule: &Node) -> Option<AutoTls> {
    let Value::Map(entries) = &rule.value else { return None };
    let entry = entries.iter().find(|entry| entry.key == CERTRESOLVER_KEY)?;
    Some(AutoTls { redirect: entry.node.scalar() == Some("redirect"), from_label: true })
}

fn read_map(
    r: &mut Reader<'_>,
    node: &Node,
    rule: &mut HttpRule,
    declared: &DeclaredContents,
) -> Option<()> {
    let inner = r.fields(node, "tls", Section::ClusterHttpTls);
    if !matches!(node.value, Value::Map(_)) {
        return None;
    }
    let redirect = r.boolean(&inner, "redirect");
    rule.hsts_seconds = r.value(&inner, "hsts", parse_hsts).flatten();
    if r.boolean(&inner, "auto") == Some(true) {
        if let Some(at) = inner.at("certificate").or(inner.at("key")) {
            let help = "remove `auto`, or `certificate` and `key`";
            r.log.error_with_help(at, "`tls` has both `auto` and a certificate of its own", help);
            return None;
        }
        rule.auto_tls = Some(AutoTls { redirect: redirect.unwrap_or(true), from_label: false });
        return Some(());
    }
    let secret = |r: &mut Reader<'_>, key: &str| {
        if inner.get(key).is_none() {
            let help = format!("{SECRETS_HELP}, or `tls: {{auto: true}}`");
            r.log.error_with_help(node.at, format!("`tls` needs a `{key}`"), help);
            return None;
        }
        let name = r.text(&inner, key)?;
        secret_reference(r, &name, inner.at(key).unwrap_or(node.at), declared)
    };
    let (certificate, key) = (secret(r, "certificate"), secret(r, "key"));
    let redirect = redirect.unwrap_or(false);
    rule.tls = Some(HttpTls { certificate: certificate?, key: key?, redirect });
    Some(())
}

/// Parses `max-age` in seconds. 0 is a value of its own: it tells browsers to forget the host.
fn parse_hsts(text: &str) -> Result<Option<u32>, String> {
    match text {
        "true" => Ok(Some(DEFAULT_HSTS_SECONDS)),
        "false" => Ok(None),
        _ => {
            text.parse().map(Some).map_err(|_| "`true`, `false` or a number of seconds".to_owned())
        }
    }
}
