//! The services of this bench: `web`, and a client on each host that resolves its name.

use crate::watch::Observations;
use anyhow::Context;
use benches::{Child, spawn};
use lab::{Lab, test_image};
use std::path::PathBuf;
use std::time::Duration;

const IMAGE: &str = "bench/web:1";
const PROJECT: &str = "bench";
/// The service that is looked up.
pub(crate) const SERVICE: &str = "web";
/// Timeout of every wait. Only a hang reaches it.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) fn deploy(lab: &Lab) -> anyhow::Result<()> {
    let image = test_image(IMAGE, "1")?.write(&lab.options().root)?;
    lab.load_image_everywhere(&image)?;
    let file = lab.options().root.join("bench.yml");
    let service = format!("    image: {IMAGE}\n    stop_grace_period: 1s\n");
    let text = format!(
        "name: {PROJECT}\nservices:\n  client:\n{service}    deploy: {{ mode: global }}\n  \
         {SERVICE}:\n{service}    deploy: {{ replicas: 3 }}\n"
    );
    std::fs::write(&file, text)?;
    lab.deploy(1, &file).context("deploying")?;
    Ok(())
}

/// Scales the service and waits until its name resolves to exactly that many replicas on every host.
pub(crate) fn scale(lab: &Lab, watchers: &Watchers, replicas: usize) -> anyhow::Result<()> {
    let scale = format!("{SERVICE}={replicas}");
    lab.clusterctl(1, &["scale", "-p", PROJECT, &scale, "-d"])?.ok()?;
    let start = lab::now();
    loop {
        let observations = watchers.observations()?;
        let known = |observations: &Observations| {
            observations.names.last().is_some_and(|(_, all)| all.len() == replicas)
        };
        if observations.iter().all(known) {
            return Ok(());
        }
        anyhow::ensure!(
            start.elapsed() < WAIT_TIMEOUT,
            "the name does not resolve to {replicas} replicas after {WAIT_TIMEOUT:?}"
        );
        lab::sleep(Duration::from_millis(50));
    }
}

/// A watcher process on each host.
pub(crate) struct Watchers {
    logs: Vec<PathBuf>,
    _children: Vec<Child>,
}

impl Watchers {
    /// Starts the watchers. They exit after `duration`.
    pub(crate) fn start(lab: &Lab, label: &str, duration: Duration) -> anyhow::Result<Self> {
        let (mut logs, mut children) = (Vec::new(), Vec::new());
        for host in lab.host_numbers() {
            let log = lab.options().root.join(format!("watch-{label}-{host}.log"));
            let client = inspect_client(lab, host, "{{.State.Pid}}")?;
            let networks = "{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}";
            let server = inspect_client(lab, host, networks)?;
            let mut command = lab.exec_command(host, "nsenter")?;
            command.arg(format!("--net=/proc/{client}/ns/net")).arg(std::env::current_exe()?);
            command.args(["watch", &server, &duration.as_secs().to_string()]);
            children.push(spawn(&mut command, &log)?);
            logs.push(log);
        }
        let watchers = Self { logs, _children: children };
        let start = lab::now();
        while !watchers.observations()?.iter().all(|observations| !observations.names.is_empty()) {
            anyhow::ensure!(
                start.elapsed() < WAIT_TIMEOUT,
                "timed out waiting for output from every watcher"
            );
            lab::sleep(Duration::from_millis(50));
        }
        Ok(watchers)
    }

    /// The watchers' observations so far, by host.
    pub(crate) fn observations(&self) -> anyhow::Result<Vec<Observations>> {
        self.logs.iter().map(|log| Observations::read(log)).collect()
    }
}

/// Inspects the host's client container.
fn inspect_client(lab: &Lab, host: u8, format: &str) -> anyhow::Result<String> {
    let name = lab.docker(host, &["ps", "-q", "--filter", "name=client"])?.ok()?.stdout;
    let output = lab.docker(host, &["inspect", "-f", format, name.trim()])?.ok()?.stdout;
    Ok(output.trim().to_owned())
}
