//! Copies a directory out of a replica that is not in use, without changing the replica.

use crate::backing::Storage;
use crate::file_system::{Superblock, copy_directory, inner_path};
use crate::local_volume::{LocalVolume, RuntimeFile, create_private_dir};
use crate::programs::{BULK_TIMEOUT, create_job, run_job, run_program};
use rustix::mount::{UnmountFlags, unmount};
use std::io;
use std::path::{Path, PathBuf};

/// Creates `target`, which is absolute and must not exist. `directory` is one of the volume's `other_directories`, or
/// `None` for its mount point. The caller holds the volume's lock.
pub async fn export(
    volume: &LocalVolume,
    storage: &Storage,
    directory: Option<&Path>,
    target: &Path,
) -> io::Result<()> {
    let data = storage.data_path();
    if !storage.is_present().await? || !Superblock::read(&data).await?.belongs_to(&volume.name) {
        return Err(io::Error::other(format!("{} does not have its file system", data.display())));
    }
    let mut name = target.file_name().ok_or(io::ErrorKind::InvalidFilename)?.to_owned();
    name.push(".steadfast-export");
    let (scratch, root) =
        (target.with_file_name(name), volume.runtime_path(RuntimeFile::Mount).with_extension("export"));
    clean_up(&root, &scratch)?;
    std::os::unix::fs::DirBuilderExt::mode(&mut std::fs::DirBuilder::new(), 0o700).create(&scratch)?;
    let copy = async {
        mount_unchanged(data, &scratch, &root).await?;
        let (inner, files) = (root.join(inner_path(directory)), scratch.join("files"));
        if !optional_fs::is_present(&inner)? {
            return Err(io::Error::other("it has no such directory"));
        }
        copy_directory(volume, &inner, &files).await?;
        std::fs::rename(files, target)?;
        file_store::sync_dir(target.parent().unwrap_or(target))
    };
    copy.await.and(clean_up(&root, &scratch))
}

/// The journal may have synced writes. It is replayed in a copy, because DRBD would not know of the changed blocks.
async fn mount_unchanged(mut image: PathBuf, scratch: &Path, root: &Path) -> io::Result<()> {
    let mut options = "loop,ro,noload";
    if Superblock::read(&image).await?.needs_recovery() {
        let copy = scratch.join("image");
        run_job(&create_job("cp", &[&"--sparse=always", &image, &copy])?, BULK_TIMEOUT, 0).await?;
        (image, options) = (copy, "loop");
    }
    create_private_dir(root)?;
    run_program("mount", &[&"-t", &"ext4", &"-o", &options, &image, &root]).await.map(drop)
}

/// Also removes what an interrupted export has left.
fn clean_up(root: &Path, scratch: &Path) -> io::Result<()> {
    while unmount(root, UnmountFlags::DETACH).is_ok() {}
    optional_fs::ignore_missing(std::fs::remove_dir_all(scratch))
}
