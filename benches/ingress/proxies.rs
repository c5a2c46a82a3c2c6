//! Runs the edges in child processes, and generates the configurations of `HAProxy` and nginx.

use crate::BACKEND_PORT;
use crate::authority::Authority;
use model::{
    Backend, ClusterId, HttpMatch, HttpRoute, NodeId, Port, PortMode, PortRoute, Protocol,
    Readiness, TaskId,
};
use network::{Config, Edge, EdgeView, PeerNode, PortBinding, Security};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

/// The second edge publishes the same port on this address, which receives no requests.
const SECOND_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Configuration of `HAProxy` for connections (`tcp`) or requests (`http`), otherwise with its defaults.
pub(crate) fn haproxy(mode: &str, port: u16, backend: u16) -> String {
    format!(
        "defaults\n  mode {mode}\n  timeout connect 5s\n  timeout client 60s\n  timeout server 60s\n\
         listen web\n  bind 127.0.0.1:{port}\n  server one 127.0.0.1:{backend}\n"
    )
}

/// Configuration of nginx with persistent connections to the backend and without a log, otherwise with its
/// defaults.
pub(crate) fn nginx(port: u16, backend: u16, folder: &Path) -> String {
    let folder = folder.display();
    format!(
        "daemon off; worker_processes auto; pid {folder}/nginx.pid; error_log {folder}/nginx.err;\n\
         events {{}}\nhttp {{\n  access_log off;\n  upstream web {{ server 127.0.0.1:{backend}; keepalive 32; }}\n  \
         server {{\n    listen 127.0.0.1:{port};\n    location / {{\n      proxy_pass http://web;\n      \
         proxy_http_version 1.1;\n      proxy_set_header Connection \"\";\n    }}\n  }}\n}}\n"
    )
}

/// Runs one edge beside the replica (`one` for connections, `http` for requests), or two edges with the
/// replica beside the second (`plain` or `tls`).
#[tokio::main]
pub(crate) async fn edges(how: &str, port: &str, folder: &Path) -> anyhow::Result<()> {
    let port = port.parse()?;
    let authority = Authority::new(cluster());
    let security = |node| if how == "tls" { authority.tls(node) } else { Security::Plain };
    let near = edge(folder, "near", security(1), port).await?;
    let far = edge(folder, "far", security(2), port).await?;
    let nodes = [(1, near.address()), (2, far.address())];
    if how == "http" {
        let published = picture(1, port, 1, Ipv4Addr::LOCALHOST.into(), &nodes);
        near.serve(requests(published));
    } else if how == "one" {
        near.serve(picture(1, port, 1, Ipv4Addr::LOCALHOST.into(), &nodes));
    } else {
        far.serve(picture(2, port, 2, SECOND_ADDRESS.into(), &nodes));
        near.serve(picture(1, port, 2, Ipv4Addr::LOCALHOST.into(), &nodes));
    }
    std::future::pending().await
}

async fn edge(folder: &Path, name: &str, security: Security, port: u16) -> anyhow::Result<Edge> {
    let folder = folder.join(name);
    std::fs::create_dir(&folder)?;
    let mut config = Config::new((Ipv4Addr::LOCALHOST, 0).into(), &folder, security);
    config.http.http = PortBinding::tcp(port, Some(Ipv4Addr::LOCALHOST.into()));
    Ok(Edge::start(config).await?)
}

/// Replaces the published port by an HTTP route for every host and path.
fn requests(picture: EdgeView) -> EdgeView {
    let route = &picture.tcp_routes[0];
    let site = HttpRoute {
        project: route.project.clone(),
        service: route.service.clone(),
        port: BACKEND_PORT,
        matches: vec![HttpMatch { host: None, path: "/".into() }],
        https_redirects: vec![],
        https: model::RouteHttps::default(),
        certificates: vec![],
        backends: route.backends.clone(),
        unavailable: false,
    };
    EdgeView { tcp_routes: Arc::default(), http_routes: Arc::new(vec![site]), ..picture }
}

fn cluster() -> ClusterId {
    ClusterId("0123456789abcdef0123456789abcdef".into())
}

/// The state for the edge on `node`: one replica on node `home`, behind a port published on `host_ip`.
fn picture(
    node: u64,
    published: u16,
    home: u64,
    host_ip: IpAddr,
    nodes: &[(u64, SocketAddr)],
) -> EdgeView {
    let port = Port {
        published,
        target: BACKEND_PORT,
        protocol: Protocol::Tcp,
        mode: PortMode::Ingress,
        host_ip: Some(host_ip),
    };
    let backend = Backend {
        task: TaskId { index: 1, position: 0 },
        node: NodeId(home),
        address: Ipv4Addr::LOCALHOST.into(),
        target_port: None,
        proxy_protocol: false,
        accepts_connections: true,
    };
    let route = PortRoute {
        project: "bench".parse().expect("a valid name"),
        service: "web".parse().expect("a valid name"),
        port,
        backends: vec![backend],
        unavailable: false,
    };
    let peer = |&(n, edge): &(u64, SocketAddr)| PeerNode {
        id: NodeId(n),
        edge,
        readiness: Readiness::Ready,
        mesh_key: None,
    };
    EdgeView {
        cluster: cluster(),
        node: NodeId(node),
        index: 1,
        tcp_routes: Arc::new(vec![route]),
        udp_routes: Arc::default(),
        http_routes: Arc::default(),
        nodes: nodes.iter().map(peer).collect(),
        mesh: None,
        resolvers: BTreeMap::default(),
    }
}
