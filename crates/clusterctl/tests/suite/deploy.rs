//! `deploy` and `down`: requests, output and exit codes.

use crate::fake::{FakeDaemon, Sandbox, node, replica, service};
use api::v1::*;

const FILE: &str = "\
name: shop
services:
  web:
    image: nginx
    deploy: {replicas: 2}
  api:
    image: api
    environment: {DB: 'http://web:80'}
";

fn sandbox(fake: &FakeDaemon) -> Sandbox {
    fake.script(|s| {
        s.nodes = vec![node("node1"), node("node2"), node("node3")];
        s.deploy_reply = DeployReply { index: 10, generation: 8, ..DeployReply::default() };
        s.services = vec![vec![service("web", 2), service("api", 1)]];
    });
    let sandbox = Sandbox::with(fake);
    sandbox.write("docker-compose.yml", FILE);
    sandbox
}

fn all() -> Vec<ReplicaSummary> {
    ["web.1", "web.2", "api.1"].map(|name| replica(name, "running", "")).to_vec()
}

#[test]
fn restricted_keys_are_reported_before_the_deployment() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| s.replicas = vec![all()]);
    let file =
        FILE.replace("image: nginx\n", "image: nginx\n    expose: [80]\n    privileged: true\n");
    sandbox.write("docker-compose.yml", &file);
    let refused = sandbox.run("deploy");
    assert!(refused.code == 1 && refused.stderr.contains("--allow-host"), "{refused:?}");
    assert!(fake.script(|s| s.deploys.is_empty()), "nothing is sent");
    let ran = sandbox.run("deploy --allow-host");
    assert_eq!(ran.code, 0, "{ran:?}");
    let at = |text: &str| ran.stderr.find(text).unwrap_or_else(|| panic!("{text}: {}", ran.stderr));
    let start = at("Resolving images");
    assert!(at("harmless here: services.web.expose") < start);
    assert!(at("allowed by policy or --allow-host: services.web.privileged") < start);
    assert!(fake.script(|s| s.deploys.remove(0)).allow_host);
}

#[test]
fn only_images_that_the_cluster_lacks_are_built() {
    use std::os::unix::fs::PermissionsExt;
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    let file = FILE.replace("    image: ", "    build: .\n    image: ");
    sandbox.write("docker-compose.yml", &file);
    sandbox.write("Dockerfile", "FROM scratch\n");
    let script = "#!/bin/sh\necho \"$BUILDX_NO_DEFAULT_ATTESTATIONS $*\" >>calls\necho archive\n";
    let docker = sandbox.write("docker", script);
    std::fs::set_permissions(docker, std::fs::Permissions::from_mode(0o755)).unwrap();
    fake.script(|s| {
        s.deploy_reply.missing_images = vec!["api".into()];
        s.images.nodes = vec![LoadedImage::default()];
    });
    let dry_run = sandbox.run("deploy --dry-run");
    assert!(dry_run.stderr.contains("images to build first: api"), "{dry_run:?}");
    fake.script(|s| s.deploys.clear());
    let output = sandbox.command("deploy --detach").env("PATH", sandbox.path("")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let calls = std::fs::read_to_string(sandbox.path("calls")).unwrap();
    let builds: Vec<&str> = calls.lines().filter(|call| call.contains(" build ")).collect();
    assert!(builds.len() == 1 && builds[0].starts_with("1 build --tag api "), "{calls}");
    let offered =
        fake.script(|s| s.deploys.iter().map(|d| d.buildable_images.len()).collect::<Vec<_>>());
    assert_eq!(offered, [2, 0]);
}

#[test]
fn a_link_to_the_folder_of_a_running_project_does_not_start_a_second_one() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    std::fs::create_dir(sandbox.path("shop")).unwrap();
    sandbox.write("shop/compose.yml", &FILE.replace("name: shop\n", ""));
    std::os::unix::fs::symlink("shop", sandbox.path("current")).unwrap();
    let refused = sandbox.run("deploy --detach -f current/compose.yml");
    assert!(refused.code == 1 && refused.stderr.contains("-p shop"), "{refused:?}");
    assert!(fake.script(|s| s.deploys.is_empty()), "nothing is sent");
    let ran = sandbox.run("-p shop deploy --detach -f current/compose.yml");
    assert_eq!(ran.code, 0, "{ran:?}");
}

#[test]
fn a_deployment_waits_until_everything_runs() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| {
        s.replicas = vec![vec![replica("web.1", "starting", "")], all()];
        s.deploy_reply.scaled = vec![Scaled { service: "web".into(), from: 4, to: 2 }];
        s.deploy_reply.remarks = vec!["image api is known to no registry".into()];
    });
    let ran = sandbox.run("deploy");
    assert_eq!(ran.code, 0, "{ran:?}");
    for line in [
        "warning: image api is known to no registry\n",
        "shop/web  4 → 2 replicas, as set in the Compose file\n",
        "shop/web.1  Starting on node2\n",
        "shop/web.1  Running on node2\n",
    ] {
        assert!(ran.stderr.contains(line), "{line} in {}", ran.stderr);
    }
    let deploy = fake.script(|s| s.deploys.remove(0));
    assert_eq!((deploy.seen, deploy.dry_run, deploy.allow_host), (7, false, false));
    assert_eq!(compose::parse_canonical(&deploy.document, false).unwrap().name.as_str(), "shop");
}

#[test]
fn a_timeout_fails_with_the_unfinished_replicas() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| {
        let mut replicas = all();
        replicas[1] = replica("web.2", "waiting", "2 nodes lack memory (need 512 MiB)");
        s.replicas = vec![replicas];
    });
    let ran = sandbox.run("up --timeout 1s");
    assert_eq!(ran.code, 1, "{ran:?}");
    let missing = "  shop/web.2: Pending: 2 nodes lack memory (need 512 MiB)";
    assert!(
        ran.stderr.contains("error: timed out after 1s") && ran.stderr.contains(missing),
        "{ran:?}"
    );
    assert_eq!(sandbox.run("up --detach").code, 0);
}

#[test]
fn a_failed_deployment_shows_the_last_output_of_its_replicas() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| {
        let mut replicas = all();
        let info = WaitingInfo { last_failure: "exited (1)".into(), ..WaitingInfo::default() };
        let failed = replica("web.2", "waiting", "not restarted");
        replicas[1] = ReplicaSummary { given_up: true, waiting: Some(info), ..failed };
        s.replicas = vec![replicas];
        s.logs = vec![LogsReply { line: b"no database\n".to_vec(), ..LogsReply::default() }];
    });
    let ran = sandbox.run("deploy");
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("\nlast output of web.2:\n  no database\n"), "{}", ran.stderr);
    assert_eq!(fake.script(|s| s.logs_asked.remove(0)).names, ["web.2"]);
}

#[test]
fn a_deployment_that_another_one_replaces_has_failed() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| {
        s.replicas = vec![all()];
        s.projects[0].release = 4;
        s.release_after_deploy = 6;
    });
    let ran = sandbox.run("deploy");
    let message = "release 5 of shop was replaced by release 6 before it was complete";
    assert!(ran.code == 1 && ran.stderr.contains(message), "{ran:?}");
}

#[test]
fn a_read_from_before_the_change_is_no_success() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| {
        s.replicas = vec![all()];
        s.deploy_reply.index = 11;
    });
    assert_eq!(sandbox.run("deploy --timeout 1s").code, 1, "the read is older than the change");
    fake.script(|s| s.read.index = 11);
    assert_eq!(sandbox.run("deploy --timeout 1s").code, 0);
}

#[test]
fn an_invalid_file_is_not_deployed() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    sandbox.write("bad.yml", "name: shop\nservices:\n  web:\n    imgae: nginx\n");
    let ran = sandbox.run("deploy -f bad.yml");
    assert_eq!((ran.code, fake.script(|s| s.deploys.len())), (1, 0));
    assert!(
        ran.stderr.contains("--> bad.yml:4:5") && ran.stderr.contains("imgae: nginx"),
        "{ran:?}"
    );
    let ran = sandbox.run("deploy -f none.yml");
    assert!(ran.code == 1 && ran.stderr.contains("cannot read none.yml"), "{ran:?}");
}

#[test]
fn a_dry_run_changes_nothing() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    let ran = sandbox.run("deploy --dry-run");
    assert_eq!(ran.code, 0);
    assert!(fake.script(|s| s.deploys.iter().all(|d| d.dry_run)));
    assert!(ran.stderr.contains("  image: nginx → api\n"), "{ran:?}");
}

#[test]
fn json_is_printed_after_the_wait() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| s.replicas = vec![all()]);
    let document = sandbox.run("--json deploy").json();
    assert_eq!((&document["project"], &document["generation"]), (&"shop".into(), &8.into()));
}

#[test]
fn credentials_are_sent_on_request_only() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    std::fs::create_dir(sandbox.path(".docker")).unwrap();
    sandbox.write(".docker/config.json", r#"{"auths":{"ghcr.io":{"auth":"Ym9iOng="}}}"#);
    sandbox.run("deploy -d");
    sandbox.run("deploy -d --with-registry-auth");
    let logins = fake.script(|s| s.deploys.iter().map(|d| d.logins.len()).collect::<Vec<_>>());
    assert_eq!(logins, [0, 1]);
}

#[test]
fn another_folder_of_the_same_name_removes_no_services() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    std::fs::create_dir(sandbox.path("shop")).unwrap();
    sandbox.write("shop/compose.yml", "services: {web: {image: nginx}}\n");
    let ran = sandbox.run("deploy -d -f shop/compose.yml");
    assert!(ran.code == 1 && ran.stderr.contains("lacks deployed services (shop/api)"), "{ran:?}");
    assert!(fake.script(|s| s.deploys.is_empty()));
    let ran = sandbox.run("-f shop/compose.yml up -d --remove-orphans");
    let removed = ran.stderr.contains("shop/api  removed: not in the Compose file\n");
    assert!(ran.code == 0 && removed, "{ran:?}");
    assert!(!fake.script(|s| s.deploys.remove(0)).keep_orphans);
}

#[test]
fn services_that_the_file_lacks_are_kept_and_not_waited_for() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    sandbox.write("docker-compose.yml", "name: shop\nservices: {web: {image: nginx}}\n");
    fake.script(|s| s.replicas = vec![all()[..2].to_vec()]);
    let ran = sandbox.run("deploy");
    assert!(ran.code == 0 && ran.stderr.contains("warning: keeping shop/api"), "{ran:?}");
    assert!(fake.script(|s| s.deploys.remove(0)).keep_orphans);
    fake.script(|s| s.removes_orphans = true);
    let ran = sandbox.run("deploy");
    assert!(ran.code == 1 && ran.stderr.contains("upgrade the managers"), "{ran:?}");
    assert!(fake.script(|s| s.deploys.is_empty()));
}

/// A container that crashes after a second is running whenever the cluster has just restarted it.
#[test]
fn a_replica_that_has_just_started_is_not_deployed_yet() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    let young = all().into_iter().map(|replica| ReplicaSummary { age_ms: 100, ..replica });
    fake.script(|s| s.replicas = vec![young.collect()]);
    let ran = sandbox.run("deploy --timeout 1s");
    assert!(ran.code == 1 && ran.stderr.contains("shop/web.1: Starting"), "{ran:?}");
}

#[test]
fn removing_an_unknown_project_succeeds() {
    let fake = FakeDaemon::new();
    let ran = sandbox(&fake).run("down other");
    assert!(ran.code == 0 && ran.stderr.contains("other is not deployed"), "{ran:?}");
}

#[test]
fn down_waits_until_everything_is_removed() {
    let fake = FakeDaemon::new();
    let sandbox = sandbox(&fake);
    fake.script(|s| {
        s.write_reply.index = 10;
        s.services.push(Vec::new());
        s.services.insert(0, s.services[0].clone());
        s.replicas = vec![all(), Vec::new()];
    });
    let ran = sandbox.run("down");
    assert_eq!((ran.code, ran.stdout.as_str()), (0, "shop removed\n"));
}
