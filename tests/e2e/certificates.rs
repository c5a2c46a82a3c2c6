//! Certificates from an ACME issuer. The issuer runs in the lab, and no test contacts another one.

use crate::acme_issuer::{EAB_KEY, Pebble, with_rate_limited_issuer};
use crate::cluster::{Cluster, MANAGERS, ensure, eventually, format_seconds, note};
use crate::ingress::run_command;
use lab::Part;
use lab::harness::TestResult;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Returns a project with one host, in the labels of Traefik.
fn labelled(host: &str) -> String {
    format!(
        "name: https
services:
  web:
    image: e2e/web:1
    stop_grace_period: 1s
    expose: [80]
    labels:
      traefik.http.routers.web.rule: Host(`{host}`)
      traefik.http.routers.web.tls.certresolver: letsencrypt
"
    )
}

/// The example is served over plain HTTP without an account, and over HTTPS on every node with one. A renewal fails no
/// request.
pub(crate) fn certificates_are_issued_and_renewed(cluster: &Cluster) -> TestResult {
    let pebble = Pebble::start(cluster, 3, &json!({"externalAccountBindingRequired": true}))?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../cluster-config/https");
    let mut deploy = cluster.clusterctl_command(1)?;
    deploy.args(["deploy", "-f"]).arg(example.join("docker-compose.yml"));
    run_command(deploy.envs([("IMAGE", "e2e/web:1"), ("DOMAIN", "shop.test")]))?;
    let containers = container_ids(cluster)?;
    assert_eq!(listed(cluster, 1, "shop.test")?["state"], "no account");
    expect_output(cluster, &["status"], "shop.test has no certificate: no issuer is configured")?;
    eventually("plain HTTP", || get(cluster, &pebble, 1, "http://shop.test/", "200 OK"))?;

    let refused = pebble.endpoint.register(cluster, &[])?;
    assert!(
        refused.code == Some(1) && refused.stderr.contains("externalAccountRequired"),
        "{refused:?}"
    );
    let key = cluster.write_file("issuer/eab.key", EAB_KEY)?.display().to_string();
    let started = lab::now();
    pebble.endpoint.register(cluster, &["--eab-key-id", "lab", "--eab-key-file", &key])?.ok()?;
    let first = new_serial(cluster, 1, "shop.test", "")?;
    note(&format!("issued {} after `certs account`", format_seconds(started.elapsed())));
    wait_until_served(cluster, &pebble, &MANAGERS, "shop.test", &first)?;
    get(cluster, &pebble, 2, "http://shop.test/a?b", "location: https://shop.test/a?b")?;
    let hsts = "strict-transport-security: max-age=31536000";
    eventually("HSTS", || get(cluster, &pebble, 2, "https://www.shop.test/", hsts))?;

    under_load(cluster, &pebble, "shop.test", || {
        cluster.clusterctl_ok(3, &["certs", "renew", "shop.test"])?;
        let second = new_serial(cluster, 3, "shop.test", &first)?;
        wait_until_served(cluster, &pebble, &MANAGERS, "shop.test", &second)
    })?;
    expect_output(cluster, &["events"], "certificate for shop.test renewed by Pebble")?;
    assert_eq!(container_ids(cluster)?, containers, "a container was restarted");
    clean_up(cluster)
}

/// The leader is killed during the validation, and its successor completes the same order.
pub(crate) fn an_order_survives_the_leader(cluster: &Cluster) -> TestResult {
    let (leader, followers) = cluster.leader_and_followers()?;
    let pebble = Pebble::start(cluster, followers[0], &json!({}))?;
    cluster.deploy_text(1, &labelled("takeover.test"), &[])?.ok()?;
    pebble.hold_validations(true)?;
    pebble.endpoint.register(cluster, &[])?.ok()?;
    eventually("the order to be recorded", || {
        let listed = listed(cluster, followers[0], "takeover.test")?;
        ensure(listed["ordered"] == true, || listed.to_string())
    })?;
    cluster.kill(leader, Part::Daemon)?;
    let killed = lab::now();
    pebble.hold_validations(false)?;
    let serial = new_serial(cluster, followers[0], "takeover.test", "")?;
    note(&format!("issued {} after the leader was killed", format_seconds(killed.elapsed())));
    wait_until_served(cluster, &pebble, &followers, "takeover.test", &serial)?;
    assert_eq!(pebble.orders()?, 1);
    cluster.start_daemon(leader)?;
    wait_until_served(cluster, &pebble, &[leader], "takeover.test", &serial)?;
    cluster.wait_until_healthy()?;
    clean_up(cluster)
}

/// With port 80 closed to the issuer, a short-lived certificate is issued and renews itself under load. When the issuer
/// goes down, the certificate expires, and plain HTTP is no longer redirected.
pub(crate) fn certificates_renew_themselves_over_port_443(cluster: &Cluster) -> TestResult {
    let name = "short.test";
    let settings = json!({"httpPort": 81, "certificateValidityPeriod": 30});
    let mut pebble = Pebble::start(cluster, 2, &settings)?;
    cluster.deploy_text(1, &labelled(name), &[])?.ok()?;
    pebble.endpoint.register(cluster, &[])?.ok()?;
    let first = new_serial(cluster, 1, name, "")?;
    assert_eq!(pebble.orders()?, 2, "one order for each kind of challenge");
    wait_until_served(cluster, &pebble, &MANAGERS, name, &first)?;
    under_load(cluster, &pebble, name, || {
        wait_until_served(cluster, &pebble, &MANAGERS, name, &new_serial(cluster, 1, name, &first)?)
    })?;
    assert_eq!(pebble.orders()?, 3, "the renewal starts with the challenge that worked");
    pebble.stop();
    expect_output(
        cluster,
        &["events"],
        "failed to renew the certificate for short.test: cannot reach",
    )?;
    expect_output(cluster, &["status"], "and cannot be renewed: cannot reach the issuer at")?;
    eventually("the redirect to end", || get(cluster, &pebble, 1, "http://short.test/", "200 OK"))?;
    clean_up(cluster)
}

/// An issuer that refuses a name, cannot validate it, is down, or limits the rate.
pub(crate) fn failures_of_the_issuer_are_explained(cluster: &Cluster) -> TestResult {
    let settings = json!({"httpPort": 81, "tlsPort": 444, "domainBlocklist": ["blocked.test"]});
    let mut pebble = Pebble::start(cluster, 2, &settings)?;
    cluster.deploy_text(1, &labelled("blocked.test`, `closed.test"), &[])?.ok()?;
    pebble.endpoint.register(cluster, &[])?.ok()?;
    let renewal_fails = |name: &str, texts: &[&str]| {
        let output = cluster.clusterctl_fails(1, &["certs", "renew", name], 1)?;
        note(output.trim_end());
        ensure(texts.iter().all(|text| output.contains(text)), || output.clone())
    };
    renewal_fails("blocked.test", &["the issuer refused the request", "rejectedIdentifier"])?;
    renewal_fails("closed.test", &["HTTP-01 validation failed", "TLS-ALPN-01 validation failed"])?;
    renewal_fails("unknown.test", &["no service has `tls: auto` for unknown.test"])?;
    note(cluster.clusterctl_ok(1, &["certs", "ls"])?.stdout.trim_end());
    pebble.stop();
    renewal_fails("closed.test", &["cannot reach the issuer at", "refused"])?;
    let down = pebble.endpoint.register(cluster, &[])?;
    assert!(down.code == Some(1) && down.stderr.contains("cannot reach the issuer"), "{down:?}");
    with_rate_limited_issuer(cluster, |issuer| {
        issuer.register(cluster, &[])?.ok()?;
        let warning =
            "closed.test has no certificate: the issuer's rate limit is reached: too many";
        expect_output(cluster, &["status"], warning)?;
        renewal_fails("closed.test", &["the issuer accepts no order for closed.test in the next"])
    })?;
    clean_up(cluster)
}

fn clean_up(cluster: &Cluster) -> TestResult {
    cluster.clusterctl_ok(1, &["certs", "account", "--remove"])?;
    cluster.undeploy(1, "https")?;
    Ok(())
}

fn container_ids(cluster: &Cluster) -> TestResult<Vec<String>> {
    Ok(cluster.service_containers("https", "web")?.into_iter().map(|c| c.id).collect())
}

fn expect_output(cluster: &Cluster, args: &[&str], text: &str) -> TestResult {
    eventually(text, || {
        let output = cluster.clusterctl(1, args)?.stdout;
        ensure(output.contains(text), || output.clone())
    })
}

/// Returns the entry of a name in `certs ls`.
fn listed(cluster: &Cluster, host: u8, name: &str) -> TestResult<Value> {
    let output = cluster.clusterctl_ok(host, &["certs", "ls", "--json"])?.stdout;
    let all: Vec<Value> = serde_json::from_str(&output)?;
    Ok(all.into_iter().find(|entry| entry["host"] == name).ok_or(output)?)
}

/// Waits for a certificate other than `old`, and returns its serial number without leading zeros.
fn new_serial(cluster: &Cluster, host: u8, name: &str, old: &str) -> TestResult<String> {
    eventually("a new certificate", || {
        let listed = listed(cluster, host, name)?;
        let serial = listed["serial"].as_str().unwrap_or_default().trim_start_matches('0');
        ensure(serial != old && listed["state"] == "valid", || listed.to_string())?;
        Ok(serial.to_owned())
    })
}

fn wait_until_served(
    cluster: &Cluster,
    pebble: &Pebble,
    hosts: &[u8],
    name: &str,
    serial: &str,
) -> TestResult {
    let (started, url) = (lab::now(), format!("https://{name}/"));
    for host in hosts {
        eventually("the certificate to be served", || get(cluster, pebble, *host, &url, serial))?;
    }
    note(&format!("served by hosts {hosts:?} within {}", format_seconds(started.elapsed())));
    Ok(())
}

/// Returns a request to one host that prints the response and the certificates, and fails on an error status.
fn curl(cluster: &Cluster, pebble: &Pebble, host: u8, url: &str) -> TestResult<Command> {
    let mut curl = Command::new("curl");
    curl.args(["-fsSi", "--noproxy", "*", "--max-time", "10", "-w", "%{certs}", url]);
    curl.args(["--connect-to", &format!("::{}:", cluster.host(host)?.address)]);
    curl.arg("--cacert").arg(&pebble.root);
    Ok(curl)
}

fn get(cluster: &Cluster, pebble: &Pebble, host: u8, url: &str, expected: &str) -> TestResult {
    let output = run_command(&mut curl(cluster, pebble, host, url)?)?;
    ensure(output.contains(expected), || format!("no `{expected}` in {output}"))
}

/// Runs `action` while new HTTPS connections go to every node. All of their requests must succeed.
fn under_load(
    cluster: &Cluster,
    pebble: &Pebble,
    name: &str,
    action: impl FnOnce() -> TestResult,
) -> TestResult {
    let url = format!("https://{name}/");
    let requests = MANAGERS.iter().map(|host| curl(cluster, pebble, *host, &url));
    let requests = requests.collect::<TestResult<Vec<_>>>()?;
    std::thread::scope(|scope| {
        let (running, clients): (Vec<_>, Vec<_>) = requests
            .into_iter()
            .map(|mut request| {
                let (running, stop) = std::sync::mpsc::channel::<()>();
                let client = scope.spawn(move || {
                    let mut results = Vec::new();
                    let timeout = Err(std::sync::mpsc::RecvTimeoutError::Timeout);
                    while stop.recv_timeout(Duration::from_millis(20)) == timeout {
                        results.push(run_command(&mut request).err().map(|e| e.to_string()));
                    }
                    results
                });
                (running, client)
            })
            .unzip();
        action()?;
        drop(running);
        let results = clients.into_iter().flat_map(|client| client.join().expect("no panic"));
        let results: Vec<Option<String>> = results.collect();
        let failed: Vec<&String> = results.iter().flatten().collect();
        note(&format!("{} of {} requests failed", failed.len(), results.len()));
        ensure(failed.is_empty() && !results.is_empty(), || format!("{failed:?}"))
    })
}
