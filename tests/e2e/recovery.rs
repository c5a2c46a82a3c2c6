//! Disaster recovery as the documentation describes it: from one surviving manager, from a backup, and after
//! all certificates have expired.

use crate::cluster::{
    Cluster, MANAGERS, ensure, eventually, example_file, format_seconds, note, options,
};
use crate::grpc::{self, StolenIdentity};
use crate::mesh_transport::change_address;
use crate::queries::Node;
use crate::runbooks::blocks;
use consensus::RecoveryImage;
use identity::{Authority, ClusterKey, KeyRequest, Passphrase, Peer, Sealer};
use lab::harness::TestResult;
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

/// Checks that every service is healthy in a cluster with this number of voters.
fn check_healthy(cluster: &Cluster, host: u8, voters: u32) -> TestResult {
    let status = cluster.status(host)?;
    ensure(!status.read.stale && status.voters == voters && status.voters_ready == voters, || {
        format!("{}/{} voters ready", status.voters_ready, status.voters)
    })?;
    let waiting = status.services.iter().find(|s| !s.is_healthy());
    ensure(waiting.is_none(), || format!("{waiting:?}"))
}

/// Two of three managers are gone for good. The third continues with all data, and its containers keep
/// running. When the two come back they are rejected until they join again.
pub(crate) fn fault_04_one_survivor_goes_on() -> TestResult {
    let cluster = Cluster::create(options("clabr", 11, 3), &MANAGERS)?;
    cluster.deploy(1, &example_file("app.yml"))?;
    cluster.scale_app("web=3")?;
    cluster.wait_until_healthy()?;
    let secret = cluster.write_file("kept.txt", "a secret that is kept")?.display().to_string();
    cluster.clusterctl_ok(1, &["secret", "create", "kept", &secret])?;
    let kept = cluster.running_containers(&[3])?;
    ensure(!kept.is_empty(), || "host3 runs nothing".to_owned())?;
    let page = blocks("Continue with one manager")?;
    let [alone, token, join, forget] = page.as_slice() else {
        return Err(format!("the section has {} blocks", page.len()).into());
    };

    let early = cluster.run_block(alone).err().map(|reason| reason.to_string()).unwrap_or_default();
    ensure(early.contains("that is a quorum"), || {
        format!("expected a rejection while two managers are running: {early}")
    })?;
    cluster.start_daemon(3)?;
    cluster.wait_for_daemon(3)?;
    cluster.wait_until_healthy()?;
    for host in [1, 2] {
        cluster.power_off(host)?;
    }
    cluster.clusterctl_fails(3, &["scale", "-p", "app", "web=2"], 3)?;
    cluster.terminate_daemon(3)?;
    let unsaid = cluster.shell(3, "clusterd --config /etc/clusterd.toml recover");
    let unsaid = unsaid.err().map(|reason| reason.to_string()).unwrap_or_default();
    ensure(unsaid.contains("`--lost host1,host2`"), || {
        format!("expected a hint about --lost: {unsaid}")
    })?;
    cluster.start_daemon(3)?;
    cluster.wait_for_daemon(3)?;
    let started = lab::now();
    cluster.run_block(alone)?;
    eventually("all services to run on the survivor", || check_healthy(&cluster, 3, 1))?;
    note(&format!(
        "the surviving manager runs all services after {}",
        format_seconds(started.elapsed())
    ));
    let now = cluster.running_containers(&[3])?;
    ensure(kept.is_subset(&now), || format!("containers were replaced: {kept:?}, now {now:?}"))?;
    let secrets = cluster.clusterctl_ok(3, &["secret", "ls"])?.stdout;
    ensure(secrets.contains("kept"), || secrets)?;

    for host in [1, 2] {
        cluster.power_on(host)?;
    }
    check_excluded(&cluster, [1, 2])?;
    check_healthy(&cluster, 3, 1)?;
    cluster.clusterctl_ok(3, &["scale", "-p", "app", "web=2"])?;

    cluster.run_block(token)?;
    cluster.run_block(join)?;
    cluster.run_block(forget)?;
    eventually("all services to run on two hosts", || {
        let status = cluster.status(3)?;
        let nodes = &status.nodes;
        ensure(nodes.len() == 2 && nodes.iter().all(Node::is_healthy), || format!("{nodes:?}"))?;
        check_healthy(&cluster, 3, status.voters)
    })?;
    eventually("the removed host to stop its containers", || {
        let output = cluster.clusterctl(2, &["status"])?.stderr;
        ensure(
            output.contains("was removed") && cluster.running_containers(&[2])?.is_empty(),
            || output,
        )
    })
}

/// Waits until managers that a recovery left out name the command that lets them join again.
fn check_excluded(cluster: &Cluster, hosts: [u8; 2]) -> TestResult {
    for host in hosts {
        eventually("the manager to notice its removal", || {
            let output = cluster.clusterctl(host, &["status"])?;
            let expected = format!(
                "join --replace host{host} --token-file token {}",
                cluster.host(3)?.control_address()
            );
            ensure(!output.success() && output.stderr.contains(&expected), || {
                output.stdout + &output.stderr
            })
        })?;
    }
    Ok(())
}

/// All managers are gone. A new host restores a backup, and the surviving worker reconnects by itself.
pub(crate) fn fault_04_a_backup_brings_all_back() -> TestResult {
    let cluster = Cluster::create(options("clabb", 12, 3), &[1, 2])?;
    cluster.join(3, "worker", &[])?;
    cluster.deploy(1, &example_file("app.yml"))?;
    cluster.scale_app("web=3")?;
    let secret = cluster.write_file("kept.txt", "a secret that is kept")?.display().to_string();
    cluster.clusterctl_ok(1, &["secret", "create", "kept", &secret])?;
    let page = blocks("Back up the cluster")?;
    let [backup] = page.as_slice() else {
        return Err(format!("the section has {} blocks", page.len()).into());
    };
    let page = blocks("Restore a backup")?;
    let [restore, join] = page.as_slice() else {
        return Err(format!("the section has {} blocks", page.len()).into());
    };
    note(cluster.run_block(backup)?.trim());
    let early =
        cluster.run_block(restore).err().map(|reason| reason.to_string()).unwrap_or_default();
    ensure(early.contains("is already node host1 of a cluster"), || {
        format!("expected a rejection on a member: {early}")
    })?;
    cluster.start_daemon(1)?;
    cluster.wait_for_daemon(1)?;
    let kept = cluster.running_containers(&[3])?;
    ensure(!kept.is_empty(), || "host3 runs nothing".to_owned())?;
    for host in [1, 2] {
        cluster.power_off(host)?;
    }
    for host in [1, 2] {
        replace_host(&cluster, host)?;
    }
    reject_invalid_backups(&cluster)?;

    let started = lab::now();
    cluster.run_block(restore)?;
    eventually("all services to run on the new host and the worker", || {
        check_healthy(&cluster, 1, 1)
    })?;
    note(&format!(
        "all services run {} after the restore started",
        format_seconds(started.elapsed())
    ));
    let now = cluster.running_containers(&[3])?;
    ensure(kept.is_subset(&now), || format!("containers were replaced: {kept:?}, now {now:?}"))?;
    let secrets = cluster.clusterctl_ok(1, &["secret", "ls"])?.stdout;
    ensure(secrets.contains("kept"), || secrets)?;
    cluster.run_block(join)?;
    eventually("three healthy nodes", || {
        let nodes = cluster.status(1)?.nodes;
        ensure(nodes.len() == 3 && nodes.iter().all(Node::is_healthy), || format!("{nodes:?}"))
    })
}

/// Replaces a host by a new one with the same address, which has only the images.
fn replace_host(cluster: &Cluster, host: u8) -> TestResult {
    let data = cluster.host(host)?.data_dir();
    fs::remove_dir_all(&data)?;
    fs::create_dir_all(&data)?;
    cluster.power_on(host)?;
    cluster.wait_for_daemon(host)?;
    let left = cluster.docker(host, &["ps", "--all", "--quiet"])?.ok()?.stdout;
    for container in left.split_whitespace() {
        cluster.docker(host, &["rm", "--force", container])?.ok()?;
    }
    Ok(())
}

/// A backup that cannot be opened changes nothing. The daemon then belongs to no cluster, and the right
/// passphrase works.
fn reject_invalid_backups(cluster: &Cluster) -> TestResult {
    cluster.terminate_daemon(1)?;
    for (prepare, file, expected) in [
        ("head -c 18 /dev/urandom | base64 > words", "cluster.backup", "wrong passphrase"),
        ("cp passphrase words; head -c 2000 cluster.backup > cut", "cut", "truncated or damaged"),
        ("echo hello > words", "cluster.backup", "at least 12 characters"),
    ] {
        cluster.shell(1, prepare)?;
        let args =
            "clusterd --config /etc/clusterd.toml restore --replace host1 --advertise 10.0.0.11";
        let tried = cluster.shell(1, &format!("{args} --passphrase-file words {file}"));
        let output = tried.err().map(|reason| reason.to_string()).unwrap_or_default();
        ensure(output.contains(expected), || format!("{file}: {output}"))?;
    }
    cluster.start_daemon(1)?;
    Ok(cluster.wait_for_daemon(1)?)
}

/// All hosts were off until every certificate had expired. The managers recover by themselves. A worker needs
/// one command and keeps its id and its volumes.
pub(crate) fn fault_28_all_certificates_have_expired() -> TestResult {
    let cluster = Cluster::create(options("clabx", 15, 4), &MANAGERS)?;
    cluster.join(4, "worker", &[])?;
    let text = fs::read_to_string(example_file("journal.yml"))?;
    let on_worker = "deploy: {placement: {constraints: [node.role == worker]}}\n    volumes:";
    cluster.deploy_text(1, &text.replacen("volumes:", on_worker, 1), &[])?.ok()?;
    eventually("the file to be written", || {
        let reply = cluster.http_get(4, 8090, "/write/data/note/kept")?;
        ensure(reply.status == 200, || format!("{reply:?}"))
    })?;
    let before = node_ids(&cluster)?;
    let authority = read_authority(&cluster)?;
    for host in cluster.host_numbers() {
        cluster.power_off(host)?;
    }
    for host in cluster.host_numbers() {
        expire_certificate(&cluster, &authority, host)?;
    }
    for host in cluster.host_numbers() {
        cluster.power_on(host)?;
    }
    let started = lab::now();
    eventually("the managers to recover", || {
        let status = cluster.status(1)?;
        ensure(!status.read.stale && status.voters_ready == 3, || format!("{:?}", status.nodes))?;
        let worker = status.nodes.iter().find(|n| n.name == "host4").ok_or("no worker")?;
        ensure(worker.readiness == "lost", || format!("an expired worker is {}", worker.readiness))
    })?;
    note(&format!(
        "the managers recovered {} after the power was back",
        format_seconds(started.elapsed())
    ));

    let page = blocks("Start hosts with expired certificates")?;
    let [token, join] = page.as_slice() else {
        return Err(format!("the section has {} blocks", page.len()).into());
    };
    cluster.run_block(token)?;
    cluster.run_block(join)?;
    eventually("the worker to return with its volume", || {
        let nodes = cluster.status(1)?.nodes;
        ensure(nodes.iter().all(Node::is_healthy), || format!("{nodes:?}"))?;
        let reply = cluster.http_get(4, 8090, "/file/data/note")?;
        ensure(reply.body == "kept", || format!("{reply:?}"))
    })?;
    let after = node_ids(&cluster)?;
    ensure(before == after, || format!("{before:?} became {after:?}"))?;
    let again = cluster.run_block(join).err().map(|reason| reason.to_string()).unwrap_or_default();
    ensure(again.contains("already"), || {
        format!("expected a rejection of a valid certificate: {again}")
    })
}

/// The nodes' ids by name.
fn node_ids(cluster: &Cluster) -> TestResult<BTreeMap<String, u64>> {
    Ok(cluster.status(1)?.nodes.into_iter().map(|n| (n.name, n.id)).collect())
}

/// Reads the cluster's certificate authority from a backup.
fn read_authority(cluster: &Cluster) -> TestResult<Authority> {
    let args = "as long as it needs to be";
    let passphrase = cluster.write_file("passphrase", args)?.display().to_string();
    let file = cluster.write_file("backup", "")?;
    let shown = file.display().to_string();
    cluster.clusterctl_ok(1, &["backup", "--passphrase-file", &passphrase, &shown])?;
    let whole = Passphrase::parse(args)?.open(&fs::read(&file)?)?;
    let end = whole.iter().position(|byte| *byte == b'\n').ok_or("no cluster key")?;
    let sealer = Sealer::new(&ClusterKey::parse(std::str::from_utf8(&whole[..end])?)?);
    let founded =
        RecoveryImage::from_backup(&whole[end + 1..])?.state.cluster.ok_or("no cluster")?;
    let key = sealer.open(&founded.sealed_key, b"authority key")?;
    Ok(Authority::load(&founded.authority, std::str::from_utf8(&key)?)?)
}

/// Replaces a host's certificate by one that was issued four months ago.
fn expire_certificate(cluster: &Cluster, authority: &Authority, host: u8) -> TestResult {
    let host = cluster.host(host)?;
    let own = StolenIdentity::from(host)?;
    let Peer::Node { id, role, .. } = Peer::from_pem(&own.certificate)? else {
        return Err("no node's certificate".into());
    };
    let then = grpc::now() - Duration::from_secs(120 * 86_400);
    let old = authority.sign_node(&KeyRequest::from_pem(&own.key)?.csr_der, id, role, then)?;
    Ok(fs::write(host.data_dir().join("certificate.pem"), old)?)
}

/// A host gets another address and later the old one again. The other nodes follow, and its containers keep
/// running.
pub(crate) fn nodes_report_a_changed_address(cluster: &Cluster) -> TestResult {
    let page = blocks("Change a host's address")?;
    let [nodes] = page.as_slice() else {
        return Err(format!("the section has {} blocks", page.len()).into());
    };
    let before = cluster.running_containers(&MANAGERS)?;
    let old = cluster.host(3)?.address.to_string();
    let new = format!("{old}9");
    for (from, to) in [(&old, &new), (&new, &old)] {
        change_address(cluster, 3, from, to)?;
        let started = lab::now();
        eventually("the new address to be listed", || {
            let output = cluster.run_block(nodes)?;
            ensure(output.contains(&format!("{to}:")), || output)?;
            let nodes = cluster.status(1)?.nodes;
            ensure(nodes.iter().all(Node::is_healthy), || format!("{nodes:?}"))
        })?;
        note(&format!("{to} listed after {}", format_seconds(started.elapsed())));
    }
    // The host has its first address again, which the lab uses for requests.
    cluster.wait_until_healthy()?;
    let after = cluster.running_containers(&MANAGERS)?;
    ensure(before == after, || format!("containers were replaced: {before:?}, now {after:?}"))
}
