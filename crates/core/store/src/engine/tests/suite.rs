//! Runs openraft's storage conformance suite against the log store and the state machine.

use super::support::{NODE, RecordedNotices};
use crate::engine::Tokio;
use crate::engine::acknowledged::{AckTracker, Position};
use crate::engine::disk::Disk;
use crate::engine::executor::{DedicatedThread, DiskExecutor};
use crate::engine::failure::DiskError;
use crate::engine::log::{Log, LogStore};
use crate::engine::machine_store::{AppliedState, MachineStore};
use crate::engine::sealing::Sealing;
use crate::engine::types::Types;
use crate::engine::{committer, create_backend, open::builder};
use openraft::alias::WatchOf;
use openraft::async_runtime::{AsyncRuntime, Watch};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::blank_ent;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader, StorageError};
use redb::backends::FileBackend;
use std::sync::Arc;
use tempfile::TempDir;

fn fresh_store() -> (TempDir, Arc<Disk>, LogStore, MachineStore<Tokio>) {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("db");
    let file = std::fs::File::create_new(&path).unwrap();
    create_backend(FileBackend::new(file), NODE, "db").unwrap();
    let disk = Arc::new(Disk::new(builder().open(path).unwrap(), None));
    let executor: Arc<dyn DiskExecutor> = Arc::new(DedicatedThread);
    executor.run(Box::pin(committer::run(Arc::clone(&disk), Arc::clone(&executor)))).unwrap();
    let (readers, _) = <WatchOf<Types<Tokio>> as Watch>::channel(AppliedState::default());
    let machine =
        MachineStore::new(NODE, Arc::clone(&disk), None, readers, Arc::new(RecordedNotices::default()));
    let acknowledged = AckTracker::new(None, Position::default());
    let log = LogStore::new(Arc::clone(&disk), Log::default(), acknowledged, Sealing::default());
    (dir, disk, log, machine)
}

struct FreshStoreBuilder;

impl StoreBuilder<Types<Tokio>, LogStore, MachineStore<Tokio>, TempDir> for FreshStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, MachineStore<Tokio>), StorageError<Types<Tokio>>> {
        let (dir, _, log, machine) = fresh_store();
        Ok((dir, log, machine))
    }
}

#[test]
fn storage_passes_openraft_conformance_suite() {
    Tokio::new(2).block_on(Suite::test_all(FreshStoreBuilder)).unwrap();
}

#[test]
fn entries_lost_by_a_failed_write_are_an_error_instead_of_a_gap() {
    Tokio::new(2).block_on(async {
        let (_dir, disk, mut log, _machine) = fresh_store();
        let entry = |index| [blank_ent::<Types<Tokio>>(1, NODE, index)];
        RaftLogStorageExt::<Types<Tokio>>::blocking_append(&mut log, entry(0)).await.unwrap();
        disk.fail(DiskError::other("writing the database", "injected failure"));
        RaftLogStorageExt::<Types<Tokio>>::blocking_append(&mut log, entry(1)).await.unwrap_err();
        let error = RaftLogReader::<Types<Tokio>>::try_get_log_entries(&mut log, 0..2).await.unwrap_err();
        assert!(error.to_string().contains("injected failure"), "{error}");
    });
}

#[test]
fn truncation_of_committed_entries_is_a_divergence_and_keeps_them() {
    Tokio::new(2).block_on(async {
        let (_dir, _, mut log, _) = fresh_store();
        let entry = |index| blank_ent::<Types<Tokio>>(1, NODE, index);
        RaftLogStorageExt::<Types<Tokio>>::blocking_append(&mut log, (0..4).map(entry)).await.unwrap();
        RaftLogStorage::<Types<Tokio>>::save_committed(&mut log, Some(entry(2).log_id)).await.unwrap();
        RaftLogStorage::<Types<Tokio>>::truncate_after(&mut log, Some(entry(2).log_id)).await.unwrap();
        assert!(!log.has_diverged());
        RaftLogStorage::<Types<Tokio>>::truncate_after(&mut log, Some(entry(1).log_id)).await.unwrap_err();
        assert!(log.has_diverged());
        assert_eq!(log.read(0, 4).unwrap().len(), 3);
    });
}

#[test]
fn entries_for_one_message_are_limited_by_size() {
    Tokio::new(2).block_on(async {
        let (_dir, _, mut log, _) = fresh_store();
        let large_entry = |index| {
            let (name, value) = ("large".to_owned(), Some("x".repeat(50 << 10)));
            let proposal = super::support::proposal(
                index,
                model::stored::Command::SetAttribute { node: None, name, value },
            );
            let payload = openraft::EntryPayload::Normal(proposal.into());
            crate::engine::types::Entry { payload, ..blank_ent::<Types<Tokio>>(1, NODE, index) }
        };
        RaftLogStorageExt::<Types<Tokio>>::blocking_append(&mut log, (0..10).map(large_entry)).await.unwrap();
        for (first, expected) in [(0, vec![0, 1, 2]), (8, vec![8, 9])] {
            let read =
                RaftLogReader::<Types<Tokio>>::limited_get_log_entries(&mut log, first, 10).await.unwrap();
            assert_eq!(Vec::from_iter(read.iter().map(|entry| entry.log_id.index)), expected);
        }
    });
}
