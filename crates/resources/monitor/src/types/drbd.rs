//! The supervision of DRBD that the agent `ocf:linbit:drbd` and the type `replicated-volume` share.
//!
//! With `fencing resource-and-stonith`, a primary that loses a peer suspends its I/O and calls the `fence-peer`
//! handler. The handler asks this monitor, which responds once the cluster has committed a set without that peer.
//!
//! Every request for a set follows the same order: read the record's version, read DRBD's status, and request the set
//! on condition of that version. A fence always raises the version, so no set that was observed before it can be
//! committed after it.
//!
//! * [`status`] and [`settings`] parse the output of DRBD's tools, which [`utilities`] runs.
//! * [`assessment`] derives the in-sync set and the report from them.
//! * [`record_keeper`] changes the record.
//! * [`demotion`] refuses the demotion of a device that is in use.
//! * [`handlers`] are the commands that DRBD calls, and [`socket`] connects them to the record keeper.

pub(super) mod assessment;
pub(super) mod demotion;
pub mod handlers;
pub(super) mod record_keeper;
mod selinux;
pub(super) mod settings;
pub(super) mod socket;
pub(super) mod status;
#[cfg(test)]
mod tests;
pub(super) mod utilities;

pub(super) use socket::is_managed_primary;
