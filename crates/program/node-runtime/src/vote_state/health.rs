//! Evaluates the reliability of the tiebreaker from this node's recent checks. Pure: no clock and no I/O.
//!
//! A failed read or write counts at once. Slowness counts when most of the recent probes were slow, so that a single
//! slow `fsync` raises no alarm. Each problem clears as soon as the checks no longer show it.

use membership::timers::Timers;
use std::collections::VecDeque;
use std::time::Duration;
use vote_storage::{Latency, Probe, Server};

/// The number of probes that are kept, and how many of them must be slow for the tiebreaker to count as slow.
const PROBE_HISTORY_MAX: usize = 5;
const SLOW_PROBES_MIN: usize = 3;

/// The check interval while the latest probe contradicts the verdict on latency.
const UNSETTLED_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The check interval while reads or writes fail.
const FAILING_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Describes the limit that a latency exceeds; `None` if the tiebreaker is fast enough for these timers.
///
/// The leader cancels a heartbeat after nine tenths of its interval, and has lost its quorum after an election timeout.
pub(crate) fn exceeded_limit(latency: Latency, timers: &Timers) -> Option<String> {
    let limits = [
        ("a read and a write take", latency.warm, timers.heartbeat * 9 / 10),
        ("a request on a new connection takes", latency.cold, timers.election_max),
    ];
    let (access, took, limit) = limits.into_iter().find(|(_, took, limit)| took > limit)?;
    Some(format!(
        "{access} {} ms, and the limit is {} ms",
        took.as_micros().div_ceil(1000),
        limit.as_millis()
    ))
}

/// A record that this node has disabled, because another node uses a copy of it, or a clone has written to it.
#[derive(Debug)]
pub(crate) struct DisabledRecord {
    /// The record's name. `quorum set` creates a record with a new one.
    pub(crate) name: String,
    pub(crate) problem: String,
}

/// The results of this node's checks of one tiebreaker.
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// The error of the latest read of the record.
    pub(crate) read_error: Option<String>,
    /// The error of the latest attempt to raise the record's number. Permissions can differ between the record and the
    /// scratch object that probes write.
    pub(crate) renumber_error: Option<String>,
    pub(crate) disabled: Option<DisabledRecord>,
    /// The tiebreaker is on one of several partitions of a disk.
    pub(crate) shares_disk: bool,
    /// The server that the latest successful probe has reached.
    pub(crate) server: Option<Server>,
    probe_error: Option<String>,
    /// For each recent probe, oldest first: the limit that it exceeded.
    slow_probes: VecDeque<Option<String>>,
}

impl Health {
    pub(crate) fn record_failed_probe(&mut self, message: String) {
        self.probe_error = Some(message);
    }

    pub(crate) fn record_probe(&mut self, probe: Probe, timers: &Timers) {
        self.probe_error = None;
        self.shares_disk = probe.shares_disk;
        if self.slow_probes.len() == PROBE_HISTORY_MAX {
            self.slow_probes.pop_front();
        }
        self.slow_probes.push_back(exceeded_limit(probe.latency, timers));
    }

    /// The reason why this node cannot rely on the tiebreaker.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem_after_read(self.read_error.clone())
    }

    /// The same, given the result of a later read.
    pub(crate) fn problem_after_read(&self, read_error: Option<String>) -> Option<String> {
        let disabled = self.disabled.as_ref().map(|disabled| disabled.problem.clone());
        disabled.or(read_error).or_else(|| self.write_problem())
    }

    /// The reason why this node cannot rely on the tiebreaker even if it can read the record.
    fn write_problem(&self) -> Option<String> {
        if let Some(error) = self.probe_error.as_ref().or(self.renumber_error.as_ref()) {
            return Some(format!("the vote record is readable, but a write failed: {error}"));
        }
        let exceeded = self.slowness()?;
        Some(format!(
            "it is too slow for the cluster's profile ({exceeded}); use a closer location or a slower profile"
        ))
    }

    fn slowness(&self) -> Option<&String> {
        let slow = || self.slow_probes.iter().flatten();
        slow().next_back().filter(|_| slow().count() >= SLOW_PROBES_MIN)
    }

    /// The delay until the next check, if that should not wait for this node's regular turn.
    pub(crate) fn early_check_interval(&self) -> Option<Duration> {
        let errors = [&self.read_error, &self.probe_error, &self.renumber_error];
        if errors.iter().any(|error| error.is_some()) || self.disabled.is_some() {
            return Some(FAILING_CHECK_INTERVAL);
        }
        (self.slow_probes.back()?.is_some() != self.slowness().is_some()).then_some(UNSETTLED_CHECK_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::Profile;

    fn latency(warm_ms: u64, cold_ms: u64) -> Latency {
        Latency { warm: Duration::from_millis(warm_ms), cold: Duration::from_millis(cold_ms) }
    }

    fn record(health: &mut Health, probe: Result<Latency, &str>) {
        let timers = Timers::for_profile(Profile::Default);
        match probe {
            Ok(latency) => health.record_probe(Probe { latency, shares_disk: false }, &timers),
            Err(message) => health.record_failed_probe(message.to_owned()),
        }
    }

    #[test]
    fn latency_limits_match_documentation() {
        for (profile, warm, cold) in
            [(Profile::Fast, 18, 120), (Profile::Default, 90, 300), (Profile::Patient, 450, 1500)]
        {
            let exceeded = |warm, cold| exceeded_limit(latency(warm, cold), &Timers::for_profile(profile));
            assert_eq!(exceeded(warm, cold), None);
            assert!(exceeded(warm + 1, cold).unwrap().contains("a read and a write"));
            assert!(exceeded(warm, cold + 1).unwrap().contains("new connection"));
        }
    }

    #[test]
    fn failed_write_is_problem_until_write_succeeds() {
        let mut health = Health::default();
        record(&mut health, Err("it is full"));
        assert!(health.problem().unwrap().contains("a write failed: it is full"));
        assert_eq!(health.early_check_interval(), Some(FAILING_CHECK_INTERVAL));
        record(&mut health, Ok(latency(5, 5)));
        assert_eq!((health.problem(), health.early_check_interval()), (None, None));
        health.renumber_error = Some("access denied".to_owned());
        record(&mut health, Ok(latency(5, 5)));
        assert!(
            health.problem().unwrap().contains("access denied"),
            "a probe does not write the record itself"
        );
    }

    #[test]
    fn one_slow_probe_triggers_recheck_and_three_raise_problem_that_clears() {
        let (fast, slow_when_cold) = (latency(5, 5), latency(5, 400));
        let mut health = Health::default();
        // The probe; whether there is a problem after it; whether the next check comes early.
        for (step, (probe, has_problem, is_unsettled)) in [
            (fast, false, false),
            (slow_when_cold, false, true),
            (fast, false, false),
            (slow_when_cold, false, true),
            (slow_when_cold, true, false),
            (slow_when_cold, true, false),
            (fast, true, true),
            (fast, true, true),
            (fast, false, false),
        ]
        .into_iter()
        .enumerate()
        {
            record(&mut health, Ok(probe));
            let found = (health.problem().is_some(), health.early_check_interval().is_some());
            assert_eq!(found, (has_problem, is_unsettled), "step {step}");
        }
    }
}
