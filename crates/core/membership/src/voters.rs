//! Chooses the members that vote.
//!
//! Three nodes or more: up to [`MOST_VOTERS`] of them vote; all others learn. A voter stays one for as long as it is a
//! member, because every change of the voters is a risk that must buy something. Free seats go to
//! members that are there and caught up, and among those to the failure domain with the fewest
//! voters, so that one rack, room or hypervisor is less likely to hold a majority.
//!
//! Two nodes and a witness: all three vote while the nodes hear each other. When one node is lost, the leader votes
//! alone, so that nothing more than itself is needed from then on. The lost node can elect nobody: the witness has the
//! change of voters in its log, and votes only for who has it too.
//!
//! Two nodes and nothing else: the leader votes alone. Two voters would stop with the loss of either, one only with its own.

use model::{FailureDomain, NodeId};
use std::collections::{BTreeMap, BTreeSet};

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

/// The members that should vote, as the leader sees them. `leader` is a node, and up.
#[must_use]
pub fn choose(members: &[Member], leader: NodeId) -> BTreeSet<NodeId> {
    let (witnesses, nodes): (Vec<&Member>, Vec<&Member>) = members.iter().partition(|member| member.witness);
    match (witnesses.as_slice(), nodes.as_slice()) {
        ([], [_, _]) => BTreeSet::from([leader]),
        ([], _) | (_, [_, _, _, ..]) => choose_among(&nodes),
        ([witness, ..], nodes) => with_witness(witness, nodes, leader),
    }
}

/// The voters as protocol 1 has them, which knows no third vote and no hand-over: of two nodes both vote.
#[must_use]
pub fn choose_for_first_protocol(members: &[Member]) -> BTreeSet<NodeId> {
    choose_among(&members.iter().collect::<Vec<_>>())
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

fn choose_among(members: &[&Member]) -> BTreeSet<NodeId> {
    let mut chosen: BTreeSet<NodeId> =
        members.iter().filter(|member| member.votes).map(|member| member.id).collect();
    while chosen.len() < MOST_VOTERS {
        let mut voters_in: BTreeMap<&FailureDomain, usize> = BTreeMap::new();
        for member in members.iter().filter(|member| chosen.contains(&member.id)) {
            if let Some(domain) = &member.domain {
                *voters_in.entry(domain).or_default() += 1;
            }
        }
        let crowd = |member: &&&Member| {
            let beside = member.domain.as_ref().and_then(|domain| voters_in.get(domain)).copied();
            (beside.unwrap_or(0), member.id)
        };
        let best = members.iter().filter(|m| m.ready && !chosen.contains(&m.id)).min_by_key(crowd);
        let Some(best) = best else { break };
        chosen.insert(best.id);
    }
    chosen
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
        let chosen: Vec<u64> = choose(&members, NodeId(1)).iter().map(|id| id.0).collect();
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
        let chosen: Vec<u64> = choose(members, NodeId(1)).iter().map(|id| id.0).collect();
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
