//! `volume`: lists, creates, adopts and deletes volumes.

use crate::args::Volume;
use crate::confirm::confirm;
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::{json, text, volumes};
use api::v1::change_volume_request::Action;
use api::v1::volume_summary::State;
use api::v1::{ChangeVolumeRequest, ListVolumesReply, ListVolumesRequest, VolumeSummary};
use tonic::{Code, Response};

pub(crate) async fn run(session: &Session, action: Volume) -> Result<(), Failure> {
    let project = session.global.project.clone().unwrap_or_default();
    let request =
        ListVolumesRequest { read: Some(session.read_request(&project)), ask_nodes: true };
    let reply: ListVolumesReply =
        retry::read(&session.connection, async |mut c| c.list_volumes(request.clone()).await)
            .await?;
    session.output.warn_if_stale(reply.read.as_ref());
    let all = reply.volumes;
    match action {
        Volume::Ls => {
            session
                .output
                .print_either(|| volumes::table(&all), || json::list(&all, volumes::json))?;
            all.iter().filter_map(volumes::warning).for_each(|line| session.output.warn(&line));
            Ok(())
        }
        Volume::Inspect { volume } => {
            session.output.print_json(&volumes::json(find(&all, &volume)?))
        }
        Volume::Create { volume, node } => {
            let known = find(&all, &volume).map(|v| (v.project.clone(), v.volume.clone()));
            let (project, volume) = known.or_else(|_| split_name(&volume, &project))?;
            let line = format!("volume {project}_{volume} created");
            let request = ChangeVolumeRequest {
                project,
                volume,
                node: node.unwrap_or_default(),
                ..request_to(Action::Create)
            };
            change(session, vec![(request, line)]).await
        }
        Volume::Adopt { source: (node, engine_name), volume } => {
            let key = volume.map(|name| split_name(&name, &project)).transpose()?;
            let (project, volume) = key.unwrap_or_default();
            let line = format!("volume {engine_name} on {node} adopted");
            let request = ChangeVolumeRequest {
                project,
                volume,
                node,
                engine_name,
                ..request_to(Action::Adopt)
            };
            change(session, vec![(request, line)]).await
        }
        Volume::Rm { volumes } => {
            let chosen: Result<Vec<_>, _> =
                volumes.iter().map(|name| find(&all, name).map(removal)).collect();
            change(session, chosen?).await
        }
        Volume::Prune { yes } => prune(session, all, yes).await,
    }
}

/// Returns the volumes that the cluster's state records, without asking the nodes. Older daemons list none.
pub(super) async fn recorded(
    session: &Session,
    project: &str,
) -> Result<Vec<VolumeSummary>, Failure> {
    let request =
        ListVolumesRequest { read: Some(session.read_request(project)), ask_nodes: false };
    let reply = retry::read(&session.connection, async |mut client| {
        match client.list_volumes(request.clone()).await {
            Err(status) if status.code() == Code::Unimplemented => {
                Ok(Response::new(ListVolumesReply::default()))
            }
            reply => reply,
        }
    });
    Ok(reply.await?.volumes)
}

async fn prune(session: &Session, mut all: Vec<VolumeSummary>, yes: bool) -> Result<(), Failure> {
    let is_unused =
        |v: &VolumeSummary| matches!(v.state(), State::Unused | State::LeftBehind | State::OldCopy);
    all.retain(|volume| is_unused(volume) && !volume.external);
    if all.is_empty() {
        session.output.info("no unused volumes");
    } else if !yes {
        session.output.write_stderr(volumes::table(&all).as_bytes())?;
        confirm(session.output, yes, "delete these volumes and their data")?;
    }
    change(session, all.iter().map(removal).collect()).await
}

fn request_to(action: Action) -> ChangeVolumeRequest {
    ChangeVolumeRequest { action: action.into(), ..ChangeVolumeRequest::default() }
}

/// Returns the request that deletes a volume, and the line that reports it.
fn removal(volume: &VolumeSummary) -> (ChangeVolumeRequest, String) {
    let VolumeSummary { name, project, volume: short_name, node, engine_name, .. } = volume.clone();
    let line = match volume.state() {
        State::OldCopy => format!("old copy of {name} on {node} removed"),
        State::NodeLost => format!("volume {name} is deleted when {node} returns"),
        _ => format!("volume {name} removed"),
    };
    let action =
        if volume.state() == State::OldCopy { Action::RemoveOldCopy } else { Action::Remove };
    (
        ChangeVolumeRequest {
            project,
            volume: short_name,
            node,
            engine_name,
            ..request_to(action)
        },
        line,
    )
}

/// Sends the requests in order, and reports each one that succeeded. Stops at the first failure.
async fn change(
    session: &Session,
    changes: Vec<(ChangeVolumeRequest, String)>,
) -> Result<(), Failure> {
    let mut replies = Vec::new();
    for (request, line) in changes {
        let stamp = session.write_stamp().await?;
        let reply = retry::write(&session.connection, stamp, async |mut client, id| {
            client.change_volume(ChangeVolumeRequest { request: Some(id), ..request.clone() }).await
        });
        replies.push(reply.await?);
        if !session.output.json {
            session.output.print(&format!("{}\n", text::escape(&line)))?;
        }
    }
    if session.output.json {
        session.output.print_json(&json::list(&replies, json::written))
    } else {
        Ok(())
    }
}

/// Finds a volume by `shop_pgdata`, `shop/pgdata` or `host1:shop_pgdata`. Old copies need the last form.
fn find<'a>(all: &'a [VolumeSummary], name: &str) -> Result<&'a VolumeSummary, Failure> {
    let is_named = |v: &&VolumeSummary| match (name.split_once(':'), name.split_once('/')) {
        (Some((node, name)), _) => v.node == node && (v.engine_name == name || v.name == name),
        (None, Some((project, volume))) => {
            v.project == project && v.volume == volume && v.state() != State::OldCopy
        }
        (None, None) => v.name == name && v.state() != State::OldCopy,
    };
    let mut found: Vec<&VolumeSummary> = all.iter().filter(is_named).collect();
    // A node can hold an old copy under the name of a volume that has not been created yet.
    if found.iter().any(|v| v.state() == State::OldCopy) {
        found.retain(|v| v.state() == State::OldCopy);
    }
    match found[..] {
        [volume] => Ok(volume),
        [] => Err(Failure::error(format!("volume {name} not found"))
            .hint("list the volumes with `clusterctl volume ls`")),
        _ => Err(Failure::usage(format!("several volumes are called {name}"))
            .hint("write PROJECT/VOLUME or NODE:NAME")),
    }
}

/// Splits `shop/pgdata`. A name without a project belongs to the project of `--project`.
fn split_name(name: &str, project: &str) -> Result<(String, String), Failure> {
    match name.split_once('/') {
        Some((project, volume)) => Ok((project.into(), volume.into())),
        None if !project.is_empty() => Ok((project.into(), name.into())),
        None => Err(Failure::usage(format!("volume {name} has no project"))
            .hint("write PROJECT/VOLUME, such as shop/pgdata")),
    }
}
