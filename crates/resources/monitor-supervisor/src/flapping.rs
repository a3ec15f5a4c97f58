//! Limits the events that a flapping resource can cause.
//!
//! Each failure raises an event with its cause, but hundreds of repetitions add no information, and the event log
//! is bounded. So the first few failures of a resource are raised immediately. After that, one per minute is
//! raised: the latest, with the number of failures suppressed before it. The limit resets after a minute in which
//! nothing was suppressed.
//!
//! Only events are rate-limited. The executor receives every change as a [`Change`](super::Change).

use resource_api::ResourceId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The number of failures raised immediately: enough to follow a few cycles of failure and restart.
const AT_ONCE: u32 = 5;

/// At one event per minute, a single resource takes two weeks to fill a log of 20,000 events.
const EVERY: Duration = Duration::from_secs(60);

/// Rate-limits the failures of each resource. `T` is the payload of a failure.
#[derive(Debug)]
pub(super) struct Flapping<T>(BTreeMap<ResourceId, Raised<T>>);

#[derive(Debug)]
struct Raised<T> {
    /// The start of the current interval.
    since: Instant,
    count: u32,
    /// The latest failure that has not been raised.
    held: Option<T>,
    left_out: u64,
}

impl<T> Default for Flapping<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Flapping<T> {
    /// Records a failure that follows `left_out` already suppressed ones. Returns the failure and the suppressed count
    /// if it should be raised now; otherwise holds it for [`Self::take_due`].
    pub(super) fn offer(
        &mut self,
        id: &ResourceId,
        failure: T,
        left_out: u64,
        now: Instant,
    ) -> Option<(T, u64)> {
        let fresh = || Raised { since: now, count: 0, held: None, left_out: 0 };
        let raised = self.0.entry(id.clone()).or_insert_with(fresh);
        if raised.held.is_none() && now.duration_since(raised.since) >= EVERY {
            *raised = fresh();
        }
        if raised.count < AT_ONCE {
            raised.count += 1;
            return Some((failure, left_out));
        }
        let before = u64::from(raised.held.replace(failure).is_some());
        raised.left_out = raised.left_out.saturating_add(left_out).saturating_add(before);
        None
    }

    /// The time at which the next held failure is due.
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.values().filter(|raised| raised.held.is_some()).map(|raised| raised.since + EVERY).min()
    }

    /// Takes the failures that have been held long enough, each with the number suppressed before it.
    pub(super) fn due(&mut self, now: Instant) -> Vec<(ResourceId, T, u64)> {
        self.take(|raised| now.duration_since(raised.since) >= EVERY, now)
    }

    /// Takes all held failures, whether or not they are due. Used when the monitor has exited.
    pub(super) fn rest(&mut self, now: Instant) -> Vec<(ResourceId, T, u64)> {
        self.take(|_| true, now)
    }

    fn take(&mut self, when: impl Fn(&Raised<T>) -> bool, now: Instant) -> Vec<(ResourceId, T, u64)> {
        let due = self.0.iter_mut().filter(|(_, raised)| when(raised)).filter_map(|(id, raised)| {
            let failure = raised.held.take()?;
            raised.since = now;
            Some((id.clone(), failure, std::mem::take(&mut raised.left_out)))
        });
        due.collect()
    }

    /// Drops the state of a resource that was closed.
    pub(super) fn forget(&mut self, id: &ResourceId) {
        self.0.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> ResourceId {
        ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
    }

    #[test]
    fn a_flood_is_told_a_few_times_and_then_once_a_minute_with_the_latest_and_the_count() {
        let (mut flapping, began) = (Flapping::default(), Instant::now());
        let mut raised = 0;
        // Ten failures a second, for an hour.
        for number in 0..36_000_u64 {
            let now = began + Duration::from_millis(number * 100);
            for (_, failure, left_out) in flapping.due(now) {
                raised += 1;
                assert_eq!(failure, number - 1, "the latest");
                // The first five failures of the first minute were raised immediately.
                assert_eq!(left_out, if raised == 1 { 600 - 5 - 1 } else { 600 - 1 });
            }
            assert_eq!(flapping.offer(&id("a"), number, 0, now).is_some(), number < 5, "{number}");
        }
        assert_eq!(raised, 59);
        assert_eq!(flapping.offer(&id("b"), 7, 3, began), Some((7, 3)), "limits are per resource");
        let next = flapping.next().unwrap();
        assert_eq!(flapping.due(next), [(id("a"), 35_999, 599)], "the last failure is still raised");
        assert_eq!(flapping.next(), None);
    }

    #[test]
    fn what_failed_before_a_quiet_minute_does_not_count_and_what_is_held_outlives_no_resource() {
        let (mut flapping, began) = (Flapping::default(), Instant::now());
        let offer = |flapping: &mut Flapping<u32>, seconds| {
            flapping.offer(&id("a"), 0, 0, began + Duration::from_secs(seconds)).is_some()
        };
        assert!((0..5).all(|second| offer(&mut flapping, second)));
        assert!((60..65).all(|second| offer(&mut flapping, second)));
        assert!(!offer(&mut flapping, 66));
        assert_eq!(flapping.rest(began + Duration::from_secs(66)), [(id("a"), 0, 0)]);
        assert!(!offer(&mut flapping, 67));
        flapping.forget(&id("a"));
        assert!(flapping.rest(began).is_empty());
    }
}
