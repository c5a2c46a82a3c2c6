//! Starts, stops and probes a host's Docker Engine.

use crate::{Host, LabError, Options, clock, engine_programs, host, http, process};
use rustix::process::Signal;
use std::{fs, os::unix::net::UnixStream, time::Duration};

const START_TIMEOUT: Duration = Duration::from_secs(180);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CONTAINERD_STORE_CONFIG: &str = r#"{"features": {"containerd-snapshotter": true}}"#;

/// Starts the engine. Returns before it answers.
pub(crate) fn start(host: &Host, options: &Options) -> Result<(), LabError> {
    let mut args: Vec<String> = vec![
        "dockerd".into(),
        format!("--data-root={}", host.engine_dir().display()),
        "--exec-root=/run/docker".into(),
        "--pidfile=/run/docker.pid".into(),
        format!("--host=unix://{}", host.docker_socket().display()),
        format!("--cgroup-parent=/{}", host.namespace),
        "--exec-opt=native.cgroupdriver=cgroupfs".into(),
    ];
    if options.live_restore {
        args.push("--live-restore".into());
    }
    let config = host.engine_config_file();
    // A test may have edited the file.
    if options.containerd_store && !config.exists() {
        fs::write(&config, CONTAINERD_STORE_CONFIG).map_err(LabError::io("write", &config))?;
    }
    if config.exists() {
        args.push(format!("--config-file={}", config.display()));
    }
    let programs = options.engine.as_deref().map(engine_programs).transpose()?;
    let path = programs.map(|folder| ("PATH", format!("{}:{}", folder.display(), host::PATH)));
    host.spawn(&host.engine_log(), path.as_slice(), &args)
}

/// Waits until the engine answers on its socket.
pub(crate) fn wait_until_ready(host: &Host) -> Result<(), LabError> {
    let what = format!("{}'s Docker Engine to answer", host.name);
    clock::wait_until(
        &what,
        &host.engine_log().display().to_string(),
        START_TIMEOUT,
        POLL_INTERVAL,
        || Ok(responds(host).then_some(())),
    )
}

/// Whether the engine answers a ping within a second.
pub(crate) fn responds(host: &Host) -> bool {
    let timeout = Duration::from_secs(1);
    let Ok(mut stream) = UnixStream::connect(host.docker_socket()) else { return false };
    let timed = stream.set_read_timeout(Some(timeout)).and(stream.set_write_timeout(Some(timeout)));
    timed.is_ok()
        && http::send_get(&mut stream, "docker", "/_ping").is_ok_and(|reply| reply.status == 200)
}

/// The engine's process id.
pub(crate) fn pid(host: &Host) -> Option<i32> {
    let found = process::host_processes(host.init_pid()?);
    found.into_iter().find(|p| p.program == "dockerd").map(|p| p.pid)
}

/// Sends a signal to the engine and waits until it has ended.
pub(crate) fn stop(host: &Host, signal: Signal) -> Result<(), LabError> {
    let Some(pid) = pid(host) else { return Ok(()) };
    process::signal(pid, signal);
    let what = format!("{}'s Docker Engine to end", host.name);
    clock::wait_until(
        &what,
        &host.engine_log().display().to_string(),
        STOP_TIMEOUT,
        POLL_INTERVAL,
        || Ok((!process::is_alive(pid)).then_some(())),
    )
}
