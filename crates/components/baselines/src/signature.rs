//! Verifies the signatures of baselines and bundles against the enrolled signers.
//!
//! A signature is Ed25519 (RFC 8032) over a context line followed by the exact bytes of the text, so a baseline
//! signature is never valid for a bundle, or vice versa. The signers are enrolled in the cluster database. A valid
//! signature proves that the signer saw this text, not that the signer is trustworthy.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Timestamp;
use model::stored::{
    Baseline, BaselineSignature, Bundle, DocumentError, SignedBaseline, SignedBundle, SignerRecord,
};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use std::collections::{BTreeMap, BTreeSet};

/// Domain separation prefix, so that a signature over any other data is never valid for a baseline.
const BASELINE_CONTEXT: &[u8] = b"steadfast baseline, version 1\n";

/// Domain separation prefix for bundles.
const BUNDLE_CONTEXT: &[u8] = b"steadfast bundle, version 1\n";

/// The reason why a signed baseline failed verification.
#[derive(Debug, thiserror::Error)]
pub enum BaselineVerifyError {
    /// The baseline cannot be parsed.
    #[error(transparent)]
    Unreadable(#[from] DocumentError),
    /// No enrolled signer has signed the baseline.
    #[error("the baseline has no valid signature from an enrolled signer ({})", refusal_text(.0))]
    NotSigned(Vec<(String, &'static str)>),
}

/// The reason why a signed bundle failed verification.
#[derive(Debug, thiserror::Error)]
pub enum BundleVerifyError {
    /// The bundle cannot be parsed.
    #[error("the signed text is not a bundle: {0}")]
    Unreadable(#[from] DocumentError),
    /// No enrolled signer has signed the bundle.
    #[error("the bundle has no valid signature from an enrolled signer ({})", refusal_text(.0))]
    NotSigned(Vec<(String, &'static str)>),
}

fn refusal_text(refused: &[(String, &'static str)]) -> String {
    match refused {
        [] => "it is unsigned".to_owned(),
        all => {
            all.iter().map(|(signer, reason)| format!("`{signer}` {reason}")).collect::<Vec<_>>().join("; ")
        }
    }
}

/// The text is not a valid key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not an Ed25519 key: expected 32 bytes in base64")]
pub struct InvalidKeyError;

/// Verifies a signed baseline. Returns the baseline and the enrolled signers whose signatures are valid.
///
/// Fails if the baseline cannot be parsed or has no valid signature. It must then not be used.
pub fn verify(
    signed: &SignedBaseline,
    signers: &BTreeMap<String, SignerRecord>,
) -> Result<(Baseline, BTreeSet<String>), BaselineVerifyError> {
    let baseline = signed.baseline()?;
    let (mut valid, mut refused) = (BTreeSet::new(), Vec::new());
    for signature in &signed.signatures {
        match verify_signature(
            BASELINE_CONTEXT,
            signature,
            &signed.text,
            signers.get(&signature.signer),
            baseline.made,
        ) {
            Ok(()) => {
                valid.insert(signature.signer.clone());
            }
            Err(reason) => refused.push((signature.signer.chars().take(80).collect(), reason)),
        }
    }
    if valid.is_empty() { Err(BaselineVerifyError::NotSigned(refused)) } else { Ok((baseline, valid)) }
}

/// Describes each invalid signature, except those of the signer `except`. A submitted signature is meant to count, so
/// an invalid one should be reported instead of ignored.
pub fn invalid_signatures(
    signed: &SignedBaseline,
    signers: &BTreeMap<String, SignerRecord>,
    except: &str,
) -> Vec<String> {
    let Ok(baseline) = signed.baseline() else { return Vec::new() };
    let others = signed.signatures.iter().filter(|signature| signature.signer != except);
    let bad = others.filter_map(|signature| {
        let reason = verify_signature(
            BASELINE_CONTEXT,
            signature,
            &signed.text,
            signers.get(&signature.signer),
            baseline.made,
        )
        .err()?;
        Some(format!("`{}` {reason}", signature.signer.chars().take(80).collect::<String>()))
    });
    bad.collect()
}

/// Verifies a signed bundle. Returns the bundle and the enrolled signers whose signatures are valid. The text is
/// parsed only after a signature has been verified.
///
/// Key expiry is checked against `now`, not against the bundle's creation time: the bundle states that time itself,
/// and an expired key may be compromised.
///
/// Fails if the bundle has no valid signature or cannot be parsed. It must then not be used.
pub fn verify_bundle(
    signed: &SignedBundle,
    signers: &BTreeMap<String, SignerRecord>,
    now: Timestamp,
) -> Result<(Bundle, BTreeSet<String>), BundleVerifyError> {
    let (mut valid, mut refused) = (BTreeSet::new(), Vec::new());
    for signature in &signed.signatures {
        match verify_signature(BUNDLE_CONTEXT, signature, &signed.text, signers.get(&signature.signer), now) {
            Ok(()) => drop(valid.insert(signature.signer.clone())),
            Err(reason) => refused.push((signature.signer.chars().take(80).collect(), reason)),
        }
    }
    if valid.is_empty() {
        return Err(BundleVerifyError::NotSigned(refused));
    }
    Ok((signed.bundle()?, valid))
}

fn verify_signature(
    context: &[u8],
    signature: &BaselineSignature,
    text: &str,
    signer: Option<&SignerRecord>,
    made: Timestamp,
) -> Result<(), &'static str> {
    let signer = signer.ok_or("is not an enrolled signer")?;
    if signer.expires.is_some_and(|expires| made >= expires) {
        return Err("has an expired key");
    }
    let key = STANDARD.decode(&signer.public_key).map_err(|_| "has a malformed public key")?;
    let bytes = STANDARD.decode(&signature.signature).map_err(|_| "provided a malformed signature")?;
    let verified = UnparsedPublicKey::new(&ED25519, key).verify(&signed_bytes(context, text), &bytes);
    verified.map_err(|_| "signed different content or used a different key")
}

/// Signs the text of a baseline. `seed` is the 32-byte private key in base64.
pub fn sign(signer: &str, seed: &str, text: &str) -> Result<BaselineSignature, InvalidKeyError> {
    sign_with_context(BASELINE_CONTEXT, signer, seed, text)
}

/// Signs the text of a bundle. `seed` is the 32-byte private key in base64.
pub fn sign_bundle(signer: &str, seed: &str, text: &str) -> Result<BaselineSignature, InvalidKeyError> {
    sign_with_context(BUNDLE_CONTEXT, signer, seed, text)
}

fn sign_with_context(
    context: &[u8],
    signer: &str,
    seed: &str,
    text: &str,
) -> Result<BaselineSignature, InvalidKeyError> {
    let key_pair = parse_key_pair(seed)?;
    let signature = STANDARD.encode(key_pair.sign(&signed_bytes(context, text)));
    Ok(BaselineSignature { signer: signer.to_owned(), signature })
}

/// Derives the public key from a seed, in base64.
pub fn public_key(seed: &str) -> Result<String, InvalidKeyError> {
    Ok(STANDARD.encode(parse_key_pair(seed)?.public_key().as_ref()))
}

/// Checks that `text` has the format of a public key.
///
/// Returns [`InvalidKeyError`] unless `text` is 32 bytes in base64.
pub fn check_public_key(text: &str) -> Result<(), InvalidKeyError> {
    let bytes = STANDARD.decode(text).map_err(|_| InvalidKeyError)?;
    if bytes.len() == 32 { Ok(()) } else { Err(InvalidKeyError) }
}

fn parse_key_pair(seed: &str) -> Result<Ed25519KeyPair, InvalidKeyError> {
    let seed = STANDARD.decode(seed.trim()).map_err(|_| InvalidKeyError)?;
    Ed25519KeyPair::from_seed_unchecked(&seed).map_err(|_| InvalidKeyError)
}

fn signed_bytes(context: &[u8], text: &str) -> Vec<u8> {
    [context, text.as_bytes()].concat()
}

#[cfg(test)]
mod tests;
