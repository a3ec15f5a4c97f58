//! Tests of the keys that can read sealed data, before and after a rotation.

use super::*;
use model::stored::{Actor, ClusterRecord, KeyRotation, NewKeys, Proposal, RotationProgress, RotationStage};
use model::{ClusterId, RequestId, Timestamp};

fn entry(command: Command) -> [Entry; 1] {
    let actor = Actor::Node("n1".parse().unwrap());
    let proposal =
        Proposal { request: RequestId(Default::default()), at: Timestamp::default(), actor, command };
    [Entry {
        log_id: LogId::new(openraft::vote::leader_id_std::CommittedLeaderId::new(1), 1),
        payload: Payload::Normal(proposal.into()),
    }]
}

fn node_key(name: &str) -> WrappingKey {
    WrappingKey::derive(&Secret::new(name))
}

fn state_before() -> ClusterState {
    let cluster = ClusterRecord {
        id: ClusterId([1; 16]),
        name: "shop".parse().unwrap(),
        formed: Timestamp::default(),
        ca_certificate: String::new(),
        ca_key: Secret::new("old"),
        heartbeat_key: Secret::new(""),
    };
    ClusterState { cluster: Some(cluster), ..ClusterState::default() }
}

fn new_keys() -> NewKeys {
    let (ca_key, recipients) = (Secret::new("new"), ["n1", "n2"].map(|name| node_key(name).public_key()));
    NewKeys {
        number: 1,
        ca_certificate: String::new(),
        envelope: create_envelope(&ca_key, &recipients, [9; 32]),
        ca_key,
        heartbeat_key: Secret::new(""),
        former_sealing_key: retained_sealing_key(&Secret::new("old")),
        signing_key: None,
    }
}

fn state_after() -> ClusterState {
    let (mut state, keys) = (state_before(), new_keys());
    state.cluster.as_mut().unwrap().ca_key = keys.ca_key;
    state.rotation = Some(KeyRotation {
        progress: RotationProgress { number: 1, stage: RotationStage::Complete, former_heartbeat_key: None },
        at: Timestamp::default(),
        by: String::new(),
        pending: [NodeId(2)].into(),
        envelope: keys.envelope,
        former_sealing_keys: vec![keys.former_sealing_key],
    });
    state
}

fn keys_of(name: &str, state: &ClusterState) -> Sealing {
    let sealing = Sealing::default();
    sealing.derive_keys_from_state(state);
    sealing.add_wrapping_key(node_key(name));
    sealing
}

fn transfer(command: &Command, applied: &ClusterState, to: &Sealing) -> Result<(), SealingError> {
    let mut entries = entry(command.clone());
    seal_entries(applied, &mut entries)?;
    assert_ne!(entries, entry(command.clone()));
    to.unseal_entries(&mut entries, Sender::Witness)?;
    assert_eq!(entries, entry(command.clone()));
    Ok(())
}

#[test]
fn node_that_missed_a_rotation_reads_the_log_but_an_evicted_node_does_not() {
    let (absent, evicted) = (keys_of("n2", &state_before()), keys_of("n3", &state_before()));
    let rotate = Command::RotateKeys { keys: Box::new(new_keys()) };
    let conditional =
        Command::IfUnchanged { revision: model::Revision(1), command: Box::new(rotate.clone()) };
    let later = Command::EndSessions {};
    for (command, applied) in
        [(rotate, state_before()), (conditional, state_before()), (later, state_after())]
    {
        assert_eq!(transfer(&command, &applied, &absent), Ok(()));
        assert_eq!(transfer(&command, &applied, &evicted), Err(SealingError::Unreadable));
    }
    let sealed = seal_state(None, &Arc::new(state_after())).unwrap();
    assert_eq!(absent.unseal_state(None, sealed.clone(), Sender::Witness), Ok(Arc::new(state_after())));
    assert_eq!(evicted.unseal_state(None, sealed, Sender::Witness), Err(SealingError::Unreadable));
}

#[test]
fn node_that_joined_after_a_rotation_reads_the_earlier_log() {
    assert_eq!(transfer(&Command::EndSessions {}, &state_before(), &keys_of("n4", &state_after())), Ok(()));
}

#[test]
fn plaintext_is_accepted_from_a_data_node_but_not_from_a_witness() {
    let sealing = keys_of("n1", &state_before());
    for (sender, expected) in [(Sender::DataNode, Ok(())), (Sender::Witness, Err(SealingError::NotSealed))] {
        assert_eq!(sealing.unseal_entries(&mut entry(Command::EndSessions {}), sender), expected);
        assert_eq!(sealing.unseal_state(None, Arc::new(state_before()), sender).map(drop), expected);
    }
}
