//! Fixtures shared by the unit tests.

use crate::{GroupGeneration, LeaseConfig};
use model::desired::StallPolicy;
use model::{Generation, Moment};
use std::time::Duration;

/// The parameters of the default profile.
pub(crate) const DEFAULT_CONFIG: LeaseConfig = LeaseConfig {
    heartbeat: Duration::from_millis(100),
    election_max: Duration::from_millis(300),
    lease: Duration::from_millis(1_400),
    in_flight: Duration::from_millis(50),
    drift_ppm: crate::settings::DRIFT_PPM,
    stall_policy: StallPolicy::Strict,
    assume_pause_below: None,
};

pub(crate) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(crate) fn at(ms: u64) -> Moment {
    Moment::from_ms(ms)
}

pub(crate) fn group_generation(group: &str, generation: u64) -> GroupGeneration {
    GroupGeneration { group: group.parse().unwrap(), generation: Generation(generation) }
}
