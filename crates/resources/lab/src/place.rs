//! The resources of a lab outside its hosts: a directory, a cgroup, and a lock that marks the lab as in use.
//!
//! The creator holds the lock (`flock`) until it exits. Detecting an abandoned lab therefore needs no PIDs,
//! which are reused and differ inside a container.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, mount};

use crate::LabError;
use crate::cgroup::{self, Cgroup};
use crate::error::IoContext;
use crate::reaper::Cleanup;

/// Not under /tmp, where other users could plant files for root to use. Not under /run, because the hosts
/// need real disks with a real fsync.
const DEFAULT_BASE: &str = "/var/lib/steadfast-lab";

/// `f_type` of overlayfs, from linux/magic.h; rustix does not define it.
const OVERLAYFS_SUPER_MAGIC: u64 = 0x794c_7630;

/// The paths and the lock that belong to one lab ID.
pub(crate) struct LabResources {
    pub(crate) id: String,
    pub(crate) dir: PathBuf,
    lock: PathBuf,
    pub(crate) cgroup: Cgroup,
    cgroup_mount: Option<PathBuf>,
    /// The open lock file. It is never read.
    held: Option<File>,
}

impl LabResources {
    fn for_id(id: &str) -> Self {
        let base = base_dir();
        let own_mount = base.join(format!("{id}.cgroup"));
        let (cgroups, cgroup_mount) = match cgroup::mount_point(&base) {
            Some(mounted) => (mounted, None),
            None => (own_mount.clone(), Some(own_mount)),
        };
        Self {
            id: id.to_owned(),
            dir: base.join(id),
            lock: base.join(format!("{id}.lock")),
            cgroup: Cgroup::new(cgroups.join(format!("steadfast-lab-{id}"))),
            cgroup_mount,
            held: None,
        }
    }

    /// Allocates the next free ID of this process, and removes abandoned labs before returning.
    pub(crate) fn new() -> Result<Self, LabError> {
        let base = base_dir();
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(&base)
            .with_context(|| format!("create {}", base.display()))?;
        let guard = lock_base_dir(&base)?;
        let abandoned = lock_abandoned_labs(&base)?;
        let mut number = 0_u32;
        let mut place = loop {
            number += 1;
            let mut place = Self::for_id(&format!("{}-{number}", std::process::id()));
            match OpenOptions::new().write(true).create_new(true).open(&place.lock) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                opened => {
                    place.held = Some(opened.with_context(|| format!("create {}", place.lock.display()))?);
                    break place;
                }
            }
        };
        if let Some(lock) = &mut place.held {
            lock.lock().with_context(|| format!("lock {}", place.lock.display()))?;
        }
        drop(guard);
        remove_labs(&abandoned)?;
        Ok(place)
    }

    /// Creates the directory and the cgroup. From this point on, cleanup is required.
    pub(crate) fn create(&self) -> Result<(), LabError> {
        fs::create_dir(&self.dir).with_context(|| format!("create {}", self.dir.display()))?;
        let kind =
            rustix::fs::statfs(&self.dir).with_context(|| format!("inspect {}", self.dir.display()))?;
        // In a container the disk is itself an overlay, which cannot hold the upper layer of another
        // overlay. Use a tmpfs in that case.
        if u64::try_from(kind.f_type) == Ok(OVERLAYFS_SUPER_MAGIC) {
            let what = || format!("mount a tmpfs on {}", self.dir.display());
            mount("tmpfs", &self.dir, "tmpfs", MountFlags::empty(), None).with_context(what)?;
        }
        if let Some(point) = &self.cgroup_mount {
            fs::create_dir(point).with_context(|| format!("create {}", point.display()))?;
            let what = || format!("mount cgroup2 on {}", point.display());
            mount("cgroup2", point, "cgroup2", MountFlags::empty(), None).with_context(what)?;
        }
        self.cgroup.create()
    }

    pub(crate) fn cleanup(&self) -> Cleanup<'_> {
        Cleanup {
            dir: &self.dir,
            lock: &self.lock,
            cgroup: self.cgroup.path(),
            cgroup_mount: self.cgroup_mount.as_deref(),
        }
    }
}

/// Removes the labs whose creator has exited, and returns their number.
pub(crate) fn sweep() -> Result<usize, LabError> {
    let base = base_dir();
    if !base.exists() {
        return Ok(0);
    }
    let guard = lock_base_dir(&base)?;
    let abandoned = lock_abandoned_labs(&base)?;
    drop(guard);
    remove_labs(&abandoned)?;
    Ok(abandoned.len())
}

/// Returns the base directory of all labs.
pub(crate) fn base_dir() -> PathBuf {
    std::env::var_os("STEADFAST_LAB_DIR").map_or_else(|| DEFAULT_BASE.into(), PathBuf::from)
}

/// Takes the lock that prevents a sweep between the creation of a lock file and its locking.
fn lock_base_dir(base: &Path) -> Result<File, LabError> {
    let path = base.join(".guard");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.with_context(|| format!("open {}", path.display()))?;
    file.lock().with_context(|| format!("lock {}", path.display()))?;
    Ok(file)
}

/// Finds the labs whose lock is free, and locks them for the caller.
fn lock_abandoned_labs(base: &Path) -> Result<Vec<LabResources>, LabError> {
    let mut abandoned = Vec::new();
    for entry in fs::read_dir(base).with_context(|| format!("list {}", base.display()))?.flatten() {
        let name = entry.file_name();
        let Some(id) = name.to_str().and_then(|name| name.strip_suffix(".lock")) else { continue };
        // If the file has disappeared, that lab's own reaper removed it.
        let Ok(file) = OpenOptions::new().write(true).open(entry.path()) else { continue };
        if file.try_lock().is_ok() {
            abandoned.push(LabResources { held: Some(file), ..LabResources::for_id(id) });
        }
    }
    Ok(abandoned)
}

fn remove_labs(abandoned: &[LabResources]) -> Result<(), LabError> {
    abandoned.iter().try_for_each(|place| place.cleanup().remove())
}
