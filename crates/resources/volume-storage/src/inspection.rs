//! Finds out whether this node can keep a replica, and which files it has in the volume's directories.

use crate::backing::Storage;
use crate::local_volume::LocalVolume;
use crate::programs::{find_program, run_program};
use model::desired::{Backing, VolumeSettings};
use replication::volume::Standing;
use resource_api::volume::VolumeInspection;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const PROGRAMS: [&str; 8] =
    ["drbdadm", "drbdmeta", "drbdsetup", "mkfs.ext4", "e2fsck", "resize2fs", "losetup", "cp"];
const VERSION_FILE: &str = "/proc/drbd";
/// The time for which existing files are counted. The rest of a larger tree is ignored.
const WALK_TIMEOUT: Duration = Duration::from_secs(4);

/// Checks that the programs are installed, and loads the kernel modules.
pub async fn load_drbd(backing: &Backing) -> io::Result<()> {
    PROGRAMS.into_iter().try_for_each(|name| find_program(name).map(drop))?;
    load_module("drbd", VERSION_FILE).await?;
    if matches!(backing, Backing::Directory(_)) {
        load_module("loop", "/sys/class/misc/loop-control").await?;
    }
    match std::fs::read_to_string(VERSION_FILE)?.split_whitespace().nth(1).unwrap_or_default() {
        version if version.starts_with("8.4.") => Ok(()),
        version => Err(io::Error::other(format!(
            "the module `drbd` has version {version}, and only the kernel's own 8.4 is supported; use that module, or \
             set up DRBD by hand (docs/drbd.md)"
        ))),
    }
}

/// `evidence` is a file that exists once the module is loaded.
async fn load_module(name: &str, evidence: &str) -> io::Result<()> {
    if optional_fs::is_present(evidence)? {
        return Ok(());
    }
    run_program("modprobe", &[&name]).await.map(drop).map_err(|error| {
        io::Error::other(format!(
            "the kernel module `{name}` is missing: {error}; install a kernel that has it (Ubuntu: linux-modules-extra)"
        ))
    })
}

/// Changes no file. The error is the reason why the node cannot keep a replica.
pub async fn inspect(settings: &VolumeSettings) -> io::Result<VolumeInspection> {
    load_drbd(&settings.backing).await?;
    let volume = LocalVolume::new(&settings.name);
    let has_replica = match Storage::find(&volume).await? {
        Some(storage) => {
            // Storage that has failed must not prevent the change that replaces it.
            if storage.backing == settings.backing {
                storage.check_capacity(settings.size_bytes).await?;
            }
            volume
                .read_state()
                .await?
                .is_some_and(|it| !matches!(it.standing, Standing::Blank | Standing::Creating))
        }
        None => {
            let storage = Storage { name: settings.name.clone(), backing: settings.backing.clone() };
            storage.check_unclaimed(settings.size_bytes).await?
        }
    };
    let directories = settings.directories().map(PathBuf::from).collect();
    let files = scheduling::run_at_normal_priority(|| inspect_files(directories)).await??;
    Ok(VolumeInspection { has_replica, ..files })
}

fn inspect_files(mut pending: Vec<PathBuf>) -> io::Result<VolumeInspection> {
    let (began, mut files_bytes) = (Instant::now(), None);
    let (mut users, mut groups, mut inodes) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    while let Some(directory) =
        pending.pop().filter(|_| files_bytes.is_none() || began.elapsed() < WALK_TIMEOUT)
    {
        let entries = optional_fs::list_dir(&directory)?;
        for path in entries.into_iter().chain([directory.join(".")]) {
            let file = match std::fs::symlink_metadata(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            users.insert(file.uid());
            groups.insert(file.gid());
            if path != directory && inodes.insert((file.dev(), file.ino())) {
                *files_bytes.get_or_insert(0) += file.blocks() * 512;
                pending.extend(file.is_dir().then_some(path));
            }
        }
    }
    let mut owners = name_ids("user", "/etc/passwd", &users)?;
    owners.extend(name_ids("group", "/etc/group", &groups)?);
    Ok(VolumeInspection { files_bytes, owners, ..VolumeInspection::default() })
}

/// The IDs of a directory service are the same on all nodes, so only local names matter.
fn name_ids(kind: &str, file: &str, ids: &BTreeSet<u32>) -> io::Result<BTreeMap<String, u32>> {
    let parse = |line: &str| {
        let mut fields = line.split(':');
        Some((
            format!("{kind} {}", fields.next()?),
            fields.nth(1)?.parse().ok().filter(|id| ids.contains(id))?,
        ))
    };
    Ok(optional_fs::read_text(file)?.unwrap_or_default().lines().filter_map(parse).collect())
}
