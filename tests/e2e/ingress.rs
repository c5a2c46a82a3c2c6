//! Published UDP ports, and TLS with certificates from secrets.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually};
use crate::mesh::{resolve, shell};
use lab::harness::TestResult;
use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const DATAGRAMS: &str = "name: datagrams
services:
  it:
    image: e2e/web:1
    stop_grace_period: 1s
    environment: {VERSION: one, UDP_PORT: '9053'}
    ports: ['9053:9053/udp']
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
  client:
    image: e2e/web:1
    stop_grace_period: 1s
";

/// Every host forwards datagrams to both replicas, also the host without a replica. One client keeps reaching
/// the same replica. Other services reach both replicas at the virtual address.
pub(crate) fn published_udp_ports_reach_their_service(cluster: &Cluster) -> TestResult {
    cluster.deploy_text(1, DATAGRAMS, &[])?.ok()?;
    cluster.wait_for_replicas(1, ("datagrams", "it"), 2, None)?;
    for host in MANAGERS {
        // An edge may learn of the second replica later than the others.
        eventually(&format!("both replicas to answer through host{host}"), || {
            let answers = (0..4).map(|_| answer_to_new_client(cluster, host));
            let answers = answers.collect::<TestResult<BTreeSet<_>>>()?;
            ensure(answers.len() == 2, || format!("{answers:?}"))
        })?;
    }
    let it =
        resolve(cluster, "datagrams", "client.1", "it")?.pop_first().ok_or("it has no name")?;
    let mut answers = BTreeSet::new();
    eventually("both replicas to answer at the virtual address", || {
        let line = format!("lab-server udp-get {it}:9053");
        answers.insert(shell(cluster, "datagrams", "client.1", &line)?);
        ensure(answers.len() == 2, || format!("{answers:?}"))
    })?;
    cluster.undeploy(1, "datagrams")?;
    Ok(())
}

/// The answer to a new client, which must be the same for its second datagram.
fn answer_to_new_client(cluster: &Cluster, host: u8) -> TestResult<String> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(Duration::from_millis(500)))?;
    socket.connect(cluster.address(host, 9053)?)?;
    let first = eventually("an answer", || query_udp(&socket))?;
    assert_eq!(query_udp(&socket)?, first, "another replica answered the same client");
    Ok(first)
}

fn query_udp(socket: &UdpSocket) -> TestResult<String> {
    let mut buffer = [0; 512];
    socket.send(b"who?")?;
    let length = socket.recv(&mut buffer)?;
    Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

const CHOSEN_PORTS: &str = "name: chosen
services:
  it: {image: 'e2e/web:1', stop_grace_period: 1s, ports: ['80'], volumes: ['/tmp:/host:ro,z']}
  one:
    image: e2e/web:1
    stop_grace_period: 1s
    ports: [{target: 80, published: 8097, mode: host}]
    deploy: {placement: {constraints: [node.hostname == host1]}}
  two:
    extends: one
    deploy: {placement: {constraints: !override [node.hostname == host2]}}
";

/// `ps` shows the port that the cluster chose, and a second deployment keeps it. Services on different hosts publish
/// the same host port.
pub(crate) fn the_cluster_chooses_a_port_and_keeps_it(cluster: &Cluster) -> TestResult {
    let deploy_and_get_port = |text: &str| -> TestResult<u16> {
        cluster.deploy_text(1, text, &["--detach"])?.ok()?;
        eventually("ps to show the port", || {
            let listed = cluster.clusterctl_ok(1, &["-p", "chosen", "ps"])?.stdout;
            let mut ports = listed
                .split_whitespace()
                .filter_map(|word| word.strip_suffix("->80/tcp")?.parse().ok());
            let chosen = ports.find(|port| model::limits::ASSIGNED_PORTS.contains(port));
            chosen.ok_or_else(|| listed.clone().into())
        })
    };
    let port = deploy_and_get_port(CHOSEN_PORTS)?;
    for (host, port) in [(3, port), (1, 8097), (2, 8097)] {
        eventually(&format!("port {port} of host{host} to answer"), || {
            cluster.http_get(host, port, "/")
        })?;
    }
    let with_earlier_service = format!("{CHOSEN_PORTS}  a: {{extends: it, scale: 0}}\n");
    assert_eq!(deploy_and_get_port(&with_earlier_service)?, port);
    cluster.undeploy(1, "chosen")?;
    Ok(())
}

const SECURE: &str = "name: secure
services:
  it:
    image: e2e/web:1
    stop_grace_period: 1s
    environment: {PORT: '8080', VERSION: one}
    x-cluster:
      http: {host: secure.example, port: 8080, tls: {certificate: chain, key: key, redirect: true}}
secrets:
  chain: {file: ./chain.pem}
  key: {file: ./key.pem}
";

/// Every host presents the certificate in the secrets. A deploy with a new certificate restarts nothing, and
/// a certificate that does not match its key is rejected.
pub(crate) fn tls_certificates_are_read_from_secrets(cluster: &Cluster) -> TestResult {
    let file = cluster.write_file("secure/compose.yml", SECURE)?;
    let folder = file.parent().ok_or("a folder")?.to_owned();
    let args = ["deploy", "-f", &file.display().to_string()].map(str::to_owned);
    let deploy = || args.iter().map(String::as_str).collect::<Vec<_>>();
    create_certificate(&folder, "chain.pem", "key.pem")?;
    create_certificate(&folder, "other.pem", "other-key.pem")?;
    cluster.clusterctl_ok(1, &deploy())?;
    let shown = |chain: &str| -> TestResult {
        for host in MANAGERS {
            eventually("the new certificate to be used", || {
                let body = https_get(cluster, host, &folder.join(chain), "1.3")?;
                ensure(body.contains("version one"), || body)
            })?;
        }
        Ok(())
    };
    shown("chain.pem")?;
    let body = https_get(cluster, 1, &folder.join("chain.pem"), "1.2")?;
    assert!(body.contains("version one"), "{body}");
    let ids = || -> TestResult<BTreeSet<String>> {
        Ok(cluster.service_containers("secure", "it")?.into_iter().map(|c| c.id).collect())
    };
    let first = ids()?;
    let plain = run_command(
        Command::new("curl")
            .args(["-sS", "-o", "/dev/null", "-w", "%{http_code} %{redirect_url}"])
            .args([
                "--resolve",
                &format!("secure.example:80:{}", cluster.address(2, 80)?.ip()),
                "http://secure.example/a?b=c",
            ]),
    )?;
    assert_eq!(plain, "308 https://secure.example/a?b=c");
    std::fs::copy(folder.join("other.pem"), folder.join("chain.pem"))?;
    let output = cluster.clusterctl_fails(1, &deploy(), 1)?;
    assert!(output.contains("not a certificate with its key"), "{output}");
    std::fs::copy(folder.join("other-key.pem"), folder.join("key.pem"))?;
    cluster.clusterctl_ok(2, &deploy())?;
    shown("other.pem")?;
    assert_eq!(ids()?, first, "a container was restarted");
    cluster.undeploy(1, "secure")?;
    Ok(())
}

fn create_certificate(folder: &Path, chain: &str, key: &str) -> TestResult {
    let mut command = Command::new("openssl");
    command.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]);
    command.args(["-subj", "/CN=secure.example", "-addext", "subjectAltName=DNS:secure.example"]);
    command.arg("-out").arg(folder.join(chain)).arg("-keyout").arg(folder.join(key));
    run_command(&mut command).map(drop)
}

/// Sends a request over TLS and trusts only one certificate.
fn https_get(cluster: &Cluster, host: u8, trusted: &Path, max_tls: &str) -> TestResult<String> {
    let place = format!("secure.example:443:{}", cluster.address(host, 443)?.ip());
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "5", "--tls-max", max_tls, "--resolve", &place, "--cacert"]);
    run_command(command.arg(trusted).arg("https://secure.example/"))
}

/// Runs a program on this machine, and returns its output.
pub(crate) fn run_command(command: &mut Command) -> TestResult<String> {
    let done = command.output()?;
    ensure(done.status.success(), || String::from_utf8_lossy(&done.stderr).into_owned())?;
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
