//! Services with writable files of the project: they run anywhere until a container changes the files.

use crate::test_cluster::*;
use model::{
    BundleMount, Command, ContentKey, ContentKind, ContentMount, CopyReport, CopyState, Outcome,
    Readiness, Refusal, Scale, ServiceSpec, Volume, VolumeKey, WorkingCopy,
};

const FOLDER: &str = "folder.conf";

fn with_copy(mut spec: ServiceSpec, is_data: bool) -> ServiceSpec {
    let copy = WorkingCopy {
        volume: FOLDER.parse().unwrap(),
        subpath: String::new(),
        read_only: false,
        is_data,
    };
    spec.container.files.push(ContentMount {
        content: ContentKey { kind: ContentKind::Bundle, name: FOLDER.parse().unwrap() },
        external: None,
        version: "v".into(),
        target: "/conf".into(),
        uid: 0,
        gid: 0,
        mode: 0,
        bundle: Some(BundleMount { path: "./conf".into(), working_copy: Some(copy) }),
    });
    spec
}

fn key() -> VolumeKey {
    VolumeKey { project: "shop".parse().unwrap(), volume: FOLDER.parse().unwrap() }
}

fn volume(w: &TestCluster) -> &Volume {
    &w.state.volumes[&key()]
}

fn deploy(w: &mut TestCluster, name: &str, spec: ServiceSpec) {
    let bundle = spec.container.files[0].id();
    w.state.contents.insert(bundle, model::Content::outside_log(1));
    w.deploy(name, spec);
    w.run(secs(5));
}

fn report(w: &mut TestCluster, node: usize, state: CopyState) {
    w.apply(Command::ReportCopies(CopyReport { node: w.node(node), copies: vec![(key(), state)] }));
    w.run(secs(5));
}

/// Returns a cluster in which the first replica, on node 1, has left the files unchanged.
fn confirmed(replicas: u32) -> TestCluster {
    let mut w = TestCluster::new(3);
    deploy(&mut w, "web", with_copy(spec(replicas), false));
    report(&mut w, 1, CopyState::Unchanged);
    w
}

fn scale(w: &mut TestCluster, count: u32) -> Outcome {
    let replicas = [("web".parse().unwrap(), count)].into();
    w.apply(Command::Scale(Scale { project: key().project, replicas, expected_generation: None }))
}

#[test]
fn replicas_spread_once_the_first_has_changed_nothing() {
    let mut w = TestCluster::new(3);
    deploy(&mut w, "web", with_copy(spec(3), false));
    assert_eq!(w.per_node("web"), [1, 0, 0]);
    assert!(
        w.waits()[0].contains("checking whether the replica on node1 changes"),
        "{:?}",
        w.waits()
    );
    report(&mut w, 2, CopyState::Unchanged);
    assert_eq!(w.per_node("web"), [1, 0, 0], "node 2 has no copy to report on");
    report(&mut w, 1, CopyState::Unchanged);
    assert_eq!(w.per_node("web"), [1, 1, 1]);
    assert_eq!(w.state.check_data_loss(w.node(1)), Ok(()));
}

#[test]
fn replicas_join_the_first_if_it_changes_the_files_or_nothing_is_reported() {
    for state in [Some(CopyState::Extended), None] {
        let mut w = TestCluster::new(3);
        deploy(&mut w, "web", with_copy(spec(3), false));
        match state {
            Some(state) => report(&mut w, 1, state),
            None => w.run(secs(60)),
        }
        assert_eq!(w.per_node("web"), [3, 0, 0], "{state:?}");
    }
}

#[test]
fn an_empty_folder_has_a_home_from_the_start() {
    let mut w = TestCluster::new(3);
    deploy(&mut w, "web", with_copy(spec(2), true));
    assert_eq!(w.per_node("web"), [2, 0, 0]);
    report(&mut w, 1, CopyState::Unchanged);
    assert!(!volume(&w).is_portable());
}

#[test]
fn only_unchanged_files_survive_the_loss_of_their_node() {
    for (state, replacements) in [(CopyState::Unchanged, 1), (CopyState::Modified, 0)] {
        let mut w = confirmed(1);
        report(&mut w, 1, state);
        w.judge(1, Readiness::Lost);
        w.run(secs(5));
        assert_eq!(w.per_node("web")[1..].iter().sum::<usize>(), replacements, "{state:?}");
    }
}

#[test]
fn the_first_changed_copy_becomes_the_home_and_later_ones_are_kept() {
    let mut w = confirmed(3);
    report(&mut w, 3, CopyState::Extended);
    assert_eq!(w.per_node("web"), [0, 0, 3]);
    report(&mut w, 2, CopyState::Modified);
    assert_eq!((w.per_node("web"), volume(&w).home), (vec![0, 0, 3], w.node(3)));
    let has_data = |n| w.state.check_data_loss(w.node(n)).is_err();
    assert_eq!([1, 2, 3].map(has_data), [false, true, true]);
    report(&mut w, 2, CopyState::Unchanged);
    report(&mut w, 3, CopyState::Unchanged);
    assert!(volume(&w).changed_copies().eq([w.node(3)]), "a user has deleted the second copy");
    w.remove(true);
    assert!((1..=3).all(|n| volume(&w).is_pending_deletion_on(w.node(n))));
}

#[test]
fn a_replica_on_a_lost_node_with_a_spare_copy_is_replaced_at_the_home() {
    let mut w = confirmed(3);
    w.judge(2, Readiness::Lost);
    report(&mut w, 3, CopyState::Modified);
    assert_eq!((w.per_node("web")[2], w.waits()), (3, vec![]));
}

#[test]
fn a_service_stays_with_its_named_volume() {
    let mut w = confirmed(3);
    deploy(&mut w, "db", with_volume(with_copy(spec(1), false), "rows"));
    let before = w.live("db");
    let other = if before[0].node == w.node(2) { 3 } else { 2 };
    report(&mut w, other, CopyState::Modified);
    assert_eq!((w.live("db"), w.per_node("web")[other - 1]), (before, 3));
    assert_eq!(w.waits(), [""; 0]);
}

#[test]
fn a_service_is_scaled_only_while_its_files_are_unchanged() {
    let mut w = confirmed(1);
    assert!(matches!(scale(&mut w, 3), Outcome::Accepted { .. }));
    let mut w = confirmed(1);
    report(&mut w, 1, CopyState::Extended);
    assert!(matches!(scale(&mut w, 3), Outcome::Refused(Refusal::MultipleVolumeWriters { .. })));
}
