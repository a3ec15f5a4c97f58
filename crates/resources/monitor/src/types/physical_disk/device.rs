//! Resolves the stable name of a device, and determines whether the device is in use.

use super::mounts::{self, Mount, NamespaceMount};
use rustix::fs::{Mode, OFlags, major, minor};
use rustix::io::Errno;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// A resolved device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Device {
    /// A disk or partition.
    Block(PathBuf),
    /// A file system image, which needs a loop device.
    Image(PathBuf),
}

impl Device {
    /// Resolves `name` to a block device or an image file.
    pub(super) fn resolve(name: &Path) -> Result<Self, String> {
        let missing = |error: io::Error| format!("cannot find {}: {error}", name.display());
        let path = fs::canonicalize(name).map_err(missing)?;
        let kind = fs::metadata(&path).map_err(missing)?.file_type();
        match (kind.is_block_device(), kind.is_file()) {
            (true, _) => Ok(Self::Block(path)),
            (_, true) => Ok(Self::Image(path)),
            _ => Err(format!("{} is neither a block device nor an image file", path.display())),
        }
    }

    /// Like [`Self::resolve`], but returns `None` if the name certainly refers to no device, and otherwise the error.
    pub(super) fn find_existing(name: &Path) -> io::Result<Option<Self>> {
        let found = fs::canonicalize(name).and_then(|path| Ok((fs::metadata(&path)?.file_type(), path)));
        match found {
            Ok((kind, path)) if kind.is_block_device() => Ok(Some(Self::Block(path))),
            Ok((kind, path)) => Ok(kind.is_file().then_some(Self::Image(path))),
            // A mistyped name must fail only the start. A failed stop would get the node fenced.
            Err(error) => match Errno::from_io_error(&error) {
                Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG) | None => Ok(None),
                Some(_) => Err(error),
            },
        }
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Block(path) | Self::Image(path) => path,
        }
    }

    /// Returns the `major:minor` numbers of the block device, or of the image's loop devices.
    fn device_numbers(&self) -> Vec<String> {
        match self {
            Self::Block(path) => device_number(path).into_iter().collect(),
            Self::Image(path) => find_loop_devices(path)
                .unwrap_or_default()
                .iter()
                .filter_map(|found| device_number(found))
                .collect(),
        }
    }

    /// Whether `mount` is a mount of this device.
    pub(super) fn is_source_of(&self, mount: &Mount) -> bool {
        let numbers = self.device_numbers();
        // Some file systems, such as btrfs, report a device number that differs from that of their block device.
        numbers.contains(&mount.device)
            || mount.source.starts_with("/dev")
                && device_number(&mount.source).is_some_and(|source_number| numbers.contains(&source_number))
    }

    /// Finds a mount of this device that satisfies `filter` in this process's mount namespace.
    pub(super) fn find_local_mount(&self, filter: impl Fn(&Mount) -> bool) -> io::Result<Option<Mount>> {
        Ok(mounts::local_mounts()?.into_iter().find(|mount| filter(mount) && self.is_source_of(mount)))
    }

    /// Finds a mount of this device in another mount namespace.
    pub(super) fn find_namespace_mount(&self) -> Option<NamespaceMount> {
        mounts::other_namespace_mounts().into_iter().find(|found| self.is_source_of(&found.mount))
    }

    /// Describes a mount of this device on this machine other than the one at `mount_point`.
    pub(super) fn describe_other_mount(&self, mount_point: &Path) -> io::Result<Option<String>> {
        let name = self.path().display();
        if let Some(mount) = self.find_local_mount(|mount| mount.mount_point != mount_point)? {
            return Ok(Some(format!("{name} is already mounted at {}", mount.mount_point.display())));
        }
        if let Self::Image(_) = self {
            // In another namespace, the same path may be a different file. The loop device is checked later.
            return Ok(None);
        }
        Ok(self.find_namespace_mount().map(|found| {
            let (at, pid) = (found.mount.mount_point.display(), found.pid);
            format!("{name} is already mounted at {at} in the mount namespace of process {pid}")
        }))
    }

    /// Returns a message if the kernel has claimed the block device.
    pub(super) fn describe_claim(&self) -> io::Result<Option<String>> {
        let Self::Block(path) = self else { return Ok(None) };
        let name = path.display();
        let why =
            || format!("{name} is in use, either mounted or as part of another device; see `lsblk {name}`");
        Ok(is_claimed(path)?.then(why))
    }
}

/// Whether the kernel has claimed a block device, in which case an exclusive open fails.
pub(super) fn is_claimed(path: &Path) -> rustix::io::Result<bool> {
    match rustix::fs::open(path, OFlags::RDONLY | OFlags::EXCL | OFlags::CLOEXEC, Mode::empty()) {
        Ok(_) => Ok(false),
        Err(Errno::BUSY) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Returns the loop devices whose backing file has this path. In a container, that may be a different file.
pub(super) fn find_loop_devices(file: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in optional_fs::kernel::list_dir("/sys/block")? {
        let backing = optional_fs::kernel::read_text(entry.join("loop/backing_file"))?;
        if backing.is_some_and(|backing| Path::new(backing.trim_end_matches('\n')) == file) {
            found.extend(entry.file_name().map(|name| Path::new("/dev").join(name)));
        }
    }
    Ok(found)
}

/// Returns the `major:minor` number of a block device.
pub(super) fn device_number(path: &Path) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    let number = metadata.rdev();
    metadata.file_type().is_block_device().then(|| format!("{}:{}", major(number), minor(number)))
}
