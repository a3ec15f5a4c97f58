//! The protocol version and the verb of each command.

use super::{Command, FencingChange, NodeCapabilities, Role, RolloutChange, RolloutPurpose};
use crate::desired::Profile;

/// The first protocol version that can store this change.
fn fencing_version(change: &FencingChange) -> u32 {
    match change {
        FencingChange::PendingOff { .. } => 5,
        FencingChange::Checked { check, .. } if check.shares_power.is_some() || !check.outlets.is_empty() => {
            5
        }
        _ => 3,
    }
}

/// The first protocol version that can store these capabilities.
fn capabilities_version(capabilities: &NodeCapabilities) -> u32 {
    let NodeCapabilities { gate_holes, images, interfaces, socket_units, storage, units, .. } = capabilities;
    if !gate_holes.is_empty() {
        5
    } else if !images.is_empty() || !interfaces.is_empty() || !socket_units.is_empty() {
        3
    } else if storage.is_some() || units.is_some() {
        2
    } else {
        1
    }
}

impl Command {
    /// The first protocol version that supports the command. A cluster on an older version rejects it before it is
    /// written to the log.
    pub fn since_version(&self) -> u32 {
        match self {
            Self::IfUnchanged { command, .. } => command.since_version().max(2),
            Self::UpdateFencing { change, .. } => fencing_version(change),
            Self::ReportCapabilities { capabilities, .. } => capabilities_version(capabilities),
            Self::ClearFailedStarts { .. } | Self::ConfirmWithdrawals { .. } => 5,
            Self::RestartInstances { .. } | Self::PublishFiles { .. } | Self::ReportFiles { .. } => 4,
            Self::RotateKeys { .. } | Self::AdvanceRotation { .. } | Self::SetMemberKeys { .. } => 4,
            Self::ConfirmConfiguration { .. }
            | Self::BeginRestartGrace { .. }
            | Self::EndRestartGrace { .. } => 3,
            Self::BeginMigration { .. } | Self::AdvanceMigration { .. } => 3,
            Self::SetStopped { .. } | Self::SetSecret { .. } => 3,
            Self::Configure { spec, .. } if spec.profile == Profile::Dedicated => 3,
            Self::StartRollout { purpose: RolloutPurpose::OsUpdate(_), .. }
            | Self::AdvanceRollout {
                change:
                    RolloutChange::Confirm { .. }
                    | RolloutChange::Postpone { .. }
                    | RolloutChange::FinishOsUpdate { .. },
                ..
            } => 3,
            Self::ChangeReservation { .. } | Self::ConfirmStopped { .. } => 3,
            Self::ChangeReplicas { .. } | Self::AllowPromotion { .. } | Self::DistrustReplicas {} => 3,
            Self::Restore { .. } | Self::ConfirmOldNodeDown { .. } => 3,
            Self::OwnAll { .. }
            | Self::EndSessions {}
            | Self::CreateCredential { role: Role::Viewer | Role::Operator, .. }
            | Self::SetAttribute { .. }
            | Self::AdmitWitness { .. }
            | Self::SetVotePlace { .. }
            | Self::NumberVotePlace { .. }
            | Self::Sealed { .. } => 2,
            Self::CreateToken { witness: true, .. } => 2,
            _ => 1,
        }
    }

    /// A short verb phrase that describes the command in logs and errors. It never contains a secret.
    pub fn verb(&self) -> &'static str {
        match self {
            Self::Form { .. } | Self::Restore { .. } => "form the cluster",
            Self::Configure { .. } => "apply the cluster configuration",
            Self::CreateToken { .. } => "create a join token",
            Self::Admit { .. } | Self::AdmitWitness { .. } => "admit a member",
            Self::SetVotePlace { .. } | Self::NumberVotePlace { .. } => "set or update the tiebreaker",
            Self::Confirm { .. } => "confirm a node",
            Self::UpdateFencing { .. } => "record the state of fence devices",
            Self::UpdateNode { .. } | Self::SetMemberKeys { .. } => "update a node",
            Self::Own { .. } | Self::OwnAll { .. } => "assign groups to nodes",
            Self::Release { .. } => "release groups",
            Self::Revoke { .. } => "revoke a lost node's groups",
            Self::ConfirmConfiguration { .. } | Self::ConfirmWithdrawals { .. } => "confirm a configuration",
            Self::BeginRestartGrace { .. } | Self::EndRestartGrace { .. } => "keep groups over a restart",
            Self::BeginMigration { .. } | Self::AdvanceMigration { .. } => "migrate a group",
            Self::SetPrimary { .. } => "set the primary",
            Self::ChangeReplicas { .. } | Self::DistrustReplicas {} => "change the replica record",
            Self::AllowPromotion { .. } => "allow a promotion with data loss",
            Self::RestartInstances { .. } => "request a rolling restart",
            Self::ChangeReservation { .. } | Self::ConfirmStopped { .. } => "change a reservation record",
            Self::RecordFailure { .. } => "record a failure",
            Self::SetAttribute { .. } => "set an attribute",
            Self::ClearFailures { .. } | Self::ClearFailedStarts { .. } => "clear failures",
            Self::SetNodeIntent { .. } => "drain, pause or resume a node",
            Self::SetGroup { .. } => "change the desired state of a group",
            Self::SetMaintenance { .. } => "turn maintenance mode on or off",
            Self::SetStopped { .. } => "stop or start the cluster",
            Self::ReportCapabilities { .. } => "report a node's protection mechanisms",
            Self::ConfirmDown { .. } | Self::ConfirmOldNodeDown { .. } => "confirm that a node is down",
            Self::SettleProfile { .. } => "complete a profile change",
            Self::Evict { .. } => "evict a node",
            Self::RotateKeys { .. } | Self::AdvanceRotation { .. } => "rotate the cluster's keys",
            Self::IfUnchanged { command, .. } => command.verb(),
            Self::EndSessions {} => "end all sessions",
            Self::CreateCredential { role: Role::Administrator, .. } => "create a credential",
            Self::CreateCredential { .. } => "create a credential with this role",
            Self::RevokeCredential { .. } => "revoke a credential",
            Self::SetSecret { .. } => "set or remove a secret",
            Self::PublishFiles { .. } | Self::ReportFiles { .. } => "publish or report the files of a group",
            Self::InstallBaseline { .. } => "install a baseline",
            Self::AddSigner { .. } | Self::RemoveSigner { .. } => "change the baseline signers",
            Self::ReportReadiness { .. } | Self::ReportTypes { .. } => "report readiness",
            Self::StartRollout { purpose: RolloutPurpose::OsUpdate(_), .. } => "start an OS update",
            Self::StartRollout { .. } => "start a rollout",
            Self::AdvanceRollout { .. } | Self::ControlRollout { .. } => "advance or control a rollout",
            Self::RecordUse { .. } => "record the files used at run time",
            Self::Sealed { .. } => "store an encrypted change",
        }
    }
}
