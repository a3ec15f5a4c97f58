//! A model check of two nodes without a tiebreaker: the only voter hands over its vote before it stops.
//!
//! The check explores every interleaving of writes, replication, elections, shutdowns, crashes and boots. While both
//! nodes vote, elections and commits need both, so one log is always a prefix of the other. The joint configurations
//! before and after {n1, n2} also need both nodes, so the model merges them into one entry. Each rule is omitted once,
//! and the search must then find the corresponding violation.

use std::collections::BTreeSet;

/// The maximum log length. Enough to hand the vote over and back, with writes in between.
const ENTRIES_MAX: usize = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// From the first proposal of a handover on, granting a lease requires the other node's response.
    LeasesNeedBoth,
    /// A node that has started a handover exits only after the change is complete.
    ExitsAfterCommit,
    /// A node that is shutting down never receives the vote.
    NotToStoppingNode,
    /// While both nodes are reachable, a write is acknowledged only after it is on both disks.
    WritesOnBothDisks,
    /// A node that is not a voter never forms a cluster.
    OnlyVoterForms,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    TwoNodesGrantLeases,
    ShutdownStopsOtherNode,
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
    /// Whether the node believes that it is the leader.
    leads: bool,
    /// The number of entries on its disk.
    stored: usize,
    /// The number of entries that it knows to be committed.
    committed: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    log: Vec<Entry>,
    nodes: [Node; 2],
    /// The number of handovers started while both nodes are shutting down.
    late_hand_overs: u8,
    violation: Option<Violation>,
}

struct Steps<'s> {
    from: &'s State,
    without: Option<Rule>,
    all: Vec<State>,
}

impl State {
    /// Returns the only voter according to the first `length` entries, or `None` if both nodes vote.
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

    fn exit_node(&mut self, node: usize) {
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

    fn add_starts_and_exits(&mut self, i: usize) {
        let (node, other) = (self.from.nodes[i], self.from.nodes[1 - i]);
        self.add(!node.up, |state| state.nodes[i].up = true);
        self.add(node.up, |state| state.exit_node(i));
        self.add(node.up, |state| state.nodes[i].stopping = true);
        let other_stays = other.up && !other.stopping;
        let has_handed_over = match self.from.only_voter(node.stored) {
            Some(voter) => voter != i,
            None => !self.keeps(Rule::ExitsAfterCommit),
        };
        // Offering the vote to a node just as it exits is equivalent to a crash of that node.
        let knows_all = node.stored == self.from.log.len();
        self.add(node.stopping && (has_handed_over || !other_stays), |state| {
            state.exit_node(i);
            if other_stays && knows_all && state.only_voter(other.stored) != Some(1 - i) {
                state.violation = Some(Violation::ShutdownStopsOtherNode);
            }
        });
    }

    fn add_elections(&mut self, i: usize) {
        let (node, other) = (self.from.nodes[i], self.from.nodes[1 - i]);
        let is_elected = match self.from.only_voter(node.stored) {
            Some(voter) => voter == i || !self.keeps(Rule::OnlyVoterForms),
            None => other.up && node.stored >= other.stored,
        };
        // The previous leader's lease authority learns of the election only in a later step.
        self.add(node.up && is_elected, |state| state.nodes[i].leads = true);
        self.add(node.leads && other.leads, |state| state.nodes[i].leads = false);
    }

    fn add_leading(&mut self, i: usize) {
        let (node, other) = (self.from.nodes[i], self.from.nodes[1 - i]);
        if !node.leads || node.stored < self.from.log.len() {
            return;
        }
        let is_alone = self.from.only_voter(node.stored) == Some(i);
        self.add(other.up && other.stored < node.stored, |state| {
            state.nodes[1 - i] = Node { stored: other.stored + 1, leads: false, ..other };
        });
        self.add(is_alone || other.stored == node.stored, |state| state.nodes[i].committed = node.stored);
        let is_settled = node.committed == node.stored;
        let may_acknowledge = other.stored == node.stored || !self.keeps(Rule::WritesOnBothDisks);
        self.add(is_settled && other.up && may_acknowledge, |state| {
            if state.log[other.stored..].contains(&Entry::Write) {
                state.violation = Some(Violation::WriteOnOneDisk);
            }
        });
        if !is_settled || node.stored == ENTRIES_MAX {
            return;
        }
        self.add(true, |state| state.append(i, Entry::Write));
        self.add(!is_alone, |state| state.append(i, Entry::OnlyVoter(i)));
        let may_receive = other.up && (!other.stopping || !self.keeps(Rule::NotToStoppingNode));
        self.add(is_alone && node.stopping && may_receive, |state| {
            state.append(i, Entry::BothVote);
            state.late_hand_overs += u8::from(other.stopping);
            state.violation = (state.late_hand_overs > 1).then_some(Violation::VoteBounces);
        });
    }
}

/// Returns the number of reachable states, or the first violation.
fn explore(without: Option<Rule>) -> Result<usize, Violation> {
    let node = Node { stored: 1, committed: 1, ..Node::default() };
    let first =
        State { log: vec![Entry::OnlyVoter(0)], nodes: [node; 2], late_hand_overs: 0, violation: None };
    let mut seen = BTreeSet::from([first.clone()]);
    let mut pending = std::collections::VecDeque::from([first]);
    while let Some(state) = pending.pop_front() {
        let mut steps = Steps { from: &state, without, all: Vec::new() };
        if steps.grants_leases_alone(0) && steps.grants_leases_alone(1) {
            return Err(Violation::TwoNodesGrantLeases);
        }
        state.violation.map_or(Ok(()), Err)?;
        for node in 0..2 {
            steps.add_starts_and_exits(node);
            steps.add_elections(node);
            steps.add_leading(node);
        }
        pending.extend(steps.all.into_iter().filter(|next| seen.insert(next.clone())));
    }
    Ok(seen.len())
}

#[test]
fn handover_is_safe_in_every_order_of_stops_crashes_and_boots() {
    let states = explore(None).unwrap();
    assert!(states > 10_000, "only {states} states were explored");
}

#[test]
fn each_rule_prevents_its_violation() {
    for (rule, violation) in [
        (Rule::LeasesNeedBoth, Violation::TwoNodesGrantLeases),
        (Rule::ExitsAfterCommit, Violation::ShutdownStopsOtherNode),
        (Rule::NotToStoppingNode, Violation::VoteBounces),
        (Rule::WritesOnBothDisks, Violation::WriteOnOneDisk),
        (Rule::OnlyVoterForms, Violation::TwoNodesGrantLeases),
    ] {
        assert_eq!(explore(Some(rule)), Err(violation), "without {rule:?}");
    }
}
