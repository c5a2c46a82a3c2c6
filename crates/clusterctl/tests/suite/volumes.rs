//! `volume`, and what `down` and `nodes drain` say about data.

use crate::fake::{FakeDaemon, Sandbox};
use api::v1::VolumeSummary;
use api::v1::change_volume_request::Action;
use api::v1::volume_summary::State;

fn volume(name: &str, node: &str, state: State) -> VolumeSummary {
    let in_use = state == State::InUse;
    VolumeSummary {
        name: format!("shop_{name}"),
        engine_name: format!("shop_{name}"),
        project: "shop".into(),
        volume: name.into(),
        node: node.into(),
        state: state.into(),
        holds_data: true,
        running: in_use.into(),
        used_by: in_use.then(|| "db".to_owned()).into_iter().collect(),
        ..VolumeSummary::default()
    }
}

fn daemon() -> FakeDaemon {
    let fake = FakeDaemon::new();
    fake.script(|s| {
        s.volumes = vec![
            volume("pgdata", "node2", State::InUse),
            volume("pgdata", "node3", State::OldCopy),
            volume("cache", "node1", State::Unused),
            volume("files", "node4", State::NodeLost),
        ];
    });
    fake
}

fn changes(fake: &FakeDaemon) -> Vec<(Action, String, String)> {
    fake.script(|s| s.volume_changes.drain(..).map(|c| (c.action(), c.volume, c.node)).collect())
}

#[test]
fn an_old_copy_is_removed_by_its_node_only() {
    let fake = daemon();
    let sandbox = Sandbox::with(&fake);
    let listed = sandbox.run("volume ls");
    assert!(listed.stderr.contains("`clusterctl volume rm node3:shop_pgdata`"), "{listed:?}");
    assert_eq!(sandbox.run("volume rm node3:shop_pgdata shop/cache").code, 0);
    let old = (Action::RemoveOldCopy, "pgdata".into(), "node3".into());
    assert_eq!(changes(&fake), [old, (Action::Remove, "cache".into(), "node1".into())]);
    assert_eq!(sandbox.run("volume rm shop_cache shop_typo").code, 1);
    assert_eq!(changes(&fake), [], "nothing is deleted if one name is wrong");
}

#[test]
fn prune_needs_a_confirmation_and_keeps_what_is_used_or_out_of_reach() {
    let fake = daemon();
    let sandbox = Sandbox::with(&fake);
    let refused = sandbox.run("volume prune");
    assert!(refused.code == 1 && refused.stderr.contains("--yes"), "{refused:?}");
    assert_eq!(changes(&fake), []);
    assert_eq!(sandbox.run("volume prune --yes").code, 0);
    let nodes: Vec<String> = changes(&fake).into_iter().map(|(_, _, node)| node).collect();
    assert_eq!(nodes, ["node3", "node1"]);
}

#[test]
fn draining_the_home_of_a_running_database_needs_a_confirmation() {
    let sandbox = Sandbox::with(&daemon());
    let refused = sandbox.run("nodes drain -d node2");
    assert!(
        refused.code == 1 && refused.stderr.contains("shop/db cannot leave node2"),
        "{refused:?}"
    );
    assert_eq!(sandbox.run("nodes drain -d --yes node2").code, 0);
    assert_eq!(sandbox.run("nodes drain -d node1").code, 0, "its volume is unused");
}

#[test]
fn down_says_where_the_data_stays() {
    let fake = FakeDaemon::new();
    fake.script(|s| s.volumes = vec![volume("pgdata", "node2", State::LeftBehind)]);
    let ran = Sandbox::with(&fake).run("down -d shop");
    assert!(ran.stdout.contains("volume shop_pgdata kept on node2\n"), "{ran:?}");
}
