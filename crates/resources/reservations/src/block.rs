//! One block of a shared disk that several nodes change, one at a time: the disk itself compares and writes.

use crate::block_device::{Extent, disk_extent};
use crate::kernel::{self, Answer, Status};
use crate::protocol::Sense;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// READ (16), COMPARE AND WRITE and SYNCHRONIZE CACHE (16), of SBC-3. Their bytes 10 to 13 are alike.
const READ: u8 = 0x88;
const COMPARE_AND_WRITE: u8 = 0x89;
const SYNCHRONIZE_CACHE: u8 = 0x91;

/// A command is repeated as often: each time, the disk may first report something that happened to it.
const TRIES: usize = 5;

/// So much behind the block has to be empty before it is used for the first time.
const LOOKED_AT: u64 = 1 << 20;

const CHECK_DISK: &str = "check the disk and its paths: dmesg";

/// A block was not read or changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct BlockError {
    /// The reason. After a change that failed, the block may have been changed all the same.
    pub problem: String,
    /// The next step.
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
    /// [`BlockError`]: it is no disk, or too small.
    pub fn open(device: &Path, index: u64) -> Result<Self, BlockError> {
        let failed =
            |problem| BlockError { problem, remedy: "name a disk or partition that both nodes reach" };
        let (disk, extent) = disk_extent(device).map_err(failed)?;
        if extent.bytes < LOOKED_AT {
            return Err(failed("it has less than 1 MiB".to_owned()));
        }
        let disk = File::open(disk).map_err(|error| failed(error.to_string()))?;
        Ok(Self { disk, device: device.to_owned(), number: extent.first_block + index, extent })
    }

    /// The length of the block.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.extent.block_bytes
    }

    /// Whether the device is one of several partitions of its disk.
    #[must_use]
    pub fn has_sibling_partitions(&self) -> bool {
        self.extent.has_siblings
    }

    /// Reads the block. What one node has written, every node reads.
    ///
    /// # Errors
    /// [`BlockError`].
    pub fn read(&self) -> Result<Vec<u8>, BlockError> {
        let command = command(READ, self.number);
        let answer = self.answer(|| kernel::read_with(&self.disk, &command, self.bytes()))?;
        match answer.status {
            Status::GOOD if answer.data.len() == self.bytes() => Ok(answer.data),
            _ => Err(refused("READ (16)", &answer)),
        }
    }

    /// Writes `new` if the block still holds `old`; both are as long as it. Returns whether it was written, and then it
    /// outlasts a power cut.
    ///
    /// # Errors
    /// [`BlockError`].
    pub fn replace(&self, old: &[u8], new: &[u8]) -> Result<bool, BlockError> {
        let command = command(COMPARE_AND_WRITE, self.number);
        let both = [old, new].concat();
        let answer = self.answer(|| kernel::write_with(&self.disk, &command, both.clone()))?;
        match (answer.status, Sense::parse(&answer.sense)) {
            (Status::GOOD, _) => self.synchronize().map(|()| true),
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::MISCOMPARE => Ok(false),
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => {
                Err(BlockError {
                    problem:
                        "the disk does not know the command COMPARE AND WRITE, without which two nodes could \
                          overwrite each other's votes"
                            .to_owned(),
                    remedy: "use a directory or an object store",
                })
            }
            _ => Err(refused("COMPARE AND WRITE", &answer)),
        }
    }

    /// Has the disk write the block from its cache to its medium.
    fn synchronize(&self) -> Result<(), BlockError> {
        let command = command(SYNCHRONIZE_CACHE, self.number);
        let answer = self.answer(|| kernel::read_with(&self.disk, &command, 0))?;
        match (answer.status, Sense::parse(&answer.sense)) {
            (Status::GOOD, _) => Ok(()),
            // A disk without a cache need not know the command.
            (Status::CHECK_CONDITION, Some(sense)) if sense.key == Sense::ILLEGAL_REQUEST => Ok(()),
            _ => Err(refused("SYNCHRONIZE CACHE (16)", &answer)),
        }
    }

    /// Whether the first MiB of the device holds nothing but blocks 0 and 1, which are this crate's users'.
    ///
    /// # Errors
    /// [`BlockError`].
    pub fn is_in_an_empty_place(&self) -> Result<bool, BlockError> {
        let mut bytes = vec![0; usize::try_from(LOOKED_AT).unwrap_or(usize::MAX)];
        let read = File::open(&self.device).and_then(|device| device.read_exact_at(&mut bytes, 0));
        read.map_err(|error| BlockError { problem: error.to_string(), remedy: "check the disk: dmesg" })?;
        Ok(bytes[self.bytes() * 2..].iter().all(|byte| *byte == 0))
    }

    fn answer(&self, send: impl Fn() -> std::io::Result<Answer>) -> Result<Answer, BlockError> {
        let send = || send().map_err(|error| unsent(&error));
        let mut answer = send()?;
        for _ in 1..TRIES {
            let sense = Sense::parse(&answer.sense);
            if answer.status != Status::CHECK_CONDITION
                || sense.is_none_or(|it| it.key != Sense::UNIT_ATTENTION)
            {
                break;
            }
            answer = send()?;
        }
        Ok(answer)
    }
}

/// A command of 16 bytes about one block.
fn command(code: u8, block: u64) -> [u8; 16] {
    let mut command = [0; 16];
    // The last of the bytes that count the blocks.
    (command[0], command[13]) = (code, 1);
    command[2..10].copy_from_slice(&block.to_be_bytes());
    command
}

/// A command has no answer from the disk. It may have been executed.
fn unsent(error: &std::io::Error) -> BlockError {
    if kernel::is_unsupported(error) {
        return BlockError {
            problem: format!("its driver takes no SCSI command: {error}"),
            remedy: "use a disk with SCSI commands, a directory or an object store",
        };
    }
    BlockError { problem: format!("a SCSI command failed: {error}"), remedy: CHECK_DISK }
}

fn refused(command: &str, answer: &Answer) -> BlockError {
    if answer.status == Status::RESERVATION_CONFLICT {
        return BlockError {
            problem: format!("{command} failed: another host has reserved the disk"),
            remedy: "use a disk that holds nothing but the vote",
        };
    }
    let sense = Sense::parse(&answer.sense);
    let sense =
        sense.map(|it| format!(", sense key {:#x}, code {:02x?}", it.key, it.code)).unwrap_or_default();
    let problem = format!("{command} failed: status {:#x}{sense}", answer.status.0);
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
        assert!(error.problem.contains("no block device"), "{error}");
    }
}
