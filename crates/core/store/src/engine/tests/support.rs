//! Shared helpers for the engine tests.

use crate::engine::{
    BoxFuture, DedicatedThread, Engine, EngineSettings, IfMissing, NoticeSink, Tokio, Transport,
    TransportError, open_file,
};
use events::Draft;
use model::stored::{Actor, ClusterRecord, Command, NewNode, Outcome, PROTOCOL, Proposal, SoftwareVersion};
use model::{ClusterId, NodeId, RequestId, Revision, Secret, Timestamp, TokenId};
use nonpoison::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(super) const NODE: NodeId = NodeId(1);

/// A generous timeout: the tests wait for conditions and do not measure time.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The transport of a single-node cluster. Every peer is unreachable.
pub(super) struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, _: NodeId, _: Vec<u8>, _: Duration) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        Box::pin(async { Err(TransportError::Unreachable("there are no peers".to_owned())) })
    }
}

/// Records the revision and the name of every delivered event.
#[derive(Default)]
pub(super) struct RecordedNotices(pub(super) Mutex<Vec<(Revision, String)>>);

impl NoticeSink for RecordedNotices {
    fn deliver(&self, revision: Revision, _at: Timestamp, notices: Vec<Draft>) {
        let names = notices.into_iter().map(|notice| (revision, notice.entry.name.to_owned()));
        self.0.lock().extend(names);
    }

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(async {})
    }
}

pub(super) fn settings() -> EngineSettings {
    let ms = Duration::from_millis;
    EngineSettings {
        snapshot_every: 50,
        retained_log_entries: 10,
        ..EngineSettings::with_timers(ms(50), ms(150), ms(300))
    }
}

pub(super) async fn start(path: &Path, notices: &Arc<RecordedNotices>) -> Engine<Tokio> {
    let store = open_file(path, NODE, IfMissing::Create).unwrap();
    let sink: Arc<dyn NoticeSink> = Arc::<RecordedNotices>::clone(notices);
    Engine::start(settings(), store, Arc::new(DedicatedThread), Arc::new(NoPeers), sink).await.unwrap()
}

/// Starts an engine and forms a single-node cluster that accepts writes.
pub(super) async fn form_cluster(path: &Path, notices: &Arc<RecordedNotices>) -> Engine<Tokio> {
    let engine = start(path, notices).await;
    assert!(engine.initialize().await.unwrap());
    let outcome = write(&engine, form()).await;
    assert_eq!(outcome, Outcome::Done { revision: Revision(1), node: Some(NODE) });
    engine
}

/// Submits a proposal, and retries until a leader has been elected and returns an outcome.
pub(super) async fn write(engine: &Engine<Tokio>, proposal: Proposal) -> Outcome {
    let with_retries = async {
        loop {
            match engine.propose(proposal.clone(), TEST_TIMEOUT).await {
                Ok(outcome) => return outcome,
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, with_retries).await.unwrap()
}

pub(super) fn proposal(number: u64, command: Command) -> Proposal {
    let mut request = [0; 16];
    request[..8].copy_from_slice(&number.to_be_bytes());
    let actor = Actor::Local { node: "n1".parse().unwrap(), uid: 0 };
    Proposal { request: RequestId(request), at: Timestamp::from_unix_ms(1_000 + number), actor, command }
}

pub(super) fn form() -> Proposal {
    let cluster = ClusterRecord {
        id: ClusterId([7; 16]),
        name: "c".parse().unwrap(),
        formed: Timestamp::from_unix_ms(1_000),
        ca_certificate: "certificate".to_owned(),
        ca_key: Secret::new("key"),
        heartbeat_key: Secret::new("key"),
    };
    let node = NewNode {
        name: "n1".parse().unwrap(),
        endpoints: vec!["127.0.0.1:7400".parse().unwrap()],
        certificate: "aa".to_owned(),
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
    };
    proposal(0, Command::Form { cluster, node })
}

pub(super) fn token(number: u64) -> Proposal {
    let command = Command::CreateToken {
        token: TokenId(number.to_be_bytes()),
        secret_hash: "00".to_owned(),
        node: None,
        expires: Timestamp::from_unix_ms(1_000_000),
        witness: false,
    };
    proposal(number, command)
}
