//! Reads a bundle, which is untrusted input.
//!
//! Each step runs only if the previous one succeeded: the manifest is read, up to a size limit; its signatures are
//! verified; its text is parsed and validated ([`BundleReader::verified_manifest`]); the caller decides whether to
//! accept it; and only then are the blobs read, each checked against its signed hash ([`BundleReader::read_blobs`]).

use crate::check::{ManifestError, check};
use crate::hashed::hash_stream;
use crate::header::{BLOCK, MANIFEST, blob_name, describe_header, header, padding};
use crate::manifest::Manifest;
use baselines::signature::{self, BundleVerifyError};
use file_store::StoreError;
use model::stored::{Bundle, SignedBundle, SignerRecord, Versioned};
use model::{ContentHash, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

/// Maximum manifest size, in bytes: the entries of ten thousand files, escaped again as JSON, plus the signatures.
const MANIFEST_MAX: u64 = 8 << 20;

/// The reason why a bundle is rejected.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// An I/O error occurred.
    #[error("the file cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    /// The input is not in the bundle format.
    #[error("the file is not a bundle ({0})")]
    NotABundle(String),
    /// The input ends prematurely.
    #[error("the file is truncated")]
    Truncated,
    /// The signed manifest cannot be parsed, or has no valid signature from an authorized signer.
    #[error(transparent)]
    Refused(#[from] BundleVerifyError),
    /// The manifest failed validation.
    #[error("the manifest has an {0}")]
    InvalidManifest(#[from] ManifestError),
    /// An archive header does not match the signed manifest.
    #[error("expected {expected} as the next archive member, but found {found}")]
    UnexpectedMember {
        /// Description of the expected member.
        expected: String,
        /// Description of the actual member.
        found: String,
    },
    /// A blob does not match its hash, or cannot be stored.
    #[error("a blob could not be verified or stored: {0}")]
    Blob(#[from] StoreError),
}

/// A bundle of which only the manifest has been read.
pub struct BundleReader<R> {
    signed: SignedBundle,
    from: R,
}

fn fill_buffer(from: &mut impl Read, to: &mut [u8]) -> Result<(), BundleError> {
    from.read_exact(to).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => BundleError::Truncated,
        _ => BundleError::Unreadable(error),
    })
}

fn expect_zeroes(from: &mut impl Read, count: usize) -> Result<(), BundleError> {
    let mut bytes = vec![0; count];
    fill_buffer(from, &mut bytes)?;
    if bytes.iter().any(|byte| *byte != 0) {
        return Err(BundleError::NotABundle("unexpected data between archive members".to_owned()));
    }
    Ok(())
}

/// Reads the manifest without verifying it.
pub fn open<R: Read>(mut from: R) -> Result<BundleReader<R>, BundleError> {
    let not_a_bundle = |why: &str| BundleError::NotABundle(why.to_owned());
    let mut first = [0; BLOCK];
    fill_buffer(&mut from, &mut first)?;
    let size = tar::Header::from_byte_slice(&first).entry_size().unwrap_or(u64::MAX);
    if size > MANIFEST_MAX || first != header(MANIFEST, size) {
        return Err(not_a_bundle(
            "the archive does not begin with a manifest written by `steadfast bundle build`",
        ));
    }
    // Do not preallocate: the declared size is untrusted.
    let mut manifest = Vec::new();
    from.by_ref().take(size).read_to_end(&mut manifest)?;
    if manifest.len() as u64 != size {
        return Err(BundleError::Truncated);
    }
    expect_zeroes(&mut from, padding(size))?;
    let signed = Versioned::decode(&manifest)
        .map_err(|error| not_a_bundle(&format!("unreadable manifest: {error}")))?;
    Ok(BundleReader { signed, from })
}

impl<R: Read> BundleReader<R> {
    /// Returns the signed manifest as it was read, unverified.
    pub fn signed(&self) -> &SignedBundle {
        &self.signed
    }

    /// Verifies the signatures and validates the manifest. Returns it with the names of the valid signers.
    ///
    /// # Errors
    /// No signer who is authorized at `now` has signed the manifest, or the manifest is invalid.
    pub fn verified_manifest(
        &self,
        signers: &BTreeMap<String, SignerRecord>,
        now: Timestamp,
    ) -> Result<(Bundle, BTreeSet<String>), BundleError> {
        let (bundle, valid_signers) = signature::verify_bundle(&self.signed, signers, now)?;
        check(&bundle)?;
        Ok((bundle, valid_signers))
    }

    /// Validates and returns the manifest without verifying its signatures. For display only.
    pub fn unverified_manifest(&self) -> Result<Manifest, BundleError> {
        let manifest = Manifest::parse(&self.signed).map_err(BundleVerifyError::Unreadable)?;
        check(&manifest.bundle)?;
        Ok(manifest)
    }

    /// Passes each blob to `put`, which must read it to the end and fail unless it matches the given hash.
    ///
    /// # Errors
    /// The archive deviates from the manifest, or `put` fails. Blobs already stored are valid but unreferenced.
    pub fn read_blobs(
        mut self,
        bundle: &Bundle,
        put: &mut dyn FnMut(&ContentHash, &mut dyn Read) -> Result<u64, StoreError>,
    ) -> Result<(), BundleError> {
        for (hash, size) in bundle.blobs() {
            let mut found = [0; BLOCK];
            fill_buffer(&mut self.from, &mut found)?;
            let name = blob_name(&hash);
            if found != header(&name, size) {
                let (expected, found) =
                    (format!("the file `{name}` of {size} bytes"), describe_header(&found));
                return Err(BundleError::UnexpectedMember { expected, found });
            }
            let mut bytes = self.from.by_ref().take(size);
            let done = put(&hash, &mut bytes);
            if bytes.limit() != 0 && !matches!(done, Err(StoreError::Io { .. })) {
                return Err(BundleError::Truncated);
            }
            done?;
            expect_zeroes(&mut self.from, padding(size))?;
        }
        expect_zeroes(&mut self.from, 2 * BLOCK)?;
        match self.from.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(BundleError::NotABundle("unexpected data after the end of the archive".to_owned())),
        }
    }
}

/// Checks a blob against its hash and discards the data. For use with [`BundleReader::read_blobs`].
pub fn verify_blob(expected_hash: &ContentHash, from: &mut dyn Read) -> Result<u64, StoreError> {
    let read = hash_stream(from, &mut |_| Ok(()));
    let (found, length) = read.map_err(|source| StoreError::Io { path: "the bundle".into(), source })?;
    if found == *expected_hash {
        Ok(length)
    } else {
        Err(StoreError::HashMismatch { expected: *expected_hash, found })
    }
}
