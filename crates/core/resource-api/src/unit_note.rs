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
    /// It was running before the cluster managed it, and stays in this cgroup until it stops. systemd would start it in
    /// its slice. The path is systemd's `ControlGroup` property, which is relative to the root of the cgroup hierarchy.
    Adopted(String),
    /// The server of an agent is stopped, or runs in the resource's cgroup.
    ConfinedAgent,
    /// The service is stopped or runs in its slice, and systemd would start it there.
    ConfinedUnit,
    /// Other nodes must not rely on the gate of the service.
    Unconfined {
        /// The reason.
        cause: Escape,
        /// The cgroup in which it was adopted and still runs. That has a gate, which must still be renewed.
        adopted: Option<String>,
    },
}

/// The way in which a service can serve clients from outside its slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Escape {
    /// A socket unit starts it. Its listening socket belongs to systemd's cgroup, which cannot be gated.
    Socket,
    /// systemd would start or restart it in another slice.
    OtherSlice,
}

impl Escape {
    const ALL: [Self; 2] = [Self::Socket, Self::OtherSlice];

    fn as_str(self) -> &'static str {
        match self {
            Self::Socket => "socket-activated",
            Self::OtherSlice => "other-slice",
        }
    }
}

const CONFINED_AGENT: &str = "confined-agent";
const CONFINED_UNIT: &str = "confined-unit";

/// Only the cgroup of a service is accepted: any other contains unrelated processes.
fn parse_cgroup(text: &str) -> Option<String> {
    (text.starts_with('/') && text.ends_with(".service")).then(|| text.to_owned())
}

impl UnitNote {
    /// The interval at which the daemon reads the notes.
    pub const SCAN_INTERVAL: Duration = Duration::from_secs(1);

    /// The content of its file.
    pub fn to_text(&self) -> String {
        match self {
            Self::Adopted(cgroup) => cgroup.clone(),
            Self::ConfinedAgent => CONFINED_AGENT.to_owned(),
            Self::ConfinedUnit => CONFINED_UNIT.to_owned(),
            Self::Unconfined { cause, adopted: None } => cause.as_str().to_owned(),
            Self::Unconfined { cause, adopted: Some(cgroup) } => format!("{}\n{cgroup}", cause.as_str()),
        }
    }

    /// Parses the content of a file.
    pub fn parse(text: &str) -> Option<Self> {
        let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
        if let Some(cause) = Escape::ALL.into_iter().find(|cause| cause.as_str() == first) {
            return Some(Self::Unconfined { cause, adopted: parse_cgroup(rest) });
        }
        match text {
            CONFINED_AGENT => Some(Self::ConfinedAgent),
            CONFINED_UNIT => Some(Self::ConfinedUnit),
            _ => parse_cgroup(text).map(Self::Adopted),
        }
    }

    /// The cgroup outside the slice that needs a gate.
    pub fn adopted_cgroup(&self) -> Option<&str> {
        match self {
            Self::Adopted(cgroup) => Some(cgroup),
            Self::Unconfined { adopted, .. } => adopted.as_deref(),
            Self::ConfinedAgent | Self::ConfinedUnit => None,
        }
    }

    /// The reason why other nodes must not rely on the gate.
    pub fn escape(&self) -> Option<Escape> {
        match self {
            Self::Unconfined { cause, .. } => Some(*cause),
            Self::Adopted(_) | Self::ConfinedAgent | Self::ConfinedUnit => None,
        }
    }

    /// The file that holds the note of a resource.
    pub fn path(run_dir: &Path, id: &ResourceId) -> PathBuf {
        run_dir.join("units").join(id.file_name())
    }
}
