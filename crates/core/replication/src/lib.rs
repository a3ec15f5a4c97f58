//! The rules that decide which replica may be promoted, so that no acknowledged write is lost.
//!
//! The cluster database records an *in-sync set* for each replicated group ([`model::stored::ReplicaRecord`]). The
//! invariant is that the primary waits for every member before it acknowledges a write. `docs/design/replication.md`
//! numbers the rules and gives their reasons; `tests/model.rs` checks them exhaustively.
//!
//! * [`record`]: the changes of the record, applied by the cluster database.
//! * [`sync_set`]: the order in which a primary changes the record and the replicas that it waits for.
//! * [`selection`]: which replicas the primary wants in the set.
//! * [`eligibility`]: which instances the leader may promote, and why the others may not be.
//! * [`repair`]: what a replica must do before it follows the primary.
//! * [`volume`]: the next step of a replica of a replicated volume.

pub mod eligibility;
pub mod record;
pub mod repair;
pub mod selection;
pub mod sync_set;
pub mod volume;
