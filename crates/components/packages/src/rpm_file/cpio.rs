//! Reads the payload: a cpio(5) archive in `newc` format, or in rpm's stripped format, which omits the metadata that
//! the header already has.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

/// The maximum Linux path length plus the prefix `./`.
const NAME_MAX: u64 = 4_098;

const END: &[u8] = b"TRAILER!!!";

/// The name of an archive's member.
pub(super) enum Name {
    Path(PathBuf),
    /// The member's index in the header's file list.
    Number(usize),
}

/// A sequential reader of archive members.
pub(super) struct Cpio<R> {
    from: R,
    /// Unread bytes of the current member; `None` if only the header has its length.
    left: Option<u64>,
    /// Padding bytes after the current member.
    filled: u64,
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the payload is damaged")
}

/// Returns the padding after `length` bytes. Members are aligned to four bytes.
fn filled(length: u64) -> u64 {
    length.next_multiple_of(4) - length
}

impl<R: Read> Cpio<R> {
    pub(super) fn new(from: R) -> Self {
        Self { from, left: Some(0), filled: 0 }
    }

    /// Returns the number of unread bytes of the current member.
    pub(super) fn left(&self) -> u64 {
        self.left.unwrap_or(0)
    }

    /// Sets the length of the current member, unless the archive has specified it.
    pub(super) fn comes(&mut self, length: u64) {
        if self.left.is_none() {
            (self.left, self.filled) = (Some(length), filled(length));
        }
    }

    /// Skips the rest of the current member and returns the name of the next one; `None` at the end of the archive.
    pub(super) fn next(&mut self) -> io::Result<Option<Name>> {
        self.skip(self.left().checked_add(self.filled).ok_or_else(damaged)?)?;
        let magic = self.bytes(6)?;
        if magic == b"07070X" {
            let number = usize::try_from(self.number()?).map_err(|_| damaged())?;
            self.skip(filled(14))?;
            (self.left, self.filled) = (None, 0);
            return Ok(Some(Name::Number(number)));
        }
        if !matches!(&magic[..], b"070701" | b"070702") {
            return Err(damaged());
        }
        let mut fields = [0; 13];
        for field in &mut fields {
            *field = self.number()?;
        }
        let (length, name) = (fields[6], fields[11]);
        if name == 0 || name > NAME_MAX {
            return Err(damaged());
        }
        let mut path = self.bytes(name)?;
        self.skip(filled(110 + name))?;
        path.truncate(path.iter().position(|byte| *byte == 0).ok_or_else(damaged)?);
        (self.left, self.filled) = (Some(length), filled(length));
        Ok((path != END).then(|| Name::Path(PathBuf::from(OsString::from_vec(path)))))
    }

    fn skip(&mut self, length: u64) -> io::Result<()> {
        let skipped = io::copy(&mut self.from.by_ref().take(length), &mut io::sink())?;
        if skipped == length { Ok(()) } else { Err(damaged()) }
    }

    fn bytes(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.from.by_ref().take(length).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(damaged()) }
    }

    /// Reads a field of eight hexadecimal digits.
    fn number(&mut self) -> io::Result<u64> {
        let bytes = self.bytes(8)?;
        let text = std::str::from_utf8(&bytes).ok().filter(|text| !text.starts_with('+'));
        text.and_then(|text| u64::from_str_radix(text, 16).ok()).ok_or_else(damaged)
    }
}

/// Reads the content of the current member.
impl<R: Read> Read for Cpio<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.left();
        let max_bytes = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        let length = self.from.read(&mut buffer[..max_bytes])?;
        if length == 0 && max_bytes > 0 {
            return Err(damaged());
        }
        self.left = Some(left - length as u64);
        Ok(length)
    }
}
