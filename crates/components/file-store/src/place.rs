//! Atomically replaces the content of a path.
//!
//! The steps are, in order: write a temporary file in the same directory; set its owner, permissions and attributes;
//! sync it; rename it over the target; sync the directory. A power failure at any point leaves the old or the new
//! file, and at most one temporary file, which [`remove_temp_files`] removes.

use crate::atomic_write::sync_dir;
use crate::path_state::{Access, EntryContent, PathState, read_attributes, read_path_state};
use crate::store::{Store, StoreError};
use rustix::fs::{AtFlags, CWD, Gid, Uid, XattrFlags, chownat, removexattr, setxattr};
use rustix::io::Errno;
use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

/// Name prefix of temporary files.
const TEMP_PREFIX: &str = ".steadfast-new.";

/// The extended attribute that contains the ACL of a file (acl(5)).
const ACCESS_ACL: &str = "system.posix_acl_access";

/// An error in replacing the content of a path.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// The new content cannot be copied from the store.
    #[error("cannot install {}: {source}", path.display())]
    Content {
        /// The target path.
        path: PathBuf,
        /// The cause.
        source: StoreError,
    },
    /// An obstacle that an administrator must remove prevents the change.
    #[error("cannot change {} because {what}; {next}", path.display())]
    Obstructed {
        /// The target path.
        path: PathBuf,
        /// Description of the obstacle.
        what: &'static str,
        /// The remedy, with its command.
        next: String,
    },
    /// A file system operation failed.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The target path.
        path: PathBuf,
        /// The failed operation, as a verb phrase.
        doing: &'static str,
        /// The cause.
        source: io::Error,
    },
}

/// Brings a path into the given state. A file that already has the right content keeps its inode, so that running
/// processes are not left with a replaced file; only its owner, permissions and attributes are corrected.
///
/// On error the previous content is unchanged, unless only the final sync of the directory failed.
pub fn apply_path_state(path: &Path, state: &PathState, store: &Store) -> Result<(), PlaceError> {
    apply_with_hook(path, state, store, &mut |_| Ok(()))
}

/// The steps of a replacement, so that tests can interrupt it before each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Write,
    Access,
    Sync,
    Rename,
    SyncDir,
}

pub(crate) fn apply_with_hook(
    path: &Path,
    state: &PathState,
    store: &Store,
    before: &mut dyn FnMut(Step) -> io::Result<()>,
) -> Result<(), PlaceError> {
    let failed = |doing| move |source| PlaceError::Io { path: path.to_owned(), doing, source };
    if std::fs::symlink_metadata(path).is_ok_and(|found| found.is_dir()) {
        let (what, next) =
            ("the path is a directory", format!("move it away with `mv {0} {0}.away`", path.display()));
        return Err(PlaceError::Obstructed { path: path.to_owned(), what, next });
    }
    if update_in_place(path, state).map_err(failed("set the permissions of"))? {
        return Ok(());
    }
    let dir = path.parent().unwrap_or(Path::new("/"));
    if state.content == EntryContent::Absent {
        before(Step::Rename).map_err(failed("remove"))?;
        return match std::fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(explain_io_error(path, "remove", error)),
            Ok(()) => {
                before(Step::SyncDir).map_err(failed("sync the directory of"))?;
                sync_dir(dir).map_err(failed("sync the directory of"))
            }
        };
    }
    create_dir_durably(dir).map_err(failed("create the directory of"))?;
    let temp = temp_path(path);
    let done = write_and_rename(path, &temp, state, store, before);
    if done.is_err() {
        // Best effort: the original error matters more, and nothing uses the file under its temporary name.
        let _ = std::fs::remove_file(&temp);
    }
    done?;
    before(Step::SyncDir).map_err(failed("sync the directory of"))?;
    sync_dir(dir).map_err(failed("sync the directory of"))
}

/// If the file already has the right content, corrects its metadata in place and returns `true`.
fn update_in_place(path: &Path, state: &PathState) -> io::Result<bool> {
    let EntryContent::File(_) = state.content else { return Ok(false) };
    // An unreadable file is replaced.
    let Some(there) = read_path_state(path).ok().filter(|there| there.content == state.content) else {
        return Ok(false);
    };
    let (actual, desired) = (&there.access, &state.access);
    let attributes_match = desired.attributes.is_empty() || actual.attributes == desired.attributes;
    if (actual.mode, actual.uid, actual.gid) != (desired.mode, desired.uid, desired.gid) || !attributes_match
    {
        let file = File::open(path)?;
        set_access(&file, path, path, desired)?;
        file.sync_all()?;
    }
    Ok(true)
}

fn write_and_rename(
    path: &Path,
    temp: &Path,
    state: &PathState,
    store: &Store,
    before: &mut dyn FnMut(Step) -> io::Result<()>,
) -> Result<(), PlaceError> {
    let failed = |doing| move |source| PlaceError::Io { path: path.to_owned(), doing, source };
    before(Step::Write).map_err(failed("write"))?;
    // Remove a temporary file left by an interrupted attempt.
    let _ = std::fs::remove_file(temp);
    match &state.content {
        EntryContent::Absent => return Ok(()),
        EntryContent::Link(target) => {
            symlink(target, temp).map_err(failed("write"))?;
            before(Step::Access).map_err(failed("set the owner of"))?;
            set_owner(temp, &state.access).map_err(failed("set the owner of"))?;
        }
        EntryContent::File(hash) => {
            let mut file = OpenOptions::new()
                .create_new(true)
                .write(true)
                .mode(0o600)
                .open(temp)
                .map_err(|error| explain_io_error(path, "write", error))?;
            store
                .read(hash, &mut file)
                .map_err(|source| PlaceError::Content { path: path.to_owned(), source })?;
            before(Step::Access).map_err(failed("set the permissions of"))?;
            set_access(&file, temp, path, &state.access).map_err(failed("set the permissions of"))?;
            before(Step::Sync).map_err(failed("sync"))?;
            file.sync_all().map_err(failed("sync"))?;
        }
    }
    before(Step::Rename).map_err(failed("replace"))?;
    std::fs::rename(temp, path).map_err(|error| explain_io_error(path, "replace", error))
}

/// Converts an I/O error, and adds a remedy if the cause is a known obstacle.
fn explain_io_error(path: &Path, doing: &'static str, source: io::Error) -> PlaceError {
    let displayed = path.display();
    let (what, next) = match source.raw_os_error().map(Errno::from_raw_os_error) {
        Some(Errno::BUSY) => ("the path is a mount point", format!("run `umount {displayed}`")),
        Some(Errno::PERM) => (
            "the file or its directory is write-protected",
            format!("run `lsattr {displayed}; chattr -i {displayed}`"),
        ),
        Some(Errno::ROFS) => {
            ("its file system is mounted read-only", format!("see `findmnt --target {displayed}`"))
        }
        _ => return PlaceError::Io { path: path.to_owned(), doing, source },
    };
    PlaceError::Obstructed { path: path.to_owned(), what, next }
}

/// Sets the owner, attributes and mode. The owner comes first, because chown clears set-user-ID and capabilities. The
/// mode comes last, because an ACL changes it.
fn set_access(file: &File, temp: &Path, path: &Path, access: &Access) -> io::Result<()> {
    // If no attributes were recorded, preserve those of the existing file.
    let xattrs = if access.attributes.is_empty() { read_attributes(path) } else { access.attributes.clone() };
    set_owner(temp, access)?;
    if temp != path && path.is_file() && !xattrs.contains_key(ACCESS_ACL) {
        // The replacement must not inherit the default ACL of the directory.
        match removexattr(temp, ACCESS_ACL) {
            Err(Errno::OPNOTSUPP | Errno::NODATA) | Ok(()) => {}
            Err(error) => return Err(error.into()),
        }
    }
    for (name, value) in xattrs {
        match setxattr(temp, name.as_str(), &value, XattrFlags::empty()) {
            // Not every file system supports extended attributes.
            Err(Errno::OPNOTSUPP) | Ok(()) => {}
            Err(error) => return Err(error.into()),
        }
    }
    file.set_permissions(Permissions::from_mode(access.mode))
}

fn set_owner(path: &Path, access: &Access) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(access.uid), Gid::from_raw(access.gid));
    Ok(chownat(CWD, path, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?)
}

fn create_dir_durably(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o755).create(dir)?;
    dir.ancestors().skip(1).try_for_each(sync_dir)
}

fn temp_path(path: &Path) -> PathBuf {
    let mut name = std::ffi::OsString::from(TEMP_PREFIX);
    name.push(path.file_name().unwrap_or_default());
    path.with_file_name(name)
}

/// Removes the temporary files that an interrupted replacement of these paths left behind.
pub fn remove_temp_files<'p>(paths: impl IntoIterator<Item = &'p Path>) {
    for path in paths {
        // Usually there is none.
        let _ = std::fs::remove_file(temp_path(path));
    }
}

#[cfg(test)]
mod tests;
