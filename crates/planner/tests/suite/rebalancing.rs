//! Rebalancing: when replicas move to a node that has joined or returned, and which ones never do.

use crate::test_cluster::{TestCluster, facts, image, secs, spec, with_volume};
use model::{
    Availability, Change, Command, Readiness, RebalanceAction, RestartCondition, Role, ServiceSpec,
    Task, UpdateOrder,
};
use planner::preview_rebalancing;
use proptest::prelude::*;

/// Returns a cluster in which one node runs all replicas of `web`, and two empty nodes have just joined.
fn crowded(spec: ServiceSpec) -> TestCluster {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec);
    w.run(secs(100));
    for n in [2, 3] {
        w.join(n, Role::Worker, facts());
    }
    w.settle();
    w
}

fn request(w: &mut TestCluster) {
    w.apply(Command::Rebalance(RebalanceAction::Start));
}

/// Starts a move and returns the old and the new task.
fn start_move(w: &mut TestCluster) -> (Task, Task) {
    request(w);
    w.step();
    let current = w.state.rebalancing.current_move.unwrap();
    (w.state.tasks[&current.from].clone(), w.state.tasks[&current.to].clone())
}

#[test]
fn replicas_move_after_ten_calm_minutes() {
    let mut w = crowded(spec(6));
    w.run(secs(400));
    w.judge(3, Readiness::Suspect);
    w.judge(3, Readiness::Ready);
    w.run(secs(599));
    assert_eq!(w.per_node("web"), [6, 0, 0]);
    w.run(secs(20));
    assert_eq!(w.per_node("web"), [2, 2, 2]);
    assert_eq!(w.state.rebalancing.current_move, None);
}

#[test]
fn with_the_setting_off_replicas_move_only_on_request() {
    let mut w = crowded(spec(4));
    w.apply(Command::Rebalance(RebalanceAction::SetAutomatic(None)));
    w.run(secs(3_600));
    assert_eq!(w.per_node("web"), [4, 0, 0]);
    request(&mut w);
    w.run(secs(20));
    assert_eq!(w.per_node("web"), [2, 1, 1]);
    assert!(!w.state.rebalancing.requested);
}

#[test]
fn an_upgrade_alone_moves_nothing() {
    let mut w = TestCluster::new(1);
    w.deploy("web", spec(4));
    w.run(secs(10));
    w.state.feature_level = 3;
    w.state.rebalancing = model::Rebalancing::default();
    w.join(2, Role::Worker, model::NodeInfo { feature_level: 3, ..facts() });
    w.refresh(2, |info| *info = facts());
    w.run(secs(3_600));
    assert_eq!((w.state.feature_level, w.per_node("web")), (4, vec![4, 0]));
}

#[test]
fn services_that_cannot_overlap_or_restart_stay() {
    let (mut stop_first, mut finite) = (spec(3), spec(3));
    stop_first.update.order = Some(UpdateOrder::StopFirst);
    finite.restart.condition = RestartCondition::OnFailure;
    for spec in [with_volume(spec(3), "data"), stop_first, finite] {
        let mut w = crowded(spec);
        request(&mut w);
        w.run(secs(3_600));
        assert_eq!((w.per_node("web"), w.state.tasks.len()), (vec![3, 0, 0], 3));
    }
}

#[test]
fn paused_nodes_neither_give_nor_receive() {
    for (paused, expected) in [(1, [4, 0, 0]), (2, [2, 0, 2])] {
        let mut w = crowded(spec(4));
        w.set(paused, Availability::Pause);
        w.run(secs(3_600));
        assert_eq!(w.per_node("web"), expected);
    }
}

#[test]
fn a_failed_move_keeps_the_old_replica_and_is_not_repeated() {
    let failures: [fn(&mut TestCluster, &Task); 2] =
        [|w, new| w.exits(new.id, 1), |w, new| w.mute = vec![new.node]];
    for fail in failures {
        let mut w = crowded(spec(3));
        let before = w.live("web");
        let (_, new) = start_move(&mut w);
        fail(&mut w, &new);
        w.run(secs(3 * 3_600));
        assert_eq!((w.live("web"), w.state.tasks.len()), (before, 4));
        assert!(
            w.state.rebalancing.failed.contains(&new.service) && !w.state.rebalancing.requested
        );
        w.mute.clear();
        w.settle();
        request(&mut w);
        w.run(secs(20));
        assert_eq!(w.per_node("web"), [1, 1, 1]);
    }
}

#[test]
fn a_move_gives_way_to_a_lost_node_and_to_a_deploy() {
    let mut w = crowded(spec(3));
    let (old, new) = start_move(&mut w);
    assert_eq!(new.node, w.node(2));
    w.judge(2, Readiness::Lost);
    w.run(secs(60));
    assert!(w.state.tasks[&old.id].is_serving());
    w.judge(2, Readiness::Ready);
    w.run(secs(700));
    assert_eq!(w.per_node("web"), [1, 1, 1]);

    let mut w = crowded(spec(3));
    start_move(&mut w);
    w.deploy("web", image("web:2", spec(3)));
    w.run(secs(60));
    assert!(w.live("web").iter().all(|task| task.generation == 2));
    w.run(secs(600));
    assert_eq!((w.per_node("web"), w.state.rebalancing.current_move), (vec![1, 1, 1], None));
}

#[test]
fn a_new_node_takes_over_the_share_of_one_that_stays_lost() {
    let mut w = TestCluster::new(2);
    w.deploy("web", spec(4));
    w.run(secs(10));
    w.judge(2, Readiness::Lost);
    w.run(secs(10));
    w.join(3, Role::Worker, facts());
    w.run(secs(700));
    assert_eq!(w.per_node("web"), [2, 2, 2], "the tasks of the lost node still count as live");
}

#[test]
fn spread_labels_outweigh_nodes() {
    let mut zoned = spec(4);
    zoned.placement.spread = vec!["zone".into()];
    let mut w = crowded(zoned);
    for (node, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        w.label(node, "zone", zone);
    }
    w.run(secs(3_600));
    assert_eq!(w.per_node("web"), [1, 1, 2]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn moves_match_the_preview_and_never_reduce_capacity(replicas in 1..12_u32, more in 0..4_usize) {
        let mut w = crowded(spec(replicas));
        for n in 0..more {
            w.join(4 + n, Role::Worker, facts());
        }
        let preview = preview_rebalancing(&w.state, w.now, &w.settings).moves;
        request(&mut w);
        let mut moved = Vec::new();
        for _ in 0..100 {
            for change in w.step() {
                if let Change::StartMove { task, node } = change {
                    moved.push(planner::PlannedMove { task, target: node });
                }
            }
            let serving = w.state.tasks.values().filter(|t| t.is_serving()).count() as u32;
            let present = w.state.tasks.values().filter(|t| t.holds_resources()).count() as u32;
            prop_assert!(serving >= replicas && present <= replicas + 1);
            w.obey();
            w.now = w.now + secs(1);
        }
        let counts = w.per_node("web");
        prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
        prop_assert_eq!(moved.len(), replicas as usize - counts[0], "no replica moves twice");
        prop_assert_eq!(moved, preview);
    }
}
