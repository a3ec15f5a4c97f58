//! Resolves a path that an administrator has named, through root's own links and mounts.
//!
//! The flags of openat2(2) allow either all symbolic links or none, so the links are followed here.

use crate::dir::Dir;
use crate::entry::DirEntry;
use crate::error::{Refusal, if_found};
use crate::trust;
use rustix::io::Errno;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path};

/// The kernel's limit of symbolic links in a path (path_resolution(7)).
const LINKS_MAX: usize = 40;

/// The action for a component that does not exist.
#[derive(Clone, Copy)]
enum Missing {
    Fail,
    /// Creates directories with this mode, and syncs their parents.
    CreateDirs(u32),
    /// Creates the last component as an empty file.
    CreateFile,
}

impl Dir {
    /// Opens a directory that an administrator has named.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::system_root()?.resolve(&std::path::absolute(path)?)
    }

    /// Like [`Self::open`], and durably creates the missing directories with `mode`.
    pub fn open_or_create(path: &Path, mode: u32) -> io::Result<Self> {
        Self::system_root()?.resolve_or_create(&std::path::absolute(path)?, mode)
    }

    /// Opens a directory as if this one were `/`: absolute links and `..` stay within it, as with `RESOLVE_IN_ROOT`.
    pub fn resolve(&self, path: &Path) -> io::Result<Self> {
        self.resolve_entry(path)?.into_dir()
    }

    /// Like [`Self::resolve`], for an entry of any type. The result is never a symbolic link.
    pub fn resolve_entry(&self, path: &Path) -> io::Result<DirEntry> {
        Walk::new(self).follow_path(path, Missing::Fail)
    }

    /// Like [`Self::resolve`], and durably creates the missing directories with `mode`.
    pub fn resolve_or_create(&self, path: &Path, mode: u32) -> io::Result<Self> {
        Walk::new(self).follow_path(path, Missing::CreateDirs(mode))?.into_dir()
    }

    /// Like [`Self::resolve_entry`], and creates an empty file if the last component is missing.
    pub fn resolve_or_create_file(&self, path: &Path) -> io::Result<DirEntry> {
        Walk::new(self).follow_path(path, Missing::CreateFile)
    }
}

struct Walk {
    current: Dir,
    /// The directories above the current one, beginning with the root.
    parents: Vec<Dir>,
    links: usize,
}

impl Walk {
    fn new(root: &Dir) -> Self {
        Self { current: root.clone(), parents: Vec::new(), links: 0 }
    }

    /// Returns the last entry of `path`. A later step continues in the directory that has that entry.
    fn follow_path(&mut self, path: &Path, missing: Missing) -> io::Result<DirEntry> {
        let (mut components, mut last) = (path.components().peekable(), None::<DirEntry>);
        while let Some(component) = components.next() {
            if let Some(entry) = last.take() {
                self.enter_dir(entry)?;
            }
            let missing = match missing {
                Missing::CreateFile if components.peek().is_some() => Missing::Fail,
                missing => missing,
            };
            match component {
                Component::Normal(name) => last = Some(self.follow_name(name.as_ref(), missing)?),
                Component::ParentDir => self.leave_dirs(self.parents.len().saturating_sub(1)),
                Component::RootDir => self.leave_dirs(0),
                Component::CurDir | Component::Prefix(_) => {}
            }
        }
        last.map_or_else(|| self.current.entry("."), Ok)
    }

    fn enter_dir(&mut self, entry: DirEntry) -> io::Result<()> {
        let dir = entry.into_dir()?;
        // The entry is `.` after a link such as `..` or `/`.
        if dir.display_path() != self.current.display_path() {
            self.parents.push(std::mem::replace(&mut self.current, dir));
        }
        Ok(())
    }

    fn leave_dirs(&mut self, depth: usize) {
        if let Some(dir) = self.parents.drain(depth..).next() {
            self.current = dir;
        }
    }

    fn follow_name(&mut self, name: &Path, missing: Missing) -> io::Result<DirEntry> {
        let dir = self.current.clone();
        let Some(entry) = if_found(dir.entry_or_mount(name))? else {
            let created = match missing {
                Missing::Fail => return Err(Errno::NOENT.into()),
                Missing::CreateDirs(mode) => dir.create_dir(name, mode).and_then(|_| dir.sync_entries()),
                Missing::CreateFile => dir.create_file(name).map(drop),
            };
            return match created {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
                _ => self.follow_name(name, Missing::Fail),
            };
        };
        if entry.metadata().is_symlink() { self.follow_link(&entry, missing) } else { Ok(entry) }
    }

    fn follow_link(&mut self, link: &DirEntry, missing: Missing) -> io::Result<DirEntry> {
        let (dir, owner) = (link.parent_dir(), link.metadata().uid());
        let refused = |user| Err(Refusal::ForeignLink { path: link.display_path(), user }.into());
        if !trust::is_trusted(owner) {
            return refused(owner);
        }
        if trust::is_foreign_hard_link(link.metadata(), dir.metadata(), trust::are_hard_links_protected) {
            return Err(Refusal::ForeignHardLink(link.display_path()).into());
        }
        self.links += 1;
        if self.links > LINKS_MAX {
            return Err(Errno::LOOP.into());
        }
        let user = dir.metadata().uid();
        if trust::is_trusted(user) {
            // As with mkdir(2), a dangling link creates no directory: its file system may just not be mounted.
            let missing = if matches!(missing, Missing::CreateFile) { missing } else { Missing::Fail };
            return self.follow_path(&link.read_link()?, missing);
        }
        // The owner of the directory can rename root's links, so they may lead only to what that user controls anyway.
        let target = self.follow_path(&link.read_link()?, Missing::Fail)?;
        match target.metadata().uid() == user || target.display_path().starts_with(dir.display_path()) {
            true => Ok(target),
            false => refused(user),
        }
    }
}
