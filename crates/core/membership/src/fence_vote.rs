//! Two nodes and fence devices, without another third vote: the node that has switched the other one off has that vote.
//!
//! The vote remembers nothing. Each of these rules is needed; the crate `sim` leaves them out one at a time, and notices.
//!
//! * The other node counts as off only if its device has switched it off and then says so.
//! * A node fences only if its database knows the present life of its daemon. After a start it may lack what the other node
//!   has changed alone. So after a power cut both nodes wait for each other.
//! * The vote ends when the other node is heard of, before anything is done that this node asks for.
//!
//! The leader fences first. The other node waits until the leader's devices have had their full timeouts, so that a network
//! partition does not end both.

use crate::Moment;
use crate::timers::Timers;
use std::time::Duration;

/// The waits of a node before it fences.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// Of the leader, after it has lost the other node.
    pub leader: Duration,
    /// Of a node that does not lead: longer than a device takes.
    pub follower: Duration,
    /// Before the next attempt, after one that has failed.
    pub retry: Duration,
    /// After a longer time between two looks this machine stood still, and the other node only seems to be lost.
    pub stall: Duration,
}

/// Added to the follower's wait: the two nodes do not notice a partition at the same moment.
const FOLLOWER_MARGIN: Duration = Duration::from_secs(4);

impl Default for Patience {
    fn default() -> Self {
        Self::for_devices(Duration::ZERO)
    }
}

impl Patience {
    /// The waits of a node whose own devices, used one after the other by the other node, take `timeout` at most.
    #[must_use]
    pub fn for_devices(timeout: Duration) -> Self {
        let (leader, stall) = (Duration::from_secs(1), Duration::from_secs(1));
        let follower = timeout.saturating_add(leader + FOLLOWER_MARGIN);
        Self { leader, follower, retry: Duration::from_secs(10), stall }
    }

    /// How long the groups of the surviving node are stopped after the other node is lost, without their own start time.
    ///
    /// The survivor has no majority, and so no lease, until its device has switched the other node off in `device_time`.
    #[must_use]
    pub fn interruption(&self, timers: &Timers, survivor_leads: bool, device_time: Duration) -> Duration {
        let wait = if survivor_leads { self.leader } else { self.follower };
        // An election or a change of voters, then a new lease.
        let recovery = timers.election_max * 2;
        timers
            .silence
            .saturating_sub(timers.lease)
            .saturating_add(wait)
            .saturating_add(device_time + recovery)
    }
}

/// What a node sees of the cluster.
#[derive(Debug, Clone, Copy)]
pub struct Seen {
    /// When.
    pub now: Moment,
    /// Whether the other node is heard of.
    pub other_is_up: bool,
    /// Whether nobody else votes, and no change of voters is under way.
    pub votes_alone: bool,
    /// Whether the fence devices are a voter now.
    pub is_voter: bool,
    /// 0: this node leads. 1: it follows the other one, or has the lower number of two without a leader. 2: neither.
    pub turn: u32,
    /// Whether the database of this node has the present life of its daemon.
    pub is_known: bool,
}

/// What a node has to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Wait,
    /// Switch the other node off, and report the result to [`FenceVote::finish`].
    SwitchOff(Attempt),
    /// Free what the other node had, call [`FenceVote::end`], and switch it on again.
    SwitchOn,
}

/// An attempt to switch the other node off: how often that was heard of before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt(u64);

/// The vote, as one node has it.
#[derive(Debug, Default)]
pub struct FenceVote {
    patience: Patience,
    /// What the voter remembers; there is something only while the other node is off.
    record: Option<Vec<u8>>,
    contacts: u64,
    due: Option<Moment>,
    looked: Option<Moment>,
    is_missing: bool,
}

impl FenceVote {
    /// A vote with other waits.
    #[must_use]
    pub fn with_patience(patience: Patience) -> Self {
        Self { patience, ..Self::default() }
    }

    /// Replaces the waits. A wait that has begun keeps its length.
    pub fn set_patience(&mut self, patience: Patience) {
        self.patience = patience;
    }

    /// Takes an administrator's word that the other node is off, in place of a device's. Returns whether this node has the
    /// vote now: the other rules hold for an administrator too. The result of an attempt in progress is ignored.
    pub fn confirm_off(&mut self, seen: &Seen, record: Vec<u8>) -> bool {
        if seen.other_is_up || !seen.is_voter || !seen.is_known {
            return false;
        }
        if self.record.is_none() {
            self.end();
            self.record = Some(record);
        }
        true
    }

    /// The voter's record. Without one it does not answer.
    #[must_use]
    pub fn record(&self) -> Option<&[u8]> {
        self.record.as_deref()
    }

    /// Replaces the record. Returns whether there was one.
    pub fn replace(&mut self, record: Vec<u8>) -> bool {
        let there = self.record.is_some();
        if there {
            self.record = Some(record);
        }
        there
    }

    /// Whether the vote is needed, and nobody has it yet.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        self.is_missing
    }

    /// Ends the vote: the other node was heard of, or is about to be switched on.
    pub fn end(&mut self) {
        self.contacts += 1;
        (self.record, self.due, self.is_missing) = (None, None, false);
    }

    /// What to do now.
    pub fn step(&mut self, seen: &Seen) -> Step {
        let last = self.looked.replace(seen.now).unwrap_or(seen.now);
        if seen.other_is_up {
            self.end();
            return Step::Wait;
        }
        if self.record.is_some() {
            let is_done = seen.votes_alone && seen.turn == 0;
            return if is_done { Step::SwitchOn } else { Step::Wait };
        }
        self.is_missing = !seen.votes_alone;
        let stood_still = seen.now.since(last) > self.patience.stall;
        if seen.votes_alone || !seen.is_voter || !seen.is_known || stood_still {
            self.due = None;
            return Step::Wait;
        }
        let wait = if seen.turn == 0 {
            self.patience.leader
        } else {
            self.patience.follower.saturating_mul(seen.turn)
        };
        if *self.due.get_or_insert(seen.now.plus(wait)) > seen.now {
            return Step::Wait;
        }
        Step::SwitchOff(Attempt(self.contacts))
    }

    /// Notes the result of an attempt: the voter's first record, if the other node is certainly off. It counts only if that
    /// was not heard of meanwhile.
    pub fn finish(&mut self, now: Moment, attempt: Attempt, record: Option<Vec<u8>>) {
        self.looked = Some(now);
        if attempt != Attempt(self.contacts) {
            return;
        }
        self.is_missing = record.is_none();
        self.due = record.is_none().then(|| now.plus(self.patience.retry));
        self.record = record;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST: Seen = Seen {
        now: Moment(Duration::ZERO),
        other_is_up: false,
        votes_alone: false,
        is_voter: true,
        turn: 0,
        is_known: true,
    };

    /// Looks every 200 ms from `from` to `until`, in milliseconds. Returns when the other node is to be switched off.
    fn fences_at(vote: &mut FenceVote, seen: Seen, from: u64, until: u64) -> Option<(u64, Attempt)> {
        (from..until).step_by(200).find_map(|ms| {
            match vote.step(&Seen { now: Moment::from_ms(ms), ..seen }) {
                Step::SwitchOff(attempt) => Some((ms, attempt)),
                _ => None,
            }
        })
    }

    fn check(seen: Seen, expect: Option<u64>) {
        let found = fences_at(
            &mut FenceVote::with_patience(Patience::for_devices(Duration::from_secs(150))),
            seen,
            0,
            400_000,
        );
        assert_eq!(found.map(|(ms, _)| ms), expect, "{seen:?}");
    }

    #[test]
    fn the_leader_fences_first_and_a_node_that_may_lack_something_never() {
        check(LOST, Some(1_000));
        check(Seen { turn: 1, ..LOST }, Some(155_000));
        check(Seen { turn: 2, ..LOST }, Some(310_000));
        check(Seen { is_known: false, ..LOST }, None);
        check(Seen { votes_alone: true, ..LOST }, None);
        check(Seen { is_voter: false, ..LOST }, None);
        check(Seen { other_is_up: true, ..LOST }, None);
    }

    #[test]
    fn the_vote_is_there_from_the_confirmed_fence_until_the_other_node_is_heard_of() {
        let mut vote = FenceVote::default();
        let (_, attempt) = fences_at(&mut vote, LOST, 0, 2_000).unwrap();
        assert!(vote.is_missing() && !vote.replace(vec![1]) && vote.record().is_none());
        vote.finish(Moment::from_ms(5_000), attempt, Some(vec![1]));
        assert!(!vote.is_missing() && vote.replace(vec![2]));
        let alone = Seen { votes_alone: true, now: Moment::from_ms(5_200), ..LOST };
        assert_eq!(vote.step(&Seen { votes_alone: false, ..alone }), Step::Wait);
        assert_eq!(vote.step(&alone), Step::SwitchOn);
        vote.end();
        assert_eq!(vote.record(), None);
        assert_eq!(vote.step(&alone), Step::Wait);
    }

    #[test]
    fn a_fence_of_a_node_that_was_heard_of_meanwhile_does_not_count() {
        let mut vote = FenceVote::default();
        let (_, attempt) = fences_at(&mut vote, LOST, 0, 2_000).unwrap();
        vote.end();
        vote.finish(Moment::from_ms(5_000), attempt, Some(vec![1]));
        assert_eq!(vote.record(), None);
    }

    #[test]
    fn an_administrator_can_stand_in_for_a_device_that_hangs() {
        let mut vote = FenceVote::default();
        let (_, attempt) = fences_at(&mut vote, LOST, 0, 2_000).unwrap();
        for seen in [Seen { is_known: false, ..LOST }, Seen { other_is_up: true, ..LOST }] {
            assert!(!vote.confirm_off(&seen, vec![1]) && vote.record().is_none());
        }
        assert!(vote.confirm_off(&LOST, vec![1]) && vote.replace(vec![2]));
        vote.finish(Moment::from_ms(5_000), attempt, None);
        assert!(vote.confirm_off(&LOST, vec![1]) && !vote.is_missing());
        assert_eq!(vote.record(), Some(&[2][..]), "neither a late failure nor a repetition resets the voter");
    }

    #[test]
    fn the_survivor_is_interrupted_for_its_wait_and_the_time_of_the_device() {
        let timers = Timers::for_profile(model::desired::Profile::Default);
        let patience = Patience::for_devices(Duration::from_secs(150));
        let ms = |leads| patience.interruption(&timers, leads, Duration::from_secs(3)).as_millis();
        assert_eq!((ms(true), ms(false)), (4_600, 158_600));
    }

    #[test]
    fn a_failed_fence_is_tried_again_and_a_machine_that_stood_still_begins_anew() {
        let mut vote = FenceVote::default();
        let (_, attempt) = fences_at(&mut vote, LOST, 0, 2_000).unwrap();
        vote.finish(Moment::from_ms(2_000), attempt, None);
        assert_eq!(fences_at(&mut vote, LOST, 2_200, 20_000).unwrap().0, 12_000);
        let mut vote = FenceVote::default();
        assert_eq!(fences_at(&mut vote, LOST, 0, 900), None);
        assert_eq!(fences_at(&mut vote, LOST, 50_000, 60_000).unwrap().0, 51_200);
    }
}
