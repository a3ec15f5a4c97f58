//! The state of a group's live migration.

use crate::word::word_enum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A live migration that is in progress, or that has failed and has not been retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MigrationStatus {
    /// The state of the migration.
    pub state: MigrationState,
    /// The name of the target node.
    pub target: String,
    /// Why the migration failed. Present only in the state `failed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

word_enum! {
    /// The state of a live migration.
    pub enum MigrationState {
        /// The group runs, and both nodes own it.
        InProgress = "in-progress",
        /// The group has not left its node.
        Failed = "failed",
        /// The group is being stopped on both nodes, and starts again afterwards.
        Aborted = "aborted",
    }
}
