//! Tests of argument parsing.

use super::*;
use clap::CommandFactory;

fn parse(line: &str) -> Result<Args, clap::Error> {
    Args::try_parse_from(std::iter::once("clusterctl").chain(line.split_whitespace()))
}

#[test]
fn the_command_line_is_well_formed() {
    Args::command().debug_assert();
}

#[test]
fn global_flags_are_accepted_before_and_after_the_command() {
    for line in ["--json -p shop ps", "ps --json -p shop", "ps -p shop --json"] {
        let args = parse(line).unwrap();
        assert!(args.global.json, "{line}");
        assert_eq!(args.global.project.as_deref(), Some("shop"), "{line}");
    }
}

#[test]
fn compose_files_are_accepted_before_the_command() {
    let args = parse("-f a.yml --profile x up -f b.yml -d --remove-orphans").unwrap();
    let Command::Deploy(deploy) = args.command else { panic!() };
    let files = args.global.compose_files.and(&deploy.input.compose_files);
    assert_eq!(
        (files.files, files.profiles),
        (vec!["a.yml".into(), "b.yml".into()], vec!["x".to_owned()])
    );
    let args = parse("-f a.yml logs -f web").unwrap();
    assert!(matches!(args.command, Command::Logs(Logs { follow: true, .. })));
}

#[test]
fn commands_of_docker_compose_name_their_replacement() {
    for line in ["stop", "pull -q", "build --no-cache web"] {
        let Command::Unsupported(command) = parse(line).unwrap().command else { panic!("{line}") };
        assert!(
            command.replacement().hint.is_some_and(|hint| hint.contains("clusterctl")),
            "{line}"
        );
    }
}

#[test]
fn scale_accepts_several_services() {
    let Command::Scale(scale) = parse("scale web=4 api=0 jobs=auto").unwrap().command else {
        panic!()
    };
    assert_eq!(
        scale.counts,
        [("web".into(), Some(4)), ("api".into(), Some(0)), ("jobs".into(), None)]
    );
    for wrong in ["scale", "scale web", "scale web=", "scale web=-1", "scale =3"] {
        assert_eq!(parse(wrong).unwrap_err().exit_code(), 2, "{wrong}");
    }
}

#[test]
fn exec_passes_arguments_on() {
    for line in ["exec -it web.2 -- sh -c ls", "exec -it web.2 sh -c ls"] {
        let Command::Exec(exec) = parse(line).unwrap().command else { panic!() };
        assert!(exec.interactive && exec.tty);
        assert_eq!(exec.replica, "web.2");
        assert_eq!(exec.command, ["sh", "-c", "ls"], "{line}");
    }
    assert!(parse("exec web.2").is_err());
}

#[test]
fn labels_are_set_and_removed() {
    let Command::Nodes(nodes) = parse("nodes label n1 disk=ssd old- a=b-").unwrap().command else {
        panic!()
    };
    let Some(NodeAction::Label { labels, .. }) = nodes.action else { panic!() };
    let set = |k: &str, v: &str| Label::Set(k.into(), v.into());
    assert_eq!(labels, [set("disk", "ssd"), Label::Remove("old".into()), set("a", "b-")]);
    assert!(parse("nodes label n1").is_err());
    assert!(parse("nodes label n1 =x").is_err());
}

#[test]
fn aliases_and_defaults() {
    assert!(matches!(parse("up -f a.yml -f b.yml").unwrap().command, Command::Deploy(_)));
    let Command::Nodes(nodes) = parse("nodes").unwrap().command else { panic!() };
    assert!(nodes.action.is_none());
    let Command::Logs(logs) = parse("logs -f --tail 20 web").unwrap().command else { panic!() };
    assert_eq!((logs.tail, logs.follow), (20, true));
}

#[test]
fn attack_27_a_token_has_one_source() {
    assert!(parse("join 10.0.0.1:7070").is_err());
    assert!(parse("join --token a --token-file b 10.0.0.1:7070").is_err());
    assert!(parse("join --token-file - 10.0.0.1:7070 10.0.0.2:7070").is_ok());
    assert!(parse("join --token-file - --name a --replace b 10.0.0.1:7070").is_err());
}

#[test]
fn config_prints_a_project_or_manages_configs() {
    let config = |line: &str| match parse(line).unwrap().command {
        Command::Config(config) => {
            (config.action.is_some(), config.input.compose_files.files.len())
        }
        _ => panic!(),
    };
    assert_eq!(config("config -f a.yml -f b.yml --json"), (false, 2));
    assert_eq!(config("config ls"), (true, 0));
    assert_eq!(config("config ls --json"), (true, 0));
    assert_eq!(config("--json config create a -"), (true, 0));
    assert!(parse("config -f a.yml ls").is_err());
    assert!(parse("secret create a").is_err());
    assert!(matches!(
        parse("secret rm a").unwrap().command,
        Command::Secret(ContentAction::Rm { .. })
    ));
}

#[test]
fn a_context_and_a_socket_exclude_each_other() {
    assert!(parse("--socket /a --context b ls").is_err());
}
