//! Streaming decompression of a package's archives with a size limit, and normalization of their paths.

use crate::archive::ArchiveError;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

/// The compression of an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    Gzip,
    Xz,
    Zstd,
}

/// Returns a decompressing reader. Reading more than `max_bytes` fails with an error that [`map_limit_error`] converts.
pub(crate) fn decompress<'f>(
    raw: impl Read + 'f,
    compression: Compression,
    max_bytes: u64,
) -> io::Result<LimitedReader<Box<dyn Read + 'f>>> {
    let inner: Box<dyn Read + 'f> = match compression {
        Compression::None => Box::new(raw),
        Compression::Gzip => Box::new(flate2::read::MultiGzDecoder::new(raw)),
        // Output of dpkg and rpm needs at most 65 MiB of decoder memory (level 9).
        Compression::Xz => Box::new(lzma_rust2::XzReader::new_mem_limit(raw, true, 256 << 10)),
        Compression::Zstd => {
            let decoder = ruzstd::decoding::StreamingDecoder::new(raw);
            Box::new(decoder.map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "invalid zstd stream"))?)
        }
    };
    Ok(LimitedReader { inner, remaining: max_bytes })
}

/// A reader that fails at its size limit instead of reporting end of file.
pub(crate) struct LimitedReader<R> {
    inner: R,
    remaining: u64,
}

/// The error message of [`LimitedReader`].
const LIMIT_MESSAGE: &str = "size limit exceeded";

impl<R: Read> Read for LimitedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // The xz decoder would mistake a zero-length read for the end of a block.
        if buffer.is_empty() {
            return Ok(0);
        }
        let length = self.inner.read(buffer)?;
        let left = self.remaining.checked_sub(length as u64);
        self.remaining = left.ok_or_else(|| io::Error::new(io::ErrorKind::FileTooLarge, LIMIT_MESSAGE))?;
        Ok(length)
    }
}

/// Converts a read error to an [`ArchiveError`], mapping the error of [`LimitedReader`] to `TooLarge`.
pub(crate) fn map_limit_error(error: io::Error, max_bytes: u64) -> ArchiveError {
    match error.kind() {
        io::ErrorKind::FileTooLarge => ArchiveError::TooLarge { what: "files", most: max_bytes },
        _ => ArchiveError::Unreadable(error),
    }
}

/// Returns the absolute path at which an archive entry is unpacked; `None` if the name contains `..`.
pub(crate) fn normalize_path(path: &Path) -> Option<PathBuf> {
    let mut out = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::Normal(part) => out.push(part),
            Component::CurDir | Component::RootDir => {}
            Component::ParentDir | Component::Prefix(_) => return None,
        }
    }
    Some(out)
}
