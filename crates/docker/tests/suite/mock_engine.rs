//! A socket that answers like an engine, as a test scripts it, and records the requests.

use docker::Engine;
use model::ClusterId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

/// The cluster of [`MockEngine::engine`].
pub(crate) const CLUSTER: &str = "mock";
/// An answer to `GET /version`, in the engine's format.
const VERSION: &str = r#"{"Version":"28.5.2","ApiVersion":"1.51","MinAPIVersion":"1.24"}"#;

/// A status code and a JSON body.
pub(crate) type Answer = (u16, String);

#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// Method and path, without API version and query, as in `GET /info`.
    line: String,
    /// Names are in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

pub(crate) struct MockEngine {
    /// The client under test.
    pub(crate) engine: Engine,
    requests: Arc<Mutex<Vec<Request>>>,
    _folder: tempfile::TempDir,
}

impl MockEngine {
    /// Starts an engine. `script` gets the method and path of each request.
    pub(crate) fn start(script: impl Fn(&str) -> Answer + Send + Sync + 'static) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("docker.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let recorded = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let request = read_request(&mut client).await;
                let is_version = request.line == "GET /version";
                let answer = if is_version { (200, VERSION.into()) } else { script(&request.line) };
                recorded.lock().unwrap().push(request);
                write_answer(&mut client, answer).await;
            }
        });
        let engine = Engine::open(&socket, ClusterId(CLUSTER.into()));
        Self { engine, requests, _folder: folder }
    }

    /// Returns the last request whose method and path begin with `prefix`.
    pub(crate) fn last_request(&self, prefix: &str) -> Request {
        let requests = self.requests.lock().unwrap();
        requests.iter().rfind(|request| request.line.starts_with(prefix)).expect(prefix).clone()
    }
}

/// Returns an error in the engine's format.
pub(crate) fn error(status: u16, message: &str) -> Answer {
    (status, serde_json::json!({ "message": message }).to_string())
}

async fn read_until(client: &mut UnixStream, end: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(end) {
        bytes.push(client.read_u8().await.unwrap());
    }
    bytes
}

async fn read_request(client: &mut UnixStream) -> Request {
    let head = String::from_utf8(read_until(client, b"\r\n\r\n").await).unwrap();
    let (method, rest) = head.split_once(' ').unwrap();
    let path = rest.split([' ', '?']).next().unwrap();
    let path = path.strip_prefix("/v1.").map_or(path, |p| p.trim_start_matches(char::is_numeric));
    let headers = head.lines().filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<String, String> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |n| n.parse().unwrap())];
    client.read_exact(&mut body).await.unwrap();
    if headers.contains_key("transfer-encoding") {
        body = read_until(client, b"0\r\n\r\n").await;
    }
    Request { line: format!("{method} {path}"), headers, body }
}

async fn write_answer(client: &mut UnixStream, (status, body): Answer) {
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
    );
    client.write_all(format!("{head}{body}").as_bytes()).await.unwrap();
}
