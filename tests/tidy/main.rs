//! Rules of the repository, as ordinary tests. They read the files and the output of `cargo metadata`.
//!
//! Each check is a function that returns a list of problems, so that a test can show that it finds them.
//! Start with the tests below; `tree.rs` reads the files. Lints check the length of functions, unsafe code
//! and missing documentation.

mod crate_dependencies;
mod documents;
mod fault_lists;
mod generated;
#[path = "../mutations/list.rs"]
mod list;
mod module_order;
mod mutations;
mod released;
mod sources;
mod supply_chain;
mod tree;

use tree::Tree;

/// Crates that contain only decision logic: they use no clock, randomness, I/O, logging or async.
const DECIDING_CRATES: [&str; 5] = ["agent", "compose", "manager", "model", "planner"];

fn assert_no_problems(problems: &[String]) {
    assert!(problems.is_empty(), "\n  {}\n", problems.join("\n  "));
}

#[test]
fn crates_import_only_what_the_architecture_allows() {
    let tree = Tree::read();
    let table = crate_dependencies::table(tree.text("ARCHITECTURE.md"))
        .expect("the table of crates can be read");
    assert_no_problems(&crate_dependencies::check(
        &table,
        &crate_dependencies::members(&crate_dependencies::metadata(&tree.root, &[])),
    ));
}

#[test]
fn deciding_crates_have_no_dependencies_with_side_effects() {
    let tree = Tree::read();
    assert_no_problems(&crate_dependencies::side_effect_dependencies(
        &crate_dependencies::members(&crate_dependencies::metadata(&tree.root, &[])),
    ));
}

#[test]
fn attack_28_dependencies_satisfy_deny_toml() {
    let tree = Tree::read();
    let rules = tree.text("deny.toml").parse().expect("deny.toml is TOML");
    assert_no_problems(&supply_chain::check(&rules, &supply_chain::packages(&tree.root, &rules)));
}

#[test]
fn every_package_uses_the_workspace_lints() {
    assert_no_problems(&sources::lints(&Tree::read()));
}

#[test]
fn source_files_are_short_and_documented() {
    let tree = Tree::read();
    assert_no_problems(&tree.rust().flat_map(sources::check_shape).collect::<Vec<_>>());
    let mut lines: Vec<usize> = tree.rust().map(|file| file.text.lines().count()).collect();
    lines.sort_unstable();
    let at = |percent: usize| lines[(lines.len() - 1) * percent / 100];
    println!(
        "lines per file: median {}, p95 {}, max {}; {} files",
        at(50),
        at(95),
        at(100),
        lines.len()
    );
}

#[test]
fn source_files_contain_no_leftovers() {
    assert_no_problems(&Tree::read().files.iter().flat_map(sources::leftovers).collect::<Vec<_>>());
}

#[test]
fn deciding_crates_use_no_clock_io_or_async() {
    assert_no_problems(&Tree::read().rust().flat_map(sources::forbidden_names).collect::<Vec<_>>());
}

#[test]
fn mutations_match_the_sources() {
    let tree = Tree::read();
    assert_no_problems(&mutations::check(&tree, &list::MUTATIONS));
    assert_no_problems(&tree.rust().flat_map(mutations::switches).collect::<Vec<_>>());
}

#[test]
fn there_is_one_clippy_toml() {
    let named = |name: &str| name == "clippy.toml" || name == ".clippy.toml";
    let tree = Tree::read();
    let found: Vec<_> = tree.files.iter().filter(|f| named(f.name())).map(|f| &f.path).collect();
    assert_eq!(found, ["clippy.toml"], "a crate's own file silently replaces the one at the root");
}

#[test]
fn no_file_names_a_local_path() {
    assert_no_problems(
        &Tree::read().files.iter().flat_map(sources::local_paths).collect::<Vec<_>>(),
    );
}

#[test]
fn paths_and_links_in_documents_exist() {
    let tree = Tree::read();
    assert_no_problems(&documents::paths(&tree));
    assert_no_problems(&documents::links(&tree));
}

#[test]
fn the_architecture_describes_every_crate() {
    let tree = Tree::read();
    let members = crate_dependencies::members(&crate_dependencies::metadata(&tree.root, &[]));
    assert_no_problems(&documents::undescribed_crates(tree.text("ARCHITECTURE.md"), &members));
}

#[test]
fn the_operations_page_lists_every_port() {
    assert_no_problems(&documents::ports(operations_page(&Tree::read())));
}

#[test]
fn the_operations_page_lists_the_data_folder() {
    let tree = Tree::read();
    assert_no_problems(&documents::data_folder(
        tree.text("crates/clusterd/src/data_dir.rs"),
        operations_page(&tree),
    ));
}

#[test]
fn documented_commands_exist() {
    let tree = Tree::read();
    let words = |path: &str, name: &str| documents::subcommands(tree.text(path), name);
    let control = words("crates/clusterctl/src/args/mod.rs", "Command");
    let lab = words("crates/lab/src/bin/cluster-lab/main.rs", "Command");
    for page in tree.files.iter().filter(|f| f.path == "README.md" || f.path.starts_with("docs/")) {
        assert_no_problems(&documents::commands(&page.text, "clusterctl", &control));
        assert_no_problems(&documents::commands(&page.text, "cluster-lab", &lab));
    }
}

#[test]
fn modules_import_in_one_direction() {
    let tree = Tree::read();
    for order in &module_order::ORDERS {
        assert_no_problems(&order.check(&tree));
    }
}

#[test]
fn generated_code_is_current() {
    let root = Tree::read().root;
    let api = ["cluster/v1/node.proto", "cluster/v1/admin.proto"];
    assert_no_problems(&generated::check(
        &root,
        &api,
        "crates/api/src/generated/cluster.v1.rs",
        true,
    ));
    let log = ["cluster/v1/raft.proto"];
    let path = "crates/consensus/src/transport/generated/cluster.v1.rs";
    assert_no_problems(&generated::check(&root, &log, path, false));
}

#[test]
fn examples_are_used_and_have_valid_keys() {
    let tree = Tree::read();
    assert_no_problems(&documents::examples(&tree));
}

#[test]
fn documents_are_short() {
    let tree = Tree::read();
    let limits = [
        ("README.md", 250),
        ("ARCHITECTURE.md", 220),
        ("CONTRIBUTING.md", 90),
        ("SECURITY.md", 90),
        (fault_lists::PAGE, 100),
    ];
    assert_no_problems(&documents::lengths(&tree, &limits));
    assert_no_problems(&documents::checklists(tree.text("CONTRIBUTING.md")));
}

#[test]
fn faults_and_attacks_have_tests_or_reasons() {
    let tree = Tree::read();
    let (page, tests) = (tree.text(fault_lists::PAGE), fault_lists::tests(&tree));
    let mut problems = Vec::new();
    for list in &fault_lists::LISTS {
        let (rows, carried) =
            (fault_lists::rows(page, list), fault_lists::tests_by_number(&tests, list));
        println!("{}\n", fault_lists::table(&rows, &carried, list));
        problems.extend(fault_lists::check(&rows, &carried, list));
    }
    assert_no_problems(&problems);
}

fn operations_page(tree: &Tree) -> &str {
    tree.text("docs/operations.md")
}

#[test]
fn names_of_the_first_release_exist() {
    let tree = Tree::read();
    assert_no_problems(&released::check_protocol(&tree));
    assert_no_problems(&released::check_names(&tree));
}
