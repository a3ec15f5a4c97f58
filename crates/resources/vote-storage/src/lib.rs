//! One small record in a place that runs no code, changed by compare-and-swap: a directory that several nodes mount, an
//! object in an S3-compatible store, or a block of a shared disk.
//!
//! * [`Place`] names the place, and opens it.
//! * [`VoteStorage::read`] reads the record, and [`VoteStorage::replace`] changes it if it is still the one that was
//!   read. Of several nodes that change one version, one succeeds.
//! * [`VoteStorage::try_out`] refuses a place that does not keep this promise, and measures it.
//! * [`VoteStorage::probe`] tests that a place in use can still be written, and measures it again.
//!
//! Every access ends at the caller's deadline, also if the server hangs. One access to a place is under way at a time,
//! one more waits, and others are refused.
//!
//! Deliberately absent: any idea of what the record means.

mod credentials;
mod directory;
mod disk;
mod error;
mod object;
mod place;
mod probe;
mod record;
mod storage;
mod trial;
mod turns;
mod worker;

pub use error::StorageError;
pub use place::{Place, PlaceError};
pub use probe::{Latency, Probe};
pub use record::RECORD_BYTES_MAX;
pub use storage::{Found, Replacement, Version, VoteStorage};
pub use trial::Trial;
