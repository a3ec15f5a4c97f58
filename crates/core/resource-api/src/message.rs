//! Messages between a daemon and a monitor.
//!
//! The daemon starts with [`ToMonitor::Hello`], which lists its protocol versions. The monitor responds with
//! [`FromMonitor::Hello`]: either with the version that both will use, or with its own range, after which it exits.
//! Each call gets exactly one response, in any order. A monitor has no persistent state: the daemon sends everything
//! again to its successor, which probes to find out what is running.

use crate::cluster::Cluster;
use crate::instance::{Instance, ResourceId};
use crate::metadata::TypeDescription;
use crate::notes::Note;
use crate::outcome::Outcome;
use crate::verb::Verb;
use model::{GroupName, ResourceName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

/// The oldest and newest protocol version that this software supports.
pub const VERSIONS: (u32, u32) = (1, 1);

/// The first message in each direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest version that the sender supports.
    pub oldest: u32,
    /// The newest version that the sender supports.
    pub newest: u32,
    /// The sender's software, for logs.
    pub software: String,
}

impl Hello {
    /// Creates the message with the versions that this software supports.
    pub fn current(software: impl Into<String>) -> Self {
        Self { oldest: VERSIONS.0, newest: VERSIONS.1, software: software.into() }
    }

    /// The newest version that both sides support.
    pub fn newest_common(&self, other: &Self) -> Option<u32> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

/// From the daemon to a monitor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "say", rename_all = "kebab-case")]
pub enum ToMonitor {
    /// The first message.
    Hello {
        /// The versions.
        hello: Hello,
        /// The monitor's node name and directories.
        place: MonitorEnvironment,
    },
    /// Lists the available types. The response is [`FromMonitor::Types`].
    List,
    /// Requests the description of a type. The response is [`FromMonitor::Described`].
    Describe {
        /// The type.
        #[serde(rename = "type")]
        kind: TypeName,
    },
    /// Registers a resource for calls, or updates the parameters of an open one.
    Open {
        /// The resource to open.
        instance: Instance,
    },
    /// Unregisters a resource without stopping it.
    Close {
        /// Id of the resource.
        id: ResourceId,
    },
    /// Runs an operation. The response is [`FromMonitor::Answer`].
    Call {
        /// The id that identifies the response. It is never reused on a connection.
        call: u64,
        /// Id of the resource.
        id: ResourceId,
        /// The verb to call it with.
        verb: Verb,
        /// The timeout in milliseconds. When it expires, the processes started by the call are killed.
        deadline_ms: u64,
        /// Additional arguments of the verb, such as the peer of a migration.
        #[serde(default)]
        arguments: BTreeMap<String, String>,
    },
    /// Cancels a call whose response is no longer needed.
    Cancel {
        /// The id of the call.
        call: u64,
    },
    /// Starts or stops monitoring a resource. Changes are reported by [`FromMonitor::Changed`].
    Watch {
        /// Id of the resource.
        id: ResourceId,
        /// Whether the resource is watched from now on.
        on: bool,
    },
    /// A note set by an agent. The daemon sends all known notes after the handshake, and later those set elsewhere.
    Note {
        /// The note.
        note: Note,
    },
    /// Updates the cluster state that agents can query.
    Cluster {
        /// The complete state.
        cluster: Cluster,
    },
    /// Allows a group to run here until a deadline. When the deadline passes, the monitor stops the group regardless of
    /// the daemon's state, reports [`FromMonitor::Expired`], and starts none of its resources until it is leased again.
    Lease {
        /// The group.
        group: GroupName,
        /// Deadline: nanoseconds on CLOCK_BOOTTIME.
        until_boot_ns: u64,
        /// The stop order: the lists are stopped sequentially, and the resources within a list in parallel.
        stops: Vec<Vec<ResourceName>>,
        /// The resources whose processes are killed before the stop begins, because a successor may already run.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        kills: Vec<ResourceName>,
    },
    /// Extends the deadline of leased groups whose lease has not expired.
    Renew {
        /// The groups.
        groups: Vec<GroupName>,
        /// Deadline: nanoseconds on CLOCK_BOOTTIME.
        until_boot_ns: u64,
    },
    /// As [`Self::Renew`], for all leased groups.
    RenewAll {
        /// Deadline: nanoseconds on CLOCK_BOOTTIME.
        until_boot_ns: u64,
    },
    /// Removes the deadline of a group that no longer runs here.
    Unlease {
        /// The group.
        group: GroupName,
    },
    /// A liveness check. The monitor responds immediately with [`FromMonitor::Pong`], even while it is busy.
    Ping {
        /// The value that identifies the response.
        nonce: u64,
    },
    /// Makes the monitor exit. Running resources are not stopped.
    Quit,
}

impl ToMonitor {
    /// Whether the message may overtake earlier messages that are not urgent. A deadline must not pass, and a monitor
    /// must not count as hung, because thousands of calls are queued. Urgent messages keep their order.
    pub fn is_urgent(&self) -> bool {
        match self {
            Self::Hello { .. }
            | Self::Lease { .. }
            | Self::Renew { .. }
            | Self::RenewAll { .. }
            | Self::Unlease { .. }
            | Self::Ping { .. } => true,
            Self::List
            | Self::Describe { .. }
            | Self::Open { .. }
            | Self::Close { .. }
            | Self::Call { .. }
            | Self::Cancel { .. }
            | Self::Watch { .. }
            | Self::Note { .. }
            | Self::Cluster { .. }
            | Self::Quit => false,
        }
    }
}

/// The environment in which a monitor runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitorEnvironment {
    /// The node name, which is passed to agents.
    pub node: String,
    /// The monitor's directory for files that do not have to survive a reboot.
    pub run_dir: PathBuf,
    /// The directory under which each resource gets a cgroup, if cgroup v2 is writable. Otherwise a resource's
    /// processes are tracked by process group and parent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cgroup: Option<PathBuf>,
}

/// From a monitor to the daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "say", rename_all = "kebab-case")]
pub enum FromMonitor {
    /// The first message.
    Hello {
        /// The versions.
        hello: Hello,
    },
    /// The available types.
    Types {
        /// The types, sorted by name.
        types: Vec<TypeAvailability>,
    },
    /// The description of a type.
    Described {
        /// The type.
        #[serde(rename = "type")]
        kind: TypeName,
        /// The description; `None` if the type does not exist or provides none.
        description: Option<TypeDescription>,
        /// The reason why there is no description.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        reason: String,
    },
    /// The response to a call.
    Answer {
        /// The id of the call.
        call: u64,
        /// Outcome of the call.
        outcome: Outcome,
        /// The duration of the call, in microseconds.
        took_us: u64,
    },
    /// The state of a watched resource has changed.
    Changed {
        /// Id of the resource.
        id: ResourceId,
        /// The new state.
        outcome: Outcome,
        /// How the change was detected.
        noticed_by: NoticedBy,
        /// The number of earlier changes that this one superseded before they were sent.
        #[serde(default, skip_serializing_if = "is_zero")]
        left_out: u64,
    },
    /// The deadline of a group has passed, and the monitor is stopping the group. This message precedes every response
    /// and state change that the stop causes.
    Expired {
        /// The group.
        group: GroupName,
        /// When the stop began: nanoseconds on CLOCK_BOOTTIME.
        at_boot_ns: u64,
    },
    /// An agent has set a new or changed note.
    Note {
        /// The note.
        note: Note,
    },
    /// A message from an instance of a replicated group.
    Replication {
        /// Id of the resource.
        id: ResourceId,
        /// The message.
        message: crate::replication::ReplicationMessage,
    },
    /// Another host uses the address of a resource that is online. The resource is not changed.
    DuplicateAddress {
        /// The address and the other host.
        found: DuplicateAddress,
    },
    /// The firewall rules of a running container were missing, and have been restored.
    NetworkRepaired {
        /// Id of the resource.
        id: ResourceId,
    },
    /// A watched resource runs, but was down for a while without having been reported as failed.
    PastOutage {
        /// The resource and the times.
        outage: PastOutage,
    },
    /// The library of a native plug-in cannot be used, and the process exits after this message. Only the types of that
    /// library become unavailable on this node.
    LoadFailed {
        /// Path of the library.
        library: PathBuf,
        /// The stage that failed.
        stage: LoadStage,
        /// The problems, one sentence each.
        problems: Vec<String>,
    },
    /// The response to [`ToMonitor::Ping`].
    Pong {
        /// The nonce of the ping.
        nonce: u64,
    },
}

/// An IP address conflict with another host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuplicateAddress {
    /// The resource that is online here with the address.
    pub id: ResourceId,
    /// The address.
    pub address: IpAddr,
    /// The interface on whose network the other host is.
    pub interface: String,
    /// The hardware address of the other host, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// An outage that a service manager has ended by restarting the resource. A new monitor may report it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastOutage {
    /// The resource.
    pub id: ResourceId,
    /// When it stopped running: nanoseconds on CLOCK_BOOTTIME.
    pub began_boot_ns: u64,
    /// When it ran again: nanoseconds on CLOCK_BOOTTIME.
    pub ended_boot_ns: u64,
    /// Why it was restarted.
    pub cause: RestartCause,
    /// The cause in words.
    pub text: String,
}

/// The reason why a service manager restarted a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartCause {
    /// The resource exited or failed.
    Failure,
    /// A user or a program outside the cluster requested the restart.
    Request,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The stage at which loading a native plug-in failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LoadStage {
    /// The library or one of its dependencies is missing or invalid. The supervisor detects this before it starts the
    /// host process.
    Check,
    /// The library could not be loaded, or is not a plug-in.
    Load,
    /// The library was loaded, but its startup function failed or returned an invalid table.
    Startup,
}

/// The availability of a type on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeAvailability {
    /// The type name.
    pub name: TypeName,
    /// The reason why the type is unavailable; `None` if it is available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// How a change was detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoticedBy {
    /// An immediate notification from the kernel or the service manager.
    Event,
    /// The quick health check.
    LooksAlive,
    /// The thorough health check.
    IsAlive,
}

#[cfg(test)]
crate::golden::formats!(
    "message": Hello, ToMonitor, MonitorEnvironment, FromMonitor, DuplicateAddress, LoadStage,
    TypeAvailability, NoticedBy, PastOutage, RestartCause,
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_common_version_is_negotiated() {
        let hello = |oldest, newest| Hello { oldest, newest, software: String::new() };
        assert_eq!(hello(1, 3).newest_common(&hello(2, 5)), Some(3));
        assert_eq!(hello(1, 1).newest_common(&hello(1, 1)), Some(1));
        assert_eq!(hello(1, 2).newest_common(&hello(3, 4)), None);
    }
}
