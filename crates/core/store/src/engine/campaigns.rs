//! Refuses pre-votes that would delay an election, or elect a leader that the other nodes cannot use.
//!
//! * **Split votes.** Two voters whose timers expire within one round trip would grant each other's pre-vote, and both
//!   become candidates. The second election would come too late for a short lease. Of two simultaneous pre-votes, only
//!   the one with the longer log, or else from the lower node ID, is therefore granted.
//! * **Slow disks.** A new leader sends its first heartbeat several fsyncs after it was elected. If they take longer
//!   than an election timeout, every leader would be deposed before that. A slow vote therefore defers pre-votes.
//! * **Unreachable candidates.** A voter that the leader cannot reach campaigns continuously, so it would win the race
//!   when the leader is lost. If a firewall blocks its inbound connections, no other node could then renew its lease. Its
//!   pre-votes are therefore refused until the other voters have had their turn.
//!
//! Only pre-votes are refused, and only for a limited time, so safety is not affected.

use super::settings::EngineSettings;
use super::types::{LogId, Types};
use model::NodeId;
use nonpoison::Mutex;
use openraft::Instant;
use openraft::alias::InstantOf;
use openraft::async_runtime::AsyncRuntime;
use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

/// The reason for which a node refuses to request or grant a pre-vote.
pub(crate) const CAMPAIGN_IN_PROGRESS_REASON: &str = "another campaign is in progress";

/// The reason for which a node refuses the pre-vote of a candidate that the previous leader could not reach.
pub(crate) const UNREACHABLE_CANDIDATE_REASON: &str = "the leader could not reach the candidate";

/// Pre-votes that are less than this far apart are simultaneous: a TLS handshake and a round trip on a local network.
const COLLISION_WINDOW: Duration = Duration::from_millis(5);

/// The deferral after a slow vote, as a multiple of its duration. The leader and the voter each write the vote again,
/// and then the first entry of the term.
const DEFERRAL_FACTOR: u32 = 4;

/// The maximum deferral, so that one stall of a disk does not delay the next election for long.
const DEFERRAL_MAX: Duration = Duration::from_secs(1);

/// A candidate counts as unreachable after this many consecutive pre-votes during which the leader kept its quorum. One
/// such pre-vote is normal: it is that of the loser of an election.
const UNREACHABLE_PRE_VOTES_MIN: u32 = 2;

/// How long an unreachable candidate waits after the leader's last quorum, in maximum election timeouts. Other voters
/// campaign within two, and the known time of the quorum may be two heartbeats old. Pre-votes that are further apart
/// than this are not consecutive.
const UNREACHABLE_DEFERRAL_TIMEOUTS: u32 = 4;

/// This node's record of recent campaigns, with its clock.
pub(crate) struct CampaignTracker<R: AsyncRuntime> {
    base: InstantOf<Types<R>>,
    history: Mutex<CampaignHistory<Option<LogId>>>,
    unreachable_deferral: Duration,
    candidates: Mutex<BTreeMap<NodeId, Candidate>>,
}

impl<R: AsyncRuntime> CampaignTracker<R> {
    pub(crate) fn new(settings: &EngineSettings) -> Self {
        let history = Mutex::new(CampaignHistory::new(settings.election_min));
        Self {
            base: <InstantOf<Types<R>> as Instant>::now(),
            history,
            unreachable_deferral: settings.election_max * UNREACHABLE_DEFERRAL_TIMEOUTS,
            candidates: Mutex::default(),
        }
    }

    /// Returns the time since the engine started.
    pub(crate) fn now(&self) -> Duration {
        self.base.elapsed()
    }

    /// Returns whether this node may request a pre-vote, and records the request if so.
    pub(crate) fn admit_own_pre_vote(&self, last_entry: Option<LogId>) -> bool {
        self.lock().admit_own(self.now(), last_entry)
    }

    /// Returns whether this node may grant a pre-vote, and records the grant if so.
    pub(crate) fn admit_peer_pre_vote(&self, last_entry: Option<LogId>, has_lower_id: bool) -> bool {
        self.lock().admit_peer(self.now(), last_entry, has_lower_id)
    }

    /// Records a pre-vote request, and returns whether its sender must wait because the leader could not reach it.
    /// `quorum_age` is the time since the last quorum of this node's leader.
    pub(crate) fn defers_candidate(&self, candidate: NodeId, quorum_age: Option<Duration>) -> bool {
        let now = self.now();
        let quorum_at = quorum_age.and_then(|age| now.checked_sub(age));
        let mut candidates = self.candidates.lock();
        candidates.entry(candidate).or_default().record_request(now, quorum_at, self.unreachable_deferral)
    }

    /// Records that a vote that was requested at `began` has now been granted, by or to this node.
    pub(crate) fn record_granted_vote(&self, began: Duration) {
        self.lock().record_granted_vote(began, self.now());
    }

    fn lock(&self) -> MutexGuard<'_, CampaignHistory<Option<LogId>>> {
        self.history.lock()
    }
}

/// The recent pre-votes and votes. `L` orders logs by their last entry.
#[derive(Debug)]
struct CampaignHistory<L> {
    election_min: Duration,
    /// The time of this node's last pre-vote request, and its log at that time.
    requested: Option<(Duration, L)>,
    /// The time at which this node last granted a pre-vote.
    granted_at: Option<Duration>,
    deferred_until: Duration,
}

impl<L: PartialOrd + Copy> CampaignHistory<L> {
    fn new(election_min: Duration) -> Self {
        Self { election_min, requested: None, granted_at: None, deferred_until: Duration::ZERO }
    }

    fn admit_own(&mut self, now: Duration, log: L) -> bool {
        let collides = self.granted_at.is_some_and(|at| now < at + COLLISION_WINDOW);
        let is_admitted = !collides && now >= self.deferred_until;
        if is_admitted {
            self.requested = Some((now, log));
        }
        is_admitted
    }

    fn admit_peer(&mut self, now: Duration, log: L, has_lower_id: bool) -> bool {
        let loses = |own: L| log < own || log == own && !has_lower_id;
        let collides = self.requested.is_some_and(|(at, own)| now < at + COLLISION_WINDOW && loses(own));
        let is_admitted = !collides && now >= self.deferred_until;
        if is_admitted {
            self.granted_at = Some(now);
        }
        is_admitted
    }

    fn record_granted_vote(&mut self, began: Duration, now: Duration) {
        let took = now.saturating_sub(began);
        if took * 2 > self.election_min {
            self.deferred_until = self.deferred_until.max(now + (took * DEFERRAL_FACTOR).min(DEFERRAL_MAX));
        }
    }
}

/// The pre-vote requests of one peer.
#[derive(Debug, Default)]
struct Candidate {
    requested_at: Option<Duration>,
    /// The number of consecutive requests after which the leader still had a quorum.
    needless_requests: u32,
    deferred_until: Duration,
}

impl Candidate {
    /// Returns whether the request must be refused. The refusals end at most `deferral` after the leader's last quorum.
    fn record_request(&mut self, now: Duration, quorum_at: Option<Duration>, deferral: Duration) -> bool {
        match self.requested_at.replace(now).zip(quorum_at) {
            Some((previous, _)) if now > previous + deferral => self.needless_requests = 0,
            Some((previous, quorum_at)) if quorum_at > previous => {
                self.needless_requests = self.needless_requests.saturating_add(1);
                if self.needless_requests >= UNREACHABLE_PRE_VOTES_MIN {
                    self.deferred_until = quorum_at + deferral;
                }
            }
            _ => self.needless_requests = 0,
        }
        now < self.deferred_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn exactly_one_of_two_crossing_pre_votes_is_granted() {
        for (low_log, high_log, low_wins) in [(5, 5, true), (6, 5, true), (5, 6, false)] {
            let (mut low, mut high) = (CampaignHistory::new(ms(16)), CampaignHistory::new(ms(16)));
            assert!(low.admit_own(ms(100), low_log) && high.admit_own(ms(100), high_log));
            assert_eq!(high.admit_peer(ms(101), low_log, true), low_wins);
            assert_eq!(low.admit_peer(ms(101), high_log, false), !low_wins);
        }
    }

    #[test]
    fn collision_window_ends_before_the_next_election_timeout() {
        let mut voter = CampaignHistory::new(ms(16));
        assert!(voter.admit_peer(ms(100), 5, false));
        assert!(!voter.admit_own(ms(101), 5), "the other node is about to become a candidate");
        assert!(voter.admit_own(ms(116), 5));
        assert!(voter.admit_peer(ms(121), 5, false));
    }

    /// Returns which requests are refused, if the leader has a quorum during `leads`. All times are in milliseconds.
    fn refusals<const N: usize>(requests: [u64; N], leads: std::ops::Range<u64>) -> [bool; N] {
        let mut candidate = Candidate::default();
        requests.map(|at| {
            let quorum_at = (at >= leads.start).then(|| ms(at.min(leads.end)));
            candidate.record_request(ms(at), quorum_at, ms(1_200))
        })
    }

    #[test]
    fn unreachable_candidate_waits_for_a_limited_time_after_the_last_quorum() {
        let refused = refusals([100, 400, 700, 1_000, 1_300, 1_900, 2_200], 0..800);
        assert_eq!(refused, [false, false, true, true, true, true, false]);
    }

    #[test]
    fn loser_of_an_election_does_not_wait_in_the_next_one() {
        assert_eq!(refusals([100, 400, 1_100, 1_400], 450..600), [false; 4]);
        assert_eq!(refusals([100, 5_000, 9_000, 9_300], 0..8_500), [false; 4]);
    }

    #[test]
    fn only_a_slow_vote_defers_pre_votes() {
        let mut voter = CampaignHistory::new(ms(16));
        voter.record_granted_vote(ms(100), ms(103));
        assert!(voter.admit_own(ms(104), 5));
        voter.record_granted_vote(ms(200), ms(230));
        assert!(!voter.admit_own(ms(349), 5) && !voter.admit_peer(ms(349), 9, true));
        assert!(voter.admit_own(ms(350), 5));
        voter.record_granted_vote(ms(1_000), ms(60_000));
        assert!(voter.admit_own(ms(61_000), 5), "the deferral is limited");
    }
}
