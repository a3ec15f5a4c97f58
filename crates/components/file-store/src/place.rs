//! Atomically replaces the content of a path.
//!
//! The steps are, in order: write a temporary file in the same directory; set its owner, permissions and attributes;
//! sync it; rename it over the target; sync the directory. A power failure at any point leaves the old or the new
//! file, and at most one temporary file, which [`remove_temp_files`] removes.
//!
//! The directory may belong to a service's user, so it is opened once, and owners and modes are set through descriptors.

use crate::path_state::{Access, EntryContent, PathState, read_attributes, read_file_state, split_path};
use crate::store::{Store, StoreError};
use confined::{Dir, if_found};
use rustix::fs::{Gid, Mode, Uid, XattrFlags, fchmod, fchown, fremovexattr, fsetxattr};
use rustix::io::Errno;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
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
    let (dir, name) = split_path(path).map_err(failed("change"))?;
    let dir = match state.content {
        EntryContent::Absent => if_found(Dir::open(dir)).map_err(failed("open the directory of"))?,
        _ => Some(Dir::open_or_create(dir, 0o755).map_err(failed("create the directory of"))?),
    };
    let Some(dir) = dir else { return Ok(()) };
    let existing = match if_found(dir.entry_or_mount(name)) {
        Ok(Some(entry)) if entry.metadata().is_dir() => {
            let (what, next) =
                ("the path is a directory", format!("move it away with `mv {0} {0}.away`", path.display()));
            return Err(PlaceError::Obstructed { path: path.to_owned(), what, next });
        }
        // A file that cannot be opened is replaced: that is how a damaged one is repaired.
        entry => entry.ok().flatten().and_then(|entry| entry.open_file().ok()),
    };
    let target = Target { path, dir, name, existing };
    if target.update_in_place(state).map_err(failed("set the permissions of"))? {
        return Ok(());
    }
    if state.content == EntryContent::Absent {
        before(Step::Rename).map_err(failed("remove"))?;
        let removed = if_found(target.dir.remove_file(name));
        if removed.map_err(|error| explain_io_error(path, "remove", error))?.is_none() {
            return Ok(());
        }
    } else {
        // Best effort: the original error matters more, and nothing uses the file under its temporary name.
        let discard = |_: &_| drop(target.dir.remove_temporary(temp_name(name)));
        target.write_and_rename(state, store, before).inspect_err(discard)?;
    }
    before(Step::SyncDir).map_err(failed("sync the directory of"))?;
    target.dir.sync_entries().map_err(failed("sync the directory of"))
}

/// The path to change, with its open directory.
struct Target<'a> {
    path: &'a Path,
    dir: Dir,
    name: &'a OsStr,
    /// The regular file that is there now.
    existing: Option<File>,
}

impl Target<'_> {
    /// If the file already has the right content, corrects its metadata in place and returns `true`.
    fn update_in_place(&self, state: &PathState) -> io::Result<bool> {
        let (EntryContent::File(_), Some(file)) = (&state.content, &self.existing) else { return Ok(false) };
        // An unreadable file is replaced.
        let Some(there) = read_file_state(file).ok().filter(|there| there.content == state.content) else {
            return Ok(false);
        };
        let (actual, desired) = (&there.access, &state.access);
        let attributes_match = desired.attributes.is_empty() || actual.attributes == desired.attributes;
        if (actual.mode, actual.uid, actual.gid) != (desired.mode, desired.uid, desired.gid)
            || !attributes_match
        {
            set_access(file, &self.complete_access(desired)?)?;
            file.sync_all()?;
        }
        Ok(true)
    }

    /// If no attributes were recorded, preserves those of the existing file.
    fn complete_access(&self, access: &Access) -> io::Result<Access> {
        match self.existing.as_ref().filter(|_| access.attributes.is_empty()) {
            Some(file) => Ok(Access { attributes: read_attributes(file)?, ..access.clone() }),
            None => Ok(access.clone()),
        }
    }

    fn write_and_rename(
        &self,
        state: &PathState,
        store: &Store,
        before: &mut dyn FnMut(Step) -> io::Result<()>,
    ) -> Result<(), PlaceError> {
        let (path, dir, temp) = (self.path, &self.dir, temp_name(self.name));
        let failed = |doing| move |source| PlaceError::Io { path: path.to_owned(), doing, source };
        let unwritable = |error| explain_io_error(path, "write", error);
        before(Step::Write).map_err(failed("write"))?;
        // Remove a temporary file left by an interrupted attempt.
        dir.remove_temporary(&temp).map_err(unwritable)?;
        match &state.content {
            EntryContent::Absent => return Ok(()),
            EntryContent::Link(target) => {
                let (uid, gid) = (Uid::from_raw(state.access.uid), Gid::from_raw(state.access.gid));
                dir.create_link(&temp, target.as_ref(), uid, gid).map_err(failed("write"))?;
            }
            EntryContent::File(hash) => {
                let mut file = dir.create_file(&temp).map_err(unwritable)?;
                store
                    .read(hash, &mut file)
                    .map_err(|source| PlaceError::Content { path: path.to_owned(), source })?;
                before(Step::Access).map_err(failed("set the permissions of"))?;
                self.set_new_access(&file, &state.access).map_err(failed("set the permissions of"))?;
                before(Step::Sync).map_err(failed("sync"))?;
                file.sync_all().map_err(failed("sync"))?;
            }
        }
        before(Step::Rename).map_err(failed("replace"))?;
        dir.rename_entry(&temp, dir, self.name).map_err(|error| explain_io_error(path, "replace", error))
    }

    fn set_new_access(&self, file: &File, access: &Access) -> io::Result<()> {
        let access = self.complete_access(access)?;
        if self.existing.is_some() && !access.attributes.contains_key(ACCESS_ACL) {
            // The replacement must not inherit the default ACL of the directory.
            match fremovexattr(file, ACCESS_ACL) {
                Err(Errno::OPNOTSUPP | Errno::NODATA) | Ok(()) => {}
                Err(error) => return Err(error.into()),
            }
        }
        set_access(file, &access)
    }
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
fn set_access(file: &File, access: &Access) -> io::Result<()> {
    fchown(file, Some(Uid::from_raw(access.uid)), Some(Gid::from_raw(access.gid)))?;
    for (name, value) in &access.attributes {
        match fsetxattr(file, name.as_str(), value, XattrFlags::empty()) {
            // Not every file system supports extended attributes.
            Err(Errno::OPNOTSUPP) | Ok(()) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(fchmod(file, Mode::from_raw_mode(access.mode))?)
}

fn temp_name(name: &OsStr) -> OsString {
    let mut temp = OsString::from(TEMP_PREFIX);
    temp.push(name);
    temp
}

/// Removes the temporary files that an interrupted replacement of these paths left behind.
pub fn remove_temp_files<'p>(paths: impl IntoIterator<Item = &'p Path>) {
    for path in paths {
        // Usually there is none, and the next replacement reports one that cannot be removed.
        drop(split_path(path).and_then(|(dir, name)| Dir::open(dir)?.remove_temporary(temp_name(name))));
    }
}

#[cfg(test)]
mod tests;
