//! The catalogue of verbs: the changes that can be previewed, with the role and the words of each.

use model::stored::Role;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A change that can be previewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// `steadfast group move`.
    Move,
    /// `steadfast group online`.
    Online,
    /// `steadfast group offline`.
    Offline,
    /// `steadfast maintenance on`.
    MaintenanceOn,
    /// `steadfast maintenance off`.
    MaintenanceOff,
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

/// The kind of thing that a verb acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectKind {
    /// A group.
    Group,
    /// A group, or without a name the cluster.
    GroupOrAll,
    /// `GROUP/RESOURCE`.
    Resource,
    /// A node.
    Node,
    /// A node, or without a name the cluster.
    NodeOrAll,
    /// A path, a place or the name of a credential.
    Text,
    /// It takes no subject.
    Nothing,
}

/// A verb in the catalogue. In its texts, `{subject}` stands for the subject.
#[derive(Debug)]
pub struct VerbEntry {
    /// The verb.
    pub verb: Verb,
    /// The weakest role that may use it.
    pub role: Role,
    /// The kind of its subject.
    pub subject: SubjectKind,
    /// The words on its button.
    pub title: &'static str,
    /// Its effect, in a sentence or two.
    pub meaning: &'static str,
    /// The arguments of `steadfast` that do the same.
    pub command: &'static str,
}

impl Verb {
    /// Its entry in [`VERBS`].
    #[must_use]
    pub fn entry(self) -> &'static VerbEntry {
        &VERBS[self as usize]
    }

    /// Whether it cannot be undone, so that the console wants the subject typed.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::ConfirmDown | Self::Evict)
    }

    /// Whether it lowers the baseline, which is recorded with a reason.
    #[must_use]
    pub fn needs_reason(self) -> bool {
        matches!(self, Self::Waive | Self::Rollback)
    }
}

/// All verbs, in the order of [`Verb`].
pub static VERBS: [VerbEntry; 25] = [
    VerbEntry {
        verb: Verb::Move,
        role: Role::Operator,
        subject: SubjectKind::Group,
        title: "Move {subject}",
        meaning: "It is stopped where it is, and started on the other node.",
        command: "group move {subject}",
    },
    VerbEntry {
        verb: Verb::Online,
        role: Role::Operator,
        subject: SubjectKind::Group,
        title: "Start {subject}",
        meaning: "It is started on the best node. Its failures are forgotten.",
        command: "group online {subject}",
    },
    VerbEntry {
        verb: Verb::Offline,
        role: Role::Operator,
        subject: SubjectKind::Group,
        title: "Stop {subject}",
        meaning: "It stays down until somebody starts it again.",
        command: "group offline {subject}",
    },
    VerbEntry {
        verb: Verb::MaintenanceOn,
        role: Role::Operator,
        subject: SubjectKind::GroupOrAll,
        title: "Begin maintenance of {subject}",
        meaning: "Nothing of it is started, stopped or moved, not even if it fails, until maintenance ends.",
        command: "maintenance on {subject}",
    },
    VerbEntry {
        verb: Verb::MaintenanceOff,
        role: Role::Operator,
        subject: SubjectKind::GroupOrAll,
        title: "End maintenance of {subject}",
        meaning: "It is started, stopped and moved again as its policies say.",
        command: "maintenance off {subject}",
    },
    VerbEntry {
        verb: Verb::Clear,
        role: Role::Operator,
        subject: SubjectKind::Resource,
        title: "Clear the failures of {subject}",
        meaning: "It is tried again wherever it may run.",
        command: "resource clear {subject}",
    },
    VerbEntry {
        verb: Verb::Restart,
        role: Role::Operator,
        subject: SubjectKind::Resource,
        title: "Restart {subject}",
        meaning: "It is stopped and started on its node, with the resources that need it.",
        command: "resource restart {subject}",
    },
    VerbEntry {
        verb: Verb::Fail,
        role: Role::Operator,
        subject: SubjectKind::Resource,
        title: "Fail {subject}",
        meaning: "The cluster reacts as if a check of it had failed.",
        command: "resource fail {subject}",
    },
    VerbEntry {
        verb: Verb::Drain,
        role: Role::Operator,
        subject: SubjectKind::Node,
        title: "Drain {subject}",
        meaning: "Its groups move to other nodes, and it gets none until it is resumed.",
        command: "node drain {subject}",
    },
    VerbEntry {
        verb: Verb::Pause,
        role: Role::Operator,
        subject: SubjectKind::Node,
        title: "Pause {subject}",
        meaning: "It keeps its groups, and gets no others until it is resumed.",
        command: "node pause {subject}",
    },
    VerbEntry {
        verb: Verb::Resume,
        role: Role::Operator,
        subject: SubjectKind::Node,
        title: "Resume {subject}",
        meaning: "Groups that prefer this node may come back.",
        command: "node resume {subject}",
    },
    VerbEntry {
        verb: Verb::ConfirmDown,
        role: Role::Administrator,
        subject: SubjectKind::Node,
        title: "Confirm that {subject} is off",
        meaning: "Its groups start elsewhere at once. If the node is still running, they run twice, and shared \
                  data is damaged. Look at the machine first.",
        command: "node confirm-down {subject}",
    },
    VerbEntry {
        verb: Verb::Evict,
        role: Role::Administrator,
        subject: SubjectKind::Node,
        title: "Evict {subject}",
        meaning: "The node loses its vote and its certificate. To come back it has to join anew.",
        command: "node evict {subject}",
    },
    VerbEntry {
        verb: Verb::Repair,
        role: Role::Operator,
        subject: SubjectKind::NodeOrAll,
        title: "Repair {subject}",
        meaning: "The files of the baseline are restored, on one node at a time. Its groups move away first.",
        command: "repair --node {subject}",
    },
    VerbEntry {
        verb: Verb::RolloutPause,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Pause the rollout",
        meaning: "The present node is finished, and no other is begun.",
        command: "rollout pause",
    },
    VerbEntry {
        verb: Verb::RolloutResume,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Resume the rollout",
        meaning: "It goes on with the next node, or tries the failed one again.",
        command: "rollout resume",
    },
    VerbEntry {
        verb: Verb::RolloutAbort,
        role: Role::Operator,
        subject: SubjectKind::Nothing,
        title: "Abort the rollout",
        meaning: "It ends, and the unfinished node gets its former files back.",
        command: "rollout abort",
    },
    VerbEntry {
        verb: Verb::Capture,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Capture a baseline",
        meaning: "The files that the nodes have now count as validated.",
        command: "baseline capture",
    },
    VerbEntry {
        verb: Verb::Raise,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Raise the baseline",
        meaning: "The newer files that the nodes have now count as validated.",
        command: "baseline raise",
    },
    VerbEntry {
        verb: Verb::Waive,
        role: Role::Administrator,
        subject: SubjectKind::Text,
        title: "Waive {subject} for a day",
        meaning: "This difference does not count for a day. Then there is an alarm, and it counts again.",
        command: "baseline waive {subject} --for 1d",
    },
    VerbEntry {
        verb: Verb::Rollback,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Roll the baseline back",
        meaning: "One node after the other gets the files of the former baseline. Its groups move away first.",
        command: "baseline rollback",
    },
    VerbEntry {
        verb: Verb::SetThirdVote,
        role: Role::Administrator,
        subject: SubjectKind::Text,
        title: "Give {subject} the third vote",
        meaning: "Every node tries the place out first. Then either of two nodes may be lost.",
        command: "quorum set {subject}",
    },
    VerbEntry {
        verb: Verb::ClearThirdVote,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "Remove the third vote",
        meaning: "Of two nodes, one votes alone afterwards. If that one is lost, the other stops too.",
        command: "quorum clear",
    },
    VerbEntry {
        verb: Verb::Revoke,
        role: Role::Administrator,
        subject: SubjectKind::Text,
        title: "Revoke {subject}",
        meaning: "Its holder is refused from then on, and its sessions end.",
        command: "credential revoke {subject}",
    },
    VerbEntry {
        verb: Verb::EndSessions,
        role: Role::Administrator,
        subject: SubjectKind::Nothing,
        title: "End all sessions",
        meaning: "Every browser has to sign in again, this one too.",
        command: "session end-all",
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_verb_finds_its_own_entry() {
        assert!(VERBS.iter().all(|entry| entry.verb.entry().verb == entry.verb));
    }
}
