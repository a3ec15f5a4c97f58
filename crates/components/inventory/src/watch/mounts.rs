//! Watches the mount table, because a mount can hide a file without modifying it.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};

/// The mount table. The kernel signals changes with `POLLPRI` on the file (proc_pid_mountinfo(5)).
#[derive(Debug)]
pub(super) struct Mounts {
    file: File,
    last_hash: u64,
}

impl Mounts {
    pub(super) fn open() -> io::Result<Self> {
        let mut mounts = Self { file: File::open("/proc/self/mountinfo")?, last_hash: 0 };
        mounts.last_hash = mounts.read_hash();
        Ok(mounts)
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// Returns whether the table changed since the last call. Must be called after every notification, to rearm it.
    pub(super) fn has_changed(&mut self) -> bool {
        let now = self.read_hash();
        std::mem::replace(&mut self.last_hash, now) != now
    }

    fn read_hash(&mut self) -> u64 {
        let mut text = Vec::new();
        let read = self.file.rewind().and_then(|()| self.file.read_to_end(&mut text));
        if read.is_err() {
            return 0;
        }
        let hash = blake3::hash(&text);
        let [a, b, c, d, e, f, g, h, ..] = *hash.as_bytes();
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}
