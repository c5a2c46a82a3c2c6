//! Authorization on the control port: clients without a certificate, with a foreign or expired one, with a
//! worker's, or with that of a removed node. The calls use real connections from outside the hosts.

use crate::cluster::{
    Cluster, MANAGERS, SPARE_HOST, WEB_PORT, ensure, eventually, format_seconds, note,
};
use crate::grpc::{self, StolenIdentity, dial, run};
use api::v1;
use api::v1::admin_client::AdminClient;
use api::v1::containers_client::ContainersClient;
use api::v1::members_client::MembersClient;
use identity::{Authority, CaFingerprint, KeyRequest, Tls, Token};
use lab::harness::TestResult;
use model::{ClusterId, NodeId, Role};
use std::fs;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio_rustls::rustls::ClientConfig;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

/// Makes every kind of call over one connection, and returns the results by name.
fn make_all_calls(
    cluster: &Cluster,
    host: u8,
    config: &Arc<ClientConfig>,
) -> TestResult<Vec<(&'static str, Result<(), Status>)>> {
    let (address, config) = (cluster.host(host)?.control_address(), Arc::clone(config));
    let report = false_report(cluster)?;
    run(async move {
        let channel = dial(address, config, u64::from(host)).await?;
        let raft = |path| send_empty_call(channel.clone(), path);
        let members = || MembersClient::new(channel.clone());
        let admin = || AdminClient::new(channel.clone());
        let engine = || ContainersClient::new(channel.clone());
        let scale = v1::ScaleRequest {
            project: "app".into(),
            counts: [("web".to_owned(), 0)].into_iter().collect(),
            ..v1::ScaleRequest::default()
        };
        let token = v1::TokenRequest { role: "manager".into(), ..v1::TokenRequest::default() };
        let image =
            v1::ImageRequest { reference: "e2e/web:1".into(), ..v1::ImageRequest::default() };
        let down = v1::DownRequest { project: "app".into(), ..v1::DownRequest::default() };
        Ok(vec![
            ("append", raft("/cluster.v1.Raft/Append").await),
            ("vote", raft("/cluster.v1.Raft/Vote").await),
            ("propose", raft("/cluster.v1.Raft/Propose").await),
            ("key", members().key(v1::KeyRequest {}).await.map(drop)),
            ("report", members().report(report).await.map(drop)),
            ("watch", members().watch(v1::WatchRequest::default()).await.map(drop)),
            ("scale", admin().scale(scale).await.map(drop)),
            ("down", admin().down(down).await.map(drop)),
            ("token", admin().token(token).await.map(drop)),
            ("status", admin().status(v1::ReadRequest::default()).await.map(drop)),
            ("image", engine().image(image).await.map(drop)),
        ])
    })?
}

/// Calls a service with an empty message. The managers' internal messages are not public.
async fn send_empty_call(channel: Channel, path: &'static str) -> Result<(), Status> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.map_err(|e| Status::from_error(e.into()))?;
    let codec = ProstCodec::<v1::KeyRequest, v1::KeyRequest>::default();
    let request = Request::new(v1::KeyRequest {});
    client.unary(request, PathAndQuery::from_static(path), codec).await.map(drop)
}

/// A report that another node's task has failed.
fn false_report(cluster: &Cluster) -> TestResult<v1::ReportRequest> {
    let output = cluster.clusterctl_ok(1, &["--json", "ps", "-p", "app"])?.stdout;
    let rows = crate::queries::json_rows(&output, "replicas")?;
    let task = rows.iter().find_map(|r| r["task"].as_str()).ok_or("no task")?;
    let mut numbers = task.split(|c: char| !c.is_ascii_digit()).filter(|part| !part.is_empty());
    let mut number =
        || numbers.next().and_then(|text| text.parse().ok()).ok_or(format!("task {task}"));
    let status = v1::Status {
        task_index: number()?,
        task_position: u32::try_from(number()?)?,
        state: v1::status::State::Failed.into(),
        reason: "a lie".into(),
        ..v1::Status::default()
    };
    Ok(v1::ReportRequest { statuses: vec![status], ..v1::ReportRequest::default() })
}

/// Checks that all calls were denied, except those named.
fn ensure_denied(answers: &[(&'static str, Result<(), Status>)], except: &[&str]) -> TestResult {
    for (call, answer) in answers.iter().filter(|(call, _)| !except.contains(call)) {
        let code = answer.as_ref().err().map(Status::code);
        let refused = matches!(code, Some(Code::PermissionDenied | Code::Unauthenticated));
        ensure(refused, || format!("`{call}` was not denied: {answer:?}"))?;
    }
    Ok(())
}

/// Calls without a certificate and with a foreign one are rejected.
pub(crate) fn attack_02_no_or_foreign_certificate(cluster: &Cluster) -> TestResult {
    let before = cluster.running_containers(&MANAGERS)?;
    for host in MANAGERS {
        let own = StolenIdentity::from(cluster.host(host)?)?;
        ensure_denied(&make_all_calls(cluster, host, &own.without_certificate()?)?, &[])?;
    }
    let own = StolenIdentity::from(cluster.host(1)?)?;
    for id in [ClusterId("f".repeat(32)), cluster_id(&own)?] {
        // A foreign authority, once for another cluster id and once for ours.
        let other = Authority::create(&id, grpc::now())?;
        let config = certificate_signed_by(&other, &own, grpc::now())?;
        ensure(!accepts_certificate(cluster, 1, config)?, || {
            format!("a foreign authority for {id} is trusted")
        })?;
    }
    assert_eq!(before, cluster.running_containers(&MANAGERS)?);
    Ok(())
}

/// Whether a host's daemon accepts a certificate. In TLS 1.3 the client learns of a rejection only when it
/// reads, so this makes a call. Any response of the server proves that the handshake succeeded.
fn accepts_certificate(cluster: &Cluster, host: u8, config: Arc<ClientConfig>) -> TestResult<bool> {
    let address = cluster.host(host)?.control_address();
    run(async move {
        let Ok(channel) = dial(address, config, u64::from(host)).await else { return false };
        let answer = MembersClient::new(channel).key(v1::KeyRequest {}).await;
        // A status that was created locally, without a response, has a source.
        answer.err().is_none_or(|status| std::error::Error::source(&status).is_none())
    })
}

/// The cluster id in a node's certificate.
fn cluster_id(own: &StolenIdentity) -> TestResult<ClusterId> {
    Ok(identity::Peer::from_pem(&own.certificate)?.cluster().clone())
}

/// A manager's certificate that this authority issued at `now`, with trust in the real cluster.
fn certificate_signed_by(
    authority: &Authority,
    own: &StolenIdentity,
    now: SystemTime,
) -> TestResult<Arc<ClientConfig>> {
    let key = KeyRequest::generate()?;
    let chain = authority.sign_node(&key.csr_der, NodeId(1), Role::Manager, now)?;
    Ok(Tls::new(&chain, &key.key_pem, &own.authority)?.any_manager_config())
}

/// Expired and future certificates are rejected, but half an hour of clock skew is tolerated. The host
/// temporarily trusts an authority of the test, as during the replacement of an authority.
pub(crate) fn attack_09_expired_certificate(cluster: &Cluster) -> TestResult {
    let host = cluster.host(3)?;
    let own = StolenIdentity::from(host)?;
    let ours = Authority::create(&cluster_id(&own)?, grpc::now())?;
    let file = host.data_dir().join("authority.pem");
    fs::write(&file, format!("{}{}", own.authority, ours.certificate_pem()))?;
    let restart = || {
        cluster.terminate_daemon(3)?;
        cluster.start_daemon(3)?;
        cluster.wait_for_daemon(3)
    };
    restart()?;
    let verdict = (|| {
        let now = grpc::now();
        let (minutes, days) =
            (|n: u64| Duration::from_secs(60 * n), |n: u64| Duration::from_secs(86_400 * n));
        for (when, good) in [
            (now, true),
            (now + minutes(30), true),
            (now + minutes(120), false),
            (now - days(89), true),
            (now - days(120), false),
        ] {
            let config = certificate_signed_by(&ours, &own, when)?;
            let seen = accepts_certificate(cluster, 3, config)?;
            ensure(seen == good, || {
                format!("a certificate issued at {when:?}: accepted is {seen}")
            })?;
        }
        Ok(())
    })();
    fs::write(&file, &own.authority)?;
    restart()?;
    verdict
}

/// A worker's certificate permits only a worker's calls, and none after the node was removed.
pub(crate) fn attack_01_worker_certificate(cluster: &Cluster) -> TestResult {
    let output = cluster.join(SPARE_HOST, "worker", &[])?.stdout;
    assert!(output.contains("worker"), "{output}");
    let worker = StolenIdentity::from(cluster.host(SPARE_HOST)?)?;
    assert!(
        !cluster.host(SPARE_HOST)?.data_dir().join("cluster.key").exists(),
        "a worker holds the cluster key"
    );
    assert!(!cluster.host(SPARE_HOST)?.data_dir().join("raft").exists(), "a worker holds the log");
    let before = cluster.running_containers(&MANAGERS)?;
    for host in MANAGERS {
        let output = make_all_calls(cluster, host, &worker.tls()?)?;
        ensure_denied(&output, &["report", "watch"])?;
    }
    lab::sleep(Duration::from_secs(1));
    let ps = cluster.ps(1, "app")?;
    assert!(
        ps.iter().all(|r| r.condition == "running"),
        "a report about another node's task was accepted: {ps:?}"
    );
    assert_eq!(before, cluster.running_containers(&MANAGERS)?);
    cluster.clusterctl_fails(SPARE_HOST, &["scale", "-p", "app", "web=3"], 1)?;

    cluster.scale_app_onto(SPARE_HOST, "web=8")?;
    cluster.clusterctl_fails(1, &["nodes", "rm", &format!("host{SPARE_HOST}")], 1)?;
    cluster.clusterctl_ok(1, &["nodes", "drain", &format!("host{SPARE_HOST}")])?;
    assert!(cluster.running_containers(&[SPARE_HOST])?.is_empty());
    cluster.terminate_daemon(SPARE_HOST)?;
    cluster.clusterctl_ok(1, &["nodes", "rm", &format!("host{SPARE_HOST}")])?;
    for host in MANAGERS {
        eventually("the removed node's certificate to be rejected", || {
            ensure_denied(&make_all_calls(cluster, host, &worker.tls()?)?, &[])
        })?;
    }
    note("all managers reject the removed node's certificate");
    cluster.start_daemon(SPARE_HOST)?;
    cluster.wait_for_daemon(SPARE_HOST)?;
    eventually("the node to notice its removal", || {
        let output = cluster.clusterctl(SPARE_HOST, &["status"])?;
        ensure(!output.success() && output.stderr.contains("was removed"), || output.stderr)
    })?;
    cluster.clusterctl_ok(SPARE_HOST, &["leave", "--force"])?;
    cluster.scale_app("web=2")
}

/// Many clients guess tokens at once. Nothing is stored for them, and other users are not affected.
pub(crate) fn attack_08_join_flood(cluster: &Cluster) -> TestResult {
    let own = StolenIdentity::from(cluster.host(1)?)?;
    let (nobody, address) = (own.without_certificate()?, cluster.host(1)?.control_address());
    let guess =
        Token::generate(Role::Manager, CaFingerprint::from_pem(&own.authority)?).to_string();
    let index = cluster.status(1)?.nodes.len();
    let (flood, writes) = std::thread::scope(|scope| {
        let flood = scope.spawn(|| {
            run(async {
                let mut tries = tokio::task::JoinSet::new();
                for _ in 0..GUESSING_CONNECTIONS {
                    tries.spawn(guess_tokens(address.clone(), Arc::clone(&nobody), guess.clone()));
                }
                tries.join_all().await.into_iter().sum::<u32>()
            })
        });
        let mut writes = Vec::new();
        while !flood.is_finished() && writes.len() < 200 {
            writes.push(cluster.clusterctl_ok(1, &["scale", "-p", "app", "clock=1", "--detach"]));
        }
        (flood.join().expect("no panic"), writes)
    });
    let slowest =
        writes.into_iter().map(|done| done.map(|d| d.duration)).collect::<TestResult<Vec<_>>>()?;
    let slowest = slowest.into_iter().max().unwrap_or_default();
    note(&format!("{} guesses; the slowest write took {}", flood?, format_seconds(slowest)));
    assert_eq!(cluster.status(1)?.nodes.len(), index, "a guess left something behind");
    Ok(())
}

/// Number of parallel connections, and of guesses on each.
const GUESSING_CONNECTIONS: usize = 100;
const GUESSES_PER_CONNECTION: u32 = 5;

/// Tries to join with a wrong token several times over one connection. Returns the number of rejections.
async fn guess_tokens(address: String, config: Arc<ClientConfig>, token: String) -> u32 {
    let Ok(channel) = dial(address, config, 1).await else { return 0 };
    let mut refused = 0;
    for _ in 0..GUESSES_PER_CONNECTION {
        let request = v1::JoinRequest {
            token: token.clone(),
            name: "guess".into(),
            ..v1::JoinRequest::default()
        };
        let answer = MembersClient::new(channel.clone()).join(request).await;
        assert!(answer.is_err(), "a guessed token was accepted");
        refused += 1;
    }
    refused
}

/// Silent connections are closed, and other clients are served meanwhile.
pub(crate) fn attack_18_half_open_connections(cluster: &Cluster) -> TestResult {
    cluster.retry_on_election("silent connections", || silent_connections(cluster))
}

fn silent_connections(cluster: &Cluster) -> TestResult {
    let own = StolenIdentity::from(cluster.host(1)?)?;
    let mut silent = Vec::new();
    for (host, port) in [(1, lab::daemon::CONTROL_PORT), (1, lab::daemon::EDGE_PORT), (2, WEB_PORT)]
    {
        let address = cluster.address(host, port)?;
        for _ in 0..300 {
            silent.push(TcpStream::connect_timeout(&address, Duration::from_secs(10))?);
        }
    }
    let started = lab::now();
    eventually("a handshake despite the silent connections", || {
        ensure(accepts_certificate(cluster, 1, own.tls()?)?, || {
            "the certificate was not accepted".to_owned()
        })
    })?;
    note(&format!(
        "accepted despite {} silent connections after {}",
        silent.len(),
        format_seconds(started.elapsed())
    ));
    cluster.clusterctl_ok(1, &["scale", "-p", "app", "clock=1", "--detach"])?;
    for host in MANAGERS {
        assert_eq!(cluster.http_get(host, WEB_PORT, "/")?.status, 200);
    }
    drop(silent);
    cluster.wait_until_healthy()?;
    Ok(())
}

/// A user's context is created on a node and used from another machine. Only its owner can read the file.
pub(crate) fn contexts_authenticate_remote_clients(cluster: &Cluster) -> TestResult {
    let folder = cluster.options().root.join("home");
    fs::create_dir_all(&folder)?;
    let file = folder.join("anna.context").display().to_string();
    cluster.clusterctl_ok(1, &["context", "new", "anna", "--out", &file])?;
    let program = cluster.clusterctl_command(1)?.get_program().to_owned();
    let elsewhere = |args: &[&str]| {
        let mut command = std::process::Command::new(&program);
        command.env("HOME", &folder).env_remove("XDG_CONFIG_HOME").env_remove("CLUSTER_SOCKET");
        command.args(args).output()
    };
    let imported = elsewhere(&["context", "import", &file])?;
    assert!(imported.status.success(), "{}", String::from_utf8_lossy(&imported.stderr));
    let listed = elsewhere(&["--context", "anna", "ps"])?;
    let text = String::from_utf8_lossy(&listed.stdout);
    assert!(text.contains("app/web.1"), "{text}{}", String::from_utf8_lossy(&listed.stderr));
    let written = elsewhere(&["--context", "anna", "scale", "-p", "app", "web=3"])?;
    assert!(written.status.success(), "{}", String::from_utf8_lossy(&written.stderr));
    let local = elsewhere(&["--context", "anna", "leave"])?;
    assert!(!local.status.success(), "`leave` works through a context");
    cluster.scale_app("web=2")
}
