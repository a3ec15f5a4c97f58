//! The disk witness: the record is stored in the first block of a shared disk or partition. The disk writes the block
//! only if it still has the content that was read.
//!
//! The block holds the length of the encoded record, the record, and zero padding. A device with any other content is
//! never written: the first record requires the first MiB to be empty. The second block is used for trials.

use crate::StorageError;
use crate::limiter::AccessPermit;
use crate::worker::FileWorker;
use reservations::{BlockError, SharedBlock};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A record on a disk.
pub(crate) struct Disk {
    /// The location, for error messages.
    location: String,
    path: PathBuf,
    /// The block number, counted from the start of the device.
    index: u64,
    worker: Arc<FileWorker>,
}

impl Disk {
    pub(crate) fn new(location: String, path: &Path) -> std::io::Result<Self> {
        Ok(Self { location, path: path.to_owned(), index: 0, worker: Arc::new(FileWorker::start()?) })
    }

    /// Returns the scratch record on the same disk.
    pub(crate) fn scratch(&self) -> Self {
        Self {
            location: self.location.clone(),
            path: self.path.clone(),
            index: 1,
            worker: self.worker.clone(),
        }
    }

    /// Returns the whole block and the encoded record in it.
    pub(crate) async fn read(
        &self,
        permit: AccessPermit,
    ) -> Result<(Vec<u8>, Option<Vec<u8>>), StorageError> {
        self.run(permit, read_block).await
    }

    /// Replaces the block if it still equals `old`, and returns the new block.
    pub(crate) async fn replace(
        &self,
        permit: AccessPermit,
        old: Vec<u8>,
        stored: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        self.run(permit, move |shared| {
            let new = encode_block(&stored, shared.block_bytes())?;
            Ok(shared.compare_and_write(&old, &new)?.then_some(new))
        })
        .await
    }

    /// Attempts to replace a content that the block has never had. Returns whether the disk accepted that.
    pub(crate) async fn replace_unknown_version(
        &self,
        permit: AccessPermit,
        stored: Vec<u8>,
    ) -> Result<bool, StorageError> {
        self.run(permit, move |shared| {
            // A device with other data is never written.
            read_block(shared)?;
            // `stored` has a new random tag, so the comparison must fail.
            let block = encode_block(&stored, shared.block_bytes())?;
            shared.compare_and_write(&block, &block)
        })
        .await
    }

    /// Writes the block with the content that it already has. Returns whether the disk has other partitions.
    pub(crate) async fn probe(&self, permit: AccessPermit) -> Result<bool, StorageError> {
        self.run(permit, |shared| {
            let (block, _) = read_block(shared)?;
            // A miscompare means that the other node has just voted. The disk has accepted the command all the same.
            shared.compare_and_write(&block, &block)?;
            Ok(shared.has_sibling_partitions())
        })
        .await
    }

    /// Zeroes the block.
    pub(crate) async fn remove(&self, permit: AccessPermit) -> Result<(), StorageError> {
        self.run(permit, |shared| {
            let block = shared.read()?;
            shared.compare_and_write(&block, &vec![0; block.len()]).map(drop)
        })
        .await
    }

    /// Runs a task on the worker thread. The permit is held until the task completes, even if the caller gives up.
    async fn run<T: Send + 'static>(
        &self,
        permit: AccessPermit,
        task: impl FnOnce(&SharedBlock) -> Result<T, BlockError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (path, index) = (self.path.clone(), self.index);
        let done = self.worker.run(move || {
            let done = SharedBlock::open(&path, index).and_then(|shared| task(&shared));
            drop(permit);
            done
        });
        let (problem, remedy) = match done.await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => (error.problem, error.remedy.to_owned()),
            Err(_) => ("the I/O worker thread has exited".to_owned(), "restart steadfast".to_owned()),
        };
        Err(StorageError::Failed { location: self.location.clone(), problem, remedy })
    }
}

/// Reads the whole block and the encoded record in it. Fails if the device contains other data.
fn read_block(shared: &SharedBlock) -> Result<(Vec<u8>, Option<Vec<u8>>), BlockError> {
    let block = shared.read()?;
    let stored = decode_block(&block)?;
    if stored.is_none() && !shared.is_device_otherwise_empty()? {
        return Err(not_empty_error());
    }
    Ok((block, stored))
}

fn not_empty_error() -> BlockError {
    BlockError {
        problem: "the device contains other data".to_owned(),
        remedy: "use an empty disk of at least 1 MiB for the disk witness",
    }
}

/// Extracts the encoded record from a block. Returns `None` if the block is empty.
fn decode_block(block: &[u8]) -> Result<Option<Vec<u8>>, BlockError> {
    let Some((length, rest)) = block.split_first_chunk::<2>() else { return Err(not_empty_error()) };
    let length = usize::from(u16::from_be_bytes(*length));
    match rest.split_at_checked(length) {
        Some((stored, padding)) if padding.iter().all(|byte| *byte == 0) => {
            Ok((length > 0).then(|| stored.to_vec()))
        }
        _ => Err(not_empty_error()),
    }
}

/// Builds a block of size `bytes` that contains an encoded record.
fn encode_block(stored: &[u8], bytes: usize) -> Result<Vec<u8>, BlockError> {
    let length = u16::try_from(stored.len()).ok().filter(|length| usize::from(*length) + 2 <= bytes);
    let length = length.ok_or_else(|| BlockError {
        problem: format!("a record of {} bytes does not fit in a block of {bytes} bytes", stored.len()),
        remedy: "use a file share witness or a cloud witness",
    })?;
    let mut block = length.to_be_bytes().to_vec();
    block.extend_from_slice(stored);
    block.resize(bytes, 0);
    Ok(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_round_trips_through_block() {
        for stored in [&b"steadfast"[..], &[7; 510]] {
            let block = encode_block(stored, 512).unwrap();
            assert_eq!((block.len(), decode_block(&block)), (512, Ok(Some(stored.to_vec()))));
        }
        assert_eq!(decode_block(&[0; 512]), Ok(None));
        assert!(encode_block(&[7; 511], 512).unwrap_err().problem.contains("does not fit"));
    }

    #[test]
    fn superblock_or_partition_table_is_not_a_record() {
        let xfs = [b"XFSB".as_slice(), &[0; 508]].concat();
        let boot = [&[0; 510][..], &[0x55, 0xaa]].concat();
        for block in [xfs, boot, vec![0xff; 512]] {
            assert_eq!(decode_block(&block), Err(not_empty_error()));
        }
    }
}
