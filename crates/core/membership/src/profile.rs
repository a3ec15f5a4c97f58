//! Decides the steps of a change of profile.
//!
//! 1. Each member notices the change ([`changed_timers`]), and restarts its database engine after
//!    [`Timers::switch_delay`].
//! 2. For a while, its heartbeats and failure detection allow for both profiles ([`TimerTransition`]).
//! 3. Takeovers use the waits of the slower profile until the leader completes the change ([`ProfileSettlement`]).

use crate::timers::{TRANSITION_PERIOD, Timers};
use model::Moment;
use model::desired::{ClusterSpec, Profile};
use model::stored::{ClusterState, Command};
use std::sync::Arc;
use std::time::Duration;

/// The timers of the cluster's profile, if they differ from `current`. An empty database has no profile yet.
pub fn changed_timers(state: &ClusterState, current: &Timers) -> Option<Timers> {
    Some(Timers::for_profile(state.spec.profile))
        .filter(|timers| state.cluster.is_some() && timers != current)
}

/// The period in which other members may still use this member's previous timers. The default is no such period.
#[derive(Debug, Clone, Copy, Default)]
pub struct TimerTransition(Option<(Timers, Moment)>);

impl TimerTransition {
    pub fn new(now: Moment, previous: Timers) -> Self {
        Self(Some((previous, now.plus(TRANSITION_PERIOD))))
    }

    /// The timers for heartbeats and failure detection.
    pub fn heartbeat_timers(&self, now: Moment, current: Timers) -> Timers {
        match &self.0 {
            Some((previous, until)) if now < *until => current.during_transition_from(previous),
            _ => current,
        }
    }
}

/// Completes a change of profile once all leases of the former profile have expired.
#[derive(Debug, Clone, Default)]
pub struct ProfileSettlement {
    /// The former profile, the configuration, and the time at which this node first observed them as the leader. Each
    /// new configuration restarts the wait, because a slower profile may have applied between two calls.
    since: Option<(Profile, Arc<ClusterSpec>, Moment)>,
}

impl ProfileSettlement {
    /// The interval between calls of [`Self::next_command`].
    pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

    /// Returns the command that completes the change, from when it is due until it has been applied.
    pub fn next_command(&mut self, now: Moment, state: &ClusterState, is_leader: bool) -> Option<Command> {
        let previous = self.since.take();
        let longest = state.longest_profile.filter(|_| is_leader)?;
        let began = previous
            .filter(|(known, spec, _)| *known == longest && Arc::ptr_eq(spec, &state.spec))
            .map_or(now, |(.., began)| began);
        self.since = Some((longest, state.spec.clone(), began));
        // Twice the lease, for clock drift and requests in flight.
        let is_due = now.since(began) > Timers::for_profile(longest).lease * 2;
        is_due.then_some(Command::SettleProfile { profile: state.spec.profile })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_database_does_not_change_the_timers() {
        assert_eq!(changed_timers(&ClusterState::default(), &Timers::for_profile(Profile::Fast)), None);
    }

    #[test]
    fn heartbeats_keep_the_shorter_interval_until_the_transition_ends() {
        let [fast, patient] = [Profile::Fast, Profile::Patient].map(Timers::for_profile);
        let transition = TimerTransition::new(Moment::from_ms(0), fast);
        assert_eq!(transition.heartbeat_timers(Moment::from_ms(9_999), patient).heartbeat, fast.heartbeat);
        assert_eq!(transition.heartbeat_timers(Moment::from_ms(10_000), patient), patient);
    }

    #[test]
    fn change_is_completed_after_two_former_leases_of_uninterrupted_leadership() {
        let (mut settlement, initial) = (ProfileSettlement::default(), ClusterState::default());
        for (ms, longest_profile, is_leader, is_due) in [
            (0, Some(Profile::Default), true, false),
            (2_000, Some(Profile::Patient), true, false),
            (22_000, Some(Profile::Patient), true, false),
            (22_001, Some(Profile::Patient), true, true),
            (23_000, Some(Profile::Patient), true, true),
            (24_000, Some(Profile::Patient), false, false),
            (25_000, Some(Profile::Patient), true, false),
            (50_000, None, true, false),
            (51_000, Some(Profile::Patient), true, false),
        ] {
            let state = ClusterState { longest_profile, ..initial.clone() };
            let command = settlement.next_command(Moment::from_ms(ms), &state, is_leader);
            assert_eq!(command.is_some(), is_due, "at {ms} ms");
        }
    }

    #[test]
    fn change_to_the_slower_profile_and_back_between_two_polls_restarts_the_wait() {
        let configured =
            || ClusterState { longest_profile: Some(Profile::Patient), ..ClusterState::default() };
        let (mut settlement, first, third) = (ProfileSettlement::default(), configured(), configured());
        let polls = [(0, &first), (20_000, &first), (21_000, &third), (41_001, &third)];
        let due =
            polls.map(|(ms, state)| settlement.next_command(Moment::from_ms(ms), state, true).is_some());
        assert_eq!(due, [false, false, false, true]);
    }
}
