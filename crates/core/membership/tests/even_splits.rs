//! Tests the selection of voters in clusters with three or more nodes and a witness, while nodes fail and return.

use membership::voters::{Member, Tiebreaker, VOTERS_MAX, choose};
use model::{FailureDomain, NodeId};
use std::collections::BTreeSet;

/// The ID of the witness. Nodes are numbered from 1, and node 1 is the leader.
const WITNESS: u64 = 99;

type Ids = BTreeSet<u64>;

#[derive(Debug, Clone)]
struct Cluster {
    /// One letter for each node; `-` is a node without a declared domain.
    domains: &'static str,
    tiebreaker: Tiebreaker,
    voters: Ids,
    down: Ids,
}

impl Cluster {
    /// Creates a cluster whose nodes have joined in order, so that the first seven vote.
    fn joined(domains: &'static str, tiebreaker: Tiebreaker) -> Self {
        let voters = (1..=domains.len().min(VOTERS_MAX) as u64).collect();
        Self { domains, tiebreaker, voters, down: Ids::new() }
    }

    fn chosen(&self) -> Ids {
        let nodes = (1..).zip(self.domains.chars());
        let members = nodes.chain([(WITNESS, '-')]).map(|(id, domain)| Member {
            id: NodeId(id),
            domain: FailureDomain::new(domain.to_string()).ok().filter(|_| domain != '-'),
            votes: self.voters.contains(&id),
            ready: !self.down.contains(&id),
            up: !self.down.contains(&id),
            witness: id == WITNESS,
        });
        choose(&members.collect::<Vec<_>>(), NodeId(1), self.tiebreaker).iter().map(|id| id.0).collect()
    }

    /// Marks exactly these members as down, selects the voters, and returns them.
    fn settle(&mut self, down: &[u64]) -> Vec<u64> {
        self.down = down.iter().copied().collect();
        self.voters = self.chosen();
        self.voters.iter().copied().collect()
    }

    fn has_majority_without(&self, lost: &Ids) -> bool {
        self.voters.difference(lost).count() * 2 > self.voters.len()
    }
}

#[test]
fn either_of_two_equal_domains_can_be_lost() {
    for tiebreaker in [Tiebreaker::Witness, Tiebreaker::Storage] {
        for domains in ["aabb", "abab", "aaabbb", "aaaabbbb", "abababab", "aaaaabbbbb", "aaaaaaaabbbbbbbb"] {
            let mut cluster = Cluster::joined(domains, tiebreaker);
            cluster.settle(&[]);
            for name in ['a', 'b'] {
                let lost = (1..).zip(domains.chars()).filter(|(_, domain)| *domain == name);
                let lost: Ids = lost.map(|(id, _)| id).collect();
                assert!(cluster.has_majority_without(&lost), "{name} is lost: {cluster:?}");
            }
        }
    }
}

#[test]
fn without_declared_domains_any_half_of_up_to_six_nodes_can_be_lost() {
    for domains in ["----", "------"] {
        let mut cluster = Cluster::joined(domains, Tiebreaker::Witness);
        cluster.settle(&[]);
        for mask in (0..1_u32 << domains.len()).filter(|mask| mask.count_ones() as usize * 2 == domains.len())
        {
            let lost: Ids = (1..=6).filter(|id| mask >> (id - 1) & 1 == 1).collect();
            assert!(cluster.has_majority_without(&lost), "{lost:?} are lost: {cluster:?}");
        }
    }
}

#[test]
fn seats_are_rebalanced_when_domains_are_declared_later() {
    let mut cluster = Cluster::joined("--------", Tiebreaker::Witness);
    assert_eq!(cluster.settle(&[]), [1, 2, 3, 4, 5, 6, WITNESS]);
    cluster.domains = "aaaabbbb";
    assert_eq!(cluster.settle(&[]), [1, 2, 3, 5, 6, 7, WITNESS]);
}

#[test]
fn witness_has_no_vote_with_odd_node_count_or_before_it_is_ready() {
    for domains in ["---", "aaabb", "-------"] {
        assert!(!Cluster::joined(domains, Tiebreaker::Witness).settle(&[]).contains(&WITNESS), "{domains}");
    }
    assert_eq!(Cluster::joined("aabb", Tiebreaker::Witness).settle(&[WITNESS]), [1, 2, 3, 4]);
    assert_eq!(Cluster::joined("aaaabbbb", Tiebreaker::Witness).settle(&[WITNESS]).len(), VOTERS_MAX);
    assert_eq!(Cluster::joined("aabb", Tiebreaker::PairOnly).settle(&[]), [1, 2, 3, 4]);
}

#[test]
fn failures_do_not_change_voters_with_witness_process() {
    let mut cluster = Cluster::joined("aaaabbbb", Tiebreaker::Witness);
    let voters = cluster.settle(&[]);
    for down in [&[5, 6, 7, 8][..], &[WITNESS], &[2], &[]] {
        assert_eq!(cluster.settle(down), voters, "{down:?} are down");
    }
}

#[test]
fn lost_nodes_are_demoted_only_while_storage_witness_would_be_needed() {
    let mut cluster = Cluster::joined("aabb", Tiebreaker::Storage);
    assert_eq!(cluster.settle(&[]), [1, 2, 3, 4, WITNESS]);
    assert_eq!(cluster.settle(&[4]), [1, 2, 3, 4, WITNESS]);
    assert_eq!(cluster.settle(&[3, 4]), [1, 2, WITNESS]);
    assert_eq!(cluster.settle(&[2, 3, 4]), [1]);
    assert_eq!(cluster.settle(&[4]), [1, 2, 3]);
    assert_eq!(cluster.settle(&[]), [1, 2, 3, 4, WITNESS]);
}

/// Visits every set of voters that is reachable through a sequence of failures and recoveries.
fn explore(mut cluster: Cluster) {
    let others: Vec<u64> = (2..=cluster.domains.len() as u64).chain([WITNESS]).collect();
    let (mut seen, mut pending) = (BTreeSet::from([cluster.voters.clone()]), vec![cluster.voters.clone()]);
    while let Some(voters) = pending.pop() {
        for mask in 0..1_u32 << others.len() {
            let down = others.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
            (cluster.voters, cluster.down) = (voters.clone(), down.map(|(_, id)| *id).collect());
            if !cluster.has_majority_without(&cluster.down) {
                continue;
            }
            cluster.voters = cluster.chosen();
            assert!(cluster.has_majority_without(&cluster.down), "from {voters:?}: {cluster:?}");
            assert!(cluster.voters.contains(&1) && cluster.voters.len() <= VOTERS_MAX, "{cluster:?}");
            assert!(cluster.voters.difference(&voters).all(|id| !cluster.down.contains(id)), "{cluster:?}");
            // A storage witness that has just become a voter may be needed immediately, which takes a second change.
            let settled = Cluster { voters: cluster.chosen(), ..cluster.clone() };
            assert!(
                settled.voters == cluster.voters || cluster.tiebreaker == Tiebreaker::Storage,
                "{cluster:?}"
            );
            assert_eq!(settled.chosen(), settled.voters, "not stable, from {voters:?}: {cluster:?}");
            if seen.insert(cluster.voters.clone()) {
                pending.push(cluster.voters.clone());
            }
        }
    }
}

#[test]
fn every_choice_keeps_the_leader_and_a_live_majority_and_is_stable() {
    for domains in ["---", "aabb", "aaabb", "aaabbb"] {
        for tiebreaker in [Tiebreaker::Witness, Tiebreaker::Storage, Tiebreaker::PairOnly] {
            explore(Cluster::joined(domains, tiebreaker));
        }
    }
    explore(Cluster::joined("aaabbc--", Tiebreaker::Witness));
    explore(Cluster::joined("aaaabbbb", Tiebreaker::Witness));
    explore(Cluster::joined("aaaabbbb", Tiebreaker::Storage));
}
