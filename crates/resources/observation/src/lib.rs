//! Reads from the kernel what a running service does (docs/design/observation.md).
//!
//! * [`sockets`]: the listeners of a network namespace, their queues, and its packet sockets.
//! * [`ServiceCgroups`]: the processes of a service, and the sockets that they have created.
//! * [`ProcessScan`]: what those processes have open, and the directories in which they keep state.
//! * [`FileTrace`], [`UsedFiles`]: the programs, modules and configuration that they read.
//! * [`probes`]: whether a port can be reached, without a connection.
//!
//! Nothing here signals, stops or connects to a service. `execution::observation` decides what the facts mean.

mod cgroups;
mod file_trace;
mod namespaces;
pub mod probes;
mod processes;
pub mod sockets;
mod state;
mod used_files;

pub use cgroups::ServiceCgroups;
pub use file_trace::FileTrace;
pub use namespaces::{find_private_network, run_in_network};
pub use processes::{ProcessScan, ProcessStart};
pub use used_files::{FileUse, UseTime, UsedFiles, replace_bytecode_with_source};
