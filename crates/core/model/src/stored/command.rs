//! The writes of the cluster database: what is proposed, replicated and applied.

use super::{
    ClusterRecord, CredentialKind, NodeIntent, NodeMeans, ProtocolRange, ReadinessRecord, Rejection, Role,
    RolloutChange, RolloutControl, RolloutPurpose, SignedBaseline, SoftwareVersion, TypeProblem, VotePlace,
};
use crate::desired::{ClusterSpec, Profile};
use crate::{
    AbsolutePath, ClusterName, CredentialName, Endpoint, Generation, GroupName, Incarnation, NodeId,
    NodeName, RequestId, ResourceName, Revision, RolloutId, Secret, Timestamp, TokenId, TypeName,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// A command with everything that applying it may not find out by itself: the time, who asked,
/// and an id by which a retry is recognised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Drawn by the node that took the request.
    pub request: RequestId,
    /// The proposer's wall clock.
    pub at: Timestamp,
    /// Who asked for the change.
    pub actor: Actor,
    /// The change.
    pub command: Command,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {} ({})", self.command.verb(), self.actor, self.request)
    }
}

/// The next owner of a group, with the fields of [`Command::Own`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewOwner {
    /// The group.
    pub group: GroupName,
    /// The node.
    pub node: NodeId,
    /// Only if this is still the group's latest generation.
    pub if_generation: Generation,
    /// It is moved because it failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failover: bool,
}

/// The author of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Actor {
    /// A user of a node's local socket.
    Local {
        /// The node.
        node: NodeName,
        /// The user's number.
        uid: u32,
    },
    /// A holder of a credential.
    Credential(CredentialName),
    /// A node, by itself.
    Node(NodeName),
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { node, uid: 0 } => write!(f, "root on {node}"),
            Self::Local { node, uid } => write!(f, "uid {uid} on {node}"),
            Self::Credential(name) => write!(f, "credential {name}"),
            Self::Node(name) => write!(f, "node {name}"),
        }
    }
}

/// A change of the cluster database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    /// Another command, refused if somebody has asked for a change since a revision. Since protocol 2.
    IfUnchanged {
        /// The revision that its author has seen.
        revision: Revision,
        /// The command.
        command: Box<Command>,
    },
    /// Signs all browsers out. Since protocol 2.
    EndSessions {},
    /// The first command of every cluster.
    Form {
        /// Its identity.
        cluster: ClusterRecord,
        /// Its first member, confirmed at once.
        node: NewNode,
    },
    /// Replaces what the administrator asked for, as a whole.
    Configure {
        /// The cluster the file is meant for.
        cluster: ClusterName,
        /// What the file means.
        spec: ClusterSpec,
        /// The file itself.
        text: String,
        /// Only if nobody has asked for a change since this revision.
        if_revision: Option<Revision>,
    },
    /// Makes a join token.
    CreateToken {
        /// Its public part.
        token: TokenId,
        /// BLAKE3 of its secret part, hexadecimal.
        secret_hash: String,
        /// The only node that may use it.
        node: Option<NodeName>,
        /// From when on it is refused.
        expires: Timestamp,
        /// It admits a witness, and nothing else. Since protocol 2.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        witness: bool,
    },
    /// Admits a node that showed a token.
    Admit {
        /// The token.
        token: TokenId,
        /// BLAKE3 of the secret it showed.
        secret_hash: String,
        /// The node.
        node: NewNode,
    },
    /// Admits a witness that showed a token. Since protocol 2.
    AdmitWitness {
        /// The token.
        token: TokenId,
        /// BLAKE3 of the secret it showed.
        secret_hash: String,
        /// The witness.
        witness: NewNode,
    },
    /// Gives a place a third vote. A former place loses its vote. Since protocol 2.
    SetVotePlace {
        /// The place; its record exists.
        place: VotePlace,
    },
    /// The record of a third vote has a new number. Since protocol 2.
    NumberVotePlace {
        /// The third vote.
        node: NodeId,
        /// Its number, if it is higher than the known one.
        number: u64,
    },
    /// A node's join is complete: its token is used up.
    Confirm {
        /// The node.
        node: NodeId,
    },
    /// Records something about the fence devices of a node. Since protocol 3.
    UpdateFencing {
        /// The node that the devices fence.
        node: NodeId,
        /// The change.
        change: super::FencingChange,
    },
    /// A member came back with other addresses, software or incarnation.
    UpdateNode {
        /// The node.
        node: NodeId,
        /// Where it serves now.
        endpoints: Vec<Endpoint>,
        /// What it speaks now.
        protocol: ProtocolRange,
        /// What it runs now.
        software: SoftwareVersion,
        /// Its present life.
        incarnation: Incarnation,
    },
    /// A member says how the resource types stand on it.
    ReportTypes {
        /// The node.
        node: NodeId,
        /// As [`super::NodeRecord::types`].
        types: BTreeMap<TypeName, Option<TypeProblem>>,
    },
    /// A node is to own a group. Of one that is no clone, whoever had it before has released it, or the
    /// proposer has waited until nothing of it can be effective any more.
    Own {
        /// The group.
        group: GroupName,
        /// The node.
        node: NodeId,
        /// Only if this is still the group's latest generation.
        if_generation: Generation,
        /// It is moved because it failed.
        #[serde(default)]
        failover: bool,
    },
    /// All of these as by [`Self::Own`], or none. Since protocol 2.
    OwnAll {
        /// Each group once.
        owners: Vec<NewOwner>,
    },
    /// A node has these no more: it says so itself, or somebody knows who has waited, fenced it, or looked.
    Release {
        /// The node.
        node: NodeId,
        /// What. Ownerships of another generation are passed over.
        copies: Vec<(GroupName, Generation)>,
    },
    /// A node may not run these any more. It may not know that yet.
    Revoke {
        /// The node.
        node: NodeId,
        /// What. Ownerships of another generation are passed over.
        copies: Vec<(GroupName, Generation)>,
    },
    /// A node runs these copies exactly as configured, so their protection no longer covers earlier configurations.
    /// Since protocol 3.
    ConfirmConfiguration {
        /// The node.
        node: NodeId,
        /// The copies. Ownerships of another generation are ignored.
        copies: Vec<(GroupName, Generation)>,
        /// The revision that the node has applied. The command is refused if the configuration may have changed since.
        as_of: Revision,
    },
    /// A daemon is about to exit and to leave these copies running: see [`super::RestartGrace`]. Since protocol 3.
    BeginRestartGrace {
        /// The node.
        node: NodeId,
        /// The daemon that exits.
        incarnation: Incarnation,
        /// The copies. Revoked ownerships and those of another generation are ignored.
        copies: Vec<(GroupName, Generation)>,
    },
    /// A restarted daemon has put these groups under its ordinary lease again. Since protocol 3.
    EndRestartGrace {
        /// The node.
        node: NodeId,
        /// Each group with the daemon that requested its grace period. The grace period of another daemon remains.
        groups: Vec<(GroupName, Incarnation)>,
    },
    /// A copy may become the primary, or is none any more.
    SetPrimary {
        /// The group.
        group: GroupName,
        /// The node.
        node: NodeId,
        /// The ownership in which that holds.
        generation: Generation,
        /// Whether the copy is primary from now on.
        primary: bool,
    },
    /// A resource failed.
    RecordFailure {
        /// The group.
        group: GroupName,
        /// The resource.
        resource: ResourceName,
        /// The node.
        node: NodeId,
        /// It could not be started, rather than having run.
        at_start: bool,
        /// Why, in a line.
        reason: String,
    },
    /// An agent keeps an attribute that outlives restarts. Since protocol 2.
    SetAttribute {
        /// Of which node; nothing: of the whole cluster.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<NodeId>,
        /// Its name.
        name: String,
        /// Its value; nothing: it has none any more.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value: Option<String>,
    },
    /// Failures are to be forgotten.
    ClearFailures {
        /// The group.
        group: GroupName,
        /// Of which resource; nothing: of all.
        resource: Option<ResourceName>,
        /// On which node; nothing: on all.
        node: Option<NodeId>,
    },
    /// A node is to be used, or not.
    SetNodeIntent {
        /// The node.
        node: NodeName,
        /// The wanted state of the node.
        intent: NodeIntent,
    },
    /// Something is wanted of a group.
    SetGroup {
        /// The group.
        group: GroupName,
        /// The change.
        change: GroupChange,
    },
    /// Whether anything is started, stopped or moved at all.
    SetMaintenance {
        /// True: nothing is.
        on: bool,
    },
    /// A member says what guards what it runs.
    ReportMeans {
        /// The node.
        node: NodeId,
        /// The means of protection that the node has.
        means: NodeMeans,
    },
    /// Somebody has made sure that a node runs nothing.
    ConfirmDown {
        /// The node.
        node: NodeName,
        /// The life of its daemon that ended. If the node has begun another one since, nothing changes. Without: whichever
        /// it was. Since protocol 2.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        incarnation: Option<Incarnation>,
    },
    /// All leases of the profile before this one have ended.
    SettleProfile {
        /// The present one.
        profile: Profile,
    },
    /// Removes a node for good.
    Evict {
        /// Its name.
        node: NodeName,
    },
    /// Makes an administrator's credential.
    CreateCredential {
        /// Its name.
        name: CredentialName,
        /// How it is proven.
        kind: CredentialKind,
        /// What it permits.
        role: Role,
        /// From when on it is refused.
        expires: Option<Timestamp>,
    },
    /// Removes a credential.
    RevokeCredential {
        /// Its name.
        name: CredentialName,
    },
    /// Nodes are measured by this from now on. Whether it is signed by enough of those who may is the
    /// proposer's to know, and every node looks again before it uses it.
    InstallBaseline {
        /// The one after the present one.
        baseline: Arc<SignedBaseline>,
    },
    /// Somebody may sign baselines.
    AddSigner {
        /// Name of the signer.
        name: String,
        /// Ed25519, base64.
        public_key: String,
        /// The other half, where the cluster itself signs: its seed, base64.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        private_key: Option<Secret>,
        /// From when on its signatures are refused under new baselines.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires: Option<Timestamp>,
    },
    /// Somebody may not sign baselines any more.
    RemoveSigner {
        /// Name of the signer.
        name: String,
    },
    /// A member says how its components stand beside the baseline.
    ReportReadiness {
        /// The node.
        node: NodeId,
        /// The node's readiness.
        readiness: ReadinessRecord,
    },
    /// Nodes are to be brought to a validated set, one after the other.
    StartRollout {
        /// Purpose of the rollout.
        purpose: RolloutPurpose,
        /// What they are brought to; nothing: the present baseline.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Arc<SignedBaseline>>,
        /// Which nodes, in which order.
        order: Vec<NodeId>,
        /// So many seconds each is watched before the next one begins.
        #[serde(default)]
        soak_s: u64,
    },
    /// A rollout goes on.
    AdvanceRollout {
        /// The rollout.
        rollout: RolloutId,
        /// The change.
        change: RolloutChange,
    },
    /// Somebody wants something of the rollout that is under way.
    ControlRollout {
        /// The administrator's command to the rollout.
        control: RolloutControl,
    },
    /// What a subject was seen to use while it ran, all of it.
    RecordUse {
        /// Which, as in a baseline.
        subject: String,
        /// The files; none: what was known of it is forgotten.
        files: BTreeSet<AbsolutePath>,
    },
    /// Any other command, as a witness stores it: encrypted with a key that only data nodes have. It is never applied.
    Sealed {
        /// The command in JSON, encrypted; base64.
        contents: String,
    },
}

impl Command {
    /// The first version whose members read it. A cluster that speaks an older one refuses it before it is written.
    #[must_use]
    pub fn since_version(&self) -> u32 {
        match self {
            Self::ConfirmConfiguration { .. }
            | Self::BeginRestartGrace { .. }
            | Self::EndRestartGrace { .. } => 3,
            Self::ReportMeans { means, .. } if !means.socket_units.is_empty() => 3,
            Self::OwnAll { .. }
            | Self::IfUnchanged { .. }
            | Self::EndSessions {}
            | Self::CreateCredential { role: Role::Viewer | Role::Operator, .. }
            | Self::SetAttribute { .. }
            | Self::AdmitWitness { .. }
            | Self::SetVotePlace { .. }
            | Self::NumberVotePlace { .. }
            | Self::Sealed { .. } => 2,
            Self::UpdateFencing { .. } => 3,
            Self::CreateToken { witness: true, .. } => 2,
            Self::ReportMeans { means, .. } if means.storage.is_some() || means.units.is_some() => 2,
            _ => 1,
        }
    }

    /// What it does, in a word or two, for logs and events. Never holds a secret.
    #[must_use]
    pub fn verb(&self) -> &'static str {
        match self {
            Self::Form { .. } => "form the cluster",
            Self::Configure { .. } => "apply a declaration",
            Self::CreateToken { .. } => "create a join token",
            Self::Admit { .. } => "admit a node",
            Self::AdmitWitness { .. } => "admit a witness",
            Self::SetVotePlace { .. } => "set the third vote",
            Self::NumberVotePlace { .. } => "number the third vote's record",
            Self::Confirm { .. } => "confirm a node",
            Self::UpdateFencing { .. } => "record the state of fence devices",
            Self::UpdateNode { .. } => "update a node",
            Self::ReportTypes { .. } => "report how types stand",
            Self::Own { .. } => "give a group to a node",
            Self::OwnAll { .. } => "give groups to nodes",
            Self::Release { .. } => "release groups",
            Self::Revoke { .. } => "revoke a lost node's groups",
            Self::ConfirmConfiguration { .. } => "confirm the configuration of running groups",
            Self::BeginRestartGrace { .. } => "keep groups running during a daemon restart",
            Self::EndRestartGrace { .. } => "end the grace period of a daemon restart",
            Self::SetPrimary { .. } => "set the primary",
            Self::RecordFailure { .. } => "record a failure",
            Self::SetAttribute { .. } => "set an attribute",
            Self::ClearFailures { .. } => "clear failures",
            Self::SetNodeIntent { .. } => "drain, pause or resume a node",
            Self::SetGroup { .. } => "change what is wanted of a group",
            Self::SetMaintenance { .. } => "begin or end maintenance",
            Self::ReportMeans { .. } => "report what guards a node",
            Self::ConfirmDown { .. } => "confirm that a node is down",
            Self::SettleProfile { .. } => "settle a change of profile",
            Self::Evict { .. } => "evict a node",
            Self::IfUnchanged { command, .. } => command.verb(),
            Self::EndSessions {} => "end all sessions",
            Self::CreateCredential { role: Role::Viewer | Role::Operator, .. } => {
                "create a credential with this role"
            }
            Self::CreateCredential { .. } => "create a credential",
            Self::RevokeCredential { .. } => "revoke a credential",
            Self::InstallBaseline { .. } => "install a baseline",
            Self::AddSigner { .. } => "enrol a signer",
            Self::RemoveSigner { .. } => "remove a signer",
            Self::ReportReadiness { .. } => "report readiness",
            Self::StartRollout { .. } => "begin a rollout",
            Self::AdvanceRollout { .. } => "go on with a rollout",
            Self::ControlRollout { .. } => "pause, resume or abort a rollout",
            Self::RecordUse { .. } => "record what is used",
            Self::Sealed { .. } => "keep a sealed change",
        }
    }
}

/// A change to the wanted state of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupChange {
    /// It is to run.
    Online,
    /// It is not to run.
    Offline,
    /// It is to be left alone, or no more.
    Maintenance(bool),
    /// It is to be there; nothing: wherever it should be.
    Move(Option<NodeName>),
}

/// A node that becomes a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewNode {
    /// Its name.
    pub name: NodeName,
    /// Where it serves.
    pub endpoints: Vec<Endpoint>,
    /// SHA-256 of its certificate (DER), hexadecimal.
    pub certificate: String,
    /// What it speaks.
    pub protocol: ProtocolRange,
    /// What it runs.
    pub software: SoftwareVersion,
}

/// The outcome of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// Accepted; the database is at this revision now.
    Done {
        /// The revision that the change made.
        revision: Revision,
        /// The node the change made, where it made one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<NodeId>,
    },
    /// Refused; nothing changed.
    Refused(Rejection),
    /// Not a change at all (the engine's own entries).
    Nothing,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done { revision, .. } => write!(f, "done at revision {revision}"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Nothing => f.write_str("nothing"),
        }
    }
}
