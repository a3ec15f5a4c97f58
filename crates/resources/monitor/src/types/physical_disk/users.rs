//! Finds the processes that use a mounted file system.
//!
//! Only `/proc` is read, never the file system itself, so that a failed disk does not block the caller.

use super::mounts::{self, Mount};
use process::WatchedProcess;
use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};
use rustix::process::{Pid, Signal};
use std::fmt;
use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

/// A process that uses a file system or device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::types) struct User {
    pub(in crate::types) pid: i32,
    /// The process name.
    pub(in crate::types) command: String,
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.pid, self.command)
    }
}

/// Maximum number of processes that a message names. The rest are counted.
const NAMED_MAX: usize = 10;

/// Formats the processes as a list for a message.
pub(in crate::types) fn format_list(users: &[User]) -> String {
    let named: Vec<_> = users.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    match users.len().saturating_sub(NAMED_MAX) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Returns all other processes that have an open file, a mapping, or their working or root directory on this mount.
pub(in crate::types) fn mount_users(mount: &Mount) -> Vec<User> {
    find_processes(|pid| uses_mount(pid, mount))
}

/// Like [`mount_users`], but for the file system of a device (`major:minor`) that is no longer mounted.
pub(in crate::types) fn device_users(device: &str) -> Vec<User> {
    find_processes(|pid| {
        let dir = format!("/proc/{pid}");
        let links = ["cwd", "root", "exe"].into_iter().map(|name| format!("{dir}/{name}"));
        links.chain(open_files(pid)).any(|link| is_on_device(&link, device))
            || fs::read(format!("{dir}/maps")).is_ok_and(|maps| maps_device(&maps, device))
    })
}

/// Returns all other processes that have the raw device open for writing.
pub(in crate::types) fn raw_writers(device: &Path) -> Vec<User> {
    let Some(device) = super::device::device_number(device) else { return Vec::new() };
    find_processes(|pid| open_files(pid).any(|link| is_raw_device(&link, &device) && is_writable(&link)))
}

/// Returns all other processes that have the raw device open.
pub(in crate::types) fn raw_openers(device: &Path) -> Vec<User> {
    let Some(device) = super::device::device_number(device) else { return Vec::new() };
    find_processes(|pid| open_files(pid).any(|link| is_raw_device(&link, &device)))
}

/// Returns all other processes that have a file below `directory` open for writing.
pub(in crate::types) fn directory_writers(directory: &Path) -> Vec<User> {
    let is_below = |link: &String| fs::read_link(link).is_ok_and(|to| to.starts_with(directory));
    find_processes(|pid| open_files(pid).filter(is_below).any(|link| is_writable(&link)))
}

/// Signals the processes through pidfds, to avoid signalling a process that has reused a PID.
pub(in crate::types) fn signal_users(users: &[User], signal: Signal) {
    // Never signal the init process of the machine or container.
    for user in users.iter().filter(|user| user.pid > 1) {
        if let Some(process) = Pid::from_raw(user.pid).and_then(WatchedProcess::open) {
            let _ = process.signal(signal);
        }
    }
}

/// The message about terminated processes. Empty if there are none.
pub(in crate::types) fn describe_terminated(terminated: &[User]) -> String {
    if terminated.is_empty() {
        return String::new();
    }
    format!("terminated the processes that used the disk: {}", format_list(terminated))
}

fn find_processes(is_user: impl Fn(i32) -> bool) -> Vec<User> {
    let own_pid = i32::try_from(std::process::id()).unwrap_or(0);
    let all = mounts::list_pids().into_iter();
    all.filter(|pid| *pid != own_pid && is_user(*pid))
        .map(|pid| User { pid, command: process_name(pid) })
        .collect()
}

/// Returns the `/proc` links of a process's open files.
fn open_files(pid: i32) -> impl Iterator<Item = String> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.filter_map(|file| file.path().into_os_string().into_string().ok())
}

/// Whether `link` points to a file on the file system of `device`.
fn is_on_device(link: &str, device: &str) -> bool {
    // Pipes and sockets are not on a disk and have no path.
    let has_path = fs::read_link(link).is_ok_and(|to| to.is_absolute());
    has_path && is_path_on_device(Path::new(link), device)
}

/// Uses cached attributes, so an unreachable file server is not contacted.
pub(in crate::types) fn is_path_on_device(path: &Path, device: &str) -> bool {
    statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::TYPE)
        .is_ok_and(|file| format!("{}:{}", file.stx_dev_major, file.stx_dev_minor) == device)
}

/// Whether `link` is a descriptor of the raw device.
fn is_raw_device(link: &str, device: &str) -> bool {
    fs::read_link(link).is_ok_and(|to| to.starts_with("/dev"))
        && fs::metadata(link).is_ok_and(|file| {
            let number = file.rdev();
            file.file_type().is_block_device() && format!("{}:{}", major(number), minor(number)) == device
        })
}

/// Whether `link` is a descriptor that is open for writing.
fn is_writable(link: &str) -> bool {
    const READ_ONLY: u32 = 0;
    const ACCESS_MODE: u32 = 3;
    let info = || fs::read_to_string(link.replacen("/fd/", "/fdinfo/", 1)).unwrap_or_default();
    info().lines().find_map(|line| line.strip_prefix("flags:")).is_some_and(|flags| {
        u32::from_str_radix(flags.trim(), 8).is_ok_and(|flags| flags & ACCESS_MODE != READ_ONLY)
    })
}

fn uses_mount(pid: i32, mount: &Mount) -> bool {
    let dir = format!("/proc/{pid}");
    let dir = Path::new(&dir);
    let links = ["cwd", "root", "exe"].into_iter().filter_map(|name| fs::read_link(dir.join(name)).ok());
    links.into_iter().any(|to| to.starts_with(&mount.mount_point))
        || fs::read_dir(dir.join("fdinfo")).into_iter().flatten().flatten().any(|file| {
            let info = fs::read_to_string(file.path()).unwrap_or_default();
            let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"));
            id.and_then(|id| id.trim().parse().ok()) == Some(mount.id)
        })
        || fs::read(dir.join("maps")).is_ok_and(|maps| maps_device(&maps, &mount.device))
}

/// Whether `maps` contains a file on `device`. The kernel prints device numbers in hexadecimal there.
fn maps_device(maps: &[u8], device: &str) -> bool {
    let number = |text: &str, radix| u32::from_str_radix(text, radix).ok();
    let parse_device_number = |text: &str, radix| {
        let (major, minor) = text.split_once(':')?;
        Some((number(major, radix)?, number(minor, radix)?))
    };
    let device_number = parse_device_number(device, 10);
    String::from_utf8_lossy(maps).lines().any(|line| {
        let found = line.split_whitespace().nth(3).and_then(|field| parse_device_number(field, 16));
        found.is_some() && found == device_number
    })
}

/// Returns the name of a process.
pub(in crate::types) fn process_name(pid: i32) -> String {
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    String::from_utf8_lossy(&name).trim_end().escape_debug().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapping_device_is_hexadecimal() {
        let maps = b"7f00-7f01 r--p 00000000 07:0b 12 /srv/x\n7f02-7f03 rw-p 00000000 00:00 0\n";
        assert!(maps_device(maps, "7:11"));
        assert!(!maps_device(maps, "7:12"));
    }

    #[test]
    fn long_process_list_is_truncated() {
        let user = |pid| User { pid, command: "x".to_owned() };
        let many: Vec<_> = (1..=12).map(user).collect();
        assert!(format_list(&many).ends_with("10 (x) and 2 more"), "{}", format_list(&many));
    }
}
