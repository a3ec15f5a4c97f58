//! The timing parameters of leases, and their validation.
//!
//! The values come from the timers of the profile (`membership::timers`) and from the assumptions in the cluster
//! configuration. A validation error states the violated inequality with its numbers.

use model::desired::StallPolicy;
use std::fmt;
use std::time::Duration;

/// The maximum drift of a clock in either direction, in parts per million. Quartz crystals drift by at most 100 ppm
/// over their temperature range, and NTP slews a clock by at most another 500 ppm. The rest is a safety margin.
pub const DRIFT_PPM: u32 = 1_000;

/// The maximum lease duration. A longer lease is a configuration error, because no takeover can start before it
/// expires. Also used to reject an implausible deadline found in a gate after a daemon restart.
pub const LEASE_MAX: Duration = Duration::from_secs(60);

/// The exclusive upper limit for clock drift, 50 %. No real clock comes close, and `1 − ρ` must stay well above zero.
const DRIFT_PPM_MAX: u32 = 500_000;

/// The upper limit for `assume_pause_below`, as for `assume_below`. A longer wait defeats automatic takeover.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// The timing parameters of leases, before validation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeaseConfig {
    /// The heartbeat interval, which is also the interval between lease requests.
    pub heartbeat: Duration,
    /// The maximum election timeout.
    pub election_max: Duration,
    /// The lease duration (L).
    pub lease: Duration,
    /// The maximum time after sending for which a node's packets can still have an effect (ε).
    pub in_flight: Duration,
    /// The maximum clock drift (ρ) in parts per million, normally [`DRIFT_PPM`].
    pub drift_ppm: u32,
    /// The assumption about node stalls that applies to resources without other protection.
    pub stall_policy: StallPolicy,
    /// The administrator's assertion that no hypervisor pauses a guest for longer than this within one lease period.
    /// If `None`, the takeover wait does not rely on the gate or watchdog of a guest.
    pub assume_pause_below: Option<Duration>,
}

/// A validated [`LeaseConfig`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Settings(LeaseConfig);

/// A hardware timer that resets its node unless it is fed periodically.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Watchdog {
    pub(crate) timeout: Duration,
    pub(crate) granularity: Duration,
}

/// Displays a duration in a formula or inequality, rounded up to whole milliseconds: `50 ms`, `1.453 s`.
/// [`model::HumanDuration`] is too coarse there, because it shows both 1.299 s and 1.3 s as `1.3 s`.
pub(crate) struct PreciseDuration(pub(crate) Duration);

impl fmt::Display for PreciseDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.as_nanos().div_ceil(1_000_000);
        if ms < 1_000 {
            return write!(f, "{ms} ms");
        }
        let seconds = format!("{}.{:03}", ms / 1_000, ms % 1_000);
        write!(f, "{} s", seconds.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// A timing parameter is out of range or inconsistent with another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeaseConfigError {
    /// The lease would expire during a change of leader, and so cause a failover.
    #[error(
        "lease ({}) must be at least 2 × election_max ({}) + 3 × heartbeat ({}) = {} to outlast a change of leader",
        PreciseDuration(*.lease),
        PreciseDuration(*.election_max),
        PreciseDuration(*.heartbeat),
        PreciseDuration(*.needed)
    )]
    LeaseTooShort {
        lease: Duration,
        /// The maximum election timeout.
        election_max: Duration,
        /// The heartbeat interval.
        heartbeat: Duration,
        /// The minimum valid lease duration.
        needed: Duration,
    },
    /// The lease exceeds [`LEASE_MAX`].
    #[error(
        "lease ({}) must be at most {}, because no takeover can start before the lease expires",
        PreciseDuration(*.0),
        PreciseDuration(LEASE_MAX)
    )]
    LeaseTooLong(Duration),
    /// The clock drift is 50 % or more.
    #[error("clock drift ({0} ppm) must be below {DRIFT_PPM_MAX} ppm")]
    DriftTooHigh(u32),
    /// The in-flight time is zero.
    #[error("the in-flight time must be greater than 0 s, because packets take time to arrive")]
    ZeroInFlight,
    /// `assume_pause_below` is out of range.
    #[error(
        "assume_pause_below ({}) must be between 1 ms and {}",
        PreciseDuration(*.0),
        model::HumanDuration(PAUSE_MAX)
    )]
    PauseOutOfRange(Duration),
    /// The watchdog would reset a healthy node.
    #[error(
        "watchdog timeout ({}) must be at least 3 × heartbeat ({}) + granularity ({}) = {} to tolerate two late \
         heartbeats",
        PreciseDuration(*.timeout),
        PreciseDuration(*.heartbeat),
        PreciseDuration(*.granularity),
        PreciseDuration(*.needed)
    )]
    WatchdogTooShort {
        /// The watchdog timeout.
        timeout: Duration,
        /// The heartbeat interval, at which the watchdog is fed.
        heartbeat: Duration,
        /// The resolution of the watchdog's timer.
        granularity: Duration,
        /// The minimum valid timeout.
        needed: Duration,
    },
}

impl Settings {
    /// Validates the parameters.
    pub fn new(config: LeaseConfig) -> Result<Self, LeaseConfigError> {
        let LeaseConfig { heartbeat, election_max, lease, in_flight, drift_ppm, .. } = config;
        // Voters detect a lost leader after the leader's own lease (election_max) plus one election timeout. The new
        // leader then needs one heartbeat to confirm its quorum, and the node needs one to repeat its request. The
        // third heartbeat allows for the loss of either.
        let needed = election_max.saturating_mul(2).saturating_add(heartbeat.saturating_mul(3));
        if lease < needed {
            return Err(LeaseConfigError::LeaseTooShort { lease, election_max, heartbeat, needed });
        }
        if lease > LEASE_MAX {
            return Err(LeaseConfigError::LeaseTooLong(lease));
        }
        if drift_ppm >= DRIFT_PPM_MAX {
            return Err(LeaseConfigError::DriftTooHigh(drift_ppm));
        }
        if in_flight.is_zero() {
            return Err(LeaseConfigError::ZeroInFlight);
        }
        if let Some(pause) = config.assume_pause_below
            && !(Duration::from_millis(1)..=PAUSE_MAX).contains(&pause)
        {
            return Err(LeaseConfigError::PauseOutOfRange(pause));
        }
        Ok(Self(config))
    }

    /// Validates a watchdog that resets its node `timeout` after it was last fed, or up to `granularity` later.
    ///
    /// Fails if the watchdog could reset a node that feeds it on every heartbeat.
    pub fn validate_watchdog(
        &self,
        timeout: Duration,
        granularity: Duration,
    ) -> Result<Watchdog, LeaseConfigError> {
        let heartbeat = self.0.heartbeat;
        let needed = heartbeat.saturating_mul(3).saturating_add(granularity);
        if timeout < needed {
            return Err(LeaseConfigError::WatchdogTooShort { timeout, heartbeat, granularity, needed });
        }
        Ok(Watchdog { timeout, granularity })
    }

    /// Returns the lease duration.
    pub fn lease(&self) -> Duration {
        self.0.lease
    }

    /// Returns the longest clock pause within one lease period that the takeover wait allows for.
    pub fn max_tolerated_pause(&self) -> Duration {
        self.0.assume_pause_below.unwrap_or(self.0.in_flight)
    }

    /// Returns whether `assume_pause_below` is set.
    pub fn has_pause_limit(&self) -> bool {
        self.0.assume_pause_below.is_some()
    }

    pub(crate) fn config(&self) -> &LeaseConfig {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{DEFAULT_CONFIG, ms};

    #[test]
    fn lease_shorter_than_leader_change_is_rejected() {
        let error = Settings::new(LeaseConfig { lease: ms(899), ..DEFAULT_CONFIG }).unwrap_err();
        assert_eq!(
            error.to_string(),
            "lease (899 ms) must be at least 2 × election_max (300 ms) + 3 × heartbeat (100 ms) = 900 ms to outlast \
             a change of leader"
        );
        let settings = Settings::new(LeaseConfig { lease: ms(900), ..DEFAULT_CONFIG }).unwrap();
        assert_eq!(settings.lease(), ms(900));
    }

    #[test]
    fn out_of_range_values_are_rejected() {
        let refused = |config| Settings::new(config).unwrap_err();
        assert_eq!(
            refused(LeaseConfig { lease: ms(60_001), ..DEFAULT_CONFIG }),
            LeaseConfigError::LeaseTooLong(ms(60_001))
        );
        assert_eq!(
            refused(LeaseConfig { drift_ppm: 500_000, ..DEFAULT_CONFIG }),
            LeaseConfigError::DriftTooHigh(500_000)
        );
        assert_eq!(
            refused(LeaseConfig { in_flight: ms(0), ..DEFAULT_CONFIG }),
            LeaseConfigError::ZeroInFlight
        );
        for pause in [Duration::ZERO, Duration::MAX] {
            let config = LeaseConfig { assume_pause_below: Some(pause), ..DEFAULT_CONFIG };
            assert_eq!(refused(config), LeaseConfigError::PauseOutOfRange(pause));
        }
        let config = LeaseConfig { election_max: Duration::MAX, heartbeat: Duration::MAX, ..DEFAULT_CONFIG };
        assert!(matches!(refused(config), LeaseConfigError::LeaseTooShort { needed: Duration::MAX, .. }));
    }

    #[test]
    fn watchdog_that_would_reset_healthy_node_is_rejected() {
        let settings = Settings::new(DEFAULT_CONFIG).unwrap();
        assert!(settings.validate_watchdog(ms(1_300), ms(1_000)).is_ok());
        let error = settings.validate_watchdog(ms(1_299), ms(1_000)).unwrap_err().to_string();
        assert!(error.contains("timeout (1.299 s) must be at least 3 × heartbeat (100 ms)"), "{error}");
        assert!(error.contains("granularity (1 s) = 1.3 s"), "{error}");
    }
}
