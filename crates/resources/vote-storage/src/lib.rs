//! Stores one small record in passive shared storage, updated by compare-and-swap: a directory that several nodes
//! mount, an object in an S3-compatible store, or a block of a shared disk.
//!
//! * [`VoteLocation`] identifies the storage and opens it.
//! * [`VoteStorage::read`] reads the record, and [`VoteStorage::replace`] updates it if it is unchanged since that
//!   read. If several nodes update the same version, only one succeeds.
//! * [`VoteStorage::run_trial`] rejects a location that does not provide this guarantee, and measures its latency.
//! * [`VoteStorage::begin_race`] does the same for updates from two nodes.
//! * [`VoteStorage::probe`] tests that a location in use is still writable, and measures its latency again.
//! * [`VoteStorage::verify_condition`] tests that it still rejects an update of another version.
//! * [`VoteStorage::server`] identifies the machine that provides it.
//!
//! Every access returns by the caller's deadline, even if the server hangs. For each location, one access is in
//! progress at a time, one more can be queued, and further ones are rejected.
//!
//! This crate does not interpret the record.

mod condition;
mod credentials;
mod directory;
mod disk;
mod error;
mod limiter;
mod location;
mod object;
mod probe;
mod race;
mod record;
mod server;
mod storage;
mod trial;
mod worker;

pub use condition::INVALIDATED_RECORD;
pub use error::StorageError;
pub use location::{ParseLocationError, VoteLocation};
pub use probe::{Latency, Probe};
pub use race::Race;
pub use record::RECORD_BYTES_MAX;
pub use server::Server;
pub use storage::{RecordSnapshot, ReplaceOutcome, Version, VoteStorage};
pub use trial::Trial;
