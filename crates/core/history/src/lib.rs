//! The outage history of groups, without I/O. `docs/design/history.md` explains the design.
//!
//! Nodes record immutable [`Observation`]s, such as "this instance serves" or "its node is silent", and copy them to
//! each other. This needs no quorum. Incidents are not stored: they are derived from the observations when they are
//! queried, so an observation that arrives late corrects them.
//!
//! * `observation`: the format on disk and between nodes. `store`: the bounded set of observations on one node.
//! * `tracker`: turns the states of local instances into transitions. `recorder`: decides which observations to add.
//! * `past_outage`: inserts an outage that was reported only after its end.
//! * `spans`: when each instance served. `periods`: when the group was online, down or offline.
//! * `phases`: the parts of an outage. `view`: the response of the API.

mod observation;
mod past_outage;
mod periods;
mod phases;
mod recorder;
mod spans;
mod store;
#[cfg(test)]
mod tests;
mod tracker;
mod view;

#[cfg(test)]
use test_support::golden;

pub use observation::{
    BATCH_LEN_MAX, Batch, BatchAck, Fact, FileHeader, Instance, Loss, Observation, StopCause, VersionVector,
    clock_offset_ms,
};
pub use recorder::{PreviousDaemon, Recorder, Silence, Situation};
pub use store::{GROUP_OBSERVATIONS_MAX, OBSERVATIONS_MAX, Store};
pub use tracker::{Tracker, Transition};
pub use view::{Selection, build_history};

/// Converts a duration to milliseconds, saturating on overflow.
fn to_ms(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The time `ms` milliseconds before `time`.
fn ms_before(time: model::Timestamp, ms: u64) -> model::Timestamp {
    model::Timestamp::from_unix_ms(time.unix_ms().saturating_sub(ms))
}

/// The time `ms` milliseconds after `time`.
fn ms_after(time: model::Timestamp, ms: u64) -> model::Timestamp {
    model::Timestamp::from_unix_ms(time.unix_ms().saturating_add(ms))
}
