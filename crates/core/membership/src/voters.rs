//! Chooses the members that vote.
//!
//! Three nodes or more: up to [`MOST_VOTERS`] members vote; all others are learners. A voter keeps its vote while it is
//! down, because it may return with the latest changes. Seats go to members that are up and have caught up, and are spread
//! evenly over the failure domains. The witness votes whenever the number of voting nodes is even, so that either half
//! has a majority with it. If there are more nodes than seats, one seat is reserved for it.
//!
//! Two nodes and a witness: all three vote while the nodes hear each other. When one node is lost, the leader votes
//! alone, so that nothing more than itself is needed from then on. The lost node can elect nobody: the witness has the
//! change of voters in its log, and votes only for who has it too.
//!
//! Two nodes and nothing else: the leader votes alone. Two voters would stop with the loss of either, one only with its own.

use model::{FailureDomain, NodeId};
use std::collections::BTreeSet;

/// Seven votes survive three failures. Each further voter makes every write wait for one more
/// disk and adds little: nine would survive four.
pub const MOST_VOTERS: usize = 7;

/// A member, as far as voting is concerned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its number.
    pub id: NodeId,
    /// What it fails together with; a member without one is a domain of its own.
    pub domain: Option<FailureDomain>,
    /// Whether it votes now.
    pub votes: bool,
    /// Whether it may be given a vote now: heard from, and its log has caught up.
    pub ready: bool,
    /// Whether it is heard from, or this node itself.
    pub up: bool,
    /// Whether it is a witness.
    pub witness: bool,
}

/// The kind of the member that is marked as [`Member::witness`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tiebreaker {
    /// A witness process, which has the log.
    Witness,
    /// A directory, an object or a disk. Every heartbeat costs an access while its vote is needed, so lost nodes give up
    /// their votes then.
    Place,
    /// It votes only in a cluster of two nodes: fence devices, and every kind before protocol 3.
    PairOnly,
}

/// The members that should vote, as the leader sees them. `leader` is a node, and up.
#[must_use]
pub fn choose(members: &[Member], leader: NodeId, tiebreaker: Tiebreaker) -> BTreeSet<NodeId> {
    let (witnesses, nodes): (Vec<&Member>, Vec<&Member>) = members.iter().partition(|member| member.witness);
    match (witnesses.first(), nodes.len()) {
        (None, 2) => BTreeSet::from([leader]),
        (Some(witness), ..=2) => with_witness(witness, &nodes, leader),
        (witness, _) => {
            let may_vote = |witness: &&Member| witness.votes || witness.ready;
            let witness = witness.copied().filter(may_vote).filter(|_| tiebreaker != Tiebreaker::PairOnly);
            choose_among_many(&nodes, witness, leader, tiebreaker)
        }
    }
}

/// The voters as protocol 1 has them, which knows no third vote and no hand-over: of two nodes both vote.
#[must_use]
pub fn choose_for_first_protocol(members: &[Member]) -> BTreeSet<NodeId> {
    let nodes: Vec<&Member> = members.iter().collect();
    let mut seats = Seats::of_voters(&nodes);
    seats.fill(MOST_VOTERS);
    seats.taken
}

/// The voters of a cluster that has one or two nodes and a witness.
fn with_witness(witness: &Member, nodes: &[&Member], leader: NodeId) -> BTreeSet<NodeId> {
    let alone = BTreeSet::from([leader]);
    let Some(other) = nodes.iter().find(|node| node.id != leader) else { return alone };
    if !other.up {
        return alone;
    }
    let may_vote = |member: &Member| member.votes || member.ready;
    // Without the witness, two voters would be lost with either of them, and one only with itself.
    let both = may_vote(other) && (may_vote(witness) || other.votes);
    if !both {
        return alone;
    }
    let all = [leader, other.id].into_iter().chain(may_vote(witness).then_some(witness.id));
    all.collect()
}

/// The voters of a cluster that has three nodes or more. `witness` may be given a vote.
fn choose_among_many(
    nodes: &[&Member],
    witness: Option<&Member>,
    leader: NodeId,
    tiebreaker: Tiebreaker,
) -> BTreeSet<NodeId> {
    let mut seats = Seats::of_voters(nodes);
    if tiebreaker == Tiebreaker::Place && witness.is_some_and(|place| place.votes) {
        let is_up = |node: &&Member| node.up || node.id == leader;
        let up: BTreeSet<NodeId> = seats.voters().filter(is_up).map(|node| node.id).collect();
        if up.len() * 2 <= seats.taken.len() + 1 {
            seats.taken = up;
        }
    }
    let count = MOST_VOTERS - usize::from(witness.is_some() && nodes.len() > MOST_VOTERS);
    seats.reduce(count, leader);
    seats.fill(count);
    seats.balance(leader);
    let is_even = seats.taken.len().is_multiple_of(2);
    seats.taken.extend(witness.filter(|_| is_even).map(|witness| witness.id));
    seats.taken
}

/// The seats of nodes while they are being assigned.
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

    /// The number of other voters in the failure domain of `node`.
    fn voters_beside(&self, node: &Member) -> usize {
        let is_beside =
            |voter: &&Member| voter.id != node.id && node.domain.is_some() && voter.domain == node.domain;
        self.voters().filter(is_beside).count()
    }

    /// The learner that should get the next seat.
    fn best_learner(&self) -> Option<&'m Member> {
        let learners = self.nodes.iter().copied().filter(|node| !self.taken.contains(&node.id));
        learners.filter(|node| node.ready && node.up).min_by_key(|node| (self.voters_beside(node), node.id))
    }

    /// The voter that should give up its seat first: one of the domain with the most voters, preferably one that is down.
    fn spare_voter(&self, leader: NodeId) -> Option<&'m Member> {
        let others = self.voters().filter(|node| node.id != leader);
        others.max_by_key(|node| (self.voters_beside(node), !node.up, node.id))
    }

    fn reduce(&mut self, count: usize, leader: NodeId) {
        while let Some(spare) = self.spare_voter(leader).filter(|_| self.taken.len() > count) {
            self.taken.remove(&spare.id);
        }
    }

    fn fill(&mut self, count: usize) {
        while let Some(learner) = self.best_learner().filter(|_| self.taken.len() < count) {
            self.taken.insert(learner.id);
        }
    }

    /// Moves seats to domains that have at least two voters fewer. Domains are usually declared after the nodes have
    /// joined and got their seats.
    fn balance(&mut self, leader: NodeId) {
        while let Some((spare, learner)) = self.spare_voter(leader).zip(self.best_learner())
            && self.voters_beside(learner) < self.voters_beside(spare)
        {
            self.taken.remove(&spare.id);
            self.taken.insert(learner.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, domain: &str, votes: bool, ready: bool) -> Member {
        let domain = (!domain.is_empty()).then(|| FailureDomain::new(domain).unwrap());
        Member { id: NodeId(id), domain, votes, ready, up: ready, witness: false }
    }

    /// Two nodes and a witness, number 3; node 1 leads.
    fn check_pair(other: (bool, bool, bool), witness: (bool, bool), expect: &[u64]) {
        let (other_votes, other_up, other_ready) = other;
        let (witness_votes, witness_ready) = witness;
        let members = [
            member(1, "", true, true),
            Member { up: other_up, ..member(2, "", other_votes, other_ready) },
            Member { witness: true, ..member(3, "", witness_votes, witness_ready) },
        ];
        let chosen: Vec<u64> =
            choose(&members, NodeId(1), Tiebreaker::Witness).iter().map(|id| id.0).collect();
        assert_eq!(chosen, expect, "{other:?} {witness:?}");
    }

    #[test]
    fn two_nodes_and_a_witness_vote_until_a_node_is_lost() {
        check_pair((true, true, true), (false, true), &[1, 2, 3]);
        check_pair((true, true, true), (true, true), &[1, 2, 3]);
        check_pair((true, false, false), (true, true), &[1]);
        check_pair((true, false, false), (true, false), &[1]);
    }

    #[test]
    fn a_node_that_returns_votes_again_once_it_has_caught_up_and_the_witness_answers() {
        check_pair((false, true, false), (false, true), &[1]);
        check_pair((false, true, true), (false, false), &[1]);
        check_pair((false, true, true), (false, true), &[1, 2, 3]);
    }

    #[test]
    fn a_lost_witness_changes_nothing_while_both_nodes_are_there() {
        check_pair((true, true, true), (true, false), &[1, 2, 3]);
        check_pair((true, true, true), (false, false), &[1, 2]);
    }

    #[test]
    fn beside_three_nodes_or_one_a_witness_rests() {
        let witness = || Member { witness: true, ..member(9, "", true, true) };
        let three: Vec<Member> = (1..=3).map(|id| member(id, "", id == 1, true)).chain([witness()]).collect();
        check(&three, &[1, 2, 3]);
        check(&[member(1, "", true, true), witness()], &[1]);
    }

    fn check(members: &[Member], expect: &[u64]) {
        let chosen: Vec<u64> =
            choose(members, NodeId(1), Tiebreaker::Witness).iter().map(|id| id.0).collect();
        assert_eq!(chosen, expect);
    }

    #[test]
    fn everybody_up_to_seven() {
        let members: Vec<Member> = (1..=9).map(|id| member(id, "", id == 1, true)).collect();
        check(&members[..3], &[1, 2, 3]);
        check(&members, &[1, 2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn only_those_that_are_there_and_caught_up_get_a_vote() {
        check(&[member(1, "", true, true), member(2, "", false, false), member(3, "", false, true)], &[1, 3]);
    }

    #[test]
    fn a_voter_that_is_down_keeps_its_vote() {
        check(
            &[member(1, "", true, true), member(2, "", true, false), member(3, "", true, true)],
            &[1, 2, 3],
        );
    }

    #[test]
    fn of_two_nodes_without_a_third_vote_the_leader_votes_alone() {
        for votes in [true, false] {
            let pair = [member(1, "", true, true), member(2, "", votes, true)];
            check(&pair, &[1]);
            assert_eq!(choose_for_first_protocol(&pair).len(), 2);
        }
    }

    #[test]
    fn free_seats_go_to_the_failure_domain_with_the_fewest_voters() {
        let mut members: Vec<Member> = (1..=6).map(|id| member(id, "a", true, true)).collect();
        members.push(member(7, "a", false, true));
        members.push(member(8, "b", false, true));
        check(&members, &[1, 2, 3, 4, 5, 6, 8]);
    }
}
