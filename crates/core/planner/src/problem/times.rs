//! Time windows: hours, days and dates.

use crate::view::Now;
use model::desired::{Failback, TimeWindow};

/// Whether `hour` is in `first..until`. If `first` is greater than `until`, the range wraps around midnight.
pub(super) fn is_within_hours(hour: u8, first: u8, until: u8) -> bool {
    match first <= until {
        true => (first..until).contains(&hour),
        false => hour >= first || hour < until,
    }
}

/// Whether a rule's time window is active now.
pub(super) fn is_window_active(when: &TimeWindow, now: &Now) -> bool {
    when.hours.is_none_or(|(first, until)| is_within_hours(now.hour, first, until))
        && (when.days.is_empty() || when.days.contains(&now.day))
        && when.from.is_none_or(|from| from <= now.date)
        && when.until.is_none_or(|until| now.date <= until)
}

/// Whether the failback policy allows a move to a better node now.
pub(super) fn is_failback_allowed(failback: Failback, now: &Now) -> bool {
    match failback {
        Failback::Never => false,
        Failback::Immediate => true,
        Failback::Window { first, until } => is_within_hours(now.hour, first, until),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hour_range_wraps_around_midnight() {
        assert!(
            is_within_hours(23, 22, 4)
                && is_within_hours(3, 22, 4)
                && !is_within_hours(4, 22, 4)
                && !is_within_hours(12, 22, 4)
        );
        assert!(is_within_hours(8, 8, 18) && !is_within_hours(18, 8, 18));
    }
}
