//! The documentation shows the current output of `clusterctl check`. Run with `UPDATE=1` to update the page.

use crate::fake::Sandbox;
use std::fs;
use std::path::Path;

const BEGIN: &str = "```\n$ clusterctl check\n";
const END: &str = "```\n";

const FILE: &str = "\
name: shop
version: '3'
services:
  web:
    image: nginx
    ports: [\"80:80\"]
    depends_on: [app]
    container_name: front
  app:
    image: app
    build: .
    privileged: true
    models: [llm]
";

#[test]
fn the_page_on_compose_files_shows_the_output_of_check() {
    let sandbox = Sandbox::empty();
    sandbox.write("docker-compose.yml", FILE);
    let ran = sandbox.run("check");
    assert_eq!(ran.code, 1, "{ran:?}");
    let printed = format!("{}{}", ran.stdout, ran.stderr);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join("docs/compose.md");
    let page = fs::read_to_string(&path).expect("the page exists");
    let (before, rest) = page.split_once(BEGIN).expect("the page has the output");
    let (documented, after) = rest.split_once(END).expect("the output ends");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, [before, BEGIN, &printed, END, after].concat())
            .expect("the page is writable");
    } else {
        assert!(
            documented == printed,
            "outdated page, run with UPDATE=1; the output is:\n{printed}"
        );
    }
}
