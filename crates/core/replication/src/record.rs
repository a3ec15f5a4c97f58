//! The changes of a [`ReplicaRecord`]. The cluster database applies them, so they must be deterministic.
//!
//! The assertions constrain changes, not states: a record may come from a backup or from an earlier release.

mod invariants;

use invariants::Transition;
use model::NodeId;
use model::stored::{DataIdentity, LogPosition, ReplicaChange, ReplicaRecord, ReplicaRequest};

/// The number of epochs that are skipped when quorum is forced, because the lost changes may have used some.
const FORCED_QUORUM_EPOCH_GAP: u64 = 16;

/// The number of further epochs that a restore skips, because the backup may be many promotions old.
const RESTORE_EPOCH_GAP: u64 = 240;

/// The reason why a change of the record is rejected. The messages are stored in rejections.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The precondition does not hold.
    #[error("the replica record has changed")]
    VersionMoved,
    /// Another node was promoted since.
    #[error("the node is not the primary of the current epoch")]
    NotPrimary,
    /// The node is not in the in-sync set.
    #[error("the node is not in the in-sync set")]
    Stale,
    /// The node holds another data set.
    #[error("the node holds another database")]
    OtherIdentity,
    /// The node is behind the recorded position.
    #[error("the data of the node was rolled back")]
    RolledBack,
    /// Quorum was forced, or the record is from a backup.
    #[error("the replica record may be out of date because quorum was forced or the cluster was restored")]
    Distrusted,
}

/// Checks the part of a promotion that depends only on the node (rules 1 and 9). `promotes_stale` is the group's
/// setting.
///
/// # Errors
/// The node may lack acknowledged writes, and nobody has accepted their loss.
pub fn check_node(record: &ReplicaRecord, node: NodeId, promotes_stale: bool) -> Result<(), RecordError> {
    match record.identity {
        None => Ok(()),
        _ if record.consent == Some(node) || promotes_stale => Ok(()),
        _ if record.is_distrusted => Err(RecordError::Distrusted),
        _ if record.in_sync.contains(&node) => Ok(()),
        _ => Err(RecordError::Stale),
    }
}

/// Checks that a node has every acknowledged write, as far as the record can tell (rules 1, 6 and 9).
pub fn check_current(
    record: &ReplicaRecord,
    node: NodeId,
    identity: &DataIdentity,
    position: Option<LogPosition>,
) -> Result<(), RecordError> {
    match &record.identity {
        None => Ok(()),
        Some(recorded) if recorded != identity => Err(RecordError::OtherIdentity),
        _ if record.is_distrusted => Err(RecordError::Distrusted),
        _ if !record.in_sync.contains(&node) => Err(RecordError::Stale),
        _ if position.is_some() && position < record.position => Err(RecordError::RolledBack),
        _ => Ok(()),
    }
}

/// Applies the request of `node`. The caller has verified that the node is designated as primary.
///
/// # Errors
/// The record is unchanged in that case.
pub fn apply_request(
    record: &mut ReplicaRecord,
    node: NodeId,
    request: &ReplicaRequest,
    promotes_stale: bool,
) -> Result<(), RecordError> {
    let before = cfg!(debug_assertions).then(|| record.clone());
    let result = apply_change(record, node, request, promotes_stale);
    if let Some(before) = &before {
        let transition = Transition { before, after: record, node, promotes_stale };
        match (&result, &request.change) {
            (Err(_), _) => transition.assert_rejection(),
            (Ok(()), ReplicaChange::Promote { .. }) => transition.assert_promotion(),
            (Ok(()), _) => transition.assert_update(),
        }
    }
    result
}

fn apply_change(
    record: &mut ReplicaRecord,
    node: NodeId,
    request: &ReplicaRequest,
    promotes_stale: bool,
) -> Result<(), RecordError> {
    if request.if_version != record.version {
        return Err(RecordError::VersionMoved);
    }
    match &request.change {
        ReplicaChange::Promote { identity, position } => {
            begin_epoch(record, node, identity, *position, promotes_stale)?;
        }
        _ if record.primary != Some(node) => return Err(RecordError::NotPrimary),
        ReplicaChange::SetMembers { members } => record.in_sync.clone_from(members),
        ReplicaChange::Update { replicas, position, lineage } => {
            record.in_sync = replicas.iter().copied().chain([node]).collect();
            record.position = record.position.max(*position);
            record.lineage = Some(lineage.clone());
        }
    }
    (record.version, record.token) = (record.version + 1, request.token);
    Ok(())
}

/// The position with which `node`, whose log ends at `end`, requests its promotion.
///
/// If an administrator has chosen among data that the record does not know, as after the restore of an earlier backup,
/// the other nodes may have used the next timelines. Those are skipped, because replicas compare timelines by number.
pub fn promotion_position(record: &ReplicaRecord, node: NodeId, end: LogPosition) -> LogPosition {
    match record.identity.is_none() && record.consent == Some(node) {
        true => LogPosition { timeline: end.timeline.saturating_add(FORCED_QUORUM_EPOCH_GAP), ..end },
        false => end,
    }
}

/// The in-sync set is kept, so that another member can be promoted if this promotion fails.
fn begin_epoch(
    record: &mut ReplicaRecord,
    node: NodeId,
    identity: &DataIdentity,
    position: Option<LogPosition>,
    promotes_stale: bool,
) -> Result<(), RecordError> {
    let is_lossy = match check_current(record, node, identity, position) {
        _ if record.consent == Some(node) => true,
        Ok(()) => false,
        Err(error) if promotes_stale && error != RecordError::OtherIdentity => true,
        Err(error) => return Err(error),
    };
    record.epoch = record.epoch.max(position.map_or(0, |position| position.timeline)).saturating_add(1);
    if is_lossy || record.identity.is_none() {
        (record.in_sync, record.position) = ([node].into(), None);
    }
    if is_lossy {
        record.lossy_epoch = record.epoch;
    }
    record.identity = Some(identity.clone());
    (record.primary, record.lineage) = (Some(node), None);
    (record.consent, record.is_distrusted) = (None, false);
    Ok(())
}

/// Records an administrator's consent to the promotion of `node`. The next promotion of any node ends it.
pub fn allow_promotion(record: &mut ReplicaRecord, node: NodeId) {
    record.consent = Some(node);
    (record.version, record.token) = (record.version + 1, 0);
}

/// Marks the record as possibly out of date (rule 9).
pub fn distrust(record: &mut ReplicaRecord) {
    (record.is_distrusted, record.consent, record.primary, record.lineage) = (true, None, None, None);
    record.epoch = record.epoch.saturating_add(FORCED_QUORUM_EPOCH_GAP);
    (record.version, record.token) = (record.version + 1, 0);
}

/// Adapts a record from a backup to a cluster with new nodes (rule 9). The identity is kept, so that no empty database
/// is created without consent.
pub fn reset_after_restore(record: &mut ReplicaRecord) {
    distrust(record);
    record.in_sync.clear();
    record.epoch = record.epoch.saturating_add(RESTORE_EPOCH_GAP);
}
