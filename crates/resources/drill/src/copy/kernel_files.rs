//! `/dev`, `/proc` and `/sys` of the copy (rules D2 and D4).
//!
//! Only root can write to `/`, and everything below these mount points is new, so plain paths are safe here.

use super::mounts::{mount_new, restrict_like};
use crate::error::{Context as _, DrillError};
use crate::selinux::copy_label;
use rustix::fs::{CWD, FileType, Mode};
use rustix::mount::{MountFlags, mount_bind, mount_remount};
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;

/// The character devices that have no effect outside the process, with their major and minor numbers.
const DEVICES: [(&str, u32, u32); 6] =
    [("null", 1, 3), ("zero", 1, 5), ("full", 1, 7), ("random", 1, 8), ("urandom", 1, 9), ("tty", 5, 0)];

/// Creates interfaces only in the network namespace of the program that opens it. The copy has it if the node does.
const TUN_DEVICE: (&str, u32, u32) = ("net/tun", 10, 200);

const DEVICE_LINKS: [(&str, &str); 5] = [
    ("ptmx", "pts/ptmx"),
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
];

const SELINUXFS: &str = "/sys/fs/selinux";

/// The files of selinuxfs to which a program writes a query. They change nothing.
const SELINUX_QUERIES: [&str; 6] = ["access", "context", "create", "member", "relabel", "user"];

pub(super) fn mount_dev() -> Result<(), DrillError> {
    let dev = Path::new("root/dev");
    mount_new("tmpfs", dev, MountFlags::NOSUID, "mode=755,size=1m")?;
    let populate = || -> io::Result<()> {
        copy_label(Path::new("/dev"), dev);
        [dev.join("net"), dev.join("pts"), dev.join("shm"), "shm".into()]
            .iter()
            .try_for_each(fs::create_dir)?;
        let tun = optional_fs::is_present(Path::new("/dev").join(TUN_DEVICE.0))?.then_some(TUN_DEVICE);
        for (name, major, minor) in DEVICES.into_iter().chain(tun) {
            let number = rustix::fs::makedev(major, minor);
            rustix::fs::mknodat(CWD, dev.join(name), FileType::CharacterDevice, Mode::empty(), number)?;
            fs::set_permissions(dev.join(name), fs::Permissions::from_mode(0o666))?;
            copy_label(&Path::new("/dev").join(name), &dev.join(name));
        }
        DEVICE_LINKS.iter().try_for_each(|(name, target)| symlink(target, dev.join(name)))?;
        fs::set_permissions("shm", fs::Permissions::from_mode(0o1777))?;
        copy_label(Path::new("/dev/shm"), Path::new("shm"));
        mount_bind("shm", dev.join("shm"))?;
        restrict_like(&dev.join("shm"), Path::new("/dev/shm"))
    };
    populate().context("create /dev")?;
    mount_new("devpts", &dev.join("pts"), MountFlags::NOSUID, "newinstance,ptmxmode=666")
}

/// Everything in `/proc` that does not belong to a process is read-only (rule D4).
pub(super) fn mount_proc() -> Result<(), DrillError> {
    let proc = Path::new("root/proc");
    mount_new("proc", proc, MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC, "")?;
    for entry in fs::read_dir(proc).context("list /proc")? {
        let entry = entry.context("list /proc")?;
        let file = entry.metadata().context("list /proc")?;
        let is_process = entry.file_name().to_str().is_some_and(|name| name.parse::<u32>().is_ok());
        if !is_process && (file.is_dir() || file.is_file() && file.mode() & 0o222 != 0) {
            let path = entry.path();
            make_read_only(&path).context(format_args!("make {} read-only", path.display()))?;
        }
    }
    Ok(())
}

/// Everything but the queries is read-only (rule D4). libselinux ignores a mount that is read-only as a whole.
pub(super) fn mount_selinuxfs() -> io::Result<()> {
    let (original, copy) = (Path::new(SELINUXFS), format!("root{SELINUXFS}"));
    if !original.join("enforce").exists() {
        return Ok(());
    }
    mount_bind(original, &copy)?;
    for entry in fs::read_dir(&copy)? {
        let entry = entry?;
        if SELINUX_QUERIES.iter().all(|query| entry.file_name() != *query) {
            make_read_only(&entry.path())?;
        }
    }
    Ok(())
}

fn make_read_only(path: &Path) -> io::Result<()> {
    mount_bind(path, path)?;
    Ok(mount_remount(path, MountFlags::BIND | MountFlags::RDONLY, "")?)
}
