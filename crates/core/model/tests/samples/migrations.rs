//! Samples of the records of live migrations.

use super::Samples;
use model::stored::{FailedMigration, MigrationRecord, MigrationResult, MigrationStage};
use model::{Generation, NodeId};

impl Samples for MigrationRecord {
    fn samples() -> Vec<Self> {
        let (resource, stage) = ("guest".parse().unwrap(), MigrationStage::Sending);
        vec![Self { resource, source: NodeId(1), target: NodeId(2), generation: Generation(8), stage }]
    }
}

impl Samples for MigrationStage {
    fn samples() -> Vec<Self> {
        use MigrationStage::{Aborted, Cancelled, Completing, Preparing, Receiving, Reverting, Sending};
        vec![Preparing, Sending, Receiving, Completing, Reverting, Cancelled, Aborted]
    }
}

impl Samples for MigrationResult {
    fn samples() -> Vec<Self> {
        let (failed, abort) = (Self::SendFailed("no route".to_owned()), Self::Abort("timed out".to_owned()));
        vec![Self::Prepared, Self::Sent, failed, Self::Received, Self::Reverted, abort]
    }
}

impl Samples for FailedMigration {
    fn samples() -> Vec<Self> {
        vec![Self { target: NodeId(2), reason: "no route".to_owned() }]
    }
}
