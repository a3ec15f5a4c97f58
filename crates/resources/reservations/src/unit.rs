//! Finds the disk that a block device belongs to, with its paths and partitions, using sysfs.

use optional_fs::{is_present, kernel};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// The directory that lists all whole block devices.
const SYS_BLOCK: &str = "/sys/block";

/// sysfs counts in 512-byte sectors, regardless of the disk's logical block size.
const SECTOR_BYTES: u64 = 512;

/// The size that the kernel reports for an extended partition, which only contains other partitions.
const EXTENDED_PARTITION_SECTORS: u64 = 2;

/// A whole disk, which is the scope of a reservation: a SCSI logical unit, an NVMe namespace, or the multipath device
/// of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogicalUnit {
    device: PathBuf,
    /// The sysfs directory.
    entry: PathBuf,
    /// The WWID of a multipath device, as multipathd spells it.
    multipath_wwid: Option<String>,
}

/// The reason why a device does not resolve to a single disk.
#[derive(Debug, thiserror::Error)]
pub enum LogicalUnitError {
    #[error("could not inspect the device: {0}")]
    Unreadable(#[from] io::Error),
    #[error("the path is not a block device")]
    NotBlockDevice,
    #[error("the device is a logical volume, and `volume_group` is not set")]
    LogicalVolume,
    #[error("the device is a device-mapper volume other than a multipath device")]
    MappedVolume,
}

/// One way to reach a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PathDevice {
    pub(crate) device: PathBuf,
    /// The sysfs directory. Unlike the device name, it differs for each iSCSI session.
    pub(crate) entry: PathBuf,
}

impl LogicalUnit {
    /// Returns the disk of a block device, which is the device itself unless it is a partition.
    pub fn of(device: &Path) -> Result<Self, LogicalUnitError> {
        Self::of_entry(&sysfs_entry(device)?)
    }

    fn of_entry(entry: &Path) -> Result<Self, LogicalUnitError> {
        if let Some(disk) = entry.parent()
            && is_present(entry.join("partition"))?
        {
            return Self::of_entry(disk);
        }
        let Some(uuid) = read_text(&entry.join("dm/uuid"))? else {
            return Ok(Self { device: device_path(entry), entry: entry.to_owned(), multipath_wwid: None });
        };
        if let Some(wwid) = uuid.strip_prefix("mpath-") {
            let name = read_text(&entry.join("dm/name"))?;
            let device = name.map_or_else(|| device_path(entry), |name| Path::new("/dev/mapper").join(name));
            return Ok(Self { device, entry: entry.to_owned(), multipath_wwid: Some(wwid.to_owned()) });
        }
        match linked_entries(&entry.join("slaves"))?.as_slice() {
            [disk] if is_mapped_partition(entry)? => Self::of_entry(disk),
            _ if is_logical_volume(entry)? => Err(LogicalUnitError::LogicalVolume),
            _ => Err(LogicalUnitError::MappedVolume),
        }
    }

    /// The block device of the whole disk.
    pub fn device(&self) -> &Path {
        &self.device
    }

    /// Whether the disk is a multipath device.
    pub fn is_multipath(&self) -> bool {
        self.multipath_wwid.is_some()
    }

    /// Whether the disk is an NVMe namespace without a multipath device on top.
    pub fn is_nvme(&self) -> bool {
        is_nvme(&self.device)
    }

    /// The canonical device paths of the disk's partitions, except for an extended partition.
    pub fn partitions(&self) -> io::Result<Vec<PathBuf>> {
        let mut all = Vec::new();
        for entry in kernel::list_subdirs(&self.entry)? {
            all.extend(is_present(entry.join("partition"))?.then_some(entry));
        }
        for entry in linked_entries(&self.entry.join("holders"))? {
            all.extend(is_mapped_partition(&entry)?.then_some(entry));
        }
        let is_extended = |entry: &&PathBuf| {
            read_number(&entry.join("size")).is_ok_and(|size| size <= EXTENDED_PARTITION_SECTORS)
        };
        let sorted: BTreeSet<PathBuf> =
            all.iter().filter(|entry| !is_extended(entry)).map(|entry| device_path(entry)).collect();
        Ok(sorted.into_iter().collect())
    }

    /// The configuration file that makes multipathd register a key on this disk, if there is one.
    pub fn multipathd_key_file(&self) -> io::Result<Option<PathBuf>> {
        let Some(wwid) = &self.multipath_wwid else { return Ok(None) };
        crate::multipath_conf::find_reservation_key(Path::new("/etc"), wwid)
    }

    /// The paths that accept commands. They include new ones that multipathd has not yet added to the map, so that these
    /// can be registered before they carry writes.
    pub(crate) fn paths(&self) -> Vec<PathDevice> {
        self.paths_in(Path::new(SYS_BLOCK))
    }

    fn paths_in(&self, sys_block: &Path) -> Vec<PathDevice> {
        let path = |entry: PathBuf| PathDevice { device: device_path(&entry), entry };
        if !self.is_multipath() {
            return vec![path(self.entry.clone())];
        }
        // A path that is missed stays unregistered, so the disk rejects its writes.
        let linked_entries = |dir: &Path| linked_entries(dir).unwrap_or_default();
        let read_text = |path: &Path| read_text(path).unwrap_or_default();
        let wwid = |entry: &Path| read_text(&entry.join("device/wwid")).filter(|wwid| !wwid.is_empty());
        let mut entries: BTreeSet<PathBuf> = linked_entries(&self.entry.join("slaves")).into_iter().collect();
        if let Some(own) = entries.iter().find_map(|entry| wwid(entry)) {
            entries.extend(
                linked_entries(sys_block).into_iter().filter(|entry| wwid(entry).as_ref() == Some(&own)),
            );
        }
        // A command to a blocked path waits until the transport gives up.
        let is_up = |entry: &PathBuf| {
            read_text(&entry.join("device/state")).is_none_or(|state| state == "running" || state == "live")
        };
        entries.into_iter().filter(is_up).map(path).collect()
    }
}

/// Whether a device is an NVMe namespace.
pub(crate) fn is_nvme(device: &Path) -> bool {
    device.to_str().is_some_and(|device| device.starts_with("/dev/nvme"))
}

/// Returns the canonical paths of the physical volumes to which an active logical volume is mapped.
pub fn mapped_physical_volumes(volume: &Path) -> io::Result<Vec<PathBuf>> {
    match sysfs_entry(volume) {
        Ok(entry) => physical_volumes_below(&entry),
        Err(LogicalUnitError::Unreadable(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Err(_) => Ok(Vec::new()),
    }
}

fn physical_volumes_below(entry: &Path) -> io::Result<Vec<PathBuf>> {
    if !is_logical_volume(entry)? {
        return Ok(vec![device_path(entry)]);
    }
    let lower = linked_entries(&entry.join("slaves"))?;
    Ok(lower.iter().map(|lower| physical_volumes_below(lower)).collect::<io::Result<Vec<_>>>()?.concat())
}

fn is_logical_volume(entry: &Path) -> io::Result<bool> {
    Ok(read_text(&entry.join("dm/uuid"))?.is_some_and(|uuid| uuid.starts_with("LVM-")))
}

/// Whether the device is a partition that `kpartx` has mapped, as it does for multipath devices.
fn is_mapped_partition(entry: &Path) -> io::Result<bool> {
    Ok(read_text(&entry.join("dm/uuid"))?.is_some_and(|uuid| uuid.starts_with("part")))
}

/// The position, size and logical block size of a disk or partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    /// Logical block address (LBA) of the first block, relative to the whole disk.
    pub(crate) first_block: u64,
    pub(crate) block_bytes: usize,
    pub(crate) bytes: u64,
    /// Whether the device is one of several partitions of its disk.
    pub(crate) has_siblings: bool,
}

/// Returns the whole disk of a device and the device's extent on it. The error explains why the device is unusable.
pub(crate) fn disk_extent(device: &Path) -> Result<(LogicalUnit, Extent), String> {
    read_extent(&sysfs_entry(device).map_err(|error| error.to_string())?)
}

fn read_extent(entry: &Path) -> Result<(LogicalUnit, Extent), String> {
    let is_partition = is_present(entry.join("partition")).map_err(|error| error.to_string())?;
    // sysfs does not show the offset of a mapped partition.
    let unit = LogicalUnit::of_entry(entry).ok().filter(|unit| is_partition || unit.entry == entry);
    let unit = unit.ok_or("the device is a device-mapper volume, but not a whole multipath device")?;
    let block_bytes = read_number(&unit.entry.join("queue/logical_block_size"))?.max(SECTOR_BYTES);
    let start = if is_partition { read_number(&entry.join("start"))? } else { 0 };
    let extent = Extent {
        first_block: start * SECTOR_BYTES / block_bytes,
        block_bytes: usize::try_from(block_bytes).unwrap_or(usize::MAX),
        bytes: read_number(&entry.join("size"))? * SECTOR_BYTES,
        has_siblings: is_partition && unit.partitions().map_err(|error| error.to_string())?.len() > 1,
    };
    Ok((unit, extent))
}

/// The sysfs directory of a block device.
fn sysfs_entry(device: &Path) -> Result<PathBuf, LogicalUnitError> {
    let metadata = fs::metadata(device).map_err(LogicalUnitError::Unreadable)?;
    if !metadata.file_type().is_block_device() {
        return Err(LogicalUnitError::NotBlockDevice);
    }
    let number = metadata.rdev();
    let number = format!("{}:{}", libc::major(number), libc::minor(number));
    fs::canonicalize(Path::new("/sys/dev/block").join(number)).map_err(LogicalUnitError::Unreadable)
}

/// The device node that belongs to a sysfs directory.
fn device_path(entry: &Path) -> PathBuf {
    // sysfs replaces `/` in a device name with `!`.
    Path::new("/dev").join(entry.file_name().unwrap_or_default().to_string_lossy().replace('!', "/"))
}

/// The targets of the symbolic links in a directory.
fn linked_entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    kernel::list_dir(directory)?
        .iter()
        .filter_map(|link| optional_fs::canonical_path(link).transpose())
        .collect()
}

fn read_text(path: &Path) -> io::Result<Option<String>> {
    Ok(kernel::read_text(path)?.map(|text| text.trim().to_owned()))
}

fn read_number(path: &Path) -> Result<u64, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    text.trim().parse().map_err(|_| format!("{} does not contain a number", path.display()))
}

#[cfg(test)]
mod tests;
