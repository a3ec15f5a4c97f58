//! Captures the output of a package manager and its scripts in a memfd. With a pipe, an exit of this process would
//! kill the package manager in the middle of a package. With a regular file, a full disk would make it fail.
//!
//! A background process started by a script can keep writing to the memfd, which uses memory until that process
//! exits. Services are not affected, because the service manager starts them with their own output.

use rustix::fs::{MemfdFlags, OFlags, fcntl_setfl, memfd_create};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::process::Stdio;

/// Number of trailing bytes returned; enough for dpkg's output for a few hundred packages.
const TAIL_SIZE: usize = 64 << 10;

/// The buffer is emptied when it exceeds this size, in case a script writes output endlessly.
const BUFFER_SIZE_MAX: u64 = 16 << 20;

pub(super) struct CapturedOutput(File);

impl CapturedOutput {
    pub(super) fn new() -> io::Result<Self> {
        let file = memfd_create("package-manager-output", MemfdFlags::CLOEXEC)?;
        // Append mode keeps writers at the end of the file, even after truncation.
        fcntl_setfl(&file, OFlags::APPEND)?;
        Ok(Self(file.into()))
    }

    pub(super) fn writer(&self) -> io::Result<Stdio> {
        self.0.try_clone().map(Stdio::from)
    }

    /// Empties the buffer if it is too large. Call this periodically while the child is running.
    pub(super) fn enforce_limit(&self) {
        if self.0.metadata().is_ok_and(|metadata| metadata.len() > BUFFER_SIZE_MAX) {
            // Truncating this process's own memfd cannot fail.
            let _ = self.0.set_len(0);
        }
    }

    /// Returns the end of the captured output.
    pub(super) fn tail(&self) -> String {
        let length = self.0.metadata().map_or(0, |metadata| metadata.len());
        let mut bytes = vec![0; TAIL_SIZE];
        let read = self.0.read_at(&mut bytes, length.saturating_sub(TAIL_SIZE as u64)).unwrap_or(0);
        String::from_utf8_lossy(&bytes[..read]).trim().to_owned()
    }
}
