//! One block of a shared disk that several nodes update atomically with the SCSI command COMPARE AND WRITE.

use crate::block_device::{Extent, disk_extent};
use crate::kernel::{self, Answer, Status};
use crate::protocol::Sense;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Operation codes of READ (16), COMPARE AND WRITE and SYNCHRONIZE CACHE (16), from SBC-3. In all three, byte 13 of the
/// CDB is the low byte of the block count, so [`build_cdb`] serves all of them.
const READ: u8 = 0x88;
const COMPARE_AND_WRITE: u8 = 0x89;
const SYNCHRONIZE_CACHE: u8 = 0x91;

/// Maximum number of attempts per command. Each attempt may be rejected with a pending unit attention.
const TRIES: usize = 5;

/// Size of the region at the start of the device that must be empty before the block is first used.
const LOOKED_AT: u64 = 1 << 20;

const CHECK_DISK: &str = "check the disk and its paths with `dmesg`";

/// A block could not be read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct BlockError {
    /// The reason. After a failed write, the block may nevertheless have been changed.
    pub problem: String,
    /// The suggested remedy.
    pub remedy: &'static str,
}

/// A block of a shared disk.
#[derive(Debug)]
pub struct SharedBlock {
    disk: File,
    device: PathBuf,
    number: u64,
    extent: Extent,
}

impl SharedBlock {
    /// Opens block `index` of a disk or partition. Sends no command.
    ///
    /// # Errors
    /// [`BlockError`] if `device` is not a usable block device, or is smaller than 1 MiB.
    pub fn open(device: &Path, index: u64) -> Result<Self, BlockError> {
        let failed =
            |problem| BlockError { problem, remedy: "specify a disk or partition that both nodes can access" };
        let (disk, extent) = disk_extent(device).map_err(failed)?;
        if extent.bytes < LOOKED_AT {
            return Err(failed("the device is smaller than 1 MiB".to_owned()));
        }
        let disk = File::open(disk).map_err(|error| failed(error.to_string()))?;
        Ok(Self { disk, device: device.to_owned(), number: extent.first_block + index, extent })
    }

    /// The block size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.extent.block_bytes
    }

    /// Whether the device is one of several partitions of its disk.
    #[must_use]
    pub fn has_sibling_partitions(&self) -> bool {
        self.extent.has_siblings
    }

    /// Reads the block from the disk, bypassing the page cache, so that writes of other nodes are visible.
    ///
    /// # Errors
    /// [`BlockError`] if the command fails or returns less than one block.
    pub fn read(&self) -> Result<Vec<u8>, BlockError> {
        let command = command(READ, self.number);
        let response = self.answer(|| kernel::read_with(&self.disk, &command, self.bytes()))?;
        match response.status {
            Status::GOOD if response.data.len() == self.bytes() => Ok(response.data),
            _ => Err(refused("READ (16)", &response)),
        }
    }

    /// Writes `new` if the block still contains `old`. Both must be one block long. Returns whether the block was
    /// written; if so, the write is durable across a power failure.
    ///
    /// # Errors
    /// [`BlockError`] if a command fails. The block may nevertheless have been written.
    pub fn replace(&self, old: &[u8], new: &[u8]) -> Result<bool, BlockError> {
        let command = command(COMPARE_AND_WRITE, self.number);
        let both = [old, new].concat();
        let response = self.answer(|| kernel::write_with(&self.disk, &command, both.clone()))?;
        match (response.status, Sense::parse(&response.sense)) {
            (Status::GOOD, _) => self.synchronize().map(|()| true),
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::MISCOMPARE => Ok(false),
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => {
                Err(BlockError {
                    problem:
                        "the disk does not support the SCSI command COMPARE AND WRITE, which prevents two nodes from \
                         overwriting each other's votes"
                            .to_owned(),
                    remedy: "use a file share witness or a cloud witness",
                })
            }
            _ => Err(refused("COMPARE AND WRITE", &response)),
        }
    }

    /// Flushes the block from the disk's write cache to the medium.
    fn synchronize(&self) -> Result<(), BlockError> {
        let command = command(SYNCHRONIZE_CACHE, self.number);
        let response = self.answer(|| kernel::read_with(&self.disk, &command, 0))?;
        match (response.status, Sense::parse(&response.sense)) {
            (Status::GOOD, _) => Ok(()),
            // A disk without a write cache need not support the command.
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => Ok(()),
            _ => Err(refused("SYNCHRONIZE CACHE (16)", &response)),
        }
    }

    /// Whether the first MiB of the device is all zeros, except for blocks 0 and 1, which this crate's callers use.
    ///
    /// # Errors
    /// [`BlockError`] if the device cannot be read.
    pub fn is_in_an_empty_place(&self) -> Result<bool, BlockError> {
        let mut bytes = vec![0; usize::try_from(LOOKED_AT).unwrap_or(usize::MAX)];
        let read = File::open(&self.device).and_then(|device| device.read_exact_at(&mut bytes, 0));
        read.map_err(|error| BlockError { problem: error.to_string(), remedy: "check the disk with `dmesg`" })?;
        Ok(bytes[self.bytes() * 2..].iter().all(|byte| *byte == 0))
    }

    /// Sends a command, and repeats it while the disk reports a unit attention.
    fn answer(&self, send: impl Fn() -> std::io::Result<Answer>) -> Result<Answer, BlockError> {
        let send = || send().map_err(|error| unsent(&error));
        let mut response = send()?;
        for _ in 1..TRIES {
            let sense = Sense::parse(&response.sense);
            if response.status != Status::CHECK_CONDITION
                || sense.is_none_or(|sense| sense.key != Sense::UNIT_ATTENTION)
            {
                break;
            }
            response = send()?;
        }
        Ok(response)
    }
}

/// Builds a 16-byte command descriptor block (CDB) that addresses one block.
fn command(code: u8, block: u64) -> [u8; 16] {
    let mut command = [0; 16];
    // Byte 13 is the low byte of the block count.
    (command[0], command[13]) = (code, 1);
    command[2..10].copy_from_slice(&block.to_be_bytes());
    command
}

/// The error for a command that got no response from the disk. The command may nevertheless have been executed.
fn unsent(error: &std::io::Error) -> BlockError {
    if kernel::is_unsupported(error) {
        return BlockError {
            problem: format!("the device driver does not support SCSI commands: {error}"),
            remedy: "use a SCSI disk, a file share witness or a cloud witness",
        };
    }
    BlockError { problem: format!("a SCSI command failed: {error}"), remedy: CHECK_DISK }
}

fn refused(command: &str, response: &Answer) -> BlockError {
    if response.status == Status::RESERVATION_CONFLICT {
        return BlockError {
            problem: format!("{command} failed: another host has reserved the disk"),
            remedy: "use a dedicated disk for the disk witness",
        };
    }
    let sense = Sense::parse(&response.sense);
    let sense =
        sense.map(|sense| format!(", sense key {:#x}, code {:02x?}", sense.key, sense.code)).unwrap_or_default();
    let problem = format!("{command} failed: status {:#x}{sense}", response.status.0);
    BlockError { problem, remedy: CHECK_DISK }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_name_one_block_in_the_places_of_the_standard() {
        assert_eq!(command(COMPARE_AND_WRITE, 0x0102), [0x89, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 1, 0, 0]);
    }

    #[test]
    fn what_is_no_disk_is_refused() {
        let error = SharedBlock::open(Path::new("/dev/null"), 0).unwrap_err();
        assert!(error.problem.contains("not a block device"), "{error}");
    }
}
