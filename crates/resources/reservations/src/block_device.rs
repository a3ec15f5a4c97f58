//! Finds the disk that a block device belongs to, using sysfs.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// Returns the whole disk of a device, which is the device itself unless it is a partition. The error explains why the
/// device cannot be reserved.
pub(crate) fn whole_disk(device: &Path) -> Result<PathBuf, String> {
    Ok(Path::new("/dev").join(whole_disk_name(&sysfs_entry(device)?)?))
}

/// The sysfs directory of a block device.
fn sysfs_entry(device: &Path) -> Result<PathBuf, String> {
    let unreadable = |error: io::Error| format!("could not inspect the device: {error}");
    let metadata = fs::metadata(device).map_err(unreadable)?;
    if !metadata.file_type().is_block_device() {
        return Err("the path is not a block device".to_owned());
    }
    let number = metadata.rdev();
    let number = format!("{}:{}", libc::major(number), libc::minor(number));
    fs::canonicalize(Path::new("/sys/dev/block").join(number)).map_err(unreadable)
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
pub(crate) fn disk_extent(device: &Path) -> Result<(PathBuf, Extent), String> {
    let entry = sysfs_entry(device)?;
    let is_partition = entry.join("partition").exists();
    let disk = entry.parent().filter(|_| is_partition).unwrap_or(&entry);
    if disk.join("dm").exists() {
        return Err("device-mapper devices are not supported; specify one of the underlying disks".to_owned());
    }
    let extent = read_extent(&entry, disk, is_partition)?;
    let name = disk.file_name().unwrap_or_default().to_string_lossy().replace('!', "/");
    Ok((Path::new("/dev").join(name), extent))
}

fn read_extent(entry: &Path, disk: &Path, is_partition: bool) -> Result<Extent, String> {
    /// sysfs counts in 512-byte sectors, regardless of the disk's logical block size.
    const SECTOR_BYTES: u64 = 512;
    let read_number = |path: PathBuf| -> Result<u64, String> {
        let text = fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        text.trim().parse().map_err(|_| format!("{} does not contain a number", path.display()))
    };
    let block_bytes = read_number(disk.join("queue/logical_block_size"))?.max(SECTOR_BYTES);
    let start = if is_partition { read_number(entry.join("start"))? } else { 0 };
    Ok(Extent {
        first_block: start * SECTOR_BYTES / block_bytes,
        block_bytes: usize::try_from(block_bytes).unwrap_or(usize::MAX),
        bytes: read_number(entry.join("size"))? * SECTOR_BYTES,
        has_siblings: is_partition && partition_count(disk) > 1,
    })
}

/// Returns the name, relative to `/dev`, of the whole disk of the device whose sysfs directory is `entry`.
fn whole_disk_name(entry: &Path) -> Result<String, String> {
    let disk = match entry.parent().filter(|_| entry.join("partition").exists()) {
        None => entry,
        Some(disk) => {
            let partitions = partition_count(disk);
            if partitions > 1 {
                return Err(format!(
                    "the device is one of {partitions} partitions, and a reservation applies to the whole disk"
                ));
            }
            disk
        }
    };
    if let Ok(uuid) = fs::read_to_string(disk.join("dm/uuid")) {
        return Err(match uuid.starts_with("mpath-") {
            true => {
                "the disk is a multipath device, and a path added later would not be registered".to_owned()
            }
            false => {
                "the device is a device-mapper volume, which shares its disks with other volumes".to_owned()
            }
        });
    }
    // sysfs replaces `/` in a device name with `!`.
    Ok(disk.file_name().unwrap_or_default().to_string_lossy().replace('!', "/"))
}

fn partition_count(disk: &Path) -> usize {
    let entries = fs::read_dir(disk).into_iter().flatten().flatten();
    entries.filter(|entry| entry.path().join("partition").exists()).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = dir.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        dir
    }

    #[test]
    fn sole_partition_resolves_to_its_disk() {
        let sys = dir_with(&[("cciss!c0d0/cciss!c0d0p1/partition", "1\n"), ("cciss!c0d0/size", "9\n")]);
        let disk = sys.path().join("cciss!c0d0");
        assert_eq!(whole_disk_name(&disk), Ok("cciss/c0d0".to_owned()));
        assert_eq!(whole_disk_name(&disk.join("cciss!c0d0p1")), Ok("cciss/c0d0".to_owned()));
    }

    #[test]
    fn partition_extent_is_read_from_sysfs() {
        let sys = dir_with(&[
            ("sdb/queue/logical_block_size", "4096\n"),
            ("sdb/size", "81920\n"),
            ("sdb/sdb1/partition", "1\n"),
            ("sdb/sdb1/start", "2048\n"),
            ("sdb/sdb1/size", "4096\n"),
        ]);
        let disk = sys.path().join("sdb");
        let found = read_extent(&disk.join("sdb1"), &disk, true);
        assert_eq!(
            found,
            Ok(Extent { first_block: 256, block_bytes: 4096, bytes: 2 << 20, has_siblings: false })
        );
        assert_eq!(read_extent(&disk, &disk, false).unwrap().first_block, 0);
        fs::create_dir(disk.join("sdb2")).unwrap();
        fs::write(disk.join("sdb2/partition"), "2\n").unwrap();
        assert!(read_extent(&disk.join("sdb1"), &disk, true).unwrap().has_siblings);
    }

    #[test]
    fn one_of_several_partitions_is_refused() {
        let sys = dir_with(&[("sdb/sdb1/partition", "1\n"), ("sdb/sdb2/partition", "2\n")]);
        let error = whole_disk_name(&sys.path().join("sdb/sdb2")).unwrap_err();
        assert!(error.contains("one of 2 partitions"), "{error}");
        assert_eq!(whole_disk_name(&sys.path().join("sdb")), Ok("sdb".to_owned()));
    }

    #[test]
    fn device_mapper_devices_are_refused() {
        let sys = dir_with(&[("dm-0/dm/uuid", "mpath-3600\n"), ("dm-1/dm/uuid", "LVM-abc\n")]);
        for (name, expected) in [("dm-0", "multipath device"), ("dm-1", "shares its disks")] {
            let error = whole_disk_name(&sys.path().join(name)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn non_block_device_is_rejected() {
        assert_eq!(whole_disk(Path::new("/dev/null")), Err("the path is not a block device".to_owned()));
        assert!(whole_disk(Path::new("/dev/none")).unwrap_err().contains("could not inspect the device"));
    }
}
