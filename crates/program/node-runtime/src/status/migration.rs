//! The status of a group's live migration.

use api::{MigrationState, MigrationStatus};
use execution::overview::node_name;
use model::stored::{ClusterState, GroupRecord, MigrationStage};

/// The migration that is in progress, or else the last one if it failed.
pub(super) fn migration_status(cluster: &ClusterState, record: &GroupRecord) -> Option<MigrationStatus> {
    let (state, target, reason) = match (&record.migration, &record.failed_migration) {
        (Some(migration), _) if migration.stage == MigrationStage::Aborted => {
            (MigrationState::Aborted, migration.target, None)
        }
        (Some(migration), _) => (MigrationState::InProgress, migration.target, None),
        (None, _) if record.ownerships.is_empty() => return None,
        // A move to another node was requested in the meantime, and is attempted next.
        (None, Some(_)) if record.move_target.is_some_and(|node| !record.ownerships.contains_key(&node)) => {
            return None;
        }
        (None, Some(failed)) => (MigrationState::Failed, failed.target, Some(failed.reason.clone())),
        (None, None) => return None,
    };
    Some(MigrationStatus { state, target: node_name(cluster, target)?.to_string(), reason })
}
