//! Seals (encrypts and authenticates) the commands and snapshots that are sent to witnesses.
//!
//! A witness stores and forwards every change, but must not be able to read it. A data node therefore seals everything
//! that it sends to a member that the database does not list as a data node, and unseals what it receives. Its own file
//! contains plaintext, in the same format as in versions without witnesses.
//!
//! The key is derived from the private key of the cluster CA, which every data node has and no witness receives. The
//! nonce is a keyed hash of the log ID and the plaintext, so no randomness is needed and different plaintexts never
//! share a nonce. The log ID is also the associated data, so a witness cannot replay an old change as a new one.

use super::machine_store::AppliedState;
use super::types::{Entry, LogId, Payload, SnapshotData, Types};
use model::NodeId;
use model::stored::{ClusterState, Command};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::entry::RaftEntry;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::{Arc, OnceLock};

/// The first protocol version that supports witnesses.
const WITNESS_PROTOCOL_MIN: u32 = 2;

/// An error that prevented sealing or unsealing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealingError {
    /// This node has not received the cluster's first entry, from which the key is derived.
    #[error("this node does not have the key for encrypted witness data yet")]
    NoKey,
    /// The ciphertext was modified, belongs to another log position, or belongs to another cluster.
    #[error("an encrypted log entry or snapshot cannot be decrypted with this cluster's key")]
    Unreadable,
}

struct Keys {
    cipher: LessSafeKey,
    nonce_key: [u8; 32],
}

/// The sealing keys, shared by all clones. They are set once and never change.
#[derive(Clone, Default)]
pub(crate) struct Sealing(Arc<OnceLock<Keys>>);

impl Sealing {
    /// Derives the keys from the private key of the cluster CA, unless they are already set. The context strings are
    /// inputs to the derivation and must never change.
    fn derive_keys(&self, ca_key: &str) {
        self.0.get_or_init(|| {
            let derive = |purpose| blake3::derive_key(purpose, ca_key.as_bytes());
            let cipher = derive("steadfast: changes and states in the files of witnesses");
            let cipher =
                UnboundKey::new(&CHACHA20_POLY1305, &cipher).expect("the key length matches the cipher");
            Keys {
                cipher: LessSafeKey::new(cipher),
                nonce_key: derive("steadfast: nonces of what is sealed"),
            }
        });
    }

    /// Derives the keys if `entry` is the command that forms the cluster.
    pub(crate) fn derive_keys_from_entry(&self, entry: &Entry) {
        if let Payload::Normal(proposal) = &entry.payload
            && let Command::Form { cluster, .. } | Command::Restore { cluster, .. } = &proposal.command
        {
            self.derive_keys(cluster.ca_key.expose_secret());
        }
    }

    /// Derives the keys if `state` contains the key of the cluster CA.
    pub(crate) fn derive_keys_from_state(&self, state: &ClusterState) {
        if let Some(cluster) = &state.cluster {
            self.derive_keys(cluster.ca_key.expose_secret());
        }
    }

    fn keys(&self) -> Result<&Keys, SealingError> {
        self.0.get().ok_or(SealingError::NoKey)
    }

    /// Seals the commands in `entries`. Blank and membership entries remain in plaintext.
    pub(crate) fn seal_entries(&self, entries: &mut [Entry]) -> Result<(), SealingError> {
        let keys = self.keys()?;
        for (log_id, command) in iter_commands(entries) {
            if !matches!(command, Command::Sealed { .. }) {
                *command = Command::Sealed { contents: keys.seal(Some(log_id), command) };
            }
        }
        Ok(())
    }

    /// Unseals the commands in `entries`.
    pub(crate) fn unseal_entries(&self, entries: &mut [Entry]) -> Result<(), SealingError> {
        for (log_id, command) in iter_commands(entries) {
            if let Command::Sealed { contents } = command {
                *command = self.keys()?.unseal(Some(log_id), contents)?;
            }
        }
        Ok(())
    }

    /// Seals a state whose last applied entry is `last`. A state that is already sealed is returned unchanged.
    pub(crate) fn seal_state(
        &self,
        last: Option<LogId>,
        state: &SnapshotData,
    ) -> Result<SnapshotData, SealingError> {
        if state.sealed.is_some() {
            return Ok(Arc::clone(state));
        }
        let sealed = Some(self.keys()?.seal(last, state.as_ref()).into());
        Ok(Arc::new(ClusterState { sealed, ..ClusterState::default() }))
    }

    /// Unseals a state whose last applied entry is `last`. A state that is not sealed is returned unchanged.
    pub(crate) fn unseal_state(
        &self,
        last: Option<LogId>,
        state: SnapshotData,
    ) -> Result<SnapshotData, SealingError> {
        match &state.sealed {
            Some(sealed) => Ok(Arc::new(self.keys()?.unseal(last, sealed)?)),
            None => Ok(state),
        }
    }
}

/// Iterates over the commands in `entries`, with their log IDs.
fn iter_commands(entries: &mut [Entry]) -> impl Iterator<Item = (LogId, &mut Command)> {
    entries.iter_mut().filter_map(|entry| {
        let log_id = entry.log_id();
        let Payload::Normal(proposal) = &mut entry.payload else { return None };
        Some((log_id, &mut proposal.command))
    })
}

impl Keys {
    fn seal<T: Serialize>(&self, log_id: Option<LogId>, value: &T) -> String {
        let mut bytes = serde_json::to_vec(value).expect("stored types serialize to JSON");
        let log_id = associated_data(log_id);
        let mut hash = blake3::Hasher::new_keyed(&self.nonce_key);
        let mut nonce = [0; ring::aead::NONCE_LEN];
        hash.update(&log_id).update(&bytes).finalize_xof().fill(&mut nonce);
        self.cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(log_id), &mut bytes)
            .expect("a command or snapshot is smaller than 256 GiB");
        let mut sealed = nonce.to_vec();
        sealed.append(&mut bytes);
        base64::Engine::encode(&base64::engine::general_purpose::STANDARD, sealed)
    }

    fn unseal<T: DeserializeOwned>(&self, log_id: Option<LogId>, sealed: &str) -> Result<T, SealingError> {
        let unreadable = SealingError::Unreadable;
        let sealed = base64::Engine::decode(&base64::engine::general_purpose::STANDARD, sealed)
            .map_err(|_| unreadable)?;
        let (nonce, text) = sealed.split_at_checked(ring::aead::NONCE_LEN).ok_or(unreadable)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| unreadable)?;
        let mut text = text.to_vec();
        let opened = self.cipher.open_in_place(nonce, Aad::from(associated_data(log_id)), &mut text);
        serde_json::from_slice(opened.map_err(|_| unreadable)?).map_err(|_| unreadable)
    }
}

fn associated_data(log_id: Option<LogId>) -> [u8; 17] {
    let mut bytes = [0; 17];
    if let Some(log_id) = log_id {
        bytes[0] = 1;
        bytes[1..9].copy_from_slice(&log_id.leader_id.term.to_be_bytes());
        bytes[9..].copy_from_slice(&log_id.index.to_be_bytes());
    }
    bytes
}

/// Determines which peers receive sealed data.
pub(crate) struct SealingPolicy<R: AsyncRuntime> {
    pub(crate) sealing: Sealing,
    /// Whether this node is itself a witness, which forwards its data unchanged.
    pub(crate) is_witness: bool,
    pub(crate) states: WatchReceiverOf<Types<R>, AppliedState>,
}

impl<R: AsyncRuntime> SealingPolicy<R> {
    /// Returns whether data for `target` must be sealed. This includes an unknown target, because it may be a witness.
    pub(crate) fn must_seal_for(&self, target: NodeId) -> bool {
        let applied = self.states.borrow_watched();
        !self.is_witness
            && applied.state.supports_protocol(WITNESS_PROTOCOL_MIN)
            && !applied.state.nodes.contains_key(&target)
    }
}

impl<R: AsyncRuntime> Clone for SealingPolicy<R> {
    fn clone(&self) -> Self {
        Self { sealing: self.sealing.clone(), is_witness: self.is_witness, states: self.states.clone() }
    }
}
