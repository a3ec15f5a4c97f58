//! Records the position that this node has acknowledged to other nodes, in a file that lasts until the next reboot.
//!
//! When the cluster database is opened, it compares its position with this record to detect that it is an older copy.
//! The file is written on every change of the database, so it belongs in a memory-backed directory. It is updated in
//! place with one short write, which the termination of this process cannot interrupt.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use store::engine::PositionNote;

/// The size of the big-endian length prefix, in bytes.
const LENGTH_PREFIX_BYTES: usize = 4;

/// The file that holds the acknowledged position.
#[derive(Debug)]
pub struct AcknowledgedFile {
    path: PathBuf,
    file: File,
}

impl AcknowledgedFile {
    /// Opens the file, and creates it and its directory if necessary.
    pub fn open(path: &Path) -> io::Result<Self> {
        if let Some(dir) = path.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        Ok(Self { path: path.to_owned(), file })
    }
}

impl PositionNote for AcknowledgedFile {
    fn read(&self) -> Option<Vec<u8>> {
        let mut content = Vec::new();
        // Read from the start of the file: every write is at a fixed offset.
        let read = File::open(&self.path).and_then(|mut file| file.read_to_end(&mut content));
        if let Err(error) = read {
            tracing::warn!(file = %self.path.display(), %error, "could not read the acknowledged position");
        }
        let (length, record) = content.split_at_checked(LENGTH_PREFIX_BYTES)?;
        let length = u32::from_be_bytes(length.try_into().ok()?);
        record.get(..usize::try_from(length).ok()?).map(<[u8]>::to_vec)
    }

    fn write(&self, record: &[u8]) {
        let Ok(length) = u32::try_from(record.len()) else { return };
        let content = [&length.to_be_bytes(), record].concat();
        if let Err(error) = self.file.write_all_at(&content, 0) {
            tracing::warn!(file = %self.path.display(), %error, "could not write the acknowledged position");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorter_record_replaces_longer_one() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("run/acknowledged");
        let file = AcknowledgedFile::open(&path).unwrap();
        assert_eq!(file.read(), None);
        for record in [&b"a longer one"[..], b"short"] {
            file.write(record);
            assert_eq!(AcknowledgedFile::open(&path).unwrap().read().as_deref(), Some(record));
        }
        std::fs::write(&path, [0, 0, 0, 9, 1]).unwrap();
        assert_eq!(file.read(), None, "truncated record");
    }
}
