//! The record in the first block of a shared disk or partition, which the disk changes only if it is as it was read.
//!
//! The block begins with the length of the stored record, and ends with zeros. A device that holds anything else is left
//! alone: the record goes only into a place whose first MiB is empty. The second block is for trials.

use crate::StorageError;
use crate::turns::Turn;
use crate::worker::FileWorker;
use reservations::{BlockError, SharedBlock};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A record on a disk.
pub(crate) struct Disk {
    /// The place, for errors.
    place: String,
    path: PathBuf,
    /// The block, counted from the beginning of the device.
    index: u64,
    worker: Arc<FileWorker>,
}

impl Disk {
    pub(crate) fn new(place: String, path: &Path) -> std::io::Result<Self> {
        Ok(Self { place, path: path.to_owned(), index: 0, worker: Arc::new(FileWorker::start()?) })
    }

    /// Another record on the same disk.
    pub(crate) fn scratch(&self) -> Self {
        Self { place: self.place.clone(), path: self.path.clone(), index: 1, worker: self.worker.clone() }
    }

    /// The whole block, and the stored record in it.
    pub(crate) async fn read(&self, turn: Turn) -> Result<(Vec<u8>, Option<Vec<u8>>), StorageError> {
        self.run(turn, read_block).await
    }

    /// Replaces the block if it is still `old`. Returns the new one.
    pub(crate) async fn replace(
        &self,
        turn: Turn,
        old: Vec<u8>,
        stored: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        self.run(turn, move |shared| {
            let new = block_with(&stored, shared.bytes())?;
            Ok(shared.replace(&old, &new)?.then_some(new))
        })
        .await
    }

    /// Writes the block with the content that it already has. Returns whether the disk has other partitions.
    pub(crate) async fn probe(&self, turn: Turn) -> Result<bool, StorageError> {
        self.run(turn, |shared| {
            let (block, _) = read_block(shared)?;
            // A miscompare means that the other node has just voted. The disk has accepted the command all the same.
            shared.replace(&block, &block)?;
            Ok(shared.has_sibling_partitions())
        })
        .await
    }

    /// Empties the block of a scratch record.
    pub(crate) async fn remove(&self, turn: Turn) -> Result<(), StorageError> {
        self.run(turn, |shared| {
            let block = shared.read()?;
            shared.replace(&block, &vec![0; block.len()]).map(drop)
        })
        .await
    }

    /// Carries out a task on the disk's thread. The turn ends with the task, also if nobody waits any more.
    async fn run<T: Send + 'static>(
        &self,
        turn: Turn,
        task: impl FnOnce(&SharedBlock) -> Result<T, BlockError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (path, index) = (self.path.clone(), self.index);
        let done = self.worker.run(move || {
            let done = SharedBlock::open(&path, index).and_then(|shared| task(&shared));
            drop(turn);
            done
        });
        let (problem, remedy) = match done.await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => (error.problem, error.remedy.to_owned()),
            Err(_) => ("the thread for its disk has ended".to_owned(), "restart steadfast".to_owned()),
        };
        Err(StorageError::Failed { place: self.place.clone(), problem, remedy })
    }
}

/// The whole block and the stored record in it. A device that holds other data is an error.
fn read_block(shared: &SharedBlock) -> Result<(Vec<u8>, Option<Vec<u8>>), BlockError> {
    let block = shared.read()?;
    let stored = stored_in(&block)?;
    if stored.is_none() && !shared.is_in_an_empty_place()? {
        return Err(not_empty());
    }
    Ok((block, stored))
}

fn not_empty() -> BlockError {
    BlockError {
        problem: "the device holds something else".to_owned(),
        remedy: "use an empty disk of at least 1 MiB for the vote",
    }
}

/// The stored record in a block. `None`: the block is empty.
fn stored_in(block: &[u8]) -> Result<Option<Vec<u8>>, BlockError> {
    let Some((length, rest)) = block.split_first_chunk::<2>() else { return Err(not_empty()) };
    let length = usize::from(u16::from_be_bytes(*length));
    match rest.split_at_checked(length) {
        Some((stored, padding)) if padding.iter().all(|byte| *byte == 0) => {
            Ok((length > 0).then(|| stored.to_vec()))
        }
        _ => Err(not_empty()),
    }
}

/// A block with a stored record.
fn block_with(stored: &[u8], bytes: usize) -> Result<Vec<u8>, BlockError> {
    let length = u16::try_from(stored.len()).ok().filter(|length| usize::from(*length) + 2 <= bytes);
    let length = length.ok_or_else(|| BlockError {
        problem: format!("a record of {} bytes does not fit into a block of {bytes}", stored.len()),
        remedy: "use a directory or an object store",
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
    fn a_record_comes_out_of_its_block() {
        for stored in [&b"steadfast"[..], &[7; 510]] {
            let block = block_with(stored, 512).unwrap();
            assert_eq!((block.len(), stored_in(&block)), (512, Ok(Some(stored.to_vec()))));
        }
        assert_eq!(stored_in(&[0; 512]), Ok(None));
        assert!(block_with(&[7; 511], 512).unwrap_err().problem.contains("does not fit"));
    }

    #[test]
    fn what_a_file_system_or_a_partition_table_has_there_is_no_record() {
        let xfs = [b"XFSB".as_slice(), &[0; 508]].concat();
        let boot = [&[0; 510][..], &[0x55, 0xaa]].concat();
        for block in [xfs, boot, vec![0xff; 512]] {
            assert_eq!(stored_in(&block), Err(not_empty()));
        }
    }
}
