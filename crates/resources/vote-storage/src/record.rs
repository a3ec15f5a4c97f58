//! The encoding of a record: a header, a random writer tag, a checksum, and the record itself.
//!
//! The tag makes every encoded record unique. A writer whose response was lost can therefore recognise its own write,
//! and an object store that derives versions from content hashes never assigns the same version to two writes.

use rustix::rand::{GetRandomFlags, getrandom};

/// The maximum size of a record, in bytes.
pub const RECORD_BYTES_MAX: usize = 4096;

/// The maximum size of an encoded record, in bytes.
pub(crate) const STORED_BYTES_MAX: usize = RECORD_BYTES_MAX + OVERHEAD;

/// The name and version of the format. A new format version requires a new header.
const HEADER: &[u8; 17] = b"steadfast vote 1\n";
const WRITER_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 32;
const OVERHEAD: usize = HEADER.len() + WRITER_BYTES + CHECKSUM_BYTES;

/// Random bytes, generated for each update.
pub(crate) type WriterTag = [u8; WRITER_BYTES];

/// Generates a tag from the kernel's random number generator.
pub(crate) fn random_tag() -> std::io::Result<WriterTag> {
    let mut tag = WriterTag::default();
    // `getrandom` always fills requests of up to 256 bytes completely.
    getrandom(&mut tag, GetRandomFlags::empty())?;
    Ok(tag)
}

/// Formats a tag in hexadecimal, for file and object names.
pub(crate) fn hex(tag: &WriterTag) -> String {
    tag.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Encodes a record for storage.
pub(crate) fn encode(tag: &WriterTag, record: &[u8]) -> Vec<u8> {
    let checksum = checksum(tag, record);
    [HEADER.as_slice(), tag, checksum.as_bytes(), record].concat()
}

/// Decodes a stored record into its tag and content.
pub(crate) fn decode(stored: &[u8]) -> Result<(WriterTag, Vec<u8>), &'static str> {
    let Some(rest) = stored.strip_prefix(HEADER) else {
        return Err("it is empty, or was written by another program or version");
    };
    let parts = rest.split_first_chunk::<WRITER_BYTES>();
    let parts = parts.and_then(|(tag, rest)| Some((tag, rest.split_first_chunk::<CHECKSUM_BYTES>()?)));
    let Some((tag, (stored_checksum, record))) = parts else { return Err("it is truncated") };
    if record.len() > RECORD_BYTES_MAX {
        return Err("it is too long");
    }
    if checksum(tag, record) != *stored_checksum {
        return Err("its checksum does not match");
    }
    Ok((*tag, record.to_vec()))
}

fn checksum(tag: &WriterTag, record: &[u8]) -> blake3::Hash {
    blake3::Hasher::new().update(tag).update(record).finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_any_length_round_trip() {
        for length in [0, 1, 100, RECORD_BYTES_MAX] {
            let (tag, record) = (random_tag().unwrap(), vec![7; length]);
            let stored = encode(&tag, &record);
            assert!(stored.len() <= STORED_BYTES_MAX);
            assert_eq!(decode(&stored), Ok((tag, record)));
        }
    }

    #[test]
    fn truncated_or_corrupted_record_is_rejected() {
        let stored = encode(&random_tag().unwrap(), b"term 7");
        for length in 0..stored.len() {
            assert!(decode(&stored[..length]).is_err(), "{length} bytes of {}", stored.len());
        }
        for at in 0..stored.len() {
            let mut changed = stored.clone();
            changed[at] ^= 1;
            assert!(decode(&changed).is_err(), "byte {at}");
        }
        assert!(decode(&encode(&[0; 16], &[0; RECORD_BYTES_MAX + 1])).is_err());
    }
}
