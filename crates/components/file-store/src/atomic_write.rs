//! Atomic writes of Steadfast's own private files.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Replaces a file atomically: after a power failure it has either the old or the new content. The mode is 0600.
///
/// # Errors
/// An I/O operation fails. The old file remains, unless only the final sync of the directory failed.
pub fn write_atomic(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temp = path.with_extension("new");
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&temp)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&temp, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// The suffix of the temporary files of [`write_unsynced`]. No group or resource name contains it, and apt ignores it.
pub const TEMP_SUFFIX: &str = "~";

/// Replaces a file so that a concurrent reader gets either the old or the new content, without waiting for the disk.
/// After a power failure the file may be empty. The umask determines the mode.
pub fn write_unsynced(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let mut temp = path.as_os_str().to_owned();
    temp.push(TEMP_SUFFIX);
    std::fs::write(&temp, bytes)?;
    std::fs::rename(&temp, path)
}

/// Syncs a directory, so that its entries survive a power failure.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn write_replaces_file_with_private_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("identity.json");
        write_atomic(&path, b"one").unwrap();
        write_atomic(&path, b"two").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"two");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn unsynced_write_leaves_open_file_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes.json");
        write_unsynced(&path, "one").unwrap();
        let reader = File::open(&path).unwrap();
        write_unsynced(&path, "two").unwrap();
        assert_eq!(io::read_to_string(reader).unwrap(), "one");
        assert_eq!(std::fs::read(&path).unwrap(), b"two");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
