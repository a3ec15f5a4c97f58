//! After a disk failure, nothing further is acknowledged. The same process can start a new engine once the disk has
//! recovered.

use super::support::{
    NODE, NoPeers, RecordedNotices, TEST_TIMEOUT, form_cluster, settings, start, token, write,
};
use crate::engine::{DedicatedThread, Engine, EngineStopReason, ProposeError, Role, Tokio, open_backend};
use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;

/// The faults that are currently injected.
#[derive(Debug, Default)]
struct Faults {
    full: AtomicBool,
    next_sync: AtomicBool,
}

/// A file backend that can simulate a full disk or one failed fsync.
#[derive(Debug)]
struct FaultyBackend {
    file: FileBackend,
    faults: Arc<Faults>,
}

impl FaultyBackend {
    fn check_space(&self) -> io::Result<()> {
        // Fail every write, because even an overwrite can need space on a copy-on-write file system.
        if self.faults.full.load(Ordering::Relaxed) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl StorageBackend for FaultyBackend {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check_space()?;
        self.file.set_len(len)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        if self.faults.next_sync.swap(false, Ordering::Relaxed) {
            return Err(io::Error::other("write-back failed").into());
        }
        self.file.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check_space()?;
        self.file.write(offset, data)
    }
    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}

async fn start_on_faulty_disk(path: &Path) -> (Engine<Tokio>, Arc<Faults>) {
    let faults = Arc::new(Faults::default());
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let backend = FaultyBackend { file: FileBackend::new(file), faults: Arc::clone(&faults) };
    let store = open_backend(backend, NODE, "cluster.db").unwrap();
    let notices = Arc::new(RecordedNotices::default());
    let engine = Engine::start(settings(), store, Arc::new(DedicatedThread), Arc::new(NoPeers), notices)
        .await
        .unwrap();
    (engine, faults)
}

async fn assert_stops_and_recovers(fail: impl FnOnce(&Faults), kind: io::ErrorKind) {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("cluster.db");
    let notices = Arc::new(RecordedNotices::default());
    form_cluster(&path, &notices).await.shutdown().await;

    let (engine, faults) = start_on_faulty_disk(&path).await;
    write(&engine, token(1)).await;
    let acknowledged = engine.state();
    fail(&faults);
    let error = engine.propose(token(2), TEST_TIMEOUT).await.unwrap_err();
    assert!(matches!(error, ProposeError::Stopped(_) | ProposeError::Undecided), "{error}");
    // The engine stays stopped even after the disk has recovered.
    faults.full.store(false, Ordering::Relaxed);
    let error = engine.propose(token(3), TEST_TIMEOUT).await.unwrap_err();
    assert!(matches!(error, ProposeError::Stopped(_)), "{error}");
    let raft_status = engine.raft_status();
    assert_eq!(raft_status.role, Role::Stopped);
    match raft_status.stopped.unwrap() {
        EngineStopReason::Storage(failure) => assert_eq!(failure.kind(), kind, "{failure}"),
        other => panic!("{other}"),
    }
    engine.shutdown().await;

    // Restart in the same process, on the same file.
    let engine = start(&path, &notices).await;
    write(&engine, token(4)).await;
    let state = engine.state();
    assert!(acknowledged.tokens.keys().all(|token| state.tokens.contains_key(token)));
    // The failed write may or may not have reached the disk. The write after it cannot have.
    let more = state.revision.0 - acknowledged.revision.0;
    assert!((1..=2).contains(&more), "{more} additional revisions");
    engine.shutdown().await;
}

#[tokio::test]
async fn full_disk_stops_engine_and_new_engine_recovers() {
    assert_stops_and_recovers(
        |faults| faults.full.store(true, Ordering::Relaxed),
        io::ErrorKind::StorageFull,
    )
    .await;
}

#[tokio::test]
async fn nothing_is_acknowledged_after_one_failed_fsync() {
    assert_stops_and_recovers(|faults| faults.next_sync.store(true, Ordering::Relaxed), io::ErrorKind::Other)
        .await;
}
