//! Loads arbitrary text. Shared by the property tests, the damaged cases and the fuzz target.

use compose::{Input, MountedSource, SourceFile, load, parse_canonical, render};
use std::collections::BTreeSet;

#[expect(clippy::unnecessary_wraps, reason = "it must have the type `ReadFile`")]
fn no_files(_: &str) -> Result<Option<Vec<u8>>, String> {
    Ok(None)
}

/// Returns an input with the text both as Compose file and as `.env`.
pub(crate) fn input(text: &str) -> Input<'static> {
    Input {
        files: vec![SourceFile { name: "compose.yml".to_owned(), bytes: text.as_bytes().to_vec() }],
        project_name: None,
        folder: "/srv/shop".to_owned(),
        link_name: None,
        environment: [("A".to_owned(), "one".to_owned())].into(),
        dotenv: vec![SourceFile { name: ".env".to_owned(), bytes: text.as_bytes().to_vec() }],
        read_file: &no_files,
        examine_source: &|_| Ok(MountedSource::Missing),
        deployed_folders: compose::DeployedFolders::new(),
        ignore: BTreeSet::new(),
        allow_host: false,
        grants: std::collections::BTreeMap::new(),
        eligible_nodes: Some(1),
        profiles: vec![],
        built_images: std::collections::BTreeMap::new(),
    }
}

/// Loads a text as a user's file and as a canonical document, and renders all diagnostics.
///
/// # Panics
///
/// If a project reads differently from its canonical document, or if a text is refused without an error.
pub(crate) fn exercise(text: &str) {
    for dotenv in [true, false] {
        let mut input = input(text);
        input.dotenv.retain(|_| dotenv);
        input.eligible_nodes = dotenv.then_some(1);
        match load(input) {
            Ok(loaded) => {
                let again = parse_canonical(&loaded.spec.source, false);
                assert_eq!(again.as_ref(), Ok(&loaded.spec));
            }
            Err(diagnostics) => {
                assert!(diagnostics.errors().next().is_some(), "refused without an error");
                for diagnostic in &diagnostics.0 {
                    assert!(!render(diagnostic, text).is_empty());
                }
            }
        }
    }
    drop(parse_canonical(text, true));
}
