//! Decides which symbolic links, mounts and hard links are root's own.

use std::fs::Metadata;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;

/// `FUSE_SUPER_MAGIC` (statfs(2)). FUSE is the only file system whose owners and links a user can make up.
const FUSE_MAGIC: rustix::fs::FsWord = 0x6573_5546;

const PROTECTED_HARDLINKS: &str = "/proc/sys/fs/protected_hardlinks";

pub(crate) fn is_trusted(user: u32) -> bool {
    user == 0 || user == rustix::process::geteuid().as_raw()
}

/// Whether another user can create, rename and remove entries of a directory. The group's bits cover an ACL.
pub(crate) fn is_shared(dir: &Metadata) -> bool {
    !is_trusted(dir.uid()) || dir.mode() & 0o022 != 0
}

/// Whether a user may have given this name to a file that belongs to another.
pub(crate) fn is_foreign_hard_link(
    file: &Metadata,
    dir: &Metadata,
    is_protected: impl FnOnce() -> bool,
) -> bool {
    let belongs_to_user = file.uid() == dir.uid() && !is_trusted(file.uid());
    file.nlink() > 1 && is_shared(dir) && !belongs_to_user && !is_protected()
}

/// Whether the kernel lets users link only the files that they can read and write (proc_sys_fs(5)).
pub(crate) fn are_hard_links_protected() -> bool {
    std::fs::read(PROTECTED_HARDLINKS).is_ok_and(|value| value.starts_with(b"1"))
}

/// Whether root has mounted the file system of an open file. Sends no request to a user's file system that root is
/// denied.
pub(crate) fn is_own_mount(file: &impl AsFd) -> io::Result<bool> {
    if rustix::fs::fstatfs(file)?.f_type != FUSE_MAGIC {
        return Ok(true);
    }
    let table = std::fs::read("/proc/thread-self/mountinfo")?;
    Ok(find_fuse_user(&String::from_utf8_lossy(&table), read_mount_id(file)?).is_some_and(is_trusted))
}

/// The ID of the mount through which a file was opened.
pub(crate) fn read_mount_id(file: &impl AsFd) -> io::Result<u64> {
    let fd = std::os::fd::AsRawFd::as_raw_fd(&file.as_fd());
    let info = std::fs::read_to_string(format!("/proc/thread-self/fdinfo/{fd}"))?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok());
    id.ok_or_else(|| io::Error::other("the kernel reports no mount ID"))
}

/// The user who has mounted a FUSE file system. virtiofs has the same magic number and no such user, and only root can
/// mount it. Returns `None` if the table lacks the mount.
pub(crate) fn find_fuse_user(mountinfo: &str, mount_id: u64) -> Option<u32> {
    let line = mountinfo.lines().find(|line| line.starts_with(&format!("{mount_id} ")))?;
    let mut options = line.rsplit(' ').next()?.split(',');
    options.find_map(|option| option.strip_prefix("user_id=")).map_or(Some(0), |user| user.parse().ok())
}
