//! Request and response headers: hop-by-hop headers are removed (RFC 9110 §7.6.1), and headers that describe
//! the client are set by the edge alone.

use hyper::HeaderMap;
use hyper::header::{
    CONNECTION, COOKIE, EXPECT, FORWARDED, HOST, HeaderName, HeaderValue, PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use std::net::{IpAddr, SocketAddr};

/// Part of an upgrade to HTTP/2 (RFC 7540 §3.2.1), which the edge does not support.
const HTTP2_SETTINGS: HeaderName = HeaderName::from_static("http2-settings");
const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
const PROXY_CONNECTION: HeaderName = HeaderName::from_static("proxy-connection");
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Read by some programs instead of `X-Forwarded-For`.
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
/// Identifies a request in the logs of all programs that handle it.
pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

const HOP_BY_HOP: [HeaderName; 8] = [
    CONNECTION,
    KEEP_ALIVE,
    PROXY_CONNECTION,
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// Facts about a request that the replica cannot see itself.
#[derive(Debug)]
pub(crate) struct ForwardedHeaders<'a> {
    /// The client's address.
    pub(crate) client: IpAddr,
    /// The request arrived over TLS.
    pub(crate) tls: bool,
    /// The requested host.
    pub(crate) host: &'a HeaderValue,
    /// The request ID.
    pub(crate) id: &'a HeaderValue,
}

/// Returns the client's address and whether it used TLS, according to trusted proxies: the last address in
/// `X-Forwarded-For` that is not a trusted proxy itself, and the last value of `X-Forwarded-Proto`. What they
/// do not say is taken from `connection`.
pub(crate) fn client_of(
    headers: &HeaderMap,
    connection: (IpAddr, bool),
    is_trusted: impl Fn(IpAddr) -> bool,
) -> (IpAddr, bool) {
    if !is_trusted(connection.0) {
        return connection;
    }
    let words = |name: HeaderName| {
        let values = headers.get_all(name).iter().rev().map(|v| v.to_str().unwrap_or_default());
        values.flat_map(|value| value.rsplit(',')).map(str::trim)
    };
    let mut client = connection.0;
    for address in words(X_FORWARDED_FOR).map_while(address) {
        client = address;
        if !is_trusted(client) {
            break;
        }
    }
    let tls = words(X_FORWARDED_PROTO)
        .next()
        .map_or(connection.1, |proto| proto.eq_ignore_ascii_case("https"));
    (client, tls)
}

/// Parses an address with or without a port.
fn address(text: &str) -> Option<IpAddr> {
    let in_brackets = || text.strip_prefix('[')?.strip_suffix(']')?.parse().ok();
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    text.parse().ok().or_else(with_port).or_else(in_brackets)
}

/// Converts a client's request headers to those for the replica. `websocket` keeps the upgrade to a WebSocket.
/// `Via` is not added, because common servers disable compression when they see it.
pub(crate) fn to_request_headers(
    headers: &mut HeaderMap,
    forwarded: &ForwardedHeaders<'_>,
    websocket: bool,
) {
    let trailers = headers.get_all(TE).iter().any(|te| contains_token(te, "trailers"));
    remove_hop_by_hop(headers);
    headers.remove(EXPECT);
    headers.remove(FORWARDED);
    headers.remove(TRAILER);
    headers.remove(HTTP2_SETTINGS);
    let untrusted: Vec<HeaderName> = headers
        .keys()
        .filter(|name| is_client_header(name) || is_disguised_framing_header(name))
        .cloned()
        .collect();
    for name in untrusted {
        headers.remove(name);
    }
    if trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if websocket {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    }
    join_cookies(headers);
    headers.insert(HOST, forwarded.host.clone());
    if !forwarded.host.is_empty() {
        headers.insert(X_FORWARDED_HOST, forwarded.host.clone());
    }
    let client = forwarded.client.to_canonical().to_string();
    if let Ok(client) = HeaderValue::from_str(&client) {
        headers.insert(X_REAL_IP, client.clone());
        headers.insert(X_FORWARDED_FOR, client);
    }
    let proto = if forwarded.tls { "https" } else { "http" };
    headers.insert(X_FORWARDED_PROTO, HeaderValue::from_static(proto));
    headers.insert(X_REQUEST_ID, forwarded.id.clone());
}

/// Joins cookies that HTTP/2 clients may send in separate fields. Many programs read only the first field (RFC
/// 9113 §8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    let cookies: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(all) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, all);
    }
}

/// Converts a replica's response headers to those for the client.
pub(crate) fn to_response_headers(headers: &mut HeaderMap, id: &HeaderValue, websocket: bool) {
    remove_hop_by_hop(headers);
    if websocket {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    }
    headers.insert(X_REQUEST_ID, id.clone());
}

/// Returns whether a request asks for a WebSocket (RFC 6455 §4.1). No other upgrade is forwarded: requests
/// after an upgrade to HTTP/2 would bypass the router.
pub(crate) fn wants_websocket(headers: &HeaderMap) -> bool {
    headers.get_all(CONNECTION).iter().any(|value| contains_token(value, "upgrade"))
        && headers
            .get(UPGRADE)
            .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in named.iter().chain(&HOP_BY_HOP) {
        headers.remove(name);
    }
}

/// Returns whether a header contains facts that only the edge may state. Many programs treat `_` like `-`, so
/// both are recognised.
fn is_client_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    is_prefix(name, "x-forwarded-") || is_same(name, "x-real-ip") || is_same(name, "x-request-id")
}

/// Returns whether programs that treat `_` like `-` would read a header as one that determines the length of
/// the request.
fn is_disguised_framing_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    name.contains('_') && (is_same(name, "content-length") || is_same(name, "transfer-encoding"))
}

/// Returns whether a name begins with `expected`, with `_` treated like `-`.
fn is_prefix(name: &str, expected: &str) -> bool {
    name.len() >= expected.len()
        && name.bytes().zip(expected.bytes()).all(|(a, b)| a == b || (a == b'_' && b == b'-'))
}

fn is_same(name: &str, expected: &str) -> bool {
    name.len() == expected.len() && is_prefix(name, expected)
}

fn contains_token(value: &HeaderValue, word: &str) -> bool {
    let value = value.to_str().unwrap_or_default();
    value.split(',').any(|part| part.trim().eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forwarded<'a>(host: &'a HeaderValue, id: &'a HeaderValue) -> ForwardedHeaders<'a> {
        ForwardedHeaders { client: IpAddr::from([10, 0, 0, 9]), tls: false, host, id }
    }

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        let each = lines.iter();
        each.map(|(n, v)| (HeaderName::from_static(n), HeaderValue::from_static(v))).collect()
    }

    #[test]
    fn attack_24_only_trusted_proxies_name_the_client() {
        let proxy = |ip: IpAddr| ip.to_string().starts_with("192.0.2.");
        let forwarded = |from: [u8; 4], lines: &[(&'static str, &'static str)]| {
            let (client, tls) = client_of(&headers(lines), (from.into(), false), proxy);
            (client.to_string(), tls)
        };
        let claimed =
            [("x-forwarded-for", "6.6.6.6, 203.0.113.9:4711"), ("x-forwarded-proto", "https")];
        assert_eq!(forwarded([198, 51, 100, 7], &claimed), ("198.51.100.7".into(), false));
        assert_eq!(forwarded([192, 0, 2, 1], &claimed), ("203.0.113.9".into(), true));
        let two = [("x-forwarded-for", "6.6.6.6, 2001:db8::9"), ("x-forwarded-for", "192.0.2.8")];
        assert_eq!(forwarded([192, 0, 2, 1], &two), ("2001:db8::9".into(), false));
        assert_eq!(
            forwarded([192, 0, 2, 1], &[("x-forwarded-for", "6.6.6.6, unknown")]).0,
            "192.0.2.1"
        );
        assert_eq!(forwarded([192, 0, 2, 1], &[]), ("192.0.2.1".into(), false));
    }

    #[test]
    fn attack_24_hop_by_hop_and_forged_headers_are_removed() {
        let (host, id) = (HeaderValue::from_static("shop.example"), HeaderValue::from_static("7"));
        let mut sent = headers(&[
            ("connection", "close, x-mine , keep-alive"),
            ("x-mine", "1"),
            ("keep-alive", "5"),
            ("te", "gzip, trailers"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "h2c"),
            ("expect", "100-continue"),
            ("proxy-authorization", "secret"),
            ("forwarded", "for=1.2.3.4"),
            ("x-forwarded-for", "1.2.3.4"),
            ("x_forwarded_for", "1.2.3.4"),
            ("x-forwarded-server", "evil"),
            ("x-real-ip", "1.2.3.4"),
            ("x-request-id", "forged"),
            ("content_length", "3"),
            ("transfer_encoding", "chunked"),
            ("trailer", "x-forwarded-for"),
            ("http2-settings", "AAMAAABk"),
            ("host", "other"),
            ("accept", "text/html"),
        ]);
        to_request_headers(&mut sent, &forwarded(&host, &id), false);
        let mut left: Vec<(&str, &str)> =
            sent.iter().map(|(n, v)| (n.as_str(), v.to_str().expect("text"))).collect();
        left.sort_unstable();
        assert_eq!(
            left,
            [
                ("accept", "text/html"),
                ("host", "shop.example"),
                ("te", "trailers"),
                ("x-forwarded-for", "10.0.0.9"),
                ("x-forwarded-host", "shop.example"),
                ("x-forwarded-proto", "http"),
                ("x-real-ip", "10.0.0.9"),
                ("x-request-id", "7"),
            ]
        );
    }

    #[test]
    fn a_websocket_request_has_both_headers() {
        for (lines, wanted) in [
            (&[("connection", "keep-alive, Upgrade"), ("upgrade", "WebSocket")][..], true),
            (&[("connection", "upgrade"), ("upgrade", "h2c")], false),
            (&[("connection", "upgrade"), ("upgrade", "websocket, h2c")], false),
            (&[("upgrade", "websocket")], false),
            (&[("connection", "upgrade")], false),
        ] {
            assert_eq!(wants_websocket(&headers(lines)), wanted, "{lines:?}");
        }
    }

    #[test]
    fn separate_cookie_fields_are_joined() {
        let (host, id) = (HeaderValue::from_static("shop.example"), HeaderValue::from_static("7"));
        let mut sent = headers(&[("cookie", "a=1"), ("accept", "*/*"), ("cookie", "b=2; c=3")]);
        to_request_headers(&mut sent, &forwarded(&host, &id), false);
        let cookies: Vec<_> = sent.get_all(COOKIE).iter().collect();
        assert_eq!(cookies, ["a=1; b=2; c=3"]);
    }
}
