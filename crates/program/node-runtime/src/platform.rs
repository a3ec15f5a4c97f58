//! The platform of a node: its own machine, or a process that it shares with other nodes.

use peer_network::network::{MemoryHost, Network};
use std::path::PathBuf;

/// A node's network, and its access to the machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Platform {
    /// The node has its own process, and manages the machine.
    Machine,
    /// For tests. The node has no lease gate, watchdog, cgroups, drills, rollouts or journal, and manages no addresses.
    InProcess {
        host: MemoryHost,
        /// The program `steadfast`, which is started as a monitor with only the types `dummy` and `process`.
        program: PathBuf,
    },
}

impl Platform {
    pub fn owns_machine(&self) -> bool {
        matches!(self, Self::Machine)
    }

    pub fn peer_network(&self) -> Network {
        match self {
            Self::Machine => Network::Kernel,
            Self::InProcess { host, .. } => Network::Memory(host.clone()),
        }
    }
}
