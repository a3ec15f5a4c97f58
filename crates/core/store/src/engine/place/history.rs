//! Detects that the vote record of a passive tiebreaker was rolled back.
//!
//! The number, the vote and the last entry of a record never decrease. A node that reads a lower one than it has seen
//! before renames the record, so that it votes for no node. The renamed record keeps the highest vote that any node has
//! seen, from which a leader learns that another one was elected with the outdated record.

use super::super::types::{LogId, Vote};
use super::VoteRecord;
use model::NodeId;
use model::stored::{Versioned, VotePlace};

/// The name of a record that was found to be rolled back.
pub(super) fn rolled_back_name(place: &VotePlace) -> String {
    format!("{} rolled back", place.record)
}

/// A total order of votes. Raft's own is partial, because it assumes that a term has one leader.
fn rank(vote: &Vote) -> (u64, bool, NodeId) {
    (vote.leader_id.term, vote.committed, vote.leader_id.voted_for)
}

fn belongs_to(record: &VoteRecord, place: &VotePlace) -> bool {
    record.name == place.record || record.name == rolled_back_name(place)
}

/// The newest vote record that a node has read or written.
#[derive(Debug, Clone, Default)]
pub struct RecordHistory(Option<VoteRecord>);

impl RecordHistory {
    /// Records the result of an access that started after the previous call. If the record was rolled back, returns
    /// the record that must be used and stored instead.
    pub fn observe(&mut self, place: &VotePlace, stored: &[u8]) -> Option<Vec<u8>> {
        // Any other record has no vote anyway.
        let found = Versioned::<VoteRecord>::decode(stored).ok().filter(|found| belongs_to(found, place))?;
        let seen = self.0.take().filter(|seen| belongs_to(seen, place));
        let Some(seen) = seen.filter(|seen| !is_successor(&found, seen, place)) else {
            self.0 = Some(found);
            return None;
        };
        let marked = VoteRecord {
            name: rolled_back_name(place),
            number: seen.number.max(found.number),
            vote: std::cmp::max_by_key(seen.vote, found.vote, rank),
            last: seen.last.max(found.last),
        };
        let replacement = (marked != found).then(|| marked.encode());
        self.0 = Some(marked);
        replacement
    }

    /// The last entry that the record requires of a candidate, if the record can vote.
    pub(crate) fn required_entry(&self, place: &VotePlace) -> Option<LogId> {
        self.0.as_ref().filter(|seen| seen.is_current_for(place))?.last
    }

    /// Whether the record shows an elected leader that supersedes `leader` of `term`.
    pub fn has_later_leader(&self, place: &VotePlace, term: u64, leader: NodeId) -> bool {
        self.0.as_ref().filter(|seen| belongs_to(seen, place)).is_some_and(|VoteRecord { vote, .. }| {
            vote.committed && vote.leader_id.voted_for != leader && rank(vote) > (term, true, leader)
        })
    }
}

/// Whether the voter's rules can lead from `seen` to `found`.
fn is_successor(found: &VoteRecord, seen: &VoteRecord, place: &VotePlace) -> bool {
    let stage = |vote: &Vote| (vote.leader_id.term, vote.committed);
    let is_same_record = seen.name == place.record;
    let keeps_number = found.number >= seen.number;
    let keeps_last_entry = found.last >= seen.last;
    let keeps_vote = found.vote == seen.vote || stage(&found.vote) > stage(&seen.vote);
    is_same_record && keeps_number && keeps_last_entry && keeps_vote
}

#[cfg(test)]
mod tests {
    use super::super::VoteRecordError;
    use super::super::tests::{candidate, entry, first, leader, place};
    use super::*;

    #[test]
    fn record_that_was_rolled_back_never_votes_again() {
        let granted = first().grant_vote(&candidate(3, 1), entry(2, 8)).unwrap();
        let accepted = granted.accept_append(&leader(3, 1), entry(3, 9)).unwrap();
        let advanced = accepted.accept_append(&leader(3, 1), entry(3, 10)).unwrap();
        let versions = [first(), granted, accepted, advanced.clone(), advanced.with_number_above(1)];
        for (newest, older) in
            (1..versions.len()).flat_map(|newest| (0..newest).map(move |older| (newest, older)))
        {
            let mut history = RecordHistory::default();
            for version in versions[..=newest].iter().flat_map(|version| [version, version]) {
                assert_eq!(history.observe(&place(1), &version.encode()), None);
            }
            let marked = history.observe(&place(1), &versions[older].encode()).unwrap();
            assert!(matches!(VoteRecord::decode(&place(1), Some(&marked)), Err(VoteRecordError::RolledBack)));
            assert_eq!(history.observe(&place(1), &marked), None, "the mark is written once");
            assert_eq!(history.observe(&place(1), &versions[newest].encode()), Some(marked));
        }
    }

    #[test]
    fn second_vote_in_a_term_is_a_rollback_and_a_new_tiebreaker_is_not() {
        let mut history = RecordHistory::default();
        let vote_for = |node| first().grant_vote(&candidate(3, node), None).unwrap().encode();
        assert_eq!(history.observe(&place(1), &vote_for(1)), None);
        assert!(history.observe(&place(1), &vote_for(2)).is_some());
        let other = VotePlace { record: "b".to_owned(), ..place(1) };
        assert_eq!(history.observe(&other, &super::super::first_vote_record(&other)), None);
    }

    #[test]
    fn exactly_one_of_two_leaders_learns_that_it_is_superseded() {
        for terms in [[3, 4], [4, 3], [3, 3]] {
            let mut histories = [RecordHistory::default(), RecordHistory::default()];
            let mut stored = Vec::new();
            // Each leader finds the first record, because it is restored in between.
            for (node, (history, term)) in (1..).zip(histories.iter_mut().zip(terms)) {
                stored = first().accept_append(&leader(term, node), entry(term, 9)).unwrap().encode();
                history.observe(&place(1), &stored);
            }
            for index in [0, 1, 0, 1] {
                stored = histories[index].observe(&place(1), &stored).unwrap_or(stored);
            }
            let is_superseded =
                |index: usize, node| histories[index].has_later_leader(&place(1), terms[index], NodeId(node));
            assert_eq!(
                [is_superseded(0, 1), is_superseded(1, 2)],
                [terms[0] <= terms[1], terms[0] > terms[1]]
            );
        }
    }
}
