//! Opens paths that a service's user controls, without following that user's links and mounts.
//!
//! The daemon runs as root. The owner of a directory can replace any entry in it at any time, so a check of a path says
//! nothing about its next use. This crate therefore opens one component at a time with openat2(2), and examines the
//! descriptor. A path has two parts:
//!
//! * The part that an administrator has named. [`Dir::open`] and [`Dir::resolve`] follow only root's own symbolic links
//!   and mounts there (`trust`).
//! * The part below it. [`Dir::entry`] and [`Dir::descend`] follow no link and cross no mount point.
//!
//! Only regular files and directories are opened for I/O, and [`DirEntry::read_bytes`] has a size limit. In a process
//! that does not run as root, its own user counts as root.
//!
//! `xtask/tests/confined_paths.rs` keeps other ways of opening a path out of the crates that use this one.

mod dir;
mod entry;
mod error;
mod resolve;
#[cfg(test)]
mod tests;
mod trust;

pub use dir::Dir;
pub use entry::DirEntry;
pub use error::{Refusal, if_found};

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::path::{Path, PathBuf};

/// Opens a regular file that an administrator has named, for reading.
pub fn open_file(path: &Path) -> io::Result<File> {
    find_entry(path)?.open_file()
}

/// Reads a regular file that an administrator has named. Fails if it has more than `bytes_max`.
pub fn read_file(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    find_entry(path)?.read_bytes(bytes_max)
}

/// Finds the file or directory that an administrator has named.
pub fn find_entry(path: &Path) -> io::Result<DirEntry> {
    Dir::system_root()?.resolve_entry(&std::path::absolute(path)?)
}

/// A path that leads to an open file while it is open, for calls such as mount(2) that take no descriptor.
pub fn descriptor_path(file: &impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()).into()
}
