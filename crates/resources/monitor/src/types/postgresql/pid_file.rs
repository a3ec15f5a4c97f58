//! Reads `postmaster.pid`. The functions block, so call them through `Host::with_data_dir`.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

/// Whether `postmaster.pid` shows that the server shuts down.
pub(super) fn is_stopping(dir: &Path) -> bool {
    fs::read_to_string(dir.join("postmaster.pid")).is_ok_and(|text| text.lines().nth(7) == Some("stopping"))
}

/// The process that `postmaster.pid` names, if it is running with this data directory as its working directory.
pub(super) fn find_postmaster(dir: &Path) -> io::Result<Option<u32>> {
    let text = optional_fs::read_text(dir.join("postmaster.pid"))?.unwrap_or_default();
    let Some(pid) = text.lines().next().and_then(|line| line.trim().parse::<u32>().ok()) else {
        return Ok(None);
    };
    let own = fs::metadata(dir)?;
    // The data directory is accessible, so a working directory that is not must be another one.
    let theirs = fs::metadata(format!("/proc/{pid}/cwd"));
    Ok(theirs.is_ok_and(|theirs| (own.dev(), own.ino()) == (theirs.dev(), theirs.ino())).then_some(pid))
}
