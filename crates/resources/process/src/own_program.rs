//! The executable of the running process, which a package upgrade may have replaced.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const PROC_SELF_EXE: &str = "/proc/self/exe";

/// The path from which this process was started. After an upgrade it refers to the new version.
pub fn installed_program() -> PathBuf {
    let path = std::env::current_exe().unwrap_or_else(|_| PROC_SELF_EXE.into());
    let bytes = path.as_os_str().as_bytes();
    std::ffi::OsStr::from_bytes(bytes.strip_suffix(b" (deleted)").unwrap_or(bytes)).into()
}

/// Whether the file at [`installed_program`] differs from the running executable.
pub fn is_program_replaced() -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    identity(&installed_program())
        .is_some_and(|installed| Some(installed) != identity(Path::new(PROC_SELF_EXE)))
}
