//! The note that the monitor leaves for the daemon about a systemd service or the server of an agent, which may run
//! outside its gated cgroup.
//!
//! It is a file in the monitors' runtime directory, so it outlives both processes but not a reboot.

use crate::ResourceId;
use std::path::{Path, PathBuf};
use std::time::Duration;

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
    /// The service is stopped or runs in its slice, and systemd would start it there.
    ConfinedUnit,
}

const SOCKET_ACTIVATED: &str = "socket-activated";
const CONFINED_AGENT: &str = "confined-agent";
const CONFINED_UNIT: &str = "confined-unit";

impl UnitNote {
    /// The interval at which the daemon reads the notes.
    pub const SCAN_INTERVAL: Duration = Duration::from_secs(1);

    /// The content of its file.
    pub fn as_str(&self) -> &str {
        match self {
            Self::SocketActivated => SOCKET_ACTIVATED,
            Self::Adopted(cgroup) => cgroup,
            Self::ConfinedAgent => CONFINED_AGENT,
            Self::ConfinedUnit => CONFINED_UNIT,
        }
    }

    /// Parses the content of a file. Only the cgroup of a service is accepted: any other contains unrelated processes.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            SOCKET_ACTIVATED => Some(Self::SocketActivated),
            CONFINED_AGENT => Some(Self::ConfinedAgent),
            CONFINED_UNIT => Some(Self::ConfinedUnit),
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
