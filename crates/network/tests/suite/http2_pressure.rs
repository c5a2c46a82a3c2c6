//! Tests with HTTP/2 clients that cause much work at little cost. Each must be disconnected or slowed down
//! while others are served, and replicas must not receive more requests than were sent.

use crate::frames::*;
use crate::support::{TEST_TIMEOUT, connect, free_port, until};
use crate::web::*;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum number of repetitions in a flood.
const MAX_REPEATS: u32 = 20_000;

/// Description of a flood, the bytes of its n-th repetition, and whether the edge must end it.
type Flood = (&'static str, fn(u32) -> Vec<u8>, bool);

fn stream(n: u32) -> u32 {
    2 * n + 1
}

fn headers(n: u32, flags: u8, all: &[(&str, &str)]) -> Vec<u8> {
    frame(HEADERS, flags, stream(n), &fields(all))
}

/// A request that is cancelled at once (rapid reset, CVE-2023-44487).
fn rapid_reset(n: u32) -> Vec<u8> {
    let reset = frame(RST_STREAM, 0, stream(n), &8_u32.to_be_bytes());
    [headers(n, END_STREAM | END_HEADERS, &GET), reset].concat()
}

/// A request that the server has to reset itself (CVE-2025-8671).
fn made_you_reset(n: u32) -> Vec<u8> {
    let nothing = frame(WINDOW_UPDATE, 0, stream(n), &0_u32.to_be_bytes());
    [headers(n, END_HEADERS, &POST), nothing].concat()
}

/// An endless header of empty or long frames (VU#421644).
fn continuation(n: u32) -> Vec<u8> {
    if n == 0 {
        frame(HEADERS, END_STREAM, 1, &fields(&GET))
    } else {
        frame(CONTINUATION, 0, 1, &fields(&[("x", "y")]))
    }
}

fn empty_continuation(n: u32) -> Vec<u8> {
    if n == 0 {
        frame(HEADERS, END_STREAM, 1, &fields(&GET))
    } else {
        frame(CONTINUATION, 0, 1, &[])
    }
}

/// A field that is stored in the header table and referenced again and again (HPACK bomb).
fn hpack_bomb(n: u32) -> Vec<u8> {
    let value = "a".repeat(120);
    let mut head = fields(&GET);
    head.extend([0x40, 1, b'x', 120]);
    head.extend(value.as_bytes());
    head.extend(std::iter::repeat_n(0xbe, 12_000));
    frame(HEADERS, END_STREAM | END_HEADERS, stream(n), &head)
}

const FLOODS: &[Flood] = &[
    ("rapid reset", rapid_reset, true),
    ("made you reset", made_you_reset, true),
    ("CONTINUATION", continuation, true),
    ("empty CONTINUATION", empty_continuation, true),
    ("SETTINGS", |_| frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 255, 255]), false),
    ("PING", |_| frame(PING, 0, 0, &[7; 8]), false),
    ("PRIORITY", |n| frame(PRIORITY, 0, stream(n), &[0, 0, 0, 0, 9]), false),
    ("WINDOW_UPDATE", |_| frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes()), false),
    ("unknown frames", |_| frame(77, 0, 0, &[0; 64]), false),
    (
        "empty DATA",
        |n| if n == 0 { headers(0, END_HEADERS, &POST) } else { frame(DATA, 0, 1, &[]) },
        false,
    ),
    ("a bomb of fields", hpack_bomb, true),
];

/// Sends a flood. Returns whether the edge ended it with GOAWAY or by closing the connection.
async fn flood(port: u16, unit: fn(u32) -> Vec<u8>) -> bool {
    let (mut from, mut to) = connect(port).await.into_split();
    let ended = tokio::spawn(async move {
        let mut head = [0; 9];
        while from.read_exact(&mut head).await.is_ok() {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let mut payload = vec![0; length];
            if from.read_exact(&mut payload).await.is_err() {
                break;
            }
            if head[3] == GOAWAY && payload[4..8] != [0; 4] {
                break;
            }
        }
    });
    let send = async {
        to.write_all(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat()).await?;
        for n in 0..MAX_REPEATS {
            to.write_all(&unit(n)).await?;
        }
        std::io::Result::Ok(())
    };
    // A client that is slowed down gets stuck. That counts as the end of the flood.
    let sent = tokio::time::timeout(Duration::from_secs(8), send).await;
    let given_up = tokio::time::timeout(Duration::from_secs(2), ended).await.is_ok();
    given_up || matches!(sent, Ok(Err(_)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn floods_are_stopped_while_others_are_served() {
    let target = free_port();
    let _replica = HttpReplica::start(1, target);
    let (edge, port, _folder) = edge_of(target, &serving(&[1])).await;
    let mut wrong = Vec::new();
    for (name, unit, ends) in FLOODS {
        let flooding = tokio::spawn(flood(port, *unit));
        for _ in 0..20 {
            let (status_code, _) =
                tokio::time::timeout(TEST_TIMEOUT, get(port, "shop.example", "/"))
                    .await
                    .expect(name);
            if status_code != 200 {
                wrong.push(format!("{name}: another client got {status_code}"));
            }
        }
        if !flooding.await.unwrap() && *ends {
            wrong.push(format!("{name}: it was not ended"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    until("nothing is held", || edge.status().open_connections == 0).await;
}

#[tokio::test]
async fn concurrent_requests_per_connection_are_limited() {
    let target = free_port();
    let replica = HttpReplica::slow(1, target, Duration::from_millis(300));
    let (_edge, port, _folder) = edge_of(target, &serving(&[1])).await;
    let mut stream = connect(port).await;
    let many = network::limits::MAX_HTTP2_STREAMS + 50;
    let mut sent = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    for n in 0..many {
        sent.extend(headers(n, END_STREAM | END_HEADERS, &GET));
    }
    stream.write_all(&sent).await.unwrap();
    let (mut answered, mut refused) = (0, 0);
    let read = async {
        while answered + refused < many {
            let mut head = [0; 9];
            stream.read_exact(&mut head).await.unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            stream.read_exact(&mut payload).await.unwrap();
            match head[3] {
                HEADERS => answered += 1,
                // REFUSED_STREAM: the client may retry (RFC 9113 §8.7).
                RST_STREAM if payload == 7_u32.to_be_bytes() => refused += 1,
                GOAWAY => panic!("{payload:?}"),
                _ => {}
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, read).await.expect("each is answered or refused");
    assert_eq!((answered, refused), (network::limits::MAX_HTTP2_STREAMS, 50));
    assert_eq!(replica.requests().len(), network::limits::MAX_HTTP2_STREAMS as usize);
}

/// The client opens no flow-control window, so no body can be sent, but it answers pings and is never late
/// otherwise.
#[tokio::test]
async fn a_client_that_reads_no_body_is_disconnected() {
    let target = free_port();
    let _replica = HttpReplica::start(1, target);
    let (edge, port, _folder) =
        edge_with(|config| config.http.timeouts.write = Duration::from_millis(300)).await;
    edge.serve(http_view(
        1,
        &[http_route("web", target, &[("shop.example", "/")], &serving(&[1]))],
    ));
    let mut stream = connect(port).await;
    let no_window = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    let ask = headers(0, END_STREAM | END_HEADERS, &GET);
    stream.write_all(&[PREFACE, &no_window, &ask].concat()).await.unwrap();
    until("the request is under way", || edge.status().open_connections == 1).await;
    until("the client is let go", || edge.status().open_connections == 0).await;
}

/// A gRPC client may listen for hours before it sends more (a watch, a chat).
#[tokio::test]
async fn a_grpc_call_may_be_silent_for_longer_than_an_upload() {
    let target = free_port();
    let replica = HttpReplica::start(1, target);
    let (edge, port, _folder) =
        edge_with(|config| config.http.timeouts.body = Duration::from_millis(100)).await;
    edge.serve(http_view(
        1,
        &[http_route("web", target, &[("shop.example", "/")], &serving(&[1]))],
    ));
    let mut stream = connect(port).await;
    let call = [&POST[..], &[("content-type", "application/grpc")]].concat();
    let open = [PREFACE, &frame(SETTINGS, 0, 0, &[]), &headers(0, END_HEADERS, &call)].concat();
    stream.write_all(&open).await.unwrap();
    tokio::time::sleep(Duration::from_millis(700)).await;
    stream.write_all(&frame(DATA, END_STREAM, 1, b"more")).await.unwrap();
    until("the whole call has arrived", || replica.requests().len() == 1).await;
    assert_eq!(&replica.requests()[0].body[..], b"more");
}
