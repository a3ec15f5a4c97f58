//! Plan execution on the leader and on each node, as state machines without I/O.
//!
//! The leader replans whenever an input of its last plan changes, and dispatches only the steps that have no
//! unmet prerequisite ([`executor`]). A change of ownership is proposed to the cluster database; every other step
//! becomes an [`Order`] to a node. The node ([`runner`]) checks each order against its ownerships and its lease,
//! passes lease deadlines to the gates and resource monitors, and stops any group that it may no longer run,
//! without waiting for an order. It sends its state to the leader in a [`Report`].
//!
//! ```text
//!   leader:  reports, database --> overview (a View) --> planner --> executor --> orders, proposals
//!   node:    orders, lease, database, monitor results --> runner --> calls, gates, deadlines, reports
//! ```
//!
//! No plan is persisted, so a leader that fails in the middle of one leaves nothing to resume. The next leader
//! reads the database and the reports, and plans again. For the same reason, the code waits for the state that a
//! step produces, never for the step itself.
//!
//! An *instance* is a group on one node; a clone has several. An *ownership* is a node's right to run an instance
//! in one generation.
//!
//! Placement (crate `planner`), lease accounting (crate `lease`) and all I/O are outside this crate.
//! Read next: [`order`], [`runner`], [`executor`]; then [`leader`] and [`member`], the loops that drive them.

pub mod arbitrated;
pub mod config_change;
pub mod digest;
pub mod drill;
pub mod executor;
pub mod fencing;
pub mod files;
pub mod forecast;
pub mod former_members;
pub mod images;
pub mod leader;
pub mod maintenance;
pub mod member;
mod migration;
pub mod observation;
pub mod occupied;
pub mod order;
pub mod overview;
mod primaries;
pub mod protection;
pub mod replicas;
pub mod reservations;
pub mod runner;
pub mod shutdown;
pub mod takeover_wait;

#[cfg(test)]
use test_support::golden;

pub use executor::{Dispatch, Executor, RequestKey};
pub use order::{InstanceReport, ObservedFailure, Order, Report, ReportAck, Reports, ResourceReport};
pub use runner::{Clock, Effect, Notice, Runner, Target, WatchdogDeadline};
pub use runner::{DEFAULT_OFFLINE_TIMEOUT, DEFAULT_ONLINE_TIMEOUT};
