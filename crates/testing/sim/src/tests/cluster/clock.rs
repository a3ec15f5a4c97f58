//! The clocks of a machine.

use execution::Clock as Read;
use model::{Moment, Timestamp};
use std::time::Duration;

/// The initial wall-clock time, an arbitrary instant in November 2023.
const WALL_MS: u64 = 1_700_000_000_000;

/// A machine's boot clock, which runs at a constant rate, and its wall clock, which can jump.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// A reference point: the true time in microseconds, and the boot clock's reading at that time in nanoseconds.
    reference: (u64, u64),
    /// The number of nanoseconds that the boot clock advances per true millisecond.
    rate: u64,
    /// The offset of the wall clock, in milliseconds.
    offset_ms: i64,
}

impl Clock {
    pub(crate) fn new(reading_ns: u64, rate: u64, offset_ms: i64) -> Self {
        Self { reference: (0, reading_ns), rate, offset_ms }
    }

    /// Returns the nanoseconds since boot.
    pub(crate) fn ns(&self, at_us: u64) -> u64 {
        self.reference.1 + at_us.saturating_sub(self.reference.0) * self.rate / 1_000
    }

    pub(crate) fn now(&self, at_us: u64) -> Moment {
        Moment(Duration::from_nanos(self.ns(at_us)))
    }

    pub(crate) fn wall_ms(&self, at_us: u64) -> u64 {
        (WALL_MS + at_us / 1_000).saturating_add_signed(self.offset_ms)
    }

    pub(crate) fn read(&self, at_us: u64) -> Read {
        Read { boot: self.now(at_us), wall: Timestamp::from_unix_ms(self.wall_ms(at_us)) }
    }

    /// Returns the true time at which the boot clock reads `moment`, but no earlier than the reference point.
    pub(crate) fn true_time_of(&self, moment: Moment) -> u64 {
        let ns = u64::try_from(moment.0.as_nanos()).unwrap();
        if ns <= self.reference.1 {
            self.reference.0
        } else {
            self.reference.0 + ((ns - self.reference.1) * 1_000).div_ceil(self.rate)
        }
    }

    /// Resets the boot clock to zero, as a reboot does.
    pub(crate) fn reset(&mut self, at_us: u64) {
        self.reference = (at_us, 0);
    }

    /// Steps the wall clock.
    pub(crate) fn jump(&mut self, by_ms: i64) {
        self.offset_ms += by_ms;
    }
}
