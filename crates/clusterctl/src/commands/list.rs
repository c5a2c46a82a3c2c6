//! `ls`, `ps` and `status`.

use crate::args::{Ls, Ps};
use crate::clock;
use crate::commands::logs::split_project;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::{folders, json, lists, status, text};
use api::v1::ReplicaSummary;

pub(crate) async fn ls(session: &Session, args: Ls) -> Result<(), Failure> {
    let project = session.global.project.clone().unwrap_or_default();
    let reply = session.services(&project).await?;
    session.output.warn_if_stale(reply.read.as_ref());
    if args.services || !project.is_empty() {
        return session.output.print_either(
            || status::services(&reply.services, project.is_empty()),
            || json::list(&reply.services, json::service),
        );
    }
    session.output.print_either(
        || lists::projects(&reply.projects, &reply.services, clock::wall_ms()),
        || json::list(&reply.projects, json::project),
    )
}

pub(crate) async fn ps(session: &Session, args: Ps) -> Result<(), Failure> {
    let (names, project) = split_project(args.services, session.global.project.clone())?;
    let project = project.unwrap_or_else(|| session.project_or_all());
    // A name is that of a service, or of a replica with its number or node after the last dot.
    let services = names
        .iter()
        .flat_map(|name| [Some(name.as_str()), name.rsplit_once('.').map(|(service, _)| service)]);
    let services: Vec<String> = services.flatten().map(str::to_owned).collect();
    let mut reply = session.replicas(&project, &services, args.all).await?;
    let has_name = |r: &ReplicaSummary, name: &String| r.service == *name || r.name == *name;
    if let Some(unknown) = names.iter().find(|n| !reply.replicas.iter().any(|r| has_name(r, n))) {
        let known = session.services(&project).await?.services;
        if !known.iter().any(|s| s.name == *unknown) {
            return Err(Failure::error(format!("service or replica {unknown} not found"))
                .hint("list services with `clusterctl ls --services`"));
        }
    }
    reply.replicas.retain(|r| names.is_empty() || names.iter().any(|name| has_name(r, name)));
    session.output.warn_if_stale(reply.read.as_ref());
    reply.remarks.iter().for_each(|remark| session.output.info(&text::escape(remark)));
    let tied = reply.folders.iter().filter(|folder| !folder.home.is_empty());
    tied.for_each(|folder| session.output.info(&folders::describe(folder)));
    session.output.print_either(
        || lists::replicas(&reply.replicas),
        || json::list(&reply.replicas, json::replica),
    )
}

pub(crate) async fn show_status(session: &Session) -> Result<(), Failure> {
    let project = session.global.project.clone().unwrap_or_default();
    let reply = session.status(&project).await?;
    session.output.warn_if_stale(reply.read.as_ref());
    session.output.print_either(|| status::status(&reply), || json::status(&reply))
}
