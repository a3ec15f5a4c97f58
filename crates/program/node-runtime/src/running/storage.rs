//! Finds the storage that programs on this node can write to, and the part of it that may be shared with other
//! machines.
//!
//! Disks are identified by the kernel's `wwid` or `serial`. Network file systems are recognized by type, and an unknown
//! type counts as shared. The mount table is read once a second; disks are scanned after a change, and once a minute.

use model::stored::StorageReach;
use optional_fs::kernel;
use resource_api::reservation::{collect_disks, disk_identity};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

/// File system types that other machines cannot access.
const LOCAL_FILE_SYSTEMS: [&str; 36] = [
    "aufs",
    "bcachefs",
    "binfmt_misc",
    "bpf",
    "cgroup",
    "cgroup2",
    "configfs",
    "debugfs",
    "devpts",
    "devtmpfs",
    "ecryptfs",
    "efivarfs",
    "fuse.gvfsd-fuse",
    "fuse.lxcfs",
    "fuse.portal",
    "fuse.snapfuse",
    "fuseblk",
    "fusectl",
    "hugetlbfs",
    "mqueue",
    "nfsd",
    "nsfs",
    "overlay",
    "proc",
    "pstore",
    "ramfs",
    "resctrl",
    "rootfs",
    "rpc_pipefs",
    "securityfs",
    "selinuxfs",
    "sysfs",
    "tmpfs",
    "tracefs",
    "ubifs",
    "zfs",
];

/// Cluster file systems, which several machines mount at the same time.
const CLUSTER_FILE_SYSTEMS: [&str; 4] = ["gfs", "gfs2", "ocfs2", "vmfs"];

/// The operating system's own automounts.
const SYSTEM_AUTOMOUNTS: [&str; 4] = ["/proc/sys/fs/binfmt_misc", "/boot", "/boot/efi", "/efi"];

/// Block devices that hold no shared data of their own, such as RAM disks and loop devices.
const VIRTUAL_DEVICES: [&str; 6] = ["loop", "ram", "zram", "sr", "fd", "mtdblock"];

/// Block devices that are backed by another machine.
const REMOTE_DEVICES: [&str; 3] = ["drbd", "nbd", "rbd"];

/// The maximum number of shared storage entries to list. One entry is enough to treat the storage as shared.
const SHARED_ENTRIES_MAX: usize = 16;

/// The interval at which disks are scanned even if the mount table and the list of disks are unchanged.
const RESCAN_INTERVAL: Duration = Duration::from_secs(60);

/// The accessible storage, cached until something changes.
#[derive(Debug, Default)]
pub(super) struct StorageScanner {
    last_scan: Option<(String, BTreeSet<String>, Instant)>,
    reach: Option<StorageReach>,
    claimed: ClaimedDevices,
}

/// The block devices that have been claimed since the daemon started, such as the system disk of a container's host.
///
/// The probe is an exclusive open. If it succeeds, a concurrent `mount` or `drbdadm up` fails with `EBUSY`. So a device
/// that was found free, or that appeared later, is not probed. It counts as unused, which is the safe assumption.
#[derive(Debug, Default)]
struct ClaimedDevices {
    /// `None` before the first update.
    names: Option<BTreeSet<String>>,
}

impl ClaimedDevices {
    /// Returns the devices that are still present and claimed.
    fn update(
        &mut self,
        present: &BTreeSet<String>,
        mut is_claimed: impl FnMut(&str) -> io::Result<bool>,
    ) -> io::Result<&BTreeSet<String>> {
        let names = self.names.get_or_insert_with(|| present.clone());
        for name in names.clone() {
            if !(present.contains(&name) && is_claimed(&name)?) {
                names.remove(&name);
            }
        }
        Ok(names)
    }
}

impl StorageScanner {
    /// The result of the latest scan; `None` before the first.
    pub(super) fn reach(&self) -> Option<&StorageReach> {
        self.reach.as_ref()
    }

    /// Updates the result if the mounts or disks have changed, or the cache has expired.
    pub(super) fn scan(&mut self) {
        self.scan_root(Path::new("/"));
    }

    fn scan_root(&mut self, root: &Path) {
        if let Err(error) = self.try_scan(root) {
            // The storage is unknown, and other nodes must not assume that it is local.
            if self.reach.take().is_some() {
                tracing::warn!(%error, "could not determine which storage is shared");
            }
            self.last_scan = None;
        }
    }

    fn try_scan(&mut self, root: &Path) -> io::Result<()> {
        let mounts = fs::read_to_string(root.join("proc/self/mountinfo"))?;
        let disks = entry_names(&root.join("sys/block"))?;
        let is_known = self.last_scan.as_ref().is_some_and(|(scanned, known, at)| {
            *scanned == mounts && *known == disks && at.elapsed() < RESCAN_INTERVAL
        });
        if !is_known {
            let swaps = kernel::read_text(root.join("proc/swaps"))?.unwrap_or_default();
            self.reach = Some(reach(root, &mounts, &swaps, &disks, &mut self.claimed)?);
            self.last_scan = Some((mounts, disks, Instant::now()));
        }
        Ok(())
    }
}

/// Adds the disks of `seen` that this node no longer sees and another node still has. The path to such a disk may
/// return while the other node is frozen, and then both could write to it.
pub(super) fn with_lost_disks(
    mut reach: StorageReach,
    seen: &mut BTreeSet<String>,
    is_elsewhere: impl Fn(&str) -> bool,
) -> StorageReach {
    seen.extend(reach.used.iter().chain(&reach.unused).cloned());
    let lost = seen.iter().filter(|disk| !reach.used.contains(*disk) && is_elsewhere(disk));
    reach.unused.extend(lost.cloned());
    reach
}

fn entry_names(dir: &Path) -> io::Result<BTreeSet<String>> {
    Ok(kernel::list_dir(dir)?
        .iter()
        .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
        .collect())
}

/// A mounted file system, parsed from a line of `/proc/self/mountinfo`.
#[derive(Debug, PartialEq, Eq)]
struct Mount<'m> {
    /// `MAJOR:MINOR` of its device.
    device: &'m str,
    point: &'m str,
    kind: &'m str,
    source: &'m str,
    is_read_only: bool,
}

impl<'m> Mount<'m> {
    fn parse(line: &'m str) -> Option<Self> {
        let (before, after) = line.split_once(" - ")?;
        let mut fields = before.split(' ').skip(2);
        let (device, _root, point, options) =
            (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let mut fields = after.split(' ');
        let (kind, source) = (fields.next()?, fields.next()?);
        let is_read_only = |options: &str| options.split(',').any(|option| option == "ro");
        let is_read_only = is_read_only(options) || is_read_only(fields.next().unwrap_or_default());
        Some(Self { device, point, kind, source, is_read_only })
    }

    /// Whether other machines may be able to write to this file system.
    fn is_shared(&self) -> bool {
        let is_on_disk = self.source.starts_with("/dev/") && !CLUSTER_FILE_SYSTEMS.contains(&self.kind);
        match self.kind {
            "autofs" => !SYSTEM_AUTOMOUNTS.contains(&self.point),
            kind => !self.is_read_only && !is_on_disk && !LOCAL_FILE_SYSTEMS.contains(&kind),
        }
    }
}

fn reach(
    root: &Path,
    mounts: &str,
    swaps: &str,
    disks: &BTreeSet<String>,
    claimed: &mut ClaimedDevices,
) -> io::Result<StorageReach> {
    let mounts: Vec<Mount<'_>> = mounts.lines().filter_map(Mount::parse).collect();
    let shared = mounts.iter().filter(|mount| mount.is_shared());
    let mut reach = StorageReach {
        shared: shared.map(|mount| format!("{} ({})", mount.point, mount.kind)).collect(),
        ..StorageReach::default()
    };
    let sources = mounts.iter().map(|mount| mount.source).filter(|source| source.starts_with("/dev/"));
    let swaps = swaps.lines().skip(1).filter_map(|line| line.split_whitespace().next());
    let paths = sources.chain(swaps).filter_map(|path| fs::canonicalize(root.join(&path[1..])).ok());
    let by_path = paths.filter_map(|path| Some(root.join("sys/class/block").join(path.file_name()?)));
    let by_number = mounts.iter().map(|mount| root.join("sys/dev/block").join(mount.device));
    let mut in_use = BTreeSet::new();
    for device in by_path.chain(by_number) {
        collect_disks(&device, &mut in_use);
    }
    // The disk of a replica is in use although nothing is mounted.
    for name in disks.iter().filter(|name| is_replicated_volume(name)) {
        collect_disks(&root.join("sys/block").join(name), &mut in_use);
    }
    // In a container or on a network-booted system, the mount table does not show all mounts of the machine.
    let is_on_disk = mounts.iter().any(|mount| mount.point == "/" && mount.source.starts_with("/dev/"));
    if !is_on_disk {
        let mut devices = entry_names(&root.join("sys/class/block"))?;
        devices.retain(|name| !is_replicated_volume(name));
        for name in claimed.update(&devices, |name| is_claimed(root, name))? {
            collect_disks(&root.join("sys/class/block").join(name), &mut in_use);
        }
    }
    for name in disks.iter().filter(|name| !is_replicated_volume(name) && can_be_opened(root, name)) {
        classify_disk(&root.join("sys/block").join(name), name, in_use.contains(name), &mut reach)?;
    }
    reach.shared = reach.shared.into_iter().take(SHARED_ENTRIES_MAX).collect();
    Ok(reach)
}

/// Whether the device belongs to a `replicated-volume`. It is not shared: a replaced primary completes no write.
fn is_replicated_volume(name: &str) -> bool {
    let minor = name.strip_prefix("drbd").and_then(|minor| minor.parse().ok());
    minor.is_some_and(|minor| model::desired::VolumeSettings::MINORS.contains(&minor))
}

fn try_open_device(root: &Path, name: &str, flags: OFlags) -> Result<(), Errno> {
    // Some drivers use subdirectories of `/dev`, which sysfs encodes as `!`.
    let path = root.join("dev").join(name.replace('!', "/"));
    let flags = flags | OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty()).map(drop)
}

/// Whether programs on this node can open a device. In a container they usually cannot.
fn can_be_opened(root: &Path, name: &str) -> bool {
    !matches!(try_open_device(root, name, OFlags::empty()), Err(Errno::PERM | Errno::ACCESS | Errno::NOENT))
}

/// Whether a device is mounted or used as swap, as opposed to being only part of a volume.
fn is_claimed(root: &Path, name: &str) -> io::Result<bool> {
    let dir = root.join("sys/class/block").join(name);
    let is_partition = |entry: &std::path::PathBuf| optional_fs::may_exist(entry.join("partition"));
    Ok(entry_names(&dir.join("holders"))?.is_empty()
        && !kernel::list_subdirs(&dir)?.iter().any(is_partition)
        && try_open_device(root, name, OFlags::EXCL) == Err(Errno::BUSY))
}

/// Classifies a disk as used, unused or shared. The text of a shared entry is stored and compared across versions.
fn classify_disk(dir: &Path, name: &str, is_used: bool, reach: &mut StorageReach) -> io::Result<()> {
    let text =
        |file: &str| kernel::read_text(dir.join(file)).map(|text| text.unwrap_or_default().trim().to_owned());
    let is_kind = |kinds: &[&str]| {
        kinds.iter().any(|kind| {
            name.strip_prefix(kind).is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
        })
    };
    let is_volume = !entry_names(&dir.join("slaves"))?.is_empty();
    let is_empty = text("size")?.parse::<u64>().unwrap_or(0) == 0;
    if is_kind(&VIRTUAL_DEVICES) || is_volume || is_empty || text("ro")? == "1" {
        return Ok(());
    }
    if is_kind(&REMOTE_DEVICES) {
        reach.shared.insert(format!("/dev/{name} (a disk of another machine)"));
        return Ok(());
    }
    match (disk_identity(dir), is_used) {
        (Some(identity), true) => drop(reach.used.insert(identity)),
        (Some(identity), false) => drop(reach.unused.insert(identity)),
        // A mounted disk must be local: two machines mounting it would destroy its file system.
        (None, true) => {}
        (None, false) => drop(reach.shared.insert(format!("/dev/{name} (no serial number)"))),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::inotify;
    use std::os::unix::fs::symlink;
    use std::path::PathBuf;

    const MOUNTS: &str = "\
22 1 254:1 / / rw,relatime - ext4 /dev/vda1 rw
23 22 0:21 / /proc rw - proc proc rw
24 23 0:30 / /proc/sys/fs/binfmt_misc rw - autofs systemd-1 rw,fd=29
30 22 0:45 / /mnt/manual rw - autofs /etc/auto.nfs rw,fd=5
31 22 0:50 / /srv rw,relatime - nfs4 10.0.0.9:/srv rw,vers=4.2
32 22 0:51 / /usr/share/pictures ro,relatime - nfs4 10.0.0.9:/pictures rw
33 22 253:0 / /data rw shared:7 - xfs /dev/mapper/data rw
34 22 254:32 / /common rw - gfs2 /dev/vdc rw
35 22 0:52 / /host rw - 9p host rw
";

    fn write(path: PathBuf, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Creates a fake root directory with these disks, each given as name, serial number and size.
    fn machine(disks: &[(&str, &str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        write(root.path().join("proc/self/mountinfo"), MOUNTS);
        for (name, serial, size) in disks {
            let dir = root.path().join("sys/block").join(name);
            write(dir.join("size"), size);
            write(dir.join("serial"), serial);
            write(root.path().join("dev").join(name), "");
        }
        root
    }

    #[test]
    fn disk_with_lost_path_stays_shared_while_another_node_has_it() {
        let set = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<BTreeSet<_>>();
        let reach = |used, unused| StorageReach { used: set(used), unused: set(unused), shared: set(&[]) };
        let (mut seen, is_elsewhere) = (BTreeSet::new(), |disk: &str| disk == "lun");
        let before = reach(&["system"], &["lun", "stick"]);
        assert_eq!(with_lost_disks(before.clone(), &mut seen, is_elsewhere), before);
        let after = with_lost_disks(reach(&["system"], &[]), &mut seen, is_elsewhere);
        assert_eq!(after, reach(&["system"], &["lun"]));
    }

    #[test]
    fn free_and_new_devices_are_not_probed_after_the_first_scan() {
        let mut devices = ClaimedDevices::default();
        // Returns the devices that were probed, and those that count as claimed.
        let mut scan = |present: &str, claimed: &str| {
            let mut probed = Vec::new();
            let present = present.split(' ').map(str::to_owned).collect();
            let names = devices.update(&present, |name| {
                probed.push(name.to_owned());
                Ok(claimed.split(' ').any(|claimed| claimed == name))
            });
            let names: Vec<String> = names.unwrap().iter().cloned().collect();
            [probed.join(" "), names.join(" ")]
        };
        assert_eq!(scan("sda sdb sdc vda", "sdb sdc vda"), ["sda sdb sdc vda", "sdb sdc vda"]);
        // `drbdadm up` has created its device, and is about to claim sda. sdc was removed.
        assert_eq!(scan("drbd0 sda sdb vda", "sdb vda"), ["sdb vda", "sdb vda"]);
        // sdb was unmounted, so it no longer counts as local.
        assert_eq!(scan("drbd0 sda sdb vda", "sda vda"), ["sdb vda", "vda"]);
        assert_eq!(scan("drbd0 sda sdb sdc vda", "sda sdb sdc vda"), ["vda", "vda"]);
    }

    #[test]
    fn scanner_opens_a_free_partition_only_in_its_first_scan() {
        let (root, mut storage) = (machine(&[]), StorageScanner::default());
        let partition = root.path().join("dev/sda1");
        write(partition.clone(), "");
        write(root.path().join("sys/class/block/sda1/partition"), "1");
        let opens = inotify::init(inotify::CreateFlags::NONBLOCK | inotify::CreateFlags::CLOEXEC).unwrap();
        inotify::add_watch(&opens, partition, inotify::WatchFlags::OPEN).unwrap();
        let mut is_opened_by_scan = |mounts: &str| {
            write(root.path().join("proc/self/mountinfo"), mounts);
            storage.scan_root(root.path());
            assert!(storage.reach().is_some());
            rustix::io::read(&opens, &mut [0; 256]) != Err(Errno::AGAIN)
        };
        let overlay_root = "22 1 0:40 / / rw - overlay overlay rw\n";
        assert!(is_opened_by_scan(overlay_root));
        assert!(!is_opened_by_scan(&format!("{overlay_root}23 22 0:41 / /run rw - tmpfs tmpfs rw\n")));
    }

    #[test]
    fn failed_probe_keeps_its_device_and_does_not_repeat_the_probe_of_a_free_one() {
        let (mut devices, present) = (ClaimedDevices::default(), ["sda", "vda"].map(str::to_owned).into());
        let probe = |name: &str| if name == "sda" { Ok(false) } else { Err(Errno::IO.into()) };
        assert!(devices.update(&present, probe).is_err());
        assert_eq!(devices.update(&present, |_| Ok(true)).unwrap(), &["vda".to_owned()].into());
    }

    #[test]
    fn network_mounts_are_shared_and_system_mounts_are_not() {
        let mounts = MOUNTS.lines().map(|line| Mount::parse(line).unwrap());
        let shared: Vec<&str> = mounts.filter(Mount::is_shared).map(|mount| mount.point).collect();
        assert_eq!(shared, ["/mnt/manual", "/srv", "/common", "/host"]);
    }

    #[test]
    fn disks_are_classified_by_identity_and_use() {
        let gigabyte = "2097152";
        let disks = [
            ("vda", "system", gigabyte),
            ("sda", "volume", gigabyte),
            ("sdb", "spare", gigabyte),
            ("vdd", "", gigabyte),
            ("sr0", "", gigabyte),
            ("sdc", "empty reader", "0"),
            ("drbd0", "", gigabyte),
            ("drbd780123", "", gigabyte),
            ("dm-0", "", gigabyte),
            ("sdz", "of the host of this container", gigabyte),
        ];
        let root = machine(&disks);
        fs::remove_file(root.path().join("dev/sdz")).unwrap();
        let sys = root.path().join("sys");
        // /data is on a logical volume on sda, and the root file system on a partition of vda.
        write(sys.join("block/vda/vda1/partition"), "1");
        fs::create_dir_all(sys.join("block/dm-0/slaves")).unwrap();
        symlink("../../sda", sys.join("block/dm-0/slaves/sda")).unwrap();
        fs::create_dir_all(sys.join("dev/block")).unwrap();
        symlink("../../block/vda/vda1", sys.join("dev/block/254:1")).unwrap();
        symlink("../../block/dm-0", sys.join("dev/block/253:0")).unwrap();
        let mut storage = StorageScanner::default();
        assert_eq!(storage.reach(), None);
        storage.scan_root(root.path());
        let set = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        let reach = storage.reach().unwrap();
        assert_eq!((&reach.used, &reach.unused), (&set(&["system", "volume"]), &set(&["spare"])));
        let disks: BTreeSet<String> =
            reach.shared.iter().filter(|entry| entry.starts_with("/dev/")).cloned().collect();
        assert_eq!(disks, set(&["/dev/drbd0 (a disk of another machine)", "/dev/vdd (no serial number)"]));
        // A change of the mount table is detected by the next scan.
        write(root.path().join("proc/self/mountinfo"), "22 1 254:1 / / rw - ext4 /dev/vda1 rw\n");
        storage.scan_root(root.path());
        assert!(!storage.reach().unwrap().shared.iter().any(|entry| entry.starts_with("/srv")));
    }

    #[test]
    fn unreadable_disks_make_the_storage_unknown_instead_of_local() {
        for name in ["sys/block", "sys/block/sdb/size"] {
            let (root, mut storage) = (machine(&[("sdb", "lun", "2097152")]), StorageScanner::default());
            let (path, kept) = (root.path().join(name), root.path().join("kept"));
            fs::rename(&path, &kept).unwrap();
            symlink(&path, &path).unwrap();
            storage.scan_root(root.path());
            assert_eq!(storage.reach(), None, "{name}");
            fs::remove_file(&path).unwrap();
            fs::rename(&kept, &path).unwrap();
            storage.scan_root(root.path());
            assert!(storage.reach().unwrap().unused.contains("lun"));
        }
    }
}
