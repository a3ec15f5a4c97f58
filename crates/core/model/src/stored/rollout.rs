//! Rollouts, which bring nodes to a validated set of components one at a time.

use super::{Content, OsUpdate, PackageScheme, PackageVersion, SignedBaseline};
use crate::{AbsolutePath, ContentHash, GroupName, NodeId, RolloutId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The progress of a rollout. Only one runs at a time, and the last one is kept until the next starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRecord {
    /// The rollout id.
    pub id: RolloutId,
    /// Purpose of the rollout.
    pub purpose: RolloutPurpose,
    /// The baseline that nodes are updated to and then compared against; `None` for the current baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Arc<SignedBaseline>>,
    /// The start time.
    pub started: Timestamp,
    /// The actor that started the rollout.
    pub by: String,
    /// The nodes, in rollout order.
    pub order: Vec<NodeId>,
    /// The time in seconds for which each node is observed before the next one starts.
    #[serde(default)]
    pub soak_s: u64,
    /// The nodes that have been updated.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub done: BTreeSet<NodeId>,
    /// The node that is being updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turn: Option<RolloutTurn>,
    /// The overall state.
    pub state: RolloutState,
    /// Follow-up tasks for the administrator, one sentence each.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub remarks: BTreeSet<String>,
}

/// The purpose of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutPurpose {
    /// Restore the current baseline on the nodes.
    Repair,
    /// Return the nodes to an earlier baseline.
    Rollback,
    /// Install a bundle.
    Bundle {
        /// The bundle name.
        name: String,
        /// The bundle version.
        version: String,
        /// The bundle's packages, in installation order.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        packages: Vec<BundledPackage>,
    },
    /// Run an update command on the nodes. Since protocol 3.
    OsUpdate(OsUpdate),
}

/// An unmodified package in a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundledPackage {
    /// The package name.
    pub name: String,
    /// The package version.
    pub version: String,
    /// The version ordering scheme.
    pub scheme: PackageScheme,
    /// The hash of the package file.
    pub blake3: ContentHash,
}

/// The progress of the node that is being updated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutTurn {
    /// The node.
    pub node: NodeId,
    /// The current stage.
    pub stage: RolloutStage,
    /// The start time of the current stage.
    pub since: Timestamp,
    /// The groups that depend on replaced files. The node counts as verified once one of them has started on it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub tries: BTreeSet<GroupName>,
    /// The failure that caused the node to roll back. In an OS update, the latest failure of the soak stage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<RolloutFailure>,
}

/// The stage that a node failed at, with the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutFailure {
    /// The stage that failed.
    pub stage: RolloutStage,
    /// A one-sentence reason.
    pub reason: String,
}

/// The stage of a node's update. Every stage can be restarted from its beginning, regardless of how far it got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutStage {
    /// Fetches the required files and checks the preconditions. Changes nothing.
    Preparing,
    /// Moves the node's groups away.
    Draining,
    /// Installs the files.
    Applying,
    /// Restarts whatever still uses replaced files.
    Restarting,
    /// Tests whether the affected groups can start on the node.
    Probing,
    /// Returns the node to service and observes it.
    Soaking,
    /// Restores the previous files.
    RollingBack,
}

/// The state of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutState {
    /// The rollout is in progress.
    Running,
    /// The current node is completed, and no other node is started.
    Paused {
        /// The actor that paused the rollout.
        by: String,
    },
    /// The current node is rolled back, and no other node is started.
    Aborting {
        /// The actor that aborted the rollout.
        by: String,
    },
    /// A node failed. The rollout waits for an administrator.
    Failed {
        /// The node.
        node: NodeId,
        /// The stage and reason of the failure.
        #[serde(flatten)]
        failure: RolloutFailure,
        /// The time of the failure.
        at: Timestamp,
    },
    /// The rollout was aborted.
    Aborted {
        /// The actor that aborted the rollout.
        by: String,
        /// The time when the rollout ended.
        at: Timestamp,
    },
    /// All nodes have been updated.
    Finished {
        /// The completion time.
        at: Timestamp,
    },
}

/// A step of a rollout, as nodes report it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutChange {
    /// The leader starts the update of a node.
    Begin {
        /// The node that the change concerns.
        node: NodeId,
    },
    /// A node has completed a stage.
    Pass {
        /// The node that the change concerns.
        node: NodeId,
        /// The completed stage.
        stage: RolloutStage,
        /// The groups that depend on replaced files.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        tries: BTreeSet<GroupName>,
        /// Follow-up tasks for the administrator, one sentence each.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        remarks: BTreeSet<String>,
    },
    /// A node is already up to date.
    Skip {
        /// The node that the change concerns.
        node: NodeId,
    },
    /// A node has failed a stage.
    Fail {
        /// The node that the change concerns.
        node: NodeId,
        /// The stage and reason of the failure.
        #[serde(flatten)]
        failure: RolloutFailure,
    },
    /// The leader reports that all nodes have been updated.
    Finish,
    /// A node checks that its view of an OS update is current, before it runs the command or reboots. Changes nothing.
    /// Since protocol 3.
    Confirm {
        /// The node that the change concerns.
        node: NodeId,
        /// The stage that the node is about to perform.
        stage: RolloutStage,
        /// The start time of that stage.
        since: Timestamp,
    },
    /// The leader returns a node to service that an OS update has not changed yet, because another member is down. The
    /// node's turn begins again later. Since protocol 3.
    Postpone {
        /// The node that the change concerns.
        node: NodeId,
    },
    /// The leader reports that an OS update has completed on all nodes. Since protocol 3.
    FinishOsUpdate {
        /// The raised baseline, if the update has changed components.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        baseline: Option<Arc<SignedBaseline>>,
        /// The reason why the baseline could not be raised.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_raised: Option<String>,
    },
}

/// An administrator's command to a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutControl {
    /// Do not start another node.
    Pause,
    /// Continue, and retry the node that failed.
    Resume,
    /// End the rollout, and roll back the current node.
    Abort,
}

/// A node's local record of what a rollout has replaced, for use in a rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutJournal {
    /// The rollout that the journal belongs to.
    pub rollout: RolloutId,
    /// The previous state of each replaced path.
    pub files: BTreeMap<AbsolutePath, FileBefore>,
    /// The previous version of each package; `None` if it was not installed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub packages: BTreeMap<String, Option<PackageVersion>>,
}

/// The former content of a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileBefore {
    /// The content; `None` if the path did not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Content>,
    /// Permissions, as in chmod(1).
    #[serde(default)]
    pub mode: u32,
    /// The user id of the owner.
    #[serde(default)]
    pub uid: u32,
    /// The group id.
    #[serde(default)]
    pub gid: u32,
    /// The extended attributes (xattr(7)), in base64.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
}

impl RolloutRecord {
    /// Whether the rollout has finished or was aborted, so that another one may start.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, RolloutState::Aborted { .. } | RolloutState::Finished { .. })
    }

    /// The parameters of the rollout if it is an OS update.
    pub fn os_update(&self) -> Option<&OsUpdate> {
        match &self.purpose {
            RolloutPurpose::OsUpdate(update) => Some(update),
            _ => None,
        }
    }

    /// Whether the leader completes this stage, and not the node that is being updated.
    pub fn is_completed_by_leader(&self, stage: RolloutStage) -> bool {
        stage == RolloutStage::Soaking || (stage == RolloutStage::Draining && self.os_update().is_some())
    }

    /// Whether the rollout currently keeps this node drained.
    pub fn drains(&self, node: NodeId) -> bool {
        let drained = |turn: &RolloutTurn| {
            turn.node == node && !matches!(turn.stage, RolloutStage::Preparing | RolloutStage::Soaking)
        };
        self.turn.as_ref().is_some_and(drained)
    }

    /// Whether this node should match the rollout's target instead of the current baseline.
    pub fn has_target(&self, node: NodeId) -> bool {
        let has_begun_applying = |turn: &RolloutTurn| {
            use RolloutStage::{Applying, Probing, Restarting, Soaking};
            turn.node == node && matches!(turn.stage, Applying | Restarting | Probing | Soaking)
        };
        self.target.is_some()
            && !matches!(self.state, RolloutState::Aborted { .. })
            && (self.done.contains(&node) || self.turn.as_ref().is_some_and(has_begun_applying))
    }
}

impl fmt::Display for RolloutPurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Repair => f.write_str("repair"),
            Self::Rollback => f.write_str("rollback"),
            Self::Bundle { name, version, .. } => write!(f, "bundle {name} {version}"),
            Self::OsUpdate(_) => f.write_str("OS update"),
        }
    }
}

impl fmt::Display for RolloutStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Preparing => "preparing",
            Self::Draining => "draining",
            Self::Applying => "applying",
            Self::Restarting => "restarting",
            Self::Probing => "probing",
            Self::Soaking => "soaking",
            Self::RollingBack => "rolling back",
        })
    }
}
