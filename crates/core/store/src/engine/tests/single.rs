//! Forming, writing to and restarting a single-node cluster.

use super::support::{
    NODE, NoPeers, RecordedNotices, TEST_TIMEOUT, form, form_cluster, proposal, settings, start, token, write,
};
use crate::engine::{
    BoxFuture, DedicatedThread, DiskExecutor, Engine, EngineStopReason, IfMissing, NoticeSink, OpenError,
    ProposeError, Role, Tokio, open_file,
};
use futures::future::join_all;
use model::stored::{Command, Outcome, Rejection};
use model::{NodeId, Revision};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;

struct Fixture {
    _dir: TempDir,
    path: PathBuf,
    notices: Arc<RecordedNotices>,
}

fn new_fixture() -> Fixture {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("cluster.db");
    Fixture { _dir: dir, path, notices: Arc::default() }
}

#[tokio::test]
async fn acknowledged_state_is_available_immediately_after_restart() {
    let fixture = new_fixture();
    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    for number in 1..=120 {
        write(&engine, token(number)).await;
    }
    let before = engine.state();
    assert_eq!(before.revision, Revision(121));
    engine.shutdown().await;
    assert_eq!(engine.raft_status().role, Role::Stopped);

    let engine = start(&fixture.path, &fixture.notices).await;
    assert_eq!(engine.state(), before, "the state is restored without an election");
    assert!(!engine.initialize().await.unwrap(), "the cluster is already formed");
    write(&engine, token(200)).await;
    assert!(engine.raft_status().has_quorum_within(TEST_TIMEOUT));
    engine.shutdown().await;
}

#[tokio::test]
async fn voters_are_known_after_a_restart_once_the_status_has_been_awaited() {
    let fixture = new_fixture();
    form_cluster(&fixture.path, &fixture.notices).await.shutdown().await;

    let engine = start(&fixture.path, &fixture.notices).await;
    engine.wait_for_raft_status(TEST_TIMEOUT).await;
    assert_eq!(engine.raft_status().voters, [NODE].into());
    engine.shutdown().await;
}

#[tokio::test]
async fn copy_of_open_file_contains_all_acknowledged_writes() {
    let fixture = new_fixture();
    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    for number in 1..=60 {
        let Outcome::Done { revision, .. } = write(&engine, token(number)).await else { panic!() };
        if number % 20 == 0 {
            let copy = fixture.path.with_extension(format!("copy{number}"));
            std::fs::copy(&fixture.path, &copy).unwrap();
            let restarted = start(&copy, &fixture.notices).await;
            write(&restarted, proposal(9_000, Command::Confirm { node: NODE })).await;
            assert!(restarted.state().revision >= revision);
            restarted.shutdown().await;
        }
    }
    engine.shutdown().await;
}

#[tokio::test]
async fn retried_request_returns_original_outcome() {
    let fixture = new_fixture();
    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    let first = write(&engine, token(1)).await;
    write(&engine, token(2)).await;
    assert_eq!(write(&engine, token(1)).await, first);
    assert_eq!(engine.state().revision, Revision(3));
    let same_token = proposal(3, token(1).command);
    assert_eq!(write(&engine, same_token).await, Outcome::Refused(Rejection::TokenExists));
    engine.shutdown().await;
}

#[tokio::test]
async fn notices_are_ordered_and_replayed_with_same_revisions() {
    let fixture = new_fixture();
    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    for number in 1..=5 {
        write(&engine, token(number)).await;
    }
    engine.shutdown().await;
    let first = std::mem::take(&mut *fixture.notices.0.lock());
    let revisions: Vec<u64> = first.iter().map(|(revision, _)| revision.0).collect();
    assert_eq!(revisions, [1, 2, 3, 4, 5, 6]);
    assert_eq!(first[0].1, "CLUSTER_FORMED");
    let engine = start(&fixture.path, &fixture.notices).await;
    assert_eq!(*fixture.notices.0.lock(), first);
    engine.shutdown().await;
}

#[tokio::test]
async fn watchers_are_notified_and_clients_read_their_own_writes() {
    let fixture = new_fixture();
    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    let mut changes = engine.changes();
    let follower = tokio::spawn(async move {
        while let Some(state) = changes.next().await {
            if state.revision == Revision(11) {
                return true;
            }
        }
        false
    });
    for number in 1..=10 {
        let Outcome::Done { revision, .. } = write(&engine, token(number)).await else { panic!() };
        assert!(engine.state().revision >= revision);
    }
    assert!(tokio::time::timeout(TEST_TIMEOUT, follower).await.unwrap().unwrap());
    engine.shutdown().await;
}

/// Counts transactions, and delays each one so that concurrent writes accumulate into a batch.
struct SlowExecutor(AtomicUsize);

impl DiskExecutor for SlowExecutor {
    fn run(&self, committer: BoxFuture<()>) -> std::io::Result<()> {
        DedicatedThread.run(committer)
    }

    fn latency(&self) -> BoxFuture<()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(std::time::Duration::from_millis(2));
        Box::pin(async {})
    }
}

#[tokio::test]
async fn concurrent_writes_share_an_fsync() {
    let fixture = new_fixture();
    form_cluster(&fixture.path, &fixture.notices).await.shutdown().await;
    let store = open_file(&fixture.path, NODE, IfMissing::Refuse).unwrap();
    let slow = Arc::new(SlowExecutor(AtomicUsize::new(0)));
    let executor: Arc<dyn DiskExecutor> = Arc::<SlowExecutor>::clone(&slow);
    let engine: Engine<Tokio> =
        Engine::start(settings(), store, executor, Arc::new(NoPeers), fixture.notices).await.unwrap();
    write(&engine, token(1)).await;
    let before = slow.0.load(Ordering::Relaxed);
    const WRITES: u64 = 64;
    let outcomes =
        join_all((0..WRITES).map(|number| engine.propose(token(100 + number), TEST_TIMEOUT))).await;
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Ok(Outcome::Done { .. }))));
    let transactions = slow.0.load(Ordering::Relaxed) - before;
    assert!(transactions < WRITES as usize / 4, "{transactions} transactions for {WRITES} writes");
    engine.shutdown().await;
}

#[tokio::test]
async fn missing_locked_and_other_node_files_are_rejected() {
    let fixture = new_fixture();
    let refused = |node, if_missing| open_file(&fixture.path, node, if_missing).err().unwrap();
    assert!(matches!(refused(NODE, IfMissing::Refuse), OpenError::Missing { .. }));
    assert!(!fixture.path.exists(), "a failed open must not create the file");

    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    assert_eq!(
        std::fs::metadata(&fixture.path).unwrap().permissions().mode() & 0o777,
        0o600,
        "the file contains private keys"
    );
    assert!(matches!(refused(NODE, IfMissing::Create), OpenError::Locked { .. }));
    engine.shutdown().await;
    let error = refused(NodeId(2), IfMissing::Refuse);
    assert!(matches!(error, OpenError::OtherNode { found: NODE, expected: NodeId(2), .. }), "{error}");
    open_file(&fixture.path, NODE, IfMissing::Refuse).unwrap();
}

#[tokio::test]
async fn uninitialized_and_stopped_engines_reject_writes() {
    let fixture = new_fixture();
    let engine = start(&fixture.path, &fixture.notices).await;
    let error = engine.propose(token(1), TEST_TIMEOUT).await.unwrap_err();
    assert!(matches!(error, ProposeError::NotLeader { leader: None }), "{error}");
    assert_eq!(engine.raft_status().role, Role::Learner);
    engine.shutdown().await;
    let error = engine.propose(token(1), TEST_TIMEOUT).await.unwrap_err();
    assert!(matches!(error, ProposeError::Stopped(EngineStopReason::Shutdown)), "{error}");
}

#[tokio::test]
async fn panic_while_applying_is_reported_as_an_internal_error() {
    struct PanickingSink;
    impl NoticeSink for PanickingSink {
        fn deliver(&self, _: Revision, _: model::Timestamp, _: Vec<events::Draft>) {
            panic!("a bug in the state machine");
        }

        fn wait_until_durable(&self) -> BoxFuture<()> {
            Box::pin(async {})
        }
    }
    let fixture = new_fixture();
    let store = open_file(&fixture.path, NODE, IfMissing::Create).unwrap();
    let (disk, sink) = (Arc::new(DedicatedThread), Arc::new(PanickingSink));
    let engine = Engine::<Tokio>::start(settings(), store, disk, Arc::new(NoPeers), sink).await.unwrap();
    engine.initialize().await.unwrap();
    let stop_reason = async {
        loop {
            let _ = engine.propose(form(), Duration::from_millis(100)).await;
            match engine.raft_status().stopped {
                Some(reason) => return reason,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let reason = tokio::time::timeout(TEST_TIMEOUT, stop_reason).await.unwrap();
    assert!(matches!(reason, EngineStopReason::Internal(_)), "{reason}");
}

#[tokio::test]
async fn oversized_proposal_is_rejected_before_it_is_written() {
    let fixture = new_fixture();
    let engine = form_cluster(&fixture.path, &fixture.notices).await;
    let command = Command::Configure {
        cluster: "c".parse().unwrap(),
        spec: model::desired::ClusterSpec::default(),
        text: "#".repeat(crate::engine::MAX_PROPOSAL_BYTES),
        if_revision: None,
    };
    let error = engine.propose(proposal(1, command), TEST_TIMEOUT).await.unwrap_err();
    assert!(matches!(error, ProposeError::TooLong(_)), "{error}");
    engine.shutdown().await;
}
