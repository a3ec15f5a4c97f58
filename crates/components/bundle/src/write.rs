//! Writes a bundle. The output is deterministic.

use crate::hashed::hash_stream;
use crate::header::{BLOCK, MANIFEST, blob_name, header, padding};
use model::ContentHash;
use model::stored::{SignedBundle, Versioned};
use std::io::{self, Read, Write};

/// Writes a bundle. `open` returns a reader for the blob with the given hash.
///
/// # Errors
/// Reading or writing fails, or a source file was modified after the manifest was signed.
pub fn write(
    signed: &SignedBundle,
    out: &mut dyn Write,
    open: &mut dyn FnMut(&ContentHash) -> io::Result<Box<dyn Read>>,
) -> io::Result<()> {
    let bundle = signed.bundle().map_err(io::Error::other)?;
    let manifest = Versioned::encode(signed);
    out.write_all(&header(MANIFEST, manifest.len() as u64))?;
    out.write_all(&manifest)?;
    out.write_all(&vec![0; padding(manifest.len() as u64)])?;
    for (hash, size) in bundle.blobs() {
        out.write_all(&header(&blob_name(&hash), size))?;
        let mut from = open(&hash)?.take(size.saturating_add(1));
        if hash_stream(&mut from, &mut |bytes| out.write_all(bytes))? != (hash, size) {
            return Err(io::Error::other(format!(
                "the file with hash {hash} changed while the bundle was built"
            )));
        }
        out.write_all(&vec![0; padding(size)])?;
    }
    out.write_all(&[0; 2 * BLOCK])
}
