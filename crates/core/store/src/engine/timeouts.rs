//! The timeouts of requests to peers.
//!
//! openraft uses the heartbeat interval as the timeout of a heartbeat, and the minimum election timeout as that of a
//! vote. With the timers of the profile `dedicated`, neither leaves time for a TLS handshake or a slow fsync. A cluster
//! on slow disks could then elect no leader, not even to change its profile. openraft does not cancel a request
//! after its timeout, and the transport enforces the ones of this module instead.

use std::time::Duration;

/// The minimum timeout of any request: a TLS handshake and a round trip on a busy machine.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_millis(18);

/// The replacement for a shorter timeout of openraft.
const BACKSTOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The multiple of openraft's timeout that an append with entries may take, because the peer responds only after an
/// fsync, and disks can stall. Heartbeats carry no entries and do not wait for a disk.
const APPEND_TIMEOUT_FACTOR: u32 = 5;

/// Returns the timeout of a vote, a leadership transfer or an access to a passive tiebreaker, which all wait for a disk.
pub(super) fn durable_request_timeout(requested: Duration) -> Duration {
    if requested < REQUEST_TIMEOUT_MIN { BACKSTOP_TIMEOUT } else { requested }
}

/// Returns the timeout of a request that the peer answers without writing to its disk.
pub(super) fn short_request_timeout(requested: Duration) -> Duration {
    requested.max(REQUEST_TIMEOUT_MIN)
}

/// Returns the timeout of an append request with this number of entries, excluding its transfer time.
pub(super) fn append_timeout(requested: Duration, entries: usize) -> Duration {
    short_request_timeout(requested) * if entries == 0 { 1 } else { APPEND_TIMEOUT_FACTOR }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_timeouts_below_those_of_the_fast_profile_are_extended() {
        let ms = Duration::from_millis;
        let timeouts = |requested| {
            [durable_request_timeout(requested), append_timeout(requested, 0), append_timeout(requested, 1)]
        };
        assert_eq!(timeouts(ms(7)), [ms(1_000), ms(18), ms(90)]);
        assert_eq!(timeouts(ms(18)), [ms(18), ms(18), ms(90)]);
        assert_eq!(timeouts(ms(90)), [ms(90), ms(90), ms(450)]);
    }
}
