//! Seals (encrypts and authenticates) the commands and snapshots that are sent to witnesses.
//!
//! A witness stores and forwards every change, but must not be able to read it. A data node therefore seals everything
//! that it sends to a member that the database does not list as a data node, and unseals what it receives. Its own file
//! contains plaintext, in the same format as in versions without witnesses.
//!
//! The key is derived from the private key of the cluster CA, which every data node has and no witness receives. The
//! nonce is a keyed hash of the log ID and the plaintext, so no randomness is needed and different plaintexts never
//! share a nonce. The log ID is also the associated data, so a witness cannot replay an old change as a new one.
//!
//! A rotation replaces the key. The command that begins it is already sealed with the new key, because an evicted node
//! knows the previous one. Until every member has the new key, sealed data is prefixed with an [`envelope`].

mod envelope;
#[cfg(test)]
mod tests;

pub use envelope::{WrappingKey, create_envelope};

use super::machine_store::AppliedState;
use super::types::{Entry, LogId, Payload, SnapshotData, Types};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::stored::{ClusterState, Command};
use model::{NodeId, Secret};
use nonpoison::RwLock;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::entry::RaftEntry;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// Separates an envelope from the ciphertext. Neither contains it, because both are in base64.
const ENVELOPE_END: char = '.';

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
    /// A witness sent a command or a snapshot in plaintext, which no data node gives it.
    #[error("a witness sent a log entry or snapshot that is not encrypted")]
    NotSealed,
}

/// A key of the cipher.
type SealingKey = [u8; 32];

/// The context strings are inputs to the derivations and must never change.
fn derive_sealing_key(ca_key: &Secret) -> SealingKey {
    blake3::derive_key(
        "steadfast: changes and states in the files of witnesses",
        ca_key.expose_secret().as_bytes(),
    )
}

/// The key that decrypts what was sealed while the CA had `ca_key`, in the form that the database retains.
pub fn retained_sealing_key(ca_key: &Secret) -> Secret {
    Secret::new(STANDARD.encode(derive_sealing_key(ca_key)))
}

fn cipher(key: &SealingKey) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key length matches the cipher"))
}

/// The keys with which this node unseals data, shared by all clones.
#[derive(Clone, Default)]
pub(crate) struct Sealing(Arc<RwLock<Keyring>>);

#[derive(Default)]
struct Keyring {
    /// In the order in which they became known. None is removed, because a witness may still store data for it.
    sealing: Vec<SealingKey>,
    wrapping: Vec<WrappingKey>,
}

impl Sealing {
    fn add_key(&self, key: SealingKey) {
        let mut keyring = self.0.write();
        if !keyring.sealing.contains(&key) {
            keyring.sealing.push(key);
        }
    }

    pub(crate) fn add_wrapping_key(&self, key: WrappingKey) {
        self.0.write().wrapping.push(key);
    }

    /// Derives a key if `entry` forms the cluster or begins a rotation.
    pub(crate) fn derive_keys_from_entry(&self, entry: &Entry) {
        let Payload::Normal(proposal) = &entry.payload else { return };
        if let Command::Form { cluster, .. } | Command::Restore { cluster, .. } = &proposal.command {
            self.add_key(derive_sealing_key(&cluster.ca_key));
        } else if let Some(keys) = proposal.command.new_keys() {
            self.add_key(derive_sealing_key(&keys.ca_key));
        }
    }

    /// Adds the current key of `state`, and those from before its rotations.
    pub(crate) fn derive_keys_from_state(&self, state: &ClusterState) {
        let former = state.rotation.iter().flat_map(|rotation| &rotation.former_sealing_keys);
        let former = former.filter_map(|key| STANDARD.decode(key.expose_secret()).ok()?.try_into().ok());
        let current = state.cluster.as_ref().map(|cluster| derive_sealing_key(&cluster.ca_key));
        former.chain(current).for_each(|key| self.add_key(key));
    }

    /// Unseals the commands in `entries`. A witness must not be able to propose a command of its own.
    pub(crate) fn unseal_entries(&self, entries: &mut [Entry], sender: Sender) -> Result<(), SealingError> {
        for (log_id, command) in iter_commands(entries) {
            match command {
                Command::Sealed { contents } => *command = self.unseal(Some(log_id), contents)?,
                _ if sender == Sender::Witness => return Err(SealingError::NotSealed),
                _ => {}
            }
        }
        Ok(())
    }

    /// Unseals a state whose last applied entry is `last`. A data node may also send one that is not sealed.
    pub(crate) fn unseal_state(
        &self,
        last: Option<LogId>,
        state: SnapshotData,
        sender: Sender,
    ) -> Result<SnapshotData, SealingError> {
        match &state.sealed {
            Some(sealed) => Ok(Arc::new(self.unseal(last, sealed)?)),
            None if sender == Sender::Witness => Err(SealingError::NotSealed),
            None => Ok(state),
        }
    }

    fn unseal<T: DeserializeOwned>(&self, log_id: Option<LogId>, sealed: &str) -> Result<T, SealingError> {
        let (envelope, sealed) = sealed.split_once(ENVELOPE_END).unwrap_or(("", sealed));
        let sealed = STANDARD.decode(sealed).map_err(|_| SealingError::Unreadable)?;
        let (known, wrapping) = {
            let keyring = self.0.read();
            (keyring.sealing.clone(), keyring.wrapping.clone())
        };
        let failure = if known.is_empty() { SealingError::NoKey } else { SealingError::Unreadable };
        let unwrapped = wrapping.iter().filter_map(|key| key.open_envelope(envelope));
        let text = known.into_iter().rev().chain(unwrapped).find_map(|key| decrypt(&key, log_id, &sealed));
        serde_json::from_slice(&text.ok_or(failure)?).map_err(|_| SealingError::Unreadable)
    }
}

/// The kind of member from which data was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    DataNode,
    Witness,
}

/// Seals the commands in `entries` with the key of the state `applied`. Blank and membership entries remain in
/// plaintext.
pub(crate) fn seal_entries(applied: &ClusterState, entries: &mut [Entry]) -> Result<(), SealingError> {
    let current = Sealer::of_state(applied)?;
    for (log_id, command) in iter_commands(entries) {
        if !matches!(command, Command::Sealed { .. }) {
            let new =
                command.new_keys().map(|keys| Sealer { ca_key: &keys.ca_key, envelope: &keys.envelope });
            *command = Command::Sealed { contents: new.unwrap_or(current).seal(Some(log_id), &*command) };
        }
    }
    Ok(())
}

/// Seals a state whose last applied entry is `last` with its own key. A sealed state is returned unchanged.
pub(crate) fn seal_state(last: Option<LogId>, state: &SnapshotData) -> Result<SnapshotData, SealingError> {
    if state.sealed.is_some() {
        return Ok(Arc::clone(state));
    }
    let sealed = Some(Sealer::of_state(state)?.seal(last, state.as_ref()).into());
    Ok(Arc::new(ClusterState { sealed, ..ClusterState::default() }))
}

/// Iterates over the commands in `entries`, with their log IDs.
fn iter_commands(entries: &mut [Entry]) -> impl Iterator<Item = (LogId, &mut Command)> {
    entries.iter_mut().filter_map(|entry| {
        let log_id = entry.log_id();
        let Payload::Normal(proposal) = &mut entry.payload else { return None };
        Some((log_id, &mut proposal.command))
    })
}

#[derive(Clone, Copy)]
struct Sealer<'a> {
    ca_key: &'a Secret,
    /// Empty if every node has the key.
    envelope: &'a str,
}

impl<'a> Sealer<'a> {
    fn of_state(state: &'a ClusterState) -> Result<Self, SealingError> {
        let cluster = state.cluster.as_ref().ok_or(SealingError::NoKey)?;
        let rotation = state.rotation.as_ref().filter(|rotation| !rotation.pending.is_empty());
        Ok(Self { ca_key: &cluster.ca_key, envelope: rotation.map_or("", |rotation| &rotation.envelope) })
    }

    fn seal<T: Serialize>(self, log_id: Option<LogId>, value: &T) -> String {
        let mut bytes = serde_json::to_vec(value).expect("stored types serialize to JSON");
        let log_id = associated_data(log_id);
        let nonce_key =
            blake3::derive_key("steadfast: nonces of what is sealed", self.ca_key.expose_secret().as_bytes());
        let mut nonce = [0; ring::aead::NONCE_LEN];
        blake3::Hasher::new_keyed(&nonce_key).update(&log_id).update(&bytes).finalize_xof().fill(&mut nonce);
        cipher(&derive_sealing_key(self.ca_key))
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(log_id), &mut bytes)
            .expect("a command or snapshot is smaller than 256 GiB");
        let sealed = STANDARD.encode([&nonce[..], &bytes].concat());
        if self.envelope.is_empty() { sealed } else { format!("{}{ENVELOPE_END}{sealed}", self.envelope) }
    }
}

fn decrypt(key: &SealingKey, log_id: Option<LogId>, sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, text) = sealed.split_at_checked(ring::aead::NONCE_LEN)?;
    let (nonce, mut text) = (Nonce::try_assume_unique_for_key(nonce).ok()?, text.to_vec());
    let length = cipher(key).open_in_place(nonce, Aad::from(associated_data(log_id)), &mut text).ok()?.len();
    text.truncate(length);
    Some(text)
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

    pub(crate) fn kind_of(&self, sender: NodeId) -> Sender {
        let is_witness = self.applied().witnesses.contains_key(&sender) && self.must_seal_for(sender);
        if is_witness { Sender::Witness } else { Sender::DataNode }
    }

    pub(crate) fn applied(&self) -> Arc<ClusterState> {
        Arc::clone(&self.states.borrow_watched().state)
    }
}

impl<R: AsyncRuntime> Clone for SealingPolicy<R> {
    fn clone(&self) -> Self {
        Self { sealing: self.sealing.clone(), is_witness: self.is_witness, states: self.states.clone() }
    }
}
