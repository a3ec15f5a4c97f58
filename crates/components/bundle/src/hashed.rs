//! Hashes a stream while it is read.

use model::ContentHash;
use std::io::{self, Read};

const CHUNK_SIZE: usize = 128 << 10;

/// Reads `from` to the end and passes every chunk to `each`. Returns the BLAKE3 hash and the length in bytes.
pub(crate) fn hash_stream(
    from: &mut dyn Read,
    each: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<(ContentHash, u64)> {
    let (mut hasher, mut chunk, mut length) = (blake3::Hasher::new(), vec![0; CHUNK_SIZE], 0);
    loop {
        match from.read(&mut chunk) {
            Ok(0) => return Ok((ContentHash(*hasher.finalize().as_bytes()), length)),
            Ok(read) => {
                hasher.update(&chunk[..read]);
                each(&chunk[..read])?;
                length += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
