//! A simulated node clock.

use model::Moment;
use std::time::Duration;

/// A clock that runs at a constant rate, and can be paused, advanced or reset.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// A reference point: the real time in microseconds, and the clock's reading at that time in nanoseconds.
    reference: (u64, u64),
    /// The number of nanoseconds that the clock advances per real microsecond.
    rate: u64,
}

impl Clock {
    pub(crate) fn new(at_us: u64, reading_ns: u64, rate: u64) -> Self {
        Self { reference: (at_us, reading_ns), rate }
    }

    pub(crate) fn ns(&self, at_us: u64) -> u64 {
        self.reference.1 + at_us.saturating_sub(self.reference.0) * self.rate
    }

    pub(crate) fn now(&self, at_us: u64) -> Moment {
        Moment(Duration::from_nanos(self.ns(at_us)))
    }

    /// Returns the real time at which the clock reads `moment`, but no earlier than the reference point.
    pub(crate) fn real_time_of(&self, moment: Moment) -> u64 {
        let ns = u64::try_from(moment.0.as_nanos()).unwrap();
        if ns <= self.reference.1 {
            self.reference.0
        } else {
            self.reference.0 + (ns - self.reference.1).div_ceil(self.rate)
        }
    }

    /// Pauses the clock at `at_us` for `for_us`.
    pub(crate) fn pause(&mut self, at_us: u64, for_us: u64) {
        self.reference = (at_us + for_us, self.ns(at_us));
    }

    /// Advances the clock by `ahead_ns` at once.
    pub(crate) fn jump(&mut self, at_us: u64, ahead_ns: u64) {
        self.reference = (at_us, self.ns(at_us) + ahead_ns);
    }

    /// Resets the clock to zero, as a reboot does.
    pub(crate) fn reset(&mut self, at_us: u64) {
        self.reference = (at_us, 0);
    }
}
