//! The voter's side of the lease protocol: records the last response to a previous leader, and reports it to the next.
//!
//! A new leader does not know the grants of its predecessors. However, each grant was confirmed by a majority that
//! responded after the request had arrived. If a majority reports when each voter last responded to a previous leader,
//! the latest of those times is no earlier than any granted request. The takeover wait can then start at that time
//! instead of at the end of the election.
//!
//! * A voter records a leader's message *before* it responds. A record without a response only lengthens the wait; a
//!   response without a record would be unsafe.
//! * After reporting to a new leader, a voter must not respond to older leaders, which would invalidate the report.
//! * A restarted voter has lost its records. It reports its start time, which is later than all earlier responses.
//!
//! A leader is also a voter: [`crate::Authority`] records its grants here.

use model::Moment;
use std::time::Duration;

/// A node's record of its contact with leaders during one incarnation of its daemon. Learners also keep one, because
/// they can be promoted to voters.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Voter {
    /// The highest term for which a message was recorded or a report was made. It never decreases.
    term: u64,
    /// The time of the last message from the leader of `term`. The next term moves it to `previous_leader_contact`.
    current_leader_contact: Option<Moment>,
    /// The time of the last message from any earlier leader, or the start of this incarnation if that is later. It
    /// changes only with `term`, so that a report stays valid.
    previous_leader_contact: Moment,
}

/// A message came from a leader that has been replaced. The voter must not respond to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the leader of term {given} has been replaced by the leader of term {term}")]
pub struct StaleLeaderError {
    /// The term of the message.
    pub given: u64,
    /// The highest term that this node knows.
    pub term: u64,
}

impl Voter {
    /// Creates the state for a new incarnation. `started` must be read at process start, before any response is sent.
    pub fn new(started: Moment) -> Self {
        Self { term: 0, current_leader_contact: None, previous_leader_contact: started }
    }

    /// Records a message from the leader of `term` whose response can count toward a quorum: log entries, a heartbeat
    /// or a snapshot. Call this before the consensus engine sees the message. `now` must be read after it arrived.
    ///
    /// Fails if the leader has been replaced. The caller must drop the message without a response.
    pub fn record_leader_message(&mut self, now: Moment, term: u64) -> Result<(), StaleLeaderError> {
        let before = self.clone();
        self.enter_term(term)?;
        self.current_leader_contact = self.current_leader_contact.max(Some(now));
        self.assert_transition_from(&before);
        Ok(())
    }

    /// Returns the time since the last response to a leader of any term before `term`, or `None` if the leader of
    /// `term` has itself been replaced. Send the result with each response to that leader, and only after the consensus
    /// engine has accepted its message, so that the term is persisted on this node.
    pub fn report_evidence(&mut self, now: Moment, term: u64) -> Option<Duration> {
        let before = self.clone();
        self.enter_term(term).ok()?;
        self.assert_transition_from(&before);
        Some(now.since(self.previous_leader_contact))
    }

    fn enter_term(&mut self, term: u64) -> Result<(), StaleLeaderError> {
        if term < self.term {
            return Err(StaleLeaderError { given: term, term: self.term });
        }
        if term > self.term {
            self.term = term;
            self.previous_leader_contact = self
                .current_leader_contact
                .take()
                .map_or(self.previous_leader_contact, |last| last.max(self.previous_leader_contact));
        }
        Ok(())
    }

    fn assert_transition_from(&self, before: &Self) {
        let (previous, current) = (self.previous_leader_contact, self.current_leader_contact);
        debug_assert!(self.term >= before.term, "the term never decreases");
        if self.term == before.term {
            debug_assert!(previous == before.previous_leader_contact, "a report stays valid during its term");
            debug_assert!(current >= before.current_leader_contact, "the latest contact is kept");
        } else {
            debug_assert!(previous >= before.previous_leader_contact, "a report covers all earlier leaders");
            debug_assert!(Some(previous) >= before.current_leader_contact, "a report covers the last leader");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{at, ms};
    use test_support::assert_panics;

    #[test]
    fn reports_time_since_last_response_to_previous_leader() {
        let mut voter = Voter::new(at(0));
        voter.record_leader_message(at(100), 1).unwrap();
        voter.record_leader_message(at(200), 1).unwrap();
        assert_eq!(voter.report_evidence(at(250), 2), Some(ms(50)));
        voter.record_leader_message(at(300), 2).unwrap();
        assert_eq!(
            voter.report_evidence(at(300), 2),
            Some(ms(100)),
            "responses to the new leader are excluded"
        );
        voter.record_leader_message(at(400), 3).unwrap();
        assert_eq!(voter.report_evidence(at(400), 3), Some(ms(100)), "they are reported to the next leader");
    }

    #[test]
    fn rejects_old_leader_after_reporting_to_new_one() {
        let mut voter = Voter::new(at(0));
        voter.record_leader_message(at(100), 1).unwrap();
        voter.report_evidence(at(200), 2).unwrap();
        let refused = voter.record_leader_message(at(300), 1).unwrap_err();
        assert_eq!(refused.to_string(), "the leader of term 1 has been replaced by the leader of term 2");
        assert_eq!(voter.report_evidence(at(300), 1), None);
        assert_eq!(voter.report_evidence(at(300), 2), Some(ms(200)), "the report remains valid");
    }

    #[test]
    fn restarted_voter_reports_its_start_time() {
        let mut voter = Voter::new(at(5_000));
        assert_eq!(voter.report_evidence(at(5_300), 7), Some(ms(300)));
        voter.record_leader_message(at(5_400), 7).unwrap();
        assert_eq!(voter.report_evidence(at(5_400), 7), Some(ms(400)));
    }

    #[test]
    fn latest_timestamp_wins_if_messages_are_reordered() {
        let mut voter = Voter::new(at(0));
        voter.record_leader_message(at(200), 1).unwrap();
        voter.record_leader_message(at(100), 1).unwrap();
        assert_eq!(voter.report_evidence(at(300), 2), Some(ms(100)));
    }

    #[test]
    fn transition_that_loses_a_contact_is_detected() {
        let voter = |term, previous_ms, current_ms: Option<u64>| Voter {
            term,
            previous_leader_contact: at(previous_ms),
            current_leader_contact: current_ms.map(at),
        };
        for (rule, after) in [
            ("never decreases", voter(1, 200, None)),
            ("stays valid", voter(2, 200, Some(200))),
            ("latest contact", voter(2, 100, Some(150))),
            ("all earlier leaders", voter(3, 50, None)),
            ("the last leader", voter(3, 100, None)),
        ] {
            assert_panics(rule, || after.assert_transition_from(&voter(2, 100, Some(200))));
        }
    }
}
