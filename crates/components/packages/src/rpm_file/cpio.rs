//! Reads the payload: a cpio(5) archive in `newc` format, or in rpm's stripped format, which omits the metadata that
//! the header already has.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

/// The maximum Linux path length plus the prefix `./`.
const NAME_MAX: u64 = 4_098;

const TRAILER_NAME: &[u8] = b"TRAILER!!!";

/// The name of an archive's member.
pub(super) enum MemberName {
    Path(PathBuf),
    /// The member's index in the header's file list.
    Index(usize),
}

/// A sequential reader of archive members.
pub(super) struct Cpio<R> {
    reader: R,
    /// Unread bytes of the current member; `None` if only the header has its length.
    remaining: Option<u64>,
    /// Padding bytes after the current member.
    padding: u64,
}

fn damaged_error() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the payload is damaged")
}

/// Returns the padding after `length` bytes. Members are aligned to four bytes.
fn padding_after(length: u64) -> u64 {
    length.next_multiple_of(4) - length
}

impl<R: Read> Cpio<R> {
    pub(super) fn new(from: R) -> Self {
        Self { reader: from, remaining: Some(0), padding: 0 }
    }

    /// Returns the number of unread bytes of the current member.
    pub(super) fn remaining(&self) -> u64 {
        self.remaining.unwrap_or(0)
    }

    /// Sets the length of the current member, unless the archive has specified it.
    pub(super) fn set_length_if_unknown(&mut self, length: u64) {
        if self.remaining.is_none() {
            (self.remaining, self.padding) = (Some(length), padding_after(length));
        }
    }

    /// Skips the rest of the current member and returns the name of the next one; `None` at the end of the archive.
    pub(super) fn next_member(&mut self) -> io::Result<Option<MemberName>> {
        self.skip(self.remaining().checked_add(self.padding).ok_or_else(damaged_error)?)?;
        let magic = self.read_bytes(6)?;
        if magic == b"07070X" {
            let number = usize::try_from(self.read_hex_field()?).map_err(|_| damaged_error())?;
            self.skip(padding_after(14))?;
            (self.remaining, self.padding) = (None, 0);
            return Ok(Some(MemberName::Index(number)));
        }
        if !matches!(&magic[..], b"070701" | b"070702") {
            return Err(damaged_error());
        }
        let mut fields = [0; 13];
        for field in &mut fields {
            *field = self.read_hex_field()?;
        }
        let (length, name) = (fields[6], fields[11]);
        if name == 0 || name > NAME_MAX {
            return Err(damaged_error());
        }
        let mut path = self.read_bytes(name)?;
        self.skip(padding_after(110 + name))?;
        path.truncate(path.iter().position(|byte| *byte == 0).ok_or_else(damaged_error)?);
        (self.remaining, self.padding) = (Some(length), padding_after(length));
        Ok((path != TRAILER_NAME).then(|| MemberName::Path(PathBuf::from(OsString::from_vec(path)))))
    }

    fn skip(&mut self, length: u64) -> io::Result<()> {
        let skipped = io::copy(&mut self.reader.by_ref().take(length), &mut io::sink())?;
        if skipped == length { Ok(()) } else { Err(damaged_error()) }
    }

    fn read_bytes(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.reader.by_ref().take(length).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(damaged_error()) }
    }

    /// Reads a field of eight hexadecimal digits.
    fn read_hex_field(&mut self) -> io::Result<u64> {
        let bytes = self.read_bytes(8)?;
        let text = std::str::from_utf8(&bytes).ok().filter(|text| !text.starts_with('+'));
        text.and_then(|text| u64::from_str_radix(text, 16).ok()).ok_or_else(damaged_error)
    }
}

/// Reads the content of the current member.
impl<R: Read> Read for Cpio<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.remaining();
        let max_bytes = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        let length = self.reader.read(&mut buffer[..max_bytes])?;
        if length == 0 && max_bytes > 0 {
            return Err(damaged_error());
        }
        self.remaining = Some(left - length as u64);
        Ok(length)
    }
}
