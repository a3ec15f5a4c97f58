//! Decides when to report another host that uses a virtual IP.
//!
//! One response is not enough, because a member that was given the address manually releases it within moments. A host
//! that keeps the address is reported once an hour, not at every announcement.

use std::time::{Duration, Instant};

/// Number of consecutive responses that confirm a conflict.
const CERTAIN: u32 = 2;

/// Minimum interval between two reports for the same address.
const PERIOD: Duration = Duration::from_secs(3_600);

/// Tracks the responses of another host that uses the address.
#[derive(Debug, Default)]
pub(super) struct Rival {
    answers: u32,
    reported: Option<Instant>,
}

impl Rival {
    /// Whether a host has responded but the conflict is not confirmed yet.
    pub(super) fn is_suspected(&self) -> bool {
        (1..CERTAIN).contains(&self.answers)
    }

    /// Records the result of a probe. Returns whether the conflict must be reported now.
    pub(super) fn is_to_be_reported(&mut self, responded: bool) -> bool {
        self.answers = if responded { self.answers.saturating_add(1) } else { 0 };
        let is_due = self.reported.is_none_or(|at| at.elapsed() >= PERIOD);
        let reports = self.answers >= CERTAIN && is_due;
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
    fn a_host_that_answers_twice_in_a_row_is_reported_once() {
        let mut conflict = Rival::default();
        let seen = [true, false, true, true, true, false, true, true];
        let reported: Vec<bool> = seen.into_iter().map(|there| conflict.is_to_be_reported(there)).collect();
        assert_eq!(reported, [false, false, false, true, false, false, false, false]);
        assert!(!conflict.is_suspected(), "the conflict is confirmed");
    }
}
