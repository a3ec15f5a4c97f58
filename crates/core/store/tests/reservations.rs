//! Tests of the reservation records: who may change them, and how they follow ownerships and the configuration.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::formed_cluster;
use model::stored::{Actor, ClusterState, Command, Outcome, Proposal, ProtocolRange, ReservationChange};
use model::{Generation, GroupName, NodeId, RequestId, Revision, Timestamp};
use serde_json::{Value, from_value, json};

struct Database {
    state: ClusterState,
    requests: u128,
}

fn shop() -> GroupName {
    "shop".parse().unwrap()
}

fn group(kind: &str, device: &str) -> Value {
    let disk =
        json!({"name": "disk", "type": kind, "exclusive": "process", "parameters": {"device": device}});
    json!({"name": "shop", "resources": [disk]})
}

impl Database {
    /// n1 owns `shop` in generation 1, and its reservation is a fence.
    fn reserved() -> Self {
        let state = formed_cluster(&[1, 2]);
        let mut database = Self { state, requests: 0 };
        database.configure(&[group("physical-disk", "/dev/sdb")]);
        database.own(1);
        database.withdraw(1, 1).unwrap();
        database.finish(database.state.revision);
        assert!(database.is_fence());
        database
    }

    /// Returns the names of the events, or the message of the rejection.
    fn apply(&mut self, command: Command) -> Result<Vec<&'static str>, String> {
        self.requests += 1;
        let (request, at) = (RequestId(self.requests.to_be_bytes()), Timestamp::from_unix_ms(1_000_000));
        let actor = Actor::Node("n1".parse().unwrap());
        match store::machine::apply(&mut self.state, &Proposal { request, at, actor, command }) {
            (Outcome::Refused(rejection), _) => Err(rejection.to_string()),
            (_, events) => Ok(events.iter().map(|event| event.entry.name).collect()),
        }
    }

    fn configure(&mut self, groups: &[Value]) {
        let (cluster, spec) = ("shop".parse().unwrap(), from_value(json!({"groups": groups})).unwrap());
        self.apply(Command::Configure { cluster, spec, text: String::new(), if_revision: None }).unwrap();
    }

    fn own(&mut self, node: u64) -> Vec<&'static str> {
        let if_generation = self.state.last_generation;
        self.apply(Command::Own { group: shop(), node: NodeId(node), if_generation, failover: false })
            .unwrap()
    }

    fn revoke(&mut self) {
        self.apply(Command::Revoke { node: NodeId(1), ownerships: vec![(shop(), Generation(1))] }).unwrap();
    }

    fn change(&mut self, node: u64, generation: u64, change: ReservationChange) -> Result<(), String> {
        let (resource, node, generation) = ("disk".parse().unwrap(), NodeId(node), Generation(generation));
        self.apply(Command::ChangeReservation { group: shop(), resource, node, generation, change }).map(drop)
    }

    fn withdraw(&mut self, node: u64, generation: u64) -> Result<(), String> {
        self.change(node, generation, ReservationChange::Withdraw { token: 7 })
    }

    fn finish(&mut self, if_version: Revision) {
        self.change(1, 1, ReservationChange::Finish { if_version, disks: ["lun".to_owned()].into() })
            .unwrap();
    }

    fn is_fence(&self) -> bool {
        self.state.reservations.iter().any(|(.., record)| record.finished_in.is_some())
    }

    fn former_owners(&self) -> Vec<u64> {
        self.state.reservations.former_owners.iter().map(|former| former.node.0).collect()
    }
}

#[test]
fn only_the_holder_of_an_ownership_changes_the_record() {
    let mut database = Database::reserved();
    assert!(database.withdraw(2, 1).unwrap_err().contains("does not own it"));
    assert!(database.withdraw(1, 2).unwrap_err().contains("does not own it"));
    database.revoke();
    assert!(database.withdraw(1, 1).unwrap_err().contains("does not own it"));
    assert!(database.is_fence());
}

#[test]
fn finish_that_was_delayed_past_a_withdrawal_has_no_effect() {
    let mut database = Database::reserved();
    database.withdraw(1, 1).unwrap();
    let version = database.state.revision;
    database.withdraw(1, 1).unwrap();
    database.finish(version);
    assert!(!database.is_fence());
    database.revoke();
    assert!(database.former_owners().is_empty(), "the successor waits until the owner has stopped");
}

#[test]
fn former_owner_remains_until_it_is_known_to_have_stopped() {
    let stopped =
        |at| Command::ConfirmStopped { node: NodeId(1), ownerships: vec![(shop(), Generation(at))] };
    let down = Command::ConfirmDown { node: "n1".parse().unwrap(), incarnation: None };
    for end in [stopped(1), down] {
        let mut database = Database::reserved();
        database.revoke();
        assert_eq!(database.own(2), ["GROUP_OWNED", "TAKEOVER_BY_PREEMPTION"]);
        database
            .apply(Command::Release { node: NodeId(2), ownerships: vec![(shop(), Generation(2))] })
            .unwrap();
        database.configure(&[]);
        database.apply(stopped(2)).unwrap();
        assert_eq!(database.former_owners(), [1]);
        assert_eq!(database.apply(end).unwrap().len(), 1);
        assert!(database.former_owners().is_empty());
    }
}

#[test]
fn evicted_owner_is_recorded_once_as_a_former_owner_since_protocol_4() {
    for (protocol, is_revoked, expected) in [(4, false, &[1][..]), (4, true, &[1]), (3, false, &[])] {
        let mut database = Database::reserved();
        for member in database.state.nodes.values_mut() {
            member.protocol = ProtocolRange { min: protocol, max: protocol };
        }
        if is_revoked {
            database.revoke();
        }
        database.apply(Command::Evict { node: "n1".parse().unwrap() }).unwrap();
        assert_eq!(database.own(2).contains(&"TAKEOVER_BY_PREEMPTION"), protocol == 4);
        assert_eq!(database.former_owners(), expected);
        database.apply(Command::ConfirmDown { node: "n1".parse().unwrap(), incarnation: None }).unwrap();
        assert!(database.former_owners().is_empty());
    }
}

#[test]
fn former_owner_that_owns_the_group_again_remains_one_until_it_holds_the_reservation() {
    let mut database = Database::reserved();
    database.revoke();
    assert_eq!(database.own(1), ["GROUP_OWNED"]);
    database.withdraw(1, 2).unwrap();
    assert_eq!(database.former_owners(), [1]);
    let (if_version, disks) = (database.state.revision, ["lun".to_owned()].into());
    database.change(1, 2, ReservationChange::Finish { if_version, disks }).unwrap();
    assert!(database.former_owners().is_empty());
}

#[test]
fn redefined_resource_and_forced_quorum_end_the_fence() {
    let mut described = group("physical-disk", "/dev/sdb");
    described["description"] = json!("the shop");
    let mut clone = described.clone();
    clone["policy"] = json!({"clones": {}});
    for (changed, is_fence) in [
        (described, true),
        (clone, false),
        (group("physical-disk", "/dev/sdc"), false),
        (group("ocf:heartbeat:Filesystem", "/dev/sdb"), false),
    ] {
        let mut database = Database::reserved();
        database.configure(std::slice::from_ref(&changed));
        assert_eq!(database.is_fence(), is_fence, "{changed}");
    }
    let mut database = Database::reserved();
    let version = database.state.revision;
    database.apply(Command::DistrustReplicas {}).unwrap();
    database.finish(version);
    assert!(!database.is_fence());
}
