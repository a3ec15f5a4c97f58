//! The published files of groups. The database has only the hash of each version's archive, which is in the file stores
//! of the nodes. All of it exists since protocol 4.

use crate::desired::FileScope;
use crate::{AbsolutePath, ContentHash, NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The versions of a group's files, and what each node has installed. The record outlasts the group, so that a rollback
/// of the configuration finds it again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRecord {
    /// Oldest first. The last is the current one.
    pub versions: Vec<FileVersion>,
    /// The latest report of each node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<NodeId, NodeFiles>,
}

impl FileRecord {
    /// The maximum number of versions of a group.
    pub const VERSIONS_MAX: usize = 50;

    /// The maximum size of a group's archives. The previous version always fits.
    pub const HISTORY_BYTES_MAX: u64 = 64 << 20;

    /// The maximum size of the current archives of all groups, which a backup contains.
    pub const CLUSTER_BYTES_MAX: u64 = 64 << 20;

    /// The current version.
    pub fn current(&self) -> Option<&FileVersion> {
        self.versions.last()
    }

    /// The number of the current version; 0 if there is none.
    pub fn current_number(&self) -> u64 {
        self.current().map_or(0, |version| version.number)
    }
}

/// One version of a group's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileVersion {
    /// Consecutive, from 1.
    pub number: u64,
    /// The time of the publication.
    pub at: Timestamp,
    /// The actor that published it.
    pub by: String,
    /// The files.
    pub contents: FileContents,
}

/// A description of an archive that is published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileContents {
    /// The archive, and the paths that the group listed.
    pub files: FileSet,
    /// The size of the archive.
    pub bytes: u64,
    /// A one-line summary of the change, without any content.
    pub summary: String,
    /// The certificates that expire first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateValidity>,
}

/// The part of an archive that is within some paths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSet {
    /// The hash of the archive.
    pub archive: ContentHash,
    /// The paths. Whatever is within them and is not in the archive does not exist.
    pub scope: FileScope,
}

/// The validity period of the first certificate in a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateValidity {
    /// The file.
    pub path: AbsolutePath,
    /// The start of the period.
    pub not_before: Timestamp,
    /// The end of the period.
    pub not_after: Timestamp,
}

impl CertificateValidity {
    /// ACME clients renew when a third or half of the lifetime remains, so a sixth means that several attempts failed.
    const ALARM_DIVISOR: u64 = 6;

    /// The longest alarm before an expiry: 60 days.
    const ALARM_MS_MAX: u64 = 60 * 86_400_000;

    /// The time from which the coming expiry is an alarm.
    pub fn alarm_from(&self) -> Timestamp {
        let lifetime_ms = self.not_after.unix_ms().saturating_sub(self.not_before.unix_ms());
        Timestamp::from_unix_ms(
            self.not_after.unix_ms() - (lifetime_ms / Self::ALARM_DIVISOR).min(Self::ALARM_MS_MAX),
        )
    }
}

/// A node's report about the files of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFiles {
    /// The version that the node has installed completely; 0 if none.
    pub version: u64,
    /// The paths that have been changed on the node since, as a list for messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drift: Option<String>,
    /// The reason why the current version could not be installed or reloaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl super::ClusterState {
    /// The archives of the current versions of all groups.
    pub fn current_archives(&self) -> impl Iterator<Item = &FileContents> {
        self.files.values().filter_map(|record| Some(&record.current()?.contents))
    }
}
