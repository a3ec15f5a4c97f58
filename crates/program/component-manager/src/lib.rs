//! The components of a node: the files that its resources need.
//!
//! * [`components`] watches them, compares them with the validated baseline, and reports differences. Baselines are
//!   drafted, checked and installed there.
//! * [`rollouts`] brings nodes to a baseline, one after the other.
//! * [`bundles`] takes in signed files and packages, and rolls them out.
//! * [`guard`] writes the files that the guard of package managers reads, and reports what it refused.
//!
//! The daemon runs the tasks of this crate. What they need of the cluster and of the node it provides as a [`Host`].
//! The crate `baselines` judges components, without I/O.

pub mod bundles;
pub mod components;
mod error;
pub mod guard;
mod node;
pub mod peer_requests;
pub mod rollouts;

pub use error::{CallError, RequestError, WriteError};
pub use node::{Cluster, Host, Node, Placement, Workload};
