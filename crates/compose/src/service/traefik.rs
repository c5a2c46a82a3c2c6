//! HTTP rules from Traefik labels: `traefik.http.routers.*.rule` with `Host` and `PathPrefix`,
//! `traefik.http.routers.*.tls.certresolver`, and `traefik.http.services.*.loadbalancer.server.port`.
//!
//! A router with anything else that restricts access, such as middlewares, is ignored with a warning.
//! Applying only a part of its settings could expose a service that the rest was meant to protect.

use crate::diagnostics::key_report::KeyStatus;
use crate::diagnostics::{Location, sanitize};
use crate::limits::{MAX_HTTP_RULES, MAX_RULE_DEPTH};
use crate::reader::{Fields, Reader};
use crate::service::{http, http_tls};
use crate::yaml::scalar;
use crate::yaml::tree::{Node, Value};
use model::{AutoTls, HttpMatch, HttpRule, Protocol, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

const ROUTERS: &str = "traefik.http.routers.";
const SERVICES: &str = "traefik.http.services.";
const PORT: &str = ".loadbalancer.server.port";
const PREFIX_NOTE: &str = "prefixes match whole path segments: `/api` does not match `/apis`";
const ENTRY_POINT_NOTE: &str = "requests arrive on the shared HTTP ports of every node";
const PRIORITY_NOTE: &str = "the longest matching host takes precedence, then the longest path";
const OWN_PROXY_NOTE: &str =
    "left to the project's own proxy, because the project publishes port 80 or 443";
const TLS_NOTE: &str = "TLS is used if the node has a certificate for the host";
const RESOLVER_NOTE: &str = "the certificate comes from the issuer of `clusterctl certs account`";

/// Labels with their values and locations.
pub(crate) type Labels = BTreeMap<String, (String, Location)>;

/// Returns the rules from the labels of a service.
pub(crate) fn read_rules(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    spec: &ServiceSpec,
) -> Vec<(HttpRule, Location)> {
    let labels = labels_with_prefix(r, fields, spec, "traefik.");
    let disabled =
        labels.get("traefik.enable").is_some_and(|(v, _)| v.eq_ignore_ascii_case("false"));
    // A canonical document contains the rules under `x-cluster.http`.
    if disabled || r.options.deployer.is_none() {
        return Vec::new();
    }
    let mut all_rules = Vec::new();
    for (label, (rule, at)) in &labels {
        let Some(router) = label.strip_prefix(ROUTERS).and_then(|l| l.strip_suffix(".rule")) else {
            continue;
        };
        if r.has_own_proxy {
            let path = format!("{}.labels.{label}", r.section_path);
            r.log.record_key(*at, path, KeyStatus::Harmless, OWN_PROXY_NOTE, "");
            continue;
        }
        match read_router(&labels, fields, spec, router, rule) {
            Ok(mut rules) => {
                let is_whole_host = rules.iter().all(|rule| rule.matches.path == "/");
                let (status, explanation) = if is_whole_host {
                    (KeyStatus::Honoured, "")
                } else {
                    (KeyStatus::Emulated, PREFIX_NOTE)
                };
                let path = format!("{}.labels.{label}", r.section_path);
                r.log.record_key(*at, path, status, explanation, "");
                read_certresolver(r, &labels, router, &mut rules);
                report_unused_labels(r, &labels, router);
                all_rules.extend(rules.into_iter().map(|rule| (rule, *at)));
            }
            Err(reason) => r.report_no_effect(*at, &format!("labels.{label}"), &reason),
        }
    }
    merge_routers(&mut all_rules);
    all_rules
}

/// Asks for certificates if the router has a certificate resolver. A host that cannot get one keeps its rule.
fn read_certresolver(r: &mut Reader<'_>, labels: &Labels, router: &str, rules: &mut [HttpRule]) {
    let name = format!("{ROUTERS}{router}.tls.certresolver");
    let found = labels.iter().find(|(label, _)| label.eq_ignore_ascii_case(&name));
    let Some((label, (_, at))) = found.filter(|(_, (resolver, _))| !resolver.is_empty()) else {
        return;
    };
    let mut problem = None;
    for rule in rules {
        match http_tls::obstacle(rule.matches.host.as_deref()) {
            None => rule.auto_tls = Some(AutoTls { redirect: true, from_label: true }),
            Some(reason) => {
                problem = Some(format!("no certificate for {}: {reason}", rule.matches));
            }
        }
    }
    let key = format!("labels.{label}");
    match problem {
        None => r.report_emulated(*at, &key, RESOLVER_NOTE),
        Some(problem) => r.report_no_effect(*at, &key, &problem),
    }
}

/// Traefik needs one router for HTTPS and one for plain HTTP. If a service has both for the same requests, they
/// become equal rules that serve both protocols without a redirect.
fn merge_routers(rules: &mut [(HttpRule, Location)]) {
    let matches = |with_resolver: bool| -> BTreeSet<HttpMatch> {
        let rules = rules.iter().filter(|(rule, _)| rule.auto_tls.is_some() == with_resolver);
        rules.map(|(rule, _)| rule.matches.clone()).collect()
    };
    let both = &matches(true) & &matches(false);
    for (rule, _) in rules.iter_mut().filter(|(rule, _)| both.contains(&rule.matches)) {
        rule.auto_tls = Some(AutoTls { redirect: false, from_label: true });
    }
}

/// Whether any label defines a router.
pub(crate) fn has_routers<'l>(mut labels: impl Iterator<Item = &'l String>) -> bool {
    labels.any(|label| label.starts_with(ROUTERS))
}

/// Returns the rules of a router, or the reason why it is ignored.
fn read_router(
    labels: &Labels,
    fields: &Fields<'_>,
    spec: &ServiceSpec,
    router: &str,
    rule: &str,
) -> Result<Vec<HttpRule>, String> {
    if spec.container.engine_options.network_mode.is_some() || http::shares_network(spec) {
        return Err("the service does not have its own network address".to_owned());
    }
    if labels.contains_key(&format!("{ROUTERS}{router}.middlewares")) {
        return Err(
            "middlewares are not supported, and the service might need their protection".into()
        );
    }
    let entry_points = format!("{ROUTERS}{router}.entrypoints");
    let entry_points = labels.iter().find(|(label, _)| label.eq_ignore_ascii_case(&entry_points));
    if entry_points.is_some_and(|(_, (all, _))| !all.split(',').all(is_shared)) {
        return Err("its entry points are not supported; only the shared HTTP ports are".into());
    }
    let matches = parse_rule(rule)?;
    let port = router_port(labels, fields, spec, router)?;
    Ok(matches.into_iter().map(|matches| HttpRule::plain(matches, port)).collect())
}

/// Whether an entry point is one of the shared HTTP ports, by its usual name.
fn is_shared(entry_point: &str) -> bool {
    ["web", "websecure", "http", "https"].contains(&entry_point.trim())
}

/// Reports the labels of a router that have no effect.
fn report_unused_labels(r: &mut Reader<'_>, labels: &Labels, router: &str) {
    for (label, (_, at)) in labels {
        let Some(rest) = label.strip_prefix(ROUTERS).and_then(|l| l.strip_prefix(router)) else {
            continue;
        };
        let reason = match rest.strip_prefix('.') {
            Some(entry_points) if entry_points.eq_ignore_ascii_case("entrypoints") => {
                ENTRY_POINT_NOTE
            }
            Some("priority") => PRIORITY_NOTE,
            Some(resolver) if resolver.eq_ignore_ascii_case("tls.certresolver") => continue,
            Some(tls) if tls == "tls" || tls.starts_with("tls.") => TLS_NOTE,
            _ => continue,
        };
        let path = format!("{}.labels.{label}", r.section_path);
        r.log.record_key(*at, path, KeyStatus::Harmless, reason, "");
    }
}

/// Returns the labels that start with `prefix`, with their locations. Labels under `deploy` take precedence over
/// those of the containers.
pub(crate) fn labels_with_prefix(
    r: &Reader<'_>,
    fields: &Fields<'_>,
    spec: &ServiceSpec,
    prefix: &str,
) -> Labels {
    let mut locations = BTreeMap::new();
    if let Some(node) = fields.get("labels") {
        add_locations(node, &mut locations);
    }
    if let Some(Value::Map(entries)) = fields.get("deploy").map(|n| &n.value)
        && let Some(entry) = entries.iter().find(|e| e.key == "labels")
    {
        add_locations(&entry.node, &mut locations);
    }
    let all = spec.container.labels.iter().chain(&r.current_service.labels);
    all.filter(|(label, _)| label.starts_with(prefix))
        .map(|(label, value)| {
            let at = locations.get(label.as_str()).copied().unwrap_or(fields.at);
            (label.clone(), (value.clone(), at))
        })
        .collect()
}

fn add_locations<'n>(node: &'n Node, locations: &mut BTreeMap<&'n str, Location>) {
    match &node.value {
        Value::Map(entries) => locations.extend(entries.iter().map(|e| (e.key.as_str(), e.at))),
        Value::List(items) => locations.extend(items.iter().filter_map(|item| {
            let text = item.scalar()?;
            Some((text.split_once('=').map_or(text, |(key, _)| key), item.at))
        })),
        _ => {}
    }
}

/// Returns the port for a router's requests: the port of the service that the router names, or of the only
/// service, or else the only port that the container exposes or publishes.
fn router_port(
    labels: &Labels,
    fields: &Fields<'_>,
    spec: &ServiceSpec,
    router: &str,
) -> Result<u16, String> {
    let ports: BTreeMap<&str, &str> = labels
        .iter()
        .filter_map(|(label, (value, _))| {
            let name = label.strip_prefix(SERVICES)?.strip_suffix(PORT)?;
            Some((name, value.as_str()))
        })
        .collect();
    let named = labels.get(&format!("{ROUTERS}{router}.service")).map(|(name, _)| name.as_str());
    let named = named.map(|name| name.strip_suffix("@docker").unwrap_or(name));
    if let Some(name) = named.filter(|name| name.contains('@')) {
        return Err(format!("its service `{}` is not supported", sanitize(name)));
    }
    let value = match named {
        Some(name) => ports.get(name).copied(),
        None if ports.len() == 1 => ports.values().next().copied(),
        None => ports.get(router).copied(),
    };
    if let Some(value) = value {
        let invalid =
            |reason| format!("`{SERVICES}*{PORT}`: expected {reason}, found `{}`", sanitize(value));
        return scalar::port(value).map_err(invalid);
    }
    let exposed = fields.get("expose").map(|node| match &node.value {
        Value::List(items) => items.iter().filter_map(Node::scalar).collect(),
        _ => Vec::new(),
    });
    let exposed = exposed.unwrap_or_default().into_iter();
    let exposed = exposed.filter_map(|text| scalar::port(text.trim_end_matches("/tcp")).ok());
    let exposed: BTreeSet<u16> = exposed.collect();
    let published = spec.ports.iter().filter(|p| p.protocol == Protocol::Tcp).map(|p| p.target);
    let published: BTreeSet<u16> = published.collect();
    let single = [exposed, published].into_iter().find(|ports| ports.len() == 1);
    single.and_then(|ports| ports.first().copied()).ok_or_else(|| {
        format!("the container's port is unknown; add the label `{SERVICES}NAME{PORT}`")
    })
}

/// Parses a rule into alternatives of host and path.
fn parse_rule(rule: &str) -> Result<Vec<HttpMatch>, String> {
    let mut parser = Parser { rest: rule.trim(), depth: 0 };
    let rules = parser.parse_alternatives()?;
    if !parser.rest.is_empty() {
        return Err(format!("unexpected `{}` at the end of the rule", sanitize(parser.rest)));
    }
    let is_whole_host = |part: Conditions| HttpMatch {
        host: part.host,
        path: part.path.unwrap_or_else(|| "/".to_owned()),
    };
    Ok(rules.into_iter().map(is_whole_host).collect())
}

/// Conditions that a request must meet together.
#[derive(Clone, Default)]
struct Conditions {
    host: Option<String>,
    path: Option<String>,
}

impl Conditions {
    fn and(&self, other: &Self) -> Result<Self, String> {
        let both = |a: &Option<String>, b: &Option<String>, what: &str| match (a, b) {
            (Some(a), Some(b)) if a != b => Err(format!("the rule requires two {what} at once")),
            (a, b) => Ok(a.clone().or_else(|| b.clone())),
        };
        Ok(Self {
            host: both(&self.host, &other.host, "hosts")?,
            path: both(&self.path, &other.path, "paths")?,
        })
    }
}

struct Parser<'t> {
    rest: &'t str,
    depth: usize,
}

impl<'t> Parser<'t> {
    fn eat(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start();
        let eaten = rest.strip_prefix(token);
        self.rest = eaten.unwrap_or(rest).trim_start();
        eaten.is_some()
    }

    fn parse_alternatives(&mut self) -> Result<Vec<Conditions>, String> {
        let mut parts = self.parse_conjunction()?;
        while self.eat("||") {
            parts.extend(self.parse_conjunction()?);
            check_rule_count(&parts)?;
        }
        Ok(parts)
    }

    fn parse_conjunction(&mut self) -> Result<Vec<Conditions>, String> {
        let mut parts = self.parse_matcher()?;
        while self.eat("&&") {
            let more = self.parse_matcher()?;
            let mut both = Vec::new();
            for (a, b) in parts.iter().flat_map(|a| more.iter().map(move |b| (a, b))) {
                both.push(a.and(b)?);
            }
            check_rule_count(&both)?;
            parts = both;
        }
        Ok(parts)
    }

    /// Parses a matcher such as ``Host(`a.example`)``, or a rule in parentheses.
    fn parse_matcher(&mut self) -> Result<Vec<Conditions>, String> {
        if self.eat("(") {
            self.depth += 1;
            if self.depth > MAX_RULE_DEPTH {
                return Err("the rule has too many nested parentheses".to_owned());
            }
            let inside = self.parse_alternatives()?;
            self.depth -= 1;
            return if self.eat(")") { Ok(inside) } else { Err("missing `)`".to_owned()) };
        }
        let end = self.rest.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        let part = |text: &str| match name {
            "Host" => Ok(Conditions { host: Some(http::parse_host(text)?), path: None }),
            "PathPrefix" => Ok(Conditions { host: None, path: Some(http::parse_path(text)?) }),
            "" => {
                Err("only `Host`, `PathPrefix`, `&&`, `||` and parentheses are supported"
                    .to_owned())
            }
            other => {
                Err(format!("`{}` is not supported, only `Host` and `PathPrefix`", sanitize(other)))
            }
        };
        part("localhost").or_else(|reason| part("/").map_err(|_| reason))?;
        let values = self.parse_arguments()?;
        let read = |text: &&str| {
            part(text).map_err(|reason| {
                format!("`{name}`: expected {reason}, found `{}`", sanitize(text))
            })
        };
        values.iter().map(read).collect()
    }

    /// Parses the arguments of a matcher, in any kind of quotes.
    fn parse_arguments(&mut self) -> Result<Vec<&'t str>, String> {
        let malformed = || "invalid matcher; write it like Host(`shop.example.com`)".to_owned();
        if !self.eat("(") {
            return Err(malformed());
        }
        let mut values = Vec::new();
        loop {
            let quote = self.rest.chars().next().filter(|c| ['`', '"', '\''].contains(c));
            let quote = quote.ok_or_else(malformed)?;
            let (value, rest) = self.rest[1..].split_once(quote).ok_or_else(malformed)?;
            values.push(value.trim());
            self.rest = rest;
            if self.eat(")") {
                return Ok(values);
            }
            if !self.eat(",") {
                return Err(malformed());
            }
        }
    }
}

fn check_rule_count(parts: &[Conditions]) -> Result<(), String> {
    if parts.len() > MAX_HTTP_RULES {
        return Err(format!(
            "the rule has more than {MAX_HTTP_RULES} combinations of host and path"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_rules(rule: &str) -> Result<Vec<String>, String> {
        parse_rule(rule).map(|rules| rules.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn parses_hosts_and_path_prefixes() {
        for (rule, want) in [
            ("Host(`Shop.example.com`)", &["shop.example.com/"][..]),
            ("Host(`a.b`, \"c.d\")", &["a.b/", "c.d/"]),
            ("Host(`a.b`) || Host(`c.d`)", &["a.b/", "c.d/"]),
            ("PathPrefix(`/api/`)", &["*/api"]),
            ("Host(`a.b`)&&PathPrefix(`/x`, `/y`)", &["a.b/x", "a.b/y"]),
            ("(Host(`a.b`) || Host(`c.d`)) && PathPrefix('/x')", &["a.b/x", "c.d/x"]),
        ] {
            assert_eq!(
                read_rules(rule).as_deref(),
                Ok(&want.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>()[..]),
                "{rule}"
            );
        }
    }

    #[test]
    fn explains_unsupported_rules() {
        for (rule, reason) in [
            ("", "only `Host`"),
            ("HostRegexp(`.*`)", "`HostRegexp` is not supported"),
            ("Host(`a.b`) && Headers(`x`, `y`)", "`Headers` is not supported"),
            ("!Host(`a.b`)", "only `Host`"),
            ("Host(`a.b`) && Host(`c.d`)", "two hosts"),
            ("Host(`a.b`", "invalid matcher"),
            ("Host(a.b)", "invalid matcher"),
            ("Host()", "invalid matcher"),
            ("(Host(`a.b`)", "missing `)`"),
            ("Host(`a.b`) x", "unexpected `x`"),
            ("Host(`a b`)", "expected a host name"),
            ("PathPrefix(`x`)", "expected a path"),
        ] {
            let ports = read_rules(rule).expect_err(rule);
            assert!(ports.contains(reason), "{rule}: {ports}");
        }
        let deep = format!("{}Host(`a.b`){}", "(".repeat(1_000), ")".repeat(1_000));
        assert!(read_rules(&deep).expect_err("too deep").contains("nested"));
        let wide = vec!["Host(`a.b`)"; 1_000].join("||");
        assert!(read_rules(&wide).expect_err("too wide").contains("more than"));
    }
}
