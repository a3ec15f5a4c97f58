//! The interface between the node daemon, its resource monitors and native plug-ins.
//!
//! The daemon never loads third-party code. That code runs in a *monitor*, which has its own process and cgroup. One
//! monitor handles the built-in types, OCF agents and systemd units, and each native plug-in has its own
//! `steadfast-plugin-host`. All monitors use the same protocol over a socket pair:
//!
//! * [`frame`]: length-prefixed JSON documents of bounded size. The first message negotiates the version.
//! * [`message`]: messages from the daemon ([`ToMonitor`]) and from a monitor ([`FromMonitor`]).
//! * [`verb`]: the operations on a resource, named after those of Windows resource DLLs and of OCF.
//! * [`outcome`]: the result of an operation.
//! * [`instance`]: the identity and configuration of a resource.
//! * [`notes`]: the values that agents set; [`cluster`]: the cluster state that they can query.
//! * [`unit_note`]: what the monitor found out about a systemd service, for its lease gate.
//! * [`listener`]: the sockets on which a service waits for clients.
//! * [`latest`]: the bounded queue for messages that the other side has not read yet.
//! * [`metadata`]: the description of a type; [`check`]: validation of parameters against it.
//! * [`abi`]: the C side of native plug-ins, the mirror of `include/steadfast_plugin.h`.
//!
//! This crate contains only data and its encoding, and uses no clock, process or socket. The plug-in host, which must
//! start even on a damaged system, depends on little else.

#![warn(missing_docs)]

pub mod abi;
pub mod check;
pub mod cluster;
pub mod deadline;
pub mod drill;
pub mod error_quote;
pub mod frame;
pub mod instance;
pub mod latest;
pub mod listener;
pub mod message;
pub mod metadata;
pub mod notes;
pub mod outcome;
pub mod probe;
pub mod replication;
pub mod reservation;
pub mod unit_note;
pub mod verb;
pub mod volume;

#[cfg(test)]
use test_support::golden;

pub use check::ParameterProblem;
pub use cluster::Cluster;
pub use instance::{Checks, Instance, ResourceId};
pub use latest::CoalescingQueue;
pub use message::{FromMonitor, Hello, ToMonitor};
pub use metadata::{Kind, Parameter, TypeDescription};
pub use notes::{Note, Notes};
pub use outcome::{CallVerdict, Failure, Outcome, Role};
pub use verb::Verb;
