//! File fingerprints, which identify an unchanged file without reading it.

use rustix::fs::Stat;

/// The `lstat` metadata of a file. If it is unchanged, the file has not been written, unless through a memory mapping
/// or with deliberately reset timestamps. Resetting `ctime` requires changing the system clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileFingerprint {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, u64),
    changed: (i64, u64),
    mode: u32,
    owner: (u32, u32),
}

impl FileFingerprint {
    /// Builds a fingerprint from the result of `stat`.
    pub(crate) fn from_stat(stat: &Stat) -> Self {
        Self {
            device: stat.st_dev,
            inode: stat.st_ino,
            size: u64::try_from(stat.st_size).unwrap_or(0),
            modified: (stat.st_mtime, stat.st_mtime_nsec),
            changed: (stat.st_ctime, stat.st_ctime_nsec),
            mode: stat.st_mode,
            owner: (stat.st_uid, stat.st_gid),
        }
    }

    /// Returns the file size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the device and inode numbers.
    pub fn inode(&self) -> (u64, u64) {
        (self.device, self.inode)
    }

    pub(crate) fn permissions(&self) -> u32 {
        self.mode & 0o7777
    }

    pub(crate) fn owner(&self) -> (u32, u32) {
        self.owner
    }
}
