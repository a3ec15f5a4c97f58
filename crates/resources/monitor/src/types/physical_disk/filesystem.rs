//! Detects the file system of a device from its superblock, and selects the program that checks it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// A file system that was recognised on a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Filesystem {
    /// The file system type, as passed to `mount`.
    pub(super) kind: &'static str,
    /// Whether the file system detects a mount on another machine (ext4's multi-mount protection).
    pub(super) has_mmp: bool,
}

/// Detects the file system on `device`. Returns `None` if the type is unknown.
pub(super) fn detect(device: &Path) -> io::Result<Option<Filesystem>> {
    let file = File::open(device)?;
    // The magic number of btrfs is the furthest from the start, and ends at 64 KiB + 72.
    let mut head = vec![0; (64 << 10) + 128];
    let mut filled = 0;
    while filled < head.len() {
        match file.read_at(&mut head[filled..], filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(parse_superblock(&head))
}

fn parse_superblock(head: &[u8]) -> Option<Filesystem> {
    let has = |at: usize, magic: &[u8]| head.get(at..at + magic.len()) == Some(magic);
    let number = |at: usize| Some(u32::from_le_bytes(head.get(at..at + 4)?.try_into().ok()?));
    let plain = |kind| Some(Filesystem { kind, has_mmp: false });
    if has(1024 + 56, &[0x53, 0xef]) {
        let (journal, incompatible) = (number(1024 + 92)? & 0x4 != 0, number(1024 + 96)?);
        // Features that only ext4 supports: extents, 64bit, mmp and flex_bg.
        let kind = match (incompatible & 0x3c0 != 0, journal) {
            (true, _) => "ext4",
            (false, true) => "ext3",
            (false, false) => "ext2",
        };
        return Some(Filesystem { kind, has_mmp: incompatible & 0x100 != 0 });
    }
    if has(0, b"XFSB") {
        return plain("xfs");
    }
    if has((64 << 10) + 64, b"_BHRfS_M") {
        return plain("btrfs");
    }
    if has(510, &[0x55, 0xaa]) && (has(82, b"FAT32") || has(54, b"FAT16") || has(54, b"FAT12")) {
        return plain("vfat");
    }
    None
}

/// Whether a file system of type `found` can be mounted as `wanted`.
pub(super) fn is_mountable_as(found: &str, requested: &str) -> bool {
    found == requested || found.starts_with("ext") && requested.starts_with("ext")
}

/// Returns the program and option for an unattended check and repair. File systems that recover when they are mounted
/// have none.
pub(super) fn fsck_command(kind: &str) -> Option<(&'static str, &'static str)> {
    match kind {
        "ext2" | "ext3" | "ext4" => Some(("e2fsck", "-p")),
        "vfat" => Some((super::check::FSCK_VFAT, "-a")),
        _ => None,
    }
}

/// Returns instructions for repairing a corrupt file system manually.
pub(super) fn repair_hint(kind: &str) -> &'static str {
    match kind {
        "xfs" => "inspect the damage with `xfs_repair -n`, then repair it with `xfs_repair`",
        "btrfs" => "inspect the damage with `btrfs check`, and recover readable data with `btrfs restore`",
        _ => "see the kernel log (`dmesg`) for the damage, then repair the file system with its `fsck`",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(marks: &[(usize, &[u8])], expected: Option<&str>) {
        let mut head = vec![0; (64 << 10) + 128];
        for (at, magic) in marks {
            head[*at..*at + magic.len()].copy_from_slice(magic);
        }
        assert_eq!(parse_superblock(&head).map(|found| found.kind), expected);
    }

    #[test]
    fn file_systems_are_detected_by_magic_number() {
        check(&[], None);
        check(&[(1080, &[0x53, 0xef])], Some("ext2"));
        check(&[(1080, &[0x53, 0xef]), (1116, &[4])], Some("ext3"));
        check(&[(1080, &[0x53, 0xef]), (1116, &[4]), (1120, &[0x40])], Some("ext4"));
        check(&[(0, b"XFSB")], Some("xfs"));
        check(&[(510, &[0x55, 0xaa]), (82, b"FAT32   ")], Some("vfat"));
        check(&[(510, &[0x55, 0xaa])], None);
        check(&[((64 << 10) + 64, b"_BHRfS_M")], Some("btrfs"));
        assert_eq!(parse_superblock(&[0x53; 100]), None);
    }

    #[test]
    fn ext_types_are_interchangeable() {
        assert!(is_mountable_as("ext3", "ext4") && is_mountable_as("xfs", "xfs"));
        assert!(!is_mountable_as("xfs", "ext4") && !is_mountable_as("ext4", "xfs"));
    }
}
