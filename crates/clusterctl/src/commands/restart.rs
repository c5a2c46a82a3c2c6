//! `restart`: replaces the replicas of services like a roll-out.

use crate::args::Restart;
use crate::commands::run::resolve_services;
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::{json, text};
use crate::wait::{Goal, wait_for};
use api::v1::RestartRequest;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) async fn run(session: &Session, args: Restart) -> Result<(), Failure> {
    let (project, services) = resolve_services(session, args.services).await?;
    let reply = retry::write(&session.connection, project.stamp, async |mut client, id| {
        let (project, services) = (project.name.clone(), services.clone());
        client.restart(RestartRequest { request: Some(id), project, services }).await
    })
    .await?;
    let project = project.name;
    for service in &reply.services {
        session.output.info(&text::escape(&format!("{project}/{service}  restarting")));
    }
    if reply.services.is_empty() {
        session.output.warn(&text::escape(&format!("{project} has no long-running services")));
    } else if !args.detach {
        let goal = Goal::Deployed {
            project: project.clone(),
            services: reply.services.iter().cloned().collect(),
            may_exit: BTreeSet::new(),
            min_index: reply.index,
            accept_rollback: false,
            min_uptimes: BTreeMap::new(),
            release: 0,
        };
        wait_for(session, &format!("Restarting {project}"), &goal).await?;
    }
    session.output.print_either(String::new, || json::rollout_changed(&reply))
}
