//! Tests of a restore: which parts of a backup are kept, and that no group is assigned while old nodes may run.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use model::stored::{
    Actor, Backup, ClusterRecord, ClusterState, Command, GroupRecord, NewNode, Outcome, PROTOCOL, Proposal,
    SoftwareVersion,
};
use model::{ClusterId, GroupName, Incarnation, NodeId, RequestId, Revision, Secret, Timestamp};
use serde_json::{Value, from_value, json};

const AT: &str = "2026-01-01T00:00:00.000Z";

fn identity(id: u8) -> ClusterRecord {
    ClusterRecord {
        id: ClusterId([id; 16]),
        name: "shop".parse().unwrap(),
        formed: Timestamp::default(),
        ca_certificate: String::new(),
        ca_key: Secret::new(format!("CA key {id}")),
        heartbeat_key: Secret::new(format!("heartbeat key {id}")),
    }
}

fn db() -> GroupName {
    "db".parse().unwrap()
}

/// Nodes 1 and 2, witness 3, an evicted node 4 that may still run `db`, and an evicted node 5 that runs nothing.
fn old_cluster() -> ClusterState {
    let member = |name: &str, host: u8| {
        json!({"name": name, "endpoints": [format!("10.0.0.{host}:7400")], "certificate": name,
            "protocol": {"min": 3, "max": 3}, "software": "1", "joined": AT, "confirmed": true})
    };
    let evicted = |name| json!({"name": name, "certificate": name, "at": AT, "by": ""});
    let instance = |stage| json!({"generation": 7, "stage": stage, "since": AT});
    let failure = json!({"resource": "r", "node": 1, "at": AT, "reason": "crashed"});
    let state = json!({
        "revision": 40, "last_node": 5, "last_generation": 7,
        "nodes": {"1": member("n1", 1), "2": member("n2", 2)},
        "witnesses": {"3": member("w", 3)},
        "evicted": {"4": evicted("n4"), "5": evicted("n5")},
        "tokens": {"0101010101010101": {"secret_hash": "token hash", "created": AT, "by": "", "expires": AT}},
        "credentials": {"ops": {"kind": {"token": {"hash": ""}}, "role": "viewer", "created": AT, "by": ""}},
        "spec": {"groups": [{"name": "db", "policy": {"clones": {"primaries": 1}},
            "resources": [{"name": "r", "type": "postgresql", "exclusive": "gate"}]}]},
        "declaration": "# the configuration",
        "groups": {"db": {"generation": 7, "copies": {"1": instance("held"), "4": instance("revoked")},
            "wanted_offline": true, "maintenance": true, "asked": 2, "home": 1, "failures": [failure]}},
        "attributes": {"site": "a"},
        "fencing": {"1": {"unfencing": true}},
        "replicas": {"db": {"identity": {"id": "1", "format": 15}, "epoch": 4, "primary": 1, "in_sync": [1, 2],
            "consent": 2}},
        "maintenance": true, "stopped": true,
        "secrets": {"db": {"value": "s3cr3t", "changed": AT, "by": ""}},
        "config_versions": [{"number": 3, "revision": 30, "summary": "added group db"}],
        "baselines": [{"text": "", "signatures": []}],
        "signers": {"ops": {"public_key": "", "added": AT, "by": ""}},
    });
    ClusterState { cluster: Some(identity(1)), ..from_value(state).unwrap() }
}

/// Returns the names of the events of an accepted command, or the message of its rejection.
fn apply(state: &mut ClusterState, command: Command) -> Result<Vec<&'static str>, String> {
    let request = RequestId((state.recent.len() as u128).to_be_bytes());
    let actor = Actor::Local { node: "n1".parse().unwrap(), uid: 0 };
    match store::machine::apply(state, &Proposal { request, at: Timestamp::default(), actor, command }) {
        (Outcome::Refused(rejection), _) => Err(rejection.to_string()),
        (_, events) => Ok(events.iter().map(|event| event.entry.name).collect()),
    }
}

fn backup_of(state: &ClusterState) -> Backup {
    Backup::of_state(state, Timestamp::default(), "root".to_owned()).unwrap()
}

fn restore_command(old: &ClusterState, id: u8) -> Command {
    let node = NewNode {
        name: "n1".parse().unwrap(),
        endpoints: vec!["10.0.0.1:7400".parse().unwrap()],
        certificate: format!("certificate {id}"),
        protocol: PROTOCOL.newest(),
        software: SoftwareVersion::current(),
    };
    Command::Restore { cluster: identity(id), node, backup: backup_of(old).into() }
}

fn restored_from(old: &ClusterState, id: u8) -> ClusterState {
    let mut state = ClusterState::default();
    assert_eq!(apply(&mut state, restore_command(old, id)).unwrap()[0], "CLUSTER_RESTORED");
    state
}

fn unconfirmed(state: &ClusterState) -> Vec<u64> {
    state.unconfirmed_old_nodes().map(|id| id.0).collect()
}

#[test]
fn backup_contains_no_cluster_key_and_no_join_token() {
    let text = serde_json::to_string(&backup_of(&old_cluster())).unwrap();
    assert!(!["CA key", "heartbeat key", "token hash"].iter().any(|secret| text.contains(secret)), "{text}");
}

#[test]
fn restore_resets_the_old_machines_and_keeps_every_other_field() {
    let (old, state) = (old_cluster(), restored_from(&old_cluster(), 2));
    assert_eq!(state.cluster, Some(identity(2)));
    assert_eq!(state.members().map(|(id, _)| id).collect::<Vec<_>>(), [NodeId(6)]);
    assert!(
        state.nodes[&NodeId(6)].readiness.maintenance,
        "the node has not been compared with the baseline"
    );
    assert!(state.tokens.is_empty() && state.credentials.is_empty() && state.fencing.is_empty());
    assert!(!state.unchanged_since(Revision(41)) && state.unchanged_since(state.revision));
    let desired = json!({"generation": 7, "wanted_offline": true, "maintenance": true, "home": 1});
    assert_eq!(state.groups[&db()], from_value::<GroupRecord>(desired).unwrap());

    let other_fields = |state: &ClusterState| {
        let Value::Object(mut fields) = serde_json::to_value(state).unwrap() else { unreachable!() };
        let reset = "cluster revision requested last_node nodes witnesses evicted restore tokens credentials groups \
                     fencing replicas recent last_generation";
        fields.retain(|name, _| !reset.split(' ').any(|field| field == name));
        fields
    };
    assert_eq!(other_fields(&state), other_fields(&old));
}

#[test]
fn restored_replica_record_keeps_its_identity_and_trusts_no_node() {
    let (old, state) = (old_cluster(), restored_from(&old_cluster(), 2));
    let record = &state.replicas[&db()];
    assert_eq!(record.identity, old.replicas[&db()].identity);
    assert!(record.is_distrusted && record.in_sync.is_empty());
    assert_eq!((record.primary, record.consent, record.epoch), (None, None, 4 + 256));
}

#[test]
fn no_group_is_assigned_until_every_old_node_is_confirmed_down() {
    let mut state = restored_from(&old_cluster(), 2);
    let (node, if_generation) = (NodeId(6), state.groups[&db()].generation);
    let own = || Command::Own { group: db(), node, if_generation, failover: false };
    assert_eq!(unconfirmed(&state), [1, 2, 4]);
    apply(&mut state, Command::SetMaintenance { on: false }).unwrap();
    for id in [1, 1, 5, 6, 99, 2] {
        apply(&mut state, Command::ConfirmOldNodeDown { node: NodeId(id) }).unwrap();
        assert!(apply(&mut state, own()).unwrap_err().contains("not all old nodes are confirmed down"));
    }
    let events = apply(&mut state, Command::ConfirmOldNodeDown { node: NodeId(4) }).unwrap();
    assert_eq!(events, ["NODE_CONFIRMED_DOWN", "RESTORE_COMPLETED"]);
    assert_eq!(apply(&mut state, own()).unwrap(), ["GROUP_OWNED"]);
}

#[test]
fn restore_waits_for_an_evicted_former_disk_owner() {
    let mut old = old_cluster();
    let former = json!({"node": 5, "group": "db", "generation": 6, "resource": "disk", "disks": ["lun"]});
    old.reservations.former_owners.push(from_value(former).unwrap());
    assert_eq!(unconfirmed(&restored_from(&old, 2)), [1, 2, 4, 5]);
}

#[test]
fn second_restore_waits_for_the_nodes_of_both_predecessors() {
    let mut first = restored_from(&old_cluster(), 2);
    apply(&mut first, Command::ConfirmOldNodeDown { node: NodeId(1) }).unwrap();
    let second = restored_from(&first, 3);
    assert_eq!(unconfirmed(&second), [2, 4, 6]);
    assert_eq!(second.own_and_former_ids().map(|id| id.0[0]).collect::<Vec<_>>(), [3, 1, 2]);
}

#[test]
fn restore_does_not_replace_an_existing_cluster() {
    let mut state = old_cluster();
    assert!(
        apply(&mut state, restore_command(&old_cluster(), 2)).unwrap_err().contains("already been formed")
    );
    assert_eq!(backup_of(&state), backup_of(&old_cluster()));
}

#[test]
fn members_can_exchange_their_addresses() {
    let (old, mut state) = (old_cluster(), old_cluster());
    for (node, other) in [(NodeId(1), NodeId(2)), (NodeId(2), NodeId(1))] {
        let (endpoints, software) = (old.nodes[&other].endpoints.clone(), SoftwareVersion::current());
        let (protocol, incarnation) = (old.nodes[&node].protocol, Incarnation([1; 8]));
        apply(&mut state, Command::UpdateNode { node, endpoints, protocol, software, incarnation }).unwrap();
        assert_eq!(state.nodes[&node].endpoints, old.nodes[&other].endpoints);
    }
}

#[test]
fn generations_skip_those_that_the_old_cluster_may_have_used() {
    assert_eq!(restored_from(&old_cluster(), 2).last_generation, model::Generation(1_000_007));
}
