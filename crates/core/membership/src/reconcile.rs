//! Decides how the leader adapts the Raft membership to the members in the database, one change at a time.
//!
//! The decisions are level-triggered: a change that fails or is interrupted is returned again.

use crate::fence_vote::is_fence;
use crate::timers::Timers;
use crate::voters::{self, Member, Tiebreaker};
use model::NodeId;
use model::stored::{ClusterState, NodeRecord};
use std::collections::BTreeSet;
use std::time::Duration;

/// The timeout of one membership change.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader's observations of one member.
#[derive(Debug, Clone, Copy, Default)]
pub struct MemberStatus {
    /// It is the leader, its heartbeats arrive, or it is a passive tiebreaker that passed its check.
    pub is_up: bool,
    /// The leader considers it lost although its heartbeats arrive.
    pub is_unreachable: bool,
    /// Its daemon is shutting down.
    pub is_leaving: bool,
    /// It has nearly the whole log.
    pub is_caught_up: bool,
    /// The age of the latest Raft request that it has responded to.
    pub response_age: Option<Duration>,
}

/// The inputs of a leader that has quorum.
#[derive(Debug, Clone, Copy)]
pub struct LeaderView<'a> {
    pub state: &'a ClusterState,
    pub timers: Timers,
    pub leader: NodeId,
    /// During joint consensus, the union of both sets.
    pub voters: &'a BTreeSet<NodeId>,
    pub learners: &'a BTreeSet<NodeId>,
    /// Whether a change of the voters is incomplete.
    pub is_changing: bool,
}

/// The leader's next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipStep<'a> {
    Remove(NodeId),
    AddLearner(NodeId),
    SetVoters(BTreeSet<NodeId>),
    /// The Raft membership is final. The joins of these members, if any, are complete, even if they are learners.
    Confirm(Vec<(NodeId, &'a NodeRecord)>),
}

impl<'a> LeaderView<'a> {
    pub fn next_step(&self, status_of: &dyn Fn(NodeId) -> MemberStatus) -> MembershipStep<'a> {
        let desired: BTreeSet<NodeId> = self.state.members().map(|(id, _)| id).collect();
        let present = self.voters | self.learners;
        if let Some(removed) = present.difference(&desired).next() {
            return MembershipStep::Remove(*removed);
        }
        if let Some(missing) = desired.difference(&present).next() {
            return MembershipStep::AddLearner(*missing);
        }
        let chosen = self.choose_voters(status_of);
        if chosen != *self.voters || self.is_changing {
            return MembershipStep::SetVoters(chosen);
        }
        let has_joined = |status: MemberStatus| status.is_up && status.is_caught_up;
        let joined =
            self.state.members().filter(|(id, record)| !record.confirmed && has_joined(status_of(*id)));
        MembershipStep::Confirm(joined.collect())
    }

    fn choose_voters(&self, status_of: &dyn Fn(NodeId) -> MemberStatus) -> BTreeSet<NodeId> {
        let members: Vec<Member> = self
            .state
            .members()
            .filter_map(|(id, record)| self.describe_candidate(id, record, status_of(id)))
            .collect();
        if self.state.supports_protocol(2) {
            voters::choose(&members, self.leader, tiebreaker_kind(self.state))
        } else {
            voters::choose_for_first_protocol(&members)
        }
    }

    fn describe_candidate(&self, id: NodeId, record: &NodeRecord, status: MemberStatus) -> Option<Member> {
        let (votes, witness) = (self.voters.contains(&id), self.state.witnesses.contains_key(&id));
        let is_reachable = status.is_up && !status.is_unreachable;
        let responds = id == self.leader || is_responsive(self.state, &self.timers, id, status.response_age);
        let is_available = is_reachable && responds;
        // An incomplete join must not turn a two-node cluster into a three-node cluster.
        let has_joined = record.confirmed || votes || status.is_caught_up;
        (witness || has_joined).then(|| Member {
            id,
            domain: self.state.spec.failure_domain(&record.name).cloned(),
            votes,
            // A tiebreaker without a process has no log to catch up on.
            ready: is_available && (record.place.is_some() || status.is_caught_up),
            // A node that is shutting down gives up its vote first.
            up: is_available && !status.is_leaving,
            witness,
        })
    }
}

/// Whether a follower responds to the leader promptly enough to remain a voter. With a storage tiebreaker, each lease
/// renewal costs a storage access while the other node is absent, so an unresponsive node is removed sooner.
pub fn is_responsive(
    state: &ClusterState,
    timers: &Timers,
    follower: NodeId,
    response_age: Option<Duration>,
) -> bool {
    let costs_an_access = state.vote_place().is_some_and(|(_, place)| !is_fence(place));
    !costs_an_access
        || !state.nodes.contains_key(&follower)
        || response_age.is_some_and(|age| age <= timers.election_max)
}

fn tiebreaker_kind(state: &ClusterState) -> Tiebreaker {
    match state.vote_place() {
        // A protocol 2 leader would remove the vote again, even while the majority depends on it.
        _ if !state.supports_protocol(3) => Tiebreaker::PairOnly,
        Some((_, place)) if is_fence(place) => Tiebreaker::PairOnly,
        Some(_) => Tiebreaker::Storage,
        None => Tiebreaker::Witness,
    }
}

#[cfg(test)]
mod tests {
    use super::MembershipStep::{AddLearner, Confirm, Remove, SetVoters};
    use super::*;
    use crate::fixtures::{cluster_of, cluster_with_tiebreaker, node_ids};
    use model::desired::Profile;

    const HEALTHY: MemberStatus = MemberStatus {
        is_up: true,
        is_unreachable: false,
        is_leaving: false,
        is_caught_up: true,
        response_age: Some(Duration::ZERO),
    };

    /// Checks the step of node 1. `second` is the status of node 2; all other members are healthy.
    #[track_caller]
    fn assert_step(
        state: &ClusterState,
        [voters, learners]: [&[u64]; 2],
        second: MemberStatus,
        step: &MembershipStep<'_>,
    ) {
        let (voters, learners, timers) =
            (&node_ids(voters), &node_ids(learners), Timers::for_profile(Profile::Default));
        let view = LeaderView { state, timers, leader: NodeId(1), voters, learners, is_changing: false };
        let status_of = |id| if id == NodeId(2) { second } else { HEALTHY };
        assert_eq!(&view.next_step(&status_of), step);
        if matches!(step, Confirm(_)) {
            let interrupted = LeaderView { is_changing: true, ..view };
            assert_eq!(interrupted.next_step(&status_of), SetVoters(voters.clone()));
        }
    }

    #[test]
    fn replacement_is_added_after_the_removal_and_confirmed_after_its_promotion() {
        let mut state = cluster_of(3);
        state.nodes.get_mut(&NodeId(2)).unwrap().confirmed = false;
        assert_step(&state, [&[1, 3, 4], &[]], HEALTHY, &Remove(NodeId(4)));
        assert_step(&state, [&[1], &[3]], HEALTHY, &AddLearner(NodeId(2)));
        let lagging = MemberStatus { is_caught_up: false, ..HEALTHY };
        assert_step(&state, [&[1], &[2, 3]], lagging, &Confirm(Vec::new()));
        assert_step(&state, [&[1], &[2, 3]], HEALTHY, &SetVoters(node_ids(&[1, 2, 3])));
        assert_step(
            &state,
            [&[1, 2, 3], &[]],
            HEALTHY,
            &Confirm(vec![(NodeId(2), &state.nodes[&NodeId(2)])]),
        );
    }

    #[test]
    fn partner_that_is_down_unreachable_or_leaving_loses_its_vote() {
        for status in [
            MemberStatus { is_up: false, ..HEALTHY },
            MemberStatus { is_unreachable: true, ..HEALTHY },
            MemberStatus { is_leaving: true, ..HEALTHY },
        ] {
            assert_step(
                &cluster_with_tiebreaker(2, None),
                [&[1, 2, 9], &[]],
                status,
                &SetVoters(node_ids(&[1])),
            );
        }
    }

    #[test]
    fn slow_partner_loses_its_vote_only_with_a_storage_tiebreaker() {
        let slow = MemberStatus { response_age: Some(Duration::from_secs(1)), ..HEALTHY };
        for (location, step) in [
            (None, Confirm(Vec::new())),
            (Some("fence"), Confirm(Vec::new())),
            (Some("dir:/votes"), SetVoters(node_ids(&[1]))),
        ] {
            assert_step(&cluster_with_tiebreaker(2, location), [&[1, 2, 9], &[]], slow, &step);
        }
    }

    #[test]
    fn voters_depend_on_the_protocol() {
        for (mut state, protocol, voters, learners) in [
            (cluster_of(2), 1, &[1, 2][..], &[][..]),
            (cluster_of(2), 2, &[1], &[2]),
            (cluster_with_tiebreaker(4, None), 2, &[1, 2, 3, 4], &[9]),
            (cluster_with_tiebreaker(4, None), 3, &[1, 2, 3, 4, 9], &[]),
            (cluster_with_tiebreaker(4, Some("fence")), 3, &[1, 2, 3, 4], &[9]),
        ] {
            state.nodes.values_mut().for_each(|record| record.protocol.min = protocol);
            assert_step(&state, [voters, learners], HEALTHY, &Confirm(Vec::new()));
        }
    }
}
