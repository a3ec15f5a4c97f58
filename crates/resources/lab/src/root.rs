//! The root file system of a host: a writable overlay on each of this machine's disks, or on another distribution.
//!
//! All mounts are made in the host's private mount namespace, so they disappear with the host. Only the upper
//! layers remain, in the lab's directory, which is how a host keeps its disk across a power loss.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind_recursive, mount_change, unmount,
};

use crate::error::IoContext;
use crate::{Distribution, LabError, tool};

/// File system types that hold programs and data. All others (proc, cgroup, snap images, …) are specific
/// to this machine; a host gets its own instance or none.
const DISK_FS_TYPES: [&str; 14] = [
    "bcachefs", "btrfs", "ext2", "ext3", "ext4", "f2fs", "nfs", "nfs4", "overlay", "tmpfs", "virtiofs",
    "xfs", "zfs", "9p",
];

/// The directory that all hosts of a lab share, like a network file system.
const SHARED_DIR: &str = "srv/shared";

/// Makes the calling thread's new mount namespace private, so that later mounts do not propagate to
/// the machine.
pub(crate) fn make_mounts_private() -> Result<(), LabError> {
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .with_context(|| "make the mounts of a new host private".to_owned())
}

/// Builds the host's root in `dir` and makes it the root of the calling thread's mount namespace.
/// The thread must be in all of the host's namespaces, because sysfs and cgroup2 reflect the namespaces
/// of the thread that mounts them.
pub(crate) fn enter(dir: &Path, lab_base: &Path, distribution: &Distribution) -> Result<(), LabError> {
    let root = dir.join("root");
    fs::create_dir_all(&root).with_context(|| format!("create {}", root.display()))?;
    mount_overlay(dir, &root, Path::new("/"), distribution.root())?;
    let table = "/proc/thread-self/mountinfo";
    let table = fs::read_to_string(table).with_context(|| format!("read {table}"))?;
    for disk in distribution.machine_dirs(find_disks(&table, lab_base)) {
        // Skip a disk that cannot be a lower layer. The host sees an empty directory there, which is
        // better than failing to boot.
        let _ = mount_overlay(dir, &root, &disk, &disk);
    }

    let at = |path: &str| root.join(path);
    let shared = dir.with_file_name("shared");
    for new_dir in [shared.clone(), at(SHARED_DIR)] {
        fs::create_dir_all(&new_dir).with_context(|| format!("create {}", new_dir.display()))?;
    }
    mount_bind_recursive(&shared, at(SHARED_DIR)).with_context(|| format!("bind {}", shared.display()))?;
    mount_bind_recursive("/dev", at("dev")).with_context(|| "bind /dev".to_owned())?;
    mount_new("tmpfs", &at("dev/shm"), "mode=1777")?;
    // procfs shows the PID namespace of the mounting process, and only children of this thread are in the host's.
    tool::run_with_input("mount", &["-t", "proc", "proc", &at("proc").to_string_lossy()], "")?;
    mount_new("sysfs", &at("sys"), "")?;
    mount_new("cgroup2", &at("sys/fs/cgroup"), "")?;
    mount_new("tmpfs", &at("run"), "mode=755")?;

    // The old root is briefly stacked at the same mount point, so no directory is needed for it.
    std::env::set_current_dir(&root).with_context(|| format!("enter {}", root.display()))?;
    rustix::process::pivot_root(".", ".").with_context(|| format!("make {} the root", root.display()))?;
    unmount(".", UnmountFlags::DETACH).with_context(|| "unmount the old root".to_owned())?;
    std::env::set_current_dir("/").with_context(|| "enter the new root".to_owned())
}

fn mount_new(kind: &str, point: &Path, options: &str) -> Result<(), LabError> {
    let options = std::ffi::CString::new(options).with_context(|| format!("mount {kind}"))?;
    mount(kind, point, kind, MountFlags::empty(), Some(options.as_c_str()))
        .with_context(|| format!("mount {kind} on {}", point.display()))
}

/// Mounts a writable overlay of `lower` at the path `disk` under `root`.
fn mount_overlay(dir: &Path, root: &Path, disk: &Path, lower: &Path) -> Result<(), LabError> {
    let disk_name = lower.display();
    let point = root.join(disk.strip_prefix("/").unwrap_or(disk));
    let layer = dir.join("layers").join(disk.to_string_lossy().replace('/', "+"));
    let (upper, scratch) = (layer.join("upper"), layer.join("scratch"));
    for new_dir in [&upper, &scratch, &point] {
        fs::create_dir_all(new_dir).with_context(|| format!("create {}", new_dir.display()))?;
    }
    // Use `index=off`, because the index of the mount from before a power loss may still be in use.
    let options = format!(
        "lowerdir={},upperdir={},workdir={},index=off,metacopy=off",
        escape_overlay_path(lower),
        escape_overlay_path(&upper),
        escape_overlay_path(&scratch)
    );
    let options =
        std::ffi::CString::new(options).with_context(|| format!("build overlay options for {disk_name}"))?;
    // The top directory of an overlay has the mode of the upper layer, and /tmp must stay writable for all users.
    if disk == Path::new("/tmp") {
        fs::set_permissions(&upper, Permissions::from_mode(0o1777))
            .with_context(|| "set the mode of /tmp".to_owned())?;
    }
    mount("overlay", &point, "overlay", MountFlags::empty(), Some(options.as_c_str())).with_context(|| {
        format!("mount an overlay on {disk_name} ({} must be on a real disk)", dir.display())
    })
}

/// Escapes the characters that are special in overlayfs options.
fn escape_overlay_path(path: &Path) -> String {
    path.to_string_lossy().replace('\\', r"\\").replace(',', r"\,").replace(':', r"\:")
}

/// Returns the mount points, other than the root, of the disks that a host should see, parents first.
fn find_disks(mountinfo: &str, lab_base: &Path) -> Vec<PathBuf> {
    let mut disks = Vec::new();
    for line in mountinfo.lines() {
        let Some((left, right)) = line.split_once(" - ") else { continue };
        let (Some(point), Some(kind)) = (left.split(' ').nth(4), right.split(' ').next()) else { continue };
        let point = PathBuf::from(unescape_mount_point(point));
        let is_system_mount = ["/dev", "/proc", "/run", "/sys"].iter().any(|top| point.starts_with(top));
        let skipped = is_system_mount || point == Path::new("/") || point.starts_with(lab_base);
        if !skipped && DISK_FS_TYPES.contains(&kind) && !disks.contains(&point) && point.is_dir() {
            disks.push(point);
        }
    }
    disks.sort_by_key(|point| point.components().count());
    disks
}

/// Undoes the kernel's octal escapes of space, tab, newline and backslash in mount points.
fn unescape_mount_point(field: &str) -> String {
    [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")]
        .iter()
        .fold(field.to_owned(), |text, (code, plain)| text.replace(code, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn find_disks_excludes_pseudo_file_systems() {
        let table = "\
22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw\n\
23 22 0:5 / /proc rw - proc proc rw\n\
24 22 0:6 / /dev/shm rw - tmpfs tmpfs rw\n\
25 22 0:7 / /usr/share rw - xfs /dev/vdb rw\n\
26 22 0:8 / /usr rw - squashfs /dev/loop0 ro\n\
27 22 0:9 / /var rw shared:3 master:4 - btrfs /dev/vdc rw\n\
28 22 0:9 / /var rw - btrfs /dev/vdc rw\n\
29 27 0:9 / /var/lib rw - tmpfs none rw\n";
        let found = find_disks(table, Path::new("/var/lib"));
        assert_eq!(found, [Path::new("/var"), Path::new("/usr/share")]);
    }

    #[test]
    fn special_characters_in_mount_points_are_escaped() {
        assert_eq!(unescape_mount_point(r"/mnt/my\040disk\134x"), r"/mnt/my disk\x");
        assert_eq!(escape_overlay_path(Path::new("/a,b:c")), r"/a\,b\:c");
    }
}
