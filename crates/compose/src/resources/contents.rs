//! Secrets and configs. Their contents are read only if an enabled service uses them, and are kept apart from
//! the project so that no document contains them.

use crate::diagnostics::suggestion::not_declared_message;
use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::limits::{MAX_CONTENT_BYTES, MAX_PROJECT_CONTENT_BYTES};
use crate::reader::results::BuildSecret;
use crate::reader::{Fields, Reader};
use crate::resources::external;
use crate::yaml::tree::Entry;
use model::{ContentKey, ContentKind, ContentName, ContentSource, SecretRef, VolumeName};
use std::collections::BTreeMap;

/// The kinds of content with their top-level key and the default folder in containers.
pub(crate) const KINDS: [(ContentKind, &str, &str); 2] =
    [(ContentKind::Secret, "secrets", "/run/secrets/"), (ContentKind::Config, "configs", "/")];

/// A declared secret or config.
pub(crate) struct DeclaredContent {
    /// Where the content comes from; `None` after an error.
    source: Option<ContentSource>,
    at: Location,
}

/// The declared secrets and configs, by kind and name.
pub(crate) type DeclaredContents = BTreeMap<ContentKey, DeclaredContent>;

/// Reads the top-level `secrets` and `configs`.
pub(crate) fn read_declarations(r: &mut Reader<'_>, top: &Fields<'_>) -> DeclaredContents {
    let mut all = DeclaredContents::new();
    for (kind, parent_key, _) in KINDS {
        let Some(node) = top.get(parent_key) else { continue };
        for entry in r.map_entries(node, parent_key) {
            match parse_name(kind, &entry.key) {
                Ok(name) => {
                    let source = read_source(r, entry, kind, parent_key);
                    let declared = DeclaredContent { source, at: entry.at };
                    all.insert(ContentKey { kind, name }, declared);
                }
                Err(error) => r.log.error(entry.at, error),
            }
        }
    }
    all
}

/// Parses the name of a secret or config, which follows the rule for volume names. The error names the kind.
fn parse_name(kind: ContentKind, text: &str) -> Result<ContentName, String> {
    let fits = text
        .parse::<VolumeName>()
        .map_err(|e| e.to_string().replacen("volume name", &format!("{kind} name"), 1));
    fits.and_then(|_| text.parse().map_err(|e: model::InvalidName| e.to_string()))
}

fn read_source(
    r: &mut Reader<'_>,
    entry: &Entry,
    kind: ContentKind,
    parent_key: &'static str,
) -> Option<ContentSource> {
    r.section_path = format!("{parent_key}.{}", entry.key);
    let section = if kind == ContentKind::Secret { Section::Secret } else { Section::Config };
    let fields = r.fields(&entry.node, parent_key, section);
    let (is_external, old_name) = external(r, &fields);
    let mut sources = Vec::new();
    if is_external {
        let name = r.text(&fields, "name").or(old_name);
        let name = parse_name(kind, name.as_deref().unwrap_or(&entry.key));
        let name = name.map_err(|error| r.log.error(entry.at, error)).ok();
        sources.push(name.map(ContentSource::External));
    } else if r.text(&fields, "name").is_some()
        && let Some(at) = fields.at("name")
    {
        r.report_no_effect(
            at,
            "name",
            "only external secrets and configs have a name in the cluster",
        );
    }
    if fields.get("file").is_some() {
        let path = r.text(&fields, "file");
        if let (Some(path), Some(at)) = (&path, fields.at("file")) {
            crate::reader::files::check_path(r, path, at);
        }
        sources.push(path.map(ContentSource::File));
    }
    if fields.get("environment").is_some() {
        sources.push(r.text(&fields, "environment").map(ContentSource::Environment));
    }
    // The text of a config may be long and have several lines.
    if fields.get("content").is_some() {
        let text = r.value(&fields, "content", |text| Ok(text.to_owned()));
        sources.push(text.map(ContentSource::Inline));
    }
    if let Some(node) = fields.get("labels") {
        r.labels(node, "labels");
    }
    let refused = fields.get("driver").is_some();
    match <[_; 1]>::try_from(sources) {
        Ok([source]) => source,
        Err(none) if none.is_empty() && refused => None,
        Err(_) => {
            let from = if kind == ContentKind::Secret { "" } else { ", `content`" };
            let message = format!(
                "{kind} `{}` needs exactly one of `file`, `environment`{from} or `external`",
                sanitize(&entry.key)
            );
            r.log.error(entry.at, message);
            None
        }
    }
}

/// Returns a secret that the cluster itself uses, such as the key of a certificate.
pub(crate) fn secret_reference(
    r: &mut Reader<'_>,
    name: &str,
    at: Location,
    all: &DeclaredContents,
) -> Option<SecretRef> {
    let (content, external) = resolve_reference(r, ContentKind::Secret, name, at, all)?;
    Some(SecretRef { name: content.name, external, version: String::new() })
}

/// Looks up a declared secret or config. For an external one, also returns its name in the cluster.
pub(crate) fn resolve_reference(
    r: &mut Reader<'_>,
    kind: ContentKind,
    source: &str,
    at: Location,
    all: &DeclaredContents,
) -> Option<(ContentKey, Option<ContentName>)> {
    let (content, declared) = look_up(r, kind, source, at, all)?;
    if !r.service_disabled {
        r.used_contents.insert(content.clone());
    }
    let external = match &declared.source {
        Some(ContentSource::External(name)) => Some(name.clone()),
        _ => None,
    };
    Some((content, external))
}

fn look_up<'d>(
    r: &mut Reader<'_>,
    kind: ContentKind,
    name: &str,
    at: Location,
    all: &'d DeclaredContents,
) -> Option<(ContentKey, &'d DeclaredContent)> {
    let key = name.parse().ok().map(|name| ContentKey { kind, name });
    let found = key.and_then(|key| all.get(&key).map(|d| (key, d)));
    if found.is_none() {
        let names = all.keys().filter(|k| k.kind == kind).map(|k| k.name.as_str());
        let similar = r.suggest(name, names);
        r.log
            .error(at, not_declared_message(&kind.to_string(), name, similar, &format!("{kind}s")));
    }
    found
}

/// Returns a secret for a build on the deployer's machine. The cluster does not get it.
pub(crate) fn build_secret(
    r: &mut Reader<'_>,
    name: &str,
    at: Location,
    all: &DeclaredContents,
) -> Option<BuildSecret> {
    let (key, declared) = look_up(r, ContentKind::Secret, name, at, all)?;
    let source = declared.source.as_ref()?;
    if let ContentSource::External(_) = source {
        let help = "declare it with `file` or `environment`";
        r.log.error_with_help(at, format!("a build cannot use the external {key}"), help);
        return None;
    }
    let content = load_content(r, &key, source, declared.at)?;
    Some(match source {
        ContentSource::File(path) => {
            BuildSecret::File(r.options.deployer.as_ref()?.files.absolute(path))
        }
        _ => BuildSecret::Value(String::from_utf8_lossy(&content).into_owned()),
    })
}

/// Returns the used secrets and configs with their sources, and reads their contents into the reader.
pub(crate) fn load_used_contents(
    r: &mut Reader<'_>,
    all: DeclaredContents,
) -> BTreeMap<ContentKey, ContentSource> {
    let mut used = BTreeMap::new();
    let mut bytes = 0;
    for (key, declared) in all {
        let DeclaredContent { source: Some(source), at } = declared else { continue };
        if !r.used_contents.contains(&key) {
            continue;
        }
        let length = match (&source, load_content(r, &key, &source, at)) {
            (ContentSource::Inline(text), _) => text.len(),
            (_, Some(content)) => {
                let length = content.len();
                r.contents.0.insert(key.clone(), content);
                length
            }
            (_, None) => 0,
        };
        if length > MAX_CONTENT_BYTES {
            let max_size = MAX_CONTENT_BYTES >> 10;
            r.log.error(at, format!("{key} is larger than {max_size} KiB"));
        }
        bytes += length;
        used.insert(key, source);
    }
    if bytes > MAX_PROJECT_CONTENT_BYTES {
        let max_size = MAX_PROJECT_CONTENT_BYTES >> 20;
        let message = format!("secrets and configs exceed {max_size} MiB in total");
        r.log.error(Location::whole_file(0), message);
    }
    used
}

/// Reads a content from the deployer's machine. Returns `None` if it comes from elsewhere, and after an
/// error.
fn load_content(
    r: &mut Reader<'_>,
    key: &ContentKey,
    source: &ContentSource,
    at: Location,
) -> Option<Vec<u8>> {
    let deployer = r.options.deployer.as_ref()?;
    match source {
        ContentSource::File(path) => {
            // The path was checked at the declaration, so an error has been logged already.
            let ignored_log = &mut crate::diagnostics::DiagnosticLog::default();
            deployer.files.resolve(path, at, ignored_log)?;
            deployer.files.read_bytes(path, true, at, &mut r.log)
        }
        ContentSource::Environment(name) => {
            let value = deployer.variables.get(name);
            if value.is_none() {
                let name = sanitize(name);
                let message = format!("variable `{name}` for {key} is not set");
                r.log.error(at, message);
            }
            value.map(|value| value.clone().into_bytes())
        }
        ContentSource::Inline(_) | ContentSource::External(_) => None,
    }
}
