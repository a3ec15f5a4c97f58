//! Tests of the records that an owner maintains: the needs of its instances, and their restart grace periods.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::{INCARNATION, formed_cluster};
use model::stored::{
    Actor, ClusterState, Command, GroupRecord, Outcome, OwnershipStage, Proposal, RestartGrace,
};
use model::{Generation, GroupName, Incarnation, NodeId, RequestId, Revision, Timestamp};
use serde_json::json;

const APP: (&str, &str, &str) = ("app", "process", "process");
const DISK: (&str, &str, &str) = ("disk", "physical-disk", "process");

/// Two nodes and a clone `web`. Each node owns one instance, whose generation equals the node's number.
struct Database {
    state: ClusterState,
    now_ms: u64,
    requests: u128,
}

fn web() -> GroupName {
    "web".parse().unwrap()
}

fn copy(generation: u64) -> Vec<(GroupName, Generation)> {
    vec![(web(), Generation(generation))]
}

impl Database {
    fn new(resources: &[(&str, &str, &str)]) -> Self {
        let state = formed_cluster(&[1, 2]);
        let mut database = Self { state, now_ms: 1_000_000, requests: 0 };
        database.configure(resources);
        database.own(1);
        database.own(2);
        database
    }

    /// Returns whether the command was accepted, and the number of its events.
    fn apply(&mut self, actor: Actor, command: Command) -> (bool, usize) {
        self.requests += 1;
        let (request, at) = (RequestId(self.requests.to_be_bytes()), Timestamp::from_unix_ms(self.now_ms));
        let (outcome, events) =
            store::machine::apply(&mut self.state, &Proposal { request, at, actor, command });
        (matches!(outcome, Outcome::Done { .. }), events.len())
    }

    fn apply_as_node(&mut self, command: Command) -> bool {
        self.apply(Actor::Node("n1".parse().unwrap()), command).0
    }

    /// Configures resources by name, type and `exclusive`. Returns the number of events.
    fn configure(&mut self, resources: &[(&str, &str, &str)]) -> usize {
        let resources = resources
            .iter()
            .map(|(name, kind, exclusive)| json!({"name": name, "type": kind, "exclusive": exclusive}));
        let group =
            json!({"name": "web", "policy": {"clones": {}}, "resources": resources.collect::<Vec<_>>()});
        let spec = serde_json::from_value(json!({"groups": [group]})).unwrap();
        let command = Command::Configure {
            cluster: "shop".parse().unwrap(),
            spec,
            text: String::new(),
            if_revision: None,
        };
        let (is_done, events) = self.apply(Actor::Local { node: "n1".parse().unwrap(), uid: 0 }, command);
        assert!(is_done);
        events
    }

    fn own(&mut self, node: u64) {
        let if_generation = self.state.last_generation;
        assert!(self.apply_as_node(Command::Own {
            group: web(),
            node: NodeId(node),
            if_generation,
            failover: false
        }));
    }

    fn confirm(&mut self, node: u64, generation: u64, as_of: Revision) -> bool {
        self.apply_as_node(Command::ConfirmConfiguration {
            node: NodeId(node),
            ownerships: copy(generation),
            as_of,
        })
    }

    fn begin_grace(&mut self, incarnation: Incarnation) {
        assert!(self.apply_as_node(Command::BeginRestartGrace {
            node: NodeId(1),
            incarnation,
            ownerships: copy(1)
        }));
    }

    fn revoke(&mut self) -> bool {
        self.apply_as_node(Command::Revoke { node: NodeId(1), ownerships: copy(1) })
    }

    fn record(&self) -> &GroupRecord {
        &self.state.groups[&web()]
    }

    fn needs(&self, node: u64) -> Vec<String> {
        let needs = self.record().ownerships[&NodeId(node)].needs.iter();
        needs.map(|need| format!("{} {}", need.resource, need.exclusive.as_str())).collect()
    }
}

#[test]
fn instance_keeps_its_needs_until_its_node_confirms() {
    let mut database = Database::new(&[APP, DISK]);
    database.configure(&[("app", "process", "gate")]);
    let as_of = database.state.revision;
    assert!(database.confirm(1, 1, as_of));
    assert_eq!(database.needs(1), ["app gate"]);
    assert_eq!(database.needs(2), ["app process", "disk process"]);
    assert_eq!(database.record().former[0].stopped_on, [NodeId(1)].into());
    assert_eq!(database.state.owned_as_of, database.state.revision, "later leases require it");
    let once = database.state.revision;
    assert!(database.confirm(1, 1, as_of));
    assert_eq!(database.state.revision, once, "a repeated confirmation changes nothing");
    assert!(database.confirm(2, 2, as_of));
    assert_eq!((database.needs(2), database.record().former.len()), (database.needs(1), 0));
}

#[test]
fn revoked_owner_that_regains_its_group_may_still_run_the_earlier_configuration() {
    for is_clone in [false, true] {
        let mut database = Database::new(&[APP, DISK]);
        database.state.nodes.values_mut().for_each(|node| node.protocol = model::stored::PROTOCOL.newest());
        assert!(database.revoke());
        assert!(database.apply_as_node(Command::Release { node: NodeId(2), ownerships: copy(2) }));
        database.configure(&[APP]);
        if !is_clone {
            std::sync::Arc::make_mut(&mut database.state.spec).groups[0].policy.clones = None;
        }
        database.own(1);
        assert_eq!(database.needs(1), ["app process", "disk process"]);
        assert_eq!(database.record().former[0].spec.name.as_str(), "disk");
        assert!(database.confirm(1, 3, database.state.revision));
        assert_eq!((database.needs(1), database.record().former.len()), (vec!["app process".to_owned()], 0));
    }
}

#[test]
fn late_confirmation_is_rejected_even_if_configuration_was_restored() {
    let mut database = Database::new(&[APP, DISK]);
    database.configure(&[APP]);
    let as_of = database.state.revision;
    for resources in [&[APP, DISK][..], &[APP]] {
        database.configure(resources);
        assert!(!database.confirm(1, 1, as_of));
        assert_eq!(database.needs(1), ["app process", "disk process"]);
    }
    assert!(!database.confirm(1, 1, database.state.revision.next()), "a revision that does not exist");
}

#[test]
fn confirmation_for_other_or_revoked_ownership_changes_nothing() {
    let mut database = Database::new(&[APP, DISK]);
    database.configure(&[APP]);
    assert!(database.revoke());
    let (before, as_of) = (database.record().clone(), database.state.revision);
    for (node, generation) in [(1, 1), (2, 1), (3, 2)] {
        database.confirm(node, generation, as_of);
        assert_eq!(*database.record(), before);
    }
}

#[test]
fn gate_on_storage_is_accepted_with_event() {
    let mut database = Database::new(&[APP]);
    assert_eq!(database.configure(&[("vg", "ocf:heartbeat:LVM", "gate")]), 2);
    assert_eq!(database.configure(&[("vg", "ocf:heartbeat:LVM", "process")]), 1);
}

#[test]
fn instance_is_not_revoked_during_grace_period() {
    let mut database = Database::new(&[APP]);
    database.begin_grace(INCARNATION);
    database.now_ms += u64::try_from(RestartGrace::PERIOD.as_millis()).unwrap() - 1;
    assert!(!database.revoke());
    database.now_ms += 1;
    assert!(database.revoke());
    assert_eq!(database.record().ownerships[&NodeId(1)].stage, OwnershipStage::Revoked);
    assert_eq!(database.record().restart_grace.len(), 1, "the takeover still waits for it");
    assert!(database.apply_as_node(Command::Release { node: NodeId(1), ownerships: copy(1) }));
    assert!(database.record().restart_grace.is_empty());
}

#[test]
fn grace_period_is_ignored_for_old_incarnation_or_revoked_ownership() {
    let mut database = Database::new(&[APP]);
    database.begin_grace(Incarnation([9; 8]));
    assert!(database.revoke());
    database.begin_grace(INCARNATION);
    assert!(database.record().restart_grace.is_empty());
}

#[test]
fn late_end_of_earlier_grace_period_keeps_current_one() {
    let mut database = Database::new(&[APP]);
    database.begin_grace(INCARNATION);
    for (incarnation, left) in [(Incarnation([9; 8]), 1), (INCARNATION, 0)] {
        assert!(
            database.apply_as_node(Command::EndRestartGrace {
                node: NodeId(1),
                groups: vec![(web(), incarnation)]
            })
        );
        assert_eq!(database.record().restart_grace.len(), left);
    }
}
