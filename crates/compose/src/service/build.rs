//! `build`, and keys that matter to other tools only: `develop`, `provider`, `models` and `credential_spec`,
//! whose syntax is checked.
//!
//! Images are built on the deployer's machine.

use crate::keys::Section;
use crate::reader::results::Build;
use crate::reader::{Fields, Pair, Reader, files, single_line_text};
use crate::resources::contents::{DeclaredContents, build_secret};
use crate::service::{container, environment, unsupported};
use crate::yaml::scalar;
use crate::yaml::tree::{Entry, Node, Value};
use model::ServiceName;

/// Reads `build` and checks that the service has an image. Returns the name of the built image if the file
/// has no `image`.
pub(crate) fn read_build(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    name: &ServiceName,
    entry: &Entry,
    secrets: &DeclaredContents,
) -> Option<String> {
    let has_image = fields.non_empty("image").is_some();
    let build = fields.get("build").and_then(|node| parse_build(r, node, name, secrets));
    let ignored = r.options.ignore.contains("provider");
    let provided = fields.get("provider").is_some() && !ignored;
    if !has_image && fields.get("build").is_none() && !provided {
        let message = format!("service `{name}` has neither `image` nor `build`");
        r.log.error_with_help(
            entry.at,
            message,
            "set `image` to the image to run, or `build` to build one",
        );
    }
    unsupported::check_develop(r, fields);
    unsupported::check_unsupported_keys(r, fields);
    let mut build = build?;
    let text = |key: &str| fields.non_empty(key).and_then(Node::scalar);
    build.image = text("image").map(str::to_owned);
    build.platform = text("platform").map(str::to_owned);
    build.on_every_deploy = text("pull_policy") == Some("build");
    let image_name =
        r.options.deployer.as_ref().and_then(|d| d.built_images.get(name.as_str()).cloned());
    let image_name = image_name.unwrap_or_else(|| format!("{}-{name}", r.project).to_lowercase());
    if !r.service_disabled {
        r.images_to_build.push(build);
    }
    (!has_image).then_some(image_name)
}

/// Parses the context path or map. Returns `None` for a canonical document, whose images have been built
/// already.
fn parse_build(
    r: &mut Reader<'_>,
    node: &Node,
    name: &ServiceName,
    secrets: &DeclaredContents,
) -> Option<Build> {
    let mut build = Build { service: name.to_string(), ..Build::default() };
    let Value::Map(_) = &node.value else {
        let context = r.scalar(node, "build", single_line_text)?;
        return Some(Build { context: absolute_context(r, &context)?, ..build });
    };
    let inner = r.fields(node, "build", Section::Build);
    let context = r.text(&inner, "context").unwrap_or_else(|| ".".to_owned());
    build.dockerfile = r.text(&inner, "dockerfile");
    build.dockerfile_inline = r.non_empty(&inner, "dockerfile_inline", |text| Ok(text.to_owned()));
    build.target = r.text(&inner, "target");
    build.network = r.text(&inner, "network");
    build.no_cache = r.boolean(&inner, "no_cache").unwrap_or(false);
    build.pull = r.boolean(&inner, "pull").unwrap_or(false);
    build.cache_from = r.list(&inner, "cache_from", single_line_text);
    if let Some(node) = inner.get("labels") {
        build.labels = r.labels(node, "labels");
    }
    if let Some(node) = inner.get("args") {
        build.args = environment::read_build_arguments(r, node);
    }
    if let Some(at) = inner.at("dockerfile").filter(|_| build.dockerfile_inline.is_some()) {
        r.log.error(at, "`dockerfile` and `dockerfile_inline` cannot be used together");
    }
    build.extra_hosts = container::extra_hosts(r, &inner);
    build.shm_size = r.value(&inner, "shm_size", scalar::bytes);
    read_additional_contexts(r, &inner, &mut build);
    read_secrets(r, &inner, secrets, &mut build);
    read_ssh(r, &inner, &mut build);
    check_unused_keys(r, &inner);
    Some(Build { context: absolute_context(r, &context)?, ..build })
}

/// Makes the path of a context absolute. The builder fetches remote contexts itself.
fn absolute_context(r: &Reader<'_>, context: &str) -> Option<String> {
    let project_files = r.options.deployer.as_ref()?.files;
    Some(if files::is_remote(context) {
        context.to_owned()
    } else {
        project_files.absolute(context)
    })
}

fn read_additional_contexts(r: &mut Reader<'_>, inner: &Fields<'_>, build: &mut Build) {
    let Some(node) = inner.get("additional_contexts") else { return };
    for Pair { key, value, at } in r.key_value_pairs(node, "additional_contexts") {
        match value.as_deref() {
            None | Some("") => r.log.error(at, "`additional_contexts`: expected `NAME=CONTEXT`"),
            Some(context) if context.starts_with("service:") => r.refuse_value(
                at,
                "build.additional_contexts",
                "the image of another service cannot be a build context",
                "give that service an `image`, list it first, and write `docker-image://IMAGE`",
            ),
            Some(context) => {
                build.additional_contexts.extend(absolute_context(r, context).map(|c| (key, c)));
            }
        }
    }
}

fn read_secrets(
    r: &mut Reader<'_>,
    inner: &Fields<'_>,
    declared: &DeclaredContents,
    build: &mut Build,
) {
    let Some(node) = inner.get("secrets") else { return };
    for item in r.items(node, "secrets", false) {
        let (source, target) = if let Value::Map(_) = item.value {
            let secret = r.fields(item, "secrets", Section::BuildSecret);
            r.mode(&secret, "mode");
            if secret.non_empty("source").is_none() {
                r.log.error(item.at, "`secrets` needs a `source`");
            }
            (r.text(&secret, "source"), r.text(&secret, "target"))
        } else {
            (r.scalar(item, "secrets", single_line_text), None)
        };
        let Some(source) = source else { continue };
        if let Some(secret) = build_secret(r, &source, item.at, declared) {
            build.secrets.insert(target.unwrap_or(source), secret);
        }
    }
}

/// Reads `ssh`, which lets the Dockerfile use the deployer's SSH keys.
fn read_ssh(r: &mut Reader<'_>, inner: &Fields<'_>, build: &mut Build) {
    let Some(node) = inner.get("ssh").filter(|node| !r.is_ignored(node.at, "ssh")) else { return };
    for Pair { key, value, at } in r.key_value_pairs(node, "ssh") {
        if !r.options.allow_host {
            let message = "`ssh` lets the Dockerfile use the SSH keys of this machine";
            r.log.error_with_help(
                at,
                message,
                "allow it with `--allow-host`, or leave the key out: `--ignore ssh`",
            );
        }
        let path =
            value.filter(|path| !path.is_empty()).and_then(|path| absolute_context(r, &path));
        build.ssh.push(path.map_or_else(|| key.clone(), |path| format!("{key}={path}")));
    }
}

/// Checks the syntax of keys that are not passed to the builder.
fn check_unused_keys(r: &mut Reader<'_>, inner: &Fields<'_>) {
    r.text(inner, "isolation");
    r.boolean(inner, "privileged");
    for key in ["cache_to", "entitlements", "tags", "platforms"] {
        r.list(inner, key, single_line_text);
    }
    if let Some(node) = inner.get("ulimits") {
        for limit in r.map_entries(node, "ulimits") {
            if let Value::Map(_) = limit.node.value {
                r.fields(&limit.node, "ulimits", Section::BuildUlimit);
            }
        }
    }
}
