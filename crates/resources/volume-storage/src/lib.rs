//! The local storage of replicated volumes. The resource monitor runs DRBD on it, `apply` inspects it, and
//! `steadfast volume` exports and deletes it.
//!
//! * [`LocalVolume`]: the files that describe a node's replica.
//! * [`backing`]: the files, logical volumes or device below DRBD.
//! * [`file_system`]: the file system above DRBD, and the copy of existing files into it.
//! * [`inspect`]: whether a node can keep a replica, and which files it has.
//! * [`export()`]: copies the data out of a stopped replica.
//!
//! Every operation can be interrupted by a power failure, and then repeated. Errors are clauses that name their subject.

pub mod backing;
mod export;
pub mod file_system;
mod inspection;
mod local_volume;
mod programs;

pub use export::export;
pub use inspection::{inspect, load_drbd};
pub use local_volume::{LocalVolume, ReplicaState, RuntimeFile};
pub use programs::{run_blocking, run_program};
pub use replication::volume::Standing;
