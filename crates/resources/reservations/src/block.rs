//! One block of a shared disk that several nodes update atomically with the SCSI command COMPARE AND WRITE.
//!
//! On a multipath device, a write goes through a path that has just responded to a read. It is never repeated on another
//! path, because a miscompare could then be caused by the first attempt.

use crate::kernel::{self, ScsiResponse, Status};
use crate::path::first_response;
use crate::protocol::Sense;
use crate::unit::{Extent, PathDevice, disk_extent};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Operation codes of READ (16), COMPARE AND WRITE and SYNCHRONIZE CACHE (16), from SBC-3. In all three, byte 13 of the
/// CDB is the low byte of the block count, so [`build_cdb`] serves all of them.
const READ_16: u8 = 0x88;
const COMPARE_AND_WRITE: u8 = 0x89;
const SYNCHRONIZE_CACHE_16: u8 = 0x91;

/// Maximum number of attempts per command. Each attempt may be rejected with a pending unit attention.
const ATTEMPTS_MAX: usize = 5;

/// Size of the region at the start of the device that must be empty before the block is first used.
const EMPTY_REGION_BYTES: u64 = 1 << 20;

const CHECK_DISK_REMEDY: &str = "check the disk and its paths with `dmesg`";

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
    paths: Vec<PathDevice>,
    device: PathBuf,
    lba: u64,
    extent: Extent,
}

impl SharedBlock {
    /// Opens block `index` of a disk or partition. Sends no command.
    ///
    /// # Errors
    /// [`BlockError`] if `device` is not a usable block device, or is smaller than 1 MiB.
    pub fn open(device: &Path, index: u64) -> Result<Self, BlockError> {
        let failed = |problem| BlockError {
            problem,
            remedy: "specify a whole disk or multipath device that both nodes can access",
        };
        let (disk, extent) = disk_extent(device).map_err(failed)?;
        if extent.bytes < EMPTY_REGION_BYTES {
            return Err(failed("the device is smaller than 1 MiB".to_owned()));
        }
        Ok(Self { paths: disk.paths(), device: device.to_owned(), lba: extent.first_block + index, extent })
    }

    /// The block size in bytes.
    pub fn block_bytes(&self) -> usize {
        self.extent.block_bytes
    }

    /// Whether the device is one of several partitions of its disk.
    pub fn has_sibling_partitions(&self) -> bool {
        self.extent.has_siblings
    }

    /// Reads the block from the disk, bypassing the page cache, so that writes of other nodes are visible.
    pub fn read(&self) -> Result<Vec<u8>, BlockError> {
        self.read_from_any_path().map(|(_, block)| block)
    }

    /// Returns the block, and the path that delivered it.
    fn read_from_any_path(&self) -> Result<(&PathDevice, Vec<u8>), BlockError> {
        let (paths, command, bytes) = (self.paths.clone(), build_cdb(READ_16, self.lba), self.block_bytes());
        let read = move |index: usize| {
            let disk = open_path(&paths[index])?;
            let response = send_with_retries(|| kernel::send_read_command(&disk, &command, bytes))?;
            match response.status {
                Status::GOOD if response.data.len() == bytes => Ok(response.data),
                _ => Err(status_error("READ (16)", &response)),
            }
        };
        let ids: Vec<&Path> = self.paths.iter().map(|path| path.entry.as_path()).collect();
        let no_path = || BlockError {
            problem: "the multipath device has no working path".to_owned(),
            remedy: "check its paths with `multipath -ll`",
        };
        let (index, block) = first_response(&ids, read).ok_or_else(no_path)??;
        Ok((&self.paths[index], block))
    }

    /// Writes `new` if the block still contains `old`. Both must be one block long. Returns whether the block was
    /// written; if so, the write is durable across a power failure.
    ///
    /// # Errors
    /// [`BlockError`] if a command fails. The block may nevertheless have been written.
    pub fn compare_and_write(&self, old: &[u8], new: &[u8]) -> Result<bool, BlockError> {
        let disk = match self.paths.as_slice() {
            [only] => open_path(only)?,
            _ => open_path(self.read_from_any_path()?.0)?,
        };
        let command = build_cdb(COMPARE_AND_WRITE, self.lba);
        let both = [old, new].concat();
        let response = send_with_retries(|| kernel::send_write_command(&disk, &command, both.clone()))?;
        match (response.status, Sense::parse(&response.sense)) {
            (Status::GOOD, _) => self.synchronize_cache(&disk).map(|()| true),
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
            _ => Err(status_error("COMPARE AND WRITE", &response)),
        }
    }

    /// Flushes the block from the disk's write cache to the medium.
    fn synchronize_cache(&self, disk: &File) -> Result<(), BlockError> {
        let command = build_cdb(SYNCHRONIZE_CACHE_16, self.lba);
        let response = send_with_retries(|| kernel::send_read_command(disk, &command, 0))?;
        match (response.status, Sense::parse(&response.sense)) {
            (Status::GOOD, _) => Ok(()),
            // A disk without a write cache need not support the command.
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => Ok(()),
            _ => Err(status_error("SYNCHRONIZE CACHE (16)", &response)),
        }
    }

    /// Whether the first MiB of the device is all zeros, except for blocks 0 and 1, which this crate's callers use.
    pub fn is_device_otherwise_empty(&self) -> Result<bool, BlockError> {
        let mut bytes = vec![0; usize::try_from(EMPTY_REGION_BYTES).unwrap_or(usize::MAX)];
        let read = File::open(&self.device).and_then(|device| device.read_exact_at(&mut bytes, 0));
        read.map_err(|error| BlockError {
            problem: error.to_string(),
            remedy: "check the disk with `dmesg`",
        })?;
        Ok(bytes[self.block_bytes() * 2..].iter().all(|byte| *byte == 0))
    }
}

fn open_path(path: &PathDevice) -> Result<File, BlockError> {
    let problem = |error| format!("cannot open {}: {error}", path.device.display());
    File::open(&path.device)
        .map_err(|error| BlockError { problem: problem(error), remedy: CHECK_DISK_REMEDY })
}

/// Sends a command, and repeats it while the disk reports a unit attention.
fn send_with_retries(send: impl Fn() -> std::io::Result<ScsiResponse>) -> Result<ScsiResponse, BlockError> {
    let send = || send().map_err(|error| transport_error(&error));
    let mut response = send()?;
    for _ in 1..ATTEMPTS_MAX {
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

/// Builds a 16-byte command descriptor block (CDB) that addresses one block.
fn build_cdb(code: u8, block: u64) -> [u8; 16] {
    let mut command = [0; 16];
    // Byte 13 is the low byte of the block count.
    (command[0], command[13]) = (code, 1);
    command[2..10].copy_from_slice(&block.to_be_bytes());
    command
}

/// The error for a command that got no response from the disk. The command may nevertheless have been executed.
fn transport_error(error: &std::io::Error) -> BlockError {
    if kernel::is_unsupported(error) {
        return BlockError {
            problem: format!("the device driver does not support SCSI commands: {error}"),
            remedy: "use a SCSI disk, a file share witness or a cloud witness",
        };
    }
    BlockError { problem: format!("a SCSI command failed: {error}"), remedy: CHECK_DISK_REMEDY }
}

fn status_error(command: &str, response: &ScsiResponse) -> BlockError {
    if response.status == Status::RESERVATION_CONFLICT {
        return BlockError {
            problem: format!("{command} failed: another host has reserved the disk"),
            remedy: "use a dedicated disk for the disk witness",
        };
    }
    let sense = Sense::parse(&response.sense);
    let sense = sense
        .map(|sense| format!(", sense key {:#x}, code {:02x?}", sense.key, sense.code))
        .unwrap_or_default();
    let problem = format!("{command} failed: status {:#x}{sense}", response.status.0);
    BlockError { problem, remedy: CHECK_DISK_REMEDY }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cdb_layout_follows_standard() {
        assert_eq!(build_cdb(COMPARE_AND_WRITE, 0x0102), [0x89, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 1, 0, 0]);
    }

    #[test]
    fn non_block_device_is_rejected() {
        let error = SharedBlock::open(Path::new("/dev/null"), 0).unwrap_err();
        assert!(error.problem.contains("not a block device"), "{error}");
    }
}
