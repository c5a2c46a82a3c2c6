//! Transport of packets between hosts: it is encrypted, and open connections survive failures of daemons,
//! addresses and links.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually, format_seconds, note, options};
use crate::mesh::{expect_replicas, fetch, mesh_project, resolve, resolve_in_client, shell};
use lab::harness::TestResult;
use lab::{Lab, Part};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketType, recv, socket};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A text that is easy to find in captured packets.
const MARKER: &str = "MARKER-ON-THE-WIRE";

/// Captures packets on all links of the lab, whose outer ends are on this machine.
struct PacketCapture {
    done: Arc<AtomicBool>,
    thread: JoinHandle<TestResult<usize>>,
}

impl PacketCapture {
    fn open() -> TestResult<Self> {
        // All protocols (`ETH_P_ALL`, see packet(7)).
        let all = NonZeroU32::new(u32::from(3_u16.to_be())).map(Protocol::from_raw);
        let socket = socket(AddressFamily::PACKET, SocketType::RAW, all)?;
        set_socket_timeout(&socket, Timeout::Recv, Some(Duration::from_millis(50)))?;
        let done = Arc::new(AtomicBool::new(false));
        let ended = Arc::clone(&done);
        let thread = thread::spawn(move || {
            let (mut frame, mut seen) = (vec![0; 70_000], 0);
            while !ended.load(Ordering::SeqCst) {
                // A timeout without packets is reported as an error.
                let Ok((bytes, _)) = recv(&socket, &mut frame[..], RecvFlags::empty()) else {
                    continue;
                };
                let word = |part: &[u8]| part == MARKER.as_bytes();
                seen += usize::from(frame[..bytes].windows(MARKER.len()).any(word));
            }
            Ok(seen)
        });
        Ok(Self { done, thread })
    }

    /// Stops the capture and returns the number of frames that contained the marker.
    fn close(self) -> TestResult<usize> {
        self.done.store(true, Ordering::SeqCst);
        self.thread.join().map_err(|_| "the listener panicked")?
    }
}

/// Packets between containers on different hosts cannot be read on the way.
pub(crate) fn mesh_traffic_is_encrypted(cluster: &Cluster) -> TestResult {
    cluster.deploy_text(1, &mesh_project("mesh"), &["--allow-host"])?.ok()?;
    eventually("both replicas to answer by name", || expect_replicas(cluster, "mesh", "db", 2))?;
    let target =
        resolve_in_client(cluster, "mesh", "db.1")?.pop_first().ok_or("db.1 has no address")?;
    shell(cluster, "mesh", "db.1", "lab-server udp-receive 9 /tmp/got > /tmp/why 2>&1 & sleep 1")?;
    let capture = PacketCapture::open()?;
    eventually("the marker to arrive", || {
        let tell = format!("lab-server udp-send 0.0.0.0:0 {target}:9 {MARKER}");
        shell(cluster, "mesh", "client.1", &tell)?;
        let got = shell(cluster, "mesh", "db.1", "cat /tmp/got")?;
        ensure(got.contains(MARKER), || got)
    })?;
    assert_eq!(capture.close()?, 0, "the marker was found in captured packets");
    // Counter-check: the capture does find a marker that is sent unencrypted between hosts.
    let to = cluster.host(2)?.address;
    eventually("the unencrypted marker to be captured", || {
        let capture = PacketCapture::open()?;
        cluster.exec(1, "bash", &["-c", &format!("echo {MARKER} > /dev/udp/{to}/9")])?.ok()?;
        lab::sleep(Duration::from_millis(200));
        ensure(capture.close()? > 0, || "no packet contains the marker".to_owned())
    })?;
    cluster.undeploy(1, "mesh")?;
    Ok(())
}

/// The network between hosts has a smaller MTU than usual, as with many providers. Large responses still
/// arrive, between containers and through a published port.
pub(crate) fn large_responses_pass_a_small_mtu(cluster: &Cluster) -> TestResult {
    const BYTES: usize = 300_000;
    let text = mesh_project("mesh")
        .replace("    networks:\n", "    ports: [\"8091:80\"]\n    networks:\n");
    cluster.deploy_text(1, &text, &["--allow-host"])?.ok()?;
    let shrink = |bytes: &str| -> TestResult {
        for host in MANAGERS {
            cluster.exec(host, "ip", &["link", "set", "eth0", "mtu", bytes])?.ok()?;
        }
        Ok(())
    };
    for replica in ["db.1", "db.2"] {
        shell(cluster, "mesh", replica, &format!("yes | head -c {BYTES} > /tmp/large"))?;
    }
    shrink("1400")?;
    for host in MANAGERS {
        let large = cluster.http_get(host, 8091, "/file/tmp/large")?;
        assert_eq!((large.status, large.body.len()), (200, BYTES), "through host{host}");
    }
    let target =
        resolve_in_client(cluster, "mesh", "db.1")?.pop_first().ok_or("db.1 has no address")?;
    let fetch =
        format!("printf 'GET /file/tmp/large HTTP/1.0\\r\\n\\r\\n' | nc -w 5 {target} 80 | wc -c");
    let got: usize = shell(cluster, "mesh", "client.1", &fetch)?.trim().parse()?;
    assert!(got > BYTES, "{got} bytes from container to container");
    shrink("1500")?;
    cluster.undeploy(1, "mesh")?;
    Ok(())
}

/// An open connection from the client to a replica on another host.
struct OpenConnection<'a>(&'a Cluster);

impl<'a> OpenConnection<'a> {
    fn open(cluster: &'a Cluster, target: &str) -> TestResult<Self> {
        let line = format!("lab-server http-poll {target}:80 /tmp/responses > /tmp/why 2>&1 &");
        shell(cluster, "mesh", "client.1", &line)?;
        let connection = Self(cluster);
        eventually("responses over one connection", || connection.response_count())?;
        Ok(connection)
    }

    /// Read through the engine, so that it works without daemons.
    fn response_count(&self) -> TestResult<u64> {
        let name = ["ps", "-q", "--filter", "name=client"];
        let id = self.0.docker(1, &name)?.ok()?.stdout.trim().to_owned();
        let output =
            self.0.docker(1, &["exec", &id, "sh", "-c", "cat /tmp/responses"])?.ok()?.stdout;
        output.trim().parse().map_err(|_| format!("unexpected response count: {output}").into())
    }

    /// Waits for five more responses over the connection.
    fn expect_responses(&self, when: &str) -> TestResult {
        let before = self.response_count()?;
        eventually(&format!("responses {when}"), || {
            let now = self.response_count()?;
            ensure(now >= before + 5, || format!("{before}, {now}"))
        })
    }
}

/// All daemons are killed. Connections between containers stay open.
pub(crate) fn mesh_connections_survive_killed_daemons(cluster: &Cluster) -> TestResult {
    let (_, target) = deploy_remote_replica(cluster)?;
    let connection = OpenConnection::open(cluster, &target)?;
    for host in MANAGERS {
        cluster.kill(host, Part::Daemon)?;
    }
    connection.expect_responses("without a daemon")?;
    for host in MANAGERS {
        cluster.start_daemon(host)?;
    }
    cluster.wait_until_healthy()?;
    connection.expect_responses("with new daemons")?;
    cluster.undeploy(1, "mesh")?;
    Ok(())
}

/// A host's address changes. Open connections continue and new ones can be made.
pub(crate) fn mesh_connections_survive_a_changed_address(cluster: &Cluster) -> TestResult {
    let (host, target) = deploy_remote_replica(cluster)?;
    let connection = OpenConnection::open(cluster, &target)?;
    let old = cluster.host(host)?.address;
    let [a, b, c, d] = old.octets();
    let new = format!("{a}.{b}.{c}.{}", d + 100);
    change_address(cluster, host, &old.to_string(), &new)?;
    let moved = lab::now();
    connection.expect_responses("at another address")?;
    note(&format!("responses again {} after the address changed", format_seconds(moved.elapsed())));
    let client =
        resolve_in_client(cluster, "mesh", "tasks.client")?.pop_first().ok_or("no client")?;
    eventually("a new connection to the host", || {
        shell(cluster, "mesh", "client.1", &format!("lab-server http-get {target}:80"))
    })?;
    change_address(cluster, host, &new, &old.to_string())?;
    connection.expect_responses("back at the old address")?;
    cluster.wait_until_healthy()?;
    let back = resolve(cluster, "mesh", "client.1", "client")?;
    assert!(!back.is_empty() && !client.is_empty());
    cluster.undeploy(1, "mesh")?;
    Ok(())
}

/// Replaces the address of a host, as a new DHCP lease does.
pub(crate) fn change_address(lab: &Lab, host: u8, old: &str, new: &str) -> TestResult {
    let gateway = lab.exec(host, "ip", &["route", "show", "default"])?.ok()?.stdout;
    let gateway = gateway.split_whitespace().nth(2).ok_or("no default route")?.to_owned();
    let ip = |args: &str| -> TestResult {
        lab.exec(host, "ip", &args.split(' ').collect::<Vec<_>>())?.ok()?;
        Ok(())
    };
    ip(&format!("addr del {old}/24 dev eth0"))?;
    ip(&format!("addr add {new}/24 dev eth0"))?;
    ip(&format!("route replace default via {gateway}"))
}

/// A link is down for 30 s. As soon as the node is ready again, requests to it are answered.
pub(crate) fn the_mesh_works_again_after_a_disconnect(cluster: &Cluster) -> TestResult {
    let (host, target) = deploy_remote_replica(cluster)?;
    let name = format!("host{host}");
    cluster.cut(host)?;
    lab::sleep(Duration::from_secs(30));
    cluster.heal(host)?;
    eventually("the host to become ready", || {
        let nodes = cluster.status(1)?.nodes;
        let node = nodes.iter().find(|n| n.name == name).ok_or("no such node")?;
        ensure(node.readiness == "ready", || node.readiness.clone())
    })?;
    let heard = lab::now();
    eventually("a response of its replica", || {
        shell(cluster, "mesh", "client.1", &format!("lab-server http-get {target}:80"))
    })?;
    note(&format!("a response {} after the host was ready", format_seconds(heard.elapsed())));
    cluster.wait_until_healthy()?;
    eventually("a response by name", || fetch(cluster, "mesh", "client.1", "db").map(drop))?;
    cluster.undeploy(1, "mesh")?;
    Ok(())
}

/// Deploys `db` with one replica on a fixed host that is not the leader's, and returns host and address.
fn deploy_remote_replica(cluster: &Cluster) -> TestResult<(u8, String)> {
    let (leader, _) = cluster.leader_and_followers()?;
    let host = if leader == 2 { 3 } else { 2 };
    let text = mesh_project("mesh").replace("replicas: 2", "replicas: 1");
    let text = text.replace("node.hostname != host1", &format!("node.hostname == host{host}"));
    cluster.deploy_text(1, &text, &["--allow-host"])?.ok()?;
    eventually("the replica to answer by name", || expect_replicas(cluster, "mesh", "db", 1))?;
    let target =
        resolve_in_client(cluster, "mesh", "tasks.db")?.pop_first().ok_or("db has no address")?;
    Ok((host, target))
}

/// Two hosts reach each other only through a router, on an unencrypted mesh.
pub(crate) fn the_mesh_connects_hosts_on_separate_segments() -> TestResult {
    let cluster = Cluster::create_with(
        options("claba", 6, 2),
        &[1, 2],
        &["--mesh", "direct"],
        isolate_hosts,
    )?;
    let text = mesh_project("mesh").replace("replicas: 2", "replicas: 1");
    cluster.deploy_text(1, &text, &["--allow-host"])?.ok()?;
    eventually("the replica to answer by name", || expect_replicas(&cluster, "mesh", "db", 1))?;
    fetch(&cluster, "mesh", "db.1", "client")?;
    let routes = cluster.exec(1, "ip", &["route", "show", "proto", "141"])?.ok()?.stdout;
    assert!(routes.contains("cl-vxlan"), "{routes}");
    let status = cluster.clusterctl_ok(1, &["status"])?.stdout;
    assert!(status.contains("direct, 10.128.0.0/10 (not encrypted)"), "{status}");
    cluster.undeploy(1, "mesh")?;
    Ok(())
}

/// Puts each host on a network segment of its own. The lab's bridge is the router between them.
fn isolate_hosts(lab: &Lab) -> TestResult {
    std::fs::write(format!("/proc/sys/net/ipv4/conf/{}0/forwarding", lab.options().name), "1")?;
    for host in lab.host_numbers() {
        let address = lab.host(host)?.address;
        let [a, b, c, _] = address.octets();
        let gateway = format!("{a}.{b}.{c}.1");
        for args in [
            format!("addr del {address}/24 dev eth0"),
            format!("addr add {address}/32 dev eth0"),
            format!("route add {gateway} dev eth0"),
            format!("route add default via {gateway}"),
        ] {
            lab.exec(host, "ip", &args.split(' ').collect::<Vec<_>>())?.ok()?;
        }
        // The router notices that both hosts are on one link and sends redirects, which the hosts must
        // ignore.
        for interface in ["all", "eth0"] {
            let deaf = format!("echo 0 > /proc/sys/net/ipv4/conf/{interface}/accept_redirects");
            lab.exec(host, "sh", &["-c", &deaf])?.ok()?;
        }
    }
    Ok(())
}
