//! Runs openraft's storage conformance suite against the log store and the state machine.

use super::support::{NODE, RecordedNotices};
use crate::engine::Tokio;
use crate::engine::acknowledged::{AckTracker, Position};
use crate::engine::disk::Disk;
use crate::engine::executor::{DedicatedThread, DiskExecutor};
use crate::engine::log::{Log, LogStore};
use crate::engine::machine_store::{AppliedState, MachineStore};
use crate::engine::sealing::Sealing;
use crate::engine::types::Types;
use crate::engine::{committer, create_backend, open::builder};
use openraft::StorageError;
use openraft::alias::WatchOf;
use openraft::async_runtime::{AsyncRuntime, Watch};
use openraft::testing::log::{StoreBuilder, Suite};
use redb::backends::FileBackend;
use std::sync::Arc;
use tempfile::TempDir;

struct FreshStoreBuilder;

impl StoreBuilder<Types<Tokio>, LogStore, MachineStore<Tokio>, TempDir> for FreshStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, MachineStore<Tokio>), StorageError<Types<Tokio>>> {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("db");
        let file = std::fs::File::create_new(&path).unwrap();
        create_backend(FileBackend::new(file).unwrap(), NODE, "db").unwrap();
        let disk = Arc::new(Disk::new(builder().open(path).unwrap()));
        let executor: Arc<dyn DiskExecutor> = Arc::new(DedicatedThread);
        executor.run(Box::pin(committer::run(Arc::clone(&disk), Arc::clone(&executor)))).unwrap();
        let (readers, _) = <WatchOf<Types<Tokio>> as Watch>::channel(AppliedState::default());
        let machine =
            MachineStore::new(NODE, Arc::clone(&disk), None, readers, Arc::new(RecordedNotices::default()));
        let acknowledged = AckTracker::new(None, Position::default());
        Ok((dir, LogStore::new(disk, Log::default(), acknowledged, Sealing::default()), machine))
    }
}

#[test]
fn storage_passes_openraft_conformance_suite() {
    Tokio::new(2).block_on(Suite::test_all(FreshStoreBuilder)).unwrap();
}
