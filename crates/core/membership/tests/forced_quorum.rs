//! A model check of `steadfast quorum force` with two nodes and a witness: no interleaving lets both nodes run groups.
//!
//! Consensus is assumed to be correct: a voter never elects a candidate whose voter configuration is older than its
//! own. The model covers what consensus cannot: the only voter is lost, quorum is forced on the other node, and the
//! lost node boots again. Each rule is omitted once, and the search must then find a split brain.

use std::collections::BTreeSet;

/// The maximum number of voter changes in a run.
const CHANGES_MAX: u8 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// A node that boots as the only voter waits until another member has confirmed it.
    Confirmation,
    /// Forcing notifies the witness, or else requires the lost node's data to be wiped.
    Notification,
    /// The witness persists that notification across restarts.
    Persistence,
    /// A forced node never confirms a node that it has replaced.
    Eviction,
}

/// The voter configuration known to one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Voters {
    change: u8,
    /// The only voter, or `None` if all three members vote.
    alone: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    up: bool,
    runs: bool,
    confirmed: bool,
    wiped: bool,
    /// The number of times that quorum was forced here. Nodes with different counts have replaced each other.
    forced: u8,
    voters: Voters,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    nodes: [Node; 2],
    witness_up: bool,
    is_witness_notified: bool,
    witness: Voters,
}

/// Collects the successors of a state.
struct Steps {
    from: State,
    all: Vec<State>,
}

impl Steps {
    fn add(&mut self, change: impl FnOnce(&mut State)) {
        let mut next = self.from;
        change(&mut next);
        self.all.push(next);
    }
}

impl State {
    fn initial() -> Self {
        let voters = Voters { change: 0, alone: None };
        let node = Node { up: true, runs: false, confirmed: true, wiped: false, forced: 0, voters };
        Self { nodes: [node; 2], witness_up: true, is_witness_notified: false, witness: voters }
    }

    fn witness_responds(&self) -> bool {
        self.witness_up && !self.is_witness_notified
    }

    /// Returns all successor states.
    fn successors(self, without: Option<Rule>) -> Vec<Self> {
        let keeps = |rule| without != Some(rule);
        let mut steps = Steps { from: self, all: Vec::new() };
        steps.add(|state| {
            state.witness_up = !state.witness_up;
            state.is_witness_notified &= keeps(Rule::Persistence);
        });
        for (i, j) in [(0, 1), (1, 0)] {
            let (node, other) = (self.nodes[i], self.nodes[j]);
            if node.wiped {
                continue;
            }
            if !node.up {
                steps.add(|state| state.nodes[i].up = true);
                continue;
            }
            steps.add(|state| state.nodes[i] = Node { up: false, runs: false, confirmed: false, ..node });
            let by_other = other.up && (other.forced == node.forced || !keeps(Rule::Eviction));
            if by_other || self.witness_responds() {
                steps.add(|state| state.nodes[i].confirmed = true);
            }
            if !node.runs {
                self.start(&mut steps, i, keeps(Rule::Confirmation));
                if !other.up && node.forced == 0 {
                    steps.add(|state| state.force(i, keeps(Rule::Notification)));
                }
            } else if node.voters.change < CHANGES_MAX {
                self.change_voters(&mut steps, i);
            }
        }
        steps.all
    }

    /// Lets a node start groups: it is the only voter, or another voter elects it and the old leader's leases expire.
    fn start(&self, steps: &mut Steps, i: usize, must_be_confirmed: bool) {
        let (node, other) = (self.nodes[i], self.nodes[1 - i]);
        if node.voters.alone == Some(i) {
            // A forced node has no other member that could confirm it.
            if node.confirmed || node.forced > 0 || !must_be_confirmed {
                steps.add(|state| state.nodes[i].runs = true);
            }
            return;
        }
        let by_witness = self.witness_responds() && self.witness.change <= node.voters.change;
        let by_other = other.up && other.forced == node.forced && other.voters.change <= node.voters.change;
        if node.voters.alone.is_none() && (by_witness || by_other) {
            steps.add(|state| {
                state.nodes[i].runs = true;
                // Unless the other node has a single-voter configuration, it has now lost its majority.
                state.nodes[1 - i].runs &= other.voters.alone.is_some();
            });
        }
    }

    fn change_voters(&self, steps: &mut Steps, i: usize) {
        let (node, other) = (self.nodes[i], self.nodes[1 - i]);
        let change = node.voters.change + 1;
        if !self.witness_responds() || node.forced > 0 {
            return;
        }
        if node.voters.alone.is_none() {
            let alone = Voters { change, alone: Some(i) };
            steps.add(|state| (state.nodes[i].voters, state.witness) = (alone, alone));
        } else if other.up && !other.runs && !other.wiped && other.forced == 0 {
            let all = Voters { change, alone: None };
            steps.add(|state| {
                (state.nodes[i].voters, state.nodes[1 - i].voters, state.witness) = (all, all, all);
            });
        }
    }

    /// Forces quorum on node `i` after an administrator has verified that the other node is down.
    fn force(&mut self, i: usize, notifies: bool) {
        if notifies {
            match self.witness_responds() {
                true => self.is_witness_notified = true,
                false => self.nodes[1 - i].wiped = true,
            }
        }
        let change = self.nodes[i].voters.change + 1;
        self.nodes[i] = Node { forced: 1, voters: Voters { change, alone: Some(i) }, ..self.nodes[i] };
    }
}

/// Returns the number of reachable states, or the first state in which both nodes run groups.
fn explore(without: Option<Rule>) -> Result<usize, State> {
    let mut seen = BTreeSet::from([State::initial()]);
    let mut pending = vec![State::initial()];
    while let Some(state) = pending.pop() {
        for next in state.successors(without) {
            if next.nodes[0].runs && next.nodes[1].runs {
                return Err(next);
            }
            if seen.insert(next) {
                pending.push(next);
            }
        }
    }
    Ok(seen.len())
}

#[test]
fn at_most_one_node_runs_groups_after_any_loss_force_and_boot() {
    let states = explore(None).unwrap_or_else(|both| panic!("two owners: {both:#?}"));
    assert!(states > 500, "only {states} states were explored");
}

#[test]
fn each_rule_is_needed() {
    for rule in [Rule::Confirmation, Rule::Notification, Rule::Persistence, Rule::Eviction] {
        assert!(explore(Some(rule)).is_err(), "omitting {rule:?} caused no violation");
    }
}
