//! Types for the published files of groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of a group's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileStatus {
    /// The group name.
    pub group: String,
    /// The paths that the group lists.
    pub paths: Vec<String>,
    /// The current version; null if none has been published.
    pub version: Option<u64>,
    /// Whether the responding node lacks quorum, so that the version and all reports may be out of date.
    pub stale: bool,
    /// The nodes that may run the group.
    pub nodes: Vec<NodeFileStatus>,
    /// The certificates of the current version that expire first.
    pub certificates: Vec<CertificateExpiry>,
}

/// The latest report of a node about a group's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeFileStatus {
    /// The node name.
    pub node: String,
    /// Whether the node is up. Otherwise the report may be out of date.
    pub up: bool,
    /// The version that the node has installed completely; null if none.
    pub version: Option<u64>,
    /// The first paths that were changed on the node, and not published.
    pub drift: Option<String>,
    /// The reason why the current version is not in effect on the node.
    pub problem: Option<String>,
}

/// A published certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateExpiry {
    /// The file.
    pub path: String,
    /// The end of its validity (RFC 3339).
    pub expires: String,
}

/// A version of a group's files, without their contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileVersionInfo {
    /// The version number.
    pub version: u64,
    /// The time of the publication (RFC 3339).
    pub time: String,
    /// The user who published it.
    pub author: String,
    /// The paths that were changed, added and removed.
    pub summary: String,
    /// Whether this is the current version.
    pub current: bool,
}

/// Query parameters that select two versions of a group's files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct FileDiffQuery {
    /// The old version. The default is the version before `to`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The new version. Without it, the files of every node are compared with the current version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// Differences between files. The contents of files that have a private key are omitted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileDiff {
    /// A unified diff; empty if nothing differs.
    pub diff: String,
    /// The nodes that could not be compared, each with the reason.
    pub missing: Vec<String>,
}

/// The result of an upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UploadedFiles {
    /// The value for `upload` in a request to the same node within an hour.
    pub upload: String,
}

/// A request to publish the files of a group. At most one of `node`, `upload` and `version` may be set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PublishRequest {
    /// The node whose files are published. The default is the responding node.
    pub node: Option<String>,
    /// An uploaded source tree.
    pub upload: Option<String>,
    /// An earlier version, which is published again.
    pub version: Option<u64>,
    /// Compare, check and drill the files, but install nothing.
    pub dry_run: bool,
    /// Do not drill the files.
    pub skip_drill: bool,
    /// Publish although no second node can store the version, or a node cannot install it.
    pub allow_unprotected: bool,
    /// Publish although the result would have `risks`.
    pub overwrite: bool,
}

/// The result of a publication.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Publication {
    /// Whether the files differ from the version that was current.
    pub changed: bool,
    /// The current version after the request; null if there is none.
    pub version: Option<u64>,
    /// The paths that were changed, added and removed.
    pub summary: String,
    /// In a dry run, a unified diff from the unpublished files of each owner, and from the current version.
    pub diff: Option<String>,
    /// The actions on each node, in order.
    pub steps: Vec<String>,
    /// The conditions that need an administrator's attention.
    pub warnings: Vec<String>,
    /// The effects that lose contents of an owner or break its service. Without `overwrite`, only a dry run returns any.
    #[serde(default)]
    pub risks: Vec<String>,
}

/// A request to discard the unpublished changes of a group's files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ResetFilesRequest {
    /// The node. The default is every node that is up.
    pub node: Option<String>,
}

/// A request to restore the unpublished files that an installation has replaced on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RestoreFilesRequest {
    /// The node. The default is the responding node.
    pub node: Option<String>,
    /// The name of a directory in `data_dir/files/edits`. The default is the newest one of the group.
    pub copy: Option<String>,
}

#[cfg(test)]
crate::golden::formats!("files": FileDiffQuery);
