//! `check` and `config`, which work offline.

use crate::fake::Sandbox;

const FILE: &str = "\
name: shop
services:
  web:
    image: nginx
    cap_drop: [ALL]
    expose: [80]
    container_name: front
";

#[test]
fn all_keys_are_listed_on_request() {
    let sandbox = Sandbox::empty();
    sandbox.write("compose.yaml", FILE);
    let ran = sandbox.run("check --all");
    assert_eq!(ran.code, 0, "{ran:?}");
    for (at, key, verdict) in [
        ("compose.yaml:4:5", "services.web.image", "honoured"),
        ("compose.yaml:5:5", "services.web.cap_drop", "honoured"),
        ("compose.yaml:6:5", "services.web.expose", "harmless here"),
        ("compose.yaml:7:5", "services.web.container_name", "emulated"),
    ] {
        let line = ran.stdout.lines().find(|l| l.contains(key)).unwrap_or_default();
        assert!(line.starts_with(at) && line.contains(verdict), "{key}: {line}");
    }
    let short = sandbox.run("check");
    assert!(
        short.stdout.contains("web.expose") && !short.stdout.contains("web.image"),
        "{short:?}"
    );
    assert!(short.stderr.contains("4 honoured (list them with --all)"), "{short:?}");
    let strict = sandbox.run("check --strict");
    assert_eq!(strict.code, 1, "{strict:?}");
    sandbox.write("compose.yaml", &FILE.replace("    expose: [80]\n", ""));
    assert_eq!(sandbox.run("check --strict").code, 0);
}

#[test]
fn json_contains_all_keys() {
    let sandbox = Sandbox::empty();
    sandbox.write("compose.yaml", FILE);
    let ran = sandbox.run("check --json");
    let document: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(document["deployable"], true);
    assert_eq!(document["counts"]["harmless here"], 1);
    assert_eq!(document["keys"].as_array().unwrap().len(), 6, "honoured ones too");
    let key = document["keys"].as_array().unwrap().iter().find(|k| k["line"] == 6).unwrap();
    assert_eq!((&key["key"], &key["column"]), (&"services.web.expose".into(), &5.into()));
}

#[test]
fn a_file_beside_the_compose_file_is_accepted_with_a_note() {
    let sandbox = Sandbox::empty();
    let file = "services: {web: {image: nginx, volumes: [./web.conf:/etc/web.conf]}}\n";
    sandbox.write("compose.yaml", file);
    sandbox.write("web.conf", "listen 80;\n");
    let ran = sandbox.run("check");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("add `:ro`"), "{ran:?}");
    assert_eq!(sandbox.run("config").code, 0);
    // A config works on every node too.
    let suggested = "services: {web: {image: nginx, configs: [{source: web_conf, target: /etc/web.conf}]}}\n\
                   configs: {web_conf: {file: ./web.conf}}\n";
    sandbox.write("compose.yaml", suggested);
    let ran = sandbox.run("check --strict");
    assert_eq!(ran.code, 0, "{ran:?}");
}

#[test]
fn a_mistake_is_shown_with_its_line() {
    let sandbox = Sandbox::empty();
    sandbox.write("compose.yaml", &FILE.replace("image:", "imgae:"));
    let ran = sandbox.run("check");
    assert_eq!(ran.code, 1, "{ran:?}");
    for part in ["unknown key `imgae`; did you mean `image`?", "compose.yaml:4:5", "^^^^^"] {
        assert!(ran.stderr.contains(part), "{part}: {}", ran.stderr);
    }
}

#[test]
fn attack_13_host_privileges_need_a_flag() {
    let sandbox = Sandbox::empty();
    sandbox.write("compose.yaml", &FILE.replace("cap_drop: [ALL]", "privileged: true"));
    let ran = sandbox.run("check");
    let line = ran.stdout.lines().find(|l| l.contains("privileged")).unwrap();
    assert!(ran.code == 1 && line.contains("needs a flag") && line.contains("--allow-host"));
    assert_eq!(sandbox.run("check --allow-host").code, 0);
    assert_eq!(sandbox.run("check --allow-host --strict").code, 1);
}

#[test]
fn config_merges_several_files() {
    let sandbox = Sandbox::empty();
    sandbox.write("compose.yaml", FILE);
    sandbox.write(
        "compose.override.yaml",
        "services: {web: {environment: {A: $A}}, more: {image: x, profiles: [p]}}\n",
    );
    sandbox.write(".env", "A=dotenv\nCOMPOSE_PROFILES=p\n");
    let ran = sandbox.run("config");
    assert_eq!(ran.code, 0, "{ran:?}");
    let spec = compose::parse_canonical(&ran.stdout, false).unwrap();
    assert_eq!(spec.source, ran.stdout);
    assert!(ran.stdout.contains("A: dotenv") && ran.stdout.contains("more:"), "{}", ran.stdout);

    sandbox.write("other.yaml", "services: {alone: {image: y}}\n");
    let named = sandbox.command("config").env("COMPOSE_FILE", "other.yaml").output().unwrap();
    let out = String::from_utf8(named.stdout).unwrap();
    assert!(out.contains("alone:") && !out.contains("front"), "{out}");
    let profile = sandbox.run("config --profile none");
    assert!(
        profile.code == 1 && profile.stderr.contains("no service has the profile"),
        "{profile:?}"
    );
}

#[test]
fn included_files_are_quoted_and_links_cannot_leave_the_folder() {
    let sandbox = Sandbox::empty();
    std::fs::create_dir(sandbox.path("part")).unwrap();
    sandbox.write("compose.yaml", "include: [part/app.yml]\nservices: {}\n");
    sandbox.write("part/app.yml", "services:\n  api: {image: x, comand: y}\n");
    let ran = sandbox.run("check");
    assert!(
        ran.stderr.contains("part/app.yml:2:19") && ran.stderr.contains("api: {image"),
        "{ran:?}"
    );
    std::fs::remove_file(sandbox.path("part/app.yml")).unwrap();
    std::os::unix::fs::symlink("/etc/passwd", sandbox.path("part/app.yml")).unwrap();
    let ran = sandbox.run("check");
    assert!(ran.code == 1 && ran.stderr.contains("--allow-host"), "{ran:?}");
    assert!(!ran.stderr.contains("root:"), "{ran:?}");
}

#[test]
fn large_files_are_checked_quickly() {
    let sandbox = Sandbox::empty();
    let service = |i: usize| {
        format!("  s{i}:\n    image: nginx\n    environment: {{A: b}}\n    expose: [80]\n")
    };
    let text: String = (0..50).map(service).collect();
    sandbox.write("compose.yaml", &format!("name: shop\nservices:\n{text}"));
    let ran = sandbox.run("check --all");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.lines().count() > 150);
}

/// Runs `check` with a memory limit in KiB. The program aborts if it needs more.
fn check_within(sandbox: &Sandbox, kib: u32) -> (Option<i32>, String) {
    let program = env!("CARGO_BIN_EXE_clusterctl");
    let done = std::process::Command::new("sh")
        .args(["-c", &format!("ulimit -v {kib} && exec {program} check")])
        .current_dir(sandbox.folder.path())
        .env("HOME", sandbox.folder.path())
        // Without this, the allocator reserves address space for each thread, which counts towards the limit.
        .env("MALLOC_ARENA_MAX", "1")
        .output()
        .expect("there is a shell");
    (done.status.code(), String::from_utf8_lossy(&done.stderr).into_owned())
}

#[test]
fn attack_11_hostile_files_need_little_memory() {
    let level = |n: usize| {
        let inner = if n == 0 { "lol".to_owned() } else { format!("*a{}", n - 1) };
        format!("x-{n}: &a{n} [{}]\n", vec![inner; 10].join(", "))
    };
    let bomb: String = (0..12).map(level).collect();
    let wide = format!("x: [{}]\n", vec!["a"; 190_000].join(","));
    let keys: Vec<String> = (0..200).map(|i| format!("k{i}: v")).collect();
    let copies: Vec<String> = (0..990).map(|i| format!("  s{i}: {{extends: base}}\n")).collect();
    let extends =
        format!("  base: {{image: a, labels: {{{}}}}}\n{}", keys.join(", "), copies.concat());
    let sandbox = Sandbox::empty();
    for (text, expected) in [
        (format!("{bomb}services: {{}}\n"), "more than 200000 values"),
        (format!("{wide}services: {{}}\n"), "no services"),
        (format!("services:\n{extends}"), "more than 200000 values"),
        (format!("x: {}", "[".repeat(500_000)), "levels deep"),
    ] {
        sandbox.write("compose.yaml", &text);
        let (code, stderr_text) = check_within(&sandbox, 160 * 1024);
        assert_eq!(code, Some(1), "{stderr_text}");
        assert!(stderr_text.contains(expected), "{stderr_text}");
    }
}
