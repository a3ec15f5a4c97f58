//! A size-limited disk for testing out-of-space conditions.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use rustix::fs::CWD;
use rustix::mount::{MountFlags, MoveMountFlags, OpenTreeFlags, mount, move_mount, open_tree};

use crate::error::IoContext;
use crate::{Host, LabError};

/// A fixed-size tmpfs mounted on a host. It survives process exits but not a power loss ([`Host::kill`]),
/// after which the mount point is a plain directory again.
pub struct SmallDisk<'h> {
    host: &'h Host,
    path: PathBuf,
}

impl Host {
    /// Mounts an empty disk of `bytes` (rounded up to whole pages) at `path`, which is created if it
    /// does not exist.
    pub fn small_disk(&self, path: impl AsRef<Path>, bytes: u64) -> Result<SmallDisk<'_>, LabError> {
        let path = path.as_ref().to_owned();
        let what = || format!("mount a small disk at {} on {}", path.display(), self.name());
        let options = std::ffi::CString::new(format!("size={bytes},mode=755")).with_context(what)?;
        self.within(|| {
            fs::create_dir_all(&path).with_context(what)?;
            mount("small", &path, "tmpfs", MountFlags::empty(), Some(options.as_c_str())).with_context(what)
        })??;
        Ok(SmallDisk { host: self, path })
    }
}

impl SmallDisk<'_> {
    /// Mounts the same disk at `path` on another host as well. The data survives a power loss of that host;
    /// attach the disk again after each boot.
    pub fn attach(&self, host: &Host, path: impl AsRef<Path>) -> Result<(), LabError> {
        let path = path.as_ref();
        let what = || format!("attach {} at {} on {}", self.path.display(), path.display(), host.name());
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let tree = self.host.within(|| open_tree(CWD, &self.path, flags).with_context(what))??;
        host.within(|| {
            fs::create_dir_all(path).with_context(what)?;
            move_mount(&tree, "", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH).with_context(what)
        })?
    }

    /// Fills all remaining space.
    ///
    /// # Errors
    /// If the host is down, or a write fails for a reason other than a full disk.
    pub fn fill(&self) -> Result<(), LabError> {
        let what = || format!("fill {} on {}", self.path.display(), self.host.name());
        self.host.within(|| {
            let mut ballast =
                File::options().create(true).append(true).open(self.ballast()).with_context(what)?;
            let mut block: &[u8] = &[0; 64 * 1024];
            while !block.is_empty() {
                match ballast.write(block) {
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => block = &block[..block.len() / 2],
                    Err(error) => return Err(error).with_context(what),
                }
            }
            Ok(())
        })?
    }

    /// Frees the space used by [`SmallDisk::fill`].
    pub fn free(&self) -> Result<(), LabError> {
        let what = || format!("free {} on {}", self.path.display(), self.host.name());
        self.host.within(|| fs::remove_file(self.ballast()).with_context(what))?
    }

    fn ballast(&self) -> PathBuf {
        self.path.join(".ballast")
    }
}
