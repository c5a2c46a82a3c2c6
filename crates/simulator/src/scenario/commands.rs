//! Parses and executes the commands of a scenario.

use super::faults::fault;
use super::run::ScenarioRun;
use super::service_options::apply_options;
use super::status::show;
use crate::bootstrap::ClusterSize;
use crate::cluster::{Cluster, FaultRates};
use model::{
    Availability, Command, ControlRollout, Deploy, Join, NodeId, NodeInfo, Outcome, ProjectName,
    ProjectSpec, Remove, RemoveNode, Role, RolloutAction, RunOneOff, Scale, ServiceName, SetNode,
};
use std::collections::{BTreeMap, BTreeSet};

type CommandOutput = Result<Vec<String>, String>;

/// Timeout of a client's request, in milliseconds.
const REPLY_TIMEOUT: u64 = 5_000;

/// Executes a command. The first one must be `hosts`.
///
/// - Cluster: `hosts MANAGERS [WORKERS] [memory=MIB] [cpus=N] [seed=N] [random-faults]`. With
///   `random-faults`, replies and events are lost at random.
/// - Users: `deploy PROJECT [OPTION]...` with a Compose document below (options: `service_options.rs`),
///   `scale PROJECT SERVICE=N`, `remove PROJECT`, `run PROJECT SERVICE NAME` (a one-off container), `rollout
///   PROJECT pause|resume|undo [SERVICE]...`, `drain|pause|activate HOST`, `label HOST KEY=VALUE`, `join HOST
///   manager|worker [replace]`, `remove-node HOST [force]`. With `&` at the end, the command does not wait
///   for the answer.
/// - Network: `cut HOST...` and `rejoin HOST...`, `cut-link HOST HOST`, `cut-one-way HOST HOST` (the first no
///   longer hears the second), `split HOST...` (from all others), `bridge HOST HOST...` (the first reaches
///   all; the others are split from the rest), `flap HOST TIMES DURATION`, `degrade LOSS-PER-THOUSAND
///   LATENCY`, `heal`.
/// - Hosts: `crash HOST...`, `boot HOST...`, `wipe HOST` (erases its disk), `clock HOST SECONDS` (offset of
///   its wall clock).
/// - Daemons: `kill HOST...`, `stop HOST...`, `start HOST...`, `freeze HOST DURATION`.
/// - Containers: `engine HOST stop|restart|hang|slow|answer`, `end-container|remove-container HOST N`.
/// - All faults: `end-faults`.
/// - Time and output: `wait DURATION`, `show`, `links`.
/// - Checks: `recover DURATION` (ends all faults and waits until the cluster is healthy), `mark-tasks` and
///   later `check-tasks` (the same tasks must be active).
pub(super) fn perform(
    run: &mut Option<ScenarioRun>,
    command: &str,
    document: &str,
) -> CommandOutput {
    let mut words: Vec<&str> = command.split_whitespace().collect();
    let waits = words.pop_if(|last| *last == "&").is_none();
    let (Some(verb), args) = (words.first(), words.get(1..).unwrap_or_default()) else {
        return Err("a command is missing".to_owned());
    };
    if *verb == "hosts" {
        *run = Some(hosts(args)?);
        return Ok(Vec::new());
    }
    let run = run.as_mut().ok_or("`hosts` comes first")?;
    match *verb {
        "show" => return Ok(show(&run.cluster)),
        "links" => return Ok(links(&run.cluster)),
        "wait" => run.cluster.run(duration(args.first())?),
        "recover" => run.wait_until_healthy(duration(args.first())?),
        "mark-tasks" => run.remember_tasks(),
        "check-tasks" => run.expect_same_tasks(),
        "deploy" | "run" | "scale" | "rollout" | "remove" | "drain" | "pause" | "activate"
        | "label" | "join" | "remove-node" => {
            let request = parse_request(&run.cluster, verb, args, document)?;
            if !waits {
                run.cluster.send_request(request);
                return Ok(run.new_events());
            }
            let refused = ask(&mut run.cluster, request);
            let mut lines = run.new_events();
            lines.extend(refused);
            return Ok(lines);
        }
        _ => fault(&mut run.cluster, verb, args)?,
    }
    Ok(run.new_events())
}

fn hosts(args: &[&str]) -> Result<ScenarioRun, String> {
    let mut shape = ClusterSize { managers: 3, workers: 0, memory: 8 << 30, milli_cpus: 4_000 };
    let (mut seed, mut fault_rates) = (1, FaultRates::NONE);
    for (position, arg) in args.iter().enumerate() {
        match arg.split_once('=') {
            Some(("memory", mib)) => shape.memory = number(mib)? << 20,
            Some(("cpus", cpus)) => shape.milli_cpus = number(cpus)? * 1_000,
            Some(("seed", number_of_it)) => seed = number(number_of_it)?,
            None if *arg == "random-faults" => fault_rates = FaultRates::DEFAULT,
            Some(_) => return Err(format!("what is {arg}?")),
            None if position == 0 => shape.managers = number(arg)? as usize,
            None => shape.workers = number(arg)? as usize,
        }
    }
    Ok(ScenarioRun::new(shape, seed, fault_rates))
}

pub(super) fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text} is not a number"))
}

pub(super) fn duration(text: Option<&&str>) -> Result<u64, String> {
    let text = text.ok_or("a duration is missing")?;
    match (text.strip_suffix("ms"), text.strip_suffix('s'), text.strip_suffix('h')) {
        (Some(ms), ..) => number(ms),
        (None, Some(s), _) => Ok(number(s)? * 1_000),
        (.., Some(h)) => Ok(number(h)? * 3_600_000),
        _ => Err(format!("{text} is not a duration")),
    }
}

pub(super) fn host(cluster: &Cluster, name: Option<&&str>) -> Result<NodeId, String> {
    let name = name.ok_or("a host is missing")?;
    cluster.find_node(name).ok_or_else(|| format!("there is no host {name}"))
}

fn pair<'a>(arg: Option<&&'a str>) -> Result<(&'a str, &'a str), String> {
    arg.and_then(|a| a.split_once('=')).ok_or_else(|| "KEY=VALUE is missing".to_owned())
}

fn parse_request(
    cluster: &Cluster,
    verb: &str,
    args: &[&str],
    document: &str,
) -> Result<Command, String> {
    let project = || -> Result<ProjectName, String> {
        let name = args.first().ok_or("a project is missing")?;
        name.parse().map_err(|e| format!("{e}"))
    };
    let node = |availability, labels| -> Result<Command, String> {
        let node = host(cluster, args.first())?;
        Ok(Command::SetNode(SetNode { node, availability, role: None, labels }))
    };
    match verb {
        "join" => join(cluster, args),
        "remove-node" => {
            let (node, force) = (host(cluster, args.first())?, args.contains(&"force"));
            Ok(Command::RemoveNode(RemoveNode { node, force }))
        }
        "deploy" => {
            let mut spec = project_spec(&project()?, document)?;
            apply_options(&mut spec, args[1..].iter().copied())?;
            Ok(Command::Deploy(Deploy {
                spec,
                expected_generation: None,
                logins: BTreeMap::new(),
                contents: BTreeMap::new(),
                privileges: BTreeSet::new(),
                grant_privileges: false,
            }))
        }
        "run" => run(project()?, args),
        "scale" => {
            let mut counts = BTreeMap::new();
            for arg in &args[1..] {
                let (service, count) = pair(Some(arg))?;
                let service = service.parse().map_err(|e| format!("{e}"))?;
                counts.insert(service, number(count)? as u32);
            }
            Ok(Command::Scale(Scale {
                project: project()?,
                replicas: counts,
                expected_generation: None,
            }))
        }
        "rollout" => {
            let action = match args.get(1) {
                Some(&"pause") => RolloutAction::Pause,
                Some(&"resume") => RolloutAction::Resume,
                Some(&"undo") => RolloutAction::Undo,
                _ => return Err("pause, resume or undo".to_owned()),
            };
            let services = args[2..].iter().map(|s| s.parse().map_err(|e| format!("{e}")));
            let services = services.collect::<Result<_, String>>()?;
            Ok(Command::ControlRollout(ControlRollout { project: project()?, services, action }))
        }
        "remove" => Ok(Command::Remove(Remove { project: project()?, volumes: false })),
        "label" => {
            let (key, value) = pair(args.get(1))?;
            node(None, BTreeMap::from([(key.to_owned(), Some(value.to_owned()))]))
        }
        "drain" => node(Some(Availability::Drain), BTreeMap::new()),
        "pause" => node(Some(Availability::Pause), BTreeMap::new()),
        _ => node(Some(Availability::Active), BTreeMap::new()),
    }
}

/// Runs a one-off container.
fn run(project: ProjectName, args: &[&str]) -> Result<Command, String> {
    let name = |at: usize| -> Result<ServiceName, String> {
        let name = args.get(at).ok_or("a name is missing")?;
        name.parse().map_err(|e| format!("{e}"))
    };
    Ok(Command::RunOneOff(RunOneOff::new(project, name(1)?, name(2)?)))
}

/// Joins a host with the same resources as the first one.
pub(super) fn join(cluster: &Cluster, args: &[&str]) -> Result<Command, String> {
    let name = args.first().ok_or("a name is missing")?;
    let role = match args.get(1) {
        Some(&"manager") => Role::Manager,
        Some(&"worker") => Role::Worker,
        _ => return Err("manager or worker?".to_owned()),
    };
    let like = cluster.log.state.nodes.values().next().ok_or("there is no host yet")?;
    let facts = NodeInfo { engine_ready: true, ..like.info.clone() };
    Ok(Command::Join(Join {
        name: name.parse().map_err(|e| format!("{e}"))?,
        role,
        address: like.address,
        control_port: like.control_port,
        edge_port: like.edge_port,
        key_digest: format!("key of {name}, made at {}", cluster.now),
        info: facts,
        replace: args.contains(&"replace"),
    }))
}

/// Parses a Compose document that lacks the project's name.
fn project_spec(name: &ProjectName, document: &str) -> Result<ProjectSpec, String> {
    let text = format!("name: {name}\n{document}");
    compose::parse_canonical(&text, false).map_err(|e| format!("{e:?}"))
}

/// Sends a request and waits for the answer. Returns the text of a refusal.
fn ask(cluster: &mut Cluster, command: Command) -> Option<String> {
    let number = cluster.send_request(command);
    let until = cluster.now + REPLY_TIMEOUT;
    while cluster.clients.requests[number].outcome.is_none() && cluster.now < until {
        cluster.run(10);
    }
    match &cluster.clients.requests[number].outcome {
        Some(Outcome::Refused(refusal)) => Some(format!("refused: {refusal}")),
        Some(_) => None,
        None => Some("no answer".to_owned()),
    }
}

fn links(cluster: &Cluster) -> Vec<String> {
    let Some(leader) = cluster.log.leader() else { return vec!["no leader".to_owned()] };
    let Some(daemon) = cluster.hosts.get(&leader).and_then(|h| h.daemon.as_ref()) else {
        return Vec::new();
    };
    let links =
        daemon.member.iter().flat_map(|m| m.manager.broken_links(daemon.local_time(cluster.now)));
    let name = |n| cluster.log.state.node_name(n);
    let lines: Vec<String> =
        links.map(|l| format!("{} does not hear {}", name(l.manager), name(l.node))).collect();
    if lines.is_empty() { vec!["all links work".to_owned()] } else { lines }
}
