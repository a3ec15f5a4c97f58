//! Component benchmarks: detection latency, monitoring cost and hashing speed.

mod closed;
mod detection;
mod noise;
mod stand;
mod verify;

pub(crate) use closed::measure as closure;
pub(crate) use detection::measure as detection;
pub(crate) use noise::measure as noise;
pub(crate) use verify::{measure as verify, missing as verify_missing};
