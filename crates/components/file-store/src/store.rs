//! A content-addressed store of blobs.
//!
//! A blob's path is `AB/CDEF…`: its hexadecimal BLAKE3 hash, with the first byte as the directory. Writes are atomic
//! (temporary file, sync, rename). Reads verify the hash, so that disk corruption is detected before a file is
//! installed. A corrupt blob is removed, so that it can be fetched again.

use crate::atomic_write::sync_dir;
use model::ContentHash;
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek as _, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// File name extension of partially written blobs.
const PARTIAL_EXTENSION: &str = "part";

/// A partial file of this age was abandoned by an earlier process.
const PARTIAL_AGE_MAX: Duration = Duration::from_secs(86_400);

/// Makes the names of partial files unique, because the same blob may be stored concurrently.
static PARTIAL_COUNTER: AtomicU64 = AtomicU64::new(0);

const CHUNK_SIZE: usize = 128 << 10;

/// An error of the store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An I/O operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The received data does not match the expected hash.
    #[error("hash mismatch (expected {expected}, found {found})")]
    HashMismatch {
        expected: ContentHash,
        /// The hash of the received data.
        found: ContentHash,
    },
    /// The blob is not in the store.
    #[error("blob {0} is not in the store")]
    Absent(ContentHash),
    /// The stored blob did not match its hash, and was removed.
    #[error("blob {0} was corrupt and has been removed from the store")]
    Corrupt(ContentHash),
}

/// A content-addressed store in a directory.
#[derive(Debug, Clone)]
pub struct Store {
    dir: PathBuf,
}

impl Store {
    /// Opens the store, creating its directory if necessary. Removes partial files that are at least a day old.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        let store = Self { dir: dir.to_owned() };
        let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        made.map_err(|source| io_error(dir, source))?;
        for path in store.list_files()? {
            let is_part = path.extension().is_some_and(|extension| extension == PARTIAL_EXTENSION);
            if is_part && is_older(&path, PARTIAL_AGE_MAX) {
                // Another process may have removed it first.
                let _ = std::fs::remove_file(&path);
            }
        }
        Ok(store)
    }

    /// Returns whether a blob exists. Its integrity is checked only when it is read.
    pub fn has(&self, hash: &ContentHash) -> bool {
        self.path(hash).exists()
    }

    /// Stores the data from `from` if it matches the hash `wanted`. Returns the number of bytes stored.
    ///
    /// # Errors
    /// The hash does not match, or an I/O operation fails. No partial or mismatching blob is ever stored.
    pub fn put(&self, expected_hash: &ContentHash, from: &mut dyn Read) -> Result<u64, StoreError> {
        let path = self.path(expected_hash);
        let dir = path.parent().unwrap_or(&self.dir).to_owned();
        let is_new = !dir.exists();
        DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(|error| io_error(&dir, error))?;
        let number = PARTIAL_COUNTER.fetch_add(1, Ordering::Relaxed);
        let part = path.with_extension(format!("{}-{number}.{PARTIAL_EXTENSION}", std::process::id()));
        let done = self.write_partial(expected_hash, from, &part).and_then(|length| {
            std::fs::rename(&part, &path).map_err(|error| io_error(&path, error))?;
            sync_dir(&dir).map_err(|error| io_error(&dir, error))?;
            if is_new {
                sync_dir(&self.dir).map_err(|error| io_error(&self.dir, error))?;
            }
            Ok(length)
        });
        if done.is_err() {
            // Best effort: a partial file is never served as a blob.
            let _ = std::fs::remove_file(&part);
        }
        done
    }

    fn write_partial(
        &self,
        expected_hash: &ContentHash,
        from: &mut dyn Read,
        part: &Path,
    ) -> Result<u64, StoreError> {
        let io = |error| io_error(part, error);
        let options = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(part);
        let mut file = options.map_err(io)?;
        let (found, length) = copy_and_hash(from, &mut file).map_err(io)?;
        if found != *expected_hash {
            return Err(StoreError::HashMismatch { expected: *expected_hash, found });
        }
        file.sync_all().map_err(io)?;
        Ok(length)
    }

    /// Copies a blob to `into` and verifies its hash. Returns the number of bytes. On error, the caller must discard
    /// the data already written.
    pub fn read(&self, expected_hash: &ContentHash, into: &mut dyn Write) -> Result<u64, StoreError> {
        let path = self.path(expected_hash);
        let mut file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(StoreError::Absent(*expected_hash));
            }
            Err(error) => return Err(io_error(&path, error)),
        };
        let (found, length) = copy_and_hash(&mut file, into).map_err(|error| io_error(&path, error))?;
        if found != *expected_hash {
            std::fs::remove_file(&path).map_err(|error| io_error(&path, error))?;
            return Err(StoreError::Corrupt(*expected_hash));
        }
        Ok(length)
    }

    /// Reads at most `length` bytes of a blob without verifying it. The result is empty at the end of the blob.
    pub fn read_chunk(&self, hash: &ContentHash, offset: u64, length: usize) -> Result<Vec<u8>, StoreError> {
        let (mut file, mut chunk) = (self.open_file(hash)?, Vec::new());
        let read = file
            .seek(io::SeekFrom::Start(offset))
            .and_then(|_| file.take(length as u64).read_to_end(&mut chunk));
        read.map(|_| chunk).map_err(|error| io_error(&self.path(hash), error))
    }

    /// Opens a blob without verifying it, for sending to a receiver that verifies the hash.
    pub fn open_file(&self, expected_hash: &ContentHash) -> Result<File, StoreError> {
        let path = self.path(expected_hash);
        File::open(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => StoreError::Absent(*expected_hash),
            _ => io_error(&path, error),
        })
    }

    /// Removes the files that are not in `wanted` and are at least `age` old. Returns the number of bytes freed. The
    /// minimum age gives a writer time to reference a new blob.
    pub fn retain_only(&self, referenced: &BTreeSet<ContentHash>, age: Duration) -> Result<u64, StoreError> {
        let referenced: BTreeSet<PathBuf> = referenced.iter().map(|hash| self.path(hash)).collect();
        let mut freed = 0;
        for path in self.list_files()?.into_iter().filter(|path| !referenced.contains(path)) {
            if !is_older(&path, age) {
                continue;
            }
            freed += std::fs::metadata(&path).map(|found| found.len()).unwrap_or(0);
            std::fs::remove_file(&path).map_err(|error| io_error(&path, error))?;
        }
        Ok(freed)
    }

    /// The file that has the blob, if it exists.
    pub fn path(&self, hash: &ContentHash) -> PathBuf {
        let text = hash.to_string();
        let (dir, name) = text.split_at(2);
        self.dir.join(dir).join(name)
    }

    fn list_files(&self) -> Result<Vec<PathBuf>, StoreError> {
        let mut files = Vec::new();
        let read = |path: &Path| std::fs::read_dir(path).map_err(|error| io_error(path, error));
        for dir in read(&self.dir)? {
            let dir = dir.map_err(|error| io_error(&self.dir, error))?.path();
            if !dir.is_dir() {
                continue;
            }
            for file in read(&dir)? {
                files.push(file.map_err(|error| io_error(&dir, error))?.path());
            }
        }
        Ok(files)
    }
}

fn is_older(path: &Path, age: Duration) -> bool {
    let changed = std::fs::metadata(path).and_then(|found| found.modified()).ok();
    changed.and_then(|at| at.elapsed().ok()).is_some_and(|since| since >= age)
}

/// Copies a stream. Returns its hash and length.
fn copy_and_hash(from: &mut dyn Read, into: &mut dyn Write) -> io::Result<(ContentHash, u64)> {
    let (mut hasher, mut chunk, mut length) = (blake3::Hasher::new(), vec![0; CHUNK_SIZE], 0);
    loop {
        match from.read(&mut chunk) {
            Ok(0) => return Ok((ContentHash(*hasher.finalize().as_bytes()), length)),
            Ok(read) => {
                hasher.update(&chunk[..read]);
                into.write_all(&chunk[..read])?;
                length += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

fn io_error(path: &Path, source: io::Error) -> StoreError {
    StoreError::Io { path: path.to_owned(), source }
}

#[cfg(test)]
mod tests;
