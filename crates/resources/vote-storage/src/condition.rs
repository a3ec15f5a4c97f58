//! Verifies on the record itself that the storage rejects a write whose condition is false.
//!
//! A correct store changes nothing. One that ignores the condition stores [`INVALIDATED_RECORD`], so that every node
//! learns of the fault with its next read, even after a restart and after the store has been repaired. The record must
//! not be trusted again, because it may already have lost a vote.

use crate::record::{encode, hex, random_tag};
use crate::storage::Backend;
use crate::{StorageError, VoteStorage};
use tokio::time::Instant;

/// The record after the storage has accepted a write whose condition was false.
pub const INVALIDATED_RECORD: &[u8] = b"invalidated: the storage ignored the condition of a write";

impl VoteStorage {
    /// Attempts to replace a version of the record that has never existed. Call it only if there is a record.
    ///
    /// A directory is not tested: the kernel rejects a link to a name that it knows without asking the file server.
    ///
    /// # Errors
    /// [`StorageError::Unsuitable`] if the write was accepted. Other errors are the same as for a read.
    pub async fn verify_condition(&self, deadline: Instant) -> Result<(), StorageError> {
        let tag = random_tag().map_err(|error| self.getrandom_error(&error))?;
        let content = encode(&tag, INVALIDATED_RECORD);
        let is_accepted = async {
            match &self.backend {
                Backend::Directory(_) => Ok(false),
                Backend::Disk(disk) => {
                    disk.replace_unknown_version(self.acquire_permit().await?, content).await
                }
                // A rejection closes its connection, and the update that follows needs an open one.
                Backend::Object(store) => {
                    let etag = format!("\"{}\"", hex(&tag));
                    Ok(store.with_new_connection().replace(Some(&etag), content).await?.is_some())
                }
            }
        };
        match self.with_deadline(deadline, is_accepted).await? {
            true => Err(self.ignored_condition_error()),
            false => Ok(()),
        }
    }

    /// The error for storage that has accepted a write whose condition was false.
    pub(crate) fn ignored_condition_error(&self) -> StorageError {
        let problem = match &self.backend {
            Backend::Directory(_) => "the file system let a new hard link replace an existing file",
            Backend::Disk(_) => "the disk overwrote a block that had changed since it was read",
            Backend::Object(_) => {
                "the store ignores If-Match or If-None-Match, so a stale update overwrote a newer record"
            }
        };
        self.unsuitable_error(problem)
    }
}
