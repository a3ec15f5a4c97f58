//! Makes every change of the voters pass through joint consensus.
//!
//! openraft adds or removes a single voter in one step. One of two voters could then remove the other without its
//! acknowledgement, and the removed voter's log would show a quorum that still depends on it. Forced quorum relies on
//! the voters in a node's log, so the previous voters must acknowledge every change.

use super::handle::{Raft, WriteError};
use super::types::Membership;
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use openraft::errors::MembershipError;
use openraft::membership::{RaftMembership, RaftMembershipEdit};
use openraft::{ChangeMembers, Precondition};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;

/// A membership change that results in a joint configuration if it introduces a new set of voters.
#[derive(Debug)]
pub(crate) struct JointEdit(ChangeMembers<NodeId, ()>);

impl RaftMembershipEdit<Membership> for JointEdit {
    type Error = Infallible;

    fn apply(
        self,
        current: &Membership,
        retain: bool,
    ) -> Result<Membership, MembershipError<NodeId, Infallible>> {
        let target = self.0.apply(current, retain)?;
        let sets = current.get_joint_config();
        Ok(match (sets.last(), target.get_joint_config().as_slice()) {
            (Some(latest), [goal]) if !sets.contains(goal) => {
                Membership::new_with_defaults(vec![latest.clone()], []).joint_with(&target)
            }
            _ => target,
        })
    }
}

impl fmt::Display for JointEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Commits `change`, and then ends joint consensus. If `retain` is set, a removed voter remains as a learner.
pub(super) async fn change_membership<R: AsyncRuntime>(
    raft: &Raft<R>,
    change: ChangeMembers<NodeId, ()>,
    retain: bool,
) -> Result<(), WriteError<R>> {
    let committed = raft.change_membership(JointEdit(change), retain).await?;
    if committed.membership.is_some_and(|membership| membership.get_joint_config().len() > 1) {
        let keep_latest_voters = JointEdit(ChangeMembers::AddVoterIds(BTreeSet::new()));
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: Some(committed.log_id) };
        raft.change_membership_if(keep_latest_voters, retain, [unchanged]).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn membership(sets: &[&[u64]]) -> Membership {
        Membership::new_with_defaults(sets.iter().map(|ids| set(ids)).collect(), set(&[1, 2, 3]))
    }

    #[test]
    fn new_set_of_voters_is_joined_with_the_latest_one() {
        let replace = |current: &[&[u64]], voters: &[u64]| {
            JointEdit(ChangeMembers::ReplaceAllVoters(set(voters))).apply(&membership(current), true).unwrap()
        };
        assert_eq!(replace(&[&[1, 2]], &[1]), membership(&[&[1, 2], &[1]]));
        assert_eq!(replace(&[&[1]], &[1, 2]), membership(&[&[1], &[1, 2]]));
        assert_eq!(replace(&[&[1], &[1, 2]], &[2, 3]), membership(&[&[1, 2], &[2, 3]]));
        assert_eq!(replace(&[&[1], &[1, 2]], &[1, 2]), membership(&[&[1, 2]]), "the second step");
        assert_eq!(replace(&[&[1], &[1, 2]], &[1]), membership(&[&[1]]), "a reversal");
    }
}
