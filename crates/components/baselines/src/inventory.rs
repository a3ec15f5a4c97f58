//! The inventory of a node: the files found on it, as plain values.

use model::stored::{Component, Content, PackageVersion};
use model::{AbsolutePath, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A snapshot of a node's components.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The state of every path that was checked.
    pub files: BTreeMap<AbsolutePath, PathContent>,
    /// The current result of dependency resolution, by subject.
    pub resolutions: BTreeMap<String, Resolution>,
    /// The installed versions of the packages that the baseline names.
    pub packages: BTreeMap<String, PackageVersion>,
    /// The installed successor of each package that the baseline knows by a former name.
    pub renamed: BTreeMap<String, PackageVersion>,
    /// The time at which each relevant package was last installed or changed.
    pub installed: BTreeMap<String, Timestamp>,
}

/// The content of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathContent {
    /// The path does not exist.
    Missing,
    /// The file cannot be read, for the given reason.
    Unreadable(String),
    /// The file exists and was read.
    Present(Box<FoundFile>),
}

/// A file found on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundFile {
    /// The component as it is on disk.
    pub component: Component,
    /// Whether the file matches the checksum recorded by the package manager; `None` if none is recorded. The
    /// checksum can be edited, so it is only used to reject a file, never to trust one.
    pub as_packaged: Option<bool>,
}

impl PathContent {
    /// Returns the component if the file exists and is readable.
    pub fn component(&self) -> Option<&Component> {
        match self {
            Self::Present(found_file) => Some(&found_file.component),
            Self::Missing | Self::Unreadable(_) => None,
        }
    }

    /// Returns the content if the file exists and is readable.
    pub fn content(&self) -> Option<&Content> {
        self.component().map(|component| &component.content)
    }
}

/// The files that a subject currently depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolution {
    /// The resolved dependencies.
    pub files: BTreeSet<AbsolutePath>,
    /// Descriptions of unresolved dependencies, such as missing libraries or symbols.
    pub problems: BTreeSet<String>,
}
