//! Selects the members that vote.
//!
//! **Three or more nodes.** Up to [`VOTERS_MAX`] members vote, and the rest are learners. A voter keeps its vote while
//! it is down, because it may return with the latest changes. Free seats go to members that are up and have caught up,
//! and are spread evenly over the failure domains. The witness votes whenever the number of voting nodes is even, so
//! that either half forms a majority with it. If there are more nodes than seats, one seat is reserved for the witness.
//!
//! **Two nodes and a witness.** All three vote while the nodes can reach each other. When one node is lost, the leader
//! becomes the only voter, so that it no longer depends on any other member. The lost node cannot win an election: the
//! witness has the change of voters in its log, and votes only for a candidate that also has it.
//!
//! **Two nodes without a tiebreaker.** The leader is the only voter. With two voters, the loss of either node would
//! stop the cluster; with one, only the loss of the voter does.

use model::{FailureDomain, NodeId};
use std::collections::BTreeSet;

/// The maximum number of voters. Seven voters tolerate three failures. More voters make every write wait for more
/// disks and gain little: nine would tolerate four.
pub const VOTERS_MAX: usize = 7;

/// The properties of a member that affect the selection of voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: NodeId,
    /// The failure domain. A member without one is treated as its own domain.
    pub domain: Option<FailureDomain>,
    /// Whether the member is currently a voter.
    pub votes: bool,
    /// Whether the member can become a voter: it is reachable, and its log has caught up.
    pub ready: bool,
    /// Whether the member is reachable, or is this node.
    pub up: bool,
    /// Whether the member is the tiebreaker rather than a node.
    pub witness: bool,
}

impl Member {
    fn may_vote(&self) -> bool {
        self.votes || self.ready
    }
}

/// The kind of tiebreaker that the member marked as [`Member::witness`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tiebreaker {
    /// A witness process, which stores the log.
    Witness,
    /// A file share, cloud or disk witness. While its vote is needed, every heartbeat costs a storage access, so lost
    /// nodes are removed from the voters in that case.
    Storage,
    /// A tiebreaker that votes only in a two-node cluster: fence devices, and every kind before protocol 3.
    PairOnly,
}

/// Returns the members that should vote, from the leader's point of view. `leader` must be a node that is up.
pub fn choose(members: &[Member], leader: NodeId, tiebreaker: Tiebreaker) -> BTreeSet<NodeId> {
    let (witnesses, nodes): (Vec<&Member>, Vec<&Member>) = members.iter().partition(|member| member.witness);
    let chosen = match (witnesses.first(), nodes.len()) {
        (None, 2) => BTreeSet::from([leader]),
        (Some(witness), ..=2) => choose_with_witness(witness, &nodes, leader),
        (witness, _) => {
            let votes_among_many = tiebreaker != Tiebreaker::PairOnly;
            let witness = witness.copied().filter(|witness| votes_among_many && witness.may_vote());
            choose_among_many(&nodes, witness, leader, tiebreaker)
        }
    };
    assert_valid_choice(members, leader, &chosen);
    chosen
}

fn assert_valid_choice(members: &[Member], leader: NodeId, chosen: &BTreeSet<NodeId>) {
    let is_voting_leader = |member: &Member| member.id == leader && member.votes && !member.witness;
    let is_eligible = |id: &NodeId| members.iter().any(|member| member.id == *id && member.may_vote());
    debug_assert!(chosen.len() <= VOTERS_MAX, "the number of voters is limited");
    debug_assert!(
        chosen.contains(&leader) || !members.iter().any(is_voting_leader),
        "the leader keeps its vote"
    );
    debug_assert!(
        chosen.iter().filter(|id| **id != leader).all(is_eligible),
        "only a member that is ready becomes a voter"
    );
}

/// Returns the voters under protocol 1, which has no tiebreaker and no vote handover. In a two-node cluster both vote.
pub fn choose_for_first_protocol(members: &[Member]) -> BTreeSet<NodeId> {
    let nodes: Vec<&Member> = members.iter().collect();
    let mut seats = Seats::of_voters(&nodes);
    seats.fill(VOTERS_MAX);
    seats.taken
}

/// Returns the voters of a cluster with one or two nodes and a witness.
fn choose_with_witness(witness: &Member, nodes: &[&Member], leader: NodeId) -> BTreeSet<NodeId> {
    let alone = BTreeSet::from([leader]);
    let Some(other) = nodes.iter().find(|node| node.id != leader) else { return alone };
    if !other.up {
        return alone;
    }
    if !other.may_vote() {
        return alone;
    }
    // Without the witness, two voters lose quorum if either fails, whereas a single voter depends only on itself.
    let would_add_second_voter_alone = !other.votes && !witness.may_vote();
    if would_add_second_voter_alone {
        return alone;
    }
    let all = [leader, other.id].into_iter().chain(witness.may_vote().then_some(witness.id));
    all.collect()
}

/// Returns the voters of a cluster with three or more nodes. `witness` is set only if it is eligible to vote.
fn choose_among_many(
    nodes: &[&Member],
    witness: Option<&Member>,
    leader: NodeId,
    tiebreaker: Tiebreaker,
) -> BTreeSet<NodeId> {
    let mut seats = Seats::of_voters(nodes);
    if tiebreaker == Tiebreaker::Storage && witness.is_some_and(|place| place.votes) {
        let is_up = |node: &&Member| node.up || node.id == leader;
        let up: BTreeSet<NodeId> = seats.voters().filter(is_up).map(|node| node.id).collect();
        if up.len() * 2 <= seats.taken.len() + 1 {
            seats.taken = up;
        }
    }
    let count = VOTERS_MAX - usize::from(witness.is_some() && nodes.len() > VOTERS_MAX);
    seats.reduce(count, leader);
    seats.fill(count);
    seats.balance(leader);
    let is_even = seats.taken.len().is_multiple_of(2);
    seats.taken.extend(witness.filter(|_| is_even).map(|witness| witness.id));
    seats.taken
}

/// An assignment of voter seats to nodes in progress.
struct Seats<'m> {
    nodes: &'m [&'m Member],
    taken: BTreeSet<NodeId>,
}

impl<'m> Seats<'m> {
    fn of_voters(nodes: &'m [&'m Member]) -> Self {
        Self { nodes, taken: nodes.iter().filter(|node| node.votes).map(|node| node.id).collect() }
    }

    fn voters(&self) -> impl Iterator<Item = &'m Member> {
        self.nodes.iter().copied().filter(|node| self.taken.contains(&node.id))
    }

    /// Returns the number of other voters in the failure domain of `node`.
    fn count_domain_peers(&self, node: &Member) -> usize {
        let shares_domain =
            |voter: &&Member| voter.id != node.id && node.domain.is_some() && voter.domain == node.domain;
        self.voters().filter(shares_domain).count()
    }

    /// Returns the learner that should get the next seat.
    fn best_learner(&self) -> Option<&'m Member> {
        let learners = self.nodes.iter().copied().filter(|node| !self.taken.contains(&node.id));
        learners
            .filter(|node| node.ready && node.up)
            .min_by_key(|node| (self.count_domain_peers(node), node.id))
    }

    /// Returns the voter to demote first: one in the domain with the most voters, preferably one that is down.
    fn voter_to_demote(&self, leader: NodeId) -> Option<&'m Member> {
        let others = self.voters().filter(|node| node.id != leader);
        others.max_by_key(|node| (self.count_domain_peers(node), !node.up, node.id))
    }

    fn reduce(&mut self, count: usize, leader: NodeId) {
        while let Some(spare) = self.voter_to_demote(leader).filter(|_| self.taken.len() > count) {
            self.taken.remove(&spare.id);
        }
    }

    fn fill(&mut self, count: usize) {
        while let Some(learner) = self.best_learner().filter(|_| self.taken.len() < count) {
            self.taken.insert(learner.id);
        }
    }

    /// Moves seats to domains that have at least two voters fewer. Needed because domains are usually declared after
    /// the nodes have joined and become voters.
    fn balance(&mut self, leader: NodeId) {
        while let Some((spare, learner)) = self.voter_to_demote(leader).zip(self.best_learner())
            && self.count_domain_peers(learner) < self.count_domain_peers(spare)
        {
            self.taken.remove(&spare.id);
            self.taken.insert(learner.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::assert_panics;

    fn member(id: u64, domain: &str, votes: bool, ready: bool) -> Member {
        let domain = (!domain.is_empty()).then(|| FailureDomain::new(domain).unwrap());
        Member { id: NodeId(id), domain, votes, ready, up: ready, witness: false }
    }

    /// Asserts the voters of two nodes and a witness. Node 1 is the leader, and the witness has ID 3.
    fn assert_pair_voters(other: (bool, bool, bool), witness: (bool, bool), expected: &[u64]) {
        let (other_votes, other_up, other_ready) = other;
        let (witness_votes, witness_ready) = witness;
        let members = [
            member(1, "", true, true),
            Member { up: other_up, ..member(2, "", other_votes, other_ready) },
            Member { witness: true, ..member(3, "", witness_votes, witness_ready) },
        ];
        let chosen: Vec<u64> =
            choose(&members, NodeId(1), Tiebreaker::Witness).iter().map(|id| id.0).collect();
        assert_eq!(chosen, expected, "{other:?} {witness:?}");
    }

    #[test]
    fn two_nodes_and_a_witness_vote_until_a_node_is_lost() {
        assert_pair_voters((true, true, true), (false, true), &[1, 2, 3]);
        assert_pair_voters((true, true, true), (true, true), &[1, 2, 3]);
        assert_pair_voters((true, false, false), (true, true), &[1]);
        assert_pair_voters((true, false, false), (true, false), &[1]);
    }

    #[test]
    fn returning_node_votes_once_caught_up_and_witness_responds() {
        assert_pair_voters((false, true, false), (false, true), &[1]);
        assert_pair_voters((false, true, true), (false, false), &[1]);
        assert_pair_voters((false, true, true), (false, true), &[1, 2, 3]);
    }

    #[test]
    fn lost_witness_changes_nothing_while_both_nodes_are_up() {
        assert_pair_voters((true, true, true), (true, false), &[1, 2, 3]);
        assert_pair_voters((true, true, true), (false, false), &[1, 2]);
    }

    #[test]
    fn witness_has_no_vote_with_one_or_three_nodes() {
        let witness = || Member { witness: true, ..member(9, "", true, true) };
        let three: Vec<Member> = (1..=3).map(|id| member(id, "", id == 1, true)).chain([witness()]).collect();
        assert_voters(&three, &[1, 2, 3]);
        assert_voters(&[member(1, "", true, true), witness()], &[1]);
    }

    fn assert_voters(members: &[Member], expected: &[u64]) {
        let chosen: Vec<u64> =
            choose(members, NodeId(1), Tiebreaker::Witness).iter().map(|id| id.0).collect();
        assert_eq!(chosen, expected);
    }

    #[test]
    fn up_to_seven_nodes_vote() {
        let members: Vec<Member> = (1..=9).map(|id| member(id, "", id == 1, true)).collect();
        assert_voters(&members[..3], &[1, 2, 3]);
        assert_voters(&members, &[1, 2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn only_reachable_caught_up_nodes_become_voters() {
        assert_voters(
            &[member(1, "", true, true), member(2, "", false, false), member(3, "", false, true)],
            &[1, 3],
        );
    }

    #[test]
    fn voter_keeps_its_vote_while_down() {
        assert_voters(
            &[member(1, "", true, true), member(2, "", true, false), member(3, "", true, true)],
            &[1, 2, 3],
        );
    }

    #[test]
    fn leader_is_only_voter_of_two_nodes_without_tiebreaker() {
        for votes in [true, false] {
            let pair = [member(1, "", true, true), member(2, "", votes, true)];
            assert_voters(&pair, &[1]);
            assert_eq!(choose_for_first_protocol(&pair).len(), 2);
        }
    }

    #[test]
    fn free_seats_go_to_domain_with_fewest_voters() {
        let mut members: Vec<Member> = (1..=6).map(|id| member(id, "a", true, true)).collect();
        members.push(member(7, "a", false, true));
        members.push(member(8, "b", false, true));
        assert_voters(&members, &[1, 2, 3, 4, 5, 6, 8]);
    }

    #[test]
    fn each_invalid_choice_is_detected() {
        let members: Vec<Member> = (1..=9).map(|id| member(id, "", id == 1, id != 9)).collect();
        let check =
            |chosen: &[u64]| assert_valid_choice(&members, NodeId(1), &crate::fixtures::node_ids(chosen));
        check(&[1, 2, 3]);
        assert_panics("limited", || check(&[1, 2, 3, 4, 5, 6, 7, 8]));
        assert_panics("the leader", || check(&[2, 3, 4]));
        assert_panics("ready", || check(&[1, 2, 9]));
        assert_panics("ready", || check(&[1, 2, 10]));
    }
}
