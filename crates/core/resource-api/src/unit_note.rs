//! The note that the monitor leaves for the daemon about a systemd service that is not in its gated slice, or about
//! the server of an agent that may run outside its gated cgroup.
//!
//! It is a file in the monitors' runtime directory, so it outlives both processes but not a reboot.

use crate::ResourceId;
use std::path::{Path, PathBuf};

/// The location of a service's processes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnitNote {
    /// A socket unit starts it. Its listening socket belongs to systemd's cgroup, which cannot be gated.
    SocketActivated,
    /// It was running before the cluster managed it, and stays in this cgroup until it stops. The path is systemd's
    /// `ControlGroup` property, which is relative to the root of the cgroup hierarchy.
    Adopted(String),
    /// The server of an agent is stopped, or runs in the resource's cgroup.
    ConfinedAgent,
}

const SOCKET_ACTIVATED: &str = "socket-activated";
const CONFINED_AGENT: &str = "confined-agent";

impl UnitNote {
    /// The content of its file.
    pub fn as_str(&self) -> &str {
        match self {
            Self::SocketActivated => SOCKET_ACTIVATED,
            Self::Adopted(cgroup) => cgroup,
            Self::ConfinedAgent => CONFINED_AGENT,
        }
    }

    /// Parses the content of a file. Only the cgroup of a service is accepted: any other contains unrelated processes.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            SOCKET_ACTIVATED => Some(Self::SocketActivated),
            CONFINED_AGENT => Some(Self::ConfinedAgent),
            _ => {
                (text.starts_with('/') && text.ends_with(".service")).then(|| Self::Adopted(text.to_owned()))
            }
        }
    }

    /// The file that holds the note of a resource.
    pub fn path(run_dir: &Path, id: &ResourceId) -> PathBuf {
        run_dir.join("units").join(id.file_name())
    }
}
