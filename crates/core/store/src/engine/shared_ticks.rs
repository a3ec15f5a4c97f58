//! Ticks that the daemon's periodic tasks share.
//!
//! On an idle machine, a wake-up costs far more than the work that follows it, and the daemon has about a dozen periodic
//! tasks. Ticks with a common origin coalesce their wake-ups. The origin is a wall-clock second, so the ticks coincide
//! on all nodes whose clocks agree. The heartbeats of all peers then arrive together and cause one wake-up.

use openraft::async_runtime::{AsyncRuntime, Instant};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};
use std::future::Future;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

/// Waits for the next tick of period `every`. Ticks of all periods are counted from one process-wide origin.
pub fn next_tick(every: Duration) -> impl Future<Output = ()> + Send {
    static FIRST: LazyLock<TokioInstant> = LazyLock::new(start_of_second);
    TokioRuntime::sleep_until(first_tick_after(*FIRST, TokioInstant::now(), every))
}

/// Returns the monotonic instant at which the current wall-clock second began.
#[expect(clippy::disallowed_methods, reason = "only sets the phase of the ticks; no decision depends on it")]
fn start_of_second() -> TokioInstant {
    let (now, wall) = (TokioInstant::now(), SystemTime::now());
    let since_epoch = wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now - Duration::from_nanos(since_epoch.subsec_nanos().into())
}

/// Returns the first instant after `at` that is a whole multiple of `every` after `first`.
fn first_tick_after(first: TokioInstant, at: TokioInstant, every: Duration) -> TokioInstant {
    let every_us = every.as_micros().max(1);
    let ticks = (at - first).as_micros() / every_us + 1;
    first + Duration::from_micros(u64::try_from(ticks * every_us).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_one_period_apart_and_never_early() {
        let every = Duration::from_millis(50);
        let first = start_of_second();
        let mut at = first_tick_after(first, TokioInstant::now(), every);
        let mut before = first_tick_after(first, at, every);
        for _ in 0..100 {
            let then = first_tick_after(first, at, every);
            assert!(then > at && then - at <= every);
            assert!(then == before || then - before == every);
            before = then;
            at += Duration::from_micros(7_001);
        }
        assert_eq!(
            first_tick_after(first, before, every) - before,
            every,
            "the tick after a tick is one period later"
        );
    }
}
