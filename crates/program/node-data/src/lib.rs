//! The files of a node, apart from the cluster database.
//!
//! * [`DataDir`]: the data directory, locked by one daemon at a time.
//! * [`identity`]: the node's membership, and the incarnations of its data directory.
//! * [`FileWatch`] and [`WriteProbe`]: whether the directory still has its files, and can be written to.
//! * [`EventLog`]: the numbered events of this node.
//! * [`HistoryFile`]: the outage history of the groups.
//! * [`plan_record`]: the plans that this node made, with their inputs.
//! * [`AcknowledgedFile`]: the position that this node has acknowledged to other nodes, until the next reboot.
//! * [`disk_space`] and [`clock`]: free space, time and randomness of this machine.
//!
//! This crate has no knowledge of the cluster and does not communicate with other nodes.

mod acknowledged;
mod auxiliary_database;
pub mod boot;
pub mod clock;
pub mod data_dir;
pub mod disk_space;
pub mod event_log;
mod file_watch;
mod history_file;
pub mod identity;
pub mod idle;
mod node_mask;
pub mod plan_record;
mod write_probe;

#[cfg(test)]
use test_support::golden;

pub use acknowledged::AcknowledgedFile;
pub use data_dir::DataDir;
pub use event_log::EventLog;
pub use file_store::write_atomic;
pub use file_watch::FileWatch;
pub use history_file::HistoryFile;
pub use node_mask::NodeMask;
pub use plan_record::PlanRecord;
pub use write_probe::WriteProbe;
