//! Finds the private keys that two versions of a group's files have in common.

use crate::archive::{Archive, Content};
use model::AbsolutePath;
use std::collections::BTreeSet;

impl Archive {
    /// The files with a private key that is also in `earlier`, under any name and with any certificate.
    pub fn private_keys_also_in(&self, earlier: &Self) -> Vec<&AbsolutePath> {
        let known: BTreeSet<Vec<u8>> = earlier.key_files().flat_map(|(_, bytes)| keys_in(bytes)).collect();
        let has_known_key = |bytes| keys_in(bytes).iter().any(|key| known.contains(key));
        self.key_files().filter(|(_, bytes)| has_known_key(*bytes)).map(|(path, _)| path).collect()
    }

    fn key_files(&self) -> impl Iterator<Item = (&AbsolutePath, &[u8])> {
        self.entries.iter().filter_map(|(path, entry)| match &entry.content {
            Content::File(bytes) if file_store::may_have_private_key(path, bytes) => Some((path, &bytes[..])),
            _ => None,
        })
    }
}

/// The private keys of a PEM file, without white space. A file in another format counts as one key.
fn keys_in(bytes: &[u8]) -> Vec<Vec<u8>> {
    let key_of = |block: &str| {
        let mut parts = block.split("-----");
        let (label, body) = (parts.next()?, parts.next()?);
        label
            .contains("PRIVATE KEY")
            .then(|| body.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect())
    };
    let keys: Vec<Vec<u8>> =
        String::from_utf8_lossy(bytes).split("-----BEGIN ").skip(1).filter_map(key_of).collect();
    if keys.is_empty() { vec![bytes.to_vec()] } else { keys }
}
