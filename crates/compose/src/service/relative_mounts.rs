//! Bind mounts whose source is relative to the project folder or to the deployer's home.
//!
//! Such a path exists on one machine only. If a single node can run the service, it is a path of that node.
//! Otherwise, or if it has a volume from an earlier deployment, it is shipped to the nodes (`crate::project::bundles`).

use crate::diagnostics::{Location, sanitize};
use crate::reader::{Reader, host_path, single_line_text};
use crate::service::mounts::MountContext;

/// Returns the absolute path on the node, if the service may mount it. A path that is shipped is returned in the form
/// `./conf`, `../conf` or `~/conf`.
pub(crate) fn resolve_path(
    r: &mut Reader<'_>,
    source: &str,
    target: &str,
    at: Location,
    context: &MountContext<'_>,
) -> Option<String> {
    let name = sanitize(source);
    let in_home = source.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/'));
    let relative = normal_form(source, in_home);
    let Some(deployer) = &r.options.deployer else { return keep_relative(r, relative, target, at) };
    let start = match in_home {
        Some(rest) => deployer.variables.get("HOME").map(|home| format!("{home}{rest}")),
        None => Some(format!("{}/{source}", deployer.files.folder)),
    };
    let Some(start) = start.filter(|s| s.starts_with('/')) else {
        r.log.error(at, format!("cannot resolve `{name}`: HOME is not set to an absolute path"));
        return None;
    };
    let mut deployed = deployer.deployed_folders.get(&r.project).into_iter().flatten();
    let has_volume = deployed.any(|(folder, _)| contains(folder, &relative));
    if has_volume || !context.pinned && r.options.eligible_nodes.is_none_or(|nodes| nodes > 1) {
        if !contains(".", &relative) && !deployer.files.allow_outside && !r.service_disabled {
            let help = "move it into the folder, or ship it with `--allow-host`";
            r.log.error_with_help(at, format!("`{name}` is outside of the project folder"), help);
            return None;
        }
        return keep_relative(r, relative, target, at);
    }
    let path = checked(r, host_path::normalize(&start), at)?;
    if !r.service_disabled {
        r.log.note(at, format!("`{name}` is a path of the only node that can run the service"));
    }
    Some(path)
}

/// Whether a source has the form of a path that is shipped.
pub(crate) fn is_relative(source: &str) -> bool {
    source.starts_with(['.', '~'])
}

/// Returns whether `outer` equals `inner` or is a folder that contains it. Both are in their normal form.
pub(crate) fn contains(outer: &str, inner: &str) -> bool {
    let below = |rest: &str| rest.starts_with('/') && rest.split('/').all(|part| part != "..");
    inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || below(rest))
}

/// Returns the one spelling by which a shipped path is known. `in_home` is its part after `~`.
fn normal_form(source: &str, in_home: Option<&str>) -> String {
    let path = host_path::normalize_outward(in_home.unwrap_or(source));
    let start = if in_home.is_some() { "~" } else { "." };
    match path.split('/').next() {
        Some("") => start.to_owned(),
        Some("..") if in_home.is_none() => path,
        _ => format!("{start}/{path}"),
    }
}

/// Records the location of a mount whose source is shipped.
fn keep_relative(r: &mut Reader<'_>, path: String, target: &str, at: Location) -> Option<String> {
    r.relative_mounts.insert((r.current_service.service.clone(), target.to_owned()), at);
    checked(r, path, at)
}

/// Returns the path unless it has characters that no value may have. The names of folders have not been
/// checked yet.
fn checked(r: &mut Reader<'_>, path: String, at: Location) -> Option<String> {
    if let Err(expected) = single_line_text(&path) {
        r.log.error(at, format!("`{}`: expected {expected}", sanitize(&path)));
        return None;
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shipped_paths_have_one_spelling() {
        for (source, expected) in [
            ("./", "."),
            ("./a/../b//c/", "./b/c"),
            (".env", "./.env"),
            ("./../x", "../x"),
            ("./a/../../..", "../.."),
            ("~/", "~"),
            ("~/a/./b", "~/a/b"),
        ] {
            assert_eq!(normal_form(source, source.strip_prefix('~')), expected, "{source}");
        }
    }

    #[test]
    fn folders_contain_what_is_below_them() {
        for (outer, inner, expected) in [
            ("./a", "./a", true),
            (".", "./a", true),
            ("./a", "./a/b", true),
            ("./a/b", "./a", false),
            ("./a", "./ab", false),
            (".", "../a", false),
            ("..", "../../a", false),
            ("~", "~/../a", false),
        ] {
            assert_eq!(contains(outer, inner), expected, "{outer} {inner}");
        }
    }
}
