//! Scripts read the output of `--json`. Everything that release 0.1.0 printed is still printed, with the same values.
//!
//! The expected output was written by the program of that release, for the same answers of the daemon:
//! `RELEASED_CLUSTERCTL=PATH cargo test -p clusterctl released` writes it again. Fields may be added, but never changed or
//! removed.

#[path = "../../../../tests/compatibility/compare.rs"]
mod compare;

use crate::fake::{FakeDaemon, ProgramResult, Sandbox};
use api::v1::*;
use compare::differences;
use serde_json::{Map, Value};
use std::process::Command;

const EXPECTED: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compatibility/0.1.0/output.json");

/// Commands that print JSON.
const COMMANDS: [&str; 36] = [
    "backup --passphrase-file passphrase copy",
    "check",
    "config",
    "config create tls passphrase",
    "config ls",
    "config rm tls",
    "context ls",
    "deploy -d",
    "deploy --dry-run",
    "down -d",
    "events",
    "image load image.tar",
    "inspect node1",
    "logs",
    "ls",
    "ls -s",
    "network doctor",
    "network inspect front",
    "network ls",
    "nodes",
    "nodes activate node1",
    "nodes label node1 disk=ssd",
    "nodes voters 3",
    "policy grant pid",
    "policy ls",
    "ps",
    "rollout pause",
    "rollout status",
    "scale -d web=4",
    "secret ls",
    "stats --no-stream",
    "status",
    "token worker",
    "top --no-stream",
    "version",
    "--stale status",
];

/// Texts for people, which may be reworded.
const TEXTS: [&str; 4] = ["help", "instead", "message", "why"];

const FILE: &str = "\
name: shop
services:
  web:
    image: nginx
    imgae: nginx
    pid: host
    container_name: web
    expose: ['80']
    deploy: {replicas: 2}
";

fn text(text: &str) -> String {
    text.to_owned()
}

fn texts(text: &str) -> Vec<String> {
    vec![text.to_owned()]
}

fn a_node() -> NodeSummary {
    NodeSummary {
        id: 2,
        name: text("node1"),
        role: text("manager"),
        voter: true,
        leader: true,
        address: text("10.0.0.1:7070"),
        availability: text("active"),
        readiness: text("ready"),
        away: true,
        engine_ready: true,
        engine: text("28.1"),
        version: text("0.1.0"),
        milli_cpus: 4_000,
        memory: 5,
        reserved_milli_cpus: 6,
        reserved_memory: 7,
        memory_free: 8,
        tasks: 9,
        labels: [(text("disk"), text("ssd"))].into(),
        broken_links: texts("node2"),
        busy_ports: vec![80],
        disk_pressure: true,
        os: text("linux"),
        arch: text("amd64"),
        ..NodeSummary::default()
    }
}

fn a_service() -> ServiceSummary {
    let waiting =
        WaitingSummary { replica: text("shop/web.2"), reason: text("full"), ..<_>::default() };
    let rollout = RolloutSummary {
        state: text("rolling out"),
        paused: true,
        ended: true,
        back: true,
        reason: text("1 failed"),
        release: 10,
        left: 11,
        failed: 12,
        last_failure: text("exited (1)"),
        ..RolloutSummary::default()
    };
    ServiceSummary {
        autoscale: None,
        project: text("shop"),
        name: text("web"),
        mode: text("replicated"),
        image: text("nginx"),
        wanted: 13,
        running: 14,
        healthy: 15,
        updated: 16,
        ports: texts("80->80/tcp"),
        generation: 17,
        waiting: vec![waiting],
        removed: true,
        completed: 18,
        one_off: true,
        rollout: Some(rollout),
    }
}

fn a_replica() -> ReplicaSummary {
    ReplicaSummary {
        project: text("shop"),
        service: text("web"),
        name: text("web.1"),
        task: text("7-0"),
        node: text("node1"),
        image: text("nginx"),
        state: text("running"),
        condition: text("running"),
        healthy: true,
        wanted: true,
        generation: 19,
        age_ms: 20,
        restarts: 21,
        reason: text("a reason"),
        memory: 22,
        current: true,
        address: text("10.128.0.2"),
        ports: texts("80->80/tcp"),
        ..ReplicaSummary::default()
    }
}

fn a_network() -> Network {
    let replica =
        NetworkReplica { name: text("web.1"), node: text("node1"), address: text("10.128.0.2") };
    let service = NetworkService {
        project: text("shop"),
        service: text("web"),
        aliases: texts("www"),
        addresses: texts("10.160.0.1"),
        replicas: vec![replica],
    };
    Network {
        project: text("shop"),
        name: text("front"),
        called: text("front"),
        internal: true,
        attachable: true,
        mtu: 1_400,
        subnets: vec![NetworkSubnet { node: text("node1"), subnet: text("10.128.0.0/23") }],
        services: vec![service],
    }
}

fn some_stats() -> StatsReply {
    let usage = |at_ns| Usage {
        at_ns,
        cpu_ns: at_ns / 4,
        memory: 23,
        memory_limit: 24,
        received: 25,
        sent: 26,
        read: 27,
        written: 28,
        pids: 29,
    };
    let usage = Some(usage(1_000_000_000));
    let replica = ReplicaStats {
        project: text("shop"),
        service: text("web"),
        name: text("web.1"),
        task: text("7-0"),
        node: text("node1"),
        usage,
    };
    let node = NodeStats { name: text("node1"), error: text("no answer"), usage };
    StatsReply { replicas: vec![replica], nodes: vec![node] }
}

/// A daemon that sets every field of its answers that release 0.1.0 knows.
fn daemon() -> FakeDaemon {
    let fake = FakeDaemon::new();
    let scaled = vec![Scaled { service: text("web"), from: 30, to: 31 }];
    fake.script(|s| {
        s.read = ReadInfo {
            age_ms: 32,
            index: 33,
            now: 34,
            served_by: text("node1"),
            why_stale: text("asked for"),
            ..ReadInfo::default()
        };
        s.nodes = vec![a_node()];
        s.services = vec![vec![a_service()]];
        s.replicas = vec![vec![a_replica()]];
        s.networks = vec![a_network()];
        s.findings = vec![Finding {
            node: text("node1"),
            to: text("node2"),
            aspect: text("rules"),
            took_us: 35,
            ..Finding::default()
        }];
        s.policies = vec![Policy { project: text("shop"), granted: texts("pid") }];
        s.stats = vec![some_stats()];
        s.logs = vec![LogsReply {
            replica: text("shop/web.1"),
            node: text("node1"),
            stderr: true,
            at: text("2026-01-02T03:04:05Z"),
            line: b"hello\n".to_vec(),
        }];
        s.events = vec![EventsReply {
            index: 36,
            wall_ms: 37,
            text: text("node1 joined"),
            kind: text("joined"),
            position: 0,
        }];
        s.deploy_reply = DeployReply {
            missing_images: Vec::new(),
            index: 38,
            generation: 39,
            remarks: texts("a remark"),
            scaled: scaled.clone(),
            changed: texts("web"),
            ..DeployReply::default()
        };
        s.write_reply = WriteReply { index: 40, generation: 41, scaled };
        s.rollout_reply = SetRolloutReply { index: 42, generation: 43, services: texts("web") };
        s.images.nodes =
            vec![LoadedImage { node: text("node1"), loaded: text("nginx"), error: text("") }];
    });
    fake
}

/// Runs each command, and returns what it printed. Some print one document per line.
fn output() -> Map<String, Value> {
    let sandbox = Sandbox::with(&daemon());
    sandbox.write("passphrase", "a phrase that is long enough");
    sandbox.write("image.tar", "an image");
    let run = |command: &&str| {
        // `check` needs mistakes, and the others need a file without any.
        let mistakes = |line: &&str| {
            !["imgae", "pid", "container_name"].iter().any(|word| line.contains(word))
        };
        let valid: Vec<&str> = FILE.lines().filter(mistakes).collect();
        let file = if *command == "check" { FILE.to_owned() } else { valid.join("\n") };
        sandbox.write("compose.yml", &file);
        let mut client = sandbox.command(&format!("--json {command}"));
        if let Some(released) = std::env::var_os("RELEASED_CLUSTERCTL") {
            let mut other = Command::new(released);
            other.args(client.get_args()).env_clear().current_dir(sandbox.folder.path());
            other.env("HOME", sandbox.folder.path()).env("CLUSTER_SOCKET", sandbox.socket());
            client = other;
        }
        let ran = ProgramResult::of(&client.output().unwrap());
        let documents = serde_json::Deserializer::from_str(&ran.stdout).into_iter();
        let documents: Result<Vec<Value>, _> = documents.collect();
        let documents = documents.unwrap_or_else(|e| panic!("{command}: {e}: {ran:?}"));
        assert!(!documents.is_empty(), "{command}: {ran:?}");
        ((*command).to_owned(), documents.into())
    };
    COMMANDS.iter().map(run).collect()
}

#[test]
fn json_of_the_first_release_is_still_printed() {
    let new = output();
    if std::env::var_os("RELEASED_CLUSTERCTL").is_some() {
        std::fs::write(EXPECTED, serde_json::to_string_pretty(&new).unwrap() + "\n").unwrap();
    }
    let old: Value = serde_json::from_str(&std::fs::read_to_string(EXPECTED).unwrap()).unwrap();
    assert_eq!(old.as_object().unwrap().len(), COMMANDS.len());
    let problems = differences("", &old, &new.into(), &TEXTS);
    assert!(problems.is_empty(), "{problems:#?}");
}
