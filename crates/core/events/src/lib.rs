//! The catalogue of numbered events: one entry per event, with cause and remedy.
//!
//! An event is a struct with typed fields ([`NodeEvicted`], [`QuorumLost`], …). The code that detects
//! a condition builds the struct and converts it into a [`Draft`]. The node's event log turns the
//! draft into a [`model::stored::EventRecord`] by adding the sequence number, the node and the
//! timestamp. The id, level and text of an event are therefore defined once, in [`catalogue`], and
//! code cannot set a field that the message lacks.
//!
//! Ids below 20000 are those of Microsoft's cluster service, and are used only where the meaning is
//! the same. `tests/catalogue.rs` lists each with its source; all are verified except 1059, which is
//! marked as unverified there. Native ids start at 20000.
//!
//! This crate performs no I/O and reads no clock.
//!
//! See [`catalogue`] for the entries, `draft` for how a message is rendered, and `CONTRIBUTING.md`
//! for how to add an event.

pub mod catalogue;
mod draft;
mod entry;
mod explain;
mod render;

pub use catalogue::arbitration::*;
pub use catalogue::components::*;
pub use catalogue::configuration::*;
pub use catalogue::daemon::*;
pub use catalogue::database::*;
pub use catalogue::files::*;
pub use catalogue::forming::*;
pub use catalogue::groups::*;
pub use catalogue::membership::*;
pub use catalogue::migration::*;
pub use catalogue::network::*;
pub use catalogue::os_updates::*;
pub use catalogue::replication::*;
pub use catalogue::reservations::*;
pub use catalogue::resources::*;
pub use catalogue::security::*;
pub use catalogue::versions::*;
pub use draft::Draft;
pub use entry::{Entry, Field, Level};
pub use explain::{UnknownEventError, entries, entry, explain, find, push_paragraph};
