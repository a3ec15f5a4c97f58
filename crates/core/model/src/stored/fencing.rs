//! The recorded state of a node's fence devices. Since protocol 3.

use crate::{AbsolutePath, Incarnation, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The fencing state of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FencingRecord {
    /// The boot that the node reported last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot: Option<BootRecord>,
    /// The node may be running `on` of a storage fence, which would undo a concurrent `off`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unfencing: bool,
    /// The devices that fence this node, by their files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub devices: BTreeMap<AbsolutePath, FenceDeviceRecord>,
    /// The nodes that have sent an `off` for this node that may still take effect. Since protocol 5.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pending_offs: BTreeSet<NodeId>,
}

/// A daemon process and the boot of the machine in which it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootRecord {
    /// The daemon's incarnation.
    pub incarnation: Incarnation,
    /// An opaque value that changes with every boot, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_id: Option<String>,
}

/// The state of one fence device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FenceDeviceRecord {
    /// The latest periodic check by each node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<NodeId, FenceDeviceCheck>,
    /// How long the latest successful fence took.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_duration_ms: Option<u64>,
    /// The boot that the device claims to have terminated, until the node rejoins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unverified: Option<BootRecord>,
    /// Why the device is no longer used. A verified fence clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distrusted: Option<String>,
    /// Why `on` failed after a fence, until the node rejoins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub power_on_problem: Option<String>,
}

/// The result of a periodic check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FenceDeviceCheck {
    /// The longest time that a fence can take, if the device's file could be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Why the checking node cannot use the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Whether a power cut of the node also disables the device, if its file could be read. Since protocol 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shares_power: Option<bool>,
    /// Opaque identifiers of the outlets that the device switches. Since protocol 5.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub outlets: BTreeSet<String>,
}

/// A change to a [`FencingRecord`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FencingChange {
    /// The node runs. This verifies or refutes every unverified fence.
    Running {
        /// The node's current boot.
        boot: BootRecord,
    },
    /// The node is about to run `on` of a storage fence, or has finished.
    Unfencing {
        /// False when it has finished.
        in_progress: bool,
    },
    /// A node has checked a device.
    Checked {
        /// The device's file.
        device: AbsolutePath,
        /// The checking node.
        by: NodeId,
        /// The result.
        check: FenceDeviceCheck,
    },
    /// A device has confirmed that the node is off.
    PoweredOff {
        /// The device's file.
        device: AbsolutePath,
        /// The node's boot before the fence.
        boot: BootRecord,
        /// How long the device took.
        duration_ms: u64,
    },
    /// A device has failed to power the node on again.
    PowerOnFailed {
        /// The device's file.
        device: AbsolutePath,
        /// The agent's error.
        problem: String,
    },
    /// Whether an `off` that a node has sent may still take effect. Since protocol 5.
    PendingOff {
        /// The node that ran the agent.
        by: NodeId,
        /// False once the `off` is confirmed, or the agent's timeout has passed.
        is_pending: bool,
    },
    /// The node kept sending heartbeats after a device had confirmed that it is off.
    StillRunning {
        /// The device's file.
        device: AbsolutePath,
    },
}
