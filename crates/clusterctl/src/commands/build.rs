//! Building the images of a Compose file on this machine and copying them to every node.
//!
//! It runs the `docker` command, so Docker contexts and `DOCKER_HOST` apply. Images without a name get one from their
//! id.

use crate::commands::image;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::text;
use compose::{Build, BuildSecret};
use std::collections::BTreeMap;
use std::io;
use std::process::{ExitStatus, Stdio};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Hexadecimal digits of the image id in a generated tag.
const TAG_DIGITS: usize = 12;

/// Builds images and copies them to every node. Returns their names by service.
///
/// Images are copied even if they did not change, because a node may have joined since.
pub(crate) async fn build_images(
    session: &Session,
    project: &str,
    builds: &[Build],
) -> Result<BTreeMap<String, String>, Failure> {
    let mut built = BTreeMap::new();
    for (index, build) in builds.iter().enumerate() {
        if let Some(image) = build.image.as_ref().filter(|_| is_repeated(build, &builds[..index])) {
            built.insert(build.service.clone(), image.clone());
            continue;
        }
        let service = text::escape(&build.service);
        session.output.info(&format!("Building {service} ..."));
        let previous = PreviousImage::hold(build.image.as_deref()).await;
        let image = build_image(project, build).await;
        previous.release().await;
        let image = image?;
        copy_to_nodes(session, &image, build.image.is_none()).await?;
        built.insert(build.service.clone(), image);
    }
    Ok(built)
}

/// Keeps the image that a build replaces on this machine, which may be a node that needs it for a rollback.
///
/// With the containerd image store, a build deletes the image whose only tag it takes, but `docker image tag` does not.
struct PreviousImage<'a> {
    /// The image's name and its temporary name. `None` if there is no such image.
    names: Option<(&'a str, String)>,
}

impl<'a> PreviousImage<'a> {
    async fn hold(image: Option<&'a str>) -> Self {
        let Some(image) = image else { return Self { names: None } };
        let temporary = format!("clusterctl-previous:{}", std::process::id());
        let exists = docker_succeeds(&["image", "tag", "--", image, &temporary]).await;
        Self { names: exists.then_some((image, temporary)) }
    }

    /// Leaves the previous image without a name, so that `docker image prune` removes it.
    async fn release(self) {
        let Some((image, temporary)) = self.names else { return };
        if docker_succeeds(&["image", "tag", "--", image, &temporary]).await {
            docker_succeeds(&["image", "rm", &temporary]).await;
        }
    }
}

/// Returns whether an earlier service builds the same named image in the same way.
fn is_repeated(build: &Build, earlier: &[Build]) -> bool {
    earlier.iter().any(|other| Build { service: build.service.clone(), ..other.clone() } == *build)
}

/// Builds one image and returns its name.
async fn build_image(project: &str, build: &Build) -> Result<String, Failure> {
    let family = format!("{project}-{}", build.service).to_lowercase();
    let name = build.image.clone().unwrap_or_else(|| format!("{family}:latest"));
    let mut child = docker(&arguments(build, &name));
    let secrets = build.secrets.values().enumerate();
    child.envs(
        secrets.filter_map(|(index, secret)| Some((secret_variable(index), secret.value()?))),
    );
    // An attestation contains the time of the build. With the containerd image store it would give an unchanged
    // image a new id, and every deployment would replace the replicas.
    child.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
    // Standard output is for the result of this command.
    child.stdout(Stdio::from(io::stderr()));
    let inline = build.dockerfile_inline.as_deref();
    child.stdin(if inline.is_some() { Stdio::piped() } else { Stdio::null() });
    let mut child = child.spawn().map_err(|e| unavailable(&e))?;
    if let (Some(text), Some(mut stdin)) = (inline, child.stdin.take()) {
        // If the builder exits early, it reports the reason itself.
        let _ = stdin.write_all(text.as_bytes()).await;
    }
    let status = child.wait().await.map_err(|e| unavailable(&e))?;
    check_exit(status, &format!("building {}", build.service))?;
    if build.image.is_some() {
        return Ok(name);
    }
    let id = docker_output(&["image", "inspect", "--format", "{{.Id}}", &name]).await?;
    let digits = id.trim().trim_start_matches("sha256:");
    let tagged = format!("{family}:{}", digits.get(..TAG_DIGITS).unwrap_or(digits));
    docker_output(&["image", "tag", &name, &tagged]).await?;
    Ok(tagged)
}

fn arguments(build: &Build, name: &str) -> Vec<String> {
    let mut args: Vec<String> = ["build", "--tag", name].map(str::to_owned).into();
    let mut put = |flag: &str, value: &str| args.push(format!("{flag}={value}"));
    for (key, value) in &build.args {
        put("--build-arg", &format!("{key}={value}"));
    }
    for (key, value) in &build.labels {
        put("--label", &format!("{key}={value}"));
    }
    for image in &build.cache_from {
        put("--cache-from", image);
    }
    for (name, context) in &build.additional_contexts {
        put("--build-context", &format!("{name}={context}"));
    }
    for (index, (id, secret)) in build.secrets.iter().enumerate() {
        let source = match secret {
            BuildSecret::File(path) => format!("src={path}"),
            BuildSecret::Value(_) => format!("env={}", secret_variable(index)),
        };
        put("--secret", &format!("{},{}", csv_field(&format!("id={id}")), csv_field(&source)));
    }
    for (flag, values) in [("--ssh", &build.ssh), ("--add-host", &build.extra_hosts)] {
        for value in values {
            put(flag, value);
        }
    }
    for (flag, value) in [
        ("--target", &build.target),
        ("--network", &build.network),
        ("--platform", &build.platform),
        ("--shm-size", &build.shm_size.map(|bytes| bytes.to_string())),
    ] {
        if let Some(value) = value {
            put(flag, value);
        }
    }
    for (flag, set) in [("--no-cache", build.no_cache), ("--pull", build.pull)] {
        if set {
            put(flag, "true");
        }
    }
    if build.dockerfile_inline.is_some() {
        put("--file", "-");
    } else if let Some(file) = &build.dockerfile {
        // The Dockerfile of a remote context is looked up in that context.
        let as_written = file.starts_with('/') || !build.context.starts_with('/');
        put("--file", &if as_written { file.clone() } else { format!("{}/{file}", build.context) });
    }
    args.push("--".to_owned());
    args.push(build.context.clone());
    args
}

/// Returns the variable that passes a secret to `docker`. Other users of the machine could read an argument.
fn secret_variable(index: usize) -> String {
    format!("CLUSTERCTL_BUILD_SECRET_{index}")
}

/// Quotes a field of a flag's comma-separated value, if necessary.
fn csv_field(text: &str) -> String {
    if text.contains([',', '"']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}

/// Copies an image to every node.
///
/// Fails if no node got it. An image with a generated tag may be missing on some nodes: the tag identifies its content,
/// so its replicas run on the other nodes.
async fn copy_to_nodes(
    session: &Session,
    image: &str,
    has_generated_tag: bool,
) -> Result<(), Failure> {
    let mut child = docker(&["image", "save", "--", image].map(str::to_owned));
    child.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = child.spawn().map_err(|e| unavailable(&e))?;
    let stdout = child.stdout.take().expect("stdout is piped");
    let (bytes, reply) = image::send_image(session, stdout).await?;
    let status = child.wait().await.map_err(|e| unavailable(&e))?;
    check_exit(status, &format!("saving {image}"))?;
    let sent = format!("{} sent to all nodes ({})", text::escape(image), text::bytes(bytes));
    session.output.info(&sent);
    for node in reply.nodes.iter().filter(|node| !node.error.is_empty()) {
        session.output.warn(&format!("{}: cannot load the image: {}", node.node, node.error));
    }
    let nowhere = reply.nodes.iter().all(|node| !node.error.is_empty());
    image::load_failure(&reply).filter(|_| nowhere || !has_generated_tag).map_or(Ok(()), Err)
}

/// Returns the running containers on this machine that mount a path, if there is an engine.
pub(crate) async fn containers_that_mount(path: &str) -> Vec<String> {
    let filter = format!("volume={path}");
    let mut child =
        docker(&["ps", "--format", "{{.Names}}", "--filter", &filter].map(str::to_owned));
    let output = child.stdin(Stdio::null()).stderr(Stdio::null()).output().await;
    let names = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    names.unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Runs `docker` and returns its standard output.
async fn docker_output(args: &[&str]) -> Result<String, Failure> {
    let args: Vec<String> = args.iter().map(ToString::to_string).collect();
    let mut child = docker(&args);
    let output = child
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .await
        .map_err(|e| unavailable(&e))?;
    check_exit(output.status, &format!("docker {}", args[..2].join(" ")))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs `docker` without any output.
async fn docker_succeeds(args: &[&str]) -> bool {
    let args: Vec<String> = args.iter().map(ToString::to_string).collect();
    let output = docker(&args).stdin(Stdio::null()).output().await;
    output.is_ok_and(|output| output.status.success())
}

fn docker(args: &[String]) -> Command {
    let mut command = Command::new("docker");
    command.args(args).kill_on_drop(true);
    command
}

fn check_exit(status: ExitStatus, action: &str) -> Result<(), Failure> {
    if status.success() {
        return Ok(());
    }
    Err(Failure::error(format!("{action} failed ({status}); nothing was deployed"))
        .hint("see the output of docker above"))
}

fn unavailable(error: &io::Error) -> Failure {
    Failure::error(format!(
        "cannot run `docker`, which builds the images: {error}"
    ))
    .hint("install Docker on this machine, or build the image elsewhere and set `image` in the Compose file")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_several_services_share_is_built_once() {
        let build = |service: &str, context: &str| Build {
            service: service.into(),
            image: Some("app:1".into()),
            context: context.into(),
            ..Build::default()
        };
        let earlier = [build("web", "/src")];
        let repeated = [("worker", "/src"), ("worker", "/other")]
            .map(|(service, context)| is_repeated(&build(service, context), &earlier));
        assert_eq!(repeated, [true, false]);
    }

    #[test]
    fn contexts_and_secrets_are_passed_to_docker() {
        let build = Build {
            context: "https://example.com/app.git".into(),
            dockerfile: Some("ci/Dockerfile".into()),
            additional_contexts: BTreeMap::from([("lib".into(), "/src/lib".into())]),
            secrets: BTreeMap::from([
                ("npmrc".into(), BuildSecret::File("/src/a,b".into())),
                ("token".into(), BuildSecret::Value("s3cret".into())),
            ]),
            ..Build::default()
        };
        let expected = [
            "--build-context=lib=/src/lib",
            "--secret=id=npmrc,\"src=/src/a,b\"",
            "--secret=id=token,env=CLUSTERCTL_BUILD_SECRET_1",
            "--file=ci/Dockerfile",
            "--",
            "https://example.com/app.git",
        ];
        assert_eq!(arguments(&build, "app")[3..], expected);
        assert!(!format!("{build:?}").contains("s3cret"));
    }

    #[test]
    fn build_options_are_passed_to_docker() {
        let build = Build {
            service: "web".into(),
            context: "/src/web".into(),
            dockerfile: Some("Dockerfile.prod".into()),
            target: Some("run".into()),
            args: BTreeMap::from([("V".into(), "1 2".into())]),
            no_cache: true,
            ..Build::default()
        };
        let expected = [
            "build",
            "--tag",
            "shop-web:latest",
            "--build-arg=V=1 2",
            "--target=run",
            "--no-cache=true",
            "--file=/src/web/Dockerfile.prod",
            "--",
            "/src/web",
        ];
        assert_eq!(arguments(&build, "shop-web:latest"), expected);
        let inline = Build { dockerfile_inline: Some("FROM scratch".into()), ..build };
        assert!(arguments(&inline, "x").contains(&"--file=-".to_owned()));
    }
}
