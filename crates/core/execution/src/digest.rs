//! Short hashes that nodes store and exchange. Unlike those of `DefaultHasher`, they do not depend on the Rust version.

/// The first 64 bits of the hash.
pub fn to_short_digest(hasher: &blake3::Hasher) -> u64 {
    let mut prefix = [0; 8];
    hasher.finalize_xof().fill(&mut prefix);
    u64::from_le_bytes(prefix)
}
