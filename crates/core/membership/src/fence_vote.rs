//! Uses fence devices as the tiebreaker of a two-node cluster: the node that has powered off its peer gets the vote.
//!
//! The vote has no persistent state. Each of these rules is necessary; the `sim` crate omits them one at a time and
//! detects the resulting violation.
//!
//! * The peer counts as off only after its fence device has powered it off and then reported it as off.
//! * A node fences only if its database contains the current incarnation of its daemon. After a restart, it may lack
//!   changes that the peer committed alone. After a power failure, both nodes therefore wait for each other.
//! * The vote ends on any contact with the peer, before any request from the peer is processed.
//!
//! Three more rules keep a network partition from powering off both nodes:
//!
//! * The leader fences first. The follower waits until the full timeouts of the leader's fence devices have passed.
//! * `off` is sent only to a device that has just responded to a status query, and the delays restart when a device
//!   responds again. Otherwise the agents of both nodes would be waiting when a failed switch returns.
//! * A running agent is cancelled as soon as its reason ends ([`FenceVote::recheck`]).

use crate::Moment;
use crate::timers::Timers;
use model::stored::VotePlace;
use std::time::Duration;

/// The tiebreaker location that selects the fence devices.
pub const FENCE_LOCATION: &str = "fence";

/// Whether the tiebreaker consists of the fence devices.
pub fn is_fence(place: &VotePlace) -> bool {
    place.at == FENCE_LOCATION
}

/// The delays before a node fences its peer.
#[derive(Debug, Clone, Copy)]
pub struct FenceDelays {
    /// The leader's delay after it has lost the peer.
    pub leader: Duration,
    /// The delay of a node that is not the leader. Longer than the fence devices can take.
    pub follower: Duration,
    /// The delay between a failed attempt and the next one, and between two status queries.
    pub retry: Duration,
    /// A longer gap between two polls means that this machine stalled, and the peer may only appear to be lost.
    pub stall: Duration,
}

/// Added to the follower's delay, because the two nodes do not detect a partition at the same time.
const FOLLOWER_MARGIN: Duration = Duration::from_secs(4);

/// After this many failed status queries in a row, the peer is assumed to have lost its fence devices too. One failure
/// is not enough, or an unreliable device would restart the follower's delay forever.
const OUTAGE_PROBES_MIN: u32 = 2;

impl Default for FenceDelays {
    fn default() -> Self {
        Self::for_devices(Duration::ZERO)
    }
}

impl FenceDelays {
    /// Returns the delays for a node that its peer can fence within `timeout`, trying all its devices in sequence.
    pub fn for_devices(timeout: Duration) -> Self {
        let (leader, stall) = (Duration::from_secs(1), Duration::from_secs(1));
        let follower = timeout.saturating_add(leader + FOLLOWER_MARGIN);
        Self { leader, follower, retry: Duration::from_secs(10), stall }
    }

    /// Returns how long the survivor's groups are stopped after the loss of the peer, excluding their start time.
    ///
    /// The survivor has no majority, and therefore no lease, until the fence device has powered off the peer, which
    /// takes `device_time`.
    pub fn interruption(&self, timers: &Timers, survivor_leads: bool, device_time: Duration) -> Duration {
        let wait = if survivor_leads { self.leader } else { self.follower };
        // The time for an election or a change of voters, followed by a new lease.
        let recovery = timers.election_max * 2;
        timers
            .silence
            .saturating_sub(timers.lease)
            .saturating_add(wait)
            .saturating_add(device_time + recovery)
    }
}

/// A node's current view of the cluster.
#[derive(Debug, Clone, Copy)]
pub struct FenceVoteView {
    /// The current time.
    pub now: Moment,
    /// Whether the peer is reachable.
    pub peer_is_up: bool,
    /// Whether this node is the only voter, and no change of voters is in progress.
    pub votes_alone: bool,
    /// Whether the fence devices are currently a voter.
    pub is_voter: bool,
    /// This node's position in the fencing order. 0: it is the leader. 1: it follows the peer, or there is no leader
    /// and it has the lower node ID. 2: otherwise.
    pub turn: u32,
    /// Whether this node's database contains the current incarnation of its daemon.
    pub is_incarnation_known: bool,
}

impl FenceVoteView {
    /// Whether this node may have the vote once the peer is known to be off.
    fn permits_vote(&self) -> bool {
        let is_peer_lost = !self.peer_is_up;
        let has_all_changes = self.is_incarnation_known;
        self.is_voter && is_peer_lost && has_all_changes
    }

    /// Whether this node needs the vote, and may obtain it.
    fn permits_fence(&self) -> bool {
        let needs_vote = !self.votes_alone;
        needs_vote && self.permits_vote()
    }
}

/// The next action of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FenceVoteAction {
    /// Do nothing.
    Wait,
    /// Query the status of the peer's devices, and report the result to [`FenceVote::finish_probe`].
    Probe(Attempt),
    /// Power off the peer, and report the result to [`FenceVote::finish_attempt`].
    PowerOff(Attempt),
    /// Release the peer's groups, call [`FenceVote::end`], and power the peer on again.
    PowerOn,
}

/// Identifies an attempt to power off the peer by the number of contacts with the peer before the attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt(u64);

/// The state of the fence vote on one node.
#[derive(Debug, Default)]
pub struct FenceVote {
    delays: FenceDelays,
    /// The voter's record. Present only while the peer is known to be off.
    record: Option<Vec<u8>>,
    /// The number of times that the vote has ended. An [`Attempt`] with a lower number has no effect.
    contacts: u64,
    /// The peer is powered off no earlier than this. `None` until the delay has started.
    due: Option<Moment>,
    /// This node's turn when it lost the peer. The roles may change later, and both nodes could then get the same turn.
    turn: Option<u32>,
    /// The time of the next status query. `None` means at once.
    probe_at: Option<Moment>,
    /// The number of consecutive status queries without a response. The peer is powered off only while it is zero.
    failed_probes: u32,
    last_poll: Option<Moment>,
    /// The vote is needed. Never set while `record` is present.
    is_missing: bool,
}

impl FenceVote {
    /// Creates a vote with the given delays.
    pub fn with_delays(delays: FenceDelays) -> Self {
        Self { delays, ..Self::default() }
    }

    /// Replaces the delays. A delay that has already started is not affected.
    pub fn set_delays(&mut self, delays: FenceDelays) {
        self.delays = delays;
    }

    /// Accepts an administrator's confirmation that the peer is off, in place of a fence device's. The other rules
    /// still apply. Returns whether this node now has the vote. The result of an attempt in progress is ignored.
    pub fn confirm_off(&mut self, view: &FenceVoteView, record: Vec<u8>) -> bool {
        if !view.permits_vote() {
            return false;
        }
        if self.record.is_none() {
            self.end();
            self.record = Some(record);
        }
        self.assert_invariants();
        true
    }

    /// Returns the voter's record. Without a record, the voter does not respond.
    pub fn record(&self) -> Option<&[u8]> {
        self.record.as_deref()
    }

    /// Replaces the record if there is one, and returns whether there was.
    pub fn replace_record(&mut self, record: Vec<u8>) -> bool {
        let exists = self.record.is_some();
        if exists {
            self.record = Some(record);
        }
        exists
    }

    /// Returns whether the vote is needed and this node has not obtained it yet.
    pub fn is_missing(&self) -> bool {
        self.is_missing
    }

    /// Ends the vote, because the peer has made contact or is about to be powered on.
    pub fn end(&mut self) {
        self.contacts += 1;
        (self.record, self.due, self.is_missing) = (None, None, false);
        (self.turn, self.probe_at, self.failed_probes) = (None, None, 0);
    }

    /// Advances the state machine, and returns the next action.
    pub fn step(&mut self, view: &FenceVoteView) -> FenceVoteAction {
        let action = self.choose_action(view);
        self.assert_safe_action(view, action);
        self.assert_invariants();
        action
    }

    fn choose_action(&mut self, view: &FenceVoteView) -> FenceVoteAction {
        let last = self.last_poll.replace(view.now).unwrap_or(view.now);
        if view.peer_is_up {
            self.end();
            return FenceVoteAction::Wait;
        }
        if self.record.is_some() {
            let is_done = view.votes_alone && view.turn == 0;
            return if is_done { FenceVoteAction::PowerOn } else { FenceVoteAction::Wait };
        }
        self.is_missing = !view.votes_alone;
        let has_stalled = view.now.since(last) > self.delays.stall;
        if !view.permits_fence() || has_stalled {
            (self.due, self.probe_at) = (None, None);
            return FenceVoteAction::Wait;
        }
        let wait = match *self.turn.get_or_insert(view.turn) {
            0 => self.delays.leader,
            turn => self.delays.follower.saturating_mul(turn),
        };
        let due = *self.due.get_or_insert(view.now.plus(wait));
        if self.probe_at.is_none_or(|at| at <= view.now) {
            return FenceVoteAction::Probe(Attempt(self.contacts));
        }
        let has_waited = due <= view.now;
        let device_responds = self.failed_probes == 0;
        if has_waited && device_responds {
            FenceVoteAction::PowerOff(Attempt(self.contacts))
        } else {
            FenceVoteAction::Wait
        }
    }

    /// Returns whether the reason for a running probe or power-off still holds. If not, the caller must kill the agent,
    /// and the attempt can no longer succeed.
    pub fn recheck(&mut self, attempt: Attempt, view: &FenceVoteView) -> bool {
        if attempt == Attempt(self.contacts) && !view.permits_fence() {
            self.end();
        }
        attempt == Attempt(self.contacts)
    }

    /// Records whether one of the peer's devices has responded to a status query.
    pub fn finish_probe(&mut self, now: Moment, attempt: Attempt, has_responded: bool) {
        let started = self.last_poll.replace(now).unwrap_or(now);
        if attempt != Attempt(self.contacts) {
            return;
        }
        self.probe_at = Some(now.plus(self.delays.retry));
        if !has_responded {
            self.failed_probes = self.failed_probes.saturating_add(1);
            return;
        }
        match std::mem::take(&mut self.failed_probes) {
            OUTAGE_PROBES_MIN.. => self.due = None,
            0 if now.since(started) < self.delays.retry / 2 => {}
            // The network may just have returned, and the peer's heartbeats with it.
            _ => self.due = self.due.max(Some(now.plus(self.delays.leader))),
        }
    }

    /// Records the result of an attempt. `record` is the voter's initial record if the peer is confirmed off, or `None`
    /// on failure. The result is ignored if the peer has made contact since the attempt started.
    pub fn finish_attempt(&mut self, now: Moment, attempt: Attempt, record: Option<Vec<u8>>) {
        self.last_poll = Some(now);
        if attempt != Attempt(self.contacts) {
            return;
        }
        self.is_missing = record.is_none();
        self.due = record.is_none().then(|| now.plus(self.delays.retry));
        self.record = record;
        self.assert_invariants();
    }

    fn assert_invariants(&self) {
        debug_assert!(self.record.is_none() || !self.is_missing, "a vote that is held is not missing");
    }

    fn assert_safe_action(&self, view: &FenceVoteView, action: FenceVoteAction) {
        debug_assert!(!view.peer_is_up || self.record.is_none(), "contact with the peer ends the vote");
        match action {
            // Also in a release: a power-off cannot be undone, and a panic only prevents it.
            FenceVoteAction::PowerOff(_) => {
                assert!(!view.peer_is_up, "a reachable peer is never fenced");
                assert!(view.is_incarnation_known, "a node that may lack changes never fences");
                assert!(self.due.is_some_and(|due| due <= view.now), "a node fences only after its delay");
                assert!(self.failed_probes == 0, "`off` is sent only to a device that responds");
            }
            FenceVoteAction::PowerOn => {
                debug_assert!(view.votes_alone, "the peer stays off while it is a voter");
            }
            FenceVoteAction::Wait | FenceVoteAction::Probe(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::assert_panics;

    const LOST: FenceVoteView = FenceVoteView {
        now: Moment(Duration::ZERO),
        peer_is_up: false,
        votes_alone: false,
        is_voter: true,
        turn: 0,
        is_incarnation_known: true,
    };

    /// Polls every 200 ms from `from` to `until`, in milliseconds. Returns the time of the first fence attempt.
    fn first_attempt(
        vote: &mut FenceVote,
        view: FenceVoteView,
        from: u64,
        until: u64,
    ) -> Option<(u64, Attempt)> {
        (from..until).step_by(200).find_map(|ms| {
            let view = FenceVoteView { now: Moment::from_ms(ms), ..view };
            let mut action = vote.step(&view);
            if let FenceVoteAction::Probe(attempt) = action {
                vote.finish_probe(view.now, attempt, true);
                action = vote.step(&view);
            }
            match action {
                FenceVoteAction::PowerOff(attempt) => Some((ms, attempt)),
                _ => None,
            }
        })
    }

    fn assert_fence_time(view: FenceVoteView, expected: Option<u64>) {
        let found = first_attempt(
            &mut FenceVote::with_delays(FenceDelays::for_devices(Duration::from_secs(150))),
            view,
            0,
            400_000,
        );
        assert_eq!(found.map(|(ms, _)| ms), expected, "{view:?}");
    }

    #[test]
    fn leader_fences_first_and_possibly_stale_node_never_fences() {
        assert_fence_time(LOST, Some(1_000));
        assert_fence_time(FenceVoteView { turn: 1, ..LOST }, Some(155_000));
        assert_fence_time(FenceVoteView { turn: 2, ..LOST }, Some(310_000));
        assert_fence_time(FenceVoteView { is_incarnation_known: false, ..LOST }, None);
        assert_fence_time(FenceVoteView { votes_alone: true, ..LOST }, None);
        assert_fence_time(FenceVoteView { is_voter: false, ..LOST }, None);
        assert_fence_time(FenceVoteView { peer_is_up: true, ..LOST }, None);
    }

    #[test]
    fn vote_lasts_from_confirmed_fence_until_peer_contact() {
        let mut vote = FenceVote::default();
        let (_, attempt) = first_attempt(&mut vote, LOST, 0, 2_000).unwrap();
        assert!(vote.is_missing() && !vote.replace_record(vec![1]) && vote.record().is_none());
        vote.finish_attempt(Moment::from_ms(5_000), attempt, Some(vec![1]));
        assert!(!vote.is_missing() && vote.replace_record(vec![2]));
        let alone = FenceVoteView { votes_alone: true, now: Moment::from_ms(5_200), ..LOST };
        assert_eq!(vote.step(&FenceVoteView { votes_alone: false, ..alone }), FenceVoteAction::Wait);
        assert_eq!(vote.step(&alone), FenceVoteAction::PowerOn);
        vote.end();
        assert_eq!(vote.record(), None);
        assert_eq!(vote.step(&alone), FenceVoteAction::Wait);
    }

    #[test]
    fn fence_is_ignored_after_peer_contact() {
        let mut vote = FenceVote::default();
        let (_, attempt) = first_attempt(&mut vote, LOST, 0, 2_000).unwrap();
        vote.end();
        vote.finish_attempt(Moment::from_ms(5_000), attempt, Some(vec![1]));
        assert_eq!(vote.record(), None);
    }

    #[test]
    fn attempt_is_cancelled_when_its_reason_ends_and_never_gives_the_vote() {
        for view in [
            FenceVoteView { peer_is_up: true, ..LOST },
            FenceVoteView { votes_alone: true, ..LOST },
            FenceVoteView { is_voter: false, ..LOST },
        ] {
            let mut vote = FenceVote::default();
            let (_, attempt) = first_attempt(&mut vote, LOST, 0, 2_000).unwrap();
            assert!(vote.recheck(attempt, &LOST));
            assert!(!vote.recheck(attempt, &view) && !vote.recheck(attempt, &LOST), "{view:?}");
            vote.finish_attempt(Moment::from_ms(5_000), attempt, Some(vec![1]));
            assert_eq!(vote.record(), None);
        }
    }

    #[test]
    fn no_off_is_sent_to_a_silent_device_and_the_delay_restarts_when_it_responds() {
        for (turn, expected_ms) in [(0, 181_000), (1, 335_000)] {
            let mut vote = FenceVote::with_delays(FenceDelays::for_devices(Duration::from_secs(150)));
            for now in (0..180_000).step_by(200).map(Moment::from_ms) {
                match vote.step(&FenceVoteView { now, turn, ..LOST }) {
                    FenceVoteAction::Probe(attempt) => vote.finish_probe(now, attempt, false),
                    action => assert_eq!(action, FenceVoteAction::Wait),
                }
            }
            let roles_changed = FenceVoteView { turn: 2, ..LOST };
            assert_eq!(first_attempt(&mut vote, roles_changed, 180_000, 400_000).unwrap().0, expected_ms);
        }
    }

    #[test]
    fn administrator_confirmation_replaces_hung_device() {
        let mut vote = FenceVote::default();
        let (_, attempt) = first_attempt(&mut vote, LOST, 0, 2_000).unwrap();
        for view in [
            FenceVoteView { is_incarnation_known: false, ..LOST },
            FenceVoteView { peer_is_up: true, ..LOST },
        ] {
            assert!(!vote.confirm_off(&view, vec![1]) && vote.record().is_none());
        }
        assert!(vote.confirm_off(&LOST, vec![1]) && vote.replace_record(vec![2]));
        vote.finish_attempt(Moment::from_ms(5_000), attempt, None);
        assert!(vote.confirm_off(&LOST, vec![1]) && !vote.is_missing());
        assert_eq!(vote.record(), Some(&[2][..]), "neither a late failure nor a repetition resets the voter");
    }

    #[test]
    fn interruption_includes_delay_and_device_time() {
        let timers = Timers::for_profile(model::desired::Profile::Default);
        let delays = FenceDelays::for_devices(Duration::from_secs(150));
        let ms = |leads| delays.interruption(&timers, leads, Duration::from_secs(3)).as_millis();
        assert_eq!((ms(true), ms(false)), (4_600, 158_600));
    }

    #[test]
    fn failed_fence_is_retried_and_stall_restarts_delay() {
        let mut vote = FenceVote::default();
        let (_, attempt) = first_attempt(&mut vote, LOST, 0, 2_000).unwrap();
        vote.finish_attempt(Moment::from_ms(2_000), attempt, None);
        assert_eq!(first_attempt(&mut vote, LOST, 2_200, 20_000).unwrap().0, 12_000);
        let mut vote = FenceVote::default();
        assert_eq!(first_attempt(&mut vote, LOST, 0, 900), None);
        assert_eq!(first_attempt(&mut vote, LOST, 50_000, 60_000).unwrap().0, 51_200);
    }

    #[test]
    fn each_unsafe_power_off_panics() {
        let ready = || FenceVote { due: Some(LOST.now), ..FenceVote::default() };
        let power_off =
            |vote: FenceVote, view| vote.assert_safe_action(&view, FenceVoteAction::PowerOff(Attempt(0)));
        power_off(ready(), LOST);
        assert_panics("reachable peer", || power_off(ready(), FenceVoteView { peer_is_up: true, ..LOST }));
        assert_panics("lack changes", || {
            power_off(ready(), FenceVoteView { is_incarnation_known: false, ..LOST });
        });
        assert_panics("its delay", || {
            power_off(FenceVote { due: Some(Moment::from_ms(1)), ..ready() }, LOST);
        });
        assert_panics("that responds", || power_off(FenceVote { failed_probes: 1, ..ready() }, LOST));
    }

    #[test]
    fn invalid_state_of_a_held_vote_is_detected() {
        let held = || FenceVote { record: Some(vec![1]), ..FenceVote::default() };
        let contact = FenceVoteView { peer_is_up: true, ..LOST };
        assert_panics("ends the vote", || held().assert_safe_action(&contact, FenceVoteAction::Wait));
        assert_panics("stays off", || held().assert_safe_action(&LOST, FenceVoteAction::PowerOn));
        assert_panics("not missing", || FenceVote { is_missing: true, ..held() }.step(&LOST));
    }
}
