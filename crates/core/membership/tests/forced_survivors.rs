//! A model check of `steadfast quorum force` with several survivors, using the production `membership::force::check`.
//!
//! Four nodes run Raft until some are lost permanently. The command is then run on two survivors, concurrently and
//! repeatedly, and may be aborted at any step, while elections and replication continue among the survivors. Every
//! interleaving must yield at most one cluster, which has every acknowledged entry that a survivor had. Each rule is
//! omitted once, and the search must then find the violation. The witness and the return of lost nodes are not
//! modelled here (see `forced_quorum`).

use membership::force::{Survivor, check};
use model::NodeId;
use std::collections::BTreeSet;

const NODES: usize = 4;
const TERMS_MAX: u8 = 2;
const ENTRIES_MAX: usize = 2;

/// The nodes on which the command is run.
const FORCED_ON: [usize; 2] = [0, 1];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// A node on which the command is running does not respond to queries.
    MutualExclusion,
    /// Only a node with the newest log is forced.
    NewestLog,
    /// The other survivors cannot elect a leader.
    NoOtherMajority,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Violation {
    TwoClusters,
    LostEntry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    term: u8,
    /// If set, the entry makes the given node the only voter.
    forced: Option<usize>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    term: u8,
    leads: bool,
    log: Vec<Entry>,
    /// While the command is running: the logs that the other survivors have reported.
    reports: Option<Vec<(usize, Vec<Entry>)>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    nodes: [Node; NODES],
    is_after_loss: bool,
    is_forced: bool,
    /// The index and term of each acknowledged entry.
    acknowledged: BTreeSet<(usize, u8)>,
}

#[derive(Debug, Clone, Copy)]
struct Model {
    voters: &'static [usize],
    lost: &'static [usize],
    without: Option<Rule>,
}

fn last_entry(log: &[Entry]) -> Option<(u64, u64)> {
    log.last().map(|entry| (entry.term.into(), log.len() as u64))
}

fn contains_entry(log: &[Entry], (index, term): (usize, u8)) -> bool {
    log.get(index) == Some(&Entry { term, forced: None })
}

fn forced_node(log: &[Entry]) -> Option<usize> {
    log.iter().rev().find_map(|entry| entry.forced)
}

impl Model {
    fn alive(self, state: &State) -> Vec<usize> {
        (0..NODES).filter(|id| !state.is_after_loss || !self.lost.contains(id)).collect()
    }

    /// Returns all successor states.
    fn successors(self, state: &State) -> Result<Vec<State>, Violation> {
        let mut next = vec![State { is_after_loss: true, ..state.clone() }];
        for id in self.alive(state) {
            next.extend(self.elect(state, id)?);
            if state.nodes[id].leads {
                next.extend(self.lead(state, id));
            }
            if state.is_after_loss && FORCED_ON.contains(&id) {
                next.extend(self.force(state, id)?);
            }
        }
        Ok(next)
    }

    /// Returns the states after `id` is elected by each possible majority of the original voters.
    fn elect(self, state: &State, id: usize) -> Result<Vec<State>, Violation> {
        let (log, mut next) = (&state.nodes[id].log, Vec::new());
        let mut electors = self.alive(state);
        electors.retain(|other| {
            self.voters.contains(other) && last_entry(&state.nodes[*other].log) <= last_entry(log)
        });
        for mask in 0..1_u8 << NODES {
            let quorum: Vec<usize> = (0..NODES).filter(|other| mask >> other & 1 == 1).collect();
            let is_quorum =
                quorum.len() * 2 > self.voters.len() && quorum.iter().all(|voter| electors.contains(voter));
            if !is_quorum || !quorum.contains(&id) || forced_node(log).is_some() {
                continue;
            }
            if state.is_forced {
                return Err(Violation::TwoClusters);
            }
            let term = quorum.iter().map(|other| state.nodes[*other].term).max().unwrap_or(0) + 1;
            if term <= TERMS_MAX && log.len() < ENTRIES_MAX {
                let mut elected = state.clone();
                for other in quorum {
                    (elected.nodes[other].term, elected.nodes[other].leads) = (term, other == id);
                }
                elected.nodes[id].log.push(Entry { term, forced: None });
                next.push(elected);
            }
        }
        Ok(next)
    }

    /// A leader appends, replicates to one node, or acknowledges its last entry.
    fn lead(self, state: &State, id: usize) -> Vec<State> {
        let (leader, mut next) = (&state.nodes[id], Vec::new());
        let mut add = |change: &dyn Fn(&mut State)| {
            let mut changed = state.clone();
            change(&mut changed);
            next.push(changed);
        };
        if leader.log.len() < ENTRIES_MAX && !state.is_after_loss {
            add(&|successor| successor.nodes[id].log.push(Entry { term: leader.term, forced: None }));
        }
        for other in self.alive(state).into_iter().filter(|other| *other != id) {
            if state.nodes[other].term <= leader.term {
                add(&|successor| {
                    let follower = &mut successor.nodes[other];
                    (follower.term, follower.leads, follower.log) = (leader.term, false, leader.log.clone());
                });
            }
        }
        let last = (leader.log.len() - 1, leader.term);
        let ownerships =
            self.voters.iter().filter(|voter| contains_entry(&state.nodes[**voter].log, last)).count();
        if ownerships * 2 > self.voters.len() && !state.is_after_loss {
            add(&|successor| _ = successor.acknowledged.insert(last));
        }
        next
    }

    /// The command starts, is aborted, queries the next survivor, or rewrites the database.
    fn force(self, state: &State, id: usize) -> Result<Vec<State>, Violation> {
        let with_reports = |reports| {
            let mut next = state.clone();
            next.nodes[id].reports = reports;
            next
        };
        let Some(reports) = &state.nodes[id].reports else { return Ok(vec![with_reports(Some(Vec::new()))]) };
        let mut next = vec![with_reports(None)];
        if let Some(other) = self.alive(state).into_iter().filter(|other| *other != id).nth(reports.len()) {
            if state.nodes[other].reports.is_none() || self.without == Some(Rule::MutualExclusion) {
                let report = (other, state.nodes[other].log.clone());
                next.push(with_reports(Some(reports.iter().cloned().chain([report]).collect())));
            }
        } else if forced_node(&state.nodes[id].log) != Some(id) && self.permits(state, id, reports) {
            next.push(self.rewrite(with_reports(None), id)?);
        }
        Ok(next)
    }

    fn permits(self, state: &State, id: usize, reports: &[(usize, Vec<Entry>)]) -> bool {
        let survivor = |id: usize, log: &[Entry]| {
            let voters = forced_node(log).map_or_else(|| self.voters.to_vec(), |forced| vec![forced]);
            let voters = voters.into_iter().map(|voter| NodeId(voter as u64)).collect();
            let voters = if self.without == Some(Rule::NoOtherMajority) { Vec::new() } else { vec![voters] };
            Survivor { id: NodeId(id as u64), last_entry: last_entry(log), voters }
        };
        let mut own = survivor(id, &state.nodes[id].log);
        if self.without == Some(Rule::NewestLog) {
            own.last_entry = Some((u64::MAX, 0));
        }
        let others: Vec<Survivor> = reports.iter().map(|(other, log)| survivor(*other, log)).collect();
        check(&own, &others, None).is_ok()
    }

    fn rewrite(self, mut state: State, id: usize) -> Result<State, Violation> {
        if std::mem::replace(&mut state.is_forced, true) {
            return Err(Violation::TwoClusters);
        }
        let survives =
            |entry| self.alive(&state).iter().any(|other| contains_entry(&state.nodes[*other].log, entry));
        if state
            .acknowledged
            .iter()
            .any(|entry| survives(*entry) && !contains_entry(&state.nodes[id].log, *entry))
        {
            return Err(Violation::LostEntry);
        }
        let node = &mut state.nodes[id];
        (node.term, node.leads) = (node.term + 1, true);
        node.log.push(Entry { term: node.term, forced: Some(id) });
        Ok(state)
    }

    /// Returns all reachable states, or the first violation.
    fn explore(self) -> Result<BTreeSet<State>, Violation> {
        let (mut seen, mut pending) = (BTreeSet::from([State::default()]), vec![State::default()]);
        while let Some(state) = pending.pop() {
            for mut next in self.successors(&state)? {
                for lost in self.lost.iter().filter(|_| next.is_after_loss) {
                    next.nodes[*lost] = Node::default();
                }
                if seen.insert(next.clone()) {
                    pending.push(next);
                }
            }
        }
        Ok(seen)
    }
}

/// Two of four voters survive.
const HALF: Model = Model { voters: &[0, 1, 2, 3], lost: &[2, 3], without: None };

/// The only voter is lost, and three learners survive.
const LEARNERS: Model = Model { voters: &[3], lost: &[3], without: None };

/// A learner and a majority of the voters survive.
const MAJORITY: Model = Model { voters: &[1, 2, 3], lost: &[3], without: None };

#[test]
fn survivors_form_one_cluster_with_all_their_acknowledged_entries() {
    for model in [HALF, LEARNERS] {
        let states = model.explore().unwrap_or_else(|violation| panic!("{violation:?} in {model:?}"));
        assert!(states.iter().any(|state| state.is_forced && !state.acknowledged.is_empty()), "{model:?}");
    }
    assert_eq!(MAJORITY.explore().err(), None);
}

#[test]
fn each_rule_is_needed() {
    for (model, rule, violation) in [
        (HALF, Rule::MutualExclusion, Violation::TwoClusters),
        (MAJORITY, Rule::NoOtherMajority, Violation::TwoClusters),
        (HALF, Rule::NewestLog, Violation::LostEntry),
    ] {
        assert_eq!(Model { without: Some(rule), ..model }.explore().err(), Some(violation), "{rule:?}");
    }
}
