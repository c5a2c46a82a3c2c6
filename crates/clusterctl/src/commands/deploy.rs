//! `deploy`: reads the Compose files, reports keys that need attention, deploys the project and waits until it is
//! healthy.

use crate::args::Deploy;
use crate::commands::check::{report_diagnostics, restricted_keys};
use crate::commands::shipping::{Shipment, deployed_folders};
use crate::commands::{build, deploy_changes, policy};
use crate::connection::retry;
use crate::connection::session::{ProjectState, Session};
use crate::failure::Failure;
use crate::output::{json, text};
use crate::project::{self, Rejected, Sources, registry_logins};
use crate::wait::{Goal, wait_for};
use api::v1::node_summary::Availability;
use api::v1::{DeployChanges, DeployReply, DeployRequest, GivenContent, NodeSummary};
use compose::{Build, Loaded};
use model::{ProjectSpec, RestartCondition, ServiceSpec};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a replica without a health check must run, unless `update_config.monitor` is set.
const DEFAULT_MIN_UPTIME: Duration = Duration::from_secs(5);

pub(crate) async fn run(session: &Session, args: Deploy) -> Result<(), Failure> {
    // First, because it fails early without a quorum.
    let services = session.confirmed_services().await?;
    let mut sources = Sources {
        nodes: Some(count_active(&session.nodes().await?.nodes)),
        granted: policy::granted(session).await?,
        deployed_folders: deployed_folders(&services.folders),
        ..Sources::new(&args.input, &session.global)
    };
    let mut loaded = load(session, &sources)?;
    report_keys(session, &loaded);
    let credentials = registry_credentials(session, &args, &loaded.spec)?;
    project::refuse_second_name(&loaded, &services.services)?;
    let can_keep_orphans = services.can_keep_orphans;
    let mut project = ProjectState::new(loaded.spec.name.to_string(), services);
    let orphans = deploy_changes::orphans(&loaded.spec, &project.services);
    let keeps_orphans = !orphans.is_empty() && !args.remove_orphans;
    if keeps_orphans {
        report_orphans(session, &args, &loaded, &orphans, can_keep_orphans)?;
    }
    if !args.dry_run && !session.connection.is_local() {
        let shipment = Shipment::new(&loaded, sources.allow_host)?;
        shipment.refuse_folders_in_use(&sources.deployed_folders).await?;
    }
    let unnamed: Vec<&str> = services_without_image_name(&loaded).collect();
    let reply = if args.dry_run && !unnamed.is_empty() {
        // The cluster cannot resolve images that do not exist yet.
        let names = text::escape(&unnamed.join(", "));
        session.output.info(&format!("images to build first: {names}"));
        match deployed_images(&project, &unnamed) {
            Some(images) => {
                sources.built = images;
                loaded = load(session, &sources)?;
                deploy_building_missing_images(session, &args, &loaded, &mut project, &credentials)
                    .await?
            }
            None => DeployReply::default(),
        }
    } else {
        // An image with a name may come from a registry.
        let is_due = |build: &&Build| args.build || build.on_every_deploy || build.image.is_none();
        let builds: Vec<Build> = loaded.images_to_build.iter().filter(is_due).cloned().collect();
        if !args.dry_run && !builds.is_empty() {
            sources.built = build::build_images(session, &project.name, &builds).await?;
            loaded = load(session, &sources)?;
            // Building may take longer than a stamp is valid.
            project.stamp = session.write_stamp().await?;
        }
        deploy_building_missing_images(session, &args, &loaded, &mut project, &credentials).await?
    };
    reply.remarks.iter().for_each(|remark| session.output.warn(&text::escape(remark)));
    report_changes(session, &args, &loaded.spec, &project, &reply);
    let waits = (args.wait || !args.detach) && !args.dry_run;
    if waits {
        let title = format!("Deploying {}", project.name);
        let goal = goal(&loaded.spec, &reply, project.release + 1, keeps_orphans);
        wait_for(session, &title, &goal).await?;
    }
    if session.output.json {
        return session.output.print_json(&json::deployed(&project.name, &reply, args.dry_run));
    }
    if waits {
        session.output.info(&format!("{} deployed", project.name));
    } else if !args.dry_run {
        session.output.info("deployment started; follow it with `clusterctl ps`");
    }
    Ok(())
}

/// Warns about deployed services that the Compose file lacks. Fails if the manager cannot keep them, or if the project's
/// name comes from the folder only: another project in a folder of the same name may be deployed by mistake.
fn report_orphans(
    session: &Session,
    args: &Deploy,
    loaded: &Loaded,
    orphans: &[String],
    can_keep: bool,
) -> Result<(), Failure> {
    let project = &loaded.spec.name;
    let names: Vec<String> = orphans.iter().map(|service| format!("{project}/{service}")).collect();
    let names = text::escape(&names.join(", "));
    let (problem, hint) = if !loaded.has_explicit_name {
        (
            format!("the project name {project} comes from the folder only"),
            "if this is another project, set `name:` in its file or use -p NAME; otherwise add --remove-orphans, or name the project to keep them",
        )
    } else if !can_keep {
        (
            "this manager's version would remove them".to_owned(),
            "upgrade the managers to keep them, or add --remove-orphans",
        )
    } else {
        session.output.warn(&format!(
            "keeping {names}: not in the Compose file; add --remove-orphans to remove"
        ));
        return Ok(());
    };
    let message = format!("the Compose file lacks deployed services ({names}), and {problem}");
    if args.dry_run {
        session.output.warn(&format!("a deployment would stop: {message}"));
        return Ok(());
    }
    Err(Failure::error(message).hint(hint))
}

fn report_changes(
    session: &Session,
    args: &Deploy,
    spec: &ProjectSpec,
    project: &ProjectState,
    reply: &DeployReply,
) {
    let mut reply = reply.clone();
    let is_estimate = args.dry_run && reply.changes.is_none();
    let mut changes = reply.changes.take().unwrap_or_else(|| {
        let orphans = deploy_changes::orphans(spec, &project.services);
        DeployChanges {
            removed: if args.remove_orphans { orphans } else { Vec::new() },
            updated: Vec::new(),
        }
    });
    if is_estimate {
        deploy_changes::estimate(spec, &project.services, &mut reply, &mut changes);
    }
    for line in deploy_changes::describe(project, &reply, &changes, args.dry_run) {
        session.output.info(&line);
    }
    if args.dry_run {
        let limit = if is_estimate { "; only images and replica counts were compared" } else { "" };
        session.output.info(&format!("dry run: nothing was changed{limit}"));
    }
}

/// Returns the images that these services run now, so that a dry run can compare their other settings. `None` if one of
/// them is new.
fn deployed_images(project: &ProjectState, services: &[&str]) -> Option<BTreeMap<String, String>> {
    let image = |name: &&str| {
        let service = project.services.iter().find(|s| s.name == *name && !s.removed)?;
        Some((service.name.clone(), service.image.clone()))
    };
    services.iter().map(image).collect()
}

/// Deploys the project. Like Compose, builds the named images that are on no node and cannot be pulled.
async fn deploy_building_missing_images(
    session: &Session,
    args: &Deploy,
    loaded: &Loaded,
    project: &mut ProjectState,
    credentials: &BTreeMap<String, Vec<u8>>,
) -> Result<DeployReply, Failure> {
    let builds = &loaded.images_to_build;
    let buildable: Vec<String> = builds.iter().filter_map(|build| build.image.clone()).collect();
    let reply = deploy(session, args, loaded, project, credentials, &buildable)
        .await
        .map_err(|failure| with_build_hint(failure, builds))?;
    if reply.missing_images.is_empty() {
        return Ok(reply);
    }
    let names = text::escape(&reply.missing_images.join(", "));
    session.output.info(&format!("images to build first: {names}"));
    if args.dry_run {
        return Ok(reply);
    }
    let is_missing =
        |b: &&Build| b.image.as_ref().is_some_and(|i| reply.missing_images.contains(i));
    let missing: Vec<Build> = builds.iter().filter(is_missing).cloned().collect();
    build::build_images(session, &project.name, &missing).await?;
    project.stamp = session.write_stamp().await?;
    deploy(session, args, loaded, project, credentials, &[]).await
}

/// Names `--build` if the cluster lacks an image that the project can build. Managers of version 0.1.0 do not list
/// missing images.
fn with_build_hint(failure: Failure, builds: &[Build]) -> Failure {
    let is_missing =
        |image: &String| failure.message.starts_with(&format!("image {image} is on no node"));
    if builds.iter().filter_map(|build| build.image.as_ref()).any(is_missing) {
        return failure.hint("build it and copy it to every node with `clusterctl deploy --build`");
    }
    failure
}

/// Returns the services whose images get a name when they are built.
fn services_without_image_name(loaded: &Loaded) -> impl Iterator<Item = &str> {
    loaded.images_to_build.iter().filter(|b| b.image.is_none()).map(|b| b.service.as_str())
}

/// Counts the nodes that accept replicas.
fn count_active(nodes: &[NodeSummary]) -> usize {
    nodes.iter().filter(|n| n.availability_code() == Availability::Active).count()
}

fn load(session: &Session, sources: &Sources) -> Result<Loaded, Failure> {
    project::load(sources)?.map_err(|rejected| invalid_project(session, &rejected))
}

/// Prints the warnings, and returns a failure with the errors.
fn invalid_project(session: &Session, rejected: &Rejected) -> Failure {
    report_diagnostics(session.output, &rejected.warnings);
    let errors = rejected.errors.join("\n");
    Failure::error(format!("cannot deploy the project\n\n{errors}"))
        .hint("fix the problems above and deploy again")
}

/// Prints the warnings and notes, and the keys that are not simply honoured.
fn report_keys(session: &Session, loaded: &Loaded) {
    report_diagnostics(session.output, &loaded.warnings);
    for line in restricted_keys(&loaded.key_report) {
        session.output.info(&line);
    }
}

fn registry_credentials(
    session: &Session,
    args: &Deploy,
    spec: &ProjectSpec,
) -> Result<BTreeMap<String, Vec<u8>>, Failure> {
    if !args.with_registry_auth {
        return Ok(BTreeMap::new());
    }
    let images = spec.services.values().flat_map(|service| service.container.images());
    let registries = images.map(|image| model::registry(&image.reference).to_owned()).collect();
    let logins = registry_logins::read(&registries)?;
    if logins.by_registry.is_empty() && logins.missing.is_empty() {
        session.output.warn(
            "no registry credentials found; run `docker login REGISTRY` to pull private images",
        );
    }
    for registry in &logins.missing {
        session.output.warn(&text::escape(&format!(
            "no credentials for {registry}; run `docker login` to pull private images"
        )));
    }
    Ok(logins.by_registry)
}

async fn deploy(
    session: &Session,
    args: &Deploy,
    loaded: &Loaded,
    project: &ProjectState,
    credentials: &BTreeMap<String, Vec<u8>>,
    buildable_images: &[String],
) -> Result<DeployReply, Failure> {
    let shipment = Shipment::new(loaded, args.input.allow_host)?;
    let mut request = DeployRequest {
        request: None,
        document: loaded.spec.source.clone(),
        seen: project.generation,
        allow_host: args.input.allow_host,
        logins: credentials.clone(),
        buildable_images: buildable_images.to_vec(),
        dry_run: args.dry_run,
        contents: contents(loaded),
        sources: shipment.sources(),
        machine: api::machine_id(),
        missing_paths: shipment.missing_paths(),
        complete_by_default: true,
        keep_orphans: !args.remove_orphans,
    };
    session.output.info("Resolving images");
    let mut reply = submit(session, project.stamp, &request).await?;
    if !reply.needed_bundles.is_empty() {
        request.contents.extend(shipment.send(session, &reply.needed_bundles).await?);
        // Uploading may take longer than a stamp is valid.
        reply = submit(session, session.write_stamp().await?, &request).await?;
    }
    if !reply.needed_bundles.is_empty() {
        let failure = Failure::error("the project's volumes changed while its files were sent");
        return Err(failure.hint("nothing was deployed; deploy again"));
    }
    Ok(reply)
}

async fn submit(
    session: &Session,
    stamp: u64,
    request: &DeployRequest,
) -> Result<DeployReply, Failure> {
    retry::write(&session.connection, stamp, async |mut client, id| {
        client.deploy(DeployRequest { request: Some(id), ..request.clone() }).await
    })
    .await
}

/// Returns the secrets and configs whose content was read on this machine.
fn contents(loaded: &Loaded) -> Vec<GivenContent> {
    let contents = loaded.contents.0.iter();
    let given = contents.map(|(key, content)| GivenContent {
        kind: key.kind.to_string(),
        name: key.name.to_string(),
        content: content.clone(),
        uploaded: String::new(),
    });
    given.collect()
}

/// Returns the goal of a deployment. `release` is the project's new release: the cluster accepts a deployment only if
/// the project has not changed since it was read. Orphans that it keeps are not part of the goal.
fn goal(spec: &ProjectSpec, reply: &DeployReply, release: u64, keeps_orphans: bool) -> Goal {
    let may_exit = |service: &ServiceSpec| service.restart_condition() != RestartCondition::Any;
    let may_exit = spec.services.iter().filter(|(_, service)| may_exit(service));
    Goal::Deployed {
        project: spec.name.to_string(),
        services: spec.services.keys().filter(|_| keeps_orphans).map(ToString::to_string).collect(),
        may_exit: may_exit.map(|(name, _)| name.to_string()).collect(),
        min_index: reply.index,
        accept_rollback: false,
        min_uptimes: spec
            .services
            .iter()
            .filter_map(|(name, service)| Some((name.to_string(), min_uptime(service)?)))
            .collect(),
        release,
    }
}

/// Returns how long a replica must run until it counts as started; `None` if it has a health check.
fn min_uptime(service: &ServiceSpec) -> Option<Duration> {
    let check = service.container.healthcheck.as_ref();
    let is_checked = check.is_some_and(|c| c.test.first().is_none_or(|kind| kind != "NONE"));
    (!is_checked).then(|| service.update.monitor.unwrap_or(DEFAULT_MIN_UPTIME))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loaded(yaml: &str) -> ProjectSpec {
        let file = compose::SourceFile { name: "c.yml".into(), bytes: yaml.as_bytes().to_vec() };
        compose::load(compose::Input {
            files: vec![file],
            folder: "/srv/shop".into(),
            eligible_nodes: Some(3),
            ..compose::Input::default()
        })
        .unwrap()
        .spec
    }

    const SHOP: &str = "
services:
  web:
    image: nginx
    environment: {BACKEND: 'http://api:80', DB: 'db:5432'}
    deploy: {replicas: 2}
  api:
    image: nginx
  db:
    image: postgres
    restart: always
    environment: {PEER: 'http://api:80'}
  job:
    image: busybox
    restart: 'no'
";

    #[test]
    fn a_missing_image_that_can_be_built_is_reported_with_the_way_to_build_it() {
        let builds = [Build { image: Some("app:1".into()), ..Build::default() }];
        let hint = |image: &str| {
            let message = format!("image {image} is on no node and cannot be pulled");
            with_build_hint(Failure::error(message), &builds).hint
        };
        assert!(hint("app:1").is_some_and(|hint| hint.contains("deploy --build")));
        assert_eq!(hint("nginx:1"), None);
    }

    #[test]
    fn services_without_restarts_may_exit() {
        let goal =
            goal(&loaded(SHOP), &DeployReply { index: 7, ..DeployReply::default() }, 3, false);
        let Goal::Deployed { may_exit, min_index, project, .. } = goal else { panic!() };
        assert_eq!(may_exit, ["api", "job", "web"].map(str::to_owned).into());
        assert_eq!((min_index, project.as_str()), (7, "shop"));
    }
}
