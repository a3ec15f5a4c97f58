//! The vote record of a passive tiebreaker, and the Raft rules that apply to it.
//!
//! A passive tiebreaker runs no Steadfast process: its vote is stored in a location such as a directory or an object
//! store. A node that needs a response from it computes that response by these rules, and then updates the record
//! with a compare-and-swap (`passive_voter.rs`).

mod history;

pub use history::RecordHistory;

use super::types::{LogId, Vote};
use model::NodeId;
use model::stored::{DocumentError, Versioned, VotePlace};
use serde::{Deserialize, Serialize};

/// The persistent Raft state of a passive tiebreaker.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct VoteRecord {
    /// The identity of the record; see [`VotePlace::record`].
    name: String,
    /// The sequence number that reveals a stale copy; see [`VotePlace::number`].
    pub(crate) number: u64,
    /// The most recent vote, either granted to a candidate or adopted from a leader.
    pub(crate) vote: Vote,
    /// The last entry that the tiebreaker is considered to have. A leader records only entries that are durable on its
    /// own disk.
    pub(crate) last: Option<LogId>,
}

/// The reason why a stored vote record cannot vote.
#[derive(Debug, thiserror::Error)]
pub enum VoteRecordError {
    /// The location holds no record.
    #[error(
        "the vote record is missing; the location was emptied, or refers to different storage on this node"
    )]
    Missing,
    /// The record cannot be decoded.
    #[error("the vote record is {0}")]
    Unreadable(#[from] DocumentError),
    /// The record has a different identity.
    #[error(
        "the vote record was replaced: the tiebreaker was set again, quorum was forced on a node, or the storage was \
         restored from an older copy; `steadfast explain 20213` has the remedies"
    )]
    Replaced,
    /// A node has found the record older than one that it had seen before, and has marked it.
    #[error(
        "the vote record was rolled back to an earlier version, and has no vote; repair the storage, then run \
         `steadfast quorum set` again"
    )]
    RolledBack,
    /// The record is older than the cluster database requires.
    #[error(
        "the vote record is stale (number {found}, expected at least {expected}); it was restored from a backup"
    )]
    Stale {
        /// The sequence number in the record.
        found: u64,
        /// The sequence number in the cluster database.
        expected: u64,
    },
}

/// Returns the encoded initial record of a tiebreaker, which has not voted yet.
pub fn first_vote_record(place: &VotePlace) -> Vec<u8> {
    let vote = Vote::new(0, NodeId(0));
    Versioned::encode(VoteRecord { name: place.record.clone(), number: place.number, vote, last: None })
}

/// Returns the name that identifies a stored vote record, or `None` if `stored` is not a valid record.
pub fn vote_record_name(stored: &[u8]) -> Option<String> {
    Versioned::<VoteRecord>::decode(stored).ok().map(|record| record.name)
}

impl VoteRecord {
    /// Decodes and validates the record of `place`.
    ///
    /// Fails if the record is missing, unreadable, replaced or stale, and so cannot vote.
    pub(crate) fn decode(place: &VotePlace, stored: Option<&[u8]>) -> Result<Self, VoteRecordError> {
        let record: Self = Versioned::decode(stored.ok_or(VoteRecordError::Missing)?)?;
        if record.name == history::rolled_back_name(place) {
            return Err(VoteRecordError::RolledBack);
        }
        if record.name != place.record {
            return Err(VoteRecordError::Replaced);
        }
        if record.number < place.number {
            return Err(VoteRecordError::Stale { found: record.number, expected: place.number });
        }
        Ok(record)
    }

    /// Returns whether this record belongs to `place` and is not stale.
    pub(crate) fn is_current_for(&self, place: &VotePlace) -> bool {
        self.name == place.record && self.number >= place.number
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        Versioned::encode(self)
    }

    /// Returns the record that results from accepting the entries of `leader` up to `last`.
    ///
    /// # Errors
    /// The stored vote, if it supersedes the leader's.
    pub(crate) fn accept_append(&self, leader: &Vote, last: Option<LogId>) -> Result<Self, Vote> {
        if *leader >= self.vote {
            Ok(Self { vote: *leader, last: self.last.max(last), ..self.clone() })
        } else {
            Err(self.vote)
        }
    }

    /// Returns whether a candidate whose log ends at `last` would be granted the vote.
    pub(crate) fn would_grant_vote(&self, candidate: &Vote, last: Option<LogId>) -> bool {
        *candidate >= self.vote && last >= self.last
    }

    /// Returns the record that results from granting the vote to `candidate`.
    ///
    /// # Errors
    /// The stored vote, if the request is denied.
    pub(crate) fn grant_vote(&self, candidate: &Vote, last: Option<LogId>) -> Result<Self, Vote> {
        if self.would_grant_vote(candidate, last) {
            Ok(Self { vote: *candidate, ..self.clone() })
        } else {
            Err(self.vote)
        }
    }

    /// Returns the record with a sequence number above both its own and `known`.
    pub(crate) fn with_number_above(&self, known: u64) -> Self {
        Self { number: self.number.max(known) + 1, ..self.clone() }
    }

    /// Returns the record under a name that no node expects, so that it can never vote again.
    pub(crate) fn with_retired_name(&self) -> Self {
        Self { name: format!("{} retired", self.name), ..self.clone() }
    }
}

#[cfg(test)]
crate::golden::formats!("place": VoteRecord);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::types::LeaderId;
    use openraft::vote::RaftLeaderId;

    pub(super) fn place(number: u64) -> VotePlace {
        VotePlace { at: "dir:/votes".to_owned(), credentials: None, record: "a".to_owned(), number }
    }

    pub(super) fn entry(term: u64, index: u64) -> Option<LogId> {
        Some(LogId::new(LeaderId::new(term, NodeId(1)).to_committed(), index))
    }

    pub(super) fn candidate(term: u64, node: u64) -> Vote {
        Vote::new(term, NodeId(node))
    }

    pub(super) fn leader(term: u64, node: u64) -> Vote {
        Vote::new_committed(term, NodeId(node))
    }

    pub(super) fn first() -> VoteRecord {
        VoteRecord::decode(&place(1), Some(&first_vote_record(&place(1)))).unwrap()
    }

    #[test]
    fn vote_is_granted_to_one_candidate_per_term() {
        let given = first().grant_vote(&candidate(3, 1), entry(2, 8)).unwrap();
        assert_eq!(given.grant_vote(&candidate(3, 2), entry(2, 9)), Err(candidate(3, 1)));
        assert_eq!(given.grant_vote(&candidate(3, 1), entry(2, 8)), Ok(given.clone()), "repeated request");
        assert!(given.grant_vote(&candidate(4, 2), entry(2, 8)).is_ok());
    }

    #[test]
    fn candidate_without_last_entry_is_denied() {
        let record = first().accept_append(&leader(2, 1), entry(2, 8)).unwrap();
        assert!(!record.would_grant_vote(&candidate(3, 2), entry(2, 7)));
        assert!(!record.would_grant_vote(&candidate(3, 2), entry(1, 90)));
        assert!(record.would_grant_vote(&candidate(3, 2), entry(2, 8)));
        let of_older_entry = record.accept_append(&leader(2, 1), entry(2, 5)).unwrap();
        assert_eq!(of_older_entry.last, entry(2, 8), "the last entry never moves backward");
    }

    #[test]
    fn replaced_leader_is_rejected() {
        let given = first().grant_vote(&candidate(4, 2), entry(2, 8)).unwrap();
        assert_eq!(given.accept_append(&leader(3, 1), entry(3, 9)), Err(candidate(4, 2)));
        assert!(
            given.accept_append(&leader(4, 1), entry(2, 8)).is_ok(),
            "the other voters elected this leader"
        );
    }

    #[test]
    fn missing_replaced_or_stale_record_cannot_vote() {
        let stored = first().with_number_above(6).encode();
        assert_eq!(VoteRecord::decode(&place(7), Some(&stored)).unwrap().number, 7);
        let problem = |place: &VotePlace, stored| VoteRecord::decode(place, stored).unwrap_err().to_string();
        assert!(problem(&place(8), Some(&stored)).contains("number 7, expected at least 8"));
        assert!(problem(&place(1), None).contains("emptied"));
        assert!(problem(&place(1), Some(b"{\"version\":9,\"body\":{}}")).contains("newer Steadfast"));
        assert!(problem(&place(1), Some(&first().with_retired_name().encode())).contains("replaced"));
    }
}
