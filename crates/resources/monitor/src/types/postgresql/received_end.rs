//! The end of the WAL that a standby had received when its resource stopped. PostgreSQL does not keep that position.
//!
//! The next start removes the file, so it is never older than a rewind or a promotion, and no online backup contains it.

use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} contains no WAL position; remove it to skip the check for damaged WAL", .0.display())]
pub(super) struct DamagedFile(PathBuf);

fn file_path(dir: &Path) -> PathBuf {
    dir.join("steadfast.received-end")
}

/// Does nothing if the database was removed, because a clone needs an empty directory.
pub(super) fn save_offset(dir: &Path, offset: u64) -> io::Result<()> {
    if !optional_fs::is_present(dir.join("PG_VERSION"))? {
        return Ok(());
    }
    file_store::write_atomic(&file_path(dir), format!("{offset}\n").as_bytes())
}

/// `None` if no position was saved.
pub(super) fn read_offset(dir: &Path) -> io::Result<Option<Result<u64, DamagedFile>>> {
    let path = file_path(dir);
    let saved = optional_fs::read_bytes(&path)?;
    Ok(saved.map(|bytes| String::from_utf8_lossy(&bytes).trim_end().parse().map_err(|_| DamagedFile(path))))
}

pub(super) fn remove_offset(dir: &Path) -> io::Result<()> {
    optional_fs::remove_if_present(file_path(dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn offset_is_saved_only_with_a_database() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        save_offset(dir, 7).unwrap();
        assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
        fs::write(dir.join("PG_VERSION"), "15").unwrap();
        save_offset(dir, u64::MAX).unwrap();
        assert_eq!(read_offset(dir).unwrap(), Some(Ok(u64::MAX)));
        remove_offset(dir).unwrap();
        assert_eq!(read_offset(dir).unwrap(), None);
    }

    #[test]
    fn damaged_file_is_an_error_that_names_it() {
        let dir = tempfile::tempdir().unwrap();
        for content in [&b""[..], b"\0\0", b"\xff", b"-1", b"18446744073709551616"] {
            fs::write(file_path(dir.path()), content).unwrap();
            let error = read_offset(dir.path()).unwrap().unwrap().unwrap_err().to_string();
            assert!(error.contains("steadfast.received-end contains no WAL position; remove it"), "{error}");
        }
    }
}
