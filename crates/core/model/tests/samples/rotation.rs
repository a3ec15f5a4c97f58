//! Samples of the rotation of the cluster's keys.

use super::Samples;
use model::stored::{
    ClusterState, Command, Identity, JoinAnswer, KeyRotation, NewKeys, NewSigningKey, Rejection,
    RotationProgress, RotationStage, SharedKeys, WitnessBriefing,
};
use model::{NodeId, Secret, Timestamp};

fn first<T: Samples>() -> T {
    T::samples().remove(0)
}

impl Samples for RotationStage {
    fn samples() -> Vec<Self> {
        vec![Self::Announced, Self::Switched, Self::Complete]
    }
}

impl Samples for RotationProgress {
    fn samples() -> Vec<Self> {
        vec![
            Self { number: 1, stage: first(), former_heartbeat_key: Some(Secret::new("former key")) },
            Self { number: 2, stage: RotationStage::Complete, former_heartbeat_key: None },
        ]
    }
}

impl Samples for KeyRotation {
    fn samples() -> Vec<Self> {
        vec![Self {
            progress: first(),
            at: Timestamp::from_unix_ms(3),
            by: "root on n1".to_owned(),
            pending: [NodeId(2)].into(),
            envelope: "envelope".to_owned(),
            former_sealing_keys: vec![Secret::new("sealing key")],
        }]
    }
}

impl Samples for NewSigningKey {
    fn samples() -> Vec<Self> {
        vec![Self {
            signer: "cluster".to_owned(),
            public_key: "public key".to_owned(),
            private_key: Secret::new("private key"),
            signatures: [("old".to_owned(), "new".to_owned())].into(),
        }]
    }
}

impl Samples for NewKeys {
    fn samples() -> Vec<Self> {
        let keys = Self {
            number: 1,
            ca_certificate: "authority".to_owned(),
            ca_key: Secret::new("CA key"),
            heartbeat_key: Secret::new("heartbeat key"),
            envelope: "envelope".to_owned(),
            former_sealing_key: Secret::new("sealing key"),
            signing_key: None,
        };
        vec![keys.clone(), Self { signing_key: Some(first()), ..keys }]
    }
}

impl Samples for SharedKeys {
    fn samples() -> Vec<Self> {
        let heartbeat_key = Secret::new("heartbeat key");
        vec![Self { progress: first(), ca_certificate: "authority".to_owned(), heartbeat_key }]
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let (certificate, wrapping_key) = ("c0ffee".to_owned(), Some("public key".to_owned()));
    vec![
        Command::RotateKeys { keys: Box::new(first()) },
        Command::AdvanceRotation { number: 1, stage: RotationStage::Switched },
        Command::SetMemberKeys { node: NodeId(1), rotation: 1, certificate, wrapping_key },
    ]
}

/// The other documents, with the fields and variants that a rotation adds.
pub(crate) fn documents() -> (ClusterState, Identity, JoinAnswer, WitnessBriefing, Rejection) {
    let wrapping_keys = [(NodeId(1), "public key".to_owned())].into();
    (
        ClusterState { rotation: Some(first()), wrapping_keys, ..ClusterState::default() },
        Identity { rotation: Some(first()), ..first() },
        JoinAnswer { rotation: Some(first()), ..first() },
        WitnessBriefing { keys: Some(first()), needs_new_certificate: true, ..first() },
        Rejection::NotRotatable { why: "a rollout is in progress".to_owned() },
    )
}
