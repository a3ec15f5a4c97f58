//! Checks the file system of a disk before it is mounted.
//!
//! The exit code of `e2fsck` shows whether it repaired everything. `fsck.vfat` exits with code 1 in both cases, so it
//! is run a second time.

// needs-packages-full: dosfstools

use super::online::run_system_program;
use process::Termination;
use resource_api::{Failure, Outcome};
use std::path::Path;
use std::time::Duration;

/// The FAT checker, whose exit codes differ from those of `e2fsck`.
pub(super) const FSCK_VFAT: &str = "fsck.vfat";

/// Checks the file system and makes all automatic repairs. Returns an outcome if something was repaired.
pub(super) async fn check_filesystem(
    program: &str,
    argument: &str,
    device: &Path,
    deadline: Duration,
) -> Result<Option<Outcome>, Outcome> {
    let ended = run_system_program(program, [argument.as_ref(), device.as_os_str()], deadline).await?;
    let (failure, what) = match ended.termination {
        Termination::Exited(0) => return Ok(None),
        Termination::Exited(1) if program == FSCK_VFAT && !is_clean_fat(device, deadline).await? => {
            (Failure::Corrupt, "found errors that it cannot repair automatically".to_owned())
        }
        Termination::Exited(code) if program == FSCK_VFAT && code != 1 => {
            (Failure::Generic, format!("exited with code {code}"))
        }
        Termination::Exited(1) => {
            let why = format!("`{program}` repaired {}", device.display());
            return Ok(Some(Outcome { text: why, ..Outcome::done() }.with_output(&ended.output)));
        }
        Termination::Exited(code) if code & 4 == 0 && code & 2 != 0 => {
            (Failure::Generic, "requires a reboot of this node".to_owned())
        }
        // Multi-mount protection shows that another machine uses the file system, so it is not corrupt.
        Termination::Exited(_) if ended.output.contains("MMP") => {
            (Failure::Generic, "found that another machine has it mounted".to_owned())
        }
        Termination::Exited(code) if code & 4 != 0 => {
            (Failure::Corrupt, format!("found errors that it cannot repair automatically (exit code {code})"))
        }
        // Exit code 8 is an operational error: the device is unreadable, or its superblock is invalid.
        Termination::Exited(code) if ended.output.contains("superblock") => {
            (Failure::Corrupt, format!("found no valid superblock (exit code {code})"))
        }
        Termination::Exited(code) => (Failure::Generic, format!("exited with code {code}")),
        Termination::Signalled(signal) => (Failure::Generic, format!("was killed by signal {signal}")),
        Termination::TimedOut => (Failure::TimedOut, "timed out".to_owned()),
    };
    let why = format!("the file system check of {0} {what}; run `{program} {0}` manually", device.display());
    Err(Outcome::failed(failure, why).with_output(&ended.output))
}

/// Whether a second, read-only check finds no errors.
async fn is_clean_fat(device: &Path, deadline: Duration) -> Result<bool, Outcome> {
    let ended = run_system_program(FSCK_VFAT, ["-n".as_ref(), device.as_os_str()], deadline).await?;
    Ok(ended.termination == Termination::Exited(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::{Seek as _, SeekFrom, Write as _};

    const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

    /// Creates an 8 MiB FAT image, or skips the test if dosfstools is not installed.
    fn fat_image(test: &str) -> Option<tempfile::NamedTempFile> {
        let disk = tempfile::NamedTempFile::new().unwrap();
        disk.as_file().set_len(8 << 20).unwrap();
        let Ok(made) = std::process::Command::new("/usr/sbin/mkfs.vfat").arg(disk.path()).output() else {
            lab::skip(test, "dosfstools is not installed");
            return None;
        };
        assert!(made.status.success(), "{made:?}");
        Some(disk)
    }

    fn run_check(disk: &tempfile::NamedTempFile) -> Result<Option<Outcome>, Outcome> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(check_filesystem(FSCK_VFAT, "-a", disk.path(), CHECK_TIMEOUT))
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn repaired_fat_is_distinguished_from_unrepairable() {
        let Some(mut disk) = fat_image("repaired_fat_is_distinguished_from_unrepairable") else { return };
        assert_eq!(run_check(&disk), Ok(None));
        // Write orphaned cluster chains into the first FAT, which follows four reserved sectors.
        disk.seek(SeekFrom::Start(4 * 512 + 8)).unwrap();
        disk.write_all(b"\x07\x80\x00\x09\xa0\x00").unwrap();
        let repaired = run_check(&disk).unwrap().unwrap();
        assert!(repaired.text.starts_with("`fsck.vfat` repaired "), "{repaired}");
        assert_eq!(run_check(&disk), Ok(None));
        fs::write(disk.path(), vec![0x5f; 1 << 20]).unwrap();
        let damaged = run_check(&disk).unwrap_err();
        assert!(damaged.text.contains("found errors that it cannot repair automatically"), "{damaged}");
    }

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn missing_disk_is_not_reported_as_corrupt() {
        let Some(disk) = fat_image("missing_disk_is_not_reported_as_corrupt") else { return };
        fs::remove_file(disk.path()).unwrap();
        assert!(run_check(&disk).unwrap_err().text.contains("exited with code 6"), "the image is missing");
    }
}
