//! Regression test for openraft#1808. A member receives a membership change from a leader that loses its
//! leadership before the entry is committed, and then a snapshot that covers the entry. The member must drop
//! the uncommitted membership; otherwise it would count the votes of a wrong majority.

use super::cluster::Cluster;
use super::run_simulated;
use crate::storage::snapshots::{SnapshotDir, SnapshotFile, SnapshotRecord};
use crate::types::{
    Entry, LogIdRecord, Member, MembershipRecord, StoredMembershipRecord, Types, Vote, VoteRecord,
};
use model::State;
use openraft::alias::SnapshotOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use openraft::{EntryPayload, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

fn members(voters: [u64; 3]) -> MembershipRecord {
    let member =
        |id| (id, Member { address: ([127, 0, 0, 1], 1).into(), disk_id: format!("disk{id}") });
    MembershipRecord {
        voters: vec![BTreeSet::from(voters)],
        members: (2..=6).map(member).collect::<BTreeMap<_, _>>(),
    }
}

fn vote(term: u64, node: u64) -> Vote {
    VoteRecord { term, node, committed: true }.into()
}

/// Leader 3 makes the member a voter and loses its leadership before any other member has the entry.
async fn append_stale_membership(cluster: &Cluster, id: u64) {
    let entry = |index, members: MembershipRecord| {
        let members: Membership<u64, Member> = members.into_membership().unwrap();
        Entry::new(LogIdRecord { term: 1, index }.into(), EntryPayload::Membership(members))
    };
    let request = AppendEntriesRequest::<Types> {
        vote: vote(1, 3),
        prev_log_id: None,
        entries: vec![entry(0, members([3, 4, 5])), entry(1, members([2, 3, 4]))],
        leader_commit: Some(LogIdRecord { term: 1, index: 0 }.into()),
    };
    let log = cluster.log(id).unwrap();
    log.inner.raft.append_entries(request).await.unwrap();
}

/// Leader 4 never had that entry. Its snapshot covers a higher index.
async fn install_newer_snapshot(cluster: &Cluster, id: u64) {
    let record = SnapshotRecord {
        last: Some(LogIdRecord { term: 2, index: 9 }),
        members: StoredMembershipRecord {
            log_id: Some(LogIdRecord { term: 1, index: 0 }),
            members: members([3, 4, 5]),
        },
        state: State::default(),
    };
    let log = cluster.log(id).unwrap();
    let elsewhere = log.inner.config.dir.join("sent");
    std::fs::create_dir(&elsewhere).unwrap();
    let written = SnapshotDir::new(&elsewhere).write(&record).unwrap();
    let snapshot = SnapshotFile { path: written.path, record: None };
    let snapshot = SnapshotOf::<Types, SnapshotFile> { meta: written.meta, snapshot };
    log.inner.raft.install_full_snapshot(vote(2, 4), snapshot).await.unwrap();
}

fn voters(cluster: &Cluster, id: u64) -> Vec<u64> {
    let metrics = cluster.log(id).unwrap().inner.raft.metrics();
    let members = Arc::clone(&metrics.borrow_watched().membership_config);
    members.voter_ids().collect()
}

#[test]
fn fault_30_a_snapshot_replaces_an_uncommitted_membership_openraft_1808() {
    run_simulated(1, async {
        let cluster = Cluster::new(1, 1, false).await;
        append_stale_membership(&cluster, 2).await;
        assert_eq!(voters(&cluster, 2), [2, 3, 4], "a received membership applies at once");
        install_newer_snapshot(&cluster, 2).await;
        assert_eq!(voters(&cluster, 2), [3, 4, 5], "it has no vote");
        assert!(cluster.claim(2));
        cluster.end(2, true).await;
        cluster.start(2).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(voters(&cluster, 2), [3, 4, 5], "nor after a loss of power");
    });
}
