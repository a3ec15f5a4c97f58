//! Types for the history of the cluster configuration, rollbacks, and waiting for a change.

use crate::word::word_enum;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// A version of the cluster configuration, without its text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigVersionInfo {
    /// The version number. Version 0 is the configuration before the first recorded change.
    pub version: u64,
    /// The revision of the cluster database that created the version.
    pub revision: u64,
    /// The time of the change (RFC 3339); null for version 0.
    pub time: Option<String>,
    /// The author of the change; null for version 0.
    pub author: Option<String>,
    /// A one-line summary of the change.
    pub summary: String,
    /// The earlier version that has the same text, as after a rollback.
    pub restores: Option<u64>,
    /// Whether this is the current version.
    pub current: bool,
}

impl ConfigVersionInfo {
    /// Returns the summary, with the version that the change restored.
    pub fn description(&self) -> String {
        match self.restores {
            Some(restored) => format!("restores version {restored}: {}", self.summary),
            None => self.summary.clone(),
        }
    }
}

/// A version of the cluster configuration exactly as it was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigText {
    /// The version number.
    pub version: u64,
    /// The content of the configuration file.
    pub text: String,
}

/// Query parameters that select two versions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct ConfigDiffQuery {
    /// The old version. The default is the version before `to`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The new version. The default is the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// The differences between two versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigDiff {
    /// The old version.
    pub from: u64,
    /// The new version.
    pub to: u64,
    /// The differences in unified diff format; empty if the texts are equal.
    pub diff: String,
}

/// A request to apply the text of an earlier version as a new version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RollbackRequest {
    /// The version to restore. The default is the one before the current version.
    pub version: Option<u64>,
    /// Report the changes without applying them.
    pub dry_run: bool,
    /// Do not validate changed resources on the nodes that run them.
    pub skip_validation: bool,
}

/// A request to wait until a change of the configuration runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct WaitRequest {
    /// The revision that the apply or rollback request returned. The default is the current revision.
    pub revision: Option<u64>,
    /// The timeout in milliseconds. The default is 5 minutes, and the limit is 24 hours. The wait for a rollback has
    /// the same timeout again.
    pub timeout_ms: Option<u64>,
    /// Restore the previous version if the change fails or times out, even if the client has disconnected by then.
    pub rollback_on_failure: bool,
}

impl WaitRequest {
    /// The default timeout. It exceeds the sum of the default stop and start timeouts of a resource.
    pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(300);

    /// The maximum timeout.
    pub const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);

    /// Returns the requested or the default timeout.
    pub fn timeout(&self) -> Duration {
        self.timeout_ms.map_or(Self::TIMEOUT_DEFAULT, Duration::from_millis)
    }
}

word_enum! {
    /// The state of a configuration change, or of its effect on one group.
    pub enum ChangeState {
        /// The change is in effect.
        Done = "done",
        /// A resource failed, or a group cannot start.
        Failed = "failed",
        /// The change was still in progress when the wait ended.
        Pending = "pending",
        /// A later version changed one of the same groups.
        Superseded = "superseded",
    }
}

/// The effect of a change on one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupProgress {
    /// The group.
    pub group: String,
    /// The state of the change in this group.
    pub state: ChangeState,
    /// Where the group runs, what it is waiting for, or why it failed.
    pub reason: String,
}

/// The result of waiting for a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeResult {
    /// The version that was waited for.
    pub version: u64,
    /// The final state; `pending` after a timeout.
    pub state: ChangeState,
    /// The groups that the change affects.
    pub groups: Vec<GroupProgress>,
    /// The automatic rollback, if one was attempted.
    pub rollback: Option<RollbackResult>,
}

/// The result of an automatic rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RollbackResult {
    /// The version to be restored.
    pub version: u64,
    /// Why it could not be applied; null if it was applied.
    pub error: Option<String>,
    /// The final state of the restored version.
    pub state: ChangeState,
    /// The groups that the rollback affects.
    pub groups: Vec<GroupProgress>,
}

impl ChangeResult {
    /// Returns a one-line summary.
    pub fn headline(&self) -> String {
        let state = match self.state {
            ChangeState::Done => "is in effect",
            ChangeState::Pending => "did not take effect before the timeout",
            ChangeState::Superseded => "was superseded by a later change of the same groups",
            ChangeState::Failed | ChangeState::Other(_) => "failed",
        };
        let rollback = match &self.rollback {
            None => String::new(),
            Some(RollbackResult { version, error: Some(error), .. }) => {
                format!("; version {version} was not restored: {error}")
            }
            Some(RollbackResult { version, state: ChangeState::Done, .. }) => {
                format!("; version {version} was restored and is in effect")
            }
            Some(RollbackResult { version, .. }) => {
                format!("; version {version} was restored, but not all of its groups are running")
            }
        };
        format!("version {} {state}{rollback}", self.version)
    }

    /// Returns one line for each group. If the change did not succeed, only the groups that explain this are listed.
    pub fn details(&self) -> Vec<String> {
        let causes = self.groups.iter().filter(|group| group.state == self.state);
        let after_rollback = self.rollback.iter().flat_map(|rollback| &rollback.groups);
        let after_rollback = after_rollback.filter(|group| group.state != ChangeState::Done);
        causes
            .map(|group| format!("{}: {}", group.group, group.reason))
            .chain(
                after_rollback.map(|group| format!("{}, after the rollback: {}", group.group, group.reason)),
            )
            .collect()
    }
}

#[cfg(test)]
crate::golden::formats!("config-versions": ConfigDiffQuery);
