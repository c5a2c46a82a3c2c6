//! Recovery of a cluster from one manager or from a backup.

use crate::common::{Log, deploy, join, service};
use model::*;

/// Managers 1 and 2 and worker 3, with a task and a volume on node 2.
fn three() -> (Log, TaskId, VolumeKey) {
    let mut log = Log::founded();
    log.apply(Command::Join(join("n2", Role::Manager)));
    log.apply(Command::Join(join("n3", Role::Worker)));
    let (was, to) = ([NodeId(1)].into(), [NodeId(1), NodeId(2)].into());
    log.apply(Command::Plan(vec![Change::SetVoters { from: was, to }]));
    log.apply(deploy("shop", &[("web", service())]));
    let task = log.create("shop", "web", 1, 2).unwrap();
    let volume = VolumeKey { project: "shop".parse().unwrap(), volume: "data".parse().unwrap() };
    log.apply(Command::Plan(vec![Change::AssignVolume {
        volume: volume.clone(),
        node: NodeId(2),
    }]));
    (log, task, volume)
}

#[test]
fn fault_04_recovery_renumbers_lost_managers_and_keeps_their_tasks() {
    let (log, task, volume) = three();
    let before = log.state.clone();
    let after = log.state.recovered(NodeId(1), WallTime(7)).unwrap();
    assert_eq!(after.index, before.index + limits::RECOVERY_INDEX_GAP);
    assert_eq!(after.voters.iter().copied().collect::<Vec<_>>(), [NodeId(1)]);
    assert!(!after.nodes.contains_key(&NodeId(2)));
    let other = after.node_named(&"n2".parse().unwrap()).unwrap();
    assert!(before.index < other.id.0 && other.id.0 < after.index, "nobody's number: {}", other.id);
    assert_eq!(other.readiness, Readiness::Lost);
    assert_eq!(after.tasks[&task].node, other.id);
    assert_eq!(after.tasks_on(other.id).count(), 1);
    assert_eq!(after.volumes[&volume].home, other.id);
    let former = &after.cluster.as_ref().unwrap().renumbered_managers;
    assert_eq!(former.get(&NodeId(2)).map(NodeName::to_string).as_deref(), Some("n2"));
    assert_eq!(after.nodes[&NodeId(3)], before.nodes[&NodeId(3)], "a worker goes on as it was");
    assert_eq!(after.services, before.services);
    assert_eq!(after.cluster_id(), before.cluster_id());
}

#[test]
fn fault_04_lost_manager_must_rejoin_as_a_replacement() {
    let (log, task, volume) = three();
    let mut log = Log { state: log.state.recovered(NodeId(1), WallTime(7)).unwrap(), at: log.at };
    let old_key = log.apply(Command::Join(join("n2", Role::Manager)));
    assert!(matches!(old_key, Outcome::Refused(Refusal::NodeNameInUse(_))), "{old_key:?}");
    let again = Join { key_digest: "new".into(), replace: true, ..join("n2", Role::Manager) };
    let Outcome::Joined { node } = log.apply(Command::Join(again)) else { panic!("not let in") };
    assert_eq!(node, NodeId(log.state.index), "indexes go on from the gap");
    assert_eq!(log.state.tasks[&task].node, node);
    assert_eq!(log.state.volumes[&volume].home, node);
}

#[test]
fn recovery_requires_a_manager_of_the_cluster() {
    let (log, ..) = three();
    assert!(State::default().recovered(NodeId(1), WallTime(0)).is_none());
    assert!(log.state.clone().recovered(NodeId(3), WallTime(0)).is_none(), "a worker");
    assert!(log.state.recovered(NodeId(9), WallTime(0)).is_none(), "a stranger");
}

#[test]
fn fault_04_backup_is_restored_on_a_new_host() {
    let (mut log, task, volume) = three();
    let control = ([10, 0, 0, 99], 7070).into();
    let doomed = log.state.volumes[&volume].clone();
    log.state.volumes.insert(volume.clone(), model::Volume { pending_deletion: true, ..doomed });
    let after = log.state.clone().restored(NodeId(2), "new", control, 7071, WallTime(7)).unwrap();
    let node = &after.nodes[&NodeId(2)];
    assert_eq!((node.control_address(), node.key_digest.as_str()), (control, "new"));
    assert_eq!((after.tasks[&task].node, after.volumes[&volume].home), (NodeId(2), NodeId(2)));
    assert!(!after.volumes[&volume].pending_deletion, "it may have been made anew since");
    assert!(!after.nodes.contains_key(&NodeId(1)), "the founder is to join again");
    let mut log = Log { state: after, at: log.at };
    let old_key = log.apply(Command::Join(join("n2", Role::Manager)));
    assert!(matches!(old_key, Outcome::Refused(Refusal::NodeNameInUse(_))), "{old_key:?}");
}

#[test]
fn a_recovered_cluster_can_be_recovered_again() {
    let (log, ..) = three();
    let once = log.state.recovered(NodeId(1), WallTime(0)).unwrap();
    let second = once.node_named(&"n2".parse().unwrap()).unwrap().id;
    let twice = once.recovered(NodeId(1), WallTime(1)).unwrap();
    let former = &twice.cluster.as_ref().unwrap().renumbered_managers;
    assert!(former.contains_key(&NodeId(2)) && former.contains_key(&second));
    assert_eq!(twice.nodes.len(), 3);
}

#[test]
fn distinguishes_removed_nodes_from_nodes_of_a_skipped_log() {
    let (log, ..) = three();
    let before = log.state.index;
    let after = log.state.recovered(NodeId(1), WallTime(7)).unwrap();
    let skipped = &after.cluster.as_ref().unwrap().skipped_indexes;
    assert_eq!(skipped.iter().collect::<Vec<_>>(), [(&(before + 1), &after.index)]);
}

#[test]
fn removed_node_is_no_longer_listed_as_renumbered() {
    let (log, ..) = three();
    let mut log = Log { state: log.state.recovered(NodeId(1), WallTime(7)).unwrap(), at: log.at };
    let lost = log.state.node_named(&"n2".parse().unwrap()).unwrap().id;
    let removed = log.apply(Command::RemoveNode(RemoveNode { node: lost, force: true }));
    assert_eq!(removed, Outcome::Done);
    assert!(
        log.state.cluster.as_ref().unwrap().renumbered_managers.is_empty(),
        "the node learns of its removal"
    );
}
