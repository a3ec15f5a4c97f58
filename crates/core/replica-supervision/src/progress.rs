//! Measures the lack of progress, so that a deadline does not end work that is only long.

use model::Moment;
use std::time::Duration;

/// A counter, and since when it has not changed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Progress(Option<(u64, Moment)>);

impl Progress {
    /// `None` counts as progress: the work is not waiting, or cannot be measured.
    pub fn record_counter(&mut self, now: Moment, counter: Option<u64>) {
        if self.counter() != counter {
            self.0 = counter.map(|counter| (counter, now));
        }
    }

    /// For how long the counter has not changed.
    pub fn stall_duration(&self, now: Moment) -> Duration {
        self.0.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    pub(crate) fn counter(&self) -> Option<u64> {
        self.0.map(|(counter, _)| counter)
    }
}
