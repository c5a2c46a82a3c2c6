//! Deployments and listings against the volumes that nodes report.

use super::deploy::{Adoption, check_with};
use super::{Inventory, change, list};
use api::v1::{self, found_volume::Owner, volume_summary::State as VolumeState};
use model::{
    Change, ChangeVolume, Command, CreateCluster, Deploy, Entry, Join, JoinToken, NodeId, NodeInfo,
    Outcome, ProjectSpec, Remove, RemoveNode, Role, State, Time, VolumeAction, VolumeKey, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

fn apply(state: &mut State, command: Command) {
    let entry = Entry { at: Time::ZERO, wall: WallTime::default(), request: None, command };
    let outcome = state.apply(state.index + 1, &entry);
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
}

/// The nodes `host1` to `host3`, with the IDs 1 to 3.
fn cluster() -> State {
    let join = |number: u8| Join {
        name: format!("host{number}").parse().unwrap(),
        role: if number == 1 { Role::Manager } else { Role::Worker },
        address: [10, 0, 0, number].into(),
        control_port: 7070,
        edge_port: 7071,
        key_digest: number.to_string(),
        info: NodeInfo { feature_level: model::limits::FEATURE_LEVEL, ..NodeInfo::default() },
        replace: false,
    };
    let token = JoinToken { digest: String::new(), sealed: Vec::new() };
    let mut state = State::default();
    let create = CreateCluster {
        cluster_id: model::ClusterId::default(),
        authority: String::new(),
        sealed_key: Vec::new(),
        manager_token: token.clone(),
        worker_token: token,
        first_node: join(1),
        mesh: None,
    };
    for command in [Command::CreateCluster(create), Command::Join(join(2)), Command::Join(join(3))]
    {
        apply(&mut state, command);
    }
    state
}

fn key() -> VolumeKey {
    VolumeKey { project: "shop".parse().unwrap(), volume: "pgdata".parse().unwrap() }
}

fn project(service: &str, volume: &str) -> ProjectSpec {
    let text = format!(
        "name: shop\nservices: {{db: {{image: db, volumes: [\"pgdata:/data\"], {service}}}}}\nvolumes: {{pgdata: {{{volume}}}}}\n"
    );
    compose::parse_canonical(&text, false).unwrap()
}

/// A cluster whose volume holds data on `host2`.
fn deployed(volume: &str) -> State {
    let mut state = cluster();
    let deploy = Deploy {
        spec: project("", volume),
        expected_generation: None,
        logins: BTreeMap::new(),
        contents: BTreeMap::new(),
        privileges: BTreeSet::new(),
        grant_privileges: false,
    };
    apply(&mut state, Command::Deploy(deploy));
    apply(&mut state, Command::Plan(vec![Change::AssignVolume { volume: key(), node: NodeId(2) }]));
    state.volumes[&key()].may_hold_data = true;
    state
}

fn copy(owner: Owner, id: Option<u64>) -> v1::FoundVolume {
    v1::FoundVolume {
        project: "shop".into(),
        name: "pgdata".into(),
        engine_name: "shop_pgdata".into(),
        driver: "local".into(),
        owner: owner.into(),
        id,
        ..v1::FoundVolume::default()
    }
}

/// All three nodes answer.
fn inventory(copies: &[(u64, v1::FoundVolume)]) -> Inventory {
    let on =
        |node| copies.iter().filter(|(at, _)| *at == node).map(|(_, copy)| copy.clone()).collect();
    Inventory((1..=3).map(|node| (NodeId(node), on(node))).collect())
}

fn states(state: &State, inventory: &Inventory) -> Vec<(String, VolumeState)> {
    list::summaries(state, inventory).iter().map(|v| (v.node.clone(), v.state())).collect()
}

#[test]
fn a_volume_of_docker_compose_is_adopted_on_its_node() {
    let check = |copies: &[_]| check_with(&cluster(), &project("", ""), &inventory(copies));
    let compose = copy(Owner::Predecessor, None);
    assert_eq!(check(&[]), Ok(vec![]));
    let adoption =
        Adoption { volume: key(), node: NodeId(2), engine_name: "shop_pgdata".into(), owned: true };
    assert_eq!(check(&[(2, compose.clone())]), Ok(vec![adoption]));
    let used = check(&[(2, v1::FoundVolume { used_by: "shop-db-1".into(), ..compose.clone() })])
        .unwrap_err();
    assert!(used.contains("on host2 is in use by container shop-db-1"), "{used}");
    let several = check(&[(1, compose.clone()), (3, compose)]).unwrap_err();
    assert!(
        several.contains("host1, host3; choose the current one with `clusterctl volume adopt"),
        "{several}"
    );
}

#[test]
fn a_volume_with_a_name_of_its_own_is_found_but_not_owned() {
    let found =
        v1::FoundVolume { engine_name: "rows".into(), driver: "local".into(), ..<_>::default() };
    let adoptions = check_with(&cluster(), &project("", "name: rows"), &inventory(&[(3, found)]));
    let adoption =
        Adoption { volume: key(), node: NodeId(3), engine_name: "rows".into(), owned: false };
    assert_eq!(adoptions, Ok(vec![adoption]));
}

#[test]
fn a_constraint_that_excludes_the_home_is_refused() {
    let pinned = |node: &str| {
        let placement =
            format!("deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}");
        check_with(&deployed(""), &project(&placement, ""), &Inventory::default())
    };
    assert_eq!(pinned("host2"), Ok(vec![]));
    let refusal = pinned("host3").unwrap_err();
    assert!(
        refusal.contains("shop_pgdata is on host2") && refusal.contains("node.hostname == host3"),
        "{refusal}"
    );
}

#[test]
fn changed_options_are_refused_with_both_values_and_no_password() {
    let options =
        |share: &str| format!("driver_opts: {{device: {share}, o: \"rw,password=hunter2\"}}");
    let state = deployed(&options("/srv/old"));
    let old = state.declared_volume(&key()).unwrap().options.clone();
    let found = inventory(&[(2, v1::FoundVolume { options: old, ..copy(Owner::Cluster, None) })]);
    let mut removed = state.clone();
    apply(&mut removed, Command::Remove(Remove { project: key().project, volumes: false }));
    for (state, inventory) in
        [(&state, &found), (&state, &Inventory::default()), (&removed, &found)]
    {
        assert_eq!(check_with(state, &project("", &options("/srv/old")), inventory), Ok(vec![]));
        let refusal = check_with(state, &project("", &options("/srv/new")), inventory).unwrap_err();
        assert!(
            refusal.contains("device=/srv/old") && refusal.contains("device=/srv/new"),
            "{refusal}"
        );
        assert!(!refusal.contains("hunter2"), "{refusal}");
    }
    let renamed =
        check_with(&deployed(""), &project("", "name: other"), &Inventory::default()).unwrap_err();
    assert!(
        renamed.contains("the name shop_pgdata, and the Compose file asks for other"),
        "{renamed}"
    );
}

#[test]
fn a_copy_that_was_given_up_is_listed_and_never_served_silently() {
    let mut state = deployed("");
    let old = copy(Owner::Cluster, state.volumes[&key()].id());
    assert_eq!(
        states(&state, &inventory(&[(2, old.clone())])),
        [("host2".into(), VolumeState::InUse)]
    );
    apply(&mut state, Command::RemoveNode(RemoveNode { node: NodeId(2), force: true }));
    // The host has joined again, as another node.
    let found = inventory(&[(3, old)]);
    assert_eq!(states(&state, &found), [("host3".into(), VolumeState::OldCopy)]);
    let refusal = check_with(&state, &project("", ""), &found).unwrap_err();
    assert!(refusal.contains("`clusterctl volume adopt host3:shop_pgdata`"), "{refusal}");
    let request = v1::ChangeVolumeRequest {
        node: "host3".into(),
        engine_name: "shop_pgdata".into(),
        ..<_>::default()
    };
    let adoption = change::adopt(&state, &found, &request).unwrap();
    apply(&mut state, Command::ChangeVolume(adoption));
    assert_eq!(states(&state, &found), [("host3".into(), VolumeState::InUse)]);
    assert_eq!(check_with(&state, &project("", ""), &found), Ok(vec![]));
}

#[test]
fn only_a_missing_volume_is_recreated() {
    let state = deployed("");
    let request = v1::ChangeVolumeRequest {
        project: "shop".into(),
        volume: "pgdata".into(),
        ..<_>::default()
    };
    let action = |inventory: &Inventory| {
        change::create(&state, inventory, &request).map(|c: ChangeVolume| c.action).unwrap()
    };
    let (missing, present) =
        (inventory(&[]), inventory(&[(2, copy(Owner::Cluster, state.volumes[&key()].id()))]));
    assert_eq!(states(&state, &missing), [("host2".into(), VolumeState::Damaged)]);
    assert_eq!(action(&missing), VolumeAction::Recreate);
    assert_ne!(action(&present), VolumeAction::Recreate);
    assert_ne!(action(&Inventory::default()), VolumeAction::Recreate, "its node did not answer");
}

#[test]
fn adopted_data_is_neither_shared_with_a_container_nor_deleted_under_another_name() {
    let adopt = |state: &mut State, volume| {
        let action =
            VolumeAction::Adopt { node: NodeId(2), engine_name: "shop_pgdata".into(), owned: true };
        apply(state, Command::ChangeVolume(ChangeVolume { volume, action }));
    };
    let mut state = cluster();
    adopt(&mut state, key());
    let used = v1::FoundVolume { used_by: "shop-db-1".into(), ..copy(Owner::Predecessor, None) };
    let refusal = check_with(&state, &project("", ""), &inventory(&[(2, used)])).unwrap_err();
    assert!(refusal.contains("in use by container shop-db-1"), "{refusal}");

    let mut state = deployed("");
    let found = inventory(&[(2, copy(Owner::Cluster, state.volumes[&key()].id()))]);
    assert!(change::remove(&state, &found, key()).is_ok());
    adopt(&mut state, VolumeKey { volume: "renamed".parse().unwrap(), ..key() });
    assert!(change::remove(&state, &found, key()).unwrap_err().message().contains("shop_renamed"));
}
