//! The engines without a cluster: loading the image, counting containers, and starting them with the `docker`
//! client.

use anyhow::Context;
use benches::{median, print_line, seconds};
use lab::{ImageFile, Lab, test_image};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

/// The image of all containers.
pub(crate) const IMAGE: &str = "bench/web:1";
/// Number of replicas before scaling.
pub(crate) const REPLICAS_BEFORE: usize = 4;
/// Number of replicas after scaling, and when a host is lost.
pub(crate) const REPLICAS_AFTER: usize = 30;

/// Builds the image, a small server without a health check, and loads it into every engine.
pub(crate) fn load_image(lab: &Lab) -> anyhow::Result<ImageFile> {
    let none = serde_json::json!({ "Test": ["NONE"] });
    let image = test_image(IMAGE, "1")?.set("Healthcheck", none).write(&lab.options().root)?;
    lab.load_image_everywhere(&image)?;
    Ok(image)
}

/// Number of running containers on some hosts.
pub(crate) fn running(lab: &Lab, hosts: &[u8]) -> anyhow::Result<usize> {
    thread::scope(|scope| {
        let asked: Vec<_> =
            hosts.iter().map(|&host| scope.spawn(move || count_running(lab, host))).collect();
        asked.into_iter().map(|one| one.join().expect("asking an engine does not panic")).sum()
    })
}

/// Uses the engine's socket, because starting the client takes longer than the request.
fn count_running(lab: &Lab, host: u8) -> anyhow::Result<usize> {
    let mut stream = UnixStream::connect(lab.host(host)?.docker_socket())?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(b"GET /containers/json HTTP/1.0\r\nHost: docker\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    anyhow::ensure!(text.contains(" 200 OK"), "the engine of host{host} answered: {text}");
    Ok(text.matches("\"State\":\"running\"").count())
}

/// Waits until `count` containers run on some hosts, and returns the seconds since `start`.
pub(crate) fn wait_for_containers(
    lab: &Lab,
    hosts: &[u8],
    count: usize,
    start: std::time::Instant,
    limit: Duration,
) -> anyhow::Result<f64> {
    let mut observations = 0;
    while start.elapsed() < limit {
        // A busy engine may answer late, so errors are ignored.
        observations = running(lab, hosts).unwrap_or(observations);
        if observations == count {
            return Ok(seconds(start));
        }
        lab::sleep(Duration::from_millis(50));
    }
    anyhow::bail!("{observations} of {count} containers run on hosts {hosts:?} after {limit:?}")
}

/// Median duration of three rounds that start as many containers as the scaling does, all at once on three
/// engines. They are in a network of their own like a project's containers, for which the engine also sets up
/// name resolution.
pub(crate) fn parallel_starts(lab: &Lab, image: &str) -> anyhow::Result<f64> {
    let hosts: Vec<u8> = lab.host_numbers().collect();
    for &host in &hosts {
        lab.docker(host, &["network", "create", "par"])?.ok()?;
    }
    let mut took = Vec::new();
    for round in 0..3 {
        let start = lab::now();
        thread::scope(|scope| {
            let runs: Vec<_> = (0..REPLICAS_AFTER - REPLICAS_BEFORE)
                .map(|n| {
                    let (host, name) = (hosts[n % hosts.len()], format!("par{round}-{n}"));
                    let args =
                        ["run", "-d", "--pull=never", "--network=par", "--name", &name, image];
                    let args = args.map(str::to_owned);
                    scope.spawn(move || {
                        lab.docker(host, &args.each_ref().map(String::as_str))?.ok().map(drop)
                    })
                })
                .collect();
            let mut ended = runs.into_iter();
            ended.try_for_each(|run| run.join().expect("starting a container does not panic"))
        })
        .context("docker run")?;
        took.push(wait_for_containers(
            lab,
            &hosts,
            REPLICAS_AFTER - REPLICAS_BEFORE,
            start,
            Duration::from_secs(60),
        )?);
        for &host in &hosts {
            let ids = lab.docker(host, &["ps", "-aq"])?.ok()?.stdout;
            let args: Vec<&str> = ["rm", "-f"].into_iter().chain(ids.split_whitespace()).collect();
            lab.docker(host, &args)?.ok()?;
        }
    }
    for &host in &hosts {
        lab.docker(host, &["network", "rm", "par"])?.ok()?;
    }
    print_line(&format!(
        "engines alone, {} containers at once: {took:.2?} s",
        REPLICAS_AFTER - REPLICAS_BEFORE
    ));
    Ok(median(&took))
}
