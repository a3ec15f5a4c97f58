//! Decides what a replica must do before it follows the primary (rules 6 and 8).

use model::NodeId;
use model::stored::{Lineage, LogPosition, ReplicaRecord};

/// The action that a replica needs before it can follow the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repair {
    /// Its log is a prefix of the primary's.
    NotNeeded,
    /// It must not connect or change its data yet: there is no primary, or the replica is still in the in-sync set.
    Wait,
    /// Its log diverges at this offset. Nothing after that was acknowledged.
    Rewind(u64),
    /// Its data may hold acknowledged writes that the primary lacks, or its fork is no longer known. It must be kept.
    SetAside,
}

/// Whether a log that ends at `end` has records that the primary lacks.
pub fn has_diverged(lineage: &Lineage, end: LogPosition) -> bool {
    let is_prefix = |fork: &LogPosition| fork.timeline == end.timeline && end.offset <= fork.offset;
    end.timeline != lineage.timeline && !lineage.forks.iter().any(is_prefix)
}

/// The repair for the replica on `node`, which has replayed its whole log up to `end`.
pub fn choose_repair(record: &ReplicaRecord, node: NodeId, end: LogPosition) -> Repair {
    let Some(lineage) = &record.lineage else { return Repair::Wait };
    if !has_diverged(lineage, end) {
        return Repair::NotNeeded;
    }
    if record.in_sync.contains(&node) {
        return Repair::Wait;
    }
    // A timeline that is not an ancestor forked from one, but possibly before the primary did.
    let fork = lineage.forks.iter().rfind(|fork| fork.timeline <= end.timeline);
    match fork {
        Some(fork) if end.timeline >= record.lossy_epoch => Repair::Rewind(fork.offset.min(end.offset)),
        _ => Repair::SetAside,
    }
}
