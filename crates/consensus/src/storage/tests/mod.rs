//! Tests of the log store: openraft's own suite, and a property test that a reopened log holds exactly what
//! was acknowledged.

mod failing_disk;
mod power_loss;
pub(crate) mod simulated_disk;

use super::database::{self, Database, Identity};
use super::log_store::{LogStore, writer_gone};
use super::writer;
use crate::encoding::OpaqueBytes;
use crate::storage::snapshots::SnapshotDir;
use crate::storage::state_machine::StateMachine;
use crate::types::{Entry, LogId, LogIdRecord, Member, Runtime, Types, Vote};
use model::State;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, Membership, RaftLogReader, StorageError};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::sync::watch;

fn identity() -> Identity {
    Identity { cluster: "c".into(), node: 3, disk_id: "d".into(), replaced_disks: vec![] }
}

fn open(dir: &Path) -> LogStore {
    if !dir.join(database::DATABASE_FILE).exists() {
        Database::create(dir, &identity()).unwrap();
    }
    let (database, contents) = Database::open(dir).unwrap();
    LogStore::start((database, contents), writer::start).unwrap().0
}

struct TestStoreBuilder;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for TestStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<Types>> {
        let dir = TempDir::new().unwrap();
        let store = open(dir.path());
        let (published, _) = watch::channel(Arc::new(State::default()));
        let machine =
            StateMachine::new(SnapshotDir::new(dir.path()), store.clone(), None, published)
                .unwrap();
        Ok((dir, store, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn passes_the_storage_test_suite_of_openraft() {
    Runtime::scope(1, Suite::test_all(TestStoreBuilder)).await.unwrap();
}

fn log_id(term: u64, index: u64) -> LogId {
    LogIdRecord { term, index }.into()
}

fn entry(term: u64, index: u64) -> Entry {
    let payload = match index % 5 {
        0 => EntryPayload::Blank,
        1 => {
            let member = Member { address: ([10, 0, 0, 1], 7070).into(), disk_id: "x".into() };
            let members = Membership::new(vec![BTreeSet::from([3])], BTreeMap::from([(3, member)]));
            EntryPayload::Membership(members.unwrap())
        }
        _ => EntryPayload::Normal(OpaqueBytes(vec![index as u8; 300].into())),
    };
    Entry::new(log_id(term, index), payload)
}

#[derive(Clone, Debug)]
enum Operation {
    AppendEntries(u8),
    Truncate(u8),
    Purge(u8),
    Vote,
    Commit(u8),
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        4 => (1_u8..6).prop_map(Operation::AppendEntries),
        1 => (0_u8..4).prop_map(Operation::Truncate),
        1 => (0_u8..8).prop_map(Operation::Purge),
        1 => Just(Operation::Vote),
        1 => (0_u8..4).prop_map(Operation::Commit),
    ]
}

/// Expected content of the store.
#[derive(Debug, Default, PartialEq)]
struct ExpectedLog {
    entries: Vec<Entry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
}

impl ExpectedLog {
    fn next_index(&self) -> u64 {
        self.entries.last().map_or(self.purged.map_or(0, |p| p.index + 1), |e| e.log_id.index + 1)
    }

    async fn apply(&mut self, store: &mut LogStore, term: u64, step: &Operation) {
        match step {
            Operation::AppendEntries(count) => {
                let first = self.next_index();
                let new: Vec<Entry> =
                    (first..first + u64::from(*count)).map(|i| entry(term, i)).collect();
                let (sender, flushed) = Types::oneshot();
                store.append(new.clone(), IOFlushed::signal(sender)).await.unwrap();
                flushed.await.map_err(writer_gone).unwrap().unwrap();
                self.entries.extend(new);
            }
            Operation::Truncate(count) => {
                let remaining = self.entries.len().saturating_sub((*count).into());
                self.entries.truncate(remaining);
                let last = self.entries.last().map(RaftEntry::log_id).or(self.purged);
                store.truncate_after(last).await.unwrap();
            }
            Operation::Purge(count) => {
                let Some(upto) = self.entries.get(usize::from(*count)).map(RaftEntry::log_id)
                else {
                    return;
                };
                self.entries.drain(..=usize::from(*count));
                self.purged = Some(upto);
                store.purge(upto).await.unwrap();
            }
            Operation::Vote => {
                self.vote = Some(Vote::new_committed(term, 3));
                store.save_vote(&Vote::new_committed(term, 3)).await.unwrap();
            }
            Operation::Commit(back) => {
                let at = self.entries.len().checked_sub(1 + usize::from(*back));
                let Some(id) = at.map(|at| self.entries[at].log_id) else { return };
                self.committed = Some(id);
                store.save_committed(Some(id)).await.unwrap();
            }
        }
    }
}

async fn stored_log(store: &mut LogStore) -> ExpectedLog {
    ExpectedLog {
        entries: store.try_get_log_entries(..).await.unwrap(),
        purged: store.get_log_state().await.unwrap().last_purged_log_id,
        vote: store.read_vote().await.unwrap(),
        committed: store.read_committed().await.unwrap(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_reopened_log_holds_what_was_acknowledged(steps in prop::collection::vec(operation(), 1..25)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let dir = TempDir::new().unwrap();
            let mut expected = ExpectedLog::default();
            let mut store = open(dir.path());
            for (term, step) in (1..).zip(&steps) {
                expected.apply(&mut store, term, step).await;
                store.stop().await;
                store = open(dir.path());
                let stored = stored_log(&mut store).await;
                prop_assert_eq!(&stored, &expected, "after {:?}", step);
                prop_assert_eq!(&*store.identity, &identity());
            }
            Ok(())
        })?;
    }
}

#[tokio::test]
async fn limits_the_size_of_an_append_request() {
    let dir = TempDir::new().unwrap();
    let mut store = open(dir.path());
    let large =
        |i| Entry::new(log_id(1, i), EntryPayload::Normal(OpaqueBytes(vec![0; 3 << 20].into())));
    store.append((0..4).map(large), IOFlushed::noop()).await.unwrap();
    assert_eq!(store.limited_get_log_entries(0, 4).await.unwrap().len(), 1);
    store.append((4..40).map(|i| entry(1, i)), IOFlushed::noop()).await.unwrap();
    assert_eq!(store.limited_get_log_entries(4, 40).await.unwrap().len(), 36);
}
