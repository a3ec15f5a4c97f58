//! Envelopes: a new sealing key, encrypted to each data node.
//!
//! A node that was down during a rotation may have to catch up from the witness alone. It then finds the new key in the
//! envelope, which neither the witness nor an evicted node can open.
//!
//! An envelope is the base64 of an ephemeral X25519 public key, followed by one ChaCha20-Poly1305 ciphertext of the
//! sealing key for each node. Each ciphertext has its own key, so the nonce is zero.

use super::{SealingKey, cipher, derive_sealing_key};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Secret;
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use x25519_dalek::{PublicKey, SharedSecret, StaticSecret};

/// The length of a sealing key and its authentication tag.
const CIPHERTEXT_LEN: usize = 32 + 16;

/// The private key with which a node opens envelopes.
#[derive(Clone)]
pub struct WrappingKey(StaticSecret);

impl WrappingKey {
    /// Derives the key from the private key of the node's certificate, so that both are replaced together.
    pub fn derive(node_key: &Secret) -> Self {
        Self(
            blake3::derive_key("steadfast: wrapping key of a node", node_key.expose_secret().as_bytes())
                .into(),
        )
    }

    /// The public key in base64.
    pub fn public_key(&self) -> String {
        STANDARD.encode(PublicKey::from(&self.0))
    }

    /// Returns the sealing key if the envelope has a ciphertext for this key.
    pub(super) fn open_envelope(&self, envelope: &str) -> Option<SealingKey> {
        let envelope = STANDARD.decode(envelope).ok()?;
        let (ephemeral, ciphertexts) = envelope.split_first_chunk::<32>()?;
        let ephemeral = PublicKey::from(*ephemeral);
        let cipher = cipher_for(&self.0.diffie_hellman(&ephemeral), &ephemeral, &PublicKey::from(&self.0))?;
        ciphertexts.as_chunks::<CIPHERTEXT_LEN>().0.iter().find_map(|ciphertext| {
            let mut text = ciphertext.to_vec();
            SealingKey::try_from(&*cipher.open_in_place(zero_nonce(), Aad::empty(), &mut text).ok()?).ok()
        })
    }
}

/// Encrypts the sealing key of `ca_key` to these public keys. `random` must not be used again. A key that is not valid is
/// skipped.
pub fn create_envelope<'a>(
    ca_key: &Secret,
    public_keys: impl IntoIterator<Item = &'a String>,
    random: [u8; 32],
) -> String {
    let secret = StaticSecret::from(random);
    let ephemeral = PublicKey::from(&secret);
    let encrypt = |public_key: &String| {
        let recipient = PublicKey::from(<[u8; 32]>::try_from(STANDARD.decode(public_key).ok()?).ok()?);
        let cipher = cipher_for(&secret.diffie_hellman(&recipient), &ephemeral, &recipient)?;
        let mut text = derive_sealing_key(ca_key).to_vec();
        cipher.seal_in_place_append_tag(zero_nonce(), Aad::empty(), &mut text).ok()?;
        Some(text)
    };
    let ciphertexts = public_keys.into_iter().filter_map(encrypt).flatten();
    STANDARD.encode(ephemeral.to_bytes().into_iter().chain(ciphertexts).collect::<Vec<u8>>())
}

/// Returns `None` for a public key of low order, with which anybody knows the shared secret.
fn cipher_for(shared: &SharedSecret, ephemeral: &PublicKey, recipient: &PublicKey) -> Option<LessSafeKey> {
    let material = [shared.to_bytes(), ephemeral.to_bytes(), recipient.to_bytes()];
    let key = blake3::derive_key("steadfast: envelope of a sealing key", material.as_flattened());
    shared.was_contributory().then(|| cipher(&key))
}

fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}
