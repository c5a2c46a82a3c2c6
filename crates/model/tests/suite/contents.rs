//! Secrets and configs: versions, users, deletion and access.

use crate::common::*;
use model::*;
use std::collections::{BTreeMap, BTreeSet};

const SECRET: ContentKind = ContentKind::Secret;

fn key(kind: ContentKind, name: &str) -> ContentKey {
    ContentKey { kind, name: name.parse().unwrap() }
}

fn id(version: &str) -> ContentId {
    ContentId { kind: SECRET, version: version.into() }
}

fn content(size: usize) -> Content {
    Content { bytes: Bytes(vec![7; 3].into()), size: size as u64 }
}

/// A service with a secret of its project, or with an external one.
fn with(version: &str, external: Option<&str>) -> ServiceSpec {
    let mut spec = service();
    spec.container.files = vec![ContentMount {
        content: key(SECRET, "token"),
        external: external.map(|e| e.parse().unwrap()),
        version: version.into(),
        target: "/run/secrets/token".into(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        bundle: None,
    }];
    spec
}

fn deploying(spec: ServiceSpec, contents: &[(&str, usize)]) -> Command {
    let contents = contents.iter().map(|(v, size)| (id(v), content(*size))).collect();
    let spec = project("shop", &[("web", spec)]);
    let (powers, grant) = (BTreeSet::new(), false);
    Command::Deploy(Deploy {
        spec,
        expected_generation: None,
        logins: BTreeMap::new(),
        contents,
        privileges: powers,
        grant_privileges: grant,
    })
}

fn create(name: &str, version: &str) -> Command {
    Command::CreateContent(CreateContent {
        key: key(SECRET, name),
        version: version.into(),
        content: content(5),
    })
}

fn refusal(outcome: Outcome) -> ContentRefusal {
    match outcome {
        Outcome::Refused(Refusal::Content(why)) => why,
        other => panic!("{other:?}"),
    }
}

fn versions(log: &Log) -> Vec<&str> {
    log.state.contents.keys().map(|id| id.version.as_str()).collect()
}

#[test]
fn certificates_go_to_all_nodes_and_changing_one_restarts_nothing() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let secret = |name: &str, version: &str| SecretRef {
        name: name.parse().unwrap(),
        external: (name == "key").then(|| "tls-key".parse().unwrap()),
        version: version.into(),
    };
    let certified = |version: &str| {
        let matches = HttpMatch { host: Some("a.example".into()), path: "/".into() };
        let (certificate, key) = (secret("certificate", version), secret("key", "k"));
        let tls = Some(HttpTls { certificate, key, redirect: true });
        ServiceSpec { http: vec![HttpRule { tls, ..HttpRule::plain(matches, 80) }], ..service() }
    };
    let why = refusal(log.apply(deploying(certified("1"), &[("1", 5)])));
    assert!(matches!(why, ContentRefusal::NotFoundForService { .. }), "{why:?}");
    log.apply(create("tls-key", "k"));
    let why = refusal(log.apply(deploying(certified("1"), &[])));
    assert_eq!(why, ContentRefusal::NotSent(key(SECRET, "certificate")));
    log.apply(deploying(certified("1"), &[("1", 5)]));
    for node in [1, 2] {
        let has = |version: &str| log.state.content_for(NodeId(node), &id(version)).is_some();
        assert!(has("1") && has("k"), "node {node} answers for it, whatever runs there");
    }
    assert!(log.state.content_for(NodeId(9), &id("1")).is_none(), "not a node");
    let view = log.state.view_for(NodeId(2), &log.state.cluster_view());
    let site = &view.http_routes[0];
    let shown = CertificateIds { certificate: id("1"), key: id("k") };
    assert_eq!((&site.certificates, &site.https_redirects), (&vec![shown], &site.matches));
    let why = refusal(log.apply(Command::RemoveContent(key(SECRET, "tls-key"))));
    assert!(matches!(why, ContentRefusal::InUse { .. }));
    log.apply(deploying(certified("2"), &[("2", 5)]));
    assert_eq!(log.service("shop", "web").generation, 1);
    assert_eq!(versions(&log), ["2", "k"], "the one before is forgotten");
    log.apply(deploying(service(), &[]));
    assert_eq!(versions(&log), ["k"]);
}

#[test]
fn only_changed_content_creates_a_new_generation() {
    let mut log = Log::founded();
    let changed = |outcome| match outcome {
        Outcome::Accepted { changed, .. } => changed.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!(changed(log.apply(deploying(with("1", None), &[("1", 5)]))), 1);
    assert_eq!(changed(log.apply(deploying(with("1", None), &[("1", 5)]))), 0);
    assert_eq!(changed(log.apply(deploying(with("2", None), &[("2", 5)]))), 1);
    assert_eq!(versions(&log), ["2"], "no task was made of the first one");
}

#[test]
fn versions_are_kept_for_tasks_and_rollbacks() {
    let mut log = Log::founded();
    log.apply(deploying(with("1", None), &[("1", 5)]));
    let task = log.create("shop", "web", 1, 1).unwrap();
    log.apply(deploying(with("2", None), &[("2", 5)]));
    assert_eq!(versions(&log), ["1", "2"]);
    log.report(1, task, TaskState::Exited { code: 0 }, false);
    log.apply(Command::Plan(vec![Change::DeleteTask { task }]));
    assert_eq!(versions(&log), ["1", "2"], "the roll-out may go back to it");
    log.apply(Command::Remove(Remove { project: "shop".parse().unwrap(), volumes: false }));
    let services: Vec<ServiceId> = log.state.services.keys().copied().collect();
    log.apply(Command::Plan(
        services.iter().map(|s| Change::DeleteService { service: *s }).collect(),
    ));
    assert!(log.state.contents.is_empty());
}

#[test]
fn refuses_missing_or_too_large_content() {
    let mut log = Log::founded();
    let why = refusal(log.apply(deploying(with("1", None), &[])));
    assert_eq!(why, ContentRefusal::NotSent(key(SECRET, "token")));
    let large = limits::MAX_CONTENT_BYTES + 1;
    let why = refusal(log.apply(deploying(with("1", None), &[("1", large)])));
    assert_eq!(why.to_string(), "secret too large (maximum 500 KiB)");
    let many: Vec<String> = (0..5).map(|n| n.to_string()).collect();
    let many: Vec<(&str, usize)> =
        many.iter().map(|v| (v.as_str(), limits::MAX_CONTENT_BYTES)).collect();
    let why = refusal(log.apply(deploying(with("1", None), &many)));
    assert!(why.to_string().contains("in a project too large"), "{why}");
    assert!(log.state.contents.is_empty() && log.state.projects.is_empty());
}

#[test]
fn enforces_the_total_content_limit() {
    let mut log = Log::founded();
    let most = limits::MAX_CLUSTER_CONTENT_BYTES / limits::MAX_CONTENT_BYTES;
    let make = |n: usize| {
        let (key, version) = (key(SECRET, &format!("s{n}")), format!("v{n}"));
        let content = content(limits::MAX_CONTENT_BYTES);
        Command::CreateContent(CreateContent { key, version, content })
    };
    for n in 0..most {
        assert_eq!(log.apply(make(n)), Outcome::Done);
    }
    let why = refusal(log.apply(make(most)));
    assert!(why.to_string().contains("in the cluster too large"), "{why}");
}

#[test]
fn external_secret_in_use_cannot_be_removed() {
    let mut log = Log::founded();
    let deploy = deploying(with("9", Some("shared")), &[]);
    let why = refusal(log.apply(deploy.clone()));
    assert_eq!(
        why.to_string(),
        "shop/web uses secret shared, which does not exist; create it with `clusterctl secret create shared FILE`"
    );
    assert_eq!(log.apply(create("shared", "9")), Outcome::Done);
    assert!(matches!(refusal(log.apply(create("shared", "8"))), ContentRefusal::AlreadyExists(_)));
    assert!(matches!(log.apply(deploy), Outcome::Accepted { .. }));
    let remove = || Command::RemoveContent(key(SECRET, "shared"));
    let why = refusal(log.apply(remove()));
    assert!(why.to_string().starts_with("secret shared is in use by shop/web;"), "{why}");
    log.apply(deploying(service(), &[]));
    assert_eq!(versions(&log), ["9"], "unused, and yet not ours to forget");
    assert_eq!(log.apply(remove()), Outcome::Done);
    assert!(log.state.contents.is_empty());
    assert!(matches!(refusal(log.apply(remove())), ContentRefusal::NotFound(_)));
    let config = Command::RemoveContent(key(ContentKind::Config, "shared"));
    assert!(matches!(refusal(log.apply(config)), ContentRefusal::NotFound(_)));
}

#[test]
fn attack_04_node_gets_only_secrets_of_its_own_tasks() {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    log.apply(deploying(with("1", None), &[("1", 5)]));
    let (one, two) = (NodeId(1), log.state.node_named(&"n2".parse().unwrap()).unwrap().id);
    assert_eq!(log.state.content_for(one, &id("1")), None, "nothing runs there yet");
    let task = log.create("shop", "web", 1, 1).unwrap();
    assert!(log.state.content_for(one, &id("1")).is_some());
    assert_eq!(log.state.content_for(two, &id("1")), None);
    assert_eq!(log.state.content_for(one, &id("2")), None);
    log.report(1, task, TaskState::Exited { code: 0 }, false);
    assert_eq!(log.state.content_for(one, &id("1")), None, "it has ended");
}

#[test]
fn attack_19_debug_output_hides_secrets() {
    let bytes: Vec<u8> = b"hunter2".to_vec();
    let content = Content { bytes: Bytes(bytes.into()), size: 7 };
    assert_eq!(format!("{content:?}"), "Content(7 bytes)");
}

#[test]
fn bundles_outside_of_the_log_have_a_limit_of_their_own() {
    let large = |count: usize| {
        let Command::Deploy(mut deploy) = deploying(service(), &[]) else { unreachable!() };
        let content = Content::outside_log(limits::MAX_BUNDLE_BYTES as u64);
        let id = |n: usize| ContentId { kind: ContentKind::Bundle, version: n.to_string() };
        deploy.contents = (0..count).map(|n| (id(n), content.clone())).collect();
        Command::Deploy(deploy)
    };
    let fit = limits::MAX_CLUSTER_BUNDLE_BYTES / limits::MAX_BUNDLE_BYTES;
    let mut log = Log::founded();
    assert!(matches!(log.apply(large(fit)), Outcome::Accepted { .. }));
    assert_eq!(log.state.large_bundles().count(), 0, "no service uses them");
    let refusal = refused(log.apply(large(fit + 1))).to_string();
    assert!(refusal.starts_with("total of all shipped folders in the cluster"), "{refusal}");
}
