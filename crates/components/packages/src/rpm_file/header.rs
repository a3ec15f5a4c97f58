//! Parses an rpm header: an index of tagged values, followed by their data. All numbers are big-endian.

use crate::archive::ArchiveError;
use std::io::{self, Read};

const MAGIC: [u8; 4] = [0x8e, 0xad, 0xe8, 0x01];

/// Length of the preamble: the magic number, four reserved bytes, the number of values, and the data length.
const PREAMBLE_LEN: usize = 16;

/// Length of an index entry: tag, type, offset and count.
const ENTRY_LEN: usize = 16;

/// Maximum number of values; rpm has the same limit.
const VALUES_MAX: u64 = 65_535;

/// Maximum data length. The largest packages, with 100,000 files, need about 20 MiB.
const BYTES_MAX: u64 = 64 << 20;

/// Maximum number of strings in one array. No package has more files.
const STRINGS_MAX: usize = 500_000;

const DAMAGED: ArchiveError = ArchiveError::NotAnRpm("a header is damaged");

#[derive(Debug)]
pub(super) struct Header {
    values: Vec<Value>,
    bytes: Vec<u8>,
}

#[derive(Debug, Clone, Copy)]
struct Value {
    tag: u32,
    kind: u32,
    offset: usize,
    count: usize,
}

/// Reads exactly `N` bytes.
pub(super) fn read_array<const N: usize>(file: &mut impl Read) -> Result<[u8; N], ArchiveError> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => ArchiveError::NotAnRpm("the file is truncated"),
        _ => ArchiveError::Unreadable(error),
    })?;
    Ok(bytes)
}

fn decode_big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Reads exactly `length` bytes. Does not preallocate, because `length` is untrusted.
fn read_exact_vec(file: &mut impl Read, length: u64) -> Result<Vec<u8>, ArchiveError> {
    let mut bytes = Vec::new();
    file.take(length).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == length {
        Ok(bytes)
    } else {
        Err(ArchiveError::NotAnRpm("the file is truncated"))
    }
}

impl Header {
    pub(super) fn read(file: &mut impl Read) -> Result<Self, ArchiveError> {
        let intro: [u8; PREAMBLE_LEN] = read_array(file)?;
        if !intro.starts_with(&MAGIC) {
            return Err(DAMAGED);
        }
        let (values, length) = (decode_big_endian(&intro[8..12]), decode_big_endian(&intro[12..16]));
        if values > VALUES_MAX || length > BYTES_MAX {
            return Err(ArchiveError::TooLarge { what: "a header", most: BYTES_MAX });
        }
        let list = read_exact_vec(file, values * ENTRY_LEN as u64)?;
        let value = |entry: &[u8; ENTRY_LEN]| Value {
            tag: decode_big_endian(&entry[..4]) as u32,
            kind: decode_big_endian(&entry[4..8]) as u32,
            offset: decode_big_endian(&entry[8..12]) as usize,
            count: decode_big_endian(&entry[12..]) as usize,
        };
        Ok(Self {
            values: list.as_chunks().0.iter().map(value).collect(),
            bytes: read_exact_vec(file, length)?,
        })
    }

    /// Returns the encoded length of the header, in bytes.
    pub(super) fn length(&self) -> usize {
        PREAMBLE_LEN + self.values.len() * ENTRY_LEN + self.bytes.len()
    }

    /// Returns the index entry for `tag` and the data from its offset onwards. Rejects duplicate tags, because rpm
    /// might use a different entry than this parser.
    fn value(&self, tag: u32) -> Result<Option<(Value, &[u8])>, ArchiveError> {
        let mut values = self.values.iter().filter(|value| value.tag == tag);
        let Some(value) = values.next() else { return Ok(None) };
        let bytes = self.bytes.get(value.offset..).filter(|_| values.next().is_none());
        bytes.map(|bytes| Some((*value, bytes))).ok_or(DAMAGED)
    }

    /// Returns the NUL-terminated strings of `tag`; empty if the tag is absent.
    pub(super) fn strings(&self, tag: u32) -> Result<Vec<&[u8]>, ArchiveError> {
        let Some((value, mut bytes)) = self.value(tag)? else { return Ok(Vec::new()) };
        // The types STRING, STRING_ARRAY and I18NSTRING.
        if !matches!(value.kind, 6 | 8 | 9) {
            return Err(DAMAGED);
        }
        if value.count > STRINGS_MAX {
            return Err(ArchiveError::TooLarge { what: "a list", most: STRINGS_MAX as u64 });
        }
        let mut texts = Vec::new();
        for _ in 0..value.count {
            let end = bytes.iter().position(|byte| *byte == 0).ok_or(DAMAGED)?;
            texts.push(&bytes[..end]);
            bytes = &bytes[end + 1..];
        }
        Ok(texts)
    }

    /// Returns the first string of `tag`.
    pub(super) fn string(&self, tag: u32) -> Result<Option<&str>, ArchiveError> {
        let texts = self.strings(tag)?;
        texts.first().map(|text| std::str::from_utf8(text).map_err(|_| DAMAGED)).transpose()
    }

    /// Returns the integers of `tag`, of any width; empty if the tag is absent.
    pub(super) fn numbers(&self, tag: u32) -> Result<Vec<u64>, ArchiveError> {
        let Some((value, bytes)) = self.value(tag)? else { return Ok(Vec::new()) };
        let width = match value.kind {
            2 => 1,
            3 => 2,
            4 => 4,
            5 => 8,
            _ => return Err(DAMAGED),
        };
        let bytes = value.count.checked_mul(width).and_then(|length| bytes.get(..length)).ok_or(DAMAGED)?;
        Ok(bytes.chunks_exact(width).map(decode_big_endian).collect())
    }
}
