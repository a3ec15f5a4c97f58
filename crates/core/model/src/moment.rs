//! A reading of a machine's CLOCK_BOOTTIME, as a value.
//!
//! Readings from different machines are not comparable. Machines exchange only durations, and sequence numbers by which
//! a node looks up its own readings.

use std::time::Duration;

/// The time since this machine booted, including suspends. Only differences are meaningful.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Moment(pub Duration);

impl Moment {
    /// A moment from milliseconds since boot.
    pub fn from_ms(ms: u64) -> Self {
        Self(Duration::from_millis(ms))
    }

    /// The time elapsed since `earlier`, saturating at zero.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Adds a duration, saturating on overflow.
    #[must_use]
    pub fn plus(self, by: Duration) -> Self {
        Self(self.0.saturating_add(by))
    }
}
