//! Hashes the content of a file with BLAKE3.

use crate::fingerprint::FileFingerprint;
use model::ContentHash;
use rustix::fs::{Mode, OFlags, fstat, open};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Read buffer size: large enough to amortize per-read overhead, small enough to fit in the L2 cache.
const CHUNK_SIZE: usize = 128 << 10;

/// An error in hashing a file.
#[derive(Debug, thiserror::Error)]
pub enum HashError {
    /// The file does not exist.
    #[error("the file does not exist")]
    Missing,
    /// The file cannot be read.
    #[error("{0}")]
    Unreadable(io::Error),
    /// The path is not a regular file, but for example a device, pipe or directory.
    #[error("not a regular file")]
    NotRegularFile,
    /// The file was modified during the read, so the data may not be a consistent snapshot.
    #[error("the file changed while it was being read")]
    Changing,
}

/// Hashes a file and returns the hash with the file's fingerprint. Does not follow a symbolic link or block on a pipe.
///
/// # Errors
/// The file is missing, unreadable, not a regular file, or modified during the read.
pub fn hash_file(path: &Path) -> Result<(ContentHash, FileFingerprint), HashError> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
    // Avoid updating the access time, if permitted.
    let opened = open(path, flags | OFlags::NOATIME, Mode::empty()).or_else(|error| match error {
        rustix::io::Errno::PERM => open(path, flags, Mode::empty()),
        error => Err(error),
    });
    let mut file = match opened {
        Ok(fd) => File::from(fd),
        Err(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR) => return Err(HashError::Missing),
        Err(rustix::io::Errno::LOOP) => return Err(HashError::NotRegularFile),
        Err(error) => return Err(HashError::Unreadable(error.into())),
    };
    let stat = |file: &File| fstat(file).map_err(|error| HashError::Unreadable(error.into()));
    let before = stat(&file)?;
    if rustix::fs::FileType::from_raw_mode(before.st_mode) != rustix::fs::FileType::RegularFile {
        return Err(HashError::NotRegularFile);
    }
    let mut hasher = blake3::Hasher::new();
    // Most files are small, and zeroing a large buffer takes time. The extra byte leaves room to detect the end.
    let size = usize::try_from(before.st_size).unwrap_or(CHUNK_SIZE).saturating_add(1);
    let mut chunk = vec![0; size.min(CHUNK_SIZE)];
    loop {
        match file.read(&mut chunk) {
            Ok(0) => break,
            Ok(length) => drop(hasher.update(&chunk[..length])),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(HashError::Unreadable(error)),
        }
    }
    let (before, after) = (FileFingerprint::from_stat(&before), FileFingerprint::from_stat(&stat(&file)?));
    if before != after {
        return Err(HashError::Changing);
    }
    Ok((ContentHash(*hasher.finalize().as_bytes()), after))
}
