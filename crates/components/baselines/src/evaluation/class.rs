//! Classes of differences, and the effect of each on a node's readiness.

use model::stored::ReadinessDegree;
use std::fmt;

/// The class of a difference, ordered from most to least severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingClass {
    /// The file does not exist.
    Missing,
    /// The file cannot be read.
    Unreadable,
    /// The file is older than the validated one.
    Older,
    /// The file's package is older than its floor.
    BelowFloor,
    /// The file is from an earlier baseline that was rolled back.
    Withdrawn,
    /// Another file with the same name is found first.
    Shadowed,
    /// The file differs and cannot be ordered, or is not in the baseline.
    Foreign,
    /// Dependency resolution fails: a library or a symbol is missing.
    Broken,
    /// The file has lost a permission.
    PermissionLost,
    /// A package manager is replacing the file.
    Installing,
    /// A package was installed before another package that must come first.
    OutOfOrder,
    /// The file has a different owner or an additional permission.
    PermissionChanged,
    /// The file is newer than the validated one.
    Newer,
}

impl FindingClass {
    /// Returns the readiness of a node that has a difference of this class.
    pub fn degree(self) -> Option<ReadinessDegree> {
        match self {
            Self::Broken
            | Self::Missing
            | Self::Unreadable
            | Self::Older
            | Self::BelowFloor
            | Self::Withdrawn
            | Self::Shadowed
            | Self::Foreign
            | Self::PermissionLost => Some(ReadinessDegree::NotReady),
            Self::Installing | Self::OutOfOrder | Self::PermissionChanged | Self::Newer => {
                Some(ReadinessDegree::Lowered)
            }
        }
    }

    /// Returns whether a difference of this class excludes the affected resources from the node.
    pub fn excludes(self) -> bool {
        self.degree() >= Some(ReadinessDegree::NotReady)
    }
}

impl fmt::Display for FindingClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Broken => "broken",
            Self::Missing => "missing",
            Self::Unreadable => "unreadable",
            Self::Older => "older",
            Self::BelowFloor => "below-floor",
            Self::Withdrawn => "withdrawn",
            Self::Shadowed => "shadowed",
            Self::Foreign => "foreign",
            Self::PermissionLost => "permission-lost",
            Self::Installing => "installing",
            Self::OutOfOrder => "out-of-order",
            Self::PermissionChanged => "permission-changed",
            Self::Newer => "newer",
        })
    }
}
