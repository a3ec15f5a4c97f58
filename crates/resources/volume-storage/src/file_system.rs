//! The ext4 file system of a volume, and the copy of existing files into it.
//!
//! Its layout is stored data. `data` is mounted on the mount point, and `other/PATH` on each further directory, so that
//! services see neither `lost+found` nor the cluster's own files. A copy is made in `incoming`, and renamed when it is
//! complete and synced.

use crate::local_volume::{LocalVolume, RuntimeFile, create_private_dir};
use crate::programs::{Arguments, BULK_TIMEOUT, create_job, run_blocking, run_job};
use model::VolumeName;
use model::desired::VolumeSettings;
use process::Job;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The context from which the UUID is derived. It must never change.
const UUID_CONTEXT: &str = "steadfast 2027-01 volume file system";
/// Discards and lazy initialization would punch holes into a backing file.
const FORMAT_OPTIONS: &str = "nodiscard,lazy_itable_init=0";
/// `e2fsck` has corrected all errors.
const FSCK_EXIT_REPAIRED: i32 = 1;

fn derive_uuid(name: &VolumeName) -> [u8; 16] {
    let key = blake3::derive_key(UUID_CONTEXT, name.as_str().as_bytes());
    std::array::from_fn(|index| key[index])
}

/// The beginning of an ext4 superblock, or of whatever is in its place.
#[derive(Debug)]
pub(crate) struct Superblock([u8; 0x78]);

impl Superblock {
    pub(crate) async fn read(device: &Path) -> io::Result<Self> {
        let read = |path: &Path| {
            let mut bytes = [0; _];
            File::open(path)?.read_exact_at(&mut bytes, 1024).map(|()| Self(bytes))
        };
        run_blocking("read", device, read).await
    }

    /// Compares `s_uuid`.
    pub(crate) fn belongs_to(&self, name: &VolumeName) -> bool {
        self.0[0x68..] == derive_uuid(name)
    }

    /// Tests `EXT4_ERROR_FS` in `s_state`.
    fn has_errors(&self) -> bool {
        self.0[0x3a] & 2 != 0
    }

    /// Tests `INCOMPAT_RECOVER` in `s_feature_incompat`.
    pub(crate) fn needs_recovery(&self) -> bool {
        self.0[0x60] & 4 != 0
    }
}

/// The place of a directory within the file system. `None` stands for the mount point.
pub(crate) fn inner_path(directory: Option<&Path>) -> PathBuf {
    directory.map_or("data".into(), |path| Path::new("other").join(path.strip_prefix("/").unwrap_or(path)))
}

/// Each directory of the volume, with its contents below the private mount.
pub fn list_directories<'s>(volume: &LocalVolume, settings: &'s VolumeSettings) -> Vec<(&'s Path, PathBuf)> {
    let root = volume.runtime_path(RuntimeFile::Mount);
    let locate = |path: &Path| root.join(inner_path(Some(path).filter(|path| *path != settings.mount_point)));
    settings.directories().map(|path| (path, locate(path))).collect()
}

/// Ends the program that an earlier monitor has left running, and then runs this one.
async fn run_worker(
    volume: &LocalVolume,
    name: &str,
    arguments: &Arguments<'_>,
    success_max: i32,
) -> io::Result<()> {
    let job =
        Job { pid_file: Some(volume.runtime_path(RuntimeFile::Worker)), ..create_job(name, arguments)? };
    run_job(&job, BULK_TIMEOUT, success_max).await.map(drop)
}

/// Creates the file system. The inode ratio is explicit, because the default for a small volume would stay as it grows.
pub async fn format(volume: &LocalVolume, device: &Path) -> io::Result<()> {
    let mut uuid = format!("{:032x}", u128::from_be_bytes(derive_uuid(&volume.name)));
    [20, 16, 12, 8].into_iter().for_each(|at| uuid.insert(at, '-'));
    let arguments: &Arguments<'_> =
        &[&"-qF", &"-b4096", &"-i8192", &"-I256", &"-m0", &"-E", &FORMAT_OPTIONS, &"-U", &uuid, &device];
    run_worker(volume, "mkfs.ext4", arguments, 0).await
}

/// Checks the file system only if the kernel has recorded an error, because the mount replays the journal.
pub async fn repair_if_damaged(volume: &LocalVolume, device: &Path) -> io::Result<()> {
    if !Superblock::read(device).await?.has_errors() {
        return Ok(());
    }
    let repaired = run_worker(volume, "e2fsck", &[&"-p", &device], FSCK_EXIT_REPAIRED).await;
    repaired.map_err(|error| {
        io::Error::other(format!(
            "{error}; take the group offline, and run `e2fsck {}` on the primary",
            device.display()
        ))
    })
}

/// Grows the mounted file system to the size of its device.
pub async fn grow(device: &Path) -> io::Result<()> {
    run_job(&create_job("resize2fs", &[&device])?, BULK_TIMEOUT, 0).await.map(drop)
}

/// Copies a directory with its owners, modes, times, links, ACLs and labels, and syncs the copy.
pub(crate) async fn copy_directory(volume: &LocalVolume, from: &Path, to: &Path) -> io::Result<()> {
    // A service's user may own a directory above `from`, and must not choose what is copied.
    let source = run_blocking("open", from, |path| confined::Dir::open_or_create(path, 0o755)).await?;
    let opened = format!("/proc/{}/fd/{}/.", std::process::id(), source.as_fd().as_raw_fd());
    // `--archive` alone ignores a failure to copy extended attributes.
    let arguments: &Arguments<'_> =
        &[&"--archive", &"--preserve=xattr", &"--no-target-directory", &opened, &to];
    let copied = run_worker(volume, "cp", arguments, 0).await;
    copied.map_err(|error| io::Error::other(format!("cannot copy {}: {error}", from.display())))?;
    run_blocking("sync", to, sync_file_system).await
}

fn sync_file_system(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(path)?)?)
}

/// Creates `inner` in the mounted volume as a copy of `directory`, which is not changed.
pub async fn import(volume: &LocalVolume, directory: &Path, inner: &Path) -> io::Result<()> {
    let incoming = volume.runtime_path(RuntimeFile::Mount).join("incoming");
    run_blocking("remove", &incoming, |path| optional_fs::ignore_missing(fs::remove_dir_all(path))).await?;
    copy_directory(volume, directory, &incoming).await?;
    let commit = move |inner: &Path| {
        create_private_dir(inner.parent().unwrap_or(inner))?;
        fs::rename(incoming, inner).and_then(|()| sync_file_system(inner))
    };
    run_blocking("create", inner, commit).await
}
