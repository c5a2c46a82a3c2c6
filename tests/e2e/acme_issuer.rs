//! ACME issuers inside a lab: Pebble with its own name server on the spare host, and one that limits every order.

use crate::cluster::{Cluster, SPARE_HOST, eventually};
use crate::ingress::run_command;
use lab::harness::TestResult;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned, crypto};

/// Key for External Account Binding with the ID `lab`.
pub(crate) const EAB_KEY: &str = "RTJFLVNFQ1JFVC1vZi10aGlydHktdHdvLWJ5dGVzLSE";

/// A child process that is killed when the test ends.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The address and the TLS certificate of an issuer.
pub(crate) struct Endpoint {
    base: String,
    certificate: PathBuf,
    key: PathBuf,
}

impl Endpoint {
    fn create(cluster: &Cluster, address: &str, port: u16) -> TestResult<Self> {
        let certificate = cluster.write_file(&format!("issuer/{address}.pem"), "")?;
        let key = certificate.with_extension("key");
        let mut command = Command::new("openssl");
        command.args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]);
        command.args(["-nodes", "-days", "2", "-subj", "/CN=issuer"]);
        command.args(["-addext", "basicConstraints=critical,CA:FALSE"]);
        command.args(["-addext", &format!("subjectAltName=IP:{address}")]);
        run_command(command.arg("-out").arg(&certificate).arg("-keyout").arg(&key))?;
        Ok(Self { base: format!("https://{address}:{port}"), certificate, key })
    }

    /// Runs `clusterctl certs account` for this issuer, which may fail.
    pub(crate) fn register(
        &self,
        cluster: &Cluster,
        more: &[&str],
    ) -> TestResult<lab::CommandOutput> {
        let (directory, roots) =
            (format!("{}/dir", self.base), self.certificate.display().to_string());
        let args = ["certs", "account", "--email", "ops@shop.test", "--directory", &directory];
        Ok(cluster.clusterctl(2, &[&args[..], &["--ca-file", &roots], more].concat())?)
    }
}

/// A running Pebble.
pub(crate) struct Pebble {
    pub(crate) endpoint: Endpoint,
    /// The root of the certificates that it issues.
    pub(crate) root: PathBuf,
    log: PathBuf,
    name_server: Process,
    server: Option<Process>,
}

impl Pebble {
    /// Starts Pebble with additional `settings`. Every name resolves to the address of `host`.
    pub(crate) fn start(cluster: &Cluster, host: u8, settings: &Value) -> TestResult<Self> {
        let spare = cluster.host(SPARE_HOST)?;
        let endpoint = Endpoint::create(cluster, &spare.address.to_string(), 14_000)?;
        let mut config = json!({
            "listenAddress": format!("{}:14000", spare.address),
            "managementListenAddress": format!("{}:15000", spare.address),
            "certificate": endpoint.certificate, "privateKey": endpoint.key,
            "httpPort": 80, "tlsPort": 443, "externalAccountMACKeys": {"lab": EAB_KEY},
        });
        for (key, value) in settings.as_object().into_iter().flatten() {
            config[key] = value.clone();
        }
        let config =
            cluster.write_file("issuer/pebble.json", &json!({"pebble": config}).to_string())?;
        let spawn = |program: &str, args: &[&str]| -> TestResult<Process> {
            let log = File::create(config.with_file_name(format!("{program}.log")))?;
            let mut command = Command::new("ip");
            command.args(["netns", "exec", &spare.namespace, program]).args(args);
            command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_AUTHZREUSE", "0")]);
            Ok(Process(command.stdout(log.try_clone()?).stderr(log).spawn()?))
        };
        let (dns, target) = ("127.0.0.1:8053", cluster.host(host)?.address.to_string());
        let only_dns = ["-http01=", "-https01=", "-tlsalpn01=", "-management=127.0.0.1:8055"];
        let answers = ["-dns01", dns, "-defaultIPv4", &target, "-defaultIPv6="];
        let name_server = spawn("pebble-challtestsrv", &[&only_dns[..], &answers].concat())?;
        let server =
            spawn("pebble", &["-config", &config.display().to_string(), "-dnsserver", dns])?;
        let fetch = |url: &str| {
            let mut curl = Command::new("curl");
            curl.args(["-fsS", "--noproxy", "*", "--max-time", "5", url, "--cacert"]);
            run_command(curl.arg(&endpoint.certificate))
        };
        eventually("Pebble to start", || fetch(&format!("{}/dir", endpoint.base)))?;
        let url = format!("https://{}:15000/roots/0", spare.address);
        let root =
            cluster.write_file("issuer/root.pem", &eventually("its root", || fetch(&url))?)?;
        let log = config.with_file_name("pebble.log");
        Ok(Self { endpoint, root, log, name_server, server: Some(server) })
    }

    /// Holds or releases validations, by stopping or continuing the name server.
    pub(crate) fn hold_validations(&self, hold: bool) -> TestResult {
        let signal = if hold { Signal::STOP } else { Signal::CONT };
        Ok(kill_process(Pid::from_child(&self.name_server.0), signal)?)
    }

    /// Number of orders that it has accepted.
    pub(crate) fn orders(&self) -> TestResult<usize> {
        Ok(fs::read_to_string(&self.log)?.matches("Added order").count())
    }

    pub(crate) fn stop(&mut self) {
        self.server = None;
    }
}

/// Runs `test` with an issuer on the lab's bridge that registers accounts and answers every order with status 429.
pub(crate) fn with_rate_limited_issuer(
    cluster: &Cluster,
    test: impl FnOnce(&Endpoint) -> TestResult,
) -> TestResult {
    let address = format!("{}.1", cluster.options().subnet);
    let listener = TcpListener::bind((address.as_str(), 0))?;
    let local = listener.local_addr()?;
    let endpoint = Endpoint::create(cluster, &address, local.port())?;
    let chain = vec![CertificateDer::from_pem_file(&endpoint.certificate)?];
    let config = ServerConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(&endpoint.key)?)?;
    let (config, base) = (Arc::new(config), endpoint.base.clone());
    let done = Arc::new(AtomicBool::new(false));
    let is_done = Arc::clone(&done);
    std::thread::spawn(move || {
        for client in listener.incoming().flatten().take_while(|_| !is_done.load(Ordering::SeqCst))
        {
            let _ = answer(client, &config, &base);
        }
    });
    let result = test(&endpoint);
    done.store(true, Ordering::SeqCst);
    TcpStream::connect(local)?;
    result
}

fn answer(client: TcpStream, config: &Arc<ServerConfig>, base: &str) -> TestResult {
    client.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut stream =
        BufReader::new(StreamOwned::new(ServerConnection::new(Arc::clone(config))?, client));
    let lines = (&mut stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    let url = |name| format!("{base}/{name}");
    let (status, body) = match head.first().and_then(|line| line.split(' ').nth(1)) {
        Some("/order") => {
            let kind = "urn:ietf:params:acme:error:rateLimited";
            (429, json!({"type": kind, "detail": "too many certificates"}))
        }
        _ => (
            200,
            json!({"newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("order")}),
        ),
    };
    let (stream, body) = (stream.get_mut(), body.to_string());
    let headers =
        format!("replay-nonce: n\r\nlocation: {base}/1\r\nretry-after: 3600\r\nconnection: close");
    write!(
        stream,
        "HTTP/1.1 {status} \r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )?;
    stream.conn.send_close_notify();
    Ok(stream.flush()?)
}
