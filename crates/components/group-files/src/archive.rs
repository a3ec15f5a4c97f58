//! A version of a group's files as a value.

use crate::access::Access;
use crate::error::FilesError;
use model::AbsolutePath;
use model::desired::FileScope;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// The maximum number of files, links and directories in the paths of a group.
pub const ENTRIES_MAX: usize = 2_000;

/// The maximum size of their contents.
pub const CONTENT_BYTES_MAX: usize = 16 << 20;

/// The files within some paths, and the directories above those paths.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Archive {
    pub(crate) scope: FileScope,
    /// A directory precedes its entries. Those above the scope are used only to create a missing one.
    pub(crate) entries: BTreeMap<AbsolutePath, Entry>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) content: Content,
    pub(crate) access: Access,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Content {
    Directory,
    File(Vec<u8>),
    /// A symbolic link with this target.
    Link(String),
    /// A local file beyond the size limit, or a hard link that another user may have made. No published archive has one.
    Unread,
}

impl Entry {
    pub(crate) fn is_directory(&self) -> bool {
        self.content == Content::Directory
    }
}

impl Archive {
    /// The paths that were listed when the files were captured.
    pub fn scope(&self) -> &FileScope {
        &self.scope
    }

    pub(crate) fn entries_in<'a>(
        &'a self,
        scope: &'a FileScope,
    ) -> impl Iterator<Item = (&'a AbsolutePath, &'a Entry)> {
        self.entries.iter().filter(|(path, _)| scope.contains(path.as_path()))
    }

    /// The entry at `path`, unless it is only a directory above the scope.
    pub(crate) fn entry(&self, path: &AbsolutePath) -> Option<&Entry> {
        self.entries.get(path).filter(|_| self.scope.contains(path.as_path()))
    }

    /// The paths within `scope` that differ. A directory precedes its entries.
    pub fn differences(&self, other: &Self, scope: &FileScope) -> Vec<AbsolutePath> {
        let paths: BTreeSet<_> =
            self.entries_in(scope).chain(other.entries_in(scope)).map(|(path, _)| path).collect();
        let differs = |path: &&AbsolutePath| match (self.entry(path), other.entry(path)) {
            (Some(own), Some(other)) => !own.matches(other, path),
            (own, other) => own.is_some() != other.is_some(),
        };
        paths.into_iter().filter(differs).cloned().collect()
    }

    /// Adds the entries of `other` that are outside this archive's scope.
    pub fn extend_from(&mut self, other: Self) {
        self.entries
            .extend(other.entries.into_iter().filter(|(path, _)| !self.scope.contains(path.as_path())));
        self.scope = [self.scope.roots(), other.scope.roots()].concat().into();
    }

    /// Whether the archive has anything at `path`.
    pub fn has(&self, path: &AbsolutePath) -> bool {
        self.entry(path).is_some()
    }

    /// The links whose targets are outside the scope, each with its absolute target.
    pub fn outside_links(&self) -> impl Iterator<Item = (&AbsolutePath, PathBuf)> {
        self.entries.iter().filter_map(|(path, entry)| {
            Some((path, link_target(path, entry).filter(|target| !self.scope.contains(target))?))
        })
    }

    /// Checks that the files can be published.
    pub(crate) fn check_limits(&self) -> Result<(), FilesError> {
        let size = |entry: &Entry| match &entry.content {
            Content::File(bytes) => bytes.len(),
            Content::Unread => CONTENT_BYTES_MAX + 1,
            Content::Directory | Content::Link(_) => 0,
        };
        if self.entries_in(&self.scope).count() > ENTRIES_MAX {
            return Err(FilesError::TooManyEntries);
        }
        if self.entries.values().map(size).sum::<usize>() > CONTENT_BYTES_MAX {
            return Err(FilesError::TooLarge);
        }
        match self.outside_links().find(|(path, _)| self.scope.roots().contains(path)) {
            Some((path, target)) => Err(FilesError::UnlistedTarget { path: path.to_path_buf(), target }),
            None => Ok(()),
        }
    }
}

/// The absolute target of a link, with `..` resolved by the text alone.
pub(crate) fn link_target(path: &AbsolutePath, entry: &Entry) -> Option<PathBuf> {
    let Content::Link(target) = &entry.content else { return None };
    let mut resolved = PathBuf::from("/");
    for component in path.as_path().parent()?.join(target).components() {
        match component {
            Component::ParentDir => drop(resolved.pop()),
            Component::Normal(name) => resolved.push(name),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    Some(resolved)
}

/// Converts a path that was derived from a valid one.
pub(crate) fn to_absolute(path: &Path) -> Option<AbsolutePath> {
    path.to_str()?.parse().ok()
}
