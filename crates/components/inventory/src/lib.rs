//! Inventory of files: their content, and the processes that changed them.
//!
//! * [`FileScanner`] scans files. An unchanged file costs one `lstat`; a changed file is hashed again.
//! * [`DirScanner`] finds the directories that have changed or were replaced.
//! * [`Watch`] receives kernel notifications of changes to directories, files and mounts. Files are watched
//!   individually too, because a write through a hard link elsewhere does not notify their directory.
//! * [`ProcessScanner`] lists the files that processes have mapped, and detects mappings of replaced files.
//! * [`trace`] records the files that the descendants of a process actually read.
//!
//! The kernel does not report writes through a shared mapping, and its event queue can overflow. Callers must
//! therefore scan every few seconds regardless of notifications, and hash all files again periodically.
//!
//! This crate does not evaluate what it finds. A symbolic link to a file and its target are separate entries.

mod dirs;
mod fingerprint;
mod hash;
mod processes;
mod scan;
pub mod trace;
mod watch;

pub use dirs::DirScanner;
pub use fingerprint::FileFingerprint;
pub use hash::{HashError, hash_file};
pub use processes::{LoadedFiles, ProcessScanner, StaleMapping};
pub use scan::{FileScan, FileScanner, ScannedState};
pub use watch::{Change, Watch, WatchError, WatchEvent};

use std::path::Path;

/// Directories that contain installed programs and libraries, as opposed to files created at run time.
const INSTALL_DIRS: [&str; 7] = ["/usr", "/lib", "/lib64", "/bin", "/sbin", "/opt", "/srv"];

/// Returns whether `path` is in a directory for installed software.
pub fn is_installed(path: &Path) -> bool {
    INSTALL_DIRS.iter().any(|dir| path.starts_with(dir))
}
