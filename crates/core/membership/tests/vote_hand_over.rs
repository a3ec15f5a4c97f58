//! A model of two nodes without a third vote: one of them votes, and hands its vote over before it stops.
//!
//! Every order of writes, replication, elections, stops, crashes and boots is tried. While both nodes vote, an election
//! and a commit need both, so one log is always a prefix of the other. The joint configurations on either side of
//! {n1, n2} need both nodes as well, and are one entry here. Each rule is left out once, and its harm has to be found.

use std::collections::BTreeSet;

/// Entries in a run: enough for the vote to go there and back, with writes between.
const ENTRIES_MAX: usize = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// From the first proposal on, leases need the other node's answers.
    LeasesNeedBoth,
    /// A node that has shared its vote ends only when the change is complete.
    EndsAfterCommit,
    /// A node that is stopping is given no vote.
    NotToStoppingNode,
    /// While both nodes answer, a write is acknowledged once it is on both disks.
    WritesOnBothDisks,
    /// A node without a vote forms no cluster.
    OnlyVoterForms,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    TwoNodesGrantLeases,
    StopEndsTheOtherNode,
    VoteBounces,
    WriteOnOneDisk,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Entry {
    Write,
    BothVote,
    OnlyVoter(usize),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    up: bool,
    stopping: bool,
    /// As far as it knows itself.
    leads: bool,
    /// Entries on its disk.
    stored: usize,
    /// Entries that it knows to be committed.
    committed: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    log: Vec<Entry>,
    nodes: [Node; 2],
    /// Hand-overs begun since both nodes are stopping.
    late_hand_overs: u8,
    harm: Option<Harm>,
}

struct Steps<'s> {
    from: &'s State,
    without: Option<Rule>,
    all: Vec<State>,
}

impl State {
    /// The only voter according to the first `length` entries; none if both vote.
    fn only_voter(&self, length: usize) -> Option<usize> {
        match self.log[..length].iter().rfind(|entry| **entry != Entry::Write) {
            Some(Entry::OnlyVoter(node)) => Some(*node),
            _ => None,
        }
    }

    fn append(&mut self, node: usize, entry: Entry) {
        self.log.push(entry);
        self.nodes[node].stored += 1;
    }

    fn end(&mut self, node: usize) {
        self.nodes[node] = Node { up: false, stopping: false, leads: false, ..self.nodes[node] };
        self.late_hand_overs = 0;
    }
}

impl Steps<'_> {
    fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn add(&mut self, is_possible: bool, change: impl FnOnce(&mut State)) {
        if is_possible {
            let mut next = self.from.clone();
            change(&mut next);
            self.all.push(next);
        }
    }

    fn grants_leases_alone(&self, i: usize) -> bool {
        let node = self.from.nodes[i];
        let known = if self.keeps(Rule::LeasesNeedBoth) { node.stored } else { node.committed };
        node.leads && self.from.only_voter(known).is_some()
    }

    fn add_starts_and_ends(&mut self, i: usize) {
        let (one, other) = (self.from.nodes[i], self.from.nodes[1 - i]);
        self.add(!one.up, |it| it.nodes[i].up = true);
        self.add(one.up, |it| it.end(i));
        self.add(one.up, |it| it.nodes[i].stopping = true);
        let other_stays = other.up && !other.stopping;
        let has_handed_over = match self.from.only_voter(one.stored) {
            Some(voter) => voter != i,
            None => !self.keeps(Rule::EndsAfterCommit),
        };
        // A vote that is offered to a node just as it ends is as good as a crash of that node.
        let knows_all = one.stored == self.from.log.len();
        self.add(one.stopping && (has_handed_over || !other_stays), |it| {
            it.end(i);
            if other_stays && knows_all && it.only_voter(other.stored) != Some(1 - i) {
                it.harm = Some(Harm::StopEndsTheOtherNode);
            }
        });
    }

    fn add_elections(&mut self, i: usize) {
        let (one, other) = (self.from.nodes[i], self.from.nodes[1 - i]);
        let is_elected = match self.from.only_voter(one.stored) {
            Some(voter) => voter == i || !self.keeps(Rule::OnlyVoterForms),
            None => other.up && one.stored >= other.stored,
        };
        // The part of the former leader that grants leases hears of it later.
        self.add(one.up && is_elected, |it| it.nodes[i].leads = true);
        self.add(one.leads && other.leads, |it| it.nodes[i].leads = false);
    }

    fn add_leading(&mut self, i: usize) {
        let (one, other) = (self.from.nodes[i], self.from.nodes[1 - i]);
        if !one.leads || one.stored < self.from.log.len() {
            return;
        }
        let is_alone = self.from.only_voter(one.stored) == Some(i);
        self.add(other.up && other.stored < one.stored, |it| {
            it.nodes[1 - i] = Node { stored: other.stored + 1, leads: false, ..other };
        });
        self.add(is_alone || other.stored == one.stored, |it| it.nodes[i].committed = one.stored);
        let is_settled = one.committed == one.stored;
        let may_acknowledge = other.stored == one.stored || !self.keeps(Rule::WritesOnBothDisks);
        self.add(is_settled && other.up && may_acknowledge, |it| {
            if it.log[other.stored..].contains(&Entry::Write) {
                it.harm = Some(Harm::WriteOnOneDisk);
            }
        });
        if !is_settled || one.stored == ENTRIES_MAX {
            return;
        }
        self.add(true, |it| it.append(i, Entry::Write));
        self.add(!is_alone, |it| it.append(i, Entry::OnlyVoter(i)));
        let may_receive = other.up && (!other.stopping || !self.keeps(Rule::NotToStoppingNode));
        self.add(is_alone && one.stopping && may_receive, |it| {
            it.append(i, Entry::BothVote);
            it.late_hand_overs += u8::from(other.stopping);
            it.harm = (it.late_hand_overs > 1).then_some(Harm::VoteBounces);
        });
    }
}

/// The number of states, or the first harm.
fn explore(without: Option<Rule>) -> Result<usize, Harm> {
    let node = Node { stored: 1, committed: 1, ..Node::default() };
    let first = State { log: vec![Entry::OnlyVoter(0)], nodes: [node; 2], late_hand_overs: 0, harm: None };
    let mut seen = BTreeSet::from([first.clone()]);
    let mut left = std::collections::VecDeque::from([first]);
    while let Some(state) = left.pop_front() {
        let mut steps = Steps { from: &state, without, all: Vec::new() };
        if steps.grants_leases_alone(0) && steps.grants_leases_alone(1) {
            return Err(Harm::TwoNodesGrantLeases);
        }
        state.harm.map_or(Ok(()), Err)?;
        for node in 0..2 {
            steps.add_starts_and_ends(node);
            steps.add_elections(node);
            steps.add_leading(node);
        }
        left.extend(steps.all.into_iter().filter(|next| seen.insert(next.clone())));
    }
    Ok(seen.len())
}

#[test]
fn the_vote_moves_safely_in_every_order_of_stops_crashes_and_boots() {
    let states = explore(None).unwrap();
    assert!(states > 10_000, "{states} states are no exploration");
}

#[test]
fn each_rule_prevents_its_harm() {
    for (rule, harm) in [
        (Rule::LeasesNeedBoth, Harm::TwoNodesGrantLeases),
        (Rule::EndsAfterCommit, Harm::StopEndsTheOtherNode),
        (Rule::NotToStoppingNode, Harm::VoteBounces),
        (Rule::WritesOnBothDisks, Harm::WriteOnOneDisk),
        (Rule::OnlyVoterForms, Harm::TwoNodesGrantLeases),
    ] {
        assert_eq!(explore(Some(rule)), Err(harm), "without {rule:?}");
    }
}
