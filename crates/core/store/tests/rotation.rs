//! Tests of the state machine's rules for a rotation of the keys.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::formed::formed_cluster;
use model::stored::{
    Actor, Backup, ClusterState, Command, NewKeys, NewSigningKey, Outcome, Proposal, RotationStage,
};
use model::{NodeId, RequestId, Secret, Timestamp};
use serde_json::{from_value, json};

const AT: &str = "2026-01-01T00:00:00.000Z";

fn cluster() -> ClusterState {
    let mut state = formed_cluster(&[1, 2, 3]);
    state.nodes.values_mut().for_each(|node| node.certificate = node.name.to_string());
    state
}

fn apply(state: &mut ClusterState, command: Command) -> Result<(), String> {
    state.recent.clear();
    let actor = Actor::Node("n1".parse().unwrap());
    let proposal =
        Proposal { request: RequestId(Default::default()), at: Timestamp::default(), actor, command };
    match store::machine::apply(state, &proposal).0 {
        Outcome::Refused(rejection) => Err(rejection.to_string()),
        _ => Ok(()),
    }
}

fn rotate(number: u32, signing_key: Option<NewSigningKey>) -> Command {
    let keys = NewKeys {
        number,
        ca_certificate: format!("CA {number}"),
        ca_key: Secret::new(format!("CA key {number}")),
        heartbeat_key: Secret::new(format!("heartbeat key {number}")),
        envelope: String::new(),
        former_sealing_key: Secret::new("former sealing key"),
        signing_key,
    };
    Command::RotateKeys { keys: Box::new(keys) }
}

fn report(node: u64, rotation: u32, certificate: &str) -> Command {
    let (certificate, wrapping_key) = (certificate.to_owned(), Some(certificate.to_owned()));
    Command::SetMemberKeys { node: NodeId(node), rotation, certificate, wrapping_key }
}

#[test]
fn certificate_changes_once_in_each_rotation() {
    let mut state = cluster();
    let mut certificate_after = |command| {
        apply(&mut state, command).unwrap();
        state.nodes[&NodeId(1)].certificate.clone()
    };
    assert_eq!(certificate_after(report(1, 0, "early")), "n1");
    certificate_after(rotate(1, None));
    assert_eq!(certificate_after(report(1, 0, "delayed")), "n1");
    assert_eq!(certificate_after(report(1, 1, "n1")), "n1");
    assert_eq!(certificate_after(report(1, 1, "new")), "new");
    assert_eq!(certificate_after(report(1, 1, "newer")), "new");
    assert_eq!(state.wrapping_keys[&NodeId(1)], "new");
    assert!(apply(&mut state, report(2, 1, "n3")).is_err(), "it is the certificate of another member");
    assert_eq!(state.rotation.unwrap().pending, [NodeId(2), NodeId(3)].into());
}

#[test]
fn next_rotation_waits_for_every_member_and_stages_only_advance() {
    let mut state = cluster();
    apply(&mut state, rotate(1, None)).unwrap();
    assert!(apply(&mut state, rotate(2, None)).unwrap_err().contains("another rotation is in progress"));
    for stage in [RotationStage::Complete, RotationStage::Switched] {
        apply(&mut state, Command::AdvanceRotation { number: 1, stage }).unwrap();
    }
    let progress = state.shared_keys().unwrap().progress;
    assert_eq!((progress.stage, progress.former_heartbeat_key), (RotationStage::Complete, None));
    apply(&mut state, report(1, 1, "a")).unwrap();
    apply(&mut state, report(2, 1, "b")).unwrap();
    assert!(apply(&mut state, rotate(2, None)).unwrap_err().contains("has not reached n3"));
    apply(&mut state, Command::Evict { node: "n3".parse().unwrap() }).unwrap();
    assert!(apply(&mut state, rotate(1, None)).unwrap_err().contains("changed in the meantime"));
    apply(&mut state, rotate(2, None)).unwrap();
    let backup =
        serde_json::to_string(&Backup::of_state(&state, Timestamp::default(), String::new())).unwrap();
    assert!(!backup.contains(" key"), "{backup}");
}

#[test]
fn signing_key_is_replaced_only_together_with_all_its_signatures() {
    let mut state = cluster();
    let signer = json!({"public_key": "old", "private_key": "seed", "added": AT, "by": ""});
    let signatures = json!([{"signer": "cluster", "signature": "s1"}, {"signer": "ops", "signature": "s2"}]);
    state.signers.insert("cluster".to_owned(), from_value(signer).unwrap());
    state.baselines.push(from_value(json!({"text": "", "signatures": signatures})).unwrap());
    let key = |replaced: &str| NewSigningKey {
        signer: "cluster".to_owned(),
        public_key: "new".to_owned(),
        private_key: Secret::new("new seed"),
        signatures: [(replaced.to_owned(), "s3".to_owned())].into(),
    };
    for incomplete in [None, Some(key("s0"))] {
        assert!(apply(&mut state, rotate(1, incomplete)).is_err());
        assert!(state.rotation.is_none());
    }
    apply(&mut state, rotate(1, Some(key("s1")))).unwrap();
    assert!(state.baselines[0].signatures.iter().map(|it| &it.signature).eq(["s3", "s2"]));
    assert_eq!(state.signers["cluster"].public_key, "new");
}
