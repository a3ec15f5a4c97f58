//! Decides whether a node may force a quorum while other nodes survive.
//!
//! The forced node becomes the only voter, and the other survivors follow it like any new leader. This is safe if it
//! has the newest log and the others cannot elect a leader without it. The caller queries the survivors. From before
//! its first query until its database is rewritten, it must not respond to such queries itself, so that at least one
//! of two concurrent commands fails. The test `forced_survivors` model-checks these rules.

use model::NodeId;
use std::collections::BTreeSet;

/// The log state of a surviving node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
    /// The node ID.
    pub id: NodeId,
    /// The term and index of its last log entry.
    pub last_entry: Option<(u64, u64)>,
    /// The latest voter configuration in its log: two sets during a joint membership change.
    pub voters: Vec<BTreeSet<NodeId>>,
}

/// The reason why a node must not force a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForceQuorumError {
    /// This survivor has the newest log, which would be overwritten.
    NewerLog(NodeId),
    /// This survivor could be elected without the forced node, and lead a second cluster.
    CouldBeElected(NodeId),
}

/// Checks that `own` may force a quorum. `witness` is a witness of any kind that could still vote.
///
/// # Errors
/// Fails if another survivor has a newer log, or could be elected without `own`.
pub fn check(own: &Survivor, others: &[Survivor], witness: Option<NodeId>) -> Result<(), ForceQuorumError> {
    let newest = others.iter().max_by_key(|other| other.last_entry);
    if let Some(newest) = newest.filter(|newest| newest.last_entry > own.last_entry) {
        return Err(ForceQuorumError::NewerLog(newest.id));
    }
    let could_win = |candidate: NodeId, log: &Survivor| {
        let electors = others.iter().filter(|other| other.last_entry <= log.last_entry);
        let electors: BTreeSet<NodeId> = electors.map(|other| other.id).chain(witness).collect();
        log.voters.iter().any(|set| set.contains(&candidate))
            && log.voters.iter().all(|set| set.intersection(&electors).count() * 2 > set.len())
    };
    // If `own` is the former leader, the others may still receive its log.
    match others.iter().find(|other| could_win(other.id, other) || could_win(other.id, own)) {
        Some(candidate) => Err(ForceQuorumError::CouldBeElected(candidate.id)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survivor(id: u64, last_entry: (u64, u64), voters: &[&[u64]]) -> Survivor {
        let voters = voters.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
        Survivor { id: NodeId(id), last_entry: Some(last_entry), voters }
    }

    #[test]
    fn later_term_is_newer_than_longer_log() {
        let all: &[&[u64]] = &[&[1, 2, 3, 4, 5, 6]];
        let others = [survivor(2, (2, 5), all), survivor(3, (2, 6), all)];
        assert_eq!(
            check(&survivor(1, (1, 9), all), &others, None),
            Err(ForceQuorumError::NewerLog(NodeId(3)))
        );
        assert_eq!(check(&survivor(1, (2, 6), all), &others, None), Ok(()));
    }

    #[test]
    fn active_witness_counts_as_elector_and_joint_change_needs_both_sets() {
        let with = |voters: &[&[u64]], witness| {
            check(&survivor(1, (1, 9), voters), &[survivor(2, (1, 9), voters)], witness)
        };
        assert_eq!(with(&[&[2, 3, 9]], Some(NodeId(9))), Err(ForceQuorumError::CouldBeElected(NodeId(2))));
        assert_eq!(with(&[&[2, 3, 9]], None), Ok(()));
        assert_eq!(with(&[&[2, 3, 9], &[3]], Some(NodeId(9))), Ok(()));
    }

    #[test]
    fn node_without_log_does_not_prevent_forcing() {
        let joining = Survivor { id: NodeId(4), last_entry: None, voters: Vec::new() };
        assert_eq!(check(&survivor(1, (1, 9), &[&[1, 2, 3]]), &[joining], None), Ok(()));
    }
}
