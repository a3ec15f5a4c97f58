//! Tests of the replica record: who may change it, and which designations it prevents.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::formed_cluster;
use model::stored::{
    Actor, ClusterState, Command, DataIdentity, Lineage, Outcome, Proposal, ReplicaChange, ReplicaRecord,
    ReplicaRequest,
};
use model::{Generation, GroupName, NodeId, RequestId, Timestamp};
use serde_json::{Value, from_value, json};

/// Three nodes and a group `db`. Each node owns one instance, whose generation equals the node's number.
struct Database {
    state: ClusterState,
    requests: u128,
}

/// The names of the events of an accepted command, or the message of its rejection.
type Applied = Result<Vec<String>, String>;

fn db() -> GroupName {
    "db".parse().unwrap()
}

fn group(kind: &str, promote_stale: bool) -> Value {
    let policy = json!({"clones": {"primaries": 1, "promote_stale": promote_stale}});
    json!({"name": "db", "policy": policy, "resources": [{"name": "r", "type": kind, "exclusive": "gate"}]})
}

fn promotion() -> ReplicaChange {
    ReplicaChange::Promote { identity: DataIdentity { id: "1".to_owned(), format: 15 }, position: None }
}

fn update(replicas: &[u64]) -> ReplicaChange {
    let replicas = replicas.iter().copied().map(NodeId).collect();
    ReplicaChange::Update { replicas, position: None, lineage: Lineage::default() }
}

#[track_caller]
fn assert_rejected(result: Applied, reason: &str) {
    let message = result.unwrap_err();
    assert!(message.contains(reason), "{message}");
}

impl Database {
    fn new(group: Value) -> Self {
        let state = formed_cluster(&[1, 2, 3]);
        let mut database = Self { state, requests: 0 };
        database.configure(&[group]);
        for node in (1..=3).map(NodeId) {
            let if_generation = database.state.last_generation;
            database.apply(Command::Own { group: db(), node, if_generation, failover: false }).unwrap();
        }
        database
    }

    /// n1 is the primary, and n2 is in sync with it.
    fn replicating(promote_stale: bool) -> Self {
        let mut database = Self::new(group("postgresql", promote_stale));
        database.designate(1, true).unwrap();
        assert_eq!(
            database.request(1, promotion()),
            Ok(vec!["PRIMARY_CHOSEN".to_owned()]),
            "the first promotion loses nothing"
        );
        assert_eq!(database.request(1, update(&[2])).unwrap(), ["REPLICA_IN_SYNC"]);
        database
    }

    fn apply(&mut self, command: Command) -> Applied {
        self.requests += 1;
        let (request, at) = (RequestId(self.requests.to_be_bytes()), Timestamp::from_unix_ms(1_000_000));
        let actor = match command {
            Command::Configure { .. } | Command::AllowPromotion { .. } => {
                Actor::Local { node: "n1".parse().unwrap(), uid: 0 }
            }
            _ => Actor::Node("n1".parse().unwrap()),
        };
        let before = self.state.replicas.clone();
        match store::machine::apply(&mut self.state, &Proposal { request, at, actor, command }) {
            (Outcome::Refused(rejection), _) => {
                assert_eq!(self.state.replicas, before, "a rejected command changed the record");
                Err(rejection.to_string())
            }
            (_, events) => Ok(events.iter().map(|event| event.entry.name.to_owned()).collect()),
        }
    }

    fn configure(&mut self, groups: &[Value]) {
        let (cluster, spec) = ("shop".parse().unwrap(), from_value(json!({"groups": groups})).unwrap());
        self.apply(Command::Configure { cluster, spec, text: String::new(), if_revision: None }).unwrap();
    }

    fn designate(&mut self, node: u64, primary: bool) -> Applied {
        self.apply(Command::SetPrimary {
            group: db(),
            node: NodeId(node),
            generation: Generation(node),
            primary,
        })
    }

    fn request_with(
        &mut self,
        node: u64,
        generation: u64,
        if_version: u64,
        change: ReplicaChange,
    ) -> Applied {
        let (node, generation) = (NodeId(node), Generation(generation));
        let request = ReplicaRequest { if_version, token: 1, change };
        self.apply(Command::ChangeReplicas { group: db(), node, generation, request })
    }

    fn request(&mut self, node: u64, change: ReplicaChange) -> Applied {
        self.request_with(node, node, self.record().version, change)
    }

    fn allow(&mut self, group: &str, node: &str) -> Applied {
        self.apply(Command::AllowPromotion { group: group.parse().unwrap(), node: node.parse().unwrap() })
    }

    fn record(&self) -> ReplicaRecord {
        self.state.replicas.get(&db()).cloned().unwrap_or_default()
    }
}

#[test]
fn only_the_designated_primary_changes_the_record() {
    let mut database = Database::replicating(false);
    let version = database.record().version;
    assert_rejected(database.request(2, promotion()), "node number 2 is not its primary");
    assert_rejected(database.request_with(1, 9, version, update(&[])), "not its primary in generation 9");
    assert_rejected(database.request_with(1, 1, version - 1, update(&[])), "the replica record has changed");
    assert_eq!(database.request(1, update(&[3])).unwrap(), ["REPLICA_OUT_OF_SYNC", "REPLICA_IN_SYNC"]);

    database.apply(Command::Revoke { node: NodeId(1), ownerships: vec![(db(), Generation(1))] }).unwrap();
    assert_rejected(database.request(1, update(&[])), "not its primary");
}

#[test]
fn only_a_member_of_the_in_sync_set_is_designated() {
    let mut database = Database::replicating(false);
    database.designate(1, false).unwrap();
    assert_rejected(database.designate(3, true), "not in the in-sync set");
    database.designate(2, true).unwrap();
    assert_rejected(database.request(2, update(&[])), "not the primary of the current epoch");
    assert_eq!(database.request(2, promotion()), Ok(vec!["PRIMARY_CHOSEN".to_owned()]));
    assert_eq!(database.record().in_sync, [NodeId(1), NodeId(2)].into());
}

#[test]
fn consent_allows_one_promotion_of_a_stale_replica() {
    let mut database = Database::replicating(false);
    assert_rejected(database.allow("db", "n3"), "it has a primary; `steadfast group move db --to n3`");
    database.designate(1, false).unwrap();
    assert_eq!(database.allow("db", "n3").unwrap(), ["PROMOTION_ALLOWED"]);
    database.designate(3, true).unwrap();
    assert!(database.request(3, promotion()).unwrap().contains(&"PROMOTED_WITH_LOSS".to_owned()));
    assert_eq!((database.record().in_sync, database.record().consent), ([NodeId(3)].into(), None));
}

#[test]
fn consent_needs_a_known_node_and_a_tracked_group() {
    let mut database = Database::new(group("dummy", false));
    assert_rejected(database.allow("other", "n2"), "other");
    assert_rejected(database.allow("db", "n9"), "n9");
    assert_rejected(database.allow("db", "n2"), "does not track its replicas");
    assert!(database.state.replicas.is_empty());
}

#[test]
fn promote_stale_needs_no_consent_and_reports_the_loss() {
    let mut database = Database::replicating(true);
    database.designate(1, false).unwrap();
    database.designate(3, true).unwrap();
    assert!(database.request(3, promotion()).unwrap().contains(&"PROMOTED_WITH_LOSS".to_owned()));
}

#[test]
fn distrusted_record_blocks_its_own_members() {
    let mut database = Database::replicating(false);
    database.designate(1, false).unwrap();
    assert_eq!(database.apply(Command::DistrustReplicas {}).unwrap(), ["REPLICA_RECORD_DISTRUSTED"]);
    assert_rejected(database.designate(2, true), "quorum was forced");
    database.allow("db", "n2").unwrap();
    database.designate(2, true).unwrap();
}

#[test]
fn record_outlives_its_group() {
    let mut database = Database::replicating(false);
    let before = database.record();
    database.configure(&[]);
    assert_eq!(database.record(), before);
    assert_rejected(database.request(1, update(&[])), "db");
}

#[test]
fn revoked_primary_that_gets_its_instance_back_stays_designated() {
    let mut database = Database::replicating(false);
    database.state.nodes.values_mut().for_each(|member| member.protocol = model::stored::PROTOCOL.newest());
    database.apply(Command::Revoke { node: NodeId(1), ownerships: vec![(db(), Generation(1))] }).unwrap();
    let if_generation = database.state.last_generation;
    database.apply(Command::Own { group: db(), node: NodeId(1), if_generation, failover: false }).unwrap();
    assert_rejected(database.designate(2, true), "the limit of primaries is reached");
}
