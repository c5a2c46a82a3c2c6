//! Named volumes: their node, their data and their deletion.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use crate::common::{Log, join, project, service};
use model::*;
use std::collections::{BTreeMap, BTreeSet};

fn data() -> VolumeKey {
    VolumeKey { project: "shop".parse().unwrap(), volume: "data".parse().unwrap() }
}

/// Two nodes, and a service `db` that writes to the volume `data`.
fn log(mode: ServiceMode, external: bool) -> Log {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Worker)));
    let mut db = ServiceSpec { mode, ..service() };
    db.container.mounts.push(Mount {
        source: MountSource::Volume("data".parse().unwrap()),
        target: "/data".into(),
        read_only: false,
        options: MountOptions::default(),
    });
    let mut spec = project("shop", &[("db", db)]);
    spec.volumes.insert("data".parse().unwrap(), VolumeSpec { external, ..VolumeSpec::default() });
    log.apply(Command::Deploy(Deploy {
        spec,
        expected_generation: None,
        logins: BTreeMap::new(),
        contents: BTreeMap::new(),
        privileges: BTreeSet::new(),
        grant_privileges: false,
    }));
    log
}

fn home(log: &mut Log, node: u64) -> Option<NodeId> {
    log.apply(Command::Plan(vec![Change::AssignVolume { volume: data(), node: NodeId(node) }]));
    log.state.volumes.get(&data()).map(|v| v.home)
}

#[test]
fn task_that_ended_quickly_may_have_written_data() {
    for (is_stopped, holds) in [(false, true), (true, false)] {
        let mut log = log(ServiceMode::Replicated { replicas: None }, false);
        home(&mut log, 2);
        let task = log.create("shop", "db", 1, 2).unwrap();
        if is_stopped {
            log.apply(Command::Plan(vec![Change::StopTask { task, cause: Cause::MissingReplica }]));
        }
        log.report(2, task, TaskState::Exited { code: 0 }, false);
        assert_eq!(log.state.volumes[&data()].may_hold_data, holds, "stopped: {is_stopped}");
    }
}

#[test]
fn external_volume_can_be_reassigned_until_it_is_used() {
    let mut ordinary = log(ServiceMode::Replicated { replicas: None }, false);
    assert_eq!(home(&mut ordinary, 1), Some(NodeId(1)));
    assert_eq!(home(&mut ordinary, 2), Some(NodeId(1)), "the first home may hold data");
    let mut external = log(ServiceMode::Replicated { replicas: None }, true);
    assert_eq!(home(&mut external, 1), Some(NodeId(1)));
    assert_eq!(home(&mut external, 2), Some(NodeId(2)));
    let task = external.create("shop", "db", 1, 2).unwrap();
    external.report(2, task, TaskState::Running, true);
    assert_eq!(home(&mut external, 1), Some(NodeId(2)), "it is there");
}

/// A one-off container can assign the volume of a global service to a node. Only this node expects existing
/// data then.
#[test]
fn only_the_home_node_expects_existing_data() {
    let mut log = log(ServiceMode::Global, false);
    home(&mut log, 1);
    let mut expected = Vec::new();
    for node in [1, 2] {
        let service = log.service("shop", "db");
        let (id, generation, slot) = (service.id, service.generation, Slot::Node(NodeId(node)));
        let (node, cause) = (NodeId(node), Cause::MissingReplica);
        let create =
            Change::CreateTask { service: id, generation, slot, node, newest_task: None, cause };
        log.apply(Command::Plan(vec![create]));
        let task = *log.state.tasks.keys().next_back().unwrap();
        log.report(node.0, task, TaskState::Running, true);
        let view = log.state.view_for(node, &log.state.cluster_view());
        expected.push(view.tasks[0].volumes_with_data.len());
    }
    assert_eq!(expected, [1, 0]);
}

#[test]
fn volumes_of_global_services_are_deleted_on_every_node() {
    let mut log = log(ServiceMode::Global, false);
    let condemned = |log: &Log, node| {
        log.state.view_for(NodeId(node), &log.state.cluster_view()).volumes_to_delete == [data()]
    };
    assert!(!condemned(&log, 1));
    log.apply(Command::Remove(Remove { project: "shop".parse().unwrap(), volumes: true }));
    assert!(condemned(&log, 1) && condemned(&log, 2));
    let deleted = |node| {
        let deleted_volumes = vec![data()];
        Command::Report(Report { node: NodeId(node), statuses: vec![], deleted_volumes })
    };
    log.apply(deleted(1));
    assert!(!condemned(&log, 1) && condemned(&log, 2));
    log.apply(deleted(2));
    assert!(log.state.volumes.is_empty());
}

#[test]
fn files_that_containers_can_write_to_are_volumes() {
    let copy = |read_only| WorkingCopy {
        volume: "folder.data".parse().unwrap(),
        subpath: String::new(),
        read_only,
        is_data: false,
    };
    let mounting = |working_copy| {
        let mut spec = service();
        let bundle = Some(BundleMount { path: "./data".into(), working_copy });
        let name = "folder.data".parse().unwrap();
        spec.container.files.push(ContentMount {
            content: ContentKey { kind: ContentKind::Bundle, name },
            external: None,
            version: "v".into(),
            target: "/data".into(),
            uid: 0,
            gid: 0,
            mode: 0,
            bundle,
        });
        spec
    };
    for (working_copy, mounted, written) in
        [(None, 0, 0), (Some(copy(true)), 1, 0), (Some(copy(false)), 1, 1)]
    {
        let spec = mounting(working_copy);
        assert_eq!((spec.volumes().count(), spec.writable_volumes().count()), (mounted, written));
        assert_eq!(spec.forbids_overlap(), written > 0);
    }
}

#[test]
fn scaling_a_service_with_a_volume_requires_replicas_in_the_file() {
    let scale = |count| {
        let counts = [("db".parse().unwrap(), count)].into();
        Command::Scale(Scale {
            project: "shop".parse().unwrap(),
            replicas: counts,
            expected_generation: None,
        })
    };
    let mut one = log(ServiceMode::Replicated { replicas: None }, false);
    for from in [1, 0] {
        one.apply(scale(from));
        let why = crate::common::refused(one.apply(scale(3)));
        assert!(matches!(why, Refusal::MultipleVolumeWriters { .. }), "from {from}: {why:?}");
    }
    let mut declared = log(ServiceMode::Replicated { replicas: Some(2) }, false);
    for count in [3, 1, 3] {
        assert!(matches!(declared.apply(scale(count)), Outcome::Accepted { .. }), "{count}");
    }
}

fn change(log: &mut Log, action: VolumeAction) -> Outcome {
    log.apply(Command::ChangeVolume(ChangeVolume { volume: data(), action }))
}

fn mounted_spec(log: &Log) -> VolumeSpec {
    let view = log.state.view_for(NodeId(2), &log.state.cluster_view());
    view.tasks[0].volumes[&data().volume].clone()
}

#[test]
fn a_recreated_volume_has_another_identity() {
    let mut log = log(ServiceMode::Replicated { replicas: None }, false);
    home(&mut log, 2);
    let task = log.create("shop", "db", 1, 2).unwrap();
    log.report(2, task, TaskState::Running, true);
    let first = mounted_spec(&log).labels[VOLUME_ID_LABEL].clone();
    assert_eq!(change(&mut log, VolumeAction::Recreate), Outcome::Done);
    assert_ne!(mounted_spec(&log).labels[VOLUME_ID_LABEL], first);
    assert!(!log.state.volumes[&data()].may_hold_data);
}

#[test]
fn an_adopted_volume_is_mounted_by_its_name_and_deleted_only_if_owned() {
    for owned in [true, false] {
        let mut log = log(ServiceMode::Replicated { replicas: None }, false);
        let adopt = VolumeAction::Adopt { node: NodeId(2), engine_name: "old".into(), owned };
        assert_eq!(change(&mut log, adopt.clone()), Outcome::Done);
        log.create("shop", "db", 1, 2).unwrap();
        assert_eq!(
            mounted_spec(&log),
            VolumeSpec { name: Some("old".into()), ..VolumeSpec::default() }
        );
        for refused in [adopt, VolumeAction::Create { node: NodeId(1) }, VolumeAction::Remove] {
            assert!(matches!(change(&mut log, refused), Outcome::Refused(Refusal::Volume(_))));
        }
        log.apply(Command::Remove(Remove { project: data().project, volumes: false }));
        assert_eq!(change(&mut log, VolumeAction::Remove), Outcome::Done);
        let view = log.state.view_for(NodeId(2), &log.state.cluster_view());
        assert_eq!(
            (view.volumes_to_delete, view.adopted_to_delete.len()),
            (vec![data()], owned.into())
        );
    }
}

#[test]
fn a_volume_that_becomes_external_is_no_longer_deleted() {
    let mut log = log(ServiceMode::Replicated { replicas: None }, false);
    change(
        &mut log,
        VolumeAction::Adopt { node: NodeId(2), engine_name: "old".into(), owned: true },
    );
    let mut deploy = crate::common::deploy("shop", &[]);
    if let Command::Deploy(deploy) = &mut deploy {
        deploy
            .spec
            .volumes
            .insert(data().volume, VolumeSpec { external: true, ..VolumeSpec::default() });
    }
    log.apply(deploy);
    log.apply(Command::Remove(Remove { project: data().project, volumes: true }));
    assert_eq!(log.state.view_for(NodeId(2), &log.state.cluster_view()).adopted_to_delete, []);
}

#[test]
fn a_share_that_a_task_may_have_opened_is_not_released() {
    let mut log = log(ServiceMode::Replicated { replicas: None }, false);
    home(&mut log, 2);
    log.create("shop", "db", 1, 2).unwrap();
    assert!(log.state.may_be_released(&log.state.volumes[&data()]));
    log.state.projects[&data().project].volumes[&data().volume]
        .options
        .insert("type".into(), "nfs".into());
    assert!(!log.state.may_be_released(&log.state.volumes[&data()]));
}
