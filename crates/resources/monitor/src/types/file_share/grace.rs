//! Chooses Ganesha's grace period so that its clients get the whole time to reclaim their locks.
//!
//! Ganesha begins the period before it loads its exports and opens its port, and forgets the absent clients when the
//! period ends. Only D-Bus could extend it, which is disabled. The configured period therefore includes an *allowance*
//! for the initialization. A server that exceeds it is killed while its records of the clients are intact, and is started
//! again with a longer one. The first allowance is short, because one absent client delays all new locks for the period.

use super::nfs::LEASE_S;
use std::time::Duration;

/// An idle client needs up to one lease period to notice the failover, and up to another to reconnect.
const RECLAIM_S: u64 = 2 * LEASE_S;

/// The highest `Grace_Period` that Ganesha 4 accepts.
const PERIOD_MAX_S: u64 = 180;

/// The allowances before the last one. Ganesha normally needs a fraction of a second.
const SHORT_ALLOWANCES_S: [u64; 2] = [5, 30];

/// A short allowance is tried only if the start timeout has this many times as much left.
const REMAINING_FACTOR_MIN: u64 = 4;

/// The allowance of the attempt after one with `previous`. If it is not longer, no further attempt can succeed.
pub(super) fn next_allowance(previous: Duration, remaining: Duration) -> Duration {
    let fits =
        |short: &u64| *short > previous.as_secs() && short * REMAINING_FACTOR_MIN <= remaining.as_secs();
    let last = remaining.as_secs().clamp(1, PERIOD_MAX_S - RECLAIM_S);
    Duration::from_secs(SHORT_ALLOWANCES_S.into_iter().find(fits).unwrap_or(last))
}

/// The value of `Grace_Period` for an allowance.
pub(super) fn period_s(allowance: Duration) -> u64 {
    RECLAIM_S + allowance.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The grace periods of all attempts with a server that never responds.
    fn periods(timeout_s: u64) -> Vec<u64> {
        let (mut all, mut previous, mut remaining) =
            (Vec::new(), Duration::ZERO, Duration::from_secs(timeout_s));
        while let Some(next) = Some(next_allowance(previous, remaining)).filter(|next| *next > previous) {
            all.push(period_s(next));
            (previous, remaining) = (next, remaining.saturating_sub(next));
        }
        all
    }

    #[test]
    fn grace_period_grows_within_the_start_timeout_and_the_limit_of_ganesha() {
        assert_eq!(periods(180), [45, 70, 180]);
        assert_eq!(periods(86_400), [45, 70, 180]);
        assert_eq!(periods(60), [45, 95]);
        assert_eq!(periods(10), [50]);
        assert_eq!(periods(0), [41]);
    }
}
