//! Behaviour that callers rely on besides the golden cases: project names, precedence of variables, canonical documents,
//! and references between services.

use compose::{
    Diagnostics, Input, Loaded, MountedSource, SourceFile, canonical, load, parse_canonical,
};
use model::{Share, SharedResource};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[expect(clippy::unnecessary_wraps, reason = "it must have the type `ReadFile`")]
fn no_files(_: &str) -> Result<Option<Vec<u8>>, String> {
    Ok(None)
}

fn input(text: &str) -> Input<'static> {
    Input {
        files: vec![SourceFile { name: "compose.yml".to_owned(), bytes: text.as_bytes().to_vec() }],
        project_name: None,
        folder: "/srv/My-Shop.2".to_owned(),
        environment: BTreeMap::new(),
        dotenv: vec![],
        read_file: &no_files,
        ignore: BTreeSet::new(),
        allow_host: false,
        grants: std::collections::BTreeMap::new(),
        eligible_nodes: Some(3),
        profiles: vec![],
        ..Input::default()
    }
}

fn read(text: &str) -> Loaded {
    load(input(text)).unwrap_or_else(|e| panic!("{e}"))
}

fn refusal(result: Result<impl Sized, Diagnostics>) -> String {
    result
        .err()
        .expect("a refusal")
        .errors()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

const ONE_SERVICE: &str = "services: {web: {image: nginx}}";

#[test]
fn project_name_comes_from_option_then_environment_then_file_then_folder() {
    let name = |text: &str, change: &dyn Fn(&mut Input<'_>)| {
        let mut input = input(text);
        change(&mut input);
        load(input).map_or_else(|e| e.to_string(), |l| l.spec.name.to_string())
    };
    let named = format!("name: from-$WHERE\n{ONE_SERVICE}");
    let environment = |input: &mut Input<'_>| {
        input.environment.insert("WHERE".to_owned(), "file".to_owned());
    };
    assert_eq!(name(ONE_SERVICE, &|_| ()), "my-shop2");
    assert_eq!(name(&named, &environment), "from-file");
    let both = |input: &mut Input<'_>| {
        environment(input);
        input.environment.insert("COMPOSE_PROJECT_NAME".to_owned(), "from-shell".to_owned());
    };
    assert_eq!(name(&named, &both), "from-shell");
    let all = |input: &mut Input<'_>| {
        both(input);
        input.project_name = Some("given".to_owned());
    };
    assert_eq!(name(&named, &all), "given");
    assert!(
        name(ONE_SERVICE, &|i| i.project_name = Some("No Good".to_owned()))
            .contains("valid project name")
    );
    assert!(
        name(ONE_SERVICE, &|i| i.folder = "/...".to_owned())
            .contains("cannot be used as a project name")
    );
}

#[test]
fn the_project_name_can_be_interpolated() {
    let loaded = read(
        "name: shop\nservices: {web: {image: nginx, hostname: \"$COMPOSE_PROJECT_NAME-web\"}}",
    );
    let web = loaded.spec.services.values().next().expect("one service");
    assert_eq!(web.container.hostname.as_deref(), Some("shop-web"));
}

#[test]
fn shell_variables_override_dotenv_and_environment_overrides_env_file() {
    let env_file = |path: &str| {
        assert_eq!(
            path, "conf/web.env",
            "paths are relative to the project folder and have no dots"
        );
        Ok(Some(b"A=file\nB=file\nE=${A}$B$D\n".to_vec()))
    };
    let text = "services: {web: {image: nginx, env_file: ./conf/../conf/web.env, environment: {A: $A, C: $C}}}";
    let mut input = input(text);
    input.read_file = &env_file;
    input.environment.insert("A".to_owned(), "shell".to_owned());
    let bytes = b"A=dotenv\nC=dotenv\nD=${A}\n".to_vec();
    input.dotenv = vec![SourceFile { name: ".env".to_owned(), bytes }];
    let loaded = load(input).unwrap_or_else(|e| panic!("{e}"));
    let web = loaded.spec.services.values().next().expect("one service");
    let got: Vec<String> =
        web.container.environment.iter().map(|(k, v)| format!("{k}={v}")).collect();
    assert_eq!(got, ["A=shell", "B=file", "C=dotenv", "E=shellfileshell"]);
}

#[test]
fn an_invalid_line_in_dotenv_is_reported_without_its_value() {
    let mut input = input(ONE_SERVICE);
    let bytes = b"A=1\nB C=s3cret\n".to_vec();
    input.dotenv = vec![SourceFile { name: ".env".to_owned(), bytes }];
    assert_eq!(refusal(load(input)), ".env:2:1: error: expected `NAME=value`");
}

#[test]
fn detects_references_between_services() {
    let loaded = read(include_str!("../cases/refers.yml"));
    let refers = |name: &str| {
        let spec = &loaded.spec.services[&name.parse().expect("a service name")];
        spec.referenced_services.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    };
    // `redis.example` is another host, and `worker` shares no network with `web`.
    assert_eq!(refers("web"), "api db");
    assert_eq!(refers("api"), "redis");
    assert_eq!(refers("worker"), "");
    assert_eq!(refers("db"), "");
}

#[test]
fn the_canonical_document_contains_shared_namespaces_and_mounts() {
    let mut spec = read("services: {web: {image: nginx}, db: {image: db}}").spec;
    let db = "db".parse::<model::ServiceName>().expect("a service name");
    let web = spec.services.values_mut().next_back().expect("two services");
    let web = Arc::make_mut(web);
    for what in [
        SharedResource::Network,
        SharedResource::Ipc,
        SharedResource::Pid,
        SharedResource::Volumes { read_only: true },
        SharedResource::Volumes { read_only: false },
    ] {
        web.shares_with.push(Share { service: db.clone(), resource: what });
    }
    let text = canonical(&spec);
    for part in [
        "network_mode: \"service:db\"",
        "ipc: \"service:db\"",
        "pid: \"service:db\"",
        "volumes_from:\n      - \"db:ro\"\n      - db\n",
    ] {
        assert!(text.contains(part), "{part} is not in:\n{text}");
    }
}

#[test]
fn only_a_canonical_document_can_set_the_resolved_image() {
    let written = "services: {web: {image: nginx, x-cluster: {resolved: nginx@sha256:aa}}}";
    let mut spec = read(written).spec;
    let web = spec.services.values().next().expect("one service").clone();
    assert_eq!(
        web.container.image.resolved, None,
        "a file cannot choose what an image resolves to"
    );

    let mut resolved = (*web).clone();
    resolved.container.image.resolved = Some("nginx@sha256:bb".to_owned());
    spec.services.values_mut().for_each(|s| *s = Arc::new(resolved.clone()));
    spec.source = canonical(&spec);
    assert!(spec.source.contains("nginx@sha256:bb"));
    assert_eq!(parse_canonical(&spec.source, false), Ok(spec));
}

#[test]
fn a_canonical_document_cannot_refer_to_the_deployers_machine() {
    for (service, part) in [
        ("image: nginx, command: echo $HOME", "cannot use variables"),
        ("image: nginx, environment: [HOME]", "needs a value"),
        ("image: nginx, env_file: a.env", "cannot refer to files"),
        ("image: nginx, volumes: [\"/:/a\"]", "whole file system"),
        ("image: nginx, volumes: [\"/srv/../run//docker.sock:/a\"]", "engine's socket"),
        ("image: nginx, privileged: true", "`--allow-host`"),
        ("image: nginx, extends: web", "cannot have `extends`"),
        ("image: nginx, profiles: [a]", "cannot have `profiles`"),
        ("image: nginx, deploy: {replicas: many}", "whole number"),
        ("image: nginx, x-cluster: {resolvd: a}", "did you mean `resolved`?"),
    ] {
        let text = format!("name: a\nservices: {{web: {{{service}}}}}");
        let refused = refusal(parse_canonical(&text, false));
        assert!(refused.contains(part), "{service}: {refused}");
    }
    assert!(refusal(parse_canonical(ONE_SERVICE, false)).contains("needs a `name`"));
    assert!(refusal(parse_canonical("", false)).contains("empty"));
    let host = "name: a\nservices: {web: {image: nginx, volumes: [\"/:/a\"]}}";
    assert!(parse_canonical(host, true).is_ok());
}

#[test]
fn refuses_lists_that_exceed_the_limits_of_a_canonical_document() {
    let words = format!("services: {{web: {{image: nginx, command: \"{}\"}}}}", "a ".repeat(1_025));
    assert!(refusal(load(input(&words))).contains("`command`: more than 1024 entries"));
    let ranges: Vec<String> = (80..90).map(|i| format!("\"{i}00-{i}99:1-100\"")).collect();
    let ports = format!("services: {{web: {{image: nginx, ports: [{}]}}}}", ranges.join(", "));
    assert!(load(input(&ports)).is_ok());
    let ports = ports.replace("ports: [", "ports: [\"9100-9199:1-100\", ");
    assert!(refusal(load(input(&ports))).contains("`ports`: more than 1024 entries"));
    let mut strange = input("services: {web: {image: nginx, volumes: [./a:/a]}}");
    strange.folder = "/srv/\u{1b}[31m".to_owned();
    strange.eligible_nodes = Some(1);
    strange.project_name = Some("a".to_owned());
    assert!(refusal(load(strange)).contains("control characters"));
}

#[test]
fn refuses_no_files_and_too_many_files() {
    let mut none = input(ONE_SERVICE);
    none.files.clear();
    assert!(refusal(load(none)).contains("expected 1 to 64 Compose files"));
    let mut many = input(ONE_SERVICE);
    many.files = vec![many.files[0].clone(); 65];
    assert!(refusal(load(many)).contains("got 65"));
}

#[test]
fn relative_bind_mounts_are_paths_of_a_single_possible_node() {
    for (nodes, placement, is_path_of_node) in [
        (None, "", false),
        (Some(3), "", false),
        (Some(1), "", true),
        (Some(0), "", true),
        (None, "node.hostname == a", true),
        (Some(3), "node.hostname == a", true),
        (Some(3), "node.hostname != a", false),
        (Some(3), "node.labels.disk == ssd", false),
    ] {
        let constraint = if placement.is_empty() { "" } else { "'" };
        let text = format!(
            "services: {{web: {{image: nginx, volumes: [./a:/a], deploy: {{placement: {{constraints: [{constraint}{placement}{constraint}]}}}}}}}}"
        );
        let loaded = load(Input { eligible_nodes: nodes, ..input(&text) });
        let spec = loaded.unwrap_or_else(|e| panic!("{e}")).spec;
        let web = &spec.services[&"web".parse().expect("a service name")].container;
        let mounts = (web.mounts.len(), web.files.len());
        let expected = if is_path_of_node { (1, 0) } else { (0, 1) };
        assert_eq!(mounts, expected, "{nodes:?} {placement}");
    }
}

#[test]
fn files_of_the_project_are_shipped() {
    let examine = |path: &str| match path {
        "conf/a" | "conf" | "." => Ok(MountedSource::Files { ignored: 0 }),
        "none" => Ok(MountedSource::Missing),
        _ => Ok(MountedSource::Unshippable("it has 200.0 MiB".to_owned())),
    };
    let load = |mounts: &str| {
        let text = format!(
            "services:\n  web: {{image: nginx, volumes: [{mounts}]}}\n  job: {{image: nginx, volumes: [./conf/a:/b:ro]}}"
        );
        load(Input { examine_source: &examine, ..input(&text) })
    };
    let loaded = load("./conf/../conf/a:/a:ro, ./conf/:/c:ro").unwrap_or_else(|e| panic!("{e}"));
    let bundles: Vec<_> = loaded.spec.contents.keys().map(ToString::to_string).collect();
    assert_eq!(bundles.len(), 2, "each once: {bundles:?}");
    assert!(bundles.contains(&"bundle folder.conf".to_owned()), "{bundles:?}");
    let web = &loaded.spec.services[&"web".parse().expect("a service name")];
    let paths = web.container.files.iter().filter_map(|f| f.bundle.as_ref());
    assert_eq!(paths.map(|b| b.path.as_str()).collect::<Vec<_>>(), ["./conf/a", "./conf"]);
    assert!(web.container.mounts.is_empty());
    assert_eq!(parse_canonical(&loaded.spec.source, false), Ok(loaded.spec));
    let warnings = load("./none:/n:ro").unwrap_or_else(|e| panic!("{e}")).warnings;
    assert!(warnings.iter().any(|w| w.message.contains("empty folder")), "{warnings:?}");
    for (mounts, part) in [
        ("./large:/l:ro", "cannot ship `./large`: it has 200.0 MiB"),
        ("../conf:/l:ro", "outside of the project folder"),
        (".:/src, ./conf:/c:ro", "can replace `./conf` by a link to any path of the host"),
    ] {
        let refused = refusal(load(mounts));
        assert!(refused.contains(part), "{mounts}: {refused}");
    }
    let written = "services:\n  a: {image: a, volumes: [./conf:/c:ro]}\n  b: {image: b, volumes: [.:/src], deploy: {placement: {constraints: [node.hostname == a]}}}";
    let refused = refusal(compose::load(Input { examine_source: &examine, ..input(written) }));
    assert!(
        refused.contains("service `b` is bound to a node and writes to `./conf` there"),
        "{refused}"
    );
}

#[test]
fn every_relative_mount_gets_one_note() {
    let examine = |path: &str| {
        Ok(match path {
            "data" => MountedSource::Data("it contains PG_VERSION".to_owned()),
            "logs" => MountedSource::Empty,
            "~/media" => MountedSource::Unshippable("it has 200.0 MiB".to_owned()),
            _ => MountedSource::Files { ignored: 2 },
        })
    };
    let known = [("./old".to_owned(), Some("host2".to_owned()))].into();
    let deployed_folders: compose::DeployedFolders = [("shop".to_owned(), known)].into();
    for (mount, nodes, expected) in [
        (
            "./conf:/c",
            3,
            "`./conf` is copied to every node that needs it (.clusterignore leaves out 2)",
        ),
        ("./../conf:/c:ro", 3, "`../conf` is shipped with the deployment"),
        ("./data:/c", 3, "`./data` holds data (it contains PG_VERSION): it stays in place"),
        ("./logs:/c", 3, "`./logs` is empty: it becomes an empty volume"),
        ("~/media:/c:ro", 3, "`~/media` stays in place if this machine is a node"),
        ("./conf:/c", 1, "`./conf` is a path of the only node"),
        ("./old:/c", 1, "`./old` keeps its data on host2"),
    ] {
        let text = format!("name: shop\nservices: {{a: {{image: a, volumes: [\"{mount}\"]}}}}");
        let loaded = load(Input {
            examine_source: &examine,
            deployed_folders: deployed_folders.clone(),
            environment: [("HOME".to_owned(), "/home/dev".to_owned())].into(),
            eligible_nodes: Some(nodes),
            allow_host: true,
            ..input(&text)
        });
        let loaded = loaded.unwrap_or_else(|e| panic!("{e}"));
        let notes: Vec<_> = loaded.warnings.iter().map(|note| &note.message).collect();
        assert!(notes.len() == 1 && notes[0].starts_with(expected), "{mount}: {notes:?}");
        assert_eq!(parse_canonical(&loaded.spec.source, false), Ok(loaded.spec));
    }
}

#[test]
fn files_that_a_service_can_write_to_become_a_volume() {
    let text = "
services:
  a: {image: a, volumes: [./data:/data, ./conf:/conf:ro]}
  b: {image: b, volumes: [./data:/in:ro, ./data/logs/:/logs]}
";
    let loaded = load(Input { allow_host: true, ..input(text) }).unwrap_or_else(|e| panic!("{e}"));
    let mounted = |service: &str| -> Vec<String> {
        let spec = &loaded.spec.services[&service.parse().expect("a service name")];
        let files = spec.container.files.iter().map(|file| match file.working_copy() {
            Some(copy) => format!("{}/{} {}", copy.volume, copy.subpath, copy.read_only),
            None => file.content.to_string(),
        });
        files.collect()
    };
    assert_eq!(mounted("a"), ["folder.data/ false", "bundle folder.conf"]);
    assert_eq!(mounted("b"), ["folder.data/ true", "folder.data/logs false"]);
    let volumes: Vec<_> = loaded.spec.volumes.keys().map(ToString::to_string).collect();
    assert_eq!(volumes, ["folder.data"]);
    let shipped: Vec<_> = loaded.spec.contents.keys().map(ToString::to_string).collect();
    assert_eq!(shipped, ["bundle folder.conf", "bundle folder.data"]);
    assert_eq!(parse_canonical(&loaded.spec.source, true), Ok(loaded.spec));
    let taken = format!("{text}volumes: {{folder.data: }}");
    let refused = refusal(compose::load(Input { allow_host: true, ..input(&taken) }));
    assert!(refused.contains("rename the volume"), "{refused}");
}

#[test]
fn errors_name_the_file_among_several() {
    let mut input = input("services:\n  web: {image: nginx, tty: maybe}\n");
    let bytes = b"services:\n  web: {init: perhaps}\n".to_vec();
    input.files.push(SourceFile { name: "override.yml".to_owned(), bytes });
    let refused = refusal(load(input));
    assert!(
        refused.contains("compose.yml:2:28") && refused.contains("override.yml:2:15"),
        "{refused}"
    );
}

#[test]
fn contents_of_secrets_and_configs_are_kept_out_of_the_project() {
    let text = "
services:
  a: {image: a, secrets: [file, variable], configs: [written, external]}
  b: {image: b, profiles: [never], secrets: [unused]}
secrets:
  file: {file: ./token.bin}
  variable: {environment: PASSWORD}
  unused: {environment: NOT_SET}
configs: {written: {content: plain}, external: {external: true}}
";
    let read = |path: &str| Ok((path == "token.bin").then(|| vec![0, 159, 146, 150]));
    let input = |text: &str, password: &str| Input {
        files: vec![SourceFile { name: "c.yml".into(), bytes: text.as_bytes().to_vec() }],
        folder: "/srv/shop".into(),
        environment: [("PASSWORD".to_owned(), password.to_owned())].into(),
        read_file: &read,
        ..Input::default()
    };
    let loaded = load(input(text, "hunter2")).unwrap();
    let held: Vec<(String, Vec<u8>)> =
        loaded.contents.0.iter().map(|(key, bytes)| (key.to_string(), bytes.clone())).collect();
    let expected = [
        ("secret file".to_owned(), vec![0, 159, 146, 150]),
        ("secret variable".to_owned(), b"hunter2".to_vec()),
    ];
    assert_eq!(held, expected);
    let shown = format!("{loaded:?}");
    assert!(!shown.contains("hunter2") && !shown.contains("159, 146"), "{shown}");
    assert!(!loaded.spec.source.contains("hunter2"));
    assert!(parse_canonical(&loaded.spec.source, false).unwrap() == loaded.spec);

    let long = "x".repeat(model::limits::MAX_CONTENT_BYTES + 1);
    let refused = load(input(text, &long)).unwrap_err().to_string();
    assert!(refused.contains("secret variable is larger than 500 KiB"), "{}", refused.len());
    assert!(!refused.contains("xxx"));
    let many: Vec<String> =
        (0..5).map(|n| format!("  s{n}: {{environment: PASSWORD}}\n")).collect();
    let many = format!(
        "services: {{a: {{image: a, secrets: [s0, s1, s2, s3, s4]}}}}\nsecrets:\n{}",
        many.concat()
    );
    let refused = load(input(&many, &long[1..])).unwrap_err().to_string();
    assert!(refused.contains("exceed 2 MiB in total"), "{refused}");
}

#[test]
fn a_missing_restart_policy_differs_from_always_unless_a_node_or_the_client_is_older() {
    use model::RestartCondition::{Any, UnlessCompleted};
    let text = "services: {a: {image: x}, b: {image: x, restart: always}}";
    let sent = read(text).spec.source;
    let conditions = |level, is_older_client| {
        let mut spec = parse_canonical(&sent, false).unwrap();
        spec.adapt_default_restart(level, is_older_client);
        spec.services.values().map(|s| s.restart.condition).collect::<Vec<_>>()
    };
    assert_eq!(conditions(4, false), [UnlessCompleted, Any]);
    assert_eq!(conditions(3, false), [Any, Any]);
    assert_eq!(conditions(4, true), [Any, Any]);
}

#[test]
fn paths_that_must_not_be_created_are_listed() {
    let mount = |path: &str, create: bool| {
        format!(
            "{{type: bind, source: {path}, target: {path}, bind: {{create_host_path: {create}}}}}"
        )
    };
    let mounts = [mount("/mnt/share", false), mount("/srv/cache", true)].join(", ");
    let loaded = read(&format!("services: {{web: {{image: web, volumes: [{mounts}]}}}}"));
    assert_eq!(Vec::from_iter(loaded.required_paths), ["/mnt/share"]);
}
