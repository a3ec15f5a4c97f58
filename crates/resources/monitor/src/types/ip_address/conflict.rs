//! Decides when to report another host that uses a virtual IP.
//!
//! One response is not enough, because a member that was given the address manually releases it within moments. A host
//! that keeps the address is reported once an hour, not at every announcement.

use std::time::{Duration, Instant};

/// Number of consecutive responses that confirm a conflict.
const CONFIRMATION_COUNT: u32 = 2;

/// Minimum interval between two reports for the same address.
const REPORT_INTERVAL: Duration = Duration::from_secs(3_600);

/// Tracks the responses of another host that uses the address.
#[derive(Debug, Default)]
pub(super) struct ConflictTracker {
    responses: u32,
    reported: Option<Instant>,
}

impl ConflictTracker {
    /// Whether a host has responded but the conflict is not confirmed yet.
    pub(super) fn is_suspected(&self) -> bool {
        (1..CONFIRMATION_COUNT).contains(&self.responses)
    }

    /// Records the result of a probe. Returns whether the conflict must be reported now.
    pub(super) fn record_probe(&mut self, responded: bool) -> bool {
        self.responses = if responded { self.responses.saturating_add(1) } else { 0 };
        let is_due = self.reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL);
        let reports = self.responses >= CONFIRMATION_COUNT && is_due;
        if reports {
            self.reported = Some(Instant::now());
        }
        reports
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_consecutive_responses_are_reported_once() {
        let mut conflict = ConflictTracker::default();
        let observed = [true, false, true, true, true, false, true, true];
        let reported: Vec<bool> = observed.into_iter().map(|there| conflict.record_probe(there)).collect();
        assert_eq!(reported, [false, false, false, true, false, false, false, false]);
        assert!(!conflict.is_suspected(), "the conflict is confirmed");
    }
}
