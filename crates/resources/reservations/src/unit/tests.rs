//! Tests with a directory in the layout of sysfs.

use super::*;

struct Sysfs(tempfile::TempDir);

impl Sysfs {
    fn with(files: &[(&str, &str)]) -> Self {
        let sys = Self(tempfile::tempdir().unwrap());
        for (path, content) in files {
            let path = sys.entry(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{content}\n")).unwrap();
        }
        sys
    }

    fn entry(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(name)
    }

    /// Records that the device `upper` is mapped to `lower`.
    fn stack(&self, upper: &str, lower: &str) {
        for (from, directory, to) in [(upper, "slaves", lower), (lower, "holders", upper)] {
            let directory = self.entry(from).join(directory);
            fs::create_dir_all(&directory).unwrap();
            std::os::unix::fs::symlink(self.entry(to), directory.join(to)).unwrap();
        }
    }

    fn unit(&self, name: &str) -> Result<LogicalUnit, String> {
        LogicalUnit::of_entry(&self.entry(name)).map_err(|error| error.to_string())
    }
}

/// A multipath device with two partitions, and a thin volume on the first of them.
fn multipath() -> Sysfs {
    let sys = Sysfs::with(&[
        ("sda/device/wwid", "naa.6001"),
        ("sda/device/state", "running"),
        ("sdb/device/wwid", "naa.6001"),
        ("sdb/device/state", "blocked"),
        ("sdc/device/wwid", "naa.6001"),
        ("sdc/device/state", "running"),
        ("sdd/device/wwid", "naa.6002"),
        ("sdd/device/state", "running"),
        ("dm-0/dm/uuid", "mpath-36001"),
        ("dm-0/dm/name", "data"),
        ("dm-0/size", "4096"),
        ("dm-0/queue/logical_block_size", "512"),
        ("dm-1/dm/uuid", "part1-mpath-36001"),
        ("dm-2/dm/uuid", "part2-mpath-36001"),
        ("dm-3/dm/uuid", "LVM-abc-tpool"),
        ("dm-4/dm/uuid", "LVM-abd"),
        ("dm-5/dm/uuid", "CRYPT-LUKS2-abe"),
    ]);
    let layers = [
        ("dm-0", "sda"),
        ("dm-0", "sdb"),
        ("dm-1", "dm-0"),
        ("dm-2", "dm-0"),
        ("dm-3", "dm-1"),
        ("dm-4", "dm-3"),
    ];
    for (upper, lower) in layers {
        sys.stack(upper, lower);
    }
    sys
}

#[test]
fn partition_resolves_to_its_disk_and_extent() {
    let sys = Sysfs::with(&[
        ("cciss!c0d0/queue/logical_block_size", "4096"),
        ("cciss!c0d0/size", "81920"),
        ("cciss!c0d0/p1/partition", "1"),
        ("cciss!c0d0/p1/start", "2048"),
        ("cciss!c0d0/p1/size", "4096"),
        ("cciss!c0d0/p2/partition", "2"),
        ("cciss!c0d0/p2/size", "2"),
    ]);
    let (unit, extent) = read_extent(&sys.entry("cciss!c0d0/p1")).unwrap();
    assert_eq!(unit.device(), Path::new("/dev/cciss/c0d0"));
    assert_eq!(extent, Extent { first_block: 256, block_bytes: 4096, bytes: 2 << 20, has_siblings: false });
    assert_eq!(read_extent(&sys.entry("cciss!c0d0")).unwrap().1.first_block, 0);
    fs::write(sys.entry("cciss!c0d0/p2/size"), "4096\n").unwrap();
    assert!(read_extent(&sys.entry("cciss!c0d0/p1")).unwrap().1.has_siblings);
}

#[test]
fn mapped_partition_resolves_to_its_multipath_device() {
    let unit = multipath().unit("dm-2").unwrap();
    assert!(unit.is_multipath() && unit.device() == Path::new("/dev/mapper/data"), "{unit:?}");
    assert_eq!(multipath().unit("dm-0").unwrap().multipath_wwid.as_deref(), Some("36001"));
    let sys = multipath();
    assert_eq!(
        sys.unit("dm-0").unwrap().partitions().unwrap(),
        ["/dev/dm-1", "/dev/dm-2"].map(PathBuf::from)
    );
}

#[test]
fn paths_include_new_ones_and_exclude_blocked_ones() {
    let sys = multipath();
    let paths = sys.unit("dm-0").unwrap().paths_in(sys.0.path());
    let devices: Vec<PathBuf> = paths.into_iter().map(|path| path.device).collect();
    assert_eq!(devices, ["/dev/sda", "/dev/sdc"].map(PathBuf::from));
}

#[test]
fn other_mapped_devices_are_not_disks() {
    let sys = multipath();
    assert!(sys.unit("dm-4").unwrap_err().contains("`volume_group` is not set"));
    assert!(sys.unit("dm-5").unwrap_err().contains("other than a multipath device"));
    assert_eq!(physical_volumes_below(&sys.entry("dm-4")).unwrap(), [PathBuf::from("/dev/dm-1")]);
}

#[test]
fn only_a_whole_multipath_device_has_an_extent() {
    let sys = multipath();
    assert_eq!(read_extent(&sys.entry("dm-0")).unwrap().1.bytes, 2 << 20);
    for name in ["dm-1", "dm-4"] {
        assert!(read_extent(&sys.entry(name)).unwrap_err().contains("not a whole multipath device"));
    }
}

#[test]
fn unreadable_map_is_neither_a_plain_disk_nor_an_absent_partition() {
    let sys = multipath();
    fs::remove_file(sys.entry("dm-2/dm/uuid")).unwrap();
    fs::create_dir(sys.entry("dm-2/dm/uuid")).unwrap();
    assert!(sys.unit("dm-2").unwrap_err().contains("cannot read"));
    assert!(sys.unit("dm-0").unwrap().partitions().is_err());
}
