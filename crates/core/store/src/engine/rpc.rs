//! The wire form of the Raft messages whose openraft types are not serializable, or differ from the protocol.

use super::types::{LogId, Types, Vote};
use openraft::async_runtime::AsyncRuntime;
use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

/// A vote or pre-vote request.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// Whether the leader of the preceding term has asked the candidate to take over.
    #[serde(default)]
    pub(crate) leadership_transfer: bool,
}

impl Candidacy {
    /// Returns openraft's request for a voter that holds `own_vote`. A transfer overrides the lease only of the leader
    /// that began it, which is that of the preceding term.
    pub(crate) fn to_request<R: AsyncRuntime>(self, own_vote: Option<Vote>) -> VoteRequest<Types<R>> {
        let Self { vote, last_log_id, leadership_transfer } = self;
        let precedes = |own: &Vote| own.leader_id.term.checked_add(1) == Some(vote.leader_id.term);
        let leadership_transfer_from = own_vote.filter(|own| leadership_transfer && precedes(own));
        VoteRequest { vote, last_log_id, leadership_transfer_from }
    }

    /// Returns whether the candidate is the leader of a voter with this vote and log, and can be elected by it again.
    pub(crate) fn succeeds_itself(&self, own_vote: &Vote, own_last_entry: Option<LogId>) -> bool {
        let (leader, candidate) = (own_vote.leader_id, self.vote.leader_id);
        leader.voted_for == candidate.voted_for
            && leader.term < candidate.term
            && own_last_entry <= self.last_log_id
    }
}

impl<R: AsyncRuntime> From<VoteRequest<Types<R>>> for Candidacy {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<Types<R>>) -> Self {
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

/// The response to an append request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    /// The peer has stored all entries of the request.
    Success,
    /// The peer has stored the entries up to this one.
    PartialSuccess(Option<LogId>),
    /// The peer's log lacks the entry that precedes those of the request.
    Conflict,
    /// The peer holds this vote, which supersedes the leader's.
    HigherVote(Vote),
}

impl AppendReply {
    /// Converts openraft's result for a request whose entries end at `last`.
    pub(crate) fn from_result<R: AsyncRuntime>(result: &AppendResult<Types<R>>, last: Option<LogId>) -> Self {
        match *result {
            Ok(stored) if stored == last => Self::Success,
            Ok(stored) => Self::PartialSuccess(stored),
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// Returns openraft's result for a request whose entries follow `before` and end at `last`, or `None` if no correct
    /// peer could have responded so.
    pub(crate) fn to_result<R: AsyncRuntime>(
        self,
        before: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<Types<R>>> {
        match self {
            Self::Success => Some(Ok(last)),
            Self::PartialSuccess(stored) => (before..=last).contains(&stored).then_some(Ok(stored)),
            Self::Conflict => Some(Err(AppendError::Conflict { log_id: before?, hint: None })),
            Self::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote))),
        }
    }
}

#[cfg(test)]
crate::golden::formats!("rpc": Candidacy, AppendReply);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Tokio;
    use crate::engine::types::CommittedLeaderId;
    use model::NodeId;

    fn id(index: u64) -> LogId {
        LogId { leader_id: CommittedLeaderId::new(3), index }
    }

    #[test]
    fn transfer_overrides_only_the_lease_of_the_preceding_term() {
        let authority = |leadership_transfer, own_term| {
            let candidacy =
                Candidacy { vote: Vote::new(4, NodeId(2)), last_log_id: None, leadership_transfer };
            let own_vote = Some(Vote::new_committed(own_term, NodeId(1)));
            candidacy.to_request::<Tokio>(own_vote).leadership_transfer_from
        };
        assert_eq!(authority(true, 3), Some(Vote::new_committed(3, NodeId(1))));
        assert_eq!([authority(false, 3), authority(true, 2), authority(true, 4)], [None; 3]);
    }

    #[test]
    fn only_the_own_leader_with_a_later_term_and_a_complete_log_succeeds_itself() {
        let succeeds = |node, term, index| {
            let (vote, last_log_id) = (Vote::new(term, NodeId(node)), Some(id(index)));
            let candidacy = Candidacy { vote, last_log_id, leadership_transfer: false };
            candidacy.succeeds_itself(&Vote::new_committed(3, NodeId(1)), Some(id(9)))
        };
        assert!(succeeds(1, 4, 9));
        assert_eq!([succeeds(2, 4, 9), succeeds(1, 3, 9), succeeds(1, 4, 8)], [false; 3]);
    }

    #[test]
    fn append_reply_acknowledges_only_entries_that_were_sent() {
        let (before, last) = (Some(id(6)), Some(id(9)));
        let result = |reply: AppendReply| reply.to_result::<Tokio>(before, last);
        for reply in [
            AppendReply::Success,
            AppendReply::PartialSuccess(Some(id(7))),
            AppendReply::Conflict,
            AppendReply::HigherVote(Vote::new(4, NodeId(2))),
        ] {
            assert_eq!(AppendReply::from_result(&result(reply).unwrap(), last), reply);
        }
        assert_eq!(result(AppendReply::Success), Some(Ok(last)));
        assert_eq!(result(AppendReply::PartialSuccess(Some(id(10)))), None);
        assert_eq!(result(AppendReply::PartialSuccess(None)), None);
        assert_eq!(AppendReply::Conflict.to_result::<Tokio>(None, last), None, "every log has a beginning");
    }
}
