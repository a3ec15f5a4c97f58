//! Stores the identity of a resource's process in a file, so that a later monitor can adopt the process.
//!
//! A PID alone is not enough, because PIDs are reused. With the start time and the boot ID, it is unique.

use process::ProcessIdentity;
use std::fs;
use std::io;
use std::path::PathBuf;

/// The file that contains a process identity.
#[derive(Debug, Clone)]
pub(super) struct IdentityFile(PathBuf);

impl IdentityFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    /// Reads the identity. Returns `None` if the file is missing, incomplete or from an earlier boot.
    pub(super) fn read(&self) -> io::Result<Option<ProcessIdentity>> {
        let Some(text) = optional_fs::read_text(&self.0)? else { return Ok(None) };
        Ok(parse_identity(&text, &boot_id()?))
    }

    /// Writes the identity atomically.
    pub(super) fn write(&self, identity: ProcessIdentity) -> io::Result<()> {
        if let Some(dir) = self.0.parent() {
            fs::create_dir_all(dir)?;
        }
        let boot = boot_id()?;
        file_store::write_unsynced(&self.0, format!("{} {} {boot}\n", identity.pid, identity.start_ticks))
    }

    /// Removes the file, if it exists.
    pub(super) fn remove(&self) -> io::Result<()> {
        optional_fs::ignore_missing(fs::remove_file(&self.0))
    }
}

fn parse_identity(text: &str, boot_id: &str) -> Option<ProcessIdentity> {
    let mut words = text.split_whitespace();
    let (pid, started) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    (words.next() == Some(boot_id)).then_some(ProcessIdentity { pid, start_ticks: started })
}

fn boot_id() -> io::Result<String> {
    Ok(optional_fs::read_text("/proc/sys/kernel/random/boot_id")?.unwrap_or_default().trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_round_trips_and_corrupt_or_stale_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("process/g+a");
        let file = IdentityFile::new(path.clone());
        assert!(file.read().unwrap().is_none());
        file.remove().unwrap();
        let identity = ProcessIdentity { pid: 7, start_ticks: 9 };
        file.write(identity).unwrap();
        assert_eq!(file.read().unwrap(), Some(identity));
        for broken in ["", "7", "7 9", "7 9 another-boot", "x 9", "\u{0}"] {
            fs::write(&path, broken).unwrap();
            assert!(file.read().unwrap().is_none(), "{broken:?}");
        }
        file.remove().unwrap();
        assert!(!path.exists());
    }
}
