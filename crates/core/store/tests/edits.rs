//! Tests of how the state machine keeps the location of local data through edits. Crate `continuity` tests the rules.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::{INCARNATION, formed_cluster};
use model::stored::{
    Actor, ClusterState, Command, GroupChange, Outcome, PROTOCOL, Proposal, SoftwareVersion,
};
use model::{NodeId, RequestId, Timestamp};
use serde_json::json;

struct Database {
    state: ClusterState,
    requests: u128,
}

impl Database {
    /// Two nodes at protocol 3. Group `a` runs on n1, and group `b` is not assigned.
    fn new() -> Self {
        let mut database = Self { state: formed_cluster(&[1, 2]), requests: 0 };
        database.state.nodes.values_mut().for_each(|member| member.protocol.max = PROTOCOL.max);
        database.configure("neither");
        assert!(database.assign("a", 1));
        database
    }

    fn apply(&mut self, command: Command) -> bool {
        self.requests += 1;
        let (request, actor) = (RequestId(self.requests.to_be_bytes()), Actor::Node("n1".parse().unwrap()));
        let proposal = Proposal { request, at: Timestamp::default(), actor, command };
        matches!(store::machine::apply(&mut self.state, &proposal).0, Outcome::Done { .. })
    }

    fn upgrade(&mut self) {
        let (protocol, software) = (PROTOCOL.newest(), SoftwareVersion::current());
        let (node, endpoints) = (NodeId(1), Vec::new());
        assert!(self.apply(Command::UpdateNode {
            node,
            endpoints,
            protocol,
            software,
            incarnation: INCARNATION
        }));
    }

    /// Configures both groups, with a database in the one of this name.
    fn configure(&mut self, with_database: &str) {
        let redis = json!({"name": "db", "type": "systemd:redis-server", "exclusive": "process",
            "policy": {"default_exclusive": true}});
        let group = |name| json!({"name": name, "resources": Vec::from_iter((name == with_database).then_some(&redis))});
        let spec = serde_json::from_value(json!({"groups": [group("a"), group("b")]})).unwrap();
        let (cluster, text) = ("shop".parse().unwrap(), with_database.to_owned());
        assert!(self.apply(Command::Configure { cluster, spec, text, if_revision: None }));
    }

    fn assign(&mut self, group: &str, node: u64) -> bool {
        let group = group.parse().unwrap();
        let if_generation = self.state.groups.get(&group).map(|record| record.generation).unwrap_or_default();
        self.apply(Command::Own { group, node: NodeId(node), if_generation, failover: false })
    }

    fn request_move(&mut self, group: &str, node: &str) {
        let change = GroupChange::Move(Some(node.parse().unwrap()));
        assert!(self.apply(Command::SetGroup { group: group.parse().unwrap(), change }));
    }

    fn data_node(&self, group: &str) -> Option<NodeId> {
        self.state.groups[&group.parse().unwrap()].data_node
    }
}

#[test]
fn upgrade_records_data_that_was_added_to_a_running_group() {
    let mut database = Database::new();
    database.configure("a");
    assert_eq!(database.data_node("a"), None, "a member of version 0.3.0 computes this state");
    database.upgrade();
    assert_eq!(database.data_node("a"), Some(NodeId(1)));
}

#[test]
fn assignment_away_from_the_data_needs_a_move_request() {
    let mut database = Database::new();
    database.upgrade();
    database.configure("a");
    database.configure("b");
    assert!(!database.assign("b", 2), "it was planned before the edit");
    database.request_move("b", "n2");
    assert!(database.assign("b", 2));
    assert_eq!(database.data_node("b"), Some(NodeId(2)));
}

#[test]
fn move_to_the_current_owner_leaves_the_data_behind() {
    let mut database = Database::new();
    database.upgrade();
    assert!(database.assign("b", 2));
    database.configure("a");
    database.configure("b");
    assert_eq!(database.data_node("b"), Some(NodeId(1)));
    database.request_move("b", "n2");
    assert_eq!(database.data_node("b"), Some(NodeId(2)));
}

#[test]
fn release_applies_to_a_group_that_was_renamed_before_its_commit() {
    let mut database = Database::new();
    database.upgrade();
    database.configure("a");
    let old_name = "a".parse().unwrap();
    let generation = database.state.groups[&old_name].generation;
    let mut spec = (*database.state.spec).clone();
    spec.groups[0].name = "c".parse().unwrap();
    let (cluster, text) = ("shop".parse().unwrap(), "renamed".to_owned());
    assert!(database.apply(Command::Configure { cluster, spec, text, if_revision: None }));
    let owned = |database: &Database| -> Vec<String> {
        let owned = database.state.groups.iter().filter(|(_, record)| !record.ownerships.is_empty());
        owned.map(|(name, _)| name.to_string()).collect()
    };
    assert!(database.assign("b", 1));
    assert_eq!(owned(&database), ["b", "c"]);
    assert!(database.apply(Command::Release { node: NodeId(1), ownerships: vec![(old_name, generation)] }));
    assert_eq!(owned(&database), ["b"]);
}
