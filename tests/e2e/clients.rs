//! HTTP/1.1, HTTP/2 and WebSocket clients that keep their connections. Each runs until it is stopped and
//! records failures.

use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper_util::rt::{TokioExecutor, TokioIo};
use lab::harness::TestResult;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Pause between two requests of a client.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What a client observed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observations {
    /// Number of responses.
    pub(crate) answered: usize,
    /// Errors.
    pub(crate) failures: Vec<String>,
    /// Each `WebSocket` that the server closed: the time in milliseconds since the epoch, and the replica.
    pub(crate) closed: Vec<(i64, String)>,
}

/// A running client.
pub(crate) struct Client {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Observations>,
}

impl Client {
    fn start(work: impl FnOnce(&AtomicBool) -> Observations + Send + 'static) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        Self { stop, thread: thread::spawn(move || work(&stopped)) }
    }

    /// Stops the client.
    pub(crate) fn stop(self) -> Observations {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("a client does not panic")
    }
}

/// Sends HTTP/1.1 requests, on one connection for as long as the server keeps it open.
pub(crate) fn keep_alive(at: SocketAddr, host: &'static str) -> Client {
    Client::start(move |stop| {
        let mut observations = Observations::default();
        let mut connection = None;
        while !stop.load(Ordering::Relaxed) {
            match send_request(&mut connection, at, host) {
                Ok(()) => observations.answered += 1,
                Err(reason) => {
                    observations.failures.push(reason.to_string());
                    connection = None;
                }
            }
            lab::sleep(REQUEST_INTERVAL);
        }
        observations
    })
}

fn connect(at: SocketAddr) -> TestResult<TcpStream> {
    let stream = TcpStream::connect_timeout(&at, RESPONSE_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    Ok(stream)
}

/// Sends one request, and stores the connection for the next one if it stays open.
fn send_request(
    connection: &mut Option<BufReader<TcpStream>>,
    at: SocketAddr,
    host: &str,
) -> TestResult {
    let mut reader = match connection.take() {
        Some(reader) => reader,
        None => BufReader::new(connect(at)?),
    };
    // Written at once: a second small packet would wait for the acknowledgement of the first.
    let request = format!("GET / HTTP/1.1\r\nhost: {host}\r\n\r\n");
    reader.get_mut().write_all(request.as_bytes())?;
    let head = read_head(&mut reader)?;
    if !head.starts_with("http/1.1 200") {
        return Err(head.into());
    }
    let field = |name: &str| {
        let line = head.lines().find_map(|line| line.strip_prefix(name));
        line.map(str::trim)
    };
    let length = field("content-length:").and_then(|n| n.parse().ok()).ok_or("no length")?;
    reader.read_exact(&mut vec![0; length])?;
    *connection = (field("connection:") != Some("close")).then_some(reader);
    Ok(())
}

/// Reads the head of a response, in lower case.
fn read_head(reader: &mut impl BufRead) -> TestResult<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Err(format!("the connection ended after `{head}`").into());
        }
    }
    Ok(head.to_ascii_lowercase())
}

/// Sends HTTP/2 requests, all on one connection.
pub(crate) fn http2(at: SocketAddr, host: &'static str) -> Client {
    Client::start(move |stop| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let mut observations = Observations::default();
        let work = async {
            while !stop.load(Ordering::Relaxed) {
                if let Err(reason) =
                    send_http2_requests(at, host, stop, &mut observations.answered).await
                {
                    observations.failures.push(reason.to_string());
                    tokio::time::sleep(REQUEST_INTERVAL).await;
                }
            }
        };
        runtime.expect("a runtime can be made").block_on(work);
        observations
    })
}

/// Sends requests on one connection until one fails or the client is stopped.
async fn send_http2_requests(
    at: SocketAddr,
    host: &str,
    stop: &AtomicBool,
    answered: &mut usize,
) -> TestResult {
    let stream = tokio::net::TcpStream::connect(at).await?;
    let shaken = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = shaken.await?;
    let connection = tokio::spawn(connection);
    while !stop.load(Ordering::Relaxed) {
        sender.ready().await?;
        let request = hyper::Request::get(format!("http://{host}/")).body(Empty::<Bytes>::new())?;
        let answer = async {
            let answer = sender.send_request(request).await?;
            let status = answer.status();
            answer.into_body().collect().await.map(|_| status)
        };
        let status = tokio::time::timeout(RESPONSE_TIMEOUT, answer).await??;
        if status != hyper::StatusCode::OK {
            return Err(status.to_string().into());
        }
        *answered += 1;
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
    connection.abort();
    Ok(())
}

/// Opens a WebSocket, and another one whenever the server closes it.
pub(crate) fn websocket(at: SocketAddr, host: &'static str) -> Client {
    Client::start(move |stop| {
        let mut observations = Observations::default();
        while !stop.load(Ordering::Relaxed) {
            match open_websocket(at, host) {
                Ok(stream) => run_websocket(stream, stop, &mut observations),
                Err(reason) => {
                    observations.failures.push(reason.to_string());
                    lab::sleep(REQUEST_INTERVAL);
                }
            }
        }
        observations
    })
}

/// Opens a WebSocket with the example key of RFC 6455.
fn open_websocket(at: SocketAddr, host: &str) -> TestResult<BufReader<TcpStream>> {
    let mut reader = BufReader::new(connect(at)?);
    let request = format!(
        "GET / HTTP/1.1\r\nhost: {host}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    reader.get_mut().write_all(request.as_bytes())?;
    let head = read_head(&mut reader)?;
    if head.starts_with("http/1.1 101") { Ok(reader) } else { Err(head.into()) }
}

/// Sends ten messages per second and reads the responses.
fn run_websocket(
    mut stream: BufReader<TcpStream>,
    stop: &AtomicBool,
    observations: &mut Observations,
) {
    let mut who = String::new();
    while !stop.load(Ordering::Relaxed) {
        let Ok(text) = exchange_message(&mut stream) else {
            observations.closed.push((wall_ms(), who));
            return;
        };
        observations.answered += 1;
        who = text;
        lab::sleep(Duration::from_millis(100));
    }
}

/// Sends a masked text message of two bytes and returns the response.
fn exchange_message(stream: &mut BufReader<TcpStream>) -> TestResult<String> {
    stream.get_mut().write_all(&[0x81, 0x82, 0, 0, 0, 0, b'h', b'i'])?;
    let mut head = [0; 2];
    stream.read_exact(&mut head)?;
    let mut text = vec![0; usize::from(head[1])];
    stream.read_exact(&mut text)?;
    Ok(String::from_utf8(text)?)
}

/// The hosts of a lab share this machine's clock.
pub(crate) fn wall_ms() -> i64 {
    #[expect(
        clippy::disallowed_methods,
        reason = "compared with the times of the cluster's events"
    )]
    let now = SystemTime::now();
    let since = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
