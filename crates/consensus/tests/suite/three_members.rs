//! Three members: elections, forwarding, membership changes, snapshots and isolated members.

use crate::test_cluster::{Cluster, label_value, new_request_id, set_label};
use consensus::{FIRST_NODE, ProposeError, ReadError, TransferError};
use model::{NodeId, Outcome};
use std::collections::BTreeSet;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn every_member_accepts_writes_and_serves_linearizable_reads() {
    let cluster = Cluster::new().with_voters(3).await;
    let ids: Vec<NodeId> = cluster.members.keys().copied().collect();
    for (n, id) in ids.iter().cycle().take(12).enumerate() {
        let written = cluster.log(*id).propose(set_label("k", &n.to_string()), None).await.unwrap();
        assert_eq!(written.1, Outcome::Done);
        for reader in &ids {
            let mark = cluster.log(*reader).read_index().await.unwrap();
            assert!(mark.index >= written.0);
            assert_eq!(
                label_value(cluster.log(*reader), "k"),
                Some(n.to_string()),
                "read at {reader}"
            );
        }
    }
    let leadership = cluster.log(ids[1]).leadership().borrow().clone();
    assert_eq!(leadership.voters, ids.into_iter().collect());
    let age = cluster.log(FIRST_NODE).contact_age();
    assert!(age < Duration::from_secs(5), "{age:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_01_the_cluster_continues_when_its_leader_is_killed() {
    let mut cluster = Cluster::new().with_voters(3).await;
    for _ in 0..3 {
        let old = cluster.leader().await;
        let before =
            cluster.log(old).propose(set_label("k", &old.to_string()), None).await.unwrap();
        cluster.kill(old).await;
        let new = cluster.leader().await;
        assert_ne!(new, old);
        assert_eq!(
            label_value(cluster.log(new), "k"),
            Some(old.to_string()),
            "nothing acknowledged is lost"
        );
        let after =
            cluster.log(new).propose(set_label("after", &old.to_string()), None).await.unwrap();
        assert!(after.0 > before.0);
        cluster.start(old).await.unwrap();
        cluster
            .wait_until("the old leader catches up", |c| {
                label_value(c.log(old), "after") == Some(old.to_string())
            })
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_01_pending_calls_are_answered_when_the_leader_is_isolated() {
    let cluster = Cluster::new().with_voters(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0];
    cluster.isolate(leader);
    let log = cluster.log(follower).clone();
    let id = new_request_id(&log, 5);
    let waiting =
        tokio::spawn(async move { log.propose(set_label("in flight", "1"), Some(id)).await });
    let answered = tokio::time::timeout(Duration::from_secs(8), waiting).await;
    let result = answered.expect("it is answered").unwrap();
    let lost = matches!(result, Err(ProposeError::LeaderChanged | ProposeError::NoQuorum { .. }));
    assert!(lost || result.is_ok(), "{result:?}");
    let new = cluster.leader().await;
    let log = cluster.log(new);
    while log.propose(set_label("in flight", "1"), Some(id)).await.is_err() {}
    assert_eq!(label_value(log, "in flight"), Some("1".into()), "the retry succeeds");
    cluster.heal();
    cluster
        .wait_until("the old leader catches up", |c| {
            label_value(c.log(leader), "in flight").is_some()
        })
        .await;
    assert_ne!(cluster.leader().await, leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_06_an_isolated_leader_serves_no_stale_read_and_accepts_no_write() {
    let cluster = Cluster::new().with_voters(3).await;
    let old = cluster.leader().await;
    cluster.isolate(old);
    let new = cluster.leader().await;
    cluster.log(new).propose(set_label("k", "new"), None).await.unwrap();
    let read = cluster.log(old).read_index().await;
    assert!(matches!(read, Err(ReadError::NoQuorum { voters: 3, .. })), "{read:?}");
    let write = cluster.log(old).propose(set_label("k", "old"), None).await;
    assert!(write.is_err(), "{write:?}");
    assert!(cluster.log(old).contact_age() > Duration::from_secs(1));
    assert!(cluster.log(old).leader_lease().borrow().is_none(), "it may not decide");
    cluster.heal();
    cluster.log(old).read_index().await.ok();
    cluster
        .wait_until("it hears the others", |c| label_value(c.log(old), "k") == Some("new".into()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_03_a_write_without_quorum_fails_with_no_quorum() {
    let mut cluster = Cluster::new().with_voters(3).await;
    let followers = cluster.followers().await;
    let leader = cluster.leader().await;
    for id in &followers {
        cluster.kill(*id).await;
    }
    // The leader may accept the first write before it notices the loss of its quorum.
    let _ = cluster.log(leader).propose(set_label("k", "1"), None).await;
    let failed = cluster.log(leader).propose(set_label("k", "2"), None).await;
    assert_eq!(failed, Err(ProposeError::NoQuorum { reachable: 1, voters: 3 }));
    assert_eq!(failed.unwrap_err().to_string(), "no quorum (1/3)");
    assert_eq!(
        cluster.log(leader).reachable_voters(),
        (1, 3),
        "it is known without waiting for a call to fail"
    );
    cluster.start(followers[0]).await.unwrap();
    let leader = cluster.leader().await;
    cluster.log(leader).propose(set_label("k", "3"), None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_09_a_returning_isolated_member_does_not_disrupt_the_leader() {
    let cluster = Cluster::new().with_voters(3).await;
    let leader = cluster.leader().await;
    let isolated = cluster.followers().await[0];
    let term = cluster.log(leader).term();
    cluster.isolate(isolated);
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.log(leader).propose(set_label("k", "1"), None).await.unwrap();
    cluster.heal();
    cluster.wait_until("it catches up", |c| label_value(c.log(isolated), "k").is_some()).await;
    assert_eq!(cluster.log(leader).term(), term, "pre-vote keeps the term");
    assert!(cluster.log(leader).is_leader());
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred() {
    let cluster = Cluster::new().with_voters(3).await;
    let old = cluster.leader().await;
    // A transfer returns when another member leads. The old leader may report itself as the leader a little longer.
    let steps_down = |id| {
        cluster.wait_until("the old leader steps down", move |c| {
            c.log(id).leader_lease().borrow().is_none()
        })
    };
    cluster.log(old).transfer_leadership(None).await.unwrap();
    steps_down(old).await;
    let new = cluster.leader().await;
    assert_ne!(new, old);
    cluster.log(new).transfer_leadership(Some(old)).await.unwrap();
    steps_down(new).await;
    assert_eq!(cluster.leader().await, old);
    assert!(cluster.log(new).transfer_leadership(None).await.is_err(), "only a leader can");
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_not_transferred_to_a_learner() {
    let mut cluster = Cluster::new().with_voters(1).await;
    let learner = cluster.add_node("node2").await;
    cluster.reconcile(&[FIRST_NODE].into(), &[learner].into()).await;
    let refused = cluster.log(FIRST_NODE).transfer_leadership(Some(learner)).await;
    let written = cluster.log(FIRST_NODE).propose(set_label("k", "1"), None).await;
    assert!(written.is_ok(), "the one voter goes on: {written:?}");
    assert!(matches!(refused, Err(TransferError::NoCandidate)), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_29_reconciles_voters_and_learners() {
    let mut cluster = Cluster::new().with_voters(1).await;
    let second = cluster.add_node("node2").await;
    let third = cluster.add_node("node3").await;
    let fourth = cluster.add_node("node4").await;
    let set = |ids: &[NodeId]| ids.iter().copied().collect::<BTreeSet<_>>();
    cluster.reconcile(&set(&[FIRST_NODE, second, third]), &set(&[fourth])).await;
    let seen = |c: &Cluster| c.log(FIRST_NODE).leadership().borrow().clone();
    assert_eq!(seen(&cluster).voters, set(&[FIRST_NODE, second, third]));
    assert_eq!(seen(&cluster).learners, set(&[fourth]));
    // A learner replaces a dead voter.
    cluster.kill(third).await;
    cluster.reconcile(&set(&[FIRST_NODE, second, fourth]), &set(&[])).await;
    assert_eq!(seen(&cluster).voters, set(&[FIRST_NODE, second, fourth]));
    assert_eq!(seen(&cluster).learners, set(&[]));
    // A second call changes nothing.
    let before = cluster.log(FIRST_NODE).metrics().last_index;
    cluster.reconcile(&set(&[FIRST_NODE, second, fourth]), &set(&[])).await;
    assert_eq!(cluster.log(FIRST_NODE).metrics().last_index, before);
    // The leader itself can lose its vote.
    let leader = cluster.leader().await;
    let rest: Vec<NodeId> =
        [FIRST_NODE, second, fourth].into_iter().filter(|n| *n != leader).collect();
    cluster.reconcile(&set(&rest[..1]), &set(&rest[1..])).await;
    cluster
        .wait_until("the only voter leads", |c| c.log(rest[0]).leader_lease().borrow().is_some())
        .await;
    cluster.log(rest[0]).propose(set_label("k", "1"), None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_new_address_is_reached_by_the_same_leader() {
    let mut cluster = Cluster::new().with_voters(3).await;
    let (leader, moved) = (cluster.leader().await, cluster.followers().await[0]);
    let all: BTreeSet<NodeId> = cluster.members.keys().copied().collect();
    cluster.stop_and_forget_address(moved).await;
    cluster.start(moved).await.unwrap();
    cluster.reconcile(&all, &BTreeSet::new()).await;
    cluster.log(leader).propose(set_label("k", "moved"), None).await.unwrap();
    let has_entry = |c: &Cluster| label_value(c.log(moved), "k") == Some("moved".to_owned());
    cluster.wait_until("the member at its new address has the entry", has_entry).await;
    assert_eq!(cluster.leader().await, leader, "nobody had to be elected for it");
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_30_a_lagging_follower_catches_up_from_a_snapshot() {
    let (mut cluster, late) = Cluster::with_lagging_follower().await;
    cluster.start(late).await.unwrap();
    cluster
        .wait_until("it catches up", |c| label_value(c.log(late), "k") == Some("199".into()))
        .await;
    assert!(cluster.log(late).metrics().snapshot > 100, "by a snapshot");
    // The received snapshot is durable.
    cluster.kill(late).await;
    cluster.start(late).await.unwrap();
    assert_eq!(label_value(cluster.log(late), "k"), Some("199".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_29_a_wiped_member_has_no_vote_under_its_old_identity() {
    let mut cluster = Cluster::new().with_voters(3).await;
    let wiped = cluster.followers().await[0];
    cluster.kill(wiped).await;
    std::fs::remove_dir_all(cluster.log_dir(wiped)).unwrap();
    let other = cluster.followers().await[0];
    cluster.start(wiped).await.unwrap();
    let fatal = tokio::time::timeout(
        crate::test_cluster::WAIT_TIMEOUT,
        cluster.log(wiped).wait_for_fatal_error(),
    )
    .await
    .unwrap();
    assert!(fatal.to_string().contains("clusterctl join --replace"), "{fatal}");
    assert_eq!(cluster.log(wiped).metrics().last_index, 0, "it was given nothing");
    // Without another voter there is no majority, although the wiped member answers.
    cluster.kill(other).await;
    let leader = cluster.leader().await;
    let _ = cluster.log(leader).propose(set_label("k", "1"), None).await;
    let failed = cluster.log(leader).propose(set_label("k", "2"), None).await;
    assert!(matches!(failed, Err(ProposeError::NoQuorum { .. })), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_24_a_damaged_snapshot_is_fetched_from_another_member() {
    let mut cluster = Cluster::new();
    (cluster.entries_per_snapshot, cluster.retained_entries) = (50, 5);
    let mut cluster = cluster.with_voters(3).await;
    let leader = cluster.leader().await;
    for n in 0..200 {
        cluster.log(leader).propose(set_label("k", &n.to_string()), None).await.unwrap();
    }
    let damaged = cluster.followers().await[0];
    cluster.wait_until("it took a snapshot", |c| c.log(damaged).metrics().snapshot > 100).await;
    cluster.kill(damaged).await;
    for entry in std::fs::read_dir(cluster.log_dir(damaged)).unwrap().map(Result::unwrap) {
        if entry.path().extension().is_some_and(|e| e == "snap") {
            let mut bytes = std::fs::read(entry.path()).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(entry.path(), bytes).unwrap();
        }
    }
    cluster.start(damaged).await.unwrap();
    cluster
        .wait_until("it has all", |c| label_value(c.log(damaged), "k") == Some("199".into()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_05_a_cluster_recovers_when_all_members_restart() {
    let mut cluster = Cluster::new().with_voters(3).await;
    let ids: Vec<NodeId> = cluster.members.keys().copied().collect();
    let leader = cluster.leader().await;
    cluster.log(leader).propose(set_label("k", "kept"), None).await.unwrap();
    for id in &ids {
        cluster.kill(*id).await;
    }
    for id in ids.iter().rev() {
        cluster.start(*id).await.unwrap();
    }
    let leader = cluster.leader().await;
    assert_eq!(label_value(cluster.log(leader), "k"), Some("kept".into()));
}
