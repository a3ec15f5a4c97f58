//! The file of the running program, which a package may have replaced.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const RUNNING: &str = "/proc/self/exe";

/// The path at which this program was started. After an upgrade it leads to the new version.
#[must_use]
pub fn installed_program() -> PathBuf {
    let shown = std::env::current_exe().unwrap_or_else(|_| RUNNING.into());
    let bytes = shown.as_os_str().as_bytes();
    std::ffi::OsStr::from_bytes(bytes.strip_suffix(b" (deleted)").unwrap_or(bytes)).into()
}

/// Whether another file than the running one is at [`installed_program`].
#[must_use]
pub fn is_program_replaced() -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    identity(&installed_program()).is_some_and(|installed| Some(installed) != identity(Path::new(RUNNING)))
}
