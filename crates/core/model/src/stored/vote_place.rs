//! A tiebreaker that runs no code, such as a file share witness (a directory) or a cloud witness (an S3 object).

use crate::AbsolutePath;
use serde::{Deserialize, Serialize};

/// The location of a tiebreaker, and the identity of its valid vote record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VotePlace {
    /// The location, such as `dir:/mnt/nas/steadfast` or `s3:https://host/bucket/key`.
    pub at: String,
    /// The path of a file on each node that contains the access keys of the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<AbsolutePath>,
    /// The name of the record, generated randomly when the tiebreaker was set. A record with another name has no vote.
    pub record: String,
    /// The sequence number of the record, which is raised periodically. A record with a lower number is an outdated
    /// copy and has no vote.
    pub number: u64,
}
