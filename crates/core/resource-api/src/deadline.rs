//! The resolution at which a monitor enforces lease deadlines, and the renewals that it therefore does not need.

use model::Moment;
use std::time::Duration;

/// A monitor stops a group at the first multiple of this interval that is not before the group's deadline.
const RESOLUTION_MS: u64 = 100;

/// Returns the time at which a monitor stops a group that has this deadline.
pub fn enforcement_time(deadline: Moment) -> Moment {
    let steps = deadline.0.as_nanos().div_ceil(u128::from(RESOLUTION_MS) * 1_000_000);
    Moment(Duration::from_millis(u64::try_from(steps).unwrap_or(u64::MAX).saturating_mul(RESOLUTION_MS)))
}

/// Returns whether a monitor that knows the deadline `sent` must be sent the deadline `until`.
///
/// A monitor refuses to start a resource after the exact deadline that it knows. That deadline may therefore lag by at
/// most a third of the remaining lease.
pub fn must_send_renewal(sent: Moment, until: Moment, now: Moment) -> bool {
    until < sent
        || enforcement_time(until) != enforcement_time(sent)
        || until.since(sent) > until.since(now) / 3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_is_enforced_at_most_one_step_late_and_never_early() {
        let enforced = [1_000, 1_001, 1_100].map(|ms| enforcement_time(Moment::from_ms(ms)));
        assert_eq!(enforced, [1_000, 1_100, 1_100].map(Moment::from_ms));
    }

    #[test]
    fn renewal_is_omitted_only_if_it_changes_nothing() {
        let must_send = |sent, until, now| {
            must_send_renewal(Moment::from_ms(sent), Moment::from_ms(until), Moment::from_ms(now))
        };
        assert!(!must_send(1_010, 1_090, 800));
        assert!(must_send(1_090, 1_110, 800), "the group would be stopped before its deadline");
        assert!(must_send(1_010, 1_090, 900), "the known deadline is close");
        assert!(must_send(1_090, 1_010, 800), "the deadline has moved back");
    }
}
