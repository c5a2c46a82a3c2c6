//! `rebalance`: spreads stateless replicas evenly again, or configures the automatic form.

use crate::args::{AutomaticRebalancing, Rebalance};
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::table::Table;
use crate::output::{json, text};
use crate::wait::poll;
use api::v1::rebalance_request::Action;
use api::v1::{RebalanceRequest, RebalancingReply, RebalancingRequest, ReplicaMove};
use serde_json::{Value, json};
use std::time::Duration;

pub(crate) async fn run(session: &Session, args: Rebalance) -> Result<(), Failure> {
    if session.global.project.is_some() {
        return Err(Failure::usage("rebalancing applies to all projects").hint("remove --project"));
    }
    if let Some(setting) = args.auto {
        return configure(session, setting).await;
    }
    let preview = read(session, true).await?;
    session.output.warn_if_stale(preview.read.as_ref());
    preview.remarks.iter().for_each(|remark| session.output.warn(&text::escape(remark)));
    session.output.print_either(|| table(&preview.moves), || to_json(&preview))?;
    if args.dry_run {
        session.output.info(&describe_setting(preview.automatic_delay_ms));
        return Ok(());
    }
    let index = write(session, Action::Start, 0).await?;
    if args.detach {
        return Ok(());
    }
    let failed = poll(session, "rebalancing continues; see `clusterctl events`", async || {
        let reply = read(session, false).await?;
        let is_current = reply.read.is_some_and(|read| !read.stale && read.index >= index);
        Ok((is_current && !reply.in_progress).then_some(reply.failed))
    })
    .await?;
    if !failed.is_empty() {
        return Err(Failure::error(format!("failed to move replicas of {}", failed.join(", ")))
            .hint(
                "the old replicas keep running; `clusterctl ps -a` shows how the new ones ended",
            ));
    }
    if !preview.moves.is_empty() {
        session.output.info("Rebalancing completed");
    }
    Ok(())
}

async fn configure(session: &Session, setting: AutomaticRebalancing) -> Result<(), Failure> {
    let delay_ms = match setting {
        AutomaticRebalancing::Off => None,
        AutomaticRebalancing::After(delay) => {
            Some(delay.as_millis().try_into().unwrap_or(u64::MAX))
        }
    };
    let action = delay_ms.map_or(Action::DisableAutomatic, |_| Action::EnableAutomatic);
    write(session, action, delay_ms.unwrap_or(0)).await?;
    let line = || format!("{}\n", describe_setting(delay_ms));
    session.output.print_either(line, || json!({ "automatic_delay_ms": delay_ms }))
}

async fn read(session: &Session, preview: bool) -> Result<RebalancingReply, Failure> {
    let request = RebalancingRequest { read: Some(session.read_request("")), preview };
    retry::read(&session.connection, async |mut c| c.rebalancing(request.clone()).await).await
}

/// Returns the log index of the write.
async fn write(session: &Session, action: Action, delay_ms: u64) -> Result<u64, Failure> {
    let stamp = session.write_stamp().await?;
    let reply = retry::write(&session.connection, stamp, async |mut client, id| {
        client
            .rebalance(RebalanceRequest { request: Some(id), action: action.into(), delay_ms })
            .await
    });
    Ok(reply.await?.index)
}

fn describe_setting(delay_ms: Option<u64>) -> String {
    match delay_ms.map(Duration::from_millis).map(text::duration) {
        Some(delay) => {
            format!("Automatic rebalancing is on: {delay} after the last change of a node")
        }
        None => "Automatic rebalancing is off".to_owned(),
    }
}

fn table(moves: &[ReplicaMove]) -> String {
    if moves.is_empty() {
        return "No replicas to move\n".to_owned();
    }
    let mut table = Table::new(&["REPLICA", "FROM", "TO"]);
    for ReplicaMove { replica, from, to } in moves {
        table.row([replica.clone(), from.clone(), to.clone()]);
    }
    table.render()
}

fn to_json(reply: &RebalancingReply) -> Value {
    let one = |m: &ReplicaMove| json!({"replica": m.replica, "from": m.from, "to": m.to});
    json!({"moves": json::list(&reply.moves, one), "automatic_delay_ms": reply.automatic_delay_ms})
}
