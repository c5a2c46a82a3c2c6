//! Tests an edge with few file descriptors, in its own process, against clients that try to use up all of them.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[path = "suite/support.rs"]
mod support;

use network::{Config, Edge, Security};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use support::*;
use tokio::net::{TcpSocket, TcpStream};

/// Limit of open files of the edge process.
const MAX_FILES: u32 = 256;
/// Number of connections that one client tries to open.
const CONNECTION_ATTEMPTS: usize = 400;
/// Environment variable with the ports of the edge process.
const PORTS_VARIABLE: &str = "EDGE_PORTS";
const READY_LINE: &str = "the edge serves";

/// The edge process, which the other test starts. It runs until its standard input ends. As a normal test it
/// does nothing.
#[tokio::test]
async fn edge_process() {
    let Ok(ports) = std::env::var(PORTS_VARIABLE) else { return };
    let ports: Vec<u16> = ports.split(' ').map(|port| port.parse().unwrap()).collect();
    let folder = tempfile::tempdir().unwrap();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports[0]));
    let config = Config {
        workers: 2,
        manage_kernel: false,
        ..Config::new(address, folder.path(), Security::Plain)
    };
    let edge = Edge::start(config).await.unwrap();
    edge.serve(view(1, &[route(ports[1], ports[2], &[backend(1, 1, true)])], &[]));
    until("the port is open", || std::net::TcpStream::connect(("127.0.0.1", ports[1])).is_ok())
        .await;
    writeln!(std::io::stderr(), "{READY_LINE}").unwrap();
    tokio::task::spawn_blocking(|| std::io::stdin().lines().count()).await.unwrap();
}

/// The edge process, which is killed when dropped.
struct EdgeProcess(Child);

impl EdgeProcess {
    fn start(ports: [u16; 3]) -> Self {
        let script = format!("ulimit -n {MAX_FILES}; exec \"$0\" --exact edge_process --nocapture");
        let mut child = Command::new("sh")
            .args(["-c", &script])
            .arg(std::env::current_exe().unwrap())
            .env(PORTS_VARIABLE, ports.map(|port| port.to_string()).join(" "))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stderr_lines =
            BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
        assert!(stderr_lines.any(|line| line == READY_LINE), "the edge did not start");
        Self(child)
    }
}

impl Drop for EdgeProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn connect_from(source: u8, port: u16) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::new(127, 0, 0, source), 0).into())?;
    socket.connect((Ipv4Addr::LOCALHOST, port).into()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn attack_18_an_edge_with_few_file_descriptors_serves_others() {
    let ports @ [edge, published, target] = [free_port(), free_port(), free_port()];
    let _replica = Replica::start(1, target);
    let _edge = EdgeProcess::start(ports);
    for (what, port) in [("clients", published), ("strangers", edge)] {
        let mut held = Vec::new();
        for _ in 0..CONNECTION_ATTEMPTS {
            // Connections beyond the limit are reset, possibly at once.
            held.extend(connect_from(2, port).await);
        }
        // This must be faster than the handshake timeout of silent connections.
        let other = async {
            let mut other = connect_from(3, published).await.unwrap();
            assert_eq!(replica_number(&mut other).await.unwrap(), 1);
            echo(&mut other, b"hello").await;
        };
        let served = tokio::time::timeout(Duration::from_secs(3), other).await;
        assert!(served.is_ok(), "{CONNECTION_ATTEMPTS} idle {what} block other clients");
    }
}
