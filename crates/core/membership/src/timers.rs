//! The timers of each profile.
//!
//! Independently configured timers can be inconsistent and cause spurious node failures. (Corosync accepts a token
//! timeout that is shorter than its link timers; 12 to 13 false losses in 30 s were measured.) Here no timer is
//! configurable, and [`Timers::check`] verifies the required inequalities, so an incorrect derivation fails with the
//! inequality that it violates.

use model::HumanDuration;
use model::desired::Profile;
use std::time::Duration;

/// The timers of a daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// The heartbeat interval, for both membership and consensus.
    pub heartbeat: Duration,
    /// The minimum election timeout: the time without a leader's heartbeat after which a voter starts an election.
    pub election_min: Duration,
    /// The maximum election timeout. The range above the minimum keeps voters from starting elections simultaneously.
    pub election_max: Duration,
    /// The failure detection timeout, after which a silent node or network is considered down.
    pub silence: Duration,
    /// The lease duration. Equal to `silence`, so that a node's lease expires at about the time at which the node is
    /// detected as down, and neither delays the takeover much.
    pub lease: Duration,
    /// The maximum time after sending for which a node's packets can still have an effect. Switches and network cards
    /// queue packets for a few milliseconds; this is several times as long.
    pub in_flight: Duration,
    /// The time for which the current incarnation of a node must be silent before another one may replace it. If the
    /// current incarnation keeps sending after the claim, the claim is rejected.
    pub contest: Duration,
    /// How long a write waits for a leader to be elected, provided that a majority is reachable.
    pub leader_wait: Duration,
}

/// The minimum of [`Timers::contest`]. A pause that expires no lease must not let a second daemon replace this one.
const CONTEST_MIN: Duration = Duration::from_millis(100);

/// The minimum of [`Timers::leader_wait`]. It covers a restart of the database engine and an election on slow disks.
const LEADER_WAIT_MIN: Duration = Duration::from_millis(1_200);

/// The time in which the other members learn that a change of profile is committed.
const SWITCH_DELAY_MIN: Duration = Duration::from_millis(50);

/// The number of sparse heartbeats that must fit into [`Timers::silence`].
const SPARSE_HEARTBEATS_MIN: u32 = 7;

/// How long members may use different profiles after a change. A witness learns the profile within five seconds.
pub const TRANSITION_PERIOD: Duration = Duration::from_secs(10);

/// Two timers are inconsistent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{left_name} ({}) must be at least {times} × {right_name} ({})",
    HumanDuration(*.left),
    HumanDuration(*.right)
)]
pub struct InconsistentTimersError {
    left_name: &'static str,
    left: Duration,
    times: u32,
    right_name: &'static str,
    right: Duration,
}

impl Timers {
    /// Returns the timers of a profile.
    ///
    /// `default` must tolerate a one-second stall of a whole machine without marking the node down (`silence` is 14
    /// heartbeats). Such a stall causes no election either (see `stall.rs` in `store`), and a change of leader would
    /// move no groups. `fast` marks a node down after 300 ms. `patient` tolerates a guest that is paused for 10 s.
    ///
    /// `dedicated` has the longest lease that allows a takeover in 150 ms, and the longest heartbeat interval with which
    /// that lease outlasts an election (docs/design/leases-and-gates.md).
    pub fn for_profile(profile: Profile) -> Self {
        let [heartbeat, election_min, election_max, lease] = match profile {
            Profile::Default => [100, 200, 300, 1_400],
            Profile::Fast => [20, 60, 120, 300],
            Profile::Patient => [500, 1_000, 1_500, 10_000],
            Profile::Dedicated => [8, 16, 20, 70],
        }
        .map(Duration::from_millis);
        Self {
            heartbeat,
            election_min,
            election_max,
            silence: lease,
            lease,
            in_flight: Duration::from_millis(50),
            contest: (heartbeat * 5).max(CONTEST_MIN),
            leader_wait: (election_max * 10).max(LEADER_WAIT_MIN),
        }
    }

    /// Returns the timers for heartbeats and failure detection while other members may still use `previous`.
    ///
    /// The members do not switch at the same moment. One that has switched must not appear down to one that has not, or
    /// the reverse, so heartbeats use the shorter interval, and the timeout allows for the longer one.
    #[must_use]
    pub fn during_transition_from(self, previous: &Self) -> Self {
        Self {
            heartbeat: self.heartbeat.min(previous.heartbeat),
            silence: self.silence.max(previous.silence.min(previous.heartbeat * 3)),
            ..self
        }
    }

    /// Returns the delay between a change of profile and the restart of the database engine with the timers `next`.
    ///
    /// The restart causes an election. Under a slower profile it can outlast the current lease, so every node must hold
    /// the longer one by then, which is certain once the current one has expired. Under a faster profile, the rest of
    /// the current lease must cover the election.
    pub fn switch_delay(&self, next: &Self) -> Duration {
        if next.lease > self.lease { self.lease + SWITCH_DELAY_MIN } else { SWITCH_DELAY_MIN }
    }

    /// Whether the followers of a quiescent cluster may omit every second heartbeat to each other. Enough must remain
    /// within [`Self::silence`] that lost datagrams do not mark a node down.
    pub fn allows_sparse_heartbeats(&self) -> bool {
        self.silence >= self.heartbeat * 2 * SPARSE_HEARTBEATS_MIN
    }

    /// Checks that the timers are consistent.
    pub fn check(&self) -> Result<(), InconsistentTimersError> {
        let rules = [
            // A single lost heartbeat must not trigger an election.
            ("election_min", self.election_min, 2, "heartbeat", self.heartbeat),
            // Raft needs a range of timeouts to avoid simultaneous elections.
            ("election_max", self.election_max, 1, "election_min", self.election_min),
            // A new leader must be established before a silent node is marked down.
            ("silence", self.silence, 2, "election_max", self.election_max),
            // A live incarnation must send at least two heartbeats during a contested claim.
            ("contest", self.contest, 3, "heartbeat", self.heartbeat),
            // A write must outlast one failed election.
            ("leader_wait", self.leader_wait, 3, "election_max", self.election_max),
        ];
        for (left_name, left, times, right_name, right) in rules {
            if left < right * times {
                return Err(InconsistentTimersError { left_name, left, times, right_name, right });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_restarts_for_a_slower_profile_only_after_the_shorter_lease_has_expired() {
        let (fast, patient) = (Timers::for_profile(Profile::Fast), Timers::for_profile(Profile::Patient));
        assert!(fast.switch_delay(&patient) > fast.lease);
        assert!(patient.switch_delay(&fast) < patient.heartbeat);
    }

    #[test]
    fn only_dedicated_needs_every_heartbeat() {
        for profile in Profile::ALL {
            let is_sparse = Timers::for_profile(profile).allows_sparse_heartbeats();
            assert_eq!(is_sparse, profile != Profile::Dedicated, "{profile}");
        }
    }

    #[test]
    fn every_profile_is_consistent() {
        for profile in Profile::ALL {
            assert_eq!(Timers::for_profile(profile).check(), Ok(()), "{profile}");
        }
    }

    #[test]
    fn profiles_match_documentation() {
        let ms = Duration::from_millis;
        let default = Timers::for_profile(Profile::Default);
        assert_eq!(
            (default.heartbeat, default.election_min, default.election_max),
            (ms(100), ms(200), ms(300))
        );
        assert!(default.silence > ms(1000), "a one-second stall must not mark a node down");
        let fast = Timers::for_profile(Profile::Fast);
        assert_eq!((fast.heartbeat, fast.election_min, fast.election_max), (ms(20), ms(60), ms(120)));
        assert_eq!((fast.silence, fast.lease, fast.in_flight), (ms(300), ms(300), ms(50)));
        assert_eq!((default.lease, default.in_flight), (ms(1400), ms(50)));
        let dedicated = Timers::for_profile(Profile::Dedicated);
        assert_eq!((dedicated.heartbeat, dedicated.lease, dedicated.in_flight), (ms(8), ms(70), ms(50)));
    }

    #[test]
    fn members_on_either_side_of_a_profile_change_tolerate_each_other() {
        let profiles = Profile::ALL.map(Timers::for_profile);
        for (old, new) in profiles.iter().flat_map(|old| profiles.iter().map(move |new| (*old, *new))) {
            let switched = new.during_transition_from(&old);
            for (sender, receiver) in [(old, switched), (switched, old), (switched, new), (new, switched)] {
                assert!(sender.heartbeat * 3 <= receiver.silence, "{sender:?} to {receiver:?}");
            }
        }
    }

    #[test]
    fn error_states_violated_inequality() {
        let mut timers = Timers::for_profile(Profile::Default);
        timers.silence = Duration::from_millis(500);
        let text = timers.check().unwrap_err().to_string();
        assert!(text.contains("silence (500 ms) must be at least 2 × election_max (300 ms)"), "{text}");
    }
}
