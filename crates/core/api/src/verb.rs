//! The catalogue of verbs: the changes that can be previewed, each with its required role and its texts.

use model::stored::Role;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A change that can be previewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// `steadfast group move`.
    Move,
    /// `steadfast group promote`.
    Promote,
    /// `steadfast group online`.
    Online,
    /// `steadfast group offline`.
    Offline,
    /// `steadfast maintenance on`.
    MaintenanceOn,
    /// `steadfast maintenance off`.
    MaintenanceOff,
    /// `steadfast cluster stop`.
    ClusterStop,
    /// `steadfast cluster start`.
    ClusterStart,
    /// `steadfast resource clear`.
    Clear,
    /// `steadfast resource restart`.
    Restart,
    /// `steadfast resource fail`.
    Fail,
    /// `steadfast node drain`.
    Drain,
    /// `steadfast node pause`.
    Pause,
    /// `steadfast node resume`.
    Resume,
    /// `steadfast node confirm-down`.
    ConfirmDown,
    /// `steadfast node evict`.
    Evict,
    /// `steadfast repair`.
    Repair,
    /// `steadfast rollout pause`.
    RolloutPause,
    /// `steadfast rollout resume`.
    RolloutResume,
    /// `steadfast rollout abort`.
    RolloutAbort,
    /// `steadfast baseline capture`.
    Capture,
    /// `steadfast baseline raise`.
    Raise,
    /// `steadfast baseline waive`.
    Waive,
    /// `steadfast baseline rollback`.
    Rollback,
    /// `steadfast quorum set`.
    SetThirdVote,
    /// `steadfast quorum clear`.
    ClearThirdVote,
    /// `steadfast credential revoke`.
    Revoke,
    /// `steadfast session end-all`.
    EndSessions,
}

/// The kind of object that a verb acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectKind {
    /// A group.
    Group,
    /// A group, or the whole cluster if no name is given.
    GroupOrAll,
    /// `GROUP/RESOURCE`.
    Resource,
    /// A node.
    Node,
    /// A node, or the whole cluster if no name is given.
    NodeOrAll,
    /// A path, a tiebreaker location or a credential name.
    Text,
    /// The verb takes no subject.
    Nothing,
}

/// A verb in the catalogue. In its texts, `{subject}` stands for the subject.
#[derive(Debug)]
pub struct VerbEntry {
    /// The verb.
    pub verb: Verb,
    /// The least privileged role that may use the verb.
    pub role: Role,
    /// The kind of subject.
    pub subject: SubjectKind,
    /// The button label.
    pub title: &'static str,
    /// A short description of the effect.
    pub meaning: &'static str,
    /// The equivalent arguments of the `steadfast` command.
    pub command: &'static str,
}

impl Verb {
    /// Returns the verb's entry in [`VERBS`].
    pub fn entry(self) -> &'static VerbEntry {
        &VERBS[self as usize]
    }

    /// Returns whether the verb cannot be undone. The console then requires the user to type the subject.
    pub fn is_irreversible(self) -> bool {
        matches!(self, Self::Promote | Self::ConfirmDown | Self::Evict)
    }

    /// Returns whether the verb lowers the baseline, which requires a reason for the record.
    pub fn needs_reason(self) -> bool {
        matches!(self, Self::Waive | Self::Rollback)
    }
}

/// All verbs, in the order of [`Verb`].
pub static VERBS: [VerbEntry; 28] = [
    VerbEntry {
        verb: Verb::Move,
        role: Role::Operator,
        subject: SubjectKind::Group,
        title: "Move {subject}",
        meaning: "The group is stopped on its current node and started on the target node.",
        command: "group move {subject}",
    },
    VerbEntry {
        verb: Verb::Promote,
        role: Role::Administrator,
        subject: SubjectKind::Group,
        title: "Promote {subject}",
        meaning: "The replica becomes the primary. The writes that it has not received are lost.",
        command: "group promote {subject} --accept-data-loss",
    },
    VerbEntry {
        verb: Verb::Online,
        role: Role::Operator,
        subject: SubjectKind::Group,
        title: "Start {subject}",
        meaning: "The group is started on the best available node, and its failures are cleared.",
        command: "group online {subject}",
    },
    VerbEntry {
        verb: Verb::Offline,
        role: Role::Operator,
        subject: SubjectKind::Group,
        title: "Stop {subject}",
        meaning: "The group stays offline until it is started again manually.",
        command: "group offline {subject}",
    },
    VerbEntry {
        verb: Verb::MaintenanceOn,
        role: Role::Operator,
        subject: SubjectKind::GroupOrAll,
        title: "Begin maintenance of {subject}",
        meaning: "Its resources are not started, stopped or moved, even after a failure, until maintenance ends.",
        command: "maintenance on {subject}",
    },
    VerbEntry {
        verb: Verb::MaintenanceOff,
        role: Role::Operator,
        subject: SubjectKind::GroupOrAll,
        title: "End maintenance of {subject}",
        meaning: "Its resources are started, stopped and moved according to their policies again.",
        command: "maintenance off {subject}",
    },
    VerbEntry {
        verb: Verb::ClusterStop,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Stop the cluster",
        meaning: "All groups are stopped in dependency order. They stay offline, even after a reboot, until the \
                  cluster is started.",
        command: "cluster stop",
    },
    VerbEntry {
        verb: Verb::ClusterStart,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Start the cluster",
        meaning: "All groups are started, except those that were taken offline individually.",
        command: "cluster start",
    },
    VerbEntry {
        verb: Verb::Clear,
        role: Role::Operator,
        subject: SubjectKind::Resource,
        title: "Clear the failures of {subject}",
        meaning: "The cluster tries to start the resource again on any node where it may run.",
        command: "resource clear {subject}",
    },
    VerbEntry {
        verb: Verb::Restart,
        role: Role::Operator,
        subject: SubjectKind::Resource,
        title: "Restart {subject}",
        meaning: "The resource and the resources that depend on it are stopped and started on the same node.",
        command: "resource restart {subject}",
    },
    VerbEntry {
        verb: Verb::Fail,
        role: Role::Operator,
        subject: SubjectKind::Resource,
        title: "Fail {subject}",
        meaning: "The cluster reacts as if a health check of the resource had failed.",
        command: "resource fail {subject}",
    },
    VerbEntry {
        verb: Verb::Drain,
        role: Role::Operator,
        subject: SubjectKind::Node,
        title: "Drain {subject}",
        meaning: "The node's groups move to other nodes, and it receives no groups until it is resumed.",
        command: "node drain {subject}",
    },
    VerbEntry {
        verb: Verb::Pause,
        role: Role::Operator,
        subject: SubjectKind::Node,
        title: "Pause {subject}",
        meaning: "The node keeps its groups but receives no new ones until it is resumed.",
        command: "node pause {subject}",
    },
    VerbEntry {
        verb: Verb::Resume,
        role: Role::Operator,
        subject: SubjectKind::Node,
        title: "Resume {subject}",
        meaning: "Groups that prefer this node may fail back to it.",
        command: "node resume {subject}",
    },
    VerbEntry {
        verb: Verb::ConfirmDown,
        role: Role::Administrator,
        subject: SubjectKind::Node,
        title: "Confirm that {subject} is off",
        meaning: "The node's groups start on other nodes immediately. If the node is still running, they run on \
                  two nodes at once (split brain) and corrupt shared data. First verify that the machine is off.",
        command: "node confirm-down {subject}",
    },
    VerbEntry {
        verb: Verb::Evict,
        role: Role::Administrator,
        subject: SubjectKind::Node,
        title: "Evict {subject}",
        meaning: "The node loses its vote and its certificate. To return, it must join the cluster again.",
        command: "node evict {subject}",
    },
    VerbEntry {
        verb: Verb::Repair,
        role: Role::Operator,
        subject: SubjectKind::NodeOrAll,
        title: "Repair {subject}",
        meaning: "The baseline files are restored on one node at a time. Each node is drained first.",
        command: "repair --node {subject}",
    },
    VerbEntry {
        verb: Verb::RolloutPause,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Pause the rollout",
        meaning: "The current node is completed, and no further node is started.",
        command: "rollout pause",
    },
    VerbEntry {
        verb: Verb::RolloutResume,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Resume the rollout",
        meaning: "The rollout continues with the next node, or retries the node that failed.",
        command: "rollout resume",
    },
    VerbEntry {
        verb: Verb::RolloutAbort,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Abort the rollout",
        meaning: "The rollout ends, and the previous files are restored on the unfinished node. An OS update \
                  completes that node instead.",
        command: "rollout abort",
    },
    VerbEntry {
        verb: Verb::Capture,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Capture a baseline",
        meaning: "The files currently on the nodes are recorded as validated.",
        command: "baseline capture",
    },
    VerbEntry {
        verb: Verb::Raise,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Raise the baseline",
        meaning: "The newer files currently on the nodes are recorded as validated.",
        command: "baseline raise",
    },
    VerbEntry {
        verb: Verb::Waive,
        role: Role::Administrator,
        subject: SubjectKind::Text,
        title: "Waive {subject} for a day",
        meaning: "This difference is ignored for one day. When the waiver expires, an alarm is raised and the \
                  difference applies again.",
        command: "baseline waive {subject} --for 1d",
    },
    VerbEntry {
        verb: Verb::Rollback,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Roll the baseline back",
        meaning: "The files of the previous baseline are restored on one node at a time. Each node is drained first.",
        command: "baseline rollback",
    },
    VerbEntry {
        verb: Verb::SetThirdVote,
        role: Role::Administrator,
        subject: SubjectKind::Text,
        title: "Use {subject} as the tiebreaker",
        meaning: "Every node tests the tiebreaker first. A two-node cluster then survives the loss of either node.",
        command: "quorum set {subject}",
    },
    VerbEntry {
        verb: Verb::ClearThirdVote,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Remove the tiebreaker",
        meaning: "In a two-node cluster, one node becomes the only voter. If that node is lost, the other stops too.",
        command: "quorum clear",
    },
    VerbEntry {
        verb: Verb::Revoke,
        role: Role::Administrator,
        subject: SubjectKind::Text,
        title: "Revoke {subject}",
        meaning: "The credential is no longer accepted, and its sessions end.",
        command: "credential revoke {subject}",
    },
    VerbEntry {
        verb: Verb::EndSessions,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "End all sessions",
        meaning: "All users must sign in again, including you.",
        command: "session end-all",
    },
];

#[cfg(test)]
crate::golden::formats!("verb": Verb);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn catalogue_order_matches_enum() {
        assert!(VERBS.iter().all(|entry| entry.verb.entry().verb == entry.verb));
    }
}
