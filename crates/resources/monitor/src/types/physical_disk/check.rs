//! Checks the file system of a disk before it is mounted.
//!
//! The exit code of `e2fsck` shows whether it repaired everything. `fsck.vfat` exits with code 1 in both cases, so it
//! is run a second time.

// needs-packages: dosfstools

use super::online::call;
use process::RunEnd;
use resource_api::{Failure, Outcome};
use std::path::Path;
use std::time::Duration;

/// The FAT checker, whose exit codes differ from those of `e2fsck`.
pub(super) const FAT: &str = "fsck.vfat";

/// Checks the file system and makes all automatic repairs. Returns an outcome if something was repaired.
pub(super) async fn check(
    program: &str,
    argument: &str,
    device: &Path,
    deadline: Duration,
) -> Result<Option<Outcome>, Outcome> {
    let ended = call(program, [argument.as_ref(), device.as_os_str()], deadline).await?;
    let (failure, what) = match ended.how {
        RunEnd::Exited(0) => return Ok(None),
        RunEnd::Exited(1) if program == FAT && !is_sound_fat(device, deadline).await? => {
            (Failure::Corrupt, "found errors that it cannot repair automatically".to_owned())
        }
        RunEnd::Exited(code) if program == FAT && code != 1 => {
            (Failure::Generic, format!("exited with code {code}"))
        }
        RunEnd::Exited(1) => {
            let why = format!("`{program}` repaired {}", device.display());
            return Ok(Some(Outcome { text: why, ..Outcome::done() }.with_output(&ended.output)));
        }
        RunEnd::Exited(code) if code & 4 == 0 && code & 2 != 0 => {
            (Failure::Generic, "requires a reboot of this node".to_owned())
        }
        // Multi-mount protection shows that another machine uses the file system, so it is not corrupt.
        RunEnd::Exited(_) if ended.output.contains("MMP") => {
            (Failure::Generic, "found that another machine has it mounted".to_owned())
        }
        RunEnd::Exited(code) if code & 4 != 0 => {
            (Failure::Corrupt, format!("found errors that it cannot repair automatically (exit code {code})"))
        }
        // Exit code 8 is an operational error: the device is unreadable, or its superblock is invalid.
        RunEnd::Exited(code) if ended.output.contains("superblock") => {
            (Failure::Corrupt, format!("found no valid superblock (exit code {code})"))
        }
        RunEnd::Exited(code) => (Failure::Generic, format!("exited with code {code}")),
        RunEnd::Signalled(signal) => (Failure::Generic, format!("was killed by signal {signal}")),
        RunEnd::TimedOut => (Failure::TimedOut, "timed out".to_owned()),
    };
    let why = format!("the file system check of {0} {what}; run `{program} {0}` manually", device.display());
    Err(Outcome::failed(failure, why).with_output(&ended.output))
}

/// Whether a second, read-only check finds no errors.
async fn is_sound_fat(device: &Path, deadline: Duration) -> Result<bool, Outcome> {
    let ended = call(FAT, ["-n".as_ref(), device.as_os_str()], deadline).await?;
    Ok(ended.how == RunEnd::Exited(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::{Seek as _, SeekFrom, Write as _};

    const PATIENCE: Duration = Duration::from_secs(20);

    /// Creates an 8 MiB FAT image, or returns `None` if dosfstools is not installed.
    fn disk() -> Option<tempfile::NamedTempFile> {
        let disk = tempfile::NamedTempFile::new().unwrap();
        disk.as_file().set_len(8 << 20).unwrap();
        let made = std::process::Command::new("/usr/sbin/mkfs.vfat").arg(disk.path()).output();
        if made.is_ok_and(|made| made.status.success()) {
            return Some(disk);
        }
        eprintln!("SKIPPED: dosfstools is not installed");
        None
    }

    fn checked(disk: &tempfile::NamedTempFile) -> Result<Option<Outcome>, Outcome> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(check(FAT, "-a", disk.path(), PATIENCE))
    }

    #[test]
    fn a_fat_that_was_repaired_is_told_from_one_that_cannot_be() {
        let Some(mut disk) = disk() else { return };
        assert_eq!(checked(&disk), Ok(None));
        // Write orphaned cluster chains into the first FAT, which follows four reserved sectors.
        disk.seek(SeekFrom::Start(4 * 512 + 8)).unwrap();
        disk.write_all(b"\x07\x80\x00\x09\xa0\x00").unwrap();
        let repaired = checked(&disk).unwrap().unwrap();
        assert!(repaired.text.starts_with("`fsck.vfat` repaired "), "{repaired}");
        assert_eq!(checked(&disk), Ok(None));
        fs::write(disk.path(), vec![0x5f; 1 << 20]).unwrap();
        let damaged = checked(&disk).unwrap_err();
        assert!(damaged.text.contains("found errors that it cannot repair automatically"), "{damaged}");
    }

    #[test]
    fn a_disk_that_cannot_be_checked_is_not_called_damaged() {
        let Some(disk) = disk() else { return };
        fs::remove_file(disk.path()).unwrap();
        assert!(checked(&disk).unwrap_err().text.contains("exited with code 6"), "the image is missing");
    }
}
