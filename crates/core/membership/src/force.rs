//! Decides whether a node may force a quorum: [`check_lost`] for the lost nodes, and [`check`] for other survivors.
//!
//! The forced node becomes the only voter, and the other survivors follow it like any new leader. This is safe if it
//! has the newest log and the others cannot elect a leader without it. The caller queries the survivors. From before
//! its first query until its database is rewritten, it must not respond to such queries itself, so that at least one
//! of two concurrent commands fails. The test `forced_survivors` model-checks these rules.
//!
//! [`procedure`] has the order of the checks and the other steps.

pub mod procedure;

use model::NodeId;
use model::stored::ClusterState;
use std::collections::BTreeSet;

/// The log state of a surviving node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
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
/// Fails if another survivor has a newer log, or could be elected without `own`.
pub fn check(own: &Survivor, others: &[Survivor], witness: Option<NodeId>) -> Result<(), ForceQuorumError> {
    let newest = others.iter().max_by_key(|other| other.last_entry);
    if let Some(newest) = newest.filter(|newest| newest.last_entry > own.last_entry) {
        return Err(ForceQuorumError::NewerLog(newest.id));
    }
    let could_win = |candidate: NodeId, log: &Survivor| {
        let electors = others.iter().filter(|other| other.last_entry <= log.last_entry);
        let electors: BTreeSet<NodeId> = electors.map(|other| other.id).chain(witness).collect();
        let is_voter = log.voters.iter().any(|set| set.contains(&candidate));
        let has_majorities = log.voters.iter().all(|set| set.intersection(&electors).count() * 2 > set.len());
        is_voter && has_majorities
    };
    // If `own` is the former leader, the others may still receive its log.
    match others.iter().find(|other| could_win(other.id, other) || could_win(other.id, own)) {
        Some(candidate) => Err(ForceQuorumError::CouldBeElected(candidate.id)),
        None => Ok(()),
    }
}

/// The facts about the nodes that an administrator has declared lost. `S` describes evidence that one is alive.
#[derive(Debug, Clone, Copy)]
pub struct LostNodes<S> {
    /// Evidence from any member or from the tiebreaker's record that one of them is alive.
    pub sighting: Option<S>,
    /// They are fenced, or the administrator has promised that they are off and will be wiped.
    pub are_disabled: bool,
    /// One node is lost, no other node survives, and the lost node is not a majority of several voters. Otherwise a
    /// lost node could be confirmed or elected without the tiebreaker.
    pub depend_on_tiebreaker: bool,
    /// The state of the tiebreaker.
    pub tiebreaker: TiebreakerEvidence,
}

/// The protection against split brain that the witness or the passive tiebreaker provides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TiebreakerEvidence {
    /// The cluster has no tiebreaker.
    Absent,
    /// It cannot show whether the lost nodes are running: it is unreachable, too old, or a pair of fence devices.
    Unknown,
    /// It shows that the lost nodes are silent, but could not be retired.
    NotRetired,
    /// It shows that the lost nodes are silent, and is retired or about to be.
    Silent,
}

/// The reason why forcing a quorum could lead to split brain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SplitBrainRisk<S> {
    /// A lost node is alive. No option overrides this.
    Alive(S),
    /// Nothing shows that the lost nodes are not running now.
    MayBeRunning,
    /// The tiebreaker would vote for a lost node that restarts.
    TiebreakerNotRetired,
    /// A lost node that restarts would not need a tiebreaker.
    MayRestart,
}

/// Checks that the lost nodes neither run now nor can form a second cluster later.
///
/// Fails if one of them is alive, or if they must be disabled and are not.
pub fn check_lost<S>(lost: LostNodes<S>) -> Result<(), SplitBrainRisk<S>> {
    if let Some(sighting) = lost.sighting {
        return Err(SplitBrainRisk::Alive(sighting));
    }
    match lost.tiebreaker {
        _ if lost.are_disabled => Ok(()),
        _ if !lost.depend_on_tiebreaker => Err(SplitBrainRisk::MayRestart),
        TiebreakerEvidence::Absent => Err(SplitBrainRisk::MayRestart),
        TiebreakerEvidence::Unknown => Err(SplitBrainRisk::MayBeRunning),
        TiebreakerEvidence::NotRetired => Err(SplitBrainRisk::TiebreakerNotRetired),
        TiebreakerEvidence::Silent => Ok(()),
    }
}

/// Whether another member could have forced quorum while the machine of the sole voter was off. If so, that voter must not
/// elect itself until a member has confirmed that it was not replaced.
pub fn could_be_replaced(state: &ClusterState) -> bool {
    state.members().filter(|(_, member)| member.confirmed).count() > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_confirmed_member_could_replace_the_sole_voter() {
        let mut state = crate::fixtures::cluster_of(2);
        assert!(could_be_replaced(&state));
        state.nodes.get_mut(&NodeId(2)).unwrap().confirmed = false;
        assert!(!could_be_replaced(&state));
    }

    #[test]
    fn lost_nodes_must_be_silent_and_either_disabled_or_stopped_by_the_tiebreaker() {
        use TiebreakerEvidence::{Absent, NotRetired, Silent, Unknown};
        for tiebreaker in [Absent, Unknown, NotRetired, Silent] {
            for (are_disabled, depend_on_tiebreaker) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                let lost = LostNodes { sighting: None, are_disabled, depend_on_tiebreaker, tiebreaker };
                let is_safe = are_disabled || (depend_on_tiebreaker && tiebreaker == Silent);
                assert_eq!(check_lost(lost).is_ok(), is_safe, "{lost:?}");
                assert_eq!(
                    check_lost(LostNodes { sighting: Some("w1"), ..lost }),
                    Err(SplitBrainRisk::Alive("w1"))
                );
            }
        }
    }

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
