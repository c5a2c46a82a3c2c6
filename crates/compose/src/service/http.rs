//! HTTP rules of a service, from `x-cluster.http` or from Traefik labels. Two services cannot have the same
//! host and path.

use crate::diagnostics::Location;
use crate::keys::Section;
use crate::limits::MAX_HTTP_RULES;
use crate::reader::{Fields, Reader};
use crate::resources::contents::DeclaredContents;
use crate::service::{http_tls, traefik};
use crate::yaml::scalar;
use crate::yaml::tree::{Node, Value};
use model::{HttpMatch, HttpRule, ServiceName, ServiceSpec};
use std::collections::BTreeMap;

const HOST: &str = "a host name such as `shop.example.com` or `*.example.com`";
const PATH: &str = "a path such as `/api`, without `.`, `..` or `%`";
/// Maximum length in bytes of a host name (RFC 1035 §2.3.4), of a label in it, and of a path.
const MAX_HOST_BYTES: usize = 253;
const MAX_HOST_LABEL_BYTES: usize = 63;
const MAX_PATH_BYTES: usize = 1_024;

/// Hosts and paths used by the services read so far.
#[derive(Default)]
pub(crate) struct UsedRoutes(BTreeMap<HttpMatch, ServiceName>);

/// Returns the HTTP rules of a service, whose other keys have been read into `spec`. `x-cluster.http` takes
/// precedence over Traefik labels.
pub(crate) fn read_http_rules(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    name: &ServiceName,
    spec: &ServiceSpec,
    declared: &DeclaredContents,
    used_routes: &mut UsedRoutes,
) -> Vec<HttpRule> {
    let found = match read_extension(r, fields, declared) {
        Some(found) => {
            if spec.container.engine_options.network_mode.is_some() || shares_network(spec) {
                if let Some((_, at)) = found.first() {
                    let help = "remove `network_mode`";
                    r.log.error_with_help(
                        *at,
                        "`http` needs a service with its own network address",
                        help,
                    );
                }
                return Vec::new();
            }
            found
        }
        None => used_routes.without_conflicts(traefik::read_rules(r, fields, spec), r),
    };
    let mut rules: Vec<HttpRule> = Vec::new();
    for (rule, at) in found {
        if rules.contains(&rule) || !used_routes.add(r, &rule.matches, name, at) {
            continue;
        }
        if rules.len() == MAX_HTTP_RULES {
            r.log.error(at, format!("`http`: the service has more than {MAX_HTTP_RULES} rules"));
            break;
        }
        rules.push(rule);
    }
    rules.sort();
    rules
}

/// Whether the service uses the network of another one.
pub(crate) fn shares_network(spec: &ServiceSpec) -> bool {
    spec.shares_with.iter().any(|share| share.resource == model::SharedResource::Network)
}

/// Reads `x-cluster.http`. Returns `None` if the key is absent.
fn read_extension(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    declared: &DeclaredContents,
) -> Option<Vec<(HttpRule, Location)>> {
    let extension = r.fields(fields.get("x-cluster")?, "x-cluster", Section::Cluster);
    let node = extension.get("http")?;
    let items = match &node.value {
        Value::Map(_) => std::slice::from_ref(node),
        _ => r.items(node, "http", false),
    };
    Some(items.iter().filter_map(|item| Some((read_rule(r, item, declared)?, item.at))).collect())
}

fn read_rule(r: &mut Reader<'_>, node: &Node, declared: &DeclaredContents) -> Option<HttpRule> {
    let inner = r.fields(node, "http", Section::ClusterHttp);
    if !matches!(node.value, Value::Map(_)) {
        return None;
    }
    let host = match inner.get("host") {
        Some(_) => Some(r.value(&inner, "host", parse_host)?),
        None => None,
    };
    let path = match inner.get("path") {
        Some(_) => r.value(&inner, "path", parse_path)?,
        None => "/".to_owned(),
    };
    if inner.get("port").is_none() {
        let help = "add the port on which the container listens, such as `port: 8080`";
        r.log.error_with_help(node.at, "`http` needs a `port`", help);
        return None;
    }
    let port = r.value(&inner, "port", scalar::port)?;
    let rule = HttpRule::plain(HttpMatch { host, path }, port);
    http_tls::read_tls(r, node, &inner, rule, declared)
}

/// Parses a host name. The result is in lower case and without a trailing dot.
pub(crate) fn parse_host(text: &str) -> Result<String, String> {
    let host = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let name = host.strip_prefix("*.").unwrap_or(&host);
    let label = |label: &str| {
        (1..=MAX_HOST_LABEL_BYTES).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    if !host.is_ascii() {
        return Err(format!("{HOST} (write international names in their `xn--` form)"));
    }
    if host.len() <= MAX_HOST_BYTES && name.split('.').all(label) {
        Ok(host)
    } else {
        Err(HOST.to_owned())
    }
}

/// Parses a path. The result has no trailing slash, except for `/`.
pub(crate) fn parse_path(text: &str) -> Result<String, String> {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@".contains(&b);
    let segment = |s: &str| !s.is_empty() && s != "." && s != ".." && s.bytes().all(is_allowed);
    let trimmed = text.strip_suffix('/').unwrap_or(text);
    match trimmed.strip_prefix('/') {
        None if trimmed.is_empty() && text == "/" => Ok(text.to_owned()),
        Some(rest) if trimmed.len() <= MAX_PATH_BYTES && rest.split('/').all(segment) => {
            Ok(trimmed.to_owned())
        }
        _ => Err(PATH.to_owned()),
    }
}

impl UsedRoutes {
    /// Leaves out rules from labels whose host and path are in use. Traefik accepts such labels.
    fn without_conflicts(
        &self,
        mut rules: Vec<(HttpRule, Location)>,
        r: &mut Reader<'_>,
    ) -> Vec<(HttpRule, Location)> {
        let mut ports = BTreeMap::new();
        rules.retain(|(rule, at)| {
            let is_free = !self.0.contains_key(&rule.matches)
                && *ports.entry(rule.matches.clone()).or_insert(rule.port) == rule.port;
            if !is_free {
                r.log.warn(
                    *at,
                    format!(
                        "the rule for {} has no effect: an earlier router has the same one",
                        rule.matches
                    ),
                );
            }
            is_free
        });
        rules
    }

    /// Adds the host and path of a service. Returns false and logs an error if they are in use.
    fn add(
        &mut self,
        r: &mut Reader<'_>,
        route: &HttpMatch,
        service: &ServiceName,
        at: Location,
    ) -> bool {
        match self.0.get(route) {
            Some(other) if other == service => {
                r.log.error(
                    at,
                    format!("service `{service}` has several ports for requests to {route}"),
                );
                false
            }
            Some(other) => {
                let message =
                    format!("services `{other}` and `{service}` both have a rule for {route}");
                r.log.error_with_help(at, message, "change the `host` or `path` of one of them");
                false
            }
            None => {
                self.0.insert(route.clone(), service.clone());
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_hosts_and_paths() {
        for (text, held) in [
            ("Shop.Example.COM.", "shop.example.com"),
            ("*.example.com", "*.example.com"),
            ("localhost", "localhost"),
            ("xn--bcher-kva.example", "xn--bcher-kva.example"),
        ] {
            assert_eq!(parse_host(text).as_deref(), Ok(held), "{text}");
        }
        for text in ["", "*", "*.", "a..b", "-a.b", "a b", "a/b", "a:80", "a.*.b", "bücher.example"]
        {
            assert!(parse_host(text).is_err(), "{text}");
        }
        for (text, held) in [("/", "/"), ("/api", "/api"), ("/api/", "/api"), ("/a/b.c", "/a/b.c")]
        {
            assert_eq!(parse_path(text).as_deref(), Ok(held), "{text}");
        }
        for text in ["", "api", "//", "/a//b", "/a/../b", "/.", "/a?b", "/a#b", "/a%20", "/a b"] {
            assert!(parse_path(text).is_err(), "{text}");
        }
    }
}
