//! Tests with slow clients, using the four attacks of Debian's `slowhttptest`: with own clients, and with that
//! program if it is installed. All attacks run at once against an edge with default timeouts, while normal
//! requests must be answered.

use crate::support::{TEST_TIMEOUT, free_port, until};
use crate::web::*;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// Duration of the attacks in seconds.
const TEST_SECONDS: u64 = 8;
/// Connections per attack by the test's own clients.
const OWN_CONNECTIONS: usize = 50;
/// Connections per attack by the program.
const PROGRAM_CONNECTIONS: usize = 200;
/// Size of a response that slow clients do not read quickly.
const LARGE_BODY_BYTES: usize = 1 << 20;

/// A slow-client attack.
struct Attack {
    name: &'static str,
    /// The program's option for it.
    flag: &'static str,
    path: &'static str,
    /// The first data to send.
    first: fn() -> String,
    /// The data to repeat after that.
    then: &'static str,
    /// Whether the program continues until the server closes the connections. Otherwise it stops when the
    /// attack has no effect.
    lasts: bool,
}

const ATTACKS: [Attack; 4] = [
    Attack {
        name: "headers",
        flag: "-H",
        path: "/",
        first: || "GET / HTTP/1.1\r\nhost: shop.example\r\n".into(),
        then: "x-more: a\r\n",
        lasts: true,
    },
    Attack {
        name: "body",
        flag: "-B",
        path: "/",
        first: || "POST / HTTP/1.1\r\nhost: shop.example\r\ncontent-length: 4096\r\n\r\n".into(),
        then: "a=b&",
        lasts: true,
    },
    Attack {
        name: "ranges",
        flag: "-R",
        path: "/large",
        first: || {
            let ranges: Vec<_> = (0..1_000).map(|n| format!("5-{n}")).collect();
            let ranges = ranges.join(",");
            format!("GET /large HTTP/1.1\r\nhost: shop.example\r\nrange: bytes=0-,{ranges}\r\n\r\n")
        },
        then: "",
        lasts: false,
    },
    Attack {
        name: "read",
        flag: "-X",
        path: "/large",
        first: || "GET /large HTTP/1.1\r\nhost: shop.example\r\n\r\n".into(),
        then: "",
        lasts: true,
    },
];

/// Connects with a small receive window.
async fn connect_with_small_window(from: [u8; 4], port: u16) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(2_048)?;
    socket.bind(SocketAddr::from((from, 0)))?;
    socket.connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await
}

/// Runs one slow client, which reconnects whenever it is disconnected.
async fn run_slow_client(port: u16, attack: &'static Attack) {
    loop {
        if let Ok(stream) = connect_with_small_window([127, 0, 0, 1], port).await {
            // The result does not matter; the next connection does the same.
            let _ = send_slowly(stream, attack).await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn send_slowly(mut stream: TcpStream, attack: &Attack) -> std::io::Result<()> {
    stream.write_all((attack.first)().as_bytes()).await?;
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        stream.write_all(attack.then.as_bytes()).await?;
        let mut few = [0; 5];
        let read = tokio::time::timeout(Duration::from_millis(1), stream.read(&mut few)).await;
        if matches!(read, Ok(Ok(0) | Err(_))) {
            return Ok(());
        }
    }
}

/// Starts the program; `None` if it is not installed.
fn start(port: u16, attack: &Attack, folder: &Path) -> Option<Child> {
    let (connections, seconds) = (PROGRAM_CONNECTIONS.to_string(), TEST_SECONDS.to_string());
    let mut command = Command::new("slowhttptest");
    command.args([attack.flag, "-c", &connections, "-r", &connections, "-i", "1", "-l", &seconds]);
    command.args(["-p", "10", "-g", "-o"]).arg(folder.join(attack.name));
    command.args(["-u", &format!("http://127.0.0.1:{port}{}", attack.path)]);
    match command.stdout(Stdio::null()).stderr(Stdio::null()).spawn() {
        Ok(child) => Some(child),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => panic!("slowhttptest cannot be started: {error}"),
    }
}

/// Returns the program's results per second: its open connections, and whether the service was available to
/// others.
fn program_results(attack: &Attack, folder: &Path) -> Vec<(usize, bool)> {
    let text = std::fs::read_to_string(folder.join(format!("{}.csv", attack.name))).unwrap();
    // Columns: seconds, closed, pending, connected, and a non-zero number if the service answers.
    let row = |line: &str| {
        let numbers: Vec<usize> = line.split(',').map(|word| word.parse().unwrap()).collect();
        (numbers[3], numbers[4] > 0)
    };
    text.lines().skip(1).map(row).collect()
}

/// Starts replica 2, whose response is larger than a slow reader accepts.
fn large_response_replica(target: u16) -> JoinHandle<()> {
    let listener = listen(2, target);
    tokio::spawn(async move {
        let mut open = JoinSet::new();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            open.spawn(async move {
                let mut head = [0; 16 * 1024];
                let _ = stream.read(&mut head).await;
                let response_head =
                    format!("HTTP/1.1 200 OK\r\ncontent-length: {LARGE_BODY_BYTES}\r\n\r\n");
                let _ = stream
                    .write_all(&[response_head.as_bytes(), &vec![0; LARGE_BODY_BYTES]].concat())
                    .await;
            });
        }
    })
}

/// Returns the status of a normal request from another address.
async fn normal_request(port: u16) -> u16 {
    let ask = async {
        let mut stream = connect_with_small_window([127, 0, 0, 9], port).await?;
        stream
            .write_all(b"GET / HTTP/1.1\r\nhost: shop.example\r\nconnection: close\r\n\r\n")
            .await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        std::io::Result::Ok(status(&answer))
    };
    tokio::time::timeout(TEST_TIMEOUT, ask).await.expect("an answer").expect("a connection")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attack_18_slow_clients_do_not_block_others() {
    let target = free_port();
    let (_replica, large) = (HttpReplica::start(1, target), large_response_replica(target));
    let (edge, port, folder) = edge_with(|_| {}).await;
    let rule = |service, path, n| http_route(service, target, &[("", path)], &serving(&[n]));
    edge.serve(http_view(1, &[rule("web", "/", 1), rule("large", "/large", 2)]));
    assert_eq!(get(port, "shop.example", "/").await.0, 200);

    let mut slow = JoinSet::new();
    for attack in &ATTACKS {
        (0..OWN_CONNECTIONS).for_each(|_| drop(slow.spawn(run_slow_client(port, attack))));
    }
    let programs: Vec<_> = ATTACKS
        .iter()
        .filter_map(|attack| Some((attack, start(port, attack, folder.path())?)))
        .collect();
    let end = tokio::time::sleep(Duration::from_secs(TEST_SECONDS));
    tokio::pin!(end);
    let (mut answered, mut most) = (0, 0);
    while !end.is_elapsed() {
        assert_eq!(normal_request(port).await, 200, "after {answered} answers");
        answered += 1;
        most = most.max(edge.status().open_connections);
        tokio::select! {
            () = &mut end => {}
            () = tokio::time::sleep(Duration::from_millis(20)) => {}
        }
    }
    assert!(most >= 3 * OWN_CONNECTIONS as u64, "there were no more than {most} connections");

    for (attack, mut program) in programs {
        let ended = tokio::task::spawn_blocking(move || program.wait()).await.unwrap().unwrap();
        let seconds = program_results(attack, folder.path());
        assert!(ended.success(), "{}: {ended}", attack.name);
        assert!(seconds.iter().all(|(_, there)| *there), "{}: {seconds:?}", attack.name);
        let most = seconds.iter().map(|(open, _)| *open).max().unwrap_or(0);
        assert!(!attack.lasts || most > PROGRAM_CONNECTIONS / 2, "{}: {seconds:?}", attack.name);
    }
    slow.shutdown().await;
    until("nothing is held", || edge.status().open_connections == 0).await;
    large.abort();
}
