//! Extends the leader's quorum timeout while the nodes apply changes to thousands of groups.
//!
//! All followers apply a change at the same time, and respond late meanwhile. A leader that became silent for that
//! reason (`quorum.rs`) would cause an election, which adds to the load, and the leases would expire before it ends.
//!
//! Safety does not depend on the quorum timeout: a grant still needs a majority.

use model::Revision;
use std::time::Duration;

/// The grace period for each full [`GROUPS_PER_STEP`]. A slow machine configures them in about 30 ms.
const GRACE_PER_STEP: Duration = Duration::from_millis(100);

const GROUPS_PER_STEP: usize = 1_000;

/// How long the nodes count as busy after a change. It covers the probes, starts and reports that follow.
const BUSY_PERIOD: Duration = Duration::from_secs(10);

/// The recent changes of the database. All times are durations since a fixed origin.
#[derive(Debug, Default)]
pub(super) struct BusyGrace {
    /// The revision at the previous call, and its number of groups.
    revision: Revision,
    groups: usize,
    /// Applies until `ends_at`.
    grace: Duration,
    ends_at: Duration,
}

impl BusyGrace {
    /// Records the applied revision and its number of groups. Returns the time to add to the quorum timeout.
    pub(super) fn update(&mut self, now: Duration, revision: Revision, groups: usize) -> Duration {
        if now >= self.ends_at {
            self.grace = Duration::ZERO;
        }
        // Removed groups are work too.
        let steps = groups.max(self.groups) / GROUPS_PER_STEP;
        let grace = GRACE_PER_STEP.saturating_mul(u32::try_from(steps).unwrap_or(u32::MAX));
        if revision != self.revision && grace >= self.grace {
            self.grace = grace;
            self.ends_at = now + BUSY_PERIOD;
        }
        self.revision = revision;
        self.groups = groups;
        self.grace
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the grace period in milliseconds after each `(seconds, revision, groups)`.
    fn grace_after<const N: usize>(states: [(u64, u64, usize); N]) -> [u128; N] {
        let mut grace = BusyGrace::default();
        states.map(|(seconds, revision, groups)| {
            grace.update(Duration::from_secs(seconds), Revision(revision), groups).as_millis()
        })
    }

    #[test]
    fn small_database_has_no_grace_period() {
        assert_eq!(grace_after([(0, 1, 1), (1, 2, 999)]), [0, 0]);
    }

    #[test]
    fn grace_period_ends_after_the_last_change() {
        let states = [(0, 1, 10_000), (5, 2, 10_000), (14, 2, 10_000), (15, 2, 10_000)];
        assert_eq!(grace_after(states), [1_000, 1_000, 1_000, 0]);
    }

    #[test]
    fn removal_has_the_grace_period_of_the_previous_size_once() {
        assert_eq!(grace_after([(0, 1, 3_000), (60, 2, 1), (69, 3, 1), (70, 4, 1)]), [300, 300, 300, 0]);
    }
}
