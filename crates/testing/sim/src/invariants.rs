//! The invariants of the store. Each has an oracle in its own file.
//!
//! | Invariant | Guarantee | File |
//! |---|---|---|
//! | Every acknowledged write is in the final state of every member. | S2 | `no_lost_write.rs` |
//! | No write is applied twice, despite retries. | S2 | `at_most_once.rs` |
//! | Replicas that applied the same entries have the same state. | S2 | `replicas_agree.rs` |
//! | A term has at most one leader. | S1 | `one_leader.rs` |
//! | A write acknowledged before another one starts is ordered before it. | S2 | `real_time_order.rs` |
//! | The revision of a running node never decreases. | S2 | `revision_grows.rs` |
//! | After all faults are repaired, writes succeed and members converge. | L1 | `convergence.rs` |
//! | At its first commit, a leader has lease evidence from a majority. | S1 | `evidence_with_first_commit.rs` |
//! | A majority confirms the leader between each lease request and its grant. | S1 | `quorum_behind_leases.rs` |
//! | A voter's evidence about older leaders is true and remains true. | S1 | `voters_tell_the_truth.rs` |
//! | A new leader's wait ends after every lease of an older leader. | S1 | `waits_outlast_leases.rs` |
//! | No database file is rejected and no internal check fails. | S6 | `no_alarm.rs` |
//!
//! The oracles read only a [`History`] and share no code with the store.

mod at_most_once;
mod convergence;
mod evidence_with_first_commit;
mod no_alarm;
mod no_lost_write;
mod one_leader;
mod quorum_behind_leases;
mod real_time_order;
mod replicas_agree;
mod revision_grows;
mod voters_tell_the_truth;
mod waits_outlast_leases;

use crate::history::History;

/// Checks one invariant. The error describes the violation.
pub type Oracle = fn(&History) -> Result<(), String>;

/// Every oracle with its name.
pub const ALL: [(&str, Oracle); 12] = [
    ("no lost write", no_lost_write::check),
    ("at most once", at_most_once::check),
    ("replicas agree", replicas_agree::check),
    ("one leader", one_leader::check),
    ("real-time order", real_time_order::check),
    ("revision grows", revision_grows::check),
    ("convergence", convergence::check),
    ("evidence at first commit", evidence_with_first_commit::check),
    ("lease quorum", quorum_behind_leases::check),
    ("truthful evidence", voters_tell_the_truth::check),
    ("waits outlast leases", waits_outlast_leases::check),
    ("no alarm", no_alarm::check),
];

/// Runs all oracles. Each violation starts with the name of its oracle.
pub fn violations(history: &History) -> Vec<String> {
    let evaluate =
        |(name, oracle): &(&str, Oracle)| oracle(history).err().map(|error| format!("{name}: {error}"));
    ALL.iter().filter_map(evaluate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{
        Exchange, FirstCommit, LoggedChange, MemberState, ObservedState, Operation, Renewal, Response, Wait,
    };
    use model::{NodeId, Revision};
    use std::collections::BTreeSet;

    /// Returns a history of two nodes and three writes that satisfies all invariants.
    fn valid_history() -> History {
        let mut history = History::default();
        for number in 1..=3 {
            let answered = Some((number * 10 + 5, Response::Done(Revision(number))));
            history
                .operations
                .insert(number, Operation { kind: "token", invoked: number * 10, response: answered });
            for node in [NodeId(1), NodeId(2)] {
                history.logged_changes.push(LoggedChange {
                    node,
                    incarnation: 1,
                    revision: Revision(number),
                    operation: number,
                });
                let hash = [number as u8; 32];
                history.observed_states.push(ObservedState {
                    node,
                    incarnation: 1,
                    revision: Revision(number),
                    last_operation: number,
                    hash,
                });
            }
        }
        history.leaders = vec![(1, NodeId(1)), (1, NodeId(1)), (2, NodeId(2))];
        add_leases(&mut history);
        history.end.converged = Ok(());
        for node in [NodeId(1), NodeId(2)] {
            let held =
                MemberState { revision: Revision(3), hash: [3; 32], applied_operations: vec![1, 2, 3] };
            history.end.members.insert(node, held);
        }
        history
    }

    /// Node 1 grants a lease in term 1 and gets its last response at time 52. Node 2 then succeeds it.
    fn add_leases(history: &mut History) {
        let electorates = vec![BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)])];
        let (one, two, three) = (NodeId(1), NodeId(2), NodeId(3));
        let exchange = Exchange {
            from: one,
            to: three,
            term: 1,
            sent: 50,
            arrived: 51,
            response_arrived: Some(53),
            accepted: Some((52, Some(52))),
        };
        let successor = Exchange {
            from: two,
            term: 2,
            sent: 80,
            arrived: 81,
            response_arrived: None,
            // The voter last received a message from the older leader at time 51.
            accepted: Some((82, Some(31))),
            ..exchange
        };
        history.exchanges = vec![exchange, successor];
        let renewal = Renewal {
            term: 1,
            leader: one,
            requested: 50,
            granted: 53,
            until: 150,
            electorates: electorates.clone(),
        };
        history.renewals = vec![renewal];
        history.waits = vec![Wait { term: 2, leader: two, ends: 151 }];
        history.first_commits = vec![FirstCommit {
            term: 2,
            node: two,
            evidence_from: BTreeSet::from([two, three]),
            electorates,
        }];
    }

    fn assert_detected(corrupt: impl FnOnce(&mut History), oracle: &str) {
        let mut history = valid_history();
        corrupt(&mut history);
        let found = violations(&history);
        assert!(found.iter().any(|violation| violation.starts_with(oracle)), "{oracle}: {found:?}");
    }

    #[test]
    fn valid_history_has_no_violations() {
        assert_eq!(violations(&valid_history()), Vec::<String>::new());
    }

    #[test]
    fn each_oracle_detects_its_violation() {
        assert_detected(
            |h| h.end.members.values_mut().for_each(|m| m.applied_operations = vec![1, 3]),
            "no lost write",
        );
        assert_detected(
            |h| h.end.members.values_mut().for_each(|m| m.revision = Revision(2)),
            "no lost write",
        );
        assert_detected(|h| h.logged_changes.retain(|change| change.operation != 2), "no lost write");
        assert_detected(|h| h.logged_changes[0].operation = 3, "at most once");
        assert_detected(
            |h| h.end.members.values_mut().for_each(|m| m.applied_operations.push(2)),
            "at most once",
        );
        assert_detected(|h| h.logged_changes[5].operation = 9, "replicas agree");
        assert_detected(|h| h.observed_states[5].hash = [9; 32], "replicas agree");
        assert_detected(|h| h.leaders.push((2, NodeId(1))), "one leader");
        let answer = |at, revision| Some((at, Response::Done(Revision(revision))));
        assert_detected(|h| h.operations.get_mut(&3).unwrap().response = answer(99, 1), "real-time order");
        assert_detected(|h| h.operations.get_mut(&1).unwrap().response = answer(15, 4), "real-time order");
        assert_detected(
            |h| h.observed_states.push(ObservedState { revision: Revision(1), ..h.observed_states[4] }),
            "revision grows",
        );
        assert_detected(|h| h.end.converged = Err("no leader".to_owned()), "convergence");
        assert_detected(|h| h.end.members.get_mut(&NodeId(2)).unwrap().hash = [9; 32], "convergence");
        assert_detected(
            |h| h.first_commits[0].evidence_from = BTreeSet::from([NodeId(2)]),
            "evidence at first commit",
        );
        assert_detected(|h| h.exchanges[0].sent = 49, "lease quorum");
        assert_detected(|h| h.exchanges[0].response_arrived = Some(54), "lease quorum");
        assert_detected(|h| h.exchanges[1].accepted = Some((82, Some(32))), "truthful evidence");
        assert_detected(|h| h.exchanges[0].arrived = 83, "truthful evidence");
        assert_detected(|h| h.renewals[0].until = 152, "waits outlast");
        assert_detected(|h| h.alarms.push("refused".to_owned()), "no alarm");
    }
}
