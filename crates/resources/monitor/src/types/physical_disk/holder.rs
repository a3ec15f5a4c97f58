//! Finds any remaining use, on this node, of a disk that is not mounted at its mount point.
//!
//! No mount table is complete. A file system that was detached with `umount -l` stays active until its last file is
//! closed, and a container keeps the mounts that it inherited. The reliable test is an exclusive open, which the kernel
//! refuses while a file system uses the device. The mount tables are read only to identify the user.
//!
//! A process that has the raw device open for writing also counts as a user.
//!
//! A DRBD device that the cluster manages is the exception: no other node can mount it before it is demoted here, which
//! DRBD refuses while it is in use. A refused demotion is undone, whereas a failed stop would get the node fenced.

use super::device::{Device, device_number, find_loop_devices, is_claimed};
use super::online::run_system_program;
use super::users::{self, User};
use crate::types::drbd;
use process::Termination;
use rustix::io::Errno;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// A mount disappears from the mount table shortly before its device is released, and so do the open files of a
/// process that has exited.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(250);

/// Interval between checks while waiting for the device to be released.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Timeout for `losetup`, which only queries the kernel.
const LOSETUP_TIMEOUT: Duration = Duration::from_secs(5);

/// A remaining use of a disk.
pub(super) struct DiskHolder {
    /// A message that describes the use and suggests a command.
    pub(super) why: String,
    /// The processes that must exit for the disk to be released.
    pub(super) users: Vec<User>,
}

/// Finds a use of the disk or of a loop device on top of it. `None` means that another node may mount the disk.
pub(super) fn find(device: &Device) -> io::Result<Option<DiskHolder>> {
    if let Device::Block(path) = device
        && let Some(holder) = find_block_device_holder(path)?
    {
        return Ok(Some(holder).filter(|holder| !holder.users.is_empty() || !drbd::is_managed_primary(path)));
    }
    for path in associated_loop_devices(device.path())? {
        if let Some(holder) = find_block_device_holder(&path)? {
            return Ok(Some(holder));
        }
    }
    Ok(None)
}

/// Like [`find`], for a configured name. A missing device cannot be written to.
pub(super) fn find_by_name(name: &Path) -> io::Result<Option<DiskHolder>> {
    Device::find_existing(name)?.map_or(Ok(None), |device| find(&device))
}

/// Returns the loop devices that are backed by this file or device.
fn associated_loop_devices(path: &Path) -> io::Result<Vec<PathBuf>> {
    let named = find_loop_devices(path)?;
    if named.is_empty() {
        return Ok(named);
    }
    // `losetup` compares the identity of the files, not only their paths.
    let file = path.as_os_str();
    let arguments = ["--noheadings".as_ref(), "--output=NAME".as_ref(), "--associated".as_ref(), file];
    match Handle::current().block_on(run_system_program("losetup", arguments, LOSETUP_TIMEOUT)) {
        Ok(listed) if listed.termination == Termination::Exited(0) => {
            let listed: Vec<&str> = listed.output.lines().map(str::trim).collect();
            Ok(named.into_iter().filter(|path| listed.iter().any(|name| path == Path::new(name))).collect())
        }
        _ => Ok(named),
    }
}

fn find_block_device_holder(path: &Path) -> io::Result<Option<DiskHolder>> {
    let name = path.display();
    let began = Instant::now();
    while is_in_use(path)? {
        if began.elapsed() >= RELEASE_TIMEOUT {
            return identify_holder(path).map(Some);
        }
        sleep(POLL_INTERVAL);
    }
    let writers = users::raw_writers(path);
    let why = || {
        let who = users::format_list(&writers);
        format!("{name} is not mounted but is open for writing; stop {who}")
    };
    // List no processes to kill: the writer may be an administrator's repair, which must not be interrupted.
    Ok((!writers.is_empty()).then(|| DiskHolder { why: why(), users: Vec::new() }))
}

/// Whether the device has an active file system, swap area or similar.
fn is_in_use(path: &Path) -> io::Result<bool> {
    match is_claimed(path) {
        // A path of a multipath device is always claimed, so check whether the multipath device is in use.
        Ok(true) => match stacked_devices(path).as_slice() {
            [] => Ok(true),
            above => above.iter().try_fold(false, |used, upper| Ok(used || is_in_use(Path::new(upper))?)),
        },
        Ok(false) => Ok(false),
        // These errors precede the check of the claim.
        Err(
            error @ (Errno::ACCESS | Errno::PERM | Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::LOOP),
        ) => Err(error.into()),
        // The kernel checks claims first, so there was none, and the device has failed or is missing.
        Err(_) => Ok(false),
    }
}

/// Returns the devices that are stacked on this one.
pub(super) fn stacked_devices(path: &Path) -> Vec<String> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let all = fs::read_dir(format!("/sys/class/block/{name}/holders")).into_iter().flatten().flatten();
    all.map(|entry| format!("/dev/{}", entry.file_name().to_string_lossy())).collect()
}

/// Identifies the mount or the processes that keep the device claimed.
fn identify_holder(path: &Path) -> io::Result<DiskHolder> {
    let name = path.display();
    let device = Device::Block(path.to_owned());
    if let Some(mount) = device.find_local_mount(|_| true)? {
        let at = mount.mount_point.display();
        let why = format!("{name} is still mounted at {at}; run `umount {at}`");
        return Ok(DiskHolder { why, users: Vec::new() });
    }
    if let Some(found) = device.find_namespace_mount() {
        let (at, pid) = (found.mount.mount_point.display(), found.pid);
        let why = format!(
            "{name} is still mounted at {at} in the mount namespace of process {pid} ({}); stop the process, \
             or run `nsenter --mount --target {pid} umount {at}`",
            users::process_name(pid)
        );
        return Ok(DiskHolder { why, users: Vec::new() });
    }
    let users = device_number(path).map(|number| users::device_users(&number)).unwrap_or_default();
    let why = match users.as_slice() {
        [] => format!(
            "{name} is still in use, but not by any visible process; check `lsblk {name}` and `swapon`"
        ),
        users => {
            let who = users::format_list(users);
            format!("{name} is no longer mounted, but its file system is still in use by {who}")
        }
    };
    Ok(DiskHolder { why, users })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_that_cannot_be_looked_up_is_not_unused() {
        let dir = tempfile::tempdir().unwrap();
        let cycle = dir.path().join("cycle");
        std::os::unix::fs::symlink(&cycle, &cycle).unwrap();
        assert!(is_in_use(&cycle).is_err());
        assert!(!is_in_use(&dir.path().join("missing")).unwrap());
    }

    #[test]
    fn mistyped_name_is_no_device() {
        for name in ["/dev/null", "/dev/null/1", "/dev/no-such-disk", "/dev"] {
            assert_eq!(Device::find_existing(Path::new(name)).unwrap(), None, "{name}");
        }
    }
}
