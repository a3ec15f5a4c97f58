//! The rotation of the cluster's keys (docs/design/identity.md). All of it exists since protocol 4.

use super::{ClusterState, Command};
use crate::{NodeId, Secret, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The latest rotation of the cluster's keys. [`super::ClusterRecord`] has the new keys from its beginning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRotation {
    /// Its number and stage.
    pub progress: RotationProgress,
    /// The time when it began.
    pub at: Timestamp,
    /// The actor that began it.
    pub by: String,
    /// The members that have not recorded a new certificate. One that is down stays here after the last stage.
    pub pending: BTreeSet<NodeId>,
    /// See [`NewKeys::envelope`].
    pub envelope: String,
    /// The keys that decrypt what witnesses stored before each rotation, oldest first.
    pub former_sealing_keys: Vec<Secret>,
}

/// The position of a cluster or a member in the sequence of rotations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationProgress {
    /// Consecutive, from 1.
    pub number: u32,
    /// The stage of that rotation.
    pub stage: RotationStage,
    /// The previous heartbeat key, until the rotation is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_heartbeat_key: Option<Secret>,
}

/// The stages of a rotation, in order. Members in neighbouring stages accept each other's heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RotationStage {
    /// Members replace their certificates. They accept both heartbeat keys, and send with the previous one.
    Announced,
    /// Members accept both heartbeat keys, and send with the new one.
    Switched,
    /// The previous heartbeat key is rejected.
    Complete,
}

/// The keys that a rotation introduces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewKeys {
    /// The number of the rotation, which must be the next one.
    pub number: u32,
    /// See [`super::ClusterRecord::ca_certificate`].
    pub ca_certificate: String,
    /// See [`super::ClusterRecord::ca_key`].
    pub ca_key: Secret,
    /// See [`super::ClusterRecord::heartbeat_key`].
    pub heartbeat_key: Secret,
    /// The key that decrypts what witnesses store from now on, encrypted to each of [`ClusterState::wrapping_keys`].
    pub envelope: String,
    /// The key that decrypts what witnesses have stored until now.
    pub former_sealing_key: Secret,
    /// The successor of the cluster's baseline signing key, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing_key: Option<NewSigningKey>,
}

/// A new key of a baseline signer whose private key the cluster holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSigningKey {
    /// The name of the signer.
    pub signer: String,
    /// See [`super::SignerRecord::public_key`].
    pub public_key: String,
    /// See [`super::SignerRecord::private_key`].
    pub private_key: Secret,
    /// The replacement for each of its signatures on the stored baselines.
    pub signatures: BTreeMap<String, String>,
}

/// The keys that every member needs after a rotation, including a witness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedKeys {
    /// The number and stage of the rotation.
    pub progress: RotationProgress,
    /// See [`super::ClusterRecord::ca_certificate`].
    pub ca_certificate: String,
    /// See [`super::ClusterRecord::heartbeat_key`].
    pub heartbeat_key: Secret,
}

impl ClusterState {
    /// The number of rotations that have begun.
    pub fn rotation_number(&self) -> u32 {
        self.rotation.as_ref().map_or(0, |rotation| rotation.progress.number)
    }

    /// The keys that the members need; `None` before the first rotation.
    pub fn shared_keys(&self) -> Option<SharedKeys> {
        let (cluster, rotation) = self.cluster.as_ref().zip(self.rotation.as_ref())?;
        Some(SharedKeys {
            progress: rotation.progress.clone(),
            ca_certificate: cluster.ca_certificate.clone(),
            heartbeat_key: cluster.heartbeat_key.clone(),
        })
    }

    /// Whether the recorded certificate of a member is from before the latest rotation.
    pub fn needs_new_certificate(&self, member: NodeId) -> bool {
        self.rotation.as_ref().is_some_and(|rotation| rotation.pending.contains(&member))
    }
}

impl Command {
    /// The keys that the command introduces, if it begins a rotation.
    pub fn new_keys(&self) -> Option<&NewKeys> {
        match self {
            Self::RotateKeys { keys } => Some(keys),
            Self::IfUnchanged { command, .. } => command.new_keys(),
            _ => None,
        }
    }
}
