//! Detects that the local clock was paused.
//!
//! A hypervisor that pauses a guest stops all of the guest's clocks. The guest observes no gap, so in real time its
//! lease is extended by the length of the pause. The leader's clock keeps running, and each grant carries a reading
//! of it.
//!
//! The leader takes that reading after the request was sent and before the grant arrives. So the leader's clock cannot
//! advance more between two readings than the local clock does between sending the first request and receiving the
//! second grant (apart from drift), regardless of transit times. Any excess is time during which the local clock was
//! paused. Neither a network delay nor a pause or restart of the leader is mistaken for a local pause.

use crate::settings::LeaseConfig;
use model::{Moment, NodeId};
use std::collections::VecDeque;
use std::time::Duration;

/// The exchanges with the current leader during the last lease period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct PauseDetector {
    leader: Option<NodeId>,
    /// The send time of each request, and the leader's clock reading in its grant.
    exchanges: VecDeque<(Moment, Duration)>,
}

/// A request and its grant.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Exchange {
    pub(crate) leader: NodeId,
    pub(crate) sent: Moment,
    pub(crate) leader_clock: Duration,
    pub(crate) received: Moment,
}

impl PauseDetector {
    /// Records a grant. Returns a lower bound for how long the local clock was paused during the last lease period.
    pub(crate) fn record_exchange(
        &mut self,
        exchange: Exchange,
        config: &LeaseConfig,
        lease: Duration,
    ) -> Duration {
        if self.leader != Some(exchange.leader) {
            self.leader = Some(exchange.leader);
            self.exchanges.clear();
        }
        self.exchanges.retain(|(sent, _)| sent.plus(lease) > exchange.received);
        let lost = |(sent, clock): &(Moment, Duration)| {
            let limit = max_remote_elapsed(exchange.received.since(*sent), config.drift_ppm);
            exchange.leader_clock.saturating_sub(*clock).saturating_sub(limit)
        };
        let paused = self.exchanges.iter().map(lost).max().unwrap_or_default();
        self.exchanges.push_back((exchange.sent, exchange.leader_clock));
        paused
    }

    /// Discards all recorded exchanges.
    pub(crate) fn clear(&mut self) {
        self.exchanges.clear();
    }
}

/// Returns the most that another clock can advance while the local one advances by `own`: own · (1+ρ)/(1−ρ), rounded
/// up.
fn max_remote_elapsed(own: Duration, drift_ppm: u32) -> Duration {
    let (million, drift) = (1_000_000_u128, u128::from(drift_ppm));
    let ns = (own.as_nanos() * (million + drift)).div_ceil(million - drift);
    Duration::from_nanos(u64::try_from(ns).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{DEFAULT_CONFIG, at, ms};

    /// Returns the pause detected at the last exchange. Each tuple is (sent, leader's clock, received) in milliseconds.
    fn detected_pause(exchanges: &[(u64, u64, u64)]) -> Duration {
        let mut detector = PauseDetector::default();
        let mut last = Duration::ZERO;
        for (sent, clock, received) in exchanges {
            let (sent, clock, received) = (at(*sent), ms(*clock), at(*received));
            let exchange = Exchange { leader: NodeId(1), sent, leader_clock: clock, received };
            last = detector.record_exchange(exchange, &DEFAULT_CONFIG, DEFAULT_CONFIG.lease);
        }
        last
    }

    #[test]
    fn pause_between_exchanges_is_detected() {
        let found = detected_pause(&[(1_000, 9_001, 1_002), (1_100, 19_101, 1_102)]);
        assert!(found > ms(9_990) && found <= ms(10_000), "{found:?}");
    }

    #[test]
    fn pause_during_request_is_detected_only_with_earlier_exchange() {
        assert_eq!(
            detected_pause(&[(1_000, 19_001, 1_002), (1_100, 19_101, 1_102)]),
            ms(0),
            "there is no earlier exchange to compare with"
        );
        assert!(detected_pause(&[(900, 8_901, 902), (1_000, 19_001, 1_002)]) > ms(9_990));
    }

    #[test]
    fn delays_and_drift_are_not_pauses() {
        assert_eq!(
            detected_pause(&[(1_000, 9_001, 1_900), (1_100, 9_950, 2_000)]),
            ms(0),
            "the grants were delayed"
        );
        assert_eq!(
            detected_pause(&[(1_000, 9_900, 1_901), (2_000, 10_010, 2_010)]),
            ms(0),
            "a request was delayed"
        );
        assert_eq!(
            detected_pause(&[(1_000, 9_000, 1_000), (2_000, 10_002, 2_000)]),
            ms(0),
            "the clocks drift apart"
        );
    }

    #[test]
    fn new_paused_or_restarted_leader_is_not_a_local_pause() {
        assert_eq!(detected_pause(&[(1_000, 9_000, 1_001), (1_100, 9_001, 1_101)]), ms(0));
        assert_eq!(detected_pause(&[(1_000, 9_000, 1_001), (1_100, 10, 1_101)]), ms(0));
        let mut detector = PauseDetector::default();
        for (leader, clock) in [(1, 1_000), (2, 90_000)] {
            let exchange = Exchange {
                leader: NodeId(leader),
                sent: at(500),
                leader_clock: ms(clock),
                received: at(501),
            };
            assert_eq!(detector.record_exchange(exchange, &DEFAULT_CONFIG, DEFAULT_CONFIG.lease), ms(0));
        }
    }

    #[test]
    fn pause_before_current_lease_is_ignored() {
        assert_eq!(detected_pause(&[(1_000, 9_000, 1_001), (2_401, 50_000, 2_402)]), ms(0));
    }
}
