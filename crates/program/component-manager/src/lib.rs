//! Manages the components of a node: the files that its resources depend on.
//!
//! * [`components`] monitors them, compares them with the baseline, and reports differences. It also drafts, verifies
//!   and installs baselines.
//! * [`rollouts`] brings nodes to a baseline, one at a time.
//! * [`bundles`] receives signed files and packages, and rolls them out.
//! * [`guard`] writes the policy of the package manager guard, and reports the installations that it blocked.
//!
//! The daemon runs the tasks of this crate, and gives them access to the cluster and the node through [`Host`].
//! The comparison logic is in the crate `baselines`, which does no I/O.

pub mod bundles;
pub mod components;
mod error;
pub mod guard;
mod node;
pub mod peer_endpoints;
pub mod rollouts;

#[cfg(test)]
use test_support::golden;

pub use error::{CallError, DatabaseClosed, RequestError, WriteError};
pub use node::{Cluster, Host, Node, Placement, Workload};
