//! Describes the machine on which the benchmarks run.

use rustix::fs::statfs;
use std::path::Path;

/// The load averages of the last 1, 5 and 15 minutes.
pub(crate) fn load() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').take(3).collect::<Vec<_>>().join(" ")
}

/// Formats the load average for a heading, because results depend on it.
pub(crate) fn load_note() -> String {
    format!(" (load average {})", load())
}

/// Returns the number of CPUs.
pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// Returns the file system type of a directory.
pub(crate) fn file_system(dir: &Path) -> String {
    // linux/magic.h
    match statfs(dir).map(|found| found.f_type) {
        Ok(0xEF53) => "ext4".to_owned(),
        Ok(0x5846_5342) => "xfs".to_owned(),
        Ok(0x9123_683E) => "btrfs".to_owned(),
        Ok(0x0102_1994) => "tmpfs (fsync is a no-op)".to_owned(),
        Ok(0x794C_7630) => "overlayfs".to_owned(),
        Ok(other) => format!("file system {other:#x}"),
        Err(_) => "unknown file system".to_owned(),
    }
}
