//! Reads from the kernel what a running service does (docs/design/observation.md).
//!
//! * [`sockets`]: the listeners of a network namespace, their queues, and its packet sockets.
//! * [`ServiceCgroups`]: the processes of a service, and the sockets that they have created.
//! * [`ProcessScan`]: what those processes have open, and the directories in which they keep state.
//!
//! Nothing here signals, traces or connects to a service. `execution::observation` decides what the facts mean.

mod cgroups;
mod processes;
pub mod sockets;
mod state;

pub use cgroups::ServiceCgroups;
pub use processes::ProcessScan;
