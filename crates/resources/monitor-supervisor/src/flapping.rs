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
const BURST_MAX: u32 = 5;

/// At one event per minute, a single resource takes two weeks to fill a log of 20,000 events.
const EVENT_INTERVAL: Duration = Duration::from_secs(60);

/// Rate-limits the failures of each resource. `T` is the payload of a failure.
#[derive(Debug)]
pub(super) struct FailureRateLimiter<T>(BTreeMap<ResourceId, LimiterEntry<T>>);

#[derive(Debug)]
struct LimiterEntry<T> {
    /// The start of the current interval.
    since: Instant,
    count: u32,
    /// The latest failure that has not been raised.
    held: Option<T>,
    left_out: u64,
}

impl<T> Default for FailureRateLimiter<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> FailureRateLimiter<T> {
    /// Records a failure that follows `left_out` already suppressed ones. Returns the failure and the suppressed count
    /// if it should be raised now; otherwise holds it for [`Self::take_due`].
    pub(super) fn offer(
        &mut self,
        id: &ResourceId,
        failure: T,
        left_out: u64,
        now: Instant,
    ) -> Option<(T, u64)> {
        let fresh = || LimiterEntry { since: now, count: 0, held: None, left_out: 0 };
        let raised = self.0.entry(id.clone()).or_insert_with(fresh);
        if raised.held.is_none() && now.duration_since(raised.since) >= EVENT_INTERVAL {
            *raised = fresh();
        }
        if raised.count < BURST_MAX {
            raised.count += 1;
            return Some((failure, left_out));
        }
        let before = u64::from(raised.held.replace(failure).is_some());
        raised.left_out = raised.left_out.saturating_add(left_out).saturating_add(before);
        None
    }

    /// The time at which the next held failure is due.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0
            .values()
            .filter(|raised| raised.held.is_some())
            .map(|raised| raised.since + EVENT_INTERVAL)
            .min()
    }

    /// Takes the failures that have been held long enough, each with the number suppressed before it.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<(ResourceId, T, u64)> {
        self.take_matching(|raised| now.duration_since(raised.since) >= EVENT_INTERVAL, now)
    }

    /// Takes all held failures, whether or not they are due. Used when the monitor has exited.
    pub(super) fn take_all(&mut self, now: Instant) -> Vec<(ResourceId, T, u64)> {
        self.take_matching(|_| true, now)
    }

    fn take_matching(
        &mut self,
        when: impl Fn(&LimiterEntry<T>) -> bool,
        now: Instant,
    ) -> Vec<(ResourceId, T, u64)> {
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
    fn flood_is_limited_to_burst_then_one_event_per_minute() {
        let (mut flapping, began) = (FailureRateLimiter::default(), Instant::now());
        let mut raised = 0;
        // Ten failures a second, for an hour.
        for number in 0..36_000_u64 {
            let now = began + Duration::from_millis(number * 100);
            for (_, failure, left_out) in flapping.take_due(now) {
                raised += 1;
                assert_eq!(failure, number - 1, "the latest");
                // The first five failures of the first minute were raised immediately.
                assert_eq!(left_out, if raised == 1 { 600 - 5 - 1 } else { 600 - 1 });
            }
            assert_eq!(flapping.offer(&id("a"), number, 0, now).is_some(), number < 5, "{number}");
        }
        assert_eq!(raised, 59);
        assert_eq!(flapping.offer(&id("b"), 7, 3, began), Some((7, 3)), "limits are per resource");
        let next = flapping.next_due().unwrap();
        assert_eq!(flapping.take_due(next), [(id("a"), 35_999, 599)], "the last failure is still raised");
        assert_eq!(flapping.next_due(), None);
    }

    #[test]
    fn limit_resets_after_quiet_minute_and_forget_drops_held_failure() {
        let (mut flapping, began) = (FailureRateLimiter::default(), Instant::now());
        let offer = |flapping: &mut FailureRateLimiter<u32>, seconds| {
            flapping.offer(&id("a"), 0, 0, began + Duration::from_secs(seconds)).is_some()
        };
        assert!((0..5).all(|second| offer(&mut flapping, second)));
        assert!((60..65).all(|second| offer(&mut flapping, second)));
        assert!(!offer(&mut flapping, 66));
        assert_eq!(flapping.take_all(began + Duration::from_secs(66)), [(id("a"), 0, 0)]);
        assert!(!offer(&mut flapping, 67));
        flapping.forget(&id("a"));
        assert!(flapping.take_all(began).is_empty());
    }
}
