//! Reads the kernel's mount tables, which does not access any mounted file system.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::types) struct Mount {
    pub(in crate::types) id: u64,
    /// The `major:minor` number of the mounted device.
    pub(in crate::types) device: String,
    pub(in crate::types) mount_point: PathBuf,
    pub(in crate::types) source: PathBuf,
    pub(in crate::types) access: MountAccess,
}

/// The access that a mount allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::types) enum MountAccess {
    /// Read-write.
    ReadWrite,
    /// Read-only: mounted or remounted that way.
    ReadOnly,
    /// The file system has shut down after an error to protect its data. Since Linux 6.12, ext4 shows this with
    /// separate mount options, while the mount still appears to be read-write.
    ShutDown,
}

/// A mount in another mount namespace, with a process in that namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::types) struct NamespaceMount {
    pub(in crate::types) mount: Mount,
    pub(in crate::types) pid: i32,
}

/// Returns the mounts of this process's namespace, in mount order.
pub(in crate::types) fn local_mounts() -> io::Result<Vec<Mount>> {
    Ok(parse_mountinfo(&fs::read("/proc/self/mountinfo")?))
}

/// Returns the topmost mount at `path`.
pub(in crate::types) fn find_mount_at(path: &Path) -> io::Result<Option<Mount>> {
    Ok(local_mounts()?.into_iter().rfind(|mount| mount.mount_point == path))
}

/// Returns the mounts of all other mount namespaces, such as containers and services with private mounts. Each
/// namespace is read through one of its processes.
pub(in crate::types) fn other_namespace_mounts() -> Vec<NamespaceMount> {
    let mut seen: BTreeSet<PathBuf> = fs::read_link("/proc/self/ns/mnt").into_iter().collect();
    let mut all = Vec::new();
    for pid in list_pids() {
        // Skip processes that have exited or are not accessible.
        let Ok(namespace) = fs::read_link(format!("/proc/{pid}/ns/mnt")) else { continue };
        if seen.insert(namespace)
            && let Ok(list) = fs::read(format!("/proc/{pid}/mountinfo"))
        {
            all.extend(parse_mountinfo(&list).into_iter().map(|mount| NamespaceMount { mount, pid }));
        }
    }
    all
}

/// Returns the IDs of all processes.
pub(in crate::types) fn list_pids() -> Vec<i32> {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

fn parse_mountinfo(list: &[u8]) -> Vec<Mount> {
    list.split(|byte| *byte == b'\n').filter_map(parse_line).collect()
}

fn parse_line(line: &[u8]) -> Option<Mount> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let text = |field: &[u8]| String::from_utf8(field.to_vec()).ok();
    // Optional fields end with a dash.
    let dash = fields.iter().skip(6).position(|field| *field == b"-")? + 6;
    let has = |options: &[u8], word: &[u8]| options.split(|byte| *byte == b',').any(|found| found == word);
    let (of_mount, of_filesystem) = (*fields.get(5)?, *fields.get(dash + 3)?);
    let access = if has(of_filesystem, b"emergency_ro") || has(of_filesystem, b"shutdown") {
        MountAccess::ShutDown
    } else if has(of_mount, b"ro") || has(of_filesystem, b"ro") {
        MountAccess::ReadOnly
    } else {
        MountAccess::ReadWrite
    };
    Some(Mount {
        access,
        id: text(fields.first()?)?.parse().ok()?,
        device: text(fields.get(2)?)?,
        mount_point: unescape_path(fields.get(4)?),
        source: unescape_path(fields.get(dash + 2)?),
    })
}

/// Decodes the octal escapes for spaces, tabs, newlines and backslashes.
fn unescape_path(field: &[u8]) -> PathBuf {
    let mut bytes = Vec::with_capacity(field.len());
    let mut rest = field;
    while let Some((first, after)) = rest.split_first() {
        let octal = (*first == b'\\').then(|| after.get(..3)).flatten();
        let octal = octal.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok());
        bytes.push(octal.unwrap_or(*first));
        rest = if octal.is_some() { &after[3..] } else { after };
    }
    std::ffi::OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_optional_fields_and_escaped_paths() {
        let list =
            b"36 35 98:0 /mnt1 /mnt\\0402 rw,noatime master:1 shared:2 - ext3 /dev/root rw,errors=continue\n\
                     37 35 0:44 / /b\\134c rw - tmpfs none rw\ngarbage\n";
        let read = parse_mountinfo(list);
        assert_eq!(read.len(), 2);
        assert_eq!((read[0].id, read[0].device.as_str()), (36, "98:0"));
        assert_eq!(
            (read[0].mount_point.as_path(), read[0].source.as_path()),
            ("/mnt 2".as_ref(), "/dev/root".as_ref())
        );
        assert_eq!(read[1].mount_point, PathBuf::from("/b\\c"));
    }

    #[test]
    fn access_is_read_from_mount_and_superblock_options() {
        for (of_mount, of_filesystem, expected) in [
            ("rw,relatime", "rw,errors=remount-ro", MountAccess::ReadWrite),
            ("ro,relatime", "rw", MountAccess::ReadOnly),
            ("rw", "ro,data=ordered", MountAccess::ReadOnly),
            ("rw,relatime", "rw,errors=remount-ro,emergency_ro", MountAccess::ShutDown),
            ("rw", "rw,shutdown", MountAccess::ShutDown),
        ] {
            let list = format!("36 35 7:0 / /a {of_mount} - ext4 /dev/loop0 {of_filesystem}\n");
            assert_eq!(parse_mountinfo(list.as_bytes())[0].access, expected, "{list}");
        }
    }

    #[test]
    fn finds_root_mount() {
        assert!(find_mount_at(Path::new("/")).unwrap().is_some());
    }
}
