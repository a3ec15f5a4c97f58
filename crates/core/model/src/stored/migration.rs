//! The record of a live migration, during which two nodes own a group. Since protocol 3.

use crate::{Generation, NodeId, ResourceName};
use serde::{Deserialize, Serialize};

/// A live migration that has begun and has not ended. While it exists, the group gets no new owner.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MigrationRecord {
    /// The resource that is migrated.
    pub resource: ResourceName,
    /// The node that ran the resource when the migration began.
    pub source: NodeId,
    /// The node that receives the resource.
    pub target: NodeId,
    /// The generation of the target's ownership. It identifies the migration.
    pub generation: Generation,
    /// The progress of the migration.
    pub stage: MigrationStage,
}

/// The stage of a live migration. In every stage except `Aborted`, exactly one of the two nodes acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationStage {
    /// The target opens the group under its lease and validates the resource.
    Preparing,
    /// The source runs `migrate_to`.
    Sending,
    /// The target runs `migrate_from`.
    Receiving,
    /// The resource runs on the target. The source runs `stop` and releases its ownership.
    Completing,
    /// `migrate_to` failed, and the resource still runs on the source. The target verifies that it does not run there.
    Reverting,
    /// The resource has not left the source. The target releases its ownership.
    Cancelled,
    /// The resource may be on either node. Both stop it and release their ownerships.
    Aborted,
}

/// The result of a stage, as reported by the node that acts in it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationResult {
    /// The target can receive the resource, and keeps its ownership until the source can no longer send it.
    Prepared,
    /// `migrate_to` succeeded.
    Sent,
    /// `migrate_to` returned this error, and a probe then found the resource running on the source.
    SendFailed(String),
    /// `migrate_from` succeeded.
    Received,
    /// After a failed `migrate_to`, a probe found that the resource does not run on the target.
    Reverted,
    /// The migration cannot continue for this reason. Either node may report this in any stage.
    Abort(String),
}

/// The last live migration failed and left the resource on its source. It is not retried until an administrator asks.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FailedMigration {
    /// The node that was to receive the resource.
    pub target: NodeId,
    /// A one-line reason.
    pub reason: String,
}
