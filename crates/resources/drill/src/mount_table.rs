//! Decides which of the node's mounts appear in the copy, without accessing any of them.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// The kernel's limit of symbolic links in a path.
const LINKS_MAX: usize = 40;
/// The file systems that get an overlay. Network and cluster file systems and automounts could block.
const LOCAL_TYPES: [&str; 12] = [
    "bcachefs", "btrfs", "erofs", "ext2", "ext3", "ext4", "f2fs", "overlay", "squashfs", "tmpfs", "xfs",
    "zfs",
];

/// The copy has its own version of the first four. The others hold the mounts of running containers.
const EXCLUDED_DIRS: [&str; 7] =
    ["/dev", "/proc", "/run", "/sys", "/var/lib/containers", "/var/lib/docker", "/var/lib/kubelet"];

/// A mount that appears in the copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LocalMount {
    pub(crate) point: PathBuf,
}

/// The mounts of the node.
#[derive(Debug)]
pub(crate) struct MountTable {
    /// Parents come before their children.
    pub(crate) local: Vec<LocalMount>,
    absent: Vec<PathBuf>,
}

impl MountTable {
    /// Parses `/proc/self/mounts`. A mount point of the cluster stands for the target of its symbolic links too.
    pub(crate) fn parse(table: &str, cluster_mounts: &BTreeSet<PathBuf>) -> Self {
        // A later mount hides an earlier one at the same point.
        let visible: BTreeMap<PathBuf, &str> = table
            .lines()
            .filter_map(|line| {
                let mut fields = line.split(' ').skip(1);
                Some((unescape(fields.next()?), fields.next()?))
            })
            .collect();
        // A path that is in the table has no links, and its file system may hang.
        let mounted = cluster_mounts.iter().filter(|path| visible.contains_key(*path));
        let readable = Self::select(visible.clone(), mounted.cloned());
        let targets = cluster_mounts.iter().filter_map(|path| readable.resolve(path).filter(|it| it != path));
        Self::select(visible, cluster_mounts.iter().cloned().chain(targets))
    }

    /// `visible` has the type of the file system at each mount point.
    fn select(visible: BTreeMap<PathBuf, &str>, excluded: impl Iterator<Item = PathBuf>) -> Self {
        let absent = EXCLUDED_DIRS.iter().map(PathBuf::from).chain(excluded);
        let mut mounts = Self { local: Vec::new(), absent: absent.collect() };
        for (point, kind) in visible {
            if LOCAL_TYPES.contains(&kind) && mounts.is_copied(&point) {
                mounts.local.push(LocalMount { point });
            } else if mounts.is_copied(&point) {
                mounts.absent.push(point);
            }
        }
        mounts
    }

    /// Whether the copy shows the node's version of a path.
    pub(crate) fn is_copied(&self, path: &Path) -> bool {
        !self.absent.iter().any(|dir| path.starts_with(dir))
    }

    /// Follows the symbolic links of a path, as long as it stays on file systems that are copied.
    pub(crate) fn resolve(&self, path: &Path) -> Option<PathBuf> {
        let (mut resolved, mut rest, mut links) = (PathBuf::new(), path.to_owned(), 0);
        while let Some(part) = rest.components().next() {
            let after: PathBuf = rest.components().skip(1).collect();
            match part {
                Component::ParentDir => drop(resolved.pop()),
                part => resolved.push(part),
            }
            if !self.is_copied(&resolved.join(&after)) || links > LINKS_MAX {
                return None;
            }
            rest = match resolved.read_link() {
                Ok(target) => {
                    resolved.pop();
                    links += 1;
                    target.join(after)
                }
                Err(_) => after,
            };
        }
        Some(resolved)
    }

    /// The location of a path in the upper layers, relative to the memory file system.
    pub(crate) fn upper_path(&self, path: &Path) -> Option<PathBuf> {
        self.local.iter().enumerate().rev().find_map(|(index, mount)| {
            Some(Path::new(&index.to_string()).join("upper").join(path.strip_prefix(&mount.point).ok()?))
        })
    }
}

/// Undoes the kernel's octal escapes.
fn unescape(field: &str) -> PathBuf {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.iter().fold(field.to_owned(), |text, (code, plain)| text.replace(code, plain)).into()
}

#[cfg(test)]
crate::golden::formats!("mount-table": LocalMount);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_of_a_linked_mount_point_belongs_to_the_cluster() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("target", dir.path().join("link")).unwrap();
        let mounts = MountTable::parse("", &[dir.path().join("link/data")].into());
        let copied = ["target/data/file", "target/other"].map(|it| mounts.is_copied(&dir.path().join(it)));
        assert_eq!(copied, [false, true]);
    }

    #[test]
    fn only_local_mounts_outside_shared_storage_are_copied() {
        let table = "/dev/vda / ext4 rw 0 0\ntmpfs /run tmpfs rw 0 0\n/dev/vdb /srv/my\\040data xfs ro,noexec 0 0\n\
                     nas:/x /mnt/nas nfs4 rw 0 0\ntmpfs /mnt/nas/cache tmpfs rw 0 0\n/dev/sdc /srv/db ext4 rw 0 0\n\
                     /dev/vdc /home ext4 rw 0 0\nsystemd-1 /home autofs rw 0 0\n/dev/vdd /boot/efi vfat rw 0 0\n";
        let mounts = MountTable::parse(table, &BTreeSet::from(["/srv/db".into()]));
        let data = LocalMount { point: "/srv/my data".into() };
        assert_eq!(mounts.local, [LocalMount { point: "/".into() }, data]);
        assert!(mounts.is_copied(Path::new("/srv/dbx")) && !mounts.is_copied(Path::new("/mnt/nas/file")));
        assert_eq!(mounts.upper_path(Path::new("/srv/my data/a")), Some("1/upper/a".into()));
        assert_eq!(mounts.upper_path(Path::new("/srv/b")), Some("0/upper/srv/b".into()));
    }
}
