//! `secret` and `config` with `create`, `ls` and `rm`: external secrets and configs. Their content is never shown
//! again.

use crate::args::ContentAction;
use crate::clock;
use crate::connection::retry;
use crate::connection::session::Session;
use crate::failure::Failure;
use crate::output::table::Table;
use crate::output::{json, lists, text};
use api::v1::{
    ContentSummary, ContentsRequest, CreateContentRequest, GivenContent, RemoveContentRequest,
};
use model::ContentKind;
use model::limits::MAX_CONTENT_BYTES;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub(crate) async fn run(
    session: &Session,
    kind: ContentKind,
    action: ContentAction,
) -> Result<(), Failure> {
    match action {
        ContentAction::Create { name, file } => create(session, kind, name, &file).await,
        ContentAction::Ls => list(session, kind).await,
        ContentAction::Rm { name } => remove(session, kind, name).await,
    }
}

async fn create(
    session: &Session,
    kind: ContentKind,
    name: String,
    file: &Path,
) -> Result<(), Failure> {
    let given = GivenContent {
        kind: kind.to_string(),
        name,
        content: read(kind, file)?,
        uploaded: String::new(),
    };
    let stamp = session.write_stamp().await?;
    retry::write(&session.connection, stamp, async |mut client, id| {
        let request = CreateContentRequest { request: Some(id), content: Some(given.clone()) };
        client.create_content(request).await
    })
    .await?;
    report(session, kind, &given.name, "created")
}

/// Reads the content, but no more than the cluster accepts.
fn read(kind: ContentKind, file: &Path) -> Result<Vec<u8>, Failure> {
    let limited = |from: &mut dyn Read| -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        from.take(MAX_CONTENT_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let bytes = if file == Path::new("-") {
        limited(&mut io::stdin().lock())
    } else {
        File::open(file).and_then(|mut file| limited(&mut file))
    };
    let bytes = bytes.map_err(|e| Failure::file("read", file, &e))?;
    let from = file.display();
    if bytes.is_empty() {
        return Err(Failure::error(format!("cannot create a {kind} from {from}: it is empty")));
    }
    if bytes.len() > MAX_CONTENT_BYTES {
        let max = MAX_CONTENT_BYTES >> 10;
        let message = format!("{from} is too large for a {kind} (maximum {max} KiB)");
        return Err(Failure::error(message).hint("store large files in a volume or an image"));
    }
    Ok(bytes)
}

async fn list(session: &Session, kind: ContentKind) -> Result<(), Failure> {
    let request = ContentsRequest { read: Some(session.read_request("")), kind: kind.to_string() };
    let reply =
        retry::read(&session.connection, async |mut c| c.contents(request.clone()).await).await?;
    session.output.warn_if_stale(reply.read.as_ref());
    session.output.print_either(
        || table(&reply.contents, clock::wall_ms()),
        || json::list(&reply.contents, json::content),
    )
}

fn table(contents: &[ContentSummary], now_ms: i64) -> String {
    let mut table = Table::new(&["NAME", "CREATED", "USED BY"]);
    for content in contents {
        let created = lists::ago(content.created_ms, now_ms);
        table.row([content.name.clone(), created, content.used_by.join(", ")]);
    }
    table.render()
}

async fn remove(session: &Session, kind: ContentKind, name: String) -> Result<(), Failure> {
    let stamp = session.write_stamp().await?;
    let request = RemoveContentRequest { request: None, kind: kind.to_string(), name };
    retry::write(&session.connection, stamp, async |mut client, id| {
        client.remove_content(RemoveContentRequest { request: Some(id), ..request.clone() }).await
    })
    .await?;
    report(session, kind, &request.name, "removed")
}

fn report(session: &Session, kind: ContentKind, name: &str, outcome: &str) -> Result<(), Failure> {
    session.output.info(&text::escape(&format!("{kind} {name} {outcome}")));
    if session.output.json {
        return session.output.print_json(&serde_json::json!({"name": name, "outcome": outcome}));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_are_listed_with_their_users() {
        let content = |name: &str, used_by: &[&str]| ContentSummary {
            name: name.into(),
            created_ms: 0,
            used_by: used_by.iter().map(ToString::to_string).collect(),
        };
        let shown =
            table(&[content("tls", &["shop/web", "blog/web"]), content("old", &[])], 120_000);
        let expected =
            "NAME   CREATED   USED BY\ntls    2m ago    shop/web, blog/web\nold    2m ago\n";
        assert_eq!(shown, expected);
    }
}
