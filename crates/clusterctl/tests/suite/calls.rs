//! API calls: retries, stale reads, errors and output formats.

use crate::fake::{FakeDaemon, ProgramResult, Sandbox, no_quorum, node, replica, service};
use api::v1::exec_reply::Part as Reply;
use api::v1::exec_request::Part as Asked;
use api::v1::*;
use std::io::Write;
use std::process::Stdio;
use tonic::Status;

#[test]
fn retries_of_a_write_have_one_request_id() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.writes = vec![Status::unavailable("leader changed, retry"); 2]);
    let ran = Sandbox::with(&fake).run("scale web=4 --detach");
    assert_eq!(ran.code, 0, "{ran:?}");
    let scales = fake.script(|s| s.scales.clone());
    assert_eq!(scales.len(), 3);
    let id = scales[0].request.unwrap();
    assert!(scales.iter().all(|s| s.request == Some(id)), "{scales:?}");
    assert_eq!((id.stamp, id.high == 0 && id.low == 0), (5_000, false));
    assert_eq!((scales[0].project.as_str(), scales[0].seen), ("shop", 7));
    assert_eq!(scales[0].counts.get("web"), Some(&4));
}

#[test]
fn two_writes_have_two_request_ids() {
    let fake = FakeDaemon::new();
    let sandbox = Sandbox::with(&fake);
    sandbox.run("scale web=4 -d");
    sandbox.run("scale web=4 -d");
    let scales = fake.script(|s| s.scales.clone());
    assert_ne!(scales[0].request, scales[1].request);
}

#[test]
fn a_write_survives_the_death_of_the_daemon_that_took_it() {
    let (first, second) = (FakeDaemon::new(), FakeDaemon::new());
    let (received, receiver) = std::sync::mpsc::channel();
    // The first daemon stops while it handles the call.
    first.script(|s| {
        s.on_scale = Some(Box::new(move || {
            let _ = received.send(());
            std::thread::park_timeout(std::time::Duration::from_secs(20));
        }));
    });
    let mut sandbox = Sandbox::with(&first);
    let child = sandbox
        .command("scale web=4 -d")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    receiver.recv_timeout(std::time::Duration::from_secs(20)).unwrap();
    sandbox.stop();
    sandbox.serve(&second);
    let ran = ProgramResult::of(&child.wait_with_output().unwrap());
    assert_eq!(ran.code, 0, "{ran:?}");
    let ids = second.script(|s| s.scales.iter().map(|s| s.request).collect::<Vec<_>>());
    assert_eq!(ids.len(), 1);
    assert!(ids[0].is_some_and(|id| id.stamp == 5_000));
}

#[test]
fn a_write_fails_at_once_without_a_quorum() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.writes = vec![no_quorum()]);
    let ran = Sandbox::with(&fake).run("scale web=4");
    assert_eq!((ran.code, fake.script(|s| s.scales.len())), (3, 1), "{ran:?}");
    assert!(ran.stderr.contains("error: no quorum (1/3)\nhint: "), "{ran:?}");
    let fake = FakeDaemon::new();
    fake.script(|s| {
        s.read.stale = true;
        s.read.why_stale = "no quorum (1/3)".into();
        s.read.stale_error = Some(api::no_quorum(1, 3));
    });
    let ran = Sandbox::with(&fake).run("scale web=4");
    assert_eq!((ran.code, fake.script(|s| s.scales.len())), (3, 0), "{ran:?}");
}

#[test]
fn a_rejected_write_is_not_retried() {
    let fake = FakeDaemon::new();
    let moved = "somebody else changed shop meanwhile (generation 8, you saw 7); look again";
    fake.script(|s| s.writes = vec![Status::aborted(moved)]);
    let ran = Sandbox::with(&fake).run("scale web=4");
    assert_eq!((ran.code, fake.script(|s| s.scales.len())), (1, 1));
    assert!(ran.stderr.contains(moved), "{ran:?}");
}

#[test]
fn stale_reads_print_a_warning_and_clean_data() {
    let fake = FakeDaemon::new();
    fake.script(|s| {
        s.replicas = vec![vec![replica("web.1", "running", "")]];
        s.read.stale = true;
        s.read.age_ms = 12_000;
        s.read.why_stale = "no quorum (1/3)".into();
    });
    let sandbox = Sandbox::with(&fake);
    let ran = sandbox.run("ps --json");
    assert_eq!((ran.code, ran.json()[0]["name"].as_str()), (0, Some("web.1")));
    assert_eq!(ran.stderr, "warning: showing what node1 knew 12s ago: no quorum (1/3)\n");
    let ran = sandbox.run("ps");
    assert!(ran.stdout.starts_with("NAME") && ran.stderr.contains("node1 knew 12s ago"), "{ran:?}");
}

#[test]
fn an_unreachable_daemon_is_reported_with_a_hint() {
    let ran = Sandbox::empty().run("ps");
    assert_eq!(ran.code, 3);
    assert!(
        ran.stderr.contains("cannot reach clusterd at ")
            && ran.stderr.contains("systemctl status clusterd")
    );
    let ran = ProgramResult::of(
        &Sandbox::empty().command_without_socket("--context prod ps").output().unwrap(),
    );
    assert_eq!(ran.code, 1);
    assert!(ran.stderr.contains("context prod not found"), "{ran:?}");
}

#[test]
fn attack_15_names_from_a_server_cannot_move_the_cursor() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.nodes = vec![node("n\x1b[2J\u{202e}1")]);
    let ran = Sandbox::with(&fake).run("nodes");
    assert!(ran.stdout.contains("n\\u{1b}[2J\\u{202e}1"), "{ran:?}");
}

#[test]
fn only_the_token_is_printed_to_standard_output() {
    let ran = Sandbox::with(&FakeDaemon::new()).run("token manager");
    assert_eq!((ran.code, ran.stdout.as_str()), (0, "CLUSTER-1-m-abc\n"));
    let line = "clusterctl join --token-file FILE 10.0.0.1:7070 10.0.0.2:7070";
    assert!(ran.stderr.contains(line) && !ran.stderr.contains("CLUSTER-1-m-abc"), "{ran:?}");
}

#[test]
fn json_fields_are_named_like_those_of_the_api() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.nodes = vec![node("node1")]);
    let sandbox = Sandbox::with(&fake);
    let nodes = sandbox.run("--json nodes").json();
    assert_eq!(nodes[0]["readiness"], "ready");
    assert_eq!(nodes[0]["reserved_milli_cpus"], 0);
    let status = sandbox.run("--json status").json();
    assert_eq!((&status["leader"], &status["quorum"]), (&"node1".into(), &true.into()));
    assert_eq!(sandbox.run("--json ls").json()[0]["generation"], 7);
    assert_eq!(sandbox.run("--json events").json()[0]["kind"], "joined");
    assert_eq!(sandbox.run("--json version").json()["server"]["version"], "9.9.9");
    assert_eq!(sandbox.run("inspect node1").json()["kind"], "node");
}

#[test]
fn one_of_several_projects_must_be_selected() {
    let fake = FakeDaemon::new();
    let project = |name: &str| ProjectSummary { name: name.into(), ..ProjectSummary::default() };
    fake.script(|s| s.projects = vec![project("blog"), project("shop")]);
    let sandbox = Sandbox::with(&fake);
    let ran = sandbox.run("scale web=4 -d");
    assert_eq!(ran.code, 1);
    assert!(
        ran.stderr
            .contains("several projects are deployed: blog, shop\nhint: select one with -p NAME")
    );
    sandbox.write("docker-compose.yml", "name: blog\nservices: {web: {image: nginx}}\n");
    assert_eq!(sandbox.run("scale web=4 -d").code, 0);
    assert_eq!(sandbox.run("-p shop scale web=4 -d").code, 0);
    assert_eq!(sandbox.run("scale other/web=4 -d").code, 0);
    let asked = fake.script(|s| s.scales.iter().map(|s| s.project.clone()).collect::<Vec<_>>());
    assert_eq!(asked, ["blog", "shop", "other"]);
}

#[test]
fn logs_are_merged_with_names() {
    let fake = FakeDaemon::new();
    let line = |replica: &str, text: &str| LogsReply {
        replica: replica.into(),
        line: text.as_bytes().to_vec(),
        ..LogsReply::default()
    };
    fake.script(|s| s.logs = vec![line("web.10", "up\n"), line("db.1", "ready")]);
    let sandbox = Sandbox::with(&fake);
    assert_eq!(sandbox.run("logs").stdout, "web.10  | up\ndb.1    | ready\n");
    let json = sandbox.run("--json logs").stdout;
    assert!(json.lines().all(|l| l.starts_with('{')) && json.lines().count() == 2, "{json}");
}

#[test]
fn exec_passes_input_output_and_code() {
    let fake = FakeDaemon::new();
    fake.script(|s| {
        s.exec =
            vec![Reply::Output(b"out".to_vec()), Reply::Error(b"err".to_vec()), Reply::ExitCode(7)];
    });
    let sandbox = Sandbox::with(&fake);
    let mut child = sandbox
        .command("exec -i -e A=1 web.2 -- cat -n")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(b"hello").unwrap();
    let ran = ProgramResult::of(&child.wait_with_output().unwrap());
    assert_eq!((ran.code, ran.stdout.as_str(), ran.stderr.as_str()), (7, "out", "err"));
    let asked = fake.script(|s| s.exec_asked.clone());
    let Asked::Start(start) = &asked[0] else { panic!("{asked:?}") };
    assert_eq!((start.project.as_str(), start.replica.as_str()), ("shop", "web.2"));
    assert_eq!(
        (&start.command[..], &start.environment[..]),
        (&["cat".into(), "-n".into()][..], &["A=1".into()][..])
    );
    assert!(asked.contains(&Asked::Input(b"hello".to_vec())));
    assert_eq!(asked.last(), Some(&Asked::EndOfInput(true)));
}

#[test]
fn exec_ends_before_its_input() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.exec = vec![Reply::ExitCode(0)]);
    let sandbox = Sandbox::with(&fake);
    let mut child = sandbox.command("exec web.2 true").stdin(Stdio::piped()).spawn().unwrap();
    let input = child.stdin.take();
    assert_eq!(child.wait().unwrap().code(), Some(0));
    drop(input);
}

#[test]
fn images_are_sent_completely_and_a_failing_node_fails_the_command() {
    let fake = FakeDaemon::new();
    let loaded = |node: &str, error: &str| LoadedImage {
        node: node.into(),
        loaded: "shop/web:1".into(),
        error: error.into(),
    };
    fake.script(|s| s.images = LoadImageReply { nodes: vec![loaded("node1", "")] });
    let sandbox = Sandbox::with(&fake);
    std::fs::write(sandbox.path("image.tar"), vec![7; 3_000_000]).unwrap();
    let ran = sandbox.run("image load image.tar");
    assert_eq!((ran.code, fake.script(|s| s.image_bytes)), (0, 3_000_000), "{ran:?}");
    fake.script(|s| s.images.nodes.push(loaded("node2", "disk full")));
    assert_eq!(sandbox.run("image load image.tar").code, 1);
    assert_eq!(sandbox.run("image load none.tar").code, 1);
}

#[test]
fn an_empty_image_archive_is_not_sent() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.image_bytes = 1);
    let sandbox = Sandbox::with(&fake);
    sandbox.write("empty.tar", "");
    for (file, message) in [("-", "stdin is empty"), ("empty.tar", "empty.tar is empty")] {
        let ran = sandbox.run(&format!("image load {file}"));
        assert!(ran.code == 1 && ran.stderr.contains(message), "{ran:?}");
        assert!(ran.stderr.contains("docker save IMAGE"), "{ran:?}");
    }
    assert_eq!(fake.script(|s| s.image_bytes), 1, "the daemon was not called");
}

#[test]
fn commands_for_this_host_need_its_socket() {
    let ran = Sandbox::with(&FakeDaemon::new()).run("--context prod init");
    assert_eq!(ran.code, 2, "{ran:?}");
    let ran = Sandbox::with(&FakeDaemon::new()).run("join --token nonsense 10.0.0.1");
    assert_eq!(ran.code, 1);
    assert!(ran.stderr.contains("invalid join token") && !ran.stderr.contains("nonsense"));
}

#[test]
fn completion_scripts_contain_the_commands() {
    let ran = Sandbox::empty().run("completion bash");
    assert!(ran.code == 0 && ran.stdout.contains("deploy"), "{}", ran.code);
}

#[test]
fn a_closed_standard_output_is_not_an_error() {
    let fake = FakeDaemon::new();
    let line =
        LogsReply { replica: "web.1".into(), line: vec![b'x'; 4_000], ..LogsReply::default() };
    fake.script(|s| s.logs = vec![line; 200]);
    let sandbox = Sandbox::with(&fake);
    let mut child =
        sandbox.command("logs").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let ran = ProgramResult::of(&child.wait_with_output().unwrap());
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""));
}

#[test]
fn draining_waits_until_the_node_is_empty() {
    let fake = FakeDaemon::new();
    fake.script(|s| {
        s.nodes = vec![node("node2")];
        s.services = vec![vec![service("web", 1)]];
        s.replicas = vec![vec![replica("web.1", "running", "")], Vec::new()];
    });
    let ran = Sandbox::with(&fake).run("nodes drain node2");
    assert_eq!((ran.code, ran.stdout.as_str()), (0, "node2 drained\n"), "{ran:?}");
    assert!(ran.stderr.contains("shop/web.1  Running on node2\nshop/web.1  Removed\n"), "{ran:?}");
}
