//! The current code reads data that released versions stored. `COMMIT.tar.xz` contains the data directories of three
//! nodes, and the API responses that these nodes returned.
//!
//! These tests open the files without hosts; `e2e::released_data` starts daemons on them.
#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use api::{Status, backup_file};
use events::Draft;
use model::stored::{Backup, ClusterState, EventRecord, GroupRecord, NodeIntent, Role};
use model::{GroupName, NodeId, Revision, Timestamp};
use node_data::plan_record::Bounds;
use node_data::{DataDir, EventLog, PlanRecord, identity};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{
    BoxFuture, DedicatedThread, Engine, EngineSettings, IfMissing, NoticeSink, Tokio, Transport,
    TransportError, open_file,
};
use tempfile::TempDir;

/// Stored by 0.1.0 (commit 8ddd5df, protocol 1): the cluster `bb` of `h1`, `h2` and `h3` after a power cut.
pub(crate) const PROTOCOL_1: &[u8] = include_bytes!("8ddd5df.tar.xz");

/// The same cluster, stored by 0.2.0 (commit 00fff85, protocol 2).
pub(crate) const PROTOCOL_2: &[u8] = include_bytes!("00fff85.tar.xz");

/// Stored by 0.2.0: the nodes `h1` and `h2`, and their witness `h3`.
pub(crate) const PROTOCOL_2_WITH_WITNESS: &[u8] = include_bytes!("00fff85-witness.tar.xz");

/// The cluster of three nodes, stored by 0.3.0 (commit 77c55b5, protocol 3). It adds a secret, a hook, configuration
/// versions, an outage history and the file `backup`.
pub(crate) const PROTOCOL_3: &[u8] = include_bytes!("77c55b5.tar.xz");

/// Stored by 0.3.0: the same configuration on `h1` and `h2`, and their witness `h3`.
pub(crate) const PROTOCOL_3_WITH_WITNESS: &[u8] = include_bytes!("77c55b5-witness.tar.xz");

/// The cluster of three nodes, stored by 0.4.0 (commit 6efc695, protocol 4). It adds two versions of the files of the
/// group `papers`, the rename of `vault` to `safe`, and a rotation of the keys.
pub(crate) const PROTOCOL_4: &[u8] = include_bytes!("6efc695.tar.xz");

/// Stored by 0.4.0: the same configuration on `h1` and `h2`, and their witness `h3`.
pub(crate) const PROTOCOL_4_WITH_WITNESS: &[u8] = include_bytes!("6efc695-witness.tar.xz");

/// The node names, in the order of their IDs, starting at 1.
pub(crate) const NODES: [&str; 3] = ["h1", "h2", "h3"];

/// Unpacks `archive` into a temporary directory.
pub(crate) fn unpack(archive: &[u8]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    tar::Archive::new(lzma_rust2::XzReader::new(archive, true)).unpack(dir.path()).unwrap();
    dir
}

/// Reads a recorded response of the released nodes.
pub(crate) fn read_response<T: DeserializeOwned>(released: &Path, file: &str) -> T {
    serde_json::from_slice(&fs::read(released.join(file)).unwrap()).unwrap()
}

/// A transport that reaches no other node.
struct NullTransport;

impl Transport for NullTransport {
    fn send(&self, _: NodeId, _: Vec<u8>, _: Duration) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        Box::pin(async { Err(TransportError::Unreachable("the test has no peers".to_owned())) })
    }
}

/// Discards all notices.
struct NullSink;

impl NoticeSink for NullSink {
    fn deliver(&self, _: Revision, _: Timestamp, _: Vec<Draft>) {}

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(async {})
    }
}

/// Reads the committed state from a node's cluster database.
pub(crate) async fn read_state(data: &Path, node: NodeId) -> Arc<ClusterState> {
    let store = open_file(&data.join("cluster.redb"), node, IfMissing::Refuse).unwrap();
    let ms = Duration::from_millis;
    let settings = EngineSettings::with_timers(ms(50), ms(150), ms(300));
    let (thread, transport, sink) = (Arc::new(DedicatedThread), Arc::new(NullTransport), Arc::new(NullSink));
    let engine = Engine::<Tokio>::start(settings, store, thread, transport, sink).await.unwrap();
    let state = engine.state();
    engine.shutdown().await;
    state
}

fn group_of<'s>(state: &'s ClusterState, name: &str) -> &'s GroupRecord {
    &state.groups[&name.parse::<GroupName>().unwrap()]
}

/// Checks `state` against the recorded status and export.
fn assert_matches_status(state: &ClusterState, released: &Path) {
    let status: Status = read_response(released, "status.json");
    assert_eq!(*state.declaration, *fs::read_to_string(released.join("export.toml")).unwrap());
    let nodes: Vec<_> = state.nodes.iter().map(|(id, node)| (id.0, node.name.to_string())).collect();
    let shown: Vec<_> = status.nodes.iter().map(|node| (node.id, node.name.clone())).collect();
    assert_eq!(nodes, shown);
    // The status shows the generation of a clone's newest instance.
    let generation = |record: &GroupRecord| {
        record.ownerships.values().map(|instance| instance.generation).max().unwrap_or(record.generation)
    };
    let generations: Vec<_> =
        status.groups.iter().map(|group| generation(group_of(state, &group.name)).0).collect();
    assert_eq!(generations, status.groups.iter().map(|group| group.generation).collect::<Vec<_>>());
}

/// Checks the changes that the administrator made in the three-node clusters of all releases.
fn assert_has_common_changes(state: &ClusterState) {
    assert_eq!(state.nodes[&NodeId(3)].intent, NodeIntent::Draining);
    assert!(group_of(state, "batch").wanted_offline && group_of(state, "everywhere").maintenance);
    let tokens: Vec<_> = state.tokens.values().map(|token| token.used.is_some()).collect();
    // The rotation of the keys in the cluster of 0.4.0 has removed an unused token.
    let count = if state.version() == 4 { 3 } else { 4 };
    assert_eq!((tokens.len(), tokens.iter().filter(|used| **used).count()), (count, 2));
    assert_eq!(state.signers.keys().collect::<Vec<_>>(), ["cluster"]);
    let [baseline] = state.baselines.as_slice() else { panic!("there is one baseline") };
    assert_eq!(baseline.signatures.len(), 1);
}

/// Opens all files of the first `nodes` nodes, and compares them with the recorded responses. Returns their states.
async fn open_nodes(archive: &[u8], nodes: usize) -> Vec<Arc<ClusterState>> {
    let released = unpack(archive);
    let recorded: Vec<EventRecord> = read_response(released.path(), "events.json");
    let mut states = Vec::new();
    for (number, name) in (1..).zip(NODES).take(nodes) {
        let data = released.path().join(name).join("data");
        let dir = DataDir::take(&data).unwrap();
        let identity = identity::load(&dir).unwrap().unwrap();
        assert_eq!((identity.node, identity.node_name.as_str()), (NodeId(number), name));
        let state = read_state(&data, identity.node).await;
        assert_matches_status(&state, released.path());
        states.push(state);

        let log = EventLog::open(&data.join("events.redb"), identity.node_name.clone()).unwrap();
        let events = log.query(0, usize::MAX, |_| true).unwrap();
        for event in recorded.iter().filter(|event| event.node == identity.node_name) {
            assert!(events.contains(event), "{event:?}");
        }
        let plans =
            PlanRecord::open(&data.join("plans.redb"), identity.node_name, Bounds::default(), log).unwrap();
        assert!(name != "h1" || !plans.latest(1).unwrap().is_empty(), "h1 has recorded plans");
    }
    states
}

fn credentials(state: &ClusterState) -> Vec<(&str, Role)> {
    state.credentials.iter().map(|(name, credential)| (name.as_str(), credential.role)).collect()
}

#[tokio::test]
async fn data_of_protocol_1_is_read_completely() {
    for state in open_nodes(PROTOCOL_1, 3).await {
        assert_eq!(state.version(), 1);
        assert_has_common_changes(&state);
        let [failure] = group_of(&state, "web").failures.as_slice() else { panic!("one failure") };
        assert_eq!(failure.reason, "its failure was initiated by root on h1");
        assert_eq!(credentials(&state), [("ci", Role::Administrator)]);
    }
}

#[tokio::test]
async fn data_of_protocol_2_is_read_completely() {
    for state in open_nodes(PROTOCOL_2, 3).await {
        assert_eq!(state.version(), 2);
        assert_has_common_changes(&state);
        assert_eq!(credentials(&state), [("ci", Role::Administrator), ("eyes", Role::Viewer)]);
        assert_eq!(state.attributes["season"], "high");
        assert!(group_of(&state, "roles").ownerships[&NodeId(1)].primary);
    }
}

/// The state in the backup that a release took after its last change, as that release wrote it.
fn backed_up_state(archive: &[u8]) -> Value {
    let file = fs::read_to_string(unpack(archive).path().join("backup")).unwrap();
    let (_header, body) = file.split_once('\n').unwrap();
    serde_json::from_str::<Value>(body).unwrap()["state"].take()
}

#[tokio::test]
async fn data_of_protocol_3_is_read_completely() {
    assert_state_equals_backup(PROTOCOL_3, 3).await;
}

#[tokio::test]
async fn data_of_protocol_4_is_read_completely() {
    assert_state_equals_backup(PROTOCOL_4, 4).await;
}

async fn assert_state_equals_backup(archive: &[u8], protocol: u32) {
    let expected = backed_up_state(archive);
    for state in open_nodes(archive, 3).await {
        assert_eq!(state.version(), protocol);
        assert_has_common_changes(&state);
        assert_eq!(credentials(&state), [("ci", Role::Administrator), ("eyes", Role::Viewer)]);
        let backup = Backup::of_state(&state, Timestamp::default(), String::new()).unwrap();
        assert!(serde_json::to_value(backup.state).unwrap() == expected, "a field was lost or changed");
    }
}

#[test]
fn backups_of_releases_are_read_completely() {
    for (archive, protocol) in
        [(PROTOCOL_3, 3), (PROTOCOL_3_WITH_WITNESS, 3), (PROTOCOL_4, 4), (PROTOCOL_4_WITH_WITNESS, 4)]
    {
        let backup = backup_file::decode(&fs::read(unpack(archive).path().join("backup")).unwrap()).unwrap();
        assert_eq!((backup.software.0, backup.protocol), (format!("0.{protocol}.0"), protocol));
        let state = serde_json::to_value(backup.state).unwrap();
        assert!(state == backed_up_state(archive), "a field was lost or changed");
    }
}

#[tokio::test]
async fn data_of_two_nodes_with_a_witness_is_read_completely() {
    for (archive, protocol) in
        [(PROTOCOL_2_WITH_WITNESS, 2), (PROTOCOL_3_WITH_WITNESS, 3), (PROTOCOL_4_WITH_WITNESS, 4)]
    {
        for state in open_nodes(archive, 2).await {
            let witness = &state.witnesses[&NodeId(3)];
            assert_eq!((state.version(), witness.name.as_str(), witness.confirmed), (protocol, "h3", true));
        }
    }
}
