//! `scale` and `down`.

use crate::args::{Down, Scale};
use crate::commands::volume;
use crate::connection::retry;
use crate::connection::session::{ProjectState, Session};
use crate::failure::Failure;
use crate::output::{json, volumes};
use crate::wait::Goal;
use crate::wait::wait_for;
use api::v1::volume_summary::State;
use api::v1::{DownRequest, ScaleRequest, Scaled, VolumeSummary, WriteReply};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) async fn scale(session: &Session, args: Scale) -> Result<(), Failure> {
    let ScaleTarget { counts, project } =
        split_project(args.counts, session.global.project.clone())?;
    let project = if let Some(name) = project {
        ProjectState::new(name, session.confirmed_services().await?)
    } else {
        let names: Vec<&str> = counts.iter().map(|(name, _)| name.as_str()).collect();
        session.project_with_services(&names).await?
    };
    let reply = retry::write(&session.connection, project.stamp, async |mut client, id| {
        let request = ScaleRequest {
            request: Some(id),
            project: project.name.clone(),
            counts: counts
                .iter()
                .filter_map(|(name, count)| Some((name.clone(), (*count)?)))
                .collect(),
            automatic: counts
                .iter()
                .filter(|(_, count)| count.is_none())
                .map(|(name, _)| name.clone())
                .collect(),
            seen: project.generation,
        };
        client.scale(request).await
    })
    .await?;
    for scaled in &reply.scaled {
        session.output.info(&describe_scaling(&project.name, scaled));
    }
    for service in
        project.services.iter().filter(|s| s.project == project.name && s.autoscale.is_some())
    {
        let name = format!("{}/{}", service.project, service.name);
        let line = match counts.iter().find(|(given, _)| *given == service.name) {
            Some((_, Some(_))) => {
                format!("{name}  autoscaling paused; resume it with `clusterctl scale {name}=auto`")
            }
            Some((_, None)) => format!("{name}  autoscaling resumed"),
            None => continue,
        };
        session.output.info(&crate::output::text::escape(&line));
    }
    if !args.detach {
        let goal = Goal::Deployed {
            project: project.name.clone(),
            services: counts.iter().map(|(name, _)| name.clone()).collect(),
            may_exit: BTreeSet::new(),
            min_index: reply.index,
            accept_rollback: true,
            min_uptimes: BTreeMap::new(),
            release: 0,
        };
        wait_for(session, &format!("Scaling {}", project.name), &goal).await?;
    }
    if session.output.json { session.output.print_json(&json::written(&reply)) } else { Ok(()) }
}

/// Formats a change such as `shop/web  4 → 2 replicas`.
pub(crate) fn describe_scaling(project: &str, scaled: &Scaled) -> String {
    crate::output::text::escape(&format!(
        "{project}/{}  {} → {} replicas",
        scaled.service, scaled.from, scaled.to
    ))
}

/// New numbers of replicas by service, and the project if the names or the flag contain it.
struct ScaleTarget {
    counts: Vec<(String, Option<u32>)>,
    project: Option<String>,
}

/// Splits the project off names such as `shop/web`.
fn split_project(
    counts: Vec<(String, Option<u32>)>,
    flag: Option<String>,
) -> Result<ScaleTarget, Failure> {
    let mut project = flag;
    let mut short: Vec<(String, Option<u32>)> = Vec::new();
    for (name, count) in counts {
        let service = match name.split_once('/') {
            Some((prefix, service)) => {
                if project.as_deref().is_some_and(|p| p != prefix) {
                    return Err(Failure::usage("the services belong to several projects")
                        .hint("scale one project at a time"));
                }
                project = Some(prefix.to_owned());
                service.to_owned()
            }
            None => name,
        };
        if short.iter().any(|(name, _)| *name == service) {
            return Err(Failure::usage(format!("service {service} is given twice")));
        }
        short.push((service, count));
    }
    Ok(ScaleTarget { counts: short, project })
}

pub(crate) async fn down(session: &Session, args: Down) -> Result<(), Failure> {
    let project = match args.name {
        Some(name) => ProjectState::new(name, session.confirmed_services().await?),
        None => session.named_project().await?,
    };
    // Named volumes may still exist after their project was removed.
    if project.generation == 0 && !args.volumes {
        session
            .output
            .warn(&crate::output::text::escape(&format!("{} is not deployed", project.name)));
        return if session.output.json {
            session.output.print_json(&json::written(&WriteReply::default()))
        } else {
            Ok(())
        };
    }
    let reply = retry::write(&session.connection, project.stamp, async |mut client, id| {
        let (project, volumes) = (project.name.clone(), args.volumes);
        client.down(DownRequest { request: Some(id), project, volumes }).await
    })
    .await?;
    if !args.detach {
        let goal = Goal::Removed { project: project.name.clone(), min_index: reply.index };
        wait_for(session, &format!("Removing {}", project.name), &goal).await?;
    }
    let outcome = if args.detach { "is being removed" } else { "removed" };
    // The project is removed, so a failure to list its volumes is not a failure of the command.
    let left = volume::recorded(session, &project.name).await.unwrap_or_default();
    let text = || format!("{} {outcome}\n{}", project.name, describe_volumes(&project.name, &left));
    let mut written = json::written(&reply);
    written["volumes"] = json::list(&left, volumes::json);
    session.output.print_either(text, || written)
}

/// Says where the data of a removed project is, and how to delete it.
fn describe_volumes(project: &str, left: &[VolumeSummary]) -> String {
    let kept = left.iter().filter(|v| v.holds_data && v.state() != State::Deleting);
    let mut lines: Vec<String> =
        kept.map(|v| format!("volume {} kept on {}", v.name, v.node)).collect();
    if !lines.is_empty() {
        lines.push(format!(
            "The next deploy uses this data; `clusterctl down --volumes {project}` deletes it."
        ));
    }
    lines.iter().map(|line| crate::output::text::escape(line) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_may_be_given_with_their_project() {
        let one = |name: &str| (name.to_owned(), Some(4));
        let ScaleTarget { counts, project } =
            split_project(vec![one("shop/web"), one("api")], None).unwrap();
        assert_eq!(counts, [one("web"), one("api")]);
        assert_eq!(project.as_deref(), Some("shop"));
        assert!(split_project(vec![one("shop/web"), one("blog/web")], None).is_err());
        assert!(split_project(vec![one("shop/web")], Some("blog".into())).is_err());
        assert!(split_project(vec![one("web"), one("web")], None).is_err());
    }

    #[test]
    fn scaling_is_described() {
        let scaled = Scaled { service: "web".into(), from: 4, to: 2 };
        assert_eq!(describe_scaling("shop", &scaled), "shop/web  4 → 2 replicas");
    }
}
