//! The history of the cluster configuration.
//!
//! Only the current text is stored in full ([`ClusterState::declaration`]). Each earlier version is a delta against its
//! successor, so the oldest version can be dropped without rewriting another.

use super::ClusterState;
use crate::{Revision, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One version of the cluster configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigVersion {
    /// Consecutive. Version 0 is the configuration before the first recorded change.
    pub number: u64,
    /// The revision that created the version. For version 0, a revision from which it is known to have been current.
    pub revision: Revision,
    /// The time of the change; `None` for version 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// The author of the change; `None` for version 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// A one-line summary of the change.
    pub summary: String,
    /// The latest earlier version that has the same text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restores: Option<u64>,
    /// The first 128 bits of the BLAKE3 hash of the text, in hexadecimal.
    pub hash: String,
    /// The text, in terms of the text of the next version. Empty for the current version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub delta: Vec<DeltaPart>,
}

/// A part of the text of an earlier version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeltaPart {
    /// A half-open range of bytes in the text of the next version.
    Copy(usize, usize),
    /// Literal text.
    Text(String),
}

impl ConfigVersion {
    /// The maximum number of versions, including the current one.
    pub const COUNT_MAX: usize = 100;

    /// The maximum size of all deltas. It is twice the size limit of a configuration, so the previous version always
    /// fits.
    pub const DELTA_BYTES_MAX: usize = 2 << 20;
}

impl ClusterState {
    /// The retained versions, oldest first. Never empty: before the first recorded change, it is version 0 alone.
    pub fn config_history(&self) -> Arc<Vec<Arc<ConfigVersion>>> {
        if !self.config_versions.is_empty() {
            return Arc::clone(&self.config_versions);
        }
        let revision = if self.declaration.is_empty() { Revision(0) } else { self.requested };
        let summary = "the configuration before the first recorded change".to_owned();
        Arc::new(vec![Arc::new(ConfigVersion { revision, summary, ..ConfigVersion::default() })])
    }

    /// The version that was current at `revision`, if it is retained.
    pub fn config_version_at(&self, revision: Revision) -> Option<Arc<ConfigVersion>> {
        self.config_history().iter().rfind(|version| version.revision <= revision).cloned()
    }

    /// Reconstructs the text of a version, if it is retained. This copies the text once for each later version.
    pub fn config_text(&self, number: u64) -> Option<String> {
        let history = self.config_history();
        let index = history.iter().position(|version| version.number == number)?;
        let mut newest_first = history[index..].iter().rev().skip(1);
        newest_first.try_fold(self.declaration.to_string(), |next, version| {
            let parts = version.delta.iter().map(|part| match part {
                DeltaPart::Copy(start, end) => next.get(*start..*end),
                DeltaPart::Text(text) => Some(text.as_str()),
            });
            parts.collect()
        })
    }
}
