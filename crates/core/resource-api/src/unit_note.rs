//! The note that the monitor leaves for the daemon about a systemd service that is not in its gated slice.
//!
//! It is a file in the monitors' runtime directory, so it outlives both processes but not a reboot.

use crate::ResourceId;
use std::path::{Path, PathBuf};

/// The reason for which a service is not in its slice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnitNote {
    /// A socket unit starts it. Its listening socket belongs to systemd's cgroup, which cannot be gated.
    SocketActivated,
    /// It was running before the cluster managed it, and stays in this cgroup until it stops. The path is systemd's
    /// `ControlGroup` property, which is relative to the root of the cgroup hierarchy.
    Adopted(String),
}

const SOCKET_ACTIVATED: &str = "socket-activated";

impl UnitNote {
    /// The content of its file.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::SocketActivated => SOCKET_ACTIVATED,
            Self::Adopted(cgroup) => cgroup,
        }
    }

    /// Parses the content of a file. Only the cgroup of a service is accepted: any other contains unrelated processes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            SOCKET_ACTIVATED => Some(Self::SocketActivated),
            _ => {
                (text.starts_with('/') && text.ends_with(".service")).then(|| Self::Adopted(text.to_owned()))
            }
        }
    }

    /// The file that holds the note of a resource.
    #[must_use]
    pub fn path(run_dir: &Path, id: &ResourceId) -> PathBuf {
        run_dir.join("units").join(id.file_name())
    }
}
