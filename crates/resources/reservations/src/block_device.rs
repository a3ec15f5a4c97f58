//! The disk that a block device belongs to, as the kernel describes it in sysfs.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// The whole disk of a device, which is the device itself unless it is a partition. The error says why a reservation is
/// out of the question.
pub(crate) fn whole_disk(device: &Path) -> Result<PathBuf, String> {
    Ok(Path::new("/dev").join(whole_disk_name(&sysfs_entry(device)?)?))
}

/// The folder of a block device in sysfs.
fn sysfs_entry(device: &Path) -> Result<PathBuf, String> {
    let unreadable = |error: io::Error| format!("it cannot be looked at: {error}");
    let metadata = fs::metadata(device).map_err(unreadable)?;
    if !metadata.file_type().is_block_device() {
        return Err("it is no block device".to_owned());
    }
    let number = metadata.rdev();
    let number = format!("{}:{}", libc::major(number), libc::minor(number));
    fs::canonicalize(Path::new("/sys/dev/block").join(number)).map_err(unreadable)
}

/// A part of a disk: where it begins, and how long it and its blocks are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The first block, counted on the whole disk.
    pub(crate) first_block: u64,
    pub(crate) block_bytes: usize,
    pub(crate) bytes: u64,
    /// It is one of several partitions of its disk.
    pub(crate) has_siblings: bool,
}

/// The whole disk of a device, and where the device lies on it. The error says why that is no use.
pub(crate) fn disk_extent(device: &Path) -> Result<(PathBuf, Extent), String> {
    let entry = sysfs_entry(device)?;
    let is_partition = entry.join("partition").exists();
    let disk = entry.parent().filter(|_| is_partition).unwrap_or(&entry);
    if disk.join("dm").exists() {
        return Err("it is a device of the device mapper; name one of its disks".to_owned());
    }
    let extent = extent(&entry, disk, is_partition)?;
    let name = disk.file_name().unwrap_or_default().to_string_lossy().replace('!', "/");
    Ok((Path::new("/dev").join(name), extent))
}

fn extent(entry: &Path, disk: &Path, is_partition: bool) -> Result<Extent, String> {
    /// sysfs counts in these, whatever the disk's own blocks are.
    const SECTOR_BYTES: u64 = 512;
    let number = |path: PathBuf| -> Result<u64, String> {
        let text = fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        text.trim().parse().map_err(|_| format!("{} holds no number", path.display()))
    };
    let block_bytes = number(disk.join("queue/logical_block_size"))?.max(SECTOR_BYTES);
    let start = if is_partition { number(entry.join("start"))? } else { 0 };
    Ok(Extent {
        first_block: start * SECTOR_BYTES / block_bytes,
        block_bytes: usize::try_from(block_bytes).unwrap_or(usize::MAX),
        bytes: number(entry.join("size"))? * SECTOR_BYTES,
        has_siblings: is_partition && partition_count(disk) > 1,
    })
}

/// The name below `/dev` of the whole disk of the device with this folder in sysfs.
fn whole_disk_name(entry: &Path) -> Result<String, String> {
    let disk = match entry.parent().filter(|_| entry.join("partition").exists()) {
        None => entry,
        Some(disk) => {
            let partitions = partition_count(disk);
            if partitions > 1 {
                return Err(format!(
                    "it is one of {partitions} partitions, and a reservation holds for the whole disk"
                ));
            }
            disk
        }
    };
    if let Ok(uuid) = fs::read_to_string(disk.join("dm/uuid")) {
        return Err(match uuid.starts_with("mpath-") {
            true => {
                "it is a multipath device, and a path that appears later would not be registered".to_owned()
            }
            false => "it is a volume of the device mapper, which shares its disks with others".to_owned(),
        });
    }
    // A slash in a device's name is an exclamation mark in sysfs.
    Ok(disk.file_name().unwrap_or_default().to_string_lossy().replace('!', "/"))
}

fn partition_count(disk: &Path) -> usize {
    let entries = fs::read_dir(disk).into_iter().flatten().flatten();
    entries.filter(|entry| entry.path().join("partition").exists()).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = folder.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        folder
    }

    #[test]
    fn the_only_partition_stands_for_its_disk() {
        let sys = folder_with(&[("cciss!c0d0/cciss!c0d0p1/partition", "1\n"), ("cciss!c0d0/size", "9\n")]);
        let disk = sys.path().join("cciss!c0d0");
        assert_eq!(whole_disk_name(&disk), Ok("cciss/c0d0".to_owned()));
        assert_eq!(whole_disk_name(&disk.join("cciss!c0d0p1")), Ok("cciss/c0d0".to_owned()));
    }

    #[test]
    fn a_partition_begins_where_sysfs_says() {
        let sys = folder_with(&[
            ("sdb/queue/logical_block_size", "4096\n"),
            ("sdb/size", "81920\n"),
            ("sdb/sdb1/partition", "1\n"),
            ("sdb/sdb1/start", "2048\n"),
            ("sdb/sdb1/size", "4096\n"),
        ]);
        let disk = sys.path().join("sdb");
        let found = extent(&disk.join("sdb1"), &disk, true);
        assert_eq!(
            found,
            Ok(Extent { first_block: 256, block_bytes: 4096, bytes: 2 << 20, has_siblings: false })
        );
        assert_eq!(extent(&disk, &disk, false).unwrap().first_block, 0);
        fs::create_dir(disk.join("sdb2")).unwrap();
        fs::write(disk.join("sdb2/partition"), "2\n").unwrap();
        assert!(extent(&disk.join("sdb1"), &disk, true).unwrap().has_siblings);
    }

    #[test]
    fn one_of_several_partitions_is_refused() {
        let sys = folder_with(&[("sdb/sdb1/partition", "1\n"), ("sdb/sdb2/partition", "2\n")]);
        let refused = whole_disk_name(&sys.path().join("sdb/sdb2")).unwrap_err();
        assert!(refused.contains("one of 2 partitions"), "{refused}");
        assert_eq!(whole_disk_name(&sys.path().join("sdb")), Ok("sdb".to_owned()));
    }

    #[test]
    fn devices_of_the_device_mapper_are_refused() {
        let sys = folder_with(&[("dm-0/dm/uuid", "mpath-3600\n"), ("dm-1/dm/uuid", "LVM-abc\n")]);
        for (name, why) in [("dm-0", "multipath device"), ("dm-1", "shares its disks")] {
            let refused = whole_disk_name(&sys.path().join(name)).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn a_file_is_no_disk() {
        assert_eq!(whole_disk(Path::new("/dev/null")), Err("it is no block device".to_owned()));
        assert!(whole_disk(Path::new("/dev/none")).unwrap_err().contains("cannot be looked at"));
    }
}
