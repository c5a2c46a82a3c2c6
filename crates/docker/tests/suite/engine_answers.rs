//! Answers that only some engines give, or only damaged ones. Each test names the source of its answers. Fields that
//! the client does not read are left out.

use crate::mock_engine::{Answer, CLUSTER, MockEngine, error};
use crate::support::{service, task};
use agent::{Action, ActionResult, ContainerId, ContainerState, ContentDirectories};
use docker::ResolvedImage;
use model::{Logging, PullPolicy, ServiceSpec};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const DIGEST: &str = "sha256:14f68d67baec049bcadb082918212a54d95d8586ce603330aee0f96cda9b77c9";

fn labels() -> Value {
    json!({ "cluster.id": CLUSTER, "cluster.task": "7-0", "cluster.project": "shop" })
}

fn inspected(id: &str) -> Answer {
    let state = json!({ "Status": "running", "StartedAt": "2026-12-25T18:22:09Z" });
    (200, json!({ "Id": id, "State": state, "Config": { "Labels": labels() } }).to_string())
}

fn listed(id: &str, state: &str, status: &str) -> Value {
    json!({ "Id": id, "State": state, "Status": status, "Labels": labels() })
}

/// Answers the requests that create a container.
fn creating(request: &str, log_driver: &str) -> Answer {
    match request {
        "GET /info" => (200, json!({ "LoggingDriver": log_driver }).to_string()),
        "POST /containers/create" => (201, json!({ "Id": "new", "Warnings": [] }).to_string()),
        "GET /containers/new/json" => inspected("new"),
        line if line.starts_with("GET /networks/") => (200, "{}".to_owned()),
        _ => error(404, "No such image"),
    }
}

/// Creates a container and returns the body of the request.
async fn create(mock: &MockEngine, spec: ServiceSpec) -> Value {
    let assignment = task(&mock.engine, 7, spec);
    let config =
        agent::container_config(mock.engine.cluster(), &assignment, &ContentDirectories::default());
    let result = mock.engine.execute(&Action::Create(Box::new(config))).await;
    assert!(matches!(result, ActionResult::Succeeded(Some(_))), "{result:?}");
    serde_json::from_slice(&mock.last_request("POST /containers/create").body).unwrap()
}

/// Source: Docker Engine 20.10.24, after the container's folder under `overlay2` was moved away.
#[tokio::test]
async fn a_container_that_cannot_be_inspected_has_the_state_from_the_list() {
    let damaged = Arc::new(AtomicBool::new(false));
    let is_damaged = Arc::clone(&damaged);
    let mock = MockEngine::start(move |request| match request {
        "GET /containers/json" => {
            let bad = listed("bad", "exited", "Exited (137) 1 second ago");
            (200, json!([bad, listed("good", "running", "Up 3 minutes")]).to_string())
        }
        "GET /containers/bad/json" if is_damaged.load(Ordering::Relaxed) => {
            error(500, "stat /var/lib/docker/overlay2/5d1c: no such file or directory")
        }
        "GET /containers/bad/json" => inspected("bad"),
        "GET /containers/good/json" => inspected("good"),
        _ => (200, "[]".to_owned()),
    });
    let before = mock.engine.list().await.unwrap().containers;
    damaged.store(true, Ordering::Relaxed);
    let after = mock.engine.list().await.unwrap().containers;
    assert_eq!(after[1], before[1]);
    assert_eq!(after[0].state, ContainerState::Exited { code: 137, out_of_memory: false });
    assert!(before[0].started > 0);
    assert_eq!(after[0].started, before[0].started, "or the agent would discard it as outdated");
    let alone = mock.engine.inspect(&ContainerId("bad".into())).await.unwrap();
    assert_eq!(alone.as_ref(), Some(&after[0]), "events and actions see the same");
}

/// Source: Docker Engine 28.5.2 with the containerd image store, after `docker load` of another `app:1`.
#[tokio::test]
async fn an_image_that_lost_its_tag_is_found_by_its_id() {
    let mock = MockEngine::start(|request| {
        if request == format!("GET /images/{DIGEST}/json") {
            return (200, json!({ "Id": DIGEST, "RepoTags": [], "RepoDigests": [] }).to_string());
        }
        creating(request, "json-file")
    });
    let running = |image: &str| {
        let mut spec = service("true");
        spec.container.image.resolved = Some(image.to_owned());
        spec
    };
    let pinned = format!("app@{DIGEST}");
    assert_eq!(create(&mock, running(&pinned)).await["Image"], DIGEST);
    assert_eq!(create(&mock, running("app@sha256:ab")).await["Image"], "app@sha256:ab");
    assert_eq!(mock.engine.image_id(&pinned).await.unwrap().as_deref(), Some(DIGEST));
    let found = mock.engine.resolve(&pinned, PullPolicy::Never, None).await.unwrap();
    assert_eq!(found, ResolvedImage::Digest(pinned));
}

/// Source: `GET /info` of Docker Engine 28.5.2.
#[tokio::test]
async fn containers_use_the_default_log_driver_of_their_engine() {
    let log_config = async |default: &'static str, logging: Option<Logging>| {
        let mock = MockEngine::start(move |request| creating(request, default));
        let mut spec = service("true");
        spec.container.logging = logging;
        create(&mock, spec).await["HostConfig"]["LogConfig"].take()
    };
    assert_eq!(Box::pin(log_config("local", None)).await, Value::Null);
    let rotated = json!({ "Type": "json-file", "Config": { "max-size": "10m", "max-file": "3" } });
    assert_eq!(Box::pin(log_config("json-file", None)).await, rotated);
    let own = Logging { driver: "syslog".into(), ..Logging::default() };
    assert_eq!(
        Box::pin(log_config("local", Some(own))).await,
        json!({ "Type": "syslog", "Config": {} })
    );
}

/// Source: `docker load` of an empty file and of text, on Docker Engine 20.10.24 and 28.5.2.
#[tokio::test]
async fn data_that_is_no_image_archive_gets_a_plain_error() {
    let load = async |message: &'static str| {
        let answer = json!({ "errorDetail": { "message": message }, "error": message });
        let mock = MockEngine::start(move |_| (200, answer.to_string()));
        let archive = futures::stream::iter([bytes::Bytes::from("hello")]);
        mock.engine.load(archive).await.unwrap_err().to_string()
    };
    for message in [
        "open /var/lib/docker/tmp/docker-import-42/repositories: no such file or directory",
        "unrecognized image format",
        "unexpected EOF",
    ] {
        assert!(load(message).await.starts_with("not a complete image archive"), "{message}");
    }
    assert_eq!(load("no space left on device").await, "no space left on device");
}
